//! Fetches the files of all versions of all profiles from the other members' HTTP ports, verifies them, and deletes
//! those that the collective no longer uses.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use collective_api::{OsProfile, ProfileFile, ProfileVersion, Profiles, Refusal, VersionRole, call};

use crate::http::client::download;
use crate::store::{Needs, Status};
use crate::{Catalog, Service, read, write};

const CHECK_EVERY: Duration = Duration::from_millis(250);
/// How often the files are checked for one whose verification is due.
const SCRUB_EVERY: Duration = Duration::from_secs(1);
/// A file that no member could deliver is requested again after at most this time.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(5);

/// Why a file did not arrive. If the other members give different reasons, the greatest is reported.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FetchError {
    /// No other member has an intact copy.
    Lost,
    /// The connection to a member that may have it fails, with this address and error.
    Unreachable(String),
    /// A member offers it, but this one cannot store it.
    NotStored(String),
    /// It is being uploaded at this moment.
    Arriving,
}

pub(crate) fn run(service: &Service) {
    let mut missing_before = Vec::new();
    let mut cleaned_for = None;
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
            && let Err(error) = clean_up(service, &catalog, &mut cleaned_for)
        {
            eprintln!("cannot delete unused files: {error}");
        }
        let missing: Vec<_> = catalog.profiles.files().filter(|file| !service.store.has(file)).cloned().collect();
        if missing != missing_before {
            pause = CHECK_EVERY;
        } else if tried.elapsed() < pause {
            continue;
        }
        let mut unavailable = BTreeMap::new();
        for file in &missing {
            if let Err(error) = fetch(service, &catalog, file) {
                unavailable.insert(file.sha256.clone(), error);
            }
        }
        // A file that is still being uploaded is expected to be missing.
        unavailable.retain(|hash, _| published_files(&catalog).any(|(_, file)| file.sha256 == *hash));
        *write(&service.unavailable) = unavailable;
        missing_before = missing;
        tried = Instant::now();
        pause = (pause * 3 / 2).min(RETRY_AFTER_MAX);
    }
}

/// Deletes or sets aside the unused files. `cleaned_for` has the profiles of the catalog when that was last done.
fn clean_up(service: &Service, catalog: &Catalog, cleaned_for: &mut Option<Profiles>) -> io::Result<()> {
    service.store.expire_former_files(SystemTime::now())?;
    let unused = service.store.unused(|hash| used_file(service, hash).is_some())?;
    if unused.is_empty() && cleaned_for.as_ref() == Some(&catalog.profiles) {
        return Ok(());
    }

    let all = service.store.names()?;
    // The next check asks again, and `follow.rs` reports a daemon that does not answer.
    let Ok(Some(needs)) = read_needs(service) else { return Ok(()) };
    service.store.clean_up(&unused, &all, &needs, SystemTime::now())?;
    *cleaned_for = Some(catalog.profiles.clone());
    Ok(())
}

/// Returns none if the member has changed its collective meanwhile. The catalog does not say which one it is from.
fn read_needs(service: &Service) -> Result<Option<Needs>, Refusal> {
    let collective = lineage(service)?;
    let hashes = service.daemon.call(call::Profiles)?.files().map(|file| file.sha256.clone()).collect();
    let is_same = lineage(service)? == collective;
    Ok(is_same.then_some(Needs { collective, hashes }))
}

/// Returns the ID of the collective with its recovery generation. A forced recovery may have lost profiles, so it counts
/// as a change of the collective.
fn lineage(service: &Service) -> Result<String, Refusal> {
    let status = service.daemon.call(call::Status)?;
    Ok(format!("{} {}", status.collective, status.roster.split('.').next().unwrap_or_default()))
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

/// Adds to a status why files are missing. A file counts as lost only if all other members have said that they lack it.
pub(crate) fn report_missing_files(service: &Service, catalog: &Catalog, status: &mut Status) {
    let unavailable = read(&service.unavailable);
    for (version, file) in published_files(catalog) {
        let error = match unavailable.get(&file.sha256) {
            Some(error) if !service.store.has(file) => Some(error),
            _ => None,
        };
        match error {
            Some(FetchError::Unreachable(cause)) => status.unreachable_peer = Some(cause.clone()),
            Some(FetchError::NotStored(cause)) => status.store_error = Some(cause.clone()),
            Some(FetchError::Lost | FetchError::Arriving) | None => {}
        }
        if error == Some(&FetchError::Lost) || service.store.is_damaged(file) {
            status.lost_profiles.insert(format!("{}@{}", version.profile.name, version.version));
        }
    }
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
fn fetch(service: &Service, catalog: &Catalog, file: &ProfileFile) -> Result<(), FetchError> {
    let mut peers: Vec<_> = catalog.profiles.servers.iter().filter(|(name, _)| **name != catalog.member).collect();
    peers.sort_by_key(|(name, _)| **name < catalog.member);

    let mut reason = FetchError::Lost;
    for (peer, addresses) in peers {
        if service.store.has(file) {
            return Ok(());
        }
        match fetch_from(service, peer.as_str(), addresses, file) {
            Ok(()) => return Ok(()),
            Err(error) => reason = reason.max(error),
        }
    }
    Err(reason)
}

/// Fetches a file from the first address at which a member answers.
fn fetch_from(service: &Service, peer: &str, addresses: &[SocketAddr], file: &ProfileFile) -> Result<(), FetchError> {
    let received = service.store.received(file);
    let offset = if received < file.bytes { received } else { 0 };

    let mut reason = FetchError::Lost;
    for address in addresses {
        let unreachable = |error: &io::Error| FetchError::Unreachable(format!("{peer} at {address}: {error}"));
        let body = match download(*address, file, offset) {
            Ok(Some(body)) => body,
            Ok(None) => return Err(FetchError::Lost),
            Err(error) => {
                reason = unreachable(&error);
                continue;
            }
        };
        let Err(error) = service.store.receive(file, offset, body) else {
            eprintln!("received {} from {peer}", file.sha256);
            return Ok(());
        };

        eprintln!("cannot receive {} from {peer}: {error}", file.sha256);
        return Err(match error.kind() {
            ErrorKind::ResourceBusy => FetchError::Arriving,
            // The copy has another hash.
            ErrorKind::InvalidData => FetchError::Lost,
            kind if is_of_connection(kind) => unreachable(&error),
            _ => FetchError::NotStored(error.to_string()),
        });
    }
    Err(reason)
}

/// Returns whether an error during a transfer is one of the connection, and not of the disk.
const fn is_of_connection(kind: ErrorKind) -> bool {
    use ErrorKind::{
        ConnectionAborted, ConnectionReset, HostUnreachable, NetworkUnreachable, TimedOut, UnexpectedEof, WouldBlock,
    };
    matches!(
        kind,
        ConnectionAborted
            | ConnectionReset
            | HostUnreachable
            | NetworkUnreachable
            | TimedOut
            | UnexpectedEof
            | WouldBlock
    )
}
