//! Tests of the LAN configuration parameters: what is read, and in which order they are written.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use collective_types::bmc::network::{PendingChange, Stored};
use serde_json::{Value, json};

use super::{Fake, PASSWORD, environment};
use crate::ipmi::lan::{read, write};
use crate::network::bench::settings;
use crate::{Access, CommandError};

pub(super) const CHANNEL: u8 = 2;
const LOCK: u8 = 0;
const SOURCE: u8 = 4;
const VLAN: u8 = 20;

/// The LAN channel of the fake BMC. It answers whatever its address is.
#[derive(Clone, Debug, Default)]
pub(super) struct Channel {
    parameters: BTreeMap<u8, Vec<u8>>,
    /// The beginning of the writes that it ignores, and their completion code.
    ignores: Option<(&'static str, u8)>,
    /// Whether the next request to release the lock has no effect.
    keeps_lock_once: bool,
    writes: Vec<String>,
}

impl Channel {
    fn new(text: &str) -> Self {
        let settings = settings(text);
        let parameters = BTreeMap::from([
            (LOCK, vec![0]),
            (3, settings.address.octets().to_vec()),
            (SOURCE, vec![1 + u8::from(settings.dhcp)]),
            (5, vec![2, 0, 0, 0, 0, 10]),
            (6, settings.netmask().octets().to_vec()),
            (12, settings.gateway.unwrap_or(Ipv4Addr::UNSPECIFIED).octets().to_vec()),
            (VLAN, settings.vlan.map_or(0, |id| id | 0x8000).to_le_bytes().to_vec()),
        ]);
        Self { parameters, ..Self::default() }
    }

    fn with(mut self, parameter: u8, value: &[u8]) -> Self {
        self.parameters.insert(parameter, value.to_vec());
        self
    }

    /// Responds to Set (1) and Get (2) LAN Configuration Parameters.
    pub(super) fn answer(&mut self, command: u8, data: &[u8]) -> (u8, Vec<u8>) {
        match (command, data) {
            (1, [CHANNEL, parameter, value @ ..]) => (self.set(*parameter, value), Vec::new()),
            (2, [CHANNEL, parameter, ..]) => (0, [&[0x11][..], &self.parameters[parameter][..]].concat()),
            _ => (0xcc, Vec::new()),
        }
    }

