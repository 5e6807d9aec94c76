//! Challenges a node to show its TPM, and verifies its answer. `proof.sh` is the node's part.
//!
//! The nonce makes an earlier answer useless. The node signs the host key from its own files, so an answer does not
//! serve a machine with another key either.

use std::io;

use aws_lc_rs::rand::{SystemRandom, generate};
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use data_encoding::{BASE64, HEXLOWER};

const FUNCTIONS: &str = include_str!("proof.sh");
/// How the node's answer begins, and the statement that it signs.
const PREFIX: &str = "collective-proof ";
/// What precedes the point in the SubjectPublicKeyInfo of a P-256 key (RFC 5480).
const P256_HEADER: &[u8] =
    b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";
/// The length of a boot ID of Linux.
const BOOT_ID_CHARS: usize = 36;

/// A challenge for one connection.
pub(super) struct Challenge {
    nonce: String,
    /// The host key that the connection has accepted.
    host_key: String,
}

/// What a node has shown.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Proof {
    pub(super) boot_id: Option<String>,
    /// The key that has signed the challenge; none without a valid signature.
    pub(super) tpm_key: Option<String>,
}

impl Challenge {
    pub(super) fn new(host_key: &str) -> io::Result<Self> {
        let random = generate::<[u8; 32]>(&SystemRandom::new());
        let random = random.map_err(|_| io::Error::other("no random numbers are available"))?;
        let host_key = Vec::from_iter(host_key.split(' ').take(2)).join(" ");
        Ok(Self { nonce: HEXLOWER.encode(&random.expose()), host_key })
    }

    /// Returns the script that prints the answer. Another script may follow it.
    pub(super) fn script(&self) -> String {
        format!("{{\n{FUNCTIONS}\nanswer_challenge {}\n}} </dev/null 2>/dev/null\n", self.nonce)
    }

    /// Reads a line of the node's output; none if it is no answer.
    pub(super) fn read_answer(&self, line: &str) -> Option<Proof> {
        let mut words = line.strip_prefix(PREFIX)?.split_whitespace();
        let boot_id = words.next().filter(|id| id.len() == BOOT_ID_CHARS).map(str::to_owned);
        let tpm_key = words.next().zip(words.next()).and_then(|(key, signature)| self.verify(key, signature));
        Some(Proof { boot_id, tpm_key })
    }

    /// Returns the key if it has signed this challenge.
    fn verify(&self, key: &str, signature: &str) -> Option<String> {
        let statement = format!("{PREFIX}{}\n{}\n", self.nonce, self.host_key);
        let public = BASE64.decode(key.as_bytes()).ok()?;
        let signature = BASE64.decode(signature.as_bytes()).ok()?;
        let point = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, public.strip_prefix(P256_HEADER)?);
        point.verify(statement.as_bytes(), &signature).ok()?;
        Some(BASE64.encode(&public))
    }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair};

    use super::*;

    const HOST_KEY: &str = "ssh-ed25519 AAAA";

    /// Returns a new public key, and its signature of a statement.
    fn sign(nonce: &str, host_key: &str) -> [String; 2] {
        let (algorithm, random) = (&ECDSA_P256_SHA256_ASN1_SIGNING, SystemRandom::new());
        let private = EcdsaKeyPair::generate_pkcs8(algorithm, &random).expect("a key");
        let pair = EcdsaKeyPair::from_pkcs8(algorithm, private.as_ref()).expect("a key");
        let signature = pair.sign(&random, format!("{PREFIX}{nonce}\n{host_key}\n").as_bytes()).expect("it signs");
        [BASE64.encode(&[P256_HEADER, pair.public_key().as_ref()].concat()), BASE64.encode(signature.as_ref())]
    }

    #[test]
    fn only_a_signature_of_this_nonce_and_this_host_key_shows_a_tpm() {
        let challenge = Challenge::new(HOST_KEY).expect("a nonce");
        let shown = |words: &str| challenge.read_answer(&format!("{PREFIX}- {words}")).expect("an answer").tpm_key;
        let [key, signature] = sign(&challenge.nonce, HOST_KEY);
        assert_eq!(shown(&format!("{key} {signature}")), Some(key.clone()));

        let earlier = sign(&Challenge::new(HOST_KEY).expect("a nonce").nonce, HOST_KEY);
        let relayed = sign(&challenge.nonce, "ssh-ed25519 BBBB");
        let [_, of_other_key] = sign(&challenge.nonce, HOST_KEY);
        for words in [earlier.join(" "), relayed.join(" "), format!("{key} {of_other_key}"), key, "! !".to_owned()] {
            assert_eq!(shown(&words), None, "{words}");
        }
        assert_eq!(challenge.read_answer("Welcome to n1"), None);
        assert_eq!(challenge.read_answer(&format!("{PREFIX}-")), Some(Proof { boot_id: None, tpm_key: None }));
    }
}
