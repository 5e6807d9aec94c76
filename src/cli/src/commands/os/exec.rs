//! `collective os exec`: runs a command in an image, and stores the result as its next version.

mod child;

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use collective_api::{DISK_SUFFIX, Done, ErrorCode, Note, OsProfile, Refusal, Response, call};
use collective_boot::RECORD_FILE;
use collective_boot::overlay::Overlay;
use collective_image::{Bind, FirstStageOptions, Options, Sandbox};

use super::fit::load_record;
use super::import::{NewVersion, prepare, refusal_of};
use super::overlay;
use super::publish::{Origin, Publisher, temporary_dir};
use super::services::fetch_large;
use super::unpack::{newest_image, unpack};
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::hints::shell_word;

/// The names of the root and of its BusyBox in a directory that keeps them.
const ROOT: &str = "root";
const BUSYBOX: &str = "busybox";

#[derive(Debug, Args)]
#[command(after_help = "\
collective os exec compute -- sh -c 'apt-get update && apt-get install -y htop'
collective os exec compute --bind /srv/drivers:/mnt -- /mnt/install.sh

Run it as root, on a host with bubblewrap or systemd-nspawn. The image is unpacked in TMPDIR, by
default /var/tmp. Its private files need the right `secrets`. The new version is staged if nodes use
the image. Nothing is stored if the command fails, so leave a shell with `exit 1` to discard it.")]
pub(crate) struct ExecArgs {
    /// The image
    image: String,
    /// Let the command read and write this directory of this host, at PATH or at its own path; repeatable
    #[arg(long, value_name = "DIR[:PATH]")]
    bind: Vec<Bind>,
    /// Let the boot network read this file or directory, in addition to those that the import has accepted; repeatable
    #[arg(long, value_name = "PATH")]
    public: Vec<PathBuf>,
    /// The command and its arguments; default: a shell
    #[arg(last = true)]
    command: Vec<String>,
}

/// The version that is changed, with the overlay and the options that the next one keeps.
struct Base {
    profile: OsProfile,
    overlay: Overlay,
    public: Vec<PathBuf>,
    kernel: Option<String>,
    drivers: Vec<String>,
    busybox: PathBuf,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &ExecArgs) -> Result<u8, Failure> {
    let profile = newest_image(cx, &args.image)?;
    let sandbox = Sandbox::find().map_err(refusal_of)?;
    let mut publisher = prepare(cx, &profile.name)?;
    publisher.origin = Some(Origin { version: profile.version(), command: args.command.clone() });
    let (image, dir) = unpack(cx, &profile)?;
    let base = Base::load(cx, profile, &args.public, dir.path())?;

    let edit = image.edit(&args.bind).map_err(refusal_of)?;
    let code = child::run(edit.command(sandbox, &args.command))
        .map_err(|error| refuse(ErrorCode::Failure, format!("cannot run the command: {error}"), ""))?;
    if code != 0 {
        cx.note(Note::caution(format!("nothing was stored, because the command ended with exit code {code}")))?;
        return Ok(code);
    }
    let changes = edit.finish().map_err(refusal_of)?;
    // Further public paths change the version too.
    if !changes.exist && args.public.is_empty() {
        return base.report_no_change(cx);
    }
    for path in changes.edited_stand_ins {
        cx.note(Note::caution(format!(
            "{} was rewritten from this host's copy, and replaces the image's own",
            path.display()
        )))?;
    }

    // The command may have taken hours, so its result outlasts any refusal.
    match base.store(cx, publisher, image.path()) {
        Err(Failure::Refused(refusal)) => Err(base.keep_result(image.path(), &temporary_dir(cx), refusal).into()),
        stored => stored,
    }
}

impl Base {
    /// Fetches what the next version keeps, and writes its files to a directory.
    fn load(cx: &mut Context<'_, '_>, profile: OsProfile, public: &[PathBuf], dir: &Path) -> Result<Self, Failure> {
        let record = load_record(cx, &profile)?;
        if record.is_none() && profile.files.contains_key(RECORD_FILE) {
            let message = format!("no reachable boot service has the options of the import of {}", profile.name);
            return Err(refuse(ErrorCode::TryAgain, message, "collective os list"));
        }
        let record = record.unwrap_or_default();

        fetch_large(cx, &profile, "initrd", dir)?;
        let first_stage = FirstStageOptions::read(&dir.join("initrd")).map_err(refusal_of)?;
        let busybox = dir.join(BUSYBOX);
        fs::write(&busybox, first_stage.busybox)?;
        Ok(Self {
            overlay: overlay::load(cx, &profile)?,
            profile,
            public: record.public_paths.iter().map(PathBuf::from).chain(public.iter().cloned()).collect(),
            kernel: record.chosen_kernel().map(str::to_owned),
            drivers: first_stage.drivers,
            busybox,
        })
    }

