//! Tests of what a join must not discard or interrupt, and of the tokens that a server does not use.

use collective_db::internal_keys::{IDEAL_VOTERS, INVITE_PREFIX, MOVED, STANDBY_PREFIX, TOKEN_PREFIX};
use collective_nodes::attributes::PRESENT;
use collective_nodes::schema::CANDIDATES;
use collective_protocols::lease::OldDisk;
use collective_types::roster::testing::site;

use super::*;

fn setting(name: &str, value: &str) -> Vec<Put> {
    vec![Put::setting(name.to_owned(), Some(value.to_owned()))]
}

fn group(name: &str, attribute: &str, value: &str) -> Vec<Put> {
    let group = Entity::Group(name.parse().expect("a name"));
    vec![Put::new(group.clone(), PRESENT, Some("1".into())), Put::new(group, attribute, Some(value.into()))]
}

#[test]
fn a_join_needs_replace_only_for_what_users_have_stored() {
    for (puts, expected) in [
        (group("everything", CANDIDATES, "everything"), None),
        (group("everything", MOVED, "1"), None),
        (group("everything", CANDIDATES, "mgt1"), Some("1 group")),
        (group("everything", "custom.a", "everything"), Some("1 group")),
        (group("rack", CANDIDATES, "everything"), Some("1 group")),
        (setting(IDEAL_VOTERS, "3"), None),
        (setting(IDEAL_VOTERS, "5"), Some("1 setting")),
        (setting(&format!("{STANDBY_PREFIX}{OTHER}"), "1"), None),
        (setting(&format!("{TOKEN_PREFIX}ci"), "1"), Some("1 API token")),
        (setting("of-a-later-release", "1"), Some("1 setting")),
    ] {
        let mut lone = Lone::start();
        lone.core.membership.voter_set.intent.ideal_voters = Some(3);
        lone.store_unchecked(puts.clone());
        assert_eq!(lone.core.view().user_data().as_deref(), expected, "{puts:?}");
        assert_eq!(lone.try_join(false).err(), expected.map(|_| ErrorCode::NeedsForce));
    }
}

#[test]
fn a_join_without_replace_waits_for_every_kind_of_unfinished_write() {
    let writes: [fn(&mut Lone); 3] = [
        |lone| lone.core.write_unchecked(setting(IDEAL_VOTERS, "5")),
        |lone| lone.request(invitation("mgt2", Role::Voter, 1)),
        |lone| {
            lone.is_planner_stalled = true;
            lone.define("n1");
        },
    ];
    for (kind, begin) in writes.into_iter().enumerate() {
        let mut lone = Lone::start_migrated();
        begin(&mut lone);
        assert_eq!(lone.try_join(false), Ok(false), "kind {kind}");
        assert_eq!(lone.try_join(true), Ok(true), "kind {kind}");
    }
}

#[test]
fn a_join_does_not_wait_for_a_save_without_user_data() {
    let mut lone = Lone::start();
    lone.handle(Event::GossipEnded);
    assert!(!lone.saves.is_empty());
    assert_eq!(lone.try_join(false), Ok(true));
}

#[test]
fn no_join_begins_at_any_step_of_admitting_another_server() {
    let mut lone = Lone::start();
    let token = lone.try_invite("mgt2", Role::Voter).expect("an invitation");
    lone.present(&token);
    while lone.core.view().roster().len() == 1 {
        assert_eq!(lone.try_join(true), Ok(false));
        assert!(lone.finish_save());
    }
    assert_eq!(lone.try_join(true), Err(ErrorCode::Exists));
}

#[test]
fn a_member_with_an_old_disk_returns_without_replace_and_without_waiting_for_its_writes() {
    let stored = initial_state(voters(3), Documents::new(), 1);
    let old_disk = OldDisk::in_generation(Some(stored.roster.version.generation));
    let mut lone = Lone::start_from(InitialState { old_disk, ..stored }, Duration::ZERO);
    assert_eq!(lone.core.view().stage(), Stage::OldDisk);
    lone.core.write_unchecked(setting(IDEAL_VOTERS, "5"));
    assert_eq!(lone.try_join(false), Ok(true));
}

