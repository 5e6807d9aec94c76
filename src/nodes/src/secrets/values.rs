//! Recognizes values that are probably secrets, whether they are imported or typed.

use super::names::is_secret_name;

/// Prefixes of values that are secrets under any name.
const MARKS: &[&str] = &[
    "$ANSIBLE_VAULT;",
    "$1$",
    "$2a$",
    "$2b$",
    "$2y$",
    "$5$",
    "$6$",
    "$y$",
    "$7$",
    "$argon2",
    "grub.pbkdf2.",
    "{SSHA",
    "{SHA",
    "ghp_",
    "github_pat_",
    "glpat-",
    "xoxb-",
    "xoxp-",
    "hvs.",
    "AGE-SECRET-KEY-",
    "PuTTY-User-Key-File",
    "Bearer ",
];

/// Returns whether a variable of this name and value is likely to hold a secret.
///
/// `name` is the whole path to the value, separated by dots.
pub fn is_secret(name: &str, value: &str) -> bool {
    is_secret_value(value) || is_meaningful(value) && is_secret_name(name)
}

/// Returns whether a value could be a secret at all. An empty value, `yes`, `no`, a date or a small number is none.
pub fn is_meaningful(value: &str) -> bool {
    const NOTHING: [&str; 9] = ["true", "false", "yes", "no", "on", "off", "null", "none", "~"];
    let value = value.trim();
    !value.is_empty()
        && !NOTHING.iter().any(|word| word.eq_ignore_ascii_case(value))
        && !is_small_number(value)
        && !is_date(value)
}

/// Returns whether a value is a number with fewer digits than the shortest PIN.
fn is_small_number(value: &str) -> bool {
    const DIGITS_MAX: usize = 3;
    let digits = value.strip_prefix('-').unwrap_or(value).replacen('.', "", 1);
    digits.len() <= DIGITS_MAX && digits.parse::<u16>().is_ok()
}

/// Returns whether a value is a date such as `2027-01-08`, `8.1.2027` or `01/08/2027`, perhaps with a time.
fn is_date(value: &str) -> bool {
    let (date, time) = value.split_once(['T', ' ']).unwrap_or((value, ""));
    let is_time = |sign: char| sign.is_ascii_digit() || matches!(sign, ':' | '.' | '+' | '-' | 'Z');
    if !time.trim_end_matches(" UTC").chars().all(is_time) {
        return false;
    }

    let parts: Result<Vec<u16>, _> = date.splitn(4, ['-', '.', '/']).map(str::parse).collect();
    matches!(
        parts.as_deref(),
        Ok([1970..2200, 1..=12, 1..=31] | [1..=31, 1..=12, 1970..2200] | [1..=12, 1..=31, 1970..2200])
    )
}

/// Returns whether a text is or contains a secret: a key, a hash, a URL with a password, `password=...`.
pub fn is_secret_value(value: &str) -> bool {
    if MARKS.iter().any(|mark| value.starts_with(mark)) {
        return true;
    }
    // A JSON Web Token has three parts, the first of which is an object.
    if value.starts_with("eyJ") && value.matches('.').count() == 2 && !value.contains(' ') {
        return true;
    }
    // Most values are single words, and all other forms of secrets contain a separator.
    if value.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_')) {
        return false;
    }
    if value.contains("$ANSIBLE_VAULT;") || value.contains("-----BEGIN") && value.contains("PRIVATE KEY") {
        return true;
    }
    // A cell may have JSON as its text.
    let is_json = value.starts_with(['{', '[']) && (value.contains("\":") || value.contains("':"));
    is_json && value.split(['"', '\'']).any(is_secret_name)
        || has_login(value)
        || has_assignment(value)
        || is_login_at(value)
}

/// Returns whether a text is a login with its host, as in `root:calvin@10.0.1.1`.
fn is_login_at(value: &str) -> bool {
    if value.contains(char::is_whitespace) {
        return false;
    }
    let Some((login, host)) = value.rsplit_once('@') else {
        return false;
    };
    let is_host = |sign: char| sign.is_ascii_alphanumeric() || matches!(sign, '.' | '-' | ':' | '[' | ']');
    let is_pair = login
        .split_once(':')
        .is_some_and(|(user, word)| !user.is_empty() && !word.is_empty() && !word.starts_with("//"));
    is_pair && !host.is_empty() && host.chars().all(is_host)
}

