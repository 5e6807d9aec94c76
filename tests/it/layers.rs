//! Checks the layers of the core, the import order of its components, and the links between the pages of the manual.
//! The compiler enforces the layers between crates.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The parts of the core, from the bottom up. Each may only name the ones before it.
const PARTS: &[&str] = &[
    "event",
    "context",
    "peers",
    "calls",
    "leases",
    "data",
    "membership",
    "ownership",
    "operations",
    "hooks",
    "view",
    "queries",
    "core",
];
/// The parts that form the mesh. Their place in [`PARTS`] keeps them from naming the core's operations.
const MESH: &[&str] = &["peers", "leases", "data", "membership", "ownership"];
/// The modules of the planner that belong to operations.
const PLANNED_OPERATIONS: &[&str] = &["action_results", "actions", "deployment", "discovery", "jobs"];
/// The sources of the core.
const CORE: &str = "src/core/src/";

#[test]
fn each_part_of_the_core_imports_only_the_parts_below_it() {
    let mut wrong = Vec::new();
    for (path, text) in sources() {
        let Some(file) = path.strip_prefix(CORE) else { continue };
        wrong.extend(
            upward_imports(file, &code_of(&text)).into_iter().map(|part| format!("{path} may not name {part}")),
        );
    }
    assert!(wrong.is_empty(), "\n{}\n", wrong.join("\n"));
}

#[test]
fn only_printers_know_the_prefixes_of_notes() {
    const PRINTERS: [&str; 6] = [
        "src/types/src/note.rs",
        "src/cli/src/format.rs",
        "src/cli/src/render",
        "src/cli/src/commands/log/summary.rs",
        "src/cli/src/commands/run/preview.rs",
        "src/cli/src/commands/what_if/simulate.rs",
    ];
    let mut wrong = Vec::new();
    for (path, text) in sources() {
        let code = text.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
        if code.contains("\"! ") && !PRINTERS.iter().any(|printer| path.starts_with(printer)) {
            wrong.push(path);
        }
    }
    assert!(wrong.is_empty(), "use Note::notice or Note::caution in {wrong:?}");
}

#[test]
fn an_upward_import_is_found() {
    for (file, code, expected) in [
        ("leases.rs", "use crate::ownership::Ownership;", &["ownership"][..]),
        ("leases.rs", "use crate::{\n    event::Event,\n    ownership::{self, claims},\n};", &["ownership"; 2]),
        ("leases/quorum.rs", "fn f(of: &super::super::core::Core) {}", &["core"]),
        ("leases.rs", "use super::{core as all, event};", &["core"]),
        ("ownership/claims.rs", "use crate::operations::services::Services;", &["operations"]),
        ("operations/services.rs", "use crate::ownership::workload::Workload;", &[]),
        ("ownership/claims.rs", "use crate::leases::Leases;", &[]),
        ("ownership/claims.rs", "use super::{Ownership, failback::FailBacks};", &[]),
    ] {
        assert_eq!(upward_imports(file, code), expected, "{file}: {code}");
    }
}

#[test]
fn the_mesh_imports_no_operations_from_the_planner() {
    let mut wrong = Vec::new();
    for (path, text) in sources() {
        let Some(file) = path.strip_prefix(CORE) else { continue };
        if MESH.contains(&part_of(file)) {
            let modules = planned_operations(&code_of(&text));
            wrong.extend(modules.into_iter().map(|module| format!("{path} may not name the planner's {module}")));
        }
    }
    assert!(wrong.is_empty(), "\n{}\n", wrong.join("\n"));
}

#[test]
fn an_import_of_the_planners_operations_is_found() {
    for (code, expected) in [
        ("use collective_planner::deployment::BootData;", &["deployment"][..]),
        ("use collective_planner::{actions, jobs::record::JobName, sites};", &["actions", "jobs"]),
        ("use collective_planner::placement::manager_records::record_of;", &[]),
    ] {
        assert_eq!(planned_operations(code), expected, "{code}");
    }
}

#[test]
fn the_core_has_only_methods_that_change_it() {
    let mut readers = Vec::new();
    for text in sources().into_values() {
        let blocks = text.split("\nimpl Core {\n").skip(1).filter_map(|rest| rest.split("\n}\n").next());
        let signatures = blocks.flat_map(|block| block.split("fn ").skip(1)).filter_map(|rest| rest.split('{').next());
        // Clippy finds those that take `&mut self` without need.
        let reading = signatures.filter(|signature| !signature.contains("&mut self"));
        readers.extend(reading.filter_map(|signature| signature.split(['(', '<']).next()).map(str::to_owned));
    }
    assert_eq!(readers, ["start_with", "view"], "what only reads is a method of CoreView");
}

