//! Renders a stored profile on the client as the boot service would: for `os render`, `os sync`, and before a deployment.

use std::collections::BTreeMap;

use collective_api::{BootNode, DISK_SUFFIX, ErrorCode, NodeSettings, OsProfile, ProfileKind, call};
use collective_boot::overlay::{self, Host, Overlay, Target};
use collective_boot::templates::{Links, TemplateInput};
use collective_nodes::secrets::HIDDEN;

use super::fit::load_record;
use super::overlay::{load, unseal};
use super::readiness::{require_encryption, require_image, warn_about_settings};
use crate::commands::export::node_template::check_all;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::noderanges::nodes_of;
use crate::render::shortened;
use crate::timeouts::MANY_TIMEOUT;

/// Stands for the secret that each boot gets.
const TICKET: &str = "TICKET";

/// Returns a version of a profile with its templates.
pub(super) fn stored_profile(
    cx: &mut Context<'_, '_>,
    name: &str,
    version: Option<String>,
) -> Result<OsProfile, Failure> {
    let found =
        cx.call(call::ProfileSettings { profile: Some(name.to_owned()), version, nodes: None }, ANSWER_TIMEOUT)?;
    found.profile.ok_or_else(|| call::unexpected_response().into())
}

/// A profile, and what is needed to render it for some nodes.
pub(super) struct Preview {
    pub(super) profile: OsProfile,
    pub(super) nodes: Vec<NodeSettings>,
    pub(super) overlay: Overlay,
    pub(super) hosts: Vec<Host>,
    member: String,
    servers: Vec<String>,
}

impl Preview {
    pub(super) fn load(cx: &mut Context<'_, '_>, name: &str, nodes: &str) -> Result<Self, Failure> {
        let preview = Self::without_overlay(cx, name, Some(nodes))?;
        Ok(Self { overlay: load(cx, &preview.profile)?, ..preview })
    }

    pub(super) fn without_overlay(cx: &mut Context<'_, '_>, name: &str, nodes: Option<&str>) -> Result<Self, Failure> {
        let request =
            call::ProfileSettings { profile: Some(name.to_owned()), version: None, nodes: nodes.map(str::to_owned) };
        let found = cx.call(request, MANY_TIMEOUT)?;
        let profile = found.profile.ok_or_else(call::unexpected_response)?;
        let addresses =
            cx.call(call::Profiles, ANSWER_TIMEOUT)?.servers.into_values().filter_map(|all| all.first().copied());
        let mut servers: Vec<_> = addresses.map(|address| format!("http://{address}")).collect();
        if servers.is_empty() {
            servers.push("http://SERVER".to_owned());
        }
        let member = cx.call(call::BootVersion, ANSWER_TIMEOUT)?.member.to_string();
        Ok(Self { overlay: Overlay::default(), profile, nodes: found.nodes, hosts: Vec::new(), member, servers })
    }

    /// Reads the addresses of all nodes.
    pub(super) fn load_hosts(&mut self, cx: &mut Context<'_, '_>) -> Result<(), Failure> {
        let member = cx.call(call::BootVersion, ANSWER_TIMEOUT)?.member;
        let mut known = Vec::new();
        let mut buckets: BTreeMap<usize, Vec<BootNode>> = BTreeMap::new();
        loop {
            let found = cx.call(call::BootNodes { member: member.clone(), known: known.clone() }, MANY_TIMEOUT)?;
            for bucket in found.buckets {
                known.resize(known.len().max(bucket.index + 1), 0);
                known[bucket.index] = bucket.digest;
                buckets.insert(bucket.index, bucket.nodes);
            }
            if !found.more {
                break;
            }
        }
        self.hosts = overlay::hosts(buckets.values().flatten(), &cx.call(call::Profiles, ANSWER_TIMEOUT)?.servers);
        Ok(())
    }

    /// Decrypts the private files of the overlay if the user may read secrets. Otherwise they are left out, with a note.
    pub(super) fn try_unseal(&mut self, cx: &mut Context<'_, '_>) -> Result<(), Failure> {
        match unseal(cx, &mut self.overlay) {
            Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::Permission => {
                cx.note("the private files of the overlay are not rendered, because that needs the right `secrets`")
            }
            unsealed => unsealed,
        }
    }

