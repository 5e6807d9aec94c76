//! What a member learns from lease requests and their answers: rosters, counters, clocks and changes (R9, R18).

use collective_api::EventKind;
use collective_protocols::facts::PeerRecord;
use collective_protocols::lease::Stamp;

use super::*;
use crate::context::AfterSave;
use crate::context::Dirty;

const MINUTE: Duration = Duration::from_secs(60);
/// The logical time that m1 had stored before its restart. It is far ahead of the wall clock.
const STORED: LogicalTime = LogicalTime(1 << 50);

fn restarted(roster: Roster) -> Core {
    let initial = InitialState { logical_time: Some(STORED), ..initial_state(roster, Documents::new(), 1) };
    Lone::start_from(initial, Duration::ZERO).core
}

fn has_skipped(core: &Core) -> bool {
    core.cx.clock.read(core.cx.now.boot) >= STORED.plus(MINUTE * 60)
}

/// Sends a round of requests, and returns the grant of one voter without delivering it.
fn grant_of(member: u8, core: &mut Core) -> LeaseAck {
    let mut voter = collective_protocols::lease::Voter::new(SessionId([member; 8]), Instant::ZERO, Timing::LAN, true);
    core.leases.holder.renew_now();
    let cx = &core.cx;
    let requests = BTreeMap::from_iter(core.leases.holder.tick(&cx.roster, cx.stamp, true, cx.now.boot));
    voter.on_request(&cx.roster, cx.stamp, cx.me, &requests[&id(member)], &|_| Default::default(), cx.now.boot)
}

#[test]
fn a_member_without_a_vote_exchanges_rosters_with_one_that_expects_its_grant() {
    let mut core = linked(changed(&voters(3), Change::SetRole { id: id(1), role: Role::Nonvoting }));
    let own = core.cx.roster.version;
    for (version, site_seated, expected) in [
        (voters(3).version, None, Some(EpochMessage::Decided { roster: core.cx.roster.clone() })),
        (own, None, None),
        (own.next(), Some(false), Some(EpochMessage::Want { version: own })),
    ] {
        core.on_message(id(2), Message::LeaseRequest(LeaseRequest { version, site_seated, ..request_of(2, &core) }));
        assert_eq!(core.take_messages(2), Vec::from_iter(expected.map(Box::new).map(Message::Epoch)));
    }
}

#[test]
fn counters_from_any_source_are_stored_and_expose_both_the_requests_and_the_grants_of_an_old_disk() {
    let stamp = Stamp { incarnation: 5, sequence: 0 };
    for source in ["request", "answer", "gossip"] {
        let mut core = linked(voters(3));
        let request = LeaseRequest { stamp, ..request_of(2, &core) };
        let ack = LeaseAck { stamp, ..grant_of(2, &mut core) };
        core.receive(match source {
            "request" => Event::Received { peer: key(2), message: Message::LeaseRequest(request) },
            "answer" => Event::Received { peer: key(2), message: Message::LeaseAck(ack) },
            _ => Event::Gossip { peer: key(2), facts: Facts { incarnation: 5, ..facts() } },
        });
        let mut peers = BTreeMap::<MemberId, PeerRecord>::new();
        for record in saved_records(core.cx.out.take()) {
            if let Record::Peer { id, record } = record {
                peers.insert(id, record);
            }
        }
        let initial = InitialState { peers, ..initial_state(voters(3), Documents::new(), 2) };
        for mut core in [core, Lone::start_from(initial, Duration::ZERO).core] {
            core.pass(QUIET);
            core.link(&[2, 3]);
            for (member, is_old) in [(2, true), (3, false)] {
                let request = LeaseRequest { seq: 9, ..request_of(member, &core) };
                assert_eq!(answer_to(&mut core, member, request).verdict == Verdict::RolledBack, is_old, "{source}");
                core.granted_by(&[1, member]);
                assert_eq!(core.leases.is_quorate(&core.cx, core.cx.now.boot), !is_old, "{source}");
            }
        }
    }
}

