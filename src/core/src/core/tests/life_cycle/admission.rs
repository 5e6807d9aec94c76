//! Tests of the admitting side of a join: what is stored of an invitation, and how a joiner is answered.

use collective_api::call;
use collective_protocols::invite::{ATTEMPTS_MAX, JoinRefusal};

use super::*;

const SECOND_JOINER: Fingerprint = Fingerprint([9; 32]);

fn inviting() -> (Lone, InviteToken) {
    let mut lone = Lone::start();
    let token = lone.try_invite("mgt2", Role::Nonvoting).expect("an invitation");
    (lone, token)
}

/// Returns the exit codes of the joiners that were answered; 0 for a welcome.
fn exit_codes(lone: &mut Lone) -> Vec<u8> {
    lone.finish_saves();
    let code = |answer| if let JoinAnswer::Refused { code, .. } = answer { code } else { 0 };
    lone.join_answers.drain(..).map(code).collect()
}

fn open_invitations(lone: &Lone) -> usize {
    lone.core.membership.pending_invites(&lone.core.cx, &lone.core.data).invites.len()
}

fn revoke(lone: &mut Lone) {
    lone.request(Request::RevokeInvite(call::RevokeInvite { name: "mgt2".parse().expect("a name") }));
}

/// Returns a member without quorum that knows the invitations of `inviter` only from the documents.
fn replica_of(inviter: &Lone) -> Lone {
    let mut lone = Lone::start_with(voters(3), inviter.core.data.documents.clone(), 2);
    lone.finish_saves();
    lone
}

#[test]
fn a_used_token_welcomes_its_joiner_again_and_nobody_else() {
    let (mut lone, token) = inviting();
    assert_eq!(open_invitations(&lone), 1);
    for (key, expected) in [(JOINER, 0), (JOINER, 0), (SECOND_JOINER, JoinRefusal::Used.exit_code())] {
        let proof = lone.prepare_proof(&token, JoinId(1), key, "test");
        lone.handle(proof);
        assert_eq!(exit_codes(&mut lone), [expected]);
        assert!(lone.stored.iter().any(|record| matches!(record, Record::Invite(invite) if invite.uses == 1)));
        assert_eq!(lone.core.membership.joins_due(), None);
    }
    assert_eq!(open_invitations(&lone), 0);
    lone.present(&InviteToken { seed: Seed::new([7; 32]), ..token });
    assert_eq!(exit_codes(&mut lone), [JoinRefusal::Invalid.exit_code()], "its key alone is no proof");
}

#[test]
fn two_concurrent_joins_under_one_name_add_one_member() {
    for (key, expected) in [(JOINER, 0), (SECOND_JOINER, JoinRefusal::Exists.exit_code())] {
        let mut lone = Lone::start();
        lone.request(invitation("rack", Role::Nonvoting, 2));
        let token = lone.last_token().expect("an invitation");
        let second = lone.prepare_proof(&token, JoinId(2), key, "test");
        lone.present(&token);
        lone.handle(second.clone());
        lone.handle(second);
        assert_eq!(lone.core.membership.pending_changes.len(), 2, "a repeated proof is ignored");
        assert_eq!(exit_codes(&mut lone), [0, expected]);
        assert_eq!(lone.core.view().roster().len(), 2);
    }
}

#[test]
fn failed_proofs_are_stored_and_use_up_an_invitation() {
    let (mut lone, token) = inviting();
    for left in (0..ATTEMPTS_MAX).rev() {
        lone.present(&InviteToken { seed: Seed::new([7; 32]), ..token.clone() });
        assert_eq!(exit_codes(&mut lone), [JoinRefusal::Invalid.exit_code()]);
        assert!(matches!(&lone.stored[..], [.., Record::Invite(invite)] if invite.attempts_left == left));
    }
    assert!(!lone.stored.contains(&Record::DropInvite(token.id)));
    lone.present(&token);
    assert!(lone.saves.is_empty(), "further attempts cause no disk writes");
    assert_eq!(exit_codes(&mut lone), [JoinRefusal::Invalid.exit_code()]);
}

#[test]
fn a_valid_token_is_refused_for_an_unsupported_release_or_without_quorum() {
    let (inviter, token) = inviting();
    for (mut lone, software, refusal) in
        [(replica_of(&inviter), "test", JoinRefusal::NoQuorum), (inviter, "0.3.0", JoinRefusal::Version)]
    {
        let proof = lone.prepare_proof(&token, JoinId(1), JOINER, software);
        lone.handle(proof);
        assert_eq!(exit_codes(&mut lone), [refusal.exit_code()]);
    }
}

#[test]
fn a_joiner_has_ten_seconds_for_its_proof_and_is_then_answered_even_if_the_decision_is_late() {
    for (wait_ms, expected) in [(9_999, &[JoinRefusal::Undecided.exit_code()][..]), (10_000, &[])] {
        let (mut lone, token) = inviting();
        let proof = lone.prepare_proof(&token, JoinId(1), JOINER, "test");
        lone.pass_seconds(9);
        lone.wake_after(Duration::from_millis(wait_ms - 9_000));
        lone.handle(proof);
        // The disk completes no save meanwhile.
        (0..15).for_each(|_| lone.wake_after(Duration::from_secs(1)));
        assert_eq!(exit_codes(&mut lone), expected);
    }
}

