//! Password hashing for the write-only attributes `crypted.*`, in the formats of /etc/shadow and GRUB.

use std::num::NonZeroU32;

use aws_lc_rs::pbkdf2::{self, PBKDF2_HMAC_SHA512};
use data_encoding::{HEXUPPER, HEXUPPER_PERMISSIVE};
use sha_crypt::{PasswordHasher, PasswordVerifier, ShaCrypt};

use crate::schema;

/// The prefix of these attributes.
const HASHED: &str = "crypted.";
/// The attribute whose hash is for GRUB.
pub const GRUB: &str = "crypted.grubpassword";
/// The beginning of a GRUB hash.
const GRUB_MARK: &str = "grub.pbkdf2.sha512.";
/// The number of rounds of a GRUB hash, as in `grub-mkpasswd-pbkdf2`.
const GRUB_ROUNDS: NonZeroU32 = NonZeroU32::new(10_000).expect("not zero");

/// The random bytes for one hash.
pub type Salt = [u8; 64];

/// Returns whether a value is a clear-text password that must be hashed.
pub fn is_clear(attribute: &str, value: &str) -> bool {
    schema::canonical(attribute).starts_with(HASHED) && !value.is_empty() && !is_hash(value) && !is_locked(value)
}

/// Returns whether a text locks an account, as in shadow(5): `!`, `*`, or a hash behind an exclamation mark.
fn is_locked(value: &str) -> bool {
    matches!(value, "!" | "!!" | "*" | "*LK*" | "!*")
        || value.strip_prefix('!').is_some_and(|rest| is_hash(rest.trim_start_matches('!')))
}

/// Returns the hash of a password.
pub fn hash(attribute: &str, value: &str, salt: &Salt) -> String {
    if schema::canonical(attribute) == GRUB {
        let mut hash = [0; 64];
        pbkdf2::derive(PBKDF2_HMAC_SHA512, GRUB_ROUNDS, salt, value.as_bytes(), &mut hash);
        let (salt, hash) = (HEXUPPER.encode(salt), HEXUPPER.encode(&hash));
        return format!("{GRUB_MARK}{GRUB_ROUNDS}.{salt}.{hash}");
    }
    // Twelve bytes make the sixteen characters to which a salt is limited in this format.
    let hash = ShaCrypt::SHA512.hash_password_with_salt(value.as_bytes(), &salt[..12]);
    hash.expect("the salt is as it should be").to_string()
}

/// Returns whether a hash was made of this password. Only the formats that [`hash`] returns are recognised, and `$5$`.
pub fn is_of(hash: &str, password: &str) -> bool {
    let Some(grub) = hash.strip_prefix(GRUB_MARK) else {
        return ShaCrypt::SHA512.verify_password(password.as_bytes(), hash).is_ok();
    };
    let parts: Vec<&str> = grub.split('.').collect();
    let bytes = |text: &str| HEXUPPER_PERMISSIVE.decode(text.as_bytes()).ok();
    let [rounds, salt, hash] = parts[..] else { return false };
    let (Ok(rounds), Some(salt), Some(hash)) = (rounds.parse(), bytes(salt), bytes(hash)) else { return false };
    // A truncated hash would match more passwords.
    hash.len() == 64 && pbkdf2::verify(PBKDF2_HMAC_SHA512, rounds, &salt, password.as_bytes(), &hash).is_ok()
}

/// Returns the number of rounds that [`is_of`] needs for a hash. A round takes up to a microsecond.
pub fn rounds(hash: &str) -> u64 {
    const USUAL: u64 = 5_000;
    let named = hash.strip_prefix(GRUB_MARK).and_then(|grub| grub.split('.').next());
    let named = named.or_else(|| hash.split('$').find_map(|part| part.strip_prefix("rounds=")));
    named.and_then(|rounds| rounds.parse().ok()).unwrap_or(USUAL)
}

/// Returns whether a value is already a hash, or a text that was sealed here.
fn is_hash(value: &str) -> bool {
    let is_crypt = || value.strip_prefix('$').is_some_and(|rest| rest.split('$').count() >= 3);
    value.starts_with("grub.pbkdf2.") || is_crypt() || super::keys::sealed_with(value).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_become_hashes_once() {
        let salt = [7; 64];
        let crypt = hash("crypted.rootpassword", "hush", &salt);
        assert!(crypt.starts_with("$6$"), "{crypt}");

        let grub = hash(GRUB, "hush", &salt);
        let parts: Vec<_> = grub.split('.').collect();
        let lengths = (parts[4].len(), parts[5].len());
        assert_eq!((&parts[..4], lengths), (&["grub", "pbkdf2", "sha512", "10000"][..], (128, 128)));

        for (hash, cost) in [(&crypt, 5_000), (&grub, 10_000)] {
            assert!(is_of(hash, "hush") && !is_of(hash, "hus") && !is_of(&hash[..hash.len() - 2], "hush"), "{hash}");
            assert_eq!(rounds(hash), cost);
        }
        assert_eq!(rounds("$6$rounds=900000$x$y"), 900_000);

        assert!(is_clear("crypted.rootpassword", "hush") && is_clear(GRUB, "$5"));
        for (attribute, value) in
            [("crypted.rootpassword", &*crypt), (GRUB, &grub), ("crypted.rootpassword", ""), ("secret.ipmikg", "hush")]
        {
            assert!(!is_clear(attribute, value), "{attribute}={value}");
        }
    }
}
