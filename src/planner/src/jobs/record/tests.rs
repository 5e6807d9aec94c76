//! Tests of the stored form of a job.

use collective_db::{Documents, VALUE_BYTES_MAX};
use collective_types::identity::Actor;
use collective_types::time::WallTime;

use super::*;

#[test]
fn a_page_of_the_longest_failures_fits_into_a_value() {
    let failure = Failure::new(9, ErrorCode::Indeterminate, &"\"".repeat(5_000));
    let step = RunningStep {
        step: 9,
        attempt: u64::MAX,
        since_ms: u64::MAX,
        interrupted: Some(failure),
        was_tried: true,
        token: Some(format!("{0}.{0}.{0}", u64::MAX)),
        old_boot: Some(BootMark::Report("f".repeat(32))),
        is_doubtful: true,
        exit: None,
    };
    let facts = NodeFacts {
        rebooted_at: Some(u32::MAX.into()),
        shows_boots: true,
        ping: Some(Ping::Down),
        was_off: true,
        is_retried: true,
        is_skipped: true,
        is_in_service: true,
        is_still_drained: true,
        is_outdated: true,
        received: Vec::new(),
        convergence: Convergence {
            found: Some(collective_types::bmc::Conformance::Differs),
            checkpoint: "f".repeat(64),
            pinned: Some("f".repeat(8)),
            is_begun: true,
            is_sent: true,
            needs_boot: true,
            proves_nothing: true,
        },
    };
    // A sync has no firmware state, and may change the overlay of an image and 32 named ones.
    let mut of_sync = facts.clone();
    of_sync.received = (100..133).collect();
    of_sync.convergence = Convergence::default();
    for facts in [facts, of_sync] {
        let states =
            NodeStates { progress: vec![Progress::Running(step.clone()); PAGE_NODES], facts: vec![facts; PAGE_NODES] };
        let put = JobName::new("7f3a", None).put_page(0, u64::MAX, states);
        assert!(put.value.expect("a page").len() <= VALUE_BYTES_MAX);
    }
}

#[test]
fn the_late_write_of_a_former_holder_does_not_count() {
    let name = JobName::new("7f3a", None);
    for (former, present) in [(1, 2), (2, 1)] {
        let mut documents = Documents::new();
        // Both are prepared from the same values, so neither replaces the other.
        let writes = [(former, 5), (present, 6)].map(|(author, term)| {
            let put = name.put_status(&Status { term, ..Status::default() });
            (Actor([author; 16]), documents.cut(vec![put]).expect("valid"))
        });
        for (actor, batches) in writes {
            let written = documents.write_batch(&batches[0], actor, WallTime(0), None).expect("valid");
            documents.durable(&written.changes[0].id);
        }
        assert_eq!(name.status(documents.values()).map(|status| status.term), Some(6));
    }
}
