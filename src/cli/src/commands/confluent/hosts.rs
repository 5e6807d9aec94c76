//! `confluent2hosts`: adds the names and addresses of nodes to `/etc/hosts`.

mod merge;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use collective_api::{EntityAttributes, ErrorCode, Note, Refusal, call};
use collective_nodes::schema::address::Address;

use self::merge::{Entry, Reserved};
use super::template::{Template, read_nodes, value_of};
use crate::commands::export::cannot_write;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::output_file::{PRIVATE, PUBLIC, write_file};

const DOMAIN: &str = "dns.domain";
/// What is appended to the name of the file for its backup, as in Confluent.
const BACKUP_SUFFIX: &str = ".confluentbkup";
/// The maximum size of the file.
const FILE_BYTES_MAX: u64 = 64 << 20;

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("addresses").required(true).args(["attrib", "ip"])), after_help = "\
The previous file is saved with the suffix .confluentbkup. The lines of localhost, of members and
of other hosts are kept.")]
pub(super) struct HostsArgs {
    /// Nodes to add
    noderange: String,
    /// Take the addresses and names from the net.* attributes
    #[arg(short, long, conflicts_with = "name")]
    attrib: bool,
    /// Take the address from this expression, such as 10.0.0.{n1}
    #[arg(short, long, value_name = "EXPRESSION")]
    ip: Option<String>,
    /// With -i: take the names from this expression [default: the node name, also with dns.domain]
    #[arg(short, long, value_name = "EXPRESSION")]
    name: Vec<String>,
    /// Put the names with the domain first
    #[arg(short, long)]
    fqdn_first: bool,
    /// The file to change
    #[arg(long, value_name = "FILE", default_value = "/etc/hosts")]
    file: PathBuf,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &HostsArgs) -> Result<u8, Failure> {
    let mut entries = match &args.ip {
        Some(address) => entries_from_expressions(cx, args, address)?,
        None => entries_from_attributes(cx, args)?,
    };

    let members = cx.call(call::Members { expression: None }, ANSWER_TIMEOUT)?.members;
    let reserved = Reserved::new(members.iter().map(|member| member.name.as_str()));
    for entry in &mut entries {
        // Whoever may edit one node must not be able to redirect the traffic for a member.
        for name in entry.names.extract_if(.., |name| !reserved.allows(name, &entry.node)) {
            cx.note(Note::caution(format!(
                "{}: skipped the name {name}, which belongs to localhost or a member",
                entry.node
            )))?;
        }
    }
    entries.retain(|entry| !entry.names.is_empty());

    update_file(cx, &args.file, &entries, &reserved)?;
    Ok(0)
}

/// Returns one entry for each node. A failure for any of them ends the command.
fn entries_from_expressions(cx: &mut Context<'_, '_>, args: &HostsArgs, address: &str) -> Result<Vec<Entry>, Failure> {
    let address = Template::parse(address)?;
    let names = Template::parse(&args.name.join(" "))?;
    let nodes = read_nodes(cx, &args.noderange, address.attributes().chain(names.attributes()).chain([DOMAIN]))?;

    let entry_of = |node: &EntityAttributes| {
        let names = match &args.name[..] {
            [] => with_domain(&node.node, node, args.fqdn_first),
            _ => split_names(&names.fill(node)?.text),
        };
        entry(node, &address.fill(node)?.text, names)
    };
    let mut entries = Vec::new();
    for node in &nodes {
        let failed =
            |why: Refusal| refuse(why.code, format!("{}: {}; nothing was written", node.node, why.message), "");
        entries.push(entry_of(node).map_err(failed)?);
    }
    Ok(entries)
}

