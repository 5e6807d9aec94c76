//! Recognizes the releases that cannot work together with this one.
//!
//! They can only be recognized by their version. The features of a supported member follow from its capabilities.

/// The releases that elect other managers at sites, or cannot read the documents at all.
const UNSUPPORTED: [&str; 4] = ["0.1.", "0.2.", "0.3.", "0.4."];

/// Returns whether a member that runs this release may be linked or admitted.
pub fn is_supported(software: &str) -> bool {
    !UNSUPPORTED.iter().any(|release| software.starts_with(release))
}

/// Returns why a member is refused, with upgrade advice; `None` if its release is supported.
pub fn incompatibility(name: &str, software: &str) -> Option<String> {
    (!is_supported(software))
        .then(|| format!("{name} runs release {software}, which is no longer supported; upgrade it to 0.5 or later"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_before_0_5_are_unsupported() {
        for software in ["0.1.0", "0.2.7", "0.3.0", "0.3.1-rc1", "0.4.0"] {
            assert!(!is_supported(software), "{software}");
        }
        for software in ["0.5.0", "0.10.0", "0.31.0", "1.0.3"] {
            assert_eq!(incompatibility("mgt2", software), None);
        }
    }
}
