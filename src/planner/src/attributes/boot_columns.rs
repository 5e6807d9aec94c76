//! Points out the columns of an import that look like settings for network boot, but stay in `custom.*`.

use std::collections::BTreeSet;

use collective_import::Inventory;

/// Words in the name of a column, and the attribute that such a column usually holds. The first match counts.
const LOOKALIKES: [(&[&str], &str); 6] = [
    (&["netmask", "mask", "subnetmask", "prefixlen"], "net.ipv4_address"),
    (&["gateway", "gw"], "net.ipv4_gateway"),
    (&["mac", "macs", "macaddr", "macaddress", "hwaddr", "ethernetaddress"], "net.hwaddr"),
    (&["nameserver", "nameservers", "resolver", "resolvers", "dns"], "dns.servers"),
    (&["switchport", "swport", "torport"], "net.switchport"),
    (&["switch", "tor"], "net.switch"),
];

/// Returns a note for each such column, unless the import has the setting from elsewhere.
pub(crate) fn notes_on_boot_columns(inventory: &Inventory) -> Vec<String> {
    let mut names = BTreeSet::new();
    names.extend(inventory.assignments.values().flatten().map(|(name, _)| name.as_str()));
    let mut notes = Vec::new();
    for name in &names {
        let advice = match name.strip_prefix("custom.").and_then(lookalike) {
            None => continue,
            Some("net.ipv4_address") if has_prefix_lengths(inventory) => continue,
            Some("net.ipv4_address") => "write the prefix length into net.ipv4_address".to_owned(),
            Some("net.hwaddr") if names.contains("net.hwaddr") => {
                "for another NIC: --column 'COLUMN=net.NIC.hwaddr'".to_owned()
            }
            Some(attribute) if names.contains(attribute) => continue,
            Some(attribute) => format!("to use it: --column 'COLUMN={attribute}'"),
        };
        notes.push(format!("{name} is not used for network boot; {advice}"));
    }
    notes
}

fn has_prefix_lengths(inventory: &Inventory) -> bool {
    let mut values = inventory.assignments.values().flatten();
    values.any(|(name, value)| name.as_str().ends_with("ipv4_address") && value.contains('/'))
}

/// Returns the attribute that a name, or two neighbouring words of it, suggest.
fn lookalike(name: &str) -> Option<&'static str> {
    let name = name.to_ascii_lowercase();
    let words: Vec<_> = name.split(|letter: char| !letter.is_ascii_alphabetic()).filter(|it| !it.is_empty()).collect();
    // The BMC's own network is not that of the boot.
    if words.iter().any(|word| ["bmc", "ipmi", "idrac", "ilo"].contains(word)) {
        return None;
    }
    let pairs: Vec<_> = words.windows(2).map(<[_]>::concat).collect();
    let has = |wanted: &&str| words.contains(wanted) || pairs.iter().any(|pair| pair == wanted);
    let (_, attribute) = LOOKALIKES.iter().find(|(wanted, _)| wanted.iter().any(has))?;
    // The MAC address of a gateway, and a DNS name, are other things.
    let is_other = matches!(*attribute, "net.ipv4_gateway" if has(&"mac"))
        || matches!(*attribute, "dns.servers" if has(&"dnsname"));
    (!is_other).then_some(attribute)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_recognized_by_whole_words() {
        for (name, expected) in [
            ("prov_mac1", Some("net.hwaddr")),
            ("tor_switch_port", Some("net.switchport")),
            ("Name-Servers", Some("dns.servers")),
            ("machine", None),
            ("Gateway_MAC", None),
            ("bmc_mac", None),
        ] {
            assert_eq!(lookalike(name), expected, "{name}");
        }
    }
}
