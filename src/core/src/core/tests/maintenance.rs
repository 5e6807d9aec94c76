//! Tests of draining a member before an administrator stops it.

use collective_api::{ActionResult, call};

use super::*;

impl Lone {
    fn drain(&mut self, now: bool) {
        let member = MemberName::new("mgt1").expect("a valid name");
        self.ask(Request::Drain(call::Drain { member, drain: true, now }), 10_000);
        self.finish_saves();
    }

    /// Returns the actions that are in progress, as an administrator sees them.
    fn running(&mut self) -> Vec<String> {
        let member = MemberName::new("mgt1").expect("a valid name");
        let Some(Response::Ran(ran)) = self.ask(Request::Running(call::Running { member }), 10_000) else {
            panic!("no list")
        };
        ran.results.into_iter().flat_map(|result| result.output).collect()
    }

    /// Ends the action that was started last.
    pub(super) fn end_action(&mut self) {
        let node = NodeName::new("n1").expect("a valid name");
        let result = ActionResult {
            node,
            manager: None,
            token: None,
            status: Some(0),
            output: Vec::new(),
            stderr: Vec::new(),
            error: None,
        };
        let id = self.jobs.pop().expect("an action was started");
        self.handle(Event::JobDone { id, result });
    }
}

#[test]
fn a_drained_member_keeps_a_node_until_the_action_on_it_ends() {
    let mut lone = Lone::start();
    lone.run_on_its_node(60_000);
    assert_eq!(lone.running(), ["tick on n1"]);
    lone.drain(false);
    lone.wake_after(Duration::from_millis(100));
    assert_eq!(lone.core.view().acting().count(), 1, "the action goes on");
    lone.end_action();
    assert_eq!(lone.core.view().acting().count(), 0, "nothing keeps the node any more");
    assert_eq!(lone.running(), [""; 0]);
}

#[test]
fn a_member_that_is_drained_now_gives_its_nodes_up_at_once() {
    for was_drained in [false, true] {
        let mut lone = Lone::start();
        lone.run_on_its_node(60_000);
        if was_drained {
            lone.drain(false);
        }
        lone.drain(true);
        assert_eq!(lone.core.view().acting().count(), 0);
    }
}

#[test]
fn a_removed_node_is_given_up_although_an_action_runs_on_it() {
    let mut lone = Lone::start();
    lone.run_on_its_node(60_000);
    lone.ask(Request::RemoveNodes(call::RemoveNodes { nodes: "n1".into(), dry_run: false, yes: true }), 10_000);
    lone.finish_saves();
    assert_eq!(lone.core.view().acting().count(), 0);
}

#[test]
fn a_member_without_others_has_exchanged_all_its_data() {
    let mut lone = Lone::start();
    assert!(matches!(lone.ask(Request::Converge, 1_000), Some(Response::Done(_))));
}
