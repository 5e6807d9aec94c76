//! The disks and backups that each release wrote must open whole.
//!
//! Each directory in `tests/released` has the disks of three members, a backup, and the values that they must show. Add
//! one for each release. The keys in them are for tests only.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::support::lab::Lab;
use crate::support::test_member::{TestMember, settle};

const PASSWORD: &str = "secret.hardwaremanagementpassword";

fn releases() -> Vec<PathBuf> {
    let found = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released")).expect("the fixtures");
    let releases: Vec<_> = found.map(|entry| entry.expect("an entry").path()).collect();
    assert!(releases.len() >= 12, "{releases:?}");
    releases
}

fn values_of(release: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(release.join("values.json")).expect("the values")).expect("JSON")
}

/// Starts the three members of a release from their disks, at the addresses that they remember.
fn start_from_disks(lab: &Lab, release: &Path) -> [TestMember; 3] {
    [1, 2, 3].map(|number| {
        let mut member = lab.plan(number).listening(&format!("10.88.9.{number}:7461")).prepare();
        let mut tar = Command::new("tar");
        tar.arg("-xzf").arg(release.join("disks.tar.gz")).arg("-C").arg(member.home());
        assert!(tar.args(["--strip-components=1", member.name()]).status().expect("tar runs").success());
        member.start();
        member
    })
}

/// Returns the value of each attribute of each node.
fn flattened(attributes: &Value) -> Vec<String> {
    let mut lines = Vec::new();
    for node in attributes["nodes"].as_array().expect("nodes") {
        for (name, found) in node["attributes"].as_object().expect("attributes") {
            // Release 0.1 did not show the groups.
            if name != "groups" {
                lines.push(format!("{} {name} {found}", node["node"]));
            }
        }
    }
    lines
}

#[track_caller]
fn assert_secrets(member: &TestMember, expected: &Value, release: &Path) {
    for (node, secret) in ["n1", "n2"].into_iter().zip(expected["secrets"].as_array().into_iter().flatten()) {
        let shown = member.json(&["attrib", node, PASSWORD, "--reveal"]);
        assert_eq!(&shown["nodes"][0]["attributes"], secret, "{release:?}");
    }
}

#[test]
fn the_disks_of_all_releases_open_whole() {
    let Some(lab) = Lab::build(3) else { return };
    for number in 1..=3 {
        let arguments = format!("-n {} address add 10.88.9.{number}/24 dev eth0", lab.namespace(number));
        assert!(Command::new("ip").args(arguments.split(' ')).status().expect("ip runs").success());
    }

    for release in releases() {
        let expected = values_of(&release);
        let members = start_from_disks(&lab, &release);
        settle(&members.each_ref());
        for member in &members {
            assert_eq!(member.status().expect("a status")["collective"], expected["collective"], "{release:?}");
            let shown = member.json(&["attrib", "everything"]);
            assert_eq!(flattened(&shown), flattened(&expected["attributes"]), "{release:?}");
            assert_eq!(member.json(&["group", "list"])["groups"], expected["groups"]["groups"], "{release:?}");
            assert_secrets(member, &expected, &release);
        }
        for (command, words) in expected["listed"].as_object().into_iter().flatten() {
            let listed = members[0].ok(&Vec::from_iter(command.split(' ')));
            for word in words.as_array().expect("words") {
                assert!(listed.contains(word.as_str().expect("a word")), "{release:?}: {word} in {listed}");
            }
        }

        // A rename needs the migration of the oldest documents.
        members[0].ok(&["node", "rename", "n7", "web"]);
        members[1].sees("web", "info.note", "w6");
    }
}

#[test]
fn the_backups_of_all_releases_restore_whole() {
    // Release 0.1 had no backups.
    for release in releases().into_iter().filter(|release| release.join("backup.tar").exists()) {
        let expected = values_of(&release);
        let member = TestMember::on_loopback("mgt1");
        member.ok(&["restore", "--yes", release.join("backup.tar").to_str().expect("a path")]);

        // Placement depends on the members, which a new collective lacks.
        let is_compared = |line: &String| !line.contains(" collective.manager");
        let [shown, saved] = [&member.json(&["attrib", "everything"]), &expected["attributes"]]
            .map(|attributes| Vec::from_iter(flattened(attributes).into_iter().filter(is_compared)));
        assert_eq!(shown, saved, "{release:?}");
        assert_secrets(&member, &expected, &release);
    }
}
