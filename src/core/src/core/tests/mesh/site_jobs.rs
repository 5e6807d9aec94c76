//! Tests of who controls the jobs and runs the actions of a site, before and during its partition (R20).

use collective_api::{JobAction, JobOrder, JobSpec, call};
use collective_planner::jobs::record::JobName;

use super::*;
use crate::core::tests::guards::actions::{on_nodes, order};

/// Starts with n1 in the site of m2, and n2 on m1.
fn with_site() -> Mesh {
    let mut mesh = Mesh::start(&[Voter, Nonvoting], &[]);
    mesh.define("n1", &[]);
    mesh.define("n2", &["collective.manager=m1"]);
    let add = r#"{"request": "add-site", "site": "leeds", "members": "m2", "nodes": "n1"}"#;
    assert_eq!(outcome(&mut mesh, 1, serde_json::from_str(add).expect("a request")), Ok(()));
    mesh.until(|mesh| mesh.managed_by(1) == 1 && mesh.managed_by(2) == 1);
    mesh
}

fn partition(mesh: &mut Mesh) {
    mesh.blocked.extend([(1, 2), (2, 1)]);
    mesh.muted.extend([1, 2]);
    mesh.until(|mesh| mesh.view(2).cx.is_autonomous && !mesh.view(1).is_live(id(2)));
}

fn outcome(mesh: &mut Mesh, member: u8, request: Request) -> Result<(), ErrorCode> {
    mesh.member(member).request_within(request, 25_000);
    mesh.until(|mesh| !mesh.running[&member].replies.is_empty());
    mesh.member(member).last_outcome().map(drop)
}

/// Submits a job for each node, and returns the IDs of those of the collective and of the site.
fn submit_jobs(mesh: &mut Mesh) -> [String; 2] {
    for nodes in ["n1", "n2"] {
        let job = JobSpec { nodes: nodes.into(), run: Some(JobAction::new("tick", &[])), ..JobSpec::default() };
        let request = Request::SubmitJob(call::SubmitJob { job: Box::new(job), idempotency_key: Some(nodes.into()) });
        assert_eq!(outcome(mesh, 1, request), Ok(()));
    }
    [false, true].map(|of_site| {
        let found = JobName::all(mesh.view(1).documents().values()).find(|job| job.site().is_some() == of_site);
        found.expect("a job").id().to_owned()
    })
}

fn control(job: &str, order: JobOrder) -> Request {
    Request::ControlJob(call::ControlJob { job: job.to_owned(), order })
}

#[test]
fn each_side_of_a_partition_controls_only_its_own_jobs() {
    let mut mesh = with_site();
    let [of_collective, of_site] = submit_jobs(&mut mesh);
    let sides = [(1, &of_collective, &of_site), (2, &of_site, &of_collective)];
    for (member, _, foreign) in sides {
        assert_eq!(outcome(&mut mesh, member, control(foreign, JobOrder::Pause)), Ok(()));
    }
    partition(&mut mesh);
    for (member, own, foreign) in sides {
        let began = mesh.elapsed;
        assert_eq!(outcome(&mut mesh, member, control(foreign, JobOrder::Resume)), Err(ErrorCode::NoQuorum));
        assert_eq!(mesh.elapsed, began, "it waits for no lock");
        assert_eq!(outcome(&mut mesh, member, control(own, JobOrder::Resume)), Ok(()));
    }
}

#[test]
fn the_collective_controls_the_jobs_of_a_site_that_has_ended() {
    let mut mesh = with_site();
    let [_, of_site] = submit_jobs(&mut mesh);
    let end = serde_json::from_str(r#"{"request": "end-site", "site": "leeds"}"#).expect("a request");
    assert_eq!(outcome(&mut mesh, 1, end), Ok(()));
    mesh.stop(2);
    assert_eq!(outcome(&mut mesh, 1, control(&of_site, JobOrder::Pause)), Ok(()));
}

#[test]
fn each_side_of_a_partition_runs_actions_only_on_its_own_nodes() {
    let mut mesh = with_site();
    partition(&mut mesh);
    for (member, own, foreign) in [(1, "n2", "n1"), (2, "n1", "n2")] {
        let member = mesh.member(member);
        member.begin_order(on_nodes(&[foreign], order("tick")));
        assert_eq!(member.take_action_outcomes(), [Err(ErrorCode::NoQuorum)]);
        member.begin_order(on_nodes(&[own], order("tick")));
        assert_eq!(member.ran.len(), 1);
    }
}
