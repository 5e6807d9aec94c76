//! What `collective os test` needs of the boot service: the network of an emulated node, and a server for that one
//! boot.
//!
//! The server has the routes that an image uses, and passes the node's reports to its caller instead of a daemon.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::net::{IpAddr, Ipv4Addr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::thread;

use collective_api::InstallerReport;
use collective_nodes::interfaces::links::Link;
use collective_nodes::interfaces::{Method, login};

use crate::http::REPORT_BYTES_MAX;
use crate::http::reports::{SYNC_FAILED, parse_state};
use crate::http::wire::{Request, Response, read_head};
use crate::networks::Network;
use crate::overlay::builtin::dns_of;
use crate::overlay::network::{self, Plan};
use crate::overlay::{self, Entry, Files};
use crate::settings::{Attributes, EXAMPLE_HWADDR, likely_boot_hwaddr, links_of};

/// The fallback address if the node's own cannot be used.
const EXAMPLE_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 15);
/// How many NICs the machine gets.
const NICS_MAX: usize = 8;

/// An emulated machine that has as much of a node's network as can be emulated.
#[derive(Debug)]
pub struct Machine {
    /// The MAC addresses of its NICs. It boots from the first.
    pub hwaddrs: Vec<String>,
    /// The address with which it boots.
    pub address: Ipv4Addr,
    /// The network of that address.
    pub network: Network,
    /// The interfaces and disks of the node that it lacks, such as `net.ib0`.
    pub untested: Vec<String>,
    links: Vec<Link>,
}

impl Machine {
    /// Plans the machine for a node.
    pub fn of(node: &str, attributes: &Attributes) -> Self {
        let all = links_of(node, attributes, &mut Vec::new());
        let boot_hwaddr = likely_boot_hwaddr(&all);
        let plan = Plan::new(&all, Some(boot_hwaddr));
        let login = login::address(attributes.iter().map(|(name, value)| (name.as_str(), value.as_str())));
        let boot_link = all.iter().find(|link| {
            login.as_ref().is_some_and(|login| login.attribute == link.interface.attribute("ipv4_address"))
        });
        let emulated = boot_link.and_then(|link| Self::booting_from(link, &plan));
        let is_own_network = emulated.is_some();
        let mut machine = emulated.unwrap_or_else(|| Self::example(node));
        for link in all.iter().filter(|link| !link.interface.is_bmc()) {
            match plan.hwaddrs_of(link) {
                Some(hwaddrs) if is_own_network && machine.add_nics(&hwaddrs) => machine.links.push(link.clone()),
                _ if link.interface.has_address() => {
                    machine.untested.push(link.interface.attribute("").trim_end_matches('.').to_owned());
                }
                _ => {}
            }
        }
        if !overlay::disks::partitions(attributes, &mut Vec::new()).is_empty() {
            machine.untested.push("disk.*".to_owned());
        }
        // The emulated network has no DHCP server for further interfaces.
        machine.links.retain(|link| link.interface.ipv4.method != Method::Dhcp);
        machine
    }

    /// Returns a machine without interfaces; none if the emulated network cannot carry this one.
    fn booting_from(link: &Link, plan: &Plan<'_>) -> Option<Self> {
        let settings = link.interface.ipv4;
        let IpAddr::V4(address) = settings.static_address()? else { return None };
        // QEMU needs three more addresses in the network, and knows no VLANs.
        let prefix = settings.prefix.unwrap_or(24);
        let network: Network = format!("{address}/{prefix}").parse().ok()?;
        let is_usable = (8..=28).contains(&prefix) && network.has_host(address) && !address.is_loopback();
        if !is_usable || link.interface.vlan.is_some() {
            return None;
        }
        Some(Self { hwaddrs: plan.hwaddrs_of(link)?, address, network, untested: Vec::new(), links: Vec::new() })
    }

    fn example(node: &str) -> Self {
        let address = format!("{EXAMPLE_ADDRESS}/24");
        Self {
            hwaddrs: vec![EXAMPLE_HWADDR.to_owned()],
            address: EXAMPLE_ADDRESS,
            network: address.parse().expect("it is a network"),
            untested: Vec::new(),
            links: links_of(node, &[("net.ipv4_address".to_owned(), address)].into(), &mut Vec::new()),
        }
    }

    /// Returns false if there is no room for these NICs.
    fn add_nics(&mut self, hwaddrs: &[String]) -> bool {
        let new: Vec<_> = hwaddrs.iter().filter(|hwaddr| !self.hwaddrs.contains(hwaddr)).cloned().collect();
        let has_room = self.hwaddrs.len() + new.len() <= NICS_MAX;
        if has_room {
            self.hwaddrs.extend(new);
        }
        has_room
    }

    /// Returns the netmask of its network.
    pub fn netmask(&self) -> Ipv4Addr {
        self.network.netmask()
    }

    /// Returns three free addresses of its network.
    pub fn spare_addresses(&self) -> [Ipv4Addr; 3] {
        let broadcast = (self.address | !self.network.netmask()).to_bits();
        let mut spare = (1..).map(|back| Ipv4Addr::from_bits(broadcast - back)).filter(|it| *it != self.address);
        [(); 3].map(|()| spare.next().expect("the range has no end"))
    }