    /// Returns a node as the target of the overlay. `secrets` gives the value of each secret that the templates may see.
    pub(super) fn target(&self, node: &NodeSettings, secrets: impl Fn(&str) -> Option<String>) -> Target<'_> {
        let (member, servers) = (self.member.clone(), self.servers.clone());
        let links =
            Links { member, server: servers[0].clone(), servers, key: Some(TICKET.to_owned()), ticket: Some(TICKET) };
        let mut input = TemplateInput::new(node.node.clone(), &node.settings, &self.profile, links);
        input.settings.attributes.extend(node.secrets.iter().filter_map(|name| Some((name.clone(), secrets(name)?))));
        Target { input, hosts: &self.hosts, boot_hwaddr: None }
    }

    /// Returns the values for the profile's own templates, of which only those of an installer see password hashes.
    pub(super) fn input(&self, node: &NodeSettings) -> TemplateInput {
        let sees_hashes = self.profile.kind == ProfileKind::Install && !self.profile.is_image();
        self.target(node, |name| (sees_hashes && name.starts_with("crypted.")).then(|| HIDDEN.to_owned())).input
    }
}

/// Refuses a deployment unless every node can boot, and every template of the profile renders for it. Names the
/// attributes that would not reach a node.
pub(crate) fn check_nodes(cx: &mut Context<'_, '_>, name: &str, nodes: &str) -> Result<(), Failure> {
    let mut preview = match Preview::load(cx, name, nodes) {
        // A member of release 0.4 hands out no templates.
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::VersionMismatch => return Ok(()),
        preview => preview?,
    };
    require_encryption(&preview)?;
    super::bootable::check(cx, &preview.profile, &preview.nodes)?;
    preview.try_unseal(cx)?;
    check_templates(&preview, "nothing was deployed")?;
    let record = load_record(cx, &preview.profile)?;
    require_image(cx, &preview, record.as_ref())?;
    warn_about_settings(cx, &preview, record.as_ref(), nodes)
}

/// Returns the nodes that boot an image, from the network or from their disks.
pub(super) fn nodes_of_image(cx: &mut Context<'_, '_>, name: &str) -> Result<String, Failure> {
    let nodes = nodes_of(cx, &format!("deployment.profile={name},deployment.profile={name}{DISK_SUFFIX}"))?;
    Ok(fold_for_people(nodes.iter().map(|node| node.as_str())))
}

/// Refuses a new overlay unless it renders for the nodes of its image, which would get it at their next boot.
pub(super) fn check_overlay(cx: &mut Context<'_, '_>, name: &str, overlay: &Overlay) -> Result<(), Failure> {
    let nodes = nodes_of_image(cx, name)?;
    if nodes.is_empty() {
        return Ok(());
    }
    match Preview::without_overlay(cx, name, Some(&nodes)) {
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::NotFound => Ok(()),
        preview => check_templates(&Preview { overlay: overlay.clone(), ..preview? }, "nothing was changed"),
    }
}

fn check_templates(preview: &Preview, consequence: &str) -> Result<(), Failure> {
    let name = &preview.profile.name;
    let inputs = preview.nodes.iter().map(|node| preview.input(node)).collect();
    let mut errors = check_all(preview.profile.templates.clone(), inputs)?;
    for are_private in [false, true] {
        let templates = preview.overlay.templates(are_private);
        if !templates.is_empty() {
            let secrets = |_: &str| are_private.then(|| HIDDEN.to_owned());
            let inputs = preview.nodes.iter().map(|node| preview.target(node, secrets).input_for(&templates)).collect();
            errors.extend(check_all(templates, inputs)?);
        }
    }
    let Some((node, error)) = errors.first() else { return Ok(()) };
    let same = fold_for_people(errors.iter().filter(|(_, other)| other == error).map(|(node, _)| node.as_str()));
    let hint = if error.contains("nodesecret") || error.contains("crypted") {
        "set the secret; only an overlay's private files, which not everyone may read, can see it".to_owned()
    } else {
        format!("set the attribute, or correct the template; to test: collective os render {name} {node}")
    };
    Err(refuse(ErrorCode::BadData, format!("{consequence}: {error}, for {}", shortened(&same)), hint))
}
