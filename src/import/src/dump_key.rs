//! Decrypts and encrypts the secrets in a Confluent dump's `main.json`, with the key from its `keys.json`.
//!
//! The parts of a value are encoded in base64 and joined by `!`. A password-protected key is encrypted with
//! AES-128-GCM, under a key that PBKDF2 derives from the password in two passes. A secret is encrypted with AES-256-GCM
//! under the dump's key.
//!
//! Confluent collectives from before July 2019 have a second key, `integritykey`. Their values have three parts instead
//! of four: AES-CBC, and HMAC-SHA256 under the second key. Such values are read, never written.

use std::fmt;
use std::num::NonZeroU32;

use aes::cipher::block_padding::Pkcs7;
use aes::cipher::{BlockModeDecrypt, KeyIvInit};
use aes::{Aes128, Aes256};
use aws_lc_rs::aead::{AES_128_GCM, AES_256_GCM, Aad, Algorithm, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac::{self, HMAC_SHA256};
use aws_lc_rs::pbkdf2::{self, PBKDF2_HMAC_SHA256};
use data_encoding::BASE64;
use zeroize::Zeroizing;

/// The prefix of a key that no password protects.
const UNPROTECTED: &str = "*unencrypted:";
/// PBKDF2 iterations in each of the two passes.
const ROUNDS: NonZeroU32 = NonZeroU32::new(50_000).expect("not zero");
/// The version of the format for secrets since 2017.
const VERSION: u8 = 2;

/// Separates the two keys in the text that stands for both.
const SECOND: char = '!';

/// Decrypts and encrypts the secrets of a dump.
#[derive(Clone, PartialEq, Eq)]
pub struct DumpKey {
    key: Zeroizing<[u8; 32]>,
    /// The HMAC key that authenticates values of three parts.
    integrity: Option<Zeroizing<Vec<u8>>>,
}

impl fmt::Debug for DumpKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DumpKey(..)")
    }
}

/// Why the key of a dump cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DumpKeyError {
    /// The file has no key, or one in an unknown form.
    #[error("it contains no readable key")]
    Unreadable,
    /// The key needs a password, and none was given.
    #[error("its key is protected by a password")]
    PasswordNeeded,
    /// The password is wrong.
    #[error("wrong password for this dump")]
    WrongPassword,
}

impl DumpKey {
    /// Makes a key from random bytes.
    pub fn new(bytes: [u8; 32]) -> Self {
        Self { key: Zeroizing::new(bytes), integrity: None }
    }

    /// Reads the key from a `keys.json` or `keys.yaml`.
    ///
    /// # Errors
    /// [`DumpKeyError`].
    pub fn of_file(text: &str, password: Option<&str>) -> Result<Self, DumpKeyError> {
        let key = opened_key(&stored_key(text, "cryptkey").ok_or(DumpKeyError::Unreadable)?, password)?;
        let integrity = stored_key(text, "integritykey").map(|key| opened_key(&key, password)).transpose()?;
        Ok(Self { key: fixed(&key).ok_or(DumpKeyError::Unreadable)?, integrity })
    }

    /// Reads the text that [`Self::to_text`] returns.
    pub fn from_text(text: &str) -> Option<Self> {
        let bytes = |text: &str| Some(Zeroizing::new(BASE64.decode(text.as_bytes()).ok()?));
        let (key, integrity) = text.split_once(SECOND).map_or((text, None), |(key, second)| (key, Some(second)));
        let integrity = match integrity {
            Some(second) => Some(bytes(second)?),
            None => None,
        };
        Some(Self { key: fixed(&bytes(key)?)?, integrity })
    }

    /// Returns the key in base64, followed by the second one if there is one. It is a secret.
    pub fn to_text(&self) -> String {
        let mut text = self.key_text();
        if let Some(integrity) = &self.integrity {
            text.push(SECOND);
            text.push_str(&BASE64.encode(integrity));
        }
        text
    }

    fn key_text(&self) -> String {
        BASE64.encode(&self.key[..])
    }

