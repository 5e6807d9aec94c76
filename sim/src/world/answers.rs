//! Tracks requests to simulated members and their responses. Checks that acknowledged writes are, and stay, on the
//! disks of a majority.

use std::collections::BTreeSet;
use std::time::Duration;

use collective_api::{ActionResult, Request, Response, Standing, call, internal};
use collective_core::event::{Event, RequestId};
use collective_db::Entity;
use collective_nodes::noderange;
use collective_types::identity::MemberId;
use collective_types::invite_token::InviteToken;
use collective_types::manager_record::{FencingToken, ManagerRecord};
use collective_types::name::NodeName;
use collective_types::quorum::majority;
use tokio::sync::oneshot;

use super::World;
use crate::check::{Authority, Rule};
use crate::client_request::ClientRequest;
use crate::fault::{MS, SECOND, standstill};
use crate::host::Host;
use crate::member::name;
use crate::mix::Purpose;
use crate::outcome::Outcome;
use crate::runner::actions::Reserved;
use crate::runner::fates::Loss;
use crate::runner::{Platform as _, View as _};
use crate::trace::Seen;
use crate::workload::{Write, changes_roster};

/// How long after its deadline a response may still arrive.
const GRACE: u64 = SECOND;

/// A request without an answer so far.
pub(super) struct PendingRequest {
    at: usize,
    request: Request,
    since: u64,
    /// The time by which it should be answered.
    due: u64,
    answer: oneshot::Sender<Response>,
}

/// What the disks hold.
#[derive(Debug)]
pub(super) struct Copies {
    /// Writes without an answer so far that are on one host's disk.
    waiting: BTreeSet<usize>,
    /// Nodes whose latest fencing token is on the disks of a majority of the voters.
    tokens: BTreeSet<String>,
}

impl World {
    /// Sends a request to a member, if it runs.
    pub(super) fn ask(
        &mut self,
        at: usize,
        sent: ClientRequest,
        within: Duration,
    ) -> Option<oneshot::Receiver<Response>> {
        if !self.hosts[at].is_up() {
            return None;
        }
        let requester = sent.requester();
        let request = sent.request;
        self.requests = self.requests.next();
        self.last_request = request.kind();
        let id = self.requests;
        let (answer, answered) = oneshot::channel();
        // A change of the roster may be proposed until the requester stops waiting, as after the end of a site.
        let patience = if changes_roster(&request) { within + super::Cores::DECIDED_WITHIN } else { within };
        let due = self.time + patience.as_nanos() as u64;
        self.asked.insert(id, PendingRequest { at, request: request.clone(), since: self.time, due, answer });
        if let Request::Reserve(call::Reserve { nodes, .. }) | Request::Release(call::Release { nodes, .. }) = &request
        {
            // From now on they may end earlier.
            names_in(nodes).for_each(|node| self.run.reserved.retain(|reserved, _| *reserved != node));
        }
        let event = match request {
            Request::Gencert { .. } => Event::Rotate { id, fingerprint: self.new_key() },
            request => {
                let request = match request {
                    // The daemon parses inventories before it passes them to the core.
                    Request::Import(import) => {
                        let inventory = Box::new(collective_inventory::read(&import).ok()?);
                        Request::from(internal::ImportParsed { inventory, dry_run: import.dry_run })
                    }
                    // The action receives the time of its request and, in a round, the name that the request used.
                    Request::Run(call::Run { nodes, action, mut arguments, number, anyway, part_of }) => {
                        if self.histories.is_in_round(&nodes) {
                            arguments.splice(..0, [self.time.to_string(), nodes.clone()]);
                        } else if !anyway {
                            arguments = vec![self.time.to_string()];
                        }
                        Request::Run(call::Run { nodes, action, arguments, number, anyway, part_of })
                    }
                    request => request,
                };
                let entropy = Box::new(self.run.mix.bytes(Purpose::Entropy, id.0));
                Event::Request { id, request, requester, within_ms: within.as_millis() as u64, entropy }
            }
        };
        self.handle(at, event);
        Some(answered)
    }

