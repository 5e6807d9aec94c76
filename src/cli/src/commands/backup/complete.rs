//! `collective backup --complete`: saves the database, the files of all profiles and the audit log in a directory.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use collective_api::answers::{AuditCoverage, Revision};
use collective_api::call::{self, Call};
use collective_api::{
    ErrorCode, MemberStatus, Note, ProfileFile, ProfileVersion, Refusal, Request, SavedDocuments, VersionRole,
};
use collective_backup::set_aside::Previous;
use collective_backup::{
    AuditFile, BackupOptions, BootFile, CopyError, Directory, Kind, Manifest, SAVED_WITHIN, make_dir, save,
};
use collective_provision::services::{BootServices, addresses};
use collective_types::count::count;

use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::output_file::{exposure_warning, missing_folder, refuse_exposure};
use crate::permissions::check_permission;
use crate::timeouts::MANY_TIMEOUT;

/// How often the database is read if profiles change meanwhile.
const ATTEMPTS: usize = 3;

/// A backup that is being written.
struct Writer {
    directory: Directory,
    manifest: Manifest,
    /// The audit files of the previous backup of this collective.
    previous_audit: Vec<AuditFile>,
    copied_boot_files: usize,
    /// The files that the directory had, but with a wrong content.
    damaged_files: BTreeSet<String>,
}

/// The database, and the versions of profiles that it had.
struct Database {
    saved: SavedDocuments,
    archive: Vec<u8>,
    versions: Vec<ProfileVersion>,
}

/// Writes a complete backup. Returns the same as [`save`].
pub(super) fn write(
    cx: &mut Context<'_, '_>,
    path: &Path,
    options: BackupOptions,
) -> Result<(SavedDocuments, Vec<u8>), Failure> {
    if path == Path::new("-") || path.is_file() {
        let message = format!("a complete backup is a directory, and {} is not", path.display());
        return Err(refuse(ErrorCode::Usage, message, "name a new directory, or that of an earlier complete backup"));
    }

    let status = cx.call(call::Status, ANSWER_TIMEOUT)?;
    // A refusal must not leave an empty backup behind.
    check_permission(cx, call::Documents { stale: options.stale }.into())?;
    if options.keys {
        check_permission(cx, Request::SecretKeys)?;
    }
    make_dir(path).map_err(|error| {
        refuse(ErrorCode::Failure, format!("cannot write {}: {error}", path.display()), missing_folder(path))
    })?;
    let directory = Directory::prepare(path)?;
    if options.keys {
        // Each file is written here before it moves to its subdirectory.
        refuse_exposure(path)?;
    }
    let mut previous = Previous::examine(&directory, &status.collective, status.data.nodes, options)?;
    let Database { saved, archive, versions } = read_database(cx, options)?;

    // The files of a failed run may fill the target. Without a manifest, it is unknown which those are.
    if previous.manifest.is_some() || previous.to_keep.is_none() {
        let wanted = Vec::from_iter(versions.iter().flat_map(|version| version.profile.files.values()));
        directory.prune(previous.manifest.as_ref(), &wanted).map_err(|error| directory.write_failure(&error))?;
    }

    let own_previous = previous.manifest.as_ref().filter(|manifest| manifest.collective == status.collective);
    let previous_audit = own_previous.map(|manifest| manifest.audit_files.clone()).unwrap_or_default();
    let manifest = Manifest {
        collective: status.collective.clone(),
        nodes: saved.nodes,
        database: collective_boot::hash(&archive[..])?,
        boot_files: Vec::new(),
        audit_files: Vec::new(),
        revisions: assigned_revisions(cx)?,
        omissions: Vec::new(),
    };
    let mut writer =
        Writer { directory, manifest, previous_audit, copied_boot_files: 0, damaged_files: BTreeSet::new() };
    writer.add_boot_files(cx, &versions)?;
    for member in &status.members {
        writer.add_audit_log(cx, member, status.me.as_ref() == Some(&member.name))?;
    }

    let Writer { directory, manifest, copied_boot_files, damaged_files, .. } = writer;
    previous.compare(&directory, &manifest, &status);
    if let Some(warning) = previous.set_aside(&directory).map_err(|error| directory.write_failure(&error))? {
        cx.note(warning)?;
    }
    directory.add(Kind::Database, &archive)?;
    directory.commit(&manifest).map_err(|error| directory.write_failure(&error))?;

    cx.note(format!(
        "backed up {}, {}, {} ({copied_boot_files} copied) and the audit log to {}",
        count(saved.nodes, "node"),
        count(saved.groups, "group"),
        count(manifest.boot_files.len(), "boot file"),
        path.display()
    ))?;
    warn_about_omissions(cx, &manifest)?;
    if !damaged_files.is_empty() {
        let files = count(damaged_files.len(), "damaged file");
        cx.note(Note::caution(format!(
            "the previous backup had {files}; older generations that share such a file stay damaged"
        )))?;
    }
    if let Some(warning) = exposure_warning(&directory.path_of(Kind::Database, &manifest.database)) {
        cx.note(warning)?;
    }
    Ok((saved, archive))
}

