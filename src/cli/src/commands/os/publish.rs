//! Publishes a version of a profile: stages it, uploads its files, waits for their replication, and only then switches
//! to it. Until that last step, nodes boot the version that they booted before.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use collective_api::{ErrorCode, Note, OsProfile, Refusal, Request, call};

use super::authority;
use super::availability::{Availability, poll, poll_servers};
use super::services::BootServices;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::permissions::check_permission;
use crate::progress::ProgressLine;
use crate::timeouts::MANY_TIMEOUT;

const POLL_EVERY: Duration = Duration::from_millis(250);
/// How long a boot service that was just started may take to publish its address.
const SERVICE_WITHIN: Duration = Duration::from_secs(10);
/// The command stops waiting if the other members make no progress for this long.
const STALLED_AFTER: Duration = Duration::from_secs(120);
/// An error that persists for this long is treated as current, not as a leftover of an earlier attempt.
const ERROR_COUNTS_AFTER: Duration = Duration::from_secs(12);

/// Returns the directory for large temporary files. They may not fit into /tmp, which is often in memory.
pub(super) fn temporary_dir(cx: &Context<'_, '_>) -> PathBuf {
    cx.environment.get("TMPDIR").map_or("/var/tmp", String::as_str).into()
}

/// What is known before the slow work on a profile begins.
pub(super) struct Publisher {
    /// The boot service of this member; none for a profile without files.
    service: Option<SocketAddr>,
    /// Whether nodes get the new version only when it is deployed to them.
    pub(super) only_for_deployments: bool,
    /// Whether its overlay replaces that of all versions in use.
    pub(super) for_all_versions: bool,
    /// How it was made, if a command has changed a stored image.
    pub(super) origin: Option<Origin>,
}

/// The version of an image that a command has changed, and the words of that command.
pub(super) struct Origin {
    pub(super) version: String,
    pub(super) command: Vec<String>,
}

impl Publisher {
    /// Fails early if the user may not change profiles, or if there is nowhere to store files.
    pub(super) fn prepare(cx: &mut Context<'_, '_>, name: &str, has_files: bool) -> Result<Self, Failure> {
        check_permission(cx, Request::RemoveProfile(call::RemoveProfile { profile: name.to_owned() }))?;
        Ok(Self {
            service: if has_files { Some(own_service(cx)?) } else { None },
            only_for_deployments: false,
            for_all_versions: false,
            origin: None,
        })
    }

    /// Publishes a profile. `paths` has the local copies of its new files, by their names.
    pub(super) fn publish(
        &self,
        cx: &mut Context<'_, '_>,
        profile: &OsProfile,
        paths: &BTreeMap<String, PathBuf>,
        waits: bool,
    ) -> Result<u8, Failure> {
        let Some(service) = self.service else { return self.switch(cx, profile) };
        let is_new = cx.call(call::Profiles, ANSWER_TIMEOUT)?.profiles.iter().all(|old| old.name != profile.name);
        cx.call(call::StageProfile { profile: profile.clone() }, MANY_TIMEOUT)?;
        upload(cx, service, profile, paths)?;
        // A new profile has no working version to protect.
        let switches_first = is_new || !waits;
        if switches_first {
            self.switch(cx, profile)?;
        }
        if waits {
            wait_for_members(cx, profile, switches_first)?;
        }
        if switches_first { Ok(0) } else { self.switch(cx, profile) }
    }

    /// Fails before an upload if the member would refuse the profile afterwards with this code.
    pub(super) fn fail_early(
        &self,
        cx: &mut Context<'_, '_>,
        profile: &OsProfile,
        code: ErrorCode,
    ) -> Result<(), Failure> {
        match cx.call(call::Preview { question: Box::new(self.request_for(profile.clone())) }, MANY_TIMEOUT) {
            Err(Failure::Refused(refusal)) if refusal.code == code => Err(refusal.into()),
            // The other checks need the files that are not uploaded yet.
            _ => Ok(()),
        }
    }

    fn request_for(&self, profile: OsProfile) -> Request {
        if let Some(Origin { version, command }) = &self.origin {
            let (based_on, command) = (version.clone(), command.clone());
            call::AddEditedImage { profile, based_on, command, stage: self.only_for_deployments }.into()
        } else if self.only_for_deployments {
            Request::AddProfileForDeployment(call::AddProfileForDeployment { profile })
        } else if self.for_all_versions {
            Request::AddOverlayToAllVersions(call::AddOverlayToAllVersions { profile })
        } else {
            Request::AddProfile(call::AddProfile { profile })
        }
    }

