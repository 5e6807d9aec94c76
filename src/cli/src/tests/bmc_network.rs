//! Tests what `bmcnetwork` and `nodeconfig` ask of the BMCs.

use collective_nodes::schema::bmc_network::PENDING;
use collective_types::bmc::ExitStatus;

use super::fake_member::{FakeMember, MISTYPED, refusal};
use super::*;

fn rack() -> FakeMember {
    FakeMember::with_nodes("n[1-2]").set("rack", &["hardwaremanagement.manager=192.0.2.1"])
}

#[test]
fn settings_change_only_with_apply_and_take_risks_only_with_anyway() {
    for (options, code, log) in [
        ("", 0, "bmcnetwork-show n1"),
        ("--yes --anyway", 0, "bmcnetwork-show n1"),
        ("--canary 1", 64, ""),
        ("--apply", 0, "job bmcnetwork n1 apply"),
        ("--apply --yes --canary 1", 0, "job bmcnetwork n1 apply"),
        ("--apply --anyway", 0, "job bmcnetwork n1 apply anyway"),
        ("--apply --dry-run", 0, "bmcnetwork n1 check"),
        ("--apply --dry-run --yes", 0, "bmcnetwork n1 check"),
        ("--apply --dry-run --anyway", 0, "bmcnetwork n1 check anyway"),
    ] {
        rack().run(&format!("collective bmcnetwork n1 {options}")).assert(code, log, options);
    }
    rack().at_terminal("collective bmcnetwork rack --apply", "n\n").assert(107, "", "declined");
    for options in ["", "--dry-run"] {
        let member = rack().failing(&[("n2", "bmcnetwork", ExitStatus::Refused)]);
        assert_eq!(member.run(&format!("collective bmcnetwork rack --apply {options}")).answer.code, 1, "{options}");
    }
}

#[test]
fn a_move_is_requested_only_if_some_bmc_gets_another_ip_address() {
    for (present, desired, mode) in [
        ("192.0.2.2", "192.0.2.9/24", "move"),
        ("https://192.0.2.2", "192.0.2.9", "move"),
        ("192.0.2.2", "192.0.2.2/24", "apply"),
        ("192.0.2.2", "", "apply"),
        ("n2-bmc", "192.0.2.9", "apply"),
    ] {
        let values = [format!("hardwaremanagement.manager={present}"), format!("net.bmc.ipv4_address={desired}")];
        let mut member = rack();
        member.assign("n2", &values);
        let log = format!("job bmcnetwork n1,n2 {mode}");
        member.run("collective bmcnetwork rack --apply").assert(0, &log, &values.join(" "));
    }
}

#[test]
fn a_dry_run_needs_the_rights_of_the_change() {
    let member = rack().set("n1", &["net.bmc.ipv4_address=192.0.2.9"]).on(|_, request| {
        let Request::May(may) = request else { return None };
        matches!(&*may.question, Request::Run(run) if run.arguments == ["move"]).then(|| refusal(ErrorCode::Permission))
    });
    member.run("collective bmcnetwork n1 --apply --dry-run").assert(77, "", "a move");
}

#[test]
fn nodeconfig_takes_risks_only_for_dhcp_and_makes_only_a_new_address_static() {
    for (words, arguments, method) in [
        ("bmc.ipv4_address=192.0.2.9", "move", Some("static")),
        ("bmc.ipv4_address=192.0.2.9 --yes", "move", Some("static")),
        ("bmc.ipv4_address=192.0.2.9 --anyway", "move anyway", Some("static")),
        ("bmc.ipv4_address=192.0.2.9 bmc.ipv4_method=dhcp", "move anyway", Some("dhcp")),
        ("bmc.ipv4_method=DHCP", "apply anyway", Some("dhcp")),
        ("bmc.ipv4_method=Static", "apply", Some("static")),
        ("bmc.ipv4_gateway=192.0.2.254", "apply", None),
        ("bmc.ipv4_gateway=dhcp", "apply", None),
    ] {
        let outcome = rack().run(&format!("nodeconfig n1 {words}"));
        outcome.assert(0, &format!("set n1; job bmcnetwork n1 {arguments}"), words);
        assert_eq!(outcome.value("n1", "net.bmc.ipv4_method"), method, "{words}");
    }
}

#[test]
fn nodeconfig_changes_nothing_in_a_dry_run_or_with_unclear_words() {
    for (line, code) in [
        ("nodeconfig n1 bmc.ipv4_method=dhcp --dry-run", 0),
        ("nodeconfig n1 bmc.ipv4_method=dhcp --dry-run --anyway --yes", 0),
        ("nodeconfig n1 bmc.ipv4_method=dhcp bmc.hostname=x", 64),
        ("nodeconfig n1 bmc.ipv4_method=dhcp bmc.ipv4_gateway", 64),
        ("nodeconfig n1 bmc.ipv4_method=dhcp BootMode=Uefi", 64),
        ("collective bios n1 bmc.ipv4_method=dhcp", 64),
        (&format!("nodeconfig {MISTYPED} bmc.ipv4_method=dhcp"), 107),
    ] {
        rack().run(line).assert(code, "", line);
    }
}

#[test]
fn nodeconfig_restores_the_values_of_just_those_bmcs_that_are_certainly_unchanged() {
    let line = "nodeconfig rack bmc.ipv4_gateway=192.0.2.254";
    let applied = "set n1,n2; job bmcnetwork n1,n2 apply";
    let failing = || rack().failing(&[("n2", "bmcnetwork", ExitStatus::Refused)]);
    rack().run(line).assert(0, applied, "success");
    failing().run(line).assert(1, &format!("{applied}; undo n2"), "refused by a BMC");
    failing().set("n2", &[&format!("{PENDING}=a move")]).run(line).assert(1, applied, "unfinished");

    let member =
        rack().on(|_, request| matches!(request, Request::SubmitJob(_)).then(|| refusal(ErrorCode::Permission)));
    member.run(line).assert(77, "set n1,n2; undo n1,n2", "refused by the member");
}

#[test]
fn nodeconfig_prints_the_named_settings_as_confluent_does() {
    let all = "n1: bmc.ipv4_address: 192.0.2.1/24\nn1: bmc.ipv4_gateway:\nn1: bmc.ipv4_method: Static\n";
    assert_eq!(rack().run("nodeconfig n1 bmc").answer.out, all);
    assert_eq!(rack().run("nodeconfig n1 bmc.ipv4_method").answer.out, "n1: bmc.ipv4_method: Static\n");
}
