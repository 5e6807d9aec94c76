//! The URLs of images that a BMC can attach as virtual media.

use crate::url::UrlParts;

/// The length limit of such a URL in bytes.
const URL_BYTES_MAX: usize = 1_024;

/// Checks the URL of an image.
///
/// # Errors
/// Returns a description of the problem. It does not repeat the URL, which may contain a password.
pub fn check_url(url: &str) -> Result<(), String> {
    if url.len() > URL_BYTES_MAX {
        return Err(format!("the URL is longer than {URL_BYTES_MAX} bytes"));
    }
    let parts = UrlParts::split(url);
    if parts.scheme.is_none_or(str::is_empty)
        || parts.address.is_empty()
        || url.contains(|letter: char| letter.is_control() || letter == ' ')
    {
        return Err("the URL must be one that the BMC can fetch, such as http://10.0.0.1/os.iso".to_owned());
    }
    if parts.credentials.is_some() {
        return Err("the URL must not contain credentials, because the audit log records it".to_owned());
    }
    Ok(())
}
