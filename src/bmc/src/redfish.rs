//! A Redfish client. This module selects the node's `ComputerSystem` and implements `Controller` for it.
//!
//! Responses are read as untyped JSON, and every property is optional. Real BMCs deviate from the schemas in so many
//! ways that a strict parser would reject most of them.

pub(crate) mod accounts;
mod auth;
pub(crate) mod bios;
mod boot;
mod causes;
mod connection;
mod document;
mod events;
mod family;
mod firmware;
#[cfg(any(test, fuzzing))]
pub(super) mod fuzz;
mod health;
mod http;
mod inventory;
mod key;
mod light;
mod logs;
mod media;
pub(crate) mod network;
mod pace;
mod part;
mod power;
mod probe;
pub(crate) mod record;
mod sensors;
mod sentence;
pub(crate) mod serial;
mod service;
mod tasks;
#[cfg(test)]
mod tests;
mod tree;
pub(crate) mod update;
mod wire;

use std::time::Duration;

use serde_json::{Value, json};

use super::interface::{Boot, Controller, Device, Drive, Light, Power, PowerState};
use super::model::{Firmware, FirmwareReport, Inventory, Log, Part, SensorReport, Severity, State, Unread, not_read};
use super::{Access, Answer, CommandError, lines, printable};
use document::{Document, Fields as _, id_of};
use family::System;
pub(super) use probe::probe;
use service::{ROOT, Reply, Resource, Service};
use tree::{Budget, Gap, Tree};

const SYSTEMS: &str = "/redfish/v1/Systems";
const CLEAR_LOG: &str = "LogService.ClearLog";

/// Returns the fingerprint of the BMC's certificate, as `collective node import` reads it behind a node's name.
pub(super) fn certificate(access: &Access) -> Result<Answer, CommandError> {
    Ok((format!("pubkeys.tls_hardwaremanager: {}\n", connection::fingerprint_at(access)?), 0))
}

/// Returns one line with the power state, the boot progress and the time of the last reset.
pub(super) fn boot_progress(access: &Access) -> Result<Answer, CommandError> {
    let mut machine = Machine::open(access)?;
    access.report_login();
    Ok((lines([power::boot_progress(&mut machine)?]), 0))
}

/// Checks that the BMC with the expected certificate answers.
pub(super) fn ping(access: &Access, within: Duration) -> Result<(), CommandError> {
    connection::Connection::open(access, &mut connection::Offer::Usual, within).map(drop)
}

/// Logs in to the BMC.
pub(crate) type Open<'o, 'a> = &'o dyn Fn() -> Result<Machine<'a>, CommandError>;

/// One machine behind a BMC.
pub(super) struct Machine<'a> {
    service: Service<'a>,
    tree: Tree,
    /// The path of its `ComputerSystem`. The BMC of an enclosure or a switch has none.
    path: Option<String>,
    /// The paths of the BMC's other systems.
    others: Vec<String>,
    /// The system as it was read last.
    system: Option<Resource>,
}

impl<'a> Machine<'a> {
    /// Connects, logs in and finds the machine.
    pub(super) fn open(access: &'a Access) -> Result<Self, CommandError> {
        let (mut service, mut tree) = (Service::connect(access)?, Tree::default());
        let list = match service.find(SYSTEMS)? {
            Some(list) => Some(list),
            None => match service.find(ROOT)? {
                Some(root) if root.at("/Systems").is_none() && root.at("/Chassis").is_some() => None,
                root => Some(service.get(root.as_ref().and_then(|root| root.link("/Systems")).unwrap_or(SYSTEMS))?),
            },
        };
        let began = service.began;
        tree.budget = Some(Budget { began, usual: access.timeouts.extras, alone: began.elapsed() });
        let Some(list) = list else {
            return Ok(Self { service, tree, path: None, others: Vec::new(), system: None });
        };
        let (paths, gaps) = tree.gather(&mut service, |tree| {
            let links = tree.pages(list.document()).into_iter().filter_map(document::link_of);
            links.map(str::to_owned).collect::<Vec<_>>()
        });
        first_error(&gaps)?;
        let mut wanted = access.system.clone();
        if wanted.is_none() && paths.len() > 1 {
            wanted = tree.gather(&mut service, |tree| only_host(tree, &paths)).0;
        }
        let path = choose(wanted.as_deref(), &paths)?.to_owned();
        let system = tree.resource(&path).cloned();
        let others = paths.into_iter().filter(|other| *other != path).collect();
        Ok(Self { service, tree, path: Some(path), others, system })
    }

