//! Translates how a Warewulf node boots into attributes: kernel arguments, overlays, interface types, name servers and
//! disks.

use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::schema;

use super::NETWORKS;
use super::layers::{Layers, Path};
use crate::tree::Tree;

type Attributes = BTreeMap<String, String>;

/// The overlays of Warewulf whose work the built-in overlay does.
const REPLACED_OVERLAYS: &str = "NetworkManager debian.interfaces hostname hosts ifcfg ifupdown ignition mkfs mkswap \
    netplan resolv sfdisk ssh.host_keys systemd.mount systemd.netname systemd.networkd systemd.swap udev.netname \
    wicked wwclient wwinit";
/// The other overlays that Warewulf ships.
const OTHER_OVERLAYS: &str = "chrony debug fstab generic host issue localtime mig ssh.authorized_keys syncuser";
const PRIMARY: &str = "primary network";
const TIME_SERVERS: &str = "ntp.servers";

/// What has no effect here.
#[derive(Default)]
pub(super) struct Unused {
    /// The settings that this module has not translated.
    pub(super) paths: BTreeSet<Path>,
    /// What Warewulf does without a setting of its own.
    pub(super) features: BTreeSet<String>,
}

impl Unused {
    pub(super) fn into_names(mut self) -> BTreeSet<String> {
        for mut path in self.paths {
            // Each node may have other devices.
            if path.len() > 2 && ["disks", "filesystems"].contains(&path[0].as_str()) {
                "*".clone_into(&mut path[1]);
            }
            self.features.insert(path.join("."));
        }
        self.features
    }
}

/// Returns the attributes for the group of a profile.
pub(super) fn of_profile(profile: &Tree<'_>) -> Attributes {
    common(&Layers::new(vec![profile.clone()]))
}

/// Returns the attributes of a node with its profiles, the one that wins first. Adds all else to `unused`.
pub(super) fn of_node<'a>(
    name: &str,
    node: &'a Tree<'a>,
    profiles: impl Iterator<Item = &'a Tree<'a>>,
    unused: &mut Unused,
) -> Attributes {
    let layers = Layers::new([node].into_iter().chain(profiles).cloned().collect());
    layers.mark_used("profiles");
    let mut attributes = common(&layers);
    add_interfaces(&layers.below(NETWORKS), &mut attributes);
    attributes.extend(primary_network(name, &layers));
    layers.collect_unused(&mut unused.paths);
    for overlay in overlays_of(&layers) {
        let is_translated = overlay == "chrony" && attributes.contains_key(TIME_SERVERS);
        if overlay == "hosts" {
            unused.features.insert("the host name warewulf".to_owned());
        } else if is_listed(OTHER_OVERLAYS, &overlay) && !is_translated {
            unused.features.insert(format!("the overlay {overlay}"));
        }
    }
    attributes
}

fn is_listed(words: &str, name: &str) -> bool {
    words.split_whitespace().any(|word| word == name)
}

fn overlays_of(layers: &Layers<'_>) -> Vec<String> {
    [layers.list("system overlay"), layers.list("runtime overlay")].concat()
}

fn attribute_of(network: &str, last: &str) -> String {
    if network == "default" { format!("net.{last}") } else { format!("net.{network}.{last}") }
}

/// Returns the attribute that puts the node's name on its primary network, which by default is the first by name.
fn primary_network(node: &str, layers: &Layers<'_>) -> Option<(String, String)> {
    let networks = layers.below(NETWORKS);
    let names = networks.keys();
    let chosen = layers.peek(PRIMARY).filter(|name| names.contains(name));
    if chosen.is_some() {
        layers.mark_used(PRIMARY);
    }
    // Older releases mark the network itself.
    let is_marked =
        |name: &&String| networks.below(name).text("primary").and_then(|it| schema::boolean(&it)) == Some(true);
    let name = chosen.as_ref().or_else(|| names.iter().find(is_marked)).or_else(|| names.first())?;
    let network = networks.below(name);
    let has_address = ["ipaddr", "ipaddr6", "ip6addr"].iter().any(|key| network.peek(key).is_some());
    if name == "default" || names.len() == 1 || !has_address {
        return None;
    }
    // The node need not boot from it, so it is not marked as bootable.
    Some((attribute_of(name, "hostname"), node.to_owned()))
}

