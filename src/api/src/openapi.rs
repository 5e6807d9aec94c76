//! Generates the OpenAPI 3.1 description of the API from the request and response types and their doc comments.

mod routes;

use std::borrow::Cow;

use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value, json};

use crate::call::Call;
use crate::table::PUBLIC;
use crate::{Refused, Request, overrides};

const SCHEMAS: &str = "#/components/schemas/";
const ABOUT: &str = "Nodes, groups and jobs are resources. Everything else is a request, each with its own route below \
    `/v1/requests`. The Unix sockets serve the same routes without a token.";

/// A request with the schemas of its body and its response.
pub(crate) struct Described {
    pub(crate) name: &'static str,
    body: fn(&mut SchemaGenerator) -> Schema,
    response: fn(&mut SchemaGenerator) -> Schema,
}

impl Described {
    pub(crate) const fn of<C: Call<Output: JsonSchema> + JsonSchema>(name: &'static str) -> Self {
        Self { name, body: C::json_schema, response: SchemaGenerator::subschema_for::<C::Output> }
    }
}

impl JsonSchema for Request {
    fn schema_name() -> Cow<'static, str> {
        "Request".into()
    }

    // Client generators cannot handle a recursive union of all requests.
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let names: Vec<_> = PUBLIC.iter().map(|request| request.name).collect();
        json_schema!({
            "description": "The body of any request, with its name.",
            "type": "object",
            "properties": { "request": { "type": "string", "enum": names } },
            "required": ["request"],
            "additionalProperties": true,
        })
    }
}

/// Returns the description.
pub fn openapi() -> Value {
    let mut document = describe(routes::paths);
    simplify(&mut document);
    document
}

/// Returns the description of only `POST /v1/requests/NAME`, whose keys decide which unknown ones a request may have.
/// It is not simplified, because a request waits for it.
pub(crate) fn describe_requests() -> Value {
    describe(|_| Map::new())
}

/// Returns the schema of one request as `body`, beside the `components` to which it refers.
pub(crate) fn describe_body(name: &str) -> Value {
    let mut generator = new_generator();
    let body = PUBLIC.iter().find(|request| request.name == name).map(|request| body_of(request, &mut generator));
    json!({ "body": body, "components": { "schemas": generator.take_definitions(true) } })
}

fn new_generator() -> SchemaGenerator {
    SchemaGenerator::new(SchemaSettings::draft2020_12().with(|settings| settings.definitions_path = SCHEMAS.into()))
}

fn describe(other_paths: fn(&mut SchemaGenerator) -> Map<String, Value>) -> Value {
    let mut generator = new_generator();
    generator.subschema_for::<Request>();
    generator.subschema_for::<Refused>();

    let (mut paths, mut bodies) = (Map::new(), Map::new());
    for request in PUBLIC {
        let name = request.name;
        let variant = camel_case(name);
        let mut body = body_of(request, &mut generator);
        let response = (request.response)(&mut generator);
        let operation = json!({
            "operationId": name.replace('-', "_"),
            "tags": ["requests"],
            "description": body.remove("description"),
            "requestBody": { "required": true, "content": json_of(reference(&format!("{variant}Request"))) },
            "responses": {
                "200": {
                    "description": "Success.",
                    "content": json_of(response.into())
                },
                "default": { "description": "An error.", "content": json_of(reference("Refused")) },
            },
        });
        paths.insert(format!("/v1/requests/{name}"), json!({ "post": operation }));
        bodies.insert(format!("{variant}Request"), body.into());
    }
    paths.extend(other_paths(&mut generator));

    let mut schemas = generator.take_definitions(true);
    schemas.extend(bodies);
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Collective", "version": env!("CARGO_PKG_VERSION"), "description": ABOUT },
        "security": [{ "token": [] }],
        "paths": paths,
        "components": { "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } }, "schemas": schemas },
    })
}

/// Returns the schema of the keys of a request, with the description of the request.
fn body_of(request: &Described, generator: &mut SchemaGenerator) -> Map<String, Value> {
    let schema = Value::from((request.body)(generator));
    // A struct that wraps another one refers to it.
    let wrapped = schema["$ref"].as_str().and_then(|path| generator.definitions().get(path.strip_prefix(SCHEMAS)?));
    let mut body = wrapped.unwrap_or(&schema).as_object().cloned().unwrap_or_default();
    body.insert("description".to_owned(), schema["description"].clone());

    // A request without fields is an empty object.
    body.insert("type".to_owned(), "object".into());
    body.entry("required").or_insert_with(|| json!([]));
    if let Value::Object(properties) = body.entry("properties").or_insert_with(|| json!({})) {
        overrides::describe_keys(request.name, properties);
    }
    body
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
