//! Keeps the table of nodes and the catalog of profiles equal to the last complete copy of the member's database.

mod changes;

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::thread::sleep;
use std::time::{Duration, Instant};

use collective_api::{BootVersion, Completeness, Profiles, Refusal, call};

use self::changes::Changes;
use crate::hosts::HostsVersion;
use crate::{Catalog, Pool, Service, lock, read, write};

/// How often the daemon is asked whether anything has changed.
const POLL_EVERY: Duration = Duration::from_millis(40);
/// The pause after the daemon did not answer, and while deliveries wait for their turn.
const RETRY_AFTER: Duration = Duration::from_millis(500);

pub(crate) fn run(service: &Service) {
    let mut last_error = None;
    let mut has_registered = false;
    loop {
        let began = Instant::now();
        let error = update(service).and_then(|()| register(service, &mut has_registered));
        let error = error.err().map(|refusal| refusal.message);
        if error != last_error {
            eprintln!("{}", error.as_deref().unwrap_or("following the database again"));
        }
        // In a mass boot, each report changes the database, and each update resends its bucket.
        let slows_down = error.is_some() || service.deliveries.has_backlog();
        // Sleep longer after a slow update, so that constant changes cost the daemon about half a CPU.
        sleep(if slows_down { RETRY_AFTER } else { POLL_EVERY.max(began.elapsed()).min(RETRY_AFTER) });
        last_error = error;
    }
}

/// The last update of the table and the catalog.
#[derive(Default)]
pub(crate) struct LastUpdate {
    /// The version of the database that they show.
    version: String,
    began: Option<Instant>,
    error: Option<Refusal>,
    /// The hosts that were last passed to the DNS server.
    hosts: Option<HostsVersion>,
}

/// Reads what had changed before this call. Callers that wait at the same time share one update.
pub(crate) fn update(service: &Service) -> Result<(), Refusal> {
    let called = Instant::now();
    let mut last = lock(&service.last_update);
    if last.began < Some(called) {
        last.began = Some(Instant::now());
        let has_quorum = read_changes(service, &mut last);
        service.is_current.store(has_quorum == Ok(true), Ordering::Relaxed);
        last.error = has_quorum.err();
    }
    last.error.clone().map_or(Ok(()), Err)
}

/// Updates the service from one version of the database. Returns whether the member has quorum.
fn read_changes(service: &Service, last: &mut LastUpdate) -> Result<bool, Refusal> {
    let found = service.daemon.call(call::BootVersion)?;
    if found.completeness == Completeness::Complete && found.version == last.version {
        return Ok(!found.stale);
    }

    // The service reports its status under the member's name, also while it has no complete copy.
    write(&service.catalog)
        .get_or_insert_with(|| Catalog { member: found.member.clone(), profiles: Profiles::default() });
    if found.completeness == Completeness::Retired {
        forget_nodes(service, last);
    }

    let known = read(&service.table).digests.clone();
    apply(service, last, &found, Changes::read(&service.daemon, &found, known)?);
    Ok(!found.stale)
}

fn apply(service: &Service, last: &mut LastUpdate, found: &BootVersion, changes: Changes) {
    let catalog = Catalog { member: found.member.clone(), profiles: changes.profiles };
    *write(&service.catalog) = Some(catalog.clone());
    let conflicts = write(&service.table).update(changes.buckets);
    if let Some(first) = conflicts.first() {
        eprintln!(
            "{first}; the address stays with the node that had it first, and neither node can be \
            installed until this is fixed"
        );
    }
    service.leases.set_stored(changes.leases);
    last.version.clone_from(&found.version);

    let Some(server) = &service.dns else { return };
    let table = read(&service.table);
    let hosts = Some(HostsVersion::of(&table, &catalog));
    // Most writes change no name and no address.
    if last.hosts != hosts {
        last.hosts = hosts;
        server.update(Some((table.nodes().cloned().collect(), catalog)));
    }
}

/// Stops serving the nodes of a collective that this server has left. It would never learn of their changes.
fn forget_nodes(service: &Service, last: &mut LastUpdate) {
    last.version.clear();
    write(&service.table).clear();
    if let Some(server) = &service.dns
        && last.hosts.take().is_some()
    {
        server.update(None);
    }
}

/// Publishes the networks and pools after a start, and the addresses for HTTP and DNS whenever they have changed.
fn register(service: &Service, has_registered: &mut bool) -> Result<(), Refusal> {
    let addresses: Vec<_> = if service.listen.ip().is_unspecified() {
        read(&service.addresses).iter().map(|local| SocketAddr::from((local.address, service.listen.port()))).collect()
    } else {
        vec![service.listen]
    };
    let dns = service.dns.as_ref().map(|server| server.description(service));
    let (is_published, is_dns_published) = match &*read(&service.catalog) {
        Some(Catalog { member, profiles }) if service.is_current() => {
            (profiles.servers.get(member) == Some(&addresses), profiles.name_servers.get(member) == dns.as_ref())
        }
        _ => return Ok(()),
    };
    // After joining another collective, the member must publish its networks and addresses again.
    if !*has_registered || !is_published || !is_dns_published {
        let networks = service.options.networks.iter().map(ToString::to_string).collect();
        let pools = service.options.pools.iter().map(Pool::ends).collect();
        service.daemon.call(call::RegisterBootNetworks { networks, pools, dns })?;
        *has_registered = true;
        service.leases.set_published();
    }
    if !is_published {
        service.daemon.call(call::RegisterBootServer { addresses })?;
    }
    Ok(())
}
