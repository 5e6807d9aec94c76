//! R21: tests of when a member stores a restore proof, and where the others present it.

use collective_api::call;
use collective_db::internal_keys::RESTORE_PROOF_PREFIX;
use collective_protocols::restore_proof::{Proof, Statement, verify};
use collective_types::roster::{REMOVED_MAX, Removed};

use super::key_mismatches::dial;
use super::*;
use crate::core::{Input, Output};
use crate::life_cycle::{LifeCycle, Milestone, SeedIntent, Stage};

fn life(milestone: Milestone) -> LifeCycle {
    LifeCycle::new(milestone, SeedIntent::Stay, &[5; 32])
}

impl Mesh {
    /// Starts members of which one makes proofs, and gives it the time to store one.
    fn with_author(roles: &[MemberKind], author: u8, milestone: Milestone) -> Self {
        let mut mesh = Self::start(roles, &[]);
        mesh.member(author).core.cx.life = life(milestone);
        mesh.pass(LEASE * 3 / 2);
        mesh
    }

    fn statement_of_m1(&self) -> Option<Statement> {
        Proof::stored(self.view(1).documents().values(), id(1)).map(|proof| proof.statement)
    }

    fn probed_by(&self, number: u8) -> Vec<SocketAddr> {
        self.view(number).restore_probes().iter().map(|probe| probe.address).collect()
    }
}

#[test]
fn a_member_stores_a_proof_if_it_is_or_may_have_been_the_sole_voter() {
    for (roles, milestone, peer) in [
        (&[Voter][..], Milestone::Founded, None),
        (&[Voter, Voter], Milestone::Created, Some(id(2))),
        (&[Voter, Voter], Milestone::Joined, None),
        (&[Voter, Nonvoting], Milestone::Joined, Some(id(2))),
    ] {
        let statement = Mesh::with_author(roles, 1, milestone).statement_of_m1();
        assert_eq!(statement.map(|statement| statement.peer), peer, "{roles:?} {milestone:?}");
    }
}

#[test]
fn a_proof_is_renewed_at_once_when_its_author_becomes_or_ceases_to_be_the_sole_voter() {
    let mut mesh = Mesh::with_author(&[Voter, Nonvoting], 1, Milestone::Founded);
    for (role, is_renewed) in [(Role::Voter, true), (Role::Witness, false), (Role::Nonvoting, true)] {
        mesh.set_role(2, role);
        mesh.until(|mesh| mesh.view(1).votes().quorate);
        let statement = mesh.statement_of_m1().expect("a proof");
        assert_eq!(statement.version == mesh.view(1).roster().version, is_renewed, "{role:?}");
        assert_eq!(statement.is_sole_voter, !role.votes());
    }
}

#[test]
fn a_missing_proof_is_written_again_but_a_later_one_is_never_replaced() {
    let mut mesh = Mesh::with_author(&[Voter, Nonvoting], 1, Milestone::Founded);
    mesh.member(1).store_unchecked(vec![Put::setting(format!("{RESTORE_PROOF_PREFIX}{}", id(1)), None)]);
    assert_eq!(mesh.statement_of_m1(), None, "it is checked only once in a lease");
    mesh.until(|mesh| mesh.statement_of_m1().is_some());

    let mut later = Proof::stored(mesh.view(1).documents().values(), id(1)).expect("a proof");
    later.statement.version.epoch += 1;
    mesh.member(1).store_unchecked(vec![later.put(id(1))]);
    mesh.pass(LEASE * 2);
    assert_eq!(mesh.statement_of_m1(), Some(later.statement));
}

#[test]
fn a_proof_is_presented_only_where_no_member_responds() {
    let mut mesh = Mesh::with_author(&[Voter, Nonvoting, Nonvoting], 3, Milestone::Founded);
    // m2 has no proof.
    mesh.member(1).apply(Input::KeyMismatches(vec![dial(3, 1), dial(3, 2), dial(3, 3), dial(2, 9)]));
    assert_eq!(mesh.probed_by(1), []);
    // The links to a restored server stay open until they time out.
    mesh.running.remove(&3);
    mesh.until(|mesh| !mesh.view(1).is_live(id(3)));
    assert_eq!(mesh.probed_by(1), [address(3)]);
}

