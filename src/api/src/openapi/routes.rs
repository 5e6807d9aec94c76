//! Describes the routes other than `POST /v1/requests/NAME`: resources, views, streams, probes and the dashboard.

use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Map, Value, json};

use super::{json_of, reference};
use crate::{
    Done, Events, GroupPage, Invites, JobEdit, JobPage, JobResource, JobSpec, Managers, Members, NodePage,
    PAGE_ITEMS_DEFAULT, PAGE_ITEMS_MAX, QuorumReport, Resource, ResourceEdit, Response, Show, Status, View,
};

/// The name of a node or group, or its ID.
const NAME_PATTERN: &str = "^(id:)?[A-Za-z0-9][A-Za-z0-9._-]*$";

/// Returns the operations by their paths.
pub(super) fn paths(generator: &mut SchemaGenerator) -> Map<String, Value> {
    let mut routes = Routes { paths: Map::new(), generator, tag: "" };
    routes.add_nodes();
    routes.add_groups();
    routes.add_jobs();
    routes.add_views();
    routes.add_monitoring();
    routes.add_boot_relay();
    routes.tag = "requests";
    let response = routes.json::<Response>();
    routes
        .add("POST /v1/requests", "send_request", "Sends any request, with its name in the key `request`.")
        .body(json_of(reference("Request")))
        .returns(200, response);
    routes.paths
}

/// The description in progress.
struct Routes<'a> {
    paths: Map<String, Value>,
    generator: &'a mut SchemaGenerator,
    /// The tag of the next operations. Generated clients have a module for each.
    tag: &'static str,
}

