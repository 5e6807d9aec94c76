//! Tests of the remedies for lost data: each names only what can succeed, and costs no data that exists.

use collective_api::{Remedy, RemedyStep};
use collective_db::Salvage;
use collective_protocols::sync::SyncMessage;
use collective_types::name::MemberName;
use collective_types::roster::testing::site;

use super::*;

fn names(numbers: &[u8]) -> Vec<MemberName> {
    numbers.iter().map(|number| name(*number)).collect()
}

fn recover(on: u8, keep: &[u8], stop: &[u8]) -> RemedyStep {
    RemedyStep::Recover { on: name(on), keep: names(keep), stop: names(stop) }
}

impl Mesh {
    /// Starts members, of which these form the site `leeds` with the node n1.
    fn with_site_of(roles: &[MemberKind], members: &[u8]) -> Self {
        let site = site("leeds", members, &["n1"]);
        let mut roster = roster_of(roles);
        for change in [Change::AddSite { site: site.clone() }, Change::CompleteSite { name: site.name }] {
            roster = roster.next(&change, WallTime(0)).expect("possible");
        }
        let mut mesh = Self::start_in(&roster, &[]);
        mesh.pass(LEASE * 2);
        mesh.define("n1", &[]);
        mesh
    }

    /// Crashes members together, and restarts them without documents. Those in `readable` can salvage all of theirs.
    fn damage(&mut self, members: &[u8], readable: &[u8]) {
        members.iter().for_each(|number| self.crash(*number));
        for number in members {
            let Core { cx, data, .. } = self.stopped.remove(number).expect("a stopped member").core;
            let mut salvage = Salvage::default();
            if readable.contains(number) {
                salvage.add_snapshots(&data.documents);
            }
            let stamp = Stamp { incarnation: cx.stamp.incarnation + 1, ..cx.stamp };
            let empty = initial_state(cx.roster, Documents::new(), 1);
            self.boot(*number, InitialState { stamp, is_refilling: true, salvage, ..empty });
        }
    }

    fn remedy(&self, on: u8, code: &str) -> Option<Remedy> {
        self.alert(on, code)?.remedy.map(|remedy| *remedy)
    }

    #[track_caller]
    fn await_remedy(&mut self, on: u8, code: &str, reconnect: &[u8], step: RemedyStep) {
        let expected = Some(Remedy { reconnect: names(reconnect), step });
        let end = self.elapsed + LEASE * 12;
        self.until(|mesh| mesh.remedy(on, code) == expected || mesh.elapsed >= end);
        assert_eq!(self.remedy(on, code), expected);
    }

    fn has_n1(&self, member: u8) -> bool {
        !self.view(member).documents().vector(n1().shard()).is_empty()
    }
}

#[test]
fn a_recovery_is_named_only_after_the_salvage_of_the_member_that_goes_has_been_fetched() {
    let mut mesh = Mesh::start(&[Voter; 3], &[]);
    mesh.crash(3);
    mesh.define("n1", &[]);
    mesh.intercepts = Some(|message| matches!(message, Message::Sync(SyncMessage::Snapshot { .. })));
    mesh.damage(&[1, 2], &[2]);
    mesh.restart(3);
    mesh.pass(LEASE * 4);
    for member in 1..=3 {
        let step = mesh.remedy(member, "no-quorum").expect("a remedy").step;
        assert!(matches!(step, RemedyStep::AwaitSync(_)), "{step:?}");
    }

    mesh.intercepts = None;
    for member in [3, 2, 1] {
        mesh.await_remedy(member, "no-quorum", &[], recover(1, &[1, 3], &[2]));
    }
    assert!(mesh.has_n1(1) && mesh.has_n1(3));
    assert_eq!(
        mesh.alert(1, "refilling").expect("an alert").hint,
        "Stop collectived on m[1-2], then run on m1: collective member recover --keep 'm[1,3]'"
    );
}

#[test]
fn a_recovery_keeps_an_unreachable_site_and_names_it_first() {
    let mut mesh = Mesh::with_site_of(&[Voter, Voter, Voter, Nonvoting, Nonvoting], &[4]);
    mesh.crash(4);
    mesh.crash(5);
    mesh.damage(&[1, 2], &[]);
    mesh.await_remedy(3, "no-quorum", &[4, 5], recover(1, &[1, 3, 4, 5], &[2]));
}

