//! Tests of virtual media.

use serde_json::{Value, json};

use super::fake::{Fake, Reply, Request, State, status};
use super::machines::{link, put};
use super::{ask, success, trouble};

const URL: &str = "http://images/os.iso";
const CD: &str = "/redfish/v1/Media/CD";

/// Starts a service whose manager has a floppy drive and a CD drive with these actions.
fn service(actions: &Value, quirk: impl FnMut(&Request, &mut State) -> Option<Reply> + Send + 'static) -> Fake {
    let fake = Fake::start(quirk);
    put(&fake, "Managers/BMC", json!({ "VirtualMedia": link("Media") }));
    put(&fake, "Media", json!({ "Members": [link("Media/Floppy"), link("Media/CD")] }));
    put(&fake, "Media/Floppy", json!({ "MediaTypes": ["Floppy"], "Inserted": false }));
    put(&fake, "Media/CD", json!({ "MediaTypes": ["CD", "DVD"], "Inserted": false, "Actions": actions }));
    fake
}

fn actions() -> Value {
    json!({ "#VirtualMedia.InsertMedia": { "target": "/insert" }, "#VirtualMedia.EjectMedia": { "target": "/eject" } })
}

fn error(message: &str) -> Option<Reply> {
    Some(Reply(400, Vec::new(), json!({ "error": { "message": message } }).to_string()))
}

#[test]
fn an_image_is_attached_and_detached_by_action_or_by_patch() {
    let demanding = |request: &Request, state: &mut State| {
        if request.path == "/insert" && request.body["TransferProtocolType"] != "HTTP" {
            return error("The parameter TransferProtocolType is missing.");
        }
        if request.method == "POST" {
            state.edit(CD, "/Inserted", (request.path == "/insert").into());
            state.edit(CD, "/Image", URL.into());
        }
        None
    };
    let unserved = |request: &Request, _: &mut State| if request.method == "POST" { status(405) } else { None };
    for fake in [service(&actions(), demanding), service(&actions(), unserved), service(&Value::Null, unserved)] {
        for _ in 0..2 {
            assert_eq!(ask(&fake, &format!("media attach {URL}")), success("attached to CD"));
        }
        assert_eq!(ask(&fake, "media"), success(&format!("Floppy: empty\nCD: {URL}")));
        assert!(
            trouble(ask(&fake, "media attach http://images/other.iso")).contains("CD already has http://images/os.iso")
        );
        assert_eq!(ask(&fake, "media detach"), success("detached from CD"));
        assert_eq!(ask(&fake, "media detach"), success("nothing is attached"));
    }
}

#[test]
fn a_failure_to_attach_is_reported() {
    let attach = |fake: &Fake, url: &str| trouble(ask(fake, &format!("media attach {url}")));
    let unlicensed =
        service(&actions(), |request, _| if request.method == "POST" { error("No license.") } else { None });
    assert_eq!(attach(&unlicensed, URL), "the BMC rejected the request: No license.");
    assert!(attach(&service(&actions(), |_, _| None), URL).contains("CD is still empty"));
    assert_eq!(attach(&Fake::good(), URL), "the BMC has no virtual media");
    for url in ["os.iso", "http://user:secret@images/os.iso"] {
        assert!(attach(&unlicensed, url).contains("the URL"), "{url}");
    }
}

#[test]
fn the_credentials_in_an_attached_url_are_not_shown() {
    let fake = service(&actions(), |_, _| None);
    put(&fake, "Media/CD", json!({ "Inserted": true, "Image": "cifs://user:secret@images/a@b.iso" }));
    assert_eq!(ask(&fake, "media list"), success("Floppy: empty\nCD: cifs://images/a@b.iso"));
}

#[test]
fn the_next_drive_is_tried_after_a_refusal_even_if_it_shows_a_placeholder() {
    let fake = service(&actions(), |request, state| match request.path.as_str() {
        "/insert" => {
            state.edit(CD, "/Image", URL.into());
            status(204)
        }
        "/refuse" => status(400),
        _ => None,
    });
    put(&fake, "Media/Floppy", json!({ "Actions": { "#VirtualMedia.InsertMedia": { "target": "/refuse" } } }));
    let image = "http://0.0.0.0/dummy.iso";
    put(
        &fake,
        "Media/CD",
        json!({ "Inserted": true, "Image": image, "ConnectedVia": "NotConnected", "Actions": actions() }),
    );
    fake.state().edit("/redfish/v1/Media/Floppy", "/MediaTypes", json!(["CD"]));
    assert!(ask(&fake, &format!("media attach {URL}")).is_ok());
    assert!(fake.state().got.iter().any(|change| change.contains("/refuse")));
}

#[test]
fn an_insertion_is_retried_after_a_transient_error() {
    let mut refusals = vec![status(500), error("iLO.2.14.UnableToModifyDuringSystemPOST")];
    let fake = service(&actions(), move |request, state| {
        if request.path != "/insert" {
            return None;
        }
        refusals.pop().unwrap_or_else(|| {
            state.edit(CD, "/Image", URL.into());
            state.edit(CD, "/Inserted", true.into());
            status(204)
        })
    });
    assert!(ask(&fake, &format!("media attach {URL}")).is_ok());
}
