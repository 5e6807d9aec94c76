//! Tests that each attribute does to a node what the schema declares, and that the user is warned about attributes
//! without effect.

use collective_nodes::schema::{DEFINITIONS, Effect, is_sealed};

use super::images::Rack;
use super::*;

/// The interfaces of n1 on which the attributes are tried.
const BASE: &str = "net.eth1.hwaddr=02:00:00:00:01:01 net.eth1.ipv4_address=10.1.0.1/24 \
    net.eth1.ipv6_address=fd00::1/64 net.eth2.ipv4_address=10.2.0.1/24 net.ib0.ipv4_address=10.3.0.1/16";

/// Returns an assignment for an attribute of the schema. One that claims to reach a node must have its own here.
fn example(name: &str, effect: Effect) -> String {
    let own = match name {
        "crypted.rootpassword" => "crypted.rootpassword=hush-another",
        "deployment.encryptboot" => "deployment.encryptboot=tpm2",
        "deployment.secureboot" => "deployment.secureboot=true",
        "deployment.storage" => "deployment.storage=sdb",
        "deployment.useinsecureprotocols" => "deployment.useinsecureprotocols=firmware",
        "discovery.passwordrules" => "discovery.passwordrules=reuse=no",
        "deployment.overlays" => "deployment.overlays=extra",
        "disk.NAME.device" => "disk.scratch.device=sdd",
        "disk.NAME.format" => "disk.scratch.format=xfs",
        "disk.NAME.mount" => "disk.scratch.mount=/data",
        "disk.NAME.options" => "disk.scratch.options=nodev",
        "disk.NAME.size" => "disk.scratch.size=1G",
        "ssh.trustnodes" => "ssh.trustnodes=n2",
        "dns.domain" => "dns.domain=lab.example",
        "dns.search" => "dns.search=other.example",
        "dns.servers" => "dns.servers=10.1.0.53",
        "net.bootable" => "net.eth1.bootable=false",
        "net.extra_settings" => "net.eth1.extra_settings=ipv4.routes=10.8.0.0/16",
        "net.hostname" => "net.eth1.hostname=n1-data",
        "net.hwaddr" => "net.eth2.hwaddr=02:00:00:00:02:01",
        "net.infiniband_mode" => "net.ib0.infiniband_mode=connected",
        "net.interface_names" => "net.eth2.interface_names=ens7",
        "net.ipv4_address" => "net.eth3.ipv4_address=10.4.0.1",
        "net.ipv4_gateway" => "net.eth1.ipv4_gateway=10.1.0.254",
        "net.ipv4_method" => "net.eth2.ipv4_method=dhcp",
        "net.ipv6_address" => "net.eth2.ipv6_address=fd02::1",
        "net.ipv6_gateway" => "net.eth1.ipv6_gateway=fd00::fe",
        "net.ipv6_method" => "net.eth2.ipv6_method=dhcp",
        "net.mtu" => "net.eth2.mtu=9000",
        "net.routes" => "net.eth1.routes=10.9.0.0/16",
        "net.team_mode" => "net.eth1.team_mode=lacp",
        "net.type" => "net.eth2.type=infiniband",
        "net.vlan_id" => "net.ib0.vlan_id=0x8002",
        "ntp.servers" => "ntp.servers=10.1.0.123",
        "secret.sshauthority" => "secret.sshauthority=",
        _ if effect == Effect::None => return format!("{name}={}", if is_sealed(name) { "hush-unused" } else { "7" }),
        _ => panic!("{name} claims to reach a node, so it needs an example"),
    };
    own.to_owned()
}

/// Returns all that n1 would receive: its files, and what only its DHCP replies depend on.
fn received(rack: &Rack) -> String {
    let files = rack.member.json(&["os", "render", "compute/disk", "n1"])["files"].to_string();
    let nodes = boot_nodes(&rack.member);
    let buckets = nodes["buckets"].as_array().expect("a list");
    let mut all = buckets.iter().flat_map(|bucket| bucket["nodes"].as_array().expect("a list"));
    let node = all.find(|node| node["node"] == "n1").expect("it is defined");
    let bootable: Vec<_> = node["interfaces"].as_array().expect("a list").iter().map(|it| &it["bootable"]).collect();
    format!("{files} {bootable:?} {}", node["secure_boot"])
}

