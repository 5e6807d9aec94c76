//! When a member claims the lease of a job, and for how long it may drive that job.

use collective_planner::jobs::record::JobName;

use super::claims::hear_claims;
use super::*;
use crate::operations::jobs::lease::JobLease;

const DELAY: Duration = Duration::from_millis(300);

fn job() -> JobName {
    JobName::new("a1", None)
}

/// Updates the lease, and returns the term of its claim.
fn update(core: &mut Core, lease: &mut JobLease) -> Option<u64> {
    lease.update(&mut core.cx, &mut core.leases, &job(), DELAY);
    core.leases.holder.claims().next().map(|claim| claim.term)
}

fn claimed() -> (Core, JobLease) {
    let mut core = unlinked(voters(3));
    let mut lease = JobLease::Free { since: core.cx.now.boot };
    core.assert_lasts(DELAY, |core| update(core, &mut lease).is_none());
    (core, lease)
}

fn held() -> (Core, JobLease) {
    let (mut core, mut lease) = claimed();
    core.granted_by(&[1, 2]);
    update(&mut core, &mut lease);
    assert!(lease.is_held());
    (core, lease)
}

#[test]
fn the_delay_of_a_candidate_counts_from_when_it_last_saw_another_driver() {
    let mut core = unlinked(voters(3));
    let mut lease = JobLease::Free { since: Instant::ZERO };
    hear_claims(&mut core, 2, &[(job().as_claim().as_str(), 1)]);
    assert_eq!(update(&mut core, &mut lease), None);
    hear_claims(&mut core, 2, &[]);
    hear_claims(&mut core, 1, &[(job().as_claim().as_str(), 2)]);
    core.assert_lasts(DELAY, |core| update(core, &mut lease).is_none());
}

#[test]
fn a_claim_on_a_job_without_a_majority_is_released_and_repeated_with_a_higher_term() {
    let (mut core, mut lease) = claimed();
    core.granted_by(&[1]);
    let first = update(&mut core, &mut lease);
    assert!(!lease.is_held());
    core.assert_lasts(LEASE / 2, |core| update(core, &mut lease).is_some());
    core.assert_lasts(LEASE / 4 + DELAY, |core| update(core, &mut lease).is_none());
    assert!(update(&mut core, &mut lease) > first);
}

#[test]
fn expired_grants_do_not_make_a_member_the_driver() {
    for (age, is_held) in [(USABLE - NANOSECOND, true), (USABLE, false)] {
        let (mut core, mut lease) = claimed();
        core.granted_by(&[1, 2]);
        core.pass(age);
        update(&mut core, &mut lease);
        assert_eq!(lease.is_held(), is_held);
    }
}

#[test]
fn a_driver_keeps_its_job_only_if_the_lease_is_renewed_without_a_gap() {
    let (mut core, mut lease) = held();
    for (time, keeps) in [(USABLE - NANOSECOND, true), (USABLE - NANOSECOND, true), (USABLE, false)] {
        core.pass(time);
        core.granted_by(&[1, 2]);
        assert_eq!(update(&mut core, &mut lease).is_some(), keeps);
        assert_eq!(lease.is_held(), keeps);
    }
}

#[test]
fn a_driver_loses_its_job_when_its_member_releases_all_claims() {
    let (mut core, mut lease) = held();
    core.leases.holder.release_all(core.cx.now.boot);
    update(&mut core, &mut lease);
    assert!(!lease.is_held());
}
