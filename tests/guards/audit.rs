//! What the audit log shows of the requests that change the revisions of nodes.

use collective_api::internal;
use collective_api::revision::JobWrite;
use collective_planner::audit_text;

use super::*;

/// Returns the target and the arguments in the audit record of a request.
fn recorded(request: &Request) -> String {
    let (target, arguments) = audit_text::of(request, &MemberName::new("mgt1").expect("a name"), request.kind());
    [vec![target], arguments].concat().join(" ")
}

#[test]
fn a_record_names_the_nodes_and_the_profile_of_its_request() {
    for (line, expected) in [
        (r#"roll-back-profile {"profile":"compute","version":"3f2a"}"#, "compute 3f2a"),
        (r#"record-sync {"node":"n1","revision":"compute@3f2a"}"#, "n1 compute@3f2a"),
        (r#"allow-private-files {"profile":"site","nodes":"rack1"}"#, "rack1 site"),
        (r#"record-overlay-groups {"profile":"site","sha256":"00","groups":["nfs"]}"#, "site"),
        (r#"record-authority {"node":"n1","public_key":"ssh-ed25519 AAAA"}"#, "n1"),
        (r#"expire-deployment {"node":"n1"}"#, "n1"),
        ("status", ""),
    ] {
        assert_eq!(recorded(&request(line)), expected, "{line}");
    }
}

#[test]
fn the_records_of_a_job_distinguish_arming_from_disarming_and_the_result_of_a_check() {
    for (write, expected) in [
        (JobWrite::Arm, "n1 os"),
        (JobWrite::Disarm, "n1 --cancel"),
        (JobWrite::Reject, "n1 (failed check)"),
        (JobWrite::Promote, "n1 (passed check)"),
    ] {
        let profile = Some("os".to_owned());
        let request =
            Request::from(internal::ArmForJob { nodes: "n1".to_owned(), job: "j1".to_owned(), profile, write });
        assert_eq!(recorded(&request), expected);
    }
}
