//! Plays faults of the user's on the members and nodes as they are now, with the simulator.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::cli::context::{ANSWER_TIMEOUT, Context, Failure, refuse, unexpected};
use crate::cli::options::Format;
use crate::nodes::name::MemberName;
use crate::proto::request::{ErrorCode, MemberStatus, Request, Response};

/// The program that plays them.
const SIMULATOR: &str = "collective-sim";
/// Where it reads them.
const STDIN: &str = "/dev/stdin";
/// Its exit code for a file that is wrong.
const WRONG_FILE: i32 = 1;
/// How long the workload lasts unless the file says so, and how long it goes on after the last fault.
const WORKLOAD: Duration = Duration::from_secs(20);
const AFTERWARDS: Duration = Duration::from_secs(10);
/// The maximum size of a file with faults, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// How many nodes are simulated. More behave alike, and take longer.
const NODES_MAX: usize = 200;

/// Plays a scenario without members and nodes of its own, and returns the exit code of the simulator.
pub(super) fn simulate(cx: &mut Context<'_, '_>, faults: &Path) -> Result<u8, Failure> {
    let text = cx.read_file(faults, FILE_BYTES_MAX)?;
    let wrong = |message: String| refuse(ErrorCode::BadData, message, "collective help what-if");
    let scenario: toml::Table =
        toml::from_str(&text).map_err(|error| wrong(format!("{}: {error}", faults.display())))?;
    if scenario.contains_key("mesh") {
        return Err(wrong(format!("{}: leave out [mesh]: the members and nodes are yours", faults.display())));
    }
    let ends = last_moment(&scenario);
    let workload = scenario.get("workload").and_then(toml::Value::as_table);
    let lasts = workload.and_then(|workload| workload.get("for")).and_then(duration).unwrap_or(WORKLOAD);
    if workload.is_some() && ends > lasts {
        let seconds = (ends + AFTERWARDS).as_secs();
        let message = format!("{}: something happens after the end of the workload", faults.display());
        return Err(refuse(ErrorCode::BadData, message, format!("[workload] needs for = \"{seconds}s\"")));
    }
    let mut played = String::new();
    let mut added = 0;
    for (key, value) in [("name", "what-if"), ("about", "The members and nodes as they are now.")] {
        if !scenario.contains_key(key) {
            let _ = writeln!(played, "{key} = {value:?}");
            added += 1;
        }
    }
    played.push_str(&text);
    if workload.is_none() {
        let _ = write!(played, "\n[workload]\nfor = \"{}s\"\n", (ends + AFTERWARDS).max(WORKLOAD).as_secs());
    }
    played.push_str(&mesh(cx)?);
    let mut command = Command::new(simulator());
    command.args(["run", STDIN]).stdin(Stdio::piped()).stderr(Stdio::piped());
    match cx.format {
        Format::Json => drop(command.args(["-o", "json"])),
        Format::Jsonl => drop(command.args(["-o", "jsonl"])),
        _ => {}
    }
    let mut child = command.spawn().map_err(|error| {
        let message = format!("{SIMULATOR} cannot be started: {error}");
        refuse(ErrorCode::NotFound, message, "it is in the packages; or cargo build --release -p collective-sim")
    })?;
    if let Some(mut input) = child.stdin.take() {
        input.write_all(played.as_bytes())?;
    }
    let output = child.wait_with_output()?;
    let name = faults.display().to_string();
    for line in String::from_utf8_lossy(&output.stderr).lines() {
        writeln!(cx.io.stderr, "{}", with_own_place(line, &name, added))?;
    }
    if output.status.success() && !scenario.contains_key("step") {
        cx.note("only what a collective promises was checked; a [[step]] says what else must hold, such as quorate")?;
    }
    Ok(match output.status.code() {
        Some(WRONG_FILE) => ErrorCode::BadData.exit(),
        code => code.and_then(|code| u8::try_from(code).ok()).unwrap_or_else(|| ErrorCode::Failure.exit()),
    })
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
fn last_moment(scenario: &toml::Table) -> Duration {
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

/// Describes the members and the nodes, with the members that may manage each.
fn mesh(cx: &mut Context<'_, '_>) -> Result<String, Failure> {
    let Response::Members(found) = cx.ask(&Request::Members { expression: None }, ANSWER_TIMEOUT)? else {
        return Err(unexpected());
    };
    let is_down = |member: &MemberStatus| member.state != "alive";
    let down: Vec<_> =
        found.members.iter().filter(|member| is_down(member)).map(|member| member.name.clone()).collect();
    let members: Vec<_> = found.members.into_iter().map(|member| member.name).collect();
    let request = Request::Managers { nodes: None, why: false };
    let Response::Managers(found) = cx.ask(&request, ANSWER_TIMEOUT)? else { return Err(unexpected()) };
    let mut candidates: BTreeMap<Vec<MemberName>, usize> = BTreeMap::new();
    for node in found.nodes.into_iter().filter(|node| !node.candidates.is_empty()) {
        *candidates.entry(node.candidates).or_default() += 1;
    }
    let all: usize = candidates.values().sum();
    let mut lists = Vec::new();
    for (names, count) in candidates {
        // Each kind of node is there at least once.
        let share = if all > NODES_MAX { (count * NODES_MAX / all).max(1) } else { count };
        lists.extend(std::iter::repeat_n(list(&names), share));
    }
    let nodes = lists.len();
    let mut mesh = format!("\n[mesh]\nmembers = {}\nnodes = {nodes}\n", list(&members));
    if nodes > 0 {
        let _ = writeln!(mesh, "candidates = [{}]", lists.join(", "));
    }
    for member in down {
        let _ = write!(mesh, "\n[[fault]]\nat = \"0s\"\nforever = true\nstop = {:?}\n", member.as_str());
    }
    Ok(mesh)
}

fn list(names: &[MemberName]) -> String {
    let names: Vec<_> = names.iter().map(|name| format!("{:?}", name.as_str())).collect();
    format!("[{}]", names.join(", "))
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
        assert_eq!(last_moment(&scenario.parse().expect("a table")), Duration::from_secs(37));
    }
}
