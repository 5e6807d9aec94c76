//! Checks that the top-level modules of this crate, and the modules directly under `commands`, have no import cycle.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// A module path from the crate root, such as `["commands", "node", "list"]`.
type ModulePath = Vec<String>;

fn source_files(dir: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir).expect("readable") {
        let path = entry.expect("readable").path();
        if path.is_dir() {
            files.extend(source_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files
}

/// Returns the absolute form of every path in a module that begins with `crate` or `super`. Its unit tests are ignored.
fn imports(module: &[String], source: &str) -> Vec<ModulePath> {
    let code = source.split("#[cfg(test)]").next().unwrap_or_default();
    let code: Vec<_> = code.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let code = code.join(" ").replace("r#", "").replace('{', " { ").replace('}', " } ");
    let mut found = Vec::new();
    // The paths before the open braces, and the latest path.
    let mut prefixes: Vec<ModulePath> = Vec::new();
    let mut path = ModulePath::new();
    for word in code.split(|c: char| !c.is_alphanumeric() && !"_:{}".contains(c)).filter(|word| !word.is_empty()) {
        match word {
            "{" => prefixes.push(if path.pop_if(|last| last.is_empty()).is_some() { path.clone() } else { Vec::new() }),
            "}" => drop(prefixes.pop()),
            _ => {
                path = prefixes.last().cloned().unwrap_or_default();
                path.extend(word.split("::").map(str::to_owned));
                let ups = path.iter().take_while(|segment| *segment == "super").count();
                if path[0] == "crate" {
                    found.push(path[1..].to_vec());
                } else if ups > 0 {
                    found.push([&module[..module.len() - ups], &path[ups..]].concat());
                }
            }
        }
    }
    found
}

/// Returns the children of `parent` that are part of an import cycle among them, or that import one.
fn cyclic_modules(sources: &[(ModulePath, String)], parent: &[String]) -> BTreeSet<String> {
    let child = |path: &[String]| path.strip_prefix(parent)?.first().cloned();
    let mut graph: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (module, source) in sources {
        let Some(name) = child(module) else { continue };
        let imported = imports(module, source).into_iter().filter_map(|path| child(&path));
        graph.entry(name.clone()).or_default().extend(imported.filter(|other| *other != name));
    }
    while let Some(leaf) = graph.keys().find(|name| graph[*name].iter().all(|it| !graph.contains_key(it))).cloned() {
        graph.remove(&leaf);
    }
    graph.into_keys().collect()
}

#[test]
fn modules_have_no_import_cycle() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut sources = Vec::new();
    for file in source_files(&root) {
        let relative = file.strip_prefix(&root).expect("under the root").with_extension("");
        let mut module: ModulePath = relative.iter().map(|part| part.to_string_lossy().into_owned()).collect();
        module.pop_if(|last| last == "mod" || last == "lib");
        if !module.iter().any(|part| part == "tests") {
            sources.push((module, std::fs::read_to_string(&file).expect("readable")));
        }
    }
    assert!(sources.iter().any(|(module, _)| module == &["commands", "status"]));
    assert_eq!(cyclic_modules(&sources, &[]), BTreeSet::new(), "move the shared item into a lower module");
    assert_eq!(cyclic_modules(&sources, &["commands".to_owned()]), BTreeSet::new(), "move it out of `commands`");
}

#[test]
fn a_cycle_is_found_in_every_form_of_import() {
    let path = |text: &str| text.split("::").map(str::to_owned).collect::<ModulePath>();
    for import in ["use crate::a::X;", "use super::super::a;", "use crate::{c::{X, Y}, a};", "fn f() { crate::a::g() }"]
    {
        let sources = [(path("a"), "use super::b::X;".to_owned()), (path("b::inner"), import.to_owned())];
        assert_eq!(cyclic_modules(&sources, &[]), path("a::b").into_iter().collect(), "{import}");
        assert!(cyclic_modules(&sources[1..], &[]).is_empty());
    }
}