#[test]
fn only_current_voters_probe_the_last_address_of_a_deleted_member() {
    let mut mesh = Mesh::with_author(&[Voter, Nonvoting, Nonvoting], 3, Milestone::Founded);
    mesh.stop(3);
    mesh.execute(Request::Delete(call::Delete { member: name(3), force: true, dry_run: false }));
    assert_eq!(mesh.probed_by(1), [address(3)]);
    assert_eq!(mesh.probed_by(2), []);
    mesh.member(1).handle(Event::Removed { notice: "deleted".into() });
    assert_eq!(mesh.probed_by(1), []);
}

#[test]
fn only_the_three_members_that_were_deleted_last_are_probed() {
    let mut mesh = Mesh::start(&[Voter, Nonvoting, Nonvoting, Nonvoting, Nonvoting], &[]);
    mesh.running.values_mut().for_each(|member| member.core.cx.life = life(Milestone::Founded));
    mesh.pass(LEASE * 3 / 2);
    for number in [3, 2, 5, 4] {
        mesh.stop(number);
        mesh.execute(Request::Delete(call::Delete { member: name(number), force: true, dry_run: false }));
    }
    assert_eq!(mesh.probed_by(1), [4, 5, 2].map(address));
}

#[test]
fn a_proof_stops_a_restored_server_once_and_durably() {
    let mut mesh = Mesh::with_author(&[Voter, Voter], 1, Milestone::Founded);
    mesh.member(2).apply(Input::KeyMismatches(vec![dial(1, 9)]));
    let frame = mesh.view(2).restore_probes()[0].frame(&[0; 32]);
    let mut restored = Lone::start();
    restored.core.cx.life = life(Milestone::Founded);
    for is_first in [true, false] {
        let output = restored.apply(Input::RestoreProof { frame: frame.clone(), exporter: [0; 32], from: address(2) });
        assert_eq!(matches!(output, Output::Superseded), is_first);
    }
    restored.handle(Event::Wake);
    assert_eq!(restored.core.view().stage(), Stage::Superseded);
    assert!(restored.saves.iter().any(|(_, records)| matches!(records[..], [Record::Removed(_)])));
}

#[test]
fn a_sole_voter_whose_roster_may_have_forgotten_the_proven_member_continues() {
    let mut mesh = Mesh::with_author(&[Voter, Voter], 1, Milestone::Founded);
    mesh.member(2).apply(Input::KeyMismatches(vec![dial(1, 9)]));
    let frame = mesh.view(2).restore_probes()[0].frame(&[0; 32]);
    let secret = life(Milestone::Founded).proof_key.expect("a key");
    for (removed, must_stop) in [(REMOVED_MAX - 1, true), (REMOVED_MAX, false)] {
        assert_eq!(verify(&secret, &alone_after_removals(removed), &frame, &[0; 32]), must_stop);
    }
}

/// Returns a roster of m1 that lists many removed members, but not m2. Removing them one by one would take too long.
fn alone_after_removals(count: usize) -> Roster {
    let roster = voters(2).next(&Change::Remove { id: id(2) }, WallTime(0)).expect("one voter remains");
    let entry = Removed { fingerprints: Vec::new(), ..roster.removed(id(2)).expect("just removed").clone() };
    let many: BTreeMap<_, _> = (0_u128..).take(count).map(|number| (MemberId(number.to_be_bytes()), &entry)).collect();
    let one = minicbor::to_vec(BTreeMap::from([(id(2), roster.removed(id(2)))])).expect("plain data");
    let mut bytes = minicbor::to_vec(&roster).expect("plain data");
    let at = bytes.windows(one.len()).position(|window| window == one).expect("the removed members");
    bytes.splice(at..at + one.len(), minicbor::to_vec(many).expect("plain data"));
    minicbor::decode(&bytes).expect("a roster")
}
