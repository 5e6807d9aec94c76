//! An imported hosts file keeps its names.

use std::collections::{BTreeMap, BTreeSet};

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use crate::support::commands::words;
use crate::support::test_member::Plan;

const SUFFIXES: [&str; 16] = [
    "",
    "",
    "",
    "",
    ".example.org",
    "-ib0",
    "_ib0",
    "-ib",
    "-eth1",
    "-enp3s0",
    "-bmc",
    "-ipmi",
    "-iLO",
    "-ipmi.example.org",
    "-ib0-bmc",
    "-lustre",
];

/// Returns the lines of a hosts file. Its names and addresses contain the number, so files do not collide.
fn generate(number: u64) -> Vec<(String, Vec<String>)> {
    let mut random = ChaCha8Rng::seed_from_u64(number);
    let mut below = |limit: usize| random.next_u32() as usize % limit;
    let mut lines = Vec::new();
    for _ in 0..4 + below(12) {
        let host = 1 + below(40);
        let address = if below(8) == 0 { format!("fd00:{number}::{host}") } else { format!("10.{number}.0.{host}") };
        let mut names = Vec::new();
        for _ in 0..1 + below(5) / 2 {
            names.push(format!("f{number}n{}{}", below(4), SUFFIXES[below(SUFFIXES.len())]));
        }
        lines.push((address, names));
    }
    lines
}

#[test]
fn each_name_with_one_ipv4_address_is_exported_with_that_address() {
    let lines: Vec<_> = (1..=250).flat_map(generate).collect();
    let file: String = lines.iter().map(|(address, names)| format!("{address} {}\n", names.join(" "))).collect();
    let mut addresses = BTreeMap::<_, BTreeSet<_>>::new();
    for (address, names) in lines.iter().filter(|(address, _)| !address.contains(':')) {
        for name in names {
            addresses.entry(name.as_str()).or_default().insert(address.as_str());
        }
    }
    addresses.retain(|_, all| all.len() == 1);
    assert!(addresses.len() > 2_000, "only {} names have one address", addresses.len());

    // A short lease may end during a large import on a busy machine.
    let member = Plan::new("mgt1").lan().start();
    let imported = member.import("hosts", file.as_bytes(), &["-y"]);
    let exported = member.ok(&words("node export --format hosts"));

    let pairs = exported.lines().filter_map(|line| line.split_once(' '));
    let pairs: BTreeSet<_> = pairs.flat_map(|(address, names)| names.split(' ').map(move |it| (it, address))).collect();
    for (name, address) in addresses.iter().filter_map(|(name, all)| Some((*name, *all.first()?))) {
        let prefix = &name[..=name.find('n').expect("a generated name")];
        let of_file = |text: &str| Vec::from_iter(text.lines().filter(|line| line.contains(prefix))).join("\n");
        assert!(pairs.contains(&(name, address)), "{name} is lost:\n{}\n\n{}", of_file(&file), of_file(&exported));
    }
    // Some lines have only names that earlier lines have taken.
    assert!(imported.code == 1 && imported.stderr.contains("already has the address"), "{imported:?}");
}
