//! Runs a user's fault scenario in the simulator against the current members and nodes, and reports the outages.

use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use collective_api::{ErrorCode, Refusal};
use collective_types::count::count;
use serde::Deserialize;
use serde_json::{Value, json};

use super::losses::{Notice, Probe, notices};
use super::members_of;
use super::model::{Model, list};
use crate::context::{Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::options::Format;
use crate::text::Text;

/// The program that plays them.
const SIMULATOR: &str = "collective-sim";
/// Where it reads them.
const STDIN: &str = "/dev/stdin";
/// Its exit code for a file that is wrong.
const WRONG_FILE: i32 = 1;
/// Its exit code if a step did not hold, and its name of the rule that all is well again at the end.
const STEP_FAILED: u8 = 3;
const CONVERGENCE: &str = "I4 convergence";
/// How long the workload lasts unless the file says so, and how long it goes on after the last fault.
const WORKLOAD: Duration = Duration::from_secs(20);
const AFTERWARDS: Duration = Duration::from_secs(10);
/// When the partition of `--cut` begins, and for how many leases it lasts.
const CUT_AT_S: usize = 5;
const CUT_LEASES: usize = 15;
/// The maximum size of a file with faults, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// What is read of the simulator's report.
#[derive(Debug, Deserialize)]
struct Report {
    exit: u8,
    violations: Vec<String>,
    #[serde(default)]
    probes: Vec<Probe>,
}

/// Simulates the faults in a file.
pub(super) fn simulate(cx: &mut Context<'_, '_>, faults: &Path, timeline: Option<&Path>) -> Result<u8, Failure> {
    let text = cx.read_file(faults, FILE_BYTES_MAX)?;
    let model = Model::read(cx)?;
    forecast(cx, &model, faults, &text, timeline)
}

/// Simulates a partition between a site, or some members, and all others.
pub(super) fn cut(cx: &mut Context<'_, '_>, side: &str, timeline: Option<&Path>) -> Result<u8, Failure> {
    let model = Model::read(cx)?;
    let members = match model.sites.iter().find(|(name, _)| name.as_str() == side) {
        Some((_, members)) => members.clone(),
        None => members_of(cx, side).map_err(|failure| with_site_hint(&model, failure))?,
    };
    let others: Vec<_> = model.members.iter().filter(|member| !members.contains(member)).cloned().collect();
    if members.is_empty() || others.is_empty() {
        let message = format!("cannot cut {side} off: a partition needs members on both sides");
        return Err(refuse(ErrorCode::Usage, message, "list the members: collective member list"));
    }
    // It must outlast the failovers that it causes.
    let seconds = CUT_LEASES * model.lease_s;
    let text = format!(
        "[[fault]]\nat = \"{CUT_AT_S}s\"\nfor = \"{seconds}s\"\nsplit = [{}, {}]\n",
        list(&members),
        list(&others)
    );
    let names = fold_for_people(members.iter().map(|member| member.as_str()));
    cx.note(&format!("simulating a partition of {names} from {CUT_AT_S} s to {} s", CUT_AT_S + seconds))?;
    forecast(cx, &model, Path::new("--cut"), &text, timeline)
}

fn with_site_hint(model: &Model, failure: Failure) -> Failure {
    match failure {
        Failure::Refused(refusal) if refusal.code == ErrorCode::NotFound && !model.sites.is_empty() => {
            let sites = fold_for_people(model.sites.iter().map(|(name, _)| name.as_str()));
            Refusal { hint: format!("--cut takes members, or one of the sites {sites}"), ..refusal }.into()
        }
        failure => failure,
    }
}

/// Plays a scenario without members and nodes of its own, and says what users lose. The exit code is 1 if they lose
/// anything, unless the simulator has one of its own. `faults` is the name of the scenario in messages.
fn forecast(
    cx: &mut Context<'_, '_>,
    model: &Model,
    faults: &Path,
    text: &str,
    timeline: Option<&Path>,
) -> Result<u8, Failure> {
    let wrong = |message: String| refuse(ErrorCode::BadData, message, "for the file format: collective help what-if");
    let scenario: toml::Table =
        toml::from_str(text).map_err(|error| wrong(format!("{}: {error}", faults.display())))?;
    if scenario.contains_key("mesh") {
        return Err(wrong(format!(
            "{}: remove the [mesh] section; the members and nodes are taken from your collective",
            faults.display()
        )));
    }
    let ends = last_event_time(&scenario);
    let workload = scenario.get("workload").and_then(toml::Value::as_table);
    let lasts = workload.and_then(|workload| workload.get("for")).and_then(duration).unwrap_or(WORKLOAD);
    if workload.is_some() && ends > lasts {
        let seconds = (ends + AFTERWARDS).as_secs();
        let message = format!("{}: a fault or step is scheduled after the end of the workload", faults.display());
        return Err(refuse(ErrorCode::BadData, message, format!("set for = \"{seconds}s\" in the [workload] section")));
    }
    let mut played = String::new();
    let mut added = 0;
    for (key, value) in [("name", "what-if"), ("about", "The members and nodes as they are now.")] {
        if !scenario.contains_key(key) {
            let _ = writeln!(played, "{key} = {value:?}");
            added += 1;
        }
    }
    played.push_str(text);
    if workload.is_none() {
        let _ = write!(played, "\n[workload]\nfor = \"{}s\"\n", (ends + AFTERWARDS).max(WORKLOAD).as_secs());
    }
    played.push_str(&model.mesh());
    let output = play(&played, "json")?;
    let name = faults.display().to_string();
    for line in String::from_utf8_lossy(&output.stderr).lines() {
        writeln!(cx.io.stderr, "{}", with_own_place(line, &name, added))?;
    }
    if output.status.code() == Some(WRONG_FILE) {
        return Ok(ErrorCode::BadData.exit());
    }
    let unread = |error: serde_json::Error| {
        let message = format!("{SIMULATOR} produced no report ({}): {error}", output.status);
        refuse(ErrorCode::Failure, message, "install the same release of the simulator and of collective")
    };
    let mut document: Value = serde_json::from_slice(&output.stdout).map_err(unread)?;
    let mut report = Report::deserialize(&document).map_err(unread)?;
    let notices = notices(model, &report.probes);
    // Nobody promises that all is well again while a fault lasts.
    if (has_endless_fault(&scenario) || !model.has_quorum)
        && notices.iter().any(|notice| notice.to_s.is_none())
        && report.violations.iter().all(|violation| violation.contains(CONVERGENCE))
    {
        (report.exit, report.violations) = (0, Vec::new());
    }
    if let Some(path) = timeline {
        let unwritten = |error| refuse(ErrorCode::Failure, format!("cannot write {}: {error}", path.display()), "");
        let page = play(&played, "html")?.stdout;
        crate::output_file::confirm_replacement(cx, path, &page)?;
        std::fs::write(path, page).map_err(unwritten)?;
        cx.note(&format!("the timeline is in {}", path.display()))?;
    }
    match (cx.format, document.as_object_mut()) {
        (Format::Jsonl, _) => cx.io.stdout.write_all(&play(&played, "jsonl")?.stdout)?,
        (Format::Json, Some(keys)) => {
            keys.remove("probes");
            keys.insert("notices".to_owned(), json!(notices));
            cx.print_document(&document, "")?;
        }
        _ => {
            if cx.verbose {
                cx.io.stdout.write_all(&play(&played, "text")?.stdout)?;
            }
            cx.print_text(&words(model, &notices, &report))?;
        }
    }
    Ok(if report.exit == 0 { u8::from(notices.iter().any(|notice| notice.is_loss)) } else { report.exit })
}

/// Runs the simulator. The same scenario gives the same run in each format.
fn play(scenario: &str, format: &str) -> Result<Output, Failure> {
    let mut command = Command::new(simulator());
    command.args(["run", STDIN, "--probe", "-o", format]);
    let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut child = child.map_err(|error| {
        let message = format!("cannot start {SIMULATOR}: {error}");
        refuse(
            ErrorCode::NotFound,
            message,
            "install it from the packages, or build it: cargo build --release -p collective-sim",
        )
    })?;
    if let Some(mut input) = child.stdin.take() {
        input.write_all(scenario.as_bytes())?;
    }
    Ok(child.wait_with_output()?)
}

/// Describes what was simulated, what users notice, and which checks failed.
fn words(model: &Model, notices: &[Notice], report: &Report) -> String {
    let mut text = Text::default();
    if !model.down.is_empty() {
        text.line(format!(
            "down now and throughout the simulation: {}",
            fold_for_people(model.down.iter().map(|it| it.as_str()))
        ));
    }
    if model.left_out > 0 {
        text.line(format!(
            "not simulated, because no member that this one reaches can manage them: {}",
            count(model.left_out, "node")
        ));
    }
    notices.iter().for_each(|notice| text.line(&notice.message));
    for violation in &report.violations {
        let what = violation.split_once(": ").map_or(&**violation, |(_, what)| what);
        text.line(if report.exit == STEP_FAILED {
            format!("! the simulation stopped because an expectation in the file failed: {what}")
        } else {
            format!("! the simulation stopped because a guarantee was violated: {what}; details with -v")
        });
    }
    if report.violations.is_empty() && !notices.iter().any(|notice| notice.is_loss) {
        text.line(if model.left_out > 0 {
            "no further outage: writes remain possible throughout, and no other node waits longer than a failover"
        } else {
            "no outage: writes remain possible throughout, and no node waits longer than a failover"
        });
    }
    text.finish()
}

fn has_endless_fault(scenario: &toml::Table) -> bool {
    let mut faults = scenario.get("fault").and_then(toml::Value::as_array).into_iter().flatten();
    faults.any(|fault| fault.get("forever").and_then(toml::Value::as_bool) == Some(true))
}

/// Names the user's file and line in a message about what was passed on, which has more lines before it.
fn with_own_place(line: &str, file: &str, added: usize) -> String {
    let Some((before, after)) = line.split_once(STDIN) else { return line.to_owned() };
    let place = after.strip_prefix(':').and_then(|rest| rest.split_once(':'));
    match place.and_then(|(number, rest)| Some((number.parse::<usize>().ok()?, rest))) {
        Some((number, rest)) => format!("{before}{file}:{}:{rest}", number.saturating_sub(added)),
        None => format!("{before}{file}{after}"),
    }
}

/// Returns when the last fault ends or the last step is due.
fn last_event_time(scenario: &toml::Table) -> Duration {
    let of = |entry: &toml::Value| {
        let time = |key: &str| entry.get(key).and_then(duration).unwrap_or_default();
        time("at") + time("for").max(time("within"))
    };
    let lists = ["fault", "step"].iter().filter_map(|key| scenario.get(*key)?.as_array());
    lists.flatten().map(of).max().unwrap_or_default()
}

fn duration(value: &toml::Value) -> Option<Duration> {
    humantime::parse_duration(value.as_str()?).ok()
}

/// Returns the simulator beside this program, or else its name, for the search in PATH.
fn simulator() -> PathBuf {
    let beside = std::env::current_exe().ok().map(|program| program.with_file_name(SIMULATOR));
    beside.filter(|path| path.is_file()).unwrap_or_else(|| SIMULATOR.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_are_told_where_the_user_made_them() {
        let told = |line: &str| with_own_place(line, "a.toml", 2);
        assert_eq!(told("x: /dev/stdin:6:11: there is no member"), "x: a.toml:4:11: there is no member");
        assert_eq!(told("cannot read /dev/stdin"), "cannot read a.toml");
        assert_eq!(told("clean"), "clean");
    }

    #[test]
    fn the_workload_lasts_until_everything_has_happened() {
        let scenario = "[[fault]]\nat = \"30s\"\nfor = \"5s\"\n[[step]]\nat = \"33s\"\nwithin = \"4s\"";
        assert_eq!(last_event_time(&scenario.parse().expect("a table")), Duration::from_secs(37));
    }
}
