//! What assignments, drains, renames and forecasts make of the state of the other members.

use collective_api::{Condition, Standing, Votes, call, internal};
use collective_planner::lookups::snapshot::ReadSnapshot;
use collective_planner::placement::managers::KnownManagers;
use collective_planner::placement::reach::RemainingVotes;
use collective_planner::planner::Planner;
use collective_planner::planning::{Plan, Subject};
use collective_planner::sites::UnreachableSite;
use collective_types::manager_record::ManagerRecord;
use collective_types::roster::testing::{name, site};

use super::snapshots::{assert_notes, election_in, planned, planner_of};
use super::*;

const CANDIDATES: &str = "collective.managercandidates";

fn id(number: u8) -> MemberId {
    MemberId([number; 16])
}

/// Starts with two racks and the non-voting members m2 to m5, and sends these requests.
fn five_members(lines: &[&str]) -> Bench {
    let mut bench = Bench::with_racks();
    let join = |roster: Roster, n| roster.next(&add(member(n, Role::Nonvoting), n), WallTime(0)).expect("it can join");
    bench.restart_in((2..=5).fold(roster_of_one(), join));
    bench.prepare(lines);
    bench
}

fn change_roster(planner: &mut Planner, change: &Change) {
    planner.roster = planner.roster.next(change, WallTime(0)).expect("a valid change");
    planner.extras = Some((election_in(&planner.roster), [0; 40]));
}

/// Returns a planner for which these members form the site north, which has the nodes of rack2.
fn with_site(bench: &Bench, members: &[u8]) -> Planner {
    let mut planner = planner_of(bench);
    let north = site("north", members, &["n3", "n4"]);
    change_roster(&mut planner, &Change::AddSite { site: north.clone() });
    change_roster(&mut planner, &Change::CompleteSite { name: north.name });
    planner
}

fn partition_sites(planner: &mut Planner) {
    for site in planner.roster.sites().iter() {
        let state = UnreachableSite { name: site.name.clone(), silent_for: None, is_alive: false, restored: None };
        planner.sites.unreachable.insert(site.name.clone(), state);
    }
}

