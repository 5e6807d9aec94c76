//! The types of OS deployment: profiles, deployment states, and what the boot service exchanges with its daemon.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};

use collective_types::name::{MemberName, NodeName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::responses::schema;

/// The system user of the boot service. It may send the service's requests without being an administrator.
pub const BOOT_USER: &str = "collective-boot";
/// The template that every profile has: the iPXE script.
pub const BOOT_SCRIPT: &str = "boot.ipxe";
/// The attribute with the private key of the SSH certificate authority that a node trusts.
pub const SSH_AUTHORITY: &str = "secret.sshauthority";
/// The length of a deployment's ID. A ticket begins with that ID.
pub const DEPLOYMENT_ID_CHARS: usize = 16;

schema!(ProfilesSchema, "collective.profiles/1");
schema!(DeploymentsSchema, "collective.deployments/1");
schema!(BootVersionSchema, "collective.boot-version/1");
schema!(BootNodesSchema, "collective.boot-nodes/1");
schema!(BootSettingsSchema, "collective.boot-settings/1");

/// What booting a profile does to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ProfileKind {
    /// It writes the disk, so it boots only while a deployment is armed.
    Install,
    /// It runs from memory, and boots every time.
    Diskless,
}

impl ProfileKind {
    /// Returns the kind's name, as in its JSON form.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Install => "install",
            Self::Diskless => "diskless",
        }
    }
}

/// A large file of a profile. The database holds only its hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProfileFile {
    /// Its SHA-256 hash, in lowercase hexadecimal.
    pub sha256: String,
    /// Its size.
    pub bytes: u64,
}

/// Returns whether a text is a SHA-256 hash in lowercase hexadecimal, which is safe as a file name.
pub fn is_sha256(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// An OS profile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OsProfile {
    /// Its name.
    pub name: String,
    /// Whether it installs.
    pub kind: ProfileKind,
    /// Its large files, by name.
    #[serde(default)]
    pub files: BTreeMap<String, ProfileFile>,
    /// The text of its templates, by name. Lists of profiles omit them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub templates: BTreeMap<String, String>,
}

/// The OS profiles, and the members that serve them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Profiles {
    /// `collective.profiles/1`.
    pub schema: ProfilesSchema,
    /// Whether this member has no quorum, so that the list may be out of date.
    pub stale: bool,
    /// The profiles, without their templates.
    pub profiles: Vec<OsProfile>,
    /// The HTTP addresses of each member that has run the boot service.
    pub servers: BTreeMap<MemberName, Vec<SocketAddr>>,
}

/// How far a deployment is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum DeploymentState {
    /// The installer has reported success, or the profile is diskless.
    Done,
    /// The node has received the installer.
    Installing,
    /// The next network boot starts the installer.
    Waiting,
    /// The installer has reported a failure, or was started too often.
    Failed,
    /// It was cancelled, or something that it depended on has changed.
    Cancelled,
}

impl DeploymentState {
    /// All states.
    pub const ALL: [Self; 5] = [Self::Done, Self::Installing, Self::Waiting, Self::Failed, Self::Cancelled];

    /// Returns the state's name, as in its JSON form.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Installing => "installing",
            Self::Waiting => "waiting",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }

    /// Returns whether the node may still receive the installer.
    pub const fn is_armed(self) -> bool {
        matches!(self, Self::Installing | Self::Waiting)
    }
}

/// The last deployment of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Deployment {
    /// The node.
    pub node: NodeName,
    /// The profile.
    pub profile: String,
    /// How far it is.
    pub state: DeploymentState,
    /// Since when it has been in that state, in milliseconds since 1970.
    pub since_ms: u64,
    /// The member that served the installer last, while the node is installing.
    pub member: Option<MemberName>,
    /// The installer's last note, or why the deployment ended.
    pub detail: String,
}

/// The last deployments of nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Deployments {
    /// `collective.deployments/1`.
    pub schema: DeploymentsSchema,
    /// Whether this member has no quorum, so that the states may be out of date.
    pub stale: bool,
    /// One entry for each node that was ever deployed.
    pub nodes: Vec<Deployment>,
}

