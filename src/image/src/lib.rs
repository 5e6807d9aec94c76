//! Turns a root file system into the files of a bootable OS profile: its kernel, a first stage, a squashfs image
//! and a tar file of its private files.
//!
//! The source is a directory, a tar file, an OCI layout or archive, or a registry. An import executes nothing in it, and
//! it needs nothing of Collective. A stored image can be unpacked again, and be changed by a command. This crate
//! must not know about members, nodes or the database.

mod acl;
mod architecture;
mod decompress;
mod drivers;
mod edit;
mod excludes;
mod first_stage;
mod inspect;
mod kernel;
mod private;
mod record;
mod root;
mod sandbox;
mod secrets;
mod source;
mod squashfs;
mod sshd;
mod survey;
#[cfg(test)]
mod tests;
mod unpack;
mod work_dir;

use collective_types::note::Notes;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

pub use self::acl::mode_without_acl;
pub use self::architecture::Architecture;
pub use self::edit::{Changes, Edit, UnpackedImage};
pub use self::first_stage::{CLASSIFY_DISKS, FirstStageOptions};
use self::inspect::{Selinux, System};
pub use self::private::PrivateFile;
pub use self::record::{Record, account_names, denies_root_login};
pub use self::sandbox::{Bind, Sandbox};
pub use self::secrets::{Secret, is_declared_public};
use self::source::Unpacked;
pub use self::sshd::lockout_setting;
pub use self::work_dir::WorkDir;

/// The path of the key without which munge and Slurm cannot start.
pub const MUNGE_KEY: &str = "/etc/munge/munge.key";

/// The source and the options of an import.
#[derive(Clone, Copy)]
pub struct Options<'a> {
    /// A path, or a reference such as `docker://HOST/NAME:TAG` or `oci:DIR:TAG`.
    pub source: &'a str,
    /// Whether a registry may use plain HTTP or an unknown certificate.
    pub is_insecure: bool,
    /// A static BusyBox for the image's architecture, in place of this machine's or the image's own.
    pub busybox: Option<&'a Path>,
    /// The architecture that the image must have; by default, that of this machine is preferred.
    pub architecture: Option<Architecture>,
    /// The release of the kernel that boots; by default the newest.
    pub kernel: Option<&'a str>,
    /// Further modules that the first stage loads.
    pub drivers: &'a [String],
    /// The files and directories that the boot network may read, whatever their modes and contents.
    pub public: &'a [PathBuf],
    /// Where to unpack.
    pub temporary_dir: &'a Path,
    /// When to give up unpacking.
    pub deadline: Option<Instant>,
}

/// Receives the present step of a build, and how far it is in percent.
pub type Progress<'a> = &'a dyn Fn(&str, u64);

/// The files of an image. They are deleted when this is dropped, or when the process ends.
#[derive(Debug)]
pub struct Image {
    /// The properties of the image.
    pub record: Record,
    /// The same, as JSON.
    pub record_file: PathBuf,
    /// The kernel.
    pub kernel: PathBuf,
    /// The initial RAM disk that downloads and starts the rest.
    pub first_stage: PathBuf,
    /// The root file system, without its private files.
    pub rootfs: PathBuf,
    /// The tar file of those, in clear text; none if it has none.
    pub private_archive: Option<Vec<u8>>,
    /// Their absolute paths.
    pub private_paths: Vec<PathBuf>,
    /// Whether munge's key is among them.
    pub has_private_munge_key: bool,
    /// The template of its iPXE script.
    pub boot_script: String,
    /// The template of its GRUB script, for Secure Boot.
    pub grub_script: String,
    /// Notes for the user.
    pub notes: Notes,
    /// The directory of its files.
    pub work_dir: WorkDir,
}

/// Why an image cannot be imported. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The source is damaged, or lacks something.
    #[error("{0}")]
    BadImage(String),
    /// The source has these secrets, by their paths. They must be removed, or be declared public.
    #[error("the image has keys or password hashes")]
    Secrets(BTreeMap<String, Secret>),
    /// The private files exceed their limit. The text names the largest directories.
    #[error("{0}")]
    PrivateFilesTooLarge(String),
    /// This machine lacks a program, or the user a permission.
    #[error("{0}")]
    Missing(String),
    /// The source was not unpacked by the deadline.
    #[error("the source was not unpacked within --timeout")]
    TimedOut,
    /// A program or the disk has failed.
    #[error("{0}")]
    Failed(String),
}

