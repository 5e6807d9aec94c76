//! `collective os export`: writes the root file system of an image as a tar file.

use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use clap::Args;
use collective_api::{ErrorCode, Response};

use super::unpack::{newest_image, unpack};
use crate::context::{Context, Failure, refuse};
use crate::output_file::{confirm_replacement, missing_folder, protect_stdout, refuse_exposure, write_private_with};

/// How an uncompressed tar file of a directory begins.
const TAR_START: &[u8] = b"./\0\0";

#[derive(Debug, Args)]
#[command(after_help = "\
Run it as root. The file has the private files of the image in clear text, which needs the right
`secrets`. For the overlay: collective os overlay IMAGE --export DIR")]
pub(crate) struct ExportArgs {
    /// The image
    image: String,
    /// The tar file, or - for stdout; a suffix such as .tar.gz or .tar.zst compresses it
    file: PathBuf,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &ExportArgs) -> Result<u8, Failure> {
    let profile = newest_image(cx, &args.image)?;
    let file = &args.file;
    let to_stdout = file == Path::new("-");
    if to_stdout {
        protect_stdout()?;
    } else {
        refuse_exposure(file)?;
        // A file with the name of a compressed archive is one, whatever its first bytes are.
        if file.file_stem().is_none_or(|stem| Path::new(stem).extension() != Some("tar".as_ref())) {
            confirm_replacement(cx, file, TAR_START)?;
        }
    }

    let (image, _dir) = unpack(cx, &profile)?;
    let write = |path: &Path| write_tar(image.path(), path.as_os_str());
    let written = if to_stdout { write(file) } else { write_private_with(file, write) };
    written.map_err(|error| {
        refuse(ErrorCode::Failure, format!("cannot write {}: {error}", file.display()), missing_folder(file))
    })?;
    if to_stdout {
        return Ok(0);
    }
    cx.print_change(&Response::done(format!("{}@{} written to {}", profile.name, profile.version(), file.display())))
}

fn write_tar(root: &Path, file: &OsStr) -> io::Result<()> {
    let mut tar = Command::new("tar");
    tar.args(["--create", "--auto-compress", "--force-local", "--numeric-owner", "--sort=name"]);
    // The labels are those of this host's directory for temporary files.
    tar.args(["--xattrs", "--xattrs-include=*", "--xattrs-exclude=security.selinux"]);
    tar.arg("--file").arg(file).arg("--directory").arg(root).arg(".").env_remove("TAR_OPTIONS");
    let output = tar.stdin(Stdio::null()).stdout(Stdio::inherit()).output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(io::Error::other(String::from_utf8_lossy(&output.stderr).lines().next().unwrap_or("tar has failed").to_owned()))
}
