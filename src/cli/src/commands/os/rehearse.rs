//! `collective os test`: rehearses the boot of an image in a local QEMU machine.
//!
//! It uses the image's own kernel, first stage and kernel arguments, the node's overlay, and the script of a real
//! `os sync`. It reads no secret but the private files of the image, stores nothing, and reaches no node.

mod qemu;
mod steps;
mod watch;

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::mpsc::channel;
use std::time::Duration;

use clap::Args;
use collective_api::{BOOT_SCRIPT, BootSettings, ErrorCode, IMAGE_FILE, NodeSettings, Note};
use collective_boot::overlay::{Content, Entry, Files, Overlay, appends_to, is_reserved};
use collective_boot::rehearsal::{Machine, Server};
use collective_boot::templates::{TemplateInput, render_all};
use collective_image::{Architecture, PrivateFile, Record, WorkDir};
use collective_provision::image_files::load_files;
use collective_types::count::count;
use collective_types::name::NodeName;

pub(super) use self::qemu::relay;
use self::qemu::{NICS, Qemu};
use self::steps::{Step, Steps};
use self::watch::{Input, Manager, Watch};
use super::authority::new_key;
use super::fit::{Findings, image_obstacles, load_record, print_warnings};
use super::overlay::{self, Layers};
use super::preview::Preview;
use super::preview::overlays_of;
use super::publish::temporary_dir;
use super::push::Keys;
use super::services::fetch_large;
use crate::commands::export::node_template::render_here;
use crate::context::{Context, Failure, refuse};

/// How long a boot may take, unless `--timeout` says otherwise. Emulating another architecture is slow.
const BOOT_WITHIN: Duration = Duration::from_mins(15);
/// The default memory of the VM in addition to its image, and the minimum with which an OS boots.
const SPARE_MIB: u64 = 1_536;
const SPARE_MIB_MIN: u64 = 256;
/// The name of the node if none is given.
const EXAMPLE_NODE: &str = "test1";
/// The content of each private file. It is long enough for a munge key, and a comment to most programs.
const STAND_IN: &str = "# This is a stand-in for a private file of the overlay, written by collective os test.\n";
/// Without their real content, nobody could log in.
const ACCOUNT_FILES: [&str; 4] = ["/etc/passwd", "/etc/group", "/etc/shadow", "/etc/gshadow"];

#[derive(Debug, Args)]
#[command(after_help = "\
It boots the image from memory in QEMU on this machine, logs in, and checks the addresses and units.
The exit code is 1 unless all steps pass. No node is touched, and nothing is stored.

The machine reaches no network, so mounts and services that need one may fail. It gets the private
files of the image if you have the right `secrets`, and stand-ins for those of overlays. It cannot
test a node's hardware, its firmware, InfiniBand or --disk.")]
pub(crate) struct TestArgs {
    /// The image
    profile: String,
    /// The node whose attributes are used; default: one without any
    node: Option<String>,
    /// Use this directory instead of the stored overlay
    #[arg(long, value_name = "DIR")]
    overlay: Option<PathBuf>,
    /// The memory of the machine, from 64 to 1048576 MiB; default: enough for the image
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u64).range(64..=1_048_576))]
    memory: Option<u64>,
    /// Write the console to this file; default: a new one in TMPDIR
    #[arg(long, value_name = "FILE")]
    console_log: Option<PathBuf>,
}

/// An image with the node that boots it.
struct Rehearsal {
    preview: Preview,
    node: NodeSettings,
    /// None for an image of release 0.5.
    record: Option<Record>,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &TestArgs) -> Result<u8, Failure> {
    let rehearsal = Rehearsal::load(cx, args)?;
    let mut steps = Steps::default();
    rehearsal.check_record(cx, &mut steps)?;
    if steps.has_failed() {
        return steps.finish(cx, None);
    }
    let console_log = rehearsal.boot(cx, args, &mut steps)?;
    steps.finish(cx, console_log.as_deref())
}

impl Rehearsal {
    fn load(cx: &mut Context<'_, '_>, args: &TestArgs) -> Result<Self, Failure> {
        let mut preview = Preview::without_overlay(cx, &args.profile, args.node.as_deref())?;
        if !preview.profile.is_image() || preview.profile.kind != collective_api::ProfileKind::Diskless {
            let message = format!("{} is not an image that boots from memory, so it cannot be tested", args.profile);
            return Err(refuse(ErrorCode::Usage, message, "list the profiles: collective os list"));
        }
        let node = match (&args.node, &preview.nodes[..]) {
            (None, _) => example_node(),
            (Some(_), [node]) => node.clone(),
            (Some(range), _) => {
                return Err(refuse(
                    ErrorCode::Usage,
                    format!("{range} is not one node"),
                    "specify a single node, such as n1",
                ));
            }
        };
        let mut layers = match &args.overlay {
            Some(dir) => Layers::with_replacement(&args.profile, overlay::read(dir)?),
            None => Layers::default(),
        };
        preview.overlay = layers.combine(cx, &preview.profile, overlays_of(&node))?;
        preview.load_hosts(cx)?;
        preview.load_other_nodes(cx)?;
        Ok(Self { record: load_record(cx, &preview.profile)?, preview, node })
    }

