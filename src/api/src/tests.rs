//! Tests of the JSON encoding of requests and responses, and that the request reference in the manual is current.

mod classification;

use std::fmt::Write as _;

use collective_import::Replace;

use super::*;

#[test]
fn responses_round_trip_with_their_types() {
    let responses = [
        Response::Show(Show { quorum: true, ..Show::default() }),
        Response::Status(Box::default()),
        Response::Members(Members::default()),
        Response::View(View::default()),
        Response::Quorum(QuorumReport::default()),
        Response::Invites(Invites::default()),
        Response::Attributes(Attributes::default()),
        Response::SecretKeys(SecretKeys::default()),
        Response::Documents(SavedDocuments::default()),
        Response::History(History::default()),
        Response::UndoPlan(UndoPlan::default()),
        Response::Conflicts(Conflicts::default()),
        Response::Nodes(Nodes::default()),
        Response::Groups(Groups::default()),
        Response::Renames(Renames::default()),
        Response::Managers(Managers::default()),
        Response::Balance(Balance::default()),
        Response::Events(Events::default()),
        Response::Actions(Actions::default()),
        Response::Log(Log::default()),
        Response::Rights(Rights::default()),
        Response::Forecast(Forecast::default()),
        Response::Ran(Ran::default()),
        Response::Profiles(Profiles::default()),
        Response::ProfileSettings(ProfileSettings::default()),
        Response::Deployments(Deployments::default()),
        Response::BootNodes(BootNodes::default()),
        Response::BootSettings(BootSettings::default()),
        Response::Discovered(Discovered::default()),
        Response::Jobs(StoredJobs::default()),
        Response::JobOutput(JobOutput::default()),
        Response::Tokens(Tokens::default()),
        Response::Done(Done::default()),
        Refusal::new(ErrorCode::NoQuorum, "no", "").into(),
    ];
    for response in responses {
        let text = serde_json::to_string(&response).expect("serializable");
        assert_eq!(serde_json::from_str::<Response>(&text).expect("readable"), response, "{text}");
    }
}

#[test]
fn the_name_of_a_request_matches_its_json_tag() {
    for line in REQUESTS.lines() {
        let request: Request = serde_json::from_str(line).unwrap_or_else(|error| panic!("{line}: {error}"));
        let json = serde_json::to_value(&request).expect("serializable");
        assert_eq!(json["request"], request.kind(), "{line}");
    }
    let words: std::collections::BTreeSet<_> = REQUESTS.lines().map(|line| line.split('"').nth(3)).collect();
    assert_eq!(words.len(), REQUESTS.lines().count(), "each request once");
}

