//! Renders a stored profile as the boot service would: for `os render`, `os sync` and the preflight checks.

use std::collections::BTreeMap;
use std::sync::Arc;

use collective_api::revision::Revision;
use collective_api::text::{fold_for_people, shortened};
use collective_api::{
    BootNode, DISK_SUFFIX, ErrorCode, MUNGE_KEY_MARK, NodeSettings, Note, OVERLAYS, OsProfile, ProfileKind, Refusal,
    call, overlay_names,
};
use collective_boot::hosts::{Host, hosts};
use collective_boot::overlay::{self, Inventory, Overlay, TRUSTED_NODES, Target, uses_inventory};
use collective_boot::templates::{Links, TemplateInput, Texts};
use collective_nodes::secrets::HIDDEN;
use collective_types::name::NodeName;

use crate::Session;
use crate::fit::{Findings, load_record};
use crate::layers::{Layers, try_unseal};
use crate::templates::node::{Checked, check_all};

/// The number of nodes checked against a template that reads all nodes, which takes quadratic time.
const INVENTORY_CHECKS_MAX: usize = 20;
/// A placeholder for the secret ticket of a boot.
const TICKET: &str = "TICKET";

/// Returns a version of a profile with its templates.
pub fn stored_profile(session: &mut dyn Session, name: &str, version: Option<String>) -> Result<OsProfile, Refusal> {
    let found = session.call(call::ProfileSettings { profile: Some(name.to_owned()), version, nodes: None })?;
    found.profile.ok_or_else(call::unexpected_response)
}

/// A profile, and what is needed to render it for some nodes with the same overlays.
#[derive(Clone, Debug)]
pub struct Preview {
    /// The profile, with its templates.
    pub profile: OsProfile,
    /// The nodes.
    pub nodes: Vec<NodeSettings>,
    /// Their combined overlays.
    pub overlay: Overlay,
    /// The addresses of all nodes, once they are loaded.
    pub hosts: Vec<Host>,
    /// The nodes of each noderange that one of the nodes trusts.
    trusted: BTreeMap<String, Vec<NodeName>>,
    inventory: Option<Arc<Inventory>>,
    member: String,
    servers: Vec<String>,
}

impl Preview {
    /// Loads a profile with the overlays of one node.
    pub fn load(session: &mut dyn Session, name: &str, node: &str) -> Result<Self, Refusal> {
        let preview = Self::without_overlay(session, name, Some(node))?;
        let overlay =
            Layers::default().combine(session, &preview.profile, preview.nodes.first().map_or("", overlays_of))?;
        Ok(Self { overlay, ..preview })
    }

    /// Like [`Self::load`], for a revision. It leaves out the private files of the images and overlays in `withheld`,
    /// and returns the names of those that have any.
    pub fn load_revision(
        session: &mut dyn Session,
        name: &str,
        node: &str,
        revision: &Revision,
        withheld: &[&str],
    ) -> Result<(Self, Vec<String>), Refusal> {
        let mut preview = Self::without_overlay(session, name, Some(node))?;
        preview.profile = stored_profile(session, name, Some(revision.version.clone()))?;
        let mut layers = Layers::from_revision(session, revision, withheld)?;
        preview.overlay = layers.combine(session, &preview.profile, preview.nodes.first().map_or("", overlays_of))?;
        Ok((preview, layers.stripped))
    }

    /// Returns one preview for each list of named overlays that the nodes have.
    pub(crate) fn with_overlays(
        mut self,
        session: &mut dyn Session,
        layers: &mut Layers,
    ) -> Result<Vec<Self>, Refusal> {
        let mut by_list: BTreeMap<String, Vec<NodeSettings>> = BTreeMap::new();
        for node in std::mem::take(&mut self.nodes) {
            by_list.entry(overlays_of(&node).to_owned()).or_default().push(node);
        }
        let mut previews = Vec::new();
        for (list, nodes) in by_list {
            previews.push(Self { overlay: layers.combine(session, &self.profile, &list)?, nodes, ..self.clone() });
        }
        Ok(previews)
    }

    /// Loads a profile and the settings of some nodes.
    pub fn without_overlay(session: &mut dyn Session, name: &str, nodes: Option<&str>) -> Result<Self, Refusal> {
        let request =
            call::ProfileSettings { profile: Some(name.to_owned()), version: None, nodes: nodes.map(str::to_owned) };
        let found = session.call(request)?;
        let profile = found.profile.ok_or_else(call::unexpected_response)?;
        let addresses = session.call(call::Profiles)?.servers.into_values().filter_map(|all| all.first().copied());
        let mut servers: Vec<_> = addresses.map(|address| format!("http://{address}")).collect();
        if servers.is_empty() {
            servers.push("http://SERVER".to_owned());
        }
        let member = session.call(call::BootVersion)?.member.to_string();
        Ok(Self {
            overlay: Overlay::default(),
            profile,
            nodes: found.nodes,
            hosts: Vec::new(),
            trusted: BTreeMap::new(),
            inventory: None,
            member,
            servers,
        })
    }

