//! Who gets a lease, and whose grants a claim needs (R3 to R9, R20).

mod adoption;
mod connections;
mod messages;
mod votes;

use collective_db::{JOB_PREFIX, LOCK_PREFIX};
use collective_protocols::epoch::EpochMessage;
use collective_protocols::facts::Facts;
use collective_protocols::lease::{Holder, LeaseRelease, LeaseRequest, site_lock};

use super::*;

fn request_of(member: u8, core: &Core) -> LeaseRequest {
    let mut holder = Holder::new(id(member), SessionId([member; 8]));
    holder.tick(&core.cx.roster, core.cx.stamp, true, core.cx.now.boot).remove(0).1
}

fn answer_to(core: &mut Core, member: u8, request: LeaseRequest) -> LeaseAck {
    core.on_message(id(member), Message::LeaseRequest(request));
    let Some(Message::LeaseAck(ack)) = core.take_messages(member).pop() else { panic!("no answer") };
    ack
}

pub(super) fn key(member: u8) -> Fingerprint {
    Fingerprint([member; 32])
}

/// Returns the facts of a healthy member.
pub(super) fn facts() -> Facts {
    Facts { software: "test".into(), incarnation: 1, ..Facts::default() }
}

pub(super) fn gossip(core: &mut Core, member: u8, facts: Facts) {
    core.on_gossip(key(member), facts);
}

fn saved_records(effects: Vec<Effect>) -> Vec<Record> {
    effects
        .into_iter()
        .flat_map(|it| if let Effect::Save { records, .. } = it { records } else { Vec::new() })
        .collect()
}

fn is_renewal_due(core: &Core) -> bool {
    core.leases.holder.next_due(&core.cx.roster) <= core.cx.now.boot
}

/// Returns a member whose three voters have granted its lease for long enough that one of them may stop.
fn with_reliable_voters() -> Core {
    let mut core = linked(voters(3));
    for _ in 0..3 {
        core.pass(LEASE / 2);
        core.granted_by(&[1, 2, 3]);
    }
    core
}

fn is_confirmed(roster: &Roster, claim: &NodeName, grantors: &[u8]) -> bool {
    let mut core = unlinked(roster.clone());
    core.leases.holder.claim(claim.clone(), 1, core.cx.now.boot);
    core.granted_by(grantors);
    core.leases.holder.acts(roster, claim, core.cx.now.boot)
}

#[test]
fn the_nodes_and_jobs_of_a_site_need_its_quorum_and_in_a_joint_phase_also_the_collective() {
    for claim in [node("n1"), node(&format!("{JOB_PREFIX}a1.leeds"))] {
        for phase in [Adding, Active, Ending] {
            let roster = with_site(&[1, 4, 5], phase);
            assert!(!is_confirmed(&roster, &claim, &[1, 2, 3]));
            assert_eq!(is_confirmed(&roster, &claim, &[1, 4]), phase == Active);
            assert!(is_confirmed(&roster, &claim, &[1, 2, 4]));
        }
        assert!(!is_confirmed(&with_site(&[2, 3], Active), &claim, &[1, 2, 3]), "m1 is outside the site");
    }
}

#[test]
fn the_grants_of_a_site_confirm_nothing_that_belongs_to_the_collective() {
    let roster = with_site(&[1, 4, 5], Active);
    for claim in ["n2", &format!("{LOCK_PREFIX}nodes"), &format!("{JOB_PREFIX}a1.ended")] {
        assert!(!is_confirmed(&roster, &node(claim), &[1, 4, 5]), "{claim}");
        assert!(is_confirmed(&roster, &node(claim), &[1, 2]), "{claim}");
    }
}

#[test]
fn the_collective_breaks_a_tie_for_the_nodes_of_a_site_but_not_for_its_lock() {
    let roster = with_site(&[1, 4], Active);
    let lock = site_lock(&leeds());
    assert!(!is_confirmed(&roster, &node("n1"), &[1]));
    assert!(is_confirmed(&roster, &node("n1"), &[1, 2]));
    assert!(!is_confirmed(&roster, &lock, &[1, 2, 3]));
    assert!(is_confirmed(&roster, &lock, &[1, 4]));
    assert!(!is_confirmed(&roster, &site_lock(&"york".parse().expect("a name")), &[1, 2, 3, 4]));
    assert!(!is_confirmed(&with_site(&[1, 4], Ending), &lock, &[1, 2, 3, 4]));
}

