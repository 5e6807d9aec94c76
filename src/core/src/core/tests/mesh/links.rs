//! Tests of how missing links are detected, and of the alerts and forecasts that follow from them.

use collective_api::call;
use collective_types::roster::testing::site;

use super::*;
use crate::event::OwnNetworks;

impl Mesh {
    /// Like [`Self::start`], but also waits until the missing links are known.
    fn settled(roles: &[MemberKind], missing_links: &[(u8, u8)]) -> Self {
        let mut mesh = Self::start(roles, missing_links);
        mesh.pass(LEASE * 2);
        mesh
    }

    /// Returns members of which m2 manages the site of n1 without the collective.
    fn with_partitioned_site() -> Self {
        let change = Change::AddSite { site: site("leeds", &[2], &["n1"]) };
        let mut mesh = Self::start_in(&roster_of(&[Voter, Nonvoting]).next(&change, WallTime(0)).expect("a site"), &[]);
        mesh.pass(LEASE * 4);
        mesh.define("n1", &[]);
        mesh.crash(1);
        mesh.until(|mesh| mesh.view(2).cx.is_autonomous);
        mesh
    }

    /// Returns who does not reach which voter, as far as m1 knows.
    fn unreached(&self) -> Vec<(u8, u8)> {
        let reports = self.view(1).voter_pool().reach.unreached.into_iter();
        reports.flat_map(|(member, voters)| voters.into_iter().map(move |voter| (member.0[0], voter.0[0]))).collect()
    }

    /// Returns the fewest and the most votes that a member has after the loss of another.
    fn votes_without(&self, on: u8, lost: u8) -> (usize, usize) {
        let remaining = self.view(on).remaining_votes(&[name(lost)]).expect("a forecast");
        (remaining.fewest.votes, remaining.most.votes)
    }

    /// Returns how many members may fail, and the sets of one more member whose failure leaves a node unmanaged.
    fn tolerance(&mut self) -> (usize, Vec<Vec<MemberName>>) {
        self.until(|mesh| mesh.view(1).status().tolerance.is_some());
        let tolerance = self.view(1).status().tolerance.expect("all nodes are elected");
        (tolerance.servers, tolerance.weakest.into_iter().map(|spot| spot.members).collect())
    }
}

#[test]
fn a_missing_link_is_reported_by_live_members_until_it_works() {
    let mut mesh = Mesh::settled(&[Voter; 3], &[(2, 3)]);
    assert_eq!(mesh.unreached(), [(2, 3), (3, 2)]);
    mesh.assert_alert(1, "voters-unreached", "m[2-3] cannot reach all voters, and would lose quorum");
    mesh.stop(3);
    mesh.until(|mesh| !mesh.view(2).is_live(id(3)));
    assert_eq!(mesh.unreached(), [(2, 3)]);
    mesh.restart(3);
    mesh.connect(2, 3);
    mesh.until(|mesh| mesh.unreached().is_empty());
}

#[test]
fn a_crashed_voter_is_not_mistaken_for_a_missing_link() {
    let mut mesh = Mesh::start(&[Voter, Voter, Voter, Nonvoting], &[]);
    mesh.stop(4);
    mesh.crash(3);
    for _ in 0..12 {
        mesh.pass(LEASE / 4);
        assert_eq!(mesh.unreached(), []);
    }
    mesh.assert_alert(1, "quorum-at-risk", "m3 is unreachable, so");
}

#[test]
fn a_voter_that_has_just_appeared_gets_half_a_lease_to_connect() {
    let mut lone = Lone::start_in(voters(2));
    for expected in [BTreeSet::new(), [id(2)].into()] {
        lone.core.peers.on_contact(&mut lone.core.cx, id(2));
        assert_eq!(lone.core.leases.find_unreached(&lone.core.cx, &lone.core.peers), expected);
        lone.core.cx.now.boot = lone.now.boot + LEASE / 2;
    }
}

