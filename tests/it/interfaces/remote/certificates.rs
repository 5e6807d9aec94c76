//! Tests the renewal of the HTTPS certificate, and members whose certificate cannot be used.

use std::fs;
use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use super::*;

const DAY: Duration = Duration::from_hours(24);

fn write_pem(path: &Path, label: &str, der: &[u8]) {
    let text = format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", data_encoding::BASE64.encode(der));
    fs::write(path, text).expect("written");
}

/// Waits until the member's only finding about certificates has this text; an empty one stands for no finding.
#[track_caller]
fn await_finding(member: &TestMember, text: &str) {
    wait_until(text, PATIENCE, || {
        let health = member.status().expect("a status")["health"].to_string();
        health.contains(text) && health.matches("\"certificate-").count() == usize::from(!text.is_empty())
    });
}

#[test]
fn clients_without_pins_survive_renewals_and_each_bad_certificate_is_reported() {
    let dir = tempfile::tempdir().expect("a directory");
    let [ca_file, certificate, key_file] = ["ca", "crt", "key"].map(|name| dir.path().join(name));
    let address = unused_address();
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.distinguished_name.push(DnType::CommonName, "authority");
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().expect("a key")).expect("signed");
    write_pem(&ca_file, "CERTIFICATE", authority.der());
    let renew = |until: SystemTime| {
        let mut parameters = CertificateParams::new([address.clone()]).expect("an address");
        parameters.not_after = until.into();
        let key = KeyPair::generate().expect("a key");
        write_pem(&certificate, "CERTIFICATE", parameters.signed_by(&key, &authority).expect("signed").der());
        write_pem(&key_file, "PRIVATE KEY", &key.serialize_der());
    };
    let plan = Plan::new("mgt1").wan().with_variable("COLLECTIVE_HTTPS", &format!("{address}:7464"));
    let plan = plan.with_variable("COLLECTIVE_HTTPS_CERTIFICATE", &certificate.to_string_lossy());
    let member = plan.with_variable("COLLECTIVE_HTTPS_KEY", &key_file.to_string_lossy()).start();
    await_finding(&member, "HTTPS is off");
    let token = member.ok(&["token", "create", "ci"]);

    renew(SystemTime::now() + DAY * 13);
    await_finding(&member, "certificate-expiring");
    assert!(member.run(&["token", "hosts"]).stderr.contains("--no-fingerprints"));
    let hosts = member.ok(&words("token hosts --no-fingerprints"));
    assert_eq!(hosts, format!("hosts = [\"{address}:7464\"]\n"));
    fs::create_dir(dir.path().join("collective")).expect("a directory");
    fs::write(dir.path().join("collective/client.toml"), hosts).expect("written");
    let mut client = clean(COLLECTIVE);
    client.env("XDG_CONFIG_HOME", dir.path()).env("SSL_CERT_FILE", &ca_file).env("COLLECTIVE_API_TOKEN", token);
    run(client.arg("show")).good();

    renew(SystemTime::now() - DAY);
    await_finding(&member, "it expired at");
    assert_eq!(run(&mut client).code, 69);
    renew(SystemTime::now() + DAY * 15);
    await_finding(&member, "");
    fs::write(&key_file, "-----BEGIN hush-key\n").expect("written");
    await_finding(&member, "the previous certificate stays in use");
    run(&mut client).good();

    // Opening a pipe without a writer blocks, like opening a file on a hung share.
    fs::remove_file(&certificate).expect("it exists");
    run(clean("mkfifo").arg(&certificate)).good();
    member.ok(&["token", "hosts"]);
    run(&mut client).good();
    member.ok(&["node", "define", "n1"]);
}

#[test]
fn a_member_with_a_damaged_certificate_votes_and_names_the_remedy() {
    let mut cluster = Cluster::start(2, Plan::lan);
    let file = cluster.members[0].state_dir().join("https.pem");
    cluster.members[0].stop();
    fs::write(&file, "damaged").expect("written");
    cluster.members[0].start();
    await_finding(&cluster.members[1], "delete the file");
    settle(&[&cluster.members[0], &cluster.members[1]]);
    run(cluster.command(COLLECTIVE, &cluster.token("ci")).arg("show")).good();

    cluster.members[0].stop();
    fs::remove_file(file).expect("it exists");
    cluster.members[0].start();
    let hosts = || cluster.members[0].run(&["token", "hosts"]).stdout;
    wait_until("it has a new certificate", PATIENCE, || hosts().contains(&cluster.hosts[0]));
}
