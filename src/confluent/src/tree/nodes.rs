//! The resources below `/nodes` and `/noderange`, except those of the hardware.

use std::collections::BTreeSet;

use collective_api::text::abbreviation::{abbreviated, groups_by_size};
use collective_api::text::template::{Template, groups_of, value_of};
use collective_api::{
    Answers, AttributeChanges, EntityAttributes, ErrorCode, NodeName, Nodes, Question, Refusal, Request, Target, call,
    settle,
};
use collective_nodes::attributes::{EVERYTHING, GROUPS};
use collective_nodes::noderange::{self, fold};
use serde_json::json;

use super::{attributes, collections, fixed_children, hardware, report_each, write};
use crate::backend::{Backend, Entities};
use crate::error::Error;
use crate::operation::{Listing, NodeOperation, Scope, not_found};
use crate::reply::{NodeReply, Reply, message};

const LOCK: &str = "deployment.lock";
/// The maximum size of the texts that one expression yields for all nodes, in bytes.
const EVALUATED_BYTES_MAX: usize = 16 << 20;
/// The memory for a name in a list, a set or a reply, apart from its text, in bytes.
const NAME_OVERHEAD_BYTES: usize = 64;
/// How many lists, sets and replies contain each name that is created.
const CREATED_COPIES: usize = 4;

pub(super) async fn perform(backend: &dyn Backend, scope: &Scope, operation: NodeOperation) -> Result<Reply, Error> {
    match operation {
        NodeOperation::List(children) => expand(backend, scope).await.map(|_| fixed_children(children)),
        NodeOperation::ListNodes => {
            let mut nodes = expand(backend, scope).await?.nodes;
            nodes.sort();
            Ok(collections(nodes))
        }
        NodeOperation::Delete => {
            let nodes = expand(backend, scope).await?.nodes;
            // The member gets the noderange as it was sent, so that its guards for groups and exclusions apply.
            backend.call(call::RemoveNodes { nodes: scope.noderange(), dry_run: false, yes: false }).await?;
            Ok(report_each("deleted", nodes.iter().map(NodeName::as_str)))
        }
        NodeOperation::ReadAttributes(listing) => {
            list_attributes(scope, read(backend, scope, Vec::new()).await?, listing)
        }
        NodeOperation::WriteAttributes(listing, changes) => {
            let nodes = change(backend, scope, changes).await?;
            // After the change, a noderange with a condition may select other nodes.
            list_attributes(scope, backend.attributes(Target::Nodes(nodes.folded), Vec::new()).await?, listing)
        }
        NodeOperation::Evaluate(text) => {
            let values = evaluate(backend, scope, &text).await?.into_iter();
            let messages = |value| Ok(vec![message(&json!({ "value": value }))]);
            reply(scope, values.map(move |(node, value)| NodeReply { node, outcome: messages(value) }))
        }
        NodeOperation::Rename(text) => rename(backend, scope, &text).await,
        NodeOperation::ReadLock => reply(scope, read(backend, scope, vec![LOCK.to_owned()]).await?.map(lock_of)),
        NodeOperation::SetLock(state) => {
            let changes = AttributeChanges { assignments: vec![format!("{LOCK}={state}")], clear: Vec::new() };
            let nodes = change(backend, scope, changes).await?.nodes.into_iter();
            reply(scope, nodes.map(move |node| NodeReply::value(node.as_str(), "lock", state)))
        }
        NodeOperation::ReadIdentify => {
            // The action cannot read the LED. Confluent answers the same for IPMI.
            let nodes = expand(backend, scope).await?.nodes.into_iter();
            reply(scope, nodes.map(|node| NodeReply::value(node.as_str(), "identify", "")))
        }
        NodeOperation::Hardware(operation) => hardware::perform(backend, scope, operation).await,
    }
}

/// Returns the replies of nodes in the form that the path calls for. The error of a single node fails the request.
pub(super) fn reply(
    scope: &Scope,
    mut nodes: impl Iterator<Item = NodeReply> + Send + 'static,
) -> Result<Reply, Error> {
    match scope {
        Scope::Range(_) => Ok(Reply::ByNode(Box::new(nodes))),
        Scope::Node(node) => match nodes.next().ok_or_else(|| not_found("node", node.as_str()))?.outcome {
            Ok(messages) => Ok(Reply::Messages(messages)),
            Err(error) => Err(Error::new(error.status, format!("{node}: {}", error.message))),
        },
    }
}

