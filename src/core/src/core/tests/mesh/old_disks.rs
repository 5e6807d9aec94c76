//! R9: tests that a member learns from the others that it runs from an old copy of its disk.

use super::*;
use crate::life_cycle::Stage;

#[test]
fn a_voter_has_an_old_disk_only_if_the_others_have_seen_a_later_run() {
    let mut mesh = Mesh::start(&[Voter; 3], &[]);
    for (run, expected) in [(9, Stage::Active), (2, Stage::OldDisk)] {
        mesh.crash(3);
        mesh.boot(3, initial_state(roster_of(&[Voter; 3]), Documents::new(), run));
        mesh.pass(LEASE * 2);
        assert_eq!(mesh.view(3).stage(), expected);
    }
}
