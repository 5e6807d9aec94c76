//! `VirtualMedia`: lists the virtual drives of a node, and attaches and detaches images by URL.

use std::time::Instant;

use collective_types::url::UrlParts;
use serde_json::{Value, json};

use super::document::Fields as _;
use super::service::{Reply, Resource};
use super::{Machine, family, first_error};
use crate::interface::Drive;
use crate::{CommandError, printable};

const INSERT: &str = "VirtualMedia.InsertMedia";
const EJECT: &str = "VirtualMedia.EjectMedia";

pub(super) fn list(machine: &mut Machine<'_>) -> Result<Vec<Drive>, CommandError> {
    let describe = |drive: &Resource| Drive { name: name(drive), image: image(drive).map(without_credentials) };
    Ok(drives(machine)?.iter().map(describe).collect())
}

/// Attaches an image to a free drive, and returns the drive's name.
pub(super) fn attach(machine: &mut Machine<'_>, url: &str) -> Result<String, CommandError> {
    let drives = drives(machine)?;
    if let Some(drive) = drives.iter().find(|drive| image(drive) == Some(url)) {
        return Ok(name(drive));
    }
    // Some drives accept only browser uploads, and reveal that only by refusing the request.
    let mut first_refusal = None;
    for drive in free_drives(&drives, url)? {
        let reply = if has_action(drive, INSERT) { Some(insert(machine, drive, url)?) } else { None };
        match or_patch(machine, reply, drive, &json!({ "Image": url, "Inserted": true })) {
            Ok(()) => return wait_until(machine, drive, true).map(|()| name(drive)),
            Err(refusal @ CommandError::Refused(_)) => first_refusal = first_refusal.or(Some(refusal)),
            Err(error) => return Err(error),
        }
    }
    Err(first_refusal.expect("there is a free drive"))
}

/// Detaches all images, and returns the names of their drives.
pub(super) fn detach(machine: &mut Machine<'_>) -> Result<Vec<String>, CommandError> {
    let mut names = Vec::new();
    for drive in drives(machine)?.iter().filter(|drive| image(drive).is_some()) {
        let mut reply = None;
        if has_action(drive, EJECT) {
            reply = Some(machine.service.post(&drive.document().target(EJECT), &json!({}))?);
        }
        or_patch(machine, reply, drive, &json!({ "Image": null, "Inserted": false }))?;
        wait_until(machine, drive, false)?;
        names.push(name(drive));
    }
    Ok(names)
}

/// Returns the drives of the system, or else those of its manager. BMCs that have both list the same drives twice.
fn drives(machine: &mut Machine<'_>) -> Result<Vec<Resource>, CommandError> {
    let (drives, gaps) = machine.gather(|tree, system| {
        // Each drive is read by itself, for its ETag.
        let of = |link| tree.find_all(tree.listed(link));
        let mut drives = tree.settled(|| of(system.document.json.link("/VirtualMedia")))?;
        if drives.is_empty() {
            drives = of(family::managers(tree, system).first()?.json.link("/VirtualMedia"));
        }
        Some(drives.into_iter().filter_map(|drive| tree.resource(drive.path).cloned()).collect::<Vec<_>>())
    })?;
    first_error(&gaps)?;
    drives
        .filter(|drives| !drives.is_empty())
        .ok_or_else(|| CommandError::Refused("the BMC has no virtual media".to_owned()))
}

/// Returns the empty drives for an image, at least one. Those with an action for inserting it come first.
fn free_drives<'d>(drives: &'d [Resource], url: &str) -> Result<Vec<&'d Resource>, CommandError> {
    let is_disk_image = url.split('?').next().is_some_and(|path| path.to_ascii_lowercase().ends_with(".img"));
    let kinds: &[&str] = if is_disk_image { &["USBStick", "Floppy"] } else { &["CD", "DVD"] };
    let fits = |drive: &&Resource| {
        let types = drive.texts("/MediaTypes");
        // Lenovo's RDOC drives only take uploads.
        !name(drive).starts_with("RDOC") && (types.is_empty() || types.iter().any(|kind| kinds.contains(&&**kind)))
    };
    let suitable: Vec<_> = drives.iter().filter(fits).collect();
    let Some(first) = suitable.first() else {
        return Err(CommandError::Refused(format!("the BMC has no virtual {} drive", kinds[0])));
    };
    let mut free: Vec<_> = suitable.iter().copied().filter(|drive| image(drive).is_none()).collect();
    if free.is_empty() {
        let image = without_credentials(image(first).unwrap_or_default());
        return Err(CommandError::Refused(printable(&format!(
            "{} already has {image} attached; detach it first: collective media NODE detach",
            name(first)
        ))));
    }
    free.sort_by_key(|drive| !has_action(drive, INSERT));
    Ok(free)
}

