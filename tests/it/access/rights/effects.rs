//! Tests of the indirect ways around a right: inherited values, expressions, undo, restore, and filtered responses.

use collective_client::Client;
use nix::unistd::Uid;
use serde_json::json;

use super::random_commands::end_second;
use super::{Limited, me, words};
use crate::support::scripts::action;
use crate::support::test_member::{PATIENCE, run, wait_until};

impl Limited {
    #[track_caller]
    fn as_root(&self, lines: &[&str]) {
        lines.iter().for_each(|line| drop(self.0.ok(&words(line))));
    }

    /// Sends a request to a socket, and returns the response. On `admin.sock`, root sends it on behalf of anna.
    fn request(&self, socket: &str, request: serde_json::Value) -> String {
        let request = serde_json::from_value(request).expect("a request");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let response = runtime.block_on(async {
            let mut client = Client::connect(&self.0.home().join("run").join(socket)).await.expect("a connection");
            if socket == "admin.sock" {
                client.set_user("anna");
            }
            client.request(&request, PATIENCE).await.expect("a response")
        });
        serde_json::to_string(&response).expect("JSON")
    }
}

#[test]
fn a_node_gets_no_address_of_another_rack() {
    let member = Limited::with(&["edit --nodes rack1"]);
    member.as_root(&[
        "attrib n3 net.ipv4_address=10.9.0.3 net.hwaddr=52:54:00:00:00:03",
        "attrib n2 net.ipv4_address=10.9.0.{custom.host} custom.host=2",
    ]);
    member.tries(&[
        ("attrib n1 net.ib0.ipv4_address=10.9.0.3/16", "the IP address 10.9.0.3 of n3"),
        ("attrib n1 net.ipv4_address=10.0.2.4", "the IP address 10.0.2.4 of n4"),
        ("attrib n1 net.hwaddr=5254.0000.0003", "the MAC address 52:54:00:00:00:03 of n3"),
        ("attrib n1 net.hostname=www,N3", "the host name n3 of n3"),
        ("attrib n1 net.hostname=mgt1", "the host name mgt1 of a member"),
        ("attrib n2 custom.host=3", "the IP address 10.9.0.3 of n3"),
        ("attrib n1 net.ipv4_address=10.9.0.2", ""),
    ]);
    // A duplicate that exists already does not block other changes.
    member.as_root(&["attrib n1 net.ipv4_address=10.9.0.3"]);
    member.tries(&[("attrib n1 net.hwaddr=52:54:00:00:00:01", ""), ("node rename n1 n5 --anyway", "")]);
}

#[test]
fn the_edit_right_cannot_indirectly_redirect_a_secret_to_another_address() {
    let member = Limited::with(&["edit"]);
    member.as_root(&[
        "group define vault bmcpass=hush-vault",
        "group define spare bmc=10.0.5.{n1}",
        "group define named bmc={node} bmcpass=hush-named",
        "group define blades bmc=10.0.6.1 hardwaremanagement.deviceid={n1} bmcpass=hush-blades",
        "node define k1 groups=spare bmcpass=hush-k1",
        "node define db1 secret.adminpassword=hush-db net.ipv4_address=10.9.0.1",
    ]);
    member.tries(&[
        ("attrib n1 groups,=vault", "password of n1 is sent"),
        ("node define n9 groups=vault,rack1", "password of n9 is sent"),
        ("node define n9 groups=rack1 hardwaremanagement.port=8443", "password of n9 is sent"),
        ("node define 0xc0000201 groups=named", "password of 0xc0000201 is sent"),
        ("attrib db1 net.ipv4_address=192.0.2.1", "secret.adminpassword of db1 is sent"),
        ("node define b[1-2] groups=blades", ""),
        ("node define c2 groups=blades", "password of c2 is sent"),
        ("node remove n[3-4]", ""),
        ("attrib --group rack2 bmc=192.0.2.1", "password of the group rack2 is sent"),
        ("node remove k1", ""),
        ("attrib --group spare bmc=192.0.2.1", ""),
        ("attrib undo k1", "password of k1 is sent"),
        ("attrib undo --group spare", ""),
        ("attrib undo k1", ""),
        ("node rename k1 k2", "password of k2 is sent"),
    ]);
}