#[test]
fn a_removed_member_needs_replace_if_its_site_has_changes_that_the_collective_lacks() {
    let change = Change::AddSite { site: site("leeds", &[1], &["n1"]) };
    let stored = initial_state(voters(3).next(&change, WallTime(0)).expect("a site"), Documents::new(), 1);
    let mut lone = Lone::start_from(InitialState { site_changes: Some(0), ..stored }, Duration::ZERO);
    lone.store_unchecked(vec![Put::new(Entity::Node("n1".parse().expect("a name")), PRESENT, Some("1".into()))]);
    lone.handle(Event::Removed { notice: "deleted".into() });
    assert_eq!(lone.try_join(false), Err(ErrorCode::NeedsForce));
    assert_eq!(lone.try_join(true), Ok(true));
}

#[test]
fn a_server_cannot_use_its_own_invitation_while_it_could_admit_itself() {
    let mut lone = Lone::start();
    let own = lone.try_invite("mgt2", Role::Voter).expect("an invitation");
    let before_rotation = InviteToken { id: own.id, ..foreign_token() };
    let forgotten = InviteToken { inviter: own.inviter, ..foreign_token() };
    for token in [&own, &before_rotation, &forgotten] {
        assert_eq!(lone.core.view().check_join(token, true).expect_err("its own token").code, ErrorCode::Exists);
    }
    lone.handle(Event::Removed { notice: "deleted".into() });
    assert!(lone.core.view().check_join(&own, true).is_ok());
}

#[test]
fn a_member_that_repeats_its_join_is_told_that_it_has_joined() {
    let (mut lone, _) = with_nonvoter();
    let shared = InviteToken { id: lone.try_invite("rack", Role::Voter).expect("an invitation").id, ..foreign_token() };
    let refusal = lone.core.view().check_join(&shared, false).expect_err("a member");
    assert!(refusal.message.contains("already belongs"), "{refusal:?}");
}

#[test]
fn any_trace_of_a_token_identifies_it_as_one_of_the_own_collective() {
    let (mut lone, _) = with_nonvoter();
    let own = lone.try_invite("rack", Role::Voter).expect("an invitation");
    let shared = InviteId([5; 8]);
    lone.store_unchecked(setting(&format!("{INVITE_PREFIX}{shared}"), "00"));
    lone.store_unchecked(vec![Put::setting(format!("{INVITE_PREFIX}{}", own.id), None)]);
    for (trace, token) in [
        ("the key", InviteToken { inviter: own.inviter, ..foreign_token() }),
        ("the local table", InviteToken { id: own.id, ..foreign_token() }),
        ("a use on the roster", InviteToken { id: InviteId([2; 8]), ..foreign_token() }),
        ("the settings", InviteToken { id: shared, ..foreign_token() }),
    ] {
        assert!(lone.core.view().knows_token(&token), "{trace}");
    }
}

#[test]
fn a_joiner_is_refused_for_a_wrong_secret_or_a_name_that_differs_from_a_members_only_in_case() {
    for (name, is_forged, expected) in [("mgt2", true, 104), ("MGT1", false, 108)] {
        let mut lone = Lone::start();
        lone.request(invitation("rack", Role::Voter, 2));
        let mut token = lone.last_token().expect("an invitation");
        token.name = name.parse().expect("a name");
        if is_forged {
            token.seed = Seed::new([7; 32]);
        }
        assert_eq!(lone.admit_with(&token), None);
        let [JoinAnswer::Refused { code, .. }] = lone.join_answers[..] else { panic!("{:?}", lone.join_answers) };
        assert_eq!(code, expected);
    }
}

#[test]
fn a_member_with_quorum_is_told_to_use_its_invitation_on_the_other_server() {
    let (mut lone, _) = with_nonvoter();
    let own = lone.try_invite("mgt3", Role::Voter).expect("an invitation");
    for standing in [Standing::Seated, Standing::Rejoining] {
        lone.core.leases.standing = standing;
        let refusal = lone.core.view().check_join(&own, true).expect_err("its own token");
        assert!(refusal.hint.contains("the server that is to join"), "{refusal:?}");
    }
}
