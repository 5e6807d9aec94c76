//! Tests the commands on images, and what a manager sends to a machine. A script takes the place of `ssh`, and the test
//! that of the TPM.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::thread;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair};
use collective_api::{
    BootSettings, IMAGE_FILE, NodeSettings, OVERLAY_KEY, OsProfile, PRIVATE_ARCHIVE_FILE, PinState, ProfileSettings,
    ProfileVersion, Profiles, SSH_AUTHORITY, TpmPin, VersionRole,
};
use data_encoding::BASE64;
use tempfile::TempDir;

use super::*;
use crate::support::scripts::{lines_of, script};

/// Accepts a login only for the machine's host key, passes a challenge to the test, and records all that follows it.
const SSH: &str = r#"cd "$(dirname "$0")"
for option; do case $option in UserKnownHostsFile=*) read -r _ known <"${option#*=}" ;; esac; done
[ "$known" = "$MACHINE_KEY" ] || exit 255
echo >>logins; printf %s "$MACHINE_OUTPUT"
while IFS= read -r line; do
    case $line in "answer_challenge "*)
        : >sent; echo "${line#* }" >nonce; head -n 1 answer; read -r _; exec cat >>sent ;;
    esac
    printf '%s\n' "$line" >>sent
done"#;
/// What precedes the point in the SubjectPublicKeyInfo of a P-256 key.
const P256_HEADER: &str = "MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgA=";
const BOOT_ID: &str = "00000000-0000-0000-0000-000000000001";
const SYNCS: [&str; 3] = ["all", "prune", "boot"];

/// The host key in `pubkeys.ssh`, or one that a later boot has reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HostKey {
    Stored,
    Reported,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tpm {
    Own,
    Other,
}

/// What the member knows about n1, and what the machine at its address has.
#[derive(Clone, Copy, Debug)]
struct Case {
    pin: Option<PinState>,
    is_key_trusted: bool,
    has_reported_key: bool,
    /// Further fields of its revisions, as JSON. The system `private` has private files.
    revisions: &'static str,
    is_image: bool,
    can_record: bool,
    machine_key: HostKey,
    machine_tpm: Option<Tpm>,
    machine_output: &'static str,
}

const PINNED: Case = Case {
    pin: Some(PinState::Enforced),
    is_key_trusted: true,
    has_reported_key: false,
    revisions: "{}",
    is_image: true,
    can_record: true,
    machine_key: HostKey::Stored,
    machine_tpm: Some(Tpm::Own),
    machine_output: "",
};
const UNPINNED: Case = Case { pin: None, ..PINNED };

struct Outcome {
    output: Output,
    logins: usize,
    /// The script, without a challenge.
    sent: String,
    /// The proofs that the manager has asked the member to record.
    proofs: Vec<(HostKey, Option<Tpm>)>,
    member: ScriptedMember,
}

impl Outcome {
    fn has_certificate(&self) -> bool {
        self.sent.contains("ssh-ed25519-cert")
    }

    fn has_password(&self) -> bool {
        self.sent.contains("hush-root")
    }

    fn has_begun_to_decrypt_files(&self) -> bool {
        let is_for_key = |request: &Request| matches!(request, Request::Reveal(it) if it.names == [OVERLAY_KEY]);
        self.member.received("reveal").iter().any(is_for_key)
    }
}

struct Bench {
    dir: TempDir,
    tpms: [EcdsaKeyPair; 2],
}

