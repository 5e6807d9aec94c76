//! Points out the columns of an import that look like settings for network boot, but stay in `custom.*`.

use std::collections::BTreeSet;

use collective_inventory::Inventory;

/// Words in the name of a column, and the attribute that such a column usually holds.
const LOOKALIKES: [(&[&str], &str); 5] = [
    (&["mac", "macs", "macaddr", "macaddress", "hwaddr"], "net.hwaddr"),
    (&["netmask", "mask", "subnetmask", "prefixlen"], "net.ipv4_address"),
    (&["nameserver", "nameservers", "resolver", "resolvers", "dnsservers"], "dns.servers"),
    (&["gateway", "gw"], "net.ipv4_gateway"),
    (&["switchport", "swport"], "net.switchport"),
];

/// Returns a note for each such column, unless another one sets the attribute.
pub(super) fn notes_on_boot_columns(inventory: &Inventory) -> Vec<String> {
    let mut names = BTreeSet::new();
    names.extend(inventory.assignments.values().flatten().map(|(name, _)| name.as_str()));
    let mut notes = Vec::new();
    for name in &names {
        let Some(attribute) = name.strip_prefix("custom.").and_then(lookalike) else { continue };
        let last = attribute.rsplit('.').next().unwrap_or(attribute);
        if attribute == "net.ipv4_address" {
            notes.push(format!("{name} is not used for network boot; write the prefix length into {attribute}"));
        } else if !names.iter().any(|other| !other.starts_with("custom.") && other.ends_with(last)) {
            notes.push(format!(
                "{name} is not used for network boot; if it should be, map it: --column 'NAME={attribute}'"
            ));
        }
    }
    notes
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
    LOOKALIKES.iter().find(|(wanted, _)| wanted.iter().any(has)).map(|(_, attribute)| *attribute)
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
            ("bmc_mac", None),
        ] {
            assert_eq!(lookalike(name), expected, "{name}");
        }
    }
}