    /// Reads the current state of the system.
    fn system_now(&mut self) -> Result<Resource, CommandError> {
        self.system = None;
        self.system()
    }

    fn system(&mut self) -> Result<Resource, CommandError> {
        let none = "the BMC has no system: it manages an enclosure or a switch, not a node";
        self.system_if_any()?.ok_or_else(|| CommandError::Refused(none.to_owned()))
    }

    fn system_if_any(&mut self) -> Result<Option<Resource>, CommandError> {
        if let (None, Some(path)) = (&self.system, &self.path) {
            self.system = Some(self.service.get(path)?);
        }
        Ok(self.system.clone())
    }

    /// Runs a reader on the machine's resources. Returns its result and the resources that could not be read.
    fn gather<T>(&mut self, reader: impl for<'t> Fn(&'t Tree, System<'t>) -> T) -> Result<(T, Vec<Gap>), CommandError> {
        if let (None, Some(path)) = (&self.system, &self.path) {
            // The service root is needed next, and can be fetched in parallel.
            let (_, gaps) =
                self.tree.gather(&mut self.service, |tree| tree.find(Some(path)).is_some() & tree.root().is_some());
            // A retry would only lock the account, or time out again.
            if let Err(error @ (CommandError::Login | CommandError::Unreachable(_))) = first_error(&gaps) {
                return Err(error);
            }
            self.system = self.tree.resource(path).cloned();
        }
        let system = self.system_if_any()?;
        let document = system.as_ref().map_or(Document { path: "", json: &Value::Null }, Resource::document);
        let others = &self.others;
        // This decides which documents belong to the node, so it comes first.
        let (has_boards, _) = self
            .tree
            .gather(&mut self.service, |tree| !System::among(document, &documents(tree, others)).boards.is_empty());
        if has_boards && let Some(budget) = &mut self.tree.budget {
            // The sensors of a GPU baseboard alone use up the usual time.
            budget.usual = budget.usual.max(self.service.access.timeouts.extras * 2);
        }
        Ok(self.tree.gather(&mut self.service, |tree| {
            let others = tree.apart(|| documents(tree, others)).0;
            reader(tree, System::among(document, &others))
        }))
    }

    /// Runs a reader on the resources that the BMC serves promptly. Nothing is retried, and no error affects later
    /// requests.
    fn gather_briefly<T>(&mut self, reader: impl Fn(&Tree) -> T) -> T {
        let mut time = self.service.brief_time();
        Tree::default().gather_from(|paths| self.service.read_briefly(paths, &mut time), reader).0
    }

    /// Runs a reader that searches for a resource. Fails if any resource is unreadable, because the result might then
    /// be wrong.
    fn look_for<T>(
        &mut self,
        none: &str,
        reader: impl for<'t> Fn(&'t Tree, System<'t>) -> Option<T>,
    ) -> Result<T, CommandError> {
        let (found, gaps) = self.gather(reader)?;
        first_error(&gaps)?;
        found.ok_or_else(|| CommandError::Refused(none.to_owned()))
    }
}

/// Returns a document for each path; it is null if it cannot be read.
fn documents<'a>(tree: &'a Tree, paths: &'a [String]) -> Vec<Document<'a>> {
    paths.iter().map(|path| tree.find(Some(path)).unwrap_or(Document { path, json: &Value::Null })).collect()
}

