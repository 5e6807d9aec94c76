//! `collective os import`: makes a profile from a container image or a root file system.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Instant;

use clap::Args;
use collective_api::{BOOT_SCRIPT, ErrorCode, GRUB_SCRIPT, IMAGE_FILE, OVERLAY_FILE, OsProfile, ProfileKind, call};
use collective_boot::RECORD_FILE;
use collective_boot::overlay::Overlay;
use collective_boot::profile::Source;
use collective_image::{Architecture, Error, Image, Options};
use collective_provision::fit::print_warnings;
use collective_provision::image_files::late_settings;
use collective_provision::preflight::check_image;

use super::publish::{Publisher, temporary_dir};
use super::{exposure, image_files, overlay};
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::progress::ProgressLine;
use crate::timeouts::MANY_TIMEOUT;

#[derive(Debug, Args)]
#[command(after_help = "\
collective os import compute docker://registry.example.com/compute:42
collective os import compute root.tar.gz --overlay ./overlay

The image needs a kernel, systemd and sshd. To build one for Debian, see
/usr/share/doc/collective/examples/images. It is unpacked in TMPDIR, by default /var/tmp.
A file that not everyone may read is private: it is stored encrypted, and reaches the node only
over SSH. That needs the right `secrets`.")]
pub(crate) struct ImportArgs {
    /// The name of the profile
    name: String,
    /// A directory, a tar file, an OCI layout or archive (oci:PATH:TAG selects a tag), or docker://HOST/NAME:TAG
    source: String,
    /// Use this directory as its overlay; default: keep the present one
    #[arg(long, value_name = "DIR")]
    overlay: Option<PathBuf>,
    /// Let the boot network read this file or directory of the image, even if it is private or has a key; repeatable
    #[arg(long, value_name = "PATH")]
    public: Vec<PathBuf>,
    /// Take this architecture of the source, x86_64 or aarch64; default: the only one, or that of this machine
    #[arg(long, value_name = "ARCH")]
    arch: Option<Architecture>,
    /// Boot the kernel with this release; default: the newest that is no debug kernel
    #[arg(long, value_name = "RELEASE")]
    kernel: Option<String>,
    /// Load these kernel modules in the first stage, in addition to the NIC drivers
    #[arg(long, value_name = "MODULE", value_delimiter = ',')]
    driver: Vec<String>,
    /// Allow a registry with plain HTTP or an unknown certificate
    #[arg(long)]
    insecure: bool,
    /// A static BusyBox, for an image of another architecture that has none
    #[arg(long, value_name = "FILE")]
    busybox: Option<PathBuf>,
    /// Switch to the new version without waiting until the other members have its files
    #[arg(long)]
    no_wait: bool,
    /// Let nodes keep their revision until the new version is deployed to them
    #[arg(long)]
    stage: bool,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &ImportArgs) -> Result<u8, Failure> {
    // Reaching the boot services may take seconds. A source with a colon may name a registry or a tag.
    if !args.source.contains(':') && !PathBuf::from(&args.source).exists() {
        let message = format!("the source {} does not exist", args.source);
        let hint = if PathBuf::from(&args.name).is_file() {
            format!("the name comes first: collective os import {} {}", args.source, args.name)
        } else {
            "usage: collective os import NAME SOURCE, where SOURCE is a tar file, a directory or a registry image"
                .to_owned()
        };
        return Err(refuse(ErrorCode::BadData, message, hint));
    }
    let mut publisher = prepare(cx, &args.name)?;
    publisher.only_for_deployments = args.stage;
    let old = cx.call(call::Profiles, ANSWER_TIMEOUT)?.profiles.into_iter().find(|old| old.name == args.name);
    if old.as_ref().is_some_and(|old| old.kind == ProfileKind::Install) {
        let hint = format!("choose another name, or first: collective os remove {}", args.name);
        return Err(refuse(ErrorCode::Exists, format!("profile {} is an installer", args.name), hint));
    }
    if old.as_ref().is_some_and(OsProfile::is_overlay) {
        return Err(refuse(
            ErrorCode::Exists,
            format!("{} is the name of an overlay", args.name),
            "choose another name",
        ));
    }
    let overlay = match (&args.overlay, &old) {
        (Some(dir), _) => overlay::read_to_store(dir, &args.public)?,
        // The new version needs the file of the overlay, which a restore does not bring back.
        (None, Some(old)) => overlay::load(cx, old)?,
        (None, None) => Overlay::default(),
    };
    if args.overlay.is_some() {
        overlay::check_against_nodes(cx, &args.name, &overlay)?;
    }

    let options = Options {
        source: &args.source,
        is_insecure: args.insecure,
        busybox: args.busybox.as_deref(),
        architecture: args.arch,
        kernel: args.kernel.as_deref(),
        drivers: &args.driver,
        public: &args.public,
        temporary_dir: &temporary_dir(cx),
        deadline: cx.timeout.map(|timeout| Instant::now() + timeout),
    };
    let mut version = NewVersion::build(cx, &args.name, options, &overlay)?;

    // This follows the checks, because it may write a key.
    let packed = if args.overlay.is_some() { overlay::seal(cx, &args.name, overlay)? } else { None };
    if let Some(path) = &packed {
        version.add_file(OVERLAY_FILE, path.to_path_buf())?;
    } else if args.overlay.is_none() {
        // The overlay may have changed during the build.
        let old = cx.call(call::Profiles, ANSWER_TIMEOUT)?.profiles.into_iter().find(|old| old.name == args.name);
        version.profile.files.extend(old.and_then(|mut old| old.files.remove_entry(OVERLAY_FILE)));
    }
    version.publish(cx, &publisher, !args.no_wait)
}

