//! The workload for the checker: rounds in which a few clients issue random commands on a few names at the same time.
//!
//! Round 7 has the nodes `c7a` to `c7d`, the groups `c7x` to `c7z`, the user `c7u` and the values `c7v1`, `c7v2`, ...
//! Rounds share nothing, so they may overlap, and an unconfirmed command cannot disturb the next one.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_api::{Request, Response, Target, call};
use collective_types::name::MemberName;

use super::command::{Command, Edit, Kind, NOTE, Selection, VALUE};
use super::model::State;
use super::{Answer, Facts, Histories, Reply, Scope, Text};
use crate::branches;
use crate::client_request::ClientRequest;
use crate::member::name;
use crate::mix::{Mix, Purpose};
use crate::step::ACTION;
use crate::workload::ANYWAY;

const NODES: [char; 4] = ['a', 'b', 'c', 'd'];
const GROUPS: [char; 3] = ['x', 'y', 'z'];
/// The items of tag lists, and the noderanges of rights.
const TAGS: [&str; 3] = ["t1", "t2", "t3"];
const NODERANGES: [&str; 3] = ["~^c", "~c", "~c."];

/// The number of commands of each client in a round.
const COMMANDS: u64 = 4;
/// The number of members on which a client tries a command.
const TRIES: usize = 3;
/// The number of unconfirmed commands after which clients only finish their retries. Each multiplies the search.
const UNCONFIRMED_MAX: usize = 3;

/// The members under test.
pub(crate) trait Cluster: Sync {
    fn size(&self) -> usize;
    /// Returns whether sites come and go.
    fn has_sites(&self) -> bool;
    /// Returns whether clients should stop.
    fn is_stopping(&self) -> bool;
    /// Calls a function with the histories and the present time in nanoseconds.
    fn record<T>(&self, record: impl FnOnce(&mut Histories, u64) -> T) -> T;
    /// Counts the outcome of a command.
    fn count_reply(&self, reply: &Reply);
    fn send(&self, member: usize, request: ClientRequest) -> impl Future<Output = Answer> + Send;
    fn delay(&self, duration: Duration) -> impl Future<Output = ()> + Send;
}

/// A family of commands. Each round uses a few, so that commands of the same family meet often.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Family {
    Set,
    SetMany,
    CompareAndSet,
    DefineAndRemoveNodes,
    RenameNode,
    DefineAndRemoveGroups,
    RenameGroup,
    Membership,
    Tags,
    Import,
    Rights,
    Reservations,
    Undo,
}

const FAMILIES: [Family; 13] = [
    Family::Set,
    Family::SetMany,
    Family::CompareAndSet,
    Family::DefineAndRemoveNodes,
    Family::RenameNode,
    Family::DefineAndRemoveGroups,
    Family::RenameGroup,
    Family::Membership,
    Family::Tags,
    Family::Import,
    Family::Rights,
    Family::Reservations,
    Family::Undo,
];

/// The families of a round whose nodes a site may own. Groups and rights reach a partitioned site late, by design.
const NODE_FAMILIES: [Family; 8] = [
    Family::Set,
    Family::CompareAndSet,
    Family::DefineAndRemoveNodes,
    Family::RenameNode,
    Family::Tags,
    Family::Import,
    Family::Reservations,
    Family::Undo,
];

/// One round in progress.
struct Round<'a, C> {
    cluster: &'a C,
    number: u64,
    mix: Mix,
    families: [Family; 3],
    has_groups: bool,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    /// The acknowledged commands, applied in the order of their responses. Clients choose names that are likely to
    /// work.
    guess: State,
    attempts: usize,
    unconfirmed: usize,
}

/// Returns the round that a name belongs to.
pub(super) fn round_of(name: &str) -> Option<u64> {
    name.strip_prefix('c')?.strip_suffix(|letter: char| letter.is_ascii_lowercase())?.parse().ok()
}

/// Returns the round that wrote a value.
pub(super) fn round_of_value(value: &str) -> Option<u64> {
    value.strip_prefix('c')?.split_once('v')?.0.parse().ok()
}

