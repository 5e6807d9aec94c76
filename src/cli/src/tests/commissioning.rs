//! Tests which BMCs `discover adopt` and `node replace` change, and what they store.

use collective_nodes::replacement::BMC_CERTIFICATE;
use collective_nodes::schema::bmc_network;
use collective_types::bmc::ExitStatus::{self, Login, PasswordExpired, Refused, Unreachable};

use super::fake_member::{BMC_MAC, FakeMember};
use super::*;

type Failure = (&'static str, &'static str, ExitStatus);

const HAD_RANDOM_PASSWORD: &str = "hardwaremanagement.passwordchanged=2026-01-01T00:00:00Z";
const OLD_MAC: &str = "02:00:00:00:00:01";
const CARD_MAC: &str = "02:00:00:00:00:02";
const NEW_MAC: &str = "02:00:00:00:00:03";

/// Returns n1 and n2, whose BMCs have addresses.
fn rack() -> FakeMember {
    FakeMember::with_nodes("n[1-2]").set("rack", &["hardwaremanagement.manager=192.0.2.1"])
}

/// Returns a rack in which n1 has the values of its old board, and the BMC reports the NIC of the new one.
fn new_board() -> FakeMember {
    let mut member = rack().set("n1", &["id.serial=OLD-SERIAL", &format!("net.hwaddr={OLD_MAC}")]);
    member.nics.insert("n1", vec![NEW_MAC]);
    member
}

#[test]
fn adoption_changes_a_bmc_only_as_its_options_say() {
    let read = "adopt; inventory n1,n2; import n1,n2";
    for (options, log) in [
        ("", read),
        ("--yes", read),
        ("--new-password", &format!("{read}; bmcpassword n1,n2")),
        ("--static --yes", &format!("{read}; job bmcnetwork n1,n2 apply")),
        ("--static --new-password", &format!("{read}; bmcpassword n1,n2; job bmcnetwork n1,n2 apply")),
        ("--static --new-password --dry-run --yes", ""),
        ("--no-inventory", "adopt"),
        ("nic-n1 --static --new-password", "adopt"),
        ("nic-n1 bmc-n2 --new-password", "adopt; inventory n2; import n2; bmcpassword n2"),
    ] {
        let member = rack().set("n1", &[HAD_RANDOM_PASSWORD]);
        member.at_terminal(&format!("collective discover adopt {options}"), "").assert(0, log, options);
    }
}

#[test]
fn adoption_announces_the_changes_of_bmcs_before_they_are_confirmed() {
    let line = "collective discover adopt --static --new-password";
    for outcome in [rack().at_terminal(line, ""), rack().run(&format!("{line} --dry-run"))] {
        let err = outcome.answer.err;
        assert!(err.contains("get new BMC passwords") && err.contains("get static BMC addresses"), "{err}");
    }
}

#[test]
fn adoption_leaves_a_bmc_alone_that_is_unread_or_of_another_machine() {
    let read = "adopt; inventory n1,n2; import n1";
    for (option, change) in [("--new-password", "bmcpassword n1"), ("--static", "job bmcnetwork n1 apply")] {
        let line = format!("collective discover adopt --yes {option}");
        for member in [
            rack().failing(&[("n2", "inventory", Login)]),
            rack().failing(&[("n2", "inventory", Unreachable)]),
            rack().set("n2", &["id.serial=OTHER-SERIAL"]),
        ] {
            member.run(&line).assert(1, &format!("{read}; {change}"), option);
        }
        let member = rack().failing(&[("n1", "inventory", Login), ("n2", "inventory", Login)]);
        member.run(&line).assert(1, "adopt; inventory n1,n2", option);
    }
    rack().set("n2", &["id.serial=OTHER-SERIAL"]).run("collective discover adopt").assert(1, read, "no option");
}

#[test]
fn adoption_fails_if_a_change_of_a_bmc_fails() {
    for action in ["bmcpassword", "bmcnetwork"] {
        let member = rack().failing(&[("n2", action, Refused)]);
        let answer = member.run("collective discover adopt --new-password --static").answer;
        assert_eq!(answer.code, 1, "{action}: {answer:?}");
    }
}