/// Sends the URL alone, because some BMCs reject any further parameter, and adds those that an error asks for.
fn insert(machine: &mut Machine<'_>, drive: &Resource, url: &str) -> Result<Reply, CommandError> {
    let protocol = match url.split(':').next().unwrap_or_default().to_ascii_uppercase() {
        scheme if scheme == "SMB" => "CIFS".to_owned(),
        scheme => scheme,
    };
    // Some BMCs insist on credentials even if the server needs none.
    let optional = [
        ("TransferProtocolType", &*protocol),
        ("TransferMethod", "Stream"),
        ("UserName", "none"),
        ("Password", "none"),
    ];
    let mut body = json!({ "Image": url });
    let began = Instant::now();
    loop {
        let reply = machine.service.post(&drive.document().target(INSERT), &body)?;
        // An iDRAC fails like this for some seconds after an eject.
        if matches!(reply, Reply::Refused { status: 500, .. }) && machine.service.pause(began) {
            continue;
        }
        let Reply::Refused { status: 400, reason } = &reply else { return Ok(reply) };
        match optional.iter().find(|(name, _)| reason.contains(name) && body.get(name).is_none()) {
            Some((name, value)) => body[name] = (*value).into(),
            None => return Ok(reply),
        }
    }
}

/// Patches the drive if the BMC has no action for the change, or names one that it does not serve.
fn or_patch(
    machine: &mut Machine<'_>,
    reply: Option<Reply>,
    drive: &Resource,
    body: &Value,
) -> Result<(), CommandError> {
    match reply {
        None | Some(Reply::Refused { status: 404 | 405 | 501, .. }) => machine.service.patch(drive, body)?.accepted(),
        Some(reply) => reply.accepted(),
    }
}

/// Waits until the drive shows the change. Some BMCs accept a URL and fail to mount it later.
fn wait_until(machine: &mut Machine<'_>, drive: &Resource, has_image: bool) -> Result<(), CommandError> {
    let timeouts = machine.service.access.timeouts;
    let until = Instant::now() + timeouts.machine / 2;
    while image(&machine.service.get(drive.document().path)?).is_some() != has_image {
        if Instant::now() > until {
            let state =
                if has_image { "is still empty; can the BMC reach the URL?" } else { "still has an image attached" };
            return Err(CommandError::Refused(format!("the BMC accepted the request, but {} {state}", name(drive))));
        }
        std::thread::sleep(timeouts.pause);
    }
    Ok(())
}

fn has_action(drive: &Resource, action: &str) -> bool {
    drive.at(&format!("/Actions/#{action}")).is_some()
}

fn name(drive: &Resource) -> String {
    printable(drive.document().id())
}

/// Returns what a drive contains. An empty one may still show its last URL.
fn image(drive: &Resource) -> Option<&str> {
    let url = drive.text("/Image");
    match drive.at("/Inserted").and_then(Value::as_bool) {
        // Supermicro shows an empty drive as inserted, with a placeholder.
        _ if drive.text("/ConnectedVia") == Some("NotConnected") && url.is_none_or(|url| url.contains("//0.0.0.0")) => {
            None
        }
        Some(true) => url.or(drive.text("/ImageName")).or(Some("an unnamed image")),
        Some(false) => None,
        None => url,
    }
}

/// Removes the user and password from a URL that another tool has attached.
fn without_credentials(url: &str) -> String {
    match UrlParts::split(url).credentials {
        Some(credentials) => url.replacen(&format!("{credentials}@"), "", 1),
        None => url.to_owned(),
    }
}
