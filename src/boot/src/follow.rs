//! Keeps the table of nodes and the catalog of profiles equal to the member's database.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::thread::sleep;
use std::time::{Duration, Instant};

use collective_api::{Refusal, call};

use crate::dns::feed::Feed;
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
            eprintln!("{}", error.as_deref().unwrap_or("the daemon is reachable again"));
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
    dns: Feed,
}

/// Reads what had changed before this call. Callers that wait at the same time share one update.
pub(crate) fn update(service: &Service) -> Result<(), Refusal> {
    let called = Instant::now();
    let mut last = lock(&service.last_update);
    if last.began < Some(called) {
        last.began = Some(Instant::now());
        let has_quorum = read_changes(service, &mut last.version);
        service.is_current.store(has_quorum == Ok(true), Ordering::Relaxed);
        if let Ok(has_quorum) = has_quorum {
            let LastUpdate { dns, version, .. } = &mut *last;
            dns.update(service, version, has_quorum);
        }
        last.error = has_quorum.err();
    }
    last.error.clone().map_or(Ok(()), Err)
}

/// Updates the service from one version of the database. Returns whether the member has quorum.
fn read_changes(service: &Service, version: &mut String) -> Result<bool, Refusal> {
    let found = service.daemon.call(call::BootVersion)?;
    if found.version == *version {
        return Ok(!found.stale);
    }
    let profiles = service.daemon.call(call::Profiles)?;
    *write(&service.catalog) = Some(Catalog { member: found.member.clone(), profiles });
    loop {
        let known = read(&service.table).digests.clone();
        let changes = service.daemon.call(call::BootNodes { member: found.member.clone(), known })?;
        let conflicts = write(&service.table).update(changes.buckets);
        if let Some(first) = conflicts.first() {
            eprintln!(
                "{first}; the address stays with the node that had it first, and neither node can be \
                installed until this is fixed"
            );
        }
        if !changes.more {
            service.leases.set_stored(changes.leases);
            break;
        }
    }
    *version = found.version;
    Ok(!found.stale)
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
