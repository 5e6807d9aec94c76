//! Stores firmware files like the files of profiles, and hands one to `bmc update` on a node's manager.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::{SocketAddr, UdpSocket};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Args;
use collective_api::{BOOT_SCRIPT, ErrorCode, FIRMWARE_FILE, OsProfile, ProfileKind, call};
use collective_nodes::addresses::bmc_key;

use super::publish::{Publisher, temporary_dir};
use super::services::{BootServices, addresses, fetch_large};
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};

const BYTES_MAX: u64 = 4 << 30;
/// How many characters of the file's name and of its hash are used in the profile name.
const NAME_CHARS: (usize, usize) = (40, 10);

/// A local firmware file.
pub(crate) struct FirmwareFile {
    path: PathBuf,
    /// Its name, in characters that are safe in a URL. BMCs go by its extension.
    pub(crate) name: String,
    /// The profile that stores it. Other content has another name, so no job ever gets a replaced file.
    pub(crate) profile: OsProfile,
}

impl FirmwareFile {
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        let invalid =
            |why: String| refuse(ErrorCode::BadData, format!("{}: {why}", path.display()), "nothing was changed");
        let found = path.metadata().map_err(|error| invalid(error.to_string()))?;
        if !found.is_file() || !(1..=BYTES_MAX).contains(&found.len()) {
            return Err(invalid(format!("firmware must be a regular file of 1 byte to {} GiB", BYTES_MAX >> 30)));
        }
        let file = File::open(path).and_then(collective_boot::hash).map_err(|error| invalid(error.to_string()))?;
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let name = name.replace(|letter: char| !letter.is_ascii_alphanumeric() && !"._-".contains(letter), "_");
        let stem = name[..name.len().min(NAME_CHARS.0)].replace(['.', '_'], "-").to_ascii_lowercase();
        let profile = OsProfile {
            name: format!("firmware-{stem}-{}", &file.sha256[..NAME_CHARS.1]),
            kind: ProfileKind::Diskless,
            files: BTreeMap::from([(FIRMWARE_FILE.to_owned(), file)]),
            templates: BTreeMap::from([(BOOT_SCRIPT.to_owned(), "exit 1\n".to_owned())]),
        };
        Ok(Self { path: path.to_owned(), name, profile })
    }

    /// Copies it to all members. A user who may not do so can still install a file that is stored already.
    pub(crate) fn store(&self, cx: &mut Context<'_, '_>) -> Result<(), Failure> {
        let publisher = match Publisher::prepare(cx, &self.profile.name, true) {
            Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::Permission => {
                return stored(cx, &self.profile.name).map(drop).map_err(|_| refusal.into());
            }
            publisher => publisher?,
        };
        publisher.publish(cx, &self.profile, &BTreeMap::from([(FIRMWARE_FILE.to_owned(), self.path.clone())]), true)?;
        cx.note(format!("the file is stored until: collective os remove {}", self.profile.name))
    }
}

fn stored(cx: &mut Context<'_, '_>, name: &str) -> Result<OsProfile, Failure> {
    let mut profiles = cx.call(call::Profiles, ANSWER_TIMEOUT)?.profiles.into_iter();
    let found = profiles.find(|profile| profile.name == name && profile.is_firmware());
    found.ok_or_else(|| refuse(ErrorCode::NotFound, format!("the firmware {name} is not stored"), ""))
}

#[derive(Debug, Args)]
pub(crate) struct FlashArgs {
    /// The name of stored firmware, or a URL
    source: String,
    /// Further arguments of `bmc update`
    words: Vec<String>,
}

/// Replaces this process with `bmc update`, with the file as its standard input.
pub(super) fn flash(cx: &mut Context<'_, '_>, args: &FlashArgs) -> Result<u8, Failure> {
    let beside = std::env::current_exe()?.with_file_name("bmc");
    let mut bmc = Command::new(if beside.exists() { beside } else { "bmc".into() });
    bmc.arg("update").args(&args.words);
    if args.source.contains("://") {
        bmc.arg(&args.source);
    } else {
        // The exit code 109 would tell the job that the BMC may have got the file.
        let (file, url) = fetch(cx, &args.source).map_err(|failure| match failure {
            Failure::Refused(refusal) => {
                refuse(ErrorCode::Failure, format!("nothing was sent: {}", refusal.message), "")
            }
            other => other,
        })?;
        bmc.stdin(file).env("BMC_IMAGE", "/dev/stdin").args(url);
    }
    Err(bmc.exec().into())
}

/// Returns a verified copy of stored firmware that has no name on disk, and a URL for a BMC that downloads it itself.
fn fetch(cx: &mut Context<'_, '_>, name: &str) -> Result<(File, Option<String>), Failure> {
    let profile = stored(cx, name)?;
    let dir = tempfile::tempdir_in(temporary_dir(cx))?;
    fetch_large(cx, &profile, FIRMWARE_FILE, dir.path())?;
    let (file, services) = (&profile.files[FIRMWARE_FILE], BootServices::of(cx));
    let variable = |name: &str| cx.environment.get(name).cloned().unwrap_or_default();
    let (bmc, file_name) = (bmc_key(&variable("BMC_HOST"), ""), variable("BMC_IMAGE_NAME"));
    let mut servers = addresses(cx)?;
    // Prefer the source address of the route to the BMC, which the BMC is most likely to reach.
    let own = source_address(&bmc);
    servers.sort_by_key(|address| Some(address.ip()) != own.map(|own| own.ip()));
    let server = servers.into_iter().find(|address| services.status(*address).is_ok_and(|it| it.of(file).ready));
    let url = server.map(|address| format!("http://{address}/files/{}/{file_name}", file.sha256));
    Ok((File::open(dir.path().join(FIRMWARE_FILE))?, url))
}

/// Looks up the route to a BMC. No packet is sent.
fn source_address(bmc: &str) -> Option<SocketAddr> {
    let socket = UdpSocket::bind("0.0.0.0:0").ok()?;
    socket.connect((bmc.split([':', ' ']).next()?, 443)).ok()?;
    socket.local_addr().ok()
}
