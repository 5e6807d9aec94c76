//! Tests that a write warns if it costs a node its DHCP lease, or gives it an address that is in use.

use collective_api::internal;
use collective_inventory::FileFormat;

use super::*;

const NETWORKS: &str = r#"register-boot-networks {"networks":["10.0.0.0/24"],"pools":[["10.0.0.200","10.0.0.209"]]}"#;
const SERVER: &str = r#"register-boot-server {"addresses":["10.0.0.250:7463"]}"#;

impl Bench {
    /// Starts with n1, which inherits the address 10.0.0.1, and a boot service on mgt1 but none on m2.
    fn with_boot_service() -> Self {
        let mut bench = Self::new();
        bench.restart_with_m2(Role::Nonvoting);
        bench.prepare(&[
            NETWORKS,
            SERVER,
            "define-group rack net.ipv4_address=10.0.{custom.row}.{n1} collective.managercandidates=mgt1",
            "define n1 groups=rack custom.row=0 net.hwaddr=02:00:00:00:00:01",
        ]);
        bench
    }

    /// Returns the notes of a request. `import TABLE` imports a table.
    #[track_caller]
    pub(super) fn notes(&mut self, line: &str) -> Vec<String> {
        let request = match line.strip_prefix("import ") {
            Some(table) => {
                let inventory = collective_inventory::parse(FileFormat::Csv, table).expect("an inventory");
                Request::from(internal::ImportParsed { inventory: Box::new(inventory), dry_run: false })
            }
            None => request(line),
        };
        match self.send(ADMIN, request) {
            Ok(Response::Done(done)) => done.notes.lines(),
            other => panic!("{line}: {other:?}"),
        }
    }

    /// Returns the warnings of a request as lines.
    #[track_caller]
    pub(super) fn warnings(&mut self, line: &str) -> String {
        let notes = self.notes(line);
        notes.iter().filter_map(|note| note.strip_prefix("warning: ")).collect::<Vec<_>>().join("\n")
    }
}

#[test]
fn every_write_that_takes_an_address_out_of_the_boot_networks_warns() {
    for (line, address) in [
        ("set n1 net.ipv4_address=10.5.0.1", "10.5.0.1"),
        ("set n1 net.ipv4_address=10.0.0.255", "10.0.0.255"),
        ("set n1 custom.row=1", "10.0.1.1"),
        ("set n1 collective.managercandidates=m2", "10.0.0.1"),
        ("set-group rack net.ipv4_address=10.5.0.{n1}", "10.5.0.1"),
        ("rename n1 n255", "10.0.0.255"),
        ("import name,ip\nn1,10.5.0.1", "10.5.0.1"),
    ] {
        let warnings = Bench::with_boot_service().warnings(line);
        assert!(warnings.starts_with("this ends a DHCP lease of n"), "{line}: {warnings}");
        assert!(warnings.contains(&format!(": {address} is not a host address")), "{line}: {warnings}");
    }
}

#[test]
fn only_a_lease_that_is_served_can_be_lost() {
    let mut bench = Bench::with_boot_service();
    for (line, warns) in [
        ("set n1 net.ipv4_address=10.0.0.7", false),
        ("set n1 net.ipv4_method=none", true),
        ("clear n1 net.ipv4_method", false),
        ("set n1 bmc=10.0.0.101 net.bmc.hwaddr=02:00:00:00:01:01", false),
        ("set n1 bmc=10.5.0.101", true),
        ("clear n1 net.bmc.hwaddr", false),
        ("remove n1", false),
    ] {
        assert_eq!(bench.warnings(line).contains("DHCP lease"), warns, "{line}");
    }
}