    /// Forgets the open requests of a member, because its process ended.
    pub(super) fn orphan(&mut self, at: usize) {
        self.is_woken |= self.asked.values().any(|asked| asked.at == at && !asked.answer.is_closed());
        self.asked.retain(|_, asked| asked.at != at);
    }

    pub(super) fn on_reply(&mut self, at: usize, id: RequestId, response: Response) {
        let Some(PendingRequest { request, since, due, answer, .. }) = self.asked.remove(&id) else { return };
        let (kind, outcome) = (request.kind(), Outcome::of(&response));
        self.tell(|| format!("{} answers {kind}: {outcome:?}", name(at)));
        if self.time > due + GRACE + standstill(&self.run.faults, at) {
            self.violate(Rule::Answered, format!("{} answered {kind} too late", name(at)));
        }
        let write = Write::number_in(&request).filter(|number| *number < self.writes.len());
        match (&request, write) {
            (_, Some(number)) if outcome == Outcome::Done => self.on_acknowledged(at, number),
            (_, Some(number)) if self.writes[number].is_probe => {}
            (_, Some(number)) => self.note_answer(at, format!("the write of {}", self.writes[number].key), &outcome),
            (Request::DefineNodes { .. } | Request::Gencert { .. }, None) => {
                self.note_answer(at, kind.to_owned(), &outcome);
            }
            (Request::Reserve(call::Reserve { nodes, for_ms, .. }), None) if outcome == Outcome::Done => {
                self.count("reserved");
                let reserved = Reserved { acknowledged: self.time, until: since + for_ms * MS * 9 / 10 };
                self.run.reserved.extend(names_in(nodes).map(|node| (node, reserved)));
            }
            (Request::Run { .. }, None) => {
                let is_reserved = |result: &ActionResult| result.error.as_ref().is_some_and(|error| error.needs_flag);
                if matches!(&response, Response::Ran(ran) if ran.results.iter().any(is_reserved)) {
                    self.count("action refused");
                }
            }
            (Request::Invite(call::Invite { uses: 2.., .. }), None) => {
                if let Response::Invited(invited) = &response
                    && let Ok(token) = InviteToken::parse(&invited.token.0)
                {
                    self.run.checker.shared(token.id);
                }
            }
            _ if changes_roster(&request) => self.note_answer(at, kind.to_owned(), &outcome),
            _ => {}
        }
        self.is_woken |= answer.send(response).is_ok();
    }

    fn note_answer(&mut self, at: usize, what: String, outcome: &Outcome) {
        let answer = outcome.to_string();
        self.note(Some(at), || Seen::Answered { what, answer });
    }

    /// Adds an acknowledged write to the trace, which probes would flood.
    fn note_acknowledged(&mut self, at: usize, number: usize, copies: Option<usize>, voters: usize) {
        if !self.writes[number].is_probe {
            let write = self.writes[number].key.clone();
            self.note(Some(at), || Seen::Acknowledged { write, copies, voters });
        }
    }

    /// Checks at the end of a run that these members have answered every request.
    pub(super) fn check_answers(&mut self, members: &[usize]) {
        let late = |asked: &&PendingRequest| self.time > asked.due + GRACE + standstill(&self.run.faults, asked.at);
        let open = self.asked.values().filter(late).filter(|asked| members.contains(&asked.at));
        let open: Vec<_> =
            open.map(|asked| format!("{} never answered {}", name(asked.at), asked.request.kind())).collect();
        open.into_iter().for_each(|what| self.violate(Rule::Answered, what));
    }

    /// Returns the unanswered writes and the fencing tokens that may be lost with the disk of a host.
    pub(super) fn copies_at(&self, at: usize) -> Copies {
        let nobody = BTreeSet::new();
        let voters = self.last_known_roster().map_or(&nobody, |roster| roster.voters());
        let has_token = |(node, token): &(&str, [u64; 3])| self.holds_token(voters, node, *token);
        let tokens = self.run.checker.tokens().filter(has_token).map(|(node, _)| node.to_owned()).collect();
        let mut copies = Copies { waiting: BTreeSet::new(), tokens };
        for (number, write) in self.writes.iter().enumerate() {
            if write.outcome.is_none() && self.hosts[at].holders(write).any(|id| voters.contains(&id)) {
                copies.waiting.insert(number);
            }
        }
        copies
    }

