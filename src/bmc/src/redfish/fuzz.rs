//! Fuzz entry points for HTTP responses, Redfish resources and certificates. No input may cause a panic or an endless
//! loop.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::connection::provider;
use super::family::{self, System};
use super::http::Answer;
use super::key::OwnerOnly;
use super::service::Resource;
use super::tree::Tree;
use super::{health, inventory, logs, record, sensors, unread, wire};
use crate::Access;
use crate::model::{Log, SensorReport};

/// The machine whose documents are read.
const SYSTEM: &str = "/redfish/v1/Systems/1";
/// How deep a field may lie. The parser of JSON has such a limit, too.
const DEPTH_MAX: usize = 20;

/// Treats the bytes as a response of HTTP.
pub fn redfish_http(mut bytes: &[u8]) {
    let variable = |name: &str| ["BMC_HOST", "BMC_PASSWORD"].contains(&name).then(|| "bmc".to_owned());
    let (Ok(answer), Ok(access)) = (Answer::read(&mut bytes), Access::read(variable)) else { return };
    Resource::of("/redfish/v1/Systems?$expand=.", &answer);
    wire::reason(&access, &answer);
    if let Some(Ok(path)) = answer.header("Location").map(|link| wire::local(&access, link)) {
        assert!(
            path.starts_with('/') && !path.contains(char::is_whitespace),
            "{path:?} would end the line of a request"
        );
    }
}

/// Treats the bytes as a certificate, and their end for a signature.
pub fn redfish_certificate(bytes: &[u8]) {
    let algorithms = provider().signature_verification_algorithms;
    let verifier = OwnerOnly { algorithms, schemes: algorithms.supported_schemes() };
    for scheme in algorithms.supported_schemes() {
        let _ = verifier.verify(b"handshake", bytes, scheme, &bytes[bytes.len().saturating_sub(128)..]);
    }
}

/// Treats the bytes as all documents of a service.
///
/// Most changes to JSON only break its syntax. So here a line `@PATH` begins a document, and each other line has the
/// place of a field and its value, such as `/Fans/0/Reading 900`.
pub fn redfish_documents(bytes: &[u8]) {
    let documents = documents(&String::from_utf8_lossy(bytes));
    let fetch = |path: &str| {
        let mut answer = Answer::default();
        let json = documents.get(path.split('?').next().unwrap_or(path))?;
        (answer.status, answer.body) = (200, json.to_string().into_bytes());
        Resource::of(path, &answer)
    };
    let others = vec!["/redfish/v1/Systems/2".to_owned(); bytes.len() % 2];
    let Some(resource) = fetch(SYSTEM) else { return };
    let ((), gaps) = Tree::default().gather_from(
        |paths| paths.iter().map(|path| (*path, Ok(fetch(path)))).collect(),
        |tree| {
            let others = super::documents(tree, &others);
            let system = System::among(resource.document(), &others);
            SensorReport {
                parts: sensors::read(tree, system, &family::chassis(tree, system)),
                ..SensorReport::default()
            }
            .lines();
            SensorReport { parts: health::read(tree, system), ..SensorReport::default() }.health();
            inventory::read(tree, system).lines();
            super::firmware::read(tree, system);
            Log { events: logs::events(tree, system).unwrap_or_default(), unread: Vec::new() }.lines();
        },
    );
    unread(&gaps);
}

/// Treats the bytes as the documents of a recording, in the format of [`redfish_documents`].
pub fn redfish_recording(bytes: &[u8]) {
    let variable = |name: &str| ["BMC_HOST", "BMC_PASSWORD"].contains(&name).then(|| "hush-bmc".to_owned());
    let access = Access::read(variable).expect("a host and a password suffice");
    record::anonymized(json!({ "tree": documents(&String::from_utf8_lossy(bytes)) }), &access);
}

fn documents(text: &str) -> BTreeMap<String, Value> {
    let (mut documents, mut path) = (BTreeMap::new(), SYSTEM);
    for line in text.lines() {
        if let Some(next) = line.strip_prefix('@') {
            path = next;
        } else if let Some((place, value)) = line.split_once(' ') {
            let document = documents.entry(path.to_owned()).or_insert_with(|| json!({ "@odata.id": path }));
            let field = place.split('/').skip(1).take(DEPTH_MAX).fold(document, field);
            *field = serde_json::from_str(value).unwrap_or_else(|_| value.into());
        }
    }
    documents
}

/// Returns a field of an object, or a member of a list if the name is a digit. What is not there is added.
fn field<'v>(value: &'v mut Value, name: &str) -> &'v mut Value {
    if let [digit @ b'0'..=b'9'] = name.as_bytes() {
        let (index, mut list) = (usize::from(digit - b'0'), value.as_array().cloned().unwrap_or_default());
        list.resize(list.len().max(index + 1), Value::Null);
        *value = list.into();
        return &mut value[index];
    }
    if !value.is_object() {
        *value = json!({});
    }
    &mut value[name]
}
