//! Tests that a node which is known by its TPM gets an image in which it can show that TPM.

use super::*;

fn with_tools(has_tpm_tools: Option<bool>) -> Bench {
    Bench { pinned: Some("bee"), ..Bench::with_image(&Record { has_tpm_tools, ..record() }, &[]) }
}

fn deploy(bench: &mut Bench, nodes: &str, profile: &str, anyway: bool) -> Result<String, Refusal> {
    let boot = BootMethod::Later;
    bench.check(&Preflight::Deployment { nodes: nodes.to_owned(), profile: profile.to_owned(), boot, anyway })
}

#[test]
fn a_pinned_node_needs_tpm_tools_in_an_image_that_gets_secrets() {
    for (has_tools, nodes, profile, cause) in [
        (Some(true), "ant,bee", "compute", None),
        (Some(false), "ant,bee", "compute", Some("lacks tpm2-tools, without which bee gets")),
        (Some(false), "ant,bee", "compute/disk", Some("lacks tpm2-tools")),
        (None, "ant,bee", "compute", Some("is not known to have tpm2-tools")),
        (Some(false), "ant", "compute", None),
        (Some(false), "ant,bee", "compute/wipe", None),
        (Some(false), "ant,bee", "live", None),
    ] {
        let mut bench = with_tools(has_tools);
        let live = OsProfile { name: "live".to_owned(), files: BTreeMap::new(), ..bench.image().clone() };
        bench.profiles.insert(live.name.clone(), live);
        assert_verdict(deploy(&mut bench, nodes, profile, false), cause);
        let notes = deploy(&mut bench, nodes, profile, true).expect("it is overridden");
        assert_eq!(notes.contains("tpm2-tools"), cause.is_some(), "{notes}");
    }
}

#[test]
fn overriding_the_lack_of_tpm_tools_skips_no_other_check() {
    let mut bench = with_tools(Some(false));
    bench.set("bee", "id.architecture=aarch64");
    assert_verdict(deploy(&mut bench, "bee", "compute", true), Some("architecture of bee"));
}

#[test]
fn only_a_proven_boot_of_the_same_system_replaces_a_missing_record_of_tpm_tools() {
    for (has_tools, key, value, passes) in [
        (None, "detail", json!(""), true),
        (Some(false), "detail", json!(""), false),
        (None, "trust", json!("host-key"), false),
        (None, "trust", json!(null), false),
        (None, "phase", json!("booting"), false),
        (None, "untrusted", json!(true), false),
        (None, "version", json!("other"), false),
        (None, "version", json!(null), false),
    ] {
        let mut bench = with_tools(has_tools);
        let mut boot = json!({
            "node": "cat", "profile": "compute", "state": "done", "phase": "running", "since_ms": 0, "detail": "",
            "trust": "tpm", "version": format!("{}-of-another-overlay", bench.image().version()),
        });
        boot[key] = value;
        bench.deployments.push(serde_json::from_value(boot).expect("a deployment"));
        assert_verdict(deploy(&mut bench, "bee", "compute", false), (!passes).then_some("tpm2-tools"));
    }
}

#[test]
fn a_new_version_without_tpm_tools_warns_of_its_pinned_nodes() {
    for (has_tpm_tools, node, warns) in [(false, "bee", true), (true, "bee", false), (false, "ant", false)] {
        let mut bench = with_tools(None);
        bench.set(node, "deployment.profile=compute");
        let version = bench.upload_image(&Record { has_tpm_tools: Some(has_tpm_tools), ..record() }, &[]);
        let notes = bench.check(&Preflight::Version(version)).expect("it passes");
        assert_eq!(notes.contains("would boot it without secrets"), warns, "{notes}");
    }
}
