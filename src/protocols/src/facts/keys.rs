//! Converts a member's published metadata (`Facts`) to and from gossip key-value pairs.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use collective_nodes::secrets::PublicKey;
use collective_types::identity::MemberId;
use collective_types::quorum::Standing;
use collective_types::roster::{MEMBERS_MAX, Version};
use data_encoding::HEXLOWER;

use crate::facts::{Facts, SalvageReport, kept_names};
use crate::fitness::KEY_PREFIX;

/// Bytes in the longest value. A value near 64 KiB would block all later keys of its member forever.
pub const VALUE_BYTES_MAX: usize = 512;
/// How many addresses are published. A member with more publishes the first ones.
pub const ADDRESSES_MAX: usize = 8;

/// The prefix of a suspected member's ID.
const SUSPICION: &str = "sus.";
/// The state of a member that is about to leave or stop.
const LEAVING: &str = "leaving";
/// The state of a member whose store rejects writes.
const STORES_NOTHING: &str = "stores-nothing";
/// The key that marks a member whose disk was rolled back. Other members omit it.
const OLD_DISK: &str = "old-disk";
/// The key that marks a member that has lost data. Other members omit it.
const REFILLING: &str = "refilling";
/// The key of a [`SalvageReport`]: its rounds and its two flags. Members that have lost nothing omit it.
const SALVAGE: &str = "salvage";
/// The key of the local setup. It is missing if the member reports none.
const SETUP: &str = "setup";
/// Set after all other keys, so a record that has it is complete.
const INCARNATION: &str = "inc";

impl Facts {
    /// Returns the keys and values to publish. The key that completes the record comes last.
    pub fn to_keys(&self) -> Vec<(String, String)> {
        let mut addresses = self.addresses.clone();
        addresses.truncate(ADDRESSES_MAX);
        let addresses: Vec<_> = addresses.iter().map(SocketAddr::to_string).collect();
        let state = match (self.leaving, self.stores_nothing) {
            (true, _) => LEAVING,
            (false, true) => STORES_NOTHING,
            (false, false) => "running",
        };

        // Every record has these keys.
        let mut keys = vec![
            ("addr", addresses.join(",")),
            ("epoch", self.version.to_string()),
            ("manages", self.manages.to_string()),
            ("names", join_within_limit(&self.names)),
            ("root", HEXLOWER.encode(&self.root)),
            ("sees", truncate_value(&self.sees)),
            ("software", truncate_value(&self.software)),
            ("standing", word(self.standing).to_owned()),
            ("state", state.to_owned()),
            ("view", HEXLOWER.encode(&self.view)),
            ("wire", format!("{}-{}", self.wire.0, self.wire.1)),
        ];

        // These are published only where they apply, which keeps the usual record small.
        if self.files != [0; 8] {
            keys.push(("files", HEXLOWER.encode(&self.files)));
        }
        if !self.setup.is_empty() {
            let items = self.setup.iter().filter(|(item, _)| !item.starts_with(KEY_PREFIX));
            let items: Vec<_> = items.map(|(item, has)| format!("{item}={}", u8::from(*has))).collect();
            keys.push((SETUP, join_within_limit(&items)));
        }
        keys.extend(self.condition_keys().map(|(key, value)| (key, truncate_value(value))));
        if self.has_old_disk {
            keys.push((OLD_DISK, "1".to_owned()));
        }
        if self.is_refilling {
            keys.push((REFILLING, "1".to_owned()));
        }
        if let Some(SalvageReport { rounds, is_busy, had_unmerged_changes }) = self.salvage {
            keys.push((SALVAGE, format!("{rounds},{is_busy},{had_unmerged_changes}")));
        }
        if let Some(session) = self.session {
            keys.push(("session", session.to_string()));
        }
        if let Some(PublicKey(key)) = self.public_key {
            keys.push(("key", HEXLOWER.encode(&key)));
        }

        // Each suspicion has its own key, so that it can be withdrawn alone. The incarnation completes the record.
        let mut keys: Vec<_> = keys.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        keys.extend(self.suspicions.iter().map(|(id, incarnation)| (suspicion_key(*id), incarnation.to_string())));
        keys.push((INCARNATION.to_owned(), self.incarnation.to_string()));
        keys
    }