/// Returns one entry for each address of each node. An invalid one is skipped with a warning.
fn entries_from_attributes(cx: &mut Context<'_, '_>, args: &HostsArgs) -> Result<Vec<Entry>, Failure> {
    let mut entries = Vec::new();
    for node in read_nodes(cx, &args.noderange, ["net.*", DOMAIN])? {
        for suffix in ["ipv4_address", "ipv6_address"] {
            let networks = node.attributes.keys().filter_map(|name| name.as_str().strip_suffix(suffix));
            // The unnamed network sorts first, so the node's name resolves to its main address.
            for network in networks.collect::<BTreeSet<_>>() {
                let Some(address) = value_of(&node, &format!("{network}{suffix}")) else { continue };
                let hostnames = value_of(&node, &format!("{network}hostname")).unwrap_or(&node.node);
                match entry(&node, address, with_domain(hostnames, &node, args.fqdn_first)) {
                    Ok(entry) => entries.push(entry),
                    Err(why) => {
                        cx.note(Note::caution(format!("{}: skipped {network}{suffix}: {}", node.node, why.message)))?;
                    }
                }
            }
        }
    }
    Ok(entries)
}

fn split_names(text: &str) -> Vec<String> {
    text.split([' ', '\t', ',']).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// Returns the names in a text, and each of them within the domain of the node.
fn with_domain(text: &str, node: &EntityAttributes, is_domain_first: bool) -> Vec<String> {
    let mut names = split_names(text);
    let Some(suffix) = value_of(node, DOMAIN).map(|domain| format!(".{domain}")) else { return names };
    for name in split_names(text).into_iter().filter(|name| !name.ends_with(&suffix)) {
        let qualified = name + &suffix;
        if !names.contains(&qualified) {
            names.insert(if is_domain_first { 0 } else { names.len() }, qualified);
        }
    }
    names
}

/// Validates an address, which may have a prefix length, and its names.
fn entry(node: &EntityAttributes, address: &str, names: Vec<String>) -> Result<Entry, Refusal> {
    let invalid = |text: &str, what: &str| Refusal::new(ErrorCode::BadData, format!("{text:?} is not {what}"), "");
    let text = address.split('/').next().unwrap_or_default().trim();
    let address: IpAddr = text.parse().map_err(|_| invalid(text, "an IP address"))?;
    if let Some(name) = names.iter().find(|name| !matches!(Address::host(name), Some(Address::Name(_)))) {
        return Err(invalid(name, "a host name"));
    }
    Ok(Entry { node: node.node.clone(), address, names })
}

/// Merges the entries into the file, after a backup. If nothing changes, the previous backup is kept.
fn update_file(cx: &mut Context<'_, '_>, path: &Path, entries: &[Entry], reserved: &Reserved) -> Result<(), Failure> {
    let _lock = lock_directory(path).map_err(|error| cannot_write(path, &error))?;
    let old = if path.exists() { cx.read_bytes(path, FILE_BYTES_MAX)? } else { Vec::new() };
    let new = merge::merge(&old, entries, reserved);
    for warning in merge::conflicts(&new, entries) {
        cx.note(warning)?;
    }
    if new == old {
        return Ok(());
    }

    if path.exists() {
        let mut backup = path.as_os_str().to_owned();
        backup.push(BACKUP_SUFFIX);
        let saved = write_file(backup.as_ref(), &old, PRIVATE).and_then(|_| fs::metadata(path));
        let saved = saved.and_then(|original| fs::set_permissions(&backup, original.permissions()));
        saved.map_err(|error| cannot_write(backup.as_ref(), &error))?;
    }
    let note = match write_file(path, &new, PUBLIC) {
        // A bind mount, as in a container, cannot be replaced.
        Err(error) if error.kind() == io::ErrorKind::ResourceBusy => overwrite(path, &new).map(|()| None),
        written => written,
    };
    note.map_err(|error| cannot_write(path, &error))?.iter().try_for_each(|note| cx.note(note))
}

/// Makes concurrent commands take turns. The file itself is replaced, so it cannot hold the lock.
fn lock_directory(file: &Path) -> io::Result<File> {
    let directory = File::open(std::path::absolute(file)?.parent().unwrap_or(file))?;
    // Some network file systems cannot lock a directory.
    let _ = directory.lock();
    Ok(directory)
}

/// Writes a file in place. It is never empty meanwhile, so localhost keeps resolving.
fn overwrite(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = fs::OpenOptions::new().write(true).open(path)?;
    file.write_all(content)?;
    file.set_len(content.len() as u64)?;
    file.sync_all()
}
