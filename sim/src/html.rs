//! Generates the HTML report of a run: one self-contained page, with the findings and a picture of the trace.
//!
//! Its data are intervals, not events: which state each member had, from when to when. The page shows them as a
//! timeline and as text.

use std::collections::BTreeMap;

use collective_types::name::NodeName;
use indexmap::IndexMap;
use serde_json::{Value, json};

use crate::notation::values::tag;
use crate::report::{self, Availability, Finding, text};
use crate::run::Report;
use crate::trace::{Head, Line, Seen, tell};

/// The template of the page, with placeholders for the data of a run.
const PAGE: &str = include_str!("html/page.html");
const STYLE: &str = include_str!("html/style.css");
const SCRIPT: &str = include_str!("html/script.js");

/// Faults that separate members. The page shades the lanes of the members that they isolate.
const CUTS: [&str; 11] =
    ["split", "isolate", "bridge", "ring", "deaf", "mute", "one-way", "link", "flap", "jam", "partition"];

/// Creates the page for a trace.
pub(crate) fn page(report: &Report, head: &Head, lines: &[Line]) -> String {
    let picture = Picture::of(head, lines);
    let words: String = tell(lines).iter().map(|line| format!("{}\n", escape(line))).collect();
    // The data must not contain `</script>`, which would end the script.
    let data = picture.json(head, report.availability.as_ref()).to_string().replace('<', "\\u003c");
    let summary = format!("{}, seed {}", report.design, head.seed);
    PAGE.replace("{{title}}", &escape(&head.scenario))
        .replace("{{summary}}", &escape(&summary))
        .replace("{{findings}}", &report.findings().map(finding).collect::<String>())
        .replace("{{rows}}", &table_rows(report))
        .replace("{{steps}}", &escape(&text::account(report).join("\n")))
        .replace("{{style}}", STYLE)
        .replace("{{words}}", &words)
        .replace("{{script}}", SCRIPT)
        .replace("{{data}}", &data)
}

fn finding(finding: &Finding) -> String {
    let label = tag(&finding.label);
    format!("<dt class=\"{label}\">{label}</dt><dd>{}</dd>\n", escape(&finding.text))
}

fn table_rows(report: &Report) -> String {
    let mut rows = String::new();
    for (number, cells) in text::timeline(report).into_iter().enumerate() {
        let element = if number == 0 { "th" } else { "td" };
        let cells = cells.map(|cell| format!("<{element}>{}</{element}>", escape(&cell)));
        rows += &format!("<tr>{}</tr>\n", cells.concat());
    }
    rows
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('{', "&#123;")
}

/// An interval in which a member managed a node: its start, its end, the member, and the end of the lease.
type Tenure = (f64, f64, usize, f64);

/// The lane of some nodes: their names, their managers, the seconds in which they could not be controlled, and those
/// in which they had no manager.
type NodeLane<'a> = (String, &'a [Tenure], &'a [[usize; 2]], &'a [[usize; 2]]);

/// The nodes that share a lane.
struct NodeGroup<'a> {
    names: Vec<&'a str>,
    tenures: &'a [Tenure],
    /// The periods in which the first of them had no manager.
    unmanaged: &'a [[usize; 2]],
}

/// The data of the page. Times are in seconds after load and faults began.
#[derive(Debug, Default)]
struct Picture {
    end: f64,
    /// For each member, the intervals of its states.
    lanes: Vec<Vec<(f64, f64, &'static str)>>,
    nodes: BTreeMap<String, Vec<Tenure>>,
    /// The faults: start, end, description, and the members that they isolate.
    faults: Vec<(f64, f64, String, Vec<usize>)>,
    violations: Vec<(f64, String)>,
}

/// The state of a member while the trace is read.
#[derive(Clone, Copy, Debug)]
struct Member {
    is_up: bool,
    is_paused: bool,
    standing: &'static str,
    /// When the present state began.
    since: f64,
}

impl Member {
    fn word(self) -> &'static str {
        match self {
            Self { is_up: false, .. } => "down",
            Self { is_paused: true, .. } => "paused",
            Self { standing, .. } => standing,
        }
    }
}

