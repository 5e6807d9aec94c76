//! Tests of which stored values and memberships pruning takes away.

use collective_nodes::attributes::leave_repeated;
use collective_nodes::attributes::testing::{Memory, group, node};
use collective_types::name::MemberName;

use super::*;

const MAC: &str = "02:00:00:00:00:01";

fn pairs(values: &str) -> impl Iterator<Item = (&str, &str)> {
    values.split_whitespace().map(|value| value.split_once('=').expect(value))
}

/// Returns n1 and n2 in rack1, with these values of n1 and of rack1.
fn stored(n1: &str, rack1: &str) -> Memory {
    let mut memory = Memory::default();
    let n1 = format!("groups=rack1 {n1}");
    for (owner, values) in [(node("n1"), n1.as_str()), (node("n2"), "groups=rack1"), (group("rack1"), rack1)] {
        for (name, value) in pairs(values).chain([(PRESENT, "1")]) {
            memory.apply(&[(owner.clone(), name.into(), Some(value.to_owned()))]);
        }
    }
    memory
}

/// Returns a complete file with n1 and n2 in rack1, and with these values.
fn file(values: &[(Owner, &str)]) -> Inventory {
    let rack1: GroupName = "rack1".parse().expect("a name");
    let mut file = Inventory { regroup: true, coverage: Coverage::Everything, ..Inventory::default() };
    file.nodes.extend(["n1", "n2"].map(|name| (name.parse().expect("a name"), vec![rack1.clone()])));
    file.groups.insert(rack1);
    for (owner, values) in values {
        let values = pairs(values).map(|(name, value)| (name.parse().expect("a name"), value.to_owned()));
        file.assignments.insert(owner.clone(), values.collect());
    }
    file
}

/// Prunes, and lists in sorted order who loses a value, who leaves a group, and who keeps a value that hides another.
fn prune(mut file: Inventory, source: &Memory, is_assigned: bool) -> String {
    let placement = BTreeSet::<MemberName>::new();
    let context = PruneContext { is_covered: &|_| true, is_assigned: &|_, _| is_assigned, placement: &placement };
    let hiding = file.clear_what_left(source, &context);

    let name_of = |owner: &Owner| match owner {
        Owner::Node(node) => node.to_string(),
        Owner::Group(group) => group.to_string(),
    };
    let mut found = BTreeSet::from_iter(file.cleared.keys().map(name_of));
    found.extend(file.left_groups.keys().map(|node| format!("{node}-leaves")));
    found.extend(hiding.values().flatten().map(|node| format!("{node}-hides")));
    Vec::from_iter(found).join(" ")
}

#[test]
fn a_file_prunes_only_what_it_describes_reliably() {
    type Adjustment = fn(&mut Inventory);
    let cases: [(bool, Adjustment, &str); _] = [
        (true, |_| {}, "everything n1 n2-leaves rack1"),
        (true, |file| file.regroup = false, ""),
        (true, |file| file.has_dropped_rows = true, ""),
        (true, |file| file.new_only = true, "n1 n2-leaves"),
        (true, |file| file.is_flat = true, "n1 n2-leaves"),
        (true, |file| file.unreliable = [GROUPS.to_owned()].into(), "everything n1 rack1"),
        (true, |file| file.unreliable = ["custom.a".to_owned()].into(), "n2-leaves"),
        (false, |_| {}, "n1 n2-leaves rack1"),
        (false, |file| file.regroup = false, ""),
        (false, |file| file.has_dropped_rows = true, "n1 n2-leaves rack1"),
        (false, |file| file.unreliable = ["custom.a".to_owned()].into(), "n2-leaves"),
        (false, |file| file.scope.attributes.clear(), "n2-leaves"),
        (false, |file| file.scope.groups.clear(), "n1 rack1"),
        (false, |file| file.prune_groups.extend(std::mem::take(&mut file.scope.groups)), "n1 n2-leaves rack1"),
    ];
    let mut source = stored("custom.a=1", "custom.a=1");
    source.apply(&[(group(EVERYTHING), "custom.a".into(), Some("1".to_owned()))]);

    for (index, (is_complete, adjust, expected)) in cases.into_iter().enumerate() {
        let mut file = file(&[]);
        file.nodes.insert("n2".parse().expect("a name"), Vec::new());
        if !is_complete {
            file.coverage = Coverage::Scope;
            file.scope = Scope { groups: ["rack1".to_owned()].into(), attributes: ["custom.a".to_owned()].into() };
        }
        adjust(&mut file);
        assert_eq!(prune(file, &source, false), expected, "case {index}");
    }
}

#[test]
fn a_complete_file_leaves_the_names_of_removed_and_dynamic_groups_in_a_list() {
    for (list, expected) in [("gone", ""), ("dynamic", ""), ("static", "n1-leaves")] {
        let mut source = stored(&format!("groups=rack1,{list}"), "");
        for (name, attribute, value) in
            [("dynamic", PRESENT, "1"), ("dynamic", NODERANGE, "n1"), ("static", PRESENT, "1")]
        {
            source.apply(&[(group(name), attribute.into(), Some(value.to_owned()))]);
        }
        assert_eq!(prune(file(&[]), &source, false), expected, "{list}");
    }
}

