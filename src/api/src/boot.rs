//! The requests and responses between the boot service and its daemon.

mod dns;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use collective_types::name::{MemberName, NodeName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::dns::{BootAddress, NameServer, parse_zones};
use crate::responses::schema;
use crate::{ErrorCode, OsProfile, Refusal, TpmPin, Trust};

/// The system user of the boot service. It may send the service's requests without being an administrator.
pub const BOOT_USER: &str = "collective-boot";
/// The attribute with the private key of the SSH certificate authority that a node trusts.
pub const SSH_AUTHORITY: &str = "secret.sshauthority";
/// The attribute with the authority before the last rotation, with which members still log in.
pub const OLD_SSH_AUTHORITY: &str = "secret.oldsshauthority";
/// The attribute with the key that encrypts the private files of overlays.
pub const OVERLAY_KEY: &str = "secret.overlaykey";
/// The attribute that makes a node boot through shim and GRUB.
pub const SECURE_BOOT: &str = "deployment.secureboot";
/// The action that sends a node its overlay, its secrets and its host certificate over SSH.
pub const SYNC_ACTION: &str = "os-sync";
/// The action that compares the files of a running node with its overlay.
pub const DIFF_ACTION: &str = "os-diff";
/// The families of the secrets that a node may receive in its overlay.
pub const NODE_SECRETS: [&str; 2] = ["crypted.", "custom.nodesecret."];
/// The length of a deployment's ID. A ticket begins with that ID, or with the boot ID of a diskless node.
pub const DEPLOYMENT_ID_CHARS: usize = 16;

schema!(ProfileSettingsSchema, "collective.profile-settings/1");
schema!(BootVersionSchema, "collective.boot-version/1");
schema!(BootNodesSchema, "collective.boot-nodes/1");
schema!(BootSettingsSchema, "collective.boot-settings/1");

/// What an installer or a booting OS reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum InstallerReport {
    /// The OS is on the disk, or a diskless one is running.
    Done,
    /// The OS is running.
    Running,
    /// The boot service has served this template to an installer that is not known to report.
    Fetched(String),
    /// It has failed. The first line is the reason, and further lines are the end of its log.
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
            Self::Running => "running",
            Self::Fetched(_) => "fetched",
            Self::Failed(_) => "failed",
            Self::Progress(_) => "progress",
            Self::HostKey(_) => "host-key",
        }
    }
}

/// Whether a member has the whole database. A complete copy may still be out of date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Completeness {
    /// It has founded its collective, or has received all data from it.
    #[default]
    Complete,
    /// It waits to join, has not finished its first sync, or is restoring lost data.
    Incomplete,
    /// It has left, was removed or was superseded, so it receives no changes any more.
    Retired,
}

impl Completeness {
    /// Checks that the absence of a node or a value from the copy means something.
    ///
    /// # Errors
    /// When the copy is not complete. Another member may have one.
    pub fn require(self) -> Result<(), Refusal> {
        let message = match self {
            Self::Complete => return Ok(()),
            Self::Incomplete => "this member does not have the whole database yet",
            Self::Retired => "this server is no longer a member of its collective",
        };
        Err(Refusal::new(ErrorCode::TryAgain, message, "for details: collective status"))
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
    /// Whether it has the whole database.
    #[serde(default)]
    pub completeness: Completeness,
    /// A text that changes when the daemon starts or joins, which are the only times at which it can lose data.
    #[serde(default)]
    pub session: String,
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
    /// When its names were last set, in milliseconds since 1970.
    #[serde(default)]
    pub named_ms: u64,
    /// The members that are its name servers, if the node has no `dns.servers`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dns: Vec<Ipv4Addr>,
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
    /// Whether it belongs to another site than this member.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remote: bool,
    /// When it got its name, in milliseconds since 1970.
    #[serde(default)]
    pub named_ms: u64,
    /// Its interfaces.
    pub interfaces: Vec<BootInterface>,
    /// The address and name of its BMC, if that is none of its interfaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bmc: Option<BootInterface>,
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
    /// The beginning of the tickets of its diskless boots. A rename does not change it.
    #[serde(default)]
    pub boot_id: String,
    /// When its present state times out, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline_ms: Option<u64>,
    /// Whether it boots through shim and GRUB instead of iPXE.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub secure_boot: bool,
    /// The boot ID of its OS, if that is running and has a trusted host key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running_boot_id: Option<String>,
}

impl BootNode {
    /// Returns the name servers for one of its interfaces.
    pub fn dns_for<'a>(&'a self, interface: &'a BootInterface) -> &'a [Ipv4Addr] {
        if self.dns.is_empty() { &interface.dns } else { &self.dns }
    }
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
    /// All reservations of temporary addresses.
    #[serde(default)]
    pub leases: Vec<TemporaryLease>,
}

/// A pool address that is reserved for a machine that matches no node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TemporaryLease {
    /// The address.
    pub address: Ipv4Addr,
    /// The MAC address of the machine; none if something else uses the address.
    pub hwaddr: Option<[u8; 6]>,
    /// When the reservation ends, in milliseconds since 1970.
    pub until_ms: u64,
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
    /// Its attributes without secrets. For the ticket of an installer that is no image, they include `crypted.*`.
    pub attributes: BTreeMap<String, String>,
    /// The public key of its SSH certificate authority.
    pub ssh_authority: Option<String>,
    /// The boot ID of its OS, if that is running and has a trusted host key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running_boot_id: Option<String>,
}

/// A profile with its templates, and the values to render them with.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProfileSettings {
    /// `collective.profile-settings/1`.
    pub schema: ProfileSettingsSchema,
    /// The profile, if one was requested.
    pub profile: Option<OsProfile>,
    /// The public key of the SSH certificate authority of the group `everything`.
    pub ssh_authority: Option<String>,
    /// The requested nodes.
    pub nodes: Vec<NodeSettings>,
}

/// What is stored about the OS of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeSettings {
    /// The node.
    pub node: NodeName,
    /// The values for its templates, without a profile.
    pub settings: BootSettings,
    /// The names of its secrets that the private templates of an overlay may use.
    pub secrets: Vec<String>,
    /// The last SSH host key that a trusted boot has reported.
    pub trusted_host_key: Option<String>,
    /// The SSH host key of its last boot, if that is not trusted, or not yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub untrusted_host_key: Option<String>,
    /// The TPM by which it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pin: Option<TpmPin>,
    /// How it is recognized; none if no machine would get its secrets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trust: Option<Trust>,
    /// Why nobody may log in to it: its IP address belongs to another node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login_refusal: Option<Refusal>,
    /// The end of the log of its last boot or installation, if that has failed.
    pub log: String,
}