    /// Returns a `keys.json` with this key, for a dump whose secrets are not encrypted.
    pub fn to_file(&self) -> String {
        keys_file(&format!("{UNPROTECTED}{}", self.key_text()))
    }

    /// Returns a `keys.json` with this key, protected by a password. The salt must be random.
    pub fn to_protected_file(&self, password: &str, salt: &[u8; 32]) -> String {
        // The salt makes the derived key unique. That key encrypts nothing else, so any nonce is safe.
        let sealed = seal(&AES_128_GCM, &derive(password, salt)[..16], 0, &self.key[..]);
        keys_file(&format!("{}!{sealed}", BASE64.encode(salt)))
    }

    /// Encrypts a secret. The number determines the nonce, and must be unique for this key.
    pub fn seal(&self, secret: &str, number: u64) -> String {
        seal(&AES_256_GCM, &self.key[..], number, secret.as_bytes())
    }

    /// Decrypts a secret.
    ///
    /// # Errors
    /// Why it stays closed.
    pub fn open(&self, sealed: &str) -> Result<String, &'static str> {
        let integrity = self.integrity.as_ref().map(|key| &key[..]);
        if integrity.is_none() && sealed.split('!').count() == 3 {
            return Err("it uses the encryption format from before July 2019, and keys.json has no integritykey");
        }
        let text = open(&AES_256_GCM, &self.key[..], integrity, sealed);
        let text = text.ok_or("the key in keys.json cannot decrypt it")?;
        std::str::from_utf8(&text).map(str::to_owned).map_err(|_| "it is not valid UTF-8")
    }
}

/// Returns a value of `keys.json` or `keys.yaml`. Both are flat, and their values contain no blanks.
fn stored_key(text: &str, name: &str) -> Option<String> {
    if let Ok(document) = serde_json::from_str::<serde_json::Value>(text) {
        return document[name].as_str().map(str::to_owned);
    }
    // The shortest key is longer than any YAML punctuation, such as `:` or `>-`.
    let words = text.split(|sign: char| sign.is_whitespace() || "'\",{}".contains(sign)).filter(|word| word.len() > 2);
    words.skip_while(|word| word.trim_end_matches(':') != name).nth(1).map(str::to_owned)
}

/// Returns a key of `keys.json` in clear.
fn opened_key(key: &str, password: Option<&str>) -> Result<Zeroizing<Vec<u8>>, DumpKeyError> {
    let bytes = |text: &str| BASE64.decode(text.as_bytes()).map(Zeroizing::new).map_err(|_| DumpKeyError::Unreadable);
    if let Some(key) = key.strip_prefix(UNPROTECTED) {
        return bytes(key);
    }
    let (salt, sealed) = key.split_once('!').ok_or(DumpKeyError::Unreadable)?;
    let derived = derive(password.ok_or(DumpKeyError::PasswordNeeded)?, &bytes(salt)?);
    let (key, integrity) = derived.split_at(16);
    open(&AES_128_GCM, key, Some(integrity), sealed).ok_or(DumpKeyError::WrongPassword)
}

/// Returns a key of 32 bytes.
fn fixed(key: &[u8]) -> Option<Zeroizing<[u8; 32]>> {
    key.try_into().ok().map(Zeroizing::new)
}

fn keys_file(key: &str) -> String {
    format!("{{\n    \"cryptkey\": \"{key}\"\n}}\n")
}

/// Derives a key from a password.
fn derive(password: &str, salt: &[u8]) -> Zeroizing<[u8; 32]> {
    let (mut once, mut twice) = (Zeroizing::new([0; 32]), Zeroizing::new([0; 32]));
    pbkdf2::derive(PBKDF2_HMAC_SHA256, ROUNDS, salt, password.as_bytes(), &mut once[..]);
    pbkdf2::derive(PBKDF2_HMAC_SHA256, ROUNDS, salt, &once[..], &mut twice[..]);
    twice
}

