//! Deflates snapshots and blocks of the history.

use std::cell::RefCell;
use std::io::{Read, Write};
use std::thread::LocalKey;

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;

use super::PastChange;

/// Maximum size of an unpacked block of the history in bytes.
const BLOCK_BYTES_MAX: u64 = 1 << 30;

type Encoder = RefCell<DeflateEncoder<Vec<u8>>>;

// Each thread keeps its encoders, because allocating one takes longer than compressing a small document.
thread_local! {
    static FOR_SNAPSHOTS: Encoder = DeflateEncoder::new(Vec::new(), Compression::fast()).into();
    // Higher levels take much longer, and a third of a change is hashes anyway.
    static FOR_HISTORY: Encoder = DeflateEncoder::new(Vec::new(), Compression::new(2)).into();
}

/// Changes of one document, encoded and deflated as in the history files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastBlock(pub Vec<u8>);

impl PastBlock {
    /// Packs changes.
    pub fn of(changes: &[PastChange]) -> Self {
        // Encoding into a Vec cannot fail.
        Self(deflate(&FOR_HISTORY, &[], &minicbor::to_vec(changes).unwrap_or_default()))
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
    deflate(&FOR_SNAPSHOTS, magic, encoded)
}

fn deflate(encoder: &'static LocalKey<Encoder>, prefix: &[u8], bytes: &[u8]) -> Vec<u8> {
    encoder.with_borrow_mut(|encoder| {
        encoder.get_mut().extend_from_slice(prefix);
        // Deflating into a Vec cannot fail.
        encoder.write_all(bytes).and_then(|()| encoder.reset(Vec::new())).unwrap_or_default()
    })
}
