//! Compares everything that members recompute node by node with a full recomputation, after random changes.

use std::sync::Arc;

use collective_api::{BootNode, BootNodes, call};
use collective_db::Values;
use collective_nodes::addresses::{AddressIndex, AddressReader};
use collective_nodes::attributes::Source;
use collective_nodes::noderange::exclusions::wrong_names_in_groups;
use collective_nodes::schema;
use collective_planner::attributes::monitors::ManagedNodes;
use collective_planner::caches::Caches;
use collective_planner::placement::bmc_index::BmcIndex;
use collective_planner::placement::coverage::Allowed;
use collective_protocols::election::Expressions;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};
use serde_json::{Value, json};

use super::*;

const SEEDS: u64 = 4;
const STEPS: usize = 120;
const NODES: &[&str] = &["n1", "n2", "n3", "n4", "n5", "n6"];
const GROUPS: &[&str] = &["a", "b", "c"];

/// Attributes with some values. A blank one clears the attribute.
const VALUES: &[(&str, &[&str])] = &[
    ("collective.managercandidates", &["", "m1", "m2,m3", "everything", "everything"]),
    ("collective.manager", &["", "", "m2"]),
    ("collective.singlemanager", &["", "true"]),
    ("collective.monitor.power", &["", "10s", "off"]),
    (
        schema::CONTROLLER,
        &["", "10.0.0.1", "10.0.0.{n1}", "10.0.0.{custom.x}", "https://b{custom.x}/redfish/v1/Systems/{n1}"],
    ),
    ("hardwaremanagement.deviceid", &["", "", "{n1}"]),
    ("hardwaremanagement.port", &["", "", "62{n1}"]),
    ("hardwaremanagement.passwordpending", &["", "true"]),
    ("console.logging", &["", "full"]),
    ("net.ipv4_address", &["", "10.0.0.2/24", "10.0.1.{n1}/24", "10.0.1.{custom.x}/24"]),
    ("net.hwaddr", &["", "02:00:00:00:00:01"]),
    ("dns.domain", &["", "hpc.test", "d{custom.x}.test"]),
    ("ntp.servers", &["", "10.0.1.3"]),
    ("deployment.secureboot", &["", "true"]),
    ("custom.x", &["", "1", "2", "{custom.y}"]),
    ("custom.y", &["", "1", "3"]),
    ("custom.Broken", &["", "", "yes"]),
    ("custom.broken", &["", "", "yes"]),
];