#[test]
fn an_expired_password_is_changed_once_and_only_with_an_option_that_allows_it() {
    let expired: Failure = ("n2", "inventory", PasswordExpired);
    let renewed = "adopt; inventory n1,n2; bmcpassword n2; inventory n2";
    for (options, failures, code, log) in [
        ("--yes", &[expired][..], 0, "adopt; inventory n1,n2; import n1"),
        ("--static", &[expired], 1, "adopt; inventory n1,n2; import n1; job bmcnetwork n1 apply"),
        ("--new-password", &[expired], 0, &format!("{renewed}; import n1,n2; bmcpassword n1")),
        ("bmc-n1 bmc-n2 --replace", &[expired], 0, &format!("{renewed}; import n1,n2")),
        (
            "--new-password",
            &[expired, ("n2", "bmcpassword", Refused)],
            1,
            &format!("{renewed}; import n1; bmcpassword n1"),
        ),
    ] {
        rack().failing(failures).run(&format!("collective discover adopt {options}")).assert(code, log, options);
    }
}

#[test]
fn a_replacing_adoption_sets_a_random_password_only_where_the_old_bmc_had_one() {
    let line = "collective discover adopt bmc-n1 bmc-n2 --replace";
    let member = || rack().set("n1", &[HAD_RANDOM_PASSWORD]);
    member().run(line).assert(0, "adopt; inventory n1,n2; import n1,n2; bmcpassword n1", "replaced");
    member().failing(&[("n1", "inventory", Login)]).run(line).assert(1, "adopt; inventory n1,n2; import n2", "unread");

    let repeated = member().on(|_, request| {
        matches!(request, Request::Adopt(_)).then(|| Done { changed: Some(false), ..Done::default() }.into())
    });
    repeated.run(line).assert(0, "inventory n1,n2; import n1,n2", "already replaced");
}

#[test]
fn a_replacing_adoption_takes_mac_addresses_only_from_the_nodes_own_verified_bmc() {
    let line = "collective discover adopt bmc-n1 bmc-n2 --replace";
    let mut member = new_board().set("n1", &[&format!("net.card.hwaddr={CARD_MAC}")]);
    member.nics.insert("n2", vec![CARD_MAC]);
    let outcome = member.run(line);
    assert_eq!((outcome.value("n1", "net.hwaddr"), outcome.value("n1", "net.card.hwaddr")), (Some(NEW_MAC), None));

    for (failures, stored) in [(&[][..], BMC_MAC), (&[("n1", "inventory", Login)], OLD_MAC)] {
        let outcome = rack().set("n1", &[&format!("net.bmc.hwaddr={OLD_MAC}")]).failing(failures).run(line);
        assert_eq!(outcome.value("n1", bmc_network::HWADDR), Some(stored), "{:?}", outcome.answer);
    }
}

#[test]
fn a_replacement_contacts_no_bmc_unless_it_may_and_can() {
    for (options, log) in [("--dry-run", ""), ("--dry-run --yes", ""), ("--no-inventory", "set n1")] {
        new_board().run(&format!("collective node replace n1 {options}")).assert(0, log, options);
    }
    let without_bmc = FakeMember::with_nodes("n1").set("n1", &["id.serial=OLD-SERIAL"]);
    without_bmc.run("collective node replace n1").assert(0, "set n1", "no BMC");

    for options in ["", "--yes", "--no-inventory", "--dry-run"] {
        let moving = new_board().set("n1", &[&format!("{}=a move", bmc_network::PENDING)]);
        moving.run(&format!("collective node replace n1 {options}")).assert(75, "", options);
    }
    for options in ["", "--no-inventory", "bmcpass=new"] {
        new_board().at_terminal(&format!("collective node replace n1 {options}"), "n\n").assert(107, "", options);
    }
}

#[test]
fn a_replacement_trusts_a_certificate_only_if_none_is_given_and_the_policy_allows_it() {
    let given = format!("{BMC_CERTIFICATE}=given");
    for (policy, options, failures, code, trusted) in [
        ("tofu", "", &[][..], 0, Some("new-certificate")),
        ("tofu", given.as_str(), &[], 0, Some("given")),
        ("tofu", "", &[("n1", "certificate", Unreachable)], 0, None),
        ("manual", "", &[], 107, None),
        ("manual", "--yes", &[], 107, None),
        ("manual", given.as_str(), &[], 0, Some("given")),
    ] {
        let member = new_board().set("n1", &[&format!("pubkeys.addpolicy={policy}")]).failing(failures);
        let outcome = member.run(&format!("collective node replace n1 {options}"));
        let has_logged_in = outcome.member.log.iter().any(|line| line == "inventory n1");
        let actual = (outcome.answer.code, outcome.value("n1", BMC_CERTIFICATE), has_logged_in);
        assert_eq!(actual, (code, trusted, code == 0), "{policy} {options}: {:?}", outcome.answer);
    }
}

