//! Merges the entries of nodes into the text of a hosts file.
//!
//! A line loses the names that the entries have for its address family, and an entry takes the place of the first line
//! that had one of its names. Everything else stays.

use collective_api::{Note, Notes};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The width of the column of addresses, which is that of the longest IPv6 address.
const ADDRESS_WIDTH: usize = 39;
/// The names that distributions give to the loopback and multicast addresses.
const LOCAL_NAMES: [&str; 9] = [
    "localhost",
    "localhost4",
    "localhost6",
    "ip6-localhost",
    "ip6-loopback",
    "ip6-localnet",
    "ip6-mcastprefix",
    "ip6-allnodes",
    "ip6-allrouters",
];

/// One address of a node.
pub(super) struct Entry {
    pub(super) node: String,
    pub(super) address: IpAddr,
    pub(super) names: Vec<String>,
}

/// The hosts whose lines are never changed: localhost and the members.
pub(super) struct Reserved(BTreeSet<String>);

/// A line with an address.
struct Line<'a> {
    address: IpAddr,
    typed_address: &'a str,
    names: Vec<&'a str>,
    /// The comment with its `#`, or nothing.
    comment: &'a [u8],
}

impl Reserved {
    pub(super) fn new<'a>(members: impl Iterator<Item = &'a str>) -> Self {
        Self(members.chain(LOCAL_NAMES).map(first_label).collect())
    }

    fn has(&self, name: &str) -> bool {
        self.0.contains(&first_label(name))
    }

    /// Returns whether a node may have a name. A member may be a node too.
    pub(super) fn allows(&self, name: &str, node: &str) -> bool {
        let label = first_label(name);
        !self.has(name) || label == first_label(node) && !LOCAL_NAMES.contains(&label.as_str())
    }
}

fn first_label(name: &str) -> String {
    name.split('.').next().unwrap_or_default().to_ascii_lowercase()
}

impl<'a> Line<'a> {
    /// Parses a line without its end. A comment may have any encoding.
    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (fields, comment) = bytes.split_at(bytes.iter().position(|byte| *byte == b'#').unwrap_or(bytes.len()));
        let mut fields = std::str::from_utf8(fields).ok()?.split_whitespace();
        let typed_address = fields.next()?;
        Some(Self { address: typed_address.parse().ok()?, typed_address, names: fields.collect(), comment })
    }

    fn provides(&self, entry: &Entry) -> bool {
        let has = |name: &String| self.names.iter().any(|own| own.eq_ignore_ascii_case(name));
        self.address == entry.address && entry.names.iter().all(has)
    }
}

impl Entry {
    fn text(&self) -> String {
        format!("{:<ADDRESS_WIDTH$} {}", self.address.to_string(), self.names.join(" "))
    }
}

/// Returns what a resolver looks up: the address family, and the name without its spelling.
fn key(address: IpAddr, name: &str) -> (bool, String) {
    (address.is_ipv6(), name.trim_end_matches('.').to_ascii_lowercase())
}

/// Returns the new content of the file.
pub(super) fn merge(old: &[u8], entries: &[Entry], reserved: &Reserved) -> Vec<u8> {
    let mut entries_by_name: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (index, entry) in entries.iter().enumerate() {
        entry.names.iter().for_each(|name| entries_by_name.entry(key(entry.address, name)).or_default().push(index));
    }

    let mut unwritten: BTreeSet<usize> = (0..entries.len()).collect();
    let mut lines: Vec<Vec<u8>> = Vec::new();
    for bytes in old.split_inclusive(|byte| *byte == b'\n').map(|line| line.strip_suffix(b"\n").unwrap_or(line)) {
        let Some(line) = Line::parse(bytes) else {
            lines.push(bytes.to_vec());
            continue;
        };
        let entries_of = |name: &&str| entries_by_name.get(&key(line.address, name));
        let named: Vec<usize> = line.names.iter().filter_map(entries_of).flatten().copied().collect();
        if named.is_empty() || line.names.iter().any(|name| reserved.has(name)) {
            for index in named.iter().filter(|index| line.provides(&entries[**index])) {
                unwritten.remove(index);
            }
            lines.push(bytes.to_vec());
            continue;
        }

        let mut replacement = Vec::new();
        let candidates = named.into_iter().filter(|index| unwritten.contains(index));
        if let Some(index) = candidates.min_by_key(|index| entries[*index].address != line.address) {
            unwritten.remove(&index);
            replacement.push(entries[index].text().into_bytes());
        }
        let others: Vec<_> = line.names.iter().filter(|name| entries_of(name).is_none()).copied().collect();
        if !others.is_empty() {
            replacement.push(format!("{} {}", line.typed_address, others.join(" ")).into_bytes());
        }
        match replacement.last_mut() {
            _ if line.comment.is_empty() => {}
            Some(last) => last.extend([b" ", line.comment].concat()),
            None => replacement.push(line.comment.to_vec()),
        }
        lines.extend(replacement);
    }

    lines.extend(unwritten.into_iter().map(|index| entries[index].text().into_bytes()));
    lines.into_iter().flat_map(|line| line.into_iter().chain(*b"\n")).collect()
}

