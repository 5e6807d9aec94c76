//! Checks before a deployment that each node would get what is configured for it, and names what it would not.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::operation::DeployMode;
use collective_api::text::{fold_for_people, shell_word, shortened};
use collective_api::{
    BOOT_SCRIPT, ErrorCode, NodeSettings, Note, OsProfile, Phase, Refusal, Target, Trust, call, is_same_system,
};
use collective_boot::overlay::mount_obstacle;
use collective_boot::settings::{
    Attributes, ENCRYPTION, encryption_obstacle, needed_modules, needed_programs, unapplied,
};
use collective_image::{Architecture, Record};
use collective_nodes::schema::{self, DEFINITIONS, Effect};
use collective_nodes::secrets::HIDDEN;

use crate::Session;
use crate::fit::{Findings, image_obstacles, print_warnings};
use crate::preview::Preview;
use crate::services::BootServices;
use crate::templates::engine::device;

/// The attribute that names the disk to install on, or the two of a mirror.
pub const STORAGE: &str = "deployment.storage";
/// The attribute that names the disks to erase.
pub const WIPE_DISKS: &str = "deployment.wipedisks";
/// That list shares the 2,048 bytes of the kernel's command line with the other settings.
const WIPE_DISKS_BYTES_MAX: usize = 1_000;
/// The attribute that says which phases of a boot may use TFTP and plain HTTP.
const INSECURE_PROTOCOLS: &str = "deployment.useinsecureprotocols";
const ARCHITECTURE: &str = "id.architecture";

/// The nodes that each problem concerns.
#[derive(Debug, Default)]
pub(crate) struct Problems<'a>(BTreeMap<String, Vec<&'a str>>);

impl<'a> Problems<'a> {
    pub(crate) fn add(&mut self, node: &'a NodeSettings, problems: impl IntoIterator<Item = String>) {
        for problem in problems {
            self.0.entry(problem).or_default().push(node.node.as_str());
        }
    }

    /// Returns one warning for each problem.
    pub(crate) fn into_warnings(self) -> Vec<String> {
        let mut warnings = Vec::new();
        for (problem, nodes) in self.0 {
            warnings.push(format!("{}: {problem}", shortened(&fold_for_people(nodes))));
        }
        warnings
    }
}

/// Refuses a deployment that would leave a disk unencrypted although its node requires encryption.
pub(crate) fn require_encryption(preview: &Preview) -> Result<(), Refusal> {
    let mut problems = Problems::default();
    for node in &preview.nodes {
        problems.add(node, encryption_obstacle(&preview.profile, &node.settings.attributes));
    }
    let Some((why, nodes)) = problems.0.pop_first() else { return Ok(()) };
    let nodes = shortened(&fold_for_people(nodes));
    let hint = format!("to install without encryption: collective attrib {} {ENCRYPTION}=none", shell_word(&nodes));
    Err(Refusal::new(ErrorCode::BadData, format!("nothing was deployed: {nodes}: {why}"), hint))
}

/// Refuses a deployment to nodes that forbid TFTP and plain HTTP. Every boot uses HTTP, even from virtual media.
pub(crate) fn require_plain_http(preview: &Preview) -> Result<(), Refusal> {
    let forbids_it = |node: &&NodeSettings| {
        let phases = node.settings.attributes.get(INSECURE_PROTOCOLS);
        phases.is_some_and(|phases| phases.split(',').any(|phase| phase.trim() == "never"))
    };
    let nodes: Vec<_> = preview.nodes.iter().filter(forbids_it).map(|node| node.node.as_str()).collect();
    if nodes.is_empty() {
        return Ok(());
    }
    let nodes = shortened(&fold_for_people(nodes));
    let message =
        format!("nothing was deployed: {nodes}: {INSECURE_PROTOCOLS} is never, but nodes boot over plain HTTP");
    let hint = format!("to allow that: collective attrib {} {INSECURE_PROTOCOLS}=", shell_word(&nodes));
    Err(Refusal::new(ErrorCode::BadData, message, hint))
}

/// Names the nodes that are known by their TPMs, if there are any.
pub(crate) fn pinned_nodes<'a>(nodes: impl IntoIterator<Item = &'a NodeSettings>) -> Option<String> {
    let pinned: Vec<_> = nodes.into_iter().filter(|node| node.pin.is_some()).map(|node| node.node.as_str()).collect();
    (!pinned.is_empty()).then(|| shortened(&fold_for_people(pinned)))
}

