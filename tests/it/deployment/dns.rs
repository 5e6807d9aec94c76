//! Tests DNS with real members and `dig`, in namespaces that have no resolver.
//! `tests/system/dns.py` adds forwarding, glibc, Unbound, a site and a virtual machine.

use std::net::UdpSocket;

use super::*;

/// The address of the client, which is in no boot network.
const STRANGER: &str = "192.0.2.1";

/// Runs a test in its own namespaces, where the members have 10.0.0.1 to 10.0.0.3. Returns their `resolv.conf` there.
fn enter_network(test: &str) -> Option<tempfile::NamedTempFile> {
    if !test_support::runs_apart(&format!("deployment::dns::{test}"), &["--net", "--mount"]) {
        return None;
    }
    let resolv_conf = tempfile::NamedTempFile::new().expect("a file");
    let script = format!(
        "ip link set lo up; mount --bind $0 /etc/resolv.conf
        for address in 10.0.0.1 10.0.0.2 10.0.0.3 {STRANGER}; do ip address add $address/32 dev lo; done"
    );
    run(clean("sh").args(["-ec", &script]).arg(resolv_conf.path())).good();
    Some(resolv_conf)
}

/// Starts the boot service of mgtN. Its first boot network has only its own address, so that it binds no other.
fn serve(member: &TestMember) -> Process {
    let address = member.name().replace("mgt", "10.0.0.");
    let mut serve = member.client();
    serve.args(["os", "serve", "--listen", &format!("{address}:7463"), "--state-dir"]).arg(member.home().join("boot"));
    serve.env("COLLECTIVE_BOOT", format!("{address}/32,10.0.2.0/24")).env("COLLECTIVE_BOOT_DHCP", "false");
    serve.env("COLLECTIVE_BOOT_DNS", "true").env("COLLECTIVE_BOOT_DNS_ZONES", "hpc.test,2.0.10.in-addr.arpa");
    Process(serve.stderr(Stdio::null()).spawn().expect("it starts"))
}

/// Asks mgtN, and returns the status with the data of the answers.
fn dig(member: u8, question: &str) -> String {
    let mut dig = clean("dig");
    dig.args(["-r", "+noall", "+comments", "+answer", "+tries=1", "-b", STRANGER, &format!("@10.0.0.{member}")]);
    let output = run(dig.args(question.split(' '))).stdout;
    let status = output.split_once("status: ").and_then(|(_, rest)| rest.split(',').next());
    let answers = output.lines().filter(|line| !line.starts_with(';')).filter_map(|it| it.split_whitespace().last());
    Vec::from_iter(status.into_iter().chain(answers)).join(" ")
}

#[track_caller]
fn all_answer(members: &[u8], question: &str, expected: &str) {
    for member in members {
        wait_until(&format!("mgt{member} answers {question} with {expected}"), PATIENCE, || {
            dig(*member, question) == expected
        });
    }
}

#[test]
fn every_member_follows_the_inventory_and_answers_without_quorum() {
    test_support::require!("ip", "dig", "mount");
    let Some(_resolv_conf) = enter_network("every_member_follows_the_inventory_and_answers_without_quorum") else {
        return;
    };
    let mut members = three_on_lan();
    let mut services = members.each_ref().map(serve);
    ok(&members[0], "node define n[1-2] net.ipv4_address=10.0.2.{n1} bmc=10.0.2.10{n1} dns.domain=hpc.test");
    ok(&members[0], "attrib n2 net.ib0.ipv4_address=10.9.0.2 net.hostname=login,mgt2");
    let all = [1, 2, 3];
    all_answer(&all, "login", "NOERROR 10.0.2.2");
    all_answer(&all, "hpc.test NS", "NOERROR mgt1.hpc.test. mgt2.hpc.test. mgt3.hpc.test.");

    let hosts = ok(&members[1], "node export --format hosts");
    for line in
        ["10.0.0.2 mgt2.hpc.test mgt2\n", "10.0.2.101 n1-bmc.hpc.test n1-bmc\n", " n2-ib0\n", " login.hpc.test login\n"]
    {
        assert!(hosts.contains(line), "{hosts}");
    }
    for line in hosts.lines().filter(|line| !line.starts_with("::1")) {
        let words: Vec<_> = line.split(' ').collect();
        all_answer(&[2], &format!("+tcp -x {}", words[0]), &format!("NOERROR {}.", words[1]));
        words[1..].iter().for_each(|name| all_answer(&[2], name, &format!("NOERROR {}", words[0])));
    }

    ok(&members[0], "node rename n1 m1");
    all_answer(&all, "m1-bmc.hpc.test", "NOERROR 10.0.2.101");
    all_answer(&all, "n1-bmc.hpc.test", "NXDOMAIN");
    ok(&members[0], "node remove n2 --yes");
    all_answer(&all, "-x 10.0.2.2", "NXDOMAIN");

    members.iter_mut().for_each(TestMember::kill);
    all_answer(&all, "m1.hpc.test", "NOERROR 10.0.2.1");
    services[0].0.kill().and_then(|()| services[0].0.wait()).expect("our own child");
    services[0] = serve(&members[0]);
    all_answer(&[1], "m1.hpc.test", "SERVFAIL");
    members[0].start();
    all_answer(&[1], "m1.hpc.test", "NOERROR 10.0.2.1");
}

