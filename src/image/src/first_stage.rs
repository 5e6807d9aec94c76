//! Writes the first stage: an initial RAM disk with BusyBox, the scripts in `stage/`, and the image's network drivers
//! with their firmware.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::path::Path;

use flate2::Compression;
use flate2::read::GzDecoder;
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
const BUSYBOX: &str = "bin/busybox";
/// The list of the modules that the user has asked for.
const DRIVERS: &str = "collective/drivers";
/// The length of the header of an entry, and where it has the lengths of the content and of the name.
const HEADER_BYTES: usize = 110;
const CONTENT_LENGTH_AT: usize = 54;
const NAME_LENGTH_AT: usize = 94;
const DIRECTORY: u32 = 0o040_755;
const FILE: u32 = 0o100_644;
const PROGRAM: u32 = 0o100_755;

/// What the options of an import have put into its first stage.
#[derive(Debug, Default)]
pub struct FirstStageOptions {
    /// The content of the static BusyBox.
    pub busybox: Vec<u8>,
    /// The further modules that it loads.
    pub drivers: Vec<String>,
}

impl FirstStageOptions {
    /// Reads them from a first stage.
    ///
    /// # Errors
    /// It is damaged.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let damaged = |error| Error::BadImage(format!("cannot read the first stage of the image: {error}"));
        let mut input = GzDecoder::new(File::open(path).map_err(Error::at(path))?);
        let mut options = Self::default();
        loop {
            let (name, content) = read_entry(&mut input).map_err(damaged)?;
            match name.as_str() {
                BUSYBOX => options.busybox = content,
                DRIVERS => options.drivers = String::from_utf8_lossy(&content).lines().map(str::to_owned).collect(),
                // Only the modules follow.
                "lib" => return Ok(options),
                _ => {}
            }
        }
    }
}

/// Reads the name and the content of the next entry that [`Cpio`] has written.
fn read_entry(input: &mut impl Read) -> io::Result<(String, Vec<u8>)> {
    let mut header = [0; HEADER_BYTES];
    input.read_exact(&mut header)?;
    let length_at =
        |at: usize| usize::from_str_radix(&String::from_utf8_lossy(&header[at..at + 8]), 16).map_err(io::Error::other);
    let mut read_padded = |offset: usize, length: usize| -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        input.take(((offset + length).next_multiple_of(4) - offset) as u64).read_to_end(&mut bytes)?;
        bytes.truncate(length);
        Ok(bytes)
    };
    let name = read_padded(HEADER_BYTES, length_at(NAME_LENGTH_AT)?)?;
    let content = read_padded(0, length_at(CONTENT_LENGTH_AT)?)?;
    Ok((String::from_utf8_lossy(&name).trim_end_matches('\0').to_owned(), content))
}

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
    add(BUSYBOX, PROGRAM, &fs::read(busybox).map_err(Error::at(busybox))?)?;
    for (name, script) in SCRIPTS {
        add(name, if name == "init" { PROGRAM } else { FILE }, script.as_bytes())?;
    }
    add("collective/facts", FILE, facts(system, image_bytes).as_bytes())?;
    let extra: String = drivers.iter().map(|name| name_of(name) + "\n").collect();
    add(DRIVERS, FILE, extra.as_bytes())?;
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
