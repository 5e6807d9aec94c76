//! Tests the shipped export templates and their hook against the programs that read the generated files.

use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::scripts::script;
use crate::support::test_member::{COLLECTIVE, PATIENCE, TestMember, clean, run, three, wait_until};

fn shipped(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/examples/templates").join(name)
}

/// Starts a member with a plain node, and others whose names and values would mean something in a server's file.
fn member() -> TestMember {
    let member = TestMember::on_loopback("mgt1");
    let addresses =
        ["net.ipv4_address=10.7.0.{n1}/24", "net.hwaddr=02:00:00:00:00:0{n1}", "net.ipv4_gateway=10.7.0.254"];
    member.ok(&[&["node", "define", "n[1-4]"], &addresses[..]].concat());
    member.ok(&["attrib", "n1", "deployment.pendingprofile=rocky9", "dns.domain=lan", "bmc=10.9.0.1"]);
    member.ok(&["attrib", "n2", "deployment.pendingprofile=x,evil\"", "info.note=a\nevil=1"]);
    // A name that an expression computes cannot be refused when it is set.
    member.ok(&["attrib", "n2", "net.hostname={custom.name}", "dns.domain={custom.name}", "custom.name=b"]);
    member.ok(&["attrib", "n2", "custom.name=a\nevil=1"]);
    member.ok(&["attrib", "n3", "net.hwaddr=02:00:00:00:00:03,evil"]);
    member.ok(&["attrib", "n4", "net.hwaddr=02:00:00:00:00:01"]);
    member.ok(&["node", "define", "ignore", "net.ipv4_address=10.7.0.5", "net.hwaddr=02:00:00:00:00:05"]);
    member
}

/// Fills in a shipped template. Returns its file and its text.
#[track_caller]
fn export(member: &TestMember, name: &str) -> (String, String) {
    let (template, file) = (shipped(&format!("{name}.j2")), member.home().join(name).display().to_string());
    member.ok(&["node", "export", "--template", &template.display().to_string(), "--to", &file]);
    let text = std::fs::read_to_string(&file).expect("it was written");
    assert!(!text.contains("evil"), "{text}");
    (file, text)
}

#[test]
fn no_attribute_value_injects_a_line_or_an_option() {
    let member = member();
    let hosts = "10.7.0.5 ignore\n10.7.0.1 n1.lan n1\n10.9.0.1 n1-bmc\n10.7.0.2 n2\n10.7.0.3 n3\n10.7.0.4 n4\n";
    assert_eq!(export(&member, "hosts").1.split_once('\n').map(|(_, rest)| rest), Some(hosts));
    let dnsmasq = export(&member, "dnsmasq.conf").1;
    // As in the built-in DHCP server, the valid part of n3's list counts.
    assert!(dnsmasq.matches("dhcp-host=").count() == 4 && !dnsmasq.contains("ignore"), "{dnsmasq}");

    let fill = |template: &str| member.run_with(&["node", "export", "n2", "--template", "-"], template);
    assert_eq!(fill("{{ nodes[0].info.note }} {{ nodes[0].rack | default('-') }}").good(), "a evil=1 -");
    assert!(fill("\n{{ nodes[0].location.rack }}").refused(65).contains("line 2"));
}

#[test]
fn the_name_of_a_node_goes_to_the_network_that_lists_it_or_boots() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n[1-3]", "net.bmc.ipv4_address=10.1.0.{n1}", "net.ib0.ipv4_address=10.2.0.{n1}"]);
    member.ok(&["attrib", "n[1-2]", "net.mgmt.ipv4_address=10.3.0.{n1}"]);
    member.ok(&["attrib", "n1", "net.mgmt.hostname=n1", "net.ib0.bootable=true"]);
    member.ok(&["attrib", "n2", "net.mgmt.bootable=true"]);
    let hosts = export(&member, "hosts").1;
    let named: Vec<_> = hosts.lines().skip(1).filter(|line| !line.contains('-')).collect();
    assert_eq!(named, ["10.3.0.1 n1", "10.3.0.2 n2", "10.2.0.3 n3"], "{hosts}");
}

