//! Extracts what a DHCP request reveals about an unknown machine.

use collective_api::{Sighting, SightingKind};
use collective_nodes::identity::split_circuit_id;
use collective_nodes::schema::address::hardware_address;
use data_encoding::HEXLOWER;

use super::{HTTP_CLIENT, PXE_CLIENT, Request, code, subcode};
use crate::table::hwaddr_text;

impl Request<'_> {
    /// Describes the sender.
    pub(crate) fn sighting(&self) -> Sighting {
        let class = self.option(code::VENDOR_CLASS).unwrap_or_default();
        let is_boot = class.starts_with(PXE_CLIENT) || class.starts_with(HTTP_CLIENT);
        let description = match self.option(code::ARCHITECTURE) {
            None | Some([0, 0]) if is_boot => "BIOS".to_owned(),
            Some([0, 11 | 19]) => "UEFI arm64".to_owned(),
            Some(_) => "UEFI".to_owned(),
            None => text_of(class),
        };
        let (switch, switchport) = self.switch_port().unwrap_or_default();
        // Another DHCP server may be assigning an address to a BMC, by which a scan through a router recognizes it.
        let address = self.address_option(code::REQUESTED_ADDRESS).unwrap_or(self.packet.client_ip());
        Sighting {
            kind: if is_boot { SightingKind::Pxe } else { SightingKind::Dhcp },
            address: (!is_boot && !address.is_unspecified()).then_some(address.into()),
            hwaddr: hwaddr_text(self.hwaddr(), ":"),
            uuid: self.option(code::MACHINE_ID).and_then(uuid_of).unwrap_or_default(),
            description,
            switch,
            switchport,
            ..Sighting::default()
        }
    }

    /// Returns the switch and port that a relay added. The switch is its name if the relay gives one, or else an
    /// address.
    fn switch_port(&self) -> Option<(String, String)> {
        let circuit = match self.sub_option(code::RELAY_AGENT, subcode::CIRCUIT_ID)? {
            // The default of many switches: type, length, VLAN, module and port.
            [0, 4, _, _, module, port] => format!("{module}/{port}"),
            other => text_of(other),
        };
        let (named, port) = split_circuit_id(&circuit);
        let remote = self.sub_option(code::RELAY_AGENT, subcode::REMOTE_ID).map(|remote| match remote {
            [0, 6, mac @ ..] if mac.len() == 6 => HEXLOWER.encode(mac),
            [1, length, name @ ..] if usize::from(*length) == name.len() => text_of(name),
            other => text_of(other),
        });
        let switch = match (remote, named) {
            (Some(remote), Some(named)) if hardware_address(&remote).is_some() => named.to_owned(),
            (Some(remote), _) => remote,
            (None, Some(named)) => named.to_owned(),
            (None, None) => self.packet.relay_agent_ip().to_string(),
        };
        Some((switch, port.to_owned()))
    }
}

/// Returns printable bytes as text, and others in hexadecimal.
fn text_of(bytes: &[u8]) -> String {
    let text = bytes.strip_suffix(&[0]).unwrap_or(bytes);
    if text.iter().all(|byte| byte.is_ascii_graphic() || *byte == b' ') {
        String::from_utf8_lossy(text).into_owned()
    } else {
        HEXLOWER.encode(bytes)
    }
}

/// Formats the UUID in option 97. As in SMBIOS, its first three fields are little-endian.
fn uuid_of(option: &[u8]) -> Option<String> {
    let mut bytes = <[u8; 16]>::try_from(option.strip_prefix(&[0])?).ok()?;
    for field in [0..4, 4..6, 6..8] {
        bytes[field].reverse();
    }
    Some([0..4, 4..6, 6..8, 8..10, 10..16].map(|field| HEXLOWER.encode(&bytes[field])).join("-"))
}
