//! Normalizes and classifies imported values, such as addresses, in whichever notation a program or spreadsheet used.

use std::borrow::Cow;
use std::net::IpAddr;

use collective_nodes::addresses::{BMC_PORT, BMC_SYSTEM};
use collective_nodes::expression::Expression;
use collective_nodes::interfaces::names;
pub use collective_nodes::schema::address::hardware_address;
use collective_nodes::schema::{self, CONTROLLER};
use collective_types::url::{UrlParts, split_port};

use super::builder::cut;
use super::fields::{ADDRESS, METHOD};

/// Attributes with whole numbers. Spreadsheets and data frames also write 12 as `12.0` or `1.2E+01`.
const NUMBERS: [&str; 7] = ["port", "vlan", "index", "height", "u", "mtu", "vlan_id"];

/// The lowest port at which BMCs usually listen.
const HTTPS_PORT: u16 = 443;

/// Returns a value of another program as an attribute holds it, and that attribute; none for an address that is other
/// text, such as a street.
///
/// # Errors
/// The reason why the value is invalid, worded to follow the value in a sentence.
pub(super) fn read<'v>(to: &str, value: &'v str) -> Result<(Option<String>, Cow<'v, str>), String> {
    let value: Cow<'v, str> = match to {
        _ if value.is_empty() => value.into(),
        _ if to.starts_with("net.") && !to.ends_with("gateway") && is_unusable(value) => {
            return Err("is not a usable host address".to_owned());
        }
        _ if to.ends_with("_address") && is_network(value) => {
            return Err("is a network address, not a host address".to_owned());
        }
        _ if to.starts_with("net.") && to.ends_with("ipv4_address") => {
            let Some(found) = address_in(value) else {
                return schema::address::check_resembling(value).map(|()| (None, value.into()));
            };
            let to = if address(found) == Some(ADDRESS) { to.to_owned() } else { to.replace("ipv4", "ipv6") };
            return Ok((Some(to), found.into()));
        }
        // Searches compare strings, so the notation is normalized.
        _ if to.starts_with("net.") && to.ends_with("hwaddr") && !value.contains('{') => {
            hardware_address(value).ok_or("is not a MAC address (six pairs of hexadecimal digits)")?.into()
        }
        CONTROLLER if value.contains(' ') => address_in(value).unwrap_or(value).into(),
        CONTROLLER => bmc_url(value).map_or(value, |(address, _)| address).into(),
        // A number is a code of the other program.
        METHOD if !value.contains(char::is_alphabetic) => return Ok((None, value.into())),
        // A column such as `iDRAC Port` more often holds a switch port, or the number of a network socket.
        BMC_PORT if !value.parse::<u16>().is_ok_and(|port| port >= HTTPS_PORT) => return Ok((None, value.into())),
        METHOD => method(value).into(),
        BMC_SYSTEM => system_id(value).unwrap_or(value).into(),
        _ => value.into(),
    };
    Ok((Some(to.to_owned()), value))
}

/// Returns the one address in a text, which may be a URL, or have its network, NIC or port: `lan=10.0.0.1 (eth0)`.
pub(super) fn address_in(text: &str) -> Option<&str> {
    if address(text).is_some() {
        return Some(text);
    }
    let words: Vec<&str> = text.split([' ', ',', ';', '(', ')', '=']).filter(|word| !word.is_empty()).collect();
    let mut found = words.iter().flat_map(|word| {
        let host = schema::address::without_url(word).split('%').next().unwrap_or_default();
        let (bare, port) = split_port(host);
        let bare = if port.is_none_or(|port| port.parse::<u16>().is_ok()) { bare } else { host };
        [host, bare].into_iter().find(|host| schema::address::read(host).is_some())
    });
    // A sentence only mentions an address.
    let first = found.next()?;
    (found.next().is_none() && words.len() <= 3).then_some(first)
}

