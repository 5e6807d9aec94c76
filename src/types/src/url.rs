//! Splits URLs and `host:port` addresses. `http::Uri` cannot do that here, because users also write bare IPv6
//! addresses, and attributes may contain expressions.

/// The parts of a URL, or of an address without a scheme. Nothing is validated or decoded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UrlParts<'a> {
    /// The text before `://`.
    pub scheme: Option<&'a str>,
    /// The user, and perhaps a password.
    pub credentials: Option<&'a str>,
    /// The host and the port, as they are written.
    pub address: &'a str,
    /// The host, without brackets.
    pub host: &'a str,
    /// The port.
    pub port: Option<&'a str>,
    /// The path with its leading slash; empty if there is none.
    pub path: &'a str,
    /// The text between `?` and `#`.
    pub query: &'a str,
    /// The text after `#`.
    pub fragment: &'a str,
}

impl<'a> UrlParts<'a> {
    /// Splits any text.
    pub fn split(text: &'a str) -> Self {
        let (scheme, rest) = text.split_once("://").map_or((None, text), |(scheme, rest)| (Some(scheme), rest));

        // People do not escape `?` and `#` in a password, so the credentials are separated first.
        let authority = rest.split('/').next().unwrap_or_default();
        let (credentials, rest) = authority.rfind('@').map_or((None, rest), |at| (Some(&rest[..at]), &rest[at + 1..]));

        let (rest, fragment) = rest.split_once('#').unwrap_or((rest, ""));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (address, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (host, port) = split_port(address);
        Self { scheme, credentials, address, host, port, path, query, fragment }
    }

    /// Returns the ID of the system that the path of a Redfish URL names.
    pub fn redfish_system(&self) -> Option<&'a str> {
        let id = self.path.split('/').skip_while(|part| !part.eq_ignore_ascii_case("Systems")).nth(1)?;
        (!id.is_empty()).then_some(id)
    }
}

/// Separates the port from `10.0.1.1:623` or `[2001:db8::1]:623`, and removes the brackets. A bare IPv6 address has no
/// port.
pub fn split_port(address: &str) -> (&str, Option<&str>) {
    let (host, port) = match address.rsplit_once(':') {
        Some((host, port)) if host.ends_with(']') || !host.contains(':') => (host, Some(port)),
        _ => (address, None),
    };
    (host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host), port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_address_has_a_port_only_after_brackets() {
        for (address, expected) in [
            ("bmc1", ("bmc1", None)),
            ("10.0.1.1:623", ("10.0.1.1", Some("623"))),
            ("fd00::1:623", ("fd00::1:623", None)),
            ("[fd00::1]", ("fd00::1", None)),
            ("[fe80::1%eth0]:623", ("fe80::1%eth0", Some("623"))),
        ] {
            assert_eq!(split_port(address), expected);
        }
    }

    #[test]
    fn no_part_of_a_password_is_taken_for_the_host() {
        let parts = UrlParts::split("redfish://root:a@b#c?@[fd00::1]:8443/redfish/v1/Systems/2?x=y@z#top");
        let expected = UrlParts {
            scheme: Some("redfish"),
            credentials: Some("root:a@b#c?"),
            address: "[fd00::1]:8443",
            host: "fd00::1",
            port: Some("8443"),
            path: "/redfish/v1/Systems/2",
            query: "x=y@z",
            fragment: "top",
        };
        assert_eq!(parts, expected);
        assert_eq!(parts.redfish_system(), Some("2"));
        assert_eq!(UrlParts::split("bmc1"), UrlParts { address: "bmc1", host: "bmc1", ..UrlParts::default() });
    }
}
