//! Parses and formats durations and percentages.

/// Nanoseconds in a millisecond of true time.
pub(crate) const MS: u64 = 1_000_000;
/// Nanoseconds in a second of true time.
pub(crate) const SECOND: u64 = 1_000 * MS;

/// The units of durations in nanoseconds, longest first.
const UNITS: [(&str, u64); 6] =
    [("h", 3_600 * SECOND), ("m", 60 * SECOND), ("s", SECOND), ("ms", MS), ("us", 1_000), ("ns", 1)];
/// The longest allowed duration: a month.
const LONGEST: u128 = 31 * 24 * 3_600 * SECOND as u128;

/// Parses a duration, a whole or decimal number with a unit. Returns nanoseconds.
pub(crate) fn duration(text: &str) -> Option<u64> {
    let digits = text.find(|letter: char| !letter.is_ascii_digit() && letter != '.')?;
    let (number, unit) = text.split_at(digits);
    let nanos = UNITS.iter().find(|(name, _)| *name == unit.trim_start())?.1;
    let (whole, decimals) = number.split_once('.').unwrap_or((number, "0"));
    if whole.is_empty() || decimals.is_empty() || decimals.len() > 9 {
        return None;
    }
    let fraction = u128::from(decimals.parse::<u64>().ok()?) * u128::from(nanos);
    let scale = 10_u128.pow(decimals.len() as u32);
    let total = u128::from(whole.parse::<u64>().ok()?) * u128::from(nanos) + fraction / scale;
    (total <= LONGEST && fraction.is_multiple_of(scale)).then_some(total as u64)
}

/// Parses a duration of the command line. Returns nanoseconds.
///
/// # Errors
/// Returns what is allowed.
pub(crate) fn read_duration(text: &str) -> Result<u64, String> {
    duration(text).ok_or_else(|| "a duration such as 250ms, 90s, 10m or 1h".to_owned())
}

/// Parses a share in thousandths, such as `2.5%`.
pub(crate) fn permille(text: &str) -> Option<u64> {
    let (whole, tenths) = text.strip_suffix('%')?.split_once('.').unwrap_or((text.strip_suffix('%')?, "0"));
    if tenths.len() != 1 {
        return None;
    }
    let permille = whole.parse::<u64>().ok()?.checked_mul(10)? + tenths.parse::<u64>().ok()?;
    (permille <= 1_000).then_some(permille)
}

/// Formats a duration so that [`duration`] returns the same. Uses the longest unit that gives a whole number, or
/// decimals of a second if that would have many digits.
pub(crate) fn duration_to_text(nanos: u64) -> String {
    let whole = UNITS.iter().find(|(_, unit)| nanos >= *unit && nanos.is_multiple_of(*unit));
    match whole {
        Some((name, unit)) if *unit >= SECOND || nanos < SECOND && (*unit >= MS || nanos < MS) => {
            format!("{}{name}", nanos / unit)
        }
        Some(_) => {
            let decimals = format!("{:09}", nanos % SECOND);
            format!("{}.{}s", nanos / SECOND, decimals.trim_end_matches('0'))
        }
        None => "0s".to_owned(),
    }
}

/// Formats a time in milliseconds for a report: `13 s` or `4.04 s`.
pub(crate) fn in_seconds(ms: u64) -> String {
    format!("{} s", ms as f64 / 1e3)
}

/// Formats a share so that [`permille`] returns the same.
pub(crate) fn permille_to_text(permille: u64) -> String {
    match permille % 10 {
        0 => format!("{}%", permille / 10),
        tenths => format!("{}.{tenths}%", permille / 10),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_with_their_unit() {
        assert_eq!(duration("2s"), Some(2 * SECOND));
        assert_eq!(duration("1.5s"), Some(1_500 * MS));
        assert_eq!(duration("10m"), Some(600 * SECOND));
        assert_eq!(duration("300us"), Some(300_000));
        for wrong in ["", "s", "2", "-2s", "2 weeks", "1.s", ".5s", "99999999999999999999s", "9999h", "0.5ns"] {
            assert_eq!(duration(wrong), None, "{wrong:?}");
        }
    }

    #[test]
    fn percentages_are_parsed_as_permille() {
        assert_eq!(permille("2.5%"), Some(25));
        assert_eq!(permille("100%"), Some(1_000));
        for wrong in ["", "%", "2.5", "2.55%", "101%", "-1%"] {
            assert_eq!(permille(wrong), None, "{wrong:?}");
        }
    }

    #[test]
    fn the_text_form_round_trips() {
        for nanos in [0, 1, 999, 1_000, 300_000, MS, 1_500 * MS, 2_000_000_007, 90 * SECOND, 3_600 * SECOND] {
            assert_eq!(duration(&duration_to_text(nanos)), Some(nanos), "{}", duration_to_text(nanos));
        }
        for share in [0, 1, 25, 990, 1_000] {
            assert_eq!(permille(&permille_to_text(share)), Some(share));
        }
    }
}