/// Every request with only its required keys, as clients send it.
const REQUESTS: &str = r#"{"request":"show"}
{"request":"status"}
{"request":"members"}
{"request":"view"}
{"request":"quorum"}
{"request":"converge"}
{"request":"ping","member":"mgt2"}
{"request":"invite","name":"mgt2","role":"voter","ttl_ms":1,"uses":1}
{"request":"invites"}
{"request":"revoke-invite","name":"mgt2"}
{"request":"join","token":"x","wait_ms":1}
{"request":"init"}
{"request":"gencert"}
{"request":"leave"}
{"request":"delete","member":"mgt2"}
{"request":"set-role","member":"mgt2","role":"witness"}
{"request":"set-timing","profile":"wan"}
{"request":"add-site","site":"north","members":"mgt2","nodes":"fra[001-200]"}
{"request":"change-site","site":"north","nodes":"fra[001-400]"}
{"request":"end-site","site":"north"}
{"request":"rename-member","member":"mgt2","to":"mgt3"}
{"request":"set-addresses","member":"mgt2","addresses":[]}
{"request":"drain","member":"mgt2","drain":true}
{"request":"running","member":"mgt2"}
{"request":"log"}
{"request":"voter-settings"}
{"request":"what-if","lose":["mgt2"]}
{"request":"profiles"}
{"request":"renames"}
{"request":"add-profile","profile":{"name":"debian12","kind":"install"}}
{"request":"add-profile-for-deployment","profile":{"name":"debian12","kind":"install"}}
{"request":"stage-profile","profile":{"name":"debian12","kind":"install"}}
{"request":"profile-settings","nodes":"n1"}
{"request":"trust-host-keys","nodes":"n1"}
{"request":"revisions","nodes":"n1"}
{"request":"roll-back-profile","profile":"debian12"}
{"request":"release-profile","profile":"debian12"}
{"request":"add-overlay-to-all-versions","profile":{"name":"debian12","kind":"install"}}
{"request":"profile-versions"}
{"request":"record-sync","node":"n1","revision":"compute@3f2a9c01d4.77b0e51a2c"}
{"request":"record-authority","node":"n1","public_key":"ssh-ed25519 AAAA"}
{"request":"allow-private-files","profile":"debian12","nodes":"n1"}
{"request":"record-overlay-groups","profile":"slurm","sha256":"0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f","groups":["gpu"]}
{"request":"start-boot","node":"n1","client":{"address":"10.0.0.101"},"ticket":"x"}
{"request":"expire-deployment","node":"n1"}
{"request":"remove-profile","profile":"debian12"}
{"request":"deploy","nodes":"rack1","profile":"debian12"}
{"request":"cancel-deployment","nodes":"rack1"}
{"request":"deployments"}
{"request":"boot-version"}
{"request":"boot-nodes","member":"mgt1"}
{"request":"boot-settings","node":"n1"}
{"request":"start-installation","node":"n1","client":{"address":"10.0.0.101"},"ticket":"x"}
{"request":"report-installation","node":"n1","ticket":"x","report":"done"}
{"request":"lease-address","hwaddr":[2,0,0,0,0,1],"address":"10.0.0.200","declined":false}
{"request":"register-boot-networks","networks":["10.0.0.0/24"],"pools":[["10.0.0.200","10.0.0.250"]]}
{"request":"register-boot-server","addresses":["10.0.0.1:7463"]}
{"request":"at","member":"mgt2","question":{"request":"events"}}
{"request":"configuration"}
{"request":"actions"}
{"request":"share-action","action":"where"}
{"request":"share-hook","hook":"node-gained"}
{"request":"rights"}
{"request":"may","question":{"request":"leave"}}
{"request":"preview","question":{"request":"rename-node","node":"n1","to":"n2"}}
{"request":"grant","to":"group:night","rights":["switch"]}
{"request":"revoke","from":"group:night"}
{"request":"restore-settings","settings":{}}
{"request":"voters"}
{"request":"attributes","target":{"nodes":"n1"}}
{"request":"find-nodes","text":"10.0.0.7"}
{"request":"set-attributes-if","conditions":["custom.owner="],"target":{"nodes":"n1"},"assignments":["custom.owner=ci"]}
{"request":"set-attributes","target":{"group":"g"},"assignments":["custom.x=1"]}
{"request":"attributes-at","target":{"nodes":"n1"},"at_ms":1}
{"request":"reveal","target":{"nodes":"n1"}}
{"request":"secret-keys"}
{"request":"history","target":{"nodes":"n1"}}
{"request":"conflicts"}
{"request":"list-nodes"}
{"request":"define-nodes","nodes":"n1"}
{"request":"remove-nodes","nodes":"n1"}
{"request":"rename-node","node":"n1","to":"n2"}
{"request":"plan-undo","target":{"nodes":"n1"}}
{"request":"undo","change":"3f2a1b9c-r17"}
{"request":"documents"}
{"request":"past-changes","document":7}
{"request":"audit-files"}
{"request":"audit-file","file":"receipts/00000001.jsonl"}
{"request":"audit-ranges","split":["0 3600000 912 5be1c07a9d3e4f21 shared"],"fetch":[]}
{"request":"restore-audit-file","collective":"4f2a","content":"H4sIAAAAAAAAAwMAAAAAAAAAAAA="}
{"request":"finish-audit-restore"}
{"request":"restore-revisions","settings":{}}
{"request":"retention"}
{"request":"set-retention","audit_log_days":730}
{"request":"import","format":"csv","document":""}
{"request":"list-groups"}
{"request":"group-attributes"}
{"request":"define-groups","groups":"g"}
{"request":"remove-groups","groups":"g"}
{"request":"rename-group","group":"g","to":"h"}
{"request":"managers"}
{"request":"move","nodes":"n1","to":"mgt2"}
{"request":"plan-balance"}
{"request":"hand-over","nodes":["n1"],"to":"mgt2"}
{"request":"expand","expression":"n1"}
{"request":"check-exclusions","nodes":"n1"}
{"request":"events"}
{"request":"run","nodes":"n1","action":"power"}
{"request":"submit-job","job":{"nodes":"rack1","run":{"action":"power","arguments":["cycle"]},"at_once":10}}
{"request":"jobs"}
{"request":"control-job","job":"7f3a09c2","order":"pause"}
{"request":"abort-job","job":"7f3a09c2"}
{"request":"retry-job-nodes","job":"7f3a09c2","nodes":"n1"}
{"request":"job-output","job":"7f3a09c2"}
{"request":"machines"}
{"request":"changing"}
{"request":"reserve","nodes":"rack7","for_ms":60000,"reason":"water leak"}
{"request":"release","nodes":"rack7"}
{"request":"run-so-far","number":7}
{"request":"console","node":"n1","viewer":7}
{"request":"console-log","node":"n1","last":100}
{"request":"discover"}
{"request":"sightings"}
{"request":"forget-sightings"}
{"request":"report-sightings","sightings":[{"kind":"pxe","hwaddr":"52:54:00:00:00:01"}]}
{"request":"scan"}
{"request":"adopt","machines":[{"node":"n1","sighting":{"kind":"ipmi","address":"10.0.1.1"}}]}
{"request":"claim","node":"n1"}
{"request":"create-token","name":"ci","rights":["look"],"ttl_ms":86400000}
{"request":"tokens"}
{"request":"revoke-token","name":"ci"}
{"request":"capabilities"}
{"request":"endpoint"}"#;

