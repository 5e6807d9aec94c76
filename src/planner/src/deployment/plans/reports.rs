//! Cleans the texts that nodes report before they are stored.

use collective_api::{ErrorCode, InstallerReport, Refusal, call};

use crate::audit_text::AuditTarget;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};

/// How many characters of a note are stored.
const NOTE_CHARS_MAX: usize = 200;
/// How many lines of a log are stored. A report has at most 4 KiB.
const LOG_LINES_MAX: usize = 30;
/// The maximum size of an SSH host key.
const HOST_KEY_BYTES_MAX: usize = 2_048;

/// Why a node has failed.
pub(super) struct FailureReport {
    pub(super) reason: String,
    pub(super) log: String,
}

impl FailureReport {
    /// Takes the first line as the reason, and the last of the others as the log.
    pub(super) fn parse(text: &str) -> Self {
        let (reason, log) = text.split_once('\n').unwrap_or((text, ""));
        let mut lines: Vec<_> = log.lines().rev().take(LOG_LINES_MAX).map(one_line).collect();
        lines.reverse();
        Self { reason: one_line(reason), log: lines.join("\n") }
    }
}

/// Returns the type and the key of a line such as `ssh-ed25519 AAAA... root@n1`.
pub(super) fn host_key(line: &str) -> Result<String, Refusal> {
    let words: Vec<_> = line.split_whitespace().take(2).collect();
    let key = words.join(" ");
    let is_plain = key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b" +/=-".contains(&byte));
    let is_key = words.len() == 2 && (key.starts_with("ssh-") || key.starts_with("ecdsa-"));
    if is_key && is_plain && key.len() <= HOST_KEY_BYTES_MAX {
        Ok(key)
    } else {
        Err(Refusal::new(ErrorCode::BadData, "this is not a public SSH key", ""))
    }
}

/// Makes a text from a node safe to print.
pub(super) fn one_line(text: &str) -> String {
    text.trim()
        .chars()
        .take(NOTE_CHARS_MAX)
        .map(|c| if c.is_ascii_graphic() || c.is_alphanumeric() { c } else { ' ' })
        .collect()
}

/// Like [`one_line`], for names that are separated by commas. It drops a name that does not fit, which might look like
/// another.
pub(super) fn name_list(text: &str) -> String {
    let mut list = one_line(text);
    if list.len() < text.trim().len() {
        list.truncate(list.rfind(',').unwrap_or_default());
    }
    list
}

impl Audit for call::ReportInstallation {
    fn audit_target(&self) -> AuditTarget {
        let target = AuditTarget::new(&self.node).argument(self.report.word());
        // The notes of a wipe have the serial numbers of the disks.
        let InstallerReport::Progress(note) = &self.report else { return target };
        target.argument(note.chars().filter(|letter| !letter.is_control()).take(NOTE_CHARS_MAX).collect::<String>())
    }
}

impl Write for call::ReportInstallation {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { node, ticket, report } = self;
        let deployer = planner.deployer()?;
        match planner.boot_data().boot_of_ticket(node, &ticket.0) {
            Some(boot) => deployer.report_boot(node, boot, report),
            None => deployer.report_installation(node, &ticket.0, report),
        }
    }
}