    /// Imports the changed root as the next version.
    fn store(&self, cx: &mut Context<'_, '_>, mut publisher: Publisher, root: &Path) -> Result<u8, Failure> {
        let name = &self.profile.name;
        let options = Options {
            source: &root.to_string_lossy(),
            is_insecure: false,
            busybox: Some(&self.busybox),
            architecture: None,
            kernel: self.kernel.as_deref(),
            drivers: &self.drivers,
            public: &self.public,
            temporary_dir: &temporary_dir(cx),
            deadline: None,
        };
        let mut version = NewVersion::build(cx, name, options, &self.overlay)?;
        version.profile = version.profile.with_overlay_of(&self.profile);
        // The command may have written only what the files had already.
        if version.profile == self.profile {
            return self.report_no_change(cx);
        }

        let rollouts = rollout_hints(cx, name)?;
        publisher.only_for_deployments = !rollouts.is_empty();
        publisher.fail_early(cx, &version.profile, ErrorCode::ConditionFailed)?;
        let code = version.publish(cx, &publisher, true)?;
        rollouts.iter().try_for_each(|hint| cx.note(hint))?;
        Ok(code)
    }

    fn report_no_change(&self, cx: &mut Context<'_, '_>) -> Result<u8, Failure> {
        let message = format!("profile {} is unchanged", self.profile.name);
        cx.print_change(&Response::Done(Done { message, changed: Some(false), ..Done::default() }))
    }

    /// Moves a root that was not stored to a directory of its own, and adds how to import it to the refusal.
    fn keep_result(&self, root: &Path, parent: &Path, refusal: Refusal) -> Refusal {
        let Ok(dir) = self.move_to_private_dir(root, parent) else { return refusal };
        let word = |path: &Path| shell_word(&path.to_string_lossy());
        let mut import = format!("collective os import {} {} --stage", self.profile.name, word(&dir.join(ROOT)));
        import += &format!(" --busybox {}", word(&dir.join(BUSYBOX)));
        import.extend(self.kernel.iter().map(|release| format!(" --kernel {}", shell_word(release))));
        import.extend(self.drivers.iter().map(|module| format!(" --driver {}", shell_word(module))));
        import.extend(self.public.iter().map(|path| format!(" --public {}", word(path))));

        let kept = format!("the result is kept in {}; to store it as the newest version: {import}", dir.display());
        let hint = if refusal.hint.is_empty() { kept } else { format!("{}; {kept}", refusal.hint) };
        Refusal { hint, ..refusal }
    }

    fn move_to_private_dir(&self, root: &Path, parent: &Path) -> io::Result<PathBuf> {
        let prefix = format!("collective-exec-{}-", self.profile.name);
        let dir =
            tempfile::Builder::new().prefix(&prefix).permissions(Permissions::from_mode(0o700)).tempdir_in(parent)?;
        fs::rename(&self.busybox, dir.path().join(BUSYBOX))?;
        fs::rename(root, dir.path().join(ROOT))?;
        Ok(dir.keep())
    }
}

/// Returns the deployments that give the nodes of an image its staged version; none if no node has it.
fn rollout_hints(cx: &mut Context<'_, '_>, name: &str) -> Result<Vec<Note>, Failure> {
    let kinds = [
        ("", "to reboot the nodes that run it from memory", ""),
        (DISK_SUFFIX, "to erase and reinstall the nodes that run it from a disk", " --disk"),
    ];
    let mut hints = Vec::new();
    for (suffix, purpose, option) in kinds {
        let expression = format!("deployment.profile={name}{suffix}");
        let nodes = cx.call(call::Expand { expression, stale: false }, ANSWER_TIMEOUT)?.nodes;
        if !nodes.is_empty() {
            let nodes = fold_for_people(nodes.iter().map(|node| node.as_str()));
            let command = format!("collective deploy {} {name}{option} --canary 1 --at-once 10%", shell_word(&nodes));
            hints.push(Note::info(purpose).with_command(command));
        }
    }
    Ok(hints)
}

#[cfg(test)]
mod tests;
