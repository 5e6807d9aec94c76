//! Tests of invitations: which tokens admit a server, and what a failed attempt reveals.

use collective_types::roster::testing::voters;

use super::*;
use crate::invite::prove;

const NOW: WallTime = WallTime(1_800_000_000_000);
const MAKER: MemberId = MemberId([2; 16]);
const INVITER: Fingerprint = Fingerprint([2; 32]);
const JOINER: Fingerprint = Fingerprint([33; 32]);

fn name(text: &str) -> MemberName {
    MemberName::new(text).expect("valid")
}

fn table() -> Invites {
    Invites::restore(Seed::new([9; 32]), Vec::new())
}

fn terms(named: &str, uses: u32) -> InviteTerms {
    InviteTerms { name: name(named), role: Role::Voter, ttl: TTL_DEFAULT, uses }
}

fn create(table: &mut Invites, named: &str, uses: u32, entropy: u8) -> Created {
    table.create(terms(named, uses), [entropy; 40], (MAKER, INVITER), &[], NOW).expect("can be made")
}

fn transcript(id: InviteId, named: &str) -> Transcript {
    Transcript {
        cluster: voters(1).cluster,
        invite: id,
        name: name(named),
        role: Role::Voter,
        exporter: [4; 32],
        server: INVITER,
        joiner: JOINER,
    }
}

/// Returns the answer to a joiner with this token, name and time.
fn join(table: &mut Invites, token: &InviteToken, named: &str, wall: WallTime) -> Result<InviteId, JoinRefusal> {
    let transcript = transcript(token.id, named);
    table.check(&transcript, &prove(&token.seed, &transcript), None, wall).map(|invite| invite.id)
}

fn wrong(token: &InviteToken) -> InviteToken {
    InviteToken { seed: Seed::new([77; 32]), ..token.clone() }
}

fn unknown(token: &InviteToken) -> InviteToken {
    InviteToken { id: InviteId([77; 8]), ..token.clone() }
}

#[test]
fn a_valid_token_admits_one_joiner() {
    let mut table = table();
    let Created { invite, token, replaced } = create(&mut table, "mgt2", 1, 1);
    assert_eq!((replaced, token.inviter, token.id, token.expires), (None, INVITER, invite.id, invite.expires));
    assert_eq!(join(&mut table, &token, "mgt2", NOW), Ok(invite.id));
    assert_eq!(join(&mut table, &token, "mgt2", NOW), Ok(invite.id), "only the epoch uses it up");
    table.consumed(invite.id, 1);
    assert_eq!(join(&mut table, &token, "mgt2", NOW), Err(JoinRefusal::Used));
    assert_eq!(join(&mut table, &wrong(&token), "mgt2", NOW), Err(JoinRefusal::Invalid));
}

#[test]
fn joiners_with_a_multi_use_invitation_choose_their_names() {
    let mut table = table();
    let Created { invite, token, .. } = create(&mut table, "site", 2, 1);
    assert!(!invite.may_replace());
    table.consumed(invite.id, 1);
    assert_eq!(join(&mut table, &token, "mgt7", NOW), Ok(invite.id));
    table.consumed(invite.id, 2);
    assert_eq!(join(&mut table, &token, "mgt8", NOW), Err(JoinRefusal::Used));
    table.consumed(invite.id, 1);
    assert_eq!(join(&mut table, &token, "mgt8", NOW), Err(JoinRefusal::Used), "the count never falls");
}