#[test]
fn a_joiner_and_the_present_members_learn_each_others_addresses() {
    let (mut lone, _) = with_nonvoter();
    let other = SocketAddr::from(([127, 0, 0, 3], 1_000));
    for id in [OTHER, MemberId([3; 16])] {
        lone.core.peers.learn_addresses(&mut lone.core.cx, id, &[other]);
    }
    let token = lone.try_invite("mgt3", Role::Nonvoting).expect("an invitation");
    lone.admit_with(&token);
    let [JoinAnswer::Welcome { member, addresses, .. }] = &lone.join_answers[..] else { panic!("no welcome") };
    assert_eq!(*addresses, [(OTHER, vec![other]), (lone.core.cx.me, lone.core.cx.addresses.clone())]);
    assert_eq!(lone.core.peers.known[member].socket_addresses(), [address()]);
}

#[test]
fn a_token_names_a_live_member_as_its_second_address_preferably_on_the_second_network() {
    let [own_a, own_b, other_a, other_b] = ["192.0.2.1:1", "198.51.100.1:1", "192.0.2.2:1", "198.51.100.2:1"]
        .map(|text| text.parse::<SocketAddr>().expect("an address"));
    for (own, is_live, second) in
        [(vec![own_a], true, other_a), (vec![own_a, own_b], true, other_b), (vec![own_a, own_b], false, own_b)]
    {
        let (mut lone, _) = with_nonvoter();
        let Core { cx, peers, .. } = &mut lone.core;
        cx.addresses = own;
        peers.networks.own.subnets = ["192.0.2.0/24", "198.51.100.0/24"].map(|it| it.parse().expect("a subnet")).into();
        let facts = Facts { addresses: vec![other_a, other_b], incarnation: 1, ..Facts::default() };
        if is_live {
            peers.on_facts(cx, OTHER, Fingerprint([2; 32]), facts);
            peers.on_contact(cx, OTHER);
        } else {
            peers.facts.insert(OTHER, (facts, cx.now.boot));
        }
        assert_eq!(lone.try_invite("mgt3", Role::Voter).expect("an invitation").addresses, [own_a, second]);
    }
}

#[test]
fn an_invitation_ends_on_all_members_when_it_is_used_or_its_inviter_is_removed() {
    let (inviter, token) = inviting();
    let used = Change::Add { member: member(4, Role::Voter), invite: token.id, expires: token.expires, uses_max: 1 };
    for (change, open) in [(used, 0), (Change::Remove { id: inviter.core.cx.me }, 0), (Change::Remove { id: OTHER }, 1)]
    {
        let mut lone = replica_of(&inviter);
        lone.core.cx.roster = voters(3).next(&change, WallTime(0)).expect("a possible change");
        assert_eq!(open_invitations(&lone), open, "{change:?}");
    }
}

#[test]
fn a_revocation_is_confirmed_once_it_is_durable_and_warns_without_quorum() {
    let (inviter, token) = inviting();
    for (mut lone, is_inviter) in [(replica_of(&inviter), false), (inviter, true)] {
        revoke(&mut lone);
        while lone.replies.is_empty() {
            assert!(lone.finish_save());
        }
        assert!(lone.saves.is_empty());
        assert!(matches!(lone.last_outcome(), Ok(Response::Done(done)) if done.notes.is_empty() == is_inviter));
        assert_eq!(lone.stored.contains(&Record::DropInvite(token.id)), is_inviter);
        revoke(&mut lone);
        assert_eq!(lone.last_outcome().err(), Some(ErrorCode::NotFound));
        assert!(lone.replies.is_empty());
    }
}

#[test]
fn a_new_invitation_keeps_those_that_are_known_only_from_the_documents() {
    let (inviter, _) = inviting();
    let mut lone = Lone::start_with(roster_of_one(), inviter.core.data.documents, 2);
    for (uses, error, open) in [(0, Some(ErrorCode::Usage), 1), (1, None, 2)] {
        let request = invitation("mgt3", Role::Voter, uses);
        let entropy = Box::new([1; 40]);
        lone.handle(Event::Request { id: RequestId(1), request, requester: None, within_ms: 10_000, entropy });
        assert_eq!(lone.last_outcome().err(), error);
        assert_eq!(open_invitations(&lone), open);
    }
}

#[test]
fn a_lost_nonvoter_is_replaced_in_one_epoch_but_not_with_a_reusable_token() {
    for (uses, expected, epochs) in [(1, 0, 1), (2, JoinRefusal::Exists.exit_code(), 0)] {
        let (mut lone, lost) = with_nonvoter();
        let before = lone.core.cx.roster.version.epoch;
        lone.request(invitation(lost.name.as_str(), Role::Nonvoting, uses));
        let token = lone.last_token().expect("an invitation");
        lone.admit_with(&token);
        assert_eq!(exit_codes(&mut lone), [expected]);
        assert_eq!(lone.core.cx.roster.version.epoch, before + epochs);
    }
}
