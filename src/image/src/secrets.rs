//! Recognizes private keys and password hashes, which must not be served to the boot network.

use std::fmt;
use std::path::{Path, PathBuf};

/// Keys without a header are known only by their names.
const KEY_NAMES: [&str; 3] = ["munge.key", "slurm.key", "jwt_hs256.key"];
/// The first bytes of a Kerberos keytab: its file format, and the version of that.
const KEYTAB_MAGIC: [u8; 2] = [5, 2];
/// The second field of each row of these files is a password hash, or a placeholder.
const ACCOUNT_FILES: [&str; 5] = ["group", "gshadow", "opasswd", "passwd", "shadow"];
/// What editors, package managers and the account tools append to the name of a copy.
const COPY_SUFFIXES: [&str; 8] = ["-", "~", ".bak", ".old", ".orig", ".rpmsave", ".dpkg-old", ".OLD"];
/// The methods of crypt(5), and that of `htpasswd`.
const HASH_METHODS: [&str; 11] = ["1", "2a", "2b", "2y", "5", "6", "7", "y", "gy", "sha1", "apr1"];
/// The length of the shortest digest of those methods, and of a hash with DES.
const DIGEST_CHARS_MIN: usize = 22;
const DES_CHARS: usize = 13;
/// How much base64 must follow a PEM header that is not on a line of its own.
const PEM_BODY_CHARS_MIN: usize = 40;

/// What a file must not reveal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Secret {
    /// A private or shared key.
    Key,
    /// The hash of a password.
    PasswordHash,
}

impl Secret {
    /// Returns what a file has, by its absolute path and its content.
    pub fn find(path: &str, content: &[u8]) -> Option<Self> {
        let name = original_name(path);
        if (KEY_NAMES.contains(&name) && !content.is_empty()) || content.starts_with(&KEYTAB_MAGIC) {
            return Some(Self::Key);
        }
        // Programs have the headers of keys among their strings.
        if is_binary(content) {
            return None;
        }

        let text = String::from_utf8_lossy(content);
        let is_account_file = ACCOUNT_FILES.contains(&name);
        for line in text.trim_start_matches('\u{feff}').lines().map(str::trim) {
            if begins_key(line) {
                return Some(Self::Key);
            }
            // The comments of configuration files show examples.
            if (is_account_file && has_hashed_row(line)) || (!line.starts_with('#') && has_hash(line)) {
                return Some(Self::PasswordHash);
            }
        }
        None
    }
}

impl fmt::Display for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Key => "a private key",
            Self::PasswordHash => "a password hash",
        })
    }
}

/// Returns whether an absolute path is one of those that the user has declared public, or lies below one.
pub fn is_declared_public(path: &str, declared: &[PathBuf]) -> bool {
    declared.iter().any(|public| Path::new(path).starts_with(Path::new("/").join(public)))
}

/// Returns whether the name of a file alone suggests a secret.
pub(crate) fn has_secret_name(path: &str) -> bool {
    let name = original_name(path);
    KEY_NAMES.contains(&name) || name.ends_with(".keytab") || name.ends_with("shadow")
}

/// Returns whether the beginning of a file shows that it is no text.
pub(crate) fn is_binary(content: &[u8]) -> bool {
    content[..content.len().min(1 << 10)].contains(&0)
}

/// Returns the name of a file, or of the one whose copy it is.
fn original_name(path: &str) -> &str {
    let name = path.rsplit('/').next().unwrap_or_default();
    COPY_SUFFIXES.iter().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name)
}

/// Returns whether a line begins a key in the format of PEM, OpenPGP or PuTTY.
fn begins_key(line: &str) -> bool {
    if line.starts_with("PuTTY-User-Key-File-") {
        return true;
    }
    line.match_indices("-----BEGIN ").any(|(start, _)| {
        let Some((label, rest)) = line[start..].trim_start_matches('-').split_once("-----") else { return false };
        // In JSON and in the settings of a shell, the key follows on the same line.
        let body = rest.trim_start_matches("\\r").trim_start_matches("\\n").trim_start();
        let body_chars = body.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || b"+/".contains(byte)).count();
        let is_key = label.ends_with("PRIVATE KEY") || label.ends_with("PRIVATE KEY BLOCK");
        let is_comment = line.starts_with('#');
        is_key && ((rest.is_empty() && !is_comment) || body_chars >= PEM_BODY_CHARS_MIN)
    })
}

/// Returns whether a line is the row of an account with a password, even a locked one.
fn has_hashed_row(line: &str) -> bool {
    let Some(field) = line.split(':').nth(1) else { return false };
    let field = field.trim_start_matches(['!', '*']);
    let is_des = field.len() == DES_CHARS && field.chars().all(is_hash_char);
    // The rows of opasswd have the hashes in their fourth field.
    is_des || line.split(':').skip(1).any(|field| is_modular(field.trim_start_matches(['!', '*'])))
}

/// Returns whether a text begins like a hash of the form `$METHOD$...`.
fn is_modular(text: &str) -> bool {
    let method = text.strip_prefix('$').and_then(|rest| rest.split_once('$'));
    method.is_some_and(|(method, rest)| HASH_METHODS.contains(&method) && !rest.is_empty())
}