#[test]
fn a_recovery_runs_on_the_damaged_voter_that_is_the_only_member_of_its_site() {
    let mut mesh = Mesh::with_site_of(&[Voter; 3], &[2]);
    mesh.damage(&[1, 2], &[]);
    mesh.await_remedy(3, "no-quorum", &[], recover(2, &[2, 3], &[1]));
}

#[test]
fn one_damaged_voter_of_three_needs_no_force() {
    let mut mesh = Mesh::start(&[Voter; 3], &[]);
    mesh.intercepts = Some(|message| matches!(message, Message::Sync(SyncMessage::Digests { .. })));
    mesh.damage(&[1], &[]);
    mesh.await_remedy(1, "refilling", &[], RemedyStep::Wait);
    mesh.intercepts = None;
    mesh.until(|mesh| !mesh.view(1).is_refilling());
}

#[test]
fn an_old_disk_is_no_source_of_data_and_is_not_invited_without_quorum() {
    let mut mesh = Mesh::start(&[Voter; 3], &[]);
    mesh.crash(2);
    mesh.boot(2, initial_state(roster_of(&[Voter; 3]), Documents::new(), 9));
    mesh.pass(LEASE * 2);
    mesh.crash(2);
    mesh.intercepts = Some(|message| matches!(message, Message::Sync(_)));
    mesh.boot(2, initial_state(roster_of(&[Voter; 3]), Documents::new(), 2));
    mesh.await_remedy(3, "old-disk", &[], RemedyStep::Rejoin(name(2)));
    mesh.damage(&[1], &[]);
    mesh.intercepts = None;

    mesh.await_remedy(1, "refilling", &[], recover(1, &[1, 3], &[2]));
    mesh.await_remedy(3, "no-quorum", &[], recover(1, &[1, 3], &[2]));
    assert_eq!(mesh.alert(3, "old-disk").expect("an alert").hint, "");
}

#[test]
fn a_damaged_member_of_release_0_11_must_be_upgraded_before_any_force() {
    let mut mesh = Mesh::start(&[Voter; 3], &[]);
    mesh.damage(&[1, 2], &[]);
    mesh.await_remedy(3, "no-quorum", &[], recover(1, &[1, 3], &[2]));

    mesh.muted.insert(2);
    mesh.gossip(2, Facts { salvage: None, ..mesh.published[&2].clone() });
    mesh.await_remedy(3, "no-quorum", &[], RemedyStep::Upgrade(names(&[2])));
}

#[test]
fn a_damaged_site_is_given_up_only_after_its_salvage_has_been_fetched_and_has_no_manager_until_then() {
    let mut mesh = Mesh::with_site_of(&[Voter, Voter, Voter, Nonvoting, Nonvoting], &[4, 5]);
    mesh.until(|mesh| mesh.managed_by(4) + mesh.managed_by(5) == 1);
    mesh.pass(LEASE);
    mesh.intercepts = Some(|message| matches!(message, Message::Sync(SyncMessage::Digests { .. })));
    mesh.damage(&[4, 5], &[]);
    mesh.await_remedy(1, "site-no-quorum", &[], RemedyStep::AwaitSync(names(&[4, 5])));

    mesh.intercepts = None;
    mesh.await_remedy(1, "site-no-quorum", &[], RemedyStep::AbandonSite("leeds".parse().expect("a name")));
    for member in 1..=5 {
        assert_eq!(mesh.view(member).managers(), [("n1".parse().expect("a name"), [None, None])], "m{member}");
    }

    // Only a collective with quorum can end a site.
    mesh.crash(2);
    mesh.crash(3);
    mesh.await_remedy(4, "refilling", &[2, 3], RemedyStep::RecoverSurvivors);
}

#[test]
fn the_forced_end_of_a_site_takes_the_vote_that_the_quorum_needs_last() {
    let mut mesh = Mesh::with_site_of(&[Voter; 5], &[3, 4, 5]);
    mesh.damage(&[3, 5], &[]);
    let leeds = "leeds".parse().expect("a name");
    mesh.await_remedy(1, "site-no-quorum", &[], RemedyStep::AbandonSite("leeds".parse().expect("a name")));

    let request = Request::EndSite(call::EndSite { site: leeds, is_gone: true, dry_run: false });
    mesh.member(1).request_within(request, 25_000);
    mesh.await_reply();
    assert_eq!(mesh.view(1).roster().len(), 2);
}
