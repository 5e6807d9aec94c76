//! Parses the IP addresses, host names, MAC addresses and BMC endpoints in attribute values into canonical forms.
//!
//! Values are stored as they were typed. Only the canonical forms are compared.

use std::borrow::Cow;
use std::net::{IpAddr, Ipv4Addr};

use collective_types::url::UrlParts;

/// The characters that separate the addresses in a list.
const SEPARATORS: [char; 6] = [',', ';', ' ', '\t', '\n', '\r'];
/// The error for a value without a valid host.
const NO_HOST: &str = "is neither an address nor a host name";

/// An address in canonical form: all spellings of one address compare equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
pub enum Address {
    /// An IP address. An IPv4-mapped IPv6 address is represented as IPv4.
    Ip(IpAddr),
    /// A host name in lowercase, without a trailing dot.
    Name(String),
    /// A MAC address in lowercase, with colons.
    Mac(String),
}

impl Address {
    /// Parses an IP address or a host name, without a prefix length or port.
    pub fn host(text: &str) -> Option<Self> {
        let is_name = |name: &str| {
            name.starts_with(|first: char| first.is_ascii_alphanumeric())
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        };
        if let Some((address, zone)) = text.split_once('%') {
            return if is_name(zone) { address.parse().ok().map(IpAddr::V6).map(Self::Ip) } else { None };
        }
        if let Ok(address) = text.parse::<IpAddr>() {
            return Some(Self::Ip(address.to_canonical()));
        }
        if !is_name(text) {
            return None;
        }
        let name = text.trim_end_matches('.').to_ascii_lowercase();
        Some(numeric_ipv4(&name).map_or(Self::Name(name), |address| Self::Ip(address.into())))
    }

    /// Parses a MAC address in any of the usual notations.
    pub fn mac(text: &str) -> Option<Self> {
        hardware_address(text).map(Self::Mac)
    }
}

/// The value of an address attribute: `10.0.0.1/24`, `bmc1:6230` or `redfish://bmc1/redfish/v1/Systems/2`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint<'a> {
    /// The IP address or host name.
    pub host: Address,
    /// The port, if the value has one.
    pub port: Option<u16>,
    /// The ID of the Redfish system, if the value is a URL that names one.
    pub system: Option<&'a str>,
}

impl<'a> Endpoint<'a> {
    /// Parses a value; `None` if it has no valid host.
    pub fn parse(text: &'a str) -> Option<Self> {
        if !text.starts_with(|first: char| first.is_ascii_alphanumeric() || matches!(first, '[' | ':'))
            || text.contains(char::is_whitespace)
        {
            return None;
        }
        let url = UrlParts::split(text);
        if url.credentials.is_some() {
            return None;
        }
        let port = url.port.map(str::parse).transpose().ok()?;
        Some(Self { host: Address::host(url.host)?, port, system: url.redfish_system() })
    }
}

/// Parses the notations of inet_aton(3), which the system's resolver accepts: `0x7f.1` and `2130706433` are 127.0.0.1.
fn numeric_ipv4(text: &str) -> Option<Ipv4Addr> {
    let number = |part: &str| match part.strip_prefix("0x") {
        Some(digits) => u32::from_str_radix(digits, 16).ok(),
        None => u32::from_str_radix(part, if part.starts_with('0') { 8 } else { 10 }).ok(),
    };
    let numbers: Vec<u32> = text.split('.').map(number).collect::<Option<_>>()?;
    let (last, leading) = numbers.split_last()?;
    if leading.len() > 3 || leading.iter().any(|byte| *byte > 255) || *last > u32::MAX >> (8 * leading.len()) {
        return None;
    }
    Some(Ipv4Addr::from_bits(leading.iter().zip([24, 16, 8]).fold(*last, |bits, (byte, shift)| bits | byte << shift)))
}

/// Parses an IP address with an optional prefix length or netmask after a slash.
pub fn read(text: &str) -> Option<IpAddr> {
    let (address, prefix) = text.split_once('/').map_or((text, None), |(address, prefix)| (address, Some(prefix)));
    let address: IpAddr = address.parse().ok()?;
    let longest = if address.is_ipv4() { 32 } else { 128 };
    // The ones of a netmask are contiguous.
    let is_netmask = |mask: Ipv4Addr| mask.to_bits().leading_ones() + mask.to_bits().trailing_zeros() == 32;
    let is_prefix = |prefix: &str| {
        prefix.parse::<u8>().is_ok_and(|length| length <= longest)
            || address.is_ipv4() && prefix.parse().is_ok_and(is_netmask)
    };
    prefix.is_none_or(is_prefix).then_some(address)
}

/// Returns the host of a URL, with its port if it has one. Any other value is returned unchanged.
pub fn without_url(value: &str) -> &str {
    let url = UrlParts::split(value);
    if url.scheme.is_some() { url.address } else { value }
}

/// Checks one address or host name.
///
/// # Errors
/// The reason why the value is invalid, worded to follow the value in a sentence.
pub(super) fn check(value: &str) -> Result<(), String> {
    check_resembling(value)?;
    if value.contains('@') {
        return Err("contains a user name: set the user and the password in their own attributes".to_owned());
    }
    if Endpoint::parse(value).is_none() {
        // Only an IPv6 address has brackets, and it also has colons.
        if value.contains('[') && !value.contains(':') {
            return Err(format!("{NO_HOST}; to number addresses by node, write an expression such as 10.0.0.{{n1}}"));
        }
        return Err(NO_HOST.to_owned());
    }
    Ok(())
}

