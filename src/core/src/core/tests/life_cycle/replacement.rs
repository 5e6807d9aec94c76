//! Tests of which members an invitation replaces, and of what becomes of their settings and invitations.

use collective_api::call;
use collective_db::internal_keys::{INVITE_PREFIX, ORDERED_VOTER_PREFIX, REPLACES_PREFIX, STANDBY_PREFIX};
use collective_protocols::invite::InviteTerms;
use collective_types::identity::SessionId;

use super::*;

fn flag(prefix: &str) -> Vec<Put> {
    vec![Put::setting(format!("{prefix}{OTHER}"), Some("1".into()))]
}

impl Lone {
    /// Lets m2 report its standing in its `run`-th run, and stay reachable for some time.
    fn hear_from_other(&mut self, standing: Standing, run: u8, seconds: u64) {
        let session = Some(SessionId([run; 8]));
        let facts = Facts { standing, session, software: "test".into(), incarnation: 1, ..Facts::default() };
        self.handle(Event::Gossip { peer: Fingerprint([2; 32]), facts });
        for _ in 0..seconds * 20 {
            self.core.peers.on_contact(&mut self.core.cx, OTHER);
            self.wake_after(Duration::from_millis(50));
        }
    }

    fn has_setting(&self, name: &str) -> bool {
        self.core.view().documents().get(&Entity::Settings, name).is_some()
    }
}

#[test]
fn a_restart_or_regained_quorum_resets_the_time_after_which_a_member_is_replaceable() {
    for (standing, run, is_replaceable) in
        [(Standing::Isolated, 1, true), (Standing::Isolated, 2, false), (Standing::Seated, 1, false)]
    {
        let (mut lone, _) = with_nonvoter();
        lone.hear_from_other(Standing::Isolated, 1, 4);
        lone.hear_from_other(standing, run, 3);
        assert_eq!(lone.try_invite("m2", Role::Voter).is_ok(), is_replaceable, "{standing:?} in run {run}");
    }
}

#[test]
fn a_token_does_not_displace_a_member_that_has_returned() {
    let (mut lone, other) = with_nonvoter();
    let token = lone.try_invite("m2", Role::Voter).expect("the member is down");
    lone.hear_from_other(Standing::Seated, 1, 1);
    lone.store_unchecked(flag(DRAIN_PREFIX));
    let data = lone.core.view().documents().root();
    assert_eq!(lone.admit_with(&token), None);
    assert_eq!(lone.core.view().documents().root(), data, "nothing is inherited");
    assert!(matches!(lone.join_answers[..], [JoinAnswer::Refused { code: 108, .. }]));
    assert_eq!(lone.core.view().roster().member(OTHER), Some(&other));
}

#[test]
fn a_member_with_an_old_disk_does_not_invite_its_own_replacement() {
    let (mut lone, _) = with_nonvoter();
    let Core { cx, peers, leases, data, membership, .. } = &mut lone.core;
    leases.on_old_disk(cx);
    let name = cx.name_of(cx.me);
    let terms = InviteTerms { name, role: Role::Voter, ttl: Duration::from_mins(10), uses: 1 };
    membership.invite(cx, (peers, leases, data), (RequestId(1), lone.now.boot), terms, &[0; 40]);
    lone.handle(Event::Wake);
    assert_eq!(lone.last_outcome(), Err(ErrorCode::Exists));
}

#[test]
fn only_a_single_use_invitation_replaces_a_member() {
    for (uses, replaces) in [(1, true), (2, false)] {
        let (mut lone, _) = with_nonvoter();
        lone.request(invitation("m2", Role::Voter, uses));
        let Ok(Response::Invited(invited)) = lone.last_outcome() else { panic!("no invitation") };
        assert_eq!(invited.replaces.is_some(), replaces);
    }
}

#[test]
fn revoking_an_invitation_deletes_the_record_of_whom_it_replaces() {
    let (mut lone, other) = with_nonvoter();
    let record = format!("{REPLACES_PREFIX}{}", lone.try_invite("m2", Role::Voter).expect("an invitation").id);
    assert!(lone.has_setting(&record));
    lone.request(Request::RevokeInvite(call::RevokeInvite { name: other.name }));
    assert!(lone.last_outcome().is_ok());
    assert!(!lone.has_setting(&record));
}

