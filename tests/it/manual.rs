//! Checks that the manual matches the programs: its tables are generated from them, and its examples are run.
//!
//! `UPDATE=1 cargo test --test it manual` updates the tables and the outputs that the guides show.
//! `GUIDES=import,export` limits the examples to these guides.

mod blocks;
pub(crate) mod bmcs;
mod first_steps;
mod guides;
mod testbed;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use collective_api::{Check, ErrorCode, EventKind};
use collective_config::{Config, KEYS, Layer};
use collective_nodes::schema::{DEFINITIONS, Effect, Values};

use crate::support::test_member::collective;

#[test]
fn the_reference_lists_all_commands() {
    let mut rows = Vec::new();
    for (name, about) in commands(&[]) {
        let subcommands: Vec<_> = commands(&[&name]).into_iter().map(|(name, _)| format!("`{name}`")).collect();
        rows.push(format!("| `{name}` | {about} | {} |", subcommands.join(", ")));
    }
    assert!(rows.len() > 40, "the commands were not found: {rows:?}");
    check_table("docs/reference/commands.md", "the commands", &rows);
}

#[test]
fn the_reference_lists_all_exit_codes() {
    let text = collective(&["help", "exit-codes"]).good();
    let codes = text.lines().map_while(|line| line.trim().split_once("  ").or_else(|| line.trim().split_once(' ')));
    let rows: Vec<_> = codes.map(|(code, meaning)| format!("| {code} | {} |", meaning.trim())).collect();
    assert!(rows.len() > 15, "the codes were not found: {text}");
    check_table("docs/reference/commands.md", "the exit codes", &rows);
}

#[test]
fn the_reference_lists_all_attributes() {
    let mut rows = Vec::new();
    for attribute in DEFINITIONS {
        let effect = if attribute.effect() == Effect::None { " (no effect)" } else { "" };
        rows.push(format!("| `{}` | {} | {}{effect} |", attribute.name, values(attribute.values), attribute.about));
    }
    check_table("docs/reference/attributes.md", "the schema", &rows);
}

#[test]
fn the_reference_lists_all_configuration_keys_with_their_defaults() {
    let page = read("docs/reference/configuration.md");
    let defaults = serde_json::to_value(Config::from(Layer::default())).expect("plain data");
    for key in KEYS {
        let start = format!("| `{key}` | ");
        let row = page.lines().find(|line| line.starts_with(&start)).unwrap_or_else(|| panic!("{key} is missing"));
        let shown = row[start.len()..].split(" |").next().unwrap_or_default();
        match &defaults[key] {
            serde_json::Value::Null => assert!(!shown.starts_with('`'), "{key} has no default: {row}"),
            serde_json::Value::String(text) => assert_eq!(shown, format!("`{text}`"), "{row}"),
            other => assert_eq!(shown, format!("`{other}`"), "{row}"),
        }
    }
}

#[test]
fn the_reference_lists_all_routes() {
    let page = read("docs/reference/http.md");
    let source = read("src/daemon/src/admin/routes.rs");
    let quoted = source.split('"').skip(1).step_by(2);
    let is_route = |text: &&str| ["/v1/", "/livez", "/readyz"].iter().any(|start| text.starts_with(start));
    let routes: BTreeSet<_> = quoted.filter(is_route).filter_map(|route| route.split('?').next()).collect();
    assert!(routes.len() > 10, "the routes were not found: {routes:?}");
    for route in routes {
        assert!([' ', '`'].iter().any(|before| page.contains(&format!("{before}{route}`"))), "{route} is missing");
    }
    for code in ["usage", "no_quorum", "indeterminate"] {
        assert!(serde_json::from_value::<ErrorCode>(code.into()).is_ok() && page.contains(&format!("`{code}`")));
    }
}

