//! Decodes the body of a response. The results of an action are decoded as they arrive, so that their JSON text and the
//! decoded output are never both in memory as a whole.

use collective_api::{ActionResult, Ran, Response};

/// The text before the first result of an action.
const RUN_HEAD: &[u8] = br#"{"schema":"collective.run/1","results":["#;
/// The text between two results. It cannot occur within a string, where quotes are escaped.
const NEXT_RESULT: &[u8] = br#",{"node":""#;
/// How much text is collected between two attempts to decode results.
const STEP_BYTES: usize = 1 << 20;

/// The minimum number of lines for which a result is packed.
const PACKED_FROM: usize = 10_000;

/// A body that is being received.
#[derive(Default)]
pub(crate) struct Body {
    /// The text without the results that are decoded.
    text: Vec<u8>,
    /// The length of the text after the last attempt to decode results.
    tried: usize,
    results: Vec<ActionResult>,
    packs_output: bool,
}

impl Body {
    pub(crate) fn new(packs_output: bool) -> Self {
        Self { packs_output, ..Self::default() }
    }

    pub(crate) fn push(&mut self, data: &[u8]) {
        self.text.extend_from_slice(data);
        if self.text.len() >= self.tried + STEP_BYTES && self.text.starts_with(RUN_HEAD) {
            self.decode_results();
            self.tried = self.text.len();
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
            return Response::from_json(&self.text);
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
        let mut body = Body::new(true);
        serde_json::to_vec(&sent).expect("plain data").chunks(70_001).for_each(|data| body.push(data));
        let Ok(Response::Ran(received)) = body.finish() else { panic!("no results") };
        let (sent, received) = (&sent.results[0], &received.results[0]);
        assert_eq!(received.output.len(), 4);
        assert!([false, true].into_iter().all(|stream| received.lines(stream).eq(sent.lines(stream))));
    }

    #[test]
    fn results_are_decoded_as_they_arrive_whatever_their_output() {
        let line = format!(r#"{}],{{"node":"n9"}},{{"#, "x".repeat(300_000));
        let result = |node| serde_json::json!({"node": node, "output": [line, ",{", "node\":\""]});
        let results = ["n1", "n2", "n3", "n4", "n5", "n6", "n7", "n8"].map(result);
        let results = serde_json::from_value(results.into_iter().collect()).expect("results");
        let response = Response::Ran(Ran { results, ..Ran::default() });
        let mut body = Body::default();
        serde_json::to_vec(&response).expect("plain data").chunks(70_001).for_each(|data| body.push(data));
        assert!(body.text.len() < STEP_BYTES);
        assert!(body.finish().expect("a response") == response);
    }
}
