//! Refuses a new image or overlay that would let others read a secret.

use std::collections::BTreeMap;

use collective_api::ErrorCode;
use collective_boot::overlay::Overlay;
use collective_image::Secret;

use crate::context::{Failure, refuse};
use crate::hints::shell_word;

/// How many files a refusal names.
const NAMED_MAX: usize = 20;

/// Refuses an overlay with a secret in a public file, or with private lines for one.
pub(super) fn check_overlay(overlay: &Overlay) -> Result<(), Failure> {
    let secrets = overlay.public_secrets();
    if !secrets.is_empty() {
        let remedy = "make each file private with mode 0400";
        return Err(refusal("the overlay's public files", &secrets, remedy));
    }

    let files = Vec::from_iter(overlay.readable_files_with_private_lines());
    if files.is_empty() {
        return Ok(());
    }
    let message =
        format!("nothing was changed: all users of a node could read the private lines for {}", files.join(", "));
    let hint = "put secrets into a private file of their own, and give a .append file with harmless lines mode 0644";
    Err(refuse(ErrorCode::BadData, message, hint))
}

/// Returns the refusal of an image with these secrets.
pub(super) fn refuse_image(secrets: &BTreeMap<String, Secret>) -> Failure {
    let remedy = "make each key private with mode 0400, move it to an overlay if it lies in /usr or /etc/ssh, and set \
                  root's password with crypted.rootpassword";
    refusal("the image", secrets, remedy)
}

fn refusal(place: &str, secrets: &BTreeMap<String, Secret>, remedy: &str) -> Failure {
    let mut named = Vec::from_iter(secrets.iter().take(NAMED_MAX).map(|(path, secret)| format!("{secret} in {path}")));
    if secrets.len() > NAMED_MAX {
        named.push(format!("and {} more", secrets.len() - NAMED_MAX));
    }
    let message =
        format!("nothing was changed: the whole boot network can read {place}, and would get {}", named.join(", "));
    let example = shell_word(secrets.keys().next().map_or("PATH", String::as_str));
    refuse(ErrorCode::BadData, message, format!("{remedy}; to accept a harmless one: --public {example}"))
}
