//! `collective os add`: reads a profile from a directory, and publishes it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use clap::Args;
use collective_api::{ErrorCode, OsProfile};
use collective_boot::profile::Manifest;

use super::publish::{Publisher, temporary_dir};
use crate::commands::export::node_template::check_syntax;
use crate::context::{Context, Failure, refuse};

#[derive(Debug, Args)]
#[command(after_help = "\
DIR contains profile.toml, the iPXE script boot.ipxe, and further templates such as preseed.cfg:

  kind = \"install\"    # or \"diskless\"
  [files]
  linux = { path = \"vmlinuz\" }
  initrd = { url = \"https://example.org/initrd.gz\", sha256 = \"...\" }

List files that are no templates as verbatim = [\"ks.cfg\"], above [files].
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
    /// Switch to the new version without waiting until the other members have its files
    #[arg(long)]
    no_wait: bool,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: AddArgs) -> Result<u8, Failure> {
    let (manifest, mut profile) = read_directory(&args)?;
    let publisher = Publisher::prepare(cx, &profile.name, !manifest.files.is_empty())?;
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
        paths.insert(name.clone(), path);
    }
    publisher.publish(cx, &profile, &paths, !args.no_wait)
}

fn invalid(message: String) -> Failure {
    refuse(ErrorCode::BadData, message, "nothing was changed; see collective os add --help")
}

/// Returns the manifest with the user's replacements, and the profile without its files.
fn read_directory(args: &AddArgs) -> Result<(Manifest, OsProfile), Failure> {
    if !args.dir.is_dir() {
        let problem = if args.dir.exists() { "is not a directory" } else { "does not exist" };
        let message = format!("{} {problem}", args.dir.display());
        let hint = "name a directory with a profile.toml, such as one in /usr/share/doc/collective/examples/profiles; \
                    for a tar file or a container image: collective os import NAME SOURCE";
        return Err(refuse(ErrorCode::BadData, message, hint));
    }
    let mut manifest = Manifest::read(&args.dir).map_err(invalid)?;
    let dir_name = || Some(args.dir.canonicalize().ok()?.file_name()?.to_str()?.to_owned());
    let name = args.name.clone().or_else(dir_name).unwrap_or_default();
    for replacement in &args.file {
        let (name, path) = replacement.split_once('=').unwrap_or(("", ""));
        let Some(source) = manifest.files.get_mut(name) else {
            let names = manifest.files.keys().cloned().collect::<Vec<_>>().join(", ");
            let hint = format!("write --file NAME=PATH, with a name from the table `files` of profile.toml: [{names}]");
            return Err(refuse(ErrorCode::Usage, format!("the profile has no file for --file {replacement}"), hint));
        };
        source.path = Some(path.into());
    }
    let profile = manifest.profile(&args.dir, name).map_err(invalid)?;
    check_syntax(&profile.templates).map_err(|error| {
        let hint = "put other braces between {% raw %} and {% endraw %}, or list the file in profile.toml: \
            verbatim = [\"FILE\"]";
        refuse(ErrorCode::BadData, error, hint)
    })?;
    Ok((manifest, profile))
}

/// Downloads with curl, which knows the proxies and certificate authorities of this machine.
fn download(cx: &mut Context<'_, '_>, url: &str) -> Result<tempfile::TempPath, Failure> {
    let failed = |why: String| {
        refuse(ErrorCode::Failure, format!("cannot download {url}: {why}"), "use a local copy with --file NAME=PATH")
    };
    let file =
        tempfile::NamedTempFile::new_in(temporary_dir(cx)).map_err(|error| failed(error.to_string()))?.into_temp_path();
    cx.note(format!("downloading {url}"))?;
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
