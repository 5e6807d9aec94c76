//! No write deletes an SSH certificate authority unnoticed while members need it to log in to a node.

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use collective_api::{OLD_SSH_AUTHORITY, SSH_AUTHORITY};

use super::deployments::deployable;
use super::revisions::{ADD, image};
use super::*;

const RETIRE: &str =
    r#"set-attributes {"target":{"group":"everything"},"assignments":[],"clear":["secret.oldsshauthority"]}"#;
const SET_HOST_KEY: &str = r#"set-attributes {"target":{"nodes":"n1"},
    "assignments":["pubkeys.ssh=ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"]}"#;

/// Returns a private key in OpenSSH's format; see its file PROTOCOL.key.
fn key(number: u8) -> String {
    let seed = [number; 32];
    let pair = Ed25519KeyPair::from_seed_unchecked(&seed).expect("any seed is valid");
    let point = pair.public_key().as_ref();
    let string = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes()[..], bytes].concat();
    let public = [string(b"ssh-ed25519"), string(point)].concat();
    // Two equal check numbers come first, and an empty comment and the padding last.
    let private = [vec![0; 8], public.clone(), string(&[&seed[..], point].concat()), string(b""), vec![1, 2, 3, 4, 5]];

    let header = b"openssh-key-v1\0\0\0\0\x04none\0\0\0\x04none\0\0\0\0\0\0\0\x01".to_vec();
    let text = data_encoding::BASE64.encode(&[header, string(&public), string(&private.concat())].concat());
    let lines = Vec::from_iter(text.as_bytes().chunks(70).map(String::from_utf8_lossy)).join("\n");
    format!("-----BEGIN OPENSSH PRIVATE KEY-----\n{lines}\n-----END OPENSSH PRIVATE KEY-----\n")
}

/// Returns the request that sets attributes of the group `everything` to keys.
fn set_keys(keys: &[(&str, u8)]) -> String {
    let assignments = Vec::from_iter(keys.iter().map(|(name, number)| format!("{name}={}", key(*number))));
    format!("set-attributes {}", json!({"target": {"group": "everything"}, "assignments": assignments}))
}

fn rotate(old: u8, new: u8) -> String {
    set_keys(&[(OLD_SSH_AUTHORITY, old), (SSH_AUTHORITY, new)])
}

fn record_sync(name: &str, number: u8) -> String {
    let public_key = collective_nodes::ssh::public_key(&key(number));
    format!("record-authority {}", json!({"node": name, "public_key": public_key}))
}

/// Starts during the rotation from the first key to the second, and sends these requests.
fn rotating(lines: &[&str]) -> Bench {
    let mut bench = deployable();
    bench.prepare(&[&rotate(1, 2)]);
    bench.prepare(lines);
    bench
}

#[test]
fn the_old_authority_stays_until_a_node_with_a_host_key_has_received_the_new_one() {
    rotating(&[SET_HOST_KEY]).expect(
        ADMIN,
        &[
            (RETIRE, NEEDS_FORCE),
            (&rotate(2, 3), NEEDS_FORCE),
            (&record_sync("n1", 1), OK),
            (&record_sync("n2", 2), OK),
            (&record_sync("n9", 2), NOT_FOUND),
            (RETIRE, NEEDS_FORCE),
            (&record_sync("n1", 2), OK),
            (RETIRE, OK),
        ],
    );
}

#[test]
fn a_node_without_a_host_key_needs_the_old_authority_once_its_installer_has_started() {
    for (lines, reason) in [
        (&["deploy n1 os"][..], None),
        (&["deploy n1 os", "start n1 t1"], Some("n1 may be booting")),
        (&["deploy n1 os", "start n1 t1", "report n1 t1 done"], Some("n1 may trust only")),
        (&["deploy n1 compute/wipe anyway", "start n1 t2", "report n1 t2 done"], None),
    ] {
        let mut bench = rotating(&[&image(ADD, 1, 1)]);
        bench.prepare(lines);
        match (bench.send(ADMIN, request(RETIRE)), reason) {
            (Ok(_), None) => {}
            (Err(refusal), Some(reason)) if refusal.needs_flag && refusal.message.contains(reason) => {}
            other => panic!("{lines:?}: {other:?}"),
        }
    }
}

#[test]
fn a_node_with_its_own_or_a_blank_authority_does_not_need_the_old_one() {
    for own in [key(7), String::new()] {
        let set = json!({"target": {"nodes": "n1"}, "assignments": [format!("{SSH_AUTHORITY}={own}")], "yes": true});
        rotating(&[SET_HOST_KEY, &format!("set-attributes {set}")]).expect(ADMIN, &[(RETIRE, OK)]);
    }
}

#[test]
fn a_write_that_keeps_both_authorities_needs_no_confirmation() {
    let mut bench = rotating(&[SET_HOST_KEY]);
    for line in ["set-group everything custom.a=1", &rotate(3, 4).replace("everything", "rack2"), &rotate(2, 1)] {
        assert_eq!(bench.warnings(line), "", "{line}");
    }
}

#[test]
fn deleting_an_authority_names_the_nodes_that_it_locks_out() {
    let replace = |number| set_keys(&[(SSH_AUTHORITY, number)]);
    let mut bench = rotating(&[]);
    assert_eq!(bench.warnings(&replace(3)), "");
    bench.prepare(&[SET_HOST_KEY]);
    assert!(bench.warnings(&replace(4)).contains("with which members log in to n1;"));
    let confirmed = RETIRE.replace(r#""clear""#, r#""yes":true,"clear""#);
    assert!(bench.warnings(&confirmed).contains("deletes the old authority, although n1 may trust"));
}
