//! Builds each topology of docs/reference/placement.md from empty servers, behind its firewalls. Then each member in
//! turn fails, with the effect that `what-if` has predicted, and is replaced.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::support::lab::Lab;
use crate::support::test_member::{PATIENCE, TestMember, assemble, wait_until};

/// The manager of each node that has one.
type Managers = BTreeMap<String, String>;

/// Members are numbered from 1, and all join through mgt1.
#[derive(Default)]
struct Topology {
    members: usize,
    /// The candidates of each group of nodes.
    pools: &'static [&'static str],
    /// Two sets of non-voting members that cannot reach each other. All other members are then witnesses.
    segments: [&'static [usize]; 2],
}

const NODES_PER_POOL: usize = 6;

struct Testbed {
    members: Vec<TestMember>,
    topology: Topology,
    lab: Lab,
}

impl Topology {
    fn role_of(&self, number: usize) -> &'static str {
        match self.segments.concat() {
            none if none.is_empty() => "voter",
            inside if inside.contains(&number) => "nonvoting",
            _ => "witness",
        }
    }

    fn build(self) -> Option<Testbed> {
        let lab = Lab::build(self.members)?;
        separate(&lab, self.segments);
        let members: Vec<_> = (1..=self.members).map(|number| lab.plan(number).start()).collect();
        for (member, number) in members.iter().zip(1..).skip(1) {
            match self.role_of(number) {
                "voter" => member.join(&members[0]),
                role => member.join_with(&members[0], &format!("--{role}")),
            }
        }
        members[0].ok(&["role", "mgt1", self.role_of(1)]);
        define_pools(&members[0], self.pools);
        Some(Testbed { members, topology: self, lab })
    }
}

impl Testbed {
    /// Waits until each member has its role and quorum, and each node has a manager.
    fn settle(&self) {
        let count = self.members.len();
        let voters = count - self.topology.segments.concat().len();
        for (member, number) in self.members.iter().zip(1..) {
            let numbers = ["--members", &count.to_string(), "--voters", &voters.to_string()];
            member.ok(&[&["wait", "--quorum", "--managed"], &numbers[..]].concat());
            assert_eq!(member.member(member.name())["role"], self.topology.role_of(number));
            wait_until(&format!("{} is healthy", member.name()), PATIENCE, || member.run(&["check"]).code == 0);
        }
        let nodes = self.topology.pools.len() * NODES_PER_POOL;
        wait_until("all nodes are managed", PATIENCE, || acting_managers(&self.members).len() == nodes);
    }

    fn fail_and_replace_each_member(mut self) {
        for index in (0..self.members.len()).rev() {
            self.settle();
            let other = usize::from(index == 0);
            let has_quorum = fail_as_predicted(&mut self.members, index, other);
            self.members[index] = self.lab.plan(index + 1).start();
            if has_quorum {
                let name = self.members[index].name();
                wait_until("it is missed", PATIENCE, || self.members[other].run(&["invite", name]).code == 0);
                self.members[index].join(&self.members[other]);
            } else {
                self.replace_only_witness();
            }
        }
        self.settle();
    }

    /// Follows "Replacing the only witness" of the manual.
    fn replace_only_witness(&mut self) {
        let [near, far] = self.topology.segments;
        let keep: Vec<_> = near.iter().map(|number| format!("mgt{number}")).collect();
        let survivor = &mut self.members[near[0] - 1];
        survivor.stop();
        let state = survivor.state_dir().to_string_lossy().into_owned();
        survivor.ok(&["recover", "--state-dir", &state, "--keep", &keep.join(","), "--others-are-gone"]);
        survivor.start();
        survivor.ok(&["wait", "--quorum", "--converged"]);
        let witness = &self.members[0];
        witness.join_with(&self.members[near[0] - 1], "--witness");
        witness.ok(&["role", &keep[0], "nonvoting"]);
        for member in far.iter().map(|number| &self.members[number - 1]) {
            let token = witness.ok(&["invite", member.name(), "--nonvoting"]);
            member.ok(&["join", "--replace", "-i", token.trim()]);
        }
    }
}

