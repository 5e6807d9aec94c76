//! The audit log of a simulated member, at levels `core` and `quic`. It is on the same disk as the store.
//!
//! As in the daemon, one writer appends everything that is queued as one batch, and records that arrive meanwhile wait
//! for the next. A batch takes one fsync for the records of attribute writes, and one for all others.

use std::collections::BTreeSet;

use collective_api::AuditRecord;

use super::run::Run;
use crate::fault::Kind;

/// The number of the first fsync of an audit log, so that its delays differ from those of the store.
const FIRST_SYNC: u64 = 1 << 40;

/// The writer of one member's audit log.
#[derive(Clone, Debug, Default)]
pub(crate) struct AuditWriter {
    /// The files to which the queued records belong.
    queued: BTreeSet<AuditFile>,
    /// How many batches and fsyncs have begun.
    batches: u64,
    syncs: u64,
    /// When the latest batch ends, in true nanoseconds.
    busy_until: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum AuditFile {
    Values,
    Others,
}

/// The number of a batch of audit records, from 1.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AuditBatch(u64);

/// The state of a batch of audit records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Append {
    /// It must be polled again at this true time.
    PendingUntil(u64),
    /// It has ended with the exit status that the daemon reports: 0 if it is durable, and 1 if the disk refused it.
    Ended(i32),
}

impl Run {
    /// Queues audit records on a member. The caller must poll their batch at once, and then until it has ended.
    pub(crate) fn queue_audit_records(&mut self, member: usize, lines: &[String]) -> AuditBatch {
        let writer = &mut self.audit_writers[member];
        for line in lines {
            let is_value = line.starts_with(AuditRecord::VALUES);
            writer.queued.insert(if is_value { AuditFile::Values } else { AuditFile::Others });
        }
        AuditBatch(writer.batches + 1)
    }

    /// Returns the state of a batch, and begins to write it if its turn has come.
    pub(crate) fn poll_audit_batch(&mut self, time: u64, member: usize, AuditBatch(batch): AuditBatch) -> Append {
        let writer = &self.audit_writers[member];
        if batch > writer.batches && time >= writer.busy_until {
            self.begin_audit_batch(time, member);
        }

        let writer = &self.audit_writers[member];
        if batch >= writer.batches && time < writer.busy_until {
            return Append::PendingUntil(writer.busy_until);
        }

        let is_refused = self.active.has(&Kind::DiskFull(member)) || self.active.has(&Kind::FsyncError(member));
        if is_refused {
            self.count("audit record refused");
        }
        Append::Ended(i32::from(is_refused))
    }

    fn begin_audit_batch(&mut self, time: u64, member: usize) {
        let files = std::mem::take(&mut self.audit_writers[member].queued).len() as u64;
        let first_sync = FIRST_SYNC + self.audit_writers[member].syncs;
        let mut end = time;
        for sync in first_sync..first_sync + files {
            end += self.fsync_delay(member, sync, end);
        }

        let writer = &mut self.audit_writers[member];
        writer.batches += 1;
        writer.syncs += files;
        writer.busy_until = end;
    }
}

#[cfg(test)]
mod tests {
    use super::Append::{Ended, PendingUntil};
    use super::*;
    use crate::fault::SECOND;

    /// Returns a run whose only member has this fault, and whose fsyncs otherwise take no time.
    fn run_with(fault: Kind) -> Run {
        let mut run = Run::default();
        run.audit_writers.push(AuditWriter::default());
        run.active.begin(0, 0, None, fault);
        run
    }

    #[test]
    fn records_that_arrive_during_an_fsync_share_the_next_batch() {
        let mut run = run_with(Kind::SlowDisk { member: 0, fsync_ms: 6_000, uneven: false });
        let first = run.queue_audit_records(0, &["{}".to_owned()]);
        assert_eq!(run.poll_audit_batch(0, 0, first), PendingUntil(6 * SECOND));

        let action = run.queue_audit_records(0, &["{}".to_owned()]);
        assert_eq!(run.poll_audit_batch(SECOND, 0, action), PendingUntil(6 * SECOND));
        let write = run.queue_audit_records(0, &[AuditRecord::VALUES.to_owned()]);

        assert_eq!(run.poll_audit_batch(6 * SECOND, 0, action), PendingUntil(18 * SECOND), "an fsync for each file");
        assert_eq!(run.poll_audit_batch(6 * SECOND, 0, first), Ended(0));
        assert_eq!([action, write].map(|batch| run.poll_audit_batch(18 * SECOND, 0, batch)), [Ended(0); 2]);
    }

    #[test]
    fn a_full_or_broken_disk_refuses_records_until_it_is_repaired() {
        for fault in [Kind::DiskFull(0), Kind::FsyncError(0)] {
            let mut run = run_with(fault);
            let refused = run.queue_audit_records(0, &["{}".to_owned()]);
            assert_eq!(run.poll_audit_batch(0, 0, refused), Ended(1));

            run.active.end(0);
            let stored = run.queue_audit_records(0, &["{}".to_owned()]);
            assert_eq!(run.poll_audit_batch(0, 0, stored), Ended(0));
        }
    }
}
