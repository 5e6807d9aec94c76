//! Requests to the boot services of members.

use std::io::{self, Read};
use std::net::SocketAddr;

use collective_api::ProfileFile;
use collective_boot::Status;

use crate::context::{Context, Dialer, runtime};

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

    /// Returns a small file of a profile.
    pub(super) fn fetch(&self, address: SocketAddr, file: &ProfileFile) -> io::Result<Vec<u8>> {
        match &self.relay {
            Some(dialer) => relay(dialer, address, &format!("files/{}", file.sha256), None),
            None => collective_boot::fetch(address, file),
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