pub(super) fn warn_about_omissions(cx: &mut Context<'_, '_>, manifest: &Manifest) -> Result<(), Failure> {
    manifest.omissions.iter().try_for_each(|omission| cx.note(Note::caution(format!("the backup lacks {omission}"))))
}

fn read_database(cx: &mut Context<'_, '_>, options: BackupOptions) -> Result<Database, Failure> {
    for _ in 0..ATTEMPTS {
        let versions = stored_versions(cx)?;
        let (saved, archive) = save(&mut cx.sender(), options)?;
        if stored_versions(cx)? == versions {
            return Ok(Database { saved, archive, versions });
        }
    }
    Err(refuse(ErrorCode::TryAgain, "OS profiles kept changing during the backup", "try again"))
}

/// Returns all versions of all profiles, except for unfinished uploads.
fn stored_versions(cx: &mut Context<'_, '_>) -> Result<Vec<ProfileVersion>, Failure> {
    let mut versions = cx.call(call::Profiles, MANY_TIMEOUT)?.versions;
    versions.retain(|version| version.role != VersionRole::Staged);
    Ok(versions)
}

/// Returns the nodes to which each revision is assigned.
pub(super) fn assigned_revisions(cx: &mut Context<'_, '_>) -> Result<BTreeMap<String, BTreeSet<String>>, Failure> {
    let mut revisions: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for node in cx.call(call::Revisions { nodes: None }, MANY_TIMEOUT)?.nodes {
        if let Some(revision) = node.assigned {
            revisions.entry(revision.to_string()).or_default().insert(node.node.to_string());
        }
    }
    Ok(revisions)
}

