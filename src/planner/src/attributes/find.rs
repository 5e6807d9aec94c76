//! Searches the names and attributes of all nodes for a text.

use std::borrow::Cow;
use std::collections::BTreeMap;

use collective_api::{Refusal, call};
use collective_nodes::attributes::Scan;
use collective_nodes::schema;
use collective_nodes::search_key::{Prefilter, SearchKey};
use collective_types::name::NodeName;

use crate::lookups::Answer;
use crate::lookups::snapshot::{Chosen, Question, ReadSnapshot};
use crate::requests::QueryInParts;

/// The length from which it is cheaper to remember the result for a value than to examine it again, in bytes.
const REMEMBERED_BYTES_MIN: usize = 64;

/// How well a node or value matches, the best last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Likeness {
    Unrelated,
    Contains,
    Equal,
}

impl QueryInParts for call::FindNodes {
    fn answer_in_parts(&self, snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        let chosen = Chosen::new(&self.names, false)?;
        let nodes = snapshot.find_nodes(&self.text, &chosen, self.partial);
        snapshot.stream(&self.clone().into(), Question::Attributes(chosen), nodes)
    }
}

impl ReadSnapshot {
    /// Returns the nodes that match a [`Request::FindNodes`](collective_api::Request::FindNodes). Secrets are not
    /// searched.
    pub(crate) fn find_nodes(&self, text: &str, chosen: &Chosen, partial: bool) -> Vec<NodeName> {
        let key = SearchKey::of(text);
        let prefilter = Prefilter::new(&key);
        let rate = |is_equal: bool, text: &str| match is_equal {
            true => Likeness::Equal,
            false if partial && key.is_in(text) => Likeness::Contains,
            false => Likeness::Unrelated,
        };
        let examine = |value: &str| {
            if !value.is_empty() && prefilter.may_match(value) {
                rate(key.is(value), value)
            } else {
                Likeness::Unrelated
            }
        };

        let mut scan = Scan::new(&self.values, |name| !schema::is_sealed(name) && chosen.choose(name).is_some());
        // All nodes that inherit a value borrow the same text, so its address identifies it.
        let mut remembered = BTreeMap::new();
        let mut equal = Vec::new();
        let mut containing = Vec::new();
        for (node, row) in self.values.rows() {
            let mut best = rate(key.is_name(node.as_str()), node.as_str());
            for (_, value) in scan.read(node, row.iter()) {
                best = best.max(match value {
                    Cow::Borrowed(stored) if stored.len() >= REMEMBERED_BYTES_MIN => {
                        *remembered.entry(stored.as_ptr()).or_insert_with(|| examine(stored))
                    }
                    _ => examine(value),
                });
            }
            match best {
                Likeness::Equal => equal.push(node.clone()),
                Likeness::Contains => containing.push(node.clone()),
                Likeness::Unrelated => {}
            }
        }
        if equal.is_empty() { containing } else { equal }
    }
}
