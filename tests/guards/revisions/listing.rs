//! What `deploy --revisions` shows, and which revision a sync sends.

use collective_api::answers::ProfileVersions;
use collective_api::call;

use super::transcript::play;
use super::*;

#[test]
fn a_node_is_listed_if_it_is_assigned_or_runs_a_diskless_profile() {
    play(&[
        "revisions n1 ~ n1; reason n1 => none; set n4 deployment.profile=os; revisions n4 !~ n4",
        "deploy n4 compute; reason n4 => it has not booted yet",
        "clear n1 deployment.profile; reason n1 => deployment.profile names no image",
    ]);
}

#[test]
fn a_revision_has_named_overlays_only_for_an_image_and_only_if_they_are_overlays() {
    play(&["deploy n1 live; assigned n1 !~ slurm; set n2 deployment.overlays=slurm,live; assigned n2 => original"]);
}

#[test]
fn the_reason_says_what_brings_a_node_to_its_assigned_revision() {
    play(&[
        "reason n1 => none; import slurm 2; reason n1 => it needs a sync",
        "sync n1; reason n1 => it has not booted since its last sync",
        "import login original; deploy n2 login; reason n2 => it needs a reboot",
        "deploy n3 compute/disk; start n3 t3; report n3 t3 done",
        "import system2; reason n1 => it needs a reboot; reason n3 => it needs a new installation",
    ]);
}

#[test]
fn the_reason_says_what_keeps_the_newest_version_from_a_node() {
    play(&[
        "roll-out; stage system2; reason n2 ~ is staged",
        "import system3 ~ keeps n; reason n1 ~ no rollout has given it; reason n2 ~ has not reached it",
    ]);
}

#[test]
fn a_node_runs_its_revision_until_an_installer_starts_whatever_the_clocks_show() {
    play(&[
        "import system2; deploy n1 compute/disk; running n1 => original; start n1 t1; running n1 => none",
        "clock -1 hours; report n1 t1 done; running n1 => system2",
    ]);
}

#[test]
fn a_sync_sends_a_stored_version_with_the_overlay_that_the_node_runs_while_its_deployment_is_pending() {
    play(&["import overlay2; sync n1; import system2+overlay3; sync n2; deploy n[1-2] compute; \
         to-sync n1 => overlay2; to-sync n2 => system2+overlay3"]);
}

#[test]
fn a_node_with_a_pending_deployment_does_not_return_to_the_overlay_of_its_boot_once_the_synced_one_is_deleted() {
    play(&[
        "import system2+overlay2; sync n1; import system3+overlay3; deploy n1 compute",
        "to-sync n1 => system2+overlay2; lose-version system2+overlay2; to-sync n1 => system3+overlay3",
    ]);
}

#[test]
fn no_sync_is_recorded_for_a_profile_that_has_become_an_installer() {
    play(&[
        "deploy n4 live; boot n4; clear n4 deployment.profile; add-profile live install OTHER",
        "sync n4 => ConditionFailed",
    ]);
}

#[test]
fn the_nodes_that_an_overlay_leaves_out_are_reported_until_the_next_sync() {
    play(&[
        "begin-boot n1; n1 reports progress omitted nodes: n3,n4; n1 reports running",
        r#"reason n1 ~ leave out n3,n4,; machines ~ "incomplete""#,
        r#"sync n1; reason n1 => none; machines !~ "incomplete""#,
    ]);
}

#[test]
fn a_long_list_of_omitted_nodes_ends_with_a_whole_name() {
    // The limit of 200 characters would turn n345 into n3.
    let report = format!("n1 reports progress omitted nodes: {}n345", "n2,".repeat(66));
    play(&["begin-boot n1", &report, "reason n1 ~ n2, whose"]);
}

#[test]
fn a_node_is_outdated_only_if_its_system_is_neither_the_newest_nor_the_released_one() {
    play(&[
        r#"stage system2; deploy n1 compute; boot n1; deployments n[1-2] !~ "outdated":true"#,
        r#"import system3; deployments n1 ~ "outdated":true; deployments n2 ~ "outdated":true"#,
    ]);
}

#[test]
fn a_version_keeps_the_date_on_which_it_was_first_stored() {
    let mut bench = running();
    let first = dates(&mut bench)[0];
    bench.now.wall.0 += 86_400_000;
    let second = bench.now.wall.0;
    bench.prepare(&[&image(ADD, 2, 1)]);
    let stored = dates(&mut bench);
    assert!(first < second && stored[0] >= second && stored[1] == first, "{stored:?}");

    bench.now.wall.0 += 86_400_000;
    bench.prepare(&[ROLL_BACK]);
    assert_eq!(dates(&mut bench), [first, stored[0]]);
}

/// Returns when each version of `compute` was stored, the newest first.
fn dates(bench: &mut Bench) -> Vec<u64> {
    let found = bench
        .send(ADMIN, Request::ProfileVersions(call::ProfileVersions { job: None }))
        .and_then(ProfileVersions::try_from);
    let versions = found.expect("versions").versions.into_iter().filter(|it| it.name == "compute");
    versions.map(|it| it.stored_ms.expect("a date")).collect()
}