#[test]
fn a_boot_service_that_names_no_networks_may_serve_any() {
    let mut bench = Bench::new();
    bench.prepare(&[SERVER, "define n1 net.ipv4_address=10.0.0.1 net.hwaddr=02:00:00:00:00:01"]);
    assert_eq!(bench.warnings("set n1 net.ipv4_address=10.5.0.1"), "");
    assert!(bench.warnings("clear n1 net.hwaddr").starts_with("this ends a DHCP lease of n1; see"));
    let too_many = format!("register-boot-networks {}", json!({"networks": vec!["10.0.0.0/24"; 1_025]}));
    bench.expect(ADMIN, &[(r#"register-boot-networks {"networks":["10.0.0.0"]}"#, BAD_DATA), (&too_many, BAD_DATA)]);
}

#[test]
fn an_address_of_a_member_a_pool_or_the_own_bmc_is_a_duplicate() {
    let member = "n2 and the member mgt1 have the same IP address 10.0.0.250";
    let own_bmc = "n2 and its BMC have the same IP address 10.0.0.2";
    for (line, expected) in [
        ("define n2 net.ipv4_address=10.0.0.250/24", member),
        ("import name,ip\nn2,10.0.0.250", member),
        ("define mgt1.example.org net.ipv4_address=10.0.0.250", ""),
        ("define n2 bmc=10.0.0.250:6230", ""),
        ("define n2 net.ipv4_address=10.0.0.250 collective.managercandidates=m2", ""),
        ("define n2 net.ipv4_address=10.0.0.2 bmc=10.0.0.2", own_bmc),
        ("define n2 net.ipv4_address=10.0.0.2 net.bmc.ipv4_address=10.0.0.2", own_bmc),
        ("set n1 bmc=10.0.0.1", "n1 and its BMC have the same IP address 10.0.0.1"),
        ("define n2 bmc=10.0.0.2 net.bmc.ipv4_address=10.0.0.2", ""),
        ("define n2 bmc=10.0.0.209", "the BMC address 10.0.0.209 of n2 is in the pool 10.0.0.200-10.0.0.209"),
        ("define n2 bmc=10.0.0.210", ""),
        ("define n2 bmc=10.0.0.200", "the BMC address 10.0.0.200 of n2 is leased to 02:00:00:00:09:01 from a pool"),
        ("define n2 bmc=10.0.0.200 net.bmc.hwaddr=02:00:00:00:09:01", ""),
        ("define n2 bmc=10.0.0.200 collective.managercandidates=m2", ""),
    ] {
        let mut bench = Bench::with_boot_service();
        bench.prepare(&[r#"lease-address {"hwaddr":[2,0,0,0,9,1],"address":"10.0.0.200"}"#]);
        assert_eq!(bench.warnings(line), expected, "{line}");
    }
}

#[test]
fn the_address_of_a_member_needs_rights_for_all_nodes() {
    let mut bench = Bench::with_boot_service();
    bench.prepare(&["grant user:ann edit rack", "grant user:bob edit"]);
    let take = "set n1 net.ipv4_address=10.0.0.250";
    bench.expect("ann", &[("set n1 net.ipv4_address=10.0.0.249", OK), (take, DENIED)]);
    bench.expect("bob", &[(take, OK)]);
}

#[test]
fn a_member_without_a_boot_service_has_addresses_too() {
    let mut bench = Bench::new();
    let addresses = ["10.0.0.250:7461", "127.0.0.1:7461"].map(|it| it.parse().expect("an address")).into();
    bench.handle(Event::Addresses { addresses, names: Vec::new() });
    assert!(bench.warnings("define n1 net.ipv4_address=10.0.0.250").contains("the member mgt1"));
    assert_eq!(bench.warnings("define n2 bmc=127.0.0.1"), "");
}

#[test]
fn an_import_reports_equal_addresses_only_within_one_network() {
    for (candidate, count) in [("mgt1", 1), ("m2", 0)] {
        let table = format!("import name,bmc,collective.managercandidates\nn2,10.1.0.1,mgt1\nn3,10.1.0.1,{candidate}");
        let response = Bench::with_boot_service().notes(&table).join("\n");
        assert_eq!(response.matches("the same BMC").count(), count, "{response}");
    }
}

#[test]
fn a_second_address_becomes_a_destination_of_secrets_by_attributes_and_not_by_its_network() {
    let mut bench = Bench::with_boot_service();
    bench.prepare(&[
        "define-group empty net.ipv4_address=192.0.2.{n1} secret.snmpcommunity=hush",
        "define n2 net.ipv4_address=192.0.2.2",
        "set n[1-2] secret.snmpcommunity=hush",
        "grant user:ann edit",
    ]);
    bench.expect(
        "ann",
        &[
            ("set n1 net.prov.ipv4_address=10.0.0.11", OK),
            ("set n2 net.prov.ipv4_address=10.5.0.2", OK),
            ("set n2 net.prov.ipv4_address=10.0.0.2", OK),
            ("set n2 net.prov.bootable=true", DENIED),
            ("set-group empty net.prov.ipv4_address=10.0.0.{n1} net.prov.bootable=true", DENIED),
            ("set-group empty net.prov.ipv4_address=10.0.0.{n1} net.prov.bootable=false", OK),
        ],
    );
}
