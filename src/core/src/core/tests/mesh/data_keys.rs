//! Tests that secrets are sealed with a new key after a member is deleted.

use collective_api::call;
use collective_db::internal_keys::{DATA_KEY, DATA_KEY_RENEWAL};
use collective_nodes::secrets::sealed_with;

use super::*;

const PASSWORD: &str = "secret.hardwaremanagementpassword";

impl Mesh {
    /// Deletes m3 and waits until the password of n1 has another key. Also returns the value that m3 could open.
    fn after_first_pass() -> (Self, String) {
        let mut mesh = Self::start(&[Voter, Voter, Nonvoting], &[]);
        mesh.define("n1", &["bmcpass=hush"]);
        let old = mesh.sealed_password();
        mesh.stop(3);
        mesh.execute(Request::Delete(call::Delete { member: name(3), force: true, dry_run: false }));
        mesh.until(|mesh| sealed_with(&mesh.sealed_password()) != sealed_with(&old));
        (mesh, old)
    }

    fn sealed_password(&self) -> String {
        self.view(1).documents().get(&n1(), PASSWORD).expect("a password").to_owned()
    }

    fn is_renewing(&self) -> bool {
        self.view(1).documents().get(&Entity::Settings, DATA_KEY_RENEWAL).is_some()
    }
}

#[test]
fn a_secret_that_arrives_late_with_the_old_key_is_sealed_again() {
    let (mut mesh, old) = Mesh::after_first_pass();
    mesh.pass(LEASE);
    mesh.member(2).store_unchecked(vec![Put::new(n1(), PASSWORD, Some(old.clone()))]);
    mesh.until(|mesh| mesh.sealed_password() == old);
    mesh.until(|mesh| !mesh.is_renewing());
    assert_ne!(sealed_with(&mesh.sealed_password()), sealed_with(&old));
}

#[test]
fn a_renewal_pauses_without_quorum_and_is_completed_afterwards() {
    let (mut mesh, _) = Mesh::after_first_pass();
    mesh.stop(2);
    mesh.until(|mesh| mesh.view(1).standing() == Standing::Isolated);
    assert!(mesh.is_renewing());
    assert_eq!(mesh.view(1).data.renewal_due(), None);
    mesh.restart(2);
    mesh.until(|mesh| !mesh.is_renewing());
}

#[test]
fn a_renewal_never_hides_a_secret_that_was_set_concurrently() {
    let (mut mesh, old) = Mesh::after_first_pass();
    mesh.member(1).store_unchecked(vec![Put::new(n1(), PASSWORD, Some(old.clone()))]);
    mesh.pass(LEASE);
    mesh.intercepts = Some(|message| matches!(message, Message::Sync(_)));
    mesh.member(2).store_unchecked(vec![Put::new(n1(), PASSWORD, Some("hush-newer".to_owned()))]);
    mesh.until(|mesh| mesh.sealed_password() != old);
    mesh.intercepts = None;
    mesh.connect(1, 2);
    mesh.until(|mesh| mesh.view(1).documents().all(&n1(), PASSWORD).len() == 2);
    assert_eq!(mesh.sealed_password(), "hush-newer");

    mesh.until(|mesh| !mesh.is_renewing());
    assert_eq!(mesh.view(1).data.keyring(id(1)).open(PASSWORD, &mesh.sealed_password()).as_deref(), Some("hush-newer"));
}

#[test]
fn a_member_without_the_data_key_stores_no_secret() {
    let mut mesh = Mesh::start(&[Voter], &[]);
    mesh.define("n1", &["bmcpass=hush"]);
    let m1 = mesh.member(1);
    m1.store_unchecked(vec![Put::setting(DATA_KEY, Some("0123456789abcdef".to_owned()))]);
    for (assignment, expected) in [("bmcpass=hush-newer", Some(ErrorCode::TryAgain)), ("custom.a=1", None)] {
        m1.set("n1", assignment);
        assert_eq!(m1.last_outcome().err(), expected);
    }
}

#[test]
fn a_renewal_leaves_a_conflict_between_two_administrators_to_them() {
    let (mut mesh, _) = Mesh::after_first_pass();
    mesh.define("n2", &[]);
    let n2 = Entity::Node("n2".parse().expect("a name"));
    for member in [1, 2] {
        mesh.member(member).store_unchecked(vec![Put::new(n2.clone(), PASSWORD, Some(format!("hush-{member}")))]);
    }
    mesh.until(|mesh| !mesh.is_renewing());
    assert_eq!(mesh.view(1).documents().all(&n2, PASSWORD).len(), 2);
}
