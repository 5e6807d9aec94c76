//! The nodes of a trial besides those of the rounds of commands, and the requests for them.
//!
//! | nodes | operations |
//! |---|---|
//! | `s1`... | write through one member, then through another that has not received that write |
//! | `w1`... | add all to rack groups at once and remove them |
//! | `p1`... | run actions on them |

use collective_api::{Request, Target};
use collective_nodes::attributes::EVERYTHING;
use collective_types::name::GroupName;

use crate::history::{SERIAL, VALUE};
use crate::step::{clear, define, define_groups, edit, set};

/// How many nodes are changed through one member after the other.
pub(super) const HANDED_ON: u64 = 40;
pub(super) const POWERED: u64 = 2;
pub(super) const TEAMS: u64 = 6;
const RACKS: u64 = 4;
/// How many nodes are defined with one request.
const PART: u64 = 250;

/// Returns the requests that create these nodes and their groups. No request takes long, also on a busy machine. Only
/// those for actions get a manager. `crowd` is how many there are to put into racks.
pub(super) fn beginning(crowd: u64) -> Vec<Request> {
    let no_candidates = vec!["collective.managercandidates=".to_owned()];
    let unmanaged = GroupName::new(EVERYTHING).map(|group| edit(Target::Group(group), no_candidates, Vec::new()));
    let many = (0..crowd.div_ceil(PART)).map(|part| format!("w[{}-{}]", part * PART + 1, crowd.min((part + 1) * PART)));
    let nodes = many.chain([format!("s[1-{HANDED_ON}]")]);
    let nodes = nodes.map(|nodes| Request::DefineNodes { nodes, assignments: Vec::new() });
    let powered = define(&format!("p[1-{POWERED}]"), EVERYTHING);
    let groups = define_groups(&format!("team[1-{TEAMS}],rack[1-{RACKS}]"));
    unmanaged.into_iter().chain(nodes).chain([powered, groups]).collect()
}

/// Returns the request that sets [`VALUE`] of a node, or clears it.
pub(super) fn write(node: &str, value: Option<&str>) -> Request {
    value.map_or_else(|| clear(node, VALUE), |value| set(node, &format!("{VALUE}={value}")))
}

/// Returns the request that puts all of a crowd of nodes into a rack at once, or takes them out.
pub(super) fn rack(crowd: u64, rack: u64, joins: bool) -> Request {
    let sign = if joins { ",=" } else { "^=" };
    set(&format!("w[1-{crowd}]"), &format!("groups{sign}rack{}", rack % RACKS + 1))
}

/// Returns the request for [`VALUE`] and [`SERIAL`] of nodes, as the member has them with or without quorum.
pub(super) fn read(nodes: &str) -> Request {
    let names = vec![VALUE.to_owned(), SERIAL.to_owned()];
    Request::Attributes { target: Target::Nodes(nodes.to_owned()), names, blame: false, stale: true }
}