/// Returns whether a line has a complete hash anywhere, as in a kickstart file.
fn has_hash(line: &str) -> bool {
    // A script escapes the dollar signs.
    let line = line.replace("\\$", "$");
    line.match_indices('$').any(|(start, _)| {
        let mut words = line[start..].split(|it: char| !is_hash_char(it) && it != '$' && it != '=');
        is_modular(&line[start..])
            && words.next().is_some_and(|hash| {
                hash.matches('$').count() >= 3 && hash.rsplit('$').next().is_some_and(|it| it.len() >= DIGEST_CHARS_MIN)
            })
    })
}

const fn is_hash_char(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '.' | '/')
}

#[cfg(test)]
mod tests {
    use super::*;

    const BODY: &str = "MIIEvQIBADANBgkqhkiG9w0BAQEFAASCBKcwggSjAgEAAoIBAQ";

    #[test]
    fn a_key_is_recognized_by_its_name_or_its_header() {
        for (path, text) in [
            ("/etc/munge/munge.key", "\0random"),
            ("/etc/munge/munge.key.bak", "random"),
            ("/etc/nfs.kt", "\u{5}\u{2}\0"),
            ("/root/.ssh/id", "-----BEGIN OPENSSH PRIVATE KEY-----"),
            ("/a", "\u{feff}-----BEGIN ENCRYPTED PRIVATE KEY-----\r\n"),
            ("/a", "-----BEGIN CERTIFICATE-----\nkey: |\n  -----BEGIN RSA PRIVATE KEY-----\n"),
            ("/a", "KEY=\"-----BEGIN EC PRIVATE KEY-----\n"),
            ("/a", &format!(r#"{{"private_key": "-----BEGIN PRIVATE KEY-----\n{BODY}\n"}}"#)),
            ("/a", "-----BEGIN PGP PRIVATE KEY BLOCK-----"),
            ("/a", "PuTTY-User-Key-File-3: ssh-ed25519"),
        ] {
            assert_eq!(Secret::find(path, text.as_bytes()), Some(Secret::Key), "{path}: {text}");
        }
    }

    #[test]
    fn a_password_hash_is_recognized_in_account_files_and_wherever_it_is_complete() {
        for (path, text) in [
            ("/etc/shadow", "bin:*:1::::::\nroot:$6$salt$hash:1::::::"),
            ("/etc/shadow-", "root:!$y$j9T$salt$hash:1::::::"),
            ("/etc/shadow", "root:abJnggxhB/yWI:1::::::"),
            ("/etc/passwd", "ann:$1$salt$hash:900:9::/:/bin/sh"),
            ("/etc/security/opasswd", "ann:900:1:$6$salt$hash"),
            ("/root/anaconda-ks.cfg", &format!("rootpw --iscrypted $6$rounds=5000$salt${BODY}")),
            ("/opt/setup.sh", &format!(r#"usermod -p "\$6\$salt\${BODY}" root"#)),
            ("/srv/.htpasswd", &format!("ann:$2y$10${BODY}")),
        ] {
            assert_eq!(Secret::find(path, text.as_bytes()), Some(Secret::PasswordHash), "{path}: {text}");
        }
    }

    #[test]
    fn public_keys_placeholders_and_examples_are_no_secrets() {
        for (path, text) in [
            ("/etc/munge/munge.key", ""),
            ("/usr/share/konsole/default.keytab", "keyboard \"Default\""),
            ("/etc/ssl/ca.pem", "-----BEGIN CERTIFICATE-----\n-----BEGIN PUBLIC KEY-----"),
            ("/bin/tool", "\0\n-----BEGIN OPENSSH PRIVATE KEY-----\n"),
            ("/etc/check.sh", "grep -e '-----BEGIN RSA PRIVATE KEY-----' \"$1$2\"; echo $1$2$3/some/rather/long/$4"),
            ("/etc/site.conf", &format!("# -----BEGIN RSA PRIVATE KEY-----\n# password $6$salt${BODY}")),
            ("/etc/shadow", "root:*:1::::::\nann:!:1::::::\nbob:!!:1::::::\neve:!*:1::::::\nguest::1::::::"),
            ("/etc/passwd", "host$:x:900:9:$name:/:/bin/sh\nann:{{ hash }}:1:1::/:"),
            ("/etc/other", "name:thirteenchars:1"),
        ] {
            assert_eq!(Secret::find(path, text.as_bytes()), None, "{path}: {text}");
        }
    }

    #[test]
    fn a_secret_within_a_line_counts_from_the_length_of_the_shortest_real_one() {
        for (start, chars, secret) in
            [("rootpw $1$salt$", 22, Secret::PasswordHash), ("# -----BEGIN PRIVATE KEY----- ", 40, Secret::Key)]
        {
            let find = |chars| Secret::find("/a", format!("{start}{}", &BODY[..chars]).as_bytes());
            assert_eq!([find(chars - 1), find(chars)], [None, Some(secret)], "{start}");
        }
    }

    #[test]
    fn only_a_zero_in_the_first_kilobyte_makes_a_file_binary() {
        let find = |at| Secret::find("/a", format!("{}\0\n-----BEGIN PRIVATE KEY-----", " ".repeat(at)).as_bytes());
        assert_eq!([find(1_023), find(1_024)], [None, Some(Secret::Key)]);
    }

    #[test]
    fn a_declared_path_covers_itself_and_what_lies_below_it() {
        for (declared, expected) in
            [("/etc/a/key", true), ("etc/a/key", true), ("./etc/a/", true), ("/etc/a/ke", false), ("key", false)]
        {
            assert_eq!(is_declared_public("/etc/a/key", &[declared.into()]), expected, "{declared}");
        }
    }
}
