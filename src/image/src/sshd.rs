//! Finds the settings of sshd that keep the members from logging in as root.

use crate::record::denies_root_login;

/// The spellings of the file that names the SSH authority of the collective.
const KEY_FILES: [&str; 5] = [
    ".ssh/authorized_keys",
    "%h/.ssh/authorized_keys",
    "~/.ssh/authorized_keys",
    "/root/.ssh/authorized_keys",
    "/%u/.ssh/authorized_keys",
];

/// Returns the keyword of a setting that locks the members out. `Match` blocks are not evaluated.
pub fn lockout_setting(config: &str) -> Option<&'static str> {
    if denies_root_login(config) {
        return Some("PermitRootLogin");
    }
    // The lines of these four keywords add up. For the others, the first line counts.
    for keyword in ["AllowUsers", "AllowGroups"] {
        let patterns = arguments_of(config, keyword).concat();
        // The members may well be among the hosts after an `@`.
        let mut names = patterns.iter().filter_map(|pattern| pattern.split('@').next());
        if !patterns.is_empty() && !names.any(matches_root) {
            return Some(keyword);
        }
    }
    for keyword in ["DenyUsers", "DenyGroups"] {
        if arguments_of(config, keyword).concat().into_iter().any(matches_root) {
            return Some(keyword);
        }
    }
    if let Some(files) = arguments_of(config, "AuthorizedKeysFile").first()
        && !files.iter().any(|file| KEY_FILES.contains(file))
    {
        return Some("AuthorizedKeysFile");
    }
    let public_keys = arguments_of(config, "PubkeyAuthentication").concat();
    public_keys.first()?.eq_ignore_ascii_case("no").then_some("PubkeyAuthentication")
}

/// Returns the arguments of each line with a keyword, up to the first `Match` block.
fn arguments_of<'a>(config: &'a str, keyword: &str) -> Vec<Vec<&'a str>> {
    let mut found = Vec::new();
    for line in config.lines() {
        let mut words = line.split([' ', '\t', '=', '"']).filter(|word| !word.is_empty());
        let first = words.next().unwrap_or_default();
        if first.eq_ignore_ascii_case("Match") {
            break;
        }
        if first.eq_ignore_ascii_case(keyword) {
            found.push(words.take_while(|word| !word.starts_with('#')).collect());
        }
    }
    found
}

fn matches_root(pattern: &str) -> bool {
    match pattern.split_once('*') {
        Some((start, end)) => "root".strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => pattern == "root",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_settings_that_exclude_root_are_reported() {
        for (config, expected) in [
            ("allowgroups=hpc # not root\r\n", Some("AllowGroups")),
            ("AllowGroups hpc\nAllowGroups \"root\"", None),
            ("AllowUsers ann root@10.0.0.*", None),
            ("AllowUsers adm*", Some("AllowUsers")),
            ("DenyUsers *", Some("DenyUsers")),
            ("DenyUsers root@192.0.2.*", None),
            ("AuthorizedKeysFile /etc/ssh/keys/%u", Some("AuthorizedKeysFile")),
            ("AuthorizedKeysFile /etc/ssh/keys/%u .ssh/authorized_keys", None),
            ("PubkeyAuthentication No", Some("PubkeyAuthentication")),
            ("Match User ann\nPubkeyAuthentication no", None),
        ] {
            assert_eq!(lockout_setting(config), expected, "{config}");
        }
    }
}
