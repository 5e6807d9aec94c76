//! `collective node export`: exports nodes and groups for other programs, as a backup, or for another collective.

mod ansible;
pub(crate) mod collector;
mod confluent;
mod dump_secrets;
mod fleet;
pub(crate) mod formats;
mod hosts;
mod own_values;
mod template;
mod yaml;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use aws_lc_rs::rand::{self, SystemRandom};
use clap::{Args, ValueEnum};
use collective_api::{ErrorCode, Notes, call};
use collective_inventory::DumpKey;
pub(crate) use collective_provision::templates::node as node_template;
use collective_types::count::count;
use zeroize::Zeroizing;

use self::fleet::read_fleet;
use self::formats::Fleet;
use crate::context::{Context, Failure, refuse, refuse_unused};
use crate::output_file::{PRIVATE, PUBLIC, confirm_replacement, refuse_exposure, write_file};

/// How long reading everything may take.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(120);

/// The arguments of `collective node export`.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = HELP)]
pub(crate) struct ExportArgs {
    /// Nodes to export [default: all]
    noderange: Option<String>,
    /// Output format
    #[arg(long, default_value = "confluent", value_name = "FORMAT")]
    format: ExportFormat,
    /// Render this Jinja template instead; see the examples in /usr/share/doc/collective/examples/templates
    #[arg(long, value_name = "FILE", conflicts_with_all = ["format", "password_file", "exact_names"])]
    template: Option<PathBuf>,
    /// Write to this file instead of standard output; for confluent, a directory creates a dump for `confluentdbutil
    /// restore`
    #[arg(long, value_name = "PATH")]
    to: Option<PathBuf>,
    /// Include secrets in clear text; the file is then never world-readable
    #[arg(long)]
    secrets: bool,
    /// Include secrets, encrypted with the password in this file (confluent format, to a directory only)
    #[arg(long, value_name = "FILE", conflicts_with = "secrets")]
    password_file: Option<PathBuf>,
    /// Write a dump directory without secrets
    #[arg(long, conflicts_with_all = ["secrets", "password_file"])]
    no_secrets: bool,
    /// For Ansible, keep attribute names that are not valid variable names, such as location.rack
    #[arg(long)]
    exact_names: bool,
    /// Without quorum, read this member's local copy, which may be out of date
    #[arg(long)]
    stale: bool,
}

const HELP: &str = "The formats yaml, confluent, ansible and csv can be imported again with `collective node import`. \
     The first three preserve groups with their attributes, expressions, and empty values that override \
     inherited ones. The format csv contains the effective values of each node.";

/// For whom nodes are written down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ExportFormat {
    /// Collective's own inventory file, to edit by hand and keep in git
    Yaml,
    /// A Confluent dump (main.json) with all nodes and groups
    Confluent,
    /// An Ansible JSON inventory with group and host variables
    Ansible,
    /// A CSV table with one row per node
    Csv,
    /// The BMCs as Prometheus targets, labelled with node, manager and groups
    Prometheus,
    /// The names and addresses of nodes, BMCs and members, as in /etc/hosts
    Hosts,
}

impl ExportArgs {
    /// Returns whether secrets are exported, too.
    fn has_secrets(&self) -> bool {
        self.secrets || self.password_file.is_some()
    }

    /// Returns the mode of a new output file.
    fn mode(&self) -> u32 {
        if self.has_secrets() { PRIVATE } else { PUBLIC }
    }

    /// Returns the output folder, if this is an export for Confluent into a folder.
    fn folder(&self) -> Option<&Path> {
        let is_folder = |path: &Path| path.is_dir() || path.as_os_str().as_encoded_bytes().ends_with(b"/");
        self.to.as_deref().filter(|path| self.format == ExportFormat::Confluent && is_folder(path))
    }
}