    /// Fails for what the record of the image shows without a boot.
    fn check_record(&self, cx: &mut Context<'_, '_>, steps: &mut Steps) -> Result<(), Failure> {
        let overlay = &self.preview.overlay;
        let findings = Findings::of(overlay, self.record.as_ref());
        print_warnings(cx, &findings.warnings);
        let Some(record) = &self.record else { return Ok(()) };
        for obstacle in image_obstacles(record, overlay).iter().filter(|why| !findings.obstacles.contains(why)) {
            steps.fail(cx, Step::Image, obstacle)?;
        }
        for obstacle in &findings.obstacles {
            steps.fail(cx, Step::Overlay, obstacle)?;
        }
        if self.nic().is_none() {
            let drivers = NICS.map(|(driver, _)| driver).join(", ");
            steps.fail(cx, Step::FirstStage, &format!("the image has no driver for a NIC of QEMU: {drivers}"))?;
        }
        Ok(())
    }

    /// Returns the driver and the device of the first NIC that the image supports.
    fn nic(&self) -> Option<(&'static str, &'static str)> {
        NICS.into_iter().find(|(driver, _)| self.record.as_ref().is_none_or(|record| record.drivers.contains(*driver)))
    }

    /// Boots the machine, and returns the path of its console log; none if it was not started.
    fn boot(&self, cx: &mut Context<'_, '_>, args: &TestArgs, steps: &mut Steps) -> Result<Option<PathBuf>, Failure> {
        let machine = Machine::of(self.node.node.as_str(), &self.node.settings.attributes);
        let keys = Keys::new()?;
        let dir = WorkDir::create(&temporary_dir(cx))?;
        new_key(&dir.path().join("authority"))?;
        let authority = fs::read_to_string(dir.path().join("authority"))?.trim_end().to_owned();
        let public_key = fs::read_to_string(dir.path().join("authority.pub"))?.trim_end().to_owned();
        // Other users of this machine can reach the server, and must not be able to report.
        let ticket = collective_boot::hash(authority.as_bytes())?.sha256;
        let mut target = self.preview.target(&self.node, |_| None);
        set_links(&mut target.input, &machine, &ticket, &public_key);
        let files = match self.preview.overlay.public_files(&target, render_here) {
            Ok(files) => files,
            Err(error) => {
                let remedy = if args.node.is_none() { "; name a node that has the attributes" } else { "" };
                steps.fail(cx, Step::Overlay, &format!("{error}{remedy}"))?;
                return Ok(None);
            }
        };
        let architecture = self.download(cx, dir.path())?;
        if !machine.untested.is_empty() {
            cx.note(format!("not tested, because QEMU cannot emulate that: {}", machine.untested.join(", ")))?;
        }
        let image_files = self.image_files(cx)?;
        let private_files = stand_ins(&self.preview.overlay);
        let overlay_detail = count(files.len() + private_files.len(), "file");

        let (sender, inputs) = channel();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let server_port = listener.local_addr()?.port();
        let to_watch = sender.clone();
        let server = Server {
            ticket,
            rootfs: dir.path().join(IMAGE_FILE),
            overlay_script: machine.overlay_script(files, &self.node.settings.attributes, &public_key),
            notify: Box::new(move |event| drop(to_watch.send(Input::Node(event)))),
        };
        server.start(listener);

        let (driver, nic) = self.nic().expect("the record was checked");
        let image_mib = self.image_mib();
        let options = qemu::Options {
            architecture,
            machine: &machine,
            nic,
            memory_mib: args.memory.unwrap_or(image_mib + SPARE_MIB),
            dir: dir.path(),
            kernel_arguments: &self.kernel_arguments(&target.input, &machine, architecture)?,
            server_port,
            ssh_port: TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port(),
        };
        let (log, log_path) = create_log(cx, args)?;
        let _qemu = Qemu::start(&options, log, move |line| drop(sender.send(Input::Console(line))))?;
        let kernel = self.record.as_ref().map_or("of the image", |record| &record.kernel);
        let node = self.node.node.to_string();
        let is_short_of_memory = options.memory_mib < image_mib + SPARE_MIB_MIN;
        let watch = Watch {
            steps,
            manager: Manager {
                keys,
                authority,
                public_key,
                node,
                ssh_port: options.ssh_port,
                private_files,
                image_files,
            },
            first_stage_detail: format!("kernel {kernel}, driver {driver}"),
            overlay_detail,
            suspicion: is_short_of_memory.then(|| format!("too little memory for an image of {image_mib} MiB")),
        };
        watch.run(cx, &inputs, cx.timeout.unwrap_or(BOOT_WITHIN))?;
        Ok(Some(log_path))
    }

