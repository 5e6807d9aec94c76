//! Tests of a server that has seeds: when `init` founds a collective, and what it reports until it has joined.

use collective_api::{Needs, call};

use crate::core::Input;

use super::*;

impl Lone {
    /// Lets the daemon report that joining the seeds has not succeeded.
    fn with_seeds(mut self, seeds: SeedIntent) -> Self {
        self.core.machine.not_joined = Some("no seed answers".to_owned());
        self.stage_with(seeds);
        self
    }

    /// Runs `init`, and returns its only reply.
    fn init(&mut self) -> Result<String, ErrorCode> {
        self.request(Request::Init(call::Init { name: None, advertise: None }));
        let Response::Done(done) = self.last_outcome()? else { panic!("no message") };
        assert_eq!(self.replies, []);
        Ok(done.message)
    }
}

fn with_data(milestone: Milestone) -> Lone {
    let mut lone = Lone::start();
    assert_eq!(lone.try_write(), Ok(()));
    lone.core.cx.life.milestone = milestone;
    lone
}

#[test]
fn init_founds_a_collective_only_on_a_new_server_with_seeds_and_no_token() {
    let mut joining = Lone::start().with_seeds(SeedIntent::AwaitToken);
    assert_eq!(joining.try_join(false), Ok(true));
    for (mut lone, milestone, expected) in [
        (Lone::start().with_seeds(SeedIntent::AwaitToken), Milestone::Founded, "is now the first member"),
        (with_data(Milestone::Created).with_seeds(SeedIntent::AwaitToken), Milestone::Founded, "the only member"),
        (Lone::start(), Milestone::Created, "the only member"),
        (Lone::start().with_seeds(SeedIntent::Join), Milestone::Created, "waits to join"),
        (joining, Milestone::Created, "waits to join"),
        (with_nonvoter().0.with_seeds(SeedIntent::AwaitToken), Milestone::Created, "1 other member"),
    ] {
        let message = lone.init().expect("init succeeds");
        assert!(message.contains(expected), "{message}");
        assert_eq!(lone.core.view().milestone(), milestone, "{message}");
    }
}

#[test]
fn init_does_not_revive_a_superseded_server() {
    let mut lone = with_data(Milestone::Superseded).with_seeds(SeedIntent::Found);
    lone.core.lock("restored".to_owned());
    assert_eq!(lone.init(), Err(ErrorCode::NoQuorum));
    assert_eq!(lone.core.view().stage(), Stage::Superseded);
}

#[test]
fn a_founder_waits_again_only_when_it_gets_a_token() {
    let mut lone = Lone::start().with_seeds(SeedIntent::AwaitToken);
    assert!(lone.init().is_ok());
    assert_eq!(lone.stage_with(SeedIntent::AwaitToken), Stage::Standalone);
    assert_eq!(lone.stage_with(SeedIntent::Join), Stage::Waiting);
}

#[test]
fn a_waiting_or_removed_server_has_no_quorum_and_runs_no_read_only_actions() {
    assert!(Lone::start().core.view().quorum_until().is_some());
    assert!(Lone::start_in(voters(3)).core.view().own_copy_without_quorum().is_some());
    let mut removed = Lone::start();
    removed.handle(Event::Removed { notice: "deleted".into() });
    for lone in [removed, Lone::start().with_seeds(SeedIntent::Join)] {
        assert_eq!(lone.core.view().quorum_until(), None);
        assert!(lone.core.view().own_copy_without_quorum().is_none());
    }
}

#[test]
fn the_event_of_a_lost_quorum_names_its_cause() {
    let mut expired = Lone::start();
    expired.wake_after(Timing::LAN.lease() * 2);
    for (lone, cause) in [(expired, "0 of 1 votes"), (Lone::start().with_seeds(SeedIntent::Join), "waits to join")] {
        assert!(lone.core.cx.out.log.iter().any(|event| event.message.contains(cause)), "{cause}");
    }
}

#[test]
fn a_joining_server_continues_reads_but_no_write_that_it_had_accepted() {
    let mut lone = Lone::start();
    assert_eq!(lone.try_join(true), Ok(true));
    let refusal = |needs| lone.core.view().check_needs(needs, false).err().map(|refusal| refusal.code);
    assert_eq!([Needs::Quorum, Needs::Seat].map(refusal), [None, Some(ErrorCode::TryAgain)]);
}