    fn set(&mut self, parameter: u8, value: &[u8]) -> u8 {
        let dotted = value.iter().map(u8::to_string).collect::<Vec<_>>().join(".");
        let name = match (parameter, value) {
            (LOCK, [state]) => ["unlock", "lock", "commit"][usize::from(*state)].to_owned(),
            (SOURCE, [1]) => "static".to_owned(),
            (SOURCE, [2]) => "dhcp".to_owned(),
            (VLAN, [id, 0x80]) => format!("vlan={id}"),
            (VLAN, [0, 0]) => "untagged".to_owned(),
            (3, _) => format!("address={dotted}"),
            (6, _) => format!("mask={dotted}"),
            (12, _) => format!("gateway={dotted}"),
            _ => format!("{parameter}={dotted}"),
        };
        self.writes.push(name.clone());
        if let Some((_, status)) = self.ignores.filter(|(ignored, _)| name.starts_with(*ignored)) {
            return status;
        }
        let keeps_lock = name == "commit" || name == "unlock" && std::mem::take(&mut self.keeps_lock_once);
        if !keeps_lock {
            self.parameters.insert(parameter, value.to_vec());
        }
        0
    }
}

fn start(lan: Channel) -> (Access, Arc<Mutex<Fake>>) {
    let (port, fake) = Fake { lan, ..Fake::default() }.start();
    let mut access = Access::read(environment(port, PASSWORD)).expect("a good environment");
    access.timeouts.machine = Duration::ZERO;
    access.timeouts.recovery = Duration::ZERO;
    access.timeouts.pause = Duration::ZERO;
    (access, fake)
}

fn writes(fake: &Mutex<Fake>) -> String {
    fake.lock().expect("no panic").lan.writes.join(" ")
}

#[test]
fn the_settings_are_read_from_the_connected_channel() {
    for text in ["127.0.0.1/8", "10.0.1.5/24, gateway 10.0.1.1, VLAN 7, DHCP"] {
        let found = read(&start(Channel::new(text)).0).expect("it answers");
        assert_eq!(found.settings, settings(text));
        assert_eq!(found.mac.as_deref(), Some("02:00:00:00:00:0a"));
        assert_eq!(found.connected.is_some(), found.settings.address.is_loopback());
    }
    let read_with = |parameter, value: &[u8]| {
        read(&start(Channel::new("10.0.1.5/24").with(parameter, value)).0).expect("it answers")
    };
    assert_eq!(read_with(VLAN, &[7, 0]).settings.vlan, None, "it is disabled");
    assert_eq!(read_with(VLAN, &[0, 0x80]).settings.vlan, None);
    assert!(!read_with(SOURCE, &[3]).settings.dhcp, "the BIOS has set the address");
    assert_eq!([0, 1, 2].map(|state| read_with(LOCK, &[state]).is_locked), [false, true, false]);
}

#[test]
fn only_what_changes_is_written_and_the_address_comes_last() {
    let pins_lease = "mask=255.0.0.0 gateway=10.0.0.1 address=10.0.0.5 static";
    for (current, to, expected) in [
        ("10.0.0.5/8, gateway 10.0.0.1, VLAN 7", "10.0.0.9/8, gateway 10.0.0.1, VLAN 7", "address=10.0.0.9"),
        (
            "10.0.0.5/8",
            "10.0.0.9/16, gateway 10.0.0.1, VLAN 7",
            "mask=255.255.0.0 gateway=10.0.0.1 vlan=7 address=10.0.0.9",
        ),
        ("10.0.0.5/8, gateway 10.0.0.1, VLAN 7", "10.0.0.5/8", "gateway=0.0.0.0 untagged address=10.0.0.5"),
        ("10.0.0.5/8", "10.0.0.5/8, DHCP", "dhcp"),
        (
            "10.0.0.5/8, gateway 10.0.0.1, DHCP",
            "10.0.0.9/8, gateway 10.0.0.1",
            &format!("{pins_lease} mask=255.0.0.0 gateway=10.0.0.1 address=10.0.0.9"),
        ),
        (
            "10.0.0.5/8, DHCP",
            "10.0.0.5/8",
            "mask=255.0.0.0 gateway=0.0.0.0 address=10.0.0.5 static mask=255.0.0.0 address=10.0.0.5",
        ),
    ] {
        let (access, fake) = start(Channel::new(current));
        assert_eq!(write(&access, &settings(current), &settings(to)), Ok(()), "{current} to {to}");
        assert_eq!(writes(&fake), format!("lock {expected} commit unlock"), "{current} to {to}");
    }
}

#[test]
fn a_change_stops_without_a_commit_when_the_bmc_rejects_a_setting() {
    let (fixed, lease) = ("10.0.0.5/8", "10.0.0.5/8, DHCP");
    let pins_lease = "lock mask=255.0.0.0 gateway=0.0.0.0 address=10.0.0.5 static";
    for (current, rejected, expected, is_applied) in [
        (fixed, "mask", "lock mask=255.255.0.0 unlock".to_owned(), false),
        (fixed, "address", "lock mask=255.255.0.0 address=10.0.0.9 unlock".to_owned(), false),
        (lease, "static", format!("{pins_lease} unlock"), false),
        // The values of the lease are optional.
        (lease, "address=10.0.0.5", format!("{pins_lease} mask=255.255.0.0 address=10.0.0.9 commit unlock"), true),
    ] {
        let (access, fake) = start(Channel { ignores: Some((rejected, 0xcc)), ..Channel::new(current) });
        let result = write(&access, &settings(current), &settings("10.0.0.9/16"));
        assert_eq!(writes(&fake), expected);
        assert!(
            if is_applied { result.is_ok() } else { matches!(result, Err(CommandError::Refused(_))) },
            "{result:?}"
        );
    }
}

#[test]
fn without_a_lock_the_address_and_the_vlan_do_not_change_together() {
    const UNSUPPORTED: u8 = 0x80;
    const HELD_SINCE_A_RETRANSMISSION: u8 = 0x81;
    for (status, to, expected) in [
        (UNSUPPORTED, "10.0.0.9/8, VLAN 7", "lock"),
        (UNSUPPORTED, "10.0.0.9/8", "lock address=10.0.0.9"),
        (UNSUPPORTED, "10.0.0.5/8, VLAN 7", "lock vlan=7 address=10.0.0.5"),
        (HELD_SINCE_A_RETRANSMISSION, "10.0.0.9/8, VLAN 7", "lock vlan=7 address=10.0.0.9 commit unlock"),
    ] {
        let (access, fake) = start(Channel { ignores: Some(("lock", status)), ..Channel::new("10.0.0.5/8") });
        assert_eq!(write(&access, &settings("10.0.0.5/8"), &settings(to)).is_ok(), expected != "lock", "{to}");
        assert_eq!(writes(&fake), expected);
    }
}

#[test]
fn nothing_is_written_while_another_client_has_the_lock() {
    let (access, fake) = start(Channel::new("127.0.0.1/8").with(LOCK, &[1]));
    let is_locked_out = |error: CommandError| error.to_string().contains("another IPMI client");
    assert!(write(&access, &settings("127.0.0.1/8"), &settings("127.0.0.1/16")).is_err_and(is_locked_out));
    let mut storage = |_: Value| Ok(json!(Stored { host: access.host.clone(), pending: None }));
    assert!(crate::network::run(&["apply", "anyway"], &access, &mut storage).is_err_and(is_locked_out));
    assert_eq!(writes(&fake), "");
}

#[test]
fn the_lock_of_an_interrupted_change_commits_only_complete_settings() {
    let (old, new) = ("127.0.0.1/8", "127.0.0.1/16");
    let change = "lock mask=255.255.0.0 address=127.0.0.1 commit unlock";
    let slow = Channel { keeps_lock_once: true, ..Channel::new(old) };
    for (channel, expected, is_committed) in [
        (Channel::new(new), String::new(), true),
        (Channel::new(new).with(LOCK, &[1]), "commit unlock".to_owned(), true),
        (Channel::new(old).with(LOCK, &[1]), format!("unlock {change}"), true),
        (slow.clone(), format!("{change} commit unlock"), true),
        (Channel { ignores: Some(("mask", 0)), ..slow }, change.to_owned(), false),
    ] {
        let (access, fake) = start(channel);
        let pending = PendingChange { from: Ipv4Addr::LOCALHOST, mac: None, to: settings(new) };
        let stored = Stored { host: access.host.clone(), pending: Some(pending) };
        let mut has_committed = false;
        let mut storage = |step: Value| {
            has_committed |= step["step"] == "commit";
            Ok(json!(stored))
        };
        let result = crate::network::run(&["finish"], &access, &mut storage);
        assert_eq!(writes(&fake), expected, "{result:?}");
        assert_eq!((result.is_ok(), has_committed), (is_committed, is_committed), "{expected}");
    }
}
