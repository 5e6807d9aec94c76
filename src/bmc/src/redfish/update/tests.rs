//! Tests of the decisions about an update, on snapshots of a BMC. They need no connection, and do not wait.
//!
//! The tests that exchange requests with a BMC are in `redfish/tests/update.rs`.

mod activation;
mod baselines;
mod components;
mod outcomes;
mod readiness;
mod targets;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::*;
use crate::redfish::document::Document;
use crate::redfish::family::System;
use crate::redfish::http;
use crate::redfish::service::{ROOT, Resource};
use crate::redfish::tree::Tree;

/// The usual order: an update of the BIOS to the baseline 2.0.
const FOR_BIOS: &str = "firmware.BIOS=2.0 component=BIOS";

/// The Redfish resources of a BMC, by their paths.
#[derive(Clone)]
struct Bmc(BTreeMap<String, Value>);

/// Returns an idle BMC that shows no firmware version.
fn empty_bmc() -> Bmc {
    let documents = [
        (ROOT, json!({ "UpdateService": "/update", "TaskService": "/taskservice" })),
        ("/system", json!({ "Bios": "/bios", "Links": { "ManagedBy": ["/manager"] } })),
        ("/manager", json!({})),
        ("/update", json!({ "FirmwareInventory": "/firmware" })),
        ("/firmware", json!({ "Members": [] })),
        ("/taskservice", json!({ "Tasks": "/tasks" })),
        ("/tasks", json!({ "Members": [] })),
    ];
    Bmc(documents.map(|(path, document)| (path.to_owned(), document)).into())
}

/// Returns an idle BMC whose components all have version 1.0.
fn bmc() -> Bmc {
    let names = ["BMC", "BMC-Backup", "CPLD", "NIC1", "NIC2"];
    names.into_iter().fold(empty_bmc().booted_bios("1.0"), |bmc, name| bmc.image(name, "1.0"))
}

impl Bmc {
    fn set(mut self, path: &str, property: &str, value: impl Into<Value>) -> Self {
        self.0.entry(path.to_owned()).or_default()[property] = value.into();
        self
    }

    fn without(mut self, path: &str) -> Self {
        self.0.remove(path).expect("a resource");
        self
    }

    /// Adds a resource to a collection, or replaces it.
    fn member(mut self, collection: &str, id: &str, member: Value) -> Self {
        let path = format!("{collection}/{id}");
        if self.0.insert(path.clone(), member).is_none() {
            let members = self.0.get_mut(collection).and_then(|it| it["Members"].as_array_mut());
            members.expect("a collection").push(path.into());
        }
        self
    }

    fn image(self, name: &str, version: &str) -> Self {
        self.member("/firmware", name, json!({ "Name": name, "Version": version }))
    }

    /// Adds an image that the BMC has received, but installs only if a task says so.
    fn downloaded(self, name: &str, version: &str) -> Self {
        self.member("/firmware", &format!("Available-1-{version}"), json!({ "Name": name, "Version": version }))
    }

    fn booted_bios(self, version: &str) -> Self {
        self.image("BIOS", version).set("/system", "BiosVersion", version)
    }

    fn health(self, image: &str, health: &str) -> Self {
        self.set(&format!("/firmware/{image}"), "Status", json!({ "Health": health }))
    }

    /// Adds a task that is newer than all others.
    fn task(self, name: &str, state: &str) -> Self {
        let id = self.0["/tasks"]["Members"].as_array().expect("a collection").len();
        self.member("/tasks", &id.to_string(), json!({ "Name": name, "JobState": state }))
    }

    fn scheduled(self, component: &str) -> Self {
        self.task(&format!("Firmware Update: {component}"), "Scheduled")
    }

    fn resource(&self, path: &str) -> Option<Resource> {
        let mut answer = http::Answer::default();
        answer.status = 200;
        answer.body = self.0.get(path)?.to_string().into_bytes();
        Resource::of(path, &answer)
    }

    fn survey(&self) -> Survey {
        let system = System::among(Document { path: "/system", json: &self.0["/system"] }, &[]);
        let (survey, _) = Tree::default().gather_from(
            |paths| paths.iter().map(|path| (*path, Ok(self.resource(path)))).collect(),
            |tree| Survey::from_tree(tree, system),
        );
        survey
    }

    fn checkpoint(&self, line: &str) -> Checkpoint {
        Checkpoint::take(&Scope::new(&self.survey(), &order(line)))
    }
}

/// Returns the default settings, with the real timeouts. Nothing connects to the address.
fn access() -> Access {
    Access::read(|name| (name == "BMC_HOST").then(|| "127.0.0.1".to_owned())).expect("a good environment")
}

/// Parses the arguments of `bmc update`, mixed with the node's attributes `firmware.NAME=VERSION`.
fn order(line: &str) -> Order {
    let mut baseline = BTreeMap::new();
    let mut arguments = Vec::new();
    for word in line.split(' ') {
        if let Some((name, version)) = word.strip_prefix("firmware.").and_then(|rest| rest.split_once('=')) {
            baseline.insert(name.to_owned(), version.to_owned());
        } else {
            arguments.push(word);
        }
    }
    Order { baseline: Desired(baseline), ..Order::parse(&arguments, &access()).expect("valid arguments") }
}