/// Returns whether an address is shared by many hosts: a loopback or container address, or a network address.
pub(super) fn is_private_to_host(text: &str) -> bool {
    ["(docker", "(br-", "(virbr", "(cni", "(lo)"].iter().any(|nic| text.contains(nic))
        || address_in(text).and_then(schema::address::read).is_some_and(|found| found.is_loopback())
        || is_unusable(text)
        || is_network(text)
}

/// Returns whether the host part of an address is all zeros. A point-to-point link has no network address.
pub(super) fn is_network(text: &str) -> bool {
    let prefix = text.rsplit_once('/').and_then(|(_, prefix)| prefix.parse::<u32>().ok());
    match (schema::address::read(text), prefix) {
        (Some(IpAddr::V4(found)), Some(prefix @ ..31)) => found.to_bits().trailing_zeros() >= 32 - prefix,
        (Some(IpAddr::V6(found)), None | Some(..127)) => found.to_bits().trailing_zeros() >= 128 - prefix.unwrap_or(64),
        _ => false,
    }
}

/// Returns whether a text is a link-local or empty IP address, or a hardware address of all zeros or all ones.
pub fn is_unusable(text: &str) -> bool {
    match address_in(text).and_then(schema::address::read) {
        Some(IpAddr::V4(found)) => found.is_link_local() || found.is_unspecified(),
        Some(IpAddr::V6(found)) => found.is_unicast_link_local() || found.is_unspecified(),
        None => hardware_address(text)
            .is_some_and(|found| ["00", "ff"].iter().any(|all| found.split(':').all(|pair| pair == *all))),
    }
}

/// Returns the attribute for an address, which depends on its family; none if the value is not an address.
pub(super) fn address(value: &str) -> Option<&'static str> {
    match schema::address::read(value) {
        Some(IpAddr::V4(_)) => Some("net.ipv4_address"),
        Some(IpAddr::V6(_)) => Some("net.ipv6_address"),
        None => makes_ipv4(value).then_some("net.ipv4_address"),
    }
}

/// Returns whether a value is an IPv4 address that an expression computes, such as `10.0.0.{n1}`.
fn makes_ipv4(value: &str) -> bool {
    let Some((first, rest)) = value.split_once('{') else { return false };
    let behind = rest.split('{').map(|part| part.split_once('}').map_or("{", |(_, behind)| behind));
    let around = [first].into_iter().chain(behind).collect::<String>();
    around.matches('.').count() == 3
        && around.bytes().all(|byte| byte.is_ascii_digit() || matches!(byte, b'.' | b'/'))
        && matches!(Expression::parse(value), Ok(Some(_)))
}

/// Splits a list of host names. An expression counts as one, because it may contain the separators.
pub(super) fn host_names(list: &str) -> Vec<&str> {
    if list.contains('{') { vec![list] } else { names::split(list).collect() }
}

/// Returns the attribute for the address or name under which a node is reached; none for a template.
pub(super) fn reached_at(value: &str) -> Option<&'static str> {
    let is_name = || value.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_'));
    let meant = || schema::address::check_resembling(value).err().map(|_| ADDRESS);
    address(value).or_else(meant).or_else(|| is_name().then_some("net.hostname"))
}

/// Splits a BMC address that a program wrote as a URL, such as `redfish://10.0.0.1/redfish/v1`,
/// into the address and the method. A port that is not the usual one stays with the address.
pub(super) fn bmc_url(value: &str) -> Option<(&str, &'static str)> {
    let url = UrlParts::split(value);
    let scheme = url.scheme?;
    let is_usual =
        matches!(url.port, None | Some("" | "443" | "623")) || url.port == Some("80") && is_plain_http(scheme);
    let host = if is_usual { url.host } else { url.address };
    let method = if scheme.starts_with("ipmi") || scheme == "libvirt" { "ipmi" } else { "redfish" };
    (!host.is_empty()).then_some((host, method))
}