impl Routes<'_> {
    fn add_nodes(&mut self) {
        self.tag = "nodes";
        let page = self.json::<NodePage>();
        self.add("GET /v1/nodes", "get_nodes", "Lists the names of all nodes, or returns a page of nodes.")
            .query("nodes", "string", "A noderange; all nodes if omitted.")
            .paged()
            .effective()
            .returns(200, page);
        self.add_entity("node");
    }

    fn add_groups(&mut self) {
        self.tag = "groups";
        let page = self.json::<GroupPage>();
        self.add(
            "GET /v1/groups",
            "get_groups",
            "Lists the names and sizes of all groups, or returns a page of groups.",
        )
        .paged()
        .returns(200, page);
        self.add_entity("group");
    }

    /// Adds the operations on one node or group.
    fn add_entity(&mut self, kind: &str) {
        let resource = self.json::<Resource>();
        let edit = self.json::<ResourceEdit>();
        let done = self.json::<Done>();

        let mut get = self.add_conditional("GET", kind, "Returns its own values.").may_be_stale();
        if kind == "node" {
            get = get.effective();
        }
        get.returns_with(200, "ETag", resource.clone()).returns_nothing(304, "It is unchanged.");

        let about =
            "Defines it, or replaces its own values. Omitted secrets and values that Collective records are kept.";
        self.add_conditional("PUT", kind, about)
            .body(edit.clone())
            .returns_with(200, "ETag", resource.clone())
            .returns_with(201, "ETag", resource.clone())
            .returns_nothing(204, "It was written, and another client has removed it since.");
        self.add_conditional("PATCH", kind, "Changes the values in the body, as a JSON merge patch, or renames it.")
            .body(edit)
            .returns_with(200, "ETag", resource)
            .returns_nothing(204, "It was written, and another client has removed it since.");
        self.add_conditional("DELETE", kind, "Removes it.").returns(200, done);
    }

    fn add_conditional(&mut self, method: &str, kind: &str, about: &str) -> Operation<'_> {
        let id = format!("{}_{kind}", method.to_lowercase());
        self.add(&format!("{method} /v1/{kind}s/{{{kind}}}"), &id, about)
            .parameter("path", kind, json!({ "type": "string", "pattern": NAME_PATTERN }), "Its name or its `id`.")
            .conditional()
    }

    fn add_jobs(&mut self) {
        self.tag = "jobs";
        let job = self.json::<JobResource>();
        let page = self.json::<JobPage>();
        let spec = self.json::<JobSpec>();
        let edit = self.json::<JobEdit>();
        self.add("GET /v1/jobs", "get_jobs", "Returns a page of jobs.").paged().returns(200, page);
        self.add("POST /v1/jobs", "create_job", "Submits a job.")
            .header(
                "Idempotency-Key",
                "A text that the user has given no other job. A repetition returns the same job.",
            )
            .body(spec)
            .returns_with(201, "Location", job.clone());
        self.add("GET /v1/jobs/{job}", "get_job", "Returns a job and its progress.")
            .path("job", "Its ID.")
            .query("nodes", "boolean", "Whether to include the state of each node.")
            .may_be_stale()
            .conditional()
            .returns_with(200, "ETag", job.clone())
            .returns_nothing(304, "It is unchanged.");
        self.add("PATCH /v1/jobs/{job}", "patch_job", "Pauses, resumes, retries or cancels a job.")
            .path("job", "Its ID.")
            .body(edit)
            .returns(202, job.clone());
        self.add("DELETE /v1/jobs/{job}", "cancel_job", "Cancels a job. It stays readable until it expires.")
            .path("job", "Its ID.")
            .returns(202, job);
    }

    fn add_views(&mut self) {
        self.tag = "collective";
        self.add_view::<Show>("show", "Lists the members in Confluent's format.");
        self.add_view::<Status>("status", "Returns the whole state as this member sees it.");
        self.add_view::<View>("view", "Lists what each member believes of the others.");
        self.add_view::<Invites>("invites", "Lists the pending invitations.");
        self.add_view::<Members>("members", "Lists the members with their details.").query(
            "expression",
            "string",
            "A noderange over members; all if omitted.",
        );
        self.add_view::<QuorumReport>("quorum", "Returns the votes.").query(
            "without",
            "string",
            "Members to treat as missing, as a noderange.",
        );
        self.add_view::<Managers>("managers", "Returns the manager of each node.")
            .query("nodes", "string", "A noderange; all nodes if omitted.")
            .query("why", "boolean", "Whether to include the members that were ruled out.");
        self.add_view::<Events>("events", "Returns the past events of this member.").event_filter().query(
            "limit",
            "integer",
            "At most this many events, the newest ones.",
        );
        let stream = json!({ "text/event-stream": text_schema(), "application/x-ndjson": text_schema() });
        self.add("GET /v1/events/stream", "stream_events", "Streams past and new events, each a `LoggedEvent`.")
            .event_filter()
            .header("Last-Event-ID", "The same as `after`, over which it takes precedence.")
            .returns(200, stream);
        self.add("GET /v1/openapi.json", "get_openapi", "Returns this description.")
            .public()
            .returns(200, json_of(json!({ "type": "object" })));
    }

    fn add_view<T: JsonSchema>(&mut self, name: &str, about: &str) -> Operation<'_> {
        let response = self.json::<T>();
        self.add(&format!("GET /v1/{name}"), &format!("get_{name}"), about).returns(200, response)
    }

    fn add_monitoring(&mut self) {
        self.tag = "monitoring";
        for method in ["GET", "OPTIONS"] {
            let prefix = method.to_lowercase();
            self.add(&format!("{method} /livez"), &format!("{prefix}_livez"), "Succeeds while the daemon is running.")
                .public()
                .query("loop", "string", "As `?loop`, without a value: respond only after the event loop has.")
                .returns(200, text("text/plain"))
                .returns(503, text("text/plain"));
            self.add(
                &format!("{method} /readyz"),
                &format!("{prefix}_readyz"),
                "Succeeds if this member accepts writes.",
            )
            .public()
            .query("verbose", "string", "With any value: one line per component.")
            .returns(200, text("text/plain"))
            .returns(503, text("text/plain"));
        }
        self.add("GET /metrics", "get_metrics", "Returns the metrics for Prometheus.").returns(200, text("text/plain"));
        let target = json!({
            "type": "object",
            "properties": {
                "targets": { "type": "array", "items": { "type": "string" } },
                "labels": { "type": "object", "additionalProperties": { "type": "string" } },
            },
            "required": ["targets", "labels"],
        });
        self.add("GET /v1/prometheus/targets", "get_targets", "Lists nodes for Prometheus's HTTP service discovery.")
            .query("nodes", "string", "A noderange; all nodes if omitted.")
            .query("port", "integer", "The port of each target.")
            .query("bmc", "boolean", "Whether the targets are the BMCs.")
            .returns(200, json_of(json!({ "type": "array", "items": target })));

        self.tag = "dashboard";
        self.add(
            "GET /",
            "get_dashboard",
            "Returns the dashboard. Over HTTPS without a token, it is the sign-in form.",
        )
        .public()
        .query("node", "string", "A node to search for.")
        .query("rack", "string", "A rack to show.")
        .query("room", "string", "The room of that rack.")
        .query("row", "string", "The row of that rack.")
        .returns(200, text("text/html"));
        self.add("OPTIONS /", "options_root", "The same as `/livez`.").public().returns(200, text("text/plain"));
        self.add("GET /page.css", "get_style", "Returns the dashboard's styles.")
            .public()
            .returns(200, text("text/css"));
        self.add("GET /page.js", "get_script", "Returns the dashboard's script.")
            .public()
            .returns(200, text("text/javascript"));
        self.add("GET /scripts/{name}", "get_module", "Returns a JavaScript module of the signed-in dashboard.")
            .public()
            .path("name", "The name of its file.")
            .returns(200, text("text/javascript"));
    }

    fn add_boot_relay(&mut self) {
        const HASH: &str = "The SHA-256 hash of the file, in hexadecimal.";

        self.tag = "boot";
        let bytes = json!({ "application/octet-stream": { "schema": { "type": "string", "format": "binary" } } });
        self.add("GET /v1/boot-services/{address}/status", "get_boot_status", "Relays a query to a boot service.")
            .relayed()
            .query("node", "string", "A node whose boot is reported, too.")
            .returns(200, json!({ "application/json": { "schema": { "type": "object" } } }));
        self.add("GET /v1/boot-services/{address}/files/{hash}", "get_boot_file", "Downloads a file of an OS profile.")
            .relayed()
            .path("hash", HASH)
            .returns(200, bytes.clone());
        self.add("PUT /v1/boot-services/{address}/files/{hash}", "put_boot_file", "Uploads a file of an OS profile.")
            .relayed()
            .path("hash", HASH)
            .body(bytes)
            .returns(200, text("text/plain"));
    }

    /// Adds an operation, given as its method and path.
    fn add(&mut self, route: &str, id: &str, about: &str) -> Operation<'_> {
        let (method, path) = route.split_once(' ').expect("a method and a path");
        let operation = &mut self.paths.entry(path).or_insert(Value::Null)[method.to_lowercase()];
        *operation = json!({
            "operationId": id,
            "tags": [self.tag],
            "description": about,
            "parameters": [],
            "responses": { "default": { "description": "An error.", "content": json_of(reference("Refused")) } },
        });
        Operation(operation)
    }

    fn json<T: JsonSchema>(&mut self) -> Value {
        json_of(self.generator.subschema_for::<T>().into())
    }
}

