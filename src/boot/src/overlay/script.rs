//! Turns the files of an overlay into a shell script that writes them on the node.

use std::borrow::Cow;

use data_encoding::BASE64_MIME;

use super::network::BOOT_PREFIX;
use super::{Content, Files};

/// The file whose existence says that the secrets have arrived.
pub(super) const SECRETS_MARK: &str = "/var/lib/collective-node/secrets-arrived";
const ACCOUNTS: [&str; 2] = ["/etc/group", "/etc/passwd"];
const FUNCTIONS: &str = include_str!("functions.sh");

/// What only a trusted node receives.
#[derive(Debug)]
pub struct Secrets {
    /// The private files.
    pub files: Files,
    /// The certificate of its host key.
    pub host_certificate: String,
    /// The hash of its root password.
    pub root_password: Option<String>,
}

/// Returns the script that the first stage runs inside the image, before systemd.
pub(crate) fn for_boot(files: &Files, authority: Option<&str>) -> String {
    let mut commands = write_files(files);
    commands.extend(authority.map(|key| format!("trust_authority {}", quoted(key))));
    commands.push(format!("prepare_boot {BOOT_PREFIX}"));
    script(&commands)
}

/// Returns the script that updates a running node. It leaves the network settings alone, because they apply only at boot.
pub fn for_sync(mut files: Files, authority: &str, secrets: Option<&Secrets>) -> String {
    files.retain(|path, _| !super::network::is_generated(path));
    // The overlay may replace the file of authorized keys, and a later failure must not lock the members out.
    let mut commands =
        vec![format!("authority={}", quoted(authority)), r#"trap 'trust_authority "$authority"' EXIT"#.to_owned()];
    commands.extend(write_files(&files));
    if let Some(secrets) = secrets {
        commands.extend(write_files(&secrets.files));
        commands.extend(
            secrets.root_password.iter().map(|hash| format!("printf 'root:%s\\n' {} | chpasswd -e", quoted(hash))),
        );
        commands.push(format!("install_certificate {}", quoted(secrets.host_certificate.trim())));
        commands.push(format!("put {SECRETS_MARK} 0644 root:root </dev/null"));
    }
    script(&commands)
}

/// The braces make the shell read all of the script before it runs any, so a truncated one changes nothing.
fn script(commands: &[String]) -> String {
    format!("{{\n{FUNCTIONS}\n{}\n}} </dev/null\n", commands.join("\n"))
}

fn write_files(files: &Files) -> Vec<String> {
    let mut commands = Vec::new();
    // The other files may belong to accounts that these define.
    let (accounts, others): (Vec<_>, Vec<_>) = files.iter().partition(|(path, _)| ACCOUNTS.contains(&path.as_str()));
    for (path, entry) in accounts.into_iter().chain(others) {
        // The leading zeros clear the set-group-ID bit that a directory may have.
        let target = format!("{} {:05o} {}", quoted(path), entry.mode, quoted(&entry.owner));
        commands.push(match &entry.content {
            Content::Directory { is_enforced: true } => format!("directory {target}"),
            Content::Directory { is_enforced: false } => format!("[ -d {} ] || directory {target}", quoted(path)),
            Content::Link(destination) => format!("ln -sfnT -- {} {}", quoted(destination), quoted(path)),
            Content::File(bytes) | Content::Template(bytes) => {
                format!("put {target} <<'END_'\n{}END_", BASE64_MIME.encode(bytes).replace('\r', ""))
            }
        });
    }
    commands
}

fn quoted(text: &str) -> Cow<'_, str> {
    let is_plain =
        !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/._-:".contains(&byte));
    if is_plain { text.into() } else { format!("'{}'", text.replace('\'', "'\\''")).into() }
}