/// Checks a value only if it resembles an IP address. Any other text passes.
///
/// # Errors
/// The reason why it is not a valid address.
pub fn check_resembling(value: &str) -> Result<(), String> {
    check_each(value)?;
    if words(value).filter(|word| read(word).is_some()).count() > 1 {
        return Err("contains several addresses, but only one is allowed".to_owned());
    }
    Ok(())
}

/// Checks a list of addresses and host names.
///
/// # Errors
/// The reason for the first invalid item, worded to follow the value in a sentence.
pub(super) fn check_list(value: &str) -> Result<(), String> {
    check_each(value)?;
    if words(value).any(is_option) { Err(NO_HOST.to_owned()) } else { Ok(()) }
}

/// Returns whether a program would take a value for a command-line option.
pub(super) fn is_option(value: &str) -> bool {
    value.trim_start().starts_with('-')
}

/// Checks the items of a list that look like IP addresses.
fn check_each(value: &str) -> Result<(), String> {
    match words(value).find(|word| looks_like_one(word) && read(word).is_none()) {
        None => Ok(()),
        Some(word) if word.matches(':').count() > 1 => Err("is not a valid IPv6 address".to_owned()),
        Some(_) => {
            Err("is not a valid IPv4 address (four numbers from 0 to 255 without leading zeros, and at most /32)"
                .to_owned())
        }
    }
}

/// Removes the leading zeros from the numbers of IPv4 addresses: `10.0.1.03` becomes `10.0.1.3`.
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

/// Returns whether a word is meant as an IP address: it has only digits and dots, or hex digits and several colons.
fn looks_like_one(word: &str) -> bool {
    let address = word.split('/').next().unwrap_or_default();
    let is_made_of = |is_one: fn(&u8) -> bool| address.bytes().all(|byte| is_one(&byte));
    address.contains('.') && is_made_of(|byte| byte.is_ascii_digit() || *byte == b'.')
        || address.matches(':').count() > 1
            && is_made_of(|byte| byte.is_ascii_hexdigit() || matches!(byte, b':' | b'.'))
}

/// Returns the MAC addresses in a value, which may be a list.
pub fn hardware_addresses(value: &str) -> Vec<String> {
    let each = || value.split([',', ';', ' ', '|']).filter_map(hardware_address).collect();
    hardware_address(value).map_or_else(each, |one| vec![one])
}

/// Returns a MAC address in the usual notation, `52:54:00:12:34:56`; none if the text is not one.
pub fn hardware_address(text: &str) -> Option<String> {
    // `ibstat` prints an InfiniBand GUID as one hexadecimal number.
    let text = text.trim();
    let text = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")).filter(|it| it.len() == 16).unwrap_or(text);
    let digits = || text.bytes().filter(|sign| !matches!(sign, b':' | b'-' | b'.' | b' '));
    if !digits().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    let count = digits().count();
    if !matches!(count, 12 | 16 | 40) {
        return None;
    }

    let mut address = String::with_capacity(count / 2 * 3);
    for (index, digit) in digits().enumerate() {
        if index > 0 && index % 2 == 0 {
            address.push(':');
        }
        address.push(digit.to_ascii_lowercase().into());
    }
    Some(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_resembles_an_address_must_be_valid() {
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
            assert!(check(value).expect_err(value).starts_with("is not a valid IPv4 address"), "{value}");
        }
        for value in ["2001:db8::1::2", "52:54:00:12:34:56"] {
            assert!(check(value).expect_err(value).starts_with("is not a valid IPv6 address"), "{value}");
        }
        for value in ["10.0.0.4, 10.0.0.5", "10.0.0.4 / 10.0.0.5"] {
            assert!(check(value).expect_err(value).starts_with("contains several addresses"), "{value}");
        }
        for value in ["10.0.0.4 (old)", "ask Anna", "--version", "-oProxyCommand=x", "-x://b1", "a=b", "\nb1", "b1:x"] {
            assert!(check(value).expect_err(value).starts_with(NO_HOST), "{value}");
        }
        assert_eq!(check_list("10.0.0.4, ntp.example.org"), Ok(()));
        assert!(check_list("10.0.0.4, --version").is_err());
    }

    #[test]
    fn all_spellings_of_a_host_are_equal() {
        for (canonical, spellings) in [
            ("10.0.1.1", &["10.0.1.1/24", "ipmi://10.0.1.1:623", "[::ffff:10.0.1.1]", "0xa.0.257", "167772417"][..]),
            ("fe80::1", &["FE80:0::1", "[fe80::1]:443", "fe80::1%eth0", "https://[fe80::1]/#/login"]),
            ("bmc1.lan", &["BMC1.lan.", "redfish://bmc1.lan/redfish/v1/Systems/2"]),
        ] {
            for text in spellings {
                assert_eq!(Endpoint::parse(text).expect(text).host.to_string(), canonical, "{text}");
            }
        }
        let endpoint = Endpoint::parse("redfish://b1:8443/redfish/v1/Systems/2/").expect("a URL");
        assert_eq!((endpoint.port, endpoint.system), (Some(8443), Some("2")));
    }

    #[test]
    fn leading_zeros_are_removed() {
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
