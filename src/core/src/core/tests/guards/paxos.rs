//! When the core votes on a roster, proposes one and adopts it (R1, R2, R7, R13).

mod housekeeping;
mod queue;

use collective_protocols::epoch::{Ballot, EpochMessage, Tenure};

use super::*;
use crate::membership::changes::Origin;

const BALLOT: Ballot = Ballot { round: 1, proposer: MemberId([2; 16]), nonce: 0 };

fn without_m3() -> Roster {
    changed(&voters(3), Change::Remove { id: id(3) })
}

fn accept() -> EpochMessage {
    EpochMessage::Accept { target: without_m3().version, ballot: BALLOT, roster: without_m3() }
}

impl Core {
    fn hear_from_m2(&mut self, message: EpochMessage) {
        self.on_message(id(2), Message::Epoch(Box::new(message)));
    }

    fn proposes(&mut self) -> bool {
        self.membership.update_changes(&mut self.cx, &mut self.peers, &self.leases, &mut self.data);
        self.membership.proposer.is_busy()
    }
}

#[test]
fn a_vote_is_sent_only_when_it_is_durable_and_never_from_an_old_disk() {
    let prepare = EpochMessage::Prepare { target: without_m3().version, previous: voters(3).hash(), ballot: BALLOT };
    for request in [prepare, accept()] {
        let mut core = linked(voters(3));
        for votes in [1, 0] {
            core.hear_from_m2(request.clone());
            assert_eq!(core.take_messages(2), []);
            core.complete_saves();
            assert_eq!(core.take_messages(2).len(), votes);
            assert_eq!(core.cx.stamp.sequence, 1);
            core.leases.on_old_disk(&mut core.cx);
        }
    }
}

#[test]
fn a_roster_is_stored_once_before_it_is_used_and_never_replaced_by_an_older_one() {
    let mut core = linked(voters(3));
    let newest = changed(&without_m3(), add(member(4, Role::Voter), 4));
    for roster in [voters(2), newest.clone(), newest.clone(), without_m3()] {
        core.hear_from_m2(EpochMessage::Decided { roster });
    }
    assert_eq!(core.cx.out.saves.len(), 1);
    assert_eq!(core.cx.roster, voters(3));
    core.complete_saves();
    core.adopt(without_m3());
    assert_eq!(core.cx.roster, newest);
}

#[test]
fn only_a_change_of_voters_restarts_the_waits_for_claims_and_for_the_next_change() {
    for (roster, restarts) in [(without_m3(), true), (changed(&voters(3), add(member(4, Role::Voter), 4)), false)] {
        let mut core = linked(voters(3));
        core.leases.tenure.on_quorum(core.cx.now.boot);
        core.adopt(roster);
        assert_eq!(core.leases.voter.complete_from() == core.cx.now.boot + QUIET, restarts);
        assert_eq!(core.leases.tenure.since().is_none(), restarts);
    }
}

#[test]
fn a_change_waits_for_quorum_for_a_limited_time() {
    let mut core = linked(voters(3));
    let change = add(member(4, Role::Voter), 4);
    core.membership.want_change(&core.cx, change.clone(), Origin::Housekeeping);
    core.assert_lasts(Duration::from_secs(15), |core| !core.proposes() && core.membership.is_changing());
    core.membership.want_change(&core.cx, change, Origin::Housekeeping);
    core.granted_by(&[1, 2]);
    assert!(core.proposes());
}

#[test]
fn a_vote_or_a_site_moves_only_after_the_data_was_read_and_then_stored_by_the_next_quorums() {
    // The last reader and the last copy complete their quorums.
    for (roster, change, readers, copies) in [
        (voters(3), Change::Remove { id: id(3) }, &[3][..], &[3, 2][..]),
        (with_site(&[1, 4, 5], Adding), Change::CompleteSite { name: leeds() }, &[2, 4], &[2, 4]),
        (with_site(&[1, 4, 5], Ending), Change::CompleteSite { name: leeds() }, &[4, 2], &[4, 2]),
        (with_site(&[1, 4, 5], Ending), Change::CompleteSite { name: leeds() }, &[2, 4], &[2, 4]),
    ] {
        for is_read_first in [true, false] {
            let mut core = linked(roster.clone());
            core.write_unchecked(vec![Put::setting("custom.a", Some("1".to_owned()))]);
            core.complete_saves();
            core.leases.tenure.on_quorum(core.cx.now.boot);
            core.leases.site.tenure.on_quorum(core.cx.now.boot);
            core.pass(QUIET * 2);
            core.granted_by(&[1, 2, 4]);
            core.membership.want_change(&core.cx, change.clone(), Origin::Housekeeping);
            let earlier_round = core.data.comparisons.round;
            if !is_read_first {
                core.stored_by(copies);
            }
            for reader in readers {
                for round in [earlier_round, earlier_round + 1] {
                    assert!(!core.proposes(), "{change:?}");
                    core.data.handover.on_resynced(id(*reader), round, core.cx.now.boot);
                }
            }
            for copy in copies {
                assert_eq!(core.proposes(), !is_read_first, "{change:?}");
                core.stored_by(&[*copy]);
            }
            assert!(core.proposes(), "{change:?}");
        }
    }
}

