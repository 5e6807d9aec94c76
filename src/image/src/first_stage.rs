//! Writes the first stage: an initial RAM disk with BusyBox, the scripts in `stage/`, and the image's network drivers with their
//! firmware.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;

use crate::inspect::{MOUNT_MODULES, System};
use crate::root::Root;
use crate::{Error, decompress};

const SCRIPTS: [(&str, &str); 5] = [
    ("init", include_str!("stage/init")),
    ("collective/functions.sh", include_str!("stage/functions.sh")),
    ("collective/disk", include_str!("stage/disk")),
    ("collective/report", include_str!("stage/report")),
    ("collective/collective-report.service", include_str!("stage/collective-report.service")),
];
/// Parts of the paths of the modules that a NIC may need, beside their dependencies.
const DRIVERS: [&str; 12] = [
    "/net/ethernet/",
    "/net/phy/",
    "/net/mdio/",
    "/net/vmxnet3/",
    "/net/hyperv/",
    "/virtio_net.",
    "/virtio_pci.",
    "/xen-netfront.",
    "/pci-hyperv.",
    "/8021q.",
    "/mlx5_core.",
    "/crc32c",
];
/// The drivers of switch chips, whose firmware is larger than all other.
const SWITCHES: [&str; 2] = ["/mlxsw/", "/prestera/"];
const DIRECTORY: u32 = 0o040_755;
const FILE: u32 = 0o100_644;
const PROGRAM: u32 = 0o100_755;

pub(crate) fn write(
    root: &Root,
    system: &System,
    busybox: &Path,
    path: &Path,
    progress: &dyn Fn(&str, u64),
) -> Result<(), Error> {
    let file = File::create(path).map_err(Error::at(path))?;
    let mut archive =
        Cpio { output: GzEncoder::new(BufWriter::new(file), Compression::fast()), names: BTreeSet::new() };
    let mut add = |name: &str, mode, content: &[u8]| archive.add(name, mode, content).map_err(Error::at(path));
    add("bin/busybox", PROGRAM, &fs::read(busybox).map_err(Error::at(busybox))?)?;
    for (name, script) in SCRIPTS {
        add(name, if name == "init" { PROGRAM } else { FILE }, script.as_bytes())?;
    }
    let dir = format!("lib/modules/{}", system.release);
    let dependencies = root.text(&format!("{}/modules.dep", system.modules));
    let modules = needed_modules(&dependencies);
    let mut firmware = BTreeSet::new();
    for (index, module) in modules.keys().enumerate() {
        progress("collecting drivers", (index * 100 / modules.len()) as u64);
        // A minimal image may list drivers that were deleted from it.
        let Some(source) = root.find([format!("{}/{module}", system.modules)]) else { continue };
        // BusyBox cannot read all the formats in which distributions compress modules.
        let mut content = Vec::new();
        decompress::read(&source, |input| input.read_to_end(&mut content).map_err(Error::at(&source)))?;
        firmware.extend(firmware_names(&content));
        add(&format!("{dir}/{}", uncompressed(module)), FILE, &content)?;
    }
    add(&format!("{dir}/modules.dep"), FILE, dependency_list(&modules).as_bytes())?;
    let aliases = root.text(&format!("{}/modules.alias", system.modules));
    add(&format!("{dir}/modules.alias"), FILE, aliases_of(&modules, &aliases).as_bytes())?;
    // The kernel itself reads compressed firmware.
    for name in firmware.iter().flat_map(|name| ["", ".xz", ".zst"].map(|suffix| format!("{name}{suffix}"))) {
        let dirs = ["usr/lib/firmware/updates", "usr/lib/firmware", "lib/firmware"];
        if let Some(source) = root.find(dirs.map(|dir| format!("{dir}/{name}"))) {
            add(&format!("lib/firmware/{name}"), FILE, &fs::read(&source).map_err(Error::at(&source))?)?;
        }
    }
    archive.finish().map_err(Error::at(path))
}

/// Returns the paths of the modules for the first stage, each with those of its dependencies.
fn needed_modules(dependencies: &str) -> BTreeMap<&str, &str> {
    let all: BTreeMap<_, _> = dependencies.lines().filter_map(|line| line.split_once(':')).collect();
    let is_wanted = |path: &str| {
        let is_driver =
            DRIVERS.iter().any(|part| path.contains(part)) && !SWITCHES.iter().any(|part| path.contains(part));
        is_driver || MOUNT_MODULES.iter().any(|name| path.contains(&format!("/{name}.ko")))
    };
    // A line lists the indirect dependencies, too.
    let wanted = all.iter().filter(|(path, _)| is_wanted(path));
    let paths = wanted.flat_map(|(path, needs)| needs.split_whitespace().chain([*path]));
    paths.map(|path| (path, all.get(path).copied().unwrap_or_default())).collect()
}

fn uncompressed(path: &str) -> &str {
    path.rfind(".ko").map_or(path, |at| &path[..at + 3])
}

fn dependency_list(modules: &BTreeMap<&str, &str>) -> String {
    let mut text = String::new();
    for (path, needs) in modules {
        let needs: Vec<_> = needs.split_whitespace().map(uncompressed).collect();
        text += &format!("{}: {}\n", uncompressed(path), needs.join(" "));
    }
    text
}

/// Returns the lines of `modules.alias` that name one of these modules.
fn aliases_of(modules: &BTreeMap<&str, &str>, aliases: &str) -> String {
    let name_of = |path: &str| path.rsplit('/').next()?.split(".ko").next().map(|name| name.replace('-', "_"));
    let names: BTreeSet<_> = modules.keys().filter_map(|path| name_of(path)).collect();
    let lines = aliases.lines().filter(|line| line.rsplit(' ').next().is_some_and(|name| names.contains(name)));
    lines.map(|line| format!("{line}\n")).collect()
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
