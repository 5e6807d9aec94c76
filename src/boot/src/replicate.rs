//! Fetches the files of all versions of all profiles from the other members' HTTP ports, verifies them, and deletes
//! those that none uses.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use collective_api::{OsProfile, ProfileFile, ProfileVersion, VersionRole};

use crate::http::client::download;
use crate::{Catalog, Service, read, write};

const CHECK_EVERY: Duration = Duration::from_millis(250);
/// How often the files are checked for one whose verification is due.
const SCRUB_EVERY: Duration = Duration::from_secs(1);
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
        let unavailable = published_files(&catalog).filter(|(_, file)| !service.store.has(file));
        let unavailable = unavailable.map(|(_, file)| file.sha256.clone()).collect();
        *write(&service.unavailable) = unavailable;
        missing_before = missing;
        tried = Instant::now();
        pause = (pause * 3 / 2).min(RETRY_AFTER_MAX);
    }
}

/// Verifies all files in the background. Small ones go first, because nodes verify only the root file system.
pub(crate) fn scrub(service: &Service) {
    loop {
        sleep(SCRUB_EVERY);
        let mut files: Vec<_> = read(&service.catalog).iter().flat_map(|it| it.profiles.files()).cloned().collect();
        files.sort_by_key(|file| file.bytes);
        files.iter().for_each(|file| service.store.scrub(file));
    }
}

/// Returns the profiles with a file that is damaged, or that is missing and could not be fetched.
pub(crate) fn lost_profiles(service: &Service, catalog: &Catalog) -> BTreeSet<String> {
    let unavailable = read(&service.unavailable);
    let is_lost = |file: &ProfileFile| {
        service.store.is_damaged(file) || (unavailable.contains(&file.sha256) && !service.store.has(file))
    };
    let lost = published_files(catalog).filter(|(_, file)| is_lost(file));
    lost.map(|(version, _)| format!("{}@{}", version.profile.name, version.version)).collect()
}

/// Returns the files of all versions, except for those that are still being uploaded.
fn published_files(catalog: &Catalog) -> impl Iterator<Item = (&ProfileVersion, &ProfileFile)> {
    let versions = catalog.profiles.versions.iter().filter(|version| version.role != VersionRole::Staged);
    versions.flat_map(|version| version.profile.files.values().map(move |file| (version, file)))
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
