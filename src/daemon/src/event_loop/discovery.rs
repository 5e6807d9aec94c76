//! Serves the requests of discovery, and adopts machines whose nodes allow that by `discovery.policy`.

use std::collections::BTreeSet;
use std::time::Duration;

use collective_api::{
    Discovered, DiscoveredMachine, Done, ErrorCode, REPORTED_SIGHTINGS_MAX, Refusal, Request, Response, Sighting, call,
};
use collective_core::core::Input;
use collective_db::Requester;
use collective_nodes::identity::Key;
use collective_nodes::identity::POLICY;
use collective_planner::lookups::streaming::Answer;
use collective_planner::placement::eligibility::RosterPlacement;
use collective_planner::stored_values::Stored;
use collective_types::name::MemberName;
use futures_util::future::join_all;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};

use super::own_requests::{Client, Serve};
use super::{EventLoop, LoopEvent, internal};
use crate::admin::RequestOrigin;
use crate::discovery::merge::merge;
use crate::discovery::scan::{Scanned, scan};
use crate::discovery::{Sightings, seen_by};
use crate::handler::PendingRequest;

/// How long another member may take to list its sightings.
const LIST_WITHIN: Duration = Duration::from_secs(2);
const ADOPT_WITHIN: Duration = Duration::from_secs(30);
/// After matching all sightings for automatic adoption, a member pauses this many times as long as that took.
const PAUSE_FACTOR: u32 = 10;

/// The state of discovery on this member.
#[derive(Debug, Default)]
pub(super) struct Discovery {
    sightings: Sightings,
    is_adopting: bool,
    /// Whether sightings arrived during the automatic adoption.
    must_adopt_again: bool,
}

/// A report from a discovery task to the event loop.
#[derive(Debug)]
pub(crate) enum DiscoveryEvent {
    Scanned(Scanned, oneshot::Sender<Answer>),
    /// The matched machines of all members, for the review of a write.
    Collected(Vec<DiscoveredMachine>),
    AdoptionEnded,
}

impl Serve for call::Discover {
    fn serve(self, daemon: &mut EventLoop, client: Client) {
        let gatherer = daemon.gatherer();
        tokio::spawn(async move { client.reply(Response::Discovered(gatherer.gather().await)) });
    }
}

impl Serve for call::Sightings {
    fn serve(self, daemon: &mut EventLoop, client: Client) {
        client.reply(daemon.own_sightings().map_or_else(Response::from, Response::Discovered));
    }
}

impl Serve for call::ForgetSightings {
    fn serve(self, daemon: &mut EventLoop, client: Client) {
        let changed = match daemon.own_sightings() {
            Ok(forgotten) => Some(!forgotten.machines.is_empty()),
            Err(refusal) => return client.reply(refusal),
        };
        daemon.discovery.sightings = Sightings::default();
        let message = "the list of discovered machines was cleared".to_owned();
        client.reply(Response::Done(Done { message, changed, ..Done::default() }));
    }
}

impl Serve for call::ReportSightings {
    fn serve(self, daemon: &mut EventLoop, client: Client) {
        client.reply(daemon.report(self.sightings).unwrap_or_else(Response::from));
    }
}

impl Serve for call::Scan {
    fn serve(self, daemon: &mut EventLoop, client: Client) {
        let (to_loop, interfaces) = (daemon.to_loop.clone(), daemon.machine.interfaces());
        let mut answer = client.answer;
        tokio::spawn(async move {
            let result = tokio::select! {
                biased;
                result = scan(self.network.as_deref(), self.routed, &interfaces) => result,
                () = answer.closed() => return,
            };
            match result {
                Ok(found) => drop(to_loop.send(LoopEvent::Discovery(DiscoveryEvent::Scanned(found, answer)))),
                Err(refusal) => drop(answer.send(refusal.into())),
            }
        });
    }
}

impl EventLoop {
    /// Lists the machines that this member has seen.
    fn own_sightings(&self) -> Result<Discovered, Refusal> {
        let me = self.core.view().name().ok_or_else(|| internal("this member has no name"))?;
        Ok(self.discovery.sightings.list(&me, self.machine.now().boot))
    }

    pub(super) fn on_discovery_event(&mut self, event: DiscoveryEvent) {
        match event {
            DiscoveryEvent::Scanned(Scanned { machines, malformed }, answer) => {
                let Some(me) = self.core.view().name() else {
                    return drop(answer.send(internal("this member has no name").into()));
                };
                self.discovery.sightings.malformed += malformed;
                self.record(machines.clone());
                let machines = machines.into_iter().map(|sighting| seen_by(&me, sighting, Duration::ZERO)).collect();
                let _ = answer
                    .send(Response::Discovered(Discovered { machines, malformed, ..Discovered::default() }).into());
            }
            DiscoveryEvent::Collected(machines) => {
                self.core.apply(Input::Discovered(machines), self.machine.now());
            }
            DiscoveryEvent::AdoptionEnded => {
                self.discovery.is_adopting = false;
                if self.discovery.must_adopt_again {
                    self.adopt_automatically();
                }
            }
        }
    }

