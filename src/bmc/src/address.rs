//! Parses a BMC address: a host with an optional port (`10.0.1.1:623`), or a URL
//! (`redfish://bmc1/redfish/v1/Systems/1`).

use collective_types::url::{UrlParts, split_port};

use super::{CommandError, Protocol};

/// The parts of a BMC address.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Address<'a> {
    pub(super) host: &'a str,
    pub(super) port: Option<u16>,
    pub(super) method: Option<Protocol>,
    /// The id of the machine, if the address names one.
    pub(super) system: Option<&'a str>,
}

impl<'a> Address<'a> {
    /// Reads a host, perhaps with a port, or a URL.
    pub(super) fn parse(text: &'a str) -> Result<Self, CommandError> {
        let url = UrlParts::split(text);
        let Some(scheme) = url.scheme else {
            let (host, port) = with_port(text);
            return Ok(Self { host, port, method: None, system: None });
        };
        let wrong = |what: &str| Err(CommandError::Usage(format!("the BMC URL {what}")));
        // A password may contain a slash.
        if url.credentials.is_some() || url.path.contains('@') {
            return wrong("must not contain a user name; set bmcuser and bmcpass instead");
        }
        let (host, port) = with_port(url.address);
        if host.is_empty() {
            return wrong("has no host name");
        }
        // Metal3 and Ironic put a vendor and a transport around the protocol: `idrac-virtualmedia+https`.
        let scheme = scheme.to_ascii_lowercase();
        let has = |word: &str| scheme.split(['-', '+']).any(|part| part == word);
        let method = match () {
            () if has("ipmi") => Protocol::Ipmi,
            () if ["redfish", "virtualmedia", "https", "http", "ilo5"].into_iter().any(has) => Protocol::Redfish,
            () => return wrong("must begin with https://, redfish:// or ipmi://"),
        };
        // The password is never sent without TLS, so port 80 of an HTTP URL is ignored.
        let port = port.filter(|port| *port != 80 || !has("http"));
        Ok(Self { host, port, method: Some(method), system: url.redfish_system() })
    }
}

/// Separates the port from an address. With an invalid port, the whole text is the host, which then does not resolve.
fn with_port(address: &str) -> (&str, Option<u16>) {
    let (host, port) = split_port(address);
    port.map(str::parse).transpose().map_or((address, None), |port| (host, port))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Access;

    #[test]
    fn an_address_may_have_a_port() {
        for (host, expected) in [
            ("10.0.1.1", ("10.0.1.1", None)),
            ("10.0.1.1:9623", ("10.0.1.1", Some(9_623))),
            ("bmc1.lan:443", ("bmc1.lan", Some(443))),
            ("2001:db8::1", ("2001:db8::1", None)),
            ("[2001:db8::1]", ("2001:db8::1", None)),
            ("[2001:db8::1]:443", ("2001:db8::1", Some(443))),
        ] {
            assert_eq!(with_port(host), expected, "{host}");
        }
    }

    fn reached(variables: &str) -> Result<String, CommandError> {
        let variables = format!("HOST={variables}");
        let value = |name: &str| variables.split(' ').find_map(|pair| pair.strip_prefix(&name[4..])?.strip_prefix('='));
        let Access { method, host, port, system, .. } = Access::read(|name| value(name).map(str::to_owned))?;
        Ok(format!("{method:?} {host} {port} {}", system.unwrap_or_default()).trim_end().to_owned())
    }

    #[test]
    fn a_url_supplies_the_settings_that_are_not_given_otherwise() {
        for (variables, expected) in [
            ("https://10.0.1.1/", "Redfish 10.0.1.1 443"),
            ("http://b1:80/#/login", "Redfish b1 443"),
            ("redfish://b1:8443/redfish/v1/Systems/Node.2/", "Redfish b1 8443 Node.2"),
            ("idrac-virtualmedia+https://[2001:db8::1]/redfish/v1/Systems/1 SYSTEM=2", "Redfish 2001:db8::1 443 2"),
            ("ipmi://b1:6230", "Ipmi b1 6230"),
            ("https://b1:8443 METHOD=ipmi", "Ipmi b1 623"),
            ("b1:6230 PORT=6231", "Ipmi b1 6231"),
        ] {
            assert_eq!(reached(variables).as_deref(), Ok(expected));
        }
        for variables in ["ftp://b1", "https:///", "https://admin:hush@b1", "b1 PORT=70000"] {
            assert!(!reached(variables).expect_err(variables).to_string().contains("hush"));
        }
    }

    #[test]
    fn a_physical_port_name_of_confluent_is_not_a_port_number() {
        for socket in ["ocp", "ml2", "lom", "dedicated"] {
            assert_eq!(reached(&format!("b1:6230 PORT={socket}")).as_deref(), Ok("Ipmi b1 6230"));
        }
    }
}