/// Returns the `Id` of the only system that can be reset, if all others are its boards.
fn only_host(tree: &Tree, paths: &[String]) -> Option<String> {
    let mut others = documents(tree, paths);
    let host = others.remove(others.iter().position(|system| family::can_reset(system))?);
    (!System::among(host, &others).has_neighbours()).then(|| host.id().to_owned())
}

/// Selects the node's system.
fn choose<'p>(wanted: Option<&str>, paths: &'p [String]) -> Result<&'p str, CommandError> {
    let choices = || printable(&paths.iter().map(|path| id_of(path)).collect::<Vec<_>>().join(", "));
    let what = match (wanted, paths) {
        (Some(wanted), _) => match paths.iter().find(|path| id_of(path) == wanted) {
            Some(path) => return Ok(path),
            None => format!("the BMC has no system {wanted:?}; available systems: {}", choices()),
        },
        (None, [only]) => return Ok(only),
        (None, []) => "the BMC lists no system".to_owned(),
        (None, _) => {
            let what = "the BMC has several systems; select one with: collective attrib NODE";
            format!("{what} hardwaremanagement.deviceid=ID, where ID is one of {}", choices())
        }
    };
    Err(CommandError::Refused(what))
}

fn first_error(gaps: &[Gap]) -> Result<(), CommandError> {
    gaps.iter().find_map(|gap| gap.error.clone()).map_or(Ok(()), Err)
}

fn no_log(unread: &[Unread]) -> CommandError {
    let none = "the BMC has no event log".to_owned();
    CommandError::Refused(printable(&not_read(unread).map_or(none, |gaps| format!("no event log was found; {gaps}"))))
}

/// Lists the unreadable resources, without duplicates.
fn unread(gaps: &[Gap]) -> Vec<Unread> {
    let mut seen = std::collections::BTreeSet::new();
    gaps.iter().map(Gap::unread).filter(|unread| seen.insert(unread.to_string())).collect()
}