/// Returns the requests that remove the nodes and groups of all rounds.
pub(crate) fn cleanup(facts: &Facts) -> [Request; 2] {
    let names = |letters: &[char]| {
        let names = facts.names().filter(|name| round_of(name).is_some() && name.ends_with(letters));
        names.collect::<Vec<_>>().join(",")
    };
    [
        Request::RemoveNodes(call::RemoveNodes { nodes: names(&NODES), dry_run: false, yes: true }),
        Request::RemoveGroups(call::RemoveGroups { groups: names(&GROUPS), dry_run: false }),
    ]
}

/// Plays a round: one client defines some nodes, and then three issue commands while two run actions. They start at
/// `start` if there is such a time, and otherwise after a random pause.
pub(crate) async fn play_round(cluster: &impl Cluster, number: u64, mix: Mix, start: Option<u64>) {
    let has_groups = !(cluster.has_sites() && branches::may_own(number));
    let allowed = if has_groups { &FAMILIES[..] } else { &NODE_FAMILIES };
    let mut families = [10, 11, 12].map(|index| allowed[below(mix, index, allowed.len())]);
    if start.is_some() {
        // Such a round coincides with a fault, and only plain writes are still stored on a member that was just
        // partitioned.
        families[2] = Family::Set;
    }
    let round = Round { cluster, number, mix, families, has_groups, progress: Mutex::default() };
    if round.prepare().await {
        let pause = match start {
            Some(start) => Duration::from_nanos(cluster.record(|_, now| start.saturating_sub(now))),
            None => Duration::from_millis(mix.range(Purpose::Client, 0, 0, 800)),
        };
        cluster.delay(pause).await;
        tokio::join!(round.client(0), round.client(1), round.client(2), round.run_action(0), round.run_action(1));
    }
}