impl Writer {
    fn add_boot_files(&mut self, cx: &mut Context<'_, '_>, versions: &[ProfileVersion]) -> Result<(), Failure> {
        let assigned: Vec<_> = self.manifest.revisions.keys().filter_map(|text| Revision::parse(text)).collect();
        for stored in versions {
            for (name, file) in &stored.profile.files {
                if self.manifest.boot_files.iter().any(|known| known.file == *file) {
                    continue;
                }
                let label = format!("{name} of {}@{}", stored.profile.name, stored.version);
                match self.fetch(cx, file)? {
                    Ok(()) => self.manifest.boot_files.push(BootFile { label, file: file.clone() }),
                    // A former version that is lost must not prevent all further backups.
                    Err(error) if !is_in_use(stored, &assigned) => {
                        self.manifest.omissions.push(format!("{label}, a former version: {error}"));
                    }
                    Err(error) => {
                        let message = format!("cannot copy {label} from any boot service: {error}");
                        let hint =
                            "a previous backup is still whole; see which members have the file: collective os list";
                        return Err(refuse(ErrorCode::TryAgain, message, hint));
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns whether the directory has an intact copy of a file, and remembers a damaged one.
    fn has_intact(&mut self, kind: Kind, file: &ProfileFile) -> bool {
        let verified = self.directory.verify(kind, file);
        if verified.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::NotFound) {
            self.damaged_files.insert(file.sha256.clone());
        }
        verified.is_ok()
    }

    /// Copies a file from the first boot service that has it, unless the directory has an intact copy. The inner error
    /// says why no service has supplied it.
    fn fetch(&mut self, cx: &mut Context<'_, '_>, file: &ProfileFile) -> Result<io::Result<()>, Failure> {
        if self.has_intact(Kind::Boot, file) {
            return Ok(Ok(()));
        }
        let services = BootServices::of(cx);
        let mut cause = io::Error::other("no member runs one");
        for address in addresses(cx)? {
            cause = match self.directory.receive(Kind::Boot, file, |output| services.fetch(address, file, output)) {
                Ok(()) => {
                    self.copied_boot_files += 1;
                    return Ok(Ok(()));
                }
                Err(CopyError::Target(error)) => return Err(self.directory.write_failure(&error).into()),
                Err(CopyError::Source(error)) => error,
            };
            // The member that relays the request would refuse it for any service.
            if let Some(refusal) = cause.get_ref().and_then(|inner| inner.downcast_ref::<Refusal>())
                && refusal.code == ErrorCode::Permission
            {
                return Err(refusal.clone().into());
            }
        }
        Ok(Err(cause))
    }

    /// Adds the audit log of one member. None has all records, because a member that was down has missed some.
    fn add_audit_log(&mut self, cx: &mut Context<'_, '_>, member: &MemberStatus, is_own: bool) -> Result<(), Failure> {
        let listing = match query_member(cx, member, call::AuditFiles) {
            Err(Failure::Refused(refusal)) if !is_own => {
                self.keep_previous_audit_log(member, &refusal.message);
                return Ok(());
            }
            listing => listing?,
        };
        for listed in listing.files {
            // Each of hundreds of members may have a copy of the voters' records.
            if !member.votes && !is_own && listed.name.contains("-copied/") {
                continue;
            }
            let listed_as = listed.to_string();
            let previous = self.previous_audit.iter().find(|it| it.member == member.name && it.listed_as == listed_as);
            let file = match previous.map(|previous| previous.file.clone()) {
                Some(file) if self.has_intact(Kind::Audit, &file) => file,
                _ => {
                    let exported = query_member(cx, member, call::AuditFile { file: listed.name })?;
                    self.directory.add(Kind::Audit, &exported.to_gzip()?)?
                }
            };
            self.manifest.audit_files.push(AuditFile { member: member.name.clone(), listed_as, file });
        }
        if listing.coverage == AuditCoverage::Damaged {
            self.keep_previous_audit_log(member, "its audit log is damaged");
        }
        Ok(())
    }

    /// Keeps the files of a member that cannot supply all its records now.
    fn keep_previous_audit_log(&mut self, member: &MemberStatus, cause: &str) {
        for previous in self.previous_audit.iter().filter(|previous| previous.member == member.name) {
            if !self.manifest.audit_files.contains(previous)
                && self.directory.verify(Kind::Audit, &previous.file).is_ok()
            {
                self.manifest.audit_files.push(previous.clone());
            }
        }
        self.manifest.omissions.push(format!("any new audit records that only {} had: {cause}", member.name));
    }
}

fn query_member<C: Call>(cx: &mut Context<'_, '_>, member: &MemberStatus, call: C) -> Result<C::Output, Failure> {
    cx.call(call::At { member: member.name.clone(), call }, SAVED_WITHIN)
}

fn is_in_use(stored: &ProfileVersion, assigned: &[Revision]) -> bool {
    stored.role == VersionRole::Current
        || assigned.iter().any(|revision| revision.version_of(&stored.profile.name) == Some(&stored.version))
}