#[test]
fn a_node_inherits_no_hash_or_ssh_authority_of_other_nodes() {
    let member = Limited::with(&["edit --nodes rack1,spare"]);
    member.as_root(&[
        "attrib --group everything secret.sshauthority=hush-all crypted.grubpassword=hush-all",
        "group define finance,empty,shared,spare crypted.rootpassword=hush-root",
        "group define secure secret.sshauthority=hush-secure",
        "attrib n3 groups,=finance,secure",
        "attrib n2,n4 groups,=shared",
    ]);
    member.tries(&[
        ("attrib n1 groups,=finance", "give n1 the crypted.rootpassword of another group"),
        ("attrib n1 groups,=empty", "give n1 the crypted.rootpassword of another group"),
        ("attrib n1 groups,=secure", "give n1 the secret.sshauthority of another group"),
        ("node define n5 groups=rack1,finance", "give n5 the crypted.rootpassword"),
        ("attrib n2 groups=rack1,shared,finance", ""),
        ("attrib n2 groups^=shared", "give n2 the crypted.rootpassword"),
        ("node remove n2", ""),
        ("attrib undo n2", ""),
        ("attrib n1 groups,=shared net.ipv4_address=10.9.0.1", ""),
        ("node define n5 groups=spare net.ipv4_address=10.9.0.5", ""),
    ]);
    member.as_root(&[&format!("rights grant {} edit", me())]);
    member.tries(&[("attrib n1 groups,=finance", ""), ("attrib n1 groups^=finance", "")]);
    member.as_root(&[&format!("rights grant {} deploy --nodes n1", me())]);
    member.tries(&[("attrib n1 groups,=finance", "give n1 the crypted.rootpassword")]);
}

#[test]
fn the_ports_and_discovered_machines_of_another_rack_are_hidden_and_cannot_be_taken() {
    let member = Limited::with(&["edit --nodes rack1"]);
    member.as_root(&[
        "node define sw2 net.ipv4_address=10.9.0.2",
        "attrib n[1-4] net.switch=sw2 net.switchport=p{n1} id.serial=S{n1}",
        "discover saw 52:54:00:00:00:01 --pxe --switch sw2 --port p1",
        "discover saw 52:54:00:00:00:03 --pxe --switch sw2 --port p3",
        "discover saw 52:54:00:00:00:04 --pxe --switch sw2 --port p4",
        "discover saw 52:54:00:00:01:04 --pxe --switch sw2 --port p4",
        "discover saw 52:54:00:00:00:09 --pxe",
    ]);
    let seen =
        |text: String| ["00:01", "00:03", "00:04", "00:09"].map(|end| text.contains(&format!("52:54:00:00:{end}")));
    for request in ["discover", "sightings"] {
        assert_eq!(seen(member.request("users.sock", json!({"request": request}))), [true, false, false, true]);
    }
    for (socket, is_seen) in [("admin.sock", true), ("users.sock", false), ("status.sock", false)] {
        assert_eq!(seen(member.request(socket, json!({"request": "events"}))), [is_seen; 4], "{socket}");
    }
    let machine = json!({"node": "n2", "sighting": {"kind": "pxe", "hwaddr": "52:54:00:00:00:03"}});
    let adoption = member.request("users.sock", json!({"request": "adopt", "machines": [machine]}));
    assert!(adoption.contains("give n2 the discovered machine of n3"), "{adoption}");
    member.as_root(&["discover saw 52:54:00:00:01:03 --pxe --switch sw2 --port p3"]);
    member.tries(&[
        ("attrib n2 net.hwaddr=52:54:00:00:01:03", "the discovered machine of n3"),
        ("attrib n2 net.switchport=P3", "the switch port"),
        ("attrib n2 net.a.switch=10.9.0.2 net.a.switchport=p3", "the switch port 10.9.0.2:p3 of n3"),
        ("attrib n2 id.serial=s3", "the serial number S3 of n3"),
        ("discover adopt 52:54:00:00:00:09 --as n2", ""),
        ("discover adopt", ""),
    ]);
    // A duplicate that exists already does not block other changes.
    member.as_root(&["attrib n2 net.switchport=p3"]);
    member.tries(&[("attrib n2 id.serial=S22", "")]);
}

