//! `collective os push`: the work of the action `os-sync` on a node's manager. It logs in to the node and runs the
//! script that writes its overlay.
//!
//! Secrets and a host certificate go only to a machine that `admission.rs` has cleared.

mod admission;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write};
use std::process::Command;

use clap::{Args, ValueEnum};
use collective_api::operation::DeployMode;
use collective_api::revision::Revision;
use collective_api::{
    ErrorCode, NODE_SECRETS, NodeSettings, Note, OLD_SSH_AUTHORITY, OsProfile, SSH_AUTHORITY, Target, call,
    failed_proof,
};
use collective_boot::overlay::script::{Delivery, HostCredentials, for_delivery, for_dry_run, for_renewal};
use collective_nodes::interfaces::interfaces;
use collective_nodes::interfaces::names::{DOMAIN, host_names};
use tempfile::TempDir;

use self::admission::Clearance;
use super::authority::ssh_keygen;
use super::certificates::{Claims, certify, new_key_pair};
use super::image_files;
use super::overlay::unseal;
use super::preview::Preview;
use crate::commands::export::node_template::render_here;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::text::Text;

const HOST_KEY: &str = "pubkeys.ssh";
/// A manager renews the certificate every two weeks, so a node may miss many renewals.
const HOST_CERTIFICATE_DAYS: u64 = 180;
const ROOT_PASSWORD: &str = "crypted.rootpassword";

#[derive(Debug, Args)]
pub(crate) struct PushArgs {
    node: String,
    address: String,
    part: Part,
}

/// What to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Everything
    All,
    /// Everything, and remove obsolete files
    Prune,
    /// The secrets; the node has just fetched its public files itself
    Boot,
    /// A new host certificate
    Certificate,
    /// Nothing; print what would change
    Diff,
}

/// What a login to a node needs.
pub(super) struct Access {
    pub(super) node: NodeSettings,
    pub(super) host_key: String,
    /// The private and the public key of its certificate authority.
    pub(super) authority: String,
    public_key: String,
    pub(super) secrets: BTreeMap<String, String>,
    clearance: Clearance,
}

impl Access {
    /// Reads it from the daemon. `is_for_boot` selects the key of the last boot, even if that is not trusted.
    pub(super) fn load(cx: &mut Context<'_, '_>, name: &str, is_for_boot: bool) -> Result<Self, Failure> {
        // This comes first, because it passes the read barrier. The settings then show a pin that is new.
        let secrets = reveal(cx, name)?;
        let request = call::ProfileSettings { profile: None, version: None, nodes: Some(name.to_owned()) };
        let nodes = cx.call(request, ANSWER_TIMEOUT)?.nodes;
        let Some(mut node) = nodes.into_iter().find(|node| node.node.as_str() == name) else {
            return Err(refuse(ErrorCode::Usage, format!("{name} is a group, not a node"), "specify a single node"));
        };
        if let Some(refusal) = node.login_refusal.take() {
            return Err(refusal.into());
        }
        // An untrusted boot must be told that it gets no secrets, or its units would wait for them.
        let untrusted_key = if is_for_boot { node.untrusted_host_key.take() } else { None };
        let whole_key = node.settings.attributes.get(HOST_KEY).filter(|key| key.contains(' '));
        let Some(host_key) = untrusted_key.or_else(|| whole_key.cloned()) else {
            let message = format!("the node has reported no host key to {HOST_KEY}; deploy an image to it first");
            return Err(refuse(ErrorCode::NotFound, message, ""));
        };
        let Some((authority, public_key)) =
            secrets.get(SSH_AUTHORITY).cloned().zip(node.settings.ssh_authority.clone())
        else {
            return Err(refuse(ErrorCode::NotFound, format!("the node has no {SSH_AUTHORITY} to log in with"), ""));
        };
        Ok(Self { node, host_key, authority, public_key, secrets, clearance: Clearance::default() })
    }

    fn certificate(&self, keys: &Keys) -> Result<String, Failure> {
        keys.certify_host(&self.authority, &self.host_key, &principals(&self.node)).map_err(failed)
    }