#[test]
fn a_removed_member_has_no_quorum_although_its_grants_are_valid() {
    let mut core = unlinked(with_site(&[1], Active));
    core.granted_by(&[1, 2]);
    for is_member in [true, false] {
        core.cx.removed = (!is_member).then(String::new);
        assert_eq!(core.leases.is_quorate(&core.cx, core.cx.now.boot), is_member);
        assert_eq!(core.leases.has_site_quorum(&core.cx, core.cx.now.boot), is_member);
    }
}

#[test]
fn a_member_without_a_vote_grants_leases_only_within_its_site() {
    let demotion = Change::SetRole { id: id(1), role: Role::Nonvoting };
    let mut core = linked(changed(&with_site(&[1, 4], Active), demotion));
    for (member, is_granted) in [(4, true), (5, false)] {
        core.on_message(id(member), Message::LeaseRequest(request_of(member, &core)));
        assert_eq!(core.leases.voter.session(id(member), core.cx.now.boot).is_some(), is_granted);
    }
}

#[test]
fn a_request_under_another_roster_makes_the_members_exchange_the_newer_one() {
    let mut core = linked(voters(3));
    let version = core.cx.roster.version;
    for (epoch, expected) in [
        (version.epoch - 1, EpochMessage::Decided { roster: voters(3) }),
        (version.epoch + 1, EpochMessage::Want { version }),
    ] {
        let mut request = request_of(2, &core);
        request.version.epoch = epoch;
        core.on_message(id(2), Message::LeaseRequest(request));
        assert!(core.take_messages(2).contains(&Message::Epoch(Box::new(expected))));
    }
}

#[test]
fn a_learner_is_ready_after_the_quiet_time_and_only_while_it_has_a_lease() {
    let mut core = linked(changed(&voters(3), add(member(4, Role::Voter), 4)));
    let request = request_of(4, &core);
    core.on_message(id(4), Message::LeaseRequest(request.clone()));
    core.pass(QUIET / 2);
    core.on_message(id(4), Message::LeaseRequest(LeaseRequest { seq: 9, ..request }));
    core.assert_lasts(QUIET / 2, |core| !core.leases.is_ready(&core.cx, id(4)));
    core.assert_lasts(LEASE - QUIET / 2, |core| core.leases.is_ready(&core.cx, id(4)));
}

#[test]
fn a_member_counts_as_seated_until_it_reports_otherwise_or_stops() {
    let mut core = linked(with_site(&[1, 4], Active));
    for (seq, seated) in [(1, true), (2, false), (3, true)] {
        let request = LeaseRequest { seq, seated, site_seated: Some(seated), ..request_of(4, &core) };
        core.on_message(id(4), Message::LeaseRequest(request));
        assert_eq!(core.leases.seated.contains_key(&id(4)), seated);
        assert_eq!(core.leases.site.seated.contains(&id(4)), seated);
    }
    core.on_message(id(4), Message::LeaseRelease(LeaseRelease { session: SessionId([4; 8]) }));
    assert!(core.leases.seated.is_empty() && core.leases.site.seated.is_empty());
}

#[test]
fn the_quiet_start_covers_the_longest_lease_that_may_be_in_use() {
    let lone = Lone::start_in(changed(&voters(3), Change::SetTiming { timing: Timing::LOCAL }));
    assert_eq!(lone.core.leases.voter.quiet_until(), lone.now.boot + QUIET);
}

#[test]
fn a_member_that_is_stopping_renews_no_lease() {
    for is_stopping in [false, true] {
        let mut core = linked(voters(3));
        core.cx.stopping = is_stopping.then_some(core.cx.now.boot);
        core.leases.send_requests(&mut core.cx, true);
        assert_eq!(core.take_messages(2).is_empty(), is_stopping);
    }
}

#[test]
fn a_grant_proves_that_a_member_is_live_until_it_expires() {
    let mut core = unlinked(voters(3));
    core.on_message(id(2), Message::LeaseRequest(request_of(2, &core)));
    core.assert_lasts(LEASE, |core| core.leases.is_live(&core.cx, &core.peers, id(2)));
}

