//! Finds out what kind of source an image comes from, and makes a root directory of it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufReader, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use data_encoding::HEXLOWER;
use ring::digest::{Context, SHA256};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::root::Root;
use crate::unpack::{Kind, reset_directory_times, unpack};
use crate::{Error, Options};

/// The sources that skopeo fetches, and those that name a local file, perhaps with a tag.
const REMOTE: [&str; 3] = ["docker://", "docker-daemon:", "containers-storage:"];
const LOCAL: [&str; 3] = ["oci:", "oci-archive:", "docker-archive:"];
const TAG: &str = "org.opencontainers.image.ref.name";
const MANIFEST_BYTES_MAX: u64 = 4 << 20;
/// How deeply the indexes of a layout may be nested.
const INDEXES_MAX: usize = 4;

/// Returns the root file system of the source. A directory is used as it is, and anything else is unpacked below `work`.
pub(crate) fn root_of(options: Options<'_>, work: &Path) -> Result<Root, Error> {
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
        return Ok(given);
    }
    if !rustix::process::geteuid().is_root() {
        return Err(Error::Missing("only root can preserve the owners of an image's files; use sudo".to_owned()));
    }
    let mut found = given;
    if is_remote {
        found = download(options, &work.join("layout"))?;
    } else if found.path().is_file() {
        let unpacked = new_root(&work.join("archive"))?;
        unpack(found.path(), Kind::Whole, &unpacked, &|percent| (options.progress)("unpacking", percent))?;
        found = unpacked;
    }
    if is_layout(&found) {
        let root = new_root(&work.join("root"))?;
        let layers = layers_of(&found, tag)?;
        for (index, layer) in layers.iter().enumerate() {
            let step = format!("unpacking layer {} of {}", index + 1, layers.len());
            unpack(layer, Kind::Layer, &root, &|percent| (options.progress)(&step, percent))?;
        }
        found = root;
    }
    reset_directory_times(found.path()).map_err(Error::at(found.path()))?;
    Ok(found)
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
    (options.progress)("downloading", 0);
    let mut command = Command::new("skopeo");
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
    layers: Vec<String>,
}

/// Returns the layers of the image with a tag, the lowest first.
fn layers_of(layout: &Root, tag: Option<&str>) -> Result<Vec<PathBuf>, Error> {
    let Some(index) = layout.find(["index.json"]) else {
        let images: Vec<SavedImage> = read_json(&file_in(layout, "manifest.json")?)?;
        let image = select(images, tag, |image| image.repo_tags.clone().unwrap_or_default())?;
        return image.layers.iter().map(|layer| file_in(layout, layer)).collect();
    };
    let mut manifest: Manifest = read_json(&index)?;
    for depth in 0..INDEXES_MAX {
        let mut images = manifest.manifests;
        // Signatures and attestations have the architecture `unknown`.
        images.retain(|image| image.platform.as_ref().is_none_or(|platform| platform.architecture != "unknown"));
        if (tag.is_none() || depth > 0) && images.iter().any(is_native) {
            images.retain(|image| image.platform.is_none() || is_native(image));
        }
        let wanted = if depth == 0 { tag } else { None };
        let image = select(images, wanted, |image| image.annotations.get(TAG).cloned().into_iter().collect())?;
        manifest = read_json(&blob(layout, &image.digest)?)?;
        if manifest.manifests.is_empty() {
            return manifest.layers.iter().map(|layer| blob(layout, &layer.digest)).collect();
        }
    }
    Err(Error::BadImage("the indexes of the OCI layout are nested too deeply".to_owned()))
}

fn is_native(image: &Descriptor) -> bool {
    let own = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    image.platform.as_ref().is_some_and(|platform| platform.architecture == own)
}

/// Returns the only image, or the one with a tag.
fn select<T>(mut images: Vec<T>, tag: Option<&str>, tags_of: impl Fn(&T) -> Vec<String>) -> Result<T, Error> {
    let known = images.iter().flat_map(&tags_of).collect::<Vec<_>>().join(", ");
    if let Some(tag) = tag {
        images.retain(|image| tags_of(image).iter().any(|other| other == tag || other.ends_with(&format!(":{tag}"))));
    }
    match (images.pop(), images.is_empty()) {
        (Some(image), true) => Ok(image),
        _ => Err(Error::BadImage(format!("name one image of the source, as in oci:PATH:TAG; its tags: {known}"))),
    }
}

/// Returns the file with a digest, after it is verified.
fn blob(layout: &Root, digest: &str) -> Result<PathBuf, Error> {
    let path = file_in(layout, &format!("blobs/{}", digest.replace(':', "/")))?;
    let mut file = File::open(&path).map_err(Error::at(&path))?;
    let mut context = Context::new(&SHA256);
    let mut buffer = vec![0; 256 << 10];
    while let length @ 1.. = file.read(&mut buffer).map_err(Error::at(&path))? {
        context.update(&buffer[..length]);
    }
    if digest == format!("sha256:{}", HEXLOWER.encode(context.finish().as_ref())) {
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
