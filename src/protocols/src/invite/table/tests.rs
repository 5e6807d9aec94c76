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

fn book() -> Invites {
    Invites::restore(Seed::new([9; 32]), Vec::new())
}

fn terms(named: &str, uses: u32) -> InviteTerms {
    InviteTerms { name: name(named), role: Role::Voter, ttl: TTL_DEFAULT, uses }
}

fn create(book: &mut Invites, named: &str, uses: u32, entropy: u8) -> Created {
    book.create(terms(named, uses), [entropy; 40], (MAKER, INVITER), &[], NOW).expect("can be made")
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
fn join(book: &mut Invites, token: &InviteToken, named: &str, wall: WallTime) -> Result<InviteId, JoinRefusal> {
    let transcript = transcript(token.id, named);
    book.check(&transcript, &prove(&token.seed, &transcript), None, wall).map(|invite| invite.id)
}

fn wrong(token: &InviteToken) -> InviteToken {
    InviteToken { seed: Seed::new([77; 32]), ..token.clone() }
}

fn unknown(token: &InviteToken) -> InviteToken {
    InviteToken { id: InviteId([77; 8]), ..token.clone() }
}

#[test]
fn the_right_secret_opens_the_door_once() {
    let mut book = book();
    let Created { invite, token, replaced } = create(&mut book, "mgt2", 1, 1);
    assert_eq!((replaced, token.inviter, token.id, token.expires), (None, INVITER, invite.id, invite.expires));
    assert_eq!(join(&mut book, &token, "mgt2", NOW), Ok(invite.id));
    assert_eq!(join(&mut book, &token, "mgt2", NOW), Ok(invite.id), "only the epoch uses it up");
    book.consumed(invite.id, 1);
    assert_eq!(join(&mut book, &token, "mgt2", NOW), Err(JoinRefusal::Used));
    assert_eq!(join(&mut book, &wrong(&token), "mgt2", NOW), Err(JoinRefusal::Invalid));
}

#[test]
fn an_invitation_for_several_lets_each_bring_a_name() {
    let mut book = book();
    let Created { invite, token, .. } = create(&mut book, "site", 2, 1);
    assert!(!invite.may_replace());
    book.consumed(invite.id, 1);
    assert_eq!(join(&mut book, &token, "mgt7", NOW), Ok(invite.id));
    book.consumed(invite.id, 2);
    assert_eq!(join(&mut book, &token, "mgt8", NOW), Err(JoinRefusal::Used));
    book.consumed(invite.id, 1);
    assert_eq!(join(&mut book, &token, "mgt8", NOW), Err(JoinRefusal::Used), "the count never falls");
}

#[test]
fn a_joiner_is_called_as_its_invitation_says() {
    let mut book = book();
    let [one, several] =
        [("mgt2", 1), ("site", 9)].map(|(named, uses)| create(&mut book, named, uses, uses as u8).invite);
    let mut roster = voters(1);
    let site = name("site");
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
    assert_eq!(called("mgt7", Some(&site)), "mgt7");
    assert_eq!(called("mgt8", Some(&site)), "mgt8");
    assert_eq!(called("mgt7", Some(&site)), "mgt7", "who has it already is for the roster to say");
    assert_eq!(one.name_for(&roster, &name("mgt9"), Some(&name("mgt2"))).as_str(), "mgt2");
    assert!(one.admits(&name("mgt9"), Some(&name("mgt2"))) && !one.admits(&name("mgt9"), None));
}

#[test]
fn an_invitation_for_one_is_for_its_own_name_and_role() {
    let mut book = book();
    let Created { invite, token, .. } = create(&mut book, "mgt2", 1, 1);
    assert!(invite.may_replace());
    assert_eq!(join(&mut book, &token, "mgt3", NOW), Err(JoinRefusal::Invalid));
    let witness = Transcript { role: Role::Witness, ..transcript(token.id, "mgt2") };
    let proof = prove(&token.seed, &witness);
    assert_eq!(book.check(&witness, &proof, None, NOW).map(|invite| invite.id), Err(JoinRefusal::Invalid));
    assert_eq!(book.list()[0].attempts_left, ATTEMPTS_MAX, "whoever holds the secret cannot burn it by mistake");
}

#[test]
fn five_wrong_proofs_burn_an_invitation() {
    let mut book = book();
    let Created { token, .. } = create(&mut book, "mgt2", 1, 1);
    for _ in 1..ATTEMPTS_MAX {
        assert_eq!(join(&mut book, &wrong(&token), "mgt2", NOW), Err(JoinRefusal::Invalid));
    }
    assert!(join(&mut book, &token, "mgt2", NOW).is_ok(), "four are forgiven");
    assert_eq!(join(&mut book, &wrong(&token), "mgt2", NOW), Err(JoinRefusal::Invalid));
    assert_eq!(join(&mut book, &token, "mgt2", NOW), Err(JoinRefusal::Invalid));
    assert_eq!(book.list()[0].state(NOW), InviteState::Burnt);
}

#[test]
fn a_proof_for_another_connection_is_wrong() {
    let mut book = book();
    let Created { token, .. } = create(&mut book, "mgt2", 1, 1);
    let here = transcript(token.id, "mgt2");
    let there = Transcript { exporter: [5; 32], ..here.clone() };
    assert_eq!(book.check(&here, &prove(&token.seed, &there), None, NOW).err(), Some(JoinRefusal::Invalid));
}

#[test]
fn only_the_right_secret_learns_that_it_is_too_late_and_not_for_ever() {
    let mut book = book();
    let Created { invite, token, .. } = create(&mut book, "mgt2", 1, 1);
    let late = invite.expires;
    assert!(join(&mut book, &token, "mgt2", WallTime(late.0 - 1)).is_ok());
    assert_eq!(join(&mut book, &token, "mgt2", late), Err(JoinRefusal::Expired));
    assert_eq!(join(&mut book, &wrong(&token), "mgt2", late), Err(JoinRefusal::Invalid));
    assert_eq!(join(&mut book, &unknown(&token), "mgt2", late), Err(JoinRefusal::Invalid));
    let last = WallTime(late.plus(REMEMBERED).0 - 1);
    assert_eq!(join(&mut book, &token, "mgt2", last), Err(JoinRefusal::Expired));
    assert_eq!(join(&mut book, &token, "mgt2", late.plus(REMEMBERED)), Err(JoinRefusal::Invalid));
    assert!(book.list().is_empty());
}

#[test]
fn a_new_invitation_revokes_the_open_one_of_that_name() {
    let mut book = book();
    let first = create(&mut book, "mgt2", 1, 1);
    let other = create(&mut book, "mgt3", 1, 2);
    let second = create(&mut book, "mgt2", 1, 3);
    assert_eq!(second.replaced, Some(first.invite.id));
    assert_eq!(join(&mut book, &first.token, "mgt2", NOW), Err(JoinRefusal::Invalid));
    assert!(join(&mut book, &second.token, "mgt2", NOW).is_ok());
    assert!(join(&mut book, &other.token, "mgt3", NOW).is_ok());
}

#[test]
fn a_used_invitation_is_remembered_beside_a_new_one() {
    let mut book = book();
    let first = create(&mut book, "mgt2", 1, 1);
    book.consumed(first.invite.id, 1);
    let second = create(&mut book, "mgt2", 1, 2);
    assert_eq!(second.replaced, None);
    assert_eq!(join(&mut book, &first.token, "mgt2", NOW), Err(JoinRefusal::Used));
    assert_eq!(book.list().len(), 2);
}

#[test]
fn a_revoked_invitation_is_as_good_as_invented() {
    let mut book = book();
    let Created { invite, token, .. } = create(&mut book, "mgt2", 1, 1);
    assert_eq!(book.revoke(&name("mgt3"), NOW), None);
    assert_eq!(book.revoke(&name("mgt2"), NOW), Some(invite.id));
    assert_eq!(book.revoke(&name("mgt2"), NOW), None);
    assert_eq!(join(&mut book, &token, "mgt2", NOW), Err(JoinRefusal::Invalid));
}

#[test]
fn terms_out_of_bounds_are_refused() {
    let mut book = book();
    let mut refused =
        |ttl, uses| book.create(InviteTerms { ttl, ..terms("mgt2", uses) }, [1; 40], (MAKER, INVITER), &[], NOW).err();
    assert_eq!(refused(TTL_MIN, 1), None);
    assert_eq!(refused(TTL_MAX, USES_MAX), None);
    assert_eq!(refused(TTL_MIN - Duration::from_nanos(1), 1), Some(InviteError::Ttl));
    assert_eq!(refused(TTL_MAX + Duration::from_nanos(1), 1), Some(InviteError::Ttl));
    assert_eq!(refused(TTL_MIN, 0), Some(InviteError::Uses));
    assert_eq!(refused(TTL_MIN, USES_MAX + 1), Some(InviteError::Uses));
}

#[test]
fn a_full_book_drops_what_is_finished_and_never_what_is_open() {
    let mut book = book();
    let mut make = |n: usize| {
        let mut entropy = [0; 40];
        entropy[..8].copy_from_slice(&(n as u64).to_be_bytes());
        let made = book.create(terms(&format!("m{n}"), 1), entropy, (MAKER, INVITER), &[], NOW);
        (made, book.list().len())
    };
    for n in 0..INVITES_MAX {
        assert!(make(n).0.is_ok());
    }
    assert_eq!(make(INVITES_MAX), (Err(InviteError::TooMany), INVITES_MAX));
    let (again, length) = make(7);
    assert!(again.is_ok_and(|made| made.replaced.is_some()), "replacing needs no room");
    assert_eq!(length, INVITES_MAX);
    let mut book = book;
    let used = book.list()[3].id;
    book.consumed(used, 1);
    assert!(book.create(terms("new", 1), [1; 40], (MAKER, INVITER), &[], NOW).is_ok());
    assert!(book.list().iter().all(|invite| invite.id != used));
}

#[test]
fn an_unknown_invitation_is_challenged_like_a_known_one() {
    let mut book = book();
    let token = create(&mut book, "mgt2", 1, 1).token;
    let cluster = voters(1).cluster;
    let role = |id| {
        let hello = JoinHello { wire_min: 1, wire_max: 1, id, name: name("mgt2"), invited: None };
        match book.challenge(&hello, 1, cluster, INVITER) {
            JoinAnswer::Challenge { wire: 1, cluster: told, role, .. } if told == cluster => role,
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
fn nothing_that_is_kept_lets_anyone_join() {
    let mut book = book();
    let Created { invite, token, .. } = create(&mut book, "mgt2", 1, 41);
    let kept = minicbor::to_vec(&invite).expect("encodes");
    assert!(!kept.windows(16).any(|window| window == [41; 16]), "the seed is not kept");
    let forged = InviteToken { seed: Seed::new(invite.public), ..token };
    assert_eq!(join(&mut book, &forged, "mgt2", NOW), Err(JoinRefusal::Invalid));
    assert!(!format!("{invite:?}{forged:?}").contains("41, 41"));
}

#[test]
fn the_book_survives_a_restart_and_says_when_to_save() {
    let mut book = book();
    let token = create(&mut book, "mgt2", 1, 1).token;
    assert!(book.take_changed());
    assert!(join(&mut book, &token, "mgt2", NOW).is_ok());
    assert!(!book.take_changed());
    assert!(join(&mut book, &wrong(&token), "mgt2", NOW).is_err());
    assert!(book.take_changed(), "a restart must not give attempts back");
    let saved: Vec<Vec<u8>> = book.list().iter().map(|kept| minicbor::to_vec(kept).expect("encodes")).collect();
    let read = saved.iter().map(|bytes| minicbor::decode(bytes).expect("decodes")).collect();
    let mut book = Invites::restore(Seed::new([9; 32]), read);
    assert!(!book.take_changed());
    assert_eq!(book.list()[0].attempts_left, ATTEMPTS_MAX - 1);
    assert!(join(&mut book, &token, "mgt2", NOW).is_ok());
    book.consumed(token.id, 1);
    assert!(book.take_changed());
}

#[test]
fn joining_uses_the_invitation_up_in_the_same_epoch() {
    // I6.
    let mut book = book();
    let Created { invite, .. } = create(&mut book, "mgt2", 1, 1);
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
    let (mut maker, mut other, cluster, key) = (book(), book(), voters(1).cluster, Fingerprint([3; 32]));
    let Created { invite, token, .. } = create(&mut maker, "mgt2", 1, 1);
    let hello = JoinHello { wire_min: 1, wire_max: 1, id: token.id, name: name("mgt2"), invited: None };
    let vouches_for = |book: &Invites, server| match book.challenge(&hello, 1, cluster, key) {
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
fn shared_invitations_come_and_go_and_those_of_an_older_release_stay() {
    let mut maker = book();
    let [old, new] = [("mgt2", 1), ("mgt3", 2)].map(|(named, entropy)| create(&mut maker, named, 1, entropy));
    let mut book = Invites::restore(Seed::new([9; 32]), vec![Invite { shared_by: None, ..old.invite }]);
    let shared = || BTreeMap::from([(new.invite.id, new.invite.clone())]);
    book.take_shared(shared());
    assert_eq!(join(&mut book, &wrong(&new.token), "mgt3", NOW), Err(JoinRefusal::Invalid));
    book.take_shared(shared());
    assert_eq!(book.list()[1].attempts_left, ATTEMPTS_MAX - 1);
    assert!(join(&mut book, &new.token, "mgt3", NOW).is_ok());
    book.take_shared(BTreeMap::new());
    assert_eq!(join(&mut book, &new.token, "mgt3", NOW), Err(JoinRefusal::Invalid));
    assert!(join(&mut book, &old.token, "mgt2", NOW).is_ok());
}