#[test]
fn a_link_that_stays_open_but_loses_messages_is_reported() {
    let mut mesh = Mesh::settled(&[Voter; 3], &[]);
    assert_eq!((mesh.alert(2, "one-way"), mesh.alert(3, "no-direct-way")), (None, None));
    mesh.blocked.insert((2, 3));
    mesh.pass(LEASE * 3);
    assert_eq!(mesh.unreached(), [(2, 3), (3, 2)]);
    mesh.assert_alert(2, "one-way", "m3");
    mesh.assert_alert(3, "no-direct-way", "m2 is only reachable through m1");
}

#[test]
fn a_missing_link_is_a_warning_only_if_one_of_its_ends_votes() {
    for (roles, severity) in [(&[Voter, Voter, Nonvoting], "warning"), (&[Voter, Nonvoting, Nonvoting], "info")] {
        let mesh = Mesh::settled(roles, &[(2, 3)]);
        for end in [2, 3] {
            assert_eq!(mesh.alert(end, "no-direct-way").expect("an alert").severity, severity, "{roles:?}: m{end}");
        }
    }
}

#[test]
fn a_member_with_a_vote_to_spare_raises_no_alert() {
    let mesh = Mesh::settled(&[Voter; 5], &[(4, 5)]);
    assert_eq!(mesh.unreached(), [(4, 5), (5, 4)]);
    assert_eq!(mesh.alert(1, "voters-unreached"), None);
}

#[test]
fn a_member_that_misses_only_a_failed_voter_is_not_named_in_the_alert() {
    let mut mesh = Mesh::settled(&[Voter, Voter, Voter, Nonvoting], &[(2, 3), (2, 4)]);
    mesh.stop(3);
    let alert = mesh.alert(1, "voters-unreached").expect("an alert");
    assert_eq!(alert.message, "m4 cannot reach all voters, and cannot keep quorum");
}

#[test]
fn a_forecast_counts_the_votes_of_the_surviving_members() {
    let mut mesh = Mesh::settled(&[Voter, Voter, Voter, Nonvoting], &[(2, 3)]);
    assert_eq!(mesh.view(1).quorum_report(&[]).then, None);
    assert_eq!(mesh.votes_without(1, 2), (2, 2));
    assert_eq!(mesh.votes_without(1, 1), (1, 2));
    assert!(mesh.view(1).quorum_report(&[name(1)]).then.is_some_and(|votes| !votes.quorate));
    mesh.stop(4);
    assert_eq!(mesh.votes_without(1, 1), (1, 1));
}

#[test]
fn a_member_without_quorum_counts_only_in_its_own_forecast() {
    let mesh = Mesh::settled(&[Voter, Voter, Voter, Nonvoting], &[(2, 4), (3, 4)]);
    assert_eq!(mesh.votes_without(1, 3), (2, 2));
    assert_eq!(mesh.votes_without(4, 3), (1, 1));
}

#[test]
fn a_candidate_counts_only_while_it_reaches_a_majority() {
    let mut mesh = Mesh::settled(&[Voter, Voter, Voter, Nonvoting], &[(3, 4)]);
    mesh.define("n1", &["collective.managercandidates=m3,m4"]);
    assert_eq!(mesh.tolerance(), (1, Vec::new()));
    mesh.define("n2", &["collective.managercandidates=m2,m4"]);
    assert_eq!(mesh.tolerance(), (0, vec![vec![name(2)]]));
    assert_eq!([1, 2].map(|lost| mesh.view(1).quorum_report(&[name(lost)]).stranded_then), [Some(0), Some(1)]);
}

#[test]
fn accepting_a_single_manager_does_not_accept_its_dependence_on_another_voter() {
    let mut mesh = Mesh::settled(&[Voter; 3], &[(2, 3)]);
    mesh.define("n1", &["collective.managercandidates=m2", "collective.singlemanager=true"]);
    assert_eq!(mesh.tolerance(), (0, vec![vec![name(1)]]));
}

#[test]
fn the_member_of_a_site_keeps_its_nodes_without_reaching_a_majority() {
    let change = Change::AddSite { site: site("leeds", &[4], &["n1"]) };
    let mut mesh = Mesh::start_in(
        &roster_of(&[Voter, Voter, Voter, Nonvoting]).next(&change, WallTime(0)).expect("a site"),
        &[(3, 4)],
    );
    mesh.pass(LEASE * 2);
    mesh.define("n1", &["collective.managercandidates=m4", "collective.singlemanager=true"]);
    assert_eq!(mesh.tolerance(), (1, Vec::new()));
}

