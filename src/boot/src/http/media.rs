//! `GET /media/NODE.iso`: a CD image for a network without DHCP. It configures the node's address and leads to `/boot`,
//! so like DHCP it never decides what boots.

use std::io::{self, Read};
use std::net::Ipv4Addr;
use std::sync::Arc;

use collective_api::BootNode;

use super::boot::chain_command;
use super::wire::Response;
use crate::iso::{SCRIPT_BYTES_MAX, Template};
use crate::networks::network_of;
use crate::peers::{SERVERS_MAX, servers_for};
use crate::table::hwaddr_text;
use crate::{Service, follow, loaders, lock, read};

/// The number of NICs that the script searches for the node's MAC address. The script is one line, so it cannot use a
/// loop.
const NICS_MAX: usize = 20;

pub(super) fn answer(service: &Service, name: &str) -> Response {
    let find = || read(&service.table).by_name(name).cloned();
    // The table may be some milliseconds behind.
    let Some(node) = find().or_else(|| follow::update(service).ok().and_then(|()| find())) else {
        return Response::line(404, "node not found");
    };
    let Some(script) = script(service, &node) else {
        return Response::line(404, format!("{name} has no static address in a boot network"));
    };
    match template(service) {
        Ok(template) => Response::Image(template, script),
        Err(error) => Response::line(500, format!("cannot use {}: {error}", loaders::CD_IMAGE)),
    }
}

fn template(service: &Service) -> io::Result<Arc<Template>> {
    let mut cached = lock(&service.cd_image);
    if let Some(template) = &*cached {
        return Ok(Arc::clone(template));
    }
    let mut bytes = Vec::new();
    let file = loaders::open(loaders::CD_IMAGE);
    file.ok_or_else(|| io::Error::other("the iPXE package is not installed"))?.read_to_end(&mut bytes)?;
    Ok(Arc::clone(cached.insert(Arc::new(Template::new(bytes)?))))
}

/// Returns the commands for a node as one line. The variable `static` tells the profile that there is no DHCP.
fn script(service: &Service, node: &BootNode) -> Option<String> {
    let (interface, address, network) = node.interfaces.iter().filter(|it| it.bootable).find_map(|interface| {
        let address = interface.address?;
        Some((interface, address, network_of(&service.options.networks, address)?))
    })?;
    // An interface that gets no DHCP replies has its MAC addresses in a second entry.
    let second = node.interfaces.iter().find(|it| it.address.is_none() && it.names == interface.names);
    let hwaddr = interface.hwaddrs.first().or_else(|| second?.hwaddrs.first())?;
    let mut commands = vec![format!("set m {}", hwaddr_text(*hwaddr, ":"))];
    commands.extend((0..NICS_MAX).map(|nic| format!("iseq ${{net{nic}/mac}} ${{m}} && set c net{nic}")));
    commands.push("isset ${c} || echo No NIC has the MAC address ${m}".to_owned());
    commands.extend(interface.vlan.map(|id| format!("vcreate --tag {id} ${{c}} ; set c ${{c}}-{id} ; set vlan {id}")));
    let settings: [(_, Option<Ipv4Addr>); 4] = [
        ("ip", Some(address)),
        ("netmask", Some(interface.netmask.unwrap_or(network.netmask()))),
        ("gateway", interface.gateway),
        ("dns", node.dns_for(interface).first().copied()),
    ];
    commands.extend(settings.iter().filter_map(|(name, value)| Some(format!("set ${{c}}/{name} {}", (*value)?))));
    commands.push(format!("set hostname {} ; set static 1 ; ifopen ${{c}}", node.node));
    // The second round outlasts a switch port that forwards only after half a minute.
    let servers = servers_for(service, address);
    let round = servers.iter().take(SERVERS_MAX).map(|server| chain_command(&server.url()));
    for command in round.clone().chain(["sleep 20".to_owned()]).chain(round) {
        if commands.iter().map(|it| it.len() + 3).sum::<usize>() + command.len() + 9 <= SCRIPT_BYTES_MAX {
            commands.push(command);
        }
    }
    Some(commands.join(" ; ") + " ; exit 1")
}
