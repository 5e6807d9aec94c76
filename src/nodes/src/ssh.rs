//! Reads the SSH keys in attributes.

use data_encoding::BASE64;
use zeroize::Zeroizing;

/// Extracts the public key from a private key in OpenSSH's format (PROTOCOL.key), as a line for `authorized_keys`.
pub fn public_key(private: &str) -> Option<String> {
    let armored = Zeroizing::new(private.lines().filter(|line| !line.starts_with('-')).collect::<String>());
    let bytes = Zeroizing::new(BASE64.decode(armored.as_bytes()).ok()?);
    let mut rest = bytes.strip_prefix(b"openssh-key-v1\0")?;
    // The cipher, the key derivation function and its options come first, then the number of keys.
    for _ in 0..3 {
        rest = split_string(rest)?.1;
    }
    let (key, _) = split_string(rest.get(4..)?)?;
    let kind = std::str::from_utf8(split_string(key)?.0).ok()?;
    let is_word = kind.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    is_word.then(|| format!("{kind} {}", BASE64.encode(key)))
}

/// Splits off a string of the SSH wire format (RFC 4251, section 5).
fn split_string(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u32::from_be_bytes(*length) as usize)
}
