//! Turns the files of an overlay into a shell script that writes them on the node.

use std::borrow::Cow;
use std::os::unix::ffi::OsStrExt;

use collective_image::PrivateFile;
use data_encoding::BASE64_MIME;

use super::network::{BOOT_PREFIX, is_generated};
use super::{Content, Entry, Files, ROOT, appends_to};

/// The marker file that exists once the secrets have arrived.
pub(super) const SECRETS_MARK: &str = "/var/lib/collective-node/secrets-arrived";
/// The marker file that exists once the private files of the image have been written to this root file system.
const IMAGE_FILES_MARK: &str = "/var/lib/collective-node/image-files-arrived";
const FUNCTIONS: &str = concat!(
    include_str!("functions.sh"),
    include_str!("files.sh"),
    include_str!("lines.sh"),
    include_str!("paths.sh"),
    include_str!("password.sh"),
    include_str!("services.sh"),
    include_str!("units.sh")
);
const IMAGE_FILES: &str = include_str!("image_files.sh");
const COMPARISON: &str = include_str!("comparison.sh");

/// The files that a running node is to have. A part that is `None` stays as it is; an empty one is withdrawn.
#[derive(Debug, Default)]
pub struct Delivery {
    /// The built-in and the public files.
    pub public: Option<Files>,
    /// The private files.
    pub private: Option<Files>,
    /// The private files of the image that it runs. A node that has had them ignores them.
    pub image_files: Vec<PrivateFile>,
    /// Whether obsolete files are removed, instead of only reported.
    pub prunes: bool,
    /// Whether a root password that an earlier delivery has set is taken back.
    pub withdraws_root_password: bool,
    /// Whether it completes a boot. That succeeds even if private lines must be omitted, so that the node comes up.
    pub is_for_boot: bool,
}

/// What only a trusted node receives, beside the private files.
#[derive(Debug)]
pub struct HostCredentials {
    /// The certificate of its host key.
    pub host_certificate: String,
    /// The hash of its root password.
    pub root_password: Option<String>,
}

/// The private files of a trusted node, together with its [`HostCredentials`].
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
    let (network, public) = files.clone().into_iter().partition(|(path, _)| is_generated(path));
    // The image's own lines name the disk of the machine that built it.
    let mut commands = vec!["remove_system_mounts /etc/fstab".to_owned()];
    // The image may be a copy of a node that had its secrets.
    commands.push(format!("rm -f {SECRETS_MARK}"));
    commands.extend(apply(&[("network", network), ("public", with_directories(public))]));
    commands.extend(authority.map(|key| format!("trust_authority {}", quoted(key))));
    commands.push(format!("prepare_boot {BOOT_PREFIX}"));
    commands.push("configure_services".to_owned());
    script(&commands)
}

