//! Finds out what kind of source an image comes from, and makes a root directory of it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use aws_lc_rs::digest::{Context, SHA256};
use data_encoding::HEXLOWER;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::root::Root;
use crate::unpack::{Budget, Kind, reset_directory_times, unpack};
use crate::{Architecture, Error, Options, Progress, decompress};

/// The sources that skopeo fetches, and those that name a local file, perhaps with a tag.
const REMOTE: [&str; 3] = ["docker://", "docker-daemon:", "containers-storage:"];
const LOCAL: [&str; 3] = ["oci:", "oci-archive:", "docker-archive:"];
/// The annotations with the tag of an image. Docker has its whole name only in the second.
const TAGS: [&str; 2] = ["org.opencontainers.image.ref.name", "io.containerd.image.name"];
const MANIFEST_BYTES_MAX: u64 = 4 << 20;
/// How deeply the indexes of a layout may be nested.
const INDEXES_MAX: usize = 4;

/// The root file system of a source.
pub(crate) struct Unpacked {
    pub(crate) root: Root,
    /// The paths whose ACLs were dropped.
    pub(crate) with_acls: Vec<String>,
}

/// Returns the root file system of the source. A directory is used as it is, and anything else is unpacked below
/// `work`.
pub(crate) fn root_of(options: Options<'_>, work: &Path, progress: Progress<'_>) -> Result<Unpacked, Error> {
    let (path, tag) = match LOCAL.iter().find_map(|prefix| options.source.strip_prefix(prefix)) {
        Some(rest) => rest.split_once(':').map_or((rest, None), |(path, tag)| (path, Some(tag))),
        None => (options.source, None),
    };
    let is_remote = REMOTE.iter().any(|prefix| path.starts_with(prefix));
    let given = Root::new(path.into());
    if !is_remote && !given.path().is_dir() && !given.path().is_file() {
        return Err(Error::BadImage(format!(
            "{path} is neither a file nor a directory; a registry is named as docker://HOST/NAME:TAG"
        )));
    }
    if given.path().is_dir() && !is_layout(&given) {
        return Ok(Unpacked { root: given, with_acls: Vec::new() });
    }
    if !rustix::process::geteuid().is_root() {
        return Err(Error::Missing("only root can preserve the owners of an image's files; use sudo".to_owned()));
    }
    let mut found = given;
    let mut with_acls = Vec::new();
    let mut budget = Budget::new(options.deadline);
    if is_remote {
        progress("downloading", 0);
        found = download(options, &work.join("layout"))?;
    } else if found.path().is_file() {
        let unpacked = new_root(&work.join("archive"))?;
        with_acls = unpack(found.path(), Kind::Whole, &unpacked, &mut budget, &|percent| {
            progress("unpacking", percent);
        })?;
        found = unpacked;
    }
    if is_layout(&found) {
        let root = new_root(&work.join("root"))?;
        let layers = layers_of(&found, tag, options.architecture.or(Architecture::native()))?;
        for (index, layer) in layers.iter().enumerate() {
            let step = format!("unpacking layer {} of {}", index + 1, layers.len());
            with_acls.extend(unpack(layer, Kind::Layer, &root, &mut budget, &|percent| progress(&step, percent))?);
        }
        found = root;
    }
    reset_directory_times(found.path()).map_err(Error::at(found.path()))?;
    Ok(Unpacked { root: found, with_acls })
}

fn new_root(dir: &Path) -> Result<Root, Error> {
    fs::create_dir(dir)
        .and_then(|()| fs::set_permissions(dir, fs::Permissions::from_mode(0o755)))
        .map_err(Error::at(dir))?;
    Ok(Root::new(dir.to_owned()))
}

fn is_layout(dir: &Root) -> bool {
    dir.find(["oci-layout", "manifest.json"]).is_some() && !dir.path().join("etc").exists()
}

/// Downloads with skopeo, which knows the logins, proxies and certificates of this machine.
fn download(options: Options<'_>, layout: &Path) -> Result<Root, Error> {
    let mut command = Command::new("skopeo");
    if let Some(architecture) = options.architecture {
        command.args(["--override-arch", architecture.oci_name()]);
    }
    command
        .args(["copy", "--quiet", "--remove-signatures"])
        .args(options.is_insecure.then_some("--src-tls-verify=false"));
    command.arg(options.source).arg(format!("oci:{}:image", layout.display())).stdin(Stdio::null());
    let output = command.output().map_err(|error| Error::starting("skopeo", "skopeo", &error))?;
    if output.status.success() {
        return Ok(Root::new(layout.to_owned()));
    }
    let complaint = String::from_utf8_lossy(&output.stderr).replace("\\\"", "'");
    let reason = complaint.rsplit_once("msg=").map_or(&*complaint, |(_, message)| message).trim().trim_matches('"');
    let hint = if reason.contains("HTTP response") || reason.contains("x509") {
        "; to allow that, add --insecure"
    } else {
        ""
    };
    Err(Error::Failed(format!("cannot download {}: {reason}{hint}", options.source)))
}

/// An index or a manifest of the OCI image specification.
#[derive(Deserialize)]
struct Manifest {
    #[serde(default)]
    manifests: Vec<Descriptor>,
    #[serde(default)]
    layers: Vec<Descriptor>,
}

#[derive(Deserialize)]
struct Descriptor {
    digest: String,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
    platform: Option<Platform>,
}

#[derive(Deserialize)]
struct Platform {
    architecture: String,
}

/// An image in the `manifest.json` of `docker save`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SavedImage {
    repo_tags: Option<Vec<String>>,
    config: String,
    layers: Vec<String>,
}

/// The configuration of an image.
#[derive(Deserialize)]
struct Configuration {
    rootfs: RootFs,
}