struct Run {
    mesh: Mesh,
    random: ChaCha8Rng,
    /// What the boot service of m1 has: the digest and the nodes of each bucket.
    boot_table: BTreeMap<usize, (u64, Vec<BootNode>)>,
    bmcs: BmcIndex,
    backup: Values,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mesh = Mesh::start(&[Voter, Voter, Voter, Nonvoting], &[]);
        let backup = mesh.view(1).documents().values().clone();
        let random = ChaCha8Rng::seed_from_u64(seed);
        let mut run = Self { mesh, random, boot_table: BTreeMap::new(), bmcs: BmcIndex::default(), backup };
        run.send(json!({"request": "define-groups", "groups": "a,b,dynamic"}));
        run.send(json!({"request": "define-nodes", "nodes": "n[1-4]", "assignments": ["groups=a,b"]}));
        run.send(json!({"request": "register-boot-networks", "networks": ["10.0.1.0/24"], "pools": [["10.0.1.2", "10.0.1.4"]]}));
        assert_eq!(run.values().nodes().count(), 4);
        run
    }

    fn values(&self) -> &Values {
        self.mesh.view(1).documents().values()
    }

    fn pick<T: Copy>(&mut self, options: &[T]) -> T {
        options[self.random.next_u32() as usize % options.len()]
    }

    /// Sends a request to m1, which may refuse it.
    fn send(&mut self, request: Value) {
        self.mesh.member(1).replies.clear();
        self.mesh.member(1).request_within(serde_json::from_value(request).expect("a request"), 10_000);
        self.mesh.until(|mesh| !mesh.running[&1].replies.is_empty());
    }

    fn change(&mut self) {
        let (node, other_node) = (self.pick(NODES), self.pick(NODES));
        let (group, other_group) = (self.pick(GROUPS), self.pick(GROUPS));
        let set = |target: Value, assignment: String| json!({"request": "set-attributes", "target": target, "assignments": [assignment]});
        let request = match self.random.next_u32() % 32 {
            0 | 1 => json!({"request": "define-nodes", "nodes": node, "assignments": [format!("groups={group}")]}),
            2 => json!({"request": "remove-nodes", "nodes": node}),
            3 => json!({"request": "rename-node", "node": node, "to": other_node}),
            4 => json!({"request": "define-groups", "groups": group, "assignments": [format!("nodes={node}")]}),
            5 => json!({"request": "remove-groups", "groups": group}),
            6 => json!({"request": "rename-group", "group": group, "to": other_group}),
            7 => set(json!({"nodes": node}), format!("groups={group},{other_group}")),
            8 => {
                let excluded = self.pick(&[node, group, "custom.broken=yes"]);
                set(json!({"group": "dynamic"}), format!("noderange=everything,-{excluded}"))
            }
            9 => json!({"request": "drain", "member": "m2", "drain": self.pick(&[true, false])}),
            10 => json!({"request": "add-site", "site": "leeds", "members": "m4", "nodes": node}),
            11 => json!({"request": "end-site", "site": "leeds"}),
            12 if self.mesh.stopped.contains_key(&3) => return self.mesh.restart(3),
            12 => return self.mesh.crash(3),
            13 => return self.backup = self.values().clone(),
            14 => return self.restore(),
            _ => return self.write_concurrently(),
        };
        self.send(request);
    }

    /// Writes one attribute on two members, neither of which knows of the other's write.
    fn write_concurrently(&mut self) {
        let (attribute, options) = self.pick(VALUES);
        let of_nodes = self.values().nodes().cloned().map(Entity::Node);
        let entities: Vec<_> = of_nodes.chain(self.values().groups().cloned().map(Entity::Group)).collect();
        for member in [1, 2] {
            let entity = self.pick(&Vec::from_iter(&entities)).clone();
            let value = Some(self.pick(options).to_owned()).filter(|value| !value.is_empty());
            self.mesh.member(member).core.write_unchecked(vec![Put::new(entity, attribute, value)]);
        }
    }

    /// Gives the nodes the values of the backup, in one write.
    fn restore(&mut self) {
        let mut puts = Vec::new();
        for node in self.values().nodes() {
            for (attribute, _) in VALUES {
                let value = self.backup.node_attribute(node, attribute).map(str::to_owned);
                puts.push(Put::new(Entity::Node(node.clone()), *attribute, value));
            }
        }
        self.mesh.member(2).core.write_unchecked(puts);
    }

    fn check_elections(&mut self, context: &str) {
        // A missed change leaves a member with the wrong nodes for good.
        self.mesh.pass(TICK * 2);
        let end = self.mesh.elapsed + LEASE * 10;
        self.mesh.until(|mesh| mesh.elapsed >= end || misplaced(mesh).is_empty());
        assert_eq!(misplaced(&self.mesh), [], "{context}");

        let incremental = coverage(self.mesh.view(1));
        self.mesh.member(1).core.cx.changed.all = true;
        self.mesh.member(1).handle(Event::Wake);
        assert_eq!(incremental, coverage(self.mesh.view(1)), "{context}");
    }

    fn check_health(&self, context: &str) {
        let (view, values) = (self.mesh.view(1), self.values());
        let (caches, placement) = (&view.data.caches, view.placement());
        let index = AddressIndex::new(&AddressReader::new(values, &placement));
        let expected = index.duplicates().into_iter();
        let expected = expected.map(|(usage, nodes)| (usage.to_string(), Vec::from_iter(nodes.into_iter().cloned())));
        let found = caches.addresses.duplicates(values, &placement);
        let found = found.iter().map(|it| (it.description.clone(), it.nodes.clone()));
        assert_eq!(Vec::from_iter(found), Vec::from_iter(expected), "{context}");

        assert_eq!(caches.addresses.shared_bmcs(values), Caches::default().addresses.shared_bmcs(values), "{context}");
        assert_eq!(caches.exclusions.wrong_names(values), wrong_names_in_groups(values), "{context}");
        assert_eq!(caches.pending_passwords(values), Caches::default().pending_passwords(values), "{context}");
    }

    fn check_shared_bmcs(&mut self, context: &str) {
        let view = self.mesh.view(1);
        let (values, mut new) = (view.documents().values(), BmcIndex::default());
        assert!(self.bmcs.catch_up(values) && new.catch_up(values));
        for node in values.nodes() {
            let refusal = |index: &BmcIndex| index.refuse_shared(values, view.roster(), node);
            assert_eq!(refusal(&self.bmcs), refusal(&new), "{context}");
        }
    }

    fn check_monitors(&self, context: &str) {
        let managed = self.mesh.view(1).managed_nodes().expect("m1 has quorum");
        let new = ManagedNodes { values: managed.values.clone(), caches: Arc::default(), nodes: managed.nodes.clone() };
        let defaults = [("health".to_owned(), LEASE)].into();
        assert_eq!(managed.monitor_plan(&defaults), new.monitor_plan(&defaults), "{context}");
        assert_eq!(
            managed.caches.recorded_consoles(&new.values),
            new.caches.recorded_consoles(&new.values),
            "{context}"
        );

        let states = |nodes| match self.read(&Request::Machines(call::Machines { nodes, each: true }), &managed.caches)
        {
            Response::Machines(found) => found.nodes,
            other => panic!("{other:?}"),
        };
        assert_eq!(states(None), states(Some("everything".to_owned())), "{context}");
    }

    fn check_boot_table(&mut self, context: &str) {
        let known = self.boot_table.values().map(|(digest, _)| *digest).collect();
        let changes = self.boot_nodes(known, &self.mesh.view(1).data.caches);
        self.boot_table.extend(changes.buckets.into_iter().map(|it| (it.index, (it.digest, it.nodes))));

        let whole = self.boot_nodes(Vec::new(), &Arc::default());
        let expected = Vec::from_iter(whole.buckets.iter().flat_map(|bucket| &bucket.nodes));
        assert_eq!(Vec::from_iter(self.boot_table.values().flat_map(|(_, nodes)| nodes)), expected, "{context}");
        assert_eq!((expected.len(), changes.leases), (self.values().nodes().count(), whole.leases), "{context}");
    }

    fn boot_nodes(&self, known: Vec<u64>, caches: &Arc<Caches>) -> BootNodes {
        match self.read(&Request::BootNodes(call::BootNodes { member: name(1), known }), caches) {
            Response::BootNodes(found) => found,
            other => panic!("{other:?}"),
        }
    }

    fn read(&self, request: &Request, caches: &Arc<Caches>) -> Response {
        let view = self.mesh.view(1);
        let mut snapshot = view.snapshot_for(request, view.cx.now).expect("m1 has quorum");
        snapshot.caches = Arc::clone(caches);
        snapshot.answer(request)
    }
}