impl Bench {
    fn new() -> Option<Self> {
        if test_support::lacks("ssh-keygen") {
            return None;
        }
        let dir = TempDir::new().expect("a directory");
        let setup =
            "mkfifo nonce answer; for key in Stored Reported ca; do ssh-keygen -qt ed25519 -N '' -C '' -f $key; done";
        run(clean("sh").args(["-ec", setup]).current_dir(dir.path())).good();
        script(&dir.path().join("ssh"), SSH);
        let tpms = [(); 2].map(|()| EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING).expect("a key"));
        Some(Self { dir, tpms })
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dir.path().join(name)).unwrap_or_default().trim().to_owned()
    }

    fn host_key(&self, key: HostKey) -> String {
        self.read(&format!("{key:?}.pub"))
    }

    fn tpm_key(&self, tpm: Tpm) -> String {
        let header = BASE64.decode(P256_HEADER.as_bytes()).expect("Base64");
        BASE64.encode(&[&header[..], self.tpms[tpm as usize].public_key().as_ref()].concat())
    }

    fn settings(&self, case: Case) -> NodeSettings {
        let attributes = [("pubkeys.ssh".to_owned(), self.host_key(HostKey::Stored))].into();
        NodeSettings {
            node: "n1".parse().expect("a name"),
            settings: BootSettings { attributes, ssh_authority: Some(self.read("ca.pub")), ..BootSettings::default() },
            secrets: vec!["crypted.rootpassword".to_owned()],
            trusted_host_key: case.is_key_trusted.then(|| self.host_key(HostKey::Stored)),
            untrusted_host_key: case.has_reported_key.then(|| self.host_key(HostKey::Reported)),
            pin: case.pin.map(|state| TpmPin { key: self.tpm_key(Tpm::Own), state }),
            trust: None,
            login_refusal: None,
            log: String::new(),
        }
    }

    fn member(&self, case: Case) -> ScriptedMember {
        let node = self.settings(case);
        let secrets = json!({ "node": "n1", "attributes": {
            SSH_AUTHORITY: { "value": self.read("ca") }, "crypted.rootpassword": { "value": "hush-root" } } });
        ScriptedMember::start(move |request| match request {
            Request::Reveal(_) => {
                let nodes = vec![from_value(secrets.clone()).expect("attributes")];
                Some(Response::Attributes(Attributes { nodes, ..Attributes::default() }))
            }
            Request::ProfileSettings(_) => Some(Response::ProfileSettings(ProfileSettings {
                profile: Some(profile(if case.is_image { &[IMAGE_FILE] } else { &[] })),
                nodes: vec![node.clone()],
                ..ProfileSettings::default()
            })),
            Request::Profiles => {
                let profile = profile(&[IMAGE_FILE, PRIVATE_ARCHIVE_FILE]);
                let versions = vec![ProfileVersion { version: "private".into(), role: VersionRole::Current, profile }];
                Some(Response::Profiles(Profiles { versions, ..Profiles::default() }))
            }
            Request::Revisions(_) => Some(revisions(case.revisions)),
            Request::BootVersion => {
                let version =
                    json!({ "schema": "collective.boot-version/1", "member": "mgt1", "stale": false, "version": "" });
                from_value(version).ok()
            }
            Request::BootNodes(_) => Some(Response::BootNodes(Default::default())),
            Request::RecordProof(_) if !case.can_record => Some(refusal(ErrorCode::Failure)),
            Request::RecordProof(_) | Request::RecordSync(_) => Some(Response::done("recorded")),
            _ => None,
        })
    }

    /// Answers the challenges of the machine, until an empty one comes.
    fn play_tpm(&self, case: Case, nonces: &File, mut answers: &File) {
        for nonce in BufReader::new(nonces).lines().map_while(Result::ok).take_while(|line| !line.is_empty()) {
            let statement = format!("collective-proof {nonce}\n{}\n", self.host_key(case.machine_key));
            let proof = case.machine_tpm.map(|tpm| {
                let signature = self.tpms[tpm as usize].sign(&SystemRandom::new(), statement.as_bytes());
                format!("{} {}", self.tpm_key(tpm), BASE64.encode(signature.expect("it signs").as_ref()))
            });
            let answer = format!("collective-proof {BOOT_ID} {}\n", proof.unwrap_or_default());
            answers.write_all(answer.as_bytes()).expect("our pipe");
        }
    }

    fn push(&self, part: &str, case: Case) -> Outcome {
        self.run(&["os", "push", "n1", "127.0.0.101", part], case)
    }

    fn run(&self, words: &[&str], case: Case) -> Outcome {
        let dir = self.dir.path();
        ["logins", "sent"].iter().for_each(|name| fs::write(dir.join(name), "").expect("our directory"));
        let member = self.member(case);
        let mut client = clean(COLLECTIVE);
        client.args(words).env("COLLECTIVE_SOCKET", member.daemon.socket());
        client.env("PATH", format!("{}:{}", dir.display(), std::env::var("PATH").expect("a PATH")));
        client.env("MACHINE_KEY", self.host_key(case.machine_key)).env("MACHINE_OUTPUT", case.machine_output);

        let open = |name| File::options().read(true).write(true).open(dir.join(name)).expect("our pipe");
        let [nonces, answers] = ["nonce", "answer"].map(open);
        let output = thread::scope(|scope| {
            scope.spawn(|| self.play_tpm(case, &nonces, &answers));
            let output = run(&mut client);
            writeln!(&nonces).expect("our pipe");
            output
        });
        let proofs = member.received("record-proof").iter().map(|request| self.keys_in(request)).collect();
        Outcome { output, logins: lines_of(&dir.join("logins")).len(), sent: self.read("sent"), proofs, member }
    }

    fn keys_in(&self, request: &Request) -> (HostKey, Option<Tpm>) {
        let Request::RecordProof(proof) = request else { panic!("{request:?}") };
        assert_eq!(proof.boot_id.as_deref(), Some(BOOT_ID));
        let host_key = [HostKey::Stored, HostKey::Reported].into_iter().find(|it| self.host_key(*it) == proof.host_key);
        let tpm = [Tpm::Own, Tpm::Other].into_iter().find(|it| Some(self.tpm_key(*it)) == proof.tpm_key);
        (host_key.expect("a known key"), tpm)
    }
}

