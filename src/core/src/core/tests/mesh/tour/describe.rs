//! Describes messages and the state of a member in the words of a transcript.

use collective_db::LOCK_PREFIX;
use collective_protocols::lease::{ClaimOp, ClaimSet, RefusalReason, Verdict};
use collective_protocols::swim::SwimFrame;
use collective_protocols::sync::SyncMessage;

use super::*;

/// The parts of a member's state whose changes a transcript shows.
#[derive(Clone, Default)]
pub(super) struct State {
    roster: String,
    standing: Standing,
    beliefs: BTreeMap<MemberName, Liveness>,
    /// The member that holds n1 at this member's voter, and its term.
    holder: Option<(MemberName, u64)>,
    /// The fencing token, while this member may act for n1.
    token: Option<String>,
    /// The visible owner of n1, followed by the concurrent versions that it hides.
    owner: String,
}

pub(super) fn state(member: &Lone) -> State {
    let view = member.core.view();
    let roster = view.roster();
    let now = member.now.boot;
    let others = roster.members().filter(|other| other.id != view.id());
    let token = if view.acts(&node(), now) { member.core.ownership.token(&node()) } else { None };
    State {
        roster: members_of(roster),
        standing: view.standing(),
        beliefs: others.filter_map(|other| Some((other.name.clone(), view.believes(other.id)?))).collect(),
        holder: member.core.leases.voter.holder(&node(), now).map(|(id, term, _)| (name_in(roster, id), term)),
        token: token.map(|token| token.to_string()),
        owner: owner_in(view.documents()),
    }
}

/// Returns a line for each difference between two states of a member.
pub(super) fn changes(before: &State, after: &State) -> Vec<(Topic, String)> {
    let mut lines = Vec::new();
    if before.roster != after.roster {
        lines.push((Rosters, format!("stores {}", after.roster)));
    }
    if before.token != after.token {
        let text = after.token.as_ref().map(|token| format!("manages n1 with token {token}"));
        lines.push((Claims, text.unwrap_or_else(|| "stops managing n1".to_owned())));
    }
    if before.standing != after.standing {
        lines.push((Topic::Story, format!("is {:?}", after.standing).to_lowercase()));
    }
    for (name, liveness) in &after.beliefs {
        if before.beliefs.get(name) != Some(liveness) {
            lines.push((Topic::Liveness, format!("sees {name} as {}", format!("{liveness:?}").to_lowercase())));
        }
    }
    if before.holder != after.holder {
        let text = after.holder.as_ref().map(|(name, term)| format!("as voter: n1 is held by {name}, term {term}"));
        lines.push((Claims, text.unwrap_or_else(|| "as voter: n1 is free".to_owned())));
    }
    if before.owner != after.owner {
        lines.push((Values, format!("shows {}", after.owner)));
    }
    lines
}

pub(super) fn outcome(outcome: Result<(), ErrorCode>) -> String {
    match outcome {
        Ok(()) => "replies: ok".to_owned(),
        Err(code) => format!("replies: {code:?} (exit code {})", code.exit()),
    }
}

/// Describes a message; none for those that the tour does not explain, such as the copies of audit records.
pub(super) fn message(message: &Message, roster: &Roster) -> Option<(Topic, String)> {
    match message {
        Message::Swim(frame) => Some((Probes, probe(frame, roster))),
        Message::LeaseRequest(request) => Some(lease_request(&request.claims)),
        Message::LeaseAck(ack) => Some((Leases, verdict(&ack.verdict, roster))),
        Message::Epoch(message) => Some((Rosters, variant(message))),
        Message::Sync(message) => Some(sync(message)),
        _ => None,
    }
}

fn probe(frame: &SwimFrame, roster: &Roster) -> String {
    match frame {
        SwimFrame::Ping { reliable: true, .. } => "Ping on a stream".to_owned(),
        SwimFrame::PingReq { target, .. } => format!("PingReq for {}", name_in(roster, *target)),
        other => variant(other),
    }
}

fn lease_request(claims: &ClaimSet) -> (Topic, String) {
    let first = match claims {
        ClaimSet::Delta { ops, .. } => ops.first().cloned(),
        ClaimSet::Full { holds, .. } => holds.first().cloned().map(|(node, term)| ClaimOp::Hold { node, term }),
    };
    let is_lock = |node: &NodeName| node.as_str().starts_with(LOCK_PREFIX);
    match first {
        None => (Leases, "LeaseRequest".to_owned()),
        Some(ClaimOp::Hold { node, .. }) if is_lock(&node) => (Locks, "LeaseRequest: Hold the write lock".to_owned()),
        Some(ClaimOp::Release { node, .. }) if is_lock(&node) => {
            (Locks, "LeaseRequest: Release the write lock".to_owned())
        }
        Some(ClaimOp::Hold { node, term }) => (Claims, format!("LeaseRequest: Hold {node}, term {term}")),
        Some(ClaimOp::Release { node, .. }) => (Claims, format!("LeaseRequest: Release {node}")),
    }
}

fn verdict(verdict: &Verdict, roster: &Roster) -> String {
    let Verdict::Granted { refused, .. } = verdict else { return format!("LeaseAck: {}", variant(verdict)) };
    match refused.first().map(|claim| claim.reason) {
        None => "LeaseAck: Granted".to_owned(),
        Some(RefusalReason::Held { by, .. }) => format!("LeaseAck: claim refused, Held by {}", name_in(roster, by)),
        Some(reason) => format!("LeaseAck: claim refused, {}", variant(&reason)),
    }
}

fn sync(message: &SyncMessage) -> (Topic, String) {
    match message {
        SyncMessage::Changes(changes) if changes.round == 0 => (Writes, "Changes".to_owned()),
        SyncMessage::Changes(changes) if changes.body.is_empty() => (Resync, "Changes: none".to_owned()),
        SyncMessage::Digests { digests, .. } if digests.is_empty() => (Resync, "Digests: all equal".to_owned()),
        SyncMessage::Durable { .. } | SyncMessage::Ask { .. } | SyncMessage::Barrier { .. } | SyncMessage::Tips(_) => {
            (Writes, variant(message))
        }
        _ => (Resync, variant(message)),
    }
}

fn members_of(roster: &Roster) -> String {
    let mut members: Vec<_> = roster.members().collect();
    members.sort_by_key(|member| &member.name);
    let names =
        members.iter().map(|member| format!("{}{}", member.name, if member.learner { " (learner)" } else { "" }));
    format!("epoch {}: {}", roster.version.epoch, names.collect::<Vec<_>>().join(", "))
}

fn owner_in(documents: &Documents) -> String {
    let Some(visible) = documents.get(&n1(), OWNER) else { return String::new() };
    let mut hidden = documents.all(&n1(), OWNER);
    hidden.retain(|version| version != visible);
    if hidden.is_empty() { visible.to_owned() } else { format!("{visible}, which hides {}", hidden.join(", ")) }
}

fn name_in(roster: &Roster, id: MemberId) -> MemberName {
    roster.member(id).expect("a member").name.clone()
}

/// Returns the name of an enum's variant.
fn variant(value: &impl std::fmt::Debug) -> String {
    format!("{value:?}").chars().take_while(char::is_ascii_alphabetic).collect()
}
