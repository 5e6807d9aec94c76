//! What a partitioned site may change by itself.

use collective_types::roster::testing::site;

use super::*;

#[test]
fn a_partitioned_site_changes_only_the_values_of_its_own_nodes() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["rename n4 n5", "create-token ci", "grant ops look"]);
    bench.restart_with_m2(Role::Voter);
    let north = site("north", &[1], &["n1", "n2", "n9"]);
    let changes = [Change::AddSite { site: north.clone() }, Change::CompleteSite { name: north.name }];
    let next = |roster: Roster, change| roster.next(change, WallTime(0)).expect("the site can be added");
    bench.restart_in(changes.iter().fold(bench.core.view().roster().clone(), next));

    bench.prepare(&["set n1 custom.a=1", "reserve n2"]);
    let refused = [
        "set n1,n3 custom.a=2",
        "set-group rack1 custom.a=1",
        "set n1 bmcpass=first",
        "remove n1",
        "rename n1 n9",
        "create-token cd",
        "revoke-token ci",
        "revoke ops look",
    ];
    bench.expect(ADMIN, &refused.map(|line| (line, Some(ErrorCode::NoQuorum))));
}
