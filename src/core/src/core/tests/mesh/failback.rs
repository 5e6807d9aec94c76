//! Tests of what happens to unevenly spread nodes a minute after a member returns.

use super::*;

impl Mesh {
    /// Lets m1 take 20 nodes while m2 is stopped, and returns 50 seconds after m2 has started again.
    fn after_return(failback: &str) -> Self {
        let mut mesh = Self::start(&[Voter, Nonvoting], &[]);
        mesh.stop(2);
        mesh.define("n[1-20]", &["collective.managercandidates=m1,m2", &format!("collective.failback={failback}")]);
        mesh.pass(LEASE * 3);
        mesh.restart(2);
        mesh.pass(Duration::from_secs(25));
        mesh.pass(Duration::from_secs(25));
        assert_eq!(mesh.managed_by(1), 20);
        mesh
    }
}

#[test]
fn a_tenth_of_the_balanced_nodes_moves_after_a_minute() {
    let mut mesh = Mesh::after_return("balance");
    mesh.pass(Duration::from_secs(25));
    assert_eq!(mesh.managed_by(2), 2);
}

#[test]
fn the_minute_begins_again_when_the_manager_loses_quorum() {
    let mut mesh = Mesh::after_return("balance");
    // Both members are suspended until their leases have expired.
    mesh.running.values_mut().for_each(|member| member.wake_after(LEASE));
    mesh.pass(Duration::from_secs(25));
    assert_eq!(mesh.managed_by(1), 20);
}

#[test]
fn without_failback_the_nodes_stay_and_an_alert_appears_after_a_minute() {
    let mut mesh = Mesh::after_return("none");
    assert_eq!(mesh.alert(1, "uneven-spread"), None);
    mesh.pass(Duration::from_secs(25));
    assert!(mesh.alert(1, "uneven-spread").is_some());
    assert_eq!(mesh.managed_by(1), 20);
}
