//! Checks which modules import which, and whether the documentation matches the sources. Everything that clippy or the
//! compiler can check is left to them (`.clippy.toml`, the lints in Cargo.toml).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use data_encoding::HEXLOWER;
use ring::digest::{SHA256, digest};

/// The modules of `src`, and the other modules that each may import.
const MODULES: &[(&str, &[&str])] = &[
    ("nodes", &[]),
    ("proto", &["nodes"]),
    ("gossip", &["nodes", "proto"]),
    ("net", &["nodes", "proto"]),
    ("store", &["nodes", "proto"]),
    ("actions", &["nodes", "proto"]),
    ("bmc", &["proto"]),
    ("admin", &["nodes", "proto"]),
    ("config", &["nodes", "proto"]),
    ("cli", &["admin", "config", "nodes", "proto"]),
    ("daemon", &["actions", "admin", "config", "gossip", "net", "nodes", "proto", "store"]),
];

/// The parts of the core in `src/proto`, from the bottom up. Each may only name the ones before it.
const PARTS: &[&str] = &[
    "protocols",
    "event",
    "context",
    "peers",
    "calls",
    "leases",
    "data",
    "membership",
    "ownership",
    "parts",
    "api",
    "core",
];

/// What programs still find in `proto`, although it lies in `nodes`.
const FORMERLY_IN_PROTO: &[&str] =
    &["attributes", "count", "expression", "inventory", "name", "noderange", "schema", "secrets"];

/// Crates that only some modules may name, so that each crate can be replaced in one place.
const CRATES: &[(&str, &[&str])] = &[
    ("chitchat", &["src/gossip"]),
    ("quinn", &["src/net", "sim/src/quic"]),
    ("rustls", &["src/bmc", "src/net", "sim/src/quic"]),
    ("redb", &["src/store", "sim/src/quic"]),
    ("automerge", &["src/proto/document"]),
    ("axum", &["src/admin"]),
    ("hyper", &["src/admin"]),
    ("maud", &["src/admin"]),
    (
        "tokio",
        &["src/admin", "src/actions", "src/bin", "src/cli", "src/daemon", "src/gossip", "src/net", "src/store", "sim"],
    ),
    ("tracing", &["src/admin", "src/actions", "src/bin", "src/daemon", "src/gossip", "src/net", "src/store", "sim"]),
];

/// The sources of the encodings that docs/protocol.md describes.
const PROTOCOL: &[&str] = &[
    "src/proto/message.rs",
    "src/proto/protocols/swim/frame.rs",
    "src/proto/protocols/lease/mod.rs",
    "src/proto/protocols/epoch/mod.rs",
    "src/proto/protocols/sync/frame.rs",
    "src/proto/protocols/invite/join.rs",
    "src/proto/roster.rs",
    "src/proto/roster/change.rs",
    "src/proto/roster/member.rs",
    "src/proto/roster/timing.rs",
    "src/proto/identity.rs",
    "src/nodes/name.rs",
    "src/proto/document/key.rs",
    "src/gossip/wire.rs",
    "src/gossip/facts.rs",
    "src/net/link.rs",
    "src/net/frames.rs",
    "src/net/paths.rs",
    "src/net/tls.rs",
    "src/net/mod.rs",
];

#[test]
fn each_module_imports_only_what_it_may() {
    let mut wrong = Vec::new();
    for (path, text) in sources() {
        let code: String = code_lines(&text).map(|(_, line)| format!("{line}\n")).collect();
        wrong.extend(wrong_imports(&path, &code).into_iter().map(|what| format!("{path}: {what}")));
    }
    assert!(wrong.is_empty(), "\n{}\n", wrong.join("\n"));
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
    assert_eq!(readers, ["start", "parts"], "what only reads is a method of Parts");
}

