//! Deflates snapshots and blocks of the history.

use std::io::{Read, Write};
use std::sync::{Mutex, PoisonError};

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;

use super::PastChange;

/// Maximum size of an unpacked block of the history in bytes.
const BLOCK_BYTES_MAX: u64 = 1 << 30;

static FOR_SNAPSHOTS: Deflater = Deflater::new(Compression::fast());
/// Higher levels take much longer, and a third of a change is hashes anyway.
static FOR_HISTORY: Deflater = Deflater::new(Compression::new(2));

/// Changes of one document, encoded and deflated as in the history files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastBlock(pub Vec<u8>);

impl PastBlock {
    /// Packs changes.
    pub fn of(changes: &[PastChange]) -> Self {
        // Encoding into a Vec cannot fail.
        Self(FOR_HISTORY.deflate(&[], &minicbor::to_vec(changes).unwrap_or_default()))
    }

    /// Returns the changes in the bytes of a block; none if it is damaged or of a later release.
    pub fn unpack(bytes: &[u8]) -> Option<Vec<PastChange>> {
        let mut inflated = Vec::new();
        DeflateDecoder::new(bytes).take(BLOCK_BYTES_MAX).read_to_end(&mut inflated).ok()?;
        minicbor::decode(&inflated).ok()
    }
}

/// Returns the magic number of a snapshot, followed by its deflated encoding.
pub(super) fn deflate_snapshot(magic: &[u8], encoded: &[u8]) -> Vec<u8> {
    FOR_SNAPSHOTS.deflate(magic, encoded)
}

/// Keeps one encoder between calls, because allocating it takes longer than compressing a small document.
struct Deflater {
    level: Compression,
    spare: Mutex<Option<DeflateEncoder<Vec<u8>>>>,
}

impl Deflater {
    const fn new(level: Compression) -> Self {
        Self { level, spare: Mutex::new(None) }
    }

    fn deflate(&self, prefix: &[u8], bytes: &[u8]) -> Vec<u8> {
        // The event loop must not wait for another thread that compresses, so it would create a second encoder.
        let spare = self.spare.lock().unwrap_or_else(PoisonError::into_inner).take();
        let mut encoder = spare.unwrap_or_else(|| DeflateEncoder::new(Vec::new(), self.level));

        encoder.get_mut().extend_from_slice(prefix);
        // Deflating into a Vec cannot fail.
        let deflated = encoder.write_all(bytes).and_then(|()| encoder.reset(Vec::new())).unwrap_or_default();
        *self.spare.lock().unwrap_or_else(PoisonError::into_inner) = Some(encoder);
        deflated
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_encoder_gives_the_same_bytes_as_a_new_one() {
        let text = |length: u32| Vec::from_iter((0..length).flat_map(|number| (number * length % 97).to_le_bytes()));
        for level in [FOR_SNAPSHOTS.level, FOR_HISTORY.level] {
            let reused = Deflater::new(level);
            for length in [40_000, 0, 1, 5_000, 17, 300, 299, 20_000] {
                assert_eq!(
                    reused.deflate(b"snp1", &text(length)),
                    Deflater::new(level).deflate(b"snp1", &text(length))
                );
            }
        }
    }
}