#[test]
fn a_request_that_was_overtaken_by_higher_counters_of_its_own_sender_is_no_sign_of_an_old_disk() {
    for (after, incarnation, sequence) in [(AfterSave::Incarnation(7), 7, 0), (AfterSave::Sequence(7), 1, 7)] {
        let mut core = linked(voters(3));
        let overtaken = grant_of(2, &mut core);
        core.cx.save(Vec::new(), vec![after]);
        core.complete_saves();
        assert_eq!(core.cx.stamp, Stamp { incarnation, sequence });
        for (ack, is_old) in [(overtaken, false), (grant_of(2, &mut core), true)] {
            core.on_message(id(2), Message::LeaseAck(LeaseAck { verdict: Verdict::RolledBack, ..ack }));
            assert_eq!(core.view().has_old_disk(), is_old);
        }
    }
}

#[test]
fn an_old_disk_is_stored_once_and_ends_its_votes_even_after_a_restart() {
    let mut core = linked(voters(3));
    assert!(!core.leases.voter.abstains(&core.cx.roster));
    assert!(core.leases.on_old_disk(&mut core.cx));
    assert!(!core.leases.on_old_disk(&mut core.cx));
    let generation = core.cx.roster.version.generation;
    assert_eq!(saved_records(core.cx.out.take()), [Record::OldDisk { generation }]);
    let initial = InitialState { old_disk: core.leases.old_disk, ..initial_state(voters(3), Documents::new(), 2) };
    for core in [core, Lone::start_from(initial, Duration::ZERO).core] {
        assert!(core.leases.voter.abstains(&core.cx.roster) && core.leases.old_disk.forbids_votes(&core.cx.roster));
        assert!(core.view().has_old_disk());
    }
}

#[test]
fn a_clone_is_reported_once_and_a_restart_is_not() {
    let mut core = linked(voters(3));
    let original = request_of(2, &core);
    let clone =
        LeaseRequest { session: SessionId([9; 8]), stamp: Stamp { incarnation: 2, sequence: 0 }, ..original.clone() };
    for (seq, reports) in [(1, 0), (2, 1), (3, 1)] {
        for request in [&original, &clone] {
            answer_to(&mut core, 2, LeaseRequest { seq, ..request.clone() });
        }
        assert_eq!(core.cx.out.log.iter().filter(|it| it.kind == EventKind::DuplicateIdentity).count(), reports);
    }
}

#[test]
fn requests_and_answers_advance_the_logical_clock_which_is_stored_and_passed_on_after_a_jump() {
    for is_request in [true, false] {
        let mut core = restarted(voters(3));
        for (minutes, is_due) in [(9, false), (10, true), (19, false)] {
            let time = STORED.plus(MINUTE * minutes);
            let wall = Some(core.cx.now.wall.plus(MINUTE));
            let request = LeaseRequest { clock: Some(time), wall, ..request_of(2, &core) };
            let ack =
                LeaseAck { clock: Some(time), wall, verdict: Verdict::Quiet { for_ms: 1 }, ..grant_of(2, &mut core) };
            core.on_message(id(2), if is_request { Message::LeaseRequest(request) } else { Message::LeaseAck(ack) });
            assert_eq!(core.cx.clock.read(core.cx.now.boot), time);
            assert_eq!(saved_records(core.cx.out.take()).contains(&Record::LogicalTime(time)), is_due);
            assert_eq!(is_renewal_due(&core), is_due);
        }
        core.assert_lasts(LEASE, |core| core.leases.clocks.skew_ms(&core.cx, id(2)) == Some(60_000));
    }
}

#[test]
fn a_step_of_the_wall_clock_is_a_jump_only_beyond_ten_minutes() {
    for (step_ms, steady_for) in [(600_000, MINUTE * 2), (600_001, MINUTE)] {
        let mut core = restarted(voters(3));
        core.cx.now.wall.0 += step_ms;
        for _ in 0..2 {
            core.pass(MINUTE);
            core.cx.now.wall = core.cx.now.wall.plus(MINUTE);
            core.granted_by(&[2]);
        }
        assert_eq!(core.leases.clocks.steady_for(core.cx.now), steady_for);
    }
}

