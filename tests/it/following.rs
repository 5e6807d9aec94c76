//! Services that follow the manager of a node: the shipped example for addresses, on real networks.

use std::path::Path;

use crate::actions::{manager, script};
use crate::lab::Lab;
use crate::site::{PATIENCE, Site, clean, run, settle, wait_until};
use crate::switching::{lines_of, managed};

const ADDRESS: &str = "192.0.2.50";

/// Waits until another member than `former` has the address, and returns it. Two never have it.
#[track_caller]
fn next_holder(lab: &Lab, former: Option<usize>) -> usize {
    let has_it = |at: usize| {
        let words = ["-n", &lab.namespace(at + 1), "-o", "address", "show", "to", ADDRESS];
        !run(clean("ip").args(words)).good().is_empty()
    };
    let mut holder = None;
    wait_until("another member has the address", PATIENCE, || {
        holder = (0..3).find(|at| Some(*at) != former && has_it(*at));
        holder.is_some()
    });
    assert!(!former.is_some_and(has_it), "two members have the address");
    holder.unwrap_or_default()
}

#[test]
fn an_address_follows_the_manager_through_a_drain_a_cut_a_hang_and_a_crash() {
    let Some(lab) = Lab::build(3) else { return };
    let mut sites = lab.three();
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/examples/service.d/address");
    sites[0].ok(&["hooks", "add", &example.to_string_lossy()]);
    let service = format!("collective.service.address={ADDRESS}/32 lo");
    // Hooks are slow beside other tests.
    managed(&sites[0], "front", &["collective.managercandidates=mgt[1-3]", &service, "collective.servicetimeout=3s"]);
    let mut holder = next_holder(&lab, None);

    let drained = sites[holder].name().to_owned();
    sites[0].ok(&["drain", &drained]);
    holder = next_holder(&lab, Some(holder));
    sites[0].ok(&["undrain", &drained]);

    lab.isolate(holder + 1);
    holder = next_holder(&lab, Some(holder));
    lab.heal();
    settle(&sites.each_ref());

    let hung = holder;
    sites[hung].pause();
    holder = next_holder(&lab, Some(hung));
    sites[hung].resume();
    settle(&sites.each_ref());

    sites[holder].kill();
    holder = next_holder(&lab, Some(holder));
    assert_eq!(manager(&sites[holder], "front").as_deref(), Some(sites[holder].name()));
}

#[test]
fn a_service_is_stopped_with_its_old_value_and_a_failure_is_its_state() {
    let site = Site::on_loopback("mgt1");
    let (dir, told) = (site.home().join("hooks.d/service.d"), site.home().join("told"));
    std::fs::create_dir_all(&dir).expect("our own directory");
    let fails = "[ \"$1 $2\" != 'start bad' ] || { echo no such thing; exit 1; }";
    script(&dir.join("thing"), &format!("echo $COLLECTIVE_EVENT $1 $2 >>{}; {fails}", told.display()));
    managed(&site, "n1", &["collective.managercandidates=mgt1", "collective.service.thing=good"]);
    wait_until("it has started", PATIENCE, || site.ok(&["status"]).contains("service.thing: 1 started"));

    site.ok(&["attrib", "n1", "collective.service.thing=bad"]);

    wait_until("it has failed", PATIENCE, || site.ok(&["node", "list", "-l"]).contains("no such thing"));
    let expected = [
        "manager-changed start good",
        "manager-ceased stop good",
        "manager-changed start bad",
        "manager-ceased stop bad",
    ];
    assert_eq!(lines_of(&told)[..4], expected);
}
