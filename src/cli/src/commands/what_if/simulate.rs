//! Runs a user's fault scenario in the simulator against the current members and nodes, and reports the outages.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use collective_api::{Check, ErrorCode, Note, Refusal};
use collective_types::count::count;
use serde::Deserialize;
use serde_json::Value;

use super::model::{Model, is_down, list};
use super::{WhatIfArgs, members_of};
use crate::context::{Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::options::Format;
use crate::text::Text;

/// The simulator program.
const SIMULATOR: &str = "collective-sim";
/// The path from which the simulator reads the scenario.
const STDIN: &str = "/dev/stdin";
/// The simulator's exit code for an invalid scenario.
const WRONG_FILE: i32 = 1;
/// When the partition of `--cut` begins, and for how many leases it lasts.
const CUT_AT_S: u32 = 5;
const CUT_LEASES: u32 = 15;
/// The health checks of faults that no scenario can describe.
const UNSIMULATED_CHECKS: [Check; 2] = [Check::StateDeleted, Check::BmcProgram];
/// The maximum size of a file with faults, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// What is read of the simulator's report.
#[derive(Debug, Deserialize)]
struct Report {
    exit: u8,
    verdict: Vec<Finding>,
    steps: Vec<Step>,
    #[serde(default)]
    availability: Availability,
}

#[derive(Debug, Deserialize)]
struct Finding {
    label: Label,
    text: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Label {
    Failed,
    Broken,
    Lost,
    Note,
    #[serde(other)]
    Other,
}

#[derive(Debug, Deserialize)]
struct Step {
    line: usize,
    what: String,
    passed: Option<bool>,
    answer: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
struct Availability {
    notices: Vec<Notice>,
}

#[derive(Debug, Deserialize)]
struct Notice {
    is_loss: bool,
    message: String,
}

impl Report {
    fn has_outage(&self) -> bool {
        self.availability.notices.iter().any(|notice| notice.is_loss)
            || self.verdict.iter().any(|finding| matches!(finding.label, Label::Lost))
    }
}

/// Adds the live collective to the faults of `--simulate` or `--cut`, and simulates or prints that scenario.
pub(super) fn run(cx: &mut Context<'_, '_>, args: &WhatIfArgs) -> Result<u8, Failure> {
    let mut faults = match &args.simulate {
        Some(file) => read_faults(cx, file)?,
        None => String::new(),
    };
    let mut model = Model::read(cx)?;
    match &args.cut {
        Some(side) => faults = partition(cx, &model, side)?,
        None => model.add_groups(cx, &faults)?,
    }
    if model.broken_links().is_empty() && model.status.reports(Check::VotersUnreached) {
        cx.note("some links are broken, but are simulated as working, because this member does not list them")?;
    }
    note_unsimulated_faults(cx, &model)?;
    // The user's text comes first, so that its lines keep their numbers.
    let scenario = format!("{faults}\n{}", model.mesh());
    if args.print_scenario {
        cx.io.stdout.write_all(scenario.trim_start().as_bytes())?;
        return Ok(0);
    }
    forecast(cx, &model, &scenario, args)
}

/// Warns of the present faults of members that the scenario lacks.
fn note_unsimulated_faults(cx: &mut Context<'_, '_>, model: &Model) -> Result<(), Failure> {
    if let Some(faults) = model.faults.describe(|member, fault| fault.scenario_key(member).is_none()) {
        cx.note(Note::notice(format!(
            "not simulated: {faults}; add a bmc-link fault with those nodes to a file for --simulate"
        )))?;
    }
    for alert in model.status.health.iter().filter(|alert| UNSIMULATED_CHECKS.iter().any(|check| alert.is(*check))) {
        cx.note(Note::notice(format!("not simulated: {}", alert.message)))?;
    }
    Ok(())
}

fn read_faults(cx: &mut Context<'_, '_>, file: &Path) -> Result<String, Failure> {
    let text = cx.read_file(file, FILE_BYTES_MAX)?;
    let problem = match toml::from_str::<toml::Table>(&text) {
        Ok(scenario) if !scenario.contains_key("mesh") => return Ok(text),
        Ok(_) => {
            "remove the [mesh] section, or run the file with collective-sim; what-if uses your collective".to_owned()
        }
        Err(error) => error.to_string(),
    };
    Err(refuse(
        ErrorCode::BadData,
        format!("{}: {problem}", file.display()),
        "for the file format: collective help what-if",
    ))
}

/// Returns the fault that separates a site, or some members, from all others.
fn partition(cx: &mut Context<'_, '_>, model: &Model, side: &str) -> Result<String, Failure> {
    let members = match model.status.sites.iter().find(|site| site.name.as_str() == side) {
        Some(site) => site.members.clone(),
        None => members_of(cx, side).map_err(|failure| with_site_hint(model, failure))?,
    };
    let others = model.members(|member| !members.contains(&member.name));
    if members.is_empty() || others.is_empty() {
        let message = format!("cannot cut {side} off: a partition needs members on both sides");
        return Err(refuse(ErrorCode::Usage, message, "list the members: collective member list"));
    }
    // It must outlast the failovers that it causes.
    let seconds = CUT_LEASES * model.timing().lease_ms.div_ceil(1_000);
    let names = fold_for_people(members.iter().map(|member| member.as_str()));
    cx.note(format!("simulating a partition of {names} from {CUT_AT_S} s to {} s", CUT_AT_S + seconds))?;
    Ok(format!(
        "[[fault]]\nat = \"{CUT_AT_S}s\"\nfor = \"{seconds}s\"\nsplit = [{}, {}]\n",
        list(&members),
        list(&others)
    ))
}

fn with_site_hint(model: &Model, failure: Failure) -> Failure {
    match failure {
        Failure::Refused(refusal) if refusal.code == ErrorCode::NotFound && !model.status.sites.is_empty() => {
            let sites = fold_for_people(model.status.sites.iter().map(|site| site.name.as_str()));
            Refusal { hint: format!("--cut takes members, or one of the sites {sites}"), ..refusal }.into()
        }
        failure => failure,
    }
}

/// Simulates a scenario, and prints its outages. The exit code is 1 if there are any, unless the simulator has one of
/// its own.
fn forecast(cx: &mut Context<'_, '_>, model: &Model, scenario: &str, args: &WhatIfArgs) -> Result<u8, Failure> {
    let file = args.simulate.as_deref().unwrap_or(Path::new("--cut"));
    let output = play(scenario, file, "json")?;
    cx.io.stderr.write_all(&output.stderr)?;
    if output.status.code() == Some(WRONG_FILE) {
        return Ok(ErrorCode::BadData.exit());
    }
    let unread = |error: serde_json::Error| {
        let message = format!("{SIMULATOR} produced no report ({}): {error}", output.status);
        refuse(ErrorCode::Failure, message, "install the same release of the simulator and of collective")
    };
    let mut document: Value = serde_json::from_slice(&output.stdout).map_err(unread)?;
    let report = Report::deserialize(&document).map_err(unread)?;
    let notices = document.pointer("/availability/notices").cloned().unwrap_or(Value::Array(Vec::new()));
    if let Some(path) = args.html.as_deref() {
        let unwritten = |error| refuse(ErrorCode::Failure, format!("cannot write {}: {error}", path.display()), "");
        let page = play(scenario, file, "html")?.stdout;
        crate::output_file::confirm_replacement(cx, path, &page)?;
        std::fs::write(path, page).map_err(unwritten)?;
        cx.note(format!("the timeline is in {}", path.display()))?;
    }
    match (cx.format, document.as_object_mut()) {
        (Format::Jsonl, _) => cx.io.stdout.write_all(&play(scenario, file, "jsonl")?.stdout)?,
        (Format::Json, Some(keys)) => {
            keys.remove("probes");
            keys.insert("notices".to_owned(), notices);
            cx.print_document(&document, "")?;
        }
        _ => {
            if cx.verbose {
                cx.io.stdout.write_all(&play(scenario, file, "text")?.stdout)?;
            }
            cx.print_text(&words(model, &report))?;
        }
    }
    Ok(if report.exit == 0 { u8::from(report.has_outage()) } else { report.exit })
}

/// Runs the simulator. The same scenario gives the same run in each format.
fn play(scenario: &str, file: &Path, format: &str) -> Result<Output, Failure> {
    let mut command = Command::new(simulator());
    command.args(["run", STDIN, "--probe", "-o", format]).arg(format!("--what-if={}", file.display()));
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
fn words(model: &Model, report: &Report) -> String {
    let mut text = Text::default();
    let down = model.members(is_down);
    if !down.is_empty() {
        text.line(format!(
            "down now and throughout the simulation: {}",
            fold_for_people(down.iter().map(|it| it.as_str()))
        ));
    }
    let links: Vec<_> = model.broken_links().iter().map(|[one, other]| format!("{one} to {other}")).collect();
    if !links.is_empty() {
        text.line(format!("links that are broken now and throughout the simulation: {}", links.join(", ")));
    }
    if let Some(faults) = model.faults.describe(|member, fault| fault.scenario_key(member).is_some()) {
        text.line(format!("faults now and throughout the simulation: {faults}"));
    }
    if !model.left_out.is_empty() {
        text.line(format!(
            "not simulated, because no member that this one reaches can manage them: {}",
            count(model.left_out.len(), "node")
        ));
    }
    report.availability.notices.iter().for_each(|notice| text.line(&notice.message));
    for Step { line, what, passed, answer } in &report.steps {
        // A request without an expected answer passes even if it is refused.
        if let Some(answer) = answer
            && answer != "done"
            && *passed == Some(true)
        {
            text.line(format!("line {line}: {what} was answered with {answer}"));
        }
    }
    for finding in &report.verdict {
        match finding.label {
            Label::Failed => text.line(format!("! the scenario failed: {}", finding.text)),
            Label::Broken => text.line(format!("! a guarantee was violated; details with -v. {}", finding.text)),
            Label::Lost => text.line(format!("! {}", finding.text)),
            Label::Note => text.line(format!("note: {}", finding.text)),
            Label::Other => {}
        }
    }
    if report.exit == 0 && !report.has_outage() {
        text.line(if model.left_out.is_empty() {
            "no outage: writes remain possible throughout, and no node waits longer than a failover"
        } else {
            "no further outage: writes remain possible throughout, and no other node waits longer than a failover"
        });
    }
    text.finish()
}

/// Returns the simulator beside this program, or else its name, for the search in PATH.
fn simulator() -> PathBuf {
    let beside = std::env::current_exe().ok().map(|program| program.with_file_name(SIMULATOR));
    beside.filter(|path| path.is_file()).unwrap_or_else(|| SIMULATOR.into())
}
