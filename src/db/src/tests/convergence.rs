//! Property test of convergence: members that write, save, compact, crash and sync in any order end with the same
//! database, which also matches the Automerge library's result after every save, in both document formats.

use collective_types::manager_record::ManagerRecord;

use super::*;
use crate::oracle::Oracle;

/// The attributes that are written: the one that defines a node, two plain ones, and one that outlives a node.
const ATTRIBUTES: [&str; 4] = [PRESENT, "custom.a", "custom.b", ManagerRecord::ATTRIBUTE];

/// The document formats in which the members of a case write.
#[derive(Clone, Copy, Debug)]
enum Formats {
    First,
    Second,
    /// Each write has either, as around a migration.
    Both,
}

impl Formats {
    /// Returns the options for a write whose drawn time is `time`.
    fn options(self, time: u64, leaves_tombstones: bool) -> WriteOptions {
        let time = match self {
            Self::First => LogicalTime::NONE,
            Self::Second => LogicalTime(time + 1),
            Self::Both => LogicalTime(time / 2),
        };
        WriteOptions { time, leaves_tombstones, rewrites: false }
    }
}

#[derive(Clone, Debug)]
enum Step {
    Write { replica: usize, node: u8, attribute: usize, value: Option<u8>, time: u64, leaves_tombstones: bool },
    Save { replica: usize },
    Forget { replica: usize },
    BeginSnapshots { replica: usize },
    FinishSnapshots { replica: usize },
    Crash { replica: usize },
    Send { from: usize, to: usize, most: usize },
}

fn step() -> impl Strategy<Value = Step> {
    // With few times in any order, writes often tie, arrive late, or precede the definition of their node.
    let write =
        (0..3_usize, 0..2_u8, 0..ATTRIBUTES.len(), proptest::option::weighted(0.6, 0..3_u8), 0..6_u64, any::<bool>());
    prop_oneof![
        8 => write.prop_map(|(replica, node, attribute, value, time, leaves_tombstones)| {
            Step::Write { replica, node, attribute, value, time, leaves_tombstones }
        }),
        3 => (0..3_usize).prop_map(|replica| Step::Save { replica }),
        2 => (0..3_usize).prop_map(|replica| Step::Forget { replica }),
        2 => (0..3_usize).prop_map(|replica| Step::BeginSnapshots { replica }),
        2 => (0..3_usize).prop_map(|replica| Step::FinishSnapshots { replica }),
        1 => (0..3_usize).prop_map(|replica| Step::Crash { replica }),
        4 => (0..3_usize, 0..3_usize, 1..4_usize).prop_map(|(from, to, most)| Step::Send { from, to, most }),
    ]
}

/// A pending save.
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
    /// The number of starts. Each run writes under a new actor ID.
    lives: u8,
}

impl Replica {
    /// Writes one value, and returns the change unless the value exists already.
    fn write(&mut self, put: Put, author: Actor, options: WriteOptions) -> Option<NewChange> {
        let batch = self.documents.cut_with(vec![put], options).expect("valid").remove(0).expect("a batch");
        let change = self.documents.write_batch(&batch, author, NOON, None).expect("writable").changes.pop()?;
        self.unsaved.push(Saving::Change(change.clone()));
        Some(change)
    }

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
        let changes = self.changes.values().map(|change| (change.id, change.bytes.to_vec())).collect();
        let (documents, damages) = Documents::load(self.snapshots.values().cloned().collect(), changes);
        assert_eq!(damages, []);
        assert_eq!(dump(&documents), dump(&self.documents), "all that was durable is there");
        self.documents = documents;
    }
}

