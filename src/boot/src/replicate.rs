//! Fetches the files of all versions of all profiles from the other members' HTTP ports, and deletes those that none
//! uses.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use collective_api::{OsProfile, ProfileFile};

use crate::http::client::download;
use crate::{Catalog, Service, read, write};

const CHECK_EVERY: Duration = Duration::from_millis(250);
/// A file that no member could deliver is requested again after at most this time.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(5);

pub(crate) fn run(service: &Service) {
    let mut missing_before = Vec::new();
    let mut pause = CHECK_EVERY;
    let mut tried = Instant::now();
    loop {
        sleep(CHECK_EVERY);
        let Some(catalog) = read(&service.catalog).clone() else { continue };
        let profiles = &catalog.profiles.profiles;
        let incomplete = profiles.iter().filter(|profile| !is_complete(service, profile));
        let incomplete: BTreeSet<_> = incomplete.map(|profile| profile.name.clone()).collect();
        *write(&service.incomplete) = incomplete;
        // A member that is resyncing may not know all profiles yet.
        if service.is_current()
            && let Err(error) = service.store.retain(|hash| used_file(service, hash).is_some())
        {
            eprintln!("cannot delete unused files: {error}");
        }
        let missing: Vec<_> = catalog.profiles.files().filter(|file| !service.store.has(file)).cloned().collect();
        if missing != missing_before {
            pause = CHECK_EVERY;
        } else if tried.elapsed() < pause {
            continue;
        }
        missing.iter().for_each(|file| fetch(service, &catalog, file));
        missing_before = missing;
        tried = Instant::now();
        pause = (pause * 3 / 2).min(RETRY_AFTER_MAX);
    }
}

pub(crate) fn is_complete(service: &Service, profile: &OsProfile) -> bool {
    profile.files.values().all(|file| service.store.has(file))
}

/// Returns the file with a hash, if a version of a profile uses it.
pub(crate) fn used_file(service: &Service, hash: &str) -> Option<ProfileFile> {
    let catalog = read(&service.catalog);
    catalog.as_ref()?.profiles.files().find(|file| file.sha256 == hash).cloned()
}

/// Tries the other members in turn. Each member begins with its successor, which spreads the load.
fn fetch(service: &Service, catalog: &Catalog, file: &ProfileFile) {
    let mut peers: Vec<_> = catalog.profiles.servers.iter().filter(|(name, _)| **name != catalog.member).collect();
    peers.sort_by_key(|(name, _)| **name < catalog.member);
    for (peer, addresses) in peers {
        if service.store.has(file) {
            return;
        }
        let received = service.store.received(file);
        let offset = if received < file.bytes { received } else { 0 };
        let Some(body) = addresses.iter().find_map(|address| download(*address, file, offset).ok()).flatten() else {
            continue;
        };
        match service.store.receive(file, offset, body) {
            Ok(()) => eprintln!("received {} from {peer}", file.sha256),
            Err(error) => eprintln!("cannot receive {} from {peer}: {error}", file.sha256),
        }
    }
}