    /// Reads a record back; returns `None` if it is not complete yet. Values that cannot be read keep their defaults: a
    /// later version may write them differently, and one odd fact must not hide the others.
    pub fn from_keys<'a>(keys: impl Iterator<Item = (&'a str, &'a str)>) -> Option<Self> {
        let mut facts = Self::default();
        let mut is_complete = false;
        for (key, value) in keys.filter(|(_, value)| value.len() <= VALUE_BYTES_MAX) {
            match key {
                "addr" => {
                    facts.addresses = value.split(',').filter_map(|it| it.parse().ok()).take(ADDRESSES_MAX).collect();
                }
                "names" => facts.names = kept_names(&value.split(',').map(str::to_owned).collect::<Vec<_>>()),
                "epoch" => facts.version = read_version(value).unwrap_or_default(),
                "files" => facts.files = read_hash(value).unwrap_or_default(),
                "root" => facts.root = read_hash(value).unwrap_or_default(),
                "view" => facts.view = read_hash(value).unwrap_or_default(),
                "sees" => value.clone_into(&mut facts.sees),
                "manages" => facts.manages = value.parse().unwrap_or_default(),
                "session" => facts.session = value.parse().ok(),
                "key" => facts.public_key = read_key(value),
                "software" => value.clone_into(&mut facts.software),
                "standing" => facts.standing = read_standing(value),
                "state" => (facts.leaving, facts.stores_nothing) = (value == LEAVING, value == STORES_NOTHING),
                SETUP => facts.setup.extend(read_setup(value)),
                _ if key.starts_with(KEY_PREFIX) => {
                    facts.setup.insert(format!("{key} {value}"), true);
                }
                OLD_DISK => facts.has_old_disk = value == "1",
                REFILLING => facts.is_refilling = value == "1",
                SALVAGE => facts.salvage = read_salvage(value),
                "wire" => facts.wire = read_wire(value).unwrap_or_default(),
                // This key is published last, so the others have arrived.
                INCARNATION => {
                    facts.incarnation = value.parse().ok()?;
                    is_complete = true;
                }
                // Any other key is a suspicion, or comes from a later release and is ignored.
                _ => {
                    let accused = key.strip_prefix(SUSPICION).and_then(|id| id.parse().ok());
                    if let Some((accused, incarnation)) = accused.zip(value.parse().ok())
                        && facts.suspicions.len() < MEMBERS_MAX
                    {
                        facts.suspicions.insert(accused, incarnation);
                    }
                }
            }
        }
        is_complete.then_some(facts)
    }

    /// Returns the items of the member's condition. Each has a key of its own, because their details are long.
    fn condition_keys(&self) -> impl Iterator<Item = (&str, &str)> {
        self.setup.keys().filter(|item| item.starts_with(KEY_PREFIX)).filter_map(|item| item.split_once(' '))
    }

    /// Returns the keys among `published` that no longer hold.
    pub fn withdrawn<'a>(&self, published: impl Iterator<Item = &'a str>) -> Vec<String> {
        let standing: BTreeSet<_> = self.suspicions.keys().map(|id| suspicion_key(*id)).collect();
        let is_over = |key: &&str| match *key {
            OLD_DISK => !self.has_old_disk,
            REFILLING => !self.is_refilling,
            SALVAGE => self.salvage.is_none(),
            SETUP => self.setup.is_empty(),
            key if key.starts_with(KEY_PREFIX) => self.condition_keys().all(|(current, _)| current != key),
            key => key.starts_with(SUSPICION) && !standing.contains(key),
        };
        published.filter(is_over).map(str::to_owned).collect()
    }
}

const fn word(standing: Standing) -> &'static str {
    match standing {
        Standing::Isolated => "isolated",
        Standing::Rejoining => "rejoining",
        Standing::Seated => "seated",
    }
}

/// Reads a standing. An unknown word from a later version counts as the lowest one.
fn read_standing(text: &str) -> Standing {
    match text {
        "seated" => Standing::Seated,
        "rejoining" => Standing::Rejoining,
        _ => Standing::Isolated,
    }
}

fn suspicion_key(accused: MemberId) -> String {
    format!("{SUSPICION}{accused}")
}

/// Joins as many names as fit into a value.
fn join_within_limit(names: &[String]) -> String {
    let mut text = String::new();
    for name in names.iter().filter(|name| !name.contains(',')) {
        if text.len() + 1 + name.len() <= VALUE_BYTES_MAX {
            if !text.is_empty() {
                text.push(',');
            }
            text.push_str(name);
        }
    }
    text
}

/// Truncates a text to what fits into a value, at a character boundary.
fn truncate_value(text: &str) -> String {
    let fits = |(at, character): &(usize, char)| at + character.len_utf8() <= VALUE_BYTES_MAX;
    text.char_indices().take_while(fits).map(|(_, character)| character).collect()
}

fn read_setup(text: &str) -> BTreeMap<String, bool> {
    let read_item = |item: &str| match item.split_once('=')? {
        (name, "0") => Some((name.to_owned(), false)),
        (name, "1") => Some((name.to_owned(), true)),
        _ => None,
    };
    text.split(',').filter_map(read_item).collect()
}

fn read_version(text: &str) -> Option<Version> {
    let (generation, epoch) = text.split_once('.')?;
    Some(Version { generation: generation.parse().ok()?, epoch: epoch.parse().ok()? })
}

fn read_hash(text: &str) -> Option<[u8; 8]> {
    HEXLOWER.decode(text.as_bytes()).ok()?.try_into().ok()
}

fn read_key(text: &str) -> Option<PublicKey> {
    Some(PublicKey(HEXLOWER.decode(text.as_bytes()).ok()?.try_into().ok()?))
}

