//! Tests of the guards of the life cycle: waiting, joining, replacing a member, and stopping after a restore.

mod admission;
mod joins;
mod replacement;
mod seeds;

use collective_api::call;
use collective_db::internal_keys::DRAIN_PREFIX;
use collective_protocols::facts::Facts;
use collective_protocols::invite::{JoinHello, JoinProof, Transcript, prove};
use collective_protocols::key_mismatch::{Direction, KeyMismatch, RejectedKey};
use collective_protocols::message::{WIRE_MAX, WIRE_MIN};
use collective_types::invite_token::InviteToken;
use collective_types::roster::testing::{add, member, voters};

use super::*;
use crate::core::{Input, Output};
use crate::event::JoinId;
use crate::life_cycle::{LifeCycle, Milestone, SeedIntent, Stage};
use crate::membership::restore_proof;

const OTHER: MemberId = MemberId([2; 16]);
const JOINER: Fingerprint = Fingerprint([8; 32]);

fn address() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 2], 1_000))
}

fn foreign_token() -> InviteToken {
    InviteToken {
        id: InviteId([7; 8]),
        expires: WallTime(u64::MAX),
        inviter: Fingerprint([7; 32]),
        seed: Seed::new([7; 32]),
        name: "mgt1".parse().expect("a name"),
        addresses: Vec::new(),
    }
}

fn invitation(name: &str, role: Role, uses: u32) -> Request {
    Request::Invite(call::Invite { name: name.parse().expect("a name"), role, ttl_ms: 600_000, uses })
}

/// Returns a sole voter whose collective has a nonvoting member, and the entry of that member.
pub(super) fn with_nonvoter() -> (Lone, Member) {
    let other = member(2, Role::Nonvoting);
    let mut lone = Lone::start_in(roster_of_one().next(&add(other.clone(), 2), WallTime(0)).expect("a new member"));
    lone.pass_seconds(10);
    (lone, other)
}

impl Lone {
    pub(super) fn pass_seconds(&mut self, seconds: u64) {
        for _ in 0..seconds * 4 {
            self.wake_after(Duration::from_millis(250));
            self.finish_saves();
        }
    }

    pub(super) fn last_outcome(&mut self) -> Result<Response, ErrorCode> {
        self.finish_saves();
        match self.replies.pop().expect("a reply") {
            Response::Error(refused) => Err(refused.error.code),
            response => Ok(response),
        }
    }

    fn try_write(&mut self) -> Result<(), ErrorCode> {
        self.define(&format!("n{}", self.requests));
        self.last_outcome().map(drop)
    }

    fn try_invite(&mut self, name: &str, role: Role) -> Result<InviteToken, ErrorCode> {
        self.request(invitation(name, role, 1));
        self.last_token()
    }

    pub(super) fn last_token(&mut self) -> Result<InviteToken, ErrorCode> {
        let Response::Invited(invited) = self.last_outcome()? else { panic!("no invitation") };
        Ok(InviteToken::parse(&invited.token.0).expect("a token"))
    }

    /// Returns whether a join has begun, as opposed to having to wait.
    fn try_join(&mut self, replace: bool) -> Result<bool, ErrorCode> {
        let input = Input::BeginJoin { token: Box::new(foreign_token()), replace };
        let Output::Join(permit) = self.apply(input) else { panic!("the core must answer a join") };
        permit.map(|permit| permit.is_some()).map_err(|refusal| refusal.code)
    }

    /// Lets another server join with a token. Returns its entry if it is admitted.
    fn admit_with(&mut self, token: &InviteToken) -> Option<Member> {
        self.present(token);
        self.pass_seconds(1);
        self.core.view().roster().by_fingerprint(JOINER).cloned()
    }

    /// Lets another server prove that it has a token.
    pub(super) fn present(&mut self, token: &InviteToken) {
        let proof = self.prepare_proof(token, JoinId(1), JOINER, "test");
        self.handle(proof);
    }

    /// Sends the hello of a joiner, and returns the event with its proof.
    pub(super) fn prepare_proof(
        &mut self,
        token: &InviteToken,
        id: JoinId,
        peer: Fingerprint,
        software: &str,
    ) -> Event {
        let name = token.name.clone();
        let hello =
            JoinHello { wire_min: WIRE_MIN, wire_max: WIRE_MAX, id: token.id, name: name.clone(), invited: None };
        self.handle(Event::JoinHello { id, hello });
        let Some(JoinAnswer::Challenge { cluster, role, .. }) = self.join_answers.pop() else { panic!("no challenge") };
        let exporter = [0; 32];
        let transcript =
            Transcript { cluster, invite: token.id, name, role, exporter, server: token.inviter, joiner: peer };
        let proof =
            JoinProof { proof: prove(&token.seed, &transcript), addresses: Vec::new(), software: software.into() };
        Event::JoinProof { id, proof, peer, exporter, address: address() }
    }

