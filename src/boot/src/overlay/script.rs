//! Turns the files of an overlay into a shell script that writes them on the node.

use std::borrow::Cow;
use std::collections::BTreeMap;

use data_encoding::BASE64_MIME;

use super::network::BOOT_PREFIX;
use super::{Content, Files, appends_to};

/// The file whose existence says that the secrets have arrived.
pub(super) const SECRETS_MARK: &str = "/var/lib/collective-node/secrets-arrived";
const ACCOUNTS: [&str; 2] = ["/etc/group", "/etc/passwd"];
const FUNCTIONS: &str = include_str!("functions.sh");
const COMPARISON: &str = include_str!("comparison.sh");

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
    commands.push("allow_trusted_nodes".to_owned());
    script(&commands)
}

/// Returns the script that updates a running node. It leaves the network settings alone, because they apply only at boot.
pub fn for_sync(mut files: Files, authority: &str, secrets: Option<&Secrets>) -> String {
    files.retain(|path, _| !super::network::is_generated(path));
    // The overlay may replace the file of authorized keys, and a later failure must not lock the members out.
    let mut commands =
        vec![format!("authority={}", quoted(authority)), r#"trap 'trust_authority "$authority"' EXIT"#.to_owned()];
    commands.extend(write_files(&files));
    // The certificate is installed afterwards, which reloads sshd.
    commands.push("allow_trusted_nodes".to_owned());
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

/// Returns the script that replaces the host certificate of a node that has one.
pub fn for_renewal(host_certificate: &str) -> String {
    script(&[format!(r#"[ ! -e "$certificate" ] || install_certificate {}"#, quoted(host_certificate.trim()))])
}

/// Returns the script that prints what [`for_sync`] would change. It applies the files to copies, and compares those.
pub fn for_comparison(mut public: Files, private: &Files) -> String {
    public.retain(|path, _| !super::network::is_generated(path));
    let mut paths = BTreeMap::new();
    for (path, entry) in public.iter().chain(private) {
        *paths.entry(appends_to(path).unwrap_or(path)).or_insert(false) |= entry.is_private();
    }
    let mut commands = vec![COMPARISON.to_owned()];
    commands.extend(paths.keys().map(|path| format!("copy {}", quoted(path))));
    commands.extend(write_files(&public).into_iter().chain(write_files(private)));
    let compare = |(path, is_private): (&str, bool)| format!("compare {} {is_private}", quoted(path));
    commands.extend(paths.into_iter().map(compare));
    script(&commands)
}

/// The braces make the shell read all of the script before it runs any, so a truncated one changes nothing.
fn script(commands: &[String]) -> String {
    format!("{{\n{FUNCTIONS}\n{}\n}} </dev/null\n", commands.join("\n"))
}

fn write_files(files: &Files) -> Vec<String> {
    let mut commands = Vec::new();
    // The other files may belong to accounts that these define.
    let is_of_accounts = |path: &str| ACCOUNTS.contains(&appends_to(path).unwrap_or(path));
    let (accounts, others): (Vec<_>, Vec<_>) = files.iter().partition(|(path, _)| is_of_accounts(path));
    for (path, entry) in accounts.into_iter().chain(others) {
        let (write, path) = appends_to(path).map_or(("put", path.as_str()), |file| ("add_lines", file));
        // The leading zeros clear the set-group-ID bit that a directory may have.
        let target = format!("{} {:05o} {}", quoted(path), entry.mode, quoted(&entry.owner));
        commands.push(match &entry.content {
            Content::Directory { is_enforced: true } => format!("directory {target}"),
            Content::Directory { is_enforced: false } => format!("[ -d {} ] || directory {target}", quoted(path)),
            Content::Link(destination) => format!("link {} {}", quoted(path), quoted(destination)),
            Content::File(bytes) | Content::Template(bytes) => {
                format!("{write} {target} <<'END_'\n{}END_", BASE64_MIME.encode(bytes).replace('\r', ""))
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
