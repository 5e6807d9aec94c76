//! Refuses a job that cannot succeed before it changes any node, and describes one that can.

use std::collections::BTreeSet;

use collective_api::operation::{FirmwareArguments, Operation};
use collective_api::{ActionDescription, ErrorCode, JobSpec, Note, Notes, Refusal};
use collective_types::count::count;
use collective_types::name::NodeName;

use crate::deployment::value_of;
use crate::jobs::plans::{stored_form, waits_for_other_jobs};
use crate::jobs::record::{JobName, Progress, StoredJob, one_line};
use crate::jobs::steps::{Layout, Step, steps_of};
use crate::jobs::withdrawals::Withdrawal;
use crate::lookups::some_of;
use crate::placement::manager_records::record_of;
use crate::planner::Planner;

const KEY_BYTES_MAX: usize = 255;
/// The maximum size of a job's actions with their arguments, as JSON.
const SPEC_BYTES_MAX: usize = 48 << 10;
/// The longest pause or timeout: a week.
const DURATION_MS_MAX: u64 = 7 * 86_400_000;

impl Planner {
    /// Refuses a job if an action around its operation cannot run on one of its nodes.
    pub(super) fn check_actions(
        &self,
        spec: &JobSpec,
        actions: &[ActionDescription],
        nodes: &[NodeName],
    ) -> Result<(), Refusal> {
        // An operation that is refused changes nothing, unless `before` has run.
        let operation = if spec.before.is_some() && !spec.is_reboot() { &spec.run } else { &None };
        let manages_one =
            || nodes.iter().any(|node| record_of(&self.values, node).is_some_and(|record| record.value == self.name));
        for (option, call) in [
            ("--before", &spec.before),
            ("the operation", operation),
            ("--check", &spec.check),
            ("--after", &spec.after),
        ] {
            let Some(action) = actions.iter().find(|action| Some(&action.call) == call.as_ref()) else { continue };
            // The managers may have another definition than this member.
            if self.may_files_differ && !manages_one() {
                return Ok(());
            }
            let program_problem =
                if action.program_problem.is_some() && manages_one() { &action.program_problem } else { &None };
            if let Some(problem) = action.problem.as_ref().or(program_problem.as_ref()) {
                return Err(Refusal {
                    message: format!("nothing was done: {option}: {}", problem.message),
                    ..problem.clone()
                });
            }
            self.check_attributes(option, action, nodes)?;
        }
        Ok(())
    }

    fn check_attributes(&self, option: &str, action: &ActionDescription, nodes: &[NodeName]) -> Result<(), Refusal> {
        for attribute in &action.needs {
            let lacking: Vec<_> =
                nodes.iter().filter(|node| value_of(&self.values, node, attribute).is_empty()).cloned().collect();
            if !lacking.is_empty() {
                let (name, nodes) = (&action.call.action, some_of(&lacking));
                let message =
                    format!("nothing was done: {option}: action {name:?} needs the attribute {attribute} of {nodes}");
                return Err(Refusal::new(
                    ErrorCode::NotFound,
                    message,
                    format!("to set it: collective attrib NODES {attribute}=VALUE"),
                ));
            }
        }
        Ok(())
    }

    /// Returns what the user should know before a job starts.
    pub(super) fn notes_on_job(&self, spec: &JobSpec, layout: Layout, nodes: &[NodeName]) -> Notes {
        let mut notes = self.notes_on_other_jobs(spec, nodes);
        let steps = steps_of(spec, layout);
        let is_for_host =
            spec.run.iter().all(|run| !FirmwareArguments::new(&run.arguments).component.eq_ignore_ascii_case("BMC"));
        if spec.is_firmware_update() && is_for_host && !spec.is_reboot() && !spec.boot {
            notes
                .push(Note::warning("without --reboot, nothing has tried the new firmware when the next nodes get it"));
        }
        if spec.is_rollout() && steps.iter().any(Step::is_wait) {
            notes.extend(self.boot_data().note_on_failed_units(nodes));
        }
        notes
    }

    /// Returns a warning for each unfinished job that has yet to finish some of these nodes.
    fn notes_on_other_jobs(&self, spec: &JobSpec, nodes: &[NodeName]) -> Notes {
        let ids: BTreeSet<_> = nodes.iter().map(|node| self.values.node_id(node)).collect();
        let generation = self.roster.version.generation;
        let jobs = JobName::all(&self.values).filter_map(|name| StoredJob::read(&self.values, name, generation));
        let mut notes = Notes::new();
        for job in jobs.filter(|job| job.status.is_unfinished()) {
            // The note on the withdrawal names such a job.
            if Withdrawal::caused_by(spec).is_some_and(|it| it.overrules(&job.definition)) {
                continue;
            }
            let is_ahead = |progress: &Progress| {
                matches!(progress, Progress::Waiting | Progress::Retrying(_) | Progress::Running(_))
            };
            let shared =
                job.nodes(&self.values).filter(|(id, progress)| is_ahead(progress) && ids.contains(id)).count();
            if shared > 0 {
                let (id, operation, state) = (job.name.id(), job.public_operation(), job.status.state().word());
                let consequence =
                    if waits_for_other_jobs(spec) { "; both jobs run, and take turns on each node" } else { "" };
                notes.push(Note::warning(format!(
                    "job {id} ({operation}) is {state}, and has not finished {} of these{consequence}",
                    count(shared, "node")
                )));
            }
        }
        notes
    }
}

