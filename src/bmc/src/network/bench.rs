//! Redfish BMCs that can move between two loopback addresses, and the caller that stores their changes.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use collective_types::bmc::network::{Ipv4Settings, PendingChange, Step, Stored};
use data_encoding::BASE64;
use rustls::ServerConfig;
use serde_json::{Value, json};
use test_support::redfish::{Behavior, Request, Response, listen, self_signed};

use super::prefix_of;
use crate::{Access, CommandError, TIMEOUTS, Timeouts};

pub(super) const OLD: Ipv4Addr = Ipv4Addr::new(127, 77, 0, 2);
pub(super) const NEW: Ipv4Addr = Ipv4Addr::new(127, 77, 0, 3);
pub(super) const MAC: &str = "02:00:00:00:00:0a";
pub(super) const PASSWORD: &str = "right";

/// Parses settings as they are printed: `10.0.1.5/24, gateway 10.0.1.1, VLAN 7, DHCP`.
pub(crate) fn settings(text: &str) -> Ipv4Settings {
    let part = |name: &str| text.split(", ").find_map(|part| part.strip_prefix(name));
    let (address, prefix) = part("").and_then(|first| first.split_once('/')).expect("an address with a prefix");
    Ipv4Settings {
        address: address.parse().expect("an address"),
        prefix: prefix.parse().expect("a prefix length"),
        gateway: part("gateway ").map(|gateway| gateway.parse().expect("an address")),
        vlan: part("VLAN ").map(|id| id.parse().expect("a number")),
        dhcp: part("DHCP").is_some(),
    }
}

/// Handles a request for new settings, and returns the HTTP status.
pub(super) type OnPatch = fn(&mut Bmc, Ipv4Settings) -> u16;

#[derive(Clone, Copy)]
pub(super) struct Bmc {
    /// The address at which it answers.
    pub(super) address: Ipv4Addr,
    /// The settings that it reports.
    pub(super) settings: Ipv4Settings,
    pub(super) mac: &'static str,
    pub(super) password: &'static str,
    pub(super) has_pinned_certificate: bool,
    /// How many more connections it closes at once.
    pub(super) restarting_for: u32,
    pub(super) on_patch: OnPatch,
}

impl Bmc {
    /// Returns the node's own BMC.
    pub(super) fn at(address: Ipv4Addr) -> Self {
        Self {
            address,
            settings: settings(&format!("{address}/8")),
            mac: MAC,
            password: PASSWORD,
            has_pinned_certificate: true,
            restarting_for: 0,
            on_patch: |bmc, to| bmc.apply(to, 204),
        }
    }

    /// Returns a BMC that differs from the node's only by its MAC address.
    pub(super) fn other_at(address: Ipv4Addr) -> Self {
        Self { mac: "02:00:00:00:00:0b", ..Self::at(address) }
    }

    pub(super) fn apply(&mut self, to: Ipv4Settings, status: u16) -> u16 {
        self.address = to.address;
        self.settings = to;
        status
    }

    fn document(&self, path: &str) -> Option<Value> {
        let Ipv4Settings { address, gateway, vlan, dhcp, .. } = self.settings;
        match path.strip_prefix("/redfish/v1/")? {
            "Managers" => Some(json!({ "Members": [{ "@odata.id": "/redfish/v1/Managers/1" }] })),
            "Managers/1" => Some(json!({ "EthernetInterfaces": [{ "@odata.id": "/redfish/v1/eth0" }] })),
            "eth0" => Some(json!({
                "MACAddress": self.mac,
                "IPv4Addresses": [{ "Address": address, "SubnetMask": self.settings.netmask(), "Gateway": gateway }],
                "DHCPv4": { "DHCPEnabled": dhcp },
                "VLAN": { "VLANEnable": vlan.is_some(), "VLANId": vlan },
            })),
            _ => None,
        }
    }
}

/// Returns the static settings in the body of a PATCH request.
fn requested(body: &Value) -> Ipv4Settings {
    let field = |name: &str| body["IPv4Addresses"][0][name].as_str().and_then(|text| text.parse::<Ipv4Addr>().ok());
    Ipv4Settings {
        address: field("Address").expect("an address"),
        prefix: prefix_of(field("SubnetMask").expect("a mask")),
        gateway: field("Gateway"),
        vlan: body["VLAN"]["VLANId"].as_u64().map(|id| id as u16),
        dhcp: false,
    }
}

struct Segment {
    bmcs: Vec<Bmc>,
    /// Reserves the port that all BMCs use.
    reservation: UdpSocket,
    pinned: ServerConfig,
    listening: BTreeSet<Ipv4Addr>,
    events: Vec<&'static str>,
}

fn lock(segment: &Mutex<Segment>) -> MutexGuard<'_, Segment> {
    segment.lock().expect("no test panics while it holds the lock")
}

/// Starts a server at each address that a BMC has newly taken.
fn listen_for_bmcs(shared: &Arc<Mutex<Segment>>) {
    let mut guard = lock(shared);
    let Segment { bmcs, reservation, pinned, listening, .. } = &mut *guard;
    let port = reservation.local_addr().expect("it is bound").port();
    for bmc in bmcs.iter().filter(|bmc| listening.insert(bmc.address)) {
        let config = if bmc.has_pinned_certificate { pinned.clone() } else { self_signed(rustls::ALL_VERSIONS).0 };
        let server = Server { address: bmc.address, segment: Arc::clone(shared) };
        listen(&format!("{}:{port}", bmc.address), config, server);
    }
}

/// Serves the BMC that has its address.
struct Server {
    address: Ipv4Addr,
    segment: Arc<Mutex<Segment>>,
}

