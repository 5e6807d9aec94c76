//! Tests of the order in which a change is checked, stored, sent and committed.

use std::net::UdpSocket;
use std::time::{Duration, Instant};

use collective_types::bmc::RECORD_SEPARATOR;
use collective_types::bmc::network::NetworkReport;

use super::bench::{Bench, Bmc, MAC, NEW, OLD, OnPatch, PASSWORD, settings};
use super::{locate, locate_without_login, normal_mac, show};
use crate::{CommandError, perform};

// Inventories.
const MOVE: &str = "ipv4_address=127.77.0.3";
const MOVE_KNOWN_MAC: &str = "ipv4_address=127.77.0.3 hwaddr=02-00-00-00-00-0A";
const MOVE_WITH_GATEWAY: &str = "ipv4_address=127.77.0.3 ipv4_gateway=127.77.0.1";
const GATEWAY: &str = "ipv4_gateway=127.77.0.1";

// Events.
const APPLIED: &str = "check store send commit";
const LEFT_PENDING: &str = "check store send";

fn bench(inventory: &str) -> Bench {
    Bench::new(&[Bmc::at(OLD)], inventory)
}

fn bench_with(on_patch: OnPatch, inventory: &str) -> Bench {
    Bench::new(&[Bmc { on_patch, ..Bmc::at(OLD) }], inventory)
}

/// Returns a node whose move to [`NEW`] was interrupted.
fn interrupted(bmcs: &[Bmc], inventory: &str) -> Bench {
    Bench::new(bmcs, inventory).with_pending(NEW)
}

#[test]
fn a_mac_address_has_six_bytes_and_is_not_zero() {
    assert_eq!(normal_mac(" 0200.0000.000A ").as_deref(), Some(MAC));
    for text in ["", "00:00:00:00:00:00", "02:00:00:00:0a", "02:00:00:00:00:00:0a", "unknown"] {
        assert_eq!(normal_mac(text), None, "{text}");
    }
}

#[test]
fn a_change_is_stored_before_it_is_sent_and_committed_afterwards() {
    bench(MOVE).expect("move", APPLIED, "ok: 127.77.0.3/8, static");
    bench(GATEWAY).expect("apply", APPLIED, "ok: 127.77.0.2/8, gateway 127.77.0.1, static");
    bench("").expect("move anyway", "", "ok: 127.77.0.2/8, static (unchanged)");
}

#[test]
fn a_dry_run_stores_and_sends_nothing() {
    for words in ["check", "check anyway"] {
        bench(MOVE).expect(words, "check", "ok: would change 127.77.0.2/8, static to 127.77.0.3/8, static");
        bench(GATEWAY).expect(words, "check", "ok: would change");
        interrupted(&[Bmc::at(OLD)], MOVE).expect(words, "", "ok: would complete the change to 127.77.0.3/8");
    }
}

#[test]
fn only_the_mode_move_begins_a_change_of_address() {
    let bench = bench(MOVE);
    bench.expect("apply", "check", "error: this would move the BMC to 127.77.0.3");
    bench.expect("apply anyway", "check", "error: this would move the BMC to 127.77.0.3");
    bench.expect("finish", "", "ok: no change is pending");
    bench.expect("finish anyway", "", "ok: no change is pending");
    for words in ["anyway", "move now", "move anyway now"] {
        bench.expect(words, "", "error: unknown command");
    }
}

#[test]
fn a_risky_change_needs_anyway_in_every_mode() {
    let bench = bench("vlan_id=7");
    for words in ["check", "apply", "move"] {
        bench.expect(words, "check", "error: a new VLAN...add --anyway");
    }
    bench.expect("apply anyway", APPLIED, "ok: 127.77.0.2/8, VLAN 7, static");
}