impl<C: Cluster> Round<'_, C> {
    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn name(&self, letter: char) -> Text {
        format!("c{}{letter}", self.number).into()
    }

    fn is_over(&self) -> bool {
        self.progress().unconfirmed >= UNCONFIRMED_MAX || self.cluster.is_stopping()
    }

    /// Defines two nodes in a group, and prepares a right to revoke or a change to undo if clients need one. Returns
    /// whether that succeeded.
    async fn prepare(&self) -> bool {
        let mut member = below(self.mix, 1, self.cluster.size());
        let group = self.name(GROUPS[0]);
        let mut commands = vec![Command::DefineGroup { group: group.clone() }];
        for node in [self.name(NODES[0]), self.name(NODES[1])] {
            commands.push(Command::DefineNode { node: node.clone(), value: Text::default() });
            commands.push(Command::Membership { node, group: group.clone(), edit: Edit::Add, through: Kind::Node });
        }
        commands.retain(|command| self.has_groups || matches!(command, Command::DefineNode { .. }));
        if self.families.contains(&Family::Rights) {
            commands.push(Command::Right { user: self.name('u'), noderange: NODERANGES[0].into(), edit: Edit::Add });
        }
        if self.families.contains(&Family::Undo) {
            commands.push(set_note(self.name(NODES[0])));
        }
        for command in commands {
            if self.is_over() || !self.issue(&mut member, command).await {
                return false;
            }
        }
        true
    }

    async fn client(&self, client: usize) {
        // Clients of one member share turns of the write lock.
        let offset = if self.mix.chance(Purpose::Client, 7, 250) { 0 } else { client };
        let mut member = (below(self.mix, 2, self.cluster.size()) + offset) % self.cluster.size();
        for turn in 0..COMMANDS {
            let mix = self.mix.fork(Purpose::Client, 100 * (client as u64 + 1) + turn);
            // Most commands overlap. The others follow a command that the member may not have received.
            let longest_us = if mix.chance(Purpose::Client, 0, 800) { 10_000 } else { 600_000 };
            self.cluster.delay(Duration::from_micros(mix.range(Purpose::Client, 1, 0, longest_us))).await;
            if self.is_over() {
                return;
            }
            let family = self.families[below(mix, 2, 3)];
            let command = if family == Family::Undo && mix.chance(Purpose::Client, 6, 500) {
                let Some(undo) = self.plan_undo(member, mix).await else { continue };
                undo
            } else {
                self.draw(family, mix)
            };
            let renamed =
                if let Command::Rename { kind: Kind::Node, to, .. } = &command { Some(to.clone()) } else { None };
            self.issue(&mut member, command).await;
            // A move claims the new name at once, while a partitioned manager may still act for the old one.
            if let (Some(node), Ok(to)) = (renamed, MemberName::new(&name(member))) {
                self.cluster
                    .send(member, Request::Move(call::Move { nodes: node.to_string(), to, dry_run: false }).into())
                    .await;
            }
        }
    }

    /// Fetches the plan to undo the last change of a node's [`NOTE`], and takes a moment to confirm it.
    async fn plan_undo(&self, member: usize, mix: Mix) -> Option<Command> {
        let target = Target::Nodes(self.pick(mix, 0, &NODES, true).to_string());
        let request = Request::PlanUndo(call::PlanUndo { target, names: vec![NOTE.to_owned()], change: None });
        let Answer::Response(response) = self.cluster.send(member, request.into()).await else { return None };
        let Response::UndoPlan(plan) = *response else { return None };
        self.cluster.delay(Duration::from_millis(mix.range(Purpose::Client, 7, 0, 50))).await;
        Command::of_undo_plan(plan)
    }

    /// Runs an action on a node or group of the round. It is recorded where it starts.
    async fn run_action(&self, client: u64) {
        let mix = self.mix.fork(Purpose::Job, client);
        self.cluster.delay(Duration::from_millis(mix.range(Purpose::Job, 0, 0, 600))).await;
        if self.cluster.is_stopping() {
            return;
        }
        let is_of_node = !self.has_groups || mix.chance(Purpose::Job, 2, 500);
        let nodes = self.pick(mix, 1, if is_of_node { &NODES } else { &GROUPS }, true);
        let mut request = Request::run(&*nodes, ACTION, Vec::new());
        if let Request::Run(call::Run { arguments, anyway, .. }) = &mut request {
            if self.families.contains(&Family::Rights) {
                arguments.push(format!("user:{}", self.name('u')));
            } else if mix.chance(Purpose::Job, 4, 300) {
                arguments.push(ANYWAY.to_owned());
                *anyway = true;
            }
        }
        self.cluster.send(below(mix, 3, self.cluster.size()), request.into()).await;
    }

    /// Sends a command, and retries on the next member until it has a definite outcome. Returns whether it has.
    async fn issue(&self, member: &mut usize, mut command: Command) -> bool {
        for _ in 0..TRIES {
            let attempt = self.make_unique(&mut command);
            let Some(request) = command.request() else { return false };
            let recorded = vec![(Scope::Round(self.number), command.clone())];
            let ticket = self.cluster.record(|histories, time| histories.begin(time, *member, recorded));
            let answer = self.cluster.send(*member, request).await;
            self.cluster.record(|histories, time| histories.end(time, ticket, &answer));
            let reply = Reply::of(&answer);
            self.cluster.count_reply(&reply);
            match reply {
                Reply::Ok => {
                    self.progress().guess.execute(&command, attempt);
                    return true;
                }
                Reply::Rejected(_) => return true,
                Reply::Unknown(_) => self.progress().unconfirmed += 1,
                Reply::Failed(_) => {}
            }
            if self.cluster.is_stopping() {
                break;
            }
            *member = (*member + 1) % self.cluster.size();
        }
        false
    }

    /// Gives a command a value that no other attempt writes. Returns the number of the attempt.
    fn make_unique(&self, command: &mut Command) -> usize {
        let mut progress = self.progress();
        progress.attempts += 1;
        if let Command::DefineNode { value, .. }
        | Command::Set { value: Some(value), .. }
        | Command::CompareAndSet { value, .. }
        | Command::Import { value, .. }
        | Command::Reserve { reason: value, .. } = command
        {
            *value = format!("c{}v{}", self.number, progress.attempts).into();
        }
        progress.attempts
    }

    /// Draws a name. It usually exists if `exists` is true, and is usually free otherwise.
    fn pick(&self, mix: Mix, index: u64, letters: &[char], exists: bool) -> Text {
        let mix = mix.fork(Purpose::Workload, index);
        let mut names: Vec<_> = letters.iter().map(|letter| self.name(*letter)).collect();
        let progress = self.progress();
        let fits = |name: &Text| progress.guess.find(name).is_ok() == exists;
        if mix.chance(Purpose::Client, 0, 850) && names.iter().any(fits) {
            names.retain(fits);
        }
        // The first name is the most likely one, so that commands collide.
        names.swap_remove(below(mix, 1, names.len()).min(below(mix, 2, names.len())))
    }

    /// Returns the value that a node probably has.
    fn likely_value(&self, node: &Text) -> Text {
        let guess = &self.progress().guess;
        let value = guess.find(node).ok().and_then(|id| guess.attribute(id, VALUE));
        value.cloned().unwrap_or_else(|| "none".into())
    }

    /// Draws a command. [`Self::make_unique`] fills in its value.
    fn draw(&self, family: Family, mix: Mix) -> Command {
        let (node, new_node) = (self.pick(mix, 0, &NODES, true), self.pick(mix, 1, &NODES, false));
        let (group, new_group) = (self.pick(mix, 2, &GROUPS, true), self.pick(mix, 3, &GROUPS, false));
        let (variant, item) = (below(mix, 3, 4), below(mix, 4, TAGS.len()));
        let edit = if mix.chance(Purpose::Client, 5, 600) { Edit::Add } else { Edit::Remove };
        let value = Text::default();
        let set = |nodes, value| Command::Set { nodes, attribute: VALUE.into(), value };
        match (family, variant) {
            (Family::Set, 0) => set(Selection::Names(vec![node]), None),
            (Family::Set, _) => set(Selection::Names(vec![node]), Some(value)),
            (Family::SetMany, 0) => set(Selection::Names(vec![self.name(NODES[0]), self.name(NODES[1])]), Some(value)),
            (Family::SetMany, 1) => set(Selection::Matching(self.likely_value(&node)), Some(value)),
            (Family::SetMany, _) => set(Selection::Group(group), Some(value)),
            (Family::CompareAndSet, _) => Command::CompareAndSet { expected: self.likely_value(&node), node, value },
            (Family::DefineAndRemoveNodes, 0 | 1) => Command::DefineNode { node: new_node, value },
            (Family::DefineAndRemoveNodes, _) => Command::Remove { kind: Kind::Node, name: node },
            (Family::RenameNode, _) => Command::Rename { kind: Kind::Node, from: node, to: new_node },
            (Family::DefineAndRemoveGroups, 0 | 1) => Command::DefineGroup { group: new_group },
            (Family::DefineAndRemoveGroups, _) => Command::Remove { kind: Kind::Group, name: group },
            (Family::RenameGroup, _) => Command::Rename { kind: Kind::Group, from: group, to: new_group },
            (Family::Membership, 0) => Command::Membership { node, group, edit, through: Kind::Group },
            (Family::Membership, _) => Command::Membership { node, group, edit, through: Kind::Node },
            (Family::Tags, _) => Command::Tag { node, tag: TAGS[item].into(), edit },
            (Family::Import, _) => {
                let mut nodes = vec![node, new_node];
                nodes.dedup();
                Command::Import { nodes, value }
            }
            (Family::Rights, 0) => {
                Command::Right { user: self.name('u'), noderange: NODERANGES[0].into(), edit: Edit::Remove }
            }
            (Family::Rights, _) => Command::Right { user: self.name('u'), noderange: NODERANGES[item].into(), edit },
            (Family::Reservations, _) if edit == Edit::Add => Command::Reserve { node, reason: value },
            (Family::Reservations, _) => Command::Release { node },
            (Family::Undo, _) => set_note(node),
        }
    }
}

/// Returns a write of [`NOTE`], whose value is still to be filled in.
fn set_note(node: Text) -> Command {
    Command::Set { nodes: Selection::Names(vec![node]), attribute: NOTE.into(), value: Some(Text::default()) }
}

/// Draws a number below `count`.
fn below(mix: Mix, index: u64, count: usize) -> usize {
    mix.bits(Purpose::Client, index) as usize % count
}
