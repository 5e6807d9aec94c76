//! `collective node import`: previews how an inventory file is interpreted, and sends it to the daemon.

mod ansible_vars;
mod apply;
mod confirmation;
mod corrections;
mod includes;
mod preview;
mod progress;
pub(crate) mod summary;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use collective_api::text::undo_note;
use collective_api::{
    AttributeEffect, Done, ErrorCode, Import, Note, Notes, Question, Response, Subject, Topic, ValueChange,
};
use collective_inventory::{
    DumpKey, DumpKeyError, FileFormat, Inventory, Reading, WarningKinds, read_classified, reading_notes,
};
use collective_types::count::count;
use collective_types::memory::Allowance;
use collective_types::name::NodeName;
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

use self::corrections::Corrections;
use self::progress::Progress;
use crate::context::{Context, Failure, is_interactive, refuse, refuse_unused};
use crate::options::Format;
use crate::text::shown;

const TAR_MAGIC_AT: usize = 257;
const GNU_TAR_MAGIC: &[u8] = b"ustar  \0";

/// The maximum size of an inventory in bytes: what the daemon accepts, minus the quoting.
const IMPORT_BYTES_MAX: u64 = 47 << 20;
/// How many warnings a terminal shows without -v.
const WARNINGS_MAX: usize = 3;
/// The file of a Confluent dump that contains the nodes.
const DUMP_FILES: [&str; 3] = ["main.json", "main.yaml", "main.yml"];
/// The file beside it that contains the key of its secrets.
const KEY_FILES: [&str; 3] = ["keys.json", "keys.yaml", "keys.yml"];

/// The arguments of `collective node import`.
#[derive(Debug, Args)]
#[command(after_long_help = HELP)]
pub(crate) struct ImportArgs {
    /// Inventory file, Confluent dump directory, or - for stdin
    file: PathBuf,
    /// File format [default: detected from the content]
    #[arg(long)]
    format: Option<ImportArg>,
    /// Character encoding, such as windows-1252, if the file is not in UTF-8 or UTF-16
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// Map a column or key: 'VM=node', 'Cabinet=rack', 'Host=custom.host'; 'Comment=' skips it
    #[arg(long, value_name = "NAME=TO")]
    column: Vec<String>,
    /// Group the nodes by the values of these columns or attributes
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    group_by: Vec<String>,
    /// Read only this sheet of a workbook, or the list at this path in JSON or YAML, such as data.hosts
    #[arg(long, value_name = "NAME")]
    part: Option<String>,
    /// Load --column, --group-by, --part, --format and --encoding from this file; command-line options take precedence
    #[arg(long, value_name = "FILE")]
    reading: Option<PathBuf>,
    /// Save these options and the detected column mapping to a file for --reading
    #[arg(long, value_name = "FILE")]
    save_reading: Option<PathBuf>,
    /// Import only new nodes and groups, and leave existing ones unchanged
    #[arg(long)]
    new_only: bool,
    /// Leave out the nodes of unreachable sites, instead of failing
    #[arg(long)]
    skip_unreachable: bool,
    /// Remove the nodes, memberships and values that left the file, or only the nodes within this noderange
    #[arg(long, value_name = "NODERANGE", num_args = 0..=1, require_equals = true, default_missing_value = "")]
    prune: Option<String>,
    /// Accept the detected column mapping, and rename and remove nodes without confirmation
    #[arg(short, long)]
    yes: bool,
    /// Let --prune remove reserved nodes, too, and let a rename change the address of a BMC
    #[arg(long)]
    anyway: bool,
    /// Reject the whole file if any entry is invalid, instead of skipping that entry
    #[arg(long, default_value_if("check", "true", "true"))]
    strict: bool,
    /// Show what would change without changing anything
    #[arg(long, default_value_if("check", "true", "true"))]
    dry_run: bool,
    /// List the differences between the database and the file, and exit with 1 if there are any; needs only `look`
    #[arg(long)]
    check: bool,
    /// File with the password of a Confluent dump [default: prompt if needed]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

const HELP: &str =
    "The import first shows the column mapping (-v shows all columns) and, on a terminal, asks for confirmation if it \
    had to guess. It defines nodes and groups and sets attributes; it removes nothing without --prune. A known \
    machine under a new name is offered as a rename. Invalid names and values are skipped, and the import then \
    exits with 1. Values that look like secrets are stored encrypted and shown as ********.

For Ansible, import the output of `ansible-inventory --list --export`. Without --export, group variables are copied \
    to every host, so later changes to a group do not affect its nodes.";

/// Formats of an inventory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum ImportArg {
    /// Collective's own inventory file, marked by `collective: 1`
    Yaml,
    /// An Ansible inventory in YAML or INI, or the output of `ansible-inventory --list --export`
    Ansible,
    /// A table with any common delimiter, or aligned with spaces
    Csv,
    /// A spreadsheet: xlsx, xls or ods
    Excel,
    /// The main.json of `confluentdbutil dump`, or the output of `nodeattrib`
    Confluent,
    /// The output of xCAT's `lsdef -z`
    Xcat,
    /// Addresses and names, as in /etc/hosts
    Hosts,
    /// One name per line
    Names,
    /// ClusterShell groups
    Clustershell,
    /// A genders file
    Genders,
}