    fn stage_with(&mut self, seeds: SeedIntent) -> Stage {
        self.apply(Input::SeedIntent(seeds));
        self.handle(Event::Wake);
        self.core.view().stage()
    }

    pub(super) fn severity_of(&self, code: &str) -> Option<String> {
        self.health_check(code).map(|check| check.severity)
    }
}

#[test]
fn a_waiting_server_founds_a_collective_only_while_it_has_no_token() {
    let mut lone = Lone::start();
    assert_eq!(lone.stage_with(SeedIntent::Join), Stage::Waiting);
    assert_eq!(lone.try_invite("mgt2", Role::Voter), Err(ErrorCode::TryAgain));
    assert_eq!(lone.stage_with(SeedIntent::AwaitToken), Stage::Waiting);
    assert_eq!(lone.try_write(), Err(ErrorCode::TryAgain));
    assert!(!lone.core.view().show().quorum);

    assert!(lone.try_invite("mgt2", Role::Voter).is_ok());
    assert_eq!(lone.core.view().milestone(), Milestone::Founded);
    assert_eq!(lone.try_write(), Ok(()));
}

#[test]
fn a_server_with_data_or_former_peers_does_not_wait() {
    let mut lone = Lone::start();
    assert_eq!(lone.try_write(), Ok(()));
    assert_eq!(lone.stage_with(SeedIntent::Join), Stage::Standalone);
    let shrunk = voters(2).next(&Change::Remove { id: OTHER }, WallTime(0)).expect("one voter remains");
    assert_eq!(Lone::start_in(shrunk).stage_with(SeedIntent::Join), Stage::Standalone);
}

#[test]
fn joins_and_writes_exclude_each_other() {
    let mut lone = Lone::start_migrated();
    assert_eq!(lone.try_join(false), Ok(true));
    assert_eq!(lone.try_join(false), Ok(false));
    assert_eq!(lone.try_write(), Err(ErrorCode::TryAgain));
    lone.apply(Input::JoinFailed);

    lone.define("late");
    assert_eq!(lone.try_join(false), Ok(false), "the write is on its way to the disk");
    assert!(lone.last_outcome().is_ok());
    assert_eq!(lone.try_join(false), Err(ErrorCode::NeedsForce));
    assert_eq!(lone.try_join(true), Ok(true));
}

#[test]
fn a_joining_server_admits_nobody() {
    let mut lone = Lone::start();
    let token = lone.try_invite("mgt2", Role::Voter).expect("an invitation");
    assert_eq!(lone.try_join(false), Err(ErrorCode::NeedsForce));
    assert_eq!(lone.try_join(true), Ok(true));
    assert_eq!(lone.admit_with(&token), None);
    lone.apply(Input::JoinFailed);
    assert!(lone.admit_with(&token).is_some());
}

#[test]
fn a_member_joins_anew_only_without_quorum_and_with_replace() {
    let (mut active, _) = with_nonvoter();
    assert_eq!(active.try_join(true), Err(ErrorCode::Exists));
    active.core.leases.standing = Standing::Rejoining;
    assert_eq!(active.try_join(true), Err(ErrorCode::Exists));
    let mut isolated = Lone::start_in(voters(3));
    assert!(!isolated.core.view().is_converged());
    assert_eq!(isolated.try_join(false), Err(ErrorCode::Exists));
    assert_eq!(isolated.try_join(true), Ok(true));
}

#[test]
fn a_removed_member_returns_only_to_its_collective_and_ignores_old_tokens() {
    let (mut lone, _) = with_nonvoter();
    let old = lone.try_invite("rack", Role::Voter).expect("an invitation");
    assert!(!lone.core.view().follows_seeds());
    lone.handle(Event::Removed { notice: "deleted".into() });
    let view = lone.core.view();
    assert!(view.follows_seeds() && !view.knows_token(&foreign_token()));
    assert!(view.knows_token(&InviteToken { id: old.id, ..foreign_token() }));
    let permit = view.check_join(&foreign_token(), false).expect("it may return");
    assert_eq!(permit.check(view.roster().cluster), Ok(()));
    assert!(permit.check(ClusterId([3; 16])).is_err());
}

#[test]
fn a_replacement_inherits_even_if_an_earlier_attempt_has_removed_the_member() {
    for (invited_as, is_removed, expected) in [
        (Role::Voter, false, Role::Nonvoting),
        (Role::Voter, true, Role::Nonvoting),
        (Role::Witness, false, Role::Witness),
    ] {
        let (mut lone, other) = with_nonvoter();
        let drain = Put::setting(format!("{DRAIN_PREFIX}{OTHER}"), Some("1".into()));
        lone.core.data.write_in_background(&mut lone.core.cx, vec![drain]);
        let token = lone.try_invite(other.name.as_str(), invited_as).expect("the member is down");
        if is_removed {
            lone.request(Request::Delete(call::Delete { member: other.name, force: true, dry_run: false }));
            assert!(lone.last_outcome().is_ok());
        }
        let successor = lone.admit_with(&token).expect("admitted");
        assert_eq!(successor.role, expected);
        assert!(lone.core.view().is_draining(successor.id));
    }
}