fn profile(files: &[&str]) -> OsProfile {
    let mut profile = json!({ "name": "compute", "kind": "diskless", "files": {} });
    for name in files {
        profile["files"][name] = json!({ "sha256": "0".repeat(64), "bytes": 0 });
    }
    from_value(profile).expect("a profile")
}

fn revisions(fields: &str) -> Response {
    let mut node = json!({ "node": "n1", "assigned": null, "running": "compute@public", "sync": "compute@public",
        "good": null, "failed": null, "unsent": [], "withheld": [] });
    for (key, value) in serde_json::from_str::<serde_json::Map<_, _>>(fields).expect("an object") {
        node[key] = value;
    }
    from_value(json!({ "schema": "collective.node-revisions/1", "stale": false, "nodes": [node] })).expect("revisions")
}

#[test]
fn a_machine_with_the_pinned_tpm_gets_its_secrets_over_the_connection_of_its_proof() {
    let Some(bench) = Bench::new() else { return };
    for part in SYNCS {
        let it = bench.push(part, PINNED);
        assert!(it.output.code == 0 && it.has_certificate() && it.has_password(), "{part}: {:?}", it.output);
        assert_eq!((it.logins, &it.proofs[..]), (1, &[(HostKey::Stored, Some(Tpm::Own))][..]), "{part}");
    }
}

#[test]
fn a_machine_without_the_pinned_tpm_gets_nothing_and_only_its_boot_does_not_fail() {
    let Some(bench) = Bench::new() else { return };
    for machine_tpm in [Some(Tpm::Other), None] {
        for part in ["all", "prune", "boot", "certificate", "diff"] {
            let it = bench.push(part, Case { machine_tpm, ..PINNED });
            assert_eq!((it.output.code, &*it.sent), (i32::from(part != "boot"), ""), "{part}: {:?}", it.output);
            assert_shows(&(it.output.stdout + &it.output.stderr), &["node replace n1"], &[]);
            assert_eq!(it.proofs, Vec::from_iter(SYNCS.contains(&part).then_some((HostKey::Stored, machine_tpm))));
        }
    }
}

