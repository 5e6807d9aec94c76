//! The files that an image leaves out: those that no node should inherit, and those that an image of Warewulf lists.

use glob::{MatchOptions, Pattern};

use crate::root::Root;

/// The contents of mount points, the identity of the build, the marks of a container, and the state of a node that the
/// image was copied from.
pub(crate) const ALWAYS: [&str; 10] = [
    "dev/*",
    "proc/*",
    "sys/*",
    "run/*",
    "tmp/*",
    "etc/ssh/ssh_host_*",
    "var/lib/collective-node",
    "var/lib/dbus/machine-id",
    "var/lib/systemd/random-seed",
    ".dockerenv",
];
/// The file in the image that lists further ones, with one shell pattern in each line.
pub(crate) const LIST: &str = "etc/warewulf/excludes";

/// Returns the patterns in [`LIST`], relative to the root.
pub(crate) fn listed(root: &Root) -> Vec<String> {
    let mut patterns = Vec::new();
    for line in root.text(LIST).trim_start_matches('\u{feff}').lines().map(str::trim) {
        let parts: Vec<_> = line.split('/').filter(|part| !["", "."].contains(part)).collect();
        // Warewulf's own images exclude /boot to save memory, but `deploy --disk` needs it.
        let is_needed = matches!(parts[..], [] | ["boot"] | ["boot", "*"]);
        if !is_needed && !line.starts_with('#') && !parts.contains(&"..") {
            patterns.push(parts.join("/"));
        }
    }
    patterns
}

/// Returns the patterns of [`ALWAYS`].
pub(crate) fn always() -> Vec<Pattern> {
    ALWAYS.iter().map(|text| Pattern::new(text).expect("the patterns are valid")).collect()
}

/// Returns all patterns of an image.
pub(crate) fn patterns(root: &Root) -> Vec<Pattern> {
    // As in a shell, an invalid pattern stands for itself.
    let parse = |text: &String| Pattern::new(text).or_else(|_| Pattern::new(&Pattern::escape(text))).ok();
    always().into_iter().chain(listed(root).iter().filter_map(parse)).collect()
}

/// Returns whether one of these patterns matches a path in the image. As in Warewulf, `*` matches a leading dot.
pub(crate) fn matches(patterns: &[Pattern], path: &str) -> bool {
    let options = MatchOptions { require_literal_separator: true, ..MatchOptions::new() };
    patterns.iter().any(|pattern| pattern.matches_with(path.trim_start_matches('/'), options))
}