#[test]
fn a_server_denies_no_name_before_it_joins_or_after_it_has_left() {
    test_support::require!("ip", "dig", "mount");
    let Some(_resolv_conf) = enter_network("a_server_denies_no_name_before_it_joins_or_after_it_has_left") else {
        return;
    };
    let [first, second] = ["mgt1", "mgt2"].map(|name| Plan::new(name).wan().start());
    let _services = [&first, &second].map(serve);
    ok(&first, "node define n1 net.ipv4_address=10.0.2.1 dns.domain=hpc.test");
    all_answer(&[2], "mgt2.hpc.test", "NOERROR 10.0.0.2");
    assert_eq!(dig(2, "n1.hpc.test"), "SERVFAIL");

    second.join(&first);
    wait_until("mgt2 answers for n1", PATIENCE, || {
        let answer = dig(2, "n1.hpc.test");
        assert_ne!(answer, "NXDOMAIN");
        answer == "NOERROR 10.0.2.1"
    });
    all_answer(&[2], "n2.hpc.test", "NXDOMAIN");

    ok(&second, "leave");
    all_answer(&[2], "n1.hpc.test", "SERVFAIL");
    assert_eq!(dig(2, "n2.hpc.test"), "SERVFAIL");
}

#[test]
fn a_derived_name_is_a_duplicate_that_stays_with_its_first_holder() {
    let member = TestMember::on_loopback("mgt1");
    ok(&member, "node define n2 net.ipv4_address=10.0.2.2");
    ok(&member, "node define n2-stor net.ipv4_address=10.0.2.9");
    let later = member.run(&["attrib", "n2", "net.stor.ipv4_address=10.9.0.2"]);
    assert!(later.stderr.contains("n2 and n2-stor have the same host name n2-stor"), "{later:?}");
    let hosts = ok(&member, "node export --format hosts");
    assert!(hosts.contains("10.0.2.9 n2-stor\n") && !hosts.contains("10.9.0.2"), "{hosts}");

    ok(&member, "node rename n2-stor store");
    assert!(ok(&member, "node export --format hosts").contains("10.9.0.2 n2-stor\n"));
    let renamed = member.run(&["node", "rename", "store", "n2-stor"]);
    assert!(renamed.stderr.contains("have the same host name n2-stor"), "{renamed:?}");
}

#[test]
fn a_taken_port_stops_only_dns_and_no_node_gets_that_member() {
    test_support::require!("ip", "dig", "mount", "curl");
    let Some(_resolv_conf) = enter_network("a_taken_port_stops_only_dns_and_no_node_gets_that_member") else { return };
    let member = Plan::new("mgt1").wan().start();
    ok(&member, "node define n1 net.ipv4_address=10.0.2.1");
    let resolvers = || {
        let buckets = boot_nodes(&member)["buckets"].as_array().cloned().expect("buckets");
        buckets.iter().find_map(|it| it["nodes"].get(0).map(|node| node["interfaces"][0]["dns"].to_string()))
    };
    let other_server = UdpSocket::bind("10.0.0.1:53").expect("the port is free");
    let _stub_resolver = UdpSocket::bind("127.0.0.53:53").expect("the port is free");
    let _service = serve(&member);

    // The daemon learns of the fault through the service's HTTP port, which therefore works.
    wait_until("the port is reported", PATIENCE, || member.run(&["check"]).stdout.contains("port 53 of 10.0.0.1"));
    assert_eq!(member.health_checks("dns-down").len(), 1);
    assert_eq!(resolvers().as_deref(), Some("null"));

    drop(other_server);
    all_answer(&[1], "n1", "NOERROR 10.0.2.1");
    wait_until("the alert ends", PATIENCE, || member.health_checks("dns-down").is_empty());
    wait_until("n1 gets the member", PATIENCE, || resolvers().as_deref() == Some(r#"["10.0.0.1"]"#));
}
