//! Tests of the JSON encoding of requests and responses, and that the request reference in the manual is current.

mod classification;
mod confirmations;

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
        Response::DeclaredInventory(DeclaredInventory::default()),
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
const REQUESTS: &str = include_str!("testdata/requests.jsonl");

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
        assert_eq!(response.ends_with("/Response"), request.kind() == "at", "{example} needs a type for its output");
        if request.is_read_only() {
            read_only.push(format!("`{}`", request.kind()));
        }
        assert!(operation["description"].is_string(), "{example} needs a doc comment");
        let body = description.pointer(&schema_of(&operation["requestBody"])).expect("a schema");
        for (key, schema) in body["properties"].as_object().into_iter().flatten() {
            assert!(schema["description"].is_string(), "the key {key} of {example} needs a doc comment");
        }
    }

    let page = format!("{PAGE}\nThe status socket answers {}.\n", read_only.join(", "));
    for (file, text) in [("requests.md", page), ("openapi.json", format!("{description:#}\n"))] {
        let path = format!("{}/../../docs/reference/{file}", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(&path, &text).expect("the file can be written");
        }
        assert!(std::fs::read_to_string(path).is_ok_and(|old| old == text), "{file} is outdated; UPDATE=1 rewrites it");
    }
}

/// The beginning of the page.
const PAGE: &str = "\
# Requests

The [OpenAPI description](openapi.json) lists each [request](http.md#requests) under `/v1/requests/NAME`, with what it needs, its keys and
its response. A member serves the same description at `/v1/openapi.json`. This command shows one request and its keys:

```sh
jq '.paths[\"/v1/requests/move\"].post.description, .components.schemas.MoveRequest' openapi.json
```
";

#[test]
fn an_import_without_options_round_trips() {
    let text = r#"{"request":"import","document":"node\nn1\n","dry_run":true,"format":"csv"}"#;
    let request: Request = serde_json::from_str(text).expect("readable");
    let import = Import { dry_run: true, ..Import::of(FileFormat::Csv, "node\nn1\n".to_owned()) };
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
    let reading = &import.reading;
    assert!(reading.format.is_none() && reading.base64 && reading.strict);
    assert_eq!(reading.replace, Replace::Nodes);
    assert_eq!((reading.file.as_deref(), reading.encoding.as_deref()), (Some("a.xlsx"), Some("utf-8")));
    assert_eq!(serde_json::to_string(&request).expect("serializable"), text);
}
