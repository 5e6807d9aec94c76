//! A job has exclusive use of the nodes that it has in progress. Each test checks which commands reach the nodes.

use collective_planner::jobs::holds::held_nodes;

use super::updates::{UPDATE, comparison};
use super::*;

const RESET: &str = r#"run {"nodes":"n[1-4]","action":"power","arguments":["reset"]}"#;
const FORCED_RESET: &str = r#"run {"nodes":"n[1-4]","action":"power","arguments":["reset"],"anyway":true}"#;

impl Bench {
    /// Sends a request to run an action, and returns the nodes on which that has run.
    fn nodes_reached(&mut self, line: &str, mishaps: &[Mishap<'_>]) -> String {
        let action = request_json(line)["action"].as_str().expect("an action").to_owned();
        self.send_in_background(line);
        let lines = self.work_on_update(mishaps);
        self.replies.remove(0);
        let mut nodes = Vec::new();
        for line in &lines {
            nodes.extend(line.split_once(' ').filter(|(_, rest)| rest.starts_with(&action)).map(|(node, _)| node));
        }
        nodes.sort_unstable();
        nodes.join(",")
    }

    /// Like [`Self::work_with`], while all firmware is outdated.
    fn work_on_update(&mut self, mishaps: &[Mishap<'_>]) -> Vec<String> {
        let printed = comparison("differs", "c1");
        let steps = ["n1", "n2", "n3", "n4"].map(|name| format!("{name} firmware-compare"));
        self.work_with_output(mishaps, &Vec::from_iter(steps.iter().map(|step| (step.as_str(), printed.as_str()))))
    }

    fn submit_update(&mut self, nodes: &str) -> String {
        let job = json!({"nodes": nodes, "run": call(UPDATE), "canary": 4, "at_once": 4, "anyway": true});
        let submitted = json!(self.send(ADMIN, described(job, &[UPDATE])).expect("the job is valid"));
        submitted["jobs"][0]["id"].as_str().expect("an ID").to_owned()
    }

    /// Starts a deployment that waits for the boots of as many nodes as it may have in progress.
    fn await_boots(&mut self, nodes: &str, at_once: usize) -> String {
        let job = self
            .submit(json!({"nodes": nodes, "deploy": {"profile": "compute"}, "at_once": at_once, "max_failures": 4}));
        self.work();
        job
    }
}

#[test]
fn only_the_nodes_in_progress_of_each_job_are_held() {
    let mut bench = running();
    let first = bench.await_boots("n[1-3]", 1);
    bench.await_boots("n4", 1);
    assert_eq!(bench.nodes_reached(RESET, &[]), "n2,n3");

    bench.boot("n1", "");
    assert_eq!(bench.node_states(&first), "done running waiting");
    assert_eq!(bench.nodes_reached(RESET, &[]), "n1,n3");
    assert_eq!(bench.nodes_reached(FORCED_RESET, &[]), "n1,n2,n3,n4");
}

#[test]
fn a_hold_continues_only_one_of_the_same_job() {
    let mut bench = running();
    bench.await_boots("n[1-2]", 2);
    bench.await_boots("n3", 1);
    let view = bench.core.view();
    let held = held_nodes(view.documents().values(), view.roster().version.generation, None);
    assert_eq!(["n2", "n3"].map(|name| held[&node(name)].continues(&held[&node("n1")])), [true, false]);
}

#[test]
fn a_failed_node_is_free_while_its_job_holds_the_others() {
    let mut bench = running();
    let job = bench.await_boots("n[1-3]", 3);
    bench.boot("n1", MUNGE);
    assert_eq!(bench.node_states(&job), "failed running running");
    assert_eq!(bench.nodes_reached(RESET, &[]), "n1,n4");
}

#[test]
fn no_node_is_deployed_if_a_job_holds_any_of_them_under_any_name() {
    let mut bench = running();
    bench.await_boots("n[2-3]", 2);
    bench.prepare(&["rename n3 m3"]);
    bench.expect(ADMIN, &[("deploy n1,n2 os", NEEDS_FORCE), ("deploy n1,n4,m3 os", NEEDS_FORCE)]);
    assert_eq!(["n1", "n2", "m3", "n4"].map(|name| bench.value(name, "deployment.pendingprofile")), [None; 4]);
    bench.prepare(&["deploy n1,n4 os"]);
    assert_eq!(["n1", "n4"].map(|name| bench.value(name, "deployment.pendingprofile")), [Some("os"); 2]);
}

#[test]
fn a_job_passes_its_own_holds_but_not_those_of_another_job() {
    let mut bench = running();
    bench.await_boots("n[2-3]", 2);
    bench.submit(
        json!({"nodes": "n[1-4]", "before": call("drain"), "run": call("repair"), "at_once": 4, "max_failures": 4}),
    );
    let mut actions = bench.work();
    actions.sort();
    assert_eq!(actions, ["n1 drain", "n1 repair", "n4 drain", "n4 repair"]);
}

#[test]
fn an_update_with_an_unknown_outcome_protects_its_nodes_until_the_job_is_cancelled() {
    let mut bench = deployable();
    let job = bench.submit_update("n[1-3]");
    bench.work_on_update(&[
        ("n1 firmware-install", Ok(1)),
        ("n2 firmware-install", Ok(109)),
        ("n3 firmware-install", Ok(109)),
    ]);
    assert_eq!(bench.node_states(&job), "failed unknown unknown");
    assert_eq!(bench.nodes_reached(FORCED_RESET, &[]), "n1,n4");
    bench.control(&job, "cancel");
    assert_eq!(bench.nodes_reached(RESET, &[]), "n1,n2,n3,n4");
}

#[test]
fn a_recovery_frees_the_nodes_of_an_update_because_nobody_could_cancel_it() {
    let mut bench = deployable();
    let job = bench.submit_update("n[1-2]");
    bench.work_on_update(&[("n1 firmware-install", Ok(109)), ("n2 firmware-install", Ok(109))]);
    assert_eq!(bench.node_states(&job), "unknown unknown");
    assert_eq!(bench.nodes_reached(FORCED_RESET, &[]), "n3,n4");

    bench.recover();
    assert_eq!(bench.nodes_reached(RESET, &[]), "n1,n2,n3,n4");
}

#[test]
fn any_other_unknown_outcome_holds_no_node() {
    let mut bench = deployable();
    let job = bench.submit(json!({"nodes": "n[1-2]", "run": call("repair")}));
    bench.work_with(&[("n", Err(ErrorCode::Indeterminate))]);
    assert_eq!(bench.node_states(&job), "unknown unknown");
    assert_eq!(bench.nodes_reached(RESET, &[]), "n1,n2,n3,n4");
}

#[test]
fn the_hold_of_another_job_does_not_weaken_that_of_an_update() {
    // Jobs are read in the order of their IDs, so both orders must occur.
    let mut orders = std::collections::BTreeSet::new();
    for earlier_requests in 0..20 {
        let mut bench = running();
        bench.requests += earlier_requests;
        let deployment = bench.await_boots("n[1-2]", 2);
        let update = bench.submit_update("n[2-3]");
        bench.work_on_update(&[("n2 firmware-install", Ok(109)), ("n3 firmware-install", Ok(109))]);
        assert_eq!(bench.nodes_reached(FORCED_RESET, &[]), "n1,n4");
        orders.insert(deployment < update);
        if orders.len() == 2 {
            return;
        }
    }
    panic!("the IDs always had the same order");
}

#[test]
fn a_sync_passes_the_drain_of_a_node_but_no_later_step() {
    let mut bench = running();
    bench.submit(json!({"nodes": "n[1-3]", "before": call("drain"), "run": call("repair"), "at_once": 3}));
    let in_progress = [("n1 repair", QUEUED), ("n2 drain", QUEUED), ("n3 drain", QUEUED)];
    bench.work_with(&in_progress);
    assert_eq!(bench.nodes_reached("run n[1-4] os-sync", &in_progress), "n2,n3,n4");
    assert_eq!(bench.nodes_reached(RESET, &in_progress), "n4");
}
