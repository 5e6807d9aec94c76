//! Tests how stored files are fetched, and who gets the private files of overlays.

use collective_api::revision::Revision;

use super::*;
use crate::preview::Preview;
use crate::services::{fetch_large, fetch_small};

#[test]
fn only_the_private_files_of_withheld_overlays_are_left_out() {
    let mut bench = Bench::with_image(&record(), &[("/image.key", "")]);
    bench.add_overlay("site", &[("/site.key", ""), ("/site.conf", "")]);
    bench.add_overlay("plain", &[("/plain.conf", "")]);
    bench.set("ant", &format!("{OVERLAYS}=site,plain"));
    let revision = Revision::parse("compute@1+site@1+plain@1").expect("a revision");
    let (preview, stripped) =
        Preview::load_revision(&mut bench, "compute", "ant", &revision, &["site", "plain"]).expect("it loads");
    assert_eq!(Vec::from_iter(preview.overlay.entries.keys()), ["/image.key", "/plain.conf", "/site.conf"]);
    assert_eq!(stripped, ["site"]);
}

#[test]
fn an_overlay_is_checked_without_the_right_to_read_the_private_files_beside_it() {
    let mut bench = Bench::with_image(&record(), &[("/image.key", "")]);
    bench.add_overlay("site", &[]);
    bench.set("ant", &format!("deployment.profile=compute {OVERLAYS}=site"));
    let version = Preflight::Version(bench.upload_overlay("site", overlay(&[("/site.key", "")])));
    assert_eq!(bench.check(&version), Ok(String::new()));
    bench.denies_secrets = true;
    assert!(bench.check(&version).expect("it passes").contains("not rendered"));
    assert_eq!(crate::preview::check_overlay(&mut bench, "site", &overlay(&[("/site.conf", "")])), Ok(()));
}

#[test]
fn a_fetched_file_with_another_hash_is_rejected() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut bench = Bench::new();
    let image = bench.image().clone();
    let file = &image.files[IMAGE_FILE];
    assert!(matches!(fetch_small(&mut bench, file), Ok(Some(_))));
    assert_eq!(fetch_large(&mut bench, &image, IMAGE_FILE, dir.path()), Ok(()));
    bench.service.files.get_mut(&file.sha256).expect("the file")[0] ^= 1;
    assert_eq!(fetch_small(&mut bench, file), Ok(None));
    assert_eq!(fetch_large(&mut bench, &image, IMAGE_FILE, dir.path()).expect_err("damage").code, ErrorCode::TryAgain);
}

#[test]
fn a_node_on_an_earlier_revision_gets_the_files_of_that_image() {
    let mut bench = Bench::with_image(&record(), &[("/new.conf", "")]);
    let old = bench.upload_image(&record(), &[("/old.conf", "")]);
    bench.earlier.insert("1".to_owned(), old);
    let revision = Revision::parse("compute@1").expect("a revision");
    let (preview, _) = Preview::load_revision(&mut bench, "compute", "ant", &revision, &[]).expect("it loads");
    assert_eq!(Vec::from_iter(preview.overlay.entries.keys()), ["/old.conf"]);
}

#[test]
fn trust_in_an_unknown_group_causes_a_warning_and_no_failure() {
    let mut bench = Bench::new();
    bench.set("ant", &format!("ssh.trustnodes={UNKNOWN_GROUP}"));
    bench.set("bee", "ssh.trustnodes=ant");
    let mut preview = Preview::without_overlay(&mut bench, "compute", Some("ant,bee")).expect("it loads");
    assert_eq!(preview.load_other_nodes(&mut bench), Ok(()));
    assert!(matches!(&bench.notes[..], [note] if note.starts_with("! ant: ssh.trustnodes")), "{:?}", bench.notes);
}