    /// Returns the public and the private files that the node is to get.
    fn files(&self, cx: &mut Context<'_, '_>, image: &mut Image, args: &PushArgs) -> Result<Delivery, Failure> {
        let Image { preview, omitted, private_system, .. } = image;
        let part = args.part;
        let wrong = |error| refuse(ErrorCode::BadData, error, "");
        if self.is_trusted() {
            unseal(cx, &mut preview.overlay)?;
        }
        // The cost of these grows with the number of nodes, and all nodes may boot at once.
        if part != Part::Boot || !preview.overlay.templates(true).is_empty() {
            preview.load_hosts(cx)?;
            preview.load_other_nodes(cx)?;
        }
        let mut delivery =
            Delivery { prunes: part == Part::Prune, is_for_boot: part == Part::Boot, ..Delivery::default() };
        if part != Part::Boot {
            let target = preview.target(&self.node, |_| None);
            delivery.public = Some(preview.overlay.public_files_noting(&target, render_here, omitted).map_err(wrong)?);
        }
        if self.is_trusted() {
            delivery.withdraws_root_password = !self.node.secrets.iter().any(|name| name == ROOT_PASSWORD);
            let target = preview.target(&self.node, |name| self.secrets.get(name).cloned());
            delivery.private =
                Some(preview.overlay.private_files_noting(&target, render_here, omitted).map_err(wrong)?);
            if let Some(system) = private_system {
                // The question holds no secret, so it needs no proof.
                let run = |script: &str| self.run_unproven(&Keys::new().map_err(failed)?, &args.address, script);
                delivery.image_files = image_files::to_deliver(cx, system, part == Part::Boot, run)?;
            }
        }
        Ok(delivery)
    }
}

#[allow(clippy::needless_pass_by_value, reason = "it is passed to map_err")]
fn failed(error: io::Error) -> Failure {
    refuse(ErrorCode::Failure, error.to_string(), "")
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &PushArgs) -> Result<u8, Failure> {
    let mut access = Access::load(cx, &args.node, args.part == Part::Boot)?;
    let keys = Keys::new().map_err(failed)?;
    let outcome = match args.part {
        Part::All | Part::Prune | Part::Boot => sync(cx, args, &mut access, &keys)?,
        Part::Certificate => renew(cx, args, &mut access, &keys)?,
        Part::Diff => compare(cx, args, &mut access, &keys)?,
    };
    cx.print_text(&Text::of_lines(outcome.lines()))?;
    Ok(0)
}

fn renew(cx: &mut Context<'_, '_>, args: &PushArgs, access: &mut Access, keys: &Keys) -> Result<String, Failure> {
    access.admit(cx, keys, &args.address, args.part, false)?;
    if !access.is_trusted() {
        return Ok("not renewed, because its host key is not trusted".to_owned());
    }
    let script = for_renewal(&access.certificate(keys)?);
    access.run(cx, keys, &args.address, &script)?;
    Ok("renewed".to_owned())
}

