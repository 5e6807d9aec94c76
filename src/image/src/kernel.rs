//! Finds the kernels of an image, and chooses the one that its package manager counts as the newest.

use std::cmp::Ordering;
use std::path::PathBuf;

use crate::Error;
use crate::root::Root;

/// The parts of a release that name a variant of a kernel, and say nothing about its age.
const DEBUG_VARIANTS: [&str; 3] = ["+debug", "-debug", "-dbg"];
const OTHER_VARIANTS: [&str; 9] = ["+rt", "-rt", "+64k", "-64kb", "-64k", "-16k", "-cloud", "-kvmsmall", "-lowlatency"];

/// One installed kernel.
#[derive(Clone, Debug)]
pub(crate) struct Kernel {
    pub(crate) release: String,
    pub(crate) file: PathBuf,
    /// The directory of its modules, as a path in the image.
    pub(crate) modules: String,
}

/// Returns the kernels of an image, the preferred one first.
pub(crate) fn installed(root: &Root) -> Vec<Kernel> {
    let mut kernels: Vec<Kernel> = Vec::new();
    for dir in ["usr/lib/modules", "lib/modules"] {
        for release in root.names_in(dir) {
            let modules = format!("{dir}/{release}");
            let paths = [
                format!("boot/vmlinuz-{release}"),
                format!("{modules}/vmlinuz"),
                format!("boot/Image-{release}"),
                format!("{modules}/Image"),
            ];
            let mut files = paths.iter().filter_map(|path| root.find([path]));
            let file = files.find(|file| file.metadata().is_ok_and(|found| found.len() > 0));
            if let Some(file) = file
                && kernels.iter().all(|known| known.release != release)
            {
                kernels.push(Kernel { release, file, modules });
            }
        }
    }
    kernels.sort_by(|a, b| compare_releases(&b.release, &a.release));
    kernels
}

/// Returns the kernel with a release, or else the preferred one; none if there is none.
pub(crate) fn choose<'a>(kernels: &'a [Kernel], wanted: Option<&str>) -> Result<Option<&'a Kernel>, Error> {
    let Some(wanted) = wanted else { return Ok(kernels.first()) };
    match kernels.iter().find(|kernel| kernel.release == wanted) {
        None if !kernels.is_empty() => {
            let releases: Vec<_> = kernels.iter().map(|kernel| kernel.release.as_str()).collect();
            Err(Error::BadImage(format!("the image has no kernel {wanted}; its kernels: {}", releases.join(", "))))
        }
        found => Ok(found),
    }
}

/// Orders releases by preference: non-debug kernels first, then the newest, then the plain kernel before its variants.
fn compare_releases(a: &str, b: &str) -> Ordering {
    let is_debug = |release: &str| DEBUG_VARIANTS.iter().any(|variant| release.contains(variant));
    let [plain_a, plain_b] = [a, b].map(without_variants);
    let (version_a, revision_a) = plain_a.split_once('-').unwrap_or((&plain_a, ""));
    let (version_b, revision_b) = plain_b.split_once('-').unwrap_or((&plain_b, ""));
    is_debug(b)
        .cmp(&is_debug(a))
        .then(segments(version_a).cmp(&segments(version_b)))
        .then(segments(revision_a).cmp(&segments(revision_b)))
        .then(b.len().cmp(&a.len()))
        .then(a.cmp(b))
}

fn without_variants(release: &str) -> String {
    DEBUG_VARIANTS.iter().chain(&OTHER_VARIANTS).fold(release.to_owned(), |rest, variant| rest.replace(variant, ""))
}

/// A part of a version, in the order of rpm. For the releases that kernels have, dpkg agrees.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Segment<'a> {
    /// `~` marks a pre-release.
    Tilde,
    End,
    Letters(&'a str),
    Number(u128),
}

fn segments(version: &str) -> Vec<Segment<'_>> {
    let mut found = Vec::new();
    let mut rest = version;
    while let Some(first) = rest.chars().next() {
        let is_alike = |other: char| other.is_ascii_alphanumeric() && other.is_ascii_digit() == first.is_ascii_digit();
        let run = rest.find(|other| !is_alike(other)).unwrap_or(rest.len());
        let (part, tail) = rest.split_at(run.max(first.len_utf8()));
        if first.is_ascii_digit() {
            found.push(Segment::Number(part.parse().unwrap_or(u128::MAX)));
        } else if first.is_ascii_alphabetic() {
            found.push(Segment::Letters(part));
        } else if first == '~' {
            found.push(Segment::Tilde);
        }
        rest = tail;
    }
    found.push(Segment::End);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_is_preferred_and_a_debug_kernel_is_not() {
        for [preferred, other] in [
            ["4.18.0-553.92.1.el8_10.x86_64", "4.18.0-553.el8_10.x86_64"],
            ["5.14.0-503.el9.x86_64", "5.14.0-570.el9.x86_64+debug"],
            ["5.14.0-503.el9.aarch64", "5.14.0-503.el9.aarch64+64k"],
            ["5.14.0-570.el9.aarch64+64k", "5.14.0-503.el9.aarch64"],
            ["6.1.0-30-amd64", "6.1.0-9-amd64"],
            ["6.1.0-30-amd64", "6.1.0-30-rt-amd64"],
            ["6.12.38+deb13-amd64", "6.12.9+bpo-amd64"],
            ["6.12.48+deb13.1-amd64", "6.12.48+deb13-amd64"],
            ["6.8.0-100-generic", "6.8.0-31-generic"],
            ["6.13.0-1", "6.13.0-rc7"],
            ["6.13-1", "6.13~rc7-1"],
            ["6.12.0-160000.10-default", "6.12.0-160000.5-default"],
        ] {
            assert_eq!(compare_releases(preferred, other), Ordering::Greater, "{preferred}");
            assert_eq!(compare_releases(other, preferred), Ordering::Less, "{preferred}");
        }
    }
}
