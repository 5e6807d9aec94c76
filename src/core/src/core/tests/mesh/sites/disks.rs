//! Tests of what the status and refusals say when full or hung disks stop the collective or a site.

use collective_api::call;
use collective_protocols::fitness::Faults;

use super::*;
use crate::core::Input;

fn set_faults(mesh: &mut Mesh, number: u8, faults: &[(Fault, &str)]) {
    let faults: Faults = faults.iter().map(|(fault, detail)| (*fault, (*detail).to_owned())).collect();
    let member = mesh.member(number);
    member.core.apply(Input::Faults(faults), member.now);
    member.handle(Event::Wake);
    mesh.pass(LEASE);
}

fn three_voters() -> Mesh {
    let mut mesh = Mesh::start_in(&voters(3), &[]);
    mesh.pass(LEASE * 2);
    mesh.define("n1", &[]);
    mesh
}

#[test]
fn power_control_is_reported_as_blocked_only_while_no_majority_stores_audit_records() {
    let mut mesh = three_voters();
    set_faults(&mut mesh, 3, &[(Fault::AuditLogUnwritable, "")]);
    mesh.assert_alert(1, "audit-log-unwritable", "m3");
    assert_eq!(mesh.alert(1, "actions-blocked"), None);

    set_faults(&mut mesh, 2, &[(Fault::AuditLogUnwritable, "")]);
    mesh.assert_alert(1, "actions-blocked", "power control");
    assert!(mesh.view(1).status().stores_writes());
    assert_eq!(mesh.outcome_on(1, set("n1", "custom.a=1")), Ok(()));

    set_faults(&mut mesh, 3, &[]);
    assert_eq!(mesh.alert(1, "actions-blocked"), None);
}

#[test]
fn a_blocked_site_is_named_and_a_blocked_head_office_names_the_remedy_for_sites() {
    let mut mesh = Mesh::with_leeds();
    set_faults(&mut mesh, 2, &[(Fault::AuditLogUnwritable, "")]);
    mesh.assert_alert(1, "actions-blocked", "at site leeds");

    set_faults(&mut mesh, 2, &[]);
    set_faults(&mut mesh, 1, &[(Fault::DiskHung, "")]);
    mesh.assert_alert(2, "actions-blocked", "outside of sites");
    let hint = mesh.alert(2, "store-majority").expect("writes are blocked").hint;
    assert!(hint.contains("stop collectived on m1"), "{hint}");
    assert_eq!(mesh.outcome_on(2, set("n1", "custom.a=1")), Err(ErrorCode::TryAgain));

    mesh.stop(1);
    mesh.until(|mesh| mesh.view(2).cx.is_autonomous);
    assert_eq!(mesh.outcome_on(2, set("n1", "custom.a=1")), Ok(()));
    assert_eq!(mesh.alert(2, "store-majority"), None);
    assert_eq!(mesh.alert(2, "actions-blocked"), None);
}

#[test]
fn a_write_may_be_repeated_after_hung_disks_but_not_after_full_ones() {
    for (fault, expected) in [(Fault::DiskHung, ErrorCode::TryAgain), (Fault::DiskFull, ErrorCode::Failure)] {
        let mut mesh = three_voters();
        set_faults(&mut mesh, 3, &[(fault, "")]);
        set_faults(&mut mesh, 2, &[(fault, "")]);
        assert_eq!(mesh.outcome_on(1, set("n1", "custom.a=1")), Err(expected), "{fault:?}");
    }
}

#[test]
fn a_disk_that_reports_an_error_is_called_neither_full_nor_silent() {
    let mut mesh = three_voters();
    set_faults(
        &mut mesh,
        3,
        &[(Fault::DiskFull, "EROFS"), (Fault::DiskHung, "EROFS"), (Fault::AuditLogUnwritable, "")],
    );
    let mut health = mesh.view(1).status().health;
    health.retain(|finding| finding.message.starts_with("m3 cannot") && finding.code != "unfit-manager");
    let messages: Vec<_> = health.iter().map(|finding| finding.message.as_str()).collect();
    assert_eq!(messages, ["m3 cannot write to its database, because its disk reports an error: EROFS"]);
}

#[test]
fn a_forecast_promises_no_failover_at_a_site_while_the_voters_renew_leases_but_cannot_store() {
    let mut mesh = Mesh::start(&[Voter, Nonvoting, Nonvoting, Nonvoting], &[]);
    mesh.define("n1", &["collective.managercandidates=m2,m3,m4", "collective.manager=m4"]);
    let site = json!({"request": "add-site", "site": "leeds", "members": "m[2-4]", "nodes": "n1"});
    assert_eq!(mesh.outcome_on(1, site), Ok(()));
    mesh.pass(LEASE * 4);
    // Returns how many groups of nodes move, and how many get no manager.
    let forecast = |mesh: &Mesh, lost: &[&str]| {
        let lose = lost.iter().map(|name| name.parse().expect("a name")).collect();
        let Response::Forecast(forecast) = mesh.view(2).answer_query(&call::WhatIf { lose }.into()) else {
            panic!("no forecast");
        };
        [forecast.moves.len(), forecast.stranded.len()]
    };
    assert_eq!(forecast(&mesh, &["m4"]), [1, 0]);

    set_faults(&mut mesh, 1, &[(Fault::DiskHung, "")]);
    mesh.pass(LEASE * 4);
    assert_eq!(forecast(&mesh, &["m4"]), [0, 1]);
    assert_eq!(forecast(&mesh, &["m3"]), [0, 0], "a node that keeps its manager needs no write");
    assert_eq!(forecast(&mesh, &["m1", "m4"]), [1, 0], "without the voter, the site writes by itself");
}