#[test]
fn tokens_have_a_quota_per_owner_that_expired_ones_do_not_fill() {
    if !Uid::effective().is_root() {
        return test_support::skip("only root can act for other users");
    }
    let member = Limited::with(&["look"]);
    let create = |name: &str, ttl_ms: u64| {
        member.request("users.sock", json!({"request": "create-token", "name": name, "rights": [], "ttl_ms": ttl_ms}))
    };
    create("brief", 1);
    create("reused", 1);
    let create_as_anna = |name: &str| {
        let created = run(member.0.client().env("SUDO_USER", "anna").args(["token", "create", name]));
        assert_eq!(created.code, 0, "{created:?}");
    };
    create_as_anna("reused");
    member.0.ok(&words("token revoke reused"));
    for number in 0..100 {
        assert!(create(&format!("job{number}"), 3_600_000).contains("clt."), "{number}");
    }
    assert!(create("surplus", 3_600_000).contains("too many valid tokens"));
    assert!(!member.0.ok(&["token", "list"]).contains("brief"));
    create_as_anna("urgent");
}

#[test]
fn inherited_services_and_monitors_need_their_rights() {
    let member = Limited::with(&["edit --nodes rack1"]);
    member.as_root(&[
        "group define front collective.service.web=on",
        "group define watched collective.monitor.fans=1h",
        "attrib --group rack1 collective.monitor.leaks=1h",
        "attrib n2 groups,=front",
    ]);
    member.tries(&[
        ("attrib n1 groups,=front", "the right `programs`"),
        ("attrib n2 groups=rack1", "the right `programs`"),
        ("node remove n2", "the right `programs`"),
        ("node define n5 groups=watched,rack1", "the right `run:fans`"),
        ("node define n5 groups=rack1", ""),
        ("node rename n2 n6 --anyway", ""),
    ]);
}

#[test]
fn a_restore_needs_only_the_rights_for_what_it_changes() {
    let member = Limited::with(&["edit --nodes rack1"]);
    let file = member.0.home().join("backup.tar").display().to_string();
    member.as_root(&["attrib n1 info.note=good", &format!("backup --no-secrets {file}"), "attrib n1,n3 info.note=bad"]);
    member.tries(&[(&format!("restore {file} n3"), "may not change n3"), (&format!("restore {file} n1"), "")]);
    assert_eq!(member.0.attribute("n1", "info.note").as_deref(), Some("good"));
    member.as_root(&[&format!("rights grant {} edit,secrets", me())]);
    member.tries(&[(&format!("restore {file}"), "")]);
    assert_eq!(member.0.attribute("n3", "info.note"), None);
}

#[test]
fn the_history_of_other_nodes_stays_hidden_even_if_their_name_is_reused() {
    let member = Limited::with(&["edit --nodes rack1"]);
    member.as_root(&[
        "group define retired",
        "node define m5 groups=retired info.note=private",
        "attrib n3 info.note=private",
    ]);
    let time = end_second();
    member.as_root(&["attrib n3 info.note=public", "node remove m5"]);
    end_second();
    let reveals = |line: &str| {
        let output = member.run(line);
        (output.stdout + &output.stderr).contains("private")
    };
    for line in ["attrib undo m5 --dry-run", "attrib undo n3 --dry-run", "log retired", "log n1,retired"] {
        assert!(!reveals(line), "{line}");
    }
    member.tries(&[("attrib history --group retired", "which has no nodes"), ("node define m5 groups=rack1", "")]);
    let at = format!("attrib m5,info.note=~priv --at {time}");
    for line in
        ["attrib history m5", "attrib history m5 info.note", "attrib undo m5 info.note --dry-run", "log m5", &at]
    {
        assert!(!reveals(line), "{line}");
    }
    assert!(member.run("attrib history m5").good().contains("rack1"));
    assert!(member.run("log m5").good().contains("node define"));
    let history = member.request("users.sock", json!({"request": "history", "target": {"group": "rack1"}}));
    assert!(history.contains("hardwaremanagementpassword") && !history.contains("sealed"), "{history}");
}

