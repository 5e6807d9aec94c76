//! Reads the SSH keys in attributes.

use ssh_key::{PrivateKey, PublicKey};

/// Extracts the public key from a private key in OpenSSH's format, as a line for `authorized_keys`.
pub fn public_key(private: &str) -> Option<String> {
    let private = PrivateKey::from_openssh(private.trim()).ok()?;
    // The comment is left out, because it could add further lines to that file.
    PublicKey::from(private.public_key().key_data().clone()).to_openssh().ok()
}