/// Refuses an image in which pinned nodes could not show their TPMs, and so would get no secrets.
pub(crate) fn require_tpm_tools(
    session: &mut dyn Session,
    preview: &Preview,
    record: Option<&Record>,
    anyway: bool,
) -> Result<(), Refusal> {
    let has_tools = record.and_then(|record| record.has_tpm_tools);
    let needs_secrets = preview.profile.is_image() && preview.profile.mode() != DeployMode::Wipe;
    if has_tools == Some(true) || !needs_secrets || pinned_nodes(&preview.nodes).is_none() {
        return Ok(());
    }

    // The record of an older image does not tell, but a node may have shown its TPM in it.
    if has_tools.is_none() && has_proven_boot(session, &preview.profile)? {
        return Ok(());
    }
    let nodes = pinned_nodes(&preview.nodes).unwrap_or_default();
    let lacks = if has_tools.is_some() { "lacks" } else { "is not known to have" };
    let problem = format!("the image {lacks} tpm2-tools, without which {nodes} gets no secrets");
    if anyway {
        session.note(Note::caution(problem));
        return Ok(());
    }
    let hint = "import it again with tpm2-tools, or boot without secrets with --anyway";
    Err(Refusal::new(ErrorCode::BadData, format!("nothing was deployed: {problem}"), hint))
}

/// Returns whether a node that is known by its TPM runs the system of an image, and has got its secrets.
fn has_proven_boot(session: &mut dyn Session, image: &OsProfile) -> Result<bool, Refusal> {
    let version = image.version();
    Ok(session.call(call::Deployments { nodes: None })?.nodes.iter().any(|found| {
        let is_proven = found.trust == Some(Trust::Tpm) && found.phase() == Phase::Running && !found.untrusted;
        is_proven && found.version.as_ref().is_some_and(|running| is_same_system(running, &version))
    }))
}

/// Refuses a list of disks that the boot script of an image cannot pass on. That script is not the user's to correct.
pub(crate) fn require_disk_names(preview: &Preview) -> Result<(), Refusal> {
    let (attribute, hint) = match preview.profile.mode() {
        DeployMode::Boot => return Ok(()),
        DeployMode::Disk => (STORAGE, "name a disk such as sda, or two with a comma between them"),
        DeployMode::Wipe => (WIPE_DISKS, "list disks with commas, such as sda,sdb; local stands for all local disks"),
    };
    for node in &preview.nodes {
        let Some(list) = node.settings.attributes.get(attribute).filter(|list| !list.is_empty()) else { continue };
        // `all` would pass for a device, and a user may mean it to include shared disks.
        if let Some(word) = list.split(',').find(|word| device(word).is_err() || word.trim() == "all") {
            let why = format!("{:?} in {attribute} is not the name or path of a disk", shortened(word));
            return Err(Refusal::new(ErrorCode::BadData, format!("nothing was deployed: {}: {why}", node.node), hint));
        }
    }
    Ok(())
}

/// Refuses a deployment that the image or its overlay cannot carry out.
pub(crate) fn require_image(
    session: &mut dyn Session,
    preview: &Preview,
    record: Option<&Record>,
) -> Result<(), Refusal> {
    if preview.profile.is_image() {
        require_disks(preview, record)?;
    }
    if let Some(record) = record {
        let mut obstacles = image_obstacles(record, &preview.overlay);
        if preview.profile.mode() == DeployMode::Disk && !record.missing_for_disk.is_empty() {
            obstacles.push(format!("--disk needs these packages in the image: {}", record.missing_for_disk.join(", ")));
        }
        let has_mirror = |node: &NodeSettings| node.settings.attributes.get(STORAGE).is_some_and(|it| it.contains(','));
        let needed = match preview.profile.mode() {
            DeployMode::Wipe => Some(("--wipe", "blkdiscard")),
            DeployMode::Disk if preview.nodes.iter().any(has_mirror) => Some(("a mirror", "mdadm")),
            _ => None,
        };
        if let Some((purpose, program)) = needed.filter(|(_, program)| !record.disk_programs.contains(*program)) {
            obstacles.push(format!("{purpose} needs {program} in the image"));
        }
        if let Some(first) = obstacles.first() {
            let hint = "correct the image, and import it again";
            return Err(Refusal::new(ErrorCode::BadData, format!("nothing was deployed: {first}"), hint));
        }
        require_architecture(session, &preview.nodes, record, "nothing was deployed")?;
    }
    Findings::of(&preview.overlay, record).report(session, "nothing was deployed")
}

