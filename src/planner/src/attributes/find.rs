//! Searches the names and attributes of all nodes for a text.

use collective_nodes::attributes::Scan;
use collective_nodes::schema;
use collective_nodes::search_key::{Prefilter, SearchKey};
use collective_types::name::NodeName;

use crate::lookups::snapshot::{Chosen, ReadSnapshot};

impl ReadSnapshot {
    /// Returns the nodes that match a [`Request::FindNodes`](collective_api::Request::FindNodes). Secrets are not
    /// searched.
    pub(crate) fn find_nodes(&self, text: &str, chosen: &Chosen, partial: bool) -> Vec<NodeName> {
        let key = SearchKey::of(text);
        let prefilter = Prefilter::new(&key);
        let mut scan = Scan::new(&self.values, |name| !schema::is_sealed(name) && chosen.choose(name).is_some());
        let mut equal = Vec::new();
        let mut containing = Vec::new();
        for (node, row) in self.values.rows() {
            let mut is_equal = key.is_name(node.as_str());
            let mut contains = partial && key.is_in(node.as_str());
            for (_, value) in scan.read(node, row.iter()) {
                if !value.is_empty() && prefilter.may_match(value) {
                    is_equal = is_equal || key.is(value);
                    contains = contains || (partial && key.is_in(value));
                }
            }
            if is_equal {
                equal.push(node.clone());
            } else if contains {
                containing.push(node.clone());
            }
        }
        if equal.is_empty() { containing } else { equal }
    }
}
