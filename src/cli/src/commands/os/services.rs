//! Requests to the boot services of members.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::path::Path;

use collective_api::{ErrorCode, OsProfile, ProfileFile, call};
use collective_boot::Status;

use crate::context::{ANSWER_TIMEOUT, Context, Dialer, Failure, refuse, runtime};

/// The way to the boot services: directly, or through the member that a client on another host uses.
pub(crate) struct BootServices {
    relay: Option<Dialer>,
}

impl BootServices {
    pub(crate) fn of(cx: &Context<'_, '_>) -> Self {
        Self { relay: cx.hosts().map(|_| cx.dialer()) }
    }

    /// Returns which files a boot service has.
    pub(super) fn status(&self, address: SocketAddr) -> io::Result<Status> {
        match &self.relay {
            Some(dialer) => Ok(serde_json::from_slice(&relay(dialer, address, "status", None)?)?),
            None => collective_boot::status(address),
        }
    }

    /// Like [`Self::status`], with what the service does for a node.
    pub(super) fn status_of_node(&self, address: SocketAddr, node: &str) -> io::Result<Status> {
        match &self.relay {
            Some(dialer) => Ok(serde_json::from_slice(&relay(dialer, address, &format!("status?node={node}"), None)?)?),
            None => collective_boot::status_of_node(address, node),
        }
    }

    /// Like [`Self::status`], with the architectures of the nodes.
    pub(super) fn status_with_architectures(&self, address: SocketAddr) -> io::Result<Status> {
        match &self.relay {
            Some(dialer) => Ok(serde_json::from_slice(&relay(dialer, address, "status?architectures", None)?)?),
            None => collective_boot::status_with_architectures(address),
        }
    }

    /// Writes a file of a profile to `output`. The caller must verify it.
    fn fetch(&self, address: SocketAddr, file: &ProfileFile, output: &mut impl Write) -> io::Result<()> {
        match &self.relay {
            Some(dialer) => output.write_all(&relay(dialer, address, &format!("files/{}", file.sha256), None)?),
            None => collective_boot::fetch(address, file, output),
        }
    }

    /// Sends a file of a profile to the boot service of the member in use.
    pub(super) fn upload(&self, address: SocketAddr, file: &ProfileFile, mut content: impl Read) -> io::Result<()> {
        match &self.relay {
            Some(dialer) => {
                relay(dialer, address, &format!("files/{}", file.sha256), Some((file.bytes, &mut content))).map(drop)
            }
            None => collective_boot::upload(address, file, content),
        }
    }
}

/// Returns a small file of a profile from any boot service; none if no reachable one has it.
pub(super) fn fetch_small(cx: &mut Context<'_, '_>, file: &ProfileFile) -> Result<Option<Vec<u8>>, Failure> {
    let services = BootServices::of(cx);
    for address in addresses(cx)? {
        let mut bytes = Vec::new();
        if services.fetch(address, file, &mut bytes).is_ok() && collective_boot::hash(&bytes[..])? == *file {
            return Ok(Some(bytes));
        }
    }
    Ok(None)
}

/// Copies a file of a profile from any boot service to a directory.
pub(super) fn fetch_large(
    cx: &mut Context<'_, '_>,
    profile: &OsProfile,
    name: &str,
    dir: &Path,
) -> Result<(), Failure> {
    let missing = || refuse(ErrorCode::BadData, format!("profile {} has no file {name}", profile.name), "");
    let file = profile.files.get(name).ok_or_else(missing)?;
    let services = BootServices::of(cx);
    let path = dir.join(name);
    let mut cause = "no member runs a boot service".to_owned();
    for address in addresses(cx)? {
        cause = match services.fetch(address, file, &mut File::create(&path)?) {
            Ok(()) if collective_boot::hash(File::open(&path)?)? == *file => return Ok(()),
            Ok(()) => "it has another SHA-256 hash".to_owned(),
            Err(error) => error.to_string(),
        };
    }
    Err(refuse(ErrorCode::TryAgain, format!("cannot fetch {name} of {}: {cause}", profile.name), "collective os list"))
}

/// Returns the addresses of all boot services, those of the member in use first.
pub(super) fn addresses(cx: &mut Context<'_, '_>) -> Result<Vec<SocketAddr>, Failure> {
    let me = cx.call(call::BootVersion, ANSWER_TIMEOUT)?.member;
    let mut servers = Vec::from_iter(cx.call(call::Profiles, ANSWER_TIMEOUT)?.servers);
    servers.sort_by_key(|(member, _)| *member != me);
    Ok(servers.into_iter().flat_map(|(_, addresses)| addresses).collect())
}

fn relay(
    dialer: &Dialer,
    service: SocketAddr,
    path: &str,
    content: Option<(u64, &mut dyn Read)>,
) -> io::Result<Vec<u8>> {
    runtime()?.block_on(async {
        let mut client = dialer.connect().await.map_err(io::Error::other)?;
        Ok(client.relay_to_boot_service(service, path, content).await?.into())
    })
}