fn sync(cx: &mut Context<'_, '_>, args: &PushArgs, access: &mut Access, keys: &Keys) -> Result<String, Failure> {
    let mut image = image_of(cx, &access.node, args.part)?;
    let is_image = image.is_some();
    access.admit(cx, keys, &args.address, args.part, is_image)?;
    if matches!(access.clearance, Clearance::Rejected) {
        return Ok(failed_proof(&access.node.node));
    }
    let is_trusted = access.is_trusted();
    let withheld = image.as_ref().map(|image| image.unsent_releases.join(", ")).unwrap_or_default();
    let delivery = image.as_mut().map(|image| access.files(cx, image, args)).transpose()?.unwrap_or_default();
    let mut delivered = None;
    if is_trusted {
        // An installer has set the password itself, and it may have been changed since.
        let root_password = if is_image { access.secrets.get(ROOT_PASSWORD).cloned() } else { None };
        delivered = Some(HostCredentials { host_certificate: access.certificate(keys)?, root_password });
    }
    let script = for_delivery(delivery, &access.public_key, delivered.as_ref());
    let notes = access.run(cx, keys, &args.address, &script)?;
    // The old authority is kept until every node has this record.
    if access.secrets.contains_key(OLD_SSH_AUTHORITY) {
        let record = call::RecordAuthority { node: access.node.node.clone(), public_key: access.public_key.clone() };
        // The node has its files, so the delivery must not fail. `os ca retire` syncs it again.
        if cx.call(record, crate::timeouts::MANY_TIMEOUT).is_err() {
            cx.note(Note::caution("it has the new SSH authority, but that could not be recorded"))?;
        }
    }
    if !notes.is_empty() {
        cx.print_text(&Text::of_lines(notes.lines()))?;
    }
    if let Some(Image { revision, omitted, .. }) = image
        && args.part != Part::Boot
    {
        let omitted = omitted.join(",");
        if !omitted.is_empty() {
            cx.note(Note::caution(format!("its files leave out {omitted}, whose attributes break a template")))?;
        }
        let record = call::RecordSync { node: access.node.node.clone(), revision: revision.to_string(), omitted };
        cx.call(record, crate::timeouts::MANY_TIMEOUT)?;
    }
    // A boot is complete without its secrets, and raises an alert instead.
    if is_image && !is_trusted && args.part != Part::Boot {
        let message =
            "its secrets are withheld, because the collective did not start its boot; reboot it, or add --trust";
        return Err(refuse(ErrorCode::Failure, message, ""));
    }
    if !withheld.is_empty() && args.part != Part::Boot {
        return Err(refuse(ErrorCode::Failure, format!("the released overlay of {withheld} is withheld"), ""));
    }
    let what =
        if is_image { "synced" } else { "synced only SSH, because its last deployment is no image that it runs" };
    Ok(format!("{what}{}", if is_trusted { "" } else { "; no host certificate" }))
}

fn compare(cx: &mut Context<'_, '_>, args: &PushArgs, access: &mut Access, keys: &Keys) -> Result<String, Failure> {
    let Some(mut image) = image_of(cx, &access.node, args.part)? else {
        return Ok("no overlay, because its last deployment is no image that it runs".to_owned());
    };
    access.admit(cx, keys, &args.address, args.part, true)?;
    let is_trusted = access.is_trusted();
    let delivery = access.files(cx, &mut image, args)?;
    let changes = access.run(cx, keys, &args.address, &for_dry_run(delivery))?;
    let changes = if changes.is_empty() { "no changes\n".to_owned() } else { changes };
    Ok(changes + if is_trusted { "" } else { "private files are not compared, because its boot is not trusted" })
}

/// The overlays that a node is to get.
struct Image {
    preview: Preview,
    revision: Revision,
    /// The system that it runs, if that has private files which it may get.
    private_system: Option<OsProfile>,
    /// The other nodes that its templates have left out.
    omitted: Vec<String>,
    /// The images and overlays whose released overlay is newer than the one that it gets.
    unsent_releases: Vec<String>,
}