/// One operation in the description.
struct Operation<'a>(&'a mut Value);

impl Operation<'_> {
    fn parameter(self, place: &str, name: &str, schema: Value, about: &str) -> Self {
        let is_flag = place == "query" && schema["type"] == "boolean";
        let mut parameter =
            json!({ "in": place, "name": name, "required": place == "path", "schema": schema, "description": about });
        // `?stale` means `?stale=true`.
        if is_flag {
            parameter["allowEmptyValue"] = true.into();
        }
        self.0["parameters"].as_array_mut().expect("`add` has made a list").push(parameter);
        self
    }

    fn path(self, name: &str, about: &str) -> Self {
        self.parameter("path", name, json!({ "type": "string" }), about)
    }

    fn query(self, name: &str, kind: &str, about: &str) -> Self {
        self.parameter("query", name, json!({ "type": kind }), about)
    }

    fn header(self, name: &str, about: &str) -> Self {
        self.parameter("header", name, json!({ "type": "string" }), about)
    }

    fn conditional(self) -> Self {
        self.header("If-Match", "ETags, of which it must have one; or `*` if it must exist.")
            .header("If-None-Match", "ETags, of which it must have none; or `*` if it must not exist.")
    }

    fn may_be_stale(self) -> Self {
        self.query(
            "stale",
            "boolean",
            "Whether to read the local copy, without waiting for the writes of other members.",
        )
    }

    fn effective(self) -> Self {
        self.query("effective", "boolean", "Whether each node also has its inherited and computed values.")
    }

    fn paged(self) -> Self {
        let limit = json!({ "type": "integer", "minimum": 1, "maximum": PAGE_ITEMS_MAX });
        let about = format!("The maximum number of items on the page; {PAGE_ITEMS_DEFAULT} by default.");
        self.parameter("query", "limit", limit, &about)
            .query("cursor", "string", "The `next_cursor` of the previous page.")
            .may_be_stale()
    }

    fn event_filter(self) -> Self {
        let after = self.query("after", "integer", "Only events after this number.");
        after.query("kind", "string", "Only events of these kinds, separated by commas.")
    }

    /// Marks the route as relayed to a boot service, whose errors are plain text.
    fn relayed(self) -> Self {
        self.0["responses"]["default"]["content"]["text/plain"] = text_schema();
        self.path("address", "The IP address and port of a boot service.")
    }

    /// Marks the route as needing no token.
    fn public(self) -> Self {
        self.0["security"] = json!([]);
        self
    }

    fn body(self, content: Value) -> Self {
        self.0["requestBody"] = json!({ "required": true, "content": content });
        self
    }

    fn returns(self, status: u16, content: Value) -> Self {
        let about = match status {
            201 => "Created.",
            202 => "Accepted.",
            503 => "Unavailable.",
            _ => "Success.",
        };
        self.0["responses"][status.to_string()] = json!({ "description": about, "content": content });
        self
    }

    fn returns_with(self, status: u16, header: &str, content: Value) -> Self {
        let operation = self.returns(status, content);
        operation.0["responses"][status.to_string()]["headers"] =
            json!({ header: { "required": true, "schema": { "type": "string" } } });
        operation
    }

    fn returns_nothing(self, status: u16, about: &str) -> Self {
        self.0["responses"][status.to_string()] = json!({ "description": about });
        self
    }
}

fn text_schema() -> Value {
    json!({ "schema": { "type": "string" } })
}

fn text(media_type: &str) -> Value {
    json!({ media_type: text_schema() })
}