#[test]
fn the_name_of_an_event_matches_its_json_tag() {
    for kind in EventKind::ALL {
        assert_eq!(serde_json::to_value(kind).expect("serializable"), kind.word());
        assert_eq!(EventKind::from_word(kind.word()), Some(kind));
    }
    assert_eq!(EventKind::from_word("party"), None);
}

#[test]
fn a_token_is_never_printed() {
    assert!(!format!("{:?}", TokenText("hush".into())).contains("hush"));
}

#[test]
fn the_manual_describes_each_request() {
    let description = openapi();
    let mut sections = String::new();
    let mut read_only = Vec::new();
    assert_eq!(
        openapi::describe_requests()["paths"].as_object().map(|paths| paths.len()),
        Some(REQUESTS.lines().count())
    );
    let mut examples: Vec<_> = REQUESTS.lines().collect();
    examples.sort_unstable();
    for example in examples {
        let request: Request = serde_json::from_str(example).expect("a request");
        let operation = &description["paths"][format!("/v1/requests/{}", request.kind())]["post"];
        let schema_of = |part: &serde_json::Value| {
            part["content"]["application/json"]["schema"]["$ref"].as_str().expect("a reference")[1..].to_owned()
        };
        let response = schema_of(&operation["responses"]["200"]);
        assert_eq!(response.ends_with("/Response"), request.kind() == "at", "{example} needs a row in call.rs");
        if request.is_read_only() {
            read_only.push(format!("`{}`", request.kind()));
        }
        let about = operation["description"].as_str().expect("a doc comment");
        let body = description.pointer(&schema_of(&operation["requestBody"])).expect("a schema");
        let _ = write!(sections, "\n## `{}`\n\n{about}\n\n```json\n{example}\n```\n", request.kind());
        sections.push_str(&describe_keys(body, example));
    }
    let common: String = COMMON_KEYS.iter().map(|(key, about)| format!("| `{key}` | {about} |\n")).collect();
    let page = format!(
        "{PAGE}\nThe status socket answers {}.\n\n| Common key | |\n|---|---|\n{common}{sections}",
        read_only.join(", ")
    );
    for (file, text) in [("requests.md", page), ("openapi.json", format!("{description:#}\n"))] {
        let path = format!("{}/../../docs/reference/{file}", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(&path, &text).expect("the file can be written");
        }
        assert!(std::fs::read_to_string(path).is_ok_and(|old| old == text), "{file} is outdated; UPDATE=1 rewrites it");
    }
}