/// Returns each member with the nodes that it manages although a new election names another member, or vice versa.
fn misplaced(mesh: &Mesh) -> Vec<(u8, NodeName)> {
    let mut misplaced = Vec::new();
    for number in mesh.running.keys().copied() {
        let CoreView { cx, leases, data, ownership, .. } = mesh.view(number);
        let electorate = ownership.electorate(cx, data);
        let is_elected = |node: &&NodeName| {
            ownership.verdict(cx, leases, data, node, &electorate, &mut Expressions::default()).desired == cx.name
        };
        let elected: BTreeSet<_> = data.documents.nodes().filter(is_elected).collect();
        let acting: BTreeSet<_> = ownership.acting().collect();
        misplaced.extend(elected.symmetric_difference(&acting).map(|node| (number, (*node).clone())));
    }
    misplaced
}

fn coverage(view: CoreView<'_>) -> Vec<(Allowed, usize)> {
    view.ownership.cover().expect("no election is due").kinds().map(|(kind, count)| (kind.clone(), count)).collect()
}

#[test]
fn incremental_results_equal_a_full_recomputation() {
    for seed in 0..SEEDS {
        let mut run = Run::new(seed);
        for step in 0..STEPS {
            let context = format!("seed {seed}, step {step}");
            run.change();
            run.check_elections(&context);
            // The caches also have to cope with several changes at once.
            if run.pick(&[true, true, false]) {
                run.check_health(&context);
                run.check_shared_bmcs(&context);
                run.check_monitors(&context);
                run.check_boot_table(&context);
            }
        }
    }
}