impl Controller for Machine<'_> {
    fn power_state(&mut self) -> Result<PowerState, CommandError> {
        power::state(self)
    }

    fn reports_transitions(&self) -> bool {
        true
    }

    fn switch(&mut self, power: Power) -> Result<(), CommandError> {
        power::switch(self, power)
    }

    fn require_no_update(&mut self) -> Result<(), CommandError> {
        tasks::require_no_update(self)
    }

    fn scheduled_updates(&mut self) -> Vec<Firmware> {
        self.gather_briefly(firmware::scheduled)
    }

    fn can_reset(&mut self) -> Result<bool, CommandError> {
        power::can_reset(self)
    }

    fn device(&mut self) -> Result<Option<Device>, CommandError> {
        boot::device(self)
    }

    fn set_device(&mut self, boot: Boot) -> Result<(), CommandError> {
        boot::set(self, boot)
    }

    fn has_modes(&mut self) -> Result<bool, CommandError> {
        boot::has_modes(self)
    }

    fn identify(&mut self, light: Light) -> Result<(), CommandError> {
        light::set(self, light)
    }

    fn sensors(&mut self) -> Result<SensorReport, CommandError> {
        let (parts, gaps) = self.gather(|tree, system| {
            family::report_unassigned(tree, system);
            sensors::read(tree, system, &family::chassis(tree, system))
        })?;
        if parts.is_empty() {
            first_error(&gaps)?;
        }
        let mut unread = unread(&gaps);
        if parts.iter().all(|part| part.state == State::Absent) && unread.is_empty() {
            unread.push(Unread::missing("sensors: the BMC lists none"));
        }
        Ok(SensorReport { parts, unread, is_bad_while_off: false })
    }

    fn health(&mut self) -> Result<SensorReport, CommandError> {
        let ((parts, is_off, rollup), mut gaps) =
            self.gather(|tree, system| (health::read(tree, system), system.is_off(), part::rollup(&system.document)))?;
        // The BMC's summaries stand in for them.
        gaps.retain(|gap| !gap.is_skipped);
        let mut unread = unread(&gaps);
        let is_ok = parts.iter().filter_map(Part::severity).max() == Some(Severity::Good);
        if is_ok && !is_off && parts.iter().all(|part| part.value().is_none()) {
            unread.insert(0, Unread::missing("sensors: none has a reading"));
        }
        Ok(SensorReport { parts, unread, is_bad_while_off: is_off && rollup > Some(Severity::Good) })
    }

    fn events(&mut self) -> Result<Log, CommandError> {
        let (events, gaps) = self.gather(logs::events)?;
        if events.as_ref().is_none_or(Vec::is_empty) {
            first_error(&gaps)?;
        }
        let unread = unread(&gaps);
        let events = events.ok_or_else(|| no_log(&unread))?;
        Ok(Log { events, unread })
    }

    fn clear_events(&mut self) -> Result<Vec<String>, CommandError> {
        let (log, gaps) = self.gather(|tree, system| {
            let log = logs::best(tree, system)?;
            Some((log.target(CLEAR_LOG), logs::shared_with(log, system)))
        })?;
        first_error(&gaps)?;
        let (target, neighbours) = log.ok_or_else(|| no_log(&unread(&gaps)))?;
        let (of_boards, gaps) = self.gather(|tree, system| {
            let logs = system.boards.iter().filter_map(|board| Some((board, logs::of_board(tree, *board)?)));
            logs.map(|(board, log)| (board.id().to_owned(), log.target(CLEAR_LOG))).collect::<Vec<_>>()
        })?;
        self.service.post(&target, &json!({}))?.done()?;
        let mut notes = Vec::new();
        if !neighbours.is_empty() {
            notes.push(format!("the log is shared, so it is also cleared for {}", neighbours.join(", ")));
        }
        for (board, target) in of_boards {
            if let Err(error) = self.service.post(&target, &json!({})).and_then(Reply::done) {
                notes.push(format!("the log of {board} is not cleared: {error}"));
            }
        }
        notes.extend(not_read(&unread(&gaps)));
        Ok(notes)
    }

    fn restart(&mut self) -> Result<(), CommandError> {
        let (path, json) = self.look_for("the BMC lists no Redfish Manager resource for itself", |tree, system| {
            family::managers(tree, system).first().map(|manager| (manager.path.to_owned(), manager.json.clone()))
        })?;
        let manager = Document { path: &path, json: &json };
        let kinds = power::kinds(&mut self.service, manager, "Manager.Reset")?;
        let kind = power::choose(&["GracefulRestart", "ForceRestart"], kinds.as_deref())?;
        self.service.post(&manager.target("Manager.Reset"), &json!({ "ResetType": kind }))?.accepted()
    }

    fn firmware(&mut self) -> Result<FirmwareReport, CommandError> {
        let (images, gaps) = self.gather(firmware::read)?;
        Ok(FirmwareReport { images: images.into_iter().map(|image| image.firmware).collect(), unread: unread(&gaps) })
    }

    fn drives(&mut self) -> Result<Vec<Drive>, CommandError> {
        media::list(self)
    }

    fn attach(&mut self, url: &str) -> Result<String, CommandError> {
        media::attach(self, url)
    }

    fn detach(&mut self) -> Result<Vec<String>, CommandError> {
        media::detach(self)
    }

    fn inventory(&mut self) -> Result<Inventory, CommandError> {
        // An inventory is less urgent than a health check.
        self.tree.budget = self.tree.budget.map(|budget| Budget { usual: budget.usual * 2, ..budget });
        let (inventory, gaps) = self.gather(inventory::read)?;
        Ok(Inventory { unread: unread(&gaps), ..inventory })
    }
}
