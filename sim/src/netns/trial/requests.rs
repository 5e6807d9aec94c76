//! The workload of a trial: the requests of its clients, and the registers that each request writes or reads.
//!
//! | nodes | operations | register |
//! |---|---|---|
//! | `v1`... | set, clear and repeat two attributes | `v1 custom.a` |
//! | `s1`... | write through one member, then through another that has not received that write | as `v1` and `t1` |
//! | `t1`... | add each to team groups and remove it | `t1 in team3` |
//! | `w1`... | add all to rack groups at once and remove them | `w1 in rack2` |
//! | `d1`... | define and remove them | `d1 defined` |
//! | `r1_...` | rename them | `r1 name` |
//! | `p1`... | run actions on them | |

use std::collections::BTreeMap;
use std::sync::Arc;

use collective_api::{EntityAttributes, Request, Target, Wait};
use collective_types::name::{GroupName, NodeName};

use crate::history::{Register, Value};
use crate::mix::{Mix, Purpose};
use crate::step::run_action;

const VALUES: u64 = 24;
/// How many nodes are changed through one member after the other.
pub(super) const HANDED_ON: u64 = 40;
const TEAMED: u64 = 16;
const COMING: u64 = 6;
const NAMED: u64 = 6;
const POWERED: u64 = 2;
const TEAMS: u64 = 12;
const RACKS: u64 = 4;
/// How many nodes are defined with one request.
const PART: u64 = 250;
/// How long clients write to the same few nodes before they go on to the next, in milliseconds. So they meet often, and
/// each node has a last write long before members are compared.
const HOT_MS: u64 = 1_500;

/// A request that changes registers.
#[derive(Clone, Debug)]
pub(super) struct Ask {
    pub(super) request: Request,
    /// The request as people type it.
    pub(super) what: String,
    pub(super) puts: Vec<(Register, Value)>,
}

/// A request that shows registers.
#[derive(Clone, Debug)]
pub(super) struct Look {
    pub(super) request: Request,
    pub(super) stale: bool,
    pub(super) of: Vec<Register>,
}

/// What a client does next.
#[derive(Clone, Debug)]
pub(super) enum Turn {
    Write(Ask),
    Read(Look),
    /// Reads an attribute of a node, and sets it to what it is already.
    Repeat(String, Look),
    /// Reads the name of a node, and gives it this one instead.
    Rename(String, Look),
    Act(Request),
}

impl Turn {
    /// Draws a turn. No two turns of a trial may have the same `label`; it becomes a value or a name.
    pub(super) fn draw(mix: Mix, time_ms: u64, label: &str) -> Self {
        let draw = |index, of: u64| mix.range(Purpose::Workload, index, 0, of - 1);
        let hot = |of: u64| (time_ms / HOT_MS * 2 + draw(0, 2)) % of + 1;
        let value = || format!("v{}", hot(VALUES));
        match draw(1, 100) {
            0..36 => Self::Write(Ask::set(&value(), Some(label))),
            36..41 => Self::Write(Ask::set(&value(), None)),
            41..48 => Self::Repeat(value(), Look::value(&value())),
            48..66 => Self::Write(Ask::team(&format!("t{}", hot(TEAMED)), draw(2, TEAMS) + 1, true, draw(3, 4) == 0)),
            66..74 => Self::Write(Ask::team(&format!("t{}", hot(TEAMED)), draw(2, TEAMS) + 1, false, draw(3, 4) == 0)),
            74..78 => Self::Write(Ask::define(hot(COMING), label)),
            78..81 => Self::Write(Ask::remove(hot(COMING))),
            81..85 => Self::Rename(format!("r{}_{label}", hot(NAMED)), Look::name(hot(NAMED))),
            85..89 => Self::Read(Look::value(&value())),
            89..93 => Self::Read(Look::teams(hot(TEAMED))),
            93..95 => Self::Read(Look::value(&value()).stale()),
            95..97 => Self::Read(Look::node(hot(COMING))),
            _ => Self::Act(run_action(&format!("p{}", draw(2, POWERED) + 1))),
        }
    }
}

impl Ask {
    /// Returns the requests that create all nodes and groups. No request takes long, also on a busy machine. Only nodes
    /// for actions need a manager.
    /// `crowd` is how many there are to put into racks.
    pub(super) fn beginning(crowd: u64) -> Vec<Request> {
        let candidates = |value: &str| vec![format!("collective.managercandidates={value}")];
        let everything = GroupName::new("everything").into_iter().map(|group| {
            let nobody = candidates("").pop();
            Self::assign(Target::Group(group), nobody, None, Vec::new()).request
        });
        let named: Vec<_> = (1..=NAMED).map(|number| format!("r{number}_0")).collect();
        let few = format!("v[1-{VALUES}],s[1-{HANDED_ON}],t[1-{TEAMED}],{}", named.join(","));
        let many = (0..crowd.div_ceil(PART)).map(|part| {
            let (first, last) = (part * PART + 1, (part * PART + PART).min(crowd));
            format!("w[{first}-{last}]")
        });
        let nodes = [few].into_iter().chain(many);
        let nodes = nodes.map(|nodes| Request::DefineNodes { nodes, assignments: Vec::new() });
        let powered = Request::DefineNodes { nodes: format!("p[1-{POWERED}]"), assignments: candidates("everything") };
        let groups = format!("team[1-{TEAMS}],rack[1-{RACKS}]");
        let groups = Request::DefineGroups { groups, assignments: Vec::new() };
        everything.chain(nodes).chain([powered, groups]).collect()
    }

