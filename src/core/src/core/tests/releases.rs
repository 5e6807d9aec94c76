//! Tests of members and joiners that run another release.

use collective_api::call;
use collective_protocols::epoch::EpochMessage;
use collective_protocols::facts::Facts;
use collective_protocols::invite::{JoinHello, JoinProof, Transcript, prove};
use collective_protocols::message::{Hello, Message};
use collective_types::invite_token::InviteToken;

use super::*;
use crate::event::JoinId;

const OTHER_KEY: Fingerprint = Fingerprint([2; 32]);

fn mgt2() -> MemberName {
    MemberName::new("mgt2").expect("a valid name")
}

fn ask(lone: &mut Lone, request: Request) -> Response {
    let entropy = Box::new([7; 40]);
    lone.handle(Event::Request { id: RequestId(1), request, requester: None, within_ms: 10_000, entropy });
    lone.finish_saves();
    lone.replies.pop().expect("an answer")
}

/// Requests a profile, and returns the error code if it is refused.
fn set_timing(lone: &mut Lone, profile: &str) -> Option<ErrorCode> {
    match ask(lone, Request::SetTiming(call::SetTiming { profile: profile.to_owned(), force: false })) {
        Response::Error(refused) => Some(refused.error.code),
        _ => None,
    }
}

/// Lets a server of this version join as mgt2, and returns the exit code if it is refused.
fn join(lone: &mut Lone, software: &str) -> Option<u8> {
    let role = Role::Nonvoting;
    let Response::Invited(invited) =
        ask(lone, Request::Invite(call::Invite { name: mgt2(), role, ttl_ms: 60_000, uses: 1 }))
    else {
        panic!("no invitation")
    };
    let token = InviteToken::parse(&invited.token.0).expect("a token");
    let (id, exporter, address) = (JoinId(1), [3; 32], SocketAddr::from(([127, 0, 0, 1], 2_000)));
    let hello = JoinHello { wire_min: 1, wire_max: 1, id: token.id, name: mgt2(), invited: None };
    lone.handle(Event::JoinHello { id, hello });
    let (cluster, server) = (lone.core.view().roster().cluster, Fingerprint([1; 32]));
    let transcript = Transcript { cluster, invite: token.id, name: mgt2(), role, exporter, server, joiner: OTHER_KEY };
    let proof = JoinProof { proof: prove(&token.seed, &transcript), addresses: Vec::new(), software: software.into() };
    lone.handle(Event::JoinProof { id, proof, peer: OTHER_KEY, exporter, address });
    lone.finish_saves();
    match lone.join_answers.pop().expect("an answer") {
        JoinAnswer::Welcome { .. } => None,
        JoinAnswer::Refused { code, .. } => Some(code),
        answer => panic!("{answer:?}"),
    }
}

/// Opens a link from mgt2, which runs this version.
fn link(lone: &mut Lone, software: &str) {
    let hello = Hello { software: software.into(), ..lone.core.view().hello() };
    lone.handle(Event::LinkUp { peer: OTHER_KEY, address: SocketAddr::from(([127, 0, 0, 1], 2_000)), hello });
    lone.finish_saves();
}

/// Returns a member with the node n1, and the nonvoting member mgt2, whose release is too old.
fn with_refused_member() -> Lone {
    let mut lone = Lone::start();
    assert_eq!(join(&mut lone, "0.11.0"), None);
    link(&mut lone, "0.10.0");
    lone.define("n1");
    lone.finish_saves();
    lone
}

fn version_skew(lone: &Lone) -> Vec<String> {
    let health = lone.core.view().health(&[], Vec::new());
    health.into_iter().filter(|finding| finding.code == "version-skew").map(|finding| finding.message).collect()
}

#[test]
fn the_timing_changes_although_a_member_is_away() {
    let mut lone = Lone::start();
    assert_eq!(set_timing(&mut lone, "moon"), Some(ErrorCode::Usage));
    assert_eq!(join(&mut lone, "0.11.0"), None);
    assert_eq!(set_timing(&mut lone, "wan"), None);
    assert_eq!(lone.core.view().roster().timing, Timing::WAN);
}

#[test]
fn a_release_before_0_11_cannot_join() {
    for software in ["0.1.0", "0.5.0", "0.10.3"] {
        let mut lone = Lone::start();
        assert_eq!(join(&mut lone, software), Some(76));
        assert_eq!(lone.core.view().roster().len(), 1);
    }
}

#[test]
fn a_release_before_0_11_is_not_linked_until_it_is_upgraded() {
    let mut lone = with_refused_member();
    assert!(lone.core.cx.links.is_empty());
    let advice = "mgt2 runs release 0.10.0, which is older than 0.11; upgrade through each release, or stop all members \
                  and upgrade them together";
    assert_eq!(version_skew(&lone), [advice]);
    assert_eq!(lone.core.view().incompatible_majority(), None, "it has no vote");

    link(&mut lone, "0.11.0");
    assert_eq!(lone.core.cx.links.len(), 1);
    assert!(version_skew(&lone).is_empty());
}

#[test]
fn the_messages_and_gossip_of_a_refused_member_are_ignored() {
    let mut lone = with_refused_member();
    let newer = lone.core.view().roster().next(&Change::SetTiming { timing: Timing::WAN }, WallTime(1_000_000));
    let message = Message::Epoch(Box::new(EpochMessage::Decided { roster: newer.expect("a valid change") }));
    lone.handle(Event::Received { peer: OTHER_KEY, message: message.clone() });
    lone.handle(Event::Gossip { peer: OTHER_KEY, facts: Facts { software: "0.10.0".into(), ..Facts::default() } });
    lone.finish_saves();
    assert_ne!(lone.core.view().roster().timing, Timing::WAN);
    assert!(lone.core.peers.facts.is_empty());

    link(&mut lone, "0.11.0");
    lone.handle(Event::Received { peer: OTHER_KEY, message });
    lone.finish_saves();
    assert_eq!(lone.core.view().roster().timing, Timing::WAN);
}
