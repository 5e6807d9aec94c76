//! Which remedy `status` names for each combination of damaged and unreachable members (R14).

use collective_api::{Remedy, RemedyStep};
use collective_protocols::facts::{Facts, SalvageReport};
use collective_types::roster::testing::name;

use super::leases::facts;
use super::*;

fn names(numbers: &[u8]) -> Vec<MemberName> {
    numbers.iter().map(|number| name(*number)).collect()
}

fn recover(on: u8, keep: &[u8], stop: &[u8]) -> RemedyStep {
    RemedyStep::Recover { on: name(on), keep: names(keep), stop: names(stop) }
}

fn await_sync(members: &[u8]) -> RemedyStep {
    RemedyStep::AwaitSync(names(members))
}

/// Returns what a member publishes in a state: words that `+` joins. By default, it has the documents of m1.
fn facts_in(core: &Core, state: &str) -> Facts {
    let has = |word| state.split('+').any(|other| other == word);
    let is_refilling = has("damaged");
    let report = SalvageReport { rounds: 0, is_busy: has("busy"), had_unmerged_changes: has("unmerged") };
    Facts {
        root: if has("differs") { [7; 8] } else { core.data.documents.root() },
        version: if has("newer") { core.cx.roster.version.next() } else { core.cx.roster.version },
        has_old_disk: has("old"),
        is_refilling,
        salvage: if is_refilling && !has("outdated") { Some(report) } else { None },
        ..facts()
    }
}

/// Returns m1 among members with these states, its own first. It has no grants.
fn among(roster: Roster, states: &str) -> Core {
    let is_refilling = states.starts_with("damaged");
    let initial = InitialState { is_refilling, ..initial_state(roster, Documents::new(), 1) };
    let mut core = Lone::start_from(initial, Duration::ZERO).core;
    core.pass(LEASE * 5);

    for (number, state) in (1..).zip(states.split(' ')).skip(1) {
        if !state.starts_with("down") {
            core.link(&[number]);
        }
        let facts = facts_in(&core, state);
        core.data.on_salvage_report(id(number), &facts);
        core.peers.facts.insert(id(number), (facts, core.cx.now.boot));
        if state.ends_with("fetched") {
            core.data.compare_with(&mut core.cx, id(number));
            writes::finish_comparison(&mut core, number);
        }
    }
    core
}

/// Compares the remedy of the alert whose code has this prefix. Each must first name all members that are down.
#[track_caller]
fn assert_remedy(core: &Core, code: &str, states: &str, step: RemedyStep) {
    let down = (1..).zip(states.split(' ')).filter(|(_, state)| state.starts_with("down"));
    let reconnect = down.map(|(number, _)| name(number)).collect();
    let alert = core.view().status().health.into_iter().find(|alert| alert.code.starts_with(code));
    assert_eq!(alert.and_then(|alert| alert.remedy).as_deref(), Some(&Remedy { reconnect, step }), "{states}");
}

fn voters_with_site(count: u8, members: &[u8]) -> Roster {
    let adding = changed(&voters(count), Change::AddSite { site: site("leeds", members, &["n1"]) });
    changed(&adding, Change::CompleteSite { name: leeds() })
}

#[test]
fn force_is_named_only_if_the_valid_votes_cannot_become_a_quorum() {
    for (states, step) in [
        ("intact down+damaged down+old", RemedyStep::RecoverSurvivors),
        ("intact intact damaged", RemedyStep::Wait),
        ("intact intact old+damaged", RemedyStep::Wait),
        ("intact damaged old", RemedyStep::Wait),
        ("intact damaged down", recover(2, &[1, 2], &[])),
        ("intact damaged damaged", recover(2, &[1, 2], &[3])),
        ("intact old+damaged damaged", recover(3, &[1, 3], &[2])),
        ("intact old old", recover(1, &[1], &[2, 3])),
        ("damaged down intact", recover(1, &[1, 3], &[])),
    ] {
        assert_remedy(&among(voters(3), states), "no-quorum", states, step);
    }
}