impl From<ImportArg> for FileFormat {
    fn from(format: ImportArg) -> Self {
        match format {
            ImportArg::Yaml => Self::Yaml,
            ImportArg::Ansible => Self::Ansible,
            ImportArg::Csv => Self::Csv,
            ImportArg::Excel => Self::Excel,
            ImportArg::Confluent => Self::Confluent,
            ImportArg::Xcat => Self::Xcat,
            ImportArg::Hosts => Self::Hosts,
            ImportArg::Names => Self::Names,
            ImportArg::Clustershell => Self::Clustershell,
            ImportArg::Genders => Self::Genders,
        }
    }
}

/// Imports an inventory.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: &ImportArgs) -> Result<u8, Failure> {
    let has_stray_password = args.password_file.is_some() && !args.file.is_dir();
    refuse_unused(&[("--password-file", has_stray_password)], "except with the directory of a Confluent dump")?;
    if is_piped(args) {
        cx.answer_on_terminal();
    }
    cx.guard_change(args.prune.as_deref().unwrap_or_default())?;
    let corrections = Corrections::of(cx, args)?;
    let file = if args.file.is_dir() { dump_file(&args.file)? } else { args.file.clone() };
    let mut import = request_for(cx, args, &file, &corrections)?;

    // Only the daemon reads the file of a check, which halves its cost.
    let needs_reading = !args.check || cx.verbose || args.save_reading.is_some() || ansible_vars::may_exist(args);
    let review = if needs_reading { review(cx, args, &file, &import, corrections)? } else { Review::default() };
    if !args.dry_run && cx.is_open(Topic::ImportRename) {
        confirmation::confirm_preview(cx, &mut import)?;
    }

    let is_shown = !cx.quiet && matches!(cx.format, Format::Table | Format::Wide);
    let progress = is_shown.then(|| Progress::start(cx, review.nodes, args.dry_run, file.display().to_string()));
    let done = apply::send(cx, import);
    drop(progress);
    let mut done = done?;

    if is_shown {
        done.notes.retain(|note| !review.shown_notes.contains(note));
    }
    if let Some(unread) = review.unread_variables {
        if unread.are_dropped {
            done.import.get_or_insert_default().dropped.push(unread.warning.to_string());
        }
        done.notes.push(unread.warning);
    }
    print_result(cx, args, done, is_shown && review.has_invalid_entries)
}

/// Reads the file, and returns the request that imports it.
fn request_for(
    cx: &mut Context<'_, '_>,
    args: &ImportArgs,
    file: &Path,
    corrections: &Corrections,
) -> Result<Import, Failure> {
    let key = if args.file.is_dir() { dump_key(cx, args)? } else { None };
    let bytes = includes::resolve(file, cx.read_bytes(file, IMPORT_BYTES_MAX)?);
    if bytes.get(TAR_MAGIC_AT..).is_some_and(|rest| rest.starts_with(GNU_TAR_MAGIC)) {
        let message = format!("{} is a tar file, not an inventory", file.display());
        let hint = "for a backup: collective restore FILE; for an OS image: collective os import NAME FILE";
        return Err(refuse(ErrorCode::BadData, message, hint));
    }

    // Text is sent as it is, unless its quotes and line ends would take more space than base64.
    let quoting = bytes.iter().filter(|byte| matches!(byte, b'"' | b'\\' | b'\n' | b'\r' | b'\t')).count();
    let text = if quoting > bytes.len() / 4 {
        Err(bytes)
    } else {
        String::from_utf8(bytes).map_err(|error| error.into_bytes())
    };
    let base64 = text.is_err();
    let document = text.unwrap_or_else(|bytes| BASE64.encode(&bytes));

    // A dry run at a terminal shows the renames that the import would offer.
    let accepts_renames = args.yes || (args.dry_run && is_interactive(cx));
    let reading = Reading {
        format: corrections.format.map(Into::into),
        file: file.file_name().filter(|name| *name != "-").map(|name| name.to_string_lossy().into_owned()),
        encoding: corrections.encoding.clone(),
        columns: corrections.columns.clone(),
        group_by: corrections.group_by.clone(),
        part: corrections.part.clone(),
        new_only: args.new_only,
        skip_unreachable: args.skip_unreachable,
        check: args.check,
        prune: args.prune.is_some(),
        prune_nodes: args.prune.clone().filter(|noderange| !noderange.is_empty()),
        yes: args.yes && args.prune.is_some(),
        anyway: args.anyway,
        rename: accepts_renames.then_some(true),
        base64,
        strict: args.strict,
        key,
        ..Reading::default()
    };
    Ok(Import { dry_run: args.dry_run, ..Import::new(reading, document) })
}

