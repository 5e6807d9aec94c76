//! Creates Ed25519 keys and certificates for OpenSSH.
//!
//! Each delivery of secrets needs a key and two certificates, which would otherwise take three runs of `ssh-keygen`.

use std::io;
use std::time::SystemTime;

use aws_lc_rs::rand::{SystemRandom, generate};
use ssh_key::certificate::{Builder, CertType};
use ssh_key::private::Ed25519Keypair;
use ssh_key::{LineEnding, PrivateKey, PublicKey};
use zeroize::Zeroizing;

/// What `ssh-keygen` allows a user by default.
const USER_EXTENSIONS: [&str; 5] =
    ["permit-X11-forwarding", "permit-agent-forwarding", "permit-port-forwarding", "permit-pty", "permit-user-rc"];
const DAY_SECONDS: u64 = 86_400;

/// What a certificate states. It is valid from a day ago, because the clock of a node may be behind.
pub(super) struct Claims<'a> {
    pub(super) is_host: bool,
    pub(super) identity: &'a str,
    pub(super) principals: &'a [String],
    pub(super) valid_days: u64,
}

/// Returns the contents of the private and the public file of a new key.
pub(super) fn new_key_pair() -> io::Result<(Zeroizing<String>, String)> {
    let seed = Zeroizing::new(random().ok_or_else(|| io::Error::other("cannot generate an SSH key"))?);
    let key = PrivateKey::from(Ed25519Keypair::from_seed(&seed));
    let private = key.to_openssh(LineEnding::LF).map_err(io::Error::other)?;
    Ok((private, key.public_key().to_openssh().map_err(io::Error::other)?))
}

/// Returns the certificate of a public key; none unless both keys are of the type Ed25519.
pub(super) fn certify(authority: &str, public_key: &str, claims: &Claims<'_>) -> Option<String> {
    let authority = PrivateKey::from_openssh(authority.trim()).ok()?;
    let subject = *PublicKey::from_openssh(public_key.trim()).ok()?.key_data().ed25519()?;
    let now = SystemTime::UNIX_EPOCH.elapsed().ok()?.as_secs();
    let until = now + claims.valid_days * DAY_SECONDS;

    let mut certificate = Builder::new(random()?, subject, now.saturating_sub(DAY_SECONDS), until).ok()?;
    certificate.key_id(claims.identity).ok()?;
    certificate.cert_type(if claims.is_host { CertType::Host } else { CertType::User }).ok()?;
    for principal in claims.principals {
        certificate.valid_principal(principal).ok()?;
    }
    if !claims.is_host {
        for extension in USER_EXTENSIONS {
            certificate.extension(extension, "").ok()?;
        }
    }

    Some(certificate.sign(&authority).ok()?.to_openssh().ok()? + "\n")
}

fn random() -> Option<[u8; 32]> {
    Some(generate(&SystemRandom::new()).ok()?.expose())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_key_is_certified_and_never_for_all_principals() {
        let (authority, key) = new_key_pair().expect("a key");
        let claims = Claims { is_host: true, identity: "n1", principals: &["n1".to_owned()], valid_days: 1 };
        assert!(certify(&authority, &key, &claims).is_some());
        assert_eq!(certify(&authority, &key[..key.len() - 4], &claims), None);
        assert_eq!(certify(&authority, &key, &Claims { principals: &[], ..claims }), None);
    }

    #[test]
    fn an_authority_may_be_stored_on_one_line_as_by_release_0_10() {
        let (authority, key) = new_key_pair().expect("a key");
        let lines: Vec<_> = authority.lines().collect();
        let [begin, body @ .., end] = &lines[..] else { panic!("the key has no armor") };
        let claims = Claims { is_host: true, identity: "n1", principals: &["n1".to_owned()], valid_days: 1 };
        assert!(certify(&format!("{begin}\n{}\n{end}\n", body.concat()), &key, &claims).is_some());
    }
}
