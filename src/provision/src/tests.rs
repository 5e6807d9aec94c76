//! Tests the checks against a member and a boot service that exist only in memory.

mod deployments;
mod image_files;
mod overlays;
mod pins;
mod versions;

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::net::SocketAddr;

use collective_api::answers::ProfileVersions;
use collective_api::operation::DeployMode;
use collective_api::revision::VersionStatus;
use collective_api::{
    AttributeValue, Attributes, BOOT_SCRIPT, BootSettings, BootVersion, Deployment, Deployments, Done,
    EntityAttributes, ErrorCode, IMAGE_FILE, NodeSettings, Nodes, Note, OVERLAY_FILE, OVERLAY_KEY, OVERLAYS, OsProfile,
    PinState, ProfileFile, ProfileKind, ProfileSettings, ProfileVersion, Profiles, Refusal, Request, Response, TpmPin,
    VersionRole, call, stored_name,
};
use collective_boot::RECORD_FILE;
use collective_boot::overlay::{Content, Entry, Overlay};
use collective_image::{Architecture, Record};
use serde_json::json;

use crate::Session;
use crate::preflight::{BootMethod, Preflight};
use crate::services::Relay;

const KEY: &str = "the key of overlays";
const UNKNOWN_GROUP: &str = "@typo";
/// A template that renders only for a node with `location.rack`.
const NEEDS_RACK: &str = "{{ node.location.rack }}";

/// A member with the image `compute`, and the nodes `ant` and `bee`.
#[derive(Default)]
struct Bench {
    /// The attributes of each node.
    nodes: BTreeMap<String, BTreeMap<String, String>>,
    profiles: BTreeMap<String, OsProfile>,
    /// The profiles that are not the current ones, by their versions.
    earlier: BTreeMap<String, OsProfile>,
    service: BootService,
    denies_secrets: bool,
    /// The version that a rollback would make of the stored ones.
    combination: Option<String>,
    /// The stored version that a rollback would return to.
    target: Option<String>,
    /// The released version of `compute`, if the newest one is staged.
    released: Option<String>,
    /// The node that is known by its TPM.
    pinned: Option<&'static str>,
    deployments: Vec<Deployment>,
    notes: Vec<String>,
}

#[derive(Clone, Debug, Default)]
struct BootService {
    /// The content for each hash.
    files: BTreeMap<String, Vec<u8>>,
    serves_dhcp: bool,
}

/// Returns the record of an image without faults.
fn record() -> Record {
    let disk_programs = ["blkdiscard", "mdadm"].map(str::to_owned).into();
    Record { architecture: Some(Architecture::X86_64), disk_programs, ..Record::default() }
}

/// Returns an overlay of templates. Those whose names end in `key` are private.
fn overlay(templates: &[(&str, &str)]) -> Overlay {
    let mut overlay = Overlay::default();
    for &(path, text) in templates {
        let mode = if path.ends_with("key") { 0o400 } else { 0o644 };
        let entry = Entry { mode, owner: "root:root".to_owned(), content: Content::Template(text.into()) };
        overlay.entries.insert(path.to_owned(), entry);
    }
    overlay
}

impl Bench {
    fn new() -> Self {
        Self::with_image(&record(), &[])
    }

    fn with_image(record: &Record, templates: &[(&str, &str)]) -> Self {
        let mut bench = Self::default();
        bench.set("ant", "net.hwaddr=02:00:00:00:00:01");
        bench.set("bee", "net.hwaddr=02:00:00:00:00:02");
        let image = bench.upload_image(record, templates);
        bench.profiles.insert(image.name.clone(), image);
        bench
    }

    /// Sets attributes, given as `NAME=VALUE` with blanks between them.
    fn set(&mut self, node: &str, attributes: &str) {
        let pairs = attributes.split_whitespace().map(|word| word.split_once('=').expect("an assignment"));
        self.nodes.entry(node.to_owned()).or_default().extend(pairs.map(|(name, value)| (name.into(), value.into())));
    }

    fn upload(&mut self, content: Vec<u8>) -> ProfileFile {
        let file = collective_boot::hash(&content[..]).expect("a hash");
        self.service.files.insert(file.sha256.clone(), content);
        file
    }

    /// Returns a version of a named overlay, whose file the boot service has.
    fn upload_overlay(&mut self, name: &str, overlay: Overlay) -> OsProfile {
        let files = [(OVERLAY_FILE.to_owned(), self.upload(overlay.into_stored(KEY)))].into();
        OsProfile { name: name.to_owned(), kind: ProfileKind::Diskless, files, templates: BTreeMap::new() }
    }