fn common(layers: &Layers<'_>) -> Attributes {
    let mut overlays = Vec::new();
    let mut time_servers = Vec::new();
    for name in overlays_of(layers) {
        if name == "chrony" {
            let tags = layers.below("tags");
            time_servers = ["ntp_server", "ntp_servers"].iter().filter_map(|key| tags.text(key)).collect();
        }
        if !is_listed(REPLACED_OVERLAYS, &name) && !is_listed(OTHER_OVERLAYS, &name) && !overlays.contains(&name) {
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
        (TIME_SERVERS.to_owned(), time_servers.join(",")),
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
            if is_off(&partitions.below(&name), "should_exist") {
                // Its other settings have no effect in Warewulf either.
                partitions.below(&name).mark_all_used();
                file_system.mark_all_used();
                continue;
            }
            if file_system.peek("path").as_deref() == Some("/") {
                continue;
            }
            let Some(format) = file_system.text("format") else { continue };
            partitions.below(&name).mark_used("should_exist");
            let mount = file_system.text("path").filter(|path| path.starts_with('/'));
            let options = file_system.list("mount_options").join(",");
            let options: Vec<_> = options.split([',', ' ']).filter(|option| !option.is_empty()).collect();
            attributes.insert(format!("disk.{name}.options"), options.join(","));
            let size = partitions.below(&name).text("size_mib").filter(|mib| mib != "0").map(|mib| mib + "M");
            for (last, value) in
                [("device", Some(device.clone())), ("format", Some(format)), ("mount", mount), ("size", size)]
            {
                attributes.extend(value.map(|value| (format!("disk.{name}.{last}"), value)));
            }
        }
    }
}

fn is_off(layers: &Layers<'_>, key: &str) -> bool {
    layers.peek(key).is_some_and(|text| schema::boolean(&text) == Some(false))
}

