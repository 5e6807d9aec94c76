//! Creates Ed25519 keys and certificates in the formats of OpenSSH (PROTOCOL.key and PROTOCOL.certkeys).
//!
//! Each delivery of secrets needs a key and two certificates, which would otherwise take three runs of `ssh-keygen`.

use std::io;
use std::time::SystemTime;

use data_encoding::BASE64;
use ring::rand::{SystemRandom, generate};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use zeroize::Zeroizing;

const KEY_TYPE: &str = "ssh-ed25519";
const CERTIFICATE_TYPE: &str = "ssh-ed25519-cert-v01@openssh.com";
/// The beginning of a file with one private key, without a cipher or key derivation.
const PRIVATE_HEADER: &[u8] = b"openssh-key-v1\0\0\0\0\x04none\0\0\0\x04none\0\0\0\0\0\0\0\x01";
const PRIVATE_LABEL: &str = "OPENSSH PRIVATE KEY";
/// What `ssh-keygen` allows a user by default, in the required order.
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
    let failed = || io::Error::other("cannot generate an SSH key");
    let seed = Zeroizing::new(random().ok_or_else(failed)?);
    let pair = Ed25519KeyPair::from_seed_unchecked(&*seed).map_err(|_| failed())?;
    let public = public_blob(&pair);
    let secret = Zeroizing::new([&seed[..], pair.public_key().as_ref()].concat());
    // Two equal check numbers come first, and an empty comment last.
    let mut section = Zeroizing::new([&[0; 8][..], &public, &strings(&[&secret, b""])].concat());
    let padding = section.len().next_multiple_of(8) - section.len();
    section.extend((1..8_u8).take(padding));
    let file = Zeroizing::new([PRIVATE_HEADER, &strings(&[&public, &section])].concat());
    let private = format!("-----BEGIN {PRIVATE_LABEL}-----\n{}\n-----END {PRIVATE_LABEL}-----\n", BASE64.encode(&file));
    Ok((Zeroizing::new(private), format!("{KEY_TYPE} {}", BASE64.encode(&public))))
}

/// Returns the certificate of a public key; none unless both keys are of the type Ed25519.
pub(super) fn certify(authority: &str, public_key: &str, claims: &Claims<'_>) -> Option<String> {
    debug_assert!(!claims.principals.is_empty(), "a certificate without principals is valid for all");
    let authority = parse_private(authority)?;
    let subject = BASE64.decode(public_key.split_whitespace().nth(1)?.as_bytes()).ok()?;
    let subject = take_public(&mut &subject[..])?;
    let now = SystemTime::UNIX_EPOCH.elapsed().ok()?.as_secs();
    let principals: Vec<_> = claims.principals.iter().map(String::as_bytes).collect();
    let (kind, extensions) = if claims.is_host {
        (2_u32, Vec::new())
    } else {
        (1, USER_EXTENSIONS.map(|name| strings(&[name.as_bytes(), b""])).concat())
    };
    let mut body = strings(&[CERTIFICATE_TYPE.as_bytes(), &random()?, subject]);
    // The serial number.
    body.extend(0_u64.to_be_bytes());
    body.extend(kind.to_be_bytes());
    body.extend(strings(&[claims.identity.as_bytes(), &strings(&principals)]));
    body.extend(now.saturating_sub(DAY_SECONDS).to_be_bytes());
    body.extend((now + claims.valid_days * DAY_SECONDS).to_be_bytes());
    // The critical options and the reserved field are empty.
    body.extend(strings(&[b"", &extensions, b"", &public_blob(&authority)]));
    let signature = strings(&[KEY_TYPE.as_bytes(), authority.sign(&body).as_ref()]);
    body.extend(strings(&[&signature]));
    Some(format!("{CERTIFICATE_TYPE} {}\n", BASE64.encode(&body)))
}

fn parse_private(text: &str) -> Option<Ed25519KeyPair> {
    let armored = Zeroizing::new(text.lines().filter(|line| !line.starts_with('-')).collect::<String>());
    let bytes = Zeroizing::new(BASE64.decode(armored.as_bytes()).ok()?);
    let mut rest = bytes.strip_prefix(PRIVATE_HEADER)?;
    // The private section repeats the public key, after its check numbers.
    take_string(&mut rest)?;
    let mut section = take_string(&mut rest)?.get(8..)?;
    let public = take_public(&mut section)?;
    Ed25519KeyPair::from_seed_and_public_key(take_string(&mut section)?.get(..32)?, public).ok()
}

fn random() -> Option<[u8; 32]> {
    Some(generate(&SystemRandom::new()).ok()?.expose())
}

fn public_blob(pair: &Ed25519KeyPair) -> Vec<u8> {
    strings(&[KEY_TYPE.as_bytes(), pair.public_key().as_ref()])
}

fn take_public<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let kind = take_string(bytes)?;
    take_string(bytes).filter(|key| kind == KEY_TYPE.as_bytes() && key.len() == 32)
}

/// Encodes strings in the SSH wire format (RFC 4251, section 5).
fn strings(parts: &[&[u8]]) -> Vec<u8> {
    parts.iter().flat_map(|part| (part.len() as u32).to_be_bytes().into_iter().chain(part.iter().copied())).collect()
}

fn take_string<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (string, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    *bytes = rest;
    Some(string)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_ed25519_key_is_certified() {
        let (authority, _) = new_key_pair().expect("a key");
        let claims = Claims { is_host: true, identity: "n1", principals: &["n1".to_owned()], valid_days: 1 };
        for (kind, bytes, is_certified) in [(KEY_TYPE, 32, true), (KEY_TYPE, 31, false), ("ssh-rsa", 32, false)] {
            let key = format!("{KEY_TYPE} {}", BASE64.encode(&strings(&[kind.as_bytes(), &vec![1; bytes]])));
            assert_eq!(certify(&authority, &key, &claims).is_some(), is_certified, "{kind} with {bytes} bytes");
        }
    }
}
