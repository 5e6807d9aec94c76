//! Tests of named overlays and of `deploy --wipe`, as far as they need no machine.

mod exposure;

use super::images::Rack;
use super::*;
use crate::deployment::states::phase;

const SLURM: &str = "{% for it in nodes %}NodeName={{ it.name }} CPUs={{ it.custom.cpus | default(1) }}\n{% endfor %}\
                     PartitionName=gpu Nodes={{ groups.gpu | join(',') }}\n";

/// Returns whether the script that a booting node fetches writes this text.
fn receives(rack: &Rack, node: u8, text: &str) -> bool {
    let (status, script) = rack.service.get(node, &format!("{}/overlay.sh", rack.begin_boot(node)));
    assert_eq!(status, 200, "{script}");
    script.replace('\n', "").contains(&data_encoding::BASE64.encode(text.as_bytes()))
}

#[test]
fn nodes_share_an_image_with_the_overlays_of_their_groups() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    ok(member, "group define gpu nodes=n2 custom.cpus=64 deployment.overlays=base,cuda");
    ok(member, "attrib --group everything deployment.overlays=base");
    assert!(member.refuses(&["deploy", "n1", "compute"], 65).contains("base, which is no overlay"));
    rack.add_overlay("base", &[("etc/role", "plain node"), ("etc/slurm.conf.j2", SLURM)]);
    rack.add_overlay("cuda", &[("etc/role", "node with GPUs")]);
    ok(member, "deploy n[1-2] compute");
    assert!(receives(&rack, 1, "plain node") && receives(&rack, 2, "node with GPUs"));
    let slurm =
        "NodeName=n1 CPUs=1\nNodeName=n2 CPUs=64\nNodeName=n3 CPUs=1\nNodeName=n4 CPUs=1\nPartitionName=gpu Nodes=n2\n";
    assert_eq!(ok(member, "os render compute n1 /etc/slurm.conf"), slurm);
    assert!(receives(&rack, 1, slurm));

    // An overlay is versioned independently of the image.
    let image = member.json(&["os", "show", "compute"])["versions"].as_array().map(Vec::len);
    rack.add_overlay("cuda", &[("etc/role", "a newer driver")]);
    assert!(receives(&rack, 2, "a newer driver"));
    ok(member, "os rollback cuda");
    assert!(receives(&rack, 2, "node with GPUs"));
    assert_eq!(member.json(&["os", "show", "compute"])["versions"].as_array().map(Vec::len), image);
    member.refuses(&["os", "remove", "cuda"], 107);
    member.refuses(&["deploy", "n1", "cuda"], 64);
}

#[test]
fn an_exported_overlay_is_stored_again_without_a_change() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    rack.add_overlay("users", &[("etc/passwd.append", "ann:x:900:9::/:/bin/sh")]);
    let first = member.json(&["os", "show", "users"])["versions"][0]["version"].take();
    rack.add_overlay("users", &[("etc/passwd.append", "bob:x:901:9::/:/bin/sh")]);
    let export =
        |arguments: &str, dir: &str| format!("os overlay {arguments} --export {}", member.in_clear(dir).display());
    let text_of = |path: &str| fs::read_to_string(member.in_clear(path)).expect("it was written");

    run(&mut block_of_guide(member, "docs/how-to/images.md", "Recover the source of an overlay")).good();
    fs::rename(member.home().join("overlay"), member.in_clear("compute")).expect("our directory");
    ok(member, &export("users", "users"));
    for name in ["compute", "users"] {
        let stored = ok(member, &format!("os overlay {name} {}", member.in_clear(name).display()));
        assert!(stored.contains("is unchanged"), "{stored}");
        refuses(member, &export(name, name), 107);
    }
    assert_eq!(text_of("compute/key"), "hush-munge-key");
    assert_eq!(text_of("compute/token.j2"), "{{ node.custom.nodesecret.token }}");
    assert!(text_of("users/etc/passwd.append").starts_with("bob"));
    ok(member, &export(&format!("users --from {}", first.as_str().expect("a version")), "first"));
    assert!(text_of("first/etc/passwd.append").starts_with("ann"));

    refuses(member, &export("users --from 0.0", "none"), 105);
    refuses(member, &export("tiny", "none"), 64);
    assert!(!member.in_clear("none").exists());
    wait_until("the export is audited", PATIENCE, || ok(member, "log").contains("os overlay --export compute"));
    assert!(!ok(member, "log").contains("--export users"), "it has no private files");
}