#[test]
fn a_recovery_waits_for_every_salvage_for_the_data_of_those_that_go_and_for_the_latest_roster() {
    for (states, step) in [
        ("intact damaged+busy damaged", await_sync(&[2])),
        ("intact damaged damaged+busy", await_sync(&[3])),
        ("intact damaged damaged+differs", await_sync(&[3])),
        ("intact damaged damaged+differs+fetched", recover(2, &[1, 2], &[3])),
        ("intact damaged+differs damaged", recover(2, &[1, 2], &[3])),
        ("intact damaged damaged+newer", await_sync(&[2])),
        ("intact damaged+newer damaged", recover(2, &[1, 2], &[3])),
        ("intact damaged+outdated damaged", RemedyStep::Upgrade(names(&[2]))),
        ("intact damaged old+damaged+outdated", recover(2, &[1, 2], &[3])),
        ("intact damaged down+damaged+outdated+newer+differs", recover(2, &[1, 2], &[])),
        ("damaged damaged intact+differs", await_sync(&[1])),
    ] {
        assert_remedy(&among(voters(3), states), "no-quorum", states, step);
    }
}

#[test]
fn a_member_names_its_own_removal_only_if_a_reachable_one_that_stays_has_its_documents() {
    for (states, step) in [
        ("damaged damaged+differs+fetched intact", recover(2, &[2, 3], &[1])),
        ("damaged damaged+differs+fetched intact+differs+fetched", await_sync(&[1])),
        ("damaged damaged+differs+fetched damaged", await_sync(&[1, 3])),
        ("damaged damaged+differs+fetched down", await_sync(&[1])),
    ] {
        assert_remedy(&among(voters_with_site(3, &[2]), states), "no-quorum", states, step);
    }
}

#[test]
fn a_recovery_keeps_the_last_voter_of_a_site_unless_that_prevents_the_quorum() {
    for (site, states, step) in [
        (&[5][..], "intact damaged damaged down down", recover(2, &[1, 2, 5], &[3])),
        (&[5], "damaged damaged down down down", recover(1, &[1], &[2])),
        (&[5], "intact intact damaged damaged down", recover(3, &[1, 3, 5], &[2, 4])),
        (&[3, 4], "intact damaged damaged intact down", recover(2, &[1, 2, 4], &[3])),
        (&[3, 4], "intact damaged damaged damaged down", recover(3, &[1, 3], &[2, 4])),
    ] {
        assert_remedy(&among(voters_with_site(5, site), states), "no-quorum", states, step);
    }
}

#[test]
fn a_site_is_given_up_only_if_it_cannot_recover_and_nothing_is_left_to_fetch() {
    let abandon = || RemedyStep::AbandonSite(leeds());
    for (members, phase, states, step) in [
        (&[4, 5, 6][..], Active, "intact intact intact intact damaged damaged", abandon()),
        (&[4, 5, 6], Adding, "intact intact intact intact damaged damaged", RemedyStep::CancelSite(leeds())),
        (&[4, 5, 6], Active, "intact intact intact intact+differs damaged damaged", await_sync(&[4])),
        (&[4, 5, 6], Active, "intact intact intact intact damaged down+differs", abandon()),
        (&[4, 5, 6], Active, "intact intact damaged+busy intact damaged damaged", await_sync(&[3])),
        (&[4, 5, 6], Active, "intact intact damaged+busy down down down", abandon()),
        (&[4], Active, "intact intact intact damaged intact intact", RemedyStep::Wait),
        (&[4], Active, "intact intact intact damaged+unmerged intact intact", abandon()),
        (&[4], Active, "intact intact intact old intact intact", abandon()),
    ] {
        let mut core = among(with_site(members, phase), states);
        core.granted_by(&[1, 2, 3]);
        assert_remedy(&core, "site-", states, step);
    }
}

#[test]
fn a_member_with_an_old_disk_is_invited_again_only_if_its_site_has_quorum() {
    let states = "intact intact intact intact intact old";
    for (members, step) in [(&[4, 5, 6][..], RemedyStep::Rejoin(name(6))), (&[6], RemedyStep::AbandonSite(leeds()))] {
        let mut core = among(with_site(members, Active), states);
        core.granted_by(&[1, 2, 3]);
        assert_remedy(&core, "old-disk", states, step);
    }
}

#[test]
fn no_recovery_is_named_if_the_cause_is_a_missing_address_or_another_release() {
    let causes: [fn(&mut Core); _] = [
        |core| core.machine.missing_address = Some(core.cx.addresses[0].ip()),
        |core| core.cx.incompatible.extend([2, 3].map(|member| (id(member), "upgrade it".to_owned()))),
    ];
    for (index, cause) in causes.iter().enumerate() {
        let mut core = among(voters(3), "intact down down");
        cause(&mut core);
        let alert = core.view().status().health.into_iter().find(|alert| alert.code == "no-quorum");
        assert_eq!(alert.expect("an alert").remedy, None, "cause {index}");
    }
}