#[test]
fn the_clock_skips_before_a_grant_to_another_member_unless_that_has_the_time_of_a_quorum() {
    for (member, seated, clock, skips) in [
        (1, false, STORED, false),
        (2, false, STORED, true),
        (2, true, STORED, false),
        (2, true, STORED.minus(NANOSECOND), true),
    ] {
        let mut core = restarted(voters(3));
        core.pass(QUIET);
        let request = LeaseRequest { seated, clock: Some(clock), ..request_of(member, &core) };
        core.on_message(id(member), Message::LeaseRequest(request));
        assert_eq!(has_skipped(&core), skips, "m{member}, seated: {seated}");
    }
}

#[test]
fn the_clock_skips_with_the_first_quorum_unless_that_works_without_this_member() {
    let nonvoting = changed(&with_site(&[1, 4], Active), Change::SetRole { id: id(1), role: Role::Nonvoting });
    let early = QUIET - NANOSECOND;
    for (case, roster, grants, seated, skips) in [
        ("within its quiet start", voters(3), [(early, 2), (Duration::ZERO, 3)], false, false),
        ("after its quiet start", voters(3), [(early, 2), (NANOSECOND, 3)], false, true),
        ("seated voters", voters(3), [(early, 2), (NANOSECOND, 3)], true, false),
        ("no vote", nonvoting.clone(), [(QUIET, 2), (NANOSECOND, 3)], false, false),
        ("a vote in its site", nonvoting, [(QUIET, 1), (NANOSECOND, 4)], false, true),
    ] {
        let mut core = restarted(roster);
        for (wait, voter) in grants {
            core.pass(wait);
            let ack = LeaseAck { clock: Some(STORED), seated: Some(seated), ..grant_of(voter, &mut core) };
            core.on_message(id(voter), Message::LeaseAck(ack));
        }
        assert!(!core.leases.clocks.is_resuming(), "{case}");
        assert_eq!(has_skipped(&core), skips, "{case}");
    }
}

/// Delivers the next request of m2, and returns how much of its derived state m1 has to recompute.
fn renew(core: &mut Core, holder: &mut Holder, seated: bool, site_seated: bool) -> Dirty {
    core.cx.changed = Default::default();
    holder.renew_now();
    let request = holder.tick(&core.cx.roster, core.cx.stamp, seated, core.cx.now.boot).remove(0).1;
    let dirty =
        core.on_message(id(2), Message::LeaseRequest(LeaseRequest { site_seated: Some(site_seated), ..request }));
    let Some(Message::LeaseAck(ack)) = core.take_messages(2).pop() else { panic!("no answer") };
    holder.on_ack(&core.cx.roster, id(1), &ack, core.cx.now.boot);
    dirty
}

#[test]
fn a_renewal_causes_an_election_only_if_the_standing_of_its_sender_has_changed() {
    let mut core = linked(with_site(&[2], Active));
    let mut holder = Holder::new(id(2), SessionId([2; 8]));
    for (seated, site_seated) in [(true, false), (true, true), (false, true), (false, false)] {
        for is_new in [true, false] {
            assert_eq!(
                renew(&mut core, &mut holder, seated, site_seated),
                if is_new { Dirty::All } else { Dirty::Nothing }
            );
            assert_eq!(!core.cx.changed.is_empty(), is_new);
        }
    }
    core.pass(LEASE);
    assert_eq!(renew(&mut core, &mut holder, false, false), Dirty::All, "its session had expired");
}

#[test]
fn a_node_is_free_and_elected_again_as_soon_as_its_holder_releases_it_or_stops() {
    for stops in [false, true] {
        let mut core = linked(voters(3));
        let mut holder = Holder::new(id(2), SessionId([2; 8]));
        let now = core.cx.now.boot;
        holder.claim(node("n1"), 1, now);
        assert_eq!(renew(&mut core, &mut holder, false, false), Dirty::All);
        assert!(core.leases.voter.holder(&node("n1"), now).is_some() && core.cx.changed.is_empty());
        if stops {
            core.on_message(id(2), Message::LeaseRelease(LeaseRelease { session: holder.session() }));
        } else {
            holder.release(&node("n1"), now);
            renew(&mut core, &mut holder, false, false);
        }
        assert!(core.leases.voter.holder(&node("n1"), now).is_none() && !core.cx.changed.is_empty());
    }
}