fn read_salvage(text: &str) -> Option<SalvageReport> {
    let mut fields = text.split(',');
    Some(SalvageReport {
        rounds: fields.next()?.parse().ok()?,
        is_busy: fields.next()?.parse().ok()?,
        had_unmerged_changes: fields.next()?.parse().ok()?,
    })
}

fn read_wire(text: &str) -> Option<(u16, u16)> {
    let (oldest, newest) = text.split_once('-')?;
    Some((oldest.parse().ok()?, newest.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use collective_types::identity::SessionId;

    use super::*;

    fn sample() -> Facts {
        Facts {
            addresses: vec!["192.0.2.1:4711".parse().expect("an address"), "[2001:db8::1]:4711".parse().expect("one")],
            names: vec!["mgt1.example.org:4711".to_owned(), "mgt1:4711".to_owned()],
            software: "0.1.0".to_owned(),
            wire: (1, 3),
            incarnation: 17,
            leaving: true,
            stores_nothing: false,
            has_old_disk: true,
            is_refilling: true,
            salvage: Some(SalvageReport { rounds: 2, is_busy: false, had_unmerged_changes: true }),
            files: [7; 8],
            setup: BTreeMap::from([("boot".to_owned(), false), ("http".to_owned(), true)]),
            root: [1, 2, 3, 4, 5, 6, 7, 255],
            view: [9; 8],
            sees: "A2SD".to_owned(),
            version: Version { generation: 1, epoch: 9 },
            standing: Standing::Seated,
            manages: 1_200,
            suspicions: BTreeMap::from([(MemberId([3; 16]), 4), (MemberId([9; 16]), 0)]),
            session: Some(SessionId([8; 8])),
            public_key: Some(PublicKey([5; 32])),
        }
    }

    fn read(keys: &[(String, String)]) -> Option<Facts> {
        Facts::from_keys(keys.iter().map(|(key, value)| (key.as_str(), value.as_str())))
    }

    #[test]
    fn facts_round_trip_through_gossip_keys() {
        assert_eq!(read(&sample().to_keys()), Some(sample()));
        assert_eq!(read(&Facts::default().to_keys()), Some(Facts::default()));
        let full = Facts { leaving: false, stores_nothing: true, ..sample() };
        assert_eq!(read(&full.to_keys()), Some(full));
    }

    #[test]
    fn a_record_without_its_last_key_is_not_read() {
        let keys = sample().to_keys();
        for end in 0..keys.len() {
            assert_eq!(read(&keys[..end]), None);
        }
    }

    #[test]
    fn invalid_values_leave_the_other_facts_readable() {
        let mut keys = sample().to_keys();
        for (key, value) in &mut keys {
            if key != INCARNATION {
                *value = "\u{1F980} odd".to_owned();
            }
        }
        keys.push(("sus.nobody".to_owned(), "1".to_owned()));
        keys.push(("from a later version".to_owned(), "1".to_owned()));
        let facts = read(&keys).expect("whole");
        assert_eq!(facts.incarnation, 17);
        assert!(facts.suspicions.is_empty() && facts.addresses.is_empty() && facts.session.is_none());
    }

    #[test]
    fn a_value_never_exceeds_its_limit() {
        let long = "\u{1F980}".repeat(300);
        let mut facts = Facts { software: long.clone(), sees: long, ..sample() };
        facts.names = vec![format!("{}:7461", "a".repeat(200)); 9];
        facts.addresses = vec!["[2001:db8:1111:2222:3333:4444:5555:6666%4294967295]:65535".parse().expect("one"); 50];
        for (key, value) in facts.to_keys() {
            assert!(value.len() <= VALUE_BYTES_MAX, "{key} has {}", value.len());
        }
        let huge = [(INCARNATION.to_owned(), "1".to_owned()), ("software".to_owned(), "x".repeat(VALUE_BYTES_MAX + 1))];
        assert_eq!(read(&huge).expect("whole").software, "");
    }

    #[test]
    fn the_keys_of_withdrawn_suspicions_are_found() {
        let keys = sample().to_keys();
        let mut facts = sample();
        facts.suspicions.remove(&MemberId([3; 16]));
        let withdrawn = facts.withdrawn(keys.iter().map(|(key, _)| key.as_str()));
        assert_eq!(withdrawn, [suspicion_key(MemberId([3; 16]))]);
        assert_eq!(Facts::default().withdrawn([SETUP, "root"].into_iter()), [SETUP]);
        assert_eq!(Facts::default().withdrawn([SALVAGE].into_iter()), [SALVAGE]);
    }

    #[test]
    fn a_salvage_report_is_read_only_if_all_its_fields_are_valid() {
        let busy = SalvageReport { rounds: 3, is_busy: true, had_unmerged_changes: false };
        assert_eq!(read_salvage("3,true,false"), Some(busy));
        for text in ["", "3", "3,true", "x,true,false", "3,1,false", "3,true,0"] {
            assert_eq!(read_salvage(text), None, "{text}");
        }
    }
}