#[test]
fn a_wrong_import_is_found() {
    for (path, code) in [
        ("src/proto/roster.rs", "use crate::net::Net;"),
        ("src/cli/mod.rs", "    crate::daemon::run();"),
        ("src/gossip.rs", "use quinn::Endpoint;"),
        ("src/proto/protocols/swim.rs", "    tokio::time::sleep(pause).await;"),
        ("src/proto/leases/mod.rs", "use crate::proto::ownership::Ownership;"),
        ("src/proto/protocols/sync/mod.rs", "use crate::proto::data::Data;"),
        ("src/proto/leases/mod.rs", "use crate::proto::{\n    roster::Roster,\n    ownership::{self, Ownership},\n};"),
        ("src/proto/leases/voting.rs", "use super::super::ownership::Ownership;"),
        ("src/proto/leases/voting.rs", "fn f(of: &super::super::core::Core) {}"),
        ("src/proto/leases/mod.rs", "use super::core;"),
        ("src/proto/leases.rs", "use super::{core, quorum};"),
        ("src/proto/leases.rs", "use super::super::{net as network, store};"),
        ("src/proto/api/answers.rs", "use crate::proto::core::Core;"),
        ("src/nodes/name.rs", "use crate::proto::roster::Roster;"),
        ("src/nodes/inventory/csv.rs", "pub use super::super::super::proto::{time, roster};"),
        ("src/cli/nodes.rs", "use crate::proto::name::NodeName;"),
    ] {
        assert!(!wrong_imports(path, code).is_empty(), "{path}: {code}");
    }
    for (path, code) in [
        ("src/daemon/driver.rs", "use crate::net::Net;"),
        ("src/gossip/wire.rs", "use chitchat::ChitchatMessage;"),
        ("src/proto/roster.rs", "use crate::nodes::name::NodeName;"),
        ("src/proto/ownership/claims.rs", "use crate::proto::leases::Leases;"),
        ("src/proto/ownership/claims.rs", "use super::{Ownership, failback::FailBacks};"),
        ("src/proto/api/answers.rs", "use crate::proto::parts::Parts;"),
        ("src/nodes/schema.rs", "use super::expression::Expression;"),
    ] {
        assert_eq!(wrong_imports(path, code), Vec::<String>::new(), "{path}: {code}");
    }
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

/// `UPDATE=1 cargo test --test it protocol` updates the line, once the page describes the change.
#[test]
fn the_page_of_the_protocol_changes_with_the_encodings() {
    const MARK: &str = "<!-- describes the wire, sha256 ";
    let encodings: String = PROTOCOL.iter().map(|path| encoding(&read(path))).collect();
    assert!(encodings.contains("#[n(0)]"), "the encodings were not found");
    let line = format!("{MARK}{} -->", HEXLOWER.encode(digest(&SHA256, encodings.as_bytes()).as_ref()));
    let page = root().join("docs/protocol.md");
    let text = std::fs::read_to_string(&page).expect("docs/protocol.md is there");
    if std::env::var_os("UPDATE").is_some() {
        let lines: Vec<_> = text.lines().map(|old| if old.starts_with(MARK) { &line } else { old }).collect();
        std::fs::write(&page, lines.join("\n") + "\n").expect("docs/protocol.md can be written");
        return;
    }
    assert!(
        text.lines().any(|old| old == line),
        "an encoding changed: describe it in docs/protocol.md, then put this line there:\n{line}"
    );
}

/// Returns the numbered fields of a source, each with the line after it, and its constants.
fn encoding(text: &str) -> String {
    let lines: Vec<_> = shipped_lines(text).map(|(_, line)| line.trim()).collect();
    let is_number = |line: &str| line.starts_with("#[n(") || line.starts_with("#[cbor(");
    let encodings = lines.iter().enumerate().filter(|(at, line)| {
        is_number(line)
            || *at > 0 && is_number(lines[at - 1])
            || line.starts_with("const ")
            || line.contains("pub const ")
    });
    encodings.map(|(_, line)| format!("{line}\n")).collect()
}

/// Returns what is wrong with the imports of a source.
fn wrong_imports(path: &str, code: &str) -> Vec<String> {
    let named = named_in(path, code);
    let mut wrong: Vec<_> = named.iter().filter_map(|item| wrong_item(path, item)).collect();
    let names = |name: &str| {
        let is_longer_word = |before: &str| before.ends_with(|c: char| c.is_alphanumeric() || c == '_' || c == ':');
        code.match_indices(&format!("{name}::")).any(|(at, _)| !is_longer_word(&code[..at]))
    };
    let foreign =
        CRATES.iter().filter(|(name, owners)| !owners.iter().any(|owner| path.starts_with(owner)) && names(name));
    wrong.extend(foreign.map(|(name, owners)| format!("{name} may be named in {} only", owners.join(", "))));
    wrong
}

/// Returns why a source may not name an item of this crate, if so.
fn wrong_item(path: &str, item: &[String]) -> Option<String> {
    let module = path.strip_prefix("src/")?.split(['/', '.']).next()?;
    let other = item.first()?;
    let (_, allowed) = MODULES.iter().find(|(name, _)| *name == module)?;
    if other != module && MODULES.iter().any(|(name, _)| name == other) && !allowed.contains(&other.as_str()) {
        return Some(format!("{module} may not import {other}"));
    }
    let inner = item.get(1).filter(|_| other == "proto")?;
    if FORMERLY_IN_PROTO.contains(&inner.as_str()) {
        return Some(format!("{inner} lies in nodes"));
    }
    let place = |part: &str| PARTS.iter().position(|known| *known == part);
    let part = place(path.strip_prefix("src/proto/")?.split(['/', '.']).next()?)?;
    let is_above = place(inner).is_some_and(|inner| inner > part);
    is_above.then(|| format!("{} may not name {inner}", PARTS[part]))
}

/// Returns the items of this crate that a source names, each as its path from the root.
fn named_in(path: &str, code: &str) -> Vec<Vec<String>> {
    let file = path.trim_start_matches("src/").trim_end_matches(".rs").trim_end_matches("/mod");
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
