//! Holds the results of an action on many nodes within a memory limit.
//!
//! The first megabytes are kept as they are. Further output is compressed, and beyond the limits only the last lines of
//! each node are kept.

use std::collections::VecDeque;
use std::io::{Read, Write};
use std::ops::Range;

use collective_api::ActionResult;
use flate2::Compression;
use flate2::bufread::DeflateDecoder;
use flate2::write::DeflateEncoder;

/// The limits on the output of one request, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Limits {
    /// The limit on uncompressed output.
    plain: usize,
    /// The limit on compressed output. This bounds the memory of the daemon.
    compressed: usize,
    /// The limit on all output. This bounds the memory of the client.
    total: usize,
}

const LIMITS: Limits = Limits { plain: 8 << 20, compressed: 112 << 20, total: 640 << 20 };
/// The memory that a line takes in addition to its text.
const LINE_OVERHEAD: usize = 48;
/// Output of this size is neither compressed nor cut. The end of a longer one is cut to this size.
const SHORT_BYTES: usize = 512;
/// The size from which [`ActionResults::page`] adds no further result.
const PAGE_BYTES: usize = 1 << 20;

/// A queue of the results of an action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActionResults {
    /// Each result, and where its output is in `compressed` if it has been moved there.
    entries: VecDeque<(ActionResult, Option<Range<usize>>)>,
    /// One shared buffer, because the allocator returns large blocks to the system but retains small ones.
    compressed: Vec<u8>,
    /// The size of all output that was accepted.
    bytes: usize,
    limits: Limits,
}

impl Default for ActionResults {
    fn default() -> Self {
        Vec::new().into()
    }
}

impl From<Vec<ActionResult>> for ActionResults {
    /// Takes results as they are, whatever their size.
    fn from(results: Vec<ActionResult>) -> Self {
        let entries = results.into_iter().map(|result| (result, None)).collect();
        Self { entries, compressed: Vec::new(), bytes: 0, limits: LIMITS }
    }
}

impl ActionResults {
    /// Appends a result. If its output exceeds a limit, it is cut and begins with a line that says so.
    pub fn push(&mut self, mut result: ActionResult) {
        let size = size_of_output(&result);
        let total = self.bytes + size;
        let mut place = None;
        if total <= self.limits.plain || size <= SHORT_BYTES {
            self.bytes = total;
        } else if total > self.limits.total || self.compressed.len() >= self.limits.compressed {
            keep_end(&mut result);
        } else {
            self.bytes = total;
            place = Some(self.compress(&mut result));
        }
        self.entries.push_back((result, place));
    }

    /// Sorts the results by node.
    pub fn sort(&mut self) {
        self.entries.make_contiguous().sort_by(|(a, _), (b, _)| a.node.cmp(&b.node));
    }

    /// Puts back what is left of the first result.
    pub fn push_front(&mut self, result: ActionResult) {
        self.entries.push_front((result, None));
    }

    pub fn pop_front(&mut self) -> Option<ActionResult> {
        let (result, place) = self.entries.pop_front()?;
        Some(self.restore(result, place))
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns whether some output is compressed.
    pub fn is_large(&self) -> bool {
        !self.compressed.is_empty()
    }

    /// Returns the results without the output that is compressed.
    pub fn outline(&self) -> Vec<ActionResult> {
        self.entries.iter().map(|(result, _)| result.clone()).collect()
    }

    /// Returns about a megabyte of results, from an index on.
    pub fn page(&self, first: usize) -> Vec<ActionResult> {
        let mut page = Vec::new();
        let mut bytes = 0;
        for (result, place) in self.entries.iter().skip(first) {
            let result = self.restore(result.clone(), place.clone());
            bytes += size_of_output(&result);
            page.push(result);
            if bytes >= PAGE_BYTES {
                break;
            }
        }
        page
    }

    /// Moves the output of a result into the buffer, and returns its place there.
    fn compress(&mut self, result: &mut ActionResult) -> Range<usize> {
        let output = (std::mem::take(&mut result.output), std::mem::take(&mut result.stderr));
        let start = self.compressed.len();
        let mut encoder = DeflateEncoder::new(&mut self.compressed, Compression::fast());
        // Encoding and deflating into a Vec cannot fail.
        let _ = encoder.write_all(&minicbor::to_vec(output).unwrap_or_default()).and_then(|()| encoder.finish());
        start..self.compressed.len()
    }

    fn restore(&self, mut result: ActionResult, place: Option<Range<usize>>) -> ActionResult {
        if let Some(place) = place {
            let mut encoded = Vec::new();
            DeflateDecoder::new(&self.compressed[place]).read_to_end(&mut encoded).expect("`compress` deflated it");
            (result.output, result.stderr) = minicbor::decode(&encoded).expect("`compress` encoded it");
        }
        result
    }
}

fn size_of_output(result: &ActionResult) -> usize {
    result.output.iter().map(|line| line.len() + LINE_OVERHEAD).sum()
}

/// Cuts an output to its last lines, which usually give the cause of a failure.
pub fn keep_end(result: &mut ActionResult) {
    let mut kept_bytes = 0;
    let last_dropped = result.output.iter().rposition(|line| {
        kept_bytes += line.len() + LINE_OVERHEAD;
        kept_bytes > SHORT_BYTES
    });
    let Some(last_dropped) = last_dropped else { return };
    let bytes: usize = result.output[..=last_dropped].iter().map(|line| line.len() + 1).sum();
    result.output = result.output.split_off(last_dropped);
    result.output[0] =
        format!("[... {bytes} bytes left out: the output of all nodes is too large; select fewer nodes ...]");
    let stderr = result.stderr.iter().filter(|index| **index > last_dropped).map(|index| index - last_dropped);
    // On standard error, the note is also seen if the output goes to a file.
    result.stderr = [0].into_iter().chain(stderr).collect();
}

#[cfg(test)]
mod tests {
    use collective_types::name::NodeName;

    use super::*;

    /// Returns a result whose output counts as 10,000 bytes.
    fn result(number: usize) -> ActionResult {
        let node = NodeName::new(&format!("n{number}")).expect("a name");
        let output = (0..100).map(|line| format!("{:052}", number * 100 + line)).collect();
        ActionResult { status: Some(0), output, stderr: vec![3, 99], ..ActionResult::new(node, None) }
    }

    fn filled(limits: Limits, count: usize) -> ActionResults {
        let mut results = ActionResults { limits, ..ActionResults::default() };
        (0..count).rev().for_each(|number| results.push(result(number)));
        results.sort();
        results
    }

    #[test]
    fn output_up_to_the_limit_is_compressed_and_comes_back_whole() {
        let mut results = filled(Limits { plain: 20_000, total: 2_000_000, ..LIMITS }, 200);
        assert_eq!(results.outline().iter().filter(|result| !result.output.is_empty()).count(), 2);
        assert_eq!(results.page(3), (3..108).map(result).collect::<Vec<_>>());
        assert!(std::iter::from_fn(|| results.pop_front()).eq((0..200).map(result)));
    }

    #[test]
    fn beyond_either_limit_the_last_lines_are_kept_with_a_note() {
        for limits in [Limits { plain: 0, total: 19_999, ..LIMITS }, Limits { plain: 0, compressed: 1, ..LIMITS }] {
            let results = filled(limits, 2).page(0);
            assert_eq!(results[1], result(1));
            assert!(results[0].output[0].starts_with("[... 5035 bytes left out"), "{results:?}");
            assert_eq!(results[0].output[1..], result(0).output[95..]);
            assert_eq!((&results[0].stderr[..], results[0].status), (&[0, 5][..], Some(0)));
        }
    }
}
