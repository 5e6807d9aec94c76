//! Recognizes the releases that cannot work together with this one. A member works with the previous release.

/// The oldest release whose members may be linked or admitted, as its major and minor number.
const OLDEST: (u32, u32) = (0, 11);

/// Returns whether a member that runs this release may be linked or admitted. A later release decides that itself.
pub fn is_supported(software: &str) -> bool {
    major_and_minor(software).is_none_or(|release| release >= OLDEST)
}

/// Returns whether a member runs the previous release, and so lacks the features of this one.
pub fn is_previous(software: &str) -> bool {
    major_and_minor(software).is_some_and(|release| release <= OLDEST)
}

fn major_and_minor(software: &str) -> Option<(u32, u32)> {
    let mut numbers = software.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

/// Returns why a member is refused, with upgrade advice; `None` if its release is supported.
pub fn incompatibility(name: &str, software: &str) -> Option<String> {
    let (major, minor) = OLDEST;
    (!is_supported(software)).then(|| {
        format!(
            "{name} runs release {software}, which is older than {major}.{minor}; upgrade through each release, or stop \
             all members and upgrade them together"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_release_and_later_ones_are_not_the_previous_one() {
        assert_eq!(["0.11.3", env!("CARGO_PKG_VERSION"), "1.0.0"].map(is_previous), [true, false, false]);
    }

    #[test]
    fn only_releases_before_the_previous_one_are_refused() {
        for software in ["0.1.0", "0.3.1-rc1", "0.5.0", "0.9.0", "0.10.0", "0.10.12"] {
            assert!(incompatibility("mgt2", software).is_some(), "{software}");
        }
        for software in ["0.11.0", "0.11.0-rc1", env!("CARGO_PKG_VERSION"), "0.31.0", "1.0.3"] {
            assert_eq!(incompatibility("mgt2", software), None);
        }
    }

    #[test]
    fn an_unreadable_release_is_not_the_previous_one() {
        assert!(!is_previous("next"));
    }
}
