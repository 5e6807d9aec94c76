//! Validates and normalizes IP and MAC addresses in attribute values.
//!
//! A value that looks like an IP address must be a valid one; host names are accepted, too.

use std::borrow::Cow;
use std::net::{IpAddr, Ipv4Addr};

/// What may stand between several addresses.
const SEPARATORS: [char; 6] = [',', ';', ' ', '\t', '\n', '\r'];

/// Reads an IP address, perhaps with the length of its prefix or a netmask behind a slash.
pub fn read(text: &str) -> Option<IpAddr> {
    let (address, prefix) = text.split_once('/').map_or((text, None), |(address, prefix)| (address, Some(prefix)));
    let address: IpAddr = address.parse().ok()?;
    let longest = if address.is_ipv4() { 32 } else { 128 };
    // All ones of a netmask are in front.
    let is_netmask = |mask: Ipv4Addr| mask.to_bits().leading_ones() + mask.to_bits().trailing_zeros() == 32;
    let is_prefix = |prefix: &str| {
        prefix.parse::<u8>().is_ok_and(|length| length <= longest)
            || address.is_ipv4() && prefix.parse().is_ok_and(is_netmask)
    };
    prefix.is_none_or(is_prefix).then_some(address)
}

/// Returns the host of a URL, with its port if it has one. Any other value is returned unchanged.
pub fn without_url(value: &str) -> &str {
    value.split_once("://").and_then(|(_, rest)| rest.split(['/', '?', '#']).next()).unwrap_or(value)
}

/// Checks one address or host name.
///
/// # Errors
/// What is wrong with it, as the end of a sentence that begins with the value.
pub(super) fn check(value: &str) -> Result<(), String> {
    check_resembling(value)?;
    if value.contains('@') {
        return Err("has a user in it: set the user and the password by themselves".to_owned());
    }
    if words(value).count() > 1 {
        return Err("is neither an address nor the name of a host".to_owned());
    }
    Ok(())
}

/// Checks a value only as far as it resembles an address. Other text may stand in a column of this name, too.
///
/// # Errors
/// The reason why it is not a valid address.
pub fn check_resembling(value: &str) -> Result<(), String> {
    check_each(value)?;
    if words(value).filter(|word| read(word).is_some()).count() > 1 {
        return Err("are several addresses where one is expected".to_owned());
    }
    Ok(())
}

/// Checks a list of addresses and host names.
///
/// # Errors
/// What is wrong with the first that is wrong, as the end of a sentence that begins with the value.
pub(super) fn check_each(value: &str) -> Result<(), String> {
    match words(value).find(|word| looks_like_one(word) && read(word).is_none()) {
        None => Ok(()),
        Some(word) if word.matches(':').count() > 1 => Err("is no IPv6 address".to_owned()),
        Some(_) => Err("is not an IPv4 address: that is four numbers up to 255, without zeros in front".to_owned()),
    }
}

/// Takes the zeros away that stand in front of the numbers of IPv4 addresses: `10.0.1.03` becomes `10.0.1.3`.
pub(crate) fn without_zeros(value: &str) -> Cow<'_, str> {
    let is_padded = |number: &str| number.len() > 1 && number.starts_with('0');
    let is_number = |number: &str| !number.is_empty() && number.bytes().all(|digit| digit.is_ascii_digit());
    if !value.split(|sign: char| !sign.is_ascii_digit()).any(is_padded) {
        return Cow::Borrowed(value);
    }
    let mut found = String::new();
    for part in value.split_inclusive(SEPARATORS) {
        let end = part.find(|sign| sign == '/' || SEPARATORS.contains(&sign)).unwrap_or(part.len());
        let (address, rest) = part.split_at(end);
        let numbers: Vec<&str> = address.split('.').collect();
        if numbers.len() == 4 && numbers.iter().all(|number| is_number(number)) {
            let short = |number: &&str| {
                Some(number.trim_start_matches('0')).filter(|rest| !rest.is_empty()).unwrap_or("0").to_owned()
            };
            found.push_str(&numbers.iter().map(short).collect::<Vec<_>>().join("."));
        } else {
            found.push_str(address);
        }
        found.push_str(rest);
    }
    Cow::Owned(found)
}

fn words(value: &str) -> impl Iterator<Item = &str> {
    value.split(SEPARATORS).filter(|word| !word.is_empty())
}

/// Numbers with dots between are no host name, nor is anything with several colons.
fn looks_like_one(word: &str) -> bool {
    let address = word.split('/').next().unwrap_or_default();
    let is_made_of = |is_one: fn(&u8) -> bool| address.bytes().all(|byte| is_one(&byte));
    address.contains('.') && is_made_of(|byte| byte.is_ascii_digit() || *byte == b'.')
        || address.matches(':').count() > 1
            && is_made_of(|byte| byte.is_ascii_hexdigit() || matches!(byte, b':' | b'.'))
}

/// Returns a hardware address in the usual spelling, `52:54:00:12:34:56`; none if the text is not one.
pub fn hardware_address(text: &str) -> Option<String> {
    let digits: String = text.trim().chars().filter(|sign| !matches!(sign, ':' | '-' | '.' | ' ')).collect();
    let is_one = matches!(digits.len(), 12 | 16 | 40) && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    let pairs = || digits.as_bytes().chunks(2).map(|pair| String::from_utf8_lossy(pair).to_lowercase());
    is_one.then(|| pairs().collect::<Vec<_>>().join(":"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_looks_like_an_address_must_be_one() {
        for value in
            ["10.0.0.3", "10.0.0.3/24", "10.0.0.3/255.255.255.0", "2001:db8::1/64", "bmc1", "n1.lan", "a:623", "17"]
        {
            assert_eq!(check(value), Ok(()), "{value}");
        }
        for value in [
            "10.0.0.300",
            "010.0.0.3",
            "10.0.0",
            "10.0.0.3.4",
            "10.0.0.3/33",
            "10.0.0.3/10.0.0.4",
            "10.0.0.3, 10.0.0.400",
        ] {
            assert!(check(value).expect_err(value).starts_with("is not an IPv4 address"), "{value}");
        }
        for value in ["2001:db8::1::2", "52:54:00:12:34:56"] {
            assert!(check(value).expect_err(value).starts_with("is no IPv6 address"), "{value}");
        }
        for value in ["10.0.0.4, 10.0.0.5", "10.0.0.4 / 10.0.0.5"] {
            assert!(check(value).expect_err(value).starts_with("are several addresses"), "{value}");
        }
        for value in ["10.0.0.4 (old)", "ask Anna"] {
            assert!(check(value).expect_err(value).starts_with("is neither an address"), "{value}");
        }
        assert_eq!(check_each("10.0.0.4, ntp.example.org"), Ok(()));
    }

    #[test]
    fn numbers_lose_the_zeros_in_front() {
        for (value, expected) in [
            ("10.0.1.03", "10.0.1.3"),
            ("010.000.1.003/24", "10.0.1.3/24"),
            ("10.0.0.01,10.0.0.02", "10.0.0.1,10.0.0.2"),
            ("n01.example.org", "n01.example.org"),
            ("1.02", "1.02"),
            ("10.0.0.1", "10.0.0.1"),
        ] {
            assert_eq!(without_zeros(value), expected);
        }
    }
}
