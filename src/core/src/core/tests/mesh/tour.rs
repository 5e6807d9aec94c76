//! The story of `docs/tour.md`: three real cores go through a join, writes, a crash, a partition and the merge.
//!
//! Each scene records a transcript, which must equal the one on the page. After a change of the protocols, run
//! `UPDATE=1 cargo test -p collective-core --lib tour`, and check that the text still explains the transcripts.

mod describe;
mod links;
mod recorder;
mod transcript;

use collective_api::call;
use collective_protocols::liveness::Liveness;

use self::recorder::{Recorder, STEP};
use self::transcript::Topic::{Claims, Leases, Locks, Probes, Resync, Rosters, Values, Writes};
use self::transcript::{Page, Topic};
use super::*;

/// The attribute of n1 that all writes set.
const OWNER: &str = "custom.owner";

#[test]
fn the_transcripts_of_the_tour_show_what_the_members_do() {
    let mut page = Page::read();
    let mut mesh = Recorder::start();
    mesh.join(2);
    mesh.until(|mesh| mesh.view(1).roster().voters().len() == 2);
    mesh.pass(LEASE * 2);

    page.check("join", &join(&mut mesh));
    let assignments = vec!["collective.managercandidates=m1,m2,m3".to_owned()];
    mesh.request(1, "node define n1", Request::DefineNodes { nodes: "n1".into(), assignments });
    mesh.pass(LEASE * 3);

    page.check("leases", &renew_leases(&mut mesh));
    page.check("write", &write(&mut mesh));
    page.check("concurrent writes", &write_concurrently(&mut mesh));
    page.check("compare-and-set", &compare_and_set(&mut mesh));
    page.check("crash", &crash(&mut mesh));
    page.check("election", &elect(&mut mesh));
    page.check("restart", &restart(&mut mesh));
    page.check("partition", &partition(&mut mesh));
    page.check("merge", &merge(&mut mesh));
    page.finish();
}

fn join(mesh: &mut Recorder) -> String {
    mesh.record(&[Rosters]);
    mesh.join(3);
    mesh.until(|mesh| mesh.view(3).roster().voters().len() == 3);
    mesh.transcript()
}

fn renew_leases(mesh: &mut Recorder) -> String {
    mesh.record(&[Leases]);
    mesh.pass(Timing::LAN.renewal());
    mesh.transcript()
}

fn write(mesh: &mut Recorder) -> String {
    mesh.record(&[Writes, Values]);
    set_owner(mesh, 1, "anna");
    assert_eq!(mesh.await_reply(1), Ok(()));
    assert_all_show(mesh, "anna");
    mesh.transcript()
}

fn write_concurrently(mesh: &mut Recorder) -> String {
    mesh.pass(LEASE * 3);

    mesh.record(&[Values]);
    set_owner(mesh, 1, "bert");
    set_owner(mesh, 3, "cleo");
    assert_eq!(mesh.await_reply(1), Ok(()));
    assert_eq!(mesh.await_reply(3), Err(ErrorCode::Indeterminate));
    assert_all_show(mesh, "bert");
    mesh.transcript()
}

fn compare_and_set(mesh: &mut Recorder) -> String {
    mesh.pass(LEASE);

    mesh.record(&[Locks, Values]);
    replace_owner(mesh, 1, "bert", "dora");
    mesh.pass(STEP);
    replace_owner(mesh, 3, "bert", "emil");
    assert_eq!(mesh.await_reply(1), Ok(()));
    assert_eq!(mesh.await_reply(3), Err(ErrorCode::ConditionFailed));
    assert_all_show(mesh, "dora");
    mesh.transcript()
}

fn crash(mesh: &mut Recorder) -> String {
    mesh.pass(LEASE);
    assert_eq!(manager(&mesh.mesh), Some(1));

    mesh.record(&[Probes, Topic::Liveness]);
    mesh.cut_power(1);
    mesh.until(|mesh| opinions_of_m1(mesh) == [Some(Liveness::Suspect); 2]);
    mesh.transcript()
}