#[test]
fn not_joined_is_critical_while_a_server_waits_and_a_warning_while_it_may_still_join() {
    let removed = || {
        let mut lone = Lone::start_in(voters(2));
        lone.handle(Event::Removed { notice: "deleted".into() });
        lone
    };
    for (case, lone, seeds, expected) in [
        ("empty", Lone::start(), SeedIntent::Join, &["critical"][..]),
        ("has data", with_data(Milestone::Created), SeedIntent::AwaitToken, &["warning"]),
        ("founder", with_data(Milestone::Founded), SeedIntent::AwaitToken, &[]),
        ("founder", with_data(Milestone::Founded), SeedIntent::Join, &["warning"]),
        ("member", Lone::start_in(voters(2)), SeedIntent::Join, &[]),
        ("removed", removed(), SeedIntent::AwaitToken, &[]),
        ("removed", removed(), SeedIntent::Join, &["warning"]),
    ] {
        let mut health = lone.with_seeds(seeds).core.view().status().health;
        health.retain(|check| check.code == "not-joined");
        assert_eq!(Vec::from_iter(health.into_iter().map(|check| check.severity)), expected, "{case}, {seeds:?}");
    }
}

#[test]
fn init_is_recommended_only_without_a_sign_of_an_existing_collective() {
    let caller = KeyMismatch { address: address(), direction: Direction::Incoming(None), rejected: RejectedKey::Ours };
    for (seeds, callers, is_recommended) in [
        (SeedIntent::AwaitToken, vec![], true),
        (SeedIntent::AwaitToken, vec![caller], false),
        (SeedIntent::Join, vec![], false),
    ] {
        for mut lone in [Lone::start(), with_data(Milestone::Created)] {
            lone.apply(Input::KeyMismatches(callers.clone()));
            let hint = lone.with_seeds(seeds).health_check("not-joined").expect("an alert").hint;
            assert_eq!(hint.contains("if this is the first server"), is_recommended, "{hint}");
        }
    }
}

#[test]
fn a_new_server_with_seeds_refuses_reads_and_writes_from_its_start() {
    for (seeds, expected) in [(SeedIntent::Stay, None), (SeedIntent::AwaitToken, Some(ErrorCode::TryAgain))] {
        let life = LifeCycle::new(Milestone::Created, seeds, &[5; 32]);
        let now = Now { boot: Instant::ZERO + Duration::from_secs(100), wall: WallTime(0) };
        let (core, _) = Core::start_with(initial_state(roster_of_one(), Documents::new(), 1), life, now);
        for needs in [Needs::Quorum, Needs::Seat] {
            assert_eq!(core.view().check_stage(needs).err().map(|refusal| refusal.code), expected);
        }
    }
}

#[test]
fn a_founder_saves_and_publishes_its_new_stage_even_if_the_invitation_fails() {
    let mut lone = Lone::start().with_seeds(SeedIntent::AwaitToken);
    lone.pass_seconds(3);
    lone.sent.clear();
    lone.request(invitation("mgt1", Role::Voter, 1));
    assert_eq!(lone.core.view().milestone(), Milestone::Founded);
    assert!(!lone.saves.is_empty(), "the daemon stores the milestone with the next save");
    assert_eq!(lone.last_outcome(), Err(ErrorCode::Exists));
    let is_seated = |effect: &Effect| matches!(effect, Effect::Publish(facts) if facts.standing == Standing::Seated);
    assert!(lone.sent.iter().any(is_seated));
}

#[test]
fn an_invitation_founds_no_collective_on_a_reinstalled_member() {
    let caller = KeyMismatch { address: address(), direction: Direction::Incoming(None), rejected: RejectedKey::Ours };
    for (callers, milestone) in [(vec![], Milestone::Founded), (vec![caller], Milestone::Created)] {
        let mut lone = Lone::start().with_seeds(SeedIntent::AwaitToken);
        lone.apply(Input::KeyMismatches(callers));
        lone.request(Request::Invite(call::Invite {
            name: "m2".parse().expect("a name"),
            role: Role::Voter,
            ttl_ms: 60_000,
            uses: 1,
        }));
        assert_eq!(lone.core.view().milestone(), milestone);
    }
}
