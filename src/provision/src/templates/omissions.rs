//! Leaves out of a template those other nodes whose attributes break it, so that one node cannot stop another's boot.

use std::collections::BTreeSet;

use collective_api::Refusal;
use collective_boot::overlay::{Inventory, InventoryNode};
use collective_boot::templates::TemplateInput;
use minijinja::value::Value;

use super::engine::Engine;
use super::node::variables_with;

/// Renders a template. If it fails only because of other nodes, renders it without them and adds them to `omitted`.
pub(super) fn fill(
    engine: &Engine,
    name: &str,
    input: &TemplateInput,
    variables: &Value,
    omitted: &mut BTreeSet<String>,
) -> Result<Vec<u8>, Refusal> {
    let whole = engine.fill(name, variables.clone());
    let (Err(_), Some(inventory)) = (&whole, &input.inventory) else { return whole };
    let render = |nodes: &[&InventoryNode]| engine.fill(name, variables_with(input, Some(&subset(inventory, nodes))));
    // A template that fails for the node's own entry is wrong, or the node itself is.
    let (own, others): (Vec<_>, Vec<_>) = inventory.nodes.iter().partition(|node| node.name == input.node.as_str());
    if render(&own).is_err() {
        return whole;
    }
    let mut offenders = BTreeSet::new();
    let mut suspects = vec![&others[..]];
    while let Some(nodes) = suspects.pop() {
        if render(&[&own, nodes].concat()).is_ok() {
            continue;
        }
        if nodes.len() <= 1 {
            offenders.extend(nodes.iter().map(|node| node.name.clone()));
        } else {
            suspects.extend(nodes.chunks(nodes.len().div_ceil(2)));
        }
    }
    let rest: Vec<_> = inventory.nodes.iter().filter(|node| !offenders.contains(&node.name)).collect();
    omitted.extend(offenders);
    render(&rest).or(whole)
}

/// Returns an inventory whose `nodes` are only these. The groups stay whole, because they have nothing but names.
fn subset(inventory: &Inventory, nodes: &[&InventoryNode]) -> Inventory {
    Inventory { nodes: nodes.iter().copied().cloned().collect(), groups: inventory.groups.clone() }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use collective_boot::templates::{OMITTED, Texts};

    use super::*;
    use crate::templates::node::render_here;

    /// Renders a list of n1 to n9 for n5, where some nodes lack the attribute.
    fn list_without(lacking: &[u8]) -> Result<Texts, String> {
        let node = |number: u8| {
            let cpus = (!lacking.contains(&number)).then(|| ("custom.cpus".to_owned(), number.to_string()));
            InventoryNode { name: format!("n{number}"), groups: Vec::new(), attributes: cpus.into_iter().collect() }
        };
        let input = TemplateInput {
            node: "n5".parse().expect("a name"),
            settings: Default::default(),
            variables: serde_json::json!({}),
            inventory: Some(Arc::new(Inventory { nodes: (1..=9).map(node).collect(), ..Inventory::default() })),
        };
        render_here(
            &[("list".to_owned(), "{% for it in nodes %}{{ it.custom.cpus }}{% endfor %}".to_owned())].into(),
            &input,
        )
    }

    #[test]
    fn only_other_nodes_that_break_a_template_are_left_out_and_named() {
        assert_eq!(list_without(&[]), Ok([("list".to_owned(), "123456789".to_owned())].into()));
        let partial = list_without(&[1, 7, 8]).expect("it renders");
        assert_eq!((&*partial["list"], &*partial[OMITTED]), ("234569", "n1,n7,n8"));
        assert!(list_without(&[5]).is_err());
    }
}
