//! Tests of the errors and hints about actions, addresses and lost quorum, and of yielding to waiting events.

use collective_api::{EventKind, call};
use collective_types::roster::testing::voters;

use crate::core::Input;

use super::*;

impl Lone {
    /// Gives a vote to a second member, which is not there, and waits until that costs quorum.
    fn lose_quorum(&mut self) {
        self.core.adopt(voters(2));
        for _ in 0..100 {
            self.wake_after(Duration::from_millis(100));
            self.finish_saves();
        }
    }

    pub(super) fn ask(&mut self, request: Request, within_ms: u64) -> Option<Response> {
        self.replies.clear();
        self.handle(Event::Request {
            id: RequestId(7),
            request,
            requester: None,
            within_ms,
            entropy: Box::new([0; 40]),
        });
        self.replies.pop()
    }

    /// Starts an action on n1, which this member manages.
    pub(super) fn run_on_its_node(&mut self, within_ms: u64) {
        self.define("n1");
        self.finish_saves();
        self.set("n1", "collective.managercandidates=mgt1");
        self.finish_saves();
        let request = Request::run("n1", "tick", Vec::new());
        assert_eq!(self.ask(request, within_ms), None);
        self.finish_saves();
        assert_eq!(self.ran.len(), 1);
    }

    /// Returns why the action on n1 failed.
    pub(super) fn failure(&mut self) -> (ErrorCode, String) {
        let Some(Response::Ran(ran)) = self.replies.pop() else { panic!("{:?}", self.replies) };
        let error = ran.results[0].error.clone().expect("it did not end by itself");
        (error.code, error.message)
    }
}

#[test]
fn an_action_continues_after_its_requester_times_out() {
    let mut lone = Lone::start();
    lone.run_on_its_node(3_000);
    lone.wake_after(Duration::from_millis(2_900));
    assert!(lone.replies.is_empty() && lone.ended.is_empty());
    lone.wake_after(Duration::from_millis(100));
    let message = "the action did not finish on n1 in time; it may still be running".to_owned();
    assert_eq!(lone.failure(), (ErrorCode::TimedOut, message));
    lone.wake_after(Duration::from_millis(100));
    assert!(lone.ended.is_empty(), "its own timeout ends it");
}

#[test]
fn a_forced_power_operation_starts_while_shutdowns_are_at_their_concurrency_limit() {
    let mut lone = Lone::start();
    lone.define("n[1-200]");
    lone.finish_saves();
    lone.set("everything", "collective.managercandidates=mgt1");
    let run = |lone: &mut Lone, nodes: &str, class: &[&str]| {
        lone.finish_saves();
        lone.class = class.iter().map(|&word| word.to_owned()).collect();
        lone.request(Request::run(nodes, "power", Vec::new()));
        for _ in 0..50 {
            lone.finish_saves();
            lone.wake_after(Duration::from_millis(20));
        }
        lone.ran.len()
    };
    assert_eq!(run(&mut lone, "n[1-199]", &[Work::URGENT, Work::LIGHT, Work::SHUTDOWN]), 128);
    assert_eq!(run(&mut lone, "n200", &[Work::URGENT, Work::LIGHT]), 129);
}

#[test]
fn the_requester_of_an_action_is_notified_when_its_member_stops() {
    let mut lone = Lone::start();
    lone.run_on_its_node(60_000);
    lone.handle(Event::Stop);
    let message = "mgt1 was stopped while the action ran".to_owned();
    assert_eq!(lone.failure(), (ErrorCode::Indeterminate, message));
}

#[test]
fn a_loopback_address_is_rejected_unless_all_members_share_a_host() {
    let mut lone = Lone::start_in(voters(2));
    let mut set = |own: [u8; 4], address: &str| {
        lone.handle(Event::Addresses { addresses: vec![SocketAddr::from((own, 7000))], names: Vec::new() });
        let member = MemberName::new("m2").expect("a valid name");
        match lone.ask(Request::SetAddresses(call::SetAddresses { member, addresses: vec![address.to_owned()] }), 1_000)
        {
            Some(Response::Error(refused)) => Some((refused.error.exit, refused.error.message)),
            _ => None,
        }
    };
    for address in ["127.0.0.1", "127.0.1.1:99", "::1", "localhost", "LocalHost:99"] {
        let (code, message) = set([10, 0, 0, 1], address).expect(address);
        assert!(code == 65 && message.ends_with("means this host, so m2 cannot be reached at it"));
        assert_eq!(set([127, 0, 0, 1], address), None, "{address}: a demo");
    }
    let (_, message) = set([10, 0, 0, 1], "10.0.0.1:7000").expect("its own address");
    assert!(message.starts_with("10.0.0.1:7000 is an address of this host"), "{message}");
    assert_eq!(set([10, 0, 0, 1], "10.0.0.2"), None);
    assert_eq!(set([10, 0, 0, 1], "mgt2.example.org"), None);
}