#[test]
fn exporting_private_files_needs_the_right_secrets() {
    if !nix::unistd::geteuid().is_root() {
        return test_support::skip("only root can run commands as other users");
    }
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    rack.add_overlay("public", &[("motd", "hello")]);
    let home = tempfile::tempdir().expect("a directory");
    std::os::unix::fs::chown(home.path(), Some(61_001), None).expect("root may do that");
    let export = |name: &str| {
        let dir = home.path().join(name);
        let output = run(client_of(member, 61_001).args(["os", "overlay", name, "--export"]).arg(&dir));
        (output.code, dir.exists())
    };

    ok(member, "rights grant 61001 programs,deploy");
    assert_eq!([export("public"), export("compute")], [(0, true), (77, false)]);
    ok(member, "rights grant 61001 secrets");
    assert_eq!(export("compute"), (0, true));
    assert!(ok(member, &format!("os overlay compute {}/compute", home.path().display())).contains("is unchanged"));
}

#[test]
fn a_named_overlay_is_refused_unless_it_fits_its_nodes() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    rack.add_overlay("base", &[("etc/role", "plain")]);
    ok(member, "attrib n1 deployment.overlays=base deployment.profile=compute");
    for (file, text, cause) in [
        ("a.j2", "{{ node.custom.missing }}", "undefined"),
        ("hosts.ww", "{{ .Id }}", "Warewulf"),
        (".permissions", "0644 nobody9:root kept", "nobody9"),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join("kept"), "")
            .and_then(|()| fs::write(dir.path().join(file), text))
            .expect("our files");
        assert!(
            member.refuses(&["os", "overlay", "base", &dir.path().to_string_lossy()], 65).contains(cause),
            "{file}"
        );
    }
    assert_eq!(ok(member, "os render compute n1 /etc/role"), "plain");
}

#[test]
fn a_wipe_respects_the_lock_and_records_the_serial_numbers() {
    let Some(rack) = Rack::start() else { return };
    let (member, home) = (&rack.member, rack.member.home().display());
    assert!(member.refuses(&["deploy", "n1", "compute", "--wipe"], 65).contains("blkdiscard"));
    fs::write(member.home().join("root/usr/sbin/blkdiscard"), "").expect("our directory");
    ok(member, &format!("os import compute {home}/root --busybox {home}/root/usr/bin/busybox"));
    ok(member, "attrib n1 deployment.lock=locked deployment.profile=compute/disk");
    member.refuses(&["deploy", "n1", "compute", "--wipe"], 107);
    ok(member, "attrib n1 deployment.lock=unlocked");
    ok(member, "attrib n2 deployment.wipedisks=sdb");
    let preview = ok(member, "deploy n[1-2] compute --wipe --dry-run");
    assert!(preview.contains("erases all local disks of n1; disk sdb on n2"), "{preview}");
    assert!(ok(member, "deploy n1 compute --wipe").contains("will erase disks"));
    let script = wait_for("the wipe is served", PATIENCE, || {
        Some(rack.service.boot(1)).filter(|script| script.contains("collective.target=wipe"))
    });
    let own = script.split("collective.self=").nth(1).and_then(|rest| rest.split(' ').next()).expect("a path");
    for report in ["erased /dev/sda, serial number WX41, by secure discard", "done"] {
        assert_eq!(rack.service.post(&format!("{own}/state"), report), 200);
    }
    assert_eq!(phase(member, "n1"), "done");
    assert!(!ok(member, "attrib n1 deployment.profile").contains("compute"));
    wait_until("the log has the disk", PATIENCE, || ok(member, "log n1 -o json").contains("serial number WX41"));
    assert!(!rack.service.boot(1).contains("collective.target"), "a disk is not erased twice");
}

