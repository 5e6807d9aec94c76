//! `/v1/nodes/{node}` and `/v1/groups/{group}`: reads and writes one node or group.
//!
//! A write reads the resource, checks the client's conditions, and sends one request with the precondition that what it
//! has read is unchanged. The core checks that under the write lock (R17), which makes these steps atomic. If another
//! write came in between, they are repeated.

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response as HttpResponse};
use collective_api::{
    AttributeChanges, Done, ErrorCode, FoundResources, RESOURCE_ID_PREFIX, Refusal, Request, Resource, ResourceEdit,
    ResourceSelection, ResourceVersion, Target, Wait, call,
};
use collective_nodes::attributes::Owner;
use collective_nodes::noderange;
use collective_types::name::NameError;
use tokio::time::Instant;

use super::conditions::{Conditions, etag_of};
use super::query::Parameters;
use super::{Reply, json_response, with_header};
use crate::admin::api::Api;
use crate::admin::caller::Caller;
use crate::admin::routes::read_json;

const EDIT_EXAMPLE: &str = r#"{"attributes": {"custom.owner": "anna"}}"#;

type PathSegment = Result<Path<String>, PathRejection>;

pub(in crate::admin) async fn get(
    State(api): State<Api>,
    caller: Caller,
    segment: PathSegment,
    uri: Uri,
    headers: HeaderMap,
) -> Reply {
    let address = Address::parse(&uri, segment)?;
    let is_node = matches!(address.owner, Owner::Node(_));
    let parameters = Parameters::parse(&uri, if is_node { &["effective", "stale"] } else { &["stale"] })?;
    let effective = parameters.flag("effective")?;
    let stale = parameters.flag("stale")?;
    let conditions = Conditions::parse(&headers)?;
    let found = api.read_resources(address.selection(), effective, stale, &caller).await?;
    let lacks_quorum = found.stale && !stale;
    let Some(current) = Current::of(found) else {
        return Err(if lacks_quorum { address.unknown_state() } else { address.not_found() }.into());
    };
    Ok(conditions.respond(&current.resource, &current.etag(), !effective && !current.resource.stale)?)
}

pub(in crate::admin) async fn put(
    State(api): State<Api>,
    caller: Caller,
    segment: PathSegment,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    let operation = Operation::Replace(read_json(body, EDIT_EXAMPLE).await?);
    Ok(Write::parse(operation, segment, &uri, &headers)?.run(&api, &caller).await?)
}

pub(in crate::admin) async fn patch(
    State(api): State<Api>,
    caller: Caller,
    segment: PathSegment,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    let operation = Operation::Merge(read_json(body, EDIT_EXAMPLE).await?);
    Ok(Write::parse(operation, segment, &uri, &headers)?.run(&api, &caller).await?)
}