/// What an installer reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum InstallerReport {
    /// The OS is on the disk.
    Done,
    /// The installation has failed for this reason.
    Failed(String),
    /// A note on its progress.
    Progress(String),
    /// The public SSH host key of the installed OS.
    HostKey(String),
}

impl InstallerReport {
    /// Returns the kind of report, as in its JSON form.
    pub const fn word(&self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Failed(_) => "failed",
            Self::Progress(_) => "progress",
            Self::HostKey(_) => "host-key",
        }
    }
}

/// Tells the boot service whether it has to read its nodes again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BootVersion {
    /// `collective.boot-version/1`.
    pub schema: BootVersionSchema,
    /// The member that answers.
    pub member: MemberName,
    /// Whether it has no quorum.
    pub stale: bool,
    /// A text that changes with the database and the roster.
    pub version: String,
}

/// A network interface of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BootInterface {
    /// Its MAC addresses; a bond has several.
    pub hwaddrs: Vec<[u8; 6]>,
    /// Its address; none if another DHCP server assigns it.
    pub address: Option<Ipv4Addr>,
    /// Its netmask, if the address has one.
    pub netmask: Option<Ipv4Addr>,
    /// Its default gateway.
    pub gateway: Option<Ipv4Addr>,
    /// Its MTU.
    pub mtu: Option<u16>,
    /// The node's name on this network, if it has another one there.
    pub hostname: Option<String>,
    /// Whether the node may boot from it.
    pub bootable: bool,
    /// When its addresses were last set, in milliseconds since 1970.
    pub since_ms: u64,
    /// The names of its address in `/etc/hosts`.
    #[serde(default)]
    pub names: Vec<String>,
    /// The ID of its tagged VLAN.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vlan: Option<u16>,
}

/// The sender of a boot request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BootClient {
    /// Its source address.
    pub address: Ipv4Addr,
    /// The MAC address that it gave.
    pub hwaddr: Option<[u8; 6]>,
}

impl BootInterface {
    /// Returns whether a client is this interface. Every address that both have must agree, and there must be one.
    pub fn is_client(&self, client: BootClient) -> bool {
        let same_address = self.address.map(|address| address == client.address);
        let same_hwaddr = match client.hwaddr {
            Some(hwaddr) if !self.hwaddrs.is_empty() => Some(self.hwaddrs.contains(&hwaddr)),
            _ => None,
        };
        self.bootable && matches!((same_address, same_hwaddr), (Some(true), None | Some(true)) | (None, Some(true)))
    }
}

/// What the boot service needs to answer a node's DHCP requests and to recognise it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BootNode {
    /// The node.
    pub node: NodeName,
    /// Whether this member is one of its candidates.
    pub served: bool,
    /// Its interfaces.
    pub interfaces: Vec<BootInterface>,
    /// Its DNS domain, or empty.
    pub domain: String,
    /// Its name servers.
    pub dns: Vec<Ipv4Addr>,
    /// Its time servers.
    pub ntp: Vec<Ipv4Addr>,
    /// The profile that it would boot.
    pub profile: Option<String>,
    /// The ID of its last deployment.
    pub deployment: Option<String>,
}

/// The nodes whose names have the same hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BootBucket {
    /// The number of the bucket.
    pub index: usize,
    /// A number that changes with its nodes.
    pub digest: u64,
    /// All its nodes.
    pub nodes: Vec<BootNode>,
}

/// Some of the buckets that differ from those that the boot service has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BootNodes {
    /// `collective.boot-nodes/1`.
    pub schema: BootNodesSchema,
    /// The buckets.
    pub buckets: Vec<BootBucket>,
    /// Whether more differ.
    pub more: bool,
}

/// What a node boots, and the values for its templates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BootSettings {
    /// `collective.boot-settings/1`.
    pub schema: BootSettingsSchema,
    /// Whether this member has no quorum.
    pub stale: bool,
    /// The profile; none if the node boots from its disk. An installer has its templates only for a valid ticket.
    pub profile: Option<OsProfile>,
    /// The members that may serve the node.
    pub candidates: Vec<MemberName>,
    /// The node's groups.
    pub groups: Vec<String>,
    /// Its attributes without secrets. For a valid ticket they include `crypted.*`.
    pub attributes: BTreeMap<String, String>,
    /// The public key of its SSH certificate authority.
    pub ssh_authority: Option<String>,
}