impl Error {
    /// Describes a failure to read or write a file.
    fn at(path: &Path) -> impl Fn(io::Error) -> Self {
        move |error| Self::Failed(format!("{}: {error}", path.display()))
    }

    /// Describes a failure to start a program.
    fn starting(program: &str, package: &str, error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound => Self::Missing(format!("{program} not found; install the package {package}")),
            _ => Self::Failed(format!("cannot run {program}: {error}")),
        }
    }
}

/// Builds the files of an image.
///
/// # Errors
/// Fails if the source is invalid, or this host cannot build the image.
pub fn build(options: Options<'_>, progress: Progress<'_>) -> Result<Image, Error> {
    let work_dir = WorkDir::create(options.temporary_dir).map_err(Error::at(options.temporary_dir))?;
    build_in(work_dir, options, progress).map_err(|error| match error {
        Error::BadImage(why) | Error::Failed(why)
            if why.contains("No space left") || why.contains("quota exceeded") =>
        {
            Error::Failed(format!(
                "the disk of {} is full; set TMPDIR to a larger one",
                options.temporary_dir.display()
            ))
        }
        error => error,
    })
}

fn build_in(work_dir: WorkDir, options: Options<'_>, progress: Progress<'_>) -> Result<Image, Error> {
    let Unpacked { root, with_acls } = source::root_of(options, work_dir.path(), progress)?;
    let mut system = System::inspect(&root, options, &with_acls)?;
    let busybox = inspect::find_busybox(&root, options.busybox, system.machine)?;
    let [kernel, first_stage, rootfs, record_file] =
        ["linux", "initrd", "rootfs", "record"].map(|name| work_dir.path().join(name));
    // iPXE cannot start the compressed kernel that some distributions ship for ARM.
    fs::write(&kernel, decompress::read_all(&system.kernel.file)?).map_err(Error::at(&kernel))?;
    system.record.kernel_architecture = Architecture::of_kernel(&kernel);
    // Report a mistyped driver before the slow work starts.
    system.modules.require(&root, &system.kernel, options.drivers)?;
    let private_archive = if system.private.is_empty() { None } else { Some(private::pack(&root, &system.private)?) };
    let munge_key = root.find([MUNGE_KEY]).map(|path| root.relative(&path));

    let excluded = Vec::from_iter(system.excluded.iter().chain(system.private.keys()).cloned());
    squashfs::write(root.path(), &excluded, &system.modes, system.has_zstd, &rootfs, progress)?;
    // The first stage is public, too, and copies settings from the image.
    let root = root.without(system.private.keys());
    let image_bytes = fs::metadata(&rootfs).map_err(Error::at(&rootfs))?.len();
    system.record.drivers =
        first_stage::write(&root, &system, &busybox, image_bytes, &first_stage, options.drivers, progress)?;
    system.record.drivers.extend(system.modules.builtin_names());
    let json = serde_json::to_vec(&system.record).expect("strings and numbers can be serialized");
    fs::write(&record_file, json).map_err(Error::at(&record_file))?;
    Ok(Image {
        boot_script: boot_template(include_str!("stage/boot.ipxe"), &system),
        grub_script: boot_template(include_str!("stage/boot.grub"), &system),
        record: system.record,
        record_file,
        kernel,
        first_stage,
        rootfs,
        private_archive,
        private_paths: system.private.keys().map(|path| Path::new("/").join(path)).collect(),
        has_private_munge_key: munge_key.is_some_and(|path| system.private.contains_key(&path)),
        notes: system.notes,
        work_dir,
    })
}

/// Completes the template of a boot script with the kernel arguments that an image needs.
fn boot_template(text: &str, system: &System) -> String {
    let selinux = match system.selinux {
        Selinux::NotEnforcing => "",
        // The kernels of Debian, Ubuntu and SUSE may prefer AppArmor.
        Selinux::Enforcing => " security=selinux selinux=1",
        // An enforcing policy keeps an OS without labels from starting.
        Selinux::Lacks(_) => " enforcing=0",
    };
    let console = system.record.architecture.unwrap_or(Architecture::X86_64).serial_console();
    text.replace(" @SELINUX@", selinux).replace("@CONSOLE@", console)
}