#[test]
fn running_actions_of_other_racks_and_their_output_stay_hidden() {
    if !Uid::effective().is_root() {
        return test_support::skip("only root can send requests on behalf of other users");
    }
    let member = Limited::with(&["look --nodes rack1"]);
    let gate = member.0.home().join("gate");
    action(
        std::slice::from_ref(&member.0),
        "hold",
        &format!("until [ -e {} ]; do sleep 0.1; done", gate.display()),
        "",
    );
    member.as_root(&["wait --managed"]);
    let run = json!({"request": "run", "nodes": "n1,n3", "action": "hold", "number": 7});

    let (listed, so_far) = std::thread::scope(|scope| {
        scope.spawn(|| member.request("admin.sock", run));
        wait_until("both actions run", PATIENCE, || member.0.ok(&["reserve"]).contains("n[1,3]"));
        let seen = (member.run("reserve"), member.request("users.sock", json!({"request": "run-so-far", "number": 7})));
        std::fs::write(gate, "").expect("our own directory");
        seen
    });

    let listed = listed.good();
    assert!(listed.contains("n1") && !listed.contains("n[1,3]"), "{listed}");
    assert!(so_far.contains("may not read the output of other users"), "{so_far}");
}

#[test]
fn reservations_and_discovered_machines_of_other_racks_stay_hidden() {
    let member = Limited::with(&["look --nodes rack1"]);
    member.as_root(&["reserve n1,n3 --for 1h burn-in", "reserve n4 --for 1h repair"]);
    for command in ["reserve", "status", "reserve -o json"] {
        let listed = member.run(command).good();
        assert!(listed.contains("burn-in") && !listed.contains("n[1,3]") && !listed.contains("repair"), "{listed}");
    }
    member.as_root(&["attrib n1 net.hwaddr=02:00:00:00:00:01", "attrib n3 net.hwaddr=02:00:00:00:00:03"]);
    for last in ["01", "03", "09"] {
        member.as_root(&[&format!("discover saw 02:00:00:00:00:{last} --pxe")]);
    }
    let listed = member.run("discover").good();
    assert_eq!([":01", ":03", ":09"].map(|last| listed.contains(last)), [true, false, true], "{listed}");
}

#[test]
fn a_rename_that_widens_a_right_warns() {
    let member = Limited::with(&[]);
    member.as_root(&["group define open noderange=rack1,-n1", "rights grant user:anna switch --nodes open"]);
    let warnings = |line| member.0.run(&words(line)).stderr;
    assert!(!warnings("node rename n2 n8 --anyway").contains("the right"));
    assert!(warnings("node rename n1 n9 --anyway").contains("gives user:anna the right `switch` for n9, through open"));
}

#[test]
fn a_rename_reveals_no_earlier_node_of_that_name_and_moves_no_own_secret() {
    let member = Limited::with(&["edit --nodes rack1"]);
    member.as_root(&["attrib n3 custom.plan=private", "node rename n3 n30 --anyway", "attrib n2 bmcpass=hush-own"]);
    end_second();
    member
        .tries(&[("node rename n1 n3 --anyway", ""), ("node rename n2 n20", "where the BMC password of n20 is sent")]);
    let log = member.request("users.sock", json!({"request": "log", "nodes": "n3", "since_ms": 0}));
    assert!(log.contains("rename") && !log.contains("private"), "{log}");
}
