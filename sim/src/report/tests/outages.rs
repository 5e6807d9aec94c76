//! Tests which outages a report tells apart, and which it joins.

use super::*;

#[test]
fn only_a_short_wait_that_ends_with_a_new_claim_is_a_failover() {
    for (managers, label) in
        [("0ff0", Label::Ok), ("0..0", Label::Outage), ("00ff", Label::Outage), ("0ff0..0", Label::Outage)]
    {
        assert_eq!(observed("", &[&"w".repeat(managers.len())], &[managers]).summary[1].label, label, "{managers}");
    }
    assert!(observed("", &["w"], &["0"]).summary[1].text.starts_with("No node was without a manager"));
}

#[test]
fn a_node_is_reported_separately_unless_a_total_outage_explains_its_wait() {
    for (managers, count, has_own_end) in [
        ("00...000000", 1, false),
        ("00000....00", 1, true),
        ("0....000000", 2, false),
        ("00.00000000", 2, false),
        ("000000.0000", 2, false),
        ("000.......0", 2, false),
    ] {
        let found = observed("", &["www..wwwwww"], &[managers]).notices;
        assert_eq!((found.len(), found[0].message.contains("the last until")), (count, has_own_end), "{managers}");
    }
    assert!(!observed("", &["w.w"], &["0.."]).notices[0].message.contains("until"));
}

#[test]
fn a_short_wait_of_nodes_keeps_its_own_times_during_a_long_total_outage() {
    for managers in ["000000..0000", "..0000000000", "000000......"] {
        let found = observed("", &["............"], &[managers]);
        assert_eq!(notices(&found)[0], (true, "from 0 s onwards no member can write"));
        assert_eq!(found.notices.len(), 2, "{managers}");
    }
}

#[test]
fn a_total_outage_hides_no_other_outage_and_ignores_spare_hosts() {
    let found = observed("", &["w.wwww", "w.ww.?", "------"], &["000000"]);
    assert_eq!(
        notices(&found),
        [(true, "from 1 s to 2 s no member can write"), (false, "from 4 s to 5 s m1 cannot write")]
    );
    assert!(found.summary[0].text.starts_with("Nobody could write for 1 s (not running). m1 could not write for 2 s"));
}

#[test]
fn only_a_member_that_is_stopped_for_the_whole_run_is_left_out() {
    for (fault, count) in [
        ("at = '0s', forever = true, stop = 'm1'", 0),
        ("at = '1s', forever = true, stop = 'm1'", 1),
        ("at = '0s', for = '9s', stop = 'm1'", 1),
        ("at = '0s', forever = true, crash = 'm1'", 1),
    ] {
        assert_eq!(observed(&format!("fault = [{{ {fault} }}]"), &["w", "."], &["0"]).notices.len(), count, "{fault}");
    }
}

#[test]
fn writes_within_a_site_are_mentioned_for_its_members_only() {
    let found = observed("", &["SSSSS", "swwww", "www.w"], &["00000"]);
    let expected = ["from 0 s to 1 s m1 cannot write outside of sites", "from 3 s to 4 s m2 cannot write"];
    assert_eq!(notices(&found), expected.map(|message| (false, message)));
    assert!(found.summary[0].text.ends_with(". m1 could still write within the site."));
    let mostly_down = observed("", &["SSSSS", "s...."], &["00000"]);
    assert!(mostly_down.summary[0].text.ends_with("m1 could write for only part of that time."));
}

#[test]
fn nodes_share_a_sentence_only_if_their_outages_are_alike() {
    for (managers, expected) in [
        (&["f0000", "000f0"][..], "n[0-1] had no manager for 1 s each, at different times"),
        (&["000f0", "f0000"], "n[0-1] had no manager for 1 s each, at different times"),
        (&["fff00", "f0000"], "n[0-1] had no manager for up to 3 s (failover)"),
        (&["ffff0", "f0000"], "n1 had no manager for 1 s (failover)"),
        (&[".0000", "f0000"], "n1 had no manager for 1 s (failover)"),
        (&["0000f", "f0000"], "n1 had no manager for 1 s (failover)"),
        (&["ff0.0"], "at most 2 s at a time (failover)"),
        (&["..00f"], "again from 4 s on (failover)"),
        (&[".....", "0....", "00...", "000.."], "n3 had no manager from 3 s on at the latest."),
        (&[".....", "0....", "00...", "..000"], "n3 had no manager for up to 2 s."),
    ] {
        let text = &observed("", &["wwwww"], managers).summary[1].text;
        assert!(text.contains(expected), "{managers:?}: {text}");
    }
}
