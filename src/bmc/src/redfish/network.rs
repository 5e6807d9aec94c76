//! The `EthernetInterface` of a manager by which we are connected.

use std::net::Ipv4Addr;

use collective_types::bmc::network::Ipv4Settings;
use serde_json::{Value, json};

use super::document::Fields as _;
use super::first_error;
use super::service::{ROOT, Reply, Resource, Service};
use super::tree::Tree;
use crate::network::{Interface, addresses_of, normal_mac, prefix_of};
use crate::{Access, CommandError};

const MANAGERS: &str = "/redfish/v1/Managers";

/// Reads the interface with the address to which we connect, or else that with `mac`, or else the likeliest one.
pub(crate) fn read(access: &Access, mac: Option<&str>) -> Result<Interface, CommandError> {
    Ok(find(&mut Service::connect(access)?, mac)?.1)
}

fn find(service: &mut Service<'_>, mac: Option<&str>) -> Result<(String, Interface), CommandError> {
    let connected = addresses_of(service.access);
    let managers = match service.find(MANAGERS)? {
        Some(_) => MANAGERS.to_owned(),
        None => service.get(ROOT)?.link("/Managers").unwrap_or(MANAGERS).to_owned(),
    };
    let (interfaces, gaps) = Tree::default().gather(service, |tree| {
        let managers = tree.members(Some(&managers));
        let all = managers.into_iter().flat_map(|manager| tree.members_at(manager, "/EthernetInterfaces"));
        let read = all.filter_map(|it| Some((it.path.to_owned(), is_in_use(&it), describe(&it, &connected)?)));
        read.collect::<Vec<_>>()
    });
    // The others lead to the host or to other boards.
    let rank = |(_, is_in_use, it): &(String, bool, Interface)| {
        let has_mac = mac.is_some() && it.mac.as_deref() == mac;
        let is_routable = !it.settings.address.is_link_local();
        std::cmp::Reverse((it.connected.is_some(), has_mac, *is_in_use, is_routable, it.settings.gateway.is_some()))
    };
    let best = interfaces.into_iter().min_by_key(rank);
    if best.as_ref().is_none_or(|(_, _, interface)| interface.connected.is_none()) {
        first_error(&gaps)?;
    }
    let none = || CommandError::Refused("the BMC reports no network interface with an IPv4 address".to_owned());
    best.map(|(path, _, interface)| (path, interface)).ok_or_else(none)
}

fn is_in_use(interface: &Value) -> bool {
    interface.at("/InterfaceEnabled") != Some(&Value::Bool(false))
        && !matches!(interface.text("/LinkStatus"), Some("NoLink" | "LinkDown"))
}

fn address_at(entry: &Value, place: &str) -> Option<Ipv4Addr> {
    entry.text(place)?.parse().ok().filter(|address: &Ipv4Addr| !address.is_unspecified())
}

/// Returns `None` for an interface without an IPv4 address.
fn describe(interface: &Value, connected: &[Ipv4Addr]) -> Option<Interface> {
    let entries = interface.list("/IPv4Addresses").iter();
    let entries: Vec<_> = entries.filter_map(|entry| Some((address_at(entry, "/Address")?, entry))).collect();
    let is_enabled = interface.at("/DHCPv4/DHCPEnabled").and_then(Value::as_bool);
    let is_lease = |entry: &Value| entry.text("/AddressOrigin").map(|origin| origin.eq_ignore_ascii_case("DHCP"));
    // Some list their unused static address beside the lease.
    let rank = |(address, entry): &&(Ipv4Addr, &Value)| {
        (!connected.contains(address), address.is_link_local(), is_lease(entry) != is_enabled.or(Some(true)))
    };
    let &(address, entry) = entries.iter().min_by_key(rank)?;
    let has_vlan = interface.at("/VLAN/VLANEnable") == Some(&Value::Bool(true));
    let settings = Ipv4Settings {
        address,
        prefix: address_at(entry, "/SubnetMask").map_or(0, prefix_of),
        gateway: address_at(entry, "/Gateway"),
        vlan: interface.number("/VLAN/VLANId").map(|id| id as u16).filter(|id| has_vlan && *id != 0),
        dhcp: is_enabled.or_else(|| is_lease(entry)).unwrap_or(false),
    };
    Some(Interface {
        mac: ["/MACAddress", "/PermanentMACAddress"].into_iter().find_map(|place| normal_mac(interface.text(place)?)),
        settings,
        connected: connected.contains(&address).then_some(address),
        is_locked: false,
    })
}