#[test]
fn a_wipe_gets_the_disks_that_its_node_names() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    ok(member, "attrib n1 deployment.wipedisks=sdb,/dev/disk/by-id/wwn-0x5");
    for script in ["boot.ipxe", "boot.grub"] {
        let named = ok(member, &format!("os render compute/wipe n1 {script}"));
        assert!(named.contains(" collective.disks=/dev/sdb,/dev/disk/by-id/wwn-0x5 "), "{named}");
        assert!(ok(member, &format!("os render compute/wipe n2 {script}")).contains(" collective.disks=all "));
    }
    for disks in ["sda sdb", "sd[a-c]", ",", "all"] {
        member.ok(&["attrib", "n1", &format!("deployment.wipedisks={disks}")]);
        assert!(refuses(member, "deploy n1 compute --wipe", 65).contains("in deployment.wipedisks is not"), "{disks}");
    }
    for (disks, cause) in [("sdb;reboot".to_owned(), "not the name"), (["sdb"; 300].join(","), "1000 characters")] {
        ok(member, &format!("attrib n1 deployment.wipedisks={disks}"));
        assert!(refuses(member, "deploy n1 compute --wipe", 65).contains(cause), "{disks}");
    }
}

#[test]
fn conflicts_with_the_image_are_reported_before_a_node_boots() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    ok(member, "attrib n1 disk.x.device=sdb disk.x.mount=/boot");
    assert!(refuses(member, "deploy n1 compute", 65).contains("would hide the files in /boot"));
    let dir = member.home().join("accounts");
    fs::create_dir_all(dir.join("etc")).expect("our directory");
    fs::write(dir.join("etc/passwd.append"), "munge:x:998:101::/:/bin/false").expect("our directory");
    let stored = member.run(&["os", "overlay", "compute", &dir.to_string_lossy()]);
    assert!(stored.code == 0 && stored.stderr.contains("munge gets the UID 998"), "{stored:?}");
}

#[test]
fn kernel_arguments_cannot_inject_ipxe_commands() {
    let Some(rack) = Rack::start() else { return };
    rack.member.ok(&["attrib", "n1", "custom.kernelargs=memmap=64K$0x18 && shell #x"]);
    let rendered = rack.member.run(&["os", "render", "compute", "n1", "boot.ipxe"]);
    assert!(rendered.stdout.contains(" memmap=64K$0x18 shell && initrd"), "{rendered:?}");
    assert!(rendered.stderr.contains("&& has no effect"), "{rendered:?}");
}

#[test]
fn an_administrator_logs_in_with_a_short_lived_certificate_and_the_reported_host_key() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    assert!(refuses(member, "ssh n1", 105).contains("no host key"));
    ok(member, "deploy n1 compute");
    let host_key = rack.new_host_key();
    assert!(rack.finish_boot(&rack.begin_boot(1), &host_key));
    let bin = member.home().join("own");
    fs::create_dir(&bin).expect("our directory");
    let show = concat!(
        r#"for word; do case $word in UserKnown*) cat "${word#*=}" ;; "#,
        r#"IdentityFile*) cat "${word#*=}-cert.pub" ;; esac; done"#,
    );
    script(&bin.join("ssh"), &format!("{show}; echo \"$*\"; exit 7"));
    let path = format!("{}:{}", bin.display(), std::env::var("PATH").unwrap_or_default());
    let answer = run(member.client().env("PATH", path).args(["ssh", "n1", "uptime"]));
    let key = host_key.split(' ').nth(1).expect("a key");
    assert!(answer.code == 7 && answer.stdout.contains(key) && answer.stdout.contains("-cert-v01"), "{answer:?}");
    assert!(answer.stdout.contains("HostName=127.0.0.101") && answer.stdout.ends_with("n1 uptime\n"), "{answer:?}");
}

#[test]
fn a_node_with_a_public_address_is_reached_in_its_boot_network() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    ok(member, "attrib n1 net.hwaddr=02:00:00:00:07:01 net.ipv4_address=192.0.2.9/24");
    ok(member, "attrib n1 net.prov.hwaddr=02:00:00:00:00:01 net.prov.ipv4_address=127.0.0.101");
    ok(member, "deploy n1 compute");
    assert!(rack.boot(1));
    let bin = member.home().join("bin");
    script(&bin.join("ssh"), r#"echo "$*""#);
    assert!(ok(member, "os sync n1").contains("HostName=127.0.0.101"));
    let path = format!("{}:{}", bin.display(), std::env::var("PATH").unwrap_or_default());
    assert!(run(member.client().env("PATH", path).args(["ssh", "n1"])).good().contains("HostName=127.0.0.101"));
}