#[test]
fn a_request_says_seated_only_for_a_seated_member_that_may_manage() {
    for (standing, may_manage, expected) in
        [(Standing::Seated, true, true), (Standing::Seated, false, false), (Standing::Rejoining, true, false)]
    {
        let mut core = linked(with_site(&[1], Active));
        core.leases.standing = standing;
        core.leases.site.standing = standing;
        core.leases.send_requests(&mut core.cx, may_manage);
        let Some(Message::LeaseRequest(request)) = core.take_messages(2).pop() else { panic!("no request") };
        assert_eq!((request.seated, request.site_seated), (expected, Some(expected)));
    }
}

#[test]
fn a_voter_vouches_for_its_clock_only_while_it_has_quorum() {
    let mut core = linked(voters(3));
    core.granted_by(&[1, 2]);
    let request = request_of(2, &core);
    assert_eq!(answer_to(&mut core, 2, request).seated, Some(false), "it has not resynced yet");
    core.leases.standing = Standing::Seated;
    core.assert_lasts(USABLE, |core| {
        core.on_message(id(2), Message::LeaseRequest(request_of(2, core)));
        matches!(core.take_messages(2).pop(), Some(Message::LeaseAck(LeaseAck { seated: Some(true), .. })))
    });
}

#[test]
fn the_logical_clock_resumes_with_the_first_quorum_of_either_kind() {
    for peer in [2, 4] {
        let mut core = unlinked(with_site(&[1, 4, 5], Active));
        for grantor in [1, peer] {
            assert!(core.leases.clocks.is_resuming());
            core.granted_by(&[grantor]);
        }
        assert!(!core.leases.clocks.is_resuming());
    }
}

#[test]
fn an_answer_reveals_the_counters_of_a_voter_and_that_it_has_a_newer_roster() {
    let mut core = linked(voters(3));
    core.answer_lease_requests(&[2], &Verdict::StaleEpoch);
    let want = EpochMessage::Want { version: core.cx.roster.version };
    assert_eq!(core.take_messages(2), [Message::Epoch(Box::new(want))]);
    assert!(core.leases.voter.stamps().any(|seen| seen == (id(2), core.cx.stamp)));
}

#[test]
fn the_claims_of_a_site_member_have_no_common_expiry() {
    for member in [1, 6] {
        let mut core = unlinked(with_site(&[member, 4, 5], Active));
        core.granted_by(&[1, 2]);
        let until = core.leases.holder.under(&core.cx.roster).all_at_once_until(core.cx.now.boot);
        assert_eq!(until.is_some(), member != 1);
    }
}

#[test]
fn a_refusal_without_quorum_names_only_the_missing_voters() {
    let mut core = unlinked(six_members());
    core.link(&[2]);
    let refusal = core.leases.no_quorum(&core.cx, &core.peers);
    assert!(refusal.message.ends_with("missing: m3"), "{refusal:?}");
}

#[test]
fn a_voter_grants_at_its_start_only_if_it_has_never_had_a_peer_and_lacks_no_data() {
    let shrunk = changed(&voters(2), Change::Remove { id: id(2) });
    for (roster, is_refilling, has_quorum) in
        [(voters(1), false, true), (shrunk, false, false), (voters(3), true, false)]
    {
        let initial = InitialState { is_refilling, ..initial_state(roster, Documents::new(), 1) };
        let core = Lone::start_from(initial, Duration::ZERO).core;
        assert_eq!(core.leases.is_quorate(&core.cx, core.cx.now.boot), has_quorum);
        assert_eq!(core.leases.voter.abstains(&core.cx.roster), is_refilling);
    }
}

#[test]
fn a_member_that_has_lost_data_gives_no_vote_for_a_site_and_does_not_lead() {
    for is_refilling in [false, true] {
        let mut core = linked(with_site(&[1, 2], Active));
        core.leases.site.standing = Standing::Seated;
        gossip(&mut core, 2, Facts { is_refilling, ..facts() });
        assert_eq!(core.leases.can_lock_at_site(&core.cx, &core.peers), !is_refilling);

        gossip(&mut core, 2, facts());
        core.leases.voter.set_refilling(is_refilling);
        assert_eq!(core.leases.can_lock_at_site(&core.cx, &core.peers), !is_refilling);
        let leader = core.leases.lowest_live_voter(&core.cx, &core.peers).map(MemberName::as_str);
        assert_eq!(leader, Some(if is_refilling { "m2" } else { "m1" }));
    }
}