/// Writes `nonce!text!tag!version`. A number must not be used twice under one key.
fn seal(algorithm: &'static Algorithm, key: &[u8], number: u64, text: &[u8]) -> String {
    let key = LessSafeKey::new(UnboundKey::new(algorithm, key).expect("the key has the length that callers give it"));
    let mut nonce = [0; NONCE_LEN];
    nonce[NONCE_LEN - 8..].copy_from_slice(&number.to_be_bytes());
    let mut text = text.to_vec();
    let tag = key.seal_in_place_separate_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut text);
    let tag = tag.expect("a secret is shorter than what one key can seal");
    [&nonce[..], &text, tag.as_ref(), &[VERSION]].map(|part| BASE64.encode(part)).join("!")
}

/// Decrypts `nonce!ciphertext!tag!version`, or `iv!ciphertext!hmac` if there is an HMAC key.
fn open(
    algorithm: &'static Algorithm,
    key: &[u8],
    integrity: Option<&[u8]>,
    sealed: &str,
) -> Option<Zeroizing<Vec<u8>>> {
    let parts: Option<Vec<_>> = sealed.split('!').map(|part| BASE64.decode(part.as_bytes()).ok()).collect();
    match &parts?[..] {
        [nonce, text, tag, _version] => {
            let key = LessSafeKey::new(UnboundKey::new(algorithm, key).ok()?);
            let mut text = Zeroizing::new([&text[..], tag].concat());
            let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
            let length = key.open_in_place(nonce, Aad::empty(), &mut text).ok()?.len();
            text.truncate(length);
            Some(text)
        }
        [start, text, code] => open_chained(key, integrity?, start, text, code),
        _ => None,
    }
}