#[test]
fn the_reference_lists_all_health_checks_and_events() {
    let page = read("docs/reference/health-checks.md");
    for kind in EventKind::ALL {
        assert!(page.contains(&format!("`{}`", kind.word())), "the event {} is missing", kind.word());
    }

    let table = page.lines().skip_while(|line| !line.starts_with("| Code | Severity |")).skip(2);
    let mut listed = Vec::new();
    for row in table.take_while(|line| line.starts_with('|')) {
        let cells: Vec<_> = row.split('|').collect();
        for code in cells[1].split('`').skip(1).step_by(2) {
            let check = Check::from_code(code).unwrap_or_else(|| panic!("there is no health check {code}"));
            assert!(cells[2].contains(check.severity().word()), "{code} has the severity {:?}", check.severity());
            listed.push(check);
        }
    }
    let missing: Vec<_> = Check::ALL.iter().filter(|check| !listed.contains(check)).collect();
    assert!(missing.is_empty(), "these health checks are missing: {missing:?}");
}

#[test]
fn the_reference_says_what_each_question_does() {
    use collective_api::{AcceptedBy, Terminal, Topic, Unattended};

    let row_of = |topic: &Topic| {
        let rule = topic.rule();
        let terminal = if rule.terminal == Terminal::Refuses { "Exits with 107" } else { "Asks" };
        let script = match rule.unattended {
            Unattended::Proceeds => "Proceeds",
            Unattended::Omits => "Omits that part",
            Unattended::StopsScripts | Unattended::Stops => "Exits with 107",
        };
        let options = match rule.accepted_by {
            AcceptedBy::Yes => "`-y` ",
            AcceptedBy::YesOrLimit => "`-y`, `-m` ",
            AcceptedBy::Anyway => "`--anyway` ",
            AcceptedBy::Overlay => "`--overlay` ",
            AcceptedBy::Nothing => "",
        };
        format!("`{}` | {terminal} | {script} | {options}|", rule.name)
    };
    let expected: Vec<_> = Topic::ALL.iter().filter(|topic| **topic != Topic::Unknown).map(row_of).collect();

    // The first column is prose.
    let page = read("docs/reference/commands.md");
    let table = page.lines().skip_while(|line| !line.starts_with("| Change | Topic |")).skip(2);
    let rows: Vec<_> = table.map_while(|line| Some(line.split_once(" | ")?.1)).collect();
    assert_eq!(rows, expected);
}

#[test]
fn package_file_names_have_the_current_version() {
    let version = env!("CARGO_PKG_VERSION");
    for page in ["docs/how-to/install.md", "packaging/ansible/site.yml"] {
        let text = read(page);
        let named = text.split("collective").filter_map(|rest| rest.strip_prefix(['_', '-'])?.split('-').next());
        let named: Vec<_> = named.filter(|name| name.starts_with(|letter: char| letter.is_ascii_digit())).collect();
        assert!(!named.is_empty() && named.iter().all(|name| *name == version), "{page}: {named:?}, and not {version}");
    }
}