#[derive(Deserialize)]
struct RootFs {
    /// The digests of the layers after decompression.
    diff_ids: Vec<String>,
}

/// Returns the layers of the image with a tag, the lowest first. Of several architectures, it takes the preferred one.
fn layers_of(layout: &Root, tag: Option<&str>, preferred: Option<Architecture>) -> Result<Vec<PathBuf>, Error> {
    let Some(index) = layout.find(["index.json"]) else {
        let images: Vec<SavedImage> = read_json(&file_in(layout, "manifest.json")?)?;
        let image = select(images, tag, |image| image.repo_tags.clone().unwrap_or_default())?;
        return saved_layers(layout, &image);
    };
    let mut manifest: Manifest = read_json(&index)?;
    for depth in 0..INDEXES_MAX {
        let mut images = manifest.manifests;
        // Signatures and attestations have the architecture `unknown`.
        images.retain(|image| image.platform.as_ref().is_none_or(|platform| platform.architecture != "unknown"));
        // `docker save` writes the whole index, but only the images that were pulled.
        if images.iter().any(|image| is_stored(layout, image)) {
            images.retain(|image| is_stored(layout, image));
        }
        let wanted = if depth == 0 { tag } else { None };
        let is_preferred = |image: &Descriptor| {
            let architecture = image.platform.as_ref().map(|platform| platform.architecture.as_str());
            architecture.is_some() && architecture == preferred.map(Architecture::oci_name)
        };
        if images.iter().any(|image| is_preferred(image) && wanted.is_none_or(|tag| has_tag(&tags_of(image), tag))) {
            images.retain(|image| image.platform.is_none() || is_preferred(image));
        }
        let image = select(images, wanted, tags_of)?;
        manifest = read_json(&blob(layout, &image.digest)?)?;
        if manifest.manifests.is_empty() {
            return manifest.layers.iter().map(|layer| blob(layout, &layer.digest)).collect();
        }
    }
    Err(Error::BadImage("the indexes of the OCI layout are nested too deeply".to_owned()))
}

/// Returns the layers of an image of `docker save`, after they are verified.
fn saved_layers(layout: &Root, image: &SavedImage) -> Result<Vec<PathBuf>, Error> {
    let digests = read_json::<Configuration>(&file_in(layout, &image.config)?)?.rootfs.diff_ids;
    if digests.len() != image.layers.len() {
        return Err(Error::BadImage(
            "the image is corrupt: its manifest and configuration list other layers".to_owned(),
        ));
    }
    let mut layers = Vec::new();
    for (name, digest) in image.layers.iter().zip(digests) {
        let path = file_in(layout, name)?;
        if decompress::read(&path, |input| digest_of(input).map_err(Error::at(&path)))? != digest {
            return Err(Error::BadImage(format!("the image is corrupt or truncated: {name} has another SHA-256 hash")));
        }
        layers.push(path);
    }
    Ok(layers)
}

fn digest_of(mut input: impl Read) -> io::Result<String> {
    let mut context = Context::new(&SHA256);
    let mut buffer = vec![0; 256 << 10];
    while let length @ 1.. = input.read(&mut buffer)? {
        context.update(&buffer[..length]);
    }
    Ok(format!("sha256:{}", HEXLOWER.encode(context.finish().as_ref())))
}

fn is_stored(layout: &Root, image: &Descriptor) -> bool {
    layout.find([blob_name(&image.digest)]).is_some()
}

fn tags_of(image: &Descriptor) -> Vec<String> {
    TAGS.iter().filter_map(|name| image.annotations.get(*name).cloned()).collect()
}

/// Returns whether a tag is one of these. `9` and `node:9` both stand for `docker.io/library/node:9`.
fn has_tag(tags: &[String], tag: &str) -> bool {
    tags.iter().filter_map(|other| other.strip_suffix(tag)).any(|start| start.is_empty() || start.ends_with([':', '/']))
}

fn blob_name(digest: &str) -> String {
    format!("blobs/{}", digest.replace(':', "/"))
}

/// Returns the only image, or the one with a tag.
fn select<T>(mut images: Vec<T>, tag: Option<&str>, tags_of: impl Fn(&T) -> Vec<String>) -> Result<T, Error> {
    let known = images.iter().flat_map(&tags_of).collect::<Vec<_>>().join(", ");
    if let Some(tag) = tag {
        images.retain(|image| has_tag(&tags_of(image), tag));
    }
    match (images.pop(), images.is_empty()) {
        (Some(image), true) => Ok(image),
        _ => Err(Error::BadImage(format!("name one image of the source, as in oci:PATH:TAG; its tags: {known}"))),
    }
}

/// Returns the file with a digest, after it is verified.
fn blob(layout: &Root, digest: &str) -> Result<PathBuf, Error> {
    let path = file_in(layout, &blob_name(digest))?;
    if File::open(&path).and_then(digest_of).map_err(Error::at(&path))? == digest {
        Ok(path)
    } else {
        Err(Error::BadImage(format!("the image is corrupt or truncated: its blob {digest} has another SHA-256 hash")))
    }
}

fn file_in(layout: &Root, name: &str) -> Result<PathBuf, Error> {
    layout.find([name]).ok_or_else(|| Error::BadImage(format!("the image is incomplete: {name} is missing")))
}

fn read_json<T: DeserializeOwned>(path: &Path) -> Result<T, Error> {
    let file = File::open(path).map_err(Error::at(path))?;
    serde_json::from_reader(BufReader::new(file.take(MANIFEST_BYTES_MAX))).map_err(|error| {
        let name = path.file_name().unwrap_or_default().display();
        Error::BadImage(format!("the image is corrupt: {name}: {error}"))
    })
}