#[test]
fn the_invitation_determines_the_name_of_a_joiner() {
    let mut table = table();
    let [one, several] =
        [("mgt2", 1), ("site", 9)].map(|(named, uses)| create(&mut table, named, uses, uses as u8).invite);
    let mut roster = voters(1);
    let label = name("site");
    let mut called = |asked: &str, invited: Option<&MemberName>| {
        let called = several.name_for(&roster, &name(asked), invited);
        let joiner = Fingerprint([100 + roster.len() as u8; 32]);
        let joined = roster.next(&several.change(&roster, called.clone(), joiner, None), NOW);
        if let Ok(joined) = joined {
            roster = joined;
        }
        called.to_string()
    };
    // Each joiner brings its own name.
    assert_eq!(called("mgt7", Some(&label)), "mgt7");
    assert_eq!(called("mgt8", Some(&label)), "mgt8");
    assert_eq!(called("mgt7", Some(&label)), "mgt7", "who has it already is for the roster to say");
    assert_eq!(one.name_for(&roster, &name("mgt9"), Some(&name("mgt2"))).as_str(), "mgt2");
    assert!(one.admits(&name("mgt9"), Some(&name("mgt2"))) && !one.admits(&name("mgt9"), None));
}

#[test]
fn a_single_use_invitation_is_bound_to_its_name_and_role() {
    let mut table = table();
    let Created { invite, token, .. } = create(&mut table, "mgt2", 1, 1);
    assert!(invite.may_replace());
    assert_eq!(join(&mut table, &token, "mgt3", NOW), Err(JoinRefusal::Invalid));
    let witness = Transcript { role: Role::Witness, ..transcript(token.id, "mgt2") };
    let proof = prove(&token.seed, &witness);
    assert_eq!(table.check(&witness, &proof, None, NOW).map(|invite| invite.id), Err(JoinRefusal::Invalid));
    assert_eq!(table.list()[0].attempts_left, ATTEMPTS_MAX, "whoever holds the secret cannot burn it by mistake");
}

#[test]
fn five_wrong_proofs_burn_an_invitation() {
    let mut table = table();
    let Created { token, .. } = create(&mut table, "mgt2", 1, 1);
    for _ in 1..ATTEMPTS_MAX {
        assert_eq!(join(&mut table, &wrong(&token), "mgt2", NOW), Err(JoinRefusal::Invalid));
    }
    assert!(join(&mut table, &token, "mgt2", NOW).is_ok(), "four are forgiven");
    assert_eq!(join(&mut table, &wrong(&token), "mgt2", NOW), Err(JoinRefusal::Invalid));
    assert_eq!(join(&mut table, &token, "mgt2", NOW), Err(JoinRefusal::Invalid));
    assert_eq!(table.list()[0].state(NOW), InviteState::Burnt);
}

#[test]
fn a_proof_for_another_connection_is_wrong() {
    let mut table = table();
    let Created { token, .. } = create(&mut table, "mgt2", 1, 1);
    let here = transcript(token.id, "mgt2");
    let there = Transcript { exporter: [5; 32], ..here.clone() };
    assert_eq!(table.check(&here, &prove(&token.seed, &there), None, NOW).err(), Some(JoinRefusal::Invalid));
}

#[test]
fn expiry_is_reported_only_for_a_valid_proof_and_for_a_limited_time() {
    let mut table = table();
    let Created { invite, token, .. } = create(&mut table, "mgt2", 1, 1);
    let late = invite.expires;
    assert!(join(&mut table, &token, "mgt2", WallTime(late.0 - 1)).is_ok());
    assert_eq!(join(&mut table, &token, "mgt2", late), Err(JoinRefusal::Expired));
    assert_eq!(join(&mut table, &wrong(&token), "mgt2", late), Err(JoinRefusal::Invalid));
    assert_eq!(join(&mut table, &unknown(&token), "mgt2", late), Err(JoinRefusal::Invalid));
    let last = WallTime(late.plus(REMEMBERED).0 - 1);
    assert_eq!(join(&mut table, &token, "mgt2", last), Err(JoinRefusal::Expired));
    assert_eq!(join(&mut table, &token, "mgt2", late.plus(REMEMBERED)), Err(JoinRefusal::Invalid));
    assert!(table.list().is_empty());
}