/// Reports a missing right, an invalid name or a profile in use before the slow work on an image starts.
pub(super) fn prepare(cx: &mut Context<'_, '_>, name: &str) -> Result<Publisher, Failure> {
    let publisher = Publisher::prepare(cx, name, true)?;
    let question = Box::new(call::StageProfile { profile: empty_profile(name) }.into());
    cx.call(call::Preview { question }, MANY_TIMEOUT)?;
    Ok(publisher)
}

fn empty_profile(name: &str) -> OsProfile {
    let templates = [(BOOT_SCRIPT.to_owned(), String::new())].into();
    OsProfile { name: name.to_owned(), kind: ProfileKind::Diskless, files: BTreeMap::new(), templates }
}

/// Returns the refusal for a failure to build or unpack an image.
pub(super) fn refusal_of(error: Error) -> Failure {
    let code = match &error {
        Error::Secrets(secrets) => return exposure::refuse_image(secrets),
        Error::PrivateFilesTooLarge(_) => {
            let hint = "nothing was changed; delete what nodes do not need, and accept a directory without secrets \
                        with --public DIR";
            return refuse(ErrorCode::BadData, error.to_string(), hint);
        }
        Error::BadImage(_) => ErrorCode::BadData,
        Error::Missing(_) => ErrorCode::Configuration,
        Error::TimedOut => ErrorCode::TimedOut,
        Error::Failed(_) => ErrorCode::Failure,
    };
    refuse(code, error.to_string(), "nothing was changed")
}

/// A version of an image that is built, and not stored yet.
pub(super) struct NewVersion {
    pub(super) profile: OsProfile,
    /// The files to upload, by their names.
    paths: BTreeMap<String, PathBuf>,
    image: Image,
}

impl NewVersion {
    /// Builds the system of an image, and checks it against the overlay that it is going to have.
    pub(super) fn build(
        cx: &mut Context<'_, '_>,
        name: &str,
        options: Options<'_>,
        overlay: &Overlay,
    ) -> Result<Self, Failure> {
        let line = ProgressLine::new(cx);
        let image = collective_image::build(options, &|step, percent| line.show(percent, 100, step));
        drop(line);
        let mut image = image.map_err(refusal_of)?;
        check_image(cx, name, &image.record, overlay)?;

        let mut profile = empty_profile(name);
        profile.templates.insert(BOOT_SCRIPT.to_owned(), image.boot_script.clone());
        profile.templates.insert(GRUB_SCRIPT.to_owned(), image.grub_script.clone());
        let paths = image_files::seal(cx, &mut profile, &mut image)?;
        let built = [
            ("linux", image.kernel.clone()),
            ("initrd", image.first_stage.clone()),
            (IMAGE_FILE, image.rootfs.clone()),
            (RECORD_FILE, image.record_file.clone()),
        ];
        let mut version = Self { profile, paths, image };
        built.into_iter().try_for_each(|(name, path)| version.add_file(name, path))?;
        Ok(version)
    }

    fn add_file(&mut self, name: &str, path: PathBuf) -> Result<(), Failure> {
        let file = Source::default().verify(&path).map_err(|why| refuse(ErrorCode::Failure, why, ""))?;
        self.profile.files.insert(name.to_owned(), file);
        self.paths.insert(name.to_owned(), path);
        Ok(())
    }

    /// Describes the version to the user, and stores it.
    pub(super) fn publish(&self, cx: &mut Context<'_, '_>, publisher: &Publisher, waits: bool) -> Result<u8, Failure> {
        let Self { profile, paths, image } = self;
        let mib = profile.files.values().map(|file| file.bytes).sum::<u64>().div_ceil(1 << 20);
        let architecture = image.record.architecture.map(|it| format!(" for {it}")).unwrap_or_default();
        cx.note(format!("version {}: kernel {}{architecture}, {mib} MiB", profile.version(), image.record.kernel))?;
        image.notes.iter().try_for_each(|note| cx.note(note))?;
        print_warnings(cx, &late_settings(&image.private_paths));
        publisher.publish(cx, profile, paths, waits)
    }
}