pub(in crate::admin) async fn delete(
    State(api): State<Api>,
    caller: Caller,
    segment: PathSegment,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Reply {
    super::refuse_body(&body)?;
    Ok(Write::parse(Operation::Remove, segment, &uri, &headers)?.run(&api, &caller).await?)
}

/// The node or group that a route names.
struct Address {
    owner: Owner,
    /// Whether `owner` has its stable ID instead of its name.
    is_id: bool,
}

impl Address {
    fn parse(uri: &Uri, segment: PathSegment) -> Result<Self, Refusal> {
        let Path(text) = segment.map_err(|error| Refusal::new(ErrorCode::Usage, error.body_text(), ""))?;
        let id = text.strip_prefix(RESOURCE_ID_PREFIX);
        let name = id.unwrap_or(&text);
        let owner = if uri.path().starts_with("/v1/nodes/") {
            Owner::Node(name.parse().map_err(invalid_name)?)
        } else {
            Owner::Group(name.parse().map_err(invalid_name)?)
        };
        Ok(Self { owner, is_id: id.is_some() })
    }

    fn selection(&self) -> ResourceSelection {
        let owner = self.owner.clone();
        if self.is_id { ResourceSelection::Id(owner) } else { ResourceSelection::Name(owner) }
    }

    fn not_found(&self) -> Refusal {
        let (kind, name) = kind_and_name(&self.owner);
        let prefix = if self.is_id { RESOURCE_ID_PREFIX } else { "" };
        Refusal::new(
            ErrorCode::NotFound,
            format!("{kind} {prefix}{name} not found"),
            format!("list them: GET /v1/{kind}s"),
        )
    }

    /// Returns the error in place of a 404 or 412 that may be wrong, because the other side of a partition may have
    /// written.
    fn unknown_state(&self) -> Refusal {
        let message = format!("the current state of {} is unknown: a site is partitioned", self.owner);
        Refusal::new(ErrorCode::NoQuorum, message, "for details: collective site list")
    }
}

/// A node or group that exists.
struct Current {
    resource: Resource,
    version: ResourceVersion,
}

impl Current {
    fn of(mut found: FoundResources) -> Option<Self> {
        Some(Self { resource: found.items.pop()?, version: found.version? })
    }

    fn etag(&self) -> String {
        // A rename of the node or of one of its groups writes no attribute.
        etag_of(&(self.version.digest, &self.resource.name, &self.resource.groups))
    }
}

enum Operation {
    Replace(ResourceEdit),
    Merge(ResourceEdit),
    Remove,
}

/// A PUT, PATCH or DELETE.
struct Write {
    operation: Operation,
    address: Address,
    conditions: Conditions,
}

/// The request that performs a write, and the state in which it is valid.
#[derive(PartialEq)]
struct Attempt {
    request: Request,
    /// None for a definition, which fails by itself if the name is taken.
    precondition: Option<String>,
}

impl Write {
    fn parse(operation: Operation, segment: PathSegment, uri: &Uri, headers: &HeaderMap) -> Result<Self, Refusal> {
        Parameters::parse(uri, &[])?;
        Ok(Self { operation, address: Address::parse(uri, segment)?, conditions: Conditions::parse(headers)? })
    }

    async fn run(self, api: &Api, caller: &Caller) -> Result<HttpResponse, Refusal> {
        let until = Instant::now() + caller.deadline;
        let mut failed: Option<(Attempt, Refusal)> = None;
        loop {
            let found = api.read_resources(self.address.selection(), false, false, &caller.until(until)).await?;
            let is_stale = found.stale;
            let current = Current::of(found);
            let attempt = self.plan(current.as_ref()).map_err(|refusal| match refusal.code {
                ErrorCode::NotFound | ErrorCode::ConditionFailed if is_stale => self.address.unknown_state(),
                _ => refusal,
            })?;
            // Nothing has changed since the last attempt, so no concurrent write has caused its error.
            if let Some((_, refusal)) = failed.take().filter(|(last, _)| *last == attempt) {
                return Err(refusal);
            }
            let sender = caller.until(until).with_precondition(attempt.precondition.clone());
            match api.call(attempt.request.clone(), &sender).await {
                Ok(done) => return Ok(self.respond(api, caller, current, done).await),
                // Another write came first. Once the time is over, the next attempt fails with a timeout.
                Err(refusal) if refusal.code == ErrorCode::ConditionFailed => {}
                // Another write may have defined or removed the name.
                Err(refusal) if matches!(refusal.code, ErrorCode::Exists | ErrorCode::NotFound) => {
                    failed = Some((attempt, refusal));
                }
                Err(refusal) => return Err(refusal),
            }
        }
    }

    /// Checks the conditions, and returns the request that leads from the current state to the wanted one.
    fn plan(&self, current: Option<&Current>) -> Result<Attempt, Refusal> {
        let Some(current) = current else {
            return match &self.operation {
                Operation::Replace(edit) if !self.address.is_id => {
                    self.conditions.check(None)?;
                    Ok(Attempt { request: define(&self.address.owner, edit)?, precondition: None })
                }
                _ => Err(self.address.not_found()),
            };
        };
        self.conditions.check(Some(&current.etag()))?;
        let Current { resource, version } = current;
        let mut precondition = &version.if_unchanged;
        let request = match &self.operation {
            Operation::Replace(edit) => {
                check_id(edit, resource)?;
                check_name(edit, &resource.name)?;
                set_attributes(&version.owner, edit.replace(resource)?)
            }
            Operation::Merge(edit) => {
                check_id(edit, resource)?;
                if let Some(name) = edit.name.as_ref().filter(|name| **name != resource.name) {
                    rename(current, name, edit)?
                } else {
                    // Such a patch does not depend on what was read, so other writers must not delay it.
                    if self.conditions == Conditions::default() {
                        precondition = &version.if_same_name;
                    }
                    set_attributes(&version.owner, edit.merge(resource)?)
                }
            }
            Operation::Remove => remove(&version.owner)?,
        };
        Ok(Attempt { request, precondition: Some(precondition.clone()) })
    }

    /// Returns the response to a write that has succeeded. It is never an error, which would invite a repetition.
    async fn respond(&self, api: &Api, caller: &Caller, before: Option<Current>, done: Done) -> HttpResponse {
        if matches!(self.operation, Operation::Remove) {
            return json_response(StatusCode::OK, &done);
        }
        let (status, selection) = match before.and_then(|before| self.with_id(&before.resource.id)) {
            Some(id) => (StatusCode::OK, ResourceSelection::Id(id)),
            None => (StatusCode::CREATED, self.address.selection()),
        };
        // This member has stored its own write, so it needs no barrier.
        let found = api.read_resources(selection, false, true, caller).await;
        let Some(after) = found.ok().and_then(Current::of) else { return StatusCode::NO_CONTENT.into_response() };
        let etag = after.etag();
        with_header(json_response(status, &Resource { result: Some(done), ..after.resource }), header::ETAG, &etag)
    }

    /// Returns the node or group with an ID from a response.
    fn with_id(&self, id: &str) -> Option<Owner> {
        let id = id.strip_prefix(RESOURCE_ID_PREFIX)?;
        match self.address.owner {
            Owner::Node(_) => id.parse().ok().map(Owner::Node),
            Owner::Group(_) => id.parse().ok().map(Owner::Group),
        }
    }
}

fn define(owner: &Owner, edit: &ResourceEdit) -> Result<Request, Refusal> {
    let name = as_noderange(owner)?;
    check_name(edit, &name)?;
    let assignments = edit.replace(&Resource::default())?.assignments;
    Ok(match owner {
        Owner::Node(_) => Request::DefineNodes { nodes: name, assignments },
        Owner::Group(_) => Request::DefineGroups(call::DefineGroups { groups: name, assignments }),
    })
}

fn set_attributes(owner: &Owner, changes: AttributeChanges) -> Request {
    let target = match owner {
        Owner::Node(node) => Target::Nodes(node.to_string()),
        Owner::Group(group) => Target::Group(group.clone()),
    };
    let AttributeChanges { assignments, clear } = changes;
    Request::SetAttributes(call::SetAttributes {
        target,
        assignments,
        clear,
        wait: Wait::Majority,
        dry_run: false,
        yes: false,
    })
}

fn rename(current: &Current, to: &str, edit: &ResourceEdit) -> Result<Request, Refusal> {
    // Two requests would not be atomic.
    if edit.changes_values(&current.resource)? {
        let message = "a PATCH that changes the name cannot change values, too";
        return Err(Refusal::new(ErrorCode::BadData, message, "send one PATCH for each"));
    }
    Ok(match current.version.owner.clone() {
        Owner::Node(node) => Request::RenameNode(call::RenameNode { node, to: to.parse().map_err(invalid_name)? }),
        Owner::Group(group) => Request::RenameGroup(call::RenameGroup { group, to: to.parse().map_err(invalid_name)? }),
    })
}

fn remove(owner: &Owner) -> Result<Request, Refusal> {
    Ok(match owner {
        // In a noderange, the name of a node that exists stands for that node alone.
        Owner::Node(node) => {
            Request::RemoveNodes(call::RemoveNodes { nodes: node.to_string(), dry_run: false, yes: false })
        }
        Owner::Group(_) => Request::RemoveGroups(call::RemoveGroups { groups: as_noderange(owner)?, dry_run: false }),
    })
}

/// Returns a name for a request that expands it, unless it would become several names, as `n1-n9` does.
fn as_noderange(owner: &Owner) -> Result<String, Refusal> {
    let (kind, name) = kind_and_name(owner);
    let names = noderange::parse(name).and_then(|parsed| noderange::expand_names(&parsed));
    if names.is_ok_and(|names| names == [name]) {
        return Ok(name.to_owned());
    }
    let message = format!("{name} is a range, not the name of one {kind}");
    Err(Refusal::new(ErrorCode::BadData, message, format!("give the {kind} another name")))
}

/// Refuses a body that was read from an earlier holder of the name.
fn check_id(edit: &ResourceEdit, resource: &Resource) -> Result<(), Refusal> {
    if edit.id.as_ref().is_some_and(|id| *id != resource.id) {
        let message = format!("{} is {}, but the body has another `id`", resource.name, resource.id);
        return Err(Refusal::new(ErrorCode::Exists, message, "use the ID in the route, or omit the key `id`"));
    }
    Ok(())
}

fn check_name(edit: &ResourceEdit, name: &str) -> Result<(), Refusal> {
    if edit.name.as_ref().is_some_and(|other| other != name) {
        let message = format!("the route is that of {name}, but the body has another `name`");
        return Err(Refusal::new(ErrorCode::BadData, message, "omit the key `name`, or use PATCH to rename"));
    }
    Ok(())
}

fn kind_and_name(owner: &Owner) -> (&'static str, &str) {
    match owner {
        Owner::Node(node) => ("node", node.as_str()),
        Owner::Group(group) => ("group", group.as_str()),
    }
}

fn invalid_name(error: NameError) -> Refusal {
    Refusal::new(ErrorCode::BadData, error.to_string(), "")
}
