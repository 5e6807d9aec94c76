//! Probes for faults of this host that are reported, but neither move nodes nor stop writes.

mod audit_space;
mod database_file;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use collective_protocols::fitness::Fault;

use self::audit_space::AuditSpace;
use self::database_file::DatabaseFile;
use crate::actions::bmc_program::BmcProgram;
use crate::audit_events::AuditBuffer;
use crate::faults::{LocalFaults, repeat};

const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// Reports a problem only if two probes in a row find one, because a file is missing for a moment while it is replaced.
#[derive(Debug, Default)]
struct Confirmation {
    was_found: bool,
}

impl Confirmation {
    fn confirm(&mut self, problem: Option<String>) -> Option<String> {
        let was_found = std::mem::replace(&mut self.was_found, problem.is_some());
        if was_found { problem } else { None }
    }
}

/// Starts the probes, which end when `faults` is dropped. The store must be open.
pub(crate) fn start(faults: &Arc<LocalFaults>, state_dir: &Path, audit: Arc<AuditBuffer>) -> io::Result<()> {
    let mut database = DatabaseFile::in_state_dir(state_dir)?;
    let mut deletion = Confirmation::default();
    let mut audit_space = AuditSpace::new(state_dir, audit);
    repeat("state-probe", Arc::downgrade(faults), PROBE_INTERVAL, move |faults| {
        faults.set(Fault::StateDeleted, deletion.confirm(database.probe()));
        faults.set(Fault::AuditLogUnwritable, audit_space.probe());
    })?;

    // The program may be on another disk, so each of the two threads can hang alone.
    let mut program = BmcProgram::default();
    let mut breakage = Confirmation::default();
    repeat("bmc-probe", Arc::downgrade(faults), PROBE_INTERVAL, move |faults| {
        faults.set(Fault::BmcProgramBroken, breakage.confirm(program.probe()));
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_reported_from_the_second_probe_in_a_row_until_the_first_without_it() {
        let mut confirmation = Confirmation::default();
        let found = [true, false, true, true, true, false];
        let reported = found.map(|is_found| confirmation.confirm(is_found.then(String::new)).is_some());
        assert_eq!(reported, [false, false, false, true, true, false]);
    }
}
