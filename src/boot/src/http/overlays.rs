//! `GET /self/overlay.sh`: the script that configures an image for a node. It travels in clear text, so it has no
//! private files.

use std::sync::Arc;
use std::time::Instant;

use collective_api::revision::{BOOT_REVISION, OMITTED_NODES, Revision};
use collective_api::{
    ErrorCode, InstallerReport, MUNGE_KEY_MARK, OVERLAY_FILE, OVERLAYS, OsProfile, Refusal, call, overlay_names,
};
use collective_types::name::NodeName;

use super::nodes::NodeRequest;
use crate::hosts::{Host, HostsVersion, hosts};
use crate::overlay::{self, Inventory, NAMED_MAX, Overlay, TRUSTED_NODES};
use crate::table::hwaddr_text;
use crate::templates::TemplateInput;
use crate::{Catalog, Service, follow, lock, read};

/// Why a node gets no script.
pub(super) enum NoOverlay {
    /// Another member or a later attempt may succeed.
    Unavailable(String),
    /// The configuration is wrong.
    Invalid(String),
}

impl From<Refusal> for NoOverlay {
    fn from(refusal: Refusal) -> Self {
        Self::Unavailable(refusal.message)
    }
}

pub(super) fn script(
    request: &NodeRequest<'_>,
    profile: &OsProfile,
    input: TemplateInput,
) -> Result<String, NoOverlay> {
    let (service, attributes) = (request.service, &input.settings.attributes);
    let mut layers = vec![stored_overlay(service, profile)?];
    let names = overlay_names(attributes.get(OVERLAYS).map_or("", String::as_str));
    if names.len() > NAMED_MAX {
        return Err(NoOverlay::Invalid(format!("{OVERLAYS} has more than {NAMED_MAX} names")));
    }
    if !names.is_empty() {
        // The catalog may be some milliseconds behind.
        follow::update(service)?;
    }
    let catalog = read(&service.catalog).clone().ok_or_else(no_inventory)?;
    let revision = attributes.get(BOOT_REVISION).and_then(|text| Revision::parse(text)).unwrap_or_default();
    for name in names {
        let named = match revision.overlays.get(name) {
            Some(version) => catalog
                .profiles
                .versions
                .iter()
                .find(|it| it.profile.name == name && it.version == *version)
                .map(|it| &it.profile),
            // A member of release 0.6 has recorded this boot, and overlays cannot be staged while there is one.
            None => catalog.profiles.profiles.iter().find(|it| it.name == name && it.is_overlay()),
        };
        let missing = || NoOverlay::Invalid(format!("{OVERLAYS} names {name}, which is no overlay"));
        layers.push(stored_overlay(service, named.ok_or_else(missing)?)?);
    }
    let overlay = Overlay::combine(layers);
    let trusted = trusted_nodes(service, attributes.get(TRUSTED_NODES))?;
    let inventory = if overlay.uses_inventory() { Some(inventory(service)?) } else { None };
    let hosts = current_hosts(service, &catalog).ok_or_else(no_inventory)?;
    let boot_hwaddr = request.client.hwaddr.map(|hwaddr| hwaddr_text(hwaddr, ":"));
    let awaits_munge_key = profile.templates.contains_key(MUNGE_KEY_MARK);
    let target = overlay::Target { input, hosts: &hosts, trusted: &trusted, inventory, boot_hwaddr, awaits_munge_key };
    let mut omitted = Vec::new();
    let files =
        overlay.public_files_noting(&target, service.options.render, &mut omitted).map_err(NoOverlay::Invalid)?;
    if !omitted.is_empty()
        && let Some(ticket) = request.ticket
        && let Ok(node) = request.node()
    {
        // Serve the files even if the alert cannot be recorded.
        let _ = request.send_report(
            &node,
            ticket,
            InstallerReport::Progress(format!("{OMITTED_NODES}{}", omitted.join(","))),
        );
    }
    Ok(overlay::script::for_boot(&files, target.input.settings.ssh_authority.as_deref()))
}

/// Returns the hosts of the inventory; none if the service has none. In a mass boot, all nodes get the same ones.
fn current_hosts(service: &Service, catalog: &Catalog) -> Option<Arc<[Host]>> {
    let mut cached = lock(&service.hosts);
    let table = read(&service.table);
    if !table.is_loaded() {
        return None;
    }
    let version = HostsVersion::of(&table, catalog);
    cached.take_if(|(known, _)| *known != version);
    let compute = || (version, hosts(table.nodes().map(Arc::as_ref), &catalog.profiles, &catalog.member).into());
    Some(Arc::clone(&cached.get_or_insert_with(compute).1))
}

fn no_inventory() -> NoOverlay {
    NoOverlay::Unavailable("this member does not have the inventory".to_owned())
}

fn stored_overlay(service: &Service, profile: &OsProfile) -> Result<Overlay, NoOverlay> {
    let Some(file) = profile.files.get(OVERLAY_FILE) else { return Ok(Overlay::default()) };
    let absent = || NoOverlay::Unavailable(format!("this member does not have the overlay of {}", profile.name));
    Overlay::from_reader(service.store.read(file).ok_or_else(absent)?).map_err(NoOverlay::Invalid)
}

/// Returns the nodes of a noderange. With an invalid one, the node boots and trusts nobody; `deploy` has warned of
/// that.
fn trusted_nodes(service: &Service, noderange: Option<&String>) -> Result<Vec<NodeName>, Refusal> {
    let Some(expression) = noderange.filter(|text| !text.is_empty()).cloned() else { return Ok(Vec::new()) };
    match service.daemon.call(call::Expand { expression, stale: true }) {
        Err(refusal) if matches!(refusal.code, ErrorCode::NotFound | ErrorCode::BadData) => Ok(Vec::new()),
        found => Ok(found?.nodes),
    }
}

/// Reads all nodes and groups. The nodes that wait for them at the same time share one read.
fn inventory(service: &Service) -> Result<Arc<Inventory>, Refusal> {
    let called = Instant::now();
    let mut last = lock(&service.inventory);
    if let Some((began, inventory)) = &*last
        && *began >= called
    {
        return Ok(Arc::clone(inventory));
    }
    let began = Instant::now();
    let (nodes, groups) = Inventory::requests();
    let inventory = Arc::new(Inventory::new(service.daemon.call(nodes)?, service.daemon.call(groups)?));
    *last = Some((began, Arc::clone(&inventory)));
    Ok(inventory)
}