#[test]
fn the_kind_of_an_attribute_decides_whether_it_is_cleared() {
    for (attribute, is_assigned, expected) in [
        ("custom.a", true, "n1 rack1"),
        ("deployment.profile", false, "n1 rack1"),
        ("deployment.profile", true, ""),
        ("deployment.lock", false, "n1-hides"),
        ("deployment.lock", true, ""),
        ("deployment.state", false, ""),
        ("hardwaremanagement.networkpending", false, ""),
        ("custom.nodesecret.a", false, ""),
        ("!internal", false, ""),
        ("id.serial", false, "rack1"),
        ("pubkeys.tls_hardwaremanager", false, "n1-hides"),
        (CANDIDATES, false, "n1 rack1"),
    ] {
        let source = stored(&format!("{attribute}=own"), &format!("{attribute}=inherited"));
        assert_eq!(prune(file(&[]), &source, is_assigned), expected, "{attribute} {is_assigned}");
    }
}

#[test]
fn a_kept_value_is_reported_only_if_it_hides_a_different_one() {
    for (inherited, expected) in [("autolock", "n1-hides"), ("locked", ""), ("", "")] {
        let source = stored("deployment.lock=locked", &format!("deployment.lock={inherited}"));
        assert_eq!(prune(file(&[]), &source, false), expected, "{inherited}");
    }
}

#[test]
fn maintenance_protects_only_the_empty_placement_of_a_node() {
    for (n1, given, expected) in [
        ("collective.managercandidates=", "", ""),
        ("collective.managercandidates= collective.manager=", "", ""),
        ("collective.managercandidates= custom.a=1", "", "n1"),
        ("collective.managercandidates=", "collective.manager=mgt1", "n1"),
        ("collective.managercandidates=mgt1", "", "n1"),
        ("collective.manager=", "", "n1"),
    ] {
        assert_eq!(prune(file(&[(node("n1"), given)]), &stored(n1, ""), false), expected, "{n1} {given}");
    }
}

#[test]
fn an_identity_goes_only_if_the_file_gives_it_to_another_node() {
    let (own_mac, other_nic) = (format!("net.a.hwaddr={MAC}"), format!("net.b.hwaddr={MAC}"));
    let bmc = "hardwaremanagement.manager=10.1.0.1";
    for (own, receiver, given, expected) in [
        (own_mac.as_str(), "n2", other_nic.as_str(), "n1"),
        (&own_mac, "n1", &other_nic, ""),
        (&own_mac, "n2", "net.b.hwaddr=02:00:00:00:00:02", ""),
        ("id.model=X1", "n2", "id.model=X1", ""),
        (bmc, "n2", bmc, "n1"),
        ("hardwaremanagement.manager=10.1.0.1:6231", "n2", "hardwaremanagement.manager=10.1.0.1:6230", ""),
    ] {
        assert_eq!(prune(file(&[(node(receiver), given)]), &stored(own, ""), false), expected, "{own} {given}");
    }

    // n2 inherits this address, but not from the file.
    let table = Inventory { is_flat: true, ..file(&[]) };
    let source = stored("hardwaremanagement.manager=10.1.0.2", "hardwaremanagement.manager=10.1.0.{n1}");
    assert_eq!(prune(table, &source, false), "n1-hides");
}

#[test]
fn an_identity_is_redundant_only_if_its_node_inherits_the_same_value() {
    for (own, before, after, expected) in [
        ("X1", "", "X1", "n1"),
        ("X1", "X1", "X2", "n1"),
        ("X1", "X3", "X2", "n1-hides"),
        ("X1", "X1", "{custom.unset}", "n1-hides"),
        ("X1", "X1", "", ""),
        ("", "", "", "n1"),
    ] {
        let source = stored(&format!("id.model={own}"), &format!("id.model={before}"));
        let file = file(&[(group("rack1"), &format!("id.model={after}"))]);
        assert_eq!(prune(file, &source, false), expected, "{own} {before} {after}");
    }
}

#[test]
fn a_node_that_is_renamed_keeps_a_value_unless_it_computes_that_under_both_names() {
    let source = stored("", "custom.a=u{n1}");
    let (n1, groups): (NodeName, _) = ("n1".parse().expect("a name"), ["rack1".parse().expect("a name")]);
    for (new_name, value, is_kept) in
        [(None, "u1", false), (Some("web1"), "u1", false), (Some("web2"), "u1", true), (Some("web2"), "u2", true)]
    {
        let new_name: Option<NodeName> = new_name.map(|name| name.parse().expect("a name"));
        let mut assigned = vec![("custom.a".parse().expect("a name"), value.to_owned())];
        leave_repeated(&source, &n1, new_name.as_ref(), &groups, &mut assigned, &|_, _| None);
        assert_eq!(!assigned.is_empty(), is_kept, "{new_name:?} {value}");
    }
}