#[test]
fn a_member_without_quorum_does_not_claim_that_unreachable_members_have_its_data() {
    let lags = |mesh: &Mesh| Vec::from_iter(mesh.view(2).status().members.iter().map(|member| member.lag));
    let mut mesh = Mesh::settled(&[Voter, Nonvoting, Nonvoting, Nonvoting], &[]);
    mesh.stop(4);
    assert_eq!(lags(&mesh), [Some(0); 4]);
    mesh.stop(1);
    mesh.until(|mesh| mesh.view(2).standing() == Standing::Isolated);
    assert_eq!(lags(&mesh), [None, Some(0), Some(0), None]);
}

#[test]
fn a_collective_with_all_links_has_no_alerts() {
    assert_eq!(Mesh::settled(&[Voter; 3], &[]).view(1).status().health, []);
}

#[test]
fn an_indirect_path_is_reported_only_if_a_member_offers_one() {
    let mut mesh = Mesh::settled(&[Voter, Nonvoting], &[]);
    mesh.crash(2);
    assert_eq!(mesh.alert(1, "no-direct-way"), None);
}

#[test]
fn a_site_that_works_alone_is_advised_to_check_its_link() {
    let mesh = Mesh::with_partitioned_site();
    assert!(mesh.view(2).quorum_hint().contains("link to the rest of the collective"));
}

#[test]
fn a_site_member_that_is_joining_accepts_no_write_for_its_site() {
    let mut mesh = Mesh::with_partitioned_site();
    let m2 = mesh.member(2);
    for (is_joining, expected) in [(false, None), (true, Some(ErrorCode::TryAgain))] {
        m2.core.cx.life.is_joining = is_joining;
        m2.set("n1", &format!("custom.a={is_joining}"));
        assert_eq!(m2.last_outcome().err(), expected);
    }
}

#[test]
fn a_forecast_counts_a_voter_that_only_others_reach() {
    assert_eq!(Mesh::settled(&[Voter; 3], &[(1, 3)]).votes_without(1, 1), (2, 2));
}

#[test]
fn a_voter_with_a_full_disk_cannot_make_up_for_a_lost_one() {
    let mut mesh = Mesh::settled(&[Voter; 3], &[]);
    mesh.member(3).fill_disk();
    mesh.until(|mesh| mesh.votes_without(1, 2) == (1, 1));
    assert_eq!(mesh.alert(1, "quorum-at-risk").expect("an alert").message, "one more failure stops writes");
}

#[test]
fn only_the_smallest_sets_of_candidates_are_weak_spots() {
    let mut mesh = Mesh::settled(&[Voter; 5], &[]);
    mesh.define("n1", &["collective.managercandidates=m1,m2"]);
    assert_eq!(mesh.tolerance(), (1, vec![vec![name(1), name(2)]]));
    mesh.define("n2", &["collective.managercandidates=m3"]);
    assert_eq!(mesh.tolerance(), (0, vec![vec![name(3)]]));
}

#[test]
fn links_over_a_bmc_network_raise_an_alert_unless_an_administrator_has_chosen_it() {
    let mut mesh = Mesh::start(&[Voter, Nonvoting], &[]);
    mesh.define("n1", &["bmc=192.0.2.7"]);
    for are_chosen in [false, true] {
        let subnets = ["192.0.2.0/24", "198.51.100.0/24"].map(|subnet| subnet.parse().expect("a subnet")).to_vec();
        mesh.member(1).handle(Event::Networks(OwnNetworks { subnets, are_chosen }));
        assert_eq!(mesh.alert(1, "controller-network").is_none(), are_chosen);
    }
}

#[test]
fn concurrent_calls_over_one_link_are_each_answered() {
    let mut mesh = Mesh::start(&[Voter, Nonvoting], &[]);
    mesh.member(1).request(Request::Ping(call::Ping { member: name(2) }));
    mesh.member(1).request(Request::Running(call::Running { member: name(2) }));
    mesh.deliver();
    assert!(matches!(mesh.member(1).replies[..], [Response::Ping(_), Response::Ran(_)]));
}