#[test]
fn the_replacement_of_a_standby_is_eligible_for_a_vote_and_that_of_a_witness_stays_one() {
    for (role, expected) in [(Role::Nonvoting, Role::Voter), (Role::Witness, Role::Witness)] {
        let mut lone = Lone::start_in(roster_of_one().next(&add(member(2, role), 2), WallTime(0)).expect("a member"));
        lone.pass_seconds(10);
        lone.store_unchecked([flag(STANDBY_PREFIX), flag(ORDERED_VOTER_PREFIX)].concat());
        let token = lone.try_invite("m2", Role::Voter).expect("the member is down");
        let successor = lone.admit_with(&token).expect("admitted");
        assert_eq!(successor.role, expected);
        assert!(lone.has_setting(&format!("{ORDERED_VOTER_PREFIX}{}", successor.id)));
    }
}

#[test]
fn a_replacement_is_refused_if_its_drain_state_cannot_be_stored() {
    for is_disk_full in [false, true] {
        let (mut lone, other) = with_nonvoter();
        lone.store_unchecked(flag(DRAIN_PREFIX));
        let token = lone.try_invite("m2", Role::Voter).expect("the member is down");
        lone.core.cx.fitness.set(Fault::DiskFull, is_disk_full.then(|| "no space left on device".to_owned()));
        lone.present(&token);
        // No save finishes in this time.
        for _ in 0..24 {
            lone.wake_after(Duration::from_millis(250));
        }
        lone.pass_seconds(1);
        assert!(matches!(lone.join_answers[..], [JoinAnswer::Refused { code: 75, .. }]), "{:?}", lone.join_answers);
        assert_eq!(lone.core.view().roster().member(OTHER), Some(&other));
    }
}

#[test]
fn a_replacement_names_the_open_invitations_of_its_predecessor() {
    let mut predecessor = Lone::start();
    let token = predecessor.try_invite("rack", Role::Voter).expect("an invitation");
    let documents = predecessor.core.view().documents();
    let roster = voters(3).next(&Change::Remove { id: MemberId([1; 16]) }, WallTime(0)).expect("two voters remain");
    let another = InviteId([4; 8]);
    for (name, invite, wall, expected) in [
        ("m1", another, predecessor.now.wall, &["rack"][..]),
        ("m4", another, predecessor.now.wall, &[]),
        ("m1", token.id, predecessor.now.wall, &[]),
        ("m1", another, WallTime(token.expires.0 + 1_000), &[]),
    ] {
        let member = Member { name: name.parse().expect("a name"), ..member(4, Role::Voter) };
        let me = member.id;
        let change = Change::Add { member, invite, expires: token.expires, uses_max: 1 };
        let stored = initial_state(roster.next(&change, WallTime(0)).expect("a new member"), documents.clone(), 2);
        let (core, _) = Core::start_with(
            InitialState { me, ..stored },
            LifeCycle::default(),
            Now { boot: predecessor.now.boot, wall },
        );
        assert_eq!(core.view().invitations_of_predecessor(), expected, "{name} {invite} {wall:?}");
    }
}

#[test]
fn a_member_that_has_only_just_joined_gets_time_to_start_before_it_is_replaced() {
    let (mut lone, _) = with_nonvoter();
    let token = lone.try_invite("m2", Role::Voter).expect("the member is down");
    lone.core.membership.newcomers.insert(OTHER, lone.now.boot);
    assert_eq!(lone.admit_with(&token), None);
    assert!(matches!(lone.join_answers[..], [JoinAnswer::Refused { code: 75, .. }]), "{:?}", lone.join_answers);
    lone.pass_seconds(4);
    assert!(lone.admit_with(&token).is_some());
}

#[test]
fn a_replacement_gets_no_vote_if_its_predecessor_was_made_nonvoting_after_the_invitation() {
    let (mut lone, other) = with_nonvoter();
    lone.store_unchecked(flag(STANDBY_PREFIX));
    let token = lone.try_invite("m2", Role::Voter).expect("the member is down");
    assert!(lone.does(Request::SetRole(call::SetRole { member: other.name, role: Role::Nonvoting })));
    assert_eq!(lone.admit_with(&token).expect("admitted").role, Role::Nonvoting);
}

#[test]
fn a_revoked_invitation_is_no_longer_shared_with_the_other_members() {
    let (mut lone, other) = with_nonvoter();
    let shared = format!("{INVITE_PREFIX}{}", lone.try_invite("m2", Role::Voter).expect("an invitation").id);
    assert!(lone.has_setting(&shared));
    assert!(lone.does(Request::RevokeInvite(call::RevokeInvite { name: other.name })));
    assert!(!lone.has_setting(&shared));
}