#[test]
fn the_spellings_of_one_bmc_are_shared_and_its_other_ports_are_not() {
    let mut run = Run::new(0);
    for ([first, second], is_shared) in [
        ([("b1", ""), ("redfish://B1/redfish/v1/Systems/2", "")], true),
        ([("b1", ""), ("b1:443", "dedicated")], true),
        ([("b1", ""), ("b1", "623")], true),
        ([("[fd00::1]:9001", ""), ("fd00::1/64", "9001")], true),
        ([("b1:9001", ""), ("b1", "9002")], false),
        ([("b1", ""), ("b2", "")], false),
    ] {
        let mut puts = Vec::new();
        for (node, (host, port)) in [("n1", first), ("n2", second)] {
            let node = Entity::Node(node.parse().expect("a name"));
            puts.push(Put::new(node.clone(), schema::CONTROLLER, Some(host.to_owned())));
            puts.push(Put::new(node, "hardwaremanagement.port", Some(port.to_owned())));
        }
        run.mesh.member(1).core.write_unchecked(puts);
        run.mesh.pass(TICK * 2);

        let shared = run.mesh.view(1).data.caches.addresses.shared_bmcs(run.values());
        let shared = Vec::from_iter(shared.iter().flatten().map(|node| node.as_str()));
        assert_eq!(shared, if is_shared { &["n1", "n2"][..] } else { &[] }, "{first:?} {second:?}");
    }
}

#[test]
fn each_attribute_alone_updates_the_results_for_nodes_that_collide() {
    let mut run = Run::new(0);
    let set_on_group = |run: &mut Run, attribute: &str, value: &str| {
        let group = Entity::Group("a".parse().expect("a name"));
        let value = Some(value.to_owned()).filter(|value| !value.is_empty());
        run.mesh.member(1).core.write_unchecked(vec![Put::new(group, attribute, value)]);
        run.mesh.pass(TICK * 2);
    };

    for (attribute, options) in VALUES {
        set_on_group(&mut run, schema::CONTROLLER, "10.0.0.1");
        for value in options.iter().chain(&[""]) {
            // An index that has read the previous value must notice the next one.
            run.bmcs = BmcIndex::default();
            run.check_shared_bmcs("before");
            set_on_group(&mut run, attribute, value);

            let context = format!("{attribute}={value}");
            run.check_health(&context);
            run.check_shared_bmcs(&context);
            run.check_boot_table(&context);
        }
    }
}

#[test]
fn a_small_change_repeats_only_the_elections_and_buckets_of_its_nodes() {
    let mut run = Run::new(0);
    run.send(json!({"request": "define-nodes", "nodes": "r[1-50]", "assignments": []}));
    let on_group =
        |assignment| json!({"request": "set-attributes", "target": {"group": "a"}, "assignments": [assignment]});
    for (request, nodes) in [
        (on_group("info.note=x"), 0),
        (json!({"request": "define-groups", "groups": "c"}), 0),
        (json!({"request": "voters", "ideal": 3}), 0),
        (on_group("bmc=10.0.0.{n1}"), 4),
    ] {
        run.check_elections("before");
        run.check_boot_table("before");
        let (elections, root) = (run.mesh.view(1).elections(), run.mesh.view(1).documents().root());
        run.send(request.clone());
        run.mesh.pass(TICK);
        assert_ne!(run.mesh.view(1).documents().root(), root, "{request}");

        // The count includes the ranked candidates.
        let counted = run.mesh.view(1).elections() - elections;
        assert!((nodes..=nodes * 5).contains(&counted), "{request}: {counted}");
        let known = run.boot_table.values().map(|(digest, _)| *digest).collect();
        let changes = run.boot_nodes(known, &run.mesh.view(1).data.caches);
        assert_eq!(changes.buckets.len() as u64, nodes, "{request}");
    }
}
