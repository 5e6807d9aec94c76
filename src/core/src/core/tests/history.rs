//! Tests of how a member records and repairs gaps in its history.

use collective_db::ShardId;

use super::*;

#[test]
fn a_backfill_is_saved_and_closes_a_gap_only_if_it_covers_the_last_loss() {
    let shard = ShardId::SETTINGS;
    let mut lone = Lone::start();
    lone.handle(Event::PastLost { losses: [(shard, 2)].into() });
    for (mends, recorded, has_gap) in
        [(None, None, true), (Some(0), None, true), (Some(1), Some(1), true), (Some(2), Some(2), false)]
    {
        lone.handle(Event::Past { shard, changes: None, mends });
        let (_, records) = lone.saves.back().expect("a save");
        let [Record::Snapshot(_), rest @ ..] = &records[..] else { panic!("{records:?}") };
        assert_eq!(rest, recorded.map(|loss| Record::PastMended { shard, loss }).as_slice());
        assert_eq!(lone.core.view().documents().shards_with_history_gaps().contains(&shard), has_gap, "{mends:?}");
        lone.finish_saves();
    }
}