/// What the command line has found in a file before it is sent.
#[derive(Default)]
struct Review {
    /// The notes of the response that would only repeat what was shown.
    shown_notes: Notes,
    has_invalid_entries: bool,
    unread_variables: Option<ansible_vars::Unread>,
    nodes: BTreeSet<NodeName>,
}

/// Shows how the file is read, and asks for a confirmation if that involves guesses.
fn review(
    cx: &mut Context<'_, '_>,
    args: &ImportArgs,
    file: &Path,
    import: &Import,
    corrections: Corrections,
) -> Result<Review, Failure> {
    // If it cannot be read, the daemon refuses it, too, and says why.
    let Ok((inventory, kinds)) = read_classified(import, &Allowance::default()) else { return Ok(Review::default()) };
    let shown_notes = show(cx, file, &inventory, &kinds)?;
    let unread_variables = ansible_vars::check(args, &inventory, &import.document)?;
    if let Some(unread) = &unread_variables {
        cx.warn(&unread.warning)?;
    }

    // A `reading` file may apply to several inventories, but command-line options are meant for this one.
    let columns = args.column.iter().filter_map(|text| Some((text.rsplit_once('=')?.0, "--column")));
    let mut typed = columns.chain(args.group_by.iter().map(|word| (word.as_str(), "--group-by")));
    if let Some((message, flag)) = typed.find_map(|(name, flag)| Some((inventory.absent.get(name.trim())?, flag))) {
        return Err(refuse(ErrorCode::BadData, message, format!("nothing was imported; correct {flag}")));
    }
    if let Some(path) = &args.save_reading {
        corrections.save(cx, path, &inventory)?;
    }

    let is_guess = !inventory.guesses.is_empty() || inventory.columns.iter().any(|column| column.is_guess);
    if (is_guess || inventory.is_misnamed) && !args.dry_run && !cx.quiet {
        cx.confirm(&Question::new(Topic::Mapping, "nothing was imported").asking("Import with this mapping?"))?;
    }

    let nodes = inventory.nodes.into_keys().collect();
    Ok(Review { shown_notes, has_invalid_entries: kinds.has_invalid_entries, unread_variables, nodes })
}

/// Prints the response to an import, and returns the exit code.
fn print_result(
    cx: &mut Context<'_, '_>,
    args: &ImportArgs,
    mut done: Done,
    hints_strict: bool,
) -> Result<u8, Failure> {
    let report = done.import.as_deref();
    let dropped = report.map(|report| report.dropped.clone()).unwrap_or_default();
    // A line that is also a note has the level of that note, so that it is printed only once.
    for line in &dropped {
        let note = done.notes.iter().find(|note| note.to_string() == *line);
        cx.warn(note.cloned().unwrap_or_else(|| line.into()))?;
    }
    let differs = done.changed.unwrap_or(!done.changes.is_empty());
    if !args.check {
        summary::shorten(cx, &mut done.changes);
    } else if matches!(cx.format, Format::Table | Format::Wide) {
        done.changes.extend(report.iter().flat_map(|report| &report.effects).flat_map(effect_lines));
    }
    note_undo(&mut done);
    cx.print_change(&Response::Done(done))?;

    if !dropped.is_empty() {
        cx.note(Note::caution(
            "invalid or unread entries of the file are skipped; to refuse such a file, add --strict",
        ))?;
    } else if hints_strict {
        cx.note(Note::notice("the file has invalid entries; to refuse such a file, add --strict"))?;
    }
    Ok(u8::from(!dropped.is_empty() || (args.check && differs)))
}

/// Says how many nodes get another value from a group or an expression, with examples.
fn effect_lines(effect: &AttributeEffect) -> Vec<String> {
    let value = |text: &str| if text.is_empty() { "(nothing)".to_owned() } else { shown(text).to_string() };
    let mut lines = vec![format!("{} would change on {}:", effect.attribute, count(effect.nodes, "node"))];
    for ValueChange { node, old, new } in &effect.examples {
        lines.push(format!("  {node}: {} -> {}", value(old), value(new)));
    }
    if effect.nodes > effect.examples.len() {
        lines.push(format!("  and {} more", effect.nodes - effect.examples.len()));
    }
    lines
}

