//! The checks that a request must pass before it may change what nodes boot.

use std::collections::BTreeSet;

use collective_api::operation::DeployMode;
use collective_api::revision::{Channel, Revision, VersionState, VersionStatus};
use collective_api::text::shortened;
use collective_api::{
    ErrorCode, IMAGE_FILE, JobDeployment, Note, OVERLAY_FILE, OVERLAYS, OsProfile, Refusal, Request, call,
    is_same_system, overlay_names, stored_name,
};
use collective_boot::overlay::Overlay;
use collective_image::{Architecture, Record};
use collective_nodes::attributes::EVERYTHING;
use collective_nodes::noderange::fold;
use collective_types::name::NodeName;
use serde::{Deserialize, Serialize};

use crate::availability::require_server;
use crate::fit::{Findings, image_obstacles, load_record, print_warnings};
use crate::layers::{self, Layers};
use crate::preview::{Preview, check_overlay, check_templates, nodes_of_image, nodes_of_overlay, stored_profile};
use crate::readiness::{
    nodes_of_another_architecture, pinned_nodes, require_architecture, require_disk_names, require_encryption,
    require_image, require_plain_http, require_tpm_tools, warn_about_settings,
};
use crate::templates::node::check_syntax;
use crate::{Session, bootable, switches};

/// What to check.
#[derive(Debug, Serialize, Deserialize)]
pub enum Preflight {
    /// Nodes are about to be armed.
    Deployment {
        /// Their noderange.
        nodes: String,
        /// The name of the profile, which includes the mode.
        profile: String,
        /// How they are booted.
        boot: BootMethod,
        /// Whether nodes are deployed although the boot services would not answer their DHCP requests, or they would
        /// get no secrets.
        anyway: bool,
    },
    /// A job that has stopped is about to deploy further nodes.
    Resumption {
        /// These nodes. Some may have been removed since.
        nodes: BTreeSet<NodeName>,
        /// What the job deploys.
        deployment: JobDeployment,
        /// Whether the job was submitted with `anyway`.
        anyway: bool,
    },
    /// This version of a profile or named overlay is about to be stored.
    Version(OsProfile),
    /// The overlay of this version is about to replace that of all versions in use.
    OverlayForAll(OsProfile),
    /// This release or rollback is about to give nodes other versions.
    Switch(Box<Request>),
}

/// How a deployment boots its nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BootMethod {
    /// It only arms them.
    Later,
    /// It reboots them from the network.
    Pxe,
    /// It reboots them from an image that their BMCs attach.
    VirtualMedia,
}

impl From<&JobDeployment> for BootMethod {
    fn from(deployment: &JobDeployment) -> Self {
        if deployment.media_url.is_some() { Self::VirtualMedia } else { Self::Pxe }
    }
}

impl Preflight {
    /// Returns what to check before a request or its preview; none if it does not change what nodes boot.
    pub fn for_request(request: &Request) -> Option<Self> {
        match request.previewed() {
            Request::Deploy(call::Deploy { nodes, profile, anyway, .. }) => Some(Self::Deployment {
                nodes: nodes.clone(),
                profile: profile.clone(),
                boot: BootMethod::Later,
                anyway: *anyway,
            }),
            Request::SubmitJob(call::SubmitJob { job, .. }) => {
                let deployment = job.deploy.as_ref()?;
                let profile = deployment.profile.clone();
                Some(Self::Deployment {
                    nodes: job.nodes.clone(),
                    profile,
                    boot: deployment.into(),
                    anyway: job.anyway,
                })
            }
            Request::RollBackProfile { .. } | Request::ReleaseProfile { .. } if !request.is_dry_run() => {
                Some(Self::Switch(Box::new(request.clone())))
            }
            Request::AddProfile(call::AddProfile { profile })
            | Request::AddEditedImage(call::AddEditedImage { profile, .. })
            | Request::AddProfileForDeployment(call::AddProfileForDeployment { profile }) => {
                Some(Self::Version(profile.clone()))
            }
            Request::AddOverlayToAllVersions(call::AddOverlayToAllVersions { profile }) => {
                Some(Self::OverlayForAll(profile.clone()))
            }
            _ => None,
        }
    }