fn is_plain_http(scheme: &str) -> bool {
    scheme.split(['-', '+']).any(|part| part.eq_ignore_ascii_case("http"))
}

/// Describes the parts of a BMC's URL that no attribute holds. Their values may be secrets, and are not shown.
pub(super) fn unused_in_url(value: &str) -> Vec<String> {
    let UrlParts { scheme: Some(scheme), credentials, path, query, fragment, .. } = UrlParts::split(value) else {
        return Vec::new();
    };
    let is_usual = |step: &str| ["", "redfish", "v1", "Systems"].contains(&step) || Some(step) == system_id(path);
    let parts = [
        (is_plain_http(scheme), "plain HTTP (BMCs are always reached over HTTPS)"),
        (credentials.is_some(), "the credentials (set bmcuser and bmcpass)"),
        (!path.split('/').all(is_usual), "the path"),
        (!fragment.is_empty(), "the fragment"),
    ];
    let option =
        |pair: &str| pair.split_once('=').map_or("an option".to_owned(), |(key, _)| format!("the option {}", cut(key)));
    let options = query.split('&').filter(|pair| !pair.is_empty()).map(option);
    parts.into_iter().filter(|(is_there, _)| *is_there).map(|(_, part)| part.to_owned()).chain(options).collect()
}

/// Returns the ID of the system in a Redfish URL or path, such as `/redfish/v1/Systems/2`.
pub(super) fn system_id(value: &str) -> Option<&str> {
    value.split_once("/Systems/")?.1.split(['/', '?', '#']).next().filter(|id| !id.is_empty())
}

/// Returns the protocol by which a driver of another program reaches a BMC; the name itself if unknown.
pub(super) fn method(driver: &str) -> &str {
    let small = driver.to_ascii_lowercase();
    match () {
        () if small.contains("ipmi") => "ipmi",
        () if ["redfish", "drac", "ilo", "openbmc"].iter().any(|name| small.contains(name)) => "redfish",
        () => driver,
    }
}

/// Returns whether a text can only be a hardware address. Twelve digits alone may be a serial number.
pub(super) fn is_hardware_address(text: &str) -> bool {
    let is_grouped = text.matches([':', '-']).count() >= 5 || text.split('.').all(|group| group.len() == 4);
    is_grouped && address(text).is_none() && hardware_address(text).is_some()
}

/// Returns whether a text stands for no value at all: a dash, or what programs write for a value that is missing.
pub fn is_no_value(text: &str) -> bool {
    const WORDS: [&str; 8] = ["none", "null", "nil", "nan", "undef", "undefined", "<none>", "(null)"];
    is_blank(text) || WORDS.iter().any(|word| text.eq_ignore_ascii_case(word))
}

/// Returns whether a cell is marked as blank. Words such as `none` may be values in columns with the names of
/// attributes.
pub(super) fn is_blank(cell: &str) -> bool {
    ["", "-", "--", "—", "n/a", "#n/a"].iter().any(|blank| cell.eq_ignore_ascii_case(blank))
}

/// Returns the text that a web page shows for a cell.
pub(super) fn without_markup(cell: &str) -> String {
    let mut text = cell.to_owned();
    if cell.contains("</") || cell.contains("<br") {
        let mut parts = cell.split('<');
        text = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            text.push_str(if part.starts_with("br") { "\n" } else { "" });
            text.push_str(part.split_once('>').map_or(part, |(_, shown)| shown));
        }
    }
    if text.contains('&') {
        let signs = [("&nbsp;", " "), ("&quot;", "\""), ("&#39;", "'"), ("&lt;", "<"), ("&gt;", ">"), ("&amp;", "&")];
        text = signs.iter().fold(text, |text, (name, sign)| text.replace(name, sign));
    }
    text.trim().to_owned()
}