/// Sends what `to` lacks, some of it twice.
fn send(replicas: &mut [Replica], from: usize, to: usize, most: usize) {
    for shard in ShardId::all() {
        let theirs = replicas[to].documents.applied(shard);
        let lacking = replicas[from].documents.missing(shard, &theirs, 1 << 20);
        let packed = replicas[from].documents.packed(shard);
        let Replica { documents, unsaved, .. } = &mut replicas[to];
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
    let mut replicas = [Replica::default(), Replica::default()];
    for value in ["1", "2", "3"] {
        let written = replicas[0].documents.write(&[put(&Entity::Settings, "custom.a", value)], actor(1), NOON);
        replicas[0].unsaved.extend(written.expect("valid").changes.into_iter().map(Saving::Change));
        replicas[0].forget();
        replicas[0].save();
    }
    replicas[1].begin_snapshots();
    send(&mut replicas, 0, 1, usize::MAX);
    assert!(matches!(replicas[1].unsaved[..], [Saving::Snapshot(..)]));
    replicas[1].forget();
    replicas[1].finish_snapshots();
    replicas[1].save();
    replicas[1].crash();
    assert_eq!(replicas[1].documents.get(&Entity::Settings, "custom.a"), Some("3"));
}

#[test]
fn a_change_that_is_written_while_a_snapshot_is_encoded_stays_in_the_store() {
    let mut replica = Replica::default();
    for value in ["1", "2"] {
        replica.begin_snapshots();
        let written = replica.documents.write(&[put(&Entity::Settings, "custom.a", value)], actor(1), NOON);
        replica.unsaved.extend(written.expect("valid").changes.into_iter().map(Saving::Change));
        replica.save();
    }
    replica.finish_snapshots();
    replica.save();
    assert_eq!(replica.changes.values().map(|change| change.id.seq).collect::<Vec<_>>(), [2]);
    replica.crash();
    assert_eq!(replica.documents.get(&Entity::Settings, "custom.a"), Some("2"));
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn members_converge_whatever_the_order_and_agree_with_automerge(
        formats in proptest::sample::select(vec![Formats::First, Formats::Second, Formats::Both]),
        steps in proptest::collection::vec(step(), 1..70),
    ) {
        let mut replicas: Vec<_> = (0..3).map(|_| Replica::default()).collect();
        let mut oracle = Oracle::default();
        for step in steps {
            match step {
                Step::Write { replica, node: number, attribute, value, time, leaves_tombstones } => {
                    let value = value.map(|value| value.to_string());
                    let put = Put::new(node(&format!("n{number}")), ATTRIBUTES[attribute], value);
                    let author = actor(replica as u8 + 1 + 3 * replicas[replica].lives);
                    let options = formats.options(time, leaves_tombstones);
                    if let Some(change) = replicas[replica].write(put, author, options) {
                        oracle.record(change.id, &change.bytes);
                    }
                }
                Step::Save { replica } => {
                    replicas[replica].save();
                    oracle.check(&replicas[replica].documents).map_err(TestCaseError::fail)?;
                }
                Step::Forget { replica } => replicas[replica].forget(),
                Step::BeginSnapshots { replica } => replicas[replica].begin_snapshots(),
                Step::FinishSnapshots { replica } => replicas[replica].finish_snapshots(),
                Step::Crash { replica } => replicas[replica].crash(),
                Step::Send { from, to, most } => send(&mut replicas, from, to, most),
            }
        }

        for _ in 0..2 {
            for (from, to) in [(0, 1), (1, 2), (2, 0), (0, 2), (2, 1), (1, 0)] {
                replicas[from].save();
                send(&mut replicas, from, to, usize::MAX);
                replicas[to].save();
            }
        }

        // Each member is checked as it has merged, and as it loads from its store.
        for replica in &mut replicas {
            oracle.check(&replica.documents).map_err(TestCaseError::fail)?;
            replica.crash();
            oracle.check(&replica.documents).map_err(TestCaseError::fail)?;
        }

        let first = &replicas[0].documents;
        for other in [&replicas[1].documents, &replicas[2].documents, &reloaded(first)] {
            prop_assert_eq!(first.digests(), other.digests());
            prop_assert_eq!(dump(first), dump(other));
        }
    }
}
