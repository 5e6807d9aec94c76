//! Translates how a Warewulf node boots into attributes: kernel arguments, overlays, interface types, name servers and disks.

use std::collections::{BTreeMap, BTreeSet};

use super::NETWORKS;
use crate::tree::Tree;

type Attributes = BTreeMap<String, String>;

/// The overlays that Warewulf ships. The built-in overlay does the work of most.
const SHIPPED_OVERLAYS: &str = "NetworkManager chrony debian.interfaces debug fstab generic host hostname hosts ifcfg ifupdown \
    ignition issue localtime mkfs mkswap netplan resolv sfdisk ssh.authorized_keys ssh.host_keys syncuser systemd.mount \
    systemd.netname systemd.networkd systemd.swap udev.netname wicked wwclient wwinit";
const OVERLAY_KEYS: [&str; 2] = ["system overlay", "runtime overlay"];
/// The settings that change how a node boots, and have no counterpart.
const UNUSED_PATHS: [&str; 9] = [
    "image name",
    "container name",
    "kernel.version",
    "kernel.override",
    "init",
    "root",
    "ipxe template",
    "resources",
    "asset key",
];

/// A node or profile, followed by the profiles that it overrides.
struct Layers<'a>(Vec<Tree<'a>>);

impl<'a> Layers<'a> {
    fn below(&self, key: &str) -> Self {
        Self(self.0.iter().filter_map(|layer| layer.get(key)).collect())
    }

    fn text(&self, key: &str) -> Option<String> {
        self.below(key).0.iter().filter_map(Tree::text).map(|text| text.trim().to_owned()).find(|text| !text.is_empty())
    }

    fn keys(&self) -> BTreeSet<String> {
        self.0.iter().flat_map(Tree::entries).map(|(key, _)| key.into_owned()).collect()
    }

    /// Returns a list as Warewulf merges it: lists are joined, a text replaces them, and `~ITEM` removes an item.
    fn list(&self, key: &str) -> Vec<String> {
        let mut all = Vec::new();
        for layer in self.below(key).0.iter().rev() {
            match layer.text() {
                Some(text) => all = vec![text.into_owned()],
                None => all.extend(layer.items().iter().filter_map(Tree::text).map(String::from)),
            }
        }
        let removed: Vec<_> = all.iter().filter_map(|item| item.strip_prefix('~')).map(str::to_owned).collect();
        all.retain(|item| !item.is_empty() && !item.starts_with('~') && !removed.contains(item));
        all
    }
}

/// Returns the attributes for the group of a profile.
pub(super) fn of_profile(profile: &Tree<'_>) -> Attributes {
    common(&Layers(vec![profile.clone()]))
}

/// Returns the attributes of a node with its profiles, the one that wins first.
pub(super) fn of_node<'a>(node: &'a Tree<'a>, profiles: impl Iterator<Item = &'a Tree<'a>>) -> Attributes {
    let layers = Layers([node].into_iter().chain(profiles).cloned().collect());
    let mut attributes = common(&layers);
    add_interfaces(&layers.below(NETWORKS), &mut attributes);
    attributes
}

/// Returns the settings of a node or profile that have no effect here.
pub(super) fn unused(tree: &Tree<'_>) -> Vec<String> {
    let mut found: Vec<_> =
        UNUSED_PATHS.into_iter().filter(|path| tree.at(path).is_some()).map(str::to_owned).collect();
    let layers = Layers(vec![tree.clone()]);
    let overlays = OVERLAY_KEYS.iter().flat_map(|key| layers.list(key));
    found.extend(
        overlays.filter(|name| name == "syncuser" || name == "fstab").map(|name| format!("the overlay {name}")),
    );
    let networks = layers.below(NETWORKS);
    let stays_down =
        |name: &String| networks.below(name).text("onboot").is_some_and(|it| ["false", "no"].contains(&&*it));
    found.extend(networks.keys().iter().any(stays_down).then(|| "onboot".to_owned()));
    found
}

fn common(layers: &Layers<'_>) -> Attributes {
    let mut overlays = Vec::new();
    for name in OVERLAY_KEYS.iter().flat_map(|key| layers.list(key)) {
        if !SHIPPED_OVERLAYS.split_whitespace().any(|shipped| shipped == name) && !overlays.contains(&name) {
            overlays.push(name);
        }
    }
    let networks = layers.below(NETWORKS);
    let (mut servers, mut domains) = (Vec::new(), Vec::new());
    for tags in networks.keys().iter().map(|name| networks.below(name).below("tags")) {
        let is_server =
            |key: &&String| key.strip_prefix("DNS").is_some_and(|rest| rest.bytes().all(|it| it.is_ascii_digit()));
        servers.extend(tags.keys().iter().filter(is_server).filter_map(|key| tags.text(key)));
        domains.extend(tags.text("DNSSEARCH"));
    }
    servers.dedup();
    let mut attributes = Attributes::from([
        ("custom.kernelargs".to_owned(), layers.below("kernel").list("args").join(" ")),
        ("deployment.overlays".to_owned(), overlays.join(",")),
        ("dns.servers".to_owned(), servers.join(",")),
        ("dns.search".to_owned(), domains.join(",")),
    ]);
    add_disks(layers, &mut attributes);
    attributes.retain(|_, value| !value.is_empty());
    attributes
}

