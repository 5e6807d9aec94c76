//! `collective discover scan`: searches a network for BMCs, from each member that has an address in it.

use std::collections::BTreeMap;
use std::time::Duration;

use collective_api::{Discovered, ErrorCode, Note, Refusal, Request, call, scan_range};
use collective_types::name::MemberName;
use collective_types::subnet::Subnet;
use futures_util::future::join_all;

use crate::context::{Context, Dialer, Failure, runtime};
use crate::membership::live_members;
use crate::permissions::check_permission;
use crate::progress::ProgressLine;

/// A network is scanned in parts with this prefix length, each of which is a step of the progress bar.
const PART_BITS: u8 = 24;
/// How long a part may take, behind the scans of other users.
const PART_TIMEOUT: Duration = Duration::from_secs(60);

/// Scans, and lists the machines in the network.
pub(super) fn run(cx: &mut Context<'_, '_>, network: Option<&str>) -> Result<u8, Failure> {
    let network = network.map(scan_range).transpose()?;
    let malformed = scan(cx, network)?;
    let mut found = Discovered { malformed, ..super::discovered(cx)? };
    if let Some(network) = network {
        found.machines.retain(|machine| machine.sighting.address.is_some_and(|address| network.contains(address)));
    }
    super::print(cx, found, "no BMC responded")
}

/// Scans a network, or only by SSDP. Returns the number of malformed responses.
pub(super) fn scan(cx: &mut Context<'_, '_>, network: Option<Subnet>) -> Result<u64, Failure> {
    check_permission(cx, Request::Scan(call::Scan { network: None, routed: false }))?;
    let members: Vec<_> = live_members(cx)?.into_iter().flatten().collect();
    let parts = network.map_or_else(|| vec![None], |network| split(network).into_iter().map(Some).collect());
    let (runtime, dialer, limit) = (runtime()?, cx.dialer(), cx.timeout.unwrap_or(PART_TIMEOUT));
    let line = ProgressLine::new(cx);
    let (mut bmcs, mut malformed, mut failures) = (0, 0, BTreeMap::new());
    for (done, part) in parts.iter().enumerate() {
        let network = part.map(|part| part.to_string());
        let text = format!("scanning {}; BMCs so far: {bmcs}", network.as_deref().unwrap_or("by SSDP"));
        line.show(done as u64, parts.len() as u64, &text);
        let scans = members.iter().map(|member| scan_from(&dialer, member, network.clone(), limit));
        let mut found = Vec::new();
        for (member, result) in members.iter().zip(runtime.block_on(join_all(scans))) {
            match result {
                Ok(machines) => found.push(machines),
                Err(refusal) if refusal.code == ErrorCode::NotFound => {}
                Err(refusal) => drop(failures.insert(member, refusal.message)),
            }
        }
        if found.is_empty() {
            found.push(cx.call(call::Scan { network, routed: true }, PART_TIMEOUT)?);
        }
        bmcs += found.iter().map(|found| found.machines.len()).max().unwrap_or_default();
        malformed += found.iter().map(|found| found.malformed).max().unwrap_or_default();
    }
    drop(line);
    failures.iter().try_for_each(|(member, why)| cx.note(Note::caution(format!("{member} did not scan: {why}"))))?;
    Ok(malformed)
}

async fn scan_from(
    dialer: &Dialer,
    member: &MemberName,
    network: Option<String>,
    limit: Duration,
) -> Result<Discovered, Refusal> {
    let request = Request::At(call::At {
        member: member.clone(),
        call: Box::new(Request::Scan(call::Scan { network, routed: false })),
    });
    dialer.connect().await?.request(&request, limit).await?.try_into()
}

fn split(network: Subnet) -> Vec<Subnet> {
    let firsts = network.ipv4_addresses().into_iter().flatten().step_by(1 << (32 - PART_BITS));
    let parts: Vec<_> = firsts.map(|first| Subnet::of(first.into(), PART_BITS)).collect();
    if parts.len() > 1 { parts } else { vec![network] }
}