#[test]
fn a_replacement_changes_the_password_once_if_the_old_one_was_random_or_the_bmc_demands_it() {
    let expired: Failure = ("n1", "inventory", PasswordExpired);
    let refused: Failure = ("n1", "bmcpassword", Refused);
    for (values, failures, code, changes) in [
        (&[][..], &[][..], 0, 0),
        (&[], &[expired], 0, 1),
        (&[], &[expired, refused], 1, 1),
        (&[HAD_RANDOM_PASSWORD], &[], 0, 1),
        (&[HAD_RANDOM_PASSWORD], &[expired], 0, 1),
        (&[HAD_RANDOM_PASSWORD], &[refused], 1, 1),
        (&[HAD_RANDOM_PASSWORD], &[("n1", "inventory", Login)], 1, 0),
    ] {
        let outcome = new_board().set("n1", values).failing(failures).run("collective node replace n1");
        let changed = outcome.member.log.iter().filter(|line| *line == "bmcpassword n1").count();
        assert_eq!((outcome.answer.code, changed), (code, changes), "{values:?} {failures:?}: {:?}", outcome.answer);
    }
}

#[test]
fn an_unread_bmc_is_not_replaced_again_if_that_could_clear_its_new_password() {
    for (status, retry) in [(Login, "collective node replace n1"), (PasswordExpired, "collective inventory n1 --store")]
    {
        let member = new_board().failing(&[("n1", "inventory", status), ("n1", "bmcpassword", Refused)]);
        let err = member.run("collective node replace n1").answer.err;
        assert!(err.contains(&format!("once it is connected: {retry}")), "{err}");
    }
}

#[test]
fn the_boot_interface_gets_only_the_mac_addresses_that_no_other_interface_has() {
    const OTHER_MAC: &str = "02:00:00:00:00:04";
    for (options, reported, boot, card, added) in [
        ("", vec![NEW_MAC], Some(NEW_MAC), None, None),
        ("", vec![NEW_MAC, CARD_MAC], Some(NEW_MAC), Some(CARD_MAC), None),
        ("--keep card", vec![NEW_MAC], Some(NEW_MAC), Some(CARD_MAC), None),
        ("", vec![CARD_MAC], None, Some(CARD_MAC), None),
        ("", vec![OLD_MAC, NEW_MAC], Some(OLD_MAC), None, Some(NEW_MAC)),
        (&format!("net.hwaddr={OTHER_MAC}"), vec![NEW_MAC], Some(OTHER_MAC), None, Some(NEW_MAC)),
    ] {
        let mut member = new_board().set("n1", &[&format!("net.card.hwaddr={CARD_MAC}")]);
        member.nics.insert("n1", reported.clone());
        let outcome = member.run(&format!("collective node replace n1 {options}"));
        let actual = ["net.hwaddr", "net.card.hwaddr", "net.nic1.hwaddr"].map(|name| outcome.value("n1", name));
        assert_eq!(actual, [boot, card, added], "{options} {reported:?}: {:?}", outcome.answer);
    }
}

#[test]
fn a_replacement_updates_the_mac_address_of_the_bmc_only_if_the_node_has_one() {
    let line = "collective node replace n1";
    assert_eq!(new_board().run(line).value("n1", bmc_network::HWADDR), None);
    let member = new_board().set("n1", &[&format!("net.bmc.hwaddr={CARD_MAC}")]);
    assert_eq!(member.run(line).value("n1", bmc_network::HWADDR), Some(BMC_MAC));
}

#[test]
fn a_replacement_warns_before_it_clears_the_address_of_an_infiniband_adapter() {
    for (options, warns) in [("", true), ("--keep ib0", false)] {
        let member =
            new_board().set("n1", &["net.ib0.hwaddr=00:02:c9:03:00:00:00:01", "net.ib0.ipv4_address=10.1.0.1"]);
        let err = member.run(&format!("collective node replace n1 --dry-run {options}")).answer.err;
        assert_eq!(err.contains("use --keep ib0"), warns, "{err}");
    }
}
