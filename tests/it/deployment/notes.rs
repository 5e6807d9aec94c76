//! Tests what a deployment announces before it changes nodes.

use serde_json::json;

use super::images::Rack;
use super::routes::request;
use super::*;

/// Runs a command that must succeed, and returns all that it prints.
fn screen(member: &TestMember, line: &str) -> String {
    let output = member.run(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(output.code, 0, "{output:?}");
    output.stdout + &output.stderr
}

#[test]
fn an_image_names_the_disks_that_it_erases_even_without_a_prompt() {
    let Some(rack) = Rack::start() else { return };
    ok(&rack.member, "attrib n1 deployment.storage=sdb");
    let text = screen(&rack.member, "deploy n[1-2] compute --disk --yes");
    assert!(text.contains("erases the only disk of n2; disk sdb on n1") && text.contains("will install"), "{text}");
}

#[test]
fn every_client_gets_the_warnings_of_the_checks_once() {
    test_support::require!("curl");
    let (member, _service) = one_member();
    ok(&member, "attrib n[1-2] -c net.hwaddr");
    let response = request(&member, &json!({ "request": "deploy", "nodes": "n1", "profile": "tiny" }));
    for text in [response["notes"].to_string(), screen(&member, "deploy n2 tiny --prepare")] {
        assert_eq!(text.matches("DHCP cannot recognize").count(), 1, "{text}");
    }
}

#[test]
fn a_power_command_warns_once_of_an_armed_installer_even_in_a_dry_run() {
    test_support::require!("curl");
    let (member, _service, _machines) = one_member_with_machines();
    ok(&member, "deploy n1 tiny --prepare");
    for line in ["power n1 on --dry-run", "-q run --dry-run n1 power cycle", "power n[1-2] reset --at-once 1 --dry-run"]
    {
        let text = screen(&member, line);
        assert_eq!(text.matches("--cancel").count(), 1, "{text}");
    }
}

#[test]
fn a_new_overlay_has_its_warnings_once_and_suggests_a_sync_unless_it_is_staged() {
    let Some(rack) = Rack::start() else { return };
    ok(&rack.member, "attrib n1 deployment.profile=compute");
    let dir = rack.member.home().join("overlay");
    fs::create_dir_all(dir.join("etc")).expect("our directory");
    fs::write(dir.join(".permissions"), "755 root:root etc\n644 root:root etc/fstab").expect("our directory");
    for (options, suggests_sync) in [("", true), (" --stage", false)] {
        fs::write(dir.join("etc/fstab"), format!("files:/root /root nfs\n#{options}")).expect("our directory");
        let text = screen(&rack.member, &format!("os overlay compute {}{options}", dir.display()));
        assert_eq!(text.matches("hides files").count(), 1, "{text}");
        assert_eq!(text.contains("to update running nodes"), suggests_sync, "{text}");
    }
}
