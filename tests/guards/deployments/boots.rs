//! Who may start a diskless boot, when it expires, and which edit may replace its image.

use super::*;
use crate::revisions::{ADD, image, running};

#[test]
fn only_a_candidate_records_a_boot_and_only_that_of_the_node_itself() {
    let start = |name: &str, address: &str| {
        let client = json!({"address": address, "hwaddr": null});
        format!("start-boot {}", json!({"node": name, "client": client, "ticket": "t"}))
    };
    let mut bench = deployable();
    bench.restart_with_m2(Role::Nonvoting);
    bench.prepare(&["deploy n[1-2] live", "set n2 collective.managercandidates=m2", "deploy n3 os"]);
    bench.expect(
        ADMIN,
        &[
            (&start("n1", "10.0.0.4"), NOT_FOUND),
            (&start("n2", "10.0.0.2"), DENIED),
            (&start("n3", "10.0.0.3"), NOT_FOUND),
            (&start("n1", "10.0.0.1"), OK),
        ],
    );
}

#[test]
fn only_a_missed_deadline_ends_a_boot_or_installation_for_good() {
    let mut bench = installing();
    bench.prepare(&[&image(ADD, 1, 1), "deploy n2 compute"]);
    bench.begin_boot("n2");
    for name in ["n1", "n2"] {
        let before = bench.state(name);
        for (later_by_ms, has_ended) in [(0, false), (3 * HOUR_MS, true)] {
            bench.now.wall.0 += later_by_ms;
            bench.prepare(&[&format!("expire-deployment {}", json!({ "node": name }))]);
            bench.now.wall.0 -= later_by_ms;
            assert_eq!(bench.state(name) != before, has_ended, "{name}");
        }
    }
}

/// Returns the request that stores a system of `compute` as an edit of a version.
fn edit(system: u8, based_on: &Value, stage: bool) -> String {
    let profile = request_json(&image(ADD, system, 1))["profile"].take();
    format!("add-edited-image {}", json!({"profile": profile, "based_on": based_on, "stage": stage}))
}

#[test]
fn an_edit_replaces_only_the_version_that_it_has_unpacked() {
    const OUTDATED: Outcome = Some(ErrorCode::ConditionFailed);
    for (stage, served) in [(false, "system2"), (true, "original")] {
        let mut bench = running();
        let versions = bench.ask(ADMIN, "profile-versions")["versions"].take();
        let unpacked = versions.as_array().expect("versions").iter().find(|it| it["name"] == "compute");
        let unpacked = &unpacked.expect("the image")["version"];
        let (first, rival) = (edit(2, unpacked, stage), edit(3, unpacked, stage));
        bench.expect(ADMIN, &[(&first, OK), (&first, OK), (&rival, OUTDATED)]);
        assert_eq!(bench.served("n1"), served);
        // There, the image was removed.
        deployable().expect(ADMIN, &[(&first, OUTDATED)]);
    }
}