    /// Returns whether a majority of the voters holds a manager record of the node with at least this fencing token.
    fn holds_token(&self, voters: &BTreeSet<MemberId>, node: &str, [generation, epoch, term]: [u64; 3]) -> bool {
        let (Ok(node), token) = (NodeName::new(node), FencingToken { generation, epoch, term }) else { return false };
        let entity = Entity::Node(node);
        let newest = |host: &Host| {
            let records = host.documents()?.all(&entity, ManagerRecord::ATTRIBUTE).into_iter();
            records.filter_map(|text| Some(text.parse::<ManagerRecord>().ok()?.token)).max()
        };
        let holders = self.hosts.iter().filter(|host| newest(host) >= Some(token)).filter_map(|host| host.me);
        holders.filter(|id| voters.contains(id)).collect::<BTreeSet<_>>().len() >= majority(voters.len())
    }

    /// Compares what the disks hold after one was rolled back or lost, which the other members may not notice (R9).
    /// Fencing tokens that had a majority of copies only before are no longer guaranteed, and an unanswered write may
    /// be acknowledged with the copy that is gone.
    pub(super) fn write_off(&mut self, at: usize, before: &Copies) {
        let now = self.copies_at(at);
        for number in before.waiting.difference(&now.waiting) {
            self.writes[*number].taken_back.insert(at);
        }
        for node in before.tokens.difference(&now.tokens) {
            self.run.checker.forget_token(node);
            self.count("token lost with a disk");
        }
    }

    /// Returns whether an acknowledged write lost its majority of copies to rolled back disks before the acknowledging
    /// member could know: it has no link to their new processes.
    fn is_taken_back(&self, at: usize, write: &Write, copies: usize, voters: usize) -> bool {
        let is_unheard = |host: &&usize| self.network.link(at, **host).is_none();
        let taken_back = write.taken_back.iter().filter(is_unheard).count();
        copies < majority(voters) && copies + taken_back >= majority(voters)
    }

    fn on_acknowledged(&mut self, at: usize, number: usize) {
        let Some(core) = &self.hosts[at].core else { return };
        let view = core.view();
        let (me, timing, voters) = (view.id(), view.roster().timing, view.roster().voters().clone());
        let write = &self.run.writes[number];
        if view.roster().sites().of_name(&write.node).is_some() {
            return self.on_acknowledged_for_site(at, number);
        }
        let (key, copies) = (write.key.clone(), self.copies(&voters, write));
        // A write that was overwritten while it waited may no longer be on any disk.
        let is_there = self.run.rewrites.counts_since(write.names(), write.asked, self.time).is_some();
        let is_taken_back = is_there && self.is_taken_back(at, write, copies, voters.len());
        if is_there && !self.hosts[at].holds(write) {
            let what = format!("{} acknowledged {key} before it shows it", name(at));
            self.violate(Rule::NothingLost, what);
        }
        let copies = (is_there && !is_taken_back).then_some(copies);
        if let Some(copies) = copies {
            self.run.checker.acknowledged(self.time, &key, copies, voters.len());
        } else if is_taken_back {
            self.writes[number].at_risk = Some(Loss::Disks);
            self.count("write lost with a disk");
        }
        self.note_acknowledged(at, number, copies, voters.len());
        let now = self.hosts[at].now(self.time).boot.as_nanos();
        let actor = Authority { member: at, me, voters: &voters, timing };
        self.run.checker.authority(self.time, actor, now, &format!("acknowledges {key}"));
    }

    /// R20: checks a write to a node of a site.
    fn on_acknowledged_for_site(&mut self, at: usize, number: usize) {
        let Some(core) = &self.hosts[at].core else { return };
        let (me, roster) = (core.view().id(), core.view().roster().clone());
        let (voters, write) = (roster.voters(), self.run.writes[number].clone());
        let Some(site) = roster.sites().of_name(&write.node) else { return };
        let holders = self.hosts.iter().flat_map(|host| host.holders(&write)).collect();
        self.run.checker.held_by_owner(self.time, &roster, (&write.node, &write.key), &holders);
        if self.copies(voters, &write) < majority(voters.len()) {
            self.count("acknowledged by a site alone");
            self.writes[number].is_at_site = true;
        }
        self.note_acknowledged(at, number, None, voters.len());
        let now = self.hosts[at].now(self.time).boot.as_nanos();
        let actor = Authority { member: at, me, voters, timing: roster.timing };
        self.run.checker.site_authority(self.time, actor, &site.members, now, &format!("acknowledges {}", write.key));
    }

