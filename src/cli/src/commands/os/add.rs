//! `collective os add`: stores a profile, uploads its files to this member, and waits until the others have them.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;
use collective_api::{ErrorCode, OsProfile, Request, SSH_AUTHORITY, Target, Wait, call};
use collective_boot::profile::Manifest;
use collective_nodes::attributes::EVERYTHING;
use collective_types::name::GroupName;

use super::availability::{Availability, poll, poll_servers};
use super::progress::ProgressLine;
use super::services::BootServices;
use crate::commands::export::node_template::check_syntax;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::permissions::check_permission;
use crate::timeouts::{MANY_TIMEOUT, WRITE_TIMEOUT};

const POLL_EVERY: Duration = Duration::from_millis(250);
/// How long a boot service that was just started may take to publish its address.
const SERVICE_WITHIN: Duration = Duration::from_secs(10);
/// The command stops waiting if the other members make no progress for this long.
const STALLED_AFTER: Duration = Duration::from_secs(120);
/// An error that a member reports for this long is not left from an earlier attempt.
const ERROR_COUNTS_AFTER: Duration = Duration::from_secs(12);
/// Downloads may be too large for /tmp, which is often in memory.
const DOWNLOAD_DIR: &str = "/var/tmp";

#[derive(Debug, Args)]
#[command(after_help = "\
DIR contains profile.toml, the iPXE script boot.ipxe, and further templates such as preseed.cfg:

  kind = \"install\"    # or \"diskless\"
  [files]
  linux = { path = \"vmlinuz\" }
  initrd = { url = \"https://example.org/initrd.gz\", sha256 = \"...\" }

Examples are in /usr/share/doc/collective/examples/profiles. URLs are downloaded with curl.")]
pub(crate) struct AddArgs {
    /// The directory of the profile
    dir: PathBuf,
    /// The name of the profile; default: that of the directory
    #[arg(long)]
    name: Option<String>,
    /// Use a local file in place of the path or URL in profile.toml
    #[arg(long, value_name = "NAME=PATH")]
    file: Vec<String>,
    /// Do not wait until the other members have the files
    #[arg(long)]
    no_wait: bool,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: AddArgs) -> Result<u8, Failure> {
    let (manifest, mut profile) = read_directory(&args)?;
    check_permission(cx, Request::AddProfile { profile: profile.clone() })?;
    let service = if manifest.files.is_empty() { None } else { Some(own_service(cx)?) };
    let mut downloads = Vec::new();
    let mut paths = BTreeMap::new();
    for (name, source) in &manifest.files {
        let path = match (&source.path, &source.url) {
            (Some(path), _) => path.clone(),
            (None, url) => {
                let file = download(cx, url.as_deref().unwrap_or_default())?;
                let path = file.to_path_buf();
                downloads.push(file);
                path
            }
        };
        profile.files.insert(name.clone(), source.verify(&path).map_err(|why| invalid(format!("{name}: {why}")))?);
        paths.insert(name, path);
    }
    let added = cx.request(&Request::AddProfile { profile: profile.clone() }, MANY_TIMEOUT)?;
    if let Err(Failure::Refused(refusal)) = create_ssh_authority(cx) {
        cx.note(&format!("! no SSH certificate authority was created: {refusal}"))?;
    }
    if let Some(address) = service {
        upload(cx, address, &profile, &paths)?;
    }
    cx.print_change(&added)?;
    if args.no_wait || service.is_none() { Ok(0) } else { wait_for_members(cx, &profile) }
}

fn invalid(message: String) -> Failure {
    refuse(ErrorCode::BadData, message, "nothing was changed; see collective os add --help")
}

/// Returns the manifest with the user's replacements, and the profile without its files.
fn read_directory(args: &AddArgs) -> Result<(Manifest, OsProfile), Failure> {
    let mut manifest = Manifest::read(&args.dir).map_err(invalid)?;
    let dir_name = || Some(args.dir.canonicalize().ok()?.file_name()?.to_str()?.to_owned());
    let name = args.name.clone().or_else(dir_name).unwrap_or_default();
    for replacement in &args.file {
        let (name, path) = replacement.split_once('=').unwrap_or(("", ""));
        let Some(source) = manifest.files.get_mut(name) else {
            let names = manifest.files.keys().cloned().collect::<Vec<_>>().join(", ");
            let hint = format!("write --file NAME=PATH with one of these names: {names}");
            return Err(refuse(ErrorCode::Usage, format!("the profile has no file for --file {replacement}"), hint));
        };
        source.path = Some(path.into());
    }
    let profile = manifest.profile(&args.dir, name).map_err(invalid)?;
    for (name, text) in &profile.templates {
        check_syntax(text).map_err(|error| invalid(format!("{name}{error}")))?;
    }
    Ok((manifest, profile))
}

/// Returns the address of this member's boot service.
fn own_service(cx: &mut Context<'_, '_>) -> Result<SocketAddr, Failure> {
    let began = Instant::now();
    let me = cx.call(call::BootVersion, ANSWER_TIMEOUT)?.member;
    loop {
        let servers = cx.call(call::Profiles, ANSWER_TIMEOUT)?.servers;
        if let Some((address, _)) = servers.get(&me).and_then(|addresses| poll(&BootServices::of(cx), &me, addresses)) {
            return Ok(address);
        }
        if began.elapsed() > SERVICE_WITHIN {
            let message = format!("cannot store the profile's files: the boot service of {me} does not respond");
            let hint = "set `boot` in collective.toml, then: systemctl enable --now collective-boot";
            return Err(refuse(ErrorCode::Unreachable, message, hint));
        }
        sleep(POLL_EVERY);
    }
}

/// Downloads with curl, which knows the proxies and certificate authorities of this machine.
fn download(cx: &mut Context<'_, '_>, url: &str) -> Result<tempfile::TempPath, Failure> {
    let failed = |why: String| {
        refuse(ErrorCode::Failure, format!("cannot download {url}: {why}"), "use a local copy with --file NAME=PATH")
    };
    let dir = cx.environment.get("TMPDIR").map_or(DOWNLOAD_DIR, String::as_str);
    let file = tempfile::NamedTempFile::new_in(dir).map_err(|error| failed(error.to_string()))?.into_temp_path();
    cx.note(&format!("downloading {url}"))?;
    let is_watched = cx.io.is_watched && !cx.quiet;
    let mut curl = Command::new("curl");
    curl.args(["--fail", "--location", "--show-error", "--proto", "=http,https", "--speed-time", "120"]);
    if url.starts_with("https:") {
        curl.args(["--proto-redir", "=https"]);
    }
    curl.arg(if is_watched { "--progress-bar" } else { "--silent" }).arg("--output").arg(&file).args(["--url", url]);
    curl.stdin(Stdio::null()).stderr(if is_watched { Stdio::inherit() } else { Stdio::piped() });
    let output = curl.output().map_err(|error| failed(format!("cannot run curl: {error}")))?;
    match String::from_utf8_lossy(&output.stderr).lines().next() {
        _ if output.status.success() => Ok(file),
        Some(line) => Err(failed(line.to_owned())),
        None => Err(failed(format!("curl failed: {}", output.status))),
    }
}

/// Generates the SSH certificate authority of all nodes, unless there is one. A blank value turns this off.
fn create_ssh_authority(cx: &mut Context<'_, '_>) -> Result<(), Failure> {
    let target = Target::Group(GroupName::new(EVERYTHING).expect("a valid name"));
    let names = vec![SSH_AUTHORITY.to_owned()];
    let found =
        cx.call(call::Attributes { target: target.clone(), names, blame: false, stale: false }, ANSWER_TIMEOUT)?;
    if found.nodes.iter().flat_map(|group| group.attributes.values()).any(|found| found.value.is_some()) {
        return Ok(());
    }
    let key = generate_key().map_err(|error| refuse(ErrorCode::Failure, format!("ssh-keygen: {error}"), ""))?;
    let assignments = vec![format!("{SSH_AUTHORITY}={}", key.trim_end())];
    let set =
        call::SetAttributes { target, assignments, clear: Vec::new(), wait: Wait::Majority, dry_run: false, yes: true };
    cx.call(set, WRITE_TIMEOUT)?;
    cx.note(&format!("created an SSH certificate authority: {SSH_AUTHORITY} of the group {EVERYTHING}"))
}

fn generate_key() -> io::Result<String> {
    let dir = tempfile::tempdir()?;
    let path = dir.path().join("key");
    let mut command = Command::new("ssh-keygen");
    let output = command.args(["-q", "-t", "ed25519", "-N", "", "-C", "collective", "-f"]).arg(&path).output()?;
    if !output.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
    }
    std::fs::read_to_string(path)
}

fn upload(
    cx: &Context<'_, '_>,
    address: SocketAddr,
    profile: &OsProfile,
    paths: &BTreeMap<&String, PathBuf>,
) -> Result<(), Failure> {
    let (line, services) = (ProgressLine::new(cx), BootServices::of(cx));
    for (name, file) in &profile.files {
        let is_there = || services.status(address).is_ok_and(|status| status.of(file).ready);
        let send = |path: &Path| {
            let content = Watched { file: File::open(path)?, name, line: &line, sent: 0, total: file.bytes };
            services.upload(address, file, content)
        };
        if !is_there()
            && let Err(error) = send(&paths[name])
        {
            let message = format!("profile {} cannot boot yet: {name} was not stored: {error}", profile.name);
            return Err(refuse(ErrorCode::Failure, message, "fix the error, then repeat the command"));
        }
    }
    Ok(())
}

/// A file that shows how much of it was read.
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
            let text = format!("{}: {} of {} MiB", self.name, self.sent >> 20, self.total >> 20);
            self.line.show(self.sent, self.total, &text);
        }
        Ok(length)
    }
}

/// Waits until each boot service that answers has all files. Fails if one of them cannot get a file.
fn wait_for_members(cx: &mut Context<'_, '_>, profile: &OsProfile) -> Result<u8, Failure> {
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
    cx.note(&format!("ready on {}", fold_for_people(found.ready.iter().map(|member| member.as_str()))))?;
    if is_complete {
        found.missing.iter().try_for_each(|missing| cx.note(&format!("! {missing}")))?;
        return Ok(0);
    }
    let missing: Vec<_> = found.missing.iter().map(ToString::to_string).collect();
    Err(refuse(
        ErrorCode::Failure,
        missing.join("; "),
        "these members retry automatically; for progress: collective os list",
    ))
}
