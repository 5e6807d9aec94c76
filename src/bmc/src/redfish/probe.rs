//! Detects a Redfish service, and reads what its service root reveals without a login.

use std::net::{SocketAddrV4, TcpStream};
use std::time::Duration;

use serde_json::{Value, json};

use super::connection::Connection;
use crate::Access;
use crate::scan::Probe;

/// How long the TLS handshake and the response may each take.
const RESPONDS_WITHIN: Duration = Duration::from_secs(4);
/// Some services redirect from one of these to the other.
const ROOTS: [&str; 2] = ["/redfish/v1/", "/redfish/v1"];

/// Probes an address that has to accept the connection within `connect_within`.
pub(crate) fn probe(target: SocketAddrV4, connect_within: Duration) -> Probe {
    let access = Access::read(|name| (name == "BMC_HOST").then(|| format!("https://{target}")));
    let (Ok(access), Ok(_)) = (access, TcpStream::connect_timeout(&target.into(), connect_within).map(drop)) else {
        return Probe::Nothing;
    };
    for root in ROOTS {
        let Ok((mut connection, certificate)) = Connection::open_unverified(&access, RESPONDS_WITHIN) else {
            return Probe::Malformed;
        };
        let request =
            format!("GET {root} HTTP/1.1\r\nHost: {target}\r\nAccept: application/json\r\nConnection: close\r\n\r\n");
        let Ok(response) = connection.exchange(request.as_bytes(), RESPONDS_WITHIN) else { return Probe::Malformed };
        if response.status == 200 {
            let root = serde_json::from_slice(&response.body).unwrap_or_default();
            return describe(&root, &certificate).map_or(Probe::Malformed, Probe::Found);
        }
    }
    Probe::Nothing
}

/// Returns what a service root says about its machine; none if the document is not one.
fn describe(root: &Value, certificate: &str) -> Option<Value> {
    root.get("RedfishVersion").or_else(|| root.get("Systems"))?;
    let text = |pointer: &str| root.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    // The factory host name of an iLO contains the serial number.
    let ilo = text("/Oem/Hpe/Manager/0/HostName").strip_prefix("ILO").filter(|serial| serial.len() >= 10);
    Some(json!({
        "kind": "redfish",
        "certificate": certificate,
        "uuid": text("/UUID"),
        "serial": ilo.unwrap_or_else(|| text("/Oem/Dell/ServiceTag")),
        "hwaddr": text("/Oem/Dell/ManagerMACAddress"),
        "description": format!("{} {}", text("/Vendor"), text("/Product")).trim(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vendors_reveal_the_serial_number_in_their_own_ways() {
        let serial = |oem: Value| describe(&json!({ "RedfishVersion": "1.6", "Oem": oem }), "")?.get("serial").cloned();
        assert_eq!(serial(json!({ "Dell": { "ServiceTag": "AB12CD3" } })), Some("AB12CD3".into()));
        assert_eq!(
            serial(json!({ "Hpe": { "Manager": [{ "HostName": "ILOCZ12345678" }] } })),
            Some("CZ12345678".into())
        );
        assert_eq!(serial(json!({ "Hpe": { "Manager": [{ "HostName": "ILO-n1" }] } })), Some("".into()));
        assert_eq!(describe(&json!({ "status": "ok" }), ""), None);
    }
}