#[test]
fn a_reachable_member_is_replaced_only_after_a_while_without_quorum() {
    for (standing, seconds, is_replaceable) in
        [(Standing::Seated, 7, false), (Standing::Isolated, 3, false), (Standing::Isolated, 7, true)]
    {
        let (mut lone, other) = with_nonvoter();
        let facts = Facts { standing, software: "test".into(), incarnation: 1, ..Facts::default() };
        lone.handle(Event::Gossip { peer: other.fingerprints[0], facts });
        for _ in 0..seconds * 20 {
            lone.core.peers.on_contact(&mut lone.core.cx, OTHER);
            lone.wake_after(Duration::from_millis(50));
        }
        assert!(lone.core.view().is_live(OTHER));
        assert_eq!(lone.try_invite(other.name.as_str(), Role::Voter).is_ok(), is_replaceable, "{standing:?}");
    }
}

#[test]
fn a_restore_proof_stops_only_a_sole_voter_that_lacks_the_proven_roster() {
    let life = || LifeCycle::new(Milestone::Created, SeedIntent::Stay, &[5; 32]);
    let mut founder = Lone::start();
    founder.core.cx.life = life();
    let token = founder.try_invite("mgt2", Role::Voter).expect("an invitation");
    let second = founder.admit_with(&token).expect("admitted");
    // Use the statement about the first roster with two voters, which this harness cannot give quorum.
    let promoted =
        founder.core.cx.roster.next(&Change::Promote { id: second.id }, founder.now.wall).expect("a learner");
    founder.core.adopt(promoted);
    restore_proof::publish(&mut founder.core.cx, &mut founder.core.data);
    founder.handle(Event::Wake);
    founder.finish_saves();
    let shrunk =
        founder.core.cx.roster.next(&Change::Remove { id: second.id }, founder.now.wall).expect("one voter remains");
    // The frame that another member would send from the same data.
    let direction = Direction::Outgoing(token.inviter);
    founder.apply(Input::KeyMismatches(vec![KeyMismatch {
        address: address(),
        direction,
        rejected: RejectedKey::Ours,
    }]));
    let frame = founder.core.view().restore_probes()[0].frame(&[0; 32]);

    for (mut lone, expected) in [
        (Lone::start_in(shrunk), Stage::Standalone),
        (with_nonvoter().0, Stage::Superseded),
        (Lone::start_in(voters(2)), Stage::Isolated),
        (Lone::start(), Stage::Superseded),
    ] {
        lone.core.cx.life = life();
        lone.apply(Input::RestoreProof { frame: frame.clone(), exporter: [0; 32], from: address() });
        assert_eq!(lone.core.view().stage(), expected);
        lone.pass_seconds(5);
        assert_eq!(lone.try_write().is_ok(), expected == Stage::Standalone);
    }
}

#[test]
fn an_unknown_caller_raises_an_alert_and_stops_nothing() {
    let (mut lone, other) = with_nonvoter();
    for (key, expected) in [(other.fingerprints[0], None), (Fingerprint([9; 32]), Some("critical"))] {
        let direction = Direction::Incoming(Some(key));
        lone.apply(Input::KeyMismatches(vec![KeyMismatch {
            address: address(),
            direction,
            rejected: RejectedKey::Theirs,
        }]));
        assert_eq!(lone.severity_of("unknown-peer").as_deref(), expected);
        assert_eq!(lone.try_write(), Ok(()));
    }
}

#[test]
fn an_unused_first_seed_waits_for_init_when_an_unknown_peer_rejects_its_key() {
    let caller = KeyMismatch { address: address(), direction: Direction::Incoming(None), rejected: RejectedKey::Ours };
    let mut lone = Lone::start();
    assert_eq!(lone.stage_with(SeedIntent::Found), Stage::Standalone);
    lone.apply(Input::KeyMismatches(vec![caller]));
    assert_eq!(lone.stage_with(SeedIntent::Found), Stage::Waiting);
    assert_eq!(lone.severity_of("unknown-peer").as_deref(), Some("warning"));
    assert_eq!(lone.try_write(), Err(ErrorCode::TryAgain));

    lone.request(Request::Init(call::Init { name: None, advertise: None }));
    assert!(lone.last_outcome().is_ok());
    assert_eq!(lone.stage_with(SeedIntent::Found), Stage::Standalone);
    assert_eq!(lone.try_write(), Ok(()));
    assert_eq!(lone.severity_of("unknown-peer").as_deref(), Some("critical"));
}