    /// Reads the inventory if a template uses it, and the nodes that these nodes trust. The private files must be
    /// decrypted before.
    pub fn load_other_nodes(&mut self, session: &mut dyn Session) -> Result<(), Refusal> {
        if self.overlay.uses_inventory() {
            let (nodes, groups) = Inventory::requests();
            self.inventory = Some(Arc::new(Inventory::new(session.call(nodes)?, session.call(groups)?)));
        }
        for node in &self.nodes {
            let noderange = attribute(node, TRUSTED_NODES);
            if noderange.is_empty() || self.trusted.contains_key(noderange) {
                continue;
            }
            let nodes = match session.nodes_of(noderange) {
                Err(refusal) if matches!(refusal.code, ErrorCode::NotFound | ErrorCode::BadData) => {
                    let why = refusal.message.lines().next().unwrap_or_default();
                    session.note(Note::caution(format!(
                        "{}: {TRUSTED_NODES}: it trusts no node, because {why}",
                        node.node
                    )));
                    Vec::new()
                }
                nodes => nodes?,
            };
            self.trusted.insert(noderange.to_owned(), nodes);
        }
        Ok(())
    }

    /// Reads the addresses of all nodes.
    pub fn load_hosts(&mut self, session: &mut dyn Session) -> Result<(), Refusal> {
        let version = session.call(call::BootVersion)?;
        version.completeness.require()?;
        self.hosts = hosts(boot_nodes(session)?.iter(), &session.call(call::Profiles)?, &version.member);
        Ok(())
    }

    /// Decrypts the private files of the overlay if the user may read secrets. Otherwise they are left out, with a
    /// note.
    pub fn try_unseal(&mut self, session: &mut dyn Session) -> Result<(), Refusal> {
        try_unseal(session, &mut self.overlay)
    }

    /// Returns a node as the target of the overlay. `secrets` gives the value of each secret that the templates may
    /// see.
    pub fn target(&self, node: &NodeSettings, secrets: impl Fn(&str) -> Option<String>) -> Target<'_> {
        let (member, servers) = (self.member.clone(), self.servers.clone());
        let links =
            Links { member, server: servers[0].clone(), servers, key: Some(TICKET.to_owned()), ticket: Some(TICKET) };
        let mut input = TemplateInput::new(node.node.clone(), &node.settings, &self.profile, links);
        input.settings.attributes.extend(node.secrets.iter().filter_map(|name| Some((name.clone(), secrets(name)?))));
        let trusted = self.trusted.get(attribute(node, TRUSTED_NODES)).map_or(&[][..], Vec::as_slice);
        let awaits_munge_key = self.profile.templates.contains_key(MUNGE_KEY_MARK);
        let inventory = self.inventory.clone();
        Target { input, hosts: &self.hosts, trusted, inventory, boot_hwaddr: None, awaits_munge_key }
    }

    /// Returns the values for the profile's own templates, of which only those of an installer see password hashes.
    pub fn input(&self, node: &NodeSettings) -> TemplateInput {
        let sees_hashes = self.profile.kind == ProfileKind::Install && !self.profile.is_image();
        self.target(node, |name| (sees_hashes && name.starts_with("crypted.")).then(|| HIDDEN.to_owned())).input
    }
}

/// Returns all nodes as the boot service of the member in use sees them.
pub fn boot_nodes(session: &mut dyn Session) -> Result<Vec<BootNode>, Refusal> {
    let member = session.call(call::BootVersion)?.member;
    let mut known = Vec::new();
    let mut buckets = BTreeMap::new();
    loop {
        let found = session.call(call::BootNodes { member: member.clone(), known: known.clone() })?;
        for bucket in found.buckets {
            known.resize(known.len().max(bucket.index + 1), 0);
            known[bucket.index] = bucket.digest;
            buckets.insert(bucket.index, bucket.nodes);
        }
        if !found.more {
            return Ok(buckets.into_values().flatten().collect());
        }
    }
}

fn attribute<'a>(node: &'a NodeSettings, name: &str) -> &'a str {
    node.settings.attributes.get(name).map_or("", String::as_str)
}

/// Returns the list of the named overlays of a node.
pub fn overlays_of(node: &NodeSettings) -> &str {
    attribute(node, OVERLAYS)
}

/// Returns the nodes that boot an image, from the network or from their disks.
pub fn nodes_of_image(session: &mut dyn Session, name: &str) -> Result<String, Refusal> {
    let nodes = session.nodes_of(&format!("deployment.profile={name},deployment.profile={name}{DISK_SUFFIX}"))?;
    Ok(fold_for_people(nodes.iter().map(|node| node.as_str())))
}