/// Exports nodes and groups.
pub(crate) fn export(cx: &mut Context<'_, '_>, args: &ExportArgs) -> Result<u8, Failure> {
    if args.secrets
        && let Some(path) = &args.to
    {
        refuse_exposure(path)?;
    }
    if let Some(file) = &args.template {
        return template::export(cx, args, file);
    }
    refuse_unused(
        &[("--exact-names", args.exact_names && args.format != ExportFormat::Ansible)],
        "except for Ansible",
    )?;
    if args.format == ExportFormat::Yaml {
        return yaml::export(cx, args);
    }
    let password = password(cx, args)?;
    let mut fleet = read_fleet(cx, args)?;
    if args.format == ExportFormat::Ansible {
        for name in ["all", "ungrouped"].into_iter().filter(|name| fleet.groups.remove(*name).is_some()) {
            cx.note(format!("skipped the group {name}: Ansible reserves this name"))?;
        }
    }
    if args.format == ExportFormat::Confluent {
        let members = cx.call(call::Members { expression: None }, EXPORT_TIMEOUT)?.members;
        fleet.members = members.into_iter().map(|member| member.name).collect();
    }
    let (path, written) = if let Some(folder) = args.folder() {
        dump_secrets::require_choice(args, &fleet, folder)?;
        (folder, write_dump(folder, &fleet, password.as_ref().map(|password| password.as_str()), args.mode()))
    } else {
        let text = match args.format {
            ExportFormat::Confluent => formats::pretty(&confluent::dump(&fleet, None).main),
            ExportFormat::Ansible => ansible::ansible(&fleet, args.exact_names),
            ExportFormat::Yaml => return yaml::export(cx, args),
            ExportFormat::Csv => formats::csv(&fleet),
            ExportFormat::Prometheus => formats::prometheus(&fleet, &managers(cx, args)?),
            ExportFormat::Hosts => hosts::text(cx, &fleet)?,
        };
        let Some(path) = &args.to else {
            cx.io.stdout.write_all(text.as_bytes())?;
            return Ok(0);
        };
        confirm_replacement(cx, path, text.as_bytes())?;
        (path.as_path(), write_file(path, text.as_bytes(), args.mode()).map(Notes::from_iter))
    };
    let notes = written.map_err(|error| cannot_write(path, &error))?;
    if args.format != ExportFormat::Csv && path.extension().is_some_and(|end| end.eq_ignore_ascii_case("csv")) {
        cx.note(format!("{} is not written as CSV despite its name; for CSV, add --format csv", path.display()))?;
    }
    for note in notes {
        cx.note(&note)?;
    }
    let (nodes, groups) = (count(fleet.nodes.len(), "node"), count(fleet.groups.len(), "group"));
    cx.note(format!("exported {nodes} and {groups} to {}", path.display()))?;
    Ok(0)
}

pub(crate) fn cannot_write(path: &Path, error: &io::Error) -> Failure {
    // That error would name a temporary file.
    let is_missing = error.kind() == io::ErrorKind::NotFound;
    let why = if is_missing { "its directory does not exist".to_owned() } else { error.to_string() };
    refuse(ErrorCode::Failure, format!("cannot write {}: {why}", path.display()), "")
}

/// Reads the password that protects the secrets.
fn password(cx: &mut Context<'_, '_>, args: &ExportArgs) -> Result<Option<Zeroizing<String>>, Failure> {
    let Some(file) = &args.password_file else { return Ok(None) };
    if args.folder().is_none() {
        let message = "--password-file requires a Confluent dump directory as the destination";
        return Err(refuse(ErrorCode::Usage, message, "add --to DIRECTORY/"));
    }
    let text = Zeroizing::new(cx.read_file(file, 64 << 10)?);
    let password = text.trim_end_matches(['\r', '\n']);
    if password.is_empty() {
        return Err(refuse(ErrorCode::BadData, format!("the password file {} is empty", file.display()), ""));
    }
    Ok(Some(Zeroizing::new(password.to_owned())))
}

/// Requests the managers of the nodes.
fn managers(cx: &mut Context<'_, '_>, args: &ExportArgs) -> Result<BTreeMap<String, String>, Failure> {
    let found = cx.call(call::Managers { nodes: args.noderange.clone(), why: false }, EXPORT_TIMEOUT)?;
    let managed = found.nodes.into_iter().filter_map(|node| Some((node.node.to_string(), node.manager?)));
    Ok(managed.map(|(node, manager)| (node, manager.to_string())).collect())
}

/// Writes a folder for `confluentdbutil restore`, and returns notes about it. The folder needs a key even if there is
/// no secret.
fn write_dump(folder: &Path, fleet: &Fleet, password: Option<&str>, mode: u32) -> io::Result<Notes> {
    let random = || rand::generate::<[u8; 32]>(&SystemRandom::new()).map(rand::Random::expose);
    let (Ok(key), Ok(salt)) = (random(), random()) else {
        return Err(io::Error::other("the system's random number generator failed"));
    };
    let key = DumpKey::new(key);
    let dump = confluent::dump(fleet, password.map(|_| &key));
    let keys = password.map_or_else(|| key.to_file(), |password| key.to_protected_file(password, &salt));
    let files = [("keys.json", keys), ("globals.json", dump.globals), ("main.json", formats::pretty(&dump.main))];
    fs::create_dir_all(folder)?;
    let mut notes = Notes::from(dump.notes);
    for (name, text) in files {
        notes.extend(write_file(&folder.join(name), text.as_bytes(), mode)?);
    }
    Ok(notes)
}
