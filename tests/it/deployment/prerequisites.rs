//! Tests what a command does if its member fails a preparatory request.

use collective_api::{ErrorCode, Refusal};
use serde_json::json;

use super::routes::post;
use super::*;
use crate::cli::scripted::ScriptedMember;

/// Returns a proxy of a member that fails one kind of request.
fn failing(member: &TestMember, kind: &'static str, code: ErrorCode) -> ScriptedMember {
    let socket = member.socket();
    ScriptedMember::start(move |request| {
        if request.kind() == kind {
            return Some(Refusal::new(code, "refused by the proxy", "").into());
        }
        Some(serde_json::from_value(post(clean("curl"), &socket, "/v1/requests", &json!(request))).expect("a response"))
    })
}

/// Returns the command that stores the overlay `site` with one template.
fn store_overlay(member: &TestMember, template: &str) -> String {
    let dir = member.home().join("site");
    fs::create_dir_all(&dir).expect("our directory");
    fs::write(dir.join("list.j2"), template).expect("our directory");
    format!("os overlay site {} --create", dir.display())
}

#[test]
fn an_overlay_whose_groups_cannot_be_protected_is_not_stored() {
    test_support::require!("curl");
    let (member, _service) = one_member();
    let broken = failing(&member, "record-overlay-groups", ErrorCode::Failure);
    broken.run(&store_overlay(&member, "plain")).good();
    let line = store_overlay(&member, "{{ groups.gpu }}");
    broken.run(&line).refused(1);
    assert_eq!(broken.received("stage-profile").len(), 1);
}

#[test]
fn a_deployment_needs_its_preview_but_another_job_goes_on_without_one() {
    test_support::require!("curl");
    let (member, _service, _machines) = one_member_with_machines();
    for kind in ["actions", "preview"] {
        let proxy = failing(&member, kind, ErrorCode::NoQuorum);
        proxy.run("deploy n1 tiny --dry-run").refused(ErrorCode::NoQuorum.exit().into());
        proxy.run("power n1 reboot --dry-run").good();
    }
    let proxy = failing(&member, "preview", ErrorCode::BadData);
    proxy.run("power n1 reboot --dry-run").refused(65);
    proxy.run("power n1 off --dry-run").good();
}