/// Returns what the page says about the keys of a request, beyond its example and the common keys.
fn describe_keys(body: &serde_json::Value, example: &str) -> String {
    let mut rows = String::new();
    let mut common = Vec::new();
    for (key, schema) in body["properties"].as_object().into_iter().flatten() {
        let about = schema["description"].as_str().expect("a doc comment");
        let repeats_key = [format!("The {key}."), format!("The name of the {key}.")].iter().any(|text| text == about);
        if COMMON_KEYS.contains(&(key, about)) {
            common.extend((!example.contains(&format!("\"{key}\":"))).then(|| format!("`{key}`")));
        } else if !repeats_key || !example.contains(&format!("\"{key}\":")) {
            let _ = writeln!(rows, "| `{key}` | {} |", about.replace('|', "\\|"));
        }
    }
    let mut text = String::new();
    if !common.is_empty() {
        let _ = writeln!(text, "\nOptional: {}.", common.join(", "));
    }
    if !rows.is_empty() {
        let _ = write!(text, "\n| key | |\n|---|---|\n{rows}");
    }
    text
}

/// The keys that the page describes only once.
const COMMON_KEYS: [(&str, &str); 6] = [
    ("blame", "Whether to include where each value comes from, who wrote it and when."),
    ("dry_run", "Whether to only report what would change."),
    ("names", "The attributes, with `*` as wildcard; all if empty."),
    ("nodes", "The nodes; all if omitted."),
    ("stale", "Whether the local copy may be used if there is no quorum."),
    ("target", "The nodes or the group."),
];

/// The beginning of the page.
const PAGE: &str = "\
# Requests

The bodies of [`POST /v1/requests`](http.md#requests). Each example has only the required keys. This page is \
    generated from the
[OpenAPI description](openapi.json), which also has the types of all keys and the responses.
";

#[test]
fn an_import_without_options_round_trips() {
    let text = r#"{"request":"import","format":"csv","document":"node\nn1\n","dry_run":true}"#;
    let request: Request = serde_json::from_str(text).expect("readable");
    let import = Import { format: ImportFormat::Csv, document: "node\nn1\n".to_owned(), dry_run: true };
    assert_eq!(request, Request::Import(import));
    assert_eq!(serde_json::to_string(&request).expect("serializable"), text);
}

#[test]
fn an_import_with_options_round_trips() {
    let text = concat!(
        r#"{"request":"import","document":"UEsD","dry_run":false,"strict":true,"#,
        r#""file":"a.xlsx","encoding":"utf-8","base64":true,"replace":"nodes"}"#
    );
    let request: Request = serde_json::from_str(text).expect("readable");
    let Request::Import(import) = &request else { panic!("{request:?}") };
    let reading = import.format.reading();
    assert!(reading.format.is_none() && reading.base64 && reading.strict);
    assert_eq!(reading.replace, Replace::Nodes);
    assert_eq!((reading.file.as_deref(), reading.encoding.as_deref()), (Some("a.xlsx"), Some("utf-8")));
    assert_eq!(serde_json::to_string(&request).expect("serializable"), text);
}