/// Runs the checks that need no stored data.
pub(super) fn validate(spec: &JobSpec, key: Option<&str>) -> Result<(), Refusal> {
    check_form(spec, key).map_err(|why| Refusal::new(ErrorCode::Usage, why, "collective help jobs"))?;
    let calls = spec.run.iter().map(|run| &run.arguments).chain(spec.node_arguments.values());
    let mut commands = calls.filter_map(|arguments| arguments.get(1));
    let is_paced_shell = Operation::from_job(spec) == Operation::Shell && waits_for_other_jobs(spec);
    if is_paced_shell && !spec.anyway && commands.any(|line| is_reboot_command(line)) {
        let message =
            "nothing was done: `shell` returns before a node has rebooted, so neither the pace nor a check would hold";
        let hint = "for a rolling reboot: collective power NODES reboot; to run the command all the same, add --anyway";
        return Err(Refusal::new(ErrorCode::Usage, message, hint));
    }
    Ok(())
}

/// Returns whether one of the commands in a shell line reboots the machine.
pub(crate) fn is_reboot_command(line: &str) -> bool {
    const PREFIXES: [&str; 7] = ["sudo", "doas", "nohup", "exec", "setsid", "then", "else"];
    line.split([';', '&', '|', '\n', '(', ')']).any(|command| {
        let mut words = command.split_whitespace().skip_while(|word| PREFIXES.contains(word) || word.starts_with('-'));
        match words.next().and_then(|program| program.rsplit('/').next()) {
            Some("reboot") => !words.any(|word| word == "--help"),
            Some("systemctl") => words.any(|word| matches!(word, "reboot" | "kexec" | "soft-reboot")),
            Some("shutdown") => words.any(|word| matches!(word, "-r" | "--reboot")),
            Some("init" | "telinit") => words.any(|word| word == "6"),
            _ => false,
        }
    })
}

fn check_form(spec: &JobSpec, key: Option<&str>) -> Result<(), String> {
    if spec.run.is_some() == spec.deploy.is_some() {
        return Err("a job needs either `run` or `deploy`".to_owned());
    }
    let mut actions = [&spec.before, &spec.run, &spec.check, &spec.after].into_iter().flatten();
    // Names that begin with a dash are reserved for internal calls between members.
    if let Some(invalid) = actions.find(|it| !it.action.starts_with(|letter: char| letter.is_ascii_alphanumeric())) {
        return Err(format!(
            "invalid action name {:?}: it must begin with a letter or digit",
            one_line(&invalid.action)
        ));
    }
    let mut around = [&spec.before, &spec.check, &spec.after].into_iter().flatten();
    if let Some(call) = around.find(|call| Operation::from_action(call).requires_job()) {
        let reboot = if Operation::from_action(call).reboot().is_some() { " reboot" } else { "" };
        return Err(format!("`{}{reboot}` can only be the operation of a job", call.action));
    }
    if let Some(run) = &spec.run
        && let Err(word) = Operation::parse(&run.action, &run.arguments)
    {
        return Err(format!(
            "invalid argument {:?}; `reboot` accepts force, shutdown-timeout=TIME and boot-timeout=TIME, up to a day",
            one_line(word)
        ));
    }
    if spec.is_firmware_update() && spec.is_reboot() && spec.boot {
        return Err("a firmware update takes either `reboot` or `boot`".to_owned());
    }
    // The rights for other actions depend on their arguments.
    if !spec.node_arguments.is_empty() && Operation::from_job(spec) != Operation::Shell {
        return Err("only the action `shell` takes `node_arguments`".to_owned());
    }
    if spec.at_once_percent.is_some_and(|percent| !(1..=100).contains(&percent)) {
        return Err("the share of nodes at a time must be between 1% and 100%".to_owned());
    }
    let install_timeout_ms = spec.deploy.as_ref().and_then(|deployment| deployment.install_timeout_ms);
    if [spec.every_ms, spec.check_timeout_ms, install_timeout_ms].into_iter().flatten().any(|ms| ms > DURATION_MS_MAX) {
        return Err("the pauses and timeouts of a job must not exceed a week".to_owned());
    }
    if key.is_some_and(|key| !(1..=KEY_BYTES_MAX).contains(&key.len())) {
        return Err(format!("an idempotency key must have between 1 and {KEY_BYTES_MAX} bytes"));
    }
    if serde_json::to_vec(&stored_form(spec)).unwrap_or_default().len() > SPEC_BYTES_MAX {
        return Err(format!("the actions and arguments of a job must not exceed {} KiB", SPEC_BYTES_MAX >> 10));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_command_that_reboots_counts_as_one() {
        for line in [
            "reboot",
            "sudo -n /sbin/reboot -f",
            "dnf -y update && systemctl reboot",
            "shutdown -r now",
            "(sleep 1; init 6) &",
        ] {
            assert!(is_reboot_command(line), "{line}");
        }
        for line in ["which reboot", "last reboot", "shutdown -h now", "cat /run/reboot-required", "reboot --help"] {
            assert!(!is_reboot_command(line), "{line}");
        }
    }
}