fn separate(lab: &Lab, [left, right]: [&[usize]; 2]) {
    for one in left {
        for other in right {
            lab.cut(*one, *other);
        }
    }
}

fn define_pools(member: &TestMember, pools: &[&str]) {
    for (number, pool) in pools.iter().enumerate() {
        let nodes = format!("p{number}n[1-{NODES_PER_POOL}]");
        member.ok(&["node", "define", &nodes, &format!("collective.managercandidates={pool}")]);
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("{value} is not a string")).to_owned()
}

/// Returns the JSON output of a command, whatever its exit code.
fn report(member: &TestMember, words: &[&str]) -> Value {
    serde_json::from_str(&member.run(&[&["-o", "json"], words].concat()).stdout).unwrap_or_default()
}

/// Asks each member which nodes it manages itself.
fn acting_managers(members: &[TestMember]) -> Managers {
    let mut found = Managers::new();
    for member in members {
        for node in items(&report(member, &["managers"])["nodes"]).filter(|node| node["manager"] == member.name()) {
            found.insert(text(&node["node"]), member.name().to_owned());
        }
    }
    found
}

/// Kills a member, and checks the effect against the forecast of another. Returns whether writes continue.
fn fail_as_predicted(members: &mut [TestMember], lost: usize, asked: usize) -> bool {
    let name = members[lost].name().to_owned();
    let mut expected = acting_managers(members);
    let forecast = report(&members[asked], &["what-if", "--lose", &name]);
    let all_keep_quorum = members[asked].run(&["quorum", "--without", &name]).code == 0;
    for moved in items(&forecast["moves"]) {
        expected.extend(items(&moved["nodes"]).map(|node| (text(node), text(&moved["to"]))));
    }
    for node in items(&forecast["stranded"]).flat_map(|stranded| items(&stranded["nodes"])) {
        expected.remove(&text(node));
    }
    let writes_continue = forecast["quorum"]["quorate"] == true;
    if !writes_continue {
        expected.clear();
    }

    members[lost].kill();

    wait_until("it is missed", PATIENCE, || members[asked].member(&name)["state"] == "down");
    wait_until(&format!("the managers are as in {forecast}"), PATIENCE, || acting_managers(members) == expected);
    wait_until(&format!("without {name}, all have quorum: {all_keep_quorum}"), PATIENCE, || {
        let mut survivors = members.iter().filter(|member| member.name() != name);
        survivors.all(|member| member.run(&["quorum"]).code == 0) == all_keep_quorum
    });
    let written = members[asked].run(&["attrib", "p0n1", &format!("custom.lost={name}")]);
    assert_eq!(written.code == 0, writes_continue, "{written:?}");
    writes_continue
}

fn test(topology: Topology) {
    if let Some(testbed) = topology.build() {
        testbed.fail_and_replace_each_member();
    }
}

#[test]
#[ignore = "second tier"]
fn heavy_flat() {
    test(Topology { members: 3, pools: &["everything"], ..Topology::default() });
}

#[test]
#[ignore = "second tier"]
fn heavy_branch_sites() {
    test(Topology { members: 3, pools: &["mgt2", "mgt3"], ..Topology::default() });
}

#[test]
#[ignore = "second tier"]
fn heavy_regional_pools() {
    test(Topology { members: 5, pools: &["mgt2,mgt3", "mgt4,mgt5"], ..Topology::default() });
}

#[test]
#[ignore = "second tier"]
fn heavy_isolated_segments_with_one_witness() {
    test(Topology { members: 5, pools: &["mgt2,mgt3", "mgt4,mgt5"], segments: [&[2, 3], &[4, 5]] });
}

#[test]
#[ignore = "second tier"]
fn heavy_isolated_segments_with_three_witnesses() {
    test(Topology { members: 6, pools: &["mgt4,mgt5", "mgt6"], segments: [&[4, 5], &[6]] });
}