#[test]
fn a_write_warns_once_if_a_group_hides_the_overlays_of_another() {
    test_support::require!("curl");
    let (member, _service, _machines) = one_member_with_machines();
    for (line, warns) in [
        ("attrib --group everything deployment.overlays=base", false),
        ("group define gpu nodes=n2 deployment.overlays=base,cuda", false),
        ("attrib --group gpu deployment.overlays=cuda", true),
        ("attrib --group gpu custom.cpus=64", false),
        ("attrib n1 groups=gpu", true),
        ("attrib n3 groups=gpu deployment.overlays=cuda", false),
    ] {
        let answer = member.run(&line.split(' ').collect::<Vec<_>>());
        let has_warned = answer.stderr.contains("the overlay base of the group everything does not reach");
        assert_eq!((answer.code, has_warned), (0, warns), "{line}: {answer:?}");
    }
}

#[test]
fn disks_that_cannot_hold_the_system_are_refused_before_the_boot() {
    let Some(rack) = Rack::start() else { return };
    for (attributes, cause) in [
        ("deployment.storage=sda,/dev/sda", "two different ones"),
        ("deployment.storage=sd[a-b]", "in deployment.storage is not"),
        ("deployment.storage=sda,sdb,sdc", "two different ones"),
        (
            "deployment.storage=sda disk.x.device=sda disk.x.mount=/a",
            "disk.x.device names a disk that the system fills",
        ),
    ] {
        ok(&rack.member, &format!("attrib n1 {attributes}"));
        assert!(refuses(&rack.member, "deploy n1 compute --disk", 65).contains(cause), "{attributes}");
    }
}

const WAREWULF_NODES: &str = "\
nodeprofiles:
  rack1: {system overlay: [wwinit, slurm], kernel: {args: [iommu=pt]}}
nodes:
  n1:
    profiles: [rack1]
    network devices: {default: {hwaddr: '02:00:00:00:00:01', ipaddr: 127.0.0.101}}
  n2:
    network devices: {default: {hwaddr: '02:00:00:00:00:02', ipaddr: 127.0.0.102}}
";

/// Returns whether the boot service has an address or a boot file for a MAC address of a node.
fn gets_dhcp_replies(member: &TestMember, name: &str) -> bool {
    let table = boot_nodes(member);
    let buckets = table["buckets"].as_array().expect("a list");
    let mut nodes = buckets.iter().flat_map(|bucket| bucket["nodes"].as_array().expect("a list"));
    let node = nodes.find(|node| node["node"] == name).expect("it is defined");
    let mut interfaces = node["interfaces"].as_array().expect("a list").iter();
    let nic = interfaces.find(|it| !it["hwaddrs"][0].is_null()).expect("no pool takes it for a stranger");
    !nic["address"].is_null() || nic["bootable"] == true
}