impl Picture {
    fn of(head: &Head, lines: &[Line]) -> Self {
        let begin = lines.iter().find(|line| line.seen == Seen::Begin).map_or(0.0, |line| line.t);
        let last = lines.last().map_or(begin, |line| line.t);
        let mut picture = Self { lanes: vec![Vec::new(); head.members.len()], ..Self::default() };
        let down = Member { is_up: false, is_paused: false, standing: "isolated", since: 0.0 };
        let mut members = vec![down; head.members.len()];
        let mut open: BTreeMap<(usize, &str), (f64, f64)> = BTreeMap::new();
        let mut faults: BTreeMap<u64, usize> = BTreeMap::new();
        for line in lines {
            let at = (line.t - begin).max(0.0);
            if let Some(index) =
                line.member.as_ref().and_then(|name| head.members.iter().position(|other| other == name))
            {
                let before = members[index].word();
                match &line.seen {
                    Seen::Start { .. } => {
                        members[index] = Member { is_up: true, standing: "isolated", ..members[index] }
                    }
                    Seen::End { .. } => members[index].is_up = false,
                    Seen::Pause => members[index].is_paused = true,
                    Seen::Resume => members[index].is_paused = false,
                    Seen::Standing { to } => {
                        let words = ["isolated", "partitioned", "rejoining", "seated", "removed"];
                        members[index].standing = words.into_iter().find(|word| word == to).unwrap_or("isolated");
                    }
                    Seen::Acts { node, until, .. } => {
                        open.entry((index, node)).or_insert((at, 0.0)).1 = until - begin;
                    }
                    Seen::Rests { node } => {
                        if let Some((from, until)) = open.remove(&(index, node)) {
                            // A dead process reports nothing, but the lease that it was granted still runs.
                            let lease = if members[index].is_up { at } else { until };
                            picture.acted(node, from, at.min(until), index, lease);
                        }
                    }
                    _ => {}
                }
                if members[index].word() != before {
                    picture.lane(index, members[index].since, at, before);
                    members[index].since = at;
                }
                continue;
            }
            match &line.seen {
                Seen::Fault { number, kind, what } => {
                    // A fault of one network cuts nobody off.
                    let cuts = CUTS.contains(&kind.as_str()) && !what.contains(" on network ");
                    let cut = if cuts { cut_off(what, &head.members) } else { Vec::new() };
                    faults.insert(*number, picture.faults.len());
                    picture.faults.push((round(at), round(last - begin), what.clone(), cut));
                }
                Seen::Healed { number, .. } => {
                    if let Some(bar) = faults.remove(number) {
                        picture.faults[bar].1 = round(at);
                    }
                }
                Seen::Violation { rule, what } => picture.violations.push((round(at), format!("{rule}: {what}"))),
                _ => {}
            }
        }
        // Extends the timeline a little, so that intervals that begin at a violation are visible.
        picture.end = (last - begin) * if picture.violations.is_empty() { 1.0 } else { 1.02 };
        for (index, member) in members.iter().enumerate() {
            picture.lane(index, member.since, picture.end, member.word());
        }
        for ((index, node), (from, until)) in open {
            let end = picture.end;
            picture.acted(node, from, end.min(until), index, end.min(until));
        }
        picture
    }

    fn lane(&mut self, member: usize, from: f64, to: f64, word: &'static str) {
        if to > from {
            self.lanes[member].push((round(from), round(to), word));
        }
    }

    fn acted(&mut self, node: &str, from: f64, to: f64, member: usize, lease: f64) {
        if to > 0.0 {
            self.nodes.entry(node.to_owned()).or_default().push((round(from), round(to), member, round(lease.max(to))));
        }
    }

    /// Returns one lane for all nodes that had the same managers at the same times, to half a second, and that could
    /// not be controlled in the same seconds.
    fn grouped_nodes<'a>(&'a self, availability: Option<&'a Availability>) -> Vec<NodeLane<'a>> {
        let mut nodes: Vec<_> =
            self.nodes.iter().filter_map(|(node, tenures)| Some((NodeName::new(node).ok()?, node, tenures))).collect();
        nodes.sort_by(|a, b| a.0.cmp(&b.0));
        let mut groups: IndexMap<_, NodeGroup<'_>> = IndexMap::new();
        for (node, name, tenures) in nodes {
            let history = tenures.iter().map(|(from, to, member, _)| ((from * 2.0) as u64, (to * 2.0) as u64, *member));
            let stalls = availability.and_then(|availability| availability.uncontrollable.get(&node));
            let stalls = stalls.map_or(&[][..], Vec::as_slice);
            let unmanaged = availability.and_then(|availability| availability.unmanaged.get(&node));
            let group = NodeGroup { names: Vec::new(), tenures, unmanaged: unmanaged.map_or(&[], Vec::as_slice) };
            let names = &mut groups.entry((history.collect::<Vec<_>>(), stalls)).or_insert(group).names;
            let represented = availability.and_then(|availability| availability.represented.get(&node));
            names.push(name);
            names.extend(represented.into_iter().flatten().map(NodeName::as_str));
        }
        groups
            .into_iter()
            .map(|((_, stalls), group)| (report::list(&group.names, "node"), group.tenures, stalls, group.unmanaged))
            .collect()
    }