    fn assign(target: Target, assignment: Option<String>, clear: Option<&str>, puts: Vec<(Register, Value)>) -> Self {
        let target_words = match &target {
            Target::Nodes(nodes) => nodes.clone(),
            Target::Group(group) => format!("-g {group}"),
        };
        let change = assignment.clone().or_else(|| clear.map(|name| format!("-c {name}"))).unwrap_or_default();
        let request = Request::SetAttributes {
            target,
            assignments: assignment.into_iter().collect(),
            clear: clear.into_iter().map(str::to_owned).collect(),
            wait: Wait::default(),
            dry_run: false,
            yes: true,
        };
        Self { request, what: format!("attrib {target_words} {change}"), puts }
    }

    /// Sets an attribute of a node, or clears it.
    pub(super) fn set(node: &str, value: Option<&str>) -> Self {
        let target = Target::Nodes(node.to_owned());
        let clear = if value.is_none() { Some("custom.a") } else { None };
        let puts = vec![(attribute(node), value.map(Arc::from))];
        Self::assign(target, value.map(|value| format!("custom.a={value}")), clear, puts)
    }

    /// Puts a node into a team, or takes it out, by an attribute of the node or of the team.
    pub(super) fn team(node: &str, team: u64, joins: bool, by_team: bool) -> Self {
        let (team, sign) = (format!("team{team}"), if joins { ",=" } else { "^=" });
        let puts = vec![(membership(node, &team), joins.then(|| "yes".into()))];
        match GroupName::new(&team) {
            Ok(group) if by_team => Self::assign(Target::Group(group), Some(format!("nodes{sign}{node}")), None, puts),
            _ => Self::assign(Target::Nodes(node.to_owned()), Some(format!("groups{sign}{team}")), None, puts),
        }
    }

    /// Puts all of a crowd of nodes into a rack at once, or takes them out.
    pub(super) fn rack(crowd: u64, rack: u64, joins: bool) -> Self {
        let (rack, sign) = (format!("rack{}", rack % RACKS + 1), if joins { ",=" } else { "^=" });
        let value: Value = joins.then(|| "yes".into());
        let puts = (1..=crowd).map(|node| (membership(&format!("w{node}"), &rack), value.clone())).collect();
        Self::assign(Target::Nodes(format!("w[1-{crowd}]")), Some(format!("groups{sign}{rack}")), None, puts)
    }

    fn define(node: u64, label: &str) -> Self {
        let (nodes, assignment) = (format!("d{node}"), format!("custom.a={label}"));
        let puts = vec![(defined(&nodes), Some(label.into()))];
        let what = format!("node define {nodes} {assignment}");
        Self { request: Request::DefineNodes { nodes, assignments: vec![assignment] }, what, puts }
    }

    fn remove(node: u64) -> Self {
        let nodes = format!("d{node}");
        let (what, puts) = (format!("node remove {nodes}"), vec![(defined(&nodes), None)]);
        Self { request: Request::RemoveNodes { nodes, dry_run: false, yes: true }, what, puts }
    }

    /// Gives a node another name. Returns `None` if one of them is no name.
    pub(super) fn rename(from: &str, to: &str) -> Option<Self> {
        let request = Request::RenameNode { node: NodeName::new(from).ok()?, to: NodeName::new(to).ok()? };
        let puts = vec![(name_of(to), Some(to.into()))];
        Some(Self { request, what: format!("node rename {from} {to}"), puts })
    }
}

impl Look {
    /// Looks at one attribute of nodes, or at all.
    fn at(nodes: String, names: &[&str], of: Vec<Register>) -> Self {
        let names = names.iter().map(|name| (*name).to_owned()).collect();
        let request = Request::Attributes { target: Target::Nodes(nodes), names, blame: false, stale: false };
        Self { request, stale: false, of }
    }

    /// Looks at everything. The answer shows all registers that have a value.
    pub(super) fn everything() -> Self {
        Self::at("everything".to_owned(), &[], Vec::new())
    }

    pub(super) fn value(node: &str) -> Self {
        Self::at(node.to_owned(), &["custom.a"], vec![attribute(node)])
    }