#[test]
fn a_new_invitation_revokes_the_open_one_of_that_name() {
    let mut table = table();
    let first = create(&mut table, "mgt2", 1, 1);
    let other = create(&mut table, "mgt3", 1, 2);
    let second = create(&mut table, "mgt2", 1, 3);
    assert_eq!(second.replaced, Some(first.invite.id));
    assert_eq!(join(&mut table, &first.token, "mgt2", NOW), Err(JoinRefusal::Invalid));
    assert!(join(&mut table, &second.token, "mgt2", NOW).is_ok());
    assert!(join(&mut table, &other.token, "mgt3", NOW).is_ok());
}

#[test]
fn a_used_invitation_is_remembered_beside_a_new_one() {
    let mut table = table();
    let first = create(&mut table, "mgt2", 1, 1);
    table.consumed(first.invite.id, 1);
    let second = create(&mut table, "mgt2", 1, 2);
    assert_eq!(second.replaced, None);
    assert_eq!(join(&mut table, &first.token, "mgt2", NOW), Err(JoinRefusal::Used));
    assert_eq!(table.list().len(), 2);
}

#[test]
fn a_revoked_invitation_is_treated_as_unknown() {
    let mut table = table();
    let Created { invite, token, .. } = create(&mut table, "mgt2", 1, 1);
    assert_eq!(table.revoke(&name("mgt3"), NOW), None);
    assert_eq!(table.revoke(&name("mgt2"), NOW), Some(invite.id));
    assert_eq!(table.revoke(&name("mgt2"), NOW), None);
    assert_eq!(join(&mut table, &token, "mgt2", NOW), Err(JoinRefusal::Invalid));
}

#[test]
fn an_invitation_with_an_out_of_range_ttl_or_use_count_is_rejected() {
    let mut table = table();
    let mut refused =
        |ttl, uses| table.create(InviteTerms { ttl, ..terms("mgt2", uses) }, [1; 40], (MAKER, INVITER), &[], NOW).err();
    assert_eq!(refused(TTL_MIN, 1), None);
    assert_eq!(refused(TTL_MAX, USES_MAX), None);
    assert_eq!(refused(TTL_MIN - Duration::from_nanos(1), 1), Some(InviteError::Ttl));
    assert_eq!(refused(TTL_MAX + Duration::from_nanos(1), 1), Some(InviteError::Ttl));
    assert_eq!(refused(TTL_MIN, 0), Some(InviteError::Uses));
    assert_eq!(refused(TTL_MIN, USES_MAX + 1), Some(InviteError::Uses));
}

#[test]
fn a_full_table_evicts_finished_invitations_but_no_open_ones() {
    let mut table = table();
    let mut make = |n: usize| {
        let mut entropy = [0; 40];
        entropy[..8].copy_from_slice(&(n as u64).to_be_bytes());
        let made = table.create(terms(&format!("m{n}"), 1), entropy, (MAKER, INVITER), &[], NOW);
        (made, table.list().len())
    };
    for n in 0..INVITES_MAX {
        assert!(make(n).0.is_ok());
    }
    assert_eq!(make(INVITES_MAX), (Err(InviteError::TooMany), INVITES_MAX));
    let (again, length) = make(7);
    assert!(again.is_ok_and(|made| made.replaced.is_some()), "replacing needs no room");
    assert_eq!(length, INVITES_MAX);
    let mut table = table;
    let used = table.list()[3].id;
    table.consumed(used, 1);
    assert!(table.create(terms("new", 1), [1; 40], (MAKER, INVITER), &[], NOW).is_ok());
    assert!(table.list().iter().all(|invite| invite.id != used));
}

