//! How a service hook asks for periodic health checks: with a comment near its beginning. Other hooks never get the
//! verb `check`.

use std::time::Duration;

use collective_nodes::schema;

const DIRECTIVE: &str = "# collective-check-interval:";
/// How much of a hook is searched for the directive.
pub(super) const HEAD_BYTES: usize = 4 << 10;
const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Returns the interval of health checks that the text of a hook asks for.
///
/// # Errors
/// The reason why the directive is invalid, worded to follow the hook's name.
pub(super) fn interval(hook: &[u8]) -> Result<Option<Duration>, String> {
    let head = String::from_utf8_lossy(&hook[..hook.len().min(HEAD_BYTES)]);
    let Some(value) = head.lines().find_map(|line| line.strip_prefix(DIRECTIVE)).map(str::trim) else {
        return Ok(None);
    };
    match schema::time(value) {
        Some(interval) if interval >= INTERVAL_MIN => Ok(Some(interval)),
        _ => Err(format!("has an invalid check interval {value:?}; use a duration from 1s to 24h")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_directive_enables_health_checks() {
        assert_eq!(interval(b"#!/bin/sh\n# collective-check-interval: 5s\n"), Ok(Some(Duration::from_secs(5))));
        assert_eq!(interval(b"#!/bin/sh\ncase $1 in check) ;; esac # collective-check-interval: 5s\n"), Ok(None));
        assert_eq!(interval(b"\x7fELF\xff\xfe"), Ok(None));
        for value in ["", "5", "10ms", "2d"] {
            assert!(interval(format!("{DIRECTIVE} {value}").as_bytes()).is_err(), "{value}");
        }
    }
}