#[test]
fn nothing_is_sent_unless_the_caller_has_checked_and_stored_the_change() {
    for (step, events) in [("load", ""), ("check", ""), ("store", "check"), ("commit", LEFT_PENDING)] {
        bench(MOVE).failing_at(step).expect("move anyway", events, "error: ...the caller objects");
    }
    let resumed = interrupted(&[Bmc::at(OLD)], MOVE).failing_at("check");
    resumed.expect("move anyway", "", "error: ...the caller objects");
    let arrived = interrupted(&[Bmc::at(NEW)], MOVE).failing_at("commit");
    arrived.expect("finish", "", "error: ...the caller objects");
}

#[test]
fn a_bmc_is_never_moved_to_the_address_of_another_device() {
    let bmcs = [Bmc::at(OLD), Bmc::other_at(NEW)];
    let refusal = "error: ...another device answers at 127.77.0.3";
    for words in ["check", "move", "move anyway"] {
        Bench::new(&bmcs, MOVE).expect(words, "check", refusal);
    }
    for words in ["finish", "move anyway"] {
        interrupted(&bmcs, MOVE).expect(words, "check", refusal);
    }
}

#[test]
fn a_device_that_answers_only_by_udp_occupies_its_address() {
    let bench = bench(MOVE);
    let device = UdpSocket::bind((NEW, bench.access.port)).expect("a free port");
    std::thread::spawn(move || {
        while let Ok((_, sender)) = device.recv_from(&mut [0; 64]) {
            let _ = device.send_to(b"?", sender);
        }
    });
    bench.expect("move", "check", "error: another device answers at 127.77.0.3");
}

#[test]
fn the_gateway_of_a_new_network_must_answer() {
    let inventory = "ipv4_address=127.77.0.2/24 ipv4_gateway=127.77.0.3";
    bench(inventory).expect("apply anyway", "check", "error: ...its gateway 127.77.0.3 does not answer");
    Bench::new(&[Bmc::at(OLD), Bmc::other_at(NEW)], inventory).expect("apply", APPLIED, "ok: 127.77.0.2/24");
}

#[test]
fn a_bmc_behind_nat_is_not_changed() {
    let bench = Bench::new(&[Bmc { address: OLD, ..Bmc::at(NEW) }], GATEWAY);
    bench.expect("move anyway", "", "error: ...only the connected interface is changed");
    bench.expect("", "", "; reached at 127.77.0.2");
}

#[test]
fn a_change_is_discarded_only_if_the_bmc_has_rejected_it() {
    bench_with(|_, _| 400, MOVE).expect("move", "check store send discard", "error: ...it still has 127.77.0.2/8");
    bench_with(|_, _| 500, MOVE).expect("move", LEFT_PENDING, "error: the change is pending");
    bench_with(|_, _| 204, MOVE).expect("move", LEFT_PENDING, "error: the change is pending");
    bench_with(|_, _| 204, GATEWAY).expect("apply", LEFT_PENDING, "error: the change is pending: the BMC still has");
}

#[test]
fn a_change_that_took_effect_despite_an_error_is_committed() {
    for inventory in [MOVE, GATEWAY] {
        bench_with(|bmc, to| bmc.apply(to, 400), inventory).expect("move", APPLIED, "ok: ");
    }
    bench_with(|bmc, to| bmc.apply(to, 500), MOVE).expect("move", APPLIED, "ok: ");
}

#[test]
fn a_move_stays_pending_while_the_bmc_only_reports_the_new_address() {
    let on_patch: OnPatch = |bmc, to| {
        bmc.settings = to;
        400
    };
    bench_with(on_patch, MOVE).expect("move", LEFT_PENDING, "error: the change is pending");
    let undecided = Bmc { address: OLD, on_patch, ..Bmc::at(NEW) };
    interrupted(&[undecided], MOVE).expect("finish", "check send", "error: the change is pending");
}

#[test]
fn a_move_is_not_committed_if_another_bmc_answers_at_the_new_address() {
    let replaced: OnPatch = |bmc, _| {
        *bmc = Bmc::other_at(NEW);
        204
    };
    bench_with(replaced, MOVE).expect("move anyway", LEFT_PENDING, "error: the change is pending: another BMC");
}