#[test]
fn an_unknown_invitation_is_challenged_like_a_known_one() {
    let mut table = table();
    let token = create(&mut table, "mgt2", 1, 1).token;
    let cluster = voters(1).cluster;
    let role = |id| {
        let hello = JoinHello { wire_min: 1, wire_max: 1, id, name: name("mgt2"), invited: None };
        match table.challenge(&hello, 1, cluster, INVITER) {
            JoinAnswer::Challenge { wire: 1, cluster: announced, role, .. } if announced == cluster => role,
            answer => panic!("{answer:?}"),
        }
    };
    assert_eq!(role(token.id), Role::Voter);
    let roles: Vec<_> = (0..200).map(|n| role(InviteId([n; 8]))).collect();
    assert_eq!(roles, (0..200).map(|n| role(InviteId([n; 8]))).collect::<Vec<_>>());
    for kind in [Role::Voter, Role::Nonvoting, Role::Witness] {
        assert!(roles.contains(&kind), "every role can be made up");
    }
}

#[test]
fn the_stored_invitation_contains_no_secret() {
    let mut table = table();
    let Created { invite, token, .. } = create(&mut table, "mgt2", 1, 41);
    let kept = minicbor::to_vec(&invite).expect("encodes");
    assert!(!kept.windows(16).any(|window| window == [41; 16]), "the seed is not kept");
    let forged = InviteToken { seed: Seed::new(invite.public), ..token };
    assert_eq!(join(&mut table, &forged, "mgt2", NOW), Err(JoinRefusal::Invalid));
    assert!(!format!("{invite:?}{forged:?}").contains("41, 41"));
}

#[test]
fn the_table_survives_a_restart_and_reports_unsaved_changes() {
    let mut table = table();
    let token = create(&mut table, "mgt2", 1, 1).token;
    assert!(table.take_changed());
    assert!(join(&mut table, &token, "mgt2", NOW).is_ok());
    assert!(!table.take_changed());
    assert!(join(&mut table, &wrong(&token), "mgt2", NOW).is_err());
    assert!(table.take_changed(), "a restart must not give attempts back");
    let saved: Vec<Vec<u8>> = table.list().iter().map(|kept| minicbor::to_vec(kept).expect("encodes")).collect();
    let read = saved.iter().map(|bytes| minicbor::decode(bytes).expect("decodes")).collect();
    let mut table = Invites::restore(Seed::new([9; 32]), read);
    assert!(!table.take_changed());
    assert_eq!(table.list()[0].attempts_left, ATTEMPTS_MAX - 1);
    assert!(join(&mut table, &token, "mgt2", NOW).is_ok());
    table.consumed(token.id, 1);
    assert!(table.take_changed());
}

#[test]
fn joining_uses_the_invitation_up_in_the_same_epoch() {
    // I6.
    let mut table = table();
    let Created { invite, .. } = create(&mut table, "mgt2", 1, 1);
    let roster = voters(3);
    let first = invite.change(&roster, name("mgt2"), JOINER, None);
    let rival = invite.change(&roster, name("mgt2"), Fingerprint([50; 32]), None);
    let joined = roster.next(&first, NOW).expect("possible");
    assert_eq!((joined.uses(invite.id), joined.voters().len()), (1, 3));
    let lost = joined.next(&rival, NOW).expect_err("one winner");
    assert_eq!(JoinRefusal::from(lost), JoinRefusal::Used);
    let again = invite.change(&joined, name("mgt2"), JOINER, None);
    assert_ne!(again.subject(), first.subject());
}

#[test]
fn only_a_member_that_knows_the_invitation_can_vouch_and_only_for_its_own_key() {
    let (mut maker, mut other, cluster, key) = (table(), table(), voters(1).cluster, Fingerprint([3; 32]));
    let Created { invite, token, .. } = create(&mut maker, "mgt2", 1, 1);
    let hello = JoinHello { wire_min: 1, wire_max: 1, id: token.id, name: name("mgt2"), invited: None };
    let vouches_for = |table: &Invites, server| match table.challenge(&hello, 1, cluster, key) {
        JoinAnswer::Challenge { voucher, .. } => token.trusts(cluster, server, voucher),
        answer => panic!("{answer:?}"),
    };
    assert!(!vouches_for(&other, key));
    other.take_shared([(invite.id, invite)].into());
    assert!(vouches_for(&other, key));
    assert!(!vouches_for(&other, Fingerprint([4; 32])), "a server in between has another key");
    assert!(token.trusts(cluster, INVITER, None) && !token.trusts(cluster, key, None));
}

