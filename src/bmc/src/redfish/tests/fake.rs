//! A machine behind the mock Redfish server, whose responses a test can override.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read as _};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};

use data_encoding::BASE64;
use rustls::{ServerConfig, SupportedProtocolVersion};
use serde_json::{Value, json};
pub(super) use test_support::redfish::Request;
use test_support::redfish::{Behavior, Response, listen, self_signed};

pub(super) const USER: &str = "admin";
pub(super) const PASSWORD: &str = "pass $word# '\" \\ long enough for no IPMI";

pub(super) const SYSTEM: &str = "/redfish/v1/Systems/437XR1138R2";
pub(super) const RESET: &str = "/redfish/v1/Systems/437XR1138R2/Actions/ComputerSystem.Reset";

/// A response: status, headers and body. Status 0 is silence.
pub(super) struct Reply(pub(super) u16, pub(super) Vec<(&'static str, String)>, pub(super) String);

pub(super) fn status(status: u16) -> Option<Reply> {
    Some(Reply(status, Vec::new(), String::new()))
}

/// Overrides the response to a request; `None` selects the standard behaviour.
type Quirk = Box<dyn FnMut(&Request, &mut State) -> Option<Reply> + Send>;

/// What the service knows.
pub(super) struct State {
    pub(super) documents: BTreeMap<String, Value>,
    /// The changes and commands that arrived, each with its body.
    pub(super) got: Vec<String>,
    /// After how many reads of the system its power has followed a command.
    pub(super) follows_after: usize,
    /// The paths that were read.
    pub(super) read: Vec<String>,
    /// Whether a second connection waits until the first one has ended.
    pub(super) serves_one: bool,
    /// Whether new connections are closed at once.
    pub(super) is_full: bool,
    coming: Option<(&'static str, usize)>,
    /// How a connection ended whose request was not answered.
    pub(super) ended: Option<ErrorKind>,
}

impl State {
    pub(super) fn edit(&mut self, path: &str, place: &str, value: Value) {
        let document = self.documents.get_mut(path).expect("a document");
        let (parent, name) = place.rsplit_once('/').expect("a place");
        document.pointer_mut(parent).expect("a parent")[name] = value;
    }

    fn answer(&mut self, request: &Request) -> Reply {
        let json = |body: &Value| Reply(200, vec![("ETag", "W/\"7\"".to_owned())], body.to_string());
        match request.method.as_str() {
            "GET" => {
                if request.path == SYSTEM {
                    match self.coming.take() {
                        Some((state, 0)) => self.edit(SYSTEM, "/PowerState", state.into()),
                        Some((state, reads)) => self.coming = Some((state, reads - 1)),
                        None => {}
                    }
                }
                self.documents.get(&request.path).map_or_else(|| Reply(404, Vec::new(), String::new()), json)
            }
            "PATCH" => {
                let Some(document) = self.documents.get_mut(&request.path) else {
                    return Reply(404, vec![], String::new());
                };
                merge(document, &request.body);
                Reply(204, Vec::new(), String::new())
            }
            _ if request.path == RESET => {
                let state = match request.body["ResetType"].as_str() {
                    Some("Off" | "ForceOff" | "GracefulShutdown" | "PushPowerButton") => "Off",
                    _ => "On",
                };
                self.coming = Some((state, self.follows_after));
                Reply(204, Vec::new(), String::new())
            }
            _ => Reply(200, Vec::new(), "{}".to_owned()),
        }
    }
}

fn merge(document: &mut Value, change: &Value) {
    match change.as_object() {
        Some(fields) => fields.iter().for_each(|(name, value)| merge(&mut document[name], value)),
        None => *document = change.clone(),
    }
}

/// A running service.
pub(super) struct Fake {
    pub(super) port: u16,
    pub(super) pin: String,
    state: Arc<Mutex<State>>,
}

impl Fake {
    /// Starts a service without quirks.
    pub(super) fn good() -> Self {
        Self::start(|_, _| None)
    }

    pub(super) fn start(quirk: impl FnMut(&Request, &mut State) -> Option<Reply> + Send + 'static) -> Self {
        Self::start_with(rustls::ALL_VERSIONS, Box::new(quirk))
    }

    pub(super) fn start_with(versions: &[&'static SupportedProtocolVersion], quirk: Quirk) -> Self {
        let (config, pin) = self_signed(versions);
        Self::listen(config, pin, quirk)
    }

    pub(super) fn listen(config: ServerConfig, pin: String, quirk: Quirk) -> Self {
        let state = State {
            documents: documents(),
            got: Vec::new(),
            follows_after: 0,
            coming: None,
            ended: None,
            read: Vec::new(),
            serves_one: false,
            is_full: false,
        };
        let state = Arc::new(Mutex::new(state));
        let port = listen("127.0.0.1:0", config, Machine { state: state.clone(), quirk: Mutex::new(quirk) }).port();
        Self { port, pin, state }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no test panics while it holds the lock")
    }
}

struct Machine {
    state: Arc<Mutex<State>>,
    quirk: Mutex<Quirk>,
}

impl Behavior for Machine {
    fn is_full(&self) -> bool {
        self.state.lock().is_ok_and(|state| state.is_full)
    }

    fn serves_one_connection(&self) -> bool {
        self.state.lock().is_ok_and(|state| state.serves_one)
    }

    fn respond(&self, request: &Request, socket: &mut TcpStream) -> Option<Response> {
        let mut state = self.state.lock().expect("no test panics while it holds the lock");
        if request.method == "GET" {
            if !request.is_anonymous() {
                state.read.push(request.path.clone());
            }
        } else {
            state.got.push(format!("{} {} {}", request.method, request.path, request.body));
        }
        let Reply(status, headers, body) = self.quirk.lock().ok()?(request, &mut state).unwrap_or_else(|| {
            let login = format!("Basic {}", BASE64.encode(format!("{USER}:{PASSWORD}").as_bytes()));
            if request.header("authorization") == Some(&login) || request.header("x-auth-token") == Some("token") {
                state.answer(request)
            } else {
                Reply(401, vec![("WWW-Authenticate", "Basic realm=\"bmc\"".to_owned())], String::new())
            }
        });
        if status == 0 {
            state.ended = socket.read(&mut [0; 1]).err().map(|error| error.kind());
            let _ = socket.shutdown(Shutdown::Both);
            return None;
        }
        let mut head = format!("{status} x");
        for (name, value) in headers {
            head += &format!("\r\n{name}: {value}");
        }
        Some(Response { head, body })
    }
}

/// The documents of a well-behaved service with one system that is off.
fn documents() -> BTreeMap<String, Value> {
    let link = |path: &str| json!({ "@odata.id": format!("/redfish/v1/{path}") });
    let list = |paths: &[&str]| json!({ "Members": paths.iter().map(|path| link(path)).collect::<Vec<_>>() });
    let documents = [
        ("Systems", list(&["Systems/437XR1138R2"])),
        (
            "Systems/437XR1138R2",
            json!({
                "PowerState": "Off",
                "IndicatorLED": "Off",
                "Manufacturer": "Acme",
                "Model": "X1",
                "SerialNumber": "S123",
                "UUID": "00112233-4455-6677-8899-AABBCCDDEEFF",
                "BiosVersion": "1.2",
                "ProcessorSummary": { "Count": 2, "Model": "Z80" },
                "MemorySummary": { "TotalSystemMemoryGiB": 64 },
                "Status": { "Health": "OK", "HealthRollup": "OK" },
                "Boot": { "BootSourceOverrideEnabled": "Disabled", "BootSourceOverrideTarget": "None" },
                "Links": { "Chassis": [link("Chassis/1U")], "ManagedBy": [link("Managers/BMC")] },
                "EthernetInterfaces": link("Systems/437XR1138R2/EthernetInterfaces"),
                "LogServices": link("Systems/437XR1138R2/LogServices"),
                "Actions": { "#ComputerSystem.Reset": { "target": RESET } },
            }),
        ),
        ("Systems/437XR1138R2/EthernetInterfaces", list(&["Systems/437XR1138R2/EthernetInterfaces/1"])),
        ("Systems/437XR1138R2/EthernetInterfaces/1", json!({ "MACAddress": "02:00:00:00:00:0A" })),
        (
            "Systems/437XR1138R2/LogServices",
            list(&["Systems/437XR1138R2/LogServices/Audit", "Systems/437XR1138R2/LogServices/SEL"]),
        ),
        ("Systems/437XR1138R2/LogServices/Audit", json!({ "Entries": link("nowhere") })),
        (
            "Systems/437XR1138R2/LogServices/SEL",
            json!({
                "Entries": link("Systems/437XR1138R2/LogServices/SEL/Entries"),
                "Actions": { "#LogService.ClearLog": { "target": "/redfish/v1/clear" } },
            }),
        ),
        (
            "Systems/437XR1138R2/LogServices/SEL/Entries",
            json!({
                "Members": [{
                    "Created": "2026-01-02T03:04:05Z",
                    "Message": "Fan\u{1b}[31m stopped",
                    "Severity": "Critical",
                }],
                "Members@odata.nextLink": "/redfish/v1/older",
            }),
        ),
        (
            "older",
            json!({ "Members": [{ "Created": "2026-01-01T01:00:00+01:00", "Message": "Started", "Severity": "OK" }] }),
        ),
        (
            "Chassis/1U",
            json!({ "PowerState": "On", "Thermal": link("Chassis/1U/Thermal"), "Power": link("Chassis/1U/Power") }),
        ),
        (
            "Chassis/1U/Thermal",
            json!({
                "Temperatures": [
                    { "Name": "Temp", "ReadingCelsius": 41, "Status": { "State": "Enabled", "Health": "OK" } },
                    { "Name": "Temp", "ReadingCelsius": 95.5, "Status": { "State": "Enabled", "Health": "Critical" } },
                    { "Name": "Second CPU", "ReadingCelsius": null, "Status": { "State": "Absent" } },
                ],
                "Fans": [{ "FanName": "Fan", "Reading": 40, "ReadingUnits": "Percent" }],
            }),
        ),
        ("Chassis/1U/Power", json!({ "Voltages": [{ "Name": "VBAT", "ReadingVolts": null }], "PowerControl": null })),
        (
            "Managers/BMC",
            json!({
                "FirmwareVersion": "2.34",
                "Actions": { "#Manager.Reset": { "ResetType@Redfish.AllowableValues": ["ForceRestart"] } },
            }),
        ),
    ];
    documents.into_iter().map(|(path, document)| (format!("/redfish/v1/{path}"), document)).collect()
}
