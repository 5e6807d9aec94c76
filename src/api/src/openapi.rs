//! Generates the OpenAPI 3.1 description of the API from the request and response types and their doc comments.

mod routes;

use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use crate::call::response_schema;
use crate::{Refused, Request, overrides};

const SCHEMAS: &str = "#/components/schemas/";
const ABOUT: &str = "Nodes, groups and jobs are resources. Everything else is a request, each with its own route below \
    `/v1/requests`. The Unix sockets serve the same routes without a token.";

/// Returns the description.
pub fn openapi() -> Value {
    let mut document = describe(routes::paths);
    simplify(&mut document);
    document
}

/// Returns the description of only `POST /v1/requests/NAME`, whose keys decide which unknown ones a request may have.
/// It is not simplified, because a daemon's first request waits for it.
pub(crate) fn describe_requests() -> Value {
    describe(|_| Map::new())
}

fn describe(other_paths: fn(&mut SchemaGenerator) -> Map<String, Value>) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| settings.definitions_path = SCHEMAS.into());
    let mut generator = SchemaGenerator::new(settings);
    generator.subschema_for::<Request>();
    generator.subschema_for::<Refused>();
    let variants = generator.definitions()["Request"]["oneOf"].as_array().cloned().unwrap_or_default();
    let (mut paths, mut bodies, mut names) = (Map::new(), Map::new(), Vec::new());
    for variant in variants {
        let (name, mut body) = without_tag(variant, generator.definitions());
        if let Some(Value::Object(properties)) = body.get_mut("properties") {
            overrides::describe_keys(&name, properties);
        }
        let variant = camel_case(&name);
        let operation = json!({
            "operationId": name.replace('-', "_"),
            "tags": ["requests"],
            "description": body.remove("description"),
            "requestBody": { "required": true, "content": json_of(reference(&format!("{variant}Request"))) },
            "responses": {
                "200": {
                    "description": "Success.",
                    "content": json_of(response_schema(&variant, &mut generator).into())
                },
                "default": { "description": "An error.", "content": json_of(reference("Refused")) },
            },
        });
        paths.insert(format!("/v1/requests/{name}"), json!({ "post": operation }));
        bodies.insert(format!("{variant}Request"), body.into());
        names.push(name);
    }
    paths.extend(other_paths(&mut generator));
    let mut schemas = generator.take_definitions(true);
    schemas.extend(bodies);
    // Client generators cannot handle a recursive union of all requests.
    schemas["Request"] = json!({
        "description": "The body of any request, with its name.",
        "type": "object",
        "properties": { "request": { "type": "string", "enum": names } },
        "required": ["request"],
        "additionalProperties": true,
    });
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Collective", "version": env!("CARGO_PKG_VERSION"), "description": ABOUT },
        "security": [{ "token": [] }],
        "paths": paths,
        "components": { "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } }, "schemas": schemas },
    })
}

/// Returns the name of a request, and the schema of its other keys.
fn without_tag(mut variant: Value, definitions: &Map<String, Value>) -> (String, Map<String, Value>) {
    let name = variant["properties"]["request"]["const"].as_str().unwrap_or_default().to_owned();
    let description = variant["description"].take();
    // A variant that wraps a struct refers to it.
    let wrapped = variant["$ref"].as_str().and_then(|path| definitions.get(path.strip_prefix(SCHEMAS)?));
    let mut body = wrapped.unwrap_or(&variant).as_object().cloned().unwrap_or_default();
    body.get_mut("properties").and_then(Value::as_object_mut).map(|properties| properties.remove("request"));
    if let Some(Value::Array(required)) = body.get_mut("required") {
        required.retain(|key| key != "request");
    }
    body.insert("description".to_owned(), description);
    (name, body)
}

fn reference(name: &str) -> Value {
    json!({ "$ref": format!("{SCHEMAS}{name}") })
}

fn json_of(schema: Value) -> Value {
    json!({ "application/json": { "schema": schema } })
}

/// Makes doc comments plain paragraphs, and unions of documented constants plain enums. Drops the defaults that are
/// objects or null, which client generators reject.
fn simplify(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(simplify),
        Value::Object(map) => {
            if let Some(Value::String(text)) = map.get_mut("description") {
                *text = without_links(text);
            }
            let constants = map.get("oneOf").and_then(Value::as_array).and_then(|variants| {
                variants.iter().map(|variant| variant.get("const").cloned()).collect::<Option<Vec<_>>>()
            });
            if let Some(constants) = constants {
                map.remove("oneOf");
                map.extend([("type".to_owned(), "string".into()), ("enum".to_owned(), constants.into())]);
            }
            // Among the responses of an operation, `default` is the error.
            if !map.keys().any(|status| status.starts_with("20")) {
                map.retain(|key, value| key != "default" || !value.is_object() && !value.is_null());
            }
            map.values_mut().for_each(simplify);
        }
        _ => {}
    }
}

/// Replaces rustdoc links by the names in JSON: `` [`Request::RunSoFar`] `` becomes `` `run-so-far` ``.
fn without_links(text: &str) -> String {
    let mut text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    while let Some((before, rest)) = text.split_once("[`")
        && let Some((path, after)) = rest.split_once("`]")
    {
        let name = match path.rsplit_once("::") {
            Some(("ErrorCode", name)) => lower_case(name, '_'),
            Some((_, name)) => lower_case(name, '-'),
            None => path.to_owned(),
        };
        let after = after.strip_prefix('(').and_then(|target| target.split_once(')')).map_or(after, |(_, rest)| rest);
        text = format!("{before}`{name}`{after}");
    }
    text
}

fn camel_case(name: &str) -> String {
    name.split('-')
        .filter_map(|word| word.split_at_checked(1))
        .map(|(first, rest)| first.to_uppercase() + rest)
        .collect()
}

/// Converts a name in camel case to lowercase words with a separator. Other names are unchanged.
fn lower_case(name: &str, separator: char) -> String {
    if !name.contains(char::is_lowercase) {
        return name.to_owned();
    }
    let mut words = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !words.is_empty() {
            words.push(separator);
        }
        words.extend(letter.to_lowercase());
    }
    words
}