#[test]
fn a_segment_fails_over_and_its_members_get_no_vote() {
    let topology = Topology { members: 4, pools: &["mgt2,mgt3", "mgt4"], segments: [&[2, 3], &[4]] };
    let Some(mut testbed) = topology.build() else { return };
    testbed.settle();
    let asked = testbed.members[0].ok(&["role", "mgt2", "voter"]);
    assert!(asked.contains("has none because mgt4 would survive fewer failures"), "{asked}");
    assert!(fail_as_predicted(&mut testbed.members, 2, 0));
    assert_eq!(testbed.members[0].member("mgt2")["votes"], false);
}

#[test]
fn forecasts_count_the_votes_that_each_candidate_reaches() {
    let Some(lab) = Lab::build(5) else { return };
    let mut members = [1, 2, 3, 4, 5].map(|number| lab.plan(number).start());
    assemble(&members);
    define_pools(&members[0], &["mgt2,mgt3", "mgt4,mgt5"]);
    members[0].ok(&["wait", "--managed", "--converged"]);
    wait_until("one member may fail", PATIENCE, || members[0].run(&["check"]).stdout.contains("can lose 1 more"));

    separate(&lab, [&[2, 3], &[4, 5]]);

    wait_until("the middle knows of the segments", PATIENCE, || {
        let line = members[0].run(&["check"]).stdout;
        line.contains("WARNING - mgt[2-5] cannot reach all voters")
            && line.contains("can lose 0 more; losing mgt1 leaves 12 nodes without a manager")
    });
    let without = members[0].run(&["quorum", "--without", "mgt5"]);
    assert!(without.code == 1 && without.stdout.contains("6 nodes would have no manager"), "{without:?}");
    assert_eq!(report(&members[0], &["what-if", "--lose", "mgt1"])["quorum"]["quorate"], false);
    let drained = members[0].run(&["drain", "mgt5"]);
    assert!(drained.code == 0 && !drained.stderr.contains("no manager"), "it keeps its vote: {drained:?}");
    members[0].ok(&["undrain", "mgt5"]);
    members[3].ok(&["wait", "--managed", "p1n[1-6]"]);
    assert!(fail_as_predicted(&mut members, 4, 0));

    lab.heal();
    members[4].start();
    wait_until("all links work again", PATIENCE, || members[0].run(&["check"]).code == 0);
}

#[test]
fn a_learner_that_reaches_too_few_voters_names_the_remedy() {
    let Some(lab) = Lab::build(3) else { return };
    lab.cut(2, 3);
    let [head, left, right] = [1, 2, 3].map(|number| lab.plan(number).start());
    left.join(&head);
    right.ok(&["join", "--no-wait", "-i", head.ok(&["invite", "mgt3"]).trim()]);
    let remedy = "collective role mgt3 nonvoting; collective role mgt2 nonvoting";
    for member in [&head, &right] {
        wait_until("it names the remedy", PATIENCE, || member.run(&["check"]).stdout.contains(remedy));
    }
    head.ok(&["role", "mgt3", "nonvoting"]);
    head.ok(&["role", "mgt2", "nonvoting"]);
    right.ok(&["wait", "--quorum"]);
}

#[test]
fn learners_of_two_segments_get_their_votes_together() {
    let Some(lab) = Lab::build(3) else { return };
    lab.cut(1, 2);
    // The first of them that gets a vote becomes the leader.
    let [left, right, head] = [1, 2, 3].map(|number| lab.plan(number).start());
    left.join_with(&head, "--nonvoting");
    right.join_with(&head, "--nonvoting");
    right.ok(&["wait", "--members", "3"]);
    assert!(head.ok(&["role", "mgt1", "voter"]).contains("mgt2 would survive fewer failures"));
    head.ok(&["role", "mgt2", "voter"]);
    for member in [&left, &right, &head] {
        member.ok(&["wait", "--voters", "3", "--quorum"]);
    }
}