/// Returns what a sync sends, without the certificate and the nonce, which differ each time; nothing if it fails.
fn synced(rack: &Rack) -> String {
    let _ = fs::remove_file(rack.member.home().join("sent"));
    rack.member.run(&["os", "sync", "n1"]);
    let sent = fs::read_to_string(rack.member.home().join("sent")).unwrap_or_default();
    let _ = fs::remove_file(rack.member.home().join("sent"));
    let differs = |line: &str| line.starts_with("install_certificate '") || line.starts_with("answer_challenge ");
    sent.lines().filter(|line| !differs(line)).collect()
}

#[test]
fn each_attribute_that_claims_to_reach_a_node_changes_what_it_receives() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    ok(member, &format!("attrib n1 {BASE}"));
    ok(member, "attrib --group everything disk.scratch.device=sdc disk.scratch.mount=/scratch");
    rack.add_overlay("extra", &[("etc/extra", "x")]);
    ok(member, "deploy n1 compute");
    assert!(rack.boot(1));
    let (plain, plain_sync) = (received(&rack), synced(&rack));
    assert!(plain == received(&rack) && plain_sync == synced(&rack), "without a change, nothing differs");
    let reaching = DEFINITIONS.iter().filter(|definition| matches!(definition.effect(), Effect::Boot | Effect::Image));
    // Secrets travel over SSH. They come last, because clearing them does not bring the old values back.
    let (secrets, others): (Vec<_>, Vec<_>) = reaching.partition(|it| is_sealed(it.name));
    for definition in others {
        let assignment = example(definition.name, definition.effect());
        member.ok(&["attrib", "n1", &assignment]);
        assert_ne!(received(&rack), plain, "{assignment} changes nothing");
        member.ok(&["attrib", "n1", "--clear", assignment.split('=').next().expect("a name")]);
    }
    assert_eq!(received(&rack), plain);
    for definition in secrets {
        let before = synced(&rack);
        member.ok(&["attrib", "n1", &example(definition.name, definition.effect())]);
        assert_ne!(synced(&rack), before, "{} changes nothing", definition.name);
    }
}

#[test]
fn each_attribute_without_effect_changes_nothing_and_is_reported() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    let plain = received(&rack);
    assert!(!member.run(&["deploy", "n1", "compute", "--prepare", "--dry-run"]).stderr.contains("! "));
    let unused: Vec<_> = DEFINITIONS.iter().filter(|definition| definition.effect() == Effect::None).collect();
    let assignments: Vec<_> = unused.iter().map(|definition| example(definition.name, Effect::None)).collect();
    ok(member, &format!("attrib n1 {}", assignments.join(" ")));
    assert_eq!(received(&rack), plain);
    let help = ok(member, "help attributes");
    for command in ["node show n1", "os render compute n1", "deploy n1 compute --prepare"] {
        let output = member.run(&command.split(' ').collect::<Vec<_>>());
        assert_eq!(output.code, 0, "{output:?}");
        for definition in &unused {
            assert!(output.stderr.contains(&format!("{}: it is stored, but", definition.name)), "{output:?}");
            assert!(help.lines().any(|line| line.starts_with(definition.name) && line.contains("no effect")));
        }
    }
}

#[test]
fn no_disk_is_written_without_the_encryption_that_its_node_asks_for() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    ok(member, "deploy n2 compute --disk --prepare");
    ok(member, "attrib n[1-2] deployment.encryptboot=tpm2");
    for line in ["deploy n1 compute --disk --prepare", "deploy n1 tiny --prepare"] {
        assert!(refuses(member, line, 65).contains("would not encrypt"), "{line}");
    }
    wait_until("an armed node is not served", PATIENCE, || rack.service.boot(2).contains("would not encrypt"));
    assert!(state(member, "n2").starts_with("failed"));

    let script = "#!ipxe\nINSTALLER luks={{ node.deployment.encryptboot }}\n";
    member.ok(&["os", "add", &write_profile(member, "luks", "install", script)]);
    ok(member, "attrib n1 net.routes=10.9.0.0/16");
    let output = member.run(&["deploy", "n1", "luks", "--prepare"]);
    assert!(output.code == 0 && !output.stderr.contains("encryptboot"), "{output:?}");
    assert!(output.stderr.contains("net.routes: it has no effect, because no template"), "{output:?}");
    assert_eq!(rack.service.install(1), ["luks=tpm2"]);
}
