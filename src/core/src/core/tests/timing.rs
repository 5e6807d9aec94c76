//! Changes of the timing and of the sites beside members and joiners of an older release.

use collective_protocols::facts::Facts;
use collective_protocols::invite::{JoinHello, JoinProof, Transcript, prove};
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
    match ask(lone, Request::SetTiming { profile: profile.to_owned(), force: false }) {
        Response::Error(refused) => Some(refused.error.code),
        _ => None,
    }
}

/// Lets a server of this version join as mgt2, and returns the exit code if it is refused.
fn join(lone: &mut Lone, software: &str) -> Option<u8> {
    let role = Role::Nonvoting;
    let Response::Invited(invited) = ask(lone, Request::Invite { name: mgt2(), role, ttl_ms: 60_000, uses: 1 }) else {
        panic!("no invitation")
    };
    let token = InviteToken::parse(&invited.token.0).expect("a token");
    let (id, exporter, address) = (JoinId(1), [3; 32], SocketAddr::from(([127, 0, 0, 1], 2_000)));
    let hello = JoinHello { wire_min: 1, wire_max: 1, id: token.id, name: mgt2(), invited: None };
    lone.handle(Event::JoinHello { id, hello });
    let (cluster, server) = (lone.core.parts().roster().cluster, Fingerprint([1; 32]));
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

#[test]
fn the_timing_changes_only_when_every_member_is_known_to_follow() {
    let mut lone = Lone::start();
    assert_eq!(set_timing(&mut lone, "moon"), Some(ErrorCode::Usage));
    assert_eq!(join(&mut lone, "0.3.0"), None);
    assert_eq!(set_timing(&mut lone, "wan"), Some(ErrorCode::TryAgain));
    let publish = |lone: &mut Lone, software: &str| {
        lone.handle(Event::Gossip { peer: OTHER_KEY, facts: Facts { software: software.into(), ..Facts::default() } });
    };
    publish(&mut lone, "0.3.0");
    assert_eq!(set_timing(&mut lone, "wan"), Some(ErrorCode::VersionMismatch));
    assert_eq!(set_timing(&mut lone, "lan"), None, "it is in force already");
    publish(&mut lone, "0.4.0");
    assert_eq!(set_timing(&mut lone, "wan"), None);
    assert_eq!(lone.core.parts().roster().timing, Timing::WAN);
}

#[test]
fn an_older_release_joins_only_after_the_former_leases_have_expired() {
    let shortened = || {
        let mut lone = Lone::start();
        assert_eq!(set_timing(&mut lone, "local"), None);
        lone
    };
    assert_eq!(join(&mut shortened(), "0.4.0"), None);

    let mut lone = shortened();
    for _ in 0..30 {
        lone.wake_after(Duration::from_millis(100));
    }
    assert_eq!(join(&mut lone, "0.3.0"), Some(75));
    for _ in 0..5 {
        lone.wake_after(Duration::from_millis(100));
        lone.finish_saves();
    }
    assert_eq!(lone.core.parts().roster().former_timing(), None);
    assert_eq!(join(&mut lone, "0.3.0"), None);
}

#[test]
fn no_site_is_added_beside_an_older_release() {
    let mut lone = Lone::start();
    assert_eq!(join(&mut lone, "0.3.0"), None);
    lone.handle(Event::Gossip { peer: OTHER_KEY, facts: Facts { software: "0.3.0".into(), ..Facts::default() } });
    let site = "north".parse().expect("a valid name");
    let request = Request::AddSite { site, members: "mgt1".into(), nodes: "n[1-9]".into(), dry_run: false };
    let Response::Error(refused) = ask(&mut lone, request) else { panic!("the site was added") };
    assert_eq!(refused.error.code, ErrorCode::VersionMismatch);
    assert!(lone.core.parts().roster().sites().is_empty());
}