    /// Runs the checks, and passes their warnings to the session.
    ///
    /// A template that exceeds its limits keeps running, so the process must exit after an error.
    pub fn run(&self, session: &mut dyn Session) -> Result<(), Refusal> {
        match self {
            Self::Deployment { nodes, profile, boot, anyway } => {
                let mut found = session.call(call::Expand { expression: nodes.clone(), stale: false })?;
                found.nodes.retain(|node| !found.not_machines.contains(node));
                check_deployment(session, profile, &found.nodes, *boot, *anyway)
            }
            Self::Resumption { nodes, deployment, anyway } => {
                let mut existing = session.nodes_of(&format!("@{EVERYTHING}"))?;
                existing.retain(|node| nodes.contains(node));
                check_deployment(session, &deployment.profile, &existing, deployment.into(), *anyway)
            }
            Self::Version(profile) => check_version(session, profile),
            Self::OverlayForAll(profile) => {
                check_version(session, profile)?;
                check_other_systems(session, profile)
            }
            Self::Switch(request) => switches::check(session, request),
        }
    }
}

fn check_deployment(
    session: &mut dyn Session,
    name: &str,
    nodes: &[NodeName],
    boot: BootMethod,
    anyway: bool,
) -> Result<(), Refusal> {
    if nodes.is_empty() {
        return Ok(());
    }
    let (name, channel) = Channel::split(name);
    let nodes = fold(nodes.iter().map(NodeName::as_str));
    let mut all = Preview::without_overlay(session, name, Some(&nodes))?;
    let layers = if channel == Channel::Released { select_released(session, &mut all)? } else { Layers::default() };
    let profile = all.profile.clone();
    check_nodes(session, all, layers, &nodes, boot, anyway)?;
    // A diskless node that is rebooted without a boot service stays down.
    if boot != BootMethod::Later {
        require_server(session, &profile, "nothing was deployed")?;
    }
    Ok(())
}

fn stored_versions(session: &mut dyn Session) -> Result<Vec<VersionStatus>, Refusal> {
    Ok(session.call(call::ProfileVersions { job: None })?.versions)
}

/// Gives a preview the released version of its profile, and returns the released overlays of its nodes.
fn select_released(session: &mut dyn Session, preview: &mut Preview) -> Result<Layers, Refusal> {
    let name = preview.profile.name.clone();
    let lists = preview.nodes.iter().filter_map(|node| node.settings.attributes.get(OVERLAYS));
    let overlays: BTreeSet<_> = lists.flat_map(|list| overlay_names(list)).collect();
    let mut revision = Revision::default();
    for released in stored_versions(session)?.into_iter().filter(|it| it.state == VersionState::Released) {
        if released.name == stored_name(&name) {
            preview.profile = stored_profile(session, &name, Some(released.version))?;
        } else if overlays.contains(released.name.as_str()) {
            revision.overlays.insert(released.name, released.version);
        }
    }
    Layers::from_revision(session, &revision, &[])
}

/// Refuses an overlay that does not fit one of the other systems of its image that would get it.
fn check_other_systems(session: &mut dyn Session, profile: &OsProfile) -> Result<(), Refusal> {
    if !profile.is_image() {
        return Ok(());
    }
    let overlay = layers::load(session, profile)?;
    for other in stored_versions(session)? {
        let is_in_use = other.assigned > 0 || other.state == VersionState::Released;
        if other.name == profile.name && is_in_use && !is_same_system(&other.version, &profile.version()) {
            let consequence = format!("nothing was changed, because of version {}", other.version);
            let image = stored_profile(session, &other.name, Some(other.version))?;
            Findings::of(&overlay, load_record(session, &image)?.as_ref()).report(session, &consequence)?;
        }
    }
    Ok(())
}

/// Refuses a deployment unless every node can boot, and every template of the profile renders for it. Names the
/// attributes that would not reach a node.
fn check_nodes(
    session: &mut dyn Session,
    all: Preview,
    mut layers: Layers,
    nodes: &str,
    boot: BootMethod,
    anyway: bool,
) -> Result<(), Refusal> {
    require_encryption(&all)?;
    require_plain_http(&all)?;
    require_disk_names(&all)?;
    let warnings = bootable::check(session, &all.profile, &all.nodes, boot != BootMethod::VirtualMedia, anyway)?;
    let record = load_record(session, &all.profile)?;
    require_tpm_tools(session, &all, record.as_ref(), anyway)?;
    // A wipe applies no overlay and no setting.
    if all.profile.mode() == DeployMode::Wipe {
        check_templates(session, &all, "nothing was deployed")?;
        require_image(session, &all, record.as_ref())?;
    } else {
        for mut preview in all.with_overlays(session, &mut layers)? {
            preview.try_unseal(session)?;
            preview.load_other_nodes(session)?;
            check_templates(session, &preview, "nothing was deployed")?;
            require_image(session, &preview, record.as_ref())?;
            warn_about_settings(session, &preview, record.as_ref(), nodes);
        }
    }
    print_warnings(session, &warnings);
    Ok(())
}

