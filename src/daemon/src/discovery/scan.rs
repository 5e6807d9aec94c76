//! Runs `bmc scan`. It is a separate process, so that the daemon never parses what devices send.

use std::process::Stdio;

use collective_api::{ErrorCode, Refusal, Sighting, scan_range};
use collective_types::subnet::Subnet;
use serde::Deserialize;
use tokio::process::Command;
use tokio::sync::Semaphore;

use crate::actions::permissions;
use crate::machine::Interface;

/// Scans run one at a time, because each fills a part of the kernel's neighbour table.
static SCANNING: Semaphore = Semaphore::const_new(1);

/// The results of a scan.
#[derive(Debug, Deserialize)]
pub(crate) struct Scanned {
    pub(crate) machines: Vec<Sighting>,
    pub(crate) malformed: u64,
}

/// Scans a network, or only sends SSDP searches.
///
/// # Errors
/// [`ErrorCode::NotFound`] if no interface is in the network, unless that is `routed`.
pub(crate) async fn scan(network: Option<&str>, routed: bool, interfaces: &[Interface]) -> Result<Scanned, Refusal> {
    let network = network.map(scan_range).transpose()?;
    let is_local = |interface: &&Interface| match network {
        Some(network) => network.overlaps(Subnet::of(interface.ip, interface.prefix_bits)),
        None => interface.ip.is_ipv4() && !interface.ip.is_loopback() && !interface.is_inner,
    };
    let local: Vec<_> = interfaces.iter().filter(is_local).map(|interface| interface.ip.to_string()).collect();
    if local.is_empty() && !routed {
        return Err(Refusal::new(ErrorCode::NotFound, "this member has no address in that network", ""));
    }
    let failed = |cause: String| Refusal::new(ErrorCode::Failure, format!("cannot scan: bmc {cause}"), "");
    let mut command = Command::new(permissions::program("bmc").map_err(failed)?);
    command.arg("scan").args(network.map(|network| network.to_string()));
    command.args(local.iter().flat_map(|address| ["--ssdp", address]));
    let _permit = SCANNING.acquire().await;
    let output = command.env_clear().stdin(Stdio::null()).kill_on_drop(true).output().await;
    let output = output.map_err(|error| failed(format!("did not start: {error}")))?;
    let cause =
        |_| failed(format!("failed: {}", String::from_utf8_lossy(&output.stderr).lines().next().unwrap_or_default()));
    let Scanned { machines, malformed } = serde_json::from_slice(&output.stdout).map_err(cause)?;
    Ok(Scanned { machines: machines.into_iter().filter_map(Sighting::sanitized).collect(), malformed })
}