#[test]
fn broadcast_and_multicast_addresses_get_no_reservation() {
    let member = member();
    let before = export(&member, "kea-dhcp4.conf").1;
    for (node, address) in [("x1", "255.255.255.255"), ("x2", "224.0.0.1")] {
        member.ok(&["node", "define", node, "net.hwaddr=52:54:00:00:ee:0{n1}", &format!("net.ipv4_address={address}")]);
    }
    assert_eq!(export(&member, "kea-dhcp4.conf").1, before);
}

#[test]
fn kea_and_conserver_accept_their_files() {
    let member = member();
    let own = member.home().join("own.conf");
    let (file, text) = export(&member, "kea-dhcp4.conf");
    let reservations: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    assert_eq!(reservations[1]["ip-address"], "10.7.0.1", "{text}");
    if !test_support::lacks("kea-dhcp4") {
        let text = format!(r#"{{"Dhcp4": {{"reservations-global": true, "reservations": <?include "{file}"?>}}}}"#);
        std::fs::write(&own, text).expect("our directory");
        run(clean("kea-dhcp4").env("KEA_LOCKFILE_DIR", member.home()).arg("-t").arg(&own)).good();
    }
    let (file, text) = export(&member, "conserver.conf");
    assert!(text.contains("console n1 {") && !text.contains("n2"), "{text}");
    if !test_support::lacks("conserver") {
        std::fs::write(&own, format!("access * {{ trusted 127.0.0.1; }}\n#include {file}\n")).expect("our directory");
        run(clean("conserver").args(["-S", "-p", "7782", "-C"]).arg(&own)).good();
    }
}

/// Starts a DHCP server with a shell command, and checks what firmware, iPXE and an OS get from it. `more` sends
/// further requests, whose responses are returned.
fn ask_dhcp_server(member: &TestMember, server: &str, more: &str) -> Option<String> {
    if !Command::new("unshare").args(["-n", "true"]).output().is_ok_and(|output| output.status.success()) {
        test_support::skip("network namespaces need root");
        return None;
    }
    script(&member.home().join("bound"), "[ $1 != bound ] || echo $ip $hostname $router ${boot_file:-$bootfile}");
    // The server and the machine each have a network namespace. All of it ends with the first process of its own.
    let text = format!(
        "set -e; mount -t tmpfs none /run; ip netns add machine
        ip link add server type veth peer name card netns machine
        ip address add 10.7.0.254/24 dev server; ip link set server up; ip -n machine link set card up
        until ip link show server | grep -q 'state UP'; do sleep 0.1; done
        {server}
        ask() {{
            ip -n machine link set card address $1 up; shift
            ip netns exec machine busybox udhcpc -fqn -t 30 -T 1 -i card -s ./bound -O bootfile \"$@\" | grep ^10
        }}
        n1=02:00:00:00:00:01
        ask $n1 -x 93:0000; ask $n1 -x 93:0007; ask $n1 -x 93:0007 -x 77:69505845; ask $n1; {more}"
    );
    let answers =
        run(clean("unshare").args(["-nmpf", "--kill-child", "sh", "-c", &text]).current_dir(member.home())).good();
    let files = [" undionly.kpxe", " ipxe.efi", " http://${next-server}:7463/boot", ""];
    let expected = files.map(|file| format!("10.7.0.1 n1 10.7.0.254{file}\n")).concat();
    Some(answers.strip_prefix(&expected).unwrap_or_else(|| panic!("{answers}")).to_owned())
}

#[test]
fn dnsmasq_leads_firmware_to_ipxe_and_ipxe_to_the_boot_service_and_serves_a_bond() {
    test_support::require!("dnsmasq", "busybox", "ip");
    let member = member();
    member.ok(&["node", "define", "n6", "net.a.hwaddr=02:00:00:00:00:06", "net.b.hwaddr=02:00:00:00:00:16"]);
    member.ok(&["attrib", "n6", "net.a.ipv4_address=10.7.0.6", "net.b.ipv4_address=10.7.0.6"]);
    let (file, _) = export(&member, "dnsmasq.conf");
    let server = format!(
        "dnsmasq --conf-file={file} --port=0 --user=root --pid-file= --leasefile-ro --log-facility=$PWD/dnsmasq.log \
            --dhcp-range=10.7.0.0,static,255.255.255.0"
    );
    if let Some(answers) = ask_dhcp_server(&member, &server, "ask 02:00:00:00:00:06; ask 02:00:00:00:00:16") {
        assert_eq!(answers, "10.7.0.6 n6 10.7.0.254\n".repeat(2));
    }
}

#[test]
fn kea_leads_firmware_to_ipxe_and_ipxe_to_the_boot_service() {
    test_support::require!("kea-dhcp4", "busybox", "ip");
    let member = member();
    export(&member, "kea-dhcp4.conf");
    let template = std::fs::read_to_string(shipped("kea-dhcp4.conf.j2")).expect("the template");
    let header: String =
        template.lines().take_while(|line| *line != "[").filter(|line| line.starts_with("     ")).collect();
    let configuration = format!(
        concat!(
            r#"{{"Dhcp4": {{"interfaces-config": {{"interfaces": ["server"]}}, "subnet4": [{{"id": 1, "#,
            r#""subnet": "10.7.0.0/24"}}],"#,
            "\n        ",
            r#""lease-database": {{"type": "memfile", "persist": false}}, {}}}}}"#,
        ),
        header.replace("/srv/collective", &member.home().to_string_lossy())
    );
    std::fs::write(member.home().join("own.conf"), configuration).expect("our directory");
    ask_dhcp_server(&member, "KEA_PIDFILE_DIR=$PWD KEA_LOCKFILE_DIR=$PWD kea-dhcp4 -c own.conf >kea.log 2>&1 &", "");
}

/// Installs the hook `files` with the template for dnsmasq. The member's home has both the templates and the files.
fn install_hook(member: &TestMember) {
    let home = member.home();
    std::fs::create_dir(home.join("hooks.d/batch.d")).expect("our directory");
    std::fs::copy(shipped("dnsmasq.conf.j2"), home.join("dnsmasq.conf.j2")).expect("our directory");
    let hook = std::fs::read_to_string(shipped("files"))
        .expect("the hook")
        .replace("=/etc/collective/templates", &format!("={}", home.display()))
        .replace("=/srv/collective", &format!("={}", home.display()))
        .replace("collective node", &format!("{COLLECTIVE} --socket {} node", member.socket().display()));
    script(&home.join("hooks.d/batch.d/files"), &hook);
}

#[test]
fn the_hook_keeps_the_files_of_each_member_up_to_date() {
    let members = three();
    members.iter().for_each(install_hook);
    let are_served = |expected: [bool; 3]| {
        wait_until(&format!("n1 is served by {expected:?}"), PATIENCE, || {
            let text = |member: &TestMember| std::fs::read_to_string(member.home().join("dnsmasq.conf")).ok();
            members.iter().map(|member| Some(text(member)?.contains("10.7.0.1,n1"))).eq(expected.map(Some))
        });
    };
    let values = ["net.ipv4_address=10.7.0.1", "net.hwaddr=02:00:00:00:00:01", "collective.managercandidates=mgt[2-3]"];
    members[0].ok(&[&["node", "define", "n1"], &values[..]].concat());
    are_served([false, true, true]);
    members[1].ok(&["attrib", "n1", "collective.managercandidates=mgt[1-2]"]);
    are_served([true, true, false]);
    members[2].ok(&["node", "remove", "n1"]);
    are_served([false; 3]);
}

#[test]
fn a_member_without_quorum_offers_addresses_but_no_boot_file() {
    let [first, mut second, mut third] = three();
    install_hook(&first);
    let wait_for_boot_file = |expected: bool| {
        wait_until(&format!("the presence of the boot file is {expected}"), PATIENCE, || {
            std::fs::read_to_string(first.home().join("dnsmasq.conf"))
                .is_ok_and(|text| text.contains("10.7.0.1,n1") && text.contains("dhcp-boot=") == expected)
        });
    };
    let values = ["net.ipv4_address=10.7.0.1", "net.hwaddr=02:00:00:00:00:01", "deployment.pendingprofile=rocky9"];
    first.ok(&[&["node", "define", "n1"], &values[..]].concat());
    wait_for_boot_file(true);
    second.stop();
    third.stop();
    wait_for_boot_file(false);
    let template = "{{ stale | int }} {{ nodes[0].deployment.pendingprofile }} \
                    {{ leases[0].node.deployment.pendingprofile | default('none') }}";
    assert_eq!(first.run_with(&["node", "export", "--stale", "--template", "-"], template).good(), "1 rocky9 none");
    second.start();
    wait_for_boot_file(true);
}

/// Creates a file with a mode, and with an owner and group that differ from ours if we are root.
fn existing_file(path: &Path, mode: u32) -> (u32, u32, u32) {
    std::fs::write(path, "old content, which is longer than the new content").expect("our directory");
    if nix::unistd::geteuid().is_root() {
        chown(path, Some(4001), Some(4002)).expect("we are root");
    }
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).expect("our file");
    access(path)
}