#[test]
fn a_member_that_reaches_nobody_suggests_checking_its_own_network() {
    let mut lone = Lone::start();
    lone.lose_quorum();
    let status = lone.core.view().status();
    assert_eq!((status.standing, status.managed), (Standing::Isolated, 0));
    let advice = "this host's network (ip -br address), then start collectived on the missing members";
    assert!(status.health[0].hint.contains(advice), "{:?}", status.health);
    let others = status.health.iter().skip(1).filter(|finding| finding.hint.contains("collectived"));
    assert_eq!(others.count(), 0, "the advice stands there once: {:?}", status.health);
    lone.replies.clear();
    lone.define("n1");
    let Some(Response::Error(refused)) = lone.replies.pop() else { panic!("{:?}", lone.replies) };
    assert!(refused.error.hint.starts_with(&format!("check {advice}")), "{refused:?}");
}

#[test]
fn without_quorum_a_member_does_not_know_the_managers() {
    let mut lone = Lone::start();
    lone.define("n[1-4]");
    lone.finish_saves();
    assert_eq!(lone.core.view().status().unknown_managers, 0);
    lone.lose_quorum();
    let status = lone.core.view().status();
    assert_eq!((status.standing, status.managed, status.unknown_managers), (Standing::Isolated, 0, 4));
}

#[test]
fn startup_events_report_one_voter_and_no_quorum_loss() {
    let lone = Lone::start();
    let regained = lone.core.cx.out.log.iter().find(|event| event.kind == EventKind::QuorumRegained);
    assert_eq!(regained.expect("it has quorum").message, "quorum is held with 1 of 1 votes");
    let mut lone = Lone::start();
    let name = MemberName::new("m1").expect("a valid name");
    let renamed = lone.core.view().roster().next(&Change::Rename { id: MemberId([1; 16]), name }, WallTime(0));
    lone.core.adopt(renamed.expect("possible"));
    let decided = lone.core.cx.out.log.iter().rfind(|event| event.kind == EventKind::EpochDecided);
    assert!(decided.expect("a new roster").message.ends_with("is in force: 1 member, 1 voter"), "{decided:?}");
}

#[test]
fn bulk_work_yields_to_queued_events_for_a_bounded_time() {
    let mut lone = Lone::start();
    lone.core.apply(Input::Backlog(true), lone.now);
    lone.define("n[1-9]");
    lone.finish_saves();
    lone.set("n[1-9]", "collective.managercandidates=mgt1");
    lone.finish_saves();
    assert_eq!(lone.core.view().acting().count(), 0, "events wait, and leases may be among them");
    for _ in 0..5 {
        lone.wake_after(Duration::from_millis(100));
        lone.finish_saves();
    }
    assert_eq!(lone.core.view().acting().count(), 9);
}

#[test]
fn bulk_work_yields_to_queued_events_after_a_slow_chunk() {
    let mut lone = Lone::start();
    lone.define("n[1-2000]");
    lone.finish_saves();
    lone.core.apply(Input::Backlog(true), lone.now);
    lone.core.cx.changed.all = true;
    let mut elections_after = |milliseconds| {
        let before = lone.core.view().elections();
        lone.wake_after(Duration::from_millis(milliseconds));
        lone.core.view().elections() - before
    };
    let turns = [300; 4].map(|took| elections_after(took) > 0);
    assert_eq!(turns, [false, true, false, true], "the first event after a turn only tells when that ended");
}

#[test]
fn removing_a_group_warns_if_a_node_loses_its_dhcp_lease() {
    let mut lone = Lone::start_migrated();
    for json in [
        r#"{"request":"define-groups","groups":"rack","assignments":["net.ipv4_address=10.0.0.{n1}/24"]}"#,
        r#"{"request":"define-nodes","nodes":"n1","assignments":["groups=rack","net.hwaddr=52:54:00:00:00:01"]}"#,
        r#"{"request":"remove-groups","groups":"rack"}"#,
    ] {
        lone.request(serde_json::from_str(json).expect("a request"));
        lone.finish_saves();
    }
    let Some(Response::Done(done)) = lone.replies.last() else { panic!("{:?}", lone.replies) };
    assert!(
        done.notes.lines().iter().any(|note| note.starts_with("warning: this ends a DHCP lease of n1")),
        "{done:?}"
    );
}

#[test]
fn an_unfinished_change_of_the_network_of_a_bmc_raises_an_alert() {
    let mut lone = Lone::start();
    lone.define("n1");
    lone.finish_saves();
    for pending in [Some("{}"), None] {
        let n1 = Entity::Node("n1".parse().expect("a name"));
        lone.store_unchecked(vec![Put::new(n1, "hardwaremanagement.networkpending", pending.map(str::to_owned))]);
        let alerts = lone.core.view().address_scan().run();
        assert_eq!(alerts.iter().any(|alert| alert.code == "bmc-network-pending"), pending.is_some());
    }
}
