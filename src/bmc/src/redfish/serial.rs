//! Finds out how a BMC offers the serial console: over IPMI, over SSH, or not at all.

use serde_json::Value;

use super::document::Fields as _;
use super::{Machine, family};
use crate::ssh::Endpoint;
use crate::{Access, CommandError};

/// How to reach the console on BMCs that advertise SSH without saying more: the vendor, the port if it is not that of
/// the BMC's own shell, and the command.
const VENDORS: [(&str, Option<u16>, Option<&str>); 5] = [
    ("dell", None, Some("console com2")),
    ("hp", None, Some("vsp")),
    ("lenovo", None, Some("console 1")),
    ("cisco", None, Some("connect host")),
    ("openbmc", Some(2200), None),
];

/// The console access that a BMC offers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Offer {
    pub(crate) is_ipmi_disabled: bool,
    /// The console over SSH, or why there is none.
    pub(crate) ssh: Result<Endpoint, &'static str>,
}

pub(crate) fn offer(access: &Access) -> Result<Offer, CommandError> {
    let (offer, _) = Machine::open(access)?.gather(|tree, system| {
        let manager = family::managers(tree, system).first().copied();
        let protocols = tree.find(manager.and_then(|manager| manager.json.link("/NetworkProtocol")));
        let [manager, protocols] = [manager, protocols].map(|found| found.map_or(&Value::Null, |found| found.json));
        read(system.document.json, manager, protocols)
    })?;
    Ok(offer)
}

fn read(system: &Value, manager: &Value, protocols: &Value) -> Offer {
    let is_ipmi_disabled =
        is_off(protocols, "/IPMI/ProtocolEnabled") || is_off(system, "/SerialConsole/IPMI/ServiceEnabled");
    Offer { is_ipmi_disabled, ssh: ssh(system, manager, protocols) }
}

fn ssh(system: &Value, manager: &Value, protocols: &Value) -> Result<Endpoint, &'static str> {
    let shell_port = port(protocols, "/SSH/Port").unwrap_or(22);
    let vendor = VENDORS.iter().find(|(vendor, ..)| manager.is_made_by(vendor) || system.is_made_by(vendor));
    let vendor_command = vendor.and_then(|(_, _, command)| *command);
    let (port, command) = if let Some(ssh) = system.at("/SerialConsole/SSH") {
        if is_off(ssh, "/ServiceEnabled") {
            return Err("its serial console over SSH is disabled (SerialConsole.SSH.ServiceEnabled)");
        }
        let port = port(ssh, "/Port").unwrap_or(shell_port);
        let is_shared = ssh.at("/SharedWithManagerCLI").and_then(Value::as_bool).unwrap_or(port == shell_port);
        (port, ssh.text("/ConsoleEntryCommand").or(if is_shared { vendor_command } else { None }))
    } else {
        let types = manager.texts("/SerialConsole/ConnectTypesSupported");
        // Dell and Cisco have the console in their shell without advertising it.
        if vendor_command.is_none() && !types.iter().any(|kind| kind == "SSH") {
            return Err("it advertises no serial console over SSH");
        }
        let (_, own_port, command) = vendor.ok_or("it does not say how to enter its serial console over SSH")?;
        (own_port.unwrap_or(shell_port), *command)
    };
    if port == shell_port && is_off(protocols, "/SSH/ProtocolEnabled") {
        return Err("SSH is disabled (NetworkProtocol SSH.ProtocolEnabled)");
    }
    // Without a command, users of the console would get the BMC's administrative shell.
    if port == shell_port && command.is_none() {
        return Err("it does not say how to enter its serial console over SSH");
    }
    Ok(Endpoint { port, command: command.map(str::to_owned) })
}

fn is_off(document: &Value, place: &str) -> bool {
    document.at(place) == Some(&Value::Bool(false))
}

fn port(document: &Value, place: &str) -> Option<u16> {
    u16::try_from(document.number(place)? as u64).ok().filter(|port| *port > 0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_serial_console_is_found_by_redfish_or_by_vendor_and_is_never_the_bmc_shell() {
        let of_system = |ssh| json!({ "SerialConsole": { "SSH": ssh } });
        let advertised = json!({ "SerialConsole": { "ConnectTypesSupported": ["SSH"] } });
        let openbmc = json!({ "SerialConsole": { "ConnectTypesSupported": ["SSH"] }, "Oem": { "OpenBmc": {} } });
        let dell = json!({ "Manufacturer": "Dell Inc." });
        for (system, manager, is_ssh_on, expected) in [
            (of_system(json!({ "Port": 2200 })), &Value::Null, false, Some((2200, None))),
            (
                of_system(json!({ "Port": 22, "ConsoleEntryCommand": "sol" })),
                &Value::Null,
                true,
                Some((22, Some("sol"))),
            ),
            (of_system(json!({ "Port": 22 })), &Value::Null, true, None),
            (of_system(json!({ "Port": 2200, "ServiceEnabled": false })), &Value::Null, true, None),
            (dell.clone(), &Value::Null, true, Some((22, Some("console com2")))),
            (dell, &Value::Null, false, None),
            (Value::Null, &openbmc, true, Some((2200, None))),
            (Value::Null, &advertised, true, None),
        ] {
            let found = ssh(&system, manager, &json!({ "SSH": { "ProtocolEnabled": is_ssh_on } })).ok();
            assert_eq!(
                found.as_ref().map(|found| (found.port, found.command.as_deref())),
                expected,
                "{system} {manager}"
            );
        }
    }
}