#[test]
fn a_restarting_bmc_is_awaited_but_not_one_with_another_password_or_certificate() {
    let restarts: OnPatch = |bmc, _| {
        *bmc = Bmc { restarting_for: 3, ..Bmc::at(NEW) };
        204
    };
    let resets_password: OnPatch = |bmc, _| {
        *bmc = Bmc { password: "factory", ..Bmc::at(NEW) };
        204
    };
    let renews_certificate: OnPatch = |bmc, _| {
        *bmc = Bmc { has_pinned_certificate: false, ..Bmc::at(NEW) };
        204
    };
    for (on_patch, events, result) in [
        (restarts, APPLIED, "ok: "),
        (resets_password, "check store send denied", "error: the change is pending: at 127.77.0.3: wrong user"),
        (renews_certificate, LEFT_PENDING, "error: the change is pending: at 127.77.0.3: the BMC's certificate"),
    ] {
        let mut bench = bench_with(on_patch, MOVE);
        bench.access.timeouts.machine = Duration::from_secs(10);
        bench.expect("move", events, result);
    }
}

#[test]
fn a_bmc_at_its_desired_address_is_recognized_by_its_mac_address() {
    let leased = Bmc { settings: settings("127.77.0.3/8, DHCP"), ..Bmc::at(NEW) };
    Bench::new(&[leased], MOVE_KNOWN_MAC).expect("move", APPLIED, "ok: 127.77.0.3/8, static");
    Bench::new(&[Bmc::at(NEW)], MOVE_KNOWN_MAC).expect("move", "check store commit", "ok: 127.77.0.3/8, static");
    Bench::new(&[leased], MOVE_KNOWN_MAC).expect("apply", "check", "error: this would move the BMC");

    Bench::new(&[leased], MOVE).expect("move anyway", "", "error: the BMC does not answer");
    Bench::new(&[Bmc::other_at(NEW)], MOVE_KNOWN_MAC).expect("move anyway", "", "error: the BMC does not answer");
    let locked_out = Bmc { password: "other", ..Bmc::at(OLD) };
    Bench::new(&[locked_out, leased], MOVE_KNOWN_MAC).expect("move anyway", "denied", "error: wrong user");
}

#[test]
fn an_interrupted_change_is_sent_again_unless_it_has_arrived() {
    for words in ["finish", "apply"] {
        interrupted(&[Bmc::at(OLD)], MOVE).expect(words, "check send commit", "ok: 127.77.0.3/8, static");
        interrupted(&[Bmc::at(NEW)], MOVE).expect(words, "commit", "ok: 127.77.0.3/8, static");
    }
}

#[test]
fn an_interrupted_change_is_not_sent_if_the_inventory_has_changed() {
    for words in ["finish", "move anyway"] {
        interrupted(&[Bmc::at(OLD)], MOVE_WITH_GATEWAY).expect(words, "", "error: ...the inventory no longer asks for");
    }
    interrupted(&[Bmc::at(NEW)], MOVE_WITH_GATEWAY).expect("finish", "commit", "ok: 127.77.0.3/8, static");
    let twice = format!("commit {APPLIED}");
    interrupted(&[Bmc::at(NEW)], MOVE_WITH_GATEWAY).expect("apply", &twice, "ok: 127.77.0.3/8, gateway 127.77.0.1");
}

#[test]
fn a_bmc_has_time_to_apply_an_interrupted_change_before_its_rejection_counts() {
    let mut bench = bench_with(|_, _| 400, MOVE).with_pending(NEW);
    bench.access.timeouts.recovery = Duration::from_millis(200);
    let began = Instant::now();
    bench.expect("finish", "check send discard", "error: ...it still has");
    assert!(began.elapsed() >= bench.access.timeouts.recovery);
}

#[test]
fn an_interrupted_change_is_never_completed_on_another_bmc() {
    for address in [OLD, NEW] {
        interrupted(&[Bmc::other_at(address)], MOVE).expect("move anyway", "", "error: ...another BMC (02:");
    }
    let without_mac = Bmc { mac: "", ..Bmc::at(OLD) };
    interrupted(&[without_mac], MOVE).expect("finish", "", "error: ...another BMC (unknown)");
    interrupted(&[Bmc::other_at(OLD), Bmc::at(NEW)], MOVE).expect("finish", "commit", "ok: ");
}