/// Adds the partitions that have a file system other than the root.
fn add_disks(layers: &Layers<'_>, attributes: &mut Attributes) {
    let disks = layers.below("disks");
    for device in disks.keys() {
        let partitions = disks.below(&device).below("partitions");
        for name in partitions.keys() {
            let file_system = layers.below("filesystems").below(&format!("/dev/disk/by-partlabel/{name}"));
            let Some(format) = file_system.text("format") else { continue };
            let mount = file_system.text("path").filter(|path| path.starts_with('/'));
            if mount.as_deref() == Some("/") {
                continue;
            }
            let size = partitions.below(&name).text("size_mib").filter(|mib| mib != "0").map(|mib| mib + "M");
            for (last, value) in
                [("device", Some(device.clone())), ("format", Some(format)), ("mount", mount), ("size", size)]
            {
                attributes.extend(value.map(|value| (format!("disk.{name}.{last}"), value)));
            }
        }
    }
}

fn add_interfaces(networks: &Layers<'_>, attributes: &mut Attributes) {
    let all: Vec<_> = networks.keys().into_iter().map(|name| (networks.below(&name), name)).collect();
    // Warewulf renames a NIC whose MAC address it knows, so only the network's name can stand for that NIC.
    let reference = |(network, name): &(Layers<'_>, String)| {
        let is_known_by_hwaddr = network.text("hwaddr").is_some() && name != "default";
        if is_known_by_hwaddr { Some(name.clone()) } else { network.text("device") }
    };
    for (network, name) in &all {
        let (device, tags) = (network.text("device"), network.below("tags"));
        // A route tag is `NETWORK,GATEWAY`.
        let routes = tags.keys().into_iter().filter(|key| key.starts_with("route")).filter_map(|key| tags.text(&key));
        let routes: Vec<_> = routes.map(|route| route.replace(',', " via ")).collect();
        let mut values = vec![("ipv6_gateway", network.text("gateway6")), ("routes", Some(routes.join(",")))];
        match network.text("type").unwrap_or_default().to_ascii_lowercase().as_str() {
            "bond" => {
                let ports =
                    all.iter().filter(|(port, _)| device.is_some() && port.below("tags").text("master") == device);
                let ports: Vec<_> = ports.filter_map(reference).collect();
                values.extend([("team_mode", Some("lacp".to_owned())), ("interface_names", Some(ports.join(",")))]);
            }
            "vlan" => {
                let in_name = device.as_deref().and_then(|device| device.rsplit_once('.'));
                let parent = tags.text("parent_device").or_else(|| Some(in_name?.0.to_owned()));
                let hwaddr =
                    all.iter().find(|(it, _)| it.text("device") == parent).and_then(|(it, _)| it.text("hwaddr"));
                values.push(("vlan_id", tags.text("vlan_id").or_else(|| Some(in_name?.1.to_owned()))));
                match (network.text("hwaddr"), hwaddr) {
                    (None, Some(hwaddr)) => values.push(("hwaddr", Some(hwaddr))),
                    (None, None) => values.push(("interface_names", parent)),
                    (Some(_), _) => {}
                }
            }
            kind => {
                values.push(("type", (kind == "infiniband").then(|| kind.to_owned())));
                if network.text("hwaddr").is_none() && tags.text("master").is_none() {
                    values.push(("interface_names", device));
                }
            }
        }
        let family = if name == "default" { "net.".to_owned() } else { format!("net.{name}.") };
        let set = values.into_iter().filter_map(|(last, value)| Some((format!("{family}{last}"), value?)));
        attributes.extend(set.filter(|(_, value)| !value.is_empty()));
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{read, told};

    const NODES: &str = "\
nodeprofiles:
  default:
    image name: rocky
    kernel: {args: [quiet, iommu=pt]}
    system overlay: [wwinit, site]
    network devices: {default: {device: eth0, tags: {DNS1: 10.0.0.2}}}
  gpu: {kernel: {args: [nomodeset, ~quiet]}, runtime overlay: [hosts, cuda]}
nodes:
  n1:
    profiles: [default, gpu]
    disks: {/dev/vdb: {partitions: {scratch: {size_mib: 100}}}}
    filesystems: {/dev/disk/by-partlabel/scratch: {format: xfs, path: /scratch}}
    network devices:
      default: {hwaddr: '52:54:00:00:00:01'}
      fabric: {type: InfiniBand, device: ibp59s0}
      data: {type: bond, device: bond0}
      left: {device: en1, hwaddr: '52:54:00:00:00:02', tags: {master: bond0}}
      right: {device: en2, tags: {master: bond0}}
      storage: {type: vlan, device: bond0.12, tags: {route1: '10.9.0.0/16,10.2.0.1'}}
  n2: {profiles: [default]}
";

    fn values_of(name: &str) -> String {
        read(NODES).into_iter().find(|line| line.starts_with(name)).expect("it is read")
    }

    #[test]
    fn what_has_a_counterpart_becomes_an_attribute() {
        let n1 = values_of("node n1");
        for expected in [
            "custom.kernelargs=iommu=pt nomodeset ",
            "deployment.overlays=site,cuda ",
            "disk.scratch.device=/dev/vdb disk.scratch.format=xfs disk.scratch.mount=/scratch disk.scratch.size=100M",
            "net.data.interface_names=left,en2 net.data.team_mode=lacp",
            "net.fabric.interface_names=ibp59s0 net.fabric.type=infiniband",
            "net.storage.interface_names=bond0 net.storage.routes=10.9.0.0/16 via 10.2.0.1 net.storage.vlan_id=12",
        ] {
            assert!(n1.contains(expected), "{expected} is not in {n1}");
        }
        assert!(!n1.contains("net.interface_names"), "Warewulf has renamed that NIC: {n1}");
    }

    #[test]
    fn a_node_inherits_what_one_profile_sets_and_the_rest_is_named() {
        assert!(values_of("group default").contains("deployment.overlays=site dns.servers=10.0.0.2"));
        assert!(!values_of("node n2").contains("kernelargs"));
        assert!(told(NODES).iter().any(|note| note.contains("without effect: image name")), "{:?}", told(NODES));
    }
}
