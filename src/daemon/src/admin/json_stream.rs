//! Serializes a large response as a stream of JSON chunks, which together are byte for byte the whole document.

use bytes::Bytes;
use collective_api::Response;

/// The JSON text of an answer in parts. Each part is a response, and only the list at its end differs from the others.
#[derive(Debug)]
pub(super) struct Pieces<P> {
    parts: P,
    /// The text before the first entry of each part.
    head: Vec<u8>,
    written: Written,
}

/// How much of the document has been written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Written {
    Nothing,
    Head,
    Entries,
    All,
}

impl<P: Iterator<Item = Response>> Pieces<P> {
    /// Starts to write. `frame` is a part without entries.
    pub(super) fn new(frame: &Response, parts: P) -> Self {
        let mut head = json(frame);
        debug_assert!(head.ends_with(b"[]}"), "the list is the last field");
        head.truncate(head.len().saturating_sub(LIST_END.len()));
        Self { parts, head, written: Written::Nothing }
    }
}

/// The text after the last entry of each part.
const LIST_END: &[u8] = b"]}";

impl<P: Iterator<Item = Response>> Iterator for Pieces<P> {
    type Item = Bytes;

    /// Returns the next piece. It is empty if a part has no entries.
    fn next(&mut self) -> Option<Bytes> {
        match self.written {
            Written::All => return None,
            Written::Nothing => {
                self.written = Written::Head;
                return Some(self.head.clone().into());
            }
            Written::Head | Written::Entries => {}
        }
        let Some(part) = self.parts.next() else {
            self.written = Written::All;
            return Some([LIST_END, b"\n"].concat().into());
        };
        let mut text = json(&part);
        text.truncate(text.len().saturating_sub(LIST_END.len()));
        if text.len() <= self.head.len() {
            return Some(Bytes::new());
        }
        let mut start = self.head.len();
        if self.written == Written::Entries {
            // The comma replaces the bracket that opens the list.
            start -= 1;
            text[start] = b',';
        }
        self.written = Written::Entries;
        Some(Bytes::from(text).slice(start..))
    }
}

/// Encodes a response as JSON. This always works, because a response is plain data with text keys.
pub(super) fn json(response: &Response) -> Vec<u8> {
    response.to_json().unwrap_or_default().into_bytes()
}

#[cfg(test)]
mod tests {
    use collective_api::{Conflict, Conflicts};

    use super::*;

    fn conflicts(nodes: &[&str]) -> Response {
        let of = |node: &&str| Conflict { node: (*node).to_owned(), attribute: "custom.a".to_owned(), values: vec![] };
        Response::Conflicts(Conflicts { conflicts: nodes.iter().map(of).collect(), ..Default::default() })
    }

    #[test]
    fn streamed_pieces_form_the_whole_document_however_it_is_split() {
        for parts in [&[][..], &[&[][..]], &[&["n1"]], &[&["n1", "n2"], &[], &["n3"]], &[&[], &["n1"], &["n2"], &[]]] {
            let whole = json(&conflicts(&parts.concat()));
            let pieces = Pieces::new(&conflicts(&[]), parts.iter().map(|nodes| conflicts(nodes)));
            let joined: Vec<u8> = pieces.flatten().collect();
            assert_eq!(String::from_utf8_lossy(&joined), String::from_utf8_lossy(&whole) + "\n", "{parts:?}");
        }
    }
}