/// Marks the settings of a network that need no attribute of their own.
fn mark_implied(network: &Layers<'_>) {
    for key in ["netmask", "prefix", "prefixlen6"] {
        network.mark_used(key);
    }
    if !is_off(network, "onboot") {
        network.mark_used("onboot");
    }
    if network.peek("type").is_some_and(|kind| is_listed("bond ethernet infiniband vlan", &kind.to_ascii_lowercase())) {
        network.mark_used("type");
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
        let (device, tags) = (network.peek("device"), network.below("tags"));
        mark_implied(network);
        // A NIC that is found by its MAC address keeps the name that the kernel gives it.
        if network.peek("hwaddr").is_none() {
            network.mark_used("device");
        }
        // A route tag is `NETWORK,GATEWAY`.
        let routes = tags.keys().into_iter().filter(|key| key.starts_with("route")).filter_map(|key| tags.text(&key));
        let routes: Vec<_> = routes.map(|route| route.replace(',', " via ")).collect();
        let mut values = vec![("ipv6_gateway", network.text("gateway6")), ("routes", Some(routes.join(",")))];
        if name == "default" {
            values.push(("ipv6_address", network.text("ipaddr6")));
        }
        match network.peek("type").unwrap_or_default().to_ascii_lowercase().as_str() {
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
                    all.iter().find(|(it, _)| it.peek("device") == parent).and_then(|(it, _)| it.text("hwaddr"));
                values.push(("vlan_id", tags.text("vlan_id").or_else(|| Some(in_name?.1.to_owned()))));
                match (network.text("hwaddr"), hwaddr) {
                    (None, Some(hwaddr)) => values.push(("hwaddr", Some(hwaddr))),
                    (None, None) => values.push(("interface_names", parent)),
                    (Some(_), _) => {}
                }
            }
            kind => {
                values.push(("type", (kind == "infiniband").then(|| kind.to_owned())));
                if network.text("hwaddr").is_none() && tags.peek("master").is_none() {
                    values.push(("interface_names", device));
                }
            }
        }
        let set = values.into_iter().filter_map(|(last, value)| Some((attribute_of(name, last), value?)));
        attributes.extend(set.filter(|(_, value)| !value.is_empty()));
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{read, warnings_of};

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
    fn warewulf_settings_with_a_counterpart_become_attributes() {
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

    const LOGIN: &str = "\
nodeprofiles:
  default:
    profiles: [login]
    comment: all nodes
    system overlay: [hosts, chrony, localtime]
    ipmi: {username: admin, template: ipmitool.tmpl}
  login: {profiles: [default], primary network: cluster, tags: {ntp_server: 10.0.0.1, zone: east}}
  spare: {future: {setting: 1}}
nodes:
  n1:
    profiles: [login]
    disks: {/dev/vdb: {partitions: {scratch: {should_exist: true}}}}
    filesystems:
      /dev/disk/by-partlabel/scratch: {format: xfs, path: /s, mount_options: 'nosuid, nodev', wipe_filesystem: true}
    network devices:
      campus: {ipaddr: 192.0.2.1, netmask: 255.255.255.0, onboot: false, type: bridge}
      cluster: {ipaddr: 10.0.0.21, mtu: 9000, onboot: true, type: Ethernet}
  n2:
    primary network: fast
    network devices: {default: {ipaddr: 10.0.0.22, ipaddr6: 'fd00::2'}, fast: {type: infiniband, ipaddr: 10.1.0.22}}
";

    #[test]
    fn nested_profiles_the_primary_network_and_mount_options_keep_their_meanings() {
        let all = read(LOGIN).join("\n");
        for expected in [
            "node n1 [login,default]",
            "net.cluster.hostname=n1",
            "disk.scratch.options=nosuid,nodev",
            "ntp.servers=10.0.0.1",
            "net.fast.hostname=n2",
            "net.ipv6_address=fd00::2",
        ] {
            assert!(all.contains(expected), "{expected} is not in {all}");
        }
        assert!(!all.contains("bootable"), "the primary network may be a public one: {all}");
    }

    #[test]
    fn exactly_the_unmapped_settings_are_reported() {
        let expected = "without effect: filesystems.*.wipe_filesystem, future.setting, ipmi.template, \
                        network devices.campus.onboot, network devices.campus.type, tags.zone, \
                        the host name warewulf, the overlay localtime";
        assert!(warnings_of(LOGIN).iter().any(|note| note.ends_with(expected)), "{:?}", warnings_of(LOGIN));
    }

    #[test]
    fn a_node_inherits_what_one_profile_sets_and_the_rest_is_reported() {
        assert!(values_of("group default").contains("deployment.overlays=site dns.servers=10.0.0.2"));
        assert!(!values_of("node n2").contains("kernelargs"));
        assert!(
            warnings_of(NODES).iter().any(|note| note.contains("without effect: image name")),
            "{:?}",
            warnings_of(NODES)
        );
    }

    #[test]
    fn a_node_does_not_inherit_what_it_has_removed() {
        let text = "\
nodeprofiles:
  base:
    runtime overlay: [site]
    disks: {/dev/sdb: {partitions: {tmp: {size_mib: 9}}}}
    filesystems: {/dev/disk/by-partlabel/tmp: {format: xfs, path: /tmp}}
nodes:
  n1: {profiles: [base]}
  n2: {profiles: [base], runtime overlay: [~site], disks: {/dev/sdb: {partitions: {tmp: {should_exist: false}}}}}
";
        let masks = "deployment.overlays= disk.tmp.device= disk.tmp.format= disk.tmp.mount= disk.tmp.size=";
        let lines = read(text);
        let masked: Vec<_> = lines.iter().filter(|line| line.contains(masks)).collect();
        assert!(matches!(masked[..], [line] if line.starts_with("node n2")), "{lines:?}");
        assert!(!warnings_of(text).concat().contains("without effect"), "{:?}", warnings_of(text));
    }
}