impl Server {
    fn answer(&self, request: &Request) -> (u16, Value) {
        let mut guard = lock(&self.segment);
        let Segment { bmcs, events, .. } = &mut *guard;
        let Some(bmc) = bmcs.iter_mut().find(|bmc| bmc.address == self.address) else { return (503, json!({})) };
        let login = format!("Basic {}", BASE64.encode(format!("admin:{}", bmc.password).as_bytes()));
        if request.header("authorization") != Some(login.as_str()) {
            if !request.is_anonymous() {
                events.push("denied");
            }
            return (401, json!({}));
        }
        if request.method == "PATCH" {
            events.push("send");
            let on_patch = bmc.on_patch;
            return (on_patch(bmc, requested(&request.body)), json!({}));
        }
        bmc.document(&request.path).map_or_else(|| (404, json!({})), |document| (200, document))
    }
}

impl Behavior for Server {
    fn is_full(&self) -> bool {
        let mut segment = lock(&self.segment);
        let Some(bmc) = segment.bmcs.iter_mut().find(|bmc| bmc.address == self.address) else { return true };
        let is_restarting = bmc.restarting_for > 0;
        bmc.restarting_for = bmc.restarting_for.saturating_sub(1);
        is_restarting
    }

    fn respond(&self, request: &Request, socket: &mut TcpStream) -> Option<Response> {
        let _ = socket.set_nodelay(true);
        let (status, body) = self.answer(request);
        listen_for_bmcs(&self.segment);
        let body = if status == 204 { String::new() } else { body.to_string() };
        Some(Response { head: format!("{status} x\r\nWWW-Authenticate: Basic"), body })
    }
}

/// A node whose BMC address is [`OLD`].
pub(super) struct Bench {
    pub(super) access: Access,
    /// The step at which the caller responds with an error.
    fails_at: &'static str,
    segment: Arc<Mutex<Segment>>,
}

impl Bench {
    /// Starts the BMCs. `inventory` has the node's attributes `net.bmc.*` as `NAME=VALUE`, with spaces between them.
    pub(super) fn new(bmcs: &[Bmc], inventory: &str) -> Self {
        let mut sockets = std::iter::repeat_with(|| UdpSocket::bind((OLD, 0)).expect("a free port"));
        let is_free_for_tcp = |socket: &UdpSocket| socket.local_addr().and_then(TcpListener::bind).is_ok();
        let reservation = sockets.find(is_free_for_tcp).expect("a free port");
        let address = reservation.local_addr().expect("it is bound");
        let (pinned, pin) = self_signed(rustls::ALL_VERSIONS);
        let segment = Segment { bmcs: bmcs.to_vec(), reservation, pinned, listening: BTreeSet::new(), events: vec![] };
        let segment = Arc::new(Mutex::new(segment));
        listen_for_bmcs(&segment);

        let attributes = inventory.split(' ').filter_map(|attribute| attribute.split_once('='));
        let desired: Value = attributes.collect();
        let variable = |name: &str| match name {
            "BMC_HOST" => Some(format!("https://{address}")),
            "BMC_USER" => Some("admin".to_owned()),
            "BMC_PASSWORD" => Some(PASSWORD.to_owned()),
            "BMC_PIN" => Some(pin.clone()),
            "BMC_DESIRED" => Some(desired.to_string()),
            _ => None,
        };
        let timeouts =
            Timeouts { recovery: Duration::ZERO, machine: Duration::ZERO, pause: Duration::ZERO, ..TIMEOUTS };
        Self {
            access: Access { timeouts, ..Access::read(variable).expect("a good environment") },
            fails_at: "",
            segment,
        }
    }

    /// Adds a stored change from [`OLD`] to an address.
    pub(super) fn with_pending(mut self, address: Ipv4Addr) -> Self {
        let to = Bmc::at(address).settings;
        self.access.pending_network = Some(PendingChange { from: OLD, mac: Some(MAC.to_owned()), to });
        self
    }

    pub(super) fn failing_at(self, step: &'static str) -> Self {
        Self { fails_at: step, ..self }
    }

    /// Runs `bmc network`, and checks what was stored and sent, in order. Its result must contain the parts of
    /// `result`, which have `...` between them.
    #[track_caller]
    pub(super) fn expect(&self, words: &str, events: &str, result: &str) {
        let mut stored = Stored { host: self.access.host.clone(), pending: self.access.pending_network.clone() };
        let mut printed = String::new();
        let mut storage = |step: Value| {
            if step["step"] == self.fails_at {
                return Err(CommandError::Refused("the caller objects".to_owned()));
            }
            let event = match serde_json::from_value::<Step>(step).expect("a step") {
                Step::Load => None,
                Step::Check(_) => Some("check"),
                Step::Store(change) => {
                    stored.pending = Some(change);
                    Some("store")
                }
                Step::Commit => {
                    stored.host = stored.pending.take().expect("it was stored").to.address.to_string();
                    Some("commit")
                }
                Step::Discard => {
                    stored.pending = None;
                    Some("discard")
                }
                Step::Report { line } => {
                    printed = line;
                    None
                }
            };
            lock(&self.segment).events.extend(event);
            Ok(json!(stored))
        };

        let actual = match super::run(&words.split_whitespace().collect::<Vec<_>>(), &self.access, &mut storage) {
            Ok((output, _)) => format!("ok: {printed}{output}"),
            Err(error) => format!("error: {error}"),
        };
        let happened = std::mem::take(&mut lock(&self.segment).events).join(" ");
        assert_eq!(happened, events, "{words}: {actual}");
        assert!(result.split("...").all(|part| actual.contains(part)), "{words}: {actual}");
    }
}
