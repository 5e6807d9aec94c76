//! Property test of convergence: members that write, save, compact, crash and sync in any order end with the same
//! database, which also matches the Automerge library's result.

use super::*;

#[derive(Clone, Debug)]
enum Step {
    Write { site: usize, node: u8, attribute: u8, value: Option<u8> },
    Save { site: usize },
    Forget { site: usize },
    BeginSnapshots { site: usize },
    FinishSnapshots { site: usize },
    Crash { site: usize },
    Send { from: usize, to: usize, most: usize },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (0..3_usize, 0..3_u8, 0..3_u8, proptest::option::of(0..3_u8))
            .prop_map(|(site, node, attribute, value)| Step::Write { site, node, attribute, value }),
        1 => (0..3_usize).prop_map(|site| Step::Save { site }),
        2 => (0..3_usize).prop_map(|site| Step::Forget { site }),
        2 => (0..3_usize).prop_map(|site| Step::BeginSnapshots { site }),
        2 => (0..3_usize).prop_map(|site| Step::FinishSnapshots { site }),
        1 => (0..3_usize).prop_map(|site| Step::Crash { site }),
        2 => (0..3_usize, 0..3_usize, 1..4_usize).prop_map(|(from, to, most)| Step::Send { from, to, most }),
    ]
}

/// What a member has asked its store for.
enum Saving {
    Change(NewChange),
    Snapshot(NewSnapshot, Vec<ChangeId>),
}

/// A member with its store.
#[derive(Default)]
struct Replica {
    documents: Documents,
    unsaved: Vec<Saving>,
    drafts: Vec<SnapshotDraft>,
    snapshots: BTreeMap<ShardId, StoredSnapshot>,
    changes: BTreeMap<(ShardId, [u8; 16], u64), NewChange>,
    /// How often it has started. Each time its changes have another author.
    lives: u8,
}

impl Replica {
    /// Stores everything in order.
    fn save(&mut self) {
        for saving in self.unsaved.drain(..) {
            let ids = match saving {
                Saving::Change(change) => {
                    let id = change.id;
                    self.changes.insert((id.shard, id.actor.0, id.seq), change);
                    vec![id]
                }
                Saving::Snapshot(NewSnapshot { snapshot, covers, .. }, ids) => {
                    let is_covered = |id: &ChangeId| covers.get(&id.actor).is_some_and(|last| id.seq <= *last);
                    self.changes.retain(|_, change| change.id.shard != snapshot.shard || !is_covered(&change.id));
                    self.snapshots.insert(snapshot.shard, snapshot);
                    ids
                }
            };
            ids.iter().for_each(|id| drop(self.documents.durable(id)));
        }
    }

    /// Stores documents without their history, so that old changes leave the memory.
    fn forget(&mut self) {
        let taken = ShardId::all().map(|shard| Saving::Snapshot(self.documents.take_snapshot(shard), Vec::new()));
        self.unsaved.extend(taken);
    }

    fn begin_snapshots(&mut self) {
        self.drafts = ShardId::all().map(|shard| self.documents.begin_snapshot(shard)).collect();
    }

    fn finish_snapshots(&mut self) {
        let finished = self.drafts.drain(..).filter_map(|draft| self.documents.finish_snapshot(draft.encode()));
        self.unsaved.extend(finished.map(|snapshot| Saving::Snapshot(snapshot, Vec::new())));
    }

    /// Loses everything that is not stored.
    fn crash(&mut self) {
        self.unsaved.clear();
        self.drafts.clear();
        self.lives += 1;
        let changes = self.changes.values().map(|change| (change.id, change.bytes.clone())).collect();
        let (documents, damages) = Documents::load(self.snapshots.values().cloned().collect(), changes);
        assert_eq!(damages, []);
        assert_eq!(dump(&documents), dump(&self.documents), "all that was durable is there");
        self.documents = documents;
    }
}