#[test]
fn links_lead_to_existing_files_and_headings() {
    let mut wrong = Vec::new();
    for path in pages() {
        let text = read(&path);
        let prose = blocks::parse(&text).1;
        for link in prose.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            if link.contains("://") {
                continue;
            }
            let (page, part) = link.split_once('#').unwrap_or((link, ""));
            let target = if page.is_empty() { root().join(&path) } else { folder(&path).join(page) };
            let content = std::fs::read_to_string(&target).unwrap_or_default();
            let has_heading = content.lines().any(|line| line.starts_with('#') && anchor(line) == part);
            if !target.exists() || !part.is_empty() && !has_heading {
                wrong.push(format!("{path}: {link}"));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}\n", wrong.join("\n"));
}

/// Lists the subcommands of a command, each with the first sentence of its help.
fn commands(above: &[&str]) -> Vec<(String, String)> {
    let help = collective(&[&["help"][..], if above.is_empty() { &["all"][..] } else { above }].concat()).good();
    // The list of all commands has a heading for each subject.
    let is_heading =
        |line: &str| line.ends_with("ommands:") || above.is_empty() && line.ends_with(':') && line != "Options:";
    let lines = help.lines().skip_while(|line| !is_heading(line));
    let mut found: Vec<(String, String)> = Vec::new();
    let is_listed = |line: &&str| line.is_empty() || line.starts_with(' ') || is_heading(line);
    for line in lines.take_while(is_listed) {
        match (line.strip_prefix("  "), found.last_mut()) {
            (Some(more), Some((_, about))) if more.starts_with(' ') => *about += &format!(" {}", more.trim()),
            (Some(entry), _) => {
                let (name, about) = entry.split_once(' ').expect("a name and a sentence");
                found.push((name.to_owned(), about.trim().to_owned()));
            }
            _ => {}
        }
    }
    found
}

/// Describes the values that an attribute accepts.
fn values(values: Values) -> String {
    match values {
        Values::Any => String::new(),
        Values::OneOf(words) => format!("`{}`", words.join("`, `")),
        Values::SomeOf(words) => format!("some of `{}`", words.join("`, `")),
        Values::Keys(keys) => keys.iter().map(|key| format!("`{key}=`")).collect::<Vec<_>>().join(", "),
        Values::Boolean => "`true`, `false`".to_owned(),
        Values::Groups => "names of groups".to_owned(),
        Values::Address => "an address or host name".to_owned(),
        Values::Addresses => "addresses or host names".to_owned(),
        Values::HostNames => "host names".to_owned(),
        Values::Domain => "a domain".to_owned(),
        Values::Domains => "domains".to_owned(),
        Values::Time => "a time".to_owned(),
        Values::Interval => "a time from `5s`, `off`".to_owned(),
        Values::Mtu => "68 to 65535".to_owned(),
        Values::Vlan => "1 to 4094, or a key such as `0x8001`".to_owned(),
    }
}

/// Compares the table between two comments of a page with these rows, or updates it.
#[track_caller]
fn check_table(page: &str, name: &str, rows: &[String]) {
    let text = read(page);
    let (before, rest) = text.split_once(&format!("<!-- {name}: ")).expect("the comment above the table");
    let (comment, rest) = rest.split_once('\n').expect("the end of the comment");
    let (table, after) = rest.split_once(&format!("<!-- end of {name} -->")).expect("the comment below the table");
    let head: String = table.lines().take(2).map(|line| format!("{line}\n")).collect();
    let right = format!("{head}{}\n", rows.join("\n"));
    if is_updating() {
        let text = format!("{before}<!-- {name}: {comment}\n{right}<!-- end of {name} -->{after}");
        std::fs::write(root().join(page), text).expect("the page can be written");
    } else {
        assert_eq!(table, right, "{page} is out of date; UPDATE=1 regenerates the table");
    }
}

/// Returns the anchor of a heading, as GitHub generates it.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = text.chars().filter(|sign| sign.is_alphanumeric() || matches!(sign, ' ' | '-' | '_'));
    kept.map(|sign| if sign == ' ' { '-' } else { sign }).collect()
}

fn is_updating() -> bool {
    std::env::var_os("UPDATE").is_some()
}

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn folder(page: &str) -> PathBuf {
    root().join(page).parent().map(Path::to_path_buf).unwrap_or_default()
}

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns the README and all pages below `docs`.
fn pages() -> Vec<String> {
    let mut found = vec!["README.md".to_owned()];
    let mut folders = vec!["docs".to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(root().join(&folder)).expect("a folder of the manual") {
            let entry = entry.expect("a page of the manual");
            let path = format!("{folder}/{}", entry.file_name().to_string_lossy());
            if entry.path().is_dir() {
                folders.push(path);
            } else if path.ends_with(".md") {
                found.push(path);
            }
        }
    }
    found
}
