//! Decodes the body of a response. The results of an action and the attributes of nodes are decoded as they arrive, so
//! that their JSON text is never in memory as a whole.

use collective_api::{ActionResult, EntityAttributes, Ran, Response};

/// Takes the nodes of a response with attributes as they arrive.
pub trait NodeSink: Send {
    /// Drops the nodes so far, because a response begins. Another member may answer after the first one has failed.
    fn restart(&mut self);
    /// Takes the next node.
    fn add(&mut self, node: EntityAttributes);
}

impl NodeSink for Vec<EntityAttributes> {
    fn restart(&mut self) {
        self.clear();
    }

    fn add(&mut self, node: EntityAttributes) {
        self.push(node);
    }
}

/// The beginning of a response with attributes, and the text before its first node.
const ATTRIBUTES_HEAD: &[u8] = br#"{"schema":"collective.attributes/1","#;
const NODES_KEY: &[u8] = br#","nodes":["#;
/// The text before the first result of an action.
const RUN_HEAD: &[u8] = br#"{"schema":"collective.run/1","results":["#;
/// The text between two results or nodes. It cannot occur within a string, where quotes are escaped.
const NEXT_RESULT: &[u8] = br#",{"node":""#;
/// How much text is collected between two attempts to decode results.
const STEP_BYTES: usize = 1 << 20;
/// The same for nodes, which take up to 30 times as much memory as their text.
const NODES_STEP_BYTES: usize = 16 << 10;

/// The minimum number of lines for which a result is packed.
const PACKED_FROM: usize = 10_000;

/// A body that is being received.
pub(crate) struct Body<'a> {
    /// The text without the results or nodes that are decoded.
    text: Vec<u8>,
    /// The length of the text after the last attempt to decode some.
    tried: usize,
    results: Vec<ActionResult>,
    packs_output: bool,
    nodes: &'a mut dyn NodeSink,
}

impl<'a> Body<'a> {
    pub(crate) fn new(packs_output: bool, nodes: &'a mut dyn NodeSink) -> Self {
        nodes.restart();
        Self { text: Vec::new(), tried: 0, results: Vec::new(), packs_output, nodes }
    }

    pub(crate) fn push(&mut self, data: &[u8]) {
        if self.text.starts_with(RUN_HEAD) {
            self.text.extend_from_slice(data);
            if self.text.len() >= self.tried + STEP_BYTES {
                self.decode_results();
                self.tried = self.text.len();
            }
            return;
        }

        for piece in data.chunks(NODES_STEP_BYTES) {
            self.text.extend_from_slice(piece);
            // The attempts become rarer within one huge node, because each of them searches all of it.
            if self.text.len() >= 2 * self.tried + NODES_STEP_BYTES && self.text.starts_with(ATTRIBUTES_HEAD) {
                self.decode_nodes();
                self.tried = self.text.len();
            }
        }
    }

    /// Moves the complete nodes out of the text. Invalid ones stay, and [`Self::finish`] reports them.
    fn decode_nodes(&mut self) {
        let Some(key) = self.text.windows(NODES_KEY.len()).position(|text| text == NODES_KEY) else { return };
        let Some(end) = self.text.windows(NEXT_RESULT.len()).rposition(|text| text == NEXT_RESULT) else { return };
        if let Ok(Response::Attributes(part)) = Response::from_json(&[&self.text[..end], b"]}"].concat()) {
            part.nodes.into_iter().for_each(|node| self.nodes.add(node));
            self.text.drain(key + NODES_KEY.len()..=end);
        }
    }

    /// Moves the complete results out of the text. Invalid ones stay, and [`Self::finish`] reports them.
    fn decode_results(&mut self) {
        let Some(end) = self.text.windows(NEXT_RESULT.len()).rposition(|text| text == NEXT_RESULT) else { return };
        if let Ok(mut ran) = serde_json::from_slice::<Ran>(&[&self.text[..end], b"]}"].concat()) {
            for result in &mut ran.results {
                if self.packs_output && result.output.len() >= PACKED_FROM {
                    result.pack();
                }
                result.output.shrink_to_fit();
            }
            self.results.append(&mut ran.results);
            self.text.drain(RUN_HEAD.len()..=end);
        }
    }

    pub(crate) fn finish(mut self) -> Result<Response, serde_json::Error> {
        if !self.text.starts_with(RUN_HEAD) {
            let mut response = Response::from_json(&self.text)?;
            if let Response::Attributes(last) = &mut response {
                last.nodes.drain(..).for_each(|node| self.nodes.add(node));
            }
            return Ok(response);
        }
        let mut last: Ran = serde_json::from_slice(&self.text)?;
        self.results.append(&mut last.results);
        Ok(Response::Ran(Ran { results: self.results, ..last }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packed_results_have_the_same_lines_in_few_elements() {
        let output: Vec<_> = (0..100_000).map(|number| number.to_string()).collect();
        let result = |node| serde_json::json!({"node": node, "output": output, "stderr": [5, 6]});
        let results = serde_json::from_value(["n1", "n2", "n3"].map(result).into_iter().collect()).expect("results");
        let sent = Ran { results, ..Ran::default() };
        let mut nodes = Vec::new();
        let mut body = Body::new(true, &mut nodes);
        serde_json::to_vec(&sent).expect("plain data").chunks(70_001).for_each(|data| body.push(data));
        let Ok(Response::Ran(received)) = body.finish() else { panic!("no results") };
        let (sent, received) = (&sent.results[0], &received.results[0]);
        assert_eq!(received.output.len(), 4);
        assert!([false, true].into_iter().all(|stream| received.lines(stream).eq(sent.lines(stream))));
    }

    #[test]
    fn nodes_are_decoded_as_they_arrive_whatever_their_values() {
        let node = |number: usize| {
            let value =
                format!(r#"{}}}}},{{"node":"n9","nodes":["#, "x".repeat(number * number % 1_000 * (number % 50)));
            serde_json::json!({"node": format!("n{number}"), "attributes": {"node": {"value": value}}})
        };
        let sent: Vec<EntityAttributes> = serde_json::from_value((0..300).map(node).collect()).expect("nodes");
        let frame = || collective_api::Attributes { stale: true, stale_for_ms: Some(7), ..Default::default() };
        let text = serde_json::to_vec(&collective_api::Attributes { nodes: sent.clone(), ..frame() }).expect("JSON");

        for size in [13, 4_099, 70_001, text.len()] {
            // It has the nodes of a member that failed in the middle of its response.
            let mut received = sent[..3].to_vec();
            let mut body = Body::new(false, &mut received);
            text.chunks(size).for_each(|data| body.push(data));
            assert!(body.text.len() < text.len() / 10, "{size}");
            assert_eq!(body.finish().expect("a response"), Response::Attributes(frame()));
            assert!(received == sent, "{size}");
        }
    }

    #[test]
    fn results_are_decoded_as_they_arrive_whatever_their_output() {
        let line = format!(r#"{}],{{"node":"n9"}},{{"#, "x".repeat(300_000));
        let result = |node| serde_json::json!({"node": node, "output": [line, ",{", "node\":\""]});
        let results = ["n1", "n2", "n3", "n4", "n5", "n6", "n7", "n8"].map(result);
        let results = serde_json::from_value(results.into_iter().collect()).expect("results");
        let response = Response::Ran(Ran { results, ..Ran::default() });
        let mut nodes = Vec::new();
        let mut body = Body::new(false, &mut nodes);
        serde_json::to_vec(&response).expect("plain data").chunks(70_001).for_each(|data| body.push(data));
        assert!(body.text.len() < STEP_BYTES);
        assert!(body.finish().expect("a response") == response);
    }
}