/// Returns the nodes of a path.
pub(super) async fn expand(backend: &dyn Backend, scope: &Scope) -> Result<Nodes, Error> {
    let found = backend.call(call::Expand { expression: scope.noderange(), stale: false }).await;
    let found = found.map_err(Error::of_path)?;
    match scope {
        Scope::Node(node) if found.nodes != [node.clone()] => Err(not_found("node", node.as_str())),
        _ => Ok(found),
    }
}

/// Returns whether a name is that of a node, and not of a group or a range. With `stale`, it needs no quorum.
pub(super) async fn is_node(backend: &dyn Backend, name: &str, stale: bool) -> Result<bool, Error> {
    match backend.call(call::Expand { expression: name.to_owned(), stale }).await {
        Ok(found) => Ok(matches!(&found.nodes[..], [node] if node.as_str() == name)),
        Err(refusal) if matches!(refusal.code, ErrorCode::NotFound | ErrorCode::BadData) => Ok(false),
        Err(refusal) => Err(refusal.into()),
    }
}

/// Refuses to change more nodes than a script may change without confirmation.
pub(super) fn refuse_very_many(nodes: usize) -> Result<(), Error> {
    Ok(settle(&Answers::default(), Question::about_many(nodes, "change"))?)
}

/// Defines the nodes that do not exist, and changes the others.
pub(super) async fn create(backend: &dyn Backend, range: String, changes: AttributeChanges) -> Result<Reply, Error> {
    let names = names_to_create(backend, &range).await?;
    let defined = defined_among(backend, &names).await?;
    let (existing, new): (Vec<_>, Vec<_>) = names.iter().map(String::as_str).partition(|name| defined.contains(*name));

    let has_new = !new.is_empty();
    let nodes = if existing.is_empty() { range } else { fold(new) };
    let define = call::DefineNodes { nodes, assignments: changes.assignments.clone() };
    if !existing.is_empty() {
        if has_new {
            // These are two changes. The first must not be made if the second would be refused.
            let question = Box::new(Request::from(define.clone()));
            backend.call(call::Preview { question }).await.map_err(Error::of_parameters)?;
        }
        write(backend, Target::Nodes(fold(existing.iter().copied())), changes).await?;
    }
    if has_new || existing.is_empty() {
        backend.call(define).await.map_err(Error::of_parameters)?;
    }
    Ok(report_each("created", names.iter().map(String::as_str)))
}

/// Expands a range of new names, if the client may define nodes at all.
async fn names_to_create(backend: &dyn Backend, range: &str) -> Result<Vec<String>, Error> {
    // xCAT and LiCO create thousands of nodes one by one, and one name costs nothing.
    if NodeName::new(range).is_ok() && noderange::is_one_new_name(range) {
        return Ok(vec![range.to_owned()]);
    }
    let define = call::DefineNodes { nodes: range.to_owned(), assignments: Vec::new() };
    backend.call(call::May { question: Box::new(define.into()) }).await?;

    let names = noderange::parse(range).and_then(|parsed| noderange::expand_names(&parsed));
    let names = names.map_err(|error| Error::bad_request(error.to_string()))?;
    let bytes: usize = names.iter().map(|name| name.len() + NAME_OVERHEAD_BYTES).sum();
    backend.allowance().spend(bytes * CREATED_COPIES)?;
    Ok(names)
}

/// Returns a set that contains those of the names that are nodes.
async fn defined_among(backend: &dyn Backend, names: &[String]) -> Result<BTreeSet<String>, Error> {
    // xCAT and LiCO create thousands of nodes one by one, so that must not list all nodes.
    if let [name] = names {
        let exists = is_node(backend, name, false).await?;
        return Ok(exists.then(|| name.clone()).into_iter().collect());
    }
    let all = backend.call(call::ListNodes { nodes: None, stale: false }).await?;
    Ok(all.nodes.iter().map(ToString::to_string).collect())
}