/// Decrypts an AES-CBC value. The first releases omitted the IV from the HMAC.
fn open_chained(key: &[u8], integrity: &[u8], start: &[u8], text: &[u8], code: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let integrity = hmac::Key::new(HMAC_SHA256, integrity);
    let proves = |covered: &[u8]| hmac::verify(&integrity, covered, code).is_ok();
    if !proves(&[text, start].concat()) && !proves(text) {
        return None;
    }
    let mut text = Zeroizing::new(text.to_vec());
    let length = if key.len() == 16 {
        cbc::Decryptor::<Aes128>::new_from_slices(key, start).ok()?.decrypt_padded::<Pkcs7>(&mut text).ok()?.len()
    } else {
        cbc::Decryptor::<Aes256>::new_from_slices(key, start).ok()?.decrypt_padded::<Pkcs7>(&mut text).ok()?.len()
    };
    text.truncate(length);
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Written by Confluent.
    const PROTECTED: &str = concat!(
        r#"{"cryptkey": "Gctf5+FJZTm3ifbAjSuoqWHxW7dYA0G4FeztkHCj0C8=!WXVQ2mi1JoKx8sFd!"#,
        r#"RuWEaW9kttTzpqMZNnSKFKT8QUN6/sIA+J1cGz8zyJg=!v9/XnTg+oD2L++x/i5/YRA==!Ag=="}"#,
    );
    const SECRET: &str = "XTCTIh/KsjwDlxO1!ziNQxibVLvE2KqTZYwc=!GZUe77yxKyEcycbbEbACsA==!Ag==";

    #[test]
    fn a_password_decrypts_the_key_which_decrypts_the_secrets() {
        let key = DumpKey::of_file(PROTECTED, Some("Kupfer & Öl 42")).expect("the right password");
        assert_eq!(key.open(SECRET).as_deref(), Ok("gpu pass: ü!\""));
        let same = format!("cryptkey: '*unencrypted:{}'\n", key.to_text());
        assert_eq!(DumpKey::of_file(&same, None), Ok(key));
    }

    #[test]
    fn an_encrypted_dump_is_decrypted_with_the_same_password() {
        let key = DumpKey::from_text(&BASE64.encode(&[7; 32])).expect("a key");
        let (one, other) = (key.seal("pa=ss ü", 1), key.seal("pa=ss ü", 2));
        assert_ne!(one, other);
        assert!(one.ends_with("!Ag=="), "{one}");
        let file = key.to_protected_file("Kupfer", &[3; 32]);
        assert_eq!(DumpKey::of_file(&file, None), Err(DumpKeyError::PasswordNeeded));
        let found = DumpKey::of_file(&file, Some("Kupfer")).expect("the same password");
        assert_eq!([one, other].map(|sealed| found.open(&sealed).expect("its secret")), ["pa=ss ü", "pa=ss ü"]);
        assert_eq!(DumpKey::of_file(&key.to_file(), None), Ok(key));
    }

    #[test]
    fn decryption_with_a_wrong_key_fails_with_the_reason() {
        assert_eq!(DumpKey::of_file(PROTECTED, None), Err(DumpKeyError::PasswordNeeded));
        assert_eq!(DumpKey::of_file(PROTECTED, Some("Kupfer")), Err(DumpKeyError::WrongPassword));
        for text in ["", "{}", "[", r#"{"cryptkey": 1}"#, r#"{"cryptkey": "*unencrypted:AA=="}"#] {
            assert_eq!(DumpKey::of_file(text, None), Err(DumpKeyError::Unreadable), "{text}");
        }
        let other = DumpKey::from_text(&BASE64.encode(&[1; 32])).expect("a key");
        assert!([SECRET, "", "!!!", "a!b", &SECRET[..40]].iter().all(|sealed| other.open(sealed).is_err()));
    }

    /// Made by a program of its own, after the format of Confluent from before July 2019.
    const TWO_KEYS: &str = concat!(
        r#"{"cryptkey": "Y0ea1poJCyWCd+yPum+ZQZov+ySJgVEGV8lEzNEUjpc=!V8KMp3bF/hACdaLz4WFhWQ==!"#,
        r#"3byvBpftkh4hjASUjZ+3gN7t17BwIGxXtc0fOS+ISwWBKQcj7oYrvlPvyk5iJpFB!"#,
        r#"E5HGH0jsUZaVHxRDsnz3RVkbDKJdxD5bZZ9LwEMkfFU=", "#,
        r#""integritykey": "Y0ea1poJCyWCd+yPum+ZQZov+ySJgVEGV8lEzNEUjpc=!EIhYXlrViIhy0qqYuiR7Xg==!"#,
        r#"hPXXSmyf2BGuWQjY1uQN5OCBDEkNS+huJWCIQyycRTtMA58w/6O2rR5Ms9FaOALK"#,
        r#"zfSNpODwPwZwo3LtvSKQDLrTz+pF5GtMuF2ClErsXqg=!"#,
        r#"vfOhGnuqjrtHZmCSXVpUoEYHEdaJT4LL1LcXrbkMFmw="}"#,
    );
    const OLDER: [&str; 2] = [
        "awtmtQM9w6Xn9vGrLfEAgg==!sjyWPSTIDVPL76jml2PApQ==!wz6sX3o9pezqtO//SwszreWLmUGmAVYG2FQTmHKGZmw=",
        "pMPImArWoxuDLnZ8UIxIkw==!lVJNThxAFBNz7p5zdd+eHw==!fvhmFKDX9SOd3CfK/XOwgGEeITdHOLEA9aKpG2yeXPM=",
    ];

    #[test]
    fn secrets_from_before_july_2019_are_opened_by_both_keys() {
        let key = DumpKey::of_file(TWO_KEYS, Some("Kupfer & Öl 42")).expect("the right password");
        assert_eq!(DumpKey::of_file(TWO_KEYS, Some("Kupfer")), Err(DumpKeyError::WrongPassword));
        let sent = DumpKey::from_text(&key.to_text()).expect("both keys");
        assert_eq!(OLDER.map(|sealed| sent.open(sealed).expect("its secret")), ["gpu pass: ü!\""; 2]);
        let half = DumpKey::from_text(&key.key_text()).expect("the first key");
        assert!(half.open(OLDER[0]).expect_err("the second is missing").contains("integritykey"));
        let changed = OLDER[0].replacen("sj", "sk", 1);
        assert!(sent.open(&changed).is_err());
    }
}