#[test]
fn every_link_between_pages_leads_somewhere() {
    let mut wrong = Vec::new();
    for path in files("md") {
        let folder = root().join(&path).parent().map(Path::to_path_buf).unwrap_or_default();
        let text = read(&path);
        // Fenced blocks contain no links.
        let prose = text.split("```").step_by(2).collect::<String>();
        for link in prose.split("](").skip(1).filter_map(|rest| rest.split([')', '#', ' ']).next()) {
            if !link.is_empty() && !link.contains("://") && !folder.join(link).exists() {
                wrong.push(format!("{path}: the link to {link} leads nowhere"));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}\n", wrong.join("\n"));
}

/// Returns the parts above its own that a file of the core names.
fn upward_imports(file: &str, code: &str) -> Vec<String> {
    let level = |part: &str| PARTS.iter().position(|known| *known == part);
    let Some(own) = level(part_of(file)) else { return Vec::new() };
    let parts = named_in(file, code).into_iter().filter_map(|item| item.into_iter().next());
    parts.filter(|part| level(part).is_some_and(|other| other > own)).collect()
}

/// Returns the part of the core to which one of its files belongs.
fn part_of(file: &str) -> &str {
    file.split(['/', '.']).next().unwrap_or(file)
}

/// Returns the planner's modules of operations that a source names.
fn planned_operations(code: &str) -> Vec<String> {
    let mut items = Vec::new();
    for path in code.split("collective_planner::").skip(1) {
        expand(&[], path, &mut items);
    }
    let modules = items.into_iter().filter_map(|item| item.into_iter().next());
    modules.filter(|module| PLANNED_OPERATIONS.contains(&module.as_str())).collect()
}

/// Returns the items of this crate that a source names, each as its path from the root.
fn named_in(path: &str, code: &str) -> Vec<Vec<String>> {
    let file = path.trim_end_matches(".rs");
    let here: Vec<String> = file.split('/').map(str::to_owned).collect();
    let mut found = Vec::new();
    for start in ["crate::", "super::"] {
        for (at, _) in code.match_indices(start) {
            let before = &code[..at];
            if before.ends_with(|c: char| c.is_alphanumeric() || c == '_' || c == ':') {
                continue;
            }
            let mut rest = &code[at..];
            let mut base = if start == "crate::" { Vec::new() } else { here.clone() };
            while let Some(after) = rest.strip_prefix("super::") {
                base.pop();
                rest = after;
            }
            expand(&base, rest.strip_prefix("crate::").unwrap_or(rest), &mut found);
        }
    }
    found
}

/// Adds each item of an import such as `a::{b::c, d as e}`, below `base`. Returns the text after it.
fn expand<'t>(base: &[String], text: &'t str, found: &mut Vec<Vec<String>>) -> &'t str {
    let mut item = base.to_vec();
    let mut rest = text.trim_start();
    loop {
        if let Some(mut list) = rest.strip_prefix('{') {
            while !list.trim_start().starts_with('}') && !list.trim().is_empty() {
                let after = expand(&item, list, found);
                let end = after.find([',', '}']).unwrap_or(after.len());
                list = after[end..].strip_prefix(',').unwrap_or(&after[end..]);
            }
            return list.trim_start().strip_prefix('}').unwrap_or_default();
        }
        let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
        item.extend(Some(rest[..end].to_owned()).filter(|name| !name.is_empty() && name != "self"));
        rest = &rest[end..];
        match rest.strip_prefix("::") {
            Some(after) if end > 0 => rest = after,
            _ => {
                found.push(item);
                return rest;
            }
        }
    }
}

/// Returns the numbered lines of a source before its tests.
fn shipped_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    // A test module in a separate file may be declared anywhere.
    let tests = text.match_indices("#[cfg(test)]\nmod ").find(|(at, _)| {
        let module = text[*at..].lines().nth(1);
        module.is_some_and(|module| module.ends_with('{'))
    });
    let shipped = tests.map_or(text, |(at, _)| &text[..at]);
    shipped.lines().enumerate().map(|(at, line)| (at + 1, line))
}

/// Returns the numbered lines of a source before its tests, without comments.
fn code_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    shipped_lines(text).filter(|(_, line)| !line.trim_start().starts_with("//"))
}

/// Returns the text of [`code_lines`].
fn code_of(text: &str) -> String {
    code_lines(text).map(|(_, line)| format!("{line}\n")).collect()
}

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns the sources of the programs, by their paths.
fn sources() -> BTreeMap<String, String> {
    let is_shipped = |path: &String| path.starts_with("src/") || path.starts_with("sim/src/");
    let is_test = |path: &String| path.contains("/tests") || path.ends_with("tests.rs");
    let paths = files("rs").into_iter().filter(|path| is_shipped(path) && !is_test(path));
    let sources: BTreeMap<_, _> = paths.map(|path| (path.clone(), read(&path))).collect();
    assert!(sources.len() > 100, "the sources were not found");
    sources
}

/// Returns all files with an extension, relative to the project.
fn files(extension: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut folders = vec![root()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).expect("a folder of the project") {
            let path = entry.expect("a file of the project").path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if path.is_dir() && name != "target" && !name.starts_with('.') {
                folders.push(path);
            } else if path.extension().is_some_and(|found| found == extension) {
                found.push(path.strip_prefix(root()).expect("below the project").to_string_lossy().into_owned());
            }
        }
    }
    found.sort();
    found
}