pub(super) async fn abbreviate(backend: &dyn Backend, names: &str) -> Result<Reply, Error> {
    let nodes = backend.attributes(Target::Nodes(EVERYTHING.to_owned()), vec![GROUPS.to_owned()]).await?;
    let memory = backend.allowance();
    let mut all = Vec::new();
    for node in nodes {
        memory.spend(groups_of(&node).map(|group| group.len() + node.node.len() + NAME_OVERHEAD_BYTES).sum())?;
        all.push(node);
        tokio::task::consume_budget().await;
    }

    let groups = groups_by_size(&all);
    let names: Vec<_> = names.split(',').filter(|name| !name.is_empty()).collect();
    Ok(Reply::Messages(vec![message(&json!({ "noderange": abbreviated(&names, &groups) }))]))
}

async fn read(backend: &dyn Backend, scope: &Scope, names: Vec<String>) -> Result<Entities, Error> {
    if matches!(scope, Scope::Node(_)) {
        expand(backend, scope).await?;
    }
    backend.attributes(Target::Nodes(scope.noderange()), names).await.map_err(Error::of_path)
}

/// Changes attributes, and returns the nodes that the path selected before.
async fn change(backend: &dyn Backend, scope: &Scope, changes: AttributeChanges) -> Result<Nodes, Error> {
    let nodes = expand(backend, scope).await?;
    if nodes.nodes.is_empty() {
        return Err(Error::bad_request("the noderange matches no nodes"));
    }
    write(backend, Target::Nodes(scope.noderange()), changes).await?;
    Ok(nodes)
}

fn list_attributes(scope: &Scope, nodes: Entities, listing: Listing) -> Result<Reply, Error> {
    let of_node =
        move |node: EntityAttributes| NodeReply { outcome: Ok(attributes::of_node(&node, listing)), node: node.node };
    reply(scope, nodes.map(of_node))
}

fn lock_of(node: EntityAttributes) -> NodeReply {
    NodeReply::value(&node.node, "lock", value_of(&node, LOCK).unwrap_or("unlocked"))
}

/// Returns each node with its text. One failure fails the request, because `noderun` and `nodeshell` start commands as
/// the texts arrive, and expect no error among them.
async fn evaluate(backend: &dyn Backend, scope: &Scope, text: &str) -> Result<Vec<(String, String)>, Error> {
    let template = Template::parse(text)?;
    // An empty list of names would read all attributes.
    let names: BTreeSet<_> = template.attributes().chain([GROUPS]).map(str::to_owned).collect();

    let memory = backend.allowance();
    let mut values = Vec::new();
    let mut bytes = 0;
    for node in read(backend, scope, names.into_iter().collect()).await? {
        let failed = |refusal: Refusal| Error::bad_request(format!("{}: {}", node.node, refusal.message));
        let value = template.fill(&node).map_err(failed)?.text;
        bytes += value.len();
        if bytes > EVALUATED_BYTES_MAX {
            return Err(Error::too_large("the result of the expression", EVALUATED_BYTES_MAX));
        }
        memory.spend(value.capacity() + node.node.len() + NAME_OVERHEAD_BYTES)?;
        values.push((node.node, value));
        tokio::task::yield_now().await;
    }
    Ok(values)
}

/// Renames nodes in one change.
async fn rename(backend: &dyn Backend, scope: &Scope, text: &str) -> Result<Reply, Error> {
    let names = evaluate(backend, scope, text).await?;
    refuse_very_many(names.len())?;
    // The renames name single nodes, so the member would not see a mistyped exclusion.
    let checked = backend.call(call::CheckExclusions { nodes: scope.noderange(), for_change: true }).await?;
    settle(&Answers::default(), checked.questions)?;

    let parse = |name: &str| NodeName::new(name).map_err(|error| Error::bad_request(error.to_string()));
    let mut renames = Vec::new();
    let mut taken = BTreeSet::new();
    for (node, name) in &names {
        renames.push(call::Renaming::new(parse(node)?, parse(name)?));
        if !taken.insert(name) {
            return Err(Error::bad_request(format!("several nodes would be named {name}; use an expression")));
        }
    }

    let outcome = backend.call(call::RenameNodes { renames, keep_addresses: false }).await;
    let replies = names.into_iter().map(move |(node, name)| match &outcome {
        Ok(_) => NodeReply::value(node, "rename", &name),
        Err(refusal) => NodeReply { node, outcome: Err(refusal.clone().into()) },
    });
    reply(scope, replies)
}