    /// R20: when nodes change their quorum, the new one must hold their acknowledged writes, unless force was used.
    pub(super) fn check_new_owners(&mut self, at: usize) {
        let Some(core) = &self.hosts[at].core else { return };
        let (after, before) = (core.view().roster(), self.newest_roster());
        let Some(before) = before.filter(|before| after.follows(before) && before.sites() != after.sites()) else {
            return;
        };
        let (before, after) = (before.clone(), after.clone());
        for write in &self.writes.clone() {
            let [old, new] = [&*before, &after].map(|roster| roster.sites().of_name(&write.node));
            if old == new || write.counts_since(&self.rewrites).is_none() {
                continue;
            }
            let holders = self.hosts.iter().flat_map(|host| host.holders(write)).collect();
            if old.is_none_or(|site| site.members.iter().all(|id| after.member(*id).is_some())) {
                self.count("write changed its quorum");
                self.run.checker.held_by_owner(self.time, &after, (&write.node, &write.key), &holders);
            }
        }
    }

    /// Returns how many of these voters hold a write durably.
    fn copies(&self, voters: &BTreeSet<MemberId>, write: &Write) -> usize {
        // Copies are counted by member id, so a clone's disk is not a second copy.
        let holders = self.hosts.iter().flat_map(|host| host.holders(write));
        holders.filter(|id| voters.contains(id)).collect::<BTreeSet<_>>().len()
    }

    /// Returns whether a majority of the voters holds a write durably, not counting the member's own disk.
    fn is_held_by_others(&self, at: usize, write: &Write) -> bool {
        let Some(core) = &self.hosts[at].core else { return false };
        let voters = core.view().roster().voters();
        let others = voters.iter().copied().filter(|id| Some(*id) != self.hosts[at].me).collect();
        self.copies(&others, write) >= majority(voters.len())
    }

    /// Returns whether another process runs with the same enrolment.
    fn has_twin(&self, at: usize) -> bool {
        let me = self.hosts[at].me;
        self.hosts.iter().enumerate().any(|(other, host)| other != at && host.is_up() && host.me == me)
    }

    /// R12: a member that becomes seated must hold every write that was acknowledged before it regained quorum. While a
    /// clone runs, this only applies to writes that a majority holds without the two: they share one vote, and each
    /// counts its own disk as that voter's.
    pub(super) fn check_seat(&mut self, at: usize) {
        let Some(standing) = self.hosts[at].core.as_ref().map(|core| core.view().standing()) else { return };
        let (before, since) = self.seen_standing[at];
        if standing == before {
            return;
        }
        let since = if before == Standing::Isolated { self.time } else { since };
        self.seen_standing[at] = (standing, since);
        if standing != Standing::Seated {
            return;
        }
        self.count("seat");
        let has_twin = self.has_twin(at);
        let is_missing = |write: &&Write| {
            !write.is_at_site
                && write.counts_since(&self.rewrites).is_some_and(|counts| counts < since)
                && !self.hosts[at].holds(write)
                && (!has_twin || self.is_held_by_others(at, write))
        };
        let missing = self.writes.iter().find(is_missing).map(|write| (write.key.clone(), write.rule()));
        if let Some((key, rule)) = missing {
            let what = format!("{} has its seat without {key}, acknowledged before it had quorum", name(at));
            self.violate(rule, what);
        }
    }
}

/// Returns the names that a noderange spells out.
fn names_in(nodes: &str) -> impl Iterator<Item = NodeName> {
    let names = noderange::parse(nodes).and_then(|parsed| noderange::expand_names(&parsed)).unwrap_or_default();
    names.into_iter().filter_map(|name| NodeName::new(&name).ok())
}
