//! The trace hash of a run: 128 bits over everything that happened, in order.
//!
//! Nobody constructs runs with colliding hashes on purpose, so the hash need not be cryptographic. A cryptographic one
//! would take a twentieth of each run's time.

use std::fmt;

use twox_hash::XxHash3_128;

/// A hash for many small inputs.
#[derive(Clone, derive_more::Debug, Default)]
#[debug("{}", self.text())]
pub struct Hash(XxHash3_128);

impl Hash {
    /// Adds input.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.write(bytes);
    }

    /// Returns the hash of all input so far, in hexadecimal.
    pub fn text(&self) -> String {
        format!("{:032x}", self.0.finish_128())
    }
}

impl fmt::Write for Hash {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.update(text.as_bytes());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_is_independent_of_platform_and_input_chunking() {
        let mut whole = Hash::default();
        whole.update(b"what happened");
        let mut pieces = Hash::default();
        pieces.update(b"what ");
        pieces.update(b"happened");
        assert_eq!(whole.text(), pieces.text());
        assert_eq!(whole.text(), "4bd75944e99c2295f167c3dc299ea957");
    }
}