    fn json(&self, head: &Head, availability: Option<&Availability>) -> Value {
        json!({
            "end": round(self.end),
            "members": head.members,
            "lanes": self.lanes,
            "nodes": self.grouped_nodes(availability),
            "cannot_write": availability.map(|availability| &availability.cannot_write),
            "faults": self.faults,
            "violations": self.violations,
        })
    }
}

/// Rounds a time to a millisecond.
fn round(time: f64) -> f64 {
    (time * 1e3).round() / 1e3
}

/// Returns the members that a fault cuts off: all sides except the largest, or the members that it names.
fn cut_off(what: &str, members: &[String]) -> Vec<usize> {
    let named = |side: &str| -> Vec<usize> {
        let words: Vec<_> = side.split([' ', ',']).collect();
        (0..members.len()).filter(|at| words.contains(&members[*at].as_str())).collect()
    };
    let mut sides: Vec<_> = what.split('|').map(named).collect();
    if sides.len() == 2 {
        let largest = usize::from(sides[1].len() > sides[0].len());
        sides.remove(largest);
    } else if sides.len() == 3 {
        // A bridge: the member in the middle still reaches all others.
        sides.remove(1);
    }
    sides.concat()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::run::run_with;
    use crate::runner::Options;
    use crate::scenario::find;

    fn members() -> Vec<String> {
        ["m0", "m1", "m2", "m10"].map(str::to_owned).to_vec()
    }

    #[test]
    fn a_fault_shades_only_the_lanes_that_it_cuts() {
        assert_eq!(cut_off("split m0 m1 m2 | m10", &members()), [3]);
        assert_eq!(cut_off("split m1 | m0 m2 m10", &members()), [1]);
        assert_eq!(cut_off("bridge m0 | m1 | m2 m10", &members()), [0, 2, 3]);
        assert_eq!(cut_off("flap m10 every 2s", &members()), [3]);
    }

    #[test]
    fn a_killed_manager_has_a_lease_that_ends_later() {
        let line = |t, name: &str, seen| Line { t, member: Some(name.to_owned()), seen };
        let acts = |until| Seen::Acts { node: "n1".into(), until, token: None };
        let head = Head {
            trace: 1,
            scenario: "<x>".into(),
            seed: 1,
            lease: 2.0,
            margin: 0.05,
            drift: 0.025,
            members: members(),
        };
        let lines = [
            line(1.0, "m1", Seen::Start { id: "a".into(), incarnation: 1 }),
            Line { t: 2.0, member: None, seen: Seen::Begin },
            line(3.0, "m1", acts(4.5)),
            line(3.5, "m1", acts(5.0)),
            line(4.0, "m1", Seen::End { how: "killed".into() }),
            line(4.0, "m1", Seen::Rests { node: "n1".into() }),
            line(9.0, "m2", Seen::Start { id: "b".into(), incarnation: 1 }),
        ];
        let picture = Picture::of(&head, &lines);
        assert_eq!(picture.nodes["n1"], [(1.0, 2.0, 1, 3.0)]);
        assert_eq!(picture.lanes[1], [(0.0, 2.0, "isolated"), (2.0, 7.0, "down")]);
    }

    #[test]
    fn a_node_that_cannot_be_controlled_gets_a_lane_of_its_own() {
        let text = "mesh.members = 1\nmesh.nodes = 3\nworkload = { for = '1s', every = '0s' }\n\
            fault = [{ at = '1s', for = '8s', bmc-link = { members = 'm0', nodes = 'n2' } }]";
        let options = Options { trace: true, probe: true, skips_final_checks: true, ..Options::default() };
        let report = run_with(&crate::scenario::Scenario::parse(text).expect("valid"), 1, &options);
        let (head, lines) = report.trace.as_ref().expect("a trace was asked for");

        let picture = Picture::of(head, lines);
        let lanes = picture.grouped_nodes(report.availability.as_ref());
        let stalls: Vec<_> = lanes.iter().map(|(names, _, stalls, _)| (names.as_str(), *stalls)).collect();
        assert_eq!(stalls, [("n[0-1]", &[][..]), ("n2", &[[1, 9]])]);
    }

    #[test]
    fn a_text_from_a_scenario_is_neither_markup_nor_a_placeholder() {
        assert_eq!(escape("<x>&{{data}}"), "&lt;x&gt;&amp;&#123;&#123;data}}");
    }

    /// Runs a built-in scenario, and returns its page and its length in virtual seconds.
    fn page_of(name: &str) -> (String, f64) {
        let scenario = find(name).expect("in the library");
        let report = run_with(&scenario, 1, &Options { trace: true, ..Options::default() });
        let (head, lines) = report.trace.as_ref().expect("a trace was asked for");
        (page(&report, head, lines), report.virtual_s)
    }

    #[test]
    #[ignore = "second tier"]
    fn heavy_the_page_of_random_faults_stays_small() {
        let (page, virtual_s) = page_of("random");
        let fixed = PAGE.len() + STYLE.len() + SCRIPT.len();
        let an_hour = fixed as f64 + (page.len() - fixed) as f64 * 3_600.0 / virtual_s;
        assert!(an_hour < 1e6, "{an_hour:.0} bytes a virtual hour");
    }

    #[test]
    fn a_page_fetches_nothing() {
        let (page, _) = page_of("leader-killed");
        for outside in ["http://", "https://", "src=", "@import", "url(http"] {
            let found = page.replace("http://www.w3.org/2000/svg", "").contains(outside);
            assert!(!found, "the page names {outside}");
        }
    }

    /// Opens a page in a real browser, if one is installed.
    #[test]
    fn a_browser_renders_the_html_report() {
        let browsers = ["chromium", "chromium-browser", "google-chrome"];
        let is_there = |name: &&&str| Command::new(**name).arg("--version").output().is_ok();
        let Some(browser) = browsers.iter().find(is_there) else {
            println!("skipped: none of {browsers:?} is installed");
            return;
        };
        let text = "mesh.members = 3\nworkload = { for = '7s', every = '0s' }\n\
            mesh.pools = [{ nodes = 'a[1-200]', candidates = 'm0' }, \
                { nodes = 'b[1-200]', candidates = ['m1', 'm2'] }]\n\
            fault = [{ at = '1s', for = '5s', split = ['m0', ['m1', 'm2']] }]";
        let options = Options { trace: true, probe: true, skips_final_checks: true, ..Options::default() };
        let report = run_with(&crate::scenario::Scenario::parse(text).expect("valid"), 1, &options);
        let (head, lines) = report.trace.as_ref().expect("a trace was asked for");
        let directory = std::env::temp_dir().join(format!("collective-sim-page-{}", std::process::id()));
        std::fs::create_dir_all(&directory).expect("a directory for the page");
        let (file, picture) = (directory.join("page.html"), directory.join("page.png"));
        std::fs::write(&file, page(&report, head, lines)).expect("the page is written");
        let open = |argument: &str| {
            let flags = ["--headless", "--no-sandbox", "--disable-gpu", "--window-size=1280,900"];
            let address = format!("file://{}", file.display());
            Command::new(browser).args(flags).arg(argument).arg(address).output().expect("the browser starts")
        };
        let shown = String::from_utf8_lossy(&open("--dump-dom").stdout).into_owned();
        open(&format!("--screenshot={}", picture.display()));
        let picture = std::fs::read(picture).unwrap_or_default();
        let kept = std::env::var_os("KEEP_PAGE").is_some();
        if kept {
            println!("kept in {}", directory.display());
        } else {
            drop(std::fs::remove_dir_all(&directory));
        }
        assert!(shown.contains("class=\"bar seated\"") && shown.contains("class=\"cut\""), "the script has drawn");
        assert_eq!(shown.matches("class=\"track\"").count(), 3 + 3, "a lane for each member, and for its nodes");
        let text = text_of(&shown);
        // The legend and the states in the middle of the split are written only by the script.
        let words = ["400 nodes", "a[1-200] had no manager", "No node had two", "split m0 | m1 m2", "m0 is rejoining"];
        for words in words.into_iter().chain([
            "isolated: no quorum",
            "m0 isolated",
            "m2 seated",
            "writes fail",
            "has no manager",
        ]) {
            assert!(text.contains(words), "the page does not show {words:?}: {text}");
        }
        assert!(picture.starts_with(b"\x89PNG"), "a picture of {} bytes", picture.len());
        assert!(picture.len() > 30_000, "an empty page has 5,000 bytes, this one {}", picture.len());
    }

    /// Returns the visible text of a page: without scripts, styles and tags.
    fn text_of(dom: &str) -> String {
        let mut text = dom.to_owned();
        for (from, to) in [("<script", "</script>"), ("<style", "</style>"), ("<", ">")] {
            while let Some(start) = text.find(from) {
                let end = text[start..].find(to).map_or(text.len(), |end| start + end + to.len());
                text.replace_range(start..end, " ");
            }
        }
        text
    }
}
