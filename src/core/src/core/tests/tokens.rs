//! Tests that fencing tokens increase for every node and every node name, whatever administrators do. Otherwise a
//! device that remembers the highest token would reject the legitimate manager.

use collective_api::{call, internal};
use collective_db::Requester;
use collective_inventory::Replace;
use collective_types::manager_record::{FencingToken, ManagerRecord};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::*;

const NAMES: [&str; 3] = ["a", "b", "c"];

fn node(name: &str) -> NodeName {
    NodeName::new(name).expect("a valid name")
}

impl Lone {
    /// Sends a request and finishes all saves that follow from it. Returns whether it was done.
    pub(super) fn does(&mut self, request: Request) -> bool {
        self.does_as("test", request)
    }

    fn does_as(&mut self, command: &str, request: Request) -> bool {
        self.replies.clear();
        // Each request has its own number.
        self.wake_after(Duration::from_millis(1));
        let id = self.now.boot.as_nanos();
        let requester = Some(Requester::new("ann", command));
        let entropy = Box::new([0; 40]);
        self.handle(Event::Request { id: RequestId(id), request, requester, within_ms: 10_000, entropy });
        while self.replies.is_empty() || !self.saves.is_empty() {
            self.wake_after(Duration::from_millis(1));
            self.finish_saves();
        }
        matches!(self.replies[..], [Response::Done(_)])
    }

    fn remove(&mut self, name: &str) -> bool {
        self.does(Request::RemoveNodes(call::RemoveNodes { nodes: name.to_owned(), dry_run: false, yes: true }))
    }

    fn id(&self, name: &str) -> NodeName {
        self.core.view().documents().values().node_id(&node(name)).clone()
    }

    fn exists(&self, name: &str) -> bool {
        self.core.view().documents().nodes().any(|node| node.as_str() == name)
    }

    /// Defines a node, in one of the ways to do so.
    fn define_somehow(&mut self, name: &str, way: usize) -> bool {
        let mut inventory =
            collective_inventory::parse(FileFormat::Csv, &format!("node,collective.managercandidates\n{name},mgt1\n"))
                .expect("an inventory");
        match way {
            0 => {
                let assignments = vec!["collective.managercandidates=mgt1".to_owned()];
                return self.does(Request::DefineNodes { nodes: name.to_owned(), assignments });
            }
            1 => inventory.replace = Replace::Nothing,
            _ => inventory.replace = Replace::All,
        }
        self.does(Request::from(internal::ImportParsed { inventory: Box::new(inventory), dry_run: false }))
    }

    /// Undoes the last change of a node, if there is one.
    pub(super) fn undo(&mut self, name: &str) {
        let request = Request::PlanUndo(call::PlanUndo {
            target: Target::Nodes(name.to_owned()),
            names: Vec::new(),
            change: None,
        });
        let now = Now { boot: self.now.boot, wall: WallTime(1_000_000) };
        let snapshot = self.core.view().snapshot_for(&request, now).expect("a question");
        if let Response::UndoPlan(plan) = snapshot.answer(&request) {
            for request in plan.requests {
                self.does_as(&format!("attrib undo {}", plan.undoes), request);
            }
        }
    }

    /// Starts the member again with what is on its disk. Voters forget the terms that they have seen.
    fn restart(&mut self, run: u8) {
        let documents = self.core.view().documents().clone();
        *self = Self::start_with(self.core.view().roster().clone(), documents, run);
    }

    /// Waits until the member manages all nodes that it may manage, and returns their tokens.
    fn tokens(&mut self) -> Vec<(&'static str, FencingToken)> {
        let has_candidate = |name: &&str| {
            self.core.view().documents().get(&Entity::Node(node(name)), "collective.managercandidates").is_some()
        };
        let there: Vec<_> = NAMES.into_iter().filter(has_candidate).collect();
        for _ in 0..1_000 {
            if there.iter().all(|name| self.core.ownership.token(&node(name)).is_some()) {
                break;
            }
            self.wake_after(Duration::from_millis(10));
            self.finish_saves();
        }
        let token = |name| {
            let token = self.core.ownership.token(&node(name));
            let stored =
                || self.core.view().documents().stored_attributes(&Entity::Node(node(name))).collect::<Vec<_>>();
            (name, token.unwrap_or_else(|| panic!("nobody manages {name}: {:?}", stored())))
        };
        there.into_iter().map(token).collect()
    }
}

#[test]
fn fencing_tokens_increase_under_any_sequence_of_operations_on_a_name() {
    let mut random = ChaCha8Rng::seed_from_u64(1);
    for _ in 0..20 {
        let mut lone = Lone::start();
        let mut done = Vec::new();
        // The last token under each name with the ID of its node, and the last token of each ID.
        let (mut by_name, mut by_id) = (BTreeMap::new(), BTreeMap::new());
        for run in 2..40 {
            let mut pick = |count: usize| random.next_u32() as usize % count;
            let (name, other) = (NAMES[pick(3)], NAMES[pick(3)]);
            let there: Vec<_> = NAMES.into_iter().filter(|name| lone.exists(name)).map(|name| lone.id(name)).collect();
            let what = pick(7);
            done.push((what, name, other));
            match what {
                0..3 if !lone.exists(name) => assert!(lone.define_somehow(name, what), "{done:?}: {:?}", lone.replies),
                0..3 => assert!(lone.remove(name), "{done:?}: {:?}", lone.replies),
                3 => drop(lone.does(Request::RenameNode(call::RenameNode { node: node(name), to: node(other) }))),
                4 => lone.undo(name),
                _ => lone.restart(run),
            }
            let was_restarted = what > 4;
            for (name, token) in lone.tokens() {
                let id = lone.id(name);
                let is_same_node = there.contains(&id) && !was_restarted;
                let lasts = [by_name.insert(name, (token, id.clone())), by_id.insert(id.clone(), (token, id.clone()))];
                for (last, holder) in lasts.into_iter().flatten() {
                    let may_stay = is_same_node && holder == id;
                    assert!(token > last || (may_stay && token == last), "{name} has {token} after {last}: {done:?}");
                }
            }
        }
    }
}

#[test]
fn a_new_node_of_an_old_name_keeps_nothing_but_the_token() {
    let mut lone = Lone::start();
    assert!(lone.define_somehow("a", 0));
    let before = lone.tokens();
    let record = |lone: &Lone| {
        let stored = lone.core.view().documents().all(&Entity::Node(node("a")), ManagerRecord::ATTRIBUTE);
        stored.into_iter().map(|text| text.parse::<ManagerRecord>().expect("a record")).collect::<Vec<_>>()
    };
    assert!(lone.remove("a"));
    assert!(!lone.exists("a"), "its record does not bring it back");
    assert_eq!(record(&lone).iter().map(|record| record.token).collect::<Vec<_>>(), [before[0].1]);

    assert!(lone.does(Request::DefineNodes { nodes: "a".to_owned(), assignments: Vec::new() }));
    assert_eq!(record(&lone), [ManagerRecord::of_nobody(before[0].1)], "nobody manages the new one");
}

#[test]
fn nodes_restored_in_another_collective_get_higher_fencing_tokens() {
    let mut lone = Lone::start();
    assert!(lone.define_somehow("a", 1) && lone.define_somehow("b", 2));
    let [(_, imported), (_, restored)] = lone.tokens()[..] else { panic!("two nodes") };
    // The time is 1,000 s after 1970. A recovery would give the same generation (R11).
    assert_eq!((imported.generation, restored.generation), (0, 1_000));
    lone.restart(2);
    assert!(lone.tokens()[1].1 > restored);
}