/// Prints how an inventory was read. At a terminal its warnings follow, so that they are seen before a question.
/// Returns the notes of the response that would only repeat this.
fn show(cx: &mut Context<'_, '_>, file: &Path, inventory: &Inventory, kinds: &WarningKinds) -> Result<Notes, Failure> {
    preview::reading(&file.display().to_string(), inventory, cx.verbose).iter().try_for_each(|line| cx.note(line))?;
    let mut shown_notes = Notes::from(reading_notes(inventory));
    shown_notes.extend(inventory.skipped_note());
    if !is_interactive(cx) && !cx.io.stdout_is_terminal {
        return Ok(shown_notes);
    }
    // The column mapping shows where secrets go.
    let (lost_defaults, mut lines): (Vec<_>, Vec<_>) =
        inventory.warnings.iter().cloned().partition(|note| note.subject == Subject::ForeignDefault);
    lines.retain(|note| !kinds.secret_names.contains_key(&note.text) && !inventory.dropped.contains(&note.text));
    cut(cx, &mut lines, WARNINGS_MAX);
    inventory.dropped.iter().try_for_each(|line| cx.warn(line))?;
    lines.iter().chain(&lost_defaults).try_for_each(|line| cx.note(line))?;
    shown_notes.extend_from_slice(&inventory.warnings);
    Ok(shown_notes)
}

/// Shortens lines that would push the column mapping off a terminal.
fn cut<Line: From<String>>(cx: &Context<'_, '_>, lines: &mut Vec<Line>, most: usize) {
    if cx.io.stdout_is_terminal && !cx.verbose && lines.len() > most + 1 {
        let more = lines.drain(most..).count();
        lines.push(format!("and {more} more lines; -v shows all").into());
    }
}

fn is_piped(args: &ImportArgs) -> bool {
    ["-", "/dev/stdin", "/dev/fd/0"].iter().any(|name| args.file == Path::new(name))
}

/// Adds the command that undoes a change. The daemon names it only for changes of several nodes.
pub(crate) fn note_undo(done: &mut Done) {
    if let Some(note) = done.change.as_deref().map(undo_note)
        && !done.notes.contains(&note)
    {
        done.notes.push(note);
    }
}

/// Returns the file in a folder that contains the nodes.
fn dump_file(folder: &Path) -> Result<PathBuf, Failure> {
    DUMP_FILES.iter().map(|name| folder.join(name)).find(|file| file.is_file()).ok_or_else(|| {
        let message = format!("{} is a directory, but not a Confluent dump: it has no main.json", folder.display());
        let hint = "specify a file; for an Ansible directory, first run: ansible-inventory -i DIRECTORY --list \
             --export >FILE";
        refuse(ErrorCode::BadData, message, hint)
    })
}

/// Reads the key of a dump's secrets from its folder. Without the key, everything else is imported.
fn dump_key(cx: &mut Context<'_, '_>, args: &ImportArgs) -> Result<Option<DumpKey>, Failure> {
    let Some(file) = KEY_FILES.iter().map(|name| args.file.join(name)).find(|file| file.is_file()) else {
        return Ok(None);
    };
    let text = cx.read_file(&file, 64 << 10)?;
    let mut password = match &args.password_file {
        Some(path) => Some(cx.read_file(path, 64 << 10)?.trim_end_matches(['\r', '\n']).to_owned()),
        None => None,
    };
    let mut key = DumpKey::of_file(&text, password.as_deref());
    if key == Err(DumpKeyError::PasswordNeeded) && cx.io.stdin_is_terminal {
        let failed = |error| {
            refuse(
                ErrorCode::Failure,
                format!("cannot prompt for the password: {error}"),
                "pass the password with --password-file FILE",
            )
        };
        password = Some((cx.io.read_secret)("Dump password: ").map_err(failed)?);
        key = DumpKey::of_file(&text, password.as_deref());
    }
    match key {
        Ok(key) => Ok(Some(key)),
        Err(DumpKeyError::WrongPassword) => {
            let message = format!("{}: {}", file.display(), DumpKeyError::WrongPassword);
            Err(refuse(ErrorCode::ProofFailed, message, "nothing was changed; check the password and try again"))
        }
        Err(error) => {
            cx.note(format!(
                "{}: {error}; secrets are skipped (use --password-file FILE to import them)",
                file.display()
            ))?;
            Ok(None)
        }
    }
}
