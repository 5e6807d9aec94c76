//! `confluent2ansible`: writes the groups of nodes to an Ansible inventory in INI format.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use collective_api::{EntityAttributes, ErrorCode};
use collective_nodes::attributes::GROUPS;
use collective_types::name::natural_cmp;

use super::template::{groups_of, read_nodes};
use crate::commands::export::cannot_write;
use crate::context::{Context, Failure, refuse};
use crate::output_file::{PUBLIC, write_file};

/// The maximum size of an inventory to which nodes are added.
const FILE_BYTES_MAX: u64 = 64 << 20;

#[derive(Debug, Args)]
#[command(after_help = "For an inventory with variables: collective node export --format ansible")]
pub(super) struct AnsibleArgs {
    /// Nodes to write
    noderange: String,
    /// The inventory file
    #[arg(short, long, value_name = "FILE")]
    output: PathBuf,
    /// Add the nodes to the file instead of replacing it
    #[arg(short, long)]
    append: bool,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &AnsibleArgs) -> Result<u8, Failure> {
    let nodes = read_nodes(cx, &args.noderange, [GROUPS])?;
    let is_extended = args.append && args.output.exists();
    let old = if is_extended { cx.read_file(&args.output, FILE_BYTES_MAX)? } else { String::new() };
    if !is_ini(&old) {
        let message = format!("nothing was written: {} is not an inventory in INI format", args.output.display());
        return Err(refuse(ErrorCode::BadData, message, "write a second file, and give both to Ansible"));
    }

    let written = write_file(&args.output, merged(&old, &nodes).as_bytes(), PUBLIC);
    if let Some(note) = written.map_err(|error| cannot_write(&args.output, &error))? {
        cx.note(&note)?;
    }
    Ok(0)
}

/// Returns whether an inventory is neither YAML, JSON nor a script, all of which a merge would destroy.
fn is_ini(inventory: &str) -> bool {
    let mut lines = inventory.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with(['#', ';']));
    let first_word = lines.next().and_then(|line| line.split_whitespace().next()).unwrap_or_default();
    let is_structured =
        first_word.starts_with("---") || first_word.starts_with(['{', '%']) || first_word.ends_with(':');
    !is_structured && !inventory.starts_with("#!")
}

/// Returns an inventory with the lines of `old`, and each node in the sections of its groups.
fn merged(old: &str, nodes: &[EntityAttributes]) -> String {
    // The lines before the first heading have the empty name.
    let mut sections: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    let mut listed = BTreeSet::new();
    let mut section = "";
    for line in old.lines().map(str::trim).filter(|line| !line.is_empty()) {
        if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            section = name;
            sections.entry(section).or_default();
        } else {
            sections.entry(section).or_default().push(line.to_owned());
            listed.insert((section, line.split_whitespace().next().unwrap_or_default().to_lowercase()));
        }
    }

    for node in nodes {
        // Confluent writes the names in lower case, and playbooks refer to them in that form.
        let host = node.node.to_lowercase();
        for group in groups_of(node) {
            if listed.insert((group, host.clone())) {
                sections.entry(group).or_default().push(host.clone());
            }
        }
    }

    let mut sections: Vec<_> = sections.into_iter().collect();
    sections.sort_by(|(left, _), (right, _)| natural_cmp(left, right));
    let mut text = String::new();
    for (name, mut lines) in sections {
        // The order of variables and comments has a meaning.
        if !lines.iter().any(|line| line.contains(['=', '#', ';'])) {
            lines.sort_by(|left, right| natural_cmp(left, right));
        }
        if !name.is_empty() {
            text.extend(["[", name, "]\n"]);
        }
        text.extend(lines.into_iter().map(|line| line + "\n"));
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::template::tests::node;
    use super::*;

    #[test]
    fn nodes_are_added_once_and_variables_are_kept() {
        let nodes = [node("N2", &[(GROUPS, "web")]), node("n1", &[(GROUPS, "web")])];
        let old = "lone\n[web:vars]\nUser=Ann\n[web]\n# The first\nn1 port=22\n[everything]\nn10\n";
        let new = "lone\n\n[everything]\nn1\nn2\nn10\n\n[web]\n# The first\nn1 port=22\nn2\n\n[web:vars]\nUser=Ann\n\n";
        assert_eq!(merged(old, &nodes), new);
        assert_eq!(merged(new, &nodes), new);
    }

    #[test]
    fn only_ini_files_are_merged() {
        for ini in ["", "# note:\n[web:vars]\nurl=http:\n", "n1:2222\n", "n[1:4] note=a:\n"] {
            assert!(is_ini(ini), "{ini}");
        }
        for other in ["# hosts\n\nall:\n  hosts:\n", "---\n", "plugin: aws_ec2\n", "{\"all\": {}}", "#!/bin/sh\necho\n"]
        {
            assert!(!is_ini(other), "{other}");
        }
    }
}