/// Returns the mode, owner and group of a file.
fn access(path: &Path) -> (u32, u32, u32) {
    let metadata = std::fs::metadata(path).expect("the file exists");
    (metadata.mode() & 0o777, metadata.uid(), metadata.gid())
}

#[test]
fn an_export_keeps_mode_and_owner_but_never_exposes_secrets() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1", "bmcpass=secret"]);
    let file = member.home().join("file");
    let link = member.home().join("link");
    symlink(&file, &link).expect("our directory");
    let export = |options: &[&str]| {
        let to = link.display().to_string();
        member.run_with(&[&["node", "export", "--to", &to], options].concat(), "{{ nodes[0].name }}").good();
        assert!(link.is_symlink() && std::fs::read_to_string(&file).expect("it was written").contains("n1"));
        access(&file)
    };
    for mode in [0o600, 0o640, 0o664] {
        for options in [&[][..], &["--template", "-"]] {
            let before = existing_file(&file, mode);
            assert_eq!(export(options), before, "{options:?}");
        }
    }
    // The content is already up to date here.
    assert_eq!(export(&["--template", "-", "--secrets"]).0, 0o600);
    let before = existing_file(&file, 0o640);
    assert_eq!(export(&["--secrets"]), before);
    let (_, owner, group) = existing_file(&file, 0o644);
    assert_eq!(export(&["--secrets"]), (0o600, owner, group));
}