/// Refuses a version that the nodes which have its profile could not boot.
fn check_version(session: &mut dyn Session, profile: &OsProfile) -> Result<(), Refusal> {
    check_syntax(&profile.templates)
        .map_err(|error| Refusal::new(ErrorCode::BadData, error, "nothing was changed; correct the template"))?;
    let name = &profile.name;
    // A new profile has no working version to protect, and its files may still be on their way.
    let current = session.call(call::Profiles)?.profiles.into_iter().find(|current| current.name == *name);
    let Some(current) = current else { return Ok(()) };
    if profile.files.is_empty() || profile.files == current.files {
        return Ok(());
    }
    // A deployment checks a profile that no node has yet.
    if nodes_of_image(session, name)?.is_empty() && nodes_of_overlay(session, name)?.is_empty() {
        return Ok(());
    }
    require_server(session, profile, "nothing was changed")?;
    let mut overlay = layers::load(session, profile)?;
    if profile.files.get(OVERLAY_FILE) != current.files.get(OVERLAY_FILE) {
        layers::try_unseal(session, &mut overlay)?;
        check_overlay(session, name, &overlay)?;
    }
    match load_record(session, profile)? {
        // A new overlay may be one step in the repair of an image, so the faults of that image do not count.
        Some(record) if profile.files.get(IMAGE_FILE) == current.files.get(IMAGE_FILE) => {
            Findings::of(&overlay, Some(&record)).report(session, "nothing was changed")
        }
        Some(record) => check_image(session, name, &record, &overlay),
        None => Ok(()),
    }
}

/// Refuses an image that its overlay does not fit, or that the nodes which would get it at their next boot cannot run.
pub fn check_image(session: &mut dyn Session, name: &str, record: &Record, overlay: &Overlay) -> Result<(), Refusal> {
    Findings::of(overlay, Some(record)).report(session, "nothing was changed")?;
    let obstacles = image_obstacles(record, overlay);
    let nodes = nodes_of_image(session, name)?;
    // An overlay may still repair an image that no node has, and `deploy` checks again.
    if nodes.is_empty() {
        print_warnings(session, &obstacles);
        return Ok(());
    }
    if let Some(first) = obstacles.first() {
        let message = format!("nothing was changed, because {} could not boot it: {first}", shortened(&nodes));
        return Err(Refusal::new(ErrorCode::BadData, message, "correct the image, or import it under another name"));
    }
    let nodes = session.call(call::ProfileSettings { profile: None, version: None, nodes: Some(nodes) })?.nodes;
    if record.has_tpm_tools == Some(false)
        && let Some(pinned) = pinned_nodes(&nodes)
    {
        session.note(Note::caution(format!("{pinned} would boot it without secrets, because it lacks tpm2-tools")));
    }
    let Some(architecture) = record.architecture else { return Ok(()) };
    let others = nodes_of_another_architecture(session, &nodes, architecture)?;
    if others.is_empty() {
        return Ok(());
    }
    // These nodes cannot boot the image anyway, so they must not block the new version for the other nodes.
    if others.len() < nodes.len() && stored_architecture(session, name)? == Some(architecture) {
        let others = shortened(&fold(others));
        session.note(Note::caution(format!(
            "{others} cannot boot it: the image is for {architecture}; check id.architecture"
        )));
        return Ok(());
    }
    require_architecture(session, &nodes, record, "nothing was changed")
}

/// Returns the architecture of the newest stored version of an image, if that is known.
fn stored_architecture(session: &mut dyn Session, name: &str) -> Result<Option<Architecture>, Refusal> {
    let stored = session.call(call::Profiles)?.profiles.into_iter().find(|profile| profile.name == name);
    let Some(stored) = stored else { return Ok(None) };
    Ok(load_record(session, &stored)?.and_then(|record| record.architecture))
}
