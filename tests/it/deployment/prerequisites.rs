//! Tests what a command does if its member is too old for a preparatory request, or fails it.

use collective_api::{ErrorCode, Refusal};
use serde_json::json;

use super::routes::post;
use super::*;
use crate::scripted::ScriptedMember;

/// Returns a proxy of a member that fails one kind of request. Without a code, it does not know that request.
fn failing(member: &TestMember, kind: &'static str, code: Option<ErrorCode>) -> ScriptedMember {
    let socket = member.socket();
    ScriptedMember::start(move |request| {
        if request.kind() == kind {
            return Some(Refusal::new(code?, "refused by the proxy", "").into());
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
fn an_overlay_is_stored_but_not_staged_through_an_older_member() {
    test_support::require!("curl");
    let (member, _service) = one_member();
    let older = failing(&member, "revisions", None);
    older.run(&store_overlay(&member, "current")).good();
    older.run(&(store_overlay(&member, "staged") + " --stage")).refused(ErrorCode::VersionMismatch.exit().into());
    assert_eq!(older.received("stage-profile").len(), 1);
}

#[test]
fn an_overlay_whose_groups_cannot_be_protected_is_stored_only_on_an_older_member_and_with_a_warning() {
    test_support::require!("curl");
    let (member, _service) = one_member();
    let broken = failing(&member, "record-overlay-groups", Some(ErrorCode::Failure));
    broken.run(&store_overlay(&member, "plain")).good();
    let line = store_overlay(&member, "{{ groups.gpu }}");
    broken.run(&line).refused(1);
    let output = failing(&member, "record-overlay-groups", None).run(&line);
    assert!(output.code == 0 && output.stderr.contains("tenants can join"), "{output:?}");
}

#[test]
fn a_deployment_needs_its_preview_but_another_job_goes_on_without_one() {
    test_support::require!("curl");
    let (member, _service, _machines) = one_member_with_machines();
    for kind in ["actions", "preview"] {
        let proxy = failing(&member, kind, Some(ErrorCode::NoQuorum));
        proxy.run("deploy n1 tiny --dry-run").refused(ErrorCode::NoQuorum.exit().into());
        proxy.run("power n1 reboot --dry-run").good();
    }
    let proxy = failing(&member, "preview", Some(ErrorCode::BadData));
    proxy.run("power n1 reboot --dry-run").refused(65);
    proxy.run("power n1 off --dry-run").good();
}