/// Refuses a deployment whose nodes name disks or scratch mounts that cannot work.
fn require_disks(preview: &Preview, record: Option<&Record>) -> Result<(), Refusal> {
    let mode = preview.profile.mode();
    let has_files = |dir: &str| {
        let prefix = format!("{dir}/");
        let next = preview.overlay.entries.range(prefix.clone()..).next();
        next.is_some_and(|(path, _)| path.starts_with(&prefix)) || record.is_some_and(|it| it.has_files_in(dir))
    };
    for node in &preview.nodes {
        let attributes = &node.settings.attributes;
        let obstacle = match mode {
            DeployMode::Boot => mount_obstacle(attributes, has_files),
            DeployMode::Disk => disk_obstacle(attributes).or_else(|| mount_obstacle(attributes, has_files)),
            DeployMode::Wipe => wipe_obstacle(attributes),
        };
        if let Some(why) = obstacle {
            let hint = format!("show the settings: collective attrib {} deployment disk", node.node);
            return Err(Refusal::new(ErrorCode::BadData, format!("nothing was deployed: {}: {why}", node.node), hint));
        }
    }
    require_disk_classes(preview)
}

/// Refuses to let an image choose disks if it cannot tell local ones from shared ones.
fn require_disk_classes(preview: &Preview) -> Result<(), Refusal> {
    // The first stage is part of the image, and so is as old as its boot script.
    if preview.profile.templates.get(BOOT_SCRIPT).is_some_and(|script| script.contains(WIPE_DISKS)) {
        return Ok(());
    }
    let names_disk = |node: &NodeSettings| node.settings.attributes.get(STORAGE).is_some_and(|disk| !disk.is_empty());
    let hint = match preview.profile.mode() {
        // Such an image also ignores the list of disks to erase.
        DeployMode::Wipe => "import it again: collective os import NAME SOURCE".to_owned(),
        DeployMode::Disk if !preview.nodes.iter().all(names_disk) => format!("import it again, or set {STORAGE}"),
        DeployMode::Disk | DeployMode::Boot => return Ok(()),
    };
    let message =
        "nothing was deployed: the image is from before release 0.7, and may take shared disks for local ones";
    Err(Refusal::new(ErrorCode::BadData, message, hint))
}

fn wipe_obstacle(attributes: &Attributes) -> Option<String> {
    let is_too_long = attributes.get(WIPE_DISKS)?.len() > WIPE_DISKS_BYTES_MAX;
    is_too_long.then(|| format!("{WIPE_DISKS} has more than {WIPE_DISKS_BYTES_MAX} characters"))
}

/// Returns why an image cannot be written to the disks that a node names.
fn disk_obstacle(attributes: &BTreeMap<String, String>) -> Option<String> {
    let short = |disk: &str| disk.trim().trim_start_matches("/dev/").to_owned();
    let disks: Vec<_> = attributes.get(STORAGE)?.split(',').map(short).collect();
    if disks.len() > 2 || disks.get(1) == disks.first() {
        return Some(format!("{STORAGE} must name one disk, or two different ones for a mirror"));
    }
    let mut scratch = attributes.iter().filter(|(name, _)| name.starts_with("disk.") && name.ends_with(".device"));
    let (name, _) = scratch.find(|(_, disk)| !disk.is_empty() && disks.contains(&short(disk)))?;
    Some(format!("{name} names a disk that the system fills"))
}

/// Fails if a node is known to have another architecture than an image: by its attribute, or by its last network boot.
pub(crate) fn require_architecture(
    session: &mut dyn Session,
    nodes: &[NodeSettings],
    record: &Record,
    consequence: &str,
) -> Result<(), Refusal> {
    let Some(of_image) = record.architecture else { return Ok(()) };
    let others = nodes_of_another_architecture(session, nodes, of_image)?;
    if others.is_empty() {
        return Ok(());
    }
    let others = shortened(&fold_for_people(others));
    let message = format!("{consequence}: the image is for {of_image}, which is not the architecture of {others}");
    Err(Refusal::new(
        ErrorCode::BadData,
        message,
        "give them an image of their own: collective os import NAME SOURCE --arch ARCH",
    ))
}

/// Returns the names of those nodes that are known to have another architecture than this one.
pub(crate) fn nodes_of_another_architecture<'a>(
    session: &mut dyn Session,
    nodes: &'a [NodeSettings],
    architecture: Architecture,
) -> Result<Vec<&'a str>, Refusal> {
    let reported = nodes_reporting_another_architecture(session, architecture)?;
    let is_other = |node: &&NodeSettings| match architecture_of(&node.settings.attributes) {
        Some(own) => own != architecture,
        None => reported.contains(node.node.as_str()),
    };
    Ok(nodes.iter().filter(is_other).map(|node| node.node.as_str()).collect())
}

