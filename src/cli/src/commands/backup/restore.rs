//! `collective restore`: resets nodes, groups and settings to their state in a backup.
//!
//! Nodes and groups are sent as one import, which replaces what was set since the backup and is accepted or rejected as
//! a whole. Settings, such as shared actions and hooks, follow as a separate change.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use collective_api::change_line::ChangeLine;
use collective_api::{Done, ErrorCode, Import, OVERLAY_KEY, Refusal, Request, Response, SSH_AUTHORITY, Status, call};
use collective_db::internal_keys::PRIVATE_FILES;
use collective_db::restore::{is_revision_record, profile_of};
use collective_db::{Entity, Values};
use collective_inventory::{FileFormat, Reading, Replace};
use collective_nodes::attributes::{self, GROUPS};
use collective_nodes::noderange::exclusions::{Cause, unmatched};
use collective_nodes::noderange::{self, NoderangeError};
use collective_nodes::schema;
use collective_nodes::secrets::Keyring;
use collective_provision::layers::read_common_secret;
use collective_types::name::NodeName;
use collective_types::time::{WallTime, millis};

use super::source::Source;
use super::{Backup, renamed, restore_profile, sites};
use crate::commands::export::confluent;
use crate::commands::export::formats::{Fleet, Group, Node, NodeValue};
use crate::commands::node::import::note_undo;
use crate::commands::node::import::summary::{shorten, summary};
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::hints::shell_word;
use crate::prompts::{Question, is_interactive};
use crate::text::Text;
use crate::timeouts::MANY_TIMEOUT;

/// How long restoring nodes and groups may take. The time grows with the database, so this is the most that the daemon
/// allows.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(3_600);
/// How many bytes of settings one request has at most, as JSON. The daemon takes a megabyte.
const SETTINGS_BYTES_MAX: usize = 1_000_000;
/// How many nodes one request restores the revisions of. Each takes a few kilobytes.
const REVISION_NODES_MAX: usize = 2_000;
/// The note about data that must be restored separately after all servers were lost.
const NOT_IN_A_BACKUP: &str =
    "not restored: the member list, and local files in /etc/collective such as hooks.d and actions.d";
/// The note about the profiles of a backup file.
const WITHOUT_FILES: &str = "! this backup lacks the files of its OS profiles, so no node can boot them until you \
     store them again, unless a boot service still has them; to list them: collective os list";
/// The warning if a private overlay was stored in a new collective before the restore.
const OTHER_OVERLAY_KEY: &str = "! this collective has another key for overlays, so nodes cannot get the private files \
     in the backup; to encrypt those of each image or overlay again: collective restore DIR --profile NAME";
/// The warning if a new collective cannot decrypt the SSH certificate authority of a backup.
const WITHOUT_AUTHORITY: &str = "! the SSH certificate authority of the backup is not restored, because the backup \
     lacks its keys. Nodes that trust only that authority refuse the members' logins, so they cannot be synced until \
     they are deployed again. To take that authority, restore a backup that was made with --secrets";

/// The arguments of `collective restore`.
#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// A file or directory written by `collective backup`
    file: PathBuf,
    /// Restore only these nodes, by their names in the backup [default: all nodes, groups and settings]
    noderange: Option<String>,
    /// Restore only this image, overlay or other profile from a complete backup; no node is changed
    #[arg(long, value_name = "NAME", alias = "image", conflicts_with = "noderange")]
    profile: Option<String>,
    /// With --profile, also restore the overlay of the image; default: keep the present one
    #[arg(long, requires = "profile", conflicts_with = "noderange")]
    overlay: bool,
    /// Show what would change without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Overwrite newer values without confirmation
    #[arg(short, long)]
    yes: bool,
}

