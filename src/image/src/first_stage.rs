//! Writes the first stage: an initial RAM disk with BusyBox, the scripts in `stage/`, and the image's network drivers
//! with their firmware.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;

use crate::drivers::name_of;
use crate::inspect::System;
use crate::root::Root;
use crate::{Error, Progress, decompress};

/// The shell functions that tell local disks from shared ones. The boot service also gives them to running nodes.
pub const CLASSIFY_DISKS: &str = include_str!("stage/classify.sh");

const SCRIPTS: [(&str, &str); 7] = [
    ("init", include_str!("stage/init")),
    ("collective/functions.sh", include_str!("stage/functions.sh")),
    ("collective/disk", include_str!("stage/disk")),
    ("collective/classify.sh", CLASSIFY_DISKS),
    ("collective/wipe.sh", include_str!("stage/wipe.sh")),
    ("collective/report", include_str!("stage/report")),
    ("collective/collective-report.service", include_str!("stage/collective-report.service")),
];
const DIRECTORY: u32 = 0o040_755;
const FILE: u32 = 0o100_644;
const PROGRAM: u32 = 0o100_755;

/// Writes the first stage for a squashfs file of `image_bytes`. Returns the names of its modules.
pub(crate) fn write(
    root: &Root,
    system: &System,
    busybox: &Path,
    image_bytes: u64,
    path: &Path,
    drivers: &[String],
    progress: Progress<'_>,
) -> Result<BTreeSet<String>, Error> {
    let file = File::create(path).map_err(Error::at(path))?;
    let mut archive =
        Cpio { output: GzEncoder::new(BufWriter::new(file), Compression::fast()), names: BTreeSet::new() };
    let mut add = |name: &str, mode, content: &[u8]| archive.add(name, mode, content).map_err(Error::at(path));
    add("bin/busybox", PROGRAM, &fs::read(busybox).map_err(Error::at(busybox))?)?;
    for (name, script) in SCRIPTS {
        add(name, if name == "init" { PROGRAM } else { FILE }, script.as_bytes())?;
    }
    add("collective/facts", FILE, facts(system, image_bytes).as_bytes())?;
    let extra: String = drivers.iter().map(|name| name_of(name) + "\n").collect();
    add("collective/drivers", FILE, extra.as_bytes())?;
    let kernel = &system.kernel;
    let dir = format!("lib/modules/{}", kernel.release);
    let modules = system.modules.for_first_stage(root, kernel, drivers)?;
    let mut firmware = BTreeSet::new();
    for (index, module) in modules.keys().enumerate() {
        progress("collecting drivers", (index * 100 / modules.len()) as u64);
        let Some(source) = root.find([format!("{}/{module}", kernel.modules)]) else { continue };
        // BusyBox cannot read all the formats in which distributions compress modules.
        let content = decompress::read_all(&source)?;
        firmware.extend(firmware_names(&content));
        add(&format!("{dir}/{}", uncompressed(module)), FILE, &content)?;
    }
    let names: BTreeSet<_> = modules.keys().map(|path| name_of(path)).collect();
    add(&format!("{dir}/modules.dep"), FILE, dependency_list(&modules).as_bytes())?;
    let aliases = root.text(&format!("{}/modules.alias", kernel.modules));
    add(&format!("{dir}/modules.alias"), FILE, aliases_of(&names, &aliases).as_bytes())?;
    let configuration = root.drop_ins(&["lib/modprobe.d", "usr/lib/modprobe.d", "etc/modprobe.d"]);
    add("etc/modprobe.d/image.conf", FILE, options_of(&names, &configuration).as_bytes())?;
    // The kernel itself reads compressed firmware.
    for name in firmware.iter().flat_map(|name| ["", ".xz", ".zst"].map(|suffix| format!("{name}{suffix}"))) {
        let dirs = ["usr/lib/firmware/updates", "usr/lib/firmware", "lib/firmware"];
        if let Some(source) = root.find(dirs.map(|dir| format!("{dir}/{name}"))) {
            let content = decompress::read_limited(&source, File::open(&source).map_err(Error::at(&source))?)?;
            add(&format!("lib/firmware/{name}"), FILE, &content)?;
        }
    }
    archive.finish().map_err(Error::at(path))?;
    Ok(names)
}

/// Returns the shell variables with which `init` checks the memory and the disk, and decides whether to label the
/// files.
fn facts(system: &System, image_bytes: u64) -> String {
    format!(
        "image_mib={}\nunpacked_mib={}\nis_enforcing={}\n",
        image_bytes.div_ceil(1 << 20),
        system.record.unpacked_bytes.div_ceil(1 << 20),
        system.record.is_selinux_enforcing
    )
}

fn uncompressed(path: &str) -> &str {
    path.rfind(".ko").map_or(path, |at| &path[..at + 3])
}

fn dependency_list(modules: &BTreeMap<&str, &[String]>) -> String {
    let mut text = String::new();
    for (path, needs) in modules {
        let needs: Vec<_> = needs.iter().map(|path| uncompressed(path)).collect();
        text += &format!("{}: {}\n", uncompressed(path), needs.join(" "));
    }
    text
}

/// Returns the lines of `modules.alias` that name one of these modules.
fn aliases_of(names: &BTreeSet<String>, aliases: &str) -> String {
    let lines = aliases.lines().filter(|line| line.rsplit(' ').next().is_some_and(|name| names.contains(name)));
    lines.map(|line| format!("{line}\n")).collect()
}

/// Returns the lines of `modprobe.d` that configure one of these modules. Those that run programs cannot work here.
fn options_of(names: &BTreeSet<String>, configuration: &str) -> String {
    let mut text = String::new();
    for line in configuration.replace("\\\n", " ").lines() {
        if let ["options" | "blacklist", name, ..] = line.split_whitespace().collect::<Vec<_>>()[..]
            && names.contains(&name_of(name))
        {
            text += &format!("{}\n", line.trim());
        }
    }
    text
}

/// Returns the firmware files that a module names in its section `.modinfo`.
fn firmware_names(module: &[u8]) -> impl Iterator<Item = String> {
    let names =
        module.split(|byte| *byte == 0).filter_map(|text| std::str::from_utf8(text.strip_prefix(b"firmware=")?).ok());
    names.filter(|name| !name.contains("..")).map(str::to_owned)
}

/// An archive in the format `newc`, without times and owners.
struct Cpio {
    output: GzEncoder<BufWriter<File>>,
    names: BTreeSet<String>,
}

impl Cpio {
    /// Adds a file after its directories, which the kernel does not create by itself.
    fn add(&mut self, name: &str, mode: u32, content: &[u8]) -> io::Result<()> {
        if let Some((dir, _)) = name.rsplit_once('/')
            && !self.names.contains(dir)
        {
            self.add(dir, DIRECTORY, &[])?;
        }
        self.names.insert(name.to_owned());
        let (inode, links) = (self.names.len(), 1);
        let fields = [inode, mode as usize, 0, 0, links, 0, content.len(), 0, 0, 0, 0, name.len() + 1, 0];
        let header = format!("070701{}{name}\0", fields.map(|field| format!("{field:08x}")).concat());
        for part in [header.as_bytes(), content] {
            self.output.write_all(part)?;
            self.output.write_all(&[0; 3][..part.len().next_multiple_of(4) - part.len()])?;
        }
        Ok(())
    }

    fn finish(mut self) -> io::Result<()> {
        self.add("TRAILER!!!", 0, &[])?;
        self.output.finish()?.flush()
    }
}