/// Loads the revision that the daemon names for a node; none if the node runs no image.
fn image_of(cx: &mut Context<'_, '_>, node: &NodeSettings, part: Part) -> Result<Option<Image>, Failure> {
    let name = node.node.as_str();
    let query = call::Revisions { nodes: Some(name.to_owned()) };
    let Some(found) = cx.call(query, ANSWER_TIMEOUT)?.nodes.pop() else { return Ok(None) };
    let withheld: Vec<_> = found.withheld.iter().map(String::as_str).collect();
    let mode =
        node.settings.attributes.get("deployment.profile").map_or(DeployMode::Boot, |it| DeployMode::from_name(it));
    // A node gets the private files of the system that it runs, but must not choose another one's by claiming to run it.
    let system = if found.is_unassigned { &found.to_sync } else { &found.running };
    let mut private_system = image_files::private_system(cx, system.as_ref())?;
    let withheld_system = private_system.take_if(|system| withheld.contains(&system.name.as_str()));
    // The secrets of a boot must match the public files that it has fetched, as long as those are stored.
    let booted = if part == Part::Boot && !found.is_unassigned { found.running } else { None };
    for revision in booted.into_iter().chain(found.to_sync) {
        let (preview, stripped) =
            match Preview::load_revision(cx, &mode.name_for(&revision.profile), name, &revision, &withheld) {
                // The profile of a node that was installed on its disk may have been removed.
                Err(refusal) if refusal.code == ErrorCode::NotFound => continue,
                loaded => loaded?,
            };
        // The boot service takes the first line of a failed action for its cause.
        if part != Part::Boot {
            for unsent in &found.unsent {
                cx.note(Note::caution(format!("it does not get the newest overlay of {unsent}")))?;
            }
            for overlay in BTreeSet::from_iter(stripped.into_iter().chain(withheld_system.map(|it| it.name))) {
                cx.note(
                    Note::caution(format!("it gets no private files of {overlay} until"))
                        .with_command(format!("collective os allow {overlay} {name}")),
                )?;
            }
        }
        let unsent_releases = found.unsent.iter().filter(|it| it.is_released).map(|it| it.name.clone()).collect();
        let image = Image { preview, revision, private_system, omitted: Vec::new(), unsent_releases };
        return Ok(image.preview.profile.is_image().then_some(image));
    }
    Ok(None)
}

fn reveal(cx: &mut Context<'_, '_>, node: &str) -> Result<BTreeMap<String, String>, Failure> {
    let mut names = Vec::from(NODE_SECRETS.map(|family| format!("{family}*")));
    names.extend([SSH_AUTHORITY, OLD_SSH_AUTHORITY].map(str::to_owned));
    let found = cx.call(
        call::Reveal { target: Target::Nodes(node.to_owned()), names, blame: false, stale: false },
        ANSWER_TIMEOUT,
    )?;
    let values = found.nodes.into_iter().flat_map(|node| node.attributes);
    Ok(values.filter_map(|(name, found)| Some((name.to_string(), found.value.filter(|it| !it.is_empty())?))).collect())
}

/// A private directory for the keys of one login, in memory if possible.
pub(super) struct Keys(TempDir);

impl Keys {
    pub(super) fn new() -> io::Result<Self> {
        let mut builder = tempfile::Builder::new();
        builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
        builder.tempdir_in("/dev/shm").or_else(|_| builder.tempdir()).map(Self)
    }

    /// Returns the certificate of a public key. An administrator may have stored keys that only `ssh-keygen` knows.
    fn sign(&self, authority: &str, key: &str, claims: &Claims<'_>) -> io::Result<String> {
        certify(authority, key, claims).map_or_else(|| self.sign_with_ssh_keygen(authority, key, claims), Ok)
    }

    fn sign_with_ssh_keygen(&self, authority: &str, key: &str, claims: &Claims<'_>) -> io::Result<String> {
        let mut private = tempfile::NamedTempFile::new_in(self.0.path())?;
        writeln!(private, "{authority}")?;
        let public = self.0.path().join("subject.pub");
        fs::write(&public, format!("{key}\n"))?;
        let mut command = Command::new("ssh-keygen");
        command.arg("-qs").arg(private.path()).args(claims.is_host.then_some("-h"));
        command.args(["-I", claims.identity, "-n", &claims.principals.join(",")]);
        ssh_keygen(command.args(["-V", &format!("-1d:+{}d", claims.valid_days)]).arg(public))?;
        fs::read_to_string(self.0.path().join("subject-cert.pub"))
    }

    /// Returns the certificate of a host key for these names. The first is that of the node.
    pub(super) fn certify_host(&self, authority: &str, host_key: &str, principals: &[String]) -> io::Result<String> {
        let claims = Claims { is_host: true, identity: &principals[0], principals, valid_days: HOST_CERTIFICATE_DAYS };
        self.sign(authority, host_key, &claims)
    }

