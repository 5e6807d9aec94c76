//! The sample racks of `collective demo --http`.

use std::path::Path;

use collective_api::{FileFormat, Import, Request, call};
use serde_json::{Map, json};

use super::{DemoMember, NAMES, Outcome, hardware, manage, words};

/// The nodes of each rack: the prefix of their names, their height, and the first and last unit that they start at. The
/// units below 7 in racks 1 and 2 hold the nodes of `inventory.json`.
const RACKS: [(&str, usize, usize, usize); 8] = [
    ("n", 1, 7, 22),
    ("n", 1, 7, 22),
    ("n", 1, 1, 22),
    ("n", 1, 1, 18),
    ("gpu", 4, 1, 21),
    ("gpu", 4, 1, 17),
    ("store", 2, 1, 21),
    ("store", 2, 1, 15),
];
/// How many nodes `inventory.json` has.
const IMPORTED: usize = 12;
const POWERED_OFF: [&str; 5] = ["n81", "n82", "n83", "n84", "gpu11"];
const WARNINGS: [(&str, &str); 2] = [("n55", "warning: Fan 3: 1200 RPM"), ("store7", "warning: PSU 2: no input")];

/// Adds the racks, and waits until their nodes are managed.
pub(super) async fn add(members: &[DemoMember], dir: &Path) -> Outcome {
    let member = &members[0];
    POWERED_OFF.iter().try_for_each(|node| hardware::power_off(dir, node))?;
    let import = Import::of(FileFormat::Ansible, inventory());
    member.ask(Request::Import(import)).await.map_err(words)?;
    let managers = manage(members, &NAMES).await?;
    let reason = "GPU driver upgrade".to_owned();
    member
        .ask(Request::Reserve(call::Reserve { nodes: "gpu[9-11]".into(), for_ms: 8 * 3_600_000, reason }))
        .await
        .map_err(words)?;
    Ok(format!("{} racks; {managers}", RACKS.len()))
}

/// Returns the nodes as an Ansible inventory.
fn inventory() -> String {
    let mut hosts = Map::new();
    let mut document = json!({});
    for (rack, (prefix, height, first, last)) in (1..).zip(RACKS) {
        let mut nodes_of_rack = Vec::new();
        for unit in (first..=last).step_by(height) {
            let before = hosts.keys().filter(|name| name.starts_with(prefix)).count();
            let number = before + 1 + if prefix == "n" { IMPORTED } else { 0 };
            let attributes = json!({
                "ansible_host": format!("192.0.2.{}", IMPORTED + hosts.len() + 1),
                "location.rack": rack.to_string(),
                "location.u": unit.to_string(),
                "location.height": height.to_string(),
            });
            let name = format!("{prefix}{number}");
            hosts.insert(name.clone(), attributes);
            nodes_of_rack.push(name);
        }
        // Each rack of the dashboard is a group, so that commands can select it.
        document[format!("rack{rack}")] = json!({"hosts": nodes_of_rack});
    }
    for (node, warning) in WARNINGS {
        hosts[node]["custom.demo.health"] = warning.into();
        hosts[node]["console.logging"] = "full".into();
    }
    let shared = json!({
        "location.room": "Hall A",
        "collective.monitor.power": "1m",
        "collective.monitor.health": "1m",
    });
    let names: Vec<_> = hosts.keys().collect();
    document["all"] = json!({"hosts": names, "vars": shared});
    document["_meta"] = json!({"hostvars": hosts});
    document.to_string()
}
