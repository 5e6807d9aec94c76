//! Tests of the names of components, and of requests that follow what a BMC advertises.

use super::*;

const TIME: &str = "@Redfish.OperationApplyTime";

#[test]
fn bios_is_found_by_its_link_name_owner_or_version() {
    for (image, active) in [
        (json!({ "Name": "Bank B", "Version": "B7" }), "/firmware/3"),
        (json!({ "Name": "System ROM", "Version": "B7" }), ""),
        (json!({ "Name": "Platform", "Version": "B7", "RelatedItem": ["/bios"] }), ""),
        (json!({ "Name": "Platform", "Version": "B7 v01.00" }), ""),
    ] {
        let updater = Updater::doing(install);
        let mut state = updater.fake.state();
        state.edit("/firmware", "/Members", json!([]));
        state.edit(SYSTEM, "/Bios", "/bios".into());
        state.documents.insert("/bios".into(), json!({ "Links": { "ActiveSoftwareImage": active } }));
        add_image(&mut state, "1", "Redundant System ROM", "1.0");
        add_image(&mut state, "2", "BIOS ME", "6.0");
        add_member(&mut state, "/firmware", "3", image.clone());
        drop(state);
        // The inventory has no BMC, so the manager's version counts.
        assert_eq!(updater.ask(&json!({ "BIOS": "B7", "BMC": "2.34" }), "firmware drift"), success("ok"), "{image}");
    }
}

#[test]
fn openbmc_keeps_its_former_image_beside_the_new_one() {
    let updater = Updater::doing(|state| {
        add_image(state, "9f", "BMC", "8.0");
        state.edit(MANAGER, "/Links", json!({ "ActiveSoftwareImage": "/firmware/9f" }));
    });
    assert_eq!(updater.update("component=BMC"), success("BMC (9f): v7.1 May 2026 -> 8.0"));
    assert_eq!(updater.ask(&json!({ "BMC": "8.0" }), "firmware drift"), success("ok"));
}

#[test]
fn a_component_may_be_several_devices_and_all_must_reach_the_baseline() {
    for (second, is_good) in [("2.0", true), ("1.0", false)] {
        let ports = |state: &mut State, versions: [&str; 2]| {
            add_image(state, "a", "Adapter - 02:00:00:00:00:0A", versions[0]);
            add_image(state, "b", "Adapter - 02:00:00:00:00:0B", versions[1]);
        };
        let updater = Updater::doing(move |state| ports(state, ["2.0", second]));
        ports(&mut updater.fake.state(), ["1.0", "1.0"]);
        assert_eq!(updater.ask(&json!({ "Adapter": "2.0" }), "update component=adapter").is_ok(), is_good);
        assert!(updater.sent()[0].contains(r#"["/firmware/a","/firmware/b"]"#));
    }
}

#[test]
fn simple_update_is_bounded_by_what_the_bmc_advertises() {
    let times = json!({ "@Redfish.OperationApplyTimeSupport": { "SupportedValues": ["Immediate", "OnReset"] } });
    let info = json!({ "@Redfish.ActionInfo": "/info" });
    let only = |target: &str| json!({ "Targets@Redfish.AllowableValues": [target] });
    for (maker, action, component, expected) in [
        ("Dell", times.clone(), "BIOS", Some(json!({ TIME: "OnReset" }))),
        ("Acme", times, "BMC", Some(json!({ TIME: "Immediate", "Targets": ["/firmware/BMC"] }))),
        ("Ami", info.clone(), "BIOS", Some(json!({ "TransferProtocol": "HTTP" }))),
        ("Supermicro", info.clone(), "BIOS", Some(json!({ "TransferProtocol": "HTTP", TIME: "OnReset" }))),
        ("Supermicro", info, "", None),
        ("Acme", only("/firmware/BMC-Backup"), "BIOS", Some(json!({}))),
        ("Acme", only(MANAGER), "BMC", Some(json!({ "Targets": [MANAGER] }))),
        ("Acme", only(MANAGER), "BMC-Backup", None),
        ("Acme", json!({ "TransferProtocol@Redfish.AllowableValues": ["TFTP"] }), "BIOS", None),
    ] {
        let updater = Updater::start(|_, _| status(400), |_, _, _| None);
        let mut state = updater.fake.state();
        state.edit(MANAGER, "/Oem", json!({ maker: {} }));
        state.edit(SERVICE, "/MultipartHttpPushUri", Value::Null);
        state.edit(SERVICE, "/Actions/#UpdateService.SimpleUpdate", action);
        state.documents.insert("/info".into(), json!({ "Parameters": [{ "Name": "TransferProtocol" }] }));
        drop(state);
        assert!(updater.update(&format!("http://m/f component={component}")).is_err());
        let mut sent: Option<Value> = updater.sent().first().and_then(|it| it.split_once(' ')?.1.parse().ok());
        if let Some(Value::Object(body)) = &mut sent {
            assert_eq!(body.remove("ImageURI"), Some("http://m/f".into()));
        }
        assert_eq!(sent, expected, "{maker} {component}");
    }
}

#[test]
fn a_push_has_an_advertised_apply_time_and_the_oem_part_that_the_bmc_demands() {
    let demand = json!({ "error": { "message": "OemParameters is required" } });
    let updater = Updater::start(move |_, _| document(400, &demand), |_, _, _| None);
    let support = "/MultipartHttpPushUri@Redfish.OperationApplyTimeSupport";
    updater.fake.state().edit(MANAGER, "/Oem", json!({ "OpenBmc": {} }));
    updater.fake.state().edit(SERVICE, support, json!({ "SupportedValues": ["Immediate"] }));
    assert!(updater.update("component=BIOS").is_err());
    let [first, second] = &updater.sent()[..] else { panic!("{:?}", updater.sent()) };
    assert!(first.contains("\"Immediate\"") && !first.contains("ImageType"), "{first}");
    assert!(second.contains(r#"{"ImageType":"BIOS"}"#) && second.contains("new firmware"), "{second}");
}