/// Returns whether a text contains a URL with a password: `scheme://user:password@host`.
fn has_login(value: &str) -> bool {
    value.match_indices("://").any(|(at, mark)| {
        let rest = &value[at + mark.len()..];
        let host = rest.split(['/', ' ', '\n', '"', '?']).next().unwrap_or_default();
        host.rsplit_once('@').is_some_and(|(login, _)| login.split_once(':').is_some_and(|(_, word)| !word.is_empty()))
    })
}

/// Returns whether a text contains `password=...`, `--token=...`, `Password: ...` or `sshpass -p`.
fn has_assignment(value: &str) -> bool {
    let is_name = |letter: char| letter.is_alphanumeric() || matches!(letter, '_' | '-' | '.');
    let assigned = value.match_indices(['=', ':']).any(|(at, sign)| {
        let name = value[..at].trim_end().rsplit(|letter| !is_name(letter)).next().unwrap_or_default();
        !name.is_empty() && is_secret_name(name) && begins_with_value(&value[at + 1..], sign)
    });
    assigned || value.contains("sshpass -p") || has_login_options(value)
}

/// Returns whether the text after an equals sign or a colon is a value.
fn begins_with_value(text: &str, sign: &str) -> bool {
    // The event loop examines each value for the audit log, so a line with many signs must not be read once for each.
    const EXAMINED_CHARS_MAX: usize = 128;
    let text = text.trim_start_matches(|letter: char| letter.is_whitespace() && letter != '\n');
    let end = text.char_indices().nth(EXAMINED_CHARS_MAX).map_or(text.len(), |(end, _)| end);
    let rest = text[..end].split('\n').next().unwrap_or_default().trim_end();

    // After a colon, only a single word is a value. A sentence only mentions the secret.
    let word = rest.split([',', ';', '&', '"', '\'']).next().unwrap_or_default();
    is_meaningful(rest) && (sign == "=" || !word.is_empty() && !word.contains(' '))
}

/// Returns whether a text has the login of a BMC as options: `U:ops,P:...` or `-U ops -P ...`.
fn has_login_options(value: &str) -> bool {
    let words = || value.split([' ', ',', '"', '\'']).filter(|word| !word.is_empty());
    let is_pair = words().any(|word| word.len() > 2 && word.starts_with("P:"))
        && words().any(|word| word.starts_with("U:") || word.starts_with("P:") && value.starts_with("P:"));
    // For other programs, `-P` is the number of a port.
    let is_option = words().zip(words().skip(1)).any(|(option, word)| option == "-P" && word.parse::<u32>().is_err());
    is_pair || is_option && (value.contains("-U ") || value.contains("ipmi"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_date_or_a_small_number_is_no_secret() {
        let dates = ["2027-01-08", "2027-01-08T10:15:00Z", "2027/1/8 10:15 UTC", "31.12.2026", "12/31/2026"];
        for value in dates.into_iter().chain(["0", "3", "365", "-1", "2.5"]) {
            assert!(!is_secret("password_rotated", value), "{value}");
            assert!(!is_secret_value(&format!("burn-in pass={value}")), "{value}");
        }
        for value in ["1234", "0000", "20270108", "2027-01-08!", "2027-01-08 calvin", "2027-13-40", "12-34-56", "a1"] {
            assert!(is_secret("password", value), "{value}");
        }
    }

    #[test]
    fn a_value_with_any_part_outside_the_calendar_may_be_a_secret() {
        let year_first = ["1969-01-08", "2200-01-08", "2027-13-08", "2027-01-32", "2027-01-08-1"];
        for value in year_first.into_iter().chain(["13.13.2027", "32.1.2027", "1/32/2027", "8.1.1234", "1.2.3"]) {
            assert!(is_meaningful(value), "{value}");
        }
    }

    #[test]
    fn a_long_value_is_examined_to_its_end_in_linear_time() {
        // With quadratic work, each of these would take hours.
        for piece in ["[:]", "pw: a b ", "pw_", "community_"] {
            let harmless = piece.repeat(500_000 / piece.len()) + "file: x";
            assert!(!is_secret_value(&harmless), "{piece}");
            assert!(is_secret_value(&format!("{harmless} password={}hunter2", " ".repeat(500))), "{piece}");
        }
    }
}