#[test]
fn only_the_claim_and_the_release_of_a_write_lock_cause_no_full_update() {
    for (name, dirty) in [
        ("collective.write-lock.nodes", Dirty::Values),
        ("collective.write-lock.job.1", Dirty::All),
        ("n1", Dirty::All),
    ] {
        let mut core = linked(voters(3));
        let mut holder = Holder::new(id(2), SessionId([2; 8]));
        renew(&mut core, &mut holder, true, false);
        holder.claim(node(name), 1, core.cx.now.boot);
        assert_eq!(renew(&mut core, &mut holder, true, false), dirty, "claim of {name}");
        holder.release(&node(name), core.cx.now.boot);
        assert_eq!(renew(&mut core, &mut holder, true, false), dirty, "release of {name}");
        assert_eq!(core.cx.changed.is_empty(), dirty == Dirty::Values, "{name}");
    }
}

#[test]
fn only_a_plain_grant_to_a_seated_member_leaves_the_derived_state_valid() {
    for case in ["plain", "rejoining", "new roster", "confirmed claim", "confirmed lock", "refusal"] {
        let mut core = linked(changed(&voters(2), Change::SetRole { id: id(1), role: Role::Nonvoting }));
        core.granted_by(&[2]);
        core.leases.standing = if case == "rejoining" { Standing::Rejoining } else { Standing::Seated };
        core.leases.changing_over = (case == "new roster").then_some(core.cx.now.boot + LEASE);
        if case == "confirmed claim" {
            core.leases.holder.claim(node("n1"), 1, core.cx.now.boot);
        }
        if case == "confirmed lock" {
            core.leases.holder.claim(node("collective.write-lock.nodes"), 1, core.cx.now.boot);
        }
        let granted = Verdict::Granted { applied: Some(u64::MAX), refused: Vec::new() };
        let verdict = if case == "refusal" { Verdict::RolledBack } else { granted };
        let ack = LeaseAck { verdict, ..grant_of(2, &mut core) };
        let dirty = match case {
            "plain" => Dirty::Nothing,
            "confirmed lock" => Dirty::Values,
            _ => Dirty::All,
        };
        assert_eq!(core.on_message(id(2), Message::LeaseAck(ack)), dirty, "{case}");
        assert_eq!(core.take_messages(2), []);
    }
}

#[test]
fn a_request_that_is_nearly_due_is_sent_with_the_answer_to_the_same_voter() {
    let mut core = linked(voters(3));
    core.granted_by(&[1, 2]);
    for is_nearly_due in [false, true] {
        core.pass(Timing::LAN.renewal() / 3);
        core.on_message(id(2), Message::LeaseRequest(request_of(2, &core)));
        assert_eq!(is_renewal_due(&core), is_nearly_due);
    }
}

#[test]
fn the_claim_of_a_node_causes_a_full_update_even_beside_that_of_a_write_lock() {
    let mut voter = linked(voters(3));
    let mut holder = Holder::new(id(2), SessionId([2; 8]));
    renew(&mut voter, &mut holder, true, false);
    let mut core = linked(changed(&voters(2), Change::SetRole { id: id(1), role: Role::Nonvoting }));
    core.granted_by(&[2]);
    core.leases.standing = Standing::Seated;
    for name in ["collective.write-lock.nodes", "n1"] {
        holder.claim(node(name), 1, voter.cx.now.boot);
        core.leases.holder.claim(node(name), 1, core.cx.now.boot);
    }

    assert_eq!(renew(&mut voter, &mut holder, true, false), Dirty::All);
    let verdict = Verdict::Granted { applied: Some(u64::MAX), refused: Vec::new() };
    let ack = LeaseAck { verdict, ..grant_of(2, &mut core) };
    assert_eq!(core.on_message(id(2), Message::LeaseAck(ack)), Dirty::All);
}