/// Restores nodes and groups, and with all of them the settings.
pub(crate) fn restore(cx: &mut Context<'_, '_>, args: &RestoreArgs) -> Result<u8, Failure> {
    let path = args.file.display();
    if let Some(second) = &args.noderange
        && !args.file.exists()
        && Path::new(second).is_file()
    {
        let hint = format!(
            "the file comes first: collective restore {} {}",
            shell_word(second),
            shell_word(&path.to_string())
        );
        return Err(refuse(ErrorCode::BadData, format!("there is no file {path}"), hint));
    }
    let source = Source::open(cx, &args.file)?;
    if let Some(profile) = &args.profile {
        let options = restore_profile::Options { name: profile, with_overlay: args.overlay, dry_run: args.dry_run };
        return restore_profile::restore(cx, &source, options);
    }

    let backup = &source.backup;
    let noderange = args.noderange.as_deref();
    if let Some(noderange) = noderange {
        check_exclusions(cx, &backup.values, noderange)?;
    }
    let here = cx.call(call::Status, ANSWER_TIMEOUT)?;
    let is_elsewhere = here.collective != backup.about.collective;
    let other_overlay_key = if is_elsewhere && noderange.is_none() { other_overlay_key(cx, backup) } else { None };
    if other_overlay_key.is_some() {
        cx.warn(OTHER_OVERLAY_KEY)?;
    }
    if is_elsewhere && noderange.is_none() && !backup.has_keys && backup.common_value(SSH_AUTHORITY).is_some() {
        cx.warn(WITHOUT_AUTHORITY)?;
    }
    if is_interactive(cx) && !args.yes && !args.dry_run {
        confirm_if_needed(cx, &source, noderange, &here)?;
    }
    let (mut done, mut rest) = send(cx, &source, noderange, &here, args.dry_run)?;
    if noderange.is_none() {
        let now = WallTime(UNIX_EPOCH.elapsed().map_or(0, millis));
        done.notes.extend(backup.values.left_out_of_restore(now));
        done.notes.extend(is_elsewhere.then(|| NOT_IN_A_BACKUP.to_owned()));
        if let Some(complete) = &source.complete {
            rest = rest.and_then(|()| complete.restore_files(cx, &mut done, args.dry_run));
        } else if is_elsewhere && backup.profile_settings().next().is_some() {
            done.notes.push(WITHOUT_FILES.to_owned());
        }
    }
    note_undo(&mut done);
    shorten(cx, &mut done.changes);
    done.warnings().try_for_each(|warning| cx.warn(warning))?;
    // The restored nodes are reported even if restoring the settings or files failed.
    cx.print_change(&Response::Done(done))?;
    rest?;
    // The collective that has encrypted the secrets does not need the keys.
    if is_elsewhere {
        backup.check_restored_secrets(cx, noderange)?;
    }
    if let (Some(complete), Some(own_key)) = (&source.complete, &other_overlay_key) {
        complete.check_restored_private_files(cx, backup, own_key)?;
    }
    Ok(0)
}

/// Returns the collective's key for overlays, if it has one that is not that of the backup. A restore never replaces
/// it.
fn other_overlay_key(cx: &mut Context<'_, '_>, backup: &Backup) -> Option<String> {
    let saved = backup.overlay_key()?;
    // The restore itself reports missing rights or a missing quorum.
    read_common_secret(cx, OVERLAY_KEY).ok()?.filter(|own| *own != saved)
}

/// Reports the exclusions that match no node of the backup, which the daemon never sees.
fn check_exclusions(cx: &mut Context<'_, '_>, values: &Values, noderange: &str) -> Result<(), Failure> {
    for term in unmatched(values, noderange) {
        if matches!(term.cause, Cause::WrongCase(_)) && term.group.is_none() {
            return Err(refuse(ErrorCode::BadData, format!("in the backup, {term}"), "nothing was restored"));
        }
        cx.report_exclusion(&format!("in the backup, {term}"), term.cause.is_likely_slip())?;
    }
    Ok(())
}

/// Previews a restore and asks for confirmation, unless the collective is empty or a single node was named.
fn confirm_if_needed(
    cx: &mut Context<'_, '_>,
    source: &Source,
    noderange: Option<&str>,
    here: &Status,
) -> Result<(), Failure> {
    let preview = |cx: &mut Context<'_, '_>| {
        let (would, settings) = send(cx, source, noderange, here, true)?;
        settings.map(|()| would)
    };
    let would = preview(cx)?;
    let touched: BTreeSet<_> = would.changes.iter().filter_map(|line| Some(ChangeLine::parse(line)?.subject)).collect();
    // The group `everything` is always there.
    let has_data = here.data.nodes > 0 || here.data.groups > 1;
    if would.warnings().next().is_none() && (!has_data || touched.len() <= usize::from(noderange.is_some())) {
        return Ok(());
    }
    let question = |would: Done| {
        let text = Text::of_lines(would.notes.iter().chain(&summary(&would.changes)));
        Question {
            text: format!("{text}Restore these to their state at {}?", source.backup.about.time),
            subject: (would.changes, would.notes),
        }
    };
    if cx.confirm_current(question(would), |cx| preview(cx).map(question))? {
        return Ok(());
    }
    Err(refuse(
        ErrorCode::NeedsForce,
        "nothing was restored",
        "preview each value with --dry-run -v, or confirm with --yes",
    ))
}

