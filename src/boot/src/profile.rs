//! Reads a profile from a directory: `profile.toml`, the large files that it lists, and all other files as templates.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use collective_api::{OsProfile, ProfileFile, ProfileKind};
use collective_types::text::decode;
use serde::Deserialize;

use crate::store::hash;

const MANIFEST: &str = "profile.toml";
/// No file that is read as text may be larger.
const TEXT_BYTES_MAX: u64 = 60 << 10;

/// The content of `profile.toml`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    kind: ProfileKind,
    /// The large files, by the names that templates use.
    #[serde(default)]
    pub files: BTreeMap<String, Source>,
    /// The small files that are served as they are, and not as templates.
    #[serde(default)]
    verbatim: Vec<String>,
}

/// Where a large file comes from.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Source {
    /// A local file, relative to the profile's directory. It is used in place of the URL.
    pub path: Option<PathBuf>,
    /// Where to download it.
    pub url: Option<String>,
    /// The hash that it must have.
    pub sha256: Option<String>,
}

impl Manifest {
    /// Reads the manifest of a profile.
    ///
    /// # Errors
    /// Returns a description of the problem that names the file.
    pub fn read(dir: &Path) -> Result<Self, String> {
        let path = dir.join(MANIFEST);
        let wrong = |why: &str| format!("{}: {why}", path.display());
        let text = read_text(&path)?;
        let mut manifest: Self = toml::from_str(&text).map_err(|error| {
            let line = error.span().map_or(1, |span| text[..span.start].split('\n').count());
            format!("{}, line {line}: {}", path.display(), error.message())
        })?;
        for (name, source) in &mut manifest.files {
            source.path = source.path.take().map(|path| dir.join(path));
            match source {
                Source { path: None, url: None, .. } => return Err(wrong(&format!("{name} needs a path or a url"))),
                Source { path: None, url: Some(url), sha256: None } if !url.starts_with("https://") => {
                    return Err(wrong(&format!("{name} needs a sha256, because its url is not HTTPS")));
                }
                _ => {}
            }
        }
        Ok(manifest)
    }

    /// Returns the profile with its templates, and without files.
    ///
    /// # Errors
    /// A file that cannot be a template.
    pub fn profile(&self, dir: &Path, name: String) -> Result<OsProfile, String> {
        let unreadable = |error: io::Error| format!("cannot read {}: {error}", dir.display());
        let large: Vec<_> =
            self.files.values().filter_map(|source| source.path.as_ref()?.canonicalize().ok()).collect();
        let mut templates = BTreeMap::new();
        for entry in fs::read_dir(dir).map_err(unreadable)? {
            let path = entry.map_err(unreadable)?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let is_other = name == MANIFEST || name.starts_with('.') || name.ends_with('~') || !path.is_file();
            if !is_other && !path.canonicalize().is_ok_and(|path| large.contains(&path)) {
                templates.insert(name, read_text(&path)?);
            }
        }
        for name in &self.verbatim {
            let missing = || format!("{MANIFEST} lists {name} as verbatim, but {} has no such file", dir.display());
            let text = templates.get_mut(name).ok_or_else(missing)?;
            *text = escaped(text);
        }
        Ok(OsProfile { name, kind: self.kind, files: BTreeMap::new(), templates })
    }
}

impl Source {
    /// Hashes the local copy of the file, and compares the result with the manifest.
    ///
    /// # Errors
    /// The file cannot be read, or has another hash.
    pub fn verify(&self, path: &Path) -> Result<ProfileFile, String> {
        let file =
            open_regular(path).and_then(hash).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
        match &self.sha256 {
            Some(expected) if !expected.eq_ignore_ascii_case(&file.sha256) => {
                Err(format!("wrong SHA-256: expected {expected}, found {}", file.sha256))
            }
            _ => Ok(file),
        }
    }
}

/// Returns a template that renders as this text.
fn escaped(text: &str) -> String {
    let mut template = String::new();
    for (at, letter) in text.char_indices() {
        match text.get(at..at + 2) {
            Some("{{" | "{%" | "{#") => template.push_str("{{ '{' }}"),
            _ => template.push(letter),
        }
    }
    template
}

/// Opens a file, but no pipe or device, which might never end.
fn open_regular(path: &Path) -> io::Result<File> {
    if fs::metadata(path)?.is_file() { File::open(path) } else { Err(io::Error::other("it is not a regular file")) }
}

fn read_text(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read = open_regular(path).and_then(|file| file.take(TEXT_BYTES_MAX + 1).read_to_end(&mut bytes));
    let length = read.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    if length as u64 > TEXT_BYTES_MAX {
        let limit = TEXT_BYTES_MAX >> 10;
        return Err(format!(
            "{} is larger than {limit} KiB; list large files under [files] in {MANIFEST}",
            path.display()
        ));
    }
    decode(&bytes).map(Cow::into_owned).map_err(|error| {
        format!("{}, {error}, or list it under [files] in {MANIFEST} to serve it unchanged", path.display())
    })
}