/// Returns the script that updates a running node. It prints what it has removed, skipped or found obsolete.
pub fn for_delivery(delivery: Delivery, authority: &str, secrets: Option<&HostCredentials>) -> String {
    let mut commands = vec![
        format!("authority={}", quoted(authority)),
        // The overlay may replace the files of SSH, and a later failure must not lock the members out.
        r#"restore_access() ( set -e; echo >"$intact"; trust_authority "$authority"; configure_services )"#.to_owned(),
        "trap 'set +e; restore_access 2>/dev/null; finish' EXIT".to_owned(),
    ];
    let mut private_paths = delivery.private.as_ref().map(quoted_paths).unwrap_or_default();
    private_paths.extend(delivery.image_files.iter().map(|file| quoted(&file.path.to_string_lossy()).into_owned()));
    let is_for_boot = delivery.is_for_boot;
    commands.extend(write_image_files(&delivery.image_files));
    commands.extend(deliver(delivery));
    // The certificate is installed afterwards, which reloads sshd.
    commands.push(r#"trust_authority "$authority"; configure_services; trap finish EXIT"#.to_owned());
    if let Some(secrets) = secrets {
        if let Some(hash) = secrets.root_password.as_deref().map(quoted) {
            commands.push(format!("record_root_password {hash}"));
            commands.push(format!("printf 'root:%s\\n' {hash} | chpasswd -e"));
        }
        commands.push(format!("install_certificate {}", quoted(secrets.host_certificate.trim())));
        if !private_paths.is_empty() {
            // Only the first delivery completes the boot. A later one must not disturb the services.
            commands.push(format!("[ -e {SECRETS_MARK} ] || retry_units {}", private_paths.join(" ")));
        }
        commands.push(format!("write_text {SECRETS_MARK} </dev/null"));
        commands.push("await_retried_units".to_owned());
    }
    if !is_for_boot {
        commands.push("require_all_lines".to_owned());
    }
    script(&commands)
}

/// Returns the script that replaces the host certificate of a node that has one.
pub fn for_renewal(host_certificate: &str) -> String {
    script(&[format!(r#"[ ! -e "$certificate" ] || install_certificate {}"#, quoted(host_certificate.trim()))])
}

/// Returns the script that prints what [`for_delivery`] would change.
pub fn for_dry_run(delivery: Delivery) -> String {
    let mut commands = vec![COMPARISON.to_owned()];
    commands.extend(delivery.image_files.iter().map(|file| format!(r"printf 'new: %b\n' {}", escaped_path(file))));
    commands.extend(deliver(delivery));
    script(&commands)
}

/// Asks a node whether it still lacks the private files of its image, which are too large to send with each sync.
///
/// # Errors
/// Those of `run`, which runs a script on the node and returns its output.
pub fn lacks_image_files<E>(run: impl FnOnce(&str) -> Result<String, E>) -> Result<bool, E> {
    // The login scripts of root may print further lines.
    let output = run(&format!("[ ! -e {IMAGE_FILES_MARK} ] || echo {IMAGE_FILES_MARK}\n"))?;
    Ok(!output.lines().any(|line| line == IMAGE_FILES_MARK))
}

/// Returns the commands of `image_files.sh` that write these files, unless the node has had them.
fn write_image_files(files: &[PrivateFile]) -> Vec<String> {
    if files.is_empty() {
        return Vec::new();
    }
    // This waits for the lock, so that only one of two deliveries finds the marker missing.
    let mut commands =
        vec![IMAGE_FILES.to_owned(), "begin".to_owned(), format!("if [ ! -e {IMAGE_FILES_MARK} ]; then")];
    for file @ PrivateFile { mode, uid, gid, modified_secs, content, .. } in files {
        let path = escaped_path(file);
        commands.push(format!("image_file {path} {mode:o} {uid} {gid} {modified_secs} {}", here_document(content)));
    }
    commands.extend([format!("write_text {IMAGE_FILES_MARK} </dev/null"), "fi".to_owned()]);
    commands
}

/// Returns the path of a file as a word for printf's `%b`, because it need not be UTF-8.
fn escaped_path(file: &PrivateFile) -> String {
    let mut text = String::new();
    for &byte in file.path.as_os_str().as_bytes() {
        if byte.is_ascii() && byte != b'\\' {
            text.push(byte.into());
        } else {
            text += &format!("\\0{byte:03o}");
        }
    }
    quoted(&text).into_owned()
}

fn here_document(content: &[u8]) -> String {
    format!("<<'END_'\n{}END_", BASE64_MIME.encode(content).replace('\r', ""))
}

/// Returns the paths that these files write on the node, without directories, as words for the shell.
fn quoted_paths(files: &Files) -> Vec<String> {
    let written = files.iter().filter(|(_, entry)| !matches!(entry.content, Content::Directory { .. }));
    written.map(|(path, _)| quoted(appends_to(path).unwrap_or(path)).into_owned()).collect()
}

/// The braces make the shell read all of the script before it runs any, so a truncated one changes nothing.
fn script(commands: &[String]) -> String {
    format!("{{\n{FUNCTIONS}\n{}\nrequire_intact\n}} </dev/null\n", commands.join("\n"))
}

fn deliver(delivery: Delivery) -> Vec<String> {
    let mut parts = Vec::new();
    if let Some(mut public) = delivery.public {
        // The network settings apply only at boot.
        public.retain(|path, _| !is_generated(path));
        parts.push(("public", with_directories(public)));
    }
    parts.extend(delivery.private.map(|private| ("private", private)));
    if parts.is_empty() {
        return Vec::new();
    }
    let mut commands = vec![format!("prunes={}", delivery.prunes)];
    commands.extend(apply(&parts));
    if delivery.withdraws_root_password {
        commands.push("withdraw_root_password".to_owned());
    }
    commands
}

/// Adds the directories that the built-in files need, so that the node records which of them it creates.
fn with_directories(mut files: Files) -> Files {
    let directory = |mode| Entry { mode, owner: ROOT.to_owned(), content: Content::Directory { is_enforced: false } };
    files.entry("/root/.ssh".to_owned()).or_insert_with(|| directory(0o700));
    let mut parents = Vec::new();
    for path in files.keys() {
        parents.extend(path.match_indices('/').skip(1).map(|(end, _)| path[..end].to_owned()));
    }
    for parent in parents {
        files.entry(parent).or_insert_with(|| directory(0o755));
    }
    files
}

/// Returns the commands of `files.sh` that declare and apply these parts.
fn apply(parts: &[(&str, Files)]) -> Vec<String> {
    let names: Vec<_> = parts.iter().map(|(name, _)| *name).collect();
    let mut commands = vec![format!("begin {}", names.join(" "))];
    for (name, files) in parts {
        commands.push(format!("part={name}"));
        commands.extend(files.iter().map(|(path, entry)| declare(path, entry)));
    }
    commands.push("apply".to_owned());
    commands
}

fn declare(path: &str, entry: &Entry) -> String {
    let (write, path) = appends_to(path).map_or(("put", path), |file| ("add_lines", file));
    // The leading zeros clear the set-group-ID bit that a directory may have.
    let target = format!("{} {:05o} {}", quoted(path), entry.mode, quoted(&entry.owner));
    match &entry.content {
        Content::Directory { is_enforced } => format!("directory {target} {is_enforced}"),
        Content::Link(destination) => format!("link {} {}", quoted(path), quoted(destination)),
        Content::File(bytes) | Content::Template(bytes) => {
            format!("{write} {target} {}", here_document(bytes))
        }
    }
}

fn quoted(text: &str) -> Cow<'_, str> {
    let is_plain =
        !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/._-:".contains(&byte));
    if is_plain { text.into() } else { format!("'{}'", text.replace('\'', "'\\''")).into() }
}
