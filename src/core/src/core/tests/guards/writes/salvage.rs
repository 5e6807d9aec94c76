//! What a damaged member merges and reports, and when another member has fetched all of that (R14).

use collective_db::Salvage;
use collective_protocols::facts::SalvageReport;

use super::*;
use crate::core::tests::guards::leases::{facts, gossip};

/// Returns the facts of m2, whose documents differ from those of m1.
fn salvaged(rounds: u32) -> Facts {
    let salvage = Some(SalvageReport { rounds, ..SalvageReport::default() });
    Facts { root: [7; 8], session: Some(SessionId([2; 8])), is_refilling: true, salvage, ..facts() }
}

fn fetch_from_m2(core: &mut Core) {
    core.data.compare_with(&mut core.cx, id(2));
    finish_comparison(core, 2);
}

fn has_fetched(core: &Core) -> bool {
    core.data.has_fetched_from(&core.peers, id(2))
}

fn watch_begins_comparison(core: &mut Core) -> bool {
    core.cx.out.take();
    core.data.comparisons.watch_at = core.cx.now.boot;
    core.data.watch_roots(&mut core.cx, &core.peers);
    has_begun_comparison(core, 2)
}

/// Starts m1 without documents, and with these readable changes.
fn damaged(readable: &[&NewChange], site_changes: Option<u64>) -> Lone {
    let mut salvage = Salvage::default();
    readable.iter().for_each(|change| salvage.add_change(change.id.shard, change.bytes.to_vec()));
    let empty = initial_state(voters(3), Documents::new(), 1);
    Lone::start_from(InitialState { is_refilling: true, salvage, site_changes, ..empty }, Duration::ZERO)
}

fn report(core: &Core) -> SalvageReport {
    core.view().own().salvage.expect("a report")
}

#[test]
fn a_member_is_fetched_again_after_it_has_salvaged_more_or_restarted() {
    for (later, is_fetched) in [
        (salvaged(1), true),
        (salvaged(2), false),
        (Facts { session: Some(SessionId([9; 8])), ..salvaged(1) }, false),
        (Facts { root: Documents::new().root(), ..salvaged(2) }, true),
        (Facts { salvage: None, ..salvaged(1) }, true),
    ] {
        let mut core = linked(voters(3));
        gossip(&mut core, 2, salvaged(1));
        fetch_from_m2(&mut core);
        gossip(&mut core, 2, later.clone());
        assert_eq!(has_fetched(&core), is_fetched, "{later:?}");
        assert_eq!(watch_begins_comparison(&mut core), !is_fetched, "{later:?}");

        finish_comparison(&mut core, 2);
        assert!(has_fetched(&core), "{later:?}");
    }
}

#[test]
fn a_member_is_fetched_only_by_a_complete_comparison_that_began_after_its_report() {
    let mut core = linked(voters(3));
    assert!(!has_fetched(&core), "nothing is known about it");
    for facts in [Facts { salvage: None, ..salvaged(1) }, salvaged(1)] {
        gossip(&mut core, 2, facts);
        assert!(!has_fetched(&core));
    }

    core.data.compare_with(&mut core.cx, id(2));
    gossip(&mut core, 2, salvaged(2));
    assert!(!watch_begins_comparison(&mut core), "one is in progress");
    finish_comparison(&mut core, 2);
    assert!(!has_fetched(&core));

    core.data.compare_with(&mut core.cx, id(2));
    assert!(!has_fetched(&core));
    finish_comparison(&mut core, 2);
    core.data.compare_with(&mut core.cx, id(2));
    assert!(has_fetched(&core), "a further comparison takes nothing back");
}

#[test]
fn a_salvage_is_stored_and_stays_busy_until_every_linked_member_is_fetched() {
    let change = change_by(2);
    let lone = damaged(&[&change], None);
    assert!(lone.stored.iter().any(|record| matches!(record, Record::Change { .. })));
    let mut core = lone.core;
    assert_eq!(report(&core), SalvageReport { rounds: 1, is_busy: false, had_unmerged_changes: false });

    core.link(&[2, 3]);
    let root = core.data.documents.root();
    for (roots, is_busy) in [([root, [7; 8]], true), ([[7; 8], root], true), ([root, root], false)] {
        publish_root(&mut core, 2, roots[0]);
        publish_root(&mut core, 3, roots[1]);
        assert_eq!(report(&core).is_busy, is_busy, "{roots:?}");
    }
}

#[test]
fn a_salvage_takes_nothing_from_strangers_and_reports_the_unmerged_changes_of_a_site() {
    let lone = damaged(&[&change_by(9)], Some(0));
    assert_eq!(report(&lone.core), SalvageReport { rounds: 0, is_busy: false, had_unmerged_changes: true });
}

#[test]
fn a_salvage_continues_after_a_comparison_has_filled_its_gap_and_is_busy_until_that_is_durable() {
    let mut documents = Documents::new();
    let [lost, last] = ["custom.a", "custom.b"].map(|name| write_as(2, &mut documents, put_on_n1(name)));
    let mut core = damaged(&[&last], None).core;
    core.link(&[2]);
    push(&mut core, lost);
    core.complete_saves();
    assert_eq!(report(&core).rounds, 0);

    publish_root(&mut core, 2, [7; 8]);
    fetch_from_m2(&mut core);
    assert!(report(&core).is_busy);
    core.complete_saves();
    assert_eq!((report(&core).rounds, report(&core).is_busy), (1, false));
    assert!(core.data.documents.is_durable(&last.id));
}