    fn teams(node: u64) -> Self {
        let node = format!("t{node}");
        let of = (1..=TEAMS).map(|team| membership(&node, &format!("team{team}"))).collect();
        Self::at(node, &["groups"], of)
    }

    fn node(node: u64) -> Self {
        let node = format!("d{node}");
        Self::at(node.clone(), &["custom.a"], vec![defined(&node)])
    }

    fn name(node: u64) -> Self {
        Self::at(format!("~^r{node}_"), &[], vec![name_of(&format!("r{node}_"))])
    }

    /// Takes what the member has, whether or not it has quorum.
    fn stale(mut self) -> Self {
        if let Request::Attributes { stale, .. } = &mut self.request {
            *stale = true;
        }
        Self { stale: true, ..self }
    }

    /// Returns the value of each register that was looked at, as the answer shows it.
    pub(super) fn shown(&self, nodes: &[EntityAttributes]) -> Vec<(Register, Value)> {
        let mut shown = registers(nodes);
        let mut all: Vec<_> = self.of.iter().map(|register| (register.clone(), shown.remove(register))).collect();
        all.extend(shown.into_iter().map(|(register, value)| (register, Some(value))));
        all
    }
}

fn attribute(node: &str) -> Register {
    Register::new(node, "custom.a")
}

/// Returns the register of a node that comes and goes. Its value is the attribute that it was defined with.
fn defined(node: &str) -> Register {
    Register::new(node, "defined")
}

fn membership(node: &str, group: &str) -> Register {
    Register::new(node, &format!("in {group}"))
}

/// Returns the register of a name such as `r3_c1x7`.
fn name_of(node: &str) -> Register {
    Register::new(node.split('_').next().unwrap_or(node), "name")
}

/// Returns all registers that have a value in an answer.
fn registers(nodes: &[EntityAttributes]) -> BTreeMap<Register, Arc<str>> {
    let mut registers: BTreeMap<Register, Arc<str>> = BTreeMap::new();
    let yes: Arc<str> = "yes".into();
    for EntityAttributes { node, attributes } in nodes {
        let value = |name: &str| attributes.iter().find(|(other, _)| other.as_str() == name)?.1.value.as_deref();
        match node.chars().next() {
            Some('d') => drop(registers.insert(defined(node), value("custom.a").unwrap_or_default().into())),
            Some('r') => {
                // A node that shows under two names has neither of them.
                let name = registers.entry(name_of(node)).or_insert_with(|| "".into());
                *name = if name.is_empty() { node.as_str().into() } else { format!("{name} and {node}").into() };
            }
            _ => {
                registers.extend(value("custom.a").map(|value| (attribute(node), value.into())));
                let groups = value("groups").unwrap_or_default().split(',').filter(|group| !group.is_empty());
                registers.extend(groups.map(|group| (membership(node, group), yes.clone())));
            }
        }
    }
    registers
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn answer(nodes: serde_json::Value) -> Vec<EntityAttributes> {
        serde_json::from_value(nodes).expect("attributes as a member tells them")
    }

    #[test]
    fn an_answer_shows_the_registers_that_requests_change() {
        let nodes = answer(json!([
            {"node": "v1", "attributes": {"custom.a": {"value": "x"}}},
            {"node": "t2", "attributes": {"groups": {"value": "team3,team1"}}},
            {"node": "d4", "attributes": {"custom.a": {"value": "y"}}},
            {"node": "r5_z", "attributes": {}},
        ]));
        let mut written: Vec<_> = [
            Ask::set("v1", Some("x")),
            Ask::team("t2", 1, true, false),
            Ask::team("t2", 3, true, true),
            Ask::define(4, "y"),
            Ask::rename("r5_0", "r5_z").expect("two names"),
        ]
        .into_iter()
        .flat_map(|ask| ask.puts)
        .collect();
        written.sort();
        assert_eq!(Look::everything().shown(&nodes), written);
    }

    #[test]
    fn what_an_answer_lacks_has_no_value() {
        assert_eq!(Look::value("v1").shown(&[]), [(attribute("v1"), None)]);
        let teams =
            Look::teams(2).shown(&answer(json!([{"node": "t2", "attributes": {"groups": {"value": "team3"}}}])));
        let there: Vec<_> = teams.iter().filter(|(_, value)| value.is_some()).collect();
        assert_eq!((teams.len() as u64, there.len()), (TEAMS, 1));
    }

    #[test]
    fn a_node_that_shows_under_two_names_has_a_name_that_nobody_gave_it() {
        let nodes = answer(json!([{"node": "r5_y", "attributes": {}}, {"node": "r5_z", "attributes": {}}]));
        assert_eq!(Look::everything().shown(&nodes), [(name_of("r5_"), Some("r5_y and r5_z".into()))]);
    }
}
