//! Encodes the attributes of a node or group as Confluent does: one message for each, in the order of their names.

use std::borrow::Cow;
use std::sync::LazyLock;

use collective_api::text::template::groups_of;
use collective_api::{AttributeValue, EntityAttributes, GroupName, NodeName};
use collective_nodes::attributes::{GROUPS, NODERANGE, NODES};
use collective_nodes::expression::Expression;
use collective_nodes::schema::{self, Values};
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use serde_json::json;

use crate::operation::Listing;
use crate::reply::{Message, message};

/// Confluent's attributes, each with its message for when it has no value. They are sorted by name.
static UNSET: LazyLock<Vec<(&str, Message)>> = LazyLock::new(|| {
    let names = schema::DEFINITIONS.iter().map(|definition| definition.name);
    let names = names.filter(|name| *name != GROUPS && !schema::is_unknown_to_confluent(name));
    let mut unset: Vec<_> = names.map(|name| (name, encode(name, &AttributeValue::default()))).collect();
    unset.sort();
    unset
});

/// The last words of the attributes that are booleans. Looking up the definition of every attribute would be slow.
static BOOLEAN_ENDINGS: LazyLock<Vec<&str>> = LazyLock::new(|| {
    let booleans = schema::DEFINITIONS.iter().filter(|definition| definition.values == Values::Boolean);
    booleans.filter_map(|definition| definition.name.rsplit('.').next()).collect()
});

/// The message `{NAME: CONTENT}`.
struct Named<'a, T>(&'a str, T);

impl<T: Serialize> Serialize for Named<'_, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(1))?;
        map.serialize_entry(self.0, &self.1)?;
        map.end()
    }
}

/// What a client learns about one attribute.
#[derive(Default, Serialize)]
struct Content<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Typed<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    isset: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expression: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    broken: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    inheritedfrom: Option<&'a GroupName>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Typed<'a> {
    Null,
    Text(&'a str),
    Number(u64),
    Boolean(bool),
}

pub(super) fn of_node(node: &EntityAttributes, listing: Listing) -> Vec<Message> {
    let own = node.attributes.iter().filter(|(name, _)| name.as_str() != GROUPS);
    let mut messages: Vec<_> = own.map(|(name, value)| (name.as_str(), encode(name.as_str(), value))).collect();
    messages.push((GROUPS, message(&Named(GROUPS, groups_of(node).filter(|it| !it.is_empty()).collect::<Vec<_>>()))));
    listed(messages, listing)
}

pub(super) fn of_group(group: &EntityAttributes, nodes: &[NodeName], listing: Listing) -> Vec<Message> {
    let mut messages = Vec::new();
    for (name, value) in group.attributes.iter().filter(|(name, _)| name.as_str() != NODES) {
        let name = name.as_str();
        match unevaluated_expression(name, value) {
            Some(expression) => messages.push((name, message(&json!({ name: { "expression": expression } })))),
            None => messages.push((name, encode(name, value))),
        }
    }

    if listing == Listing::All && messages.iter().all(|(name, _)| *name != NODERANGE) {
        messages.push((NODERANGE, encode(NODERANGE, &AttributeValue::default())));
    }
    if listing == Listing::All || !nodes.is_empty() {
        messages.push((NODES, message(&Named(NODES, nodes))));
    }
    listed(messages, listing)
}

/// Returns the value of a group if it is an expression, which only its nodes can evaluate.
fn unevaluated_expression<'a>(name: &str, value: &'a AttributeValue) -> Option<&'a str> {
    // The member has already removed the escapes from a literal text, and moved the stored form to `expression`.
    if value.expression.is_some() || name == NODERANGE || schema::is_sealed(name) {
        return None;
    }
    value.value.as_deref().filter(|text| matches!(Expression::parse(text), Ok(Some(_))))
}

/// Sorts the messages by their names, and adds those of the unset attributes if the listing has them.
fn listed(mut messages: Vec<(&str, Message)>, listing: Listing) -> Vec<Message> {
    messages.sort_by_key(|(name, _)| *name);
    let mut unset = if listing == Listing::All { UNSET.as_slice() } else { &[] };

    let mut all = Vec::with_capacity(messages.len() + unset.len());
    for (name, message) in messages {
        while let [(other, placeholder), rest @ ..] = unset
            && *other <= name
        {
            if *other != name {
                all.push(Cow::Borrowed(&**placeholder));
            }
            unset = rest;
        }
        all.push(message);
    }
    all.extend(unset.iter().map(|(_, placeholder)| Cow::Borrowed(&**placeholder)));
    all
}

fn encode(name: &str, attribute: &AttributeValue) -> Message {
    let mut content = Content { inheritedfrom: attribute.inherited_from.as_ref(), ..Content::default() };
    if schema::is_sealed(name) {
        content.isset = Some(attribute.value.as_ref().is_some_and(|value| !value.is_empty()));
        return message(&Named(name, content));
    }

    content.expression = attribute.expression.as_deref().filter(|text| !is_escaped_literal(text));
    match (&attribute.problem, &attribute.value) {
        (Some(problem), _) => content.broken = Some(problem),
        (None, Some(text)) => content.value = Some(typed(name, text)),
        (None, None) => content.value = Some(Typed::Null),
    }
    message(&Named(name, content))
}

fn is_escaped_literal(text: &str) -> bool {
    let has_escapes = text.contains("{{") || text.contains("}}");
    has_escapes && matches!(Expression::parse(text), Ok(Some(parsed)) if parsed.text().is_some())
}

fn typed<'a>(name: &str, text: &'a str) -> Typed<'a> {
    if name == schema::INDEX
        && let Ok(index) = text.parse()
    {
        return Typed::Number(index);
    }
    if BOOLEAN_ENDINGS.iter().any(|ending| name.ends_with(ending))
        && schema::definition(name).is_some_and(|definition| definition.values == Values::Boolean)
        && let Some(flag) = schema::boolean(text)
    {
        return Typed::Boolean(flag);
    }
    Typed::Text(text)
}