#[test]
fn a_suspended_pin_spares_only_a_system_that_is_no_image_its_proof() {
    let Some(bench) = Bench::new() else { return };
    let suspended = Case { pin: Some(PinState::Suspended), machine_tpm: None, ..PINNED };
    for (part, is_image, is_admitted) in
        [("all", true, false), ("diff", true, false), ("all", false, true), ("certificate", false, true)]
    {
        let it = bench.push(part, Case { is_image, ..suspended });
        let found = [it.output.code == 0, it.has_certificate(), it.has_password()];
        assert_eq!(found, [is_admitted, is_admitted, false], "{part}: {:?}", it.output);
    }
}

#[test]
fn a_pinned_node_is_challenged_under_the_host_key_that_it_has() {
    let Some(bench) = Bench::new() else { return };
    for machine_key in [HostKey::Reported, HostKey::Stored] {
        let case = Case { has_reported_key: true, machine_key, ..PINNED };
        let it = bench.push("all", case);
        assert!(it.output.code == 0 && it.has_password(), "{:?}", it.output);
        assert_eq!(it.proofs, [(machine_key, Some(Tpm::Own))]);
        assert_eq!(bench.push("all", Case { machine_tpm: Some(Tpm::Other), ..case }).sent, "");
    }
}

#[test]
fn a_sync_fails_if_its_proof_is_not_recorded_and_then_sends_a_pinned_node_nothing() {
    let Some(bench) = Bench::new() else { return };
    let it = bench.push("all", Case { can_record: false, ..PINNED });
    assert_eq!((it.output.code, &*it.sent), (1, ""));
    assert_eq!(bench.push("all", Case { can_record: false, ..UNPINNED }).output.code, 1);
}

#[test]
fn only_the_sync_of_an_image_under_its_trusted_key_pins_a_tpm() {
    let Some(bench) = Bench::new() else { return };
    let it = bench.push("all", UNPINNED);
    assert_eq!((&*it.output.stdout, &it.proofs[..]), ("synced\n", &[(HostKey::Stored, Some(Tpm::Own))][..]));

    let replaceable = Case { pin: Some(PinState::Replaceable), ..PINNED };
    for (part, case) in [
        ("boot", Case { is_key_trusted: false, ..UNPINNED }),
        ("all", Case { is_image: false, ..UNPINNED }),
        ("diff", UNPINNED),
        ("certificate", replaceable),
    ] {
        let it = bench.push(part, case);
        assert!(it.output.code == 0 && it.proofs.is_empty(), "{part} {case:?}: {:?}", it.output);
    }
}

#[test]
fn a_renewal_and_a_comparison_involve_secrets_only_for_a_trusted_machine() {
    let Some(bench) = Bench::new() else { return };
    for (case, is_trusted) in [(PINNED, true), (UNPINNED, true), (Case { is_key_trusted: false, ..UNPINNED }, false)] {
        let it = bench.push("certificate", case);
        assert_eq!([it.output.stdout == "renewed\n", it.has_certificate()], [is_trusted; 2], "{:?}", it.output);
        assert_eq!(it.proofs, []);
        let it = bench.push("diff", case);
        assert_eq!((it.output.code, it.output.stdout.contains("not compared")), (0, !is_trusted), "{:?}", it.output);
        assert!(!it.has_certificate() && it.proofs.is_empty() && it.member.received("record-sync").is_empty());
    }
}