    fn switch(&self, cx: &mut Context<'_, '_>, profile: &OsProfile) -> Result<u8, Failure> {
        let added = cx.request(&self.request_for(profile.clone()), MANY_TIMEOUT)?;
        // Storing firmware is only the first step of its command.
        if profile.is_firmware() {
            return Ok(0);
        }
        if let Err(Failure::Refused(refusal)) = authority::create(cx) {
            cx.note(Note::caution(format!("no SSH certificate authority was created: {refusal}")))?;
        }
        cx.print_change(&added)
    }
}

/// Returns the address of this member's boot service.
pub(crate) fn own_service(cx: &mut Context<'_, '_>) -> Result<SocketAddr, Failure> {
    let began = Instant::now();
    let me = cx.call(call::BootVersion, ANSWER_TIMEOUT)?.member;
    loop {
        let servers = cx.call(call::Profiles, ANSWER_TIMEOUT)?.servers;
        if let Some((address, _)) =
            servers.get(&me).and_then(|addresses| poll(&BootServices::of(cx), &me, addresses, None))
        {
            return Ok(address);
        }
        if began.elapsed() > SERVICE_WITHIN {
            let (state, hint) = if servers.contains_key(&me) {
                ("does not respond", "check it: systemctl status collective-boot")
            } else {
                ("is not enabled", "on each member, name the boot network: collective os enable NETWORK")
            };
            let message = format!("the boot service of {me}, which stores images and firmware, {state}");
            return Err(Refusal::new(ErrorCode::Unreachable, message, hint).for_other_host().into());
        }
        sleep(POLL_EVERY);
    }
}

fn upload(
    cx: &Context<'_, '_>,
    address: SocketAddr,
    profile: &OsProfile,
    paths: &BTreeMap<String, PathBuf>,
) -> Result<(), Failure> {
    let (line, services) = (ProgressLine::new(cx), BootServices::of(cx));
    for (name, file) in &profile.files {
        let is_there = || services.status(address).is_ok_and(|status| status.of(file).ready);
        let send = |path: &Path| {
            let content = Watched { file: File::open(path)?, name, line: &line, sent: 0, total: file.bytes };
            services.upload(address, file, content)
        };
        if let Some(path) = paths.get(name)
            && !is_there()
            && let Err(error) = send(path)
        {
            let message = format!("cannot store {name} of profile {}: {error}", profile.name);
            return Err(refuse(
                ErrorCode::Failure,
                message,
                "nodes boot what they booted before; fix the error, then repeat the command",
            ));
        }
    }
    Ok(())
}

/// A file reader that displays its progress.
struct Watched<'a> {
    file: File,
    name: &'a str,
    line: &'a ProgressLine,
    sent: u64,
    total: u64,
}

impl Read for Watched<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read(buffer)?;
        let before = self.sent >> 20;
        self.sent += length as u64;
        if self.sent >> 20 != before {
            let text = format!("uploading {}: {} of {} MiB", self.name, self.sent >> 20, self.total >> 20);
            self.line.show(self.sent, self.total, &text);
        }
        Ok(length)
    }
}

/// Waits until each boot service that answers has all files. Fails if one of them cannot get a file.
fn wait_for_members(cx: &mut Context<'_, '_>, profile: &OsProfile, is_current: bool) -> Result<(), Failure> {
    let line = ProgressLine::new(cx);
    let mut last = String::new();
    let mut changed = Instant::now();
    let (found, is_complete) = loop {
        let profiles = cx.call(call::Profiles, ANSWER_TIMEOUT)?;
        let found = Availability::of(profile, &poll_servers(cx, &profiles));
        let receiving: Vec<_> = found.missing.iter().filter(|missing| missing.file.is_some()).collect();
        let text = receiving.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
        if text != last {
            changed = Instant::now();
        }
        let all_fail = receiving.iter().all(|missing| missing.error.is_some());
        let is_complete = receiving.is_empty();
        if is_complete || changed.elapsed() > if all_fail { ERROR_COUNTS_AFTER } else { STALLED_AFTER } {
            break (found, is_complete);
        }
        line.show(receiving.iter().map(|missing| missing.percent).min().unwrap_or_default(), 100, &text);
        last = text;
        sleep(POLL_EVERY);
    };
    drop(line);
    cx.note(format!("ready on {}", fold_for_people(found.ready.iter().map(|member| member.as_str()))))?;
    if is_complete {
        return found.missing.iter().try_for_each(|missing| cx.note(Note::notice(missing.to_string())));
    }
    let missing: Vec<_> = found.missing.iter().map(ToString::to_string).collect();
    let hint = if is_current {
        "these members retry automatically; for progress: collective os list"
    } else {
        "nodes still boot the old version; fix the error and repeat the command, or switch anyway with --no-wait"
    };
    Err(refuse(ErrorCode::Failure, missing.join("; "), hint))
}