    /// Returns the script that applies the public files of a node, with the network files of this machine in place of
    /// its own.
    pub fn overlay_script(&self, mut files: Files, attributes: &Attributes, authority: &str) -> String {
        files.retain(|path, _| !network::is_generated(path));
        // The machine has no disk for scratch space.
        files.remove(overlay::disks::ACTIVATION);
        let own = Plan::new(&self.links, Some(&self.hwaddrs[0])).files(&dns_of(attributes, &mut Vec::new()));
        files.extend(own.into_iter().map(|(path, text)| (path, Entry::file(text))));
        overlay::script::for_boot(&files, Some(authority))
    }
}

/// A request or report of the emulated node.
#[derive(Debug)]
pub enum Event {
    /// The node has reported its SSH host key.
    HostKey(String),
    /// The node waits for its secrets. The caller answers whether it has delivered them.
    WantsSecrets(Sender<bool>),
    /// The boot has failed. The first line is the reason.
    Failed(String),
    /// Its OS is running. The first line of the text names the failed units, and further ones say why. An image of
    /// release 0.5 observes nothing.
    Running(Option<String>),
}

/// The server for one boot.
pub struct Server {
    /// The secret in the node's paths.
    pub ticket: String,
    /// The squashfs file.
    pub rootfs: PathBuf,
    /// The script that applies the overlay.
    pub overlay_script: String,
    /// Receives the events.
    pub notify: Box<dyn Fn(Event) + Send + Sync>,
}

impl Server {
    /// Serves on a thread of its own, until the process ends.
    pub fn start(self, listener: TcpListener) {
        let server = Arc::new(self);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let server = Arc::clone(&server);
                // A node that disconnects needs no answer.
                thread::spawn(move || drop(server.serve(&stream)));
            }
        });
    }

    fn serve(&self, stream: &TcpStream) -> io::Result<()> {
        let mut reader = BufReader::new(stream);
        let request = Request::parse(&read_head(&mut reader)?).ok_or(io::ErrorKind::InvalidData)?;
        let mut body = Vec::new();
        reader.take(request.body_bytes.min(REPORT_BYTES_MAX)).read_to_end(&mut body)?;
        let response = match request.path.split('/').collect::<Vec<_>>()[..] {
            ["status"] => Response::line(200, "rehearsal"),
            ["files", ..] => Response::File(File::open(&self.rootfs)?),
            ["self", ticket, name] if ticket == self.ticket => self.answer(name, &String::from_utf8_lossy(&body)),
            _ => Response::line(404, "not found"),
        };
        response.send(stream, Some(stream), Some(&request))
    }

    fn answer(&self, name: &str, text: &str) -> Response {
        match (name, parse_state(text)) {
            (overlay::SCRIPT, _) => return Response::Text(200, self.overlay_script.clone()),
            ("sync", _) | ("state", InstallerReport::Running) if !self.has_delivered_secrets() => {
                return Response::line(SYNC_FAILED, "the login has failed");
            }
            ("hostkey", _) => (self.notify)(Event::HostKey(text.trim().to_owned())),
            ("observed", _) => (self.notify)(Event::Running(Some(text.to_owned()))),
            ("state", InstallerReport::Running) => (self.notify)(Event::Running(None)),
            ("state", InstallerReport::Failed(reason)) => (self.notify)(Event::Failed(reason)),
            _ => {}
        }
        Response::line(200, "noted")
    }

    fn has_delivered_secrets(&self) -> bool {
        let (sender, answer) = channel();
        (self.notify)(Event::WantsSecrets(sender));
        answer.recv() == Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(attributes: &str) -> Machine {
        let pairs = attributes.split(' ').filter_map(|word| word.split_once('='));
        Machine::of("n1", &pairs.map(|(name, value)| (format!("net.{name}"), value.to_owned())).collect())
    }

    #[test]
    fn a_rehearsal_uses_the_ethernet_settings_of_the_node_or_an_example_address() {
        let own = machine(
            "eth0.hwaddr=02:00:00:00:00:01 eth0.ipv4_address=10.0.0.254 data.hwaddr=02:00:00:00:00:02 data.bootable=no \
             data.ipv4_address=10.1.0.1 ib0.ipv4_address=10.2.0.1",
        );
        assert_eq!(own.hwaddrs, ["02:00:00:00:00:01", "02:00:00:00:00:02"]);
        assert_eq!((own.address.to_string(), &own.untested[..]), ("10.0.0.254".into(), &["net.ib0".to_owned()][..]));
        assert!(!own.spare_addresses().contains(&own.address));
        for attributes in ["ipv4_address=10.0.0.1 vlan_id=7", "ipv4_address=127.0.0.9", "ipv4_address=10.0.0.1/30"] {
            let example = machine(attributes);
            assert_eq!((example.address, &example.untested[..]), (EXAMPLE_ADDRESS, &["net".to_owned()][..]));
        }
    }

    #[test]
    fn scratch_partitions_are_reported_as_untested() {
        let attributes = [("disk.tmp.device".into(), "sdb".into()), ("disk.tmp.mount".into(), "/tmp".into())];
        assert_eq!(Machine::of("n1", &attributes.into()).untested, ["disk.*"]);
    }

    #[test]
    fn the_emulated_machine_sets_up_no_scratch_disks() {
        let paths = ["/etc/site.conf", overlay::disks::ACTIVATION];
        let files = paths.map(|path| (path.to_owned(), Entry::file(String::new()))).into();
        let script = Machine::example("n1").overlay_script(files, &Attributes::new(), "a key");
        assert_eq!(paths.map(|path| script.contains(&format!("put {path} "))), [true, false]);
    }
}