#[test]
fn the_private_files_of_a_system_are_only_for_a_trusted_node_that_runs_it_may_have_them_and_lacks_them() {
    let Some(bench) = Bench::new() else { return };
    let allowed = Case { revisions: r#"{"running": "compute@private"}"#, ..UNPINNED };
    let with = |revisions| Case { revisions, ..allowed };
    let has_them = Case { machine_output: "/var/lib/collective-node/image-files-arrived\n", ..allowed };
    for (part, case, gets_them) in [
        ("all", allowed, true),
        ("all", has_them, false),
        ("boot", has_them, true),
        ("boot", Case { is_key_trusted: false, ..allowed }, false),
        ("all", with(r#"{"running": "compute@private", "withheld": ["compute"]}"#), false),
        ("boot", with(r#"{"running": "compute@private", "withheld": ["compute"]}"#), false),
        ("boot", with(r#"{"running": "compute@private", "withheld": ["other"]}"#), true),
        ("boot", with(r#"{"running": "compute@private", "is_unassigned": true}"#), false),
        ("boot", with(r#"{"sync": "compute@private"}"#), false),
    ] {
        // No boot service has the files, so their delivery fails.
        let it = bench.push(part, case);
        let found = [it.has_begun_to_decrypt_files(), it.output.code != 0];
        assert_eq!(found, [gets_them; 2], "{part} {case:?}: {:?}", it.output);
    }
}

#[test]
fn a_boot_gets_no_overlay_of_a_revision_that_it_only_claims_to_run() {
    let Some(bench) = Bench::new() else { return };
    let it =
        bench.push("boot", Case { revisions: r#"{"running": "compute@claimed", "is_unassigned": true}"#, ..UNPINNED });
    let loaded = format!("{:?}", it.member.received("profile-settings"));
    assert_shows(&loaded, &["public"], &["claimed"]);
}

#[test]
fn the_sync_of_an_image_fails_if_it_withholds_secrets_or_a_released_overlay_but_a_boot_does_not() {
    let Some(bench) = Bench::new() else { return };
    let untrusted = Case { is_key_trusted: false, ..UNPINNED };
    let outdated =
        Case { revisions: r#"{"unsent": [{"name": "site", "reason": "", "is_released": true}]}"#, ..UNPINNED };
    for (part, case, code) in [
        ("all", untrusted, 1),
        ("boot", untrusted, 0),
        ("all", Case { is_image: false, ..untrusted }, 0),
        ("all", outdated, 1),
        ("boot", outdated, 0),
    ] {
        let it = bench.push(part, case);
        assert_eq!(it.output.code, code, "{part} {case:?}: {:?}", it.output);
        assert_eq!([it.has_certificate(), it.has_password()], [case.is_key_trusted; 2], "{part} {case:?}");
    }
}

#[test]
fn a_failed_login_names_the_tpm_only_if_a_pinned_node_has_reported_another_key() {
    let Some(bench) = Bench::new() else { return };
    let swapped = Case { has_reported_key: true, machine_key: HostKey::Reported, ..PINNED };
    for (case, names_tpm) in [
        (swapped, true),
        (Case { pin: None, ..swapped }, false),
        (Case { has_reported_key: false, ..swapped }, false),
        (Case { machine_key: HostKey::Stored, ..swapped }, false),
    ] {
        let output = bench.run(&["ssh", "n1"], case).output;
        assert_eq!(output.stderr.contains("node replace n1"), names_tpm, "{case:?}: {output:?}");
    }
}

#[test]
fn only_an_image_is_unpacked_and_only_by_root() {
    let is_root = nix::unistd::geteuid().is_root();
    for (files, code) in
        [(&[][..], 64), (&[IMAGE_FILE][..], 77)].into_iter().filter(|(_, code)| *code == 64 || !is_root)
    {
        let found = ProfileSettings { profile: Some(profile(files)), ..ProfileSettings::default() };
        let member = ScriptedMember::start(move |_| Some(Response::ProfileSettings(found.clone())));
        for line in ["os exec compute -- true", "os export compute root.tar"] {
            assert_eq!(member.run(line).code, code, "{line}");
        }
    }
}

#[test]
fn the_dry_run_of_a_rollback_or_a_release_sends_only_a_preview() {
    for line in ["os rollback compute --dry-run", "os release compute --dry-run"] {
        let member = ScriptedMember::start(|_| Some(Response::done("switched")));
        let output = member.run(line);
        assert!(output.code == 0 && output.stdout.contains("dry run"), "{output:?}");
        assert_eq!(Vec::from_iter(member.daemon.requests().iter().map(Request::kind)), ["preview"], "{line}");
    }
}