/// Returns a warning for each entry that a merged file does not resolve as intended, because an earlier line of
/// localhost or a member has its name, or because another node has its address.
pub(super) fn conflicts(merged: &[u8], entries: &[Entry]) -> Notes {
    let mut resolved = BTreeMap::new();
    for line in merged.split(|byte| *byte == b'\n').filter_map(Line::parse) {
        for name in line.names {
            resolved.entry(key(line.address, name)).or_insert(line.address);
        }
    }
    let mut intended = BTreeSet::new();
    for entry in entries {
        intended.extend(entry.names.iter().map(|name| (key(entry.address, name), entry.address)));
    }

    let mut warnings = Notes::new();
    let mut owners = BTreeMap::new();
    for Entry { node, address, names } in entries {
        for name in names {
            let key = key(*address, name);
            if let Some(&first) = resolved.get(&key)
                && !intended.contains(&(key, first))
            {
                let cause = "the lines of localhost and members are never changed, so edit that line";
                warnings.push(Note::caution(format!(
                    "{node}: {name} still resolves to {first} instead of {address}; {cause}"
                )));
                break;
            }
        }

        let owner = *owners.entry(address).or_insert(node);
        if owner != node {
            warnings.push(Note::caution(format!("{node}: {address} is also the address of {owner}")));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses entries of the form `ADDRESS NAME...`.
    fn entries_of(texts: &[&str]) -> Vec<Entry> {
        let entry = |text: &&str| {
            let line = Line::parse(text.as_bytes()).expect("an entry");
            let names = line.names.iter().map(|&name| name.to_owned()).collect();
            Entry { node: line.names[0].to_owned(), address: line.address, names }
        };
        texts.iter().map(entry).collect()
    }

    fn reserved() -> Reserved {
        Reserved::new(["mgt1", "mgt2.example.org"].into_iter())
    }

    /// Merges entries, checks that a repetition changes nothing, and removes the padding.
    fn merged(old: &[u8], entries: &[&str]) -> String {
        let entries = entries_of(entries);
        let reserved = reserved();
        let new = merge(old, &entries, &reserved);
        assert_eq!(merge(&new, &entries, &reserved), new);
        String::from_utf8_lossy(&new).split(' ').filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn an_entry_replaces_the_lines_of_its_names_in_its_address_family() {
        let old = b"# caf\xe9\n10.0.0.9 N1 # old\n\nfd00::1 n1\n10.0.0.8 n1.lan.\n10.0.1.1\tn1-bmc";
        let new = "# caf\u{fffd}\n10.0.0.1 n1 n1.lan # old\n\nfd00::1 n1\n10.0.1.1\tn1-bmc\n10.0.0.2 n2\n";
        assert_eq!(merged(old, &["10.0.0.1 n1 n1.lan", "10.0.0.2 n2"]), new);
    }

    #[test]
    fn other_hosts_keep_their_names_and_addresses() {
        let old = b"10.0.0.1 printer\n10.0.0.7 nfs n1\n";
        assert_eq!(merged(old, &["10.0.0.1 n1"]), "10.0.0.1 printer\n10.0.0.1 n1\n10.0.0.7 nfs\n");
    }

    #[test]
    fn the_lines_of_localhost_and_members_stay() {
        let old = "127.0.0.1 localhost n1\n10.0.0.100 mgt1.lan mgt1\n";
        assert_eq!(merged(old.as_bytes(), &["10.0.0.100 mgt1"]), old);
        let entries = ["127.0.0.1 n2", "10.0.0.1 n1", "10.0.9.100 mgt1"];
        assert_eq!(merged(old.as_bytes(), &entries), format!("{old}{}\n", entries.join("\n")));
    }

    #[test]
    fn a_line_stays_wherever_it_has_a_reserved_name_and_a_warning_says_so() {
        let reserved_names = LOCAL_NAMES.into_iter().chain(["LocalHost.localdomain", "mgt1", "MGT2", "mgt2.lan"]);
        for name in reserved_names {
            for names in [format!("{name} n1 nfs"), format!("n1 {name} nfs"), format!("nfs n1 {name}")] {
                let old = format!("10.0.0.9 {names}\n10.0.0.8 n2\n");
                let entries = ["10.0.0.1 n1", "10.0.0.2 n2"];
                let new = merged(old.as_bytes(), &entries);
                assert_eq!(new, format!("10.0.0.9 {names}\n10.0.0.2 n2\n10.0.0.1 n1\n"));

                let warnings = conflicts(new.as_bytes(), &entries_of(&entries)).lines();
                assert!(
                    matches!(&warnings[..], [only] if only.contains("n1 still resolves to 10.0.0.9")),
                    "{warnings:?}"
                );
            }
        }
    }

    #[test]
    fn a_line_that_has_only_some_names_of_an_entry_does_not_replace_it() {
        let old = "10.0.0.100 mgt1\n";
        assert_eq!(merged(old.as_bytes(), &["10.0.0.100 mgt1 mgt1.lan"]), format!("{old}10.0.0.100 mgt1 mgt1.lan\n"));
    }

    #[test]
    fn a_line_loses_each_name_that_an_entry_has() {
        let new = merged(b"10.0.0.7 nfs n1 www n2\n", &["10.0.0.1 n1", "10.0.0.2 alias n2"]);
        assert_eq!(new, "10.0.0.1 n1\n10.0.0.7 nfs www\n10.0.0.2 alias n2\n");
    }

    #[test]
    fn only_a_renumbered_member_and_a_shared_address_cause_warnings() {
        let warnings = |entries: &[&str]| {
            let entries = entries_of(entries);
            conflicts(&merge(b"10.0.0.100 mgt1\n10.0.0.9 n1\n", &entries, &reserved()), &entries).lines()
        };
        let calm = ["10.0.9.100 mgt1", "10.0.0.100 mgt1", "fd00::1 mgt1", "10.0.0.1 n1", "10.1.0.1 n1"];
        assert_eq!(warnings(&calm), [""; 0]);
        assert!(warnings(&["10.0.9.100 mgt1"]).concat().contains("mgt1 still resolves to 10.0.0.100"));
        assert_eq!(
            warnings(&["10.0.0.1 n1", "10.0.0.2 n2", "10.0.0.1 n3"]),
            ["! n3: 10.0.0.1 is also the address of n1"]
        );
    }

    #[test]
    fn a_name_may_have_several_addresses() {
        assert_eq!(merged(b"10.1.0.1 n1\n", &["10.0.0.1 n1", "10.1.0.1 n1"]), "10.1.0.1 n1\n10.0.0.1 n1\n");
    }

    #[test]
    fn only_a_member_itself_may_have_its_name() {
        let reserved = reserved();
        assert!(reserved.allows("mgt2", "mgt2.example.org") && !reserved.allows("mgt2", "mgt1"));
        assert!(LOCAL_NAMES.iter().all(|name| !reserved.allows(name, name) && !reserved.allows(name, "n1")));
        assert!(reserved.allows("mgt1.lan", "mgt1") && reserved.allows("mgt1-bmc", "n1"));
        assert!(!reserved.allows("MGT1.lan", "n1") && !reserved.allows("localhost", "localhost"));
    }
}