/// Restores nodes and groups, and then the settings. Returns the result, and any error from restoring the settings.
fn send(
    cx: &mut Context<'_, '_>,
    source: &Source,
    noderange: Option<&str>,
    here: &Status,
    dry_run: bool,
) -> Result<(Done, Result<(), Failure>), Failure> {
    let backup = &source.backup;
    let mut settings = match noderange {
        Some(_) => Vec::new(),
        None if source.complete.is_some() => backup.complete_settings(here, dry_run),
        None => backup.settings(dry_run),
    };
    let is_empty = backup.values.nodes().next().is_none() && backup.values.groups().next().is_none();
    let mut done = if is_empty && !settings.is_empty() {
        Done { message: "nothing changed".to_owned(), dry_run, changed: Some(false), ..Done::default() }
    } else {
        let mut fleet = backup.fleet(noderange)?;
        let notes = if here.collective == backup.about.collective {
            renamed::follow_renames(cx, &backup.about.renames, &mut fleet)?
        } else {
            // The same collective has newer records. Another one needs them before it gets any profile.
            let restrictions = backup.restrictions(&fleet, dry_run);
            // A user who may not restore them must not restore their nodes either.
            if !restrictions.is_empty() {
                let empty =
                    call::RestoreRevisions { settings: BTreeMap::new(), records: BTreeMap::new(), dry_run: true };
                cx.call(empty, MANY_TIMEOUT)?;
            }
            settings.splice(..0, restrictions);
            renamed::warn_of_duplicates(cx, &fleet)?
        };
        // The same collective knows best which sites it has.
        let is_elsewhere = here.collective != backup.about.collective;
        let lost_sites = if is_elsewhere { backup.sites_for(&fleet, noderange) } else { Vec::new() };
        let preview =
            |cx: &mut Context<'_, '_>| cx.request(&import_of(&fleet, noderange, true), RESTORE_TIMEOUT).map(drop);
        let of_sites = sites::restore(cx, &lost_sites, preview, dry_run)?;

        let mut done = Done::try_from(cx.request(&import_of(&fleet, noderange, dry_run), RESTORE_TIMEOUT)?)?;
        if let Some(of_sites) = of_sites {
            add(&mut done, of_sites);
        }
        done.notes.extend(notes);
        done
    };
    for request in settings {
        match cx.request(&request, MANY_TIMEOUT) {
            Ok(more) => add(&mut done, Done::try_from(more)?),
            Err(Failure::Refused(refusal)) => {
                let message = format!("settings such as shared actions and hooks may be missing: {}", refusal.message);
                let hint = format!("{}; then restore again", refusal.hint);
                return Ok((done, Err(Refusal { message, hint, ..refusal }.into())));
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok((done, Ok(())))
}

/// Merges the result of restoring the settings into that of restoring nodes and groups.
pub(super) fn add(done: &mut Done, more: Done) {
    done.changes.extend(more.changes);
    done.notes.extend(more.notes);
    if more.changed != Some(false) {
        let is_all = done.changed == Some(false);
        done.changed = Some(true);
        done.message = if is_all { more.message } else { format!("{}; {}", done.message, more.message) };
    }
}

impl Backup {
    /// Returns the requests that restore the settings; each is small enough for the daemon.
    fn settings(&self, dry_run: bool) -> Vec<Request> {
        settings_requests(self.values.settings_to_restore(), dry_run)
    }

    /// Like [`Self::settings`], with all versions of the profiles and the revisions of the nodes.
    fn complete_settings(&self, here: &Status, dry_run: bool) -> Vec<Request> {
        let others = self.values.settings_to_restore().filter(|(name, _)| profile_of(name).is_none());
        let mut requests = settings_requests(others, dry_run);
        let settings = to_map(self.profile_settings());
        requests.push(Request::RestoreRevisions(call::RestoreRevisions {
            settings,
            records: BTreeMap::new(),
            dry_run,
        }));
        // The same collective has newer records, even of removed nodes.
        if here.collective == self.about.collective {
            return requests;
        }
        requests.extend(self.record_requests(|_, key| is_revision_record(key) && key != PRIVATE_FILES, dry_run));
        requests
    }

    /// Returns the requests that keep private files withheld from the restored nodes of tenants.
    fn restrictions(&self, fleet: &Fleet, dry_run: bool) -> Vec<Request> {
        let restored: BTreeSet<_> = fleet.nodes.iter().map(|node| node.name.as_str()).collect();
        self.record_requests(|node, key| key == PRIVATE_FILES && restored.contains(node.as_str()), dry_run)
    }

    /// Returns the requests that restore some internal records of nodes.
    fn record_requests(&self, is_wanted: impl Fn(&NodeName, &str) -> bool, dry_run: bool) -> Vec<Request> {
        let mut nodes = Vec::new();
        for (node, row) in self.values.rows() {
            let records = to_map(row.iter().filter(|(key, _)| is_wanted(node, key)));
            if !records.is_empty() {
                nodes.push((node.clone(), records));
            }
        }

        let mut requests = Vec::new();
        for part in nodes.chunks(REVISION_NODES_MAX) {
            let records = part.iter().cloned().collect();
            requests.push(Request::RestoreRevisions(call::RestoreRevisions {
                settings: BTreeMap::new(),
                records,
                dry_run,
            }));
        }
        requests
    }

    pub(super) fn profile_settings(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values.entity(&Entity::Settings).into_iter().flatten().filter(|(name, _)| profile_of(name).is_some())
    }

    /// Returns the request that restores some nodes, or all nodes and groups if no noderange is given.
    ///
    /// # Errors
    /// When nodes cannot be found in the backup.
    pub fn restore(&self, noderange: Option<&str>, dry_run: bool) -> Result<Request, Failure> {
        Ok(import_of(&self.fleet(noderange)?, noderange, dry_run))
    }

    pub(super) fn fleet(&self, noderange: Option<&str>) -> Result<Fleet, Failure> {
        let mut fleet = fleet_of(&self.values, &self.keys);
        if let Some(noderange) = noderange {
            keep_nodes(&mut fleet, noderange, &self.values)?;
        }
        Ok(fleet)
    }
}

pub(super) fn to_map<'a>(values: impl Iterator<Item = (&'a str, &'a str)>) -> BTreeMap<String, String> {
    values.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn settings_requests<'a>(settings: impl Iterator<Item = (&'a str, &'a str)>, dry_run: bool) -> Vec<Request> {
    let (mut parts, mut bytes) = (Vec::<BTreeMap<_, _>>::new(), 0);
    for (name, value) in settings {
        let length = serde_json::json!({ name: value }).to_string().len();
        bytes += length;
        match parts.last_mut() {
            Some(part) if bytes <= SETTINGS_BYTES_MAX => drop(part.insert(name.to_owned(), value.to_owned())),
            _ => {
                parts.push(BTreeMap::from([(name.to_owned(), value.to_owned())]));
                bytes = length;
            }
        }
    }
    parts.into_iter().map(|settings| Request::RestoreSettings(call::RestoreSettings { settings, dry_run })).collect()
}

fn import_of(fleet: &Fleet, noderange: Option<&str>, dry_run: bool) -> Request {
    // Nodes outside the noderange are in the same groups.
    let replace = if noderange.is_some() { Replace::Nodes } else { Replace::All };
    let reading = Reading { file: Some("main.json".to_owned()), replace, ..Reading::of(FileFormat::Confluent) };
    // Indentation would double the size of the request, and the memory that the daemon needs for it.
    let document = confluent::dump(fleet, None).main.to_string();
    Request::Import(Import { dry_run, ..Import::new(reading, document) })
}

/// Returns the own attributes of all nodes and groups, as they were typed. Secrets are decrypted if there is a key. The
/// others stay sealed, for the collective that sealed them.
fn fleet_of(values: &Values, keys: &Keyring) -> Fleet {
    let readable = |name: &str, value: &str| keys.open(name, value).unwrap_or_else(|| value.to_owned());
    let own = |entity: &Entity| -> BTreeMap<String, String> {
        let own = values.entity(entity).into_iter().flatten().filter(|(name, _)| !schema::is_internal(name));
        own.map(|(name, value)| (name.to_owned(), readable(name, value))).collect()
    };
    let mut fleet = Fleet::default();
    for name in values.nodes() {
        let mut node = Node { name: name.to_string(), ..Node::default() };
        for (attribute, typed) in own(&Entity::Node(name.clone())) {
            if attribute == GROUPS {
                node.groups = typed.split(',').filter(|group| !group.is_empty()).map(str::to_owned).collect();
            } else {
                node.attributes.insert(attribute, NodeValue { value: Some(typed.clone()), typed, from: None });
            }
        }
        fleet.nodes.push(node);
    }
    for name in values.groups() {
        let group = Group { attributes: own(&Entity::Group(name.clone())), nodes: Vec::new() };
        fleet.groups.insert(name.to_string(), group);
    }
    // A group that was removed while a node was added to it remains in the node's list.
    for node in &mut fleet.nodes {
        node.groups.retain(|group| fleet.groups.contains_key(group));
    }
    fleet
}

/// Keeps only the nodes of a noderange, and the groups that they are in.
fn keep_nodes(fleet: &mut Fleet, noderange: &str, values: &Values) -> Result<(), Failure> {
    let wrong = |error: NoderangeError| {
        refuse(
            ErrorCode::NotFound,
            format!("in the backup: {error}"),
            "use the node and group names from the time of the backup",
        )
    };
    let universe = attributes::Nodes::new(values);
    let parsed = noderange::parse(noderange).map_err(wrong)?;
    let wanted: BTreeSet<String> = noderange::expand(&parsed, &universe).map_err(wrong)?.into_iter().collect();
    fleet.nodes.retain(|node| wanted.contains(&node.name));
    let groups: BTreeSet<&String> = fleet.nodes.iter().flat_map(|node| &node.groups).collect();
    fleet.groups.retain(|name, _| groups.contains(name));
    Ok(())
}