/// Returns the architecture that the attributes of a node name.
pub fn architecture_of(attributes: &Attributes) -> Option<Architecture> {
    attributes.get(ARCHITECTURE)?.parse().ok()
}

/// Returns the nodes whose firmware has reported a different architecture to a boot service.
fn nodes_reporting_another_architecture(
    session: &mut dyn Session,
    architecture: Architecture,
) -> Result<BTreeSet<String>, Refusal> {
    let servers = session.call(call::Profiles)?.servers;
    let services = &BootServices::of(session);
    let statuses: Vec<_> = std::thread::scope(|scope| {
        let ask = |addresses: &Vec<_>| addresses.iter().find_map(|at| services.status_with_architectures(*at).ok());
        let polls: Vec<_> = servers.values().map(|addresses| scope.spawn(move || ask(addresses))).collect();
        polls.into_iter().filter_map(|poll| poll.join().ok().flatten()).collect()
    });
    let reported = statuses.into_iter().flat_map(|status| status.architectures);
    Ok(reported.filter(|(word, _)| word != architecture.word()).flat_map(|(_, nodes)| nodes).collect())
}

/// Prints the attributes of these nodes that would not reach them with a profile.
pub fn warn_about_settings(session: &mut dyn Session, preview: &Preview, record: Option<&Record>, noderange: &str) {
    let of_overlay = [false, true].map(|are_private| preview.overlay.templates(are_private));
    let texts = preview.profile.templates.values().chain(of_overlay.iter().flat_map(BTreeMap::values));
    let templates: Vec<_> = texts.map(String::as_str).collect();
    let mut secrets = unused_secrets(session, noderange);
    let mut problems = Problems::default();
    for node in &preview.nodes {
        let attributes = with_secrets(node, secrets.remove(node.node.as_str()).unwrap_or_default());
        problems.add(node, unapplied(node.node.as_str(), &attributes, preview.profile.is_image(), &templates));
        if let Some(record) = record {
            problems.add(node, missing_in_image(node, record));
        }
    }
    print_warnings(session, &problems.into_warnings());
}

/// Returns the attributes of a node that the product would not apply to an image, each with the reason.
pub fn unapplied_of(session: &mut dyn Session, node: &NodeSettings) -> Vec<String> {
    let name = node.node.as_str();
    let attributes = with_secrets(node, unused_secrets(session, name).remove(name).unwrap_or_default());
    unapplied(name, &attributes, true, &[])
}

/// Returns the attributes of a node, with placeholders for its secrets and for these further ones.
fn with_secrets(node: &NodeSettings, more: Vec<String>) -> Attributes {
    let mut attributes = node.settings.attributes.clone();
    attributes.extend(node.secrets.iter().cloned().chain(more).map(|name| (name, HIDDEN.to_owned())));
    attributes
}

/// Returns the secrets without effect that each node has. The settings of a node name only those that it may receive.
fn unused_secrets(session: &mut dyn Session, noderange: &str) -> BTreeMap<String, Vec<String>> {
    let unused = DEFINITIONS.iter().filter(|it| it.effect() == Effect::None && schema::is_sealed(it.name));
    let names = unused.map(|definition| definition.name.to_owned()).collect();
    let request = call::Attributes { target: Target::Nodes(noderange.to_owned()), names, blame: false, stale: false };
    let mut found = BTreeMap::new();
    let nodes = session.call(request).map(|answer| answer.nodes).unwrap_or_else(|refusal| {
        session.note(Note::caution(format!("not checked whether the nodes have secrets without effect: {refusal}")));
        Vec::new()
    });
    for node in nodes {
        let set = node.attributes.iter().filter(|(_, it)| it.value.as_ref().is_some_and(|value| !value.is_empty()));
        found.insert(node.node, set.map(|(name, _)| name.to_string()).collect());
    }
    found
}

/// Returns what an image lacks to apply the attributes of a node.
fn missing_in_image(node: &NodeSettings, record: &Record) -> Vec<String> {
    let attributes = &node.settings.attributes;
    let mut problems = Vec::new();
    if attributes.get("ntp.servers").is_some_and(|servers| !servers.is_empty()) && !record.has_time_service() {
        problems.push(
            "ntp.servers: it has no effect, because the image has neither chrony nor systemd-timesyncd".to_owned(),
        );
    }
    for program in needed_programs(attributes).difference(&record.disk_programs) {
        problems.push(format!("disk.*: a partition needs {program}, which the image lacks"));
    }
    for module in needed_modules(node.node.as_str(), attributes) {
        if !record.modules.contains(module) {
            problems.push(format!("an interface needs the module {module}, which the image's kernel lacks"));
        }
    }
    problems
}