#[test]
fn a_rack_moves_from_warewulf_and_back_as_the_guide_says() {
    let Some(rack) = Rack::start() else { return };
    let (member, home) = (&rack.member, rack.member.home());
    let block = |heading| block_of_guide(member, "docs/how-to/warewulf.md", heading);
    fs::write(home.join("nodes.conf"), WAREWULF_NODES).expect("our directory");
    test_support::write_root_file_system(&home.join("rootfs"));
    fs::create_dir_all(home.join("overlays/slurm/rootfs/etc")).expect("our directory");
    fs::write(home.join("overlays/slurm/rootfs/etc/role.j2"), "{{ node.name }} computes").expect("our directory");
    run(&mut block("Import the inventory and the image")).good();
    assert_eq!(member.attribute("n1", "net.ipv4_method").as_deref(), Some("firmwarenone"));
    let rendered = run(&mut block("Convert the overlays")).good();
    assert!(rendered.contains("n1 computes") && rendered.contains("Address=127.0.0.101/"), "{rendered}");
    assert!(!gets_dhcp_replies(member, "n1"));

    let mut deploy = Process(block("Move a rack").stdout(Stdio::null()).spawn().expect("a shell"));
    rack.machines.wait_for("n1 power boot");
    assert!(rack.service.boot(1).contains("iommu=pt") && rack.boot(1));
    assert!(wait_for("the canary has succeeded", PATIENCE, || deploy.0.try_wait().expect("our own child")).success());
    let hosts = ok(member, "os render compute n1 /etc/hosts");
    assert!(hosts.contains("127.0.0.102 n2\n"), "it knows the node that has not moved: {hosts}");
    assert!(receives(&rack, 1, &hosts) && receives(&rack, 1, "n1 computes"));
    assert!(gets_dhcp_replies(member, "n1") && !gets_dhcp_replies(member, "n2"));

    run(&mut block("Go back")).good();
    assert_eq!(member.attribute("n1", "net.ipv4_method").as_deref(), Some("firmwarenone"));
    wait_until("the image is not served", PATIENCE, || !rack.service.boot(1).contains("collective.self"));
}

#[test]
fn the_guide_gives_a_group_its_overlays() {
    let Some(rack) = Rack::start() else { return };
    ok(&rack.member, "group define gpu nodes=n2,n3");
    rack.add_overlay("cuda", &[("etc/driver", "nvidia")]);
    fs::create_dir(rack.member.home().join("slurm-files")).expect("our directory");
    let example = "NodeName={{ groups.gpu | join(',') }}";
    assert!(include_str!("../../../docs/how-to/images.md").contains(example));
    let template = [example, "\n{% if true %}kept{% endif +%}\n{% if true %}joi{% endif %}\nned"].concat();
    fs::write(rack.member.home().join("slurm-files/nodes.j2"), template).expect("our directory");
    run(&mut block_of_guide(&rack.member, "docs/how-to/images.md", "Give groups their own files")).good();
    let rendered = ok(&rack.member, "os render compute n2");
    assert!(rendered.contains("NodeName=n2,n3\nkept\njoined") && rendered.contains("nvidia"), "{rendered}");
}

#[test]
fn a_staged_overlay_reaches_only_the_nodes_of_its_rollout() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    rack.add_overlay("base", &[("role", "former")]);
    ok(member, "attrib n[1-2] deployment.overlays=base deployment.apiarmed=continuous");
    ok(member, "deploy n[1-2] compute");
    assert!(rack.boot(1) && rack.boot(2));
    let dir = member.home().join("staged");
    fs::create_dir(&dir).expect("our directory");
    fs::write(dir.join("role"), "staged").expect("our directory");
    ok(member, &format!("os overlay base {} --stage", dir.display()));

    for (command, text) in [("os sync n1", "former"), ("os sync n1 --canary 1", "staged"), ("os sync n2", "former")] {
        ok(member, command);
        let sent = fs::read_to_string(member.home().join("sent")).expect("the manager has logged in");
        assert!(rack.has_sent_secrets() && sent.contains(&data_encoding::BASE64.encode(text.as_bytes())), "{command}");
    }
    let nodes = &member.json(&["deploy", "--revisions"])["nodes"];
    assert_eq!(nodes["n1"]["running"], nodes["n1"]["assigned"]);
    assert_ne!(nodes["n1"]["running"], nodes["n1"]["good"]);
    assert!(receives(&rack, 1, "staged") && receives(&rack, 2, "former"));
    refuses(member, "os rollback compute", 105);
    assert!(receives(&rack, 1, "staged"), "a named overlay has its own rollback");
    ok(member, "os rollback base");
    assert!(receives(&rack, 1, "former"));
}

#[test]
fn a_node_that_breaks_the_template_of_another_is_left_out_and_named() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    rack.add_overlay("racks", &[("list.j2", "{% for it in nodes %}{{ it.location.rack }};{% endfor %}")]);
    ok(member, "attrib n1 deployment.overlays=racks");
    ok(member, "deploy n1 compute");
    assert!(receives(&rack, 1, "r7;r7;r7;"));
    let status = ok(member, "status");
    assert!(status.lines().any(|line| line.contains("break a template") && line.contains("n4")), "{status}");
}