    /// Returns a version of `compute`, whose files the boot service has. Each record has its own root file system.
    fn upload_image(&mut self, record: &Record, templates: &[(&str, &str)]) -> OsProfile {
        let mut image = self.upload_overlay("compute", overlay(templates));
        image.files.insert(IMAGE_FILE.to_owned(), self.upload(format!("{record:?}").into()));
        image.files.insert(RECORD_FILE.to_owned(), self.upload(json!(record).to_string().into()));
        image.templates.insert(BOOT_SCRIPT.to_owned(), "# passes deployment.wipedisks on".to_owned());
        image
    }

    fn add_overlay(&mut self, name: &str, templates: &[(&str, &str)]) {
        let profile = self.upload_overlay(name, overlay(templates));
        self.profiles.insert(name.to_owned(), profile);
    }

    /// Returns the stored version of `compute`.
    fn image(&mut self) -> &mut OsProfile {
        self.profiles.get_mut("compute").expect("the image")
    }

    /// Runs checks, and returns their notes.
    fn check(&mut self, preflight: &Preflight) -> Result<String, Refusal> {
        self.notes.clear();
        preflight.run(self).map(|()| self.notes.join("\n"))
    }

    /// Expands a list of names and `ATTRIBUTE=VALUE`.
    fn select(&self, noderange: &str) -> Vec<NodeSettings> {
        let mut selected = Vec::new();
        for (node, attributes) in &self.nodes {
            let matches = |term: &str| match term.split_once('=') {
                Some((name, value)) => attributes.get(name).is_some_and(|found| found == value),
                None => term == node || term == "@everything",
            };
            if noderange.split(',').any(matches) {
                selected.push(NodeSettings {
                    node: node.parse().expect("a name"),
                    settings: BootSettings {
                        attributes: attributes.clone(),
                        candidates: vec!["mgt1".parse().expect("a name")],
                        ..BootSettings::default()
                    },
                    secrets: Vec::new(),
                    trusted_host_key: None,
                    untrusted_host_key: None,
                    pin: (self.pinned == Some(node.as_str()))
                        .then(|| TpmPin { key: "tpm".to_owned(), state: PinState::Enforced }),
                    trust: None,
                    login_refusal: None,
                    log: String::new(),
                });
            }
        }
        selected
    }

    fn versions(&self) -> Vec<ProfileVersion> {
        let current = self.profiles.values().map(|profile| (VersionRole::Current, profile));
        let all = current.chain(self.earlier.values().map(|profile| (VersionRole::Older, profile)));
        all.map(|(role, it)| ProfileVersion { version: it.version(), role, profile: it.clone() }).collect()
    }

    fn statuses(&self) -> Vec<VersionStatus> {
        let status = |it: ProfileVersion| {
            let state = match (it.role, &self.released) {
                (VersionRole::Current, None) => "released",
                (_, Some(released)) if *released == it.version => "released",
                (VersionRole::Current, _) => "staged",
                _ => "retired",
            };
            let status = json!({
                "name": it.profile.name, "version": it.version, "state": state, "assigned": 0, "running": 0, "failed": 0,
            });
            serde_json::from_value(status).expect("a status")
        };
        self.versions().into_iter().map(status).collect()
    }

    fn profile(&self, name: String) -> Result<OsProfile, Refusal> {
        let stored =
            self.profiles.get(stored_name(&name)).ok_or_else(|| Refusal::new(ErrorCode::NotFound, &name, ""))?;
        let kind = if DeployMode::from_name(&name) == DeployMode::Boot { stored.kind } else { ProfileKind::Install };
        Ok(OsProfile { name, kind, ..stored.clone() })
    }
}

