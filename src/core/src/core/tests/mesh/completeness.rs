//! Tests that a member calls its copy complete only if it has every name, and that it needs no quorum for that.

use collective_api::Completeness;
use collective_protocols::sync::SyncMessage;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use super::*;

const SEEDS: u64 = 4;
const STEPS: usize = 25;
const NODES: usize = 6;
const VOTERS: [u8; 3] = [1, 2, 3];

/// What a disk says about its documents.
#[derive(Clone, Copy, Default)]
struct Marks {
    awaits_first_sync: bool,
    is_refilling: bool,
}

struct Run {
    mesh: Mesh,
    random: ChaCha8Rng,
    /// The marks with which each member has last started.
    marks: BTreeMap<u8, Marks>,
    /// The documents from before the nodes had a group, and so an address.
    partial: Documents,
    context: String,
}

impl Run {
    /// Starts three voters. m4 and m5 are admitted, but have not started yet.
    fn new(seed: u64) -> Self {
        let mut mesh = Mesh::default();
        for number in VOTERS {
            let roster = roster_of(&[Voter, Voter, Voter, Nonvoting, Nonvoting]);
            mesh.boot(number, initial_state(roster, Documents::new(), 1));
        }
        mesh.until(|mesh| mesh.view(1).standing() == Standing::Seated);
        mesh.define(&format!("n[1-{NODES}]"), &[]);
        let partial = mesh.view(1).documents().clone();
        let assignments = vec!["net.ipv4_address=10.0.0.{n1}".to_owned()];
        let (target, wait) = (Target::Group("everything".parse().expect("a name")), Wait::Majority);
        let set = call::SetAttributes { target, assignments, clear: Vec::new(), wait, dry_run: false, yes: true };
        mesh.execute(Request::SetAttributes(set));
        Self { mesh, random: ChaCha8Rng::seed_from_u64(seed), marks: BTreeMap::new(), partial, context: String::new() }
    }

    fn completeness(&self, number: u8) -> Completeness {
        self.mesh.view(number).boot_version().completeness
    }

    fn start(&mut self, number: u8, marks: Marks, stored: InitialState) {
        self.marks.insert(number, marks);
        let Marks { awaits_first_sync, is_refilling } = marks;
        self.mesh.boot(number, InitialState { awaits_first_sync, is_refilling, ..stored });
    }

    /// Restarts a member from its records. With `remains`, its disk has lost all other documents.
    fn restart(&mut self, number: u8, remains: Option<Documents>) {
        self.mesh.crash(number);
        let Driver { core: Core { cx, data, .. }, stored, .. } = self.mesh.stopped.remove(&number).expect("it ran");
        let mut marks = self.marks.get(&number).copied().unwrap_or_default();
        marks.awaits_first_sync &= !stored.contains(&Record::Synced);
        marks.is_refilling &= !stored.contains(&Record::Refilled);
        marks.is_refilling |= remains.is_some();
        let stamp = Stamp { incarnation: cx.stamp.incarnation + 1, ..cx.stamp };
        let initial = initial_state(cx.roster, remains.unwrap_or(data.documents), 1);
        self.start(number, marks, InitialState { stamp, removed: cx.removed, ..initial });
    }

    fn step(&mut self) {
        let number = 1 + (self.random.next_u32() % 5) as u8;
        if !self.mesh.running.contains_key(&number) {
            let initial = initial_state(self.mesh.view(1).roster().clone(), Documents::new(), 1);
            return self.start(number, Marks { awaits_first_sync: true, is_refilling: false }, initial);
        }
        // With two damaged voters, only an administrator can end the refill.
        let may_lose_data = VOTERS.iter().all(|voter| !self.mesh.view(*voter).is_refilling());
        match self.random.next_u32() % 8 {
            0 if may_lose_data => self.restart(number, Some(Documents::new())),
            1 if may_lose_data => self.restart(number, Some(self.partial.clone())),
            2 => {
                let before = self.completeness(number);
                self.restart(number, None);
                assert_eq!(self.completeness(number), before, "{}: a restart changes nothing", self.context);
            }
            3 => self.mesh.blocked.extend((1..=5).flat_map(|other| [(number, other), (other, number)])),
            4 => self.mesh.intercepts = Some(|message| matches!(message, Message::Sync(SyncMessage::Changes(_)))),
            5 if !VOTERS.contains(&number) => {
                let delete = call::Delete { member: name(number), force: true, dry_run: false };
                self.mesh.member(1).request(Request::Delete(delete));
            }
            _ => self.heal(),
        }
    }

    fn heal(&mut self) {
        self.mesh.intercepts = None;
        for (one, other) in std::mem::take(&mut self.mesh.blocked) {
            if one < other && [one, other].iter().all(|number| self.mesh.running.contains_key(number)) {
                self.mesh.connect(one, other);
            }
        }
    }
}

/// Returns how many nodes the boot service of a member would get with a name and an address; none while its query
/// would wait for a new roster.
fn named_nodes(view: CoreView<'_>) -> Option<usize> {
    let request = Request::BootNodes(call::BootNodes { member: view.cx.name_of(view.cx.me), known: Vec::new() });
    let snapshot = view.snapshot_for(&request, view.cx.now)?;
    let Response::BootNodes(found) = snapshot.answer(&request) else { panic!("no nodes") };
    let interfaces = found.buckets.iter().flat_map(|bucket| &bucket.nodes).flat_map(|node| &node.interfaces);
    Some(interfaces.filter(|interface| interface.address.is_some() && !interface.names.is_empty()).count())
}

#[test]
fn through_joins_damage_refills_and_removals_a_complete_copy_has_every_name() {
    let (mut lacking, mut retired) = (0, 0);
    for seed in 0..SEEDS {
        let mut run = Run::new(seed);
        for step in 0..STEPS {
            run.context = format!("seed {seed}, step {step}");
            run.step();
            let end = run.mesh.elapsed + TICK * (run.random.next_u32() % 12);
            run.mesh.until(|mesh| {
                for number in mesh.running.keys() {
                    let view = mesh.view(*number);
                    let completeness = view.boot_version().completeness;
                    let has_all = named_nodes(view).is_none_or(|count| count == NODES);
                    assert!(has_all || completeness != Completeness::Complete, "{}: m{number}", run.context);
                    assert_eq!(completeness == Completeness::Retired, view.removed().is_some(), "{}", run.context);
                    lacking += usize::from(!has_all);
                    retired += usize::from(completeness == Completeness::Retired);
                }
                mesh.elapsed >= end
            });
        }

        run.heal();
        run.mesh.until(|mesh| {
            let mut members = mesh.running.keys().filter(|it| mesh.view(1).roster().member(id(**it)).is_some());
            members.all(|number| mesh.view(*number).completeness() == Completeness::Complete)
        });
    }
    assert!(lacking > 0 && retired > 0, "{lacking} copies lacked names, and {retired} were retired");
}