#[test]
fn an_accepted_roster_is_completed_after_two_leases_by_a_seated_voter() {
    let mut core = linked(voters(3));
    core.hear_from_m2(accept());
    for _ in 0..2 {
        core.pass(LEASE * 2);
        assert!(!core.proposes());
    }
    core.leases.standing = Standing::Seated;
    core.assert_lasts(LEASE * 2, |core| !core.proposes());
}

#[test]
fn a_change_stays_queued_if_another_one_wins_its_epoch() {
    let change = add(member(4, Role::Voter), 4);
    for (decided, stays) in [(without_m3(), true), (changed(&voters(3), change.clone()), false)] {
        let mut core = linked(voters(3));
        core.granted_by(&[1, 2]);
        core.membership.want_change(&core.cx, change.clone(), Origin::Housekeeping);
        assert!(core.proposes());
        core.adopt(decided);
        assert_eq!(core.membership.is_changing(), stays);
    }
}

#[test]
fn a_member_is_not_replaced_if_it_has_returned_in_the_meantime() {
    let mut core = linked(voters(3));
    core.leases.tenure.on_quorum(Instant::ZERO);
    core.granted_by(&[1, 2, 3]);
    for (origin, stays) in [(Origin::ReplaceVoter, false), (Origin::Housekeeping, true)] {
        core.membership.want_change(&core.cx, Change::Remove { id: id(3) }, origin);
        core.proposes();
        assert_eq!(core.membership.is_changing(), stays);
    }
}

#[test]
fn a_roster_is_sent_on_request_only_if_it_is_newer() {
    let mut core = linked(voters(3));
    for (version, answers) in [(voters(2).version, 1), (voters(3).version, 0)] {
        core.hear_from_m2(EpochMessage::Want { version });
        assert_eq!(core.take_messages(2).len(), answers);
    }
}

#[test]
fn nothing_is_proposed_while_a_decided_roster_is_being_stored() {
    let mut core = linked(voters(3));
    core.granted_by(&[1, 2]);
    core.hear_from_m2(EpochMessage::Decided { roster: without_m3() });
    core.membership.want_change(&core.cx, add(member(4, Role::Voter), 4), Origin::Housekeeping);
    assert!(!core.proposes());
    core.complete_saves();
    core.granted_by(&[1, 2]);
    assert!(core.proposes());
}

#[test]
fn a_joint_phase_is_completed_only_by_the_site_after_it_has_had_both_quorums_long_enough() {
    for (name, grantors, tenure, expected) in [
        ("leeds", &[1, 2, 4][..], QUIET * 2, true),
        ("leeds", &[1, 2], QUIET * 2, false),
        ("leeds", &[1, 2, 4], QUIET * 2 - NANOSECOND, false),
        ("york", &[1, 2, 4], QUIET * 2, false),
    ] {
        let york = Change::AddSite { site: site("york", &[6], &["n2"]) };
        let mut core = linked(changed(&with_site(&[1, 4, 5], Adding), york));
        core.leases.tenure.on_quorum(Instant::ZERO);
        core.leases.site.tenure.on_quorum(core.cx.now.boot);
        core.pass(tenure);
        core.granted_by(grantors);
        let change = Change::CompleteSite { name: name.parse().expect("a name") };
        core.membership.want_change(&core.cx, change, Origin::Housekeeping);
        core.proposes();
        (2..=6).for_each(|member| core.data.handover.on_resynced(id(member), u64::MAX, core.cx.now.boot));
        assert_eq!(core.proposes(), expected, "{name} {grantors:?} {tenure:?}");
    }
}

#[test]
fn data_that_was_read_under_other_voters_or_for_another_change_is_read_again() {
    let removal = Change::Remove { id: id(3) };
    for (wait, next) in [(LEASE, removal.clone()), (Duration::ZERO, Change::CompleteSite { name: leeds() })] {
        let mut core = linked(with_site(&[1], Adding));
        for change in [&removal, &next] {
            let mut tenure = Tenure::default();
            tenure.on_quorum(core.cx.now.boot);
            assert!(!core.data.is_handed_over(&mut core.cx, tenure, change));
            core.data.handover.on_resynced(id(2), u64::MAX, core.cx.now.boot);
            assert!(core.data.is_handed_over(&mut core.cx, tenure, change));
            core.pass(wait);
        }
    }
}