    /// Returns the private files of the image; none if the user may not read them.
    fn image_files(&self, cx: &mut Context<'_, '_>) -> Result<Vec<PrivateFile>, Failure> {
        match load_files(cx, &self.preview.profile) {
            Err(refusal) if refusal.code == ErrorCode::Permission => {
                cx.note(Note::caution("the machine gets no private files of the image without the right `secrets`"))?;
                Ok(Vec::new())
            }
            files => Ok(files?),
        }
    }

    /// Copies the files of the image to a directory, and returns its architecture. Fails early without an emulator for
    /// that.
    fn download(&self, cx: &mut Context<'_, '_>, dir: &Path) -> Result<Architecture, Failure> {
        let profile = &self.preview.profile;
        fetch_large(cx, profile, "linux", dir)?;
        let recorded = self.record.as_ref().and_then(|record| record.architecture);
        let Some(architecture) = recorded.or_else(|| Architecture::of_kernel(&dir.join("linux"))) else {
            return Err(refuse(ErrorCode::BadData, "only images for x86_64 and aarch64 can be tested", ""));
        };
        let program = qemu::program(architecture);
        if !qemu::is_installed(&program) {
            let hint =
                "install QEMU: the package qemu-system-x86 or qemu-system-arm, qemu-kvm on RHEL, or qemu on SUSE";
            return Err(refuse(ErrorCode::Configuration, format!("{program} not found"), hint));
        }
        fetch_large(cx, profile, "initrd", dir)?;
        fetch_large(cx, profile, IMAGE_FILE, dir)?;
        Ok(architecture)
    }

    /// Returns how much memory the image takes on a node.
    fn image_mib(&self) -> u64 {
        let unpacked = self.record.as_ref().filter(|record| record.is_selinux_enforcing).map(|it| it.unpacked_bytes);
        (self.preview.profile.files[IMAGE_FILE].bytes + unpacked.unwrap_or_default()).div_ceil(1 << 20)
    }

    /// Returns the arguments that iPXE would pass to the kernel, and those with which this command sees the console.
    fn kernel_arguments(
        &self,
        input: &TemplateInput,
        machine: &Machine,
        architecture: Architecture,
    ) -> Result<String, Failure> {
        let templates = self.preview.profile.templates.get_key_value(BOOT_SCRIPT);
        let rendered = render_all(templates, input, render_here).map_err(|why| refuse(ErrorCode::BadData, why, ""))?;
        let script = rendered.get(BOOT_SCRIPT).map_or("", String::as_str);
        let line = script.split_once(" initrd=initrd ").and_then(|(_, rest)| rest.split_once(" && initrd "));
        let Some((arguments, _)) = line else {
            return Err(refuse(
                ErrorCode::BadData,
                format!("the {BOOT_SCRIPT} of the image is not that of an import"),
                "",
            ));
        };
        let arguments = arguments
            .replace("${netX/mac}", &machine.hwaddrs[0])
            .replace("${netX/ip}", &machine.address.to_string())
            .replace("${netX/netmask}", &machine.netmask().to_string())
            .replace("${netX/gateway}", "")
            .replace("${vlan}", "");
        Ok(format!("{arguments} console={} panic=-1", architecture.serial_console()))
    }
}

fn example_node() -> NodeSettings {
    NodeSettings {
        node: NodeName::new(EXAMPLE_NODE).expect("it is a valid name"),
        settings: BootSettings::default(),
        secrets: Vec::new(),
        trusted_host_key: None,
        untrusted_host_key: None,
        pin: None,
        trust: None,
        login_refusal: None,
        log: String::new(),
    }
}

/// Points the URLs in templates at the rehearsal's server instead of the members.
fn set_links(input: &mut TemplateInput, machine: &Machine, ticket: &str, authority: &str) {
    let server = format!("http://{}", qemu::server_address(machine));
    input.variables["servers"] = vec![server.clone()].into();
    input.variables["server"] = server.into();
    input.variables["self_path"] = format!("/self/{ticket}").into();
    input.variables["ticket"] = ticket.into();
    input.variables["ssh_authority"] = authority.into();
}

/// Returns the private files of an overlay with their modes and owners, but without their content.
fn stand_ins(overlay: &Overlay) -> Files {
    let mut files = Files::new();
    for (path, entry) in &overlay.entries {
        let is_whole_file = appends_to(path).is_none() && !ACCOUNT_FILES.contains(&path.as_str());
        if entry.is_private() && !is_reserved(path) && is_whole_file {
            files.insert(path.clone(), Entry { content: Content::File(STAND_IN.into()), ..entry.clone() });
        }
    }
    files
}

fn create_log(cx: &Context<'_, '_>, args: &TestArgs) -> Result<(File, PathBuf), Failure> {
    let created = match &args.console_log {
        Some(path) => File::create(path).map(|file| (file, path.clone())),
        None => tempfile::Builder::new()
            .prefix(&format!("collective-test-{}-", args.profile))
            .suffix(".log")
            .tempfile_in(temporary_dir(cx))
            .and_then(|file| file.keep().map_err(io::Error::from)),
    };
    created.map_err(|error| refuse(ErrorCode::Failure, format!("cannot create the console log: {error}"), ""))
}