#[test]
fn commands_find_the_bmc_at_either_address_of_a_pending_move() {
    let found = |bmcs: &[Bmc]| locate(&interrupted(bmcs, MOVE).access).map(|access| access.host.clone());
    assert_eq!(found(&[Bmc::at(OLD), Bmc::other_at(NEW)]), Ok(OLD.to_string()));
    assert_eq!(found(&[Bmc::other_at(OLD), Bmc::at(NEW)]), Ok(NEW.to_string()));
    assert_eq!(found(&[Bmc { password: "other", ..Bmc::at(OLD) }]), Err(CommandError::Login));
    assert_eq!(found(&[Bmc { password: "other", ..Bmc::at(NEW) }]), Err(CommandError::Login));
    assert!(matches!(found(&[]), Err(CommandError::Unreachable(_))));

    let staying = Bench::new(&[], "").with_pending(OLD);
    assert!(locate(&staying.access).is_ok(), "the address is not in doubt");
}

#[test]
fn no_command_reaches_another_bmc_while_a_move_is_pending() {
    let bench = interrupted(&[Bmc::other_at(OLD)], MOVE);
    for words in [&["power", "off"][..], &["power"], &["network"], &["bios", "show"]] {
        let error = perform(words, &bench.access).expect_err("it is another BMC");
        assert!(error.to_string().starts_with("another BMC"), "{words:?}: {error}");
    }
    for words in [&["health"][..], &["firmware", "drift"]] {
        let (output, code) = perform(words, &bench.access).expect("a verdict");
        assert!(code == 3 && output.contains("another BMC"), "{words:?}: {output}");
    }
}

#[test]
fn a_moved_bmc_is_found_with_the_password_of_an_unfinished_change() {
    let mut bench = interrupted(&[Bmc::at(NEW)], MOVE);
    bench.access.password = "former".to_owned();
    bench.access.next_password = Some(PASSWORD.to_owned());
    assert_eq!(locate(&bench.access).map(|access| access.password.clone()).as_deref(), Ok(PASSWORD));
}

#[test]
fn without_a_login_the_expected_certificate_locates_the_bmc_or_else_any_response() {
    let unpinned = |address| Bmc { has_pinned_certificate: false, ..Bmc::at(address) };
    for (bmcs, address) in [
        (&[Bmc::at(OLD)][..], OLD),
        (&[unpinned(OLD)], OLD),
        (&[unpinned(NEW)], NEW),
        (&[Bmc::at(OLD), unpinned(NEW)], OLD),
        (&[unpinned(OLD), Bmc::at(NEW)], NEW),
    ] {
        assert_eq!(locate_without_login(&interrupted(bmcs, MOVE).access).host, address.to_string());
    }
    let moved = interrupted(&[Bmc::at(NEW)], MOVE);
    assert!(perform(&["ping"], &moved.access).is_ok() && perform(&["certificate"], &moved.access).is_ok());
    assert!(perform(&["ping"], &interrupted(&[], MOVE).access).is_err());
}

#[test]
fn the_report_says_whether_the_bmc_differs_from_the_inventory() {
    for (inventory, line, differs) in [
        ("", "127.77.0.2/8, static\n", false),
        (MOVE, "127.77.0.2/8, static; should be 127.77.0.3/8, static\n", true),
        ("ipv4_method=dhcp", "127.77.0.2/8, static; should be DHCP\n", true),
    ] {
        let mut bench = bench(inventory);
        assert_eq!(show(&bench.access), Ok((line.to_owned(), 0)));
        bench.access.prints_values = true;
        let (output, _) = show(&bench.access).expect("it answers");
        let typed = output.split_once(RECORD_SEPARATOR).expect("a typed line").1;
        assert_eq!(serde_json::from_str::<NetworkReport>(typed).expect("a report").differs, differs);
    }
}