/// Sends a change. Only [`CommandError::Refused`] means that the BMC has rejected it.
pub(crate) fn write(access: &Access, mac: Option<&str>, to: &Ipv4Settings) -> Result<(), CommandError> {
    let mut service = Service::connect(access)?;
    let (path, Interface { settings: current, .. }) = find(&mut service, mac)?;
    // An expanded collection lacks the interface's ETag.
    let resource = service.get(&path)?;
    let dhcp = json!({ "DHCPv4": { "DHCPEnabled": to.dhcp } });
    if to.dhcp {
        return patch(&mut service, &resource, &dhcp);
    }

    let values = static_values(&resource, &current, to);
    if !current.dhcp || resource.at("/DHCPv4").is_none() {
        return patch(&mut service, &resource, &values);
    }
    let mut both = values.clone();
    both["DHCPv4"] = dhcp["DHCPv4"].clone();
    let reason = match patch(&mut service, &resource, &both) {
        Err(CommandError::Refused(reason)) => reason,
        result => return result,
    };

    // Some take only one of the two at a time. DHCP may end first only if the BMC then stays at its address.
    let stored = resource.list("/IPv4StaticAddresses").first().and_then(|entry| address_at(entry, "/Address"));
    let (first, second) = if stored == Some(current.address) { (dhcp, values) } else { (values, dhcp) };
    match patch(&mut service, &resource, &first) {
        Err(CommandError::Refused(_)) => return Err(CommandError::Refused(reason)),
        result => result?,
    }
    let resource = service.get(&path)?;
    patch(&mut service, &resource, &second)
}

/// Returns the body that sets the address, and the VLAN if that changes.
fn static_values(interface: &Value, current: &Ipv4Settings, to: &Ipv4Settings) -> Value {
    let mut entry = json!({ "Address": to.address, "SubnetMask": to.netmask() });
    if to.gateway.is_some() || current.gateway.is_some() {
        entry["Gateway"] = json!(to.gateway.unwrap_or(Ipv4Addr::UNSPECIFIED));
    }
    let has_static_list = interface.get("IPv4StaticAddresses").is_some();
    let list = if has_static_list { "IPv4StaticAddresses" } else { "IPv4Addresses" };
    // An empty object keeps the other addresses of the interface.
    let old = interface.list(&format!("/{list}"));
    let index = old.iter().position(|entry| address_at(entry, "/Address") == Some(current.address)).unwrap_or(0);
    let mut entries = vec![json!({}); old.len().max(1)];
    entries[index] = entry;

    let mut body = json!({ list: entries });
    if to.vlan != current.vlan {
        let tagged = |id| json!({ "VLANEnable": true, "VLANId": id });
        body["VLAN"] = to.vlan.map_or_else(|| json!({ "VLANEnable": false }), tagged);
    }
    body
}

fn patch(service: &mut Service<'_>, resource: &Resource, body: &Value) -> Result<(), CommandError> {
    match service.patch(resource, body)? {
        // After an internal error, the change may still take effect.
        Reply::Refused { status: 500 | 502.., reason } => Err(CommandError::Unanswered(reason)),
        reply => reply.accepted(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lease_counts_beside_an_unused_static_address() {
        let interface = json!({
            "MACAddress": "02-00-00-00-00-0A",
            "VLAN": { "VLANEnable": false, "VLANId": 1 },
            "IPv4Addresses": [
                { "Address": "192.168.70.125", "SubnetMask": "255.255.255.0", "AddressOrigin": "Static" },
                { "Address": "10.0.1.5", "SubnetMask": "255.255.0.0", "Gateway": "0.0.0.0", "AddressOrigin": "DHCP" },
            ],
        });
        let found = describe(&interface, &[]).expect("it has addresses");
        assert_eq!(found.settings.to_string(), "10.0.1.5/16, DHCP");
        assert_eq!(found.mac.as_deref(), Some("02:00:00:00:00:0a"));
    }

    #[test]
    fn a_change_keeps_the_other_static_addresses() {
        let entries = ["192.168.0.9", "10.0.1.5"].map(|it| json!({ "Address": it, "SubnetMask": "255.255.255.0" }));
        let interface = json!({ "IPv4Addresses": entries, "IPv4StaticAddresses": entries });
        let current = describe(&interface, &[Ipv4Addr::new(10, 0, 1, 5)]).expect("it has addresses").settings;
        let to = Ipv4Settings { address: Ipv4Addr::new(10, 0, 1, 6), ..current };
        assert_eq!(
            static_values(&interface, &current, &to),
            json!({ "IPv4StaticAddresses": [{}, { "Address": "10.0.1.6", "SubnetMask": "255.255.255.0" }] })
        );
    }
}