    fn report(&mut self, sightings: Vec<Sighting>) -> Result<Response, Refusal> {
        let is_valid = |sighting: &Sighting| !sighting.kind.is_bmc() && !sighting.hwaddr.is_empty();
        let count = sightings.len();
        let mut valid: Vec<_> = sightings.into_iter().filter_map(Sighting::sanitized).filter(is_valid).collect();
        if valid.len() < count || count > REPORTED_SIGHTINGS_MAX {
            let message =
                format!("a report has at most {REPORTED_SIGHTINGS_MAX} DHCP clients, each with a valid MAC address");
            return Err(Refusal::new(ErrorCode::BadData, message, "nothing was recorded"));
        }
        // A placeholder such as the broadcast address identifies no machine.
        valid.retain(|sighting| Key::mac(&sighting.hwaddr).is_some());
        // A repeated sighting renews its time.
        let changed = Some(!valid.is_empty());
        self.record(valid);
        Ok(Response::Done(Done { message: "recorded".into(), changed, ..Done::default() }))
    }

    fn record(&mut self, sightings: Vec<Sighting>) {
        if sightings.is_empty() {
            return;
        }
        let now = self.machine.now();
        for sighting in sightings {
            if self.discovery.sightings.record(sighting.clone(), now.boot) {
                self.handle_input(Input::Sighted(Box::new(sighting)));
            }
        }
        self.adopt_automatically();
    }

    /// Starts the automatic adoption, or repeats it later if it is running.
    fn adopt_automatically(&mut self) {
        self.discovery.must_adopt_again = std::mem::replace(&mut self.discovery.is_adopting, true);
        if self.discovery.must_adopt_again {
            return;
        }
        let gatherer = self.gatherer();
        tokio::spawn(async move {
            let took = gatherer.adopt().await;
            sleep(took * PAUSE_FACTOR).await;
            let _ = gatherer.to_loop.send(LoopEvent::Discovery(DiscoveryEvent::AdoptionEnded));
        });
    }

    pub(super) fn gatherer(&self) -> Gatherer {
        let core = self.core.view();
        let members = core.roster().members().map(|member| member.name.clone()).collect();
        Gatherer { to_loop: self.to_loop.clone(), members, placement: core.placement(), stored: core.stored() }
    }
}

/// Collects the sightings of all members outside the loop.
pub(super) struct Gatherer {
    to_loop: mpsc::UnboundedSender<LoopEvent>,
    members: BTreeSet<MemberName>,
    placement: RosterPlacement,
    stored: Stored,
}

impl Gatherer {
    async fn ask(&self, request: Request, by: RequestOrigin, within: Duration) -> Option<Response> {
        let (answer, answered) = oneshot::channel();
        self.to_loop.send(LoopEvent::Asked(PendingRequest { request, by, within, answer })).ok()?;
        answered.await.ok().map(Answer::whole)
    }

    /// Returns the merged list, matched to the nodes.
    async fn gather(&self) -> Discovered {
        let lists = self.members.iter().map(|member| {
            let request = Request::At(call::At { member: member.clone(), call: Box::new(Request::Sightings) });
            self.ask(request, RequestOrigin::default(), LIST_WITHIN)
        });
        let mut all = Discovered::default();
        for (member, list) in self.members.iter().zip(join_all(lists).await) {
            if let Some(Response::Discovered(list)) = list {
                all.machines.extend(list.machines);
                all.malformed += list.malformed;
            } else {
                all.unreachable.push(member.clone());
            }
        }
        let stored = self.stored.clone();
        let placement = self.placement.clone();
        let machines = std::mem::take(&mut all.machines);
        let matched = tokio::task::spawn_blocking(move || {
            let mut machines = merge(machines);
            stored.match_machines(&mut machines, &placement);
            machines
        });
        Discovered { machines: matched.await.unwrap_or_default(), ..all }
    }

    /// Gives the core the merged list.
    pub(super) async fn update_core(self) {
        let _ = self.to_loop.send(LoopEvent::Discovery(DiscoveryEvent::Collected(self.gather().await.machines)));
    }

    /// Adopts the machines whose nodes allow it. Returns how long it took to find them.
    async fn adopt(&self) -> Duration {
        let (began, stored) = (Instant::now(), self.stored.clone());
        if !tokio::task::spawn_blocking(move || stored.has_discovery_policy()).await.unwrap_or_default() {
            return began.elapsed();
        }
        let machines = self.gather().await.machines;
        let took = began.elapsed().min(LIST_WITHIN / 4);
        for adoption in machines.iter().filter_map(|machine| self.stored.automatic_adoption(machine)) {
            let node = adoption.node.clone();
            let by = Requester::new(POLICY, "discover adopt");
            let request = Request::Adopt(call::Adopt { machines: vec![adoption], replace: false, dry_run: false });
            let response =
                self.ask(request, RequestOrigin { requester: Some(by), ..RequestOrigin::default() }, ADOPT_WITHIN);
            if let Some(Err(refusal)) = response.await.map(Done::try_from) {
                tracing::warn!(%node, "cannot adopt a discovered machine: {}", refusal.message);
            }
        }
        took
    }
}
