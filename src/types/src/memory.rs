//! `Allowance`: how deterministic code asks the daemon for memory before it allocates much of it.

use std::sync::Arc;

/// The daemon cannot spare the memory for a request. The text states the amounts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not enough memory for this request: {0}")]
pub struct Shortage(pub String);

type Spend = dyn Fn(usize) -> Result<(), Shortage> + Send + Sync;

/// The access of one request to the daemon's memory budget. The default has no limit.
#[derive(Clone, Default, derive_more::Debug)]
#[debug("Allowance")]
pub struct Allowance(Option<Arc<Spend>>);

impl Allowance {
    /// Creates an allowance from the function that decides [`Self::spend`].
    pub fn new(spend: impl Fn(usize) -> Result<(), Shortage> + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(spend)))
    }

    /// Announces that about this many further bytes will be allocated.
    ///
    /// # Errors
    /// [`Shortage`] if they must not be. The request should end without changing anything.
    pub fn spend(&self, bytes: usize) -> Result<(), Shortage> {
        self.0.as_ref().map_or(Ok(()), |spend| spend(bytes))
    }
}

/// Counts some punctuation outside the strings of a JSON text, valid or not. That bounds the number of its values
/// before they are parsed.
pub fn count_unquoted(text: &[u8], signs: &[u8]) -> usize {
    let mut count = 0;
    let mut is_quoted = false;
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_quoted = !is_quoted,
            b'\\' => _ = bytes.next(),
            sign if !is_quoted && signs.contains(sign) => count += 1,
            _ => {}
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn punctuation_is_counted_outside_of_strings_only() {
        assert_eq!(count_unquoted(br#"{"a": [1, 2, "x,\",[{"], "b\\": [[0]]}"#, b",["), 6);
    }
}