/// Returns a whole number in plain digits, if the attribute has such numbers.
pub(super) fn whole_number(to: &str, value: &str) -> Option<String> {
    // An MTU has no fraction, so in `9,000` and `9.000` the sign separates the thousands.
    if to.ends_with(".mtu")
        && !to.starts_with("custom.")
        && let Some((thousands, rest)) = value.split_once([',', '.', '\'', ' ', '\u{202f}'])
        && (thousands.len() <= 2 && rest.len() == 3)
        && let Ok(number) = format!("{thousands}{rest}").parse::<u16>()
    {
        return Some(number.to_string());
    }
    let is_number = to.rsplit('.').next().is_some_and(|last| NUMBERS.contains(&last)) && !to.starts_with("custom.");
    let number: f64 = Some(value).filter(|value| is_number && value.contains(['.', 'e', 'E']))?.parse().ok()?;
    ((0.0..1e9).contains(&number) && number.fract() == 0.0).then(|| number.to_string())
}

/// Returns whether a text is a number as a spreadsheet shortens it: `8,93901E+18`.
pub fn is_rounded(text: &str) -> bool {
    text.split_once("E+")
        .is_some_and(|(digits, power)| digits.replace(',', ".").parse::<f64>().is_ok() && power.parse::<u16>().is_ok())
}

/// Returns whether a text is a date, as a spreadsheet makes it of `1-2`: `01-Feb`, `01.02.2026` or `2026-02-01`.
pub fn is_date(text: &str) -> bool {
    const MONTHS: &str = "Jan Feb Mar Mrz Apr May Mai Jun Jul Aug Sep Oct Okt Nov Dec Dez";
    let kind = |part: &str| match part.parse::<u16>() {
        Ok(1900..=2099) => 'y',
        Ok(_) if part.len() <= 2 => 'n',
        _ if part.len() == 3
            && part.starts_with(char::is_uppercase)
            && MONTHS.split(' ').any(|month| month == part) =>
        {
            'm'
        }
        _ => '?',
    };
    let parts = text.split(['-', '/', '.', ' ']).filter(|part| !part.is_empty());
    let form: String =
        parts.enumerate().filter(|(at, part)| *at < 3 || !part.contains(':')).map(|(_, part)| kind(part)).collect();
    ["nm", "mn", "nmn", "nmy", "nny", "ynn"].contains(&&*form)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hardware_address_has_one_spelling() {
        for text in ["52:54:00:AB:cd:01", "52-54-00-ab-cd-01", "5254.00ab.cd01", "525400ABCD01"] {
            assert_eq!(hardware_address(text).as_deref(), Some("52:54:00:ab:cd:01"));
        }
        assert_eq!(hardware_address("eth0"), None);
    }

    #[test]
    fn a_bmc_address_may_be_a_url() {
        for (url, found) in [
            ("redfish://10.80.1.1/redfish/v1/Systems/1", ("10.80.1.1", "redfish")),
            ("idrac-virtualmedia+https://admin@bmc1:443/x", ("bmc1", "redfish")),
            ("ipmi://[2001:db8::1]:623", ("2001:db8::1", "ipmi")),
            ("https://10.80.1.1:8443/redfish/v1", ("10.80.1.1:8443", "redfish")),
            ("ipmi://[2001:db8::1]:6230", ("[2001:db8::1]:6230", "ipmi")),
        ] {
            assert_eq!(bmc_url(url), Some(found));
        }
        assert_eq!(bmc_url("10.0.0.1"), None);
    }

    #[test]
    fn an_address_is_recognized_by_its_syntax() {
        assert_eq!(address("192.0.2.1/24"), Some("net.ipv4_address"));
        assert_eq!(address("Main street 3"), None);
        assert_eq!(address("10.0.{location.row}.{n1+100}/24"), Some("net.ipv4_address"));
        assert_eq!(address("{node}.example.org"), None);
        assert_eq!(reached_at("{{ name }}.lan"), None);
    }
}
