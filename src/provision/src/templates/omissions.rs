//! Leaves out of a template those other nodes whose attributes break it, so that one node cannot stop another's boot.

use std::collections::BTreeSet;

use collective_api::Refusal;
use collective_boot::overlay::{Inventory, InventoryNode};
use collective_boot::templates::TemplateInput;
use minijinja::value::Value;

use super::engine::Engine;
use super::groups::named_groups;
use super::node::variables_with;

/// Renders a template. If it fails only because of other nodes, renders it without them and adds them to `omitted`.
pub(super) fn fill(
    engine: &Engine,
    name: &str,
    source: &str,
    input: &TemplateInput,
    variables: &Value,
    omitted: &mut BTreeSet<String>,
) -> Result<Vec<u8>, Refusal> {
    let whole = engine.fill(name, variables.clone());
    let (Err(_), Some(inventory)) = (&whole, &input.inventory) else { return whole };
    let mut attempts = vec![(Groups::Whole, BTreeSet::new()), (Groups::Reduced, BTreeSet::new())];
    // A template may need one node of a group, as in `groups.heads[0]`. Either end may be the node at fault.
    let lists: Vec<_> = named_groups(source).iter().filter_map(|group| inventory.groups.get(group.as_str())).collect();
    attempts.push((Groups::Reduced, lists.iter().filter_map(|list| list.first()).collect()));
    attempts.push((Groups::Reduced, lists.iter().filter_map(|list| list.last()).collect()));
    attempts.dedup();
    for (groups, needed) in attempts {
        let render = |nodes: &[&InventoryNode]| {
            engine.fill(name, variables_with(input, Some(&subset(inventory, nodes, groups))))
        };
        let (kept, others): (Vec<_>, Vec<_>) =
            inventory.nodes.iter().partition(|node| node.name == input.node.as_str() || needed.contains(&node.name));
        if render(&kept).is_err() {
            continue;
        }
        let offenders = find_offenders(&others, |nodes| render(&[&kept, nodes].concat()).is_ok());
        let rest: Vec<_> = inventory.nodes.iter().filter(|node| !offenders.contains(&node.name)).collect();
        // If the template fails for every node of a group, the template is at fault.
        let empties_group = groups == Groups::Reduced
            && lists.iter().any(|list| list.len() > 1 && list.iter().all(|node| offenders.contains(node)));
        if !empties_group && let Ok(text) = render(&rest) {
            omitted.extend(offenders);
            return Ok(text);
        }
    }
    // The template is wrong, or the node itself is.
    whole
}

/// What the groups list while nodes are left out.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Groups {
    /// All their nodes, which suits a template that only prints their names.
    Whole,
    /// Only the remaining nodes, for a template that looks each name up.
    Reduced,
}

/// Returns the names of the nodes with which a template does not render, by bisection.
fn find_offenders<'a>(nodes: &[&'a InventoryNode], renders: impl Fn(&[&'a InventoryNode]) -> bool) -> BTreeSet<String> {
    let mut offenders = BTreeSet::new();
    let mut suspects = vec![nodes];
    while let Some(nodes) = suspects.pop() {
        if renders(nodes) {
            continue;
        }
        if nodes.len() <= 1 {
            offenders.extend(nodes.iter().map(|node| node.name.clone()));
        } else {
            suspects.extend(nodes.chunks(nodes.len().div_ceil(2)));
        }
    }
    offenders
}

/// Returns an inventory whose `nodes` are only these.
fn subset(inventory: &Inventory, nodes: &[&InventoryNode], groups: Groups) -> Inventory {
    let mut subset = Inventory { nodes: nodes.iter().copied().cloned().collect(), groups: inventory.groups.clone() };
    if groups == Groups::Reduced {
        let names: BTreeSet<_> = nodes.iter().map(|node| &node.name).collect();
        for list in subset.groups.values_mut() {
            list.retain(|name| names.contains(name));
        }
    }
    subset
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use collective_boot::templates::{OMITTED, Texts};

    use super::*;
    use crate::templates::node::render_here;

    fn list_without(lacking: &[u8]) -> Result<Texts, String> {
        render_without("{% for it in nodes %}{{ it.custom.cpus }}{% endfor %}", lacking)
    }

    /// Renders a template for n5 among n1 to n9, where some nodes lack an attribute.
    fn render_without(template: &str, lacking: &[u8]) -> Result<Texts, String> {
        let gpu = ["n1", "n2", "n3"].map(str::to_owned).to_vec();
        let groups = [("gpu".to_owned(), gpu), ("heads".to_owned(), vec!["n9".to_owned()])].into();
        let node = |number: u8| {
            let cpus = (!lacking.contains(&number)).then(|| ("custom.cpus".to_owned(), number.to_string()));
            InventoryNode { name: format!("n{number}"), groups: Vec::new(), attributes: cpus.into_iter().collect() }
        };
        let input = TemplateInput {
            node: "n5".parse().expect("a name"),
            settings: Default::default(),
            variables: serde_json::json!({}),
            inventory: Some(Arc::new(Inventory { nodes: (1..=9).map(node).collect(), groups })),
        };
        render_here(&[("list".to_owned(), template.to_owned())].into(), &input)
    }

    #[test]
    fn a_node_that_breaks_a_template_through_a_group_is_left_out_of_that_group() {
        let template = "{{ groups.heads[0] }}:{% for name in groups.gpu %}\
                        {{ (nodes | selectattr('name', 'eq', name) | first).custom.cpus }}{% endfor %}";
        for (lacking, expected) in [(1, "n9:23"), (2, "n9:13"), (3, "n9:12")] {
            let texts = render_without(template, &[lacking]).expect("it renders");
            assert_eq!(texts["list"], expected);
            assert_eq!(texts[OMITTED], format!("n{lacking}"));
        }
        assert!(render_without("{% for name in groups.gpu %}{{ nmae }}{% endfor %}", &[]).is_err());
    }

    #[test]
    fn only_other_nodes_that_break_a_template_are_left_out_and_named() {
        assert_eq!(list_without(&[]), Ok([("list".to_owned(), "123456789".to_owned())].into()));
        let partial = list_without(&[1, 7, 8]).expect("it renders");
        assert_eq!((&*partial["list"], &*partial[OMITTED]), ("234569", "n1,n7,n8"));
        assert!(list_without(&[5]).is_err());
    }

    #[test]
    fn all_nodes_of_a_group_may_be_left_out_if_it_is_only_printed_or_has_one_node() {
        let printed = "{{ groups.gpu | join }}:{% for it in nodes %}{{ it.custom.cpus }}{% endfor %}";
        assert_eq!(render_without(printed, &[1, 2, 3]).expect("it renders")["list"], "n1n2n3:456789");
        let looked_up = "{% for name in groups.heads %}\
                         {{ (nodes | selectattr('name', 'eq', name) | first).custom.cpus }}{% endfor %}";
        assert_eq!(render_without(looked_up, &[9]).expect("it renders")[OMITTED], "n9");
    }
}