/// Returns the nodes that have a named overlay, by the profile that they boot.
pub fn nodes_of_overlay(session: &mut dyn Session, name: &str) -> Result<BTreeMap<String, Vec<String>>, Refusal> {
    const PROFILE: &str = "deployment.profile";

    let (all, _) = Inventory::requests();
    let request = call::Attributes { names: vec![PROFILE.to_owned(), OVERLAYS.to_owned()], ..all };
    let mut by_profile: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for node in session.call(request)?.nodes {
        let value = |wanted: &str| node.attributes.iter().find(|(it, _)| it.as_str() == wanted)?.1.value.clone();
        if overlay_names(&value(OVERLAYS).unwrap_or_default()).contains(&name) {
            by_profile.entry(value(PROFILE).unwrap_or_default()).or_default().push(node.node.clone());
        }
    }
    by_profile.remove("");
    Ok(by_profile)
}

/// Refuses a new overlay unless it fits the nodes that would get it at their next boot. `name` is its own or that of
/// its image.
pub fn check_overlay(session: &mut dyn Session, name: &str, overlay: &Overlay) -> Result<(), Refusal> {
    let mut users = vec![(name.to_owned(), nodes_of_image(session, name)?)];
    let named = nodes_of_overlay(session, name)?.into_iter();
    users.extend(named.map(|(image, nodes)| (image, fold_for_people(nodes.iter().map(String::as_str)))));
    let stored = session.call(call::Profiles)?.profiles;
    let mut layers = Layers::with_replacement(name, overlay.clone()).skipping_lost();
    for (image, nodes) in users.into_iter().filter(|(_, nodes)| !nodes.is_empty()) {
        let mut all = match Preview::without_overlay(session, &image, Some(&nodes)) {
            Err(refusal) if refusal.code == ErrorCode::NotFound => continue,
            all => all?,
        };
        // A node with an invalid list of overlays cannot boot anyway, so it must not block the update for other nodes.
        let is_broken = |node: &mut NodeSettings| {
            let names = overlay_names(overlays_of(node));
            names.len() > overlay::NAMED_MAX
                || names
                    .iter()
                    .any(|it| *it != name && !stored.iter().any(|known| known.name == *it && known.is_overlay()))
        };
        let broken: Vec<_> = all.nodes.extract_if(.., is_broken).collect();
        if !broken.is_empty() {
            let nodes = shortened(&fold_for_people(broken.iter().map(|node| node.node.as_str())));
            session.note(Note::caution(format!(
                "not checked for {nodes}, whose {OVERLAYS} names something that is no overlay"
            )));
        }
        // For an image's own overlay, the caller does this check against its version of the image.
        let record = if image == name { None } else { load_record(session, &all.profile)? };
        for mut preview in all.with_overlays(session, &mut layers)? {
            preview.load_other_nodes(session)?;
            check_templates(session, &preview, "nothing was changed")?;
            if record.is_some() {
                Findings::of(&preview.overlay, record.as_ref()).report(session, "nothing was changed")?;
            }
        }
    }
    Ok(())
}

/// Refuses a profile or an overlay with a template that does not render for one of the nodes.
pub(crate) fn check_templates(session: &mut dyn Session, preview: &Preview, consequence: &str) -> Result<(), Refusal> {
    let name = &preview.profile.name;
    let inputs = preview.nodes.iter().map(|node| preview.input(node)).collect();
    let Checked { mut errors, mut omitted } = check_all(preview.profile.templates.clone(), inputs)?;
    for are_private in [false, true] {
        let (costly, cheap): (Texts, Texts) =
            preview.overlay.templates(are_private).into_iter().partition(|(_, text)| uses_inventory(text));
        for (templates, limit) in [(cheap, usize::MAX), (costly, INVENTORY_CHECKS_MAX)] {
            if !templates.is_empty() {
                let secrets = |_: &str| are_private.then(|| HIDDEN.to_owned());
                let nodes = preview.nodes.iter().take(limit);
                let inputs = nodes.map(|node| preview.target(node, secrets).input_for(&templates)).collect();
                let checked = check_all(templates, inputs)?;
                errors.extend(checked.errors);
                omitted.extend(checked.omitted);
            }
        }
    }
    if errors.is_empty() && !omitted.is_empty() {
        let nodes = shortened(&fold_for_people(omitted.iter().map(String::as_str)));
        session.note(Note::caution(format!(
            "the overlay's list of nodes leaves out {nodes}, whose attributes break its template"
        )));
    }
    let Some((node, error)) = errors.first() else { return Ok(()) };
    let same = fold_for_people(errors.iter().filter(|(_, other)| other == error).map(|(node, _)| node.as_str()));
    let hint = if error.contains("nodesecret") || error.contains("crypted") {
        "set the secret; only an overlay's private files, which not everyone may read, can see it".to_owned()
    } else {
        format!("set the attribute, or correct the template; to test: collective os render {name} {node}")
    };
    Err(Refusal::new(ErrorCode::BadData, format!("{consequence}: {error}, for {}", shortened(&same)), hint))
}