#[test]
fn an_assignment_explains_why_its_member_does_not_take_the_nodes_now() {
    let mut planner = with_site(&five_members(&[r#"drain {"member":"m2","drain":true}"#]), &[5]);
    change_roster(&mut planner, &add(member(6, Role::Witness), 6));
    planner.down.insert(id(3));
    for (line, expected) in [
        ("set n1 collective.manager=m4", &[][..]),
        ("set n3 collective.manager=m5", &[]),
        ("set n1 custom.neighbor=m3", &[]),
        ("set n1 collective.manager=m2", &["m2 is draining"]),
        ("set n1 collective.manager=m3", &["m3 is down; its nodes move"]),
        ("preview set n1 collective.manager=m3", &["m3 is down; the nodes would move"]),
        ("set n1 collective.manager=m6", &["m6 is a witness"]),
        ("set n1,n3 collective.manager=m4", &["m4 cannot manage n3:"]),
    ] {
        let mut notes = planned(&planner, line).notes.lines();
        notes.retain(|note| !note.starts_with("to undo"));
        assert_notes(&notes, expected);
    }
}

#[test]
fn a_repeated_assignment_reaches_a_partitioned_site_only_through_the_group() {
    let assign = "set-group rack2 collective.manager=m5";
    let mut bench = five_members(&[assign]);
    let record = Some("m4 auto 0.1.2 despite m5".to_owned());
    let attribute = ManagerRecord::ATTRIBUTE;
    bench.core.write_unchecked(vec![Put::new(Entity::Node(node("n3")), attribute, record)]);
    bench.wake_after(Duration::from_secs(1));
    let mut planner = with_site(&bench, &[4, 5]);
    assert_notes(&planned(&planner, &format!("preview {assign}")).changes, &["n3: returns to m5"]);
    assert_notes(&planned(&planner, "preview set n3 collective.manager=m4").changes, &["collective.manager"]);

    partition_sites(&mut planner);
    let repeated = planned(&planner, &format!("preview {assign}"));
    assert_notes(&repeated.changes, &["rack2: assigned to m5 again"]);
    assert_notes(&repeated.notes.lines(), &["m5 is at the unreachable site north", "may not be in effect at"]);
    assert_notes(&planned(&planner, "preview set-group rack2 collective.manager=m4").changes, &["collective.manager"]);
}

#[test]
fn a_drain_names_exactly_the_nodes_that_no_other_member_can_take() {
    let bench = five_members(&[
        "set n1 collective.managercandidates=m2",
        "set n2 collective.managercandidates=m2,m3 collective.manager=m2",
        "define pinned collective.manager=m4 collective.managercandidates=",
        "define unmanaged collective.managercandidates=",
    ]);
    let planner = with_site(&bench, &[5]);
    for (member, drain, expected) in [
        ("m2", true, &["1 node gets no manager because the candidates are limited to m2: n1;"][..]),
        ("m2", false, &[]),
        ("m3", true, &[]),
        ("m4", true, &[": pinned;"]),
        ("m5", true, &["north"]),
    ] {
        let line = format!("drain {}", json!({"member": member, "drain": drain}));
        assert_notes(&planned(&planner, &line).notes.lines(), expected);
    }
}

/// Returns the snapshot of a member that sees all others alive, and knows of no manager.
fn snapshot_of(planner: &Planner) -> ReadSnapshot {
    ReadSnapshot {
        time: planner.now,
        values: planner.values.clone(),
        caches: Default::default(),
        keyring: None,
        past: None,
        standing: Standing::Seated,
        sites: planner.sites.clone(),
        stale_for: None,
        election: election_in(&planner.roster),
        managers: KnownManagers::default(),
        votes_then: None,
        live: planner.roster.ids().collect(),
        handing_over: Default::default(),
    }
}

/// Predicts the loss of members, while m2 manages n1 and m3 manages n3. Others lose the quorum of the collective.
fn forecast(planner: &Planner, lost: &[u8], without_quorum: &[u8]) -> String {
    let without_quorum = without_quorum.iter().copied().map(id).collect();
    let snapshot = ReadSnapshot {
        managers: KnownManagers { claimed: vec![(node("n1"), id(2)), (node("n3"), id(3))], ..Default::default() },
        votes_then: Some(RemainingVotes { fewest: Votes::default(), most: Votes::default(), without_quorum }),
        ..snapshot_of(planner)
    };
    let response = snapshot.answer(&Request::WhatIf(call::WhatIf { lose: lost.iter().copied().map(name).collect() }));
    let Response::Forecast(found) = response else { panic!("{response:?}") };
    let moves = found.moves.iter().map(|it| format!("{} moves to {}", it.folded, it.to));
    let stranded = found.stranded.iter().map(|it| format!("{} depends on {}", it.folded, it.allowed));
    Vec::from_iter(moves.chain(stranded)).join(", ")
}

#[test]
fn a_forecast_applies_to_each_node_the_quorum_of_its_owner() {
    let mut bench =
        five_members(&["set n1 collective.managercandidates=m2,mgt1", "set n3 collective.managercandidates=m3,m4"]);
    let planner = with_site(&bench, &[3, 4, 5]);
    assert_eq!(forecast(&planner, &[5], &[]), "");
    assert_eq!(forecast(&planner, &[2], &[]), "n1 moves to mgt1");
    assert_eq!(forecast(&planner, &[5], &[2]), "n1 moves to mgt1");
    assert_eq!(forecast(&planner, &[2], &[1]), "n1 depends on m2,mgt1");
    assert_eq!(forecast(&planner, &[5], &[3]), "");
    assert_eq!(forecast(&planner, &[3], &[4]), "n3 moves to m4");
    assert_eq!(forecast(&planner, &[4, 5], &[]), "n3 depends on site north");
    bench.prepare(&["set n1 collective.managercandidates="]);
    assert_eq!(forecast(&planner_of(&bench), &[2], &[]), "n1 depends on no member");
}

/// Renames m2 to rome. Returns the documents afterwards, and the notes.
fn rename_m2(bench: &Bench) -> (Documents, Vec<String>) {
    let mut planner = planner_of(bench);
    let to = MemberName::new("rome").expect("a valid name");
    change_roster(&mut planner, &Change::Rename { id: id(2), name: to.clone() });
    let Plan::Write(write) = planner.run(Subject::MemberRename { from: name(2), to }) else { panic!("no write") };
    let mut documents = bench.core.view().documents().clone();
    for batch in &write.batches {
        for change in documents.write_batch(batch, planner.actor, planner.now, None).expect("writable").changes {
            drop(documents.durable(&change.id));
        }
    }
    (documents, write.response.notes.lines())
}

#[test]
fn a_renamed_member_keeps_its_rank_only_in_the_lists_whose_order_matters() {
    let (documents, notes) = rename_m2(&five_members(&[
        "define-group empty collective.managerpolicy=ordered collective.managercandidates=~^m[23]",
        "set-group rack1 collective.managercandidates=~^m[23]",
        "set-group rack2 collective.managercandidates=~^m[23]",
        "set n1 collective.managerpolicy=ordered",
        "set n2 collective.managercandidates=m[3-5],m2>9",
        "set n4 collective.managercandidates=m[2-99]>9",
    ]));
    let of_group = |group: &str| documents.get(&Entity::Group(group.parse().expect("a name")), CANDIDATES);
    for group in ["empty", "rack1"] {
        assert!(of_group(group).is_some_and(|list| list.starts_with("rome,m3")), "{:?}", of_group(group));
    }
    assert_eq!(of_group("rack2"), Some("~^m[23],rome"));
    let lists = ["n2", "n4"].map(|name| documents.get(&Entity::Node(node(name)), CANDIDATES));
    assert_eq!(lists, [Some("m[3-5],rome>9"), Some("(m[2-99]>9),rome")]);
    assert_notes(&notes, &["of n4", "of group empty", "of group rack1", "of group rack2"]);
}

#[test]
fn a_rename_shows_at_most_five_rewritten_lists() {
    for (nodes, last) in [("x[1-5]", "of x5"), ("x[1-7]", "for 2 more")] {
        let (_, notes) = rename_m2(&five_members(&[&format!("define {nodes} {CANDIDATES}=m[2-3]")]));
        assert!(notes.last().is_some_and(|note| note.contains(last)), "{notes:?}");
    }
}

#[test]
fn a_node_of_a_site_moves_only_to_a_member_of_that_site() {
    let planner = with_site(&five_members(&[]), &[5]);
    for (nodes, to, expected) in [("n1", "m4", OK), ("n3", "m5", OK), ("n1,n3", "m4", BAD_DATA)] {
        let line = format!("move {}", json!({"nodes": nodes, "to": to}));
        let code = match planner.run(Subject::Request(request(&line))) {
            Plan::Reply(Response::Error(refused)) => Some(refused.error.code),
            _ => None,
        };
        assert_eq!(code, expected, "{line}");
    }
}

#[test]
fn a_site_changes_only_after_its_question_and_never_in_a_dry_run() {
    let bench = five_members(&[]);
    let add = r#"add-site {"site":"south","members":"m4","nodes":"n[1-2]"}"#;
    let change = r#"change-site {"site":"north","nodes":"n3"}"#;
    let end = r#"end-site {"site":"north"}"#;
    let abandon = r#"end-site {"site":"north","is_gone":true}"#;
    let lost = || {
        let mut planner = with_site(&bench, &[5]);
        partition_sites(&mut planner);
        planner
    };

    let rows = [("user", add, "site"), ("user", change, "site"), ("user, yes", add, ""), ("user", end, "")];
    confirmations::assert_asked(with_site(&bench, &[5]), &rows);
    confirmations::assert_asked(lost(), &[("anyway", abandon, "lost-site"), ("yes", abandon, "")]);

    let connected = with_site(&bench, &[5]);
    for (planner, line) in [(&connected, add), (&connected, change), (&connected, end), (&lost(), abandon)] {
        let plan = planner.run(Subject::Request(request(&line.replace('}', r#","dry_run":true}"#))));
        assert!(matches!(plan, Plan::Reply(Response::Done(_))), "{line}: {plan:?}");
    }
}

/// Stores that m5 has managed these nodes.
fn record_m5(bench: &mut Bench, nodes: [&str; 2]) {
    let put = |name| Put::new(Entity::Node(node(name)), ManagerRecord::ATTRIBUTE, Some("m5 auto 0.1.1".to_owned()));
    bench.core.write_unchecked(nodes.map(put).into());
    bench.work();
}

#[test]
fn the_record_of_a_manager_does_not_count_at_a_site_without_quorum() {
    let mut bench = five_members(&[]);
    record_m5(&mut bench, ["n1", "n3"]);
    let planner = with_site(&bench, &[5]);
    for (halted, of_n3) in [("south", Some(id(5))), ("north", None)] {
        let halted_sites = [halted.parse().expect("a name")].into();
        let known = KnownManagers { believed: [id(5)].into(), halted_sites, ..Default::default() };
        let managers = ["n1", "n3"].map(|name| known.manager_of(&planner.roster, &planner.values, &node(name)));
        assert_eq!(managers, [Some(id(5)), of_n3], "{halted}");
    }
}

#[test]
fn a_node_is_unmanaged_unless_its_last_manager_hands_it_to_a_candidate() {
    let mut bench = five_members(&["set n1 collective.managercandidates=m4", "set n2 collective.managercandidates=m9"]);
    record_m5(&mut bench, ["n1", "n2"]);
    for (handing_over, expected) in [(5, [false, true]), (3, [true, true])] {
        let snapshot = ReadSnapshot { handing_over: [id(handing_over)].into(), ..snapshot_of(&planner_of(&bench)) };
        let response = snapshot.answer(&Request::from(internal::Overview));
        let Response::Overview(found) = response else { panic!("{response:?}") };
        let unmanaged = Vec::from_iter(found.nodes().take(2).map(|it| it.condition == Condition::Unmanaged));
        assert_eq!(unmanaged, expected, "m{handing_over}");
    }
}
