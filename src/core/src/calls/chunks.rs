//! Splits large remote requests and action results into chunks that fit into one frame.
//!
//! The manager of thousands of nodes sends the first chunk of results and the number that remain. The caller requests
//! the next chunk once it has received this one. This flow control keeps the output of all nodes from queuing on the
//! link.

use collective_api::ActionResult;
use collective_planner::action_results::ActionResults;
use collective_types::name::NodeName;

/// The approximate maximum size of a part in bytes. One more line of output may exceed it, and frames have room for
/// that.
const PART_BYTES_MAX: usize = 256 << 10;

/// Maximum size of a result in bytes, without its output.
const RESULT_BYTES: usize = 500;

/// Splits the nodes of a request into lists that fit into a frame.
pub(crate) fn split_nodes(nodes: Vec<NodeName>) -> Vec<Vec<NodeName>> {
    let mut lists = vec![Vec::new()];
    let mut bytes = 0;
    for node in nodes {
        let size = node.as_str().len() + 2;
        if bytes + size > PART_BYTES_MAX {
            lists.push(Vec::new());
            bytes = 0;
        }
        bytes += size;
        lists.last_mut().expect("there is always a list").push(node);
    }
    lists
}

/// Removes the next part from the results and returns it as a JSON list.
///
/// A result with long output is sent in several pieces. Each piece has the same node, and its own lines.
pub(super) fn next_part(results: &mut ActionResults) -> String {
    let mut part = Vec::new();
    let mut bytes = 0;
    while bytes < PART_BYTES_MAX
        && let Some(mut result) = results.pop_front()
    {
        bytes += RESULT_BYTES;
        let fitting = result.output.iter().take_while(|line| {
            let fits = bytes < PART_BYTES_MAX;
            bytes += if fits { json_bytes(line) } else { 0 };
            fits
        });
        let fitting = fitting.count();
        if fitting < result.output.len() {
            results.push_front(split_off(&mut result, fitting));
        }
        part.push(result);
    }
    serde_json::to_string(&part).unwrap_or_default()
}

/// Returns whether a part may end within a result, because it has no room for more.
pub(super) fn is_full(part: &[ActionResult]) -> bool {
    let bytes: usize =
        part.iter().map(|result| RESULT_BYTES + result.output.iter().map(|line| json_bytes(line)).sum::<usize>()).sum();
    bytes >= PART_BYTES_MAX
}

/// Appends the results of a part to those before it, and joins the pieces of a long one.
pub(super) fn append(results: &mut Vec<ActionResult>, part: Vec<ActionResult>) {
    for piece in part {
        match results.last_mut().filter(|last| last.node == piece.node) {
            Some(last) => {
                let before = last.output.len();
                last.output.extend(piece.output);
                last.stderr.extend(piece.stderr.into_iter().map(|line| line + before));
            }
            None => results.push(piece),
        }
    }
}

/// Returns how many bytes a line takes as JSON, where a control character takes six.
fn json_bytes(line: &str) -> usize {
    3 + line.len() + line.bytes().filter(|byte| *byte < 0x20 || matches!(byte, b'"' | b'\\')).count() * 5
}

/// Removes the lines from `at` on and returns them as a piece of their own.
fn split_off(result: &mut ActionResult, at: usize) -> ActionResult {
    let output = result.output.split_off(at);
    let (before, after) = result.stderr.iter().partition::<Vec<usize>, _>(|line| **line < at);
    result.stderr = before;
    let stderr = after.into_iter().map(|line| line - at).collect();
    let ActionResult { node, manager, token, status, error, .. } = result;
    let (node, manager, token, error) = (node.clone(), manager.clone(), token.clone(), error.clone());
    ActionResult { node, manager, token, status: *status, output, stderr, error }
}

#[cfg(test)]
mod tests {
    use collective_protocols::message::FRAME_BYTES_MAX;

    use super::*;

    fn result(number: usize, output: Vec<String>) -> ActionResult {
        let node = NodeName::new(&format!("{number:063}")).expect("a valid name");
        let stderr = (0..output.len()).step_by(3).collect();
        ActionResult { node, manager: None, token: None, status: Some(0), output, stderr, error: None }
    }

    fn sent_and_joined(results: &[ActionResult]) -> (Vec<ActionResult>, usize) {
        let (mut left, mut joined, mut parts) = (ActionResults::from(results.to_vec()), Vec::new(), 0);
        while !left.is_empty() {
            let part = next_part(&mut left);
            assert!(part.len() + 100 <= FRAME_BYTES_MAX, "{} bytes", part.len());
            append(&mut joined, serde_json::from_str(&part).expect("a list of results"));
            parts += 1;
        }
        (joined, parts)
    }

    #[test]
    fn results_of_any_length_arrive_whole() {
        let many: Vec<_> = (0..5_000).map(|number| result(number, vec!["ok".into(); 3])).collect();
        let lines = ["\u{1}".repeat(64 << 10), "x".repeat(64 << 10), String::new()];
        let longest: Vec<_> = lines.iter().cycle().take(15).cloned().collect();
        let long: Vec<_> = (0..4).map(|number| result(number, longest.clone())).collect();
        for (results, parts_min) in [(many, 5), (long, 6), (vec![result(1, Vec::new())], 1)] {
            let (joined, parts) = sent_and_joined(&results);
            assert_eq!(joined, results);
            assert!(parts >= parts_min, "{parts}");
        }
    }

    #[test]
    fn a_large_node_list_is_split_into_several_requests() {
        let nodes: Vec<_> =
            (0..100_000).map(|number| NodeName::new(&format!("{number:063}")).expect("a valid name")).collect();
        let lists = split_nodes(nodes.clone());
        assert!(lists.iter().all(|list| minicbor::to_vec(list).expect("encodes").len() + 100_000 < FRAME_BYTES_MAX));
        assert_eq!(lists.concat(), nodes);
        assert_eq!(split_nodes(nodes[..3].to_vec()).len(), 1);
    }
}
