//! The files that an image of Warewulf asks to have left out.

use crate::root::Root;

/// The file in the image that lists them, with one shell pattern in each line.
pub(crate) const LIST: &str = "etc/warewulf/excludes";

/// Returns the patterns, relative to the root.
pub(crate) fn patterns(root: &Root) -> Vec<String> {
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

/// Returns whether a pattern certainly matches an absolute path. It knows only a wildcard at the end.
pub(crate) fn covers(pattern: &str, path: &str) -> bool {
    let path = path.trim_start_matches('/');
    pattern.strip_suffix('*').map_or(path == pattern, |start| path.starts_with(start))
}

/// Returns the patterns for mksquashfs. Unlike Warewulf's, its wildcards do not match a leading dot.
pub(crate) fn for_mksquashfs(patterns: &[String]) -> Vec<String> {
    let mut all = patterns.to_vec();
    all.extend(
        patterns.iter().filter_map(|pattern| pattern.rsplit_once("/*")).map(|(dir, rest)| format!("{dir}/.*{rest}")),
    );
    all
}