/// Sends what `to` lacks, some of it twice.
fn send(sites: &mut [Replica], from: usize, to: usize, most: usize) {
    for shard in ShardId::all() {
        let theirs = sites[to].documents.applied(shard);
        let lacking = sites[from].documents.missing(shard, &theirs, 1 << 20);
        let packed = sites[from].documents.packed(shard);
        let Replica { documents, unsaved, .. } = &mut sites[to];
        let Lacking::Changes(missing) = lacking else {
            let merged = documents.merge(shard, &packed, &|_| true).expect("a snapshot");
            unsaved.extend(merged.map(|(snapshot, new)| Saving::Snapshot(snapshot, new)));
            continue;
        };
        for bytes in missing.changes.iter().take(most).chain(missing.changes.first()) {
            match documents.receive(shard, Generation(0), bytes, &|_| true, true) {
                Ok(Received::New(change)) => unsaved.push(Saving::Change(change)),
                Ok(Received::Duplicate { .. }) => {}
                Err(rejected) => panic!("{rejected}"),
            }
        }
    }
}

#[test]
fn no_snapshot_from_before_or_right_after_a_merge_loses_what_was_merged() {
    let mut sites = [Replica::default(), Replica::default()];
    for value in ["1", "2", "3"] {
        let written = sites[0].documents.write(&[put(&Entity::Settings, "custom.a", value)], actor(1), NOON);
        sites[0].unsaved.extend(written.expect("valid").changes.into_iter().map(Saving::Change));
        sites[0].forget();
        sites[0].save();
    }
    sites[1].begin_snapshots();
    send(&mut sites, 0, 1, usize::MAX);
    assert!(matches!(sites[1].unsaved[..], [Saving::Snapshot(..)]));
    sites[1].forget();
    sites[1].finish_snapshots();
    sites[1].save();
    sites[1].crash();
    assert_eq!(sites[1].documents.get(&Entity::Settings, "custom.a"), Some("3"));
}

#[test]
fn a_change_that_is_written_while_a_snapshot_is_encoded_stays_in_the_store() {
    let mut site = Replica::default();
    for value in ["1", "2"] {
        site.begin_snapshots();
        let written = site.documents.write(&[put(&Entity::Settings, "custom.a", value)], actor(1), NOON);
        site.unsaved.extend(written.expect("valid").changes.into_iter().map(Saving::Change));
        site.save();
    }
    site.finish_snapshots();
    site.save();
    assert_eq!(site.changes.values().map(|change| change.id.seq).collect::<Vec<_>>(), [2]);
    site.crash();
    assert_eq!(site.documents.get(&Entity::Settings, "custom.a"), Some("2"));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn members_converge_whatever_the_order_and_agree_with_automerge(
        steps in proptest::collection::vec(step(), 1..50)
    ) {
        let mut sites: Vec<_> = (0..3).map(|_| Replica::default()).collect();
        let mut changes = Vec::new();
        for step in steps {
            match step {
                Step::Write { site, node: number, attribute, value } => {
                    let Replica { documents, unsaved, lives, .. } = &mut sites[site];
                    let n = node(&format!("n{number}"));
                    let attribute = [PRESENT, "custom.a", "custom.b"][usize::from(attribute)];
                    let value = value.map(|value| value.to_string());
                    let puts = [Put { entity: n, attribute: attribute.into(), value }];
                    let author = actor(site as u8 + 1 + 3 * *lives);
                    let written = documents.write(&puts, author, NOON).expect("valid").changes;
                    unsaved.extend(written.iter().cloned().map(Saving::Change));
                    changes.extend(written);
                }
                Step::Save { site } => sites[site].save(),
                Step::Forget { site } => sites[site].forget(),
                Step::BeginSnapshots { site } => sites[site].begin_snapshots(),
                Step::FinishSnapshots { site } => sites[site].finish_snapshots(),
                Step::Crash { site } => sites[site].crash(),
                Step::Send { from, to, most } => send(&mut sites, from, to, most),
            }
        }
        for _ in 0..2 {
            for (from, to) in [(0, 1), (1, 2), (2, 0), (0, 2), (2, 1), (1, 0)] {
                sites[from].save();
                send(&mut sites, from, to, usize::MAX);
                sites[to].save();
            }
        }
        sites.iter_mut().for_each(Replica::crash);
        let all: Vec<_> = sites.iter().map(|site| &site.documents).collect();
        for other in &all[1..] {
            prop_assert_eq!(all[0].digests(), other.digests());
            prop_assert_eq!(dump(all[0]), dump(other));
        }
        // A crash may have lost what no other member had.
        changes.retain(|change| all[0].is_durable(&change.id));
        for loaded in [reloaded(all[0]), by_automerge(&changes)] {
            prop_assert_eq!(dump(all[0]), dump(&loaded));
            prop_assert_eq!(all[0].digests(), loaded.digests());
        }
    }
}