#[test]
fn replacing_shared_invitations_preserves_those_of_an_older_release() {
    let mut maker = table();
    let [old, new] = [("mgt2", 1), ("mgt3", 2)].map(|(named, entropy)| create(&mut maker, named, 1, entropy));
    let mut table = Invites::restore(Seed::new([9; 32]), vec![Invite { shared_by: None, ..old.invite }]);
    let shared = || BTreeMap::from([(new.invite.id, new.invite.clone())]);
    table.take_shared(shared());
    assert_eq!(join(&mut table, &wrong(&new.token), "mgt3", NOW), Err(JoinRefusal::Invalid));
    table.take_shared(shared());
    assert_eq!(table.list()[1].attempts_left, ATTEMPTS_MAX - 1);
    assert!(join(&mut table, &new.token, "mgt3", NOW).is_ok());
    table.take_shared(BTreeMap::new());
    assert_eq!(join(&mut table, &new.token, "mgt3", NOW), Err(JoinRefusal::Invalid));
    assert!(join(&mut table, &old.token, "mgt2", NOW).is_ok());
}

#[test]
fn replication_revocation_and_expiry_need_a_save_only_if_they_change_the_table() {
    let invite = create(&mut table(), "mgt2", 1, 1).invite;
    let removals: [fn(&mut Invites); 3] = [
        |table| table.take_shared(BTreeMap::new()),
        |table| _ = table.revoke(&name("mgt2"), NOW),
        |table| table.forget(NOW.plus(TTL_DEFAULT + REMEMBERED)),
    ];
    for remove in removals {
        let mut table = table();
        for is_first in [true, false] {
            table.take_shared([(invite.id, invite.clone())].into());
            assert_eq!(table.take_changed(), is_first);
        }
        for is_first in [true, false] {
            remove(&mut table);
            assert_eq!(table.take_changed(), is_first);
        }
    }
}

#[test]
fn wrong_proofs_cause_no_saves_after_the_lockout() {
    let mut table = table();
    let token = wrong(&create(&mut table, "mgt2", 1, 1).token);
    for attempt in 0..=ATTEMPTS_MAX {
        assert_eq!(join(&mut table, &token, "mgt2", NOW), Err(JoinRefusal::Invalid));
        assert_eq!(table.take_changed(), attempt < ATTEMPTS_MAX);
    }
}

#[test]
fn a_burnt_invitation_can_be_revoked_while_other_members_may_accept_it() {
    let invite = create(&mut table(), "mgt2", 1, 1).invite;
    for (shared_by, wall, is_revoked) in
        [(Some(MAKER), NOW, true), (Some(MAKER), invite.expires, false), (None, NOW, false)]
    {
        let burnt = Invite { attempts_left: 0, shared_by, ..invite.clone() };
        let mut table = Invites::restore(Seed::new([9; 32]), vec![burnt]);
        assert_eq!(table.revoke(&invite.name, wall).is_some(), is_revoked);
    }
}

#[test]
fn invitations_are_listed_by_name_without_those_that_expired_long_ago() {
    let mut table = table();
    table.create(terms("old", 1), [9; 40], (MAKER, INVITER), &[], WallTime(0)).expect("can be made");
    let last = create(&mut table, "mgt3", 1, 1).invite;
    let first = create(&mut table, "mgt2", 1, 2).invite;
    assert_eq!(table.list(), [&first, &last]);
}

#[test]
fn the_roles_of_unknown_invitations_cannot_be_predicted_without_the_secret() {
    let roles = |secret| {
        let table = Invites::restore(Seed::new([secret; 32]), Vec::new());
        (0..50).map(|n| table.decoy_role(InviteId([n; 8]))).collect::<Vec<_>>()
    };
    assert_eq!(roles(1), roles(1));
    assert_ne!(roles(1), roles(2));
}
