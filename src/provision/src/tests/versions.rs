//! Tests the checks before a profile gets another version.

use collective_api::call;
use collective_boot::overlay::NAMED_MAX;

use super::*;

fn in_use(mut bench: Bench) -> Bench {
    bench.set("ant", "deployment.profile=compute");
    bench.set("bee", "deployment.profile=compute/disk");
    bench
}

fn import(bench: &mut Bench, record: &Record, templates: &[(&str, &str)]) -> Result<String, Refusal> {
    let version = bench.upload_image(record, templates);
    bench.check(&Preflight::Version(version))
}

fn unbootable_record() -> Record {
    let mut record = record();
    record.masked_units.insert("systemd-udevd.service".to_owned());
    record
}

fn rollback() -> Request {
    Request::RollBackProfile(call::RollBackProfile {
        profile: "compute".to_owned(),
        version: None,
        system: false,
        overlay: false,
    })
}

#[test]
fn a_syntax_error_is_refused_even_in_a_new_profile() {
    let mut bench = Bench::default();
    let mut version = bench.upload_image(&record(), &[]);
    version.templates.insert("answers".to_owned(), "{% if".to_owned());
    assert_verdict(bench.check(&Preflight::Version(version)), Some("answers"));
}

#[test]
fn only_new_files_of_a_profile_in_use_must_be_on_a_boot_service() {
    let mut bench = Bench::new();
    let current = bench.image().clone();
    let changed = bench.upload_image(&Record::default(), &[]);
    bench.service.files.remove(&changed.files[IMAGE_FILE].sha256);
    assert_verdict(bench.check(&Preflight::Version(changed.clone())), None);
    bench = in_use(bench);
    assert_eq!(bench.check(&Preflight::Version(changed.clone())).expect_err("no image").code, ErrorCode::TryAgain);

    bench.service.files.clear();
    bench.set("ant", "deployment.profile=new");
    assert_verdict(bench.check(&Preflight::Version(OsProfile { name: "new".to_owned(), ..changed })), None);
    assert_verdict(bench.check(&Preflight::Version(current)), None);
}

#[test]
fn a_version_without_files_is_not_checked_against_the_overlays_of_the_image_that_it_replaces() {
    let mut bench = in_use(Bench::new());
    bench.add_overlay("site", &[("/etc/motd", NEEDS_RACK)]);
    bench.set("ant", &format!("{OVERLAYS}=site"));
    let version = OsProfile { files: BTreeMap::new(), ..bench.image().clone() };
    assert_verdict(bench.check(&Preflight::Version(version)), None);
}

#[test]
fn a_rollback_needs_the_files_of_its_version_but_its_preview_does_not() {
    let request = rollback();
    assert!(Preflight::for_request(&request.to_dry_run()).is_none());
    let rollback = Preflight::for_request(&request).expect("it is checked");
    let mut bench = Bench::new();
    assert_verdict(bench.check(&rollback), None);
    bench.service.files.clear();
    assert_eq!(bench.check(&rollback).expect_err("no files").code, ErrorCode::TryAgain);
}

#[test]
fn a_rollback_of_one_part_must_pass_the_checks_of_a_new_overlay() {
    let mut with_directory = record();
    with_directory.directories.insert("/etc/site".to_owned());
    let broken = [("/etc/site", NEEDS_RACK)];
    for (earlier_record, earlier_files, returns_system, cause) in [
        (&with_directory, &[][..], true, Some("a directory in the image")),
        (&Record::default(), &[], true, None),
        (&Record::default(), &[("/etc/other", NEEDS_RACK)], false, Some("for ant")),
        (&Record::default(), &[("/etc/other", "text")], false, None),
    ] {
        let mut bench = in_use(Bench::with_image(&record(), &broken));
        let present = bench.image().clone();
        let earlier = bench.upload_image(earlier_record, earlier_files);
        let made = if returns_system { earlier.with_overlay_of(&present) } else { present.with_overlay_of(&earlier) };
        bench.combination = Some(made.version());
        bench.earlier.insert(earlier.version(), earlier);
        assert_verdict(bench.check(&Preflight::Switch(Box::new(rollback()))), cause);
    }
}

#[test]
fn a_version_is_refused_for_a_new_fault_but_not_for_one_in_its_unchanged_part() {
    let broken = [("/etc/key", NEEDS_RACK)];
    let mut bench = in_use(Bench::new());
    assert_verdict(import(&mut bench, &unbootable_record(), &[]), Some("could not boot it"));
    assert_verdict(import(&mut bench, &record(), &broken), Some("/etc/key"));
    let mut bench = in_use(Bench::with_image(&unbootable_record(), &broken));
    assert_eq!(import(&mut bench, &unbootable_record(), &[]), Ok(String::new()));
    assert_eq!(import(&mut bench, &record(), &broken), Ok(String::new()));
}

#[test]
fn nodes_of_another_architecture_block_an_image_unless_they_could_not_boot_it_before_and_others_can() {
    let built_for = |architecture| Record { architecture: Some(architecture), ..Record::default() };
    let mut bench = in_use(Bench::new());
    bench.set("ant", "id.architecture=x86_64");
    bench.set("bee", "id.architecture=aarch64");
    let notes = import(&mut bench, &built_for(Architecture::X86_64), &[]).expect("it passes");
    assert!(notes.contains("bee cannot boot it"), "{notes}");
    assert_verdict(import(&mut bench, &built_for(Architecture::Aarch64), &[]), Some("architecture of ant"));
    bench.set("ant", "id.architecture=aarch64");
    assert_verdict(import(&mut bench, &built_for(Architecture::X86_64), &[]), Some("architecture of ant,bee"));
}

#[test]
fn a_named_overlay_must_render_for_each_node_whose_list_of_overlays_is_valid() {
    let mut bench = in_use(Bench::new());
    let names: Vec<_> = (0..NAMED_MAX).map(|number| format!("extra{number}")).collect();
    for name in names.iter().map(String::as_str).chain(["site"]) {
        bench.add_overlay(name, &[]);
    }
    let version = Preflight::Version(bench.upload_overlay("site", overlay(&[("/etc/motd", NEEDS_RACK)])));
    for valid in ["extra0", &names[1..].join(",")] {
        bench.set("bee", &format!("{OVERLAYS}=site,{valid}"));
        assert_verdict(bench.check(&version), Some("for bee"));
    }
    for invalid in ["typo", "compute", &names.join(",")] {
        bench.set("bee", &format!("{OVERLAYS}=site,{invalid}"));
        assert!(bench.check(&version).expect(invalid).contains("not checked for bee"));
    }
}

#[test]
fn a_new_overlay_must_render_for_the_nodes_that_already_name_it() {
    let mut bench = in_use(Bench::new());
    bench.set("bee", &format!("{OVERLAYS}=site"));
    let verdict = crate::preview::check_overlay(&mut bench, "site", &overlay(&[("/etc/motd", NEEDS_RACK)]));
    assert_verdict(verdict.map(|()| String::new()), Some("for bee"));
}

#[test]
fn an_image_that_cannot_boot_has_only_a_warning_while_no_node_has_it() {
    let mut bench = Bench::new();
    assert_eq!(crate::preflight::check_image(&mut bench, "compute", &unbootable_record(), &overlay(&[])), Ok(()));
    assert!(bench.notes.concat().contains("is masked"), "{:?}", bench.notes);
}