impl Session for Bench {
    fn send(&mut self, request: Request) -> Result<Response, Refusal> {
        let member = "mgt1".parse().expect("a name");
        Ok(match request {
            Request::Expand(call::Expand { expression, .. }) if expression == UNKNOWN_GROUP => {
                Refusal::new(ErrorCode::NotFound, "no such group", "").into()
            }
            Request::Expand(call::Expand { expression, .. }) => Response::Nodes(Nodes {
                nodes: self.select(&expression).into_iter().map(|found| found.node).collect(),
                ..Nodes::default()
            }),
            Request::Profiles => Response::Profiles(Profiles {
                profiles: self.profiles.values().cloned().collect(),
                versions: self.versions(),
                servers: [(member, vec![SocketAddr::from(([127, 0, 0, 1], 0))])].into(),
                ..Profiles::default()
            }),
            Request::ProfileSettings(call::ProfileSettings { version: version @ Some(_), .. })
                if version == self.combination =>
            {
                Refusal::new(ErrorCode::NotFound, "no such version", "").into()
            }
            Request::ProfileSettings(call::ProfileSettings { version: Some(version), .. })
                if self.earlier.contains_key(&version) =>
            {
                let profile = self.earlier.get(&version).cloned();
                Response::ProfileSettings(ProfileSettings { profile, ..ProfileSettings::default() })
            }
            Request::ProfileSettings(call::ProfileSettings { profile, nodes, .. }) => {
                Response::ProfileSettings(ProfileSettings {
                    profile: profile.map(|name| self.profile(name)).transpose()?,
                    nodes: self.select(&nodes.unwrap_or_default()),
                    ..ProfileSettings::default()
                })
            }
            Request::BootVersion => Response::BootVersion(BootVersion {
                schema: Default::default(),
                member,
                stale: false,
                completeness: Default::default(),
                session: String::new(),
                version: String::new(),
            }),
            Request::Attributes { names, .. } => attributes_response(&self.nodes, &names),
            Request::Deployments(_) => {
                Response::Deployments(Deployments { nodes: self.deployments.clone(), ..Deployments::default() })
            }
            Request::ProfileVersions(_) => {
                Response::ProfileVersions(ProfileVersions { versions: self.statuses(), ..ProfileVersions::default() })
            }
            Request::GroupAttributes { .. } => Response::Attributes(Attributes::default()),
            Request::Reveal { .. } if self.denies_secrets => Refusal::new(ErrorCode::Permission, "denied", "").into(),
            Request::Reveal(call::Reveal { names, .. }) => {
                attributes_response(&[("everything".into(), [(OVERLAY_KEY.into(), KEY.into())].into())].into(), &names)
            }
            Request::Preview { .. } => {
                let version = self.combination.as_deref().or(self.target.as_deref()).unwrap_or("1");
                let changes = vec![format!("compute@{version}")];
                Response::Done(Done { changes, ..Done::default() })
            }
            other => panic!("unexpected request: {other:?}"),
        })
    }

    fn note(&mut self, note: Note) {
        self.notes.push(note.to_string());
    }

    fn relay(&self) -> Option<Box<dyn Relay>> {
        Some(Box::new(self.service.clone()))
    }
}

fn attributes_response(entities: &BTreeMap<String, BTreeMap<String, String>>, names: &[String]) -> Response {
    let mut response = Attributes::default();
    for (node, all) in entities {
        let mut attributes = BTreeMap::new();
        for (name, value) in all.iter().filter(|(name, _)| names.is_empty() || names.contains(name)) {
            let value = AttributeValue { value: Some(value.clone()), ..AttributeValue::default() };
            attributes.insert(name.parse().expect("a name"), value);
        }
        response.nodes.push(EntityAttributes { node: node.clone(), attributes });
    }
    Response::Attributes(response)
}

impl Relay for BootService {
    fn send(&self, _: SocketAddr, path: &str, _: Option<(u64, &mut dyn Read)>) -> io::Result<Vec<u8>> {
        if let Some(hash) = path.strip_prefix("files/") {
            return self.files.get(hash).cloned().ok_or_else(|| io::ErrorKind::NotFound.into());
        }
        let mut status = json!({ "member": "mgt1", "networks": ["10.0.0.0/24"], "files": {} });
        status["serves_dhcp"] = self.serves_dhcp.into();
        for (hash, content) in &self.files {
            status["files"][&hash[..16]] = json!({ "ready": true, "bytes": content.len() });
        }
        Ok(status.to_string().into())
    }
}

/// Asserts that checks have passed, or else have failed with `bad-data` for this cause.
#[track_caller]
fn assert_verdict(verdict: Result<String, Refusal>, cause: Option<&str>) {
    match (verdict, cause) {
        (Ok(_), None) => {}
        (Err(refusal), Some(cause)) if refusal.code == ErrorCode::BadData && refusal.message.contains(cause) => {}
        (verdict, _) => panic!("expected {cause:?}, found {verdict:?}"),
    }
}
