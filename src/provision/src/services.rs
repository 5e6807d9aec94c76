//! Requests to the boot services of members.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::path::Path;

use collective_api::{ErrorCode, OsProfile, ProfileFile, Refusal, call};
use collective_boot::Status;

use crate::Session;

/// Carries requests to boot services through a member, for a client on another host.
pub trait Relay: std::fmt::Debug + Send + Sync {
    /// Sends a request, with content of the given length for an upload. Returns the body of the response.
    fn send(&self, service: SocketAddr, path: &str, content: Option<(u64, &mut dyn Read)>) -> io::Result<Vec<u8>>;

    /// Writes the body of a response of any size to `output`.
    fn download(&self, service: SocketAddr, path: &str, output: &mut dyn Write) -> io::Result<()> {
        output.write_all(&self.send(service, path, None)?)
    }
}

/// The route to the boot services: directly, or through a relay.
#[derive(Debug)]
pub struct BootServices {
    relay: Option<Box<dyn Relay>>,
}

impl BootServices {
    /// Returns the route that a session uses.
    pub fn of(session: &dyn Session) -> Self {
        Self { relay: session.relay() }
    }

    /// Returns which files a boot service has.
    pub fn status(&self, address: SocketAddr) -> io::Result<Status> {
        match &self.relay {
            Some(relay) => Ok(serde_json::from_slice(&relay.send(address, "status", None)?)?),
            None => collective_boot::status(address),
        }
    }

    /// Like [`Self::status`], with what the service does for a node.
    pub fn status_of_node(&self, address: SocketAddr, node: &str) -> io::Result<Status> {
        match &self.relay {
            Some(relay) => Ok(serde_json::from_slice(&relay.send(address, &format!("status?node={node}"), None)?)?),
            None => collective_boot::status_of_node(address, node),
        }
    }

    /// Like [`Self::status`], with the architectures of the nodes.
    pub fn status_with_architectures(&self, address: SocketAddr) -> io::Result<Status> {
        match &self.relay {
            Some(relay) => Ok(serde_json::from_slice(&relay.send(address, "status?architectures", None)?)?),
            None => collective_boot::status_with_architectures(address),
        }
    }

    /// Writes a file of a profile to `output`. The caller must verify it.
    pub fn fetch(&self, address: SocketAddr, file: &ProfileFile, output: &mut impl Write) -> io::Result<()> {
        match &self.relay {
            Some(relay) => relay.download(address, &format!("files/{}", file.sha256), output),
            None => collective_boot::fetch(address, file, output),
        }
    }

    /// Sends a file of a profile to the boot service of the member in use.
    pub fn upload(&self, address: SocketAddr, file: &ProfileFile, mut content: impl Read) -> io::Result<()> {
        match &self.relay {
            Some(relay) => {
                relay.send(address, &format!("files/{}", file.sha256), Some((file.bytes, &mut content))).map(drop)
            }
            None => collective_boot::upload(address, file, content),
        }
    }
}

/// Returns a small file of a profile from any boot service; none if no reachable one has it.
pub(crate) fn fetch_small(session: &mut dyn Session, file: &ProfileFile) -> Result<Option<Vec<u8>>, Refusal> {
    let services = BootServices::of(session);
    for address in addresses(session)? {
        let mut bytes = Vec::new();
        if services.fetch(address, file, &mut bytes).is_ok()
            && collective_boot::hash(&bytes[..]).is_ok_and(|found| found == *file)
        {
            return Ok(Some(bytes));
        }
    }
    Ok(None)
}

/// Copies a file of a profile from any boot service to a directory.
pub fn fetch_large(session: &mut dyn Session, profile: &OsProfile, name: &str, dir: &Path) -> Result<(), Refusal> {
    let missing = || Refusal::new(ErrorCode::BadData, format!("profile {} has no file {name}", profile.name), "");
    let file = profile.files.get(name).ok_or_else(missing)?;
    let services = BootServices::of(session);
    let path = dir.join(name);
    let mut cause = "no member runs a boot service".to_owned();
    for address in addresses(session)? {
        let fetched = File::create(&path).and_then(|mut output| services.fetch(address, file, &mut output));
        cause = match fetched.and_then(|()| File::open(&path)).and_then(collective_boot::hash) {
            Ok(found) if found == *file => return Ok(()),
            Ok(_) => "it has another SHA-256 hash".to_owned(),
            Err(error) => error.to_string(),
        };
    }
    Err(Refusal::new(
        ErrorCode::TryAgain,
        format!("cannot fetch {name} of {}: {cause}", profile.name),
        "collective os list",
    ))
}

/// Returns the addresses of all boot services, those of the member in use first.
pub fn addresses(session: &mut dyn Session) -> Result<Vec<SocketAddr>, Refusal> {
    let me = session.call(call::BootVersion)?.member;
    let mut servers = Vec::from_iter(session.call(call::Profiles)?.servers);
    servers.sort_by_key(|(member, _)| *member != me);
    Ok(servers.into_iter().flat_map(|(_, addresses)| addresses).collect())
}