fn elect(mesh: &mut Recorder) -> String {
    let cluster = mesh.mesh.view(2).roster().cluster;
    let scores = [1, 2, 3].map(|number| collective_protocols::election::score(cluster, &node(), &name(number)));
    assert!(scores.is_sorted_by(|first, second| first > second), "the tour says that n1 ranks m1, m2, m3");

    mesh.continue_recording(&[Claims, Writes, Topic::Liveness]);
    mesh.until(|mesh| manager(mesh) == Some(2));
    assert_eq!(opinions_of_m1(&mesh.mesh), [Some(Liveness::Suspect); 2], "the failover needs no verdict");
    mesh.pass(STEP * 5);

    mesh.continue_recording(&[Topic::Liveness]);
    mesh.until(|mesh| opinions_of_m1(mesh) == [Some(Liveness::Down); 2]);
    mesh.transcript()
}

fn restart(mesh: &mut Recorder) -> String {
    mesh.record(&[Claims]);
    mesh.restart(1);
    mesh.pass(LEASE * 4);
    assert_eq!(manager(&mesh.mesh), Some(2));
    mesh.transcript()
}

fn partition(mesh: &mut Recorder) -> String {
    mesh.record(&[Claims, Values]);
    mesh.isolate(2);
    set_owner(mesh, 2, "fred");
    assert_eq!(mesh.await_reply(2), Err(ErrorCode::Indeterminate));
    mesh.until(|mesh| manager(mesh) == Some(1));

    set_owner(mesh, 2, "gina");
    assert_eq!(mesh.await_reply(2), Err(ErrorCode::NoQuorum));
    set_owner(mesh, 3, "hana");
    assert_eq!(mesh.await_reply(3), Ok(()));
    mesh.transcript()
}

fn merge(mesh: &mut Recorder) -> String {
    mesh.pass(LEASE * 2);

    mesh.record(&[Resync, Values]);
    mesh.heal(2);
    mesh.until(|mesh| mesh.view(2).standing() == Standing::Seated);
    mesh.pass(LEASE * 2);

    assert_all_show(mesh, "hana");
    assert_eq!(manager(&mesh.mesh), Some(1));
    mesh.transcript()
}

fn node() -> NodeName {
    "n1".parse().expect("a name")
}

fn opinions_of_m1(mesh: &Mesh) -> [Option<Liveness>; 2] {
    [2, 3].map(|number| mesh.view(number).believes(id(1)))
}

/// Returns the member that may act for n1 now, and asserts that there is no second one.
fn manager(mesh: &Mesh) -> Option<u8> {
    let acting = mesh.running.iter().filter(|(_, member)| member.core.view().acts(&node(), member.now.boot));
    let managers: Vec<u8> = acting.map(|(number, _)| *number).collect();
    assert!(managers.len() <= 1, "n1 has the managers {managers:?}");
    managers.first().copied()
}

fn set_owner(mesh: &mut Recorder, on: u8, owner: &str) {
    let request = Request::SetAttributes(call::SetAttributes {
        target: Target::Nodes("n1".into()),
        assignments: vec![format!("{OWNER}={owner}")],
        clear: Vec::new(),
        wait: Wait::Majority,
        dry_run: false,
        yes: false,
    });
    mesh.request(on, &format!("attrib n1 {OWNER}={owner}"), request);
}

/// Sets the owner by a compare-and-set.
fn replace_owner(mesh: &mut Recorder, on: u8, expected: &str, owner: &str) {
    let request = Request::SetAttributesIf(call::SetAttributesIf {
        conditions: vec![format!("{OWNER}={expected}")],
        target: Target::Nodes("n1".into()),
        assignments: vec![format!("{OWNER}={owner}")],
        clear: Vec::new(),
        wait: Wait::Majority,
        dry_run: false,
        yes: false,
    });
    mesh.request(on, &format!("attrib n1 --if {OWNER}={expected} {OWNER}={owner}"), request);
}

#[track_caller]
fn assert_all_show(mesh: &Recorder, owner: &str) {
    for (number, member) in &mesh.mesh.running {
        assert_eq!(member.core.view().documents().get(&n1(), OWNER), Some(owner), "on m{number}");
    }
}
