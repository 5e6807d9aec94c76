//! Tests of repeated imports: renames by identity, `--prune` and `--check`.

use super::{UUID, mac, saw, start, words};

#[test]
fn a_known_machine_under_a_new_name_is_offered_as_a_rename() {
    let member = start();
    member.import("list.csv", b"name,serial\nold1,AB12CD3\nn2,AB12CD4\n", &[]).good();
    member.ok(&words("attrib old1 bmc=192.0.2.1 bmcpass=hush-1"));
    let renamed = b"name,serial\nnew1,AB12CD3\nn2,AB12CD4\n";
    let offer = member.import("list.csv", renamed, &["--dry-run"]);
    assert!(offer.stderr.contains("old1") && offer.stderr.contains("with -y"), "{offer:?}");
    let preview = member.import("list.csv", renamed, &["-y", "--dry-run"]);
    assert!(!preview.stderr.contains("new node") && !preview.stdout.contains("id.serial"), "{preview:?}");
    assert!(preview.good().contains("node old1: renamed to new1"));
    assert_eq!(member.ok(&words("-q node list")), "n2\nold1\n");

    member.import("list.csv", renamed, &["-y"]).good();
    assert_eq!(member.ok(&words("-q node list")), "n2\nnew1\n");
    assert_eq!(member.attribute("new1", "hardwaremanagement.manager").as_deref(), Some("192.0.2.1"));
    assert!(member.ok(&words("attrib new1 bmcpass --reveal")).contains("hush-1"));
}

#[test]
fn prune_removes_only_the_memberships_and_values_that_left_the_file() {
    let member = start();
    member.import("list.csv", b"name,groups,rack,owner\nn1,web,r1,ann\nn2,db,r2,bob\n", &[]).good();
    member.ok(&words("group define local"));
    member.ok(&words("attrib n2 groups=db,local info.note=typed"));
    let next = b"name,groups,rack\nn1,web,r1\nn2,web,\n";
    member.import("list.csv", next, &[]).good();
    assert_eq!(member.attribute("n2", "location.rack").as_deref(), Some("r2"));

    member.import("list.csv", next, &["--prune"]).good();
    assert_eq!((member.attribute("n2", "location.rack"), member.attribute("n1", "custom.owner")), (None, None));
    assert_eq!(member.attribute("n2", "info.note").as_deref(), Some("typed"));
    let groups = member.attribute("n2", "groups").expect("it has groups");
    assert!(groups.contains("web") && groups.contains("local") && !groups.contains("db"), "{groups}");
}

#[test]
fn shifted_rows_are_reported() {
    let member = start();
    member.import("list.csv", b"name,serial\nn1,AB12CD1\nn2,AB12CD2\n", &[]).good();
    let shifted = member.import("list.csv", b"name,serial\nn2,AB12CD1\nn3,AB12CD2\n", &["--dry-run"]);
    assert!(shifted.stderr.contains("warning: n2 gets the serial number AB12CD1 of n1"), "{shifted:?}");
}

#[test]
fn prune_keeps_what_adoption_stored() {
    let member = start();
    let file = format!("name,groups,mac,uuid\nn1,web,{},\nn2,web,{},\n", mac(1), mac(2));
    member.import("list.csv", file.as_bytes(), &[]).good();
    saw(&member, 1, &format!("--uuid {UUID}"));
    member.ok(&words("discover adopt"));
    member.import("list.csv", file.as_bytes(), &["--prune"]).good();
    assert_eq!(member.attribute("n1", "id.uuid").as_deref(), Some(UUID));
}

#[test]
fn prune_keeps_a_reserved_node_without_anyway() {
    let member = start();
    member.import("list.csv", b"name,groups\nn1,web\nn2,web\nn3,web\n", &[]).good();
    member.ok(&words("reserve n2 --for 1h benchmark"));
    let next = b"name,groups\nn1,web\n";
    let kept = member.import("list.csv", next, &["--prune", "-y"]);
    assert!(kept.stderr.contains("n2: missing from the file, but reserved"), "{kept:?}");
    assert_eq!(member.ok(&words("-q node list")), "n1\nn2\n");
    member.import("list.csv", next, &["--prune", "--anyway"]).good();
    assert_eq!(member.ok(&words("-q node list")), "n1\n");
}

#[test]
fn check_prints_the_differences_and_changes_nothing() {
    let member = start();
    let file = b"name,groups,rack\nn1,web,r1\n";
    member.import("list.csv", file, &[]).good();
    member.import("list.csv", file, &["--check", "--prune"]).good();
    member.ok(&words("node define n2 groups=web"));
    member.import("list.csv", file, &["--check"]).good();
    let extra = member.import("list.csv", file, &["--check", "--prune"]);
    assert!(extra.code == 1 && extra.stdout.contains("n2: removed"), "{extra:?}");

    member.import("list.csv", b"name,groups,ip\nn1,web,999.1.1.1\n", &["--check"]).refused(65);

    member.ok(&words("attrib n1 location.rack=r9"));
    let changed = member.import("list.csv", file, &["--check"]);
    assert!(changed.code == 1 && changed.stdout.contains("location.rack=r1"), "{changed:?}");
    assert_eq!(member.attribute("n1", "location.rack").as_deref(), Some("r9"));
    assert_eq!(member.ok(&words("-q node list")), "n1\nn2\n");
}