#[test]
fn an_export_respects_other_users_and_acls() {
    if !nix::unistd::geteuid().is_root() {
        return test_support::skip("files of other users need root");
    }
    test_support::require!("setpriv", "setfacl");
    let member = TestMember::on_loopback("mgt1");
    let file = member.home().join("file");
    let export = |privileges: &str, path: &Path| {
        let mut command = clean("setpriv");
        command.args(["--bounding-set", privileges, COLLECTIVE, "--socket"]).arg(member.socket());
        let result = run(command.args(["node", "export", "--format", "prometheus", "--to"]).arg(path));
        assert_eq!(std::fs::read_to_string(path).expect("it was written"), "[]\n", "{result:?}");
        result.stderr
    };

    let before = existing_file(&file, 0o660);
    export("-chown", &file);
    assert_eq!(access(&file), before, "a writable file is overwritten in place");

    existing_file(&file, 0o640);
    assert!(export("-chown,-dac_override", &file).contains("the owner of"));
    assert_eq!(access(&file), (0o600, 0, 0), "our group gains no access");

    existing_file(&file, 0o600);
    run(clean("setfacl").args(["-m", "user:4003:r"]).arg(&file)).good();
    let acl = || run(clean("getfacl").arg(&file)).good();
    let before = acl();
    export("+chown", &file);
    assert_eq!(acl(), before);

    let shared = member.home().join("shared");
    std::fs::create_dir(&shared).expect("our directory");
    std::fs::set_permissions(&shared, std::fs::Permissions::from_mode(0o1777)).expect("our directory");
    existing_file(&shared.join("file"), 0o600);
    export("+chown", &shared.join("file"));
    assert_eq!(access(&shared.join("file")).1, 0, "another user cannot prepare a file for the export");
}

#[test]
fn an_unrelated_file_is_not_replaced_unasked() {
    let member = TestMember::on_loopback("mgt1");
    let file = member.home().join("notes");
    std::fs::write(&file, "my notes").expect("our directory");
    let path = file.to_string_lossy();
    assert!(member.refuses(&["backup", &path], 107).contains("content of another kind"));
    assert_eq!(crate::support::commands::at_terminal(&member, &format!("node export --to {path}"), "n\n").0, Some(107));
    assert_eq!(std::fs::read_to_string(&file).expect("it is there"), "my notes");
    std::fs::remove_file(&file).expect("our file");
    member.ok(&["backup", &path]);
    member.ok(&["backup", &path]);
}