    /// Returns the command that logs in to the node as root. `more` are further options of ssh.
    pub(super) fn login<'a>(
        &self,
        node: &str,
        address: &str,
        host_key: &str,
        authorities: impl Iterator<Item = &'a String>,
        more: &[&str],
    ) -> io::Result<Command> {
        let known_hosts = self.0.path().join("known_hosts");
        fs::write(&known_hosts, format!("* {host_key}\n"))?;
        let mut options = vec![format!("HostName={address}"), format!("UserKnownHostsFile={}", known_hosts.display())];
        // Neither other known keys nor a shared connection may stand in for that host key.
        let fixed = "BatchMode=yes ConnectTimeout=15 StrictHostKeyChecking=yes GlobalKnownHostsFile=/dev/null \
                     UpdateHostKeys=no VerifyHostKeyDNS=no ControlPath=none IdentitiesOnly=yes ServerAliveInterval=10";
        options.extend(fixed.split(' ').map(str::to_owned));
        let principals = &["root".to_owned()];
        let claims = Claims { is_host: false, identity: "collective os-sync", principals, valid_days: 1 };
        for authority in authorities {
            let (private, public) = new_key_pair()?;
            let (mut file, key) = tempfile::NamedTempFile::new_in(self.0.path())?.keep()?;
            file.write_all(private.as_bytes())?;
            let key = key.display();
            fs::write(format!("{key}.pub"), &public)?;
            fs::write(format!("{key}-cert.pub"), self.sign(authority, &public, &claims)?)?;
            // Unless the certificate is named, ssh first offers the bare key, in vain.
            options.extend([format!("IdentityFile={key}"), format!("CertificateFile={key}-cert.pub")]);
        }
        let mut ssh = Command::new("ssh");
        ssh.args(options.iter().flat_map(|option| ["-o", option])).args(more).args(["-l", "root", "--", node]);
        Ok(ssh)
    }
}

/// Returns the names and addresses for a node's host certificate. It omits aliases, which may stand for other machines.
fn principals(node: &NodeSettings) -> Vec<String> {
    let (name, attributes) = (node.node.as_str(), &node.settings.attributes);
    let mut found = interfaces(name, attributes.iter().map(|(name, value)| (&**name, &**value)), &mut Vec::new());
    found.retain(|interface| !interface.is_bmc());
    let domain = attributes.get(DOMAIN).map_or("", String::as_str);
    let mut names = host_names(name, &found, domain);
    names.retain(|other| {
        let short = other.strip_suffix(&format!(".{domain}")).unwrap_or(other);
        other == name || short.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
    });
    let addresses = found.iter().flat_map(|interface| [interface.ipv4.address, interface.ipv6.address]).flatten();
    names.extend(addresses.map(|address| address.to_string()));
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how `ssh-keygen`, which verifies the signature, describes a certificate. It omits the times.
    fn describe(keys: &Keys, certificate: &str) -> Vec<String> {
        let path = keys.0.path().join("shown");
        fs::write(&path, certificate).expect("our directory");
        let output = Command::new("ssh-keygen").arg("-Lf").arg(path).output().expect("ssh-keygen is installed");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).lines().filter(|it| !it.contains("Valid:")).map(str::to_owned).collect()
    }

    #[test]
    fn certificates_equal_those_of_ssh_keygen_which_signs_with_other_types_of_keys() {
        test_support::require!("ssh-keygen");
        let keys = Keys::new().expect("a directory");
        let (own, key) = new_key_pair().expect("a key");
        let [usual, other] = ["ed25519", "ecdsa"].map(|kind| {
            let path = keys.0.path().join(kind);
            ssh_keygen(Command::new("ssh-keygen").args(["-q", "-t", kind, "-N", "", "-f"]).arg(&path)).expect("a key");
            fs::read_to_string(path).expect("a key")
        });
        for (authority, is_host) in [(&*own, false), (&usual, true)] {
            let claims = Claims { is_host, identity: "n1", principals: &["a".into(), "b".into()], valid_days: 1 };
            let expected = describe(&keys, &keys.sign_with_ssh_keygen(authority, &key, &claims).expect("it signs"));
            assert_eq!(describe(&keys, &certify(authority, &key, &claims).expect("it signs")), expected);
            assert!(describe(&keys, &keys.sign(&other, &key, &claims).expect("it signs")).concat().contains("ECDSA"));
        }
    }
}
