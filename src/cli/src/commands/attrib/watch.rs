//! `collective attrib -w`: prints attributes, then polls for changes and prints those.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::{Attributes, EntityAttributes, ErrorCode, EventKind, Request, Response, Target, call};
use collective_types::name::NodeName;

use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::polling::{is_transient, pause};
use crate::render::Form;

/// How often to check for changes.
const INTERVAL: Duration = Duration::from_millis(250);

/// Prints attributes, and then those that change, until the command is interrupted.
pub(super) fn watch(cx: &mut Context<'_, '_>, request: &Request, form: Form) -> Result<u8, Failure> {
    let mut last = last_change(cx, None)?.unwrap_or(0);
    let mut shown = read(cx, request)?;
    cx.print(&Response::Attributes(shown.clone()), form)?;
    loop {
        cx.io.stdout.flush()?;
        pause(INTERVAL)?;
        match last_change(cx, Some(last)) {
            Ok(None) => continue,
            Ok(Some(seq)) => last = seq,
            // Events may have been missed meanwhile.
            Err(Failure::Refused(refusal)) if is_transient(&refusal) => {
                last = 0;
                continue;
            }
            Err(failure) => return Err(failure),
        }
        let now = match read(cx, request) {
            Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::NotFound => {
                read_remaining(cx, request, &shown)
            }
            now => now,
        };
        let now = match now {
            // Another node may have been removed meanwhile. Its event follows.
            Err(Failure::Refused(refusal)) if is_transient(&refusal) || refusal.code == ErrorCode::NotFound => continue,
            now => now?,
        };
        let changed = Attributes { nodes: difference(&shown.nodes, &now.nodes), ..now.clone() };
        if !changed.nodes.is_empty() {
            cx.print(&Response::Attributes(changed), form)?;
        }
        shown = now;
    }
}

fn read(cx: &mut Context<'_, '_>, request: &Request) -> Result<Attributes, Failure> {
    Ok(Attributes::try_from(cx.request(request, ANSWER_TIMEOUT)?)?)
}

/// Reads the attributes of those nodes that still exist, after a node that the request names was removed.
fn read_remaining(cx: &mut Context<'_, '_>, request: &Request, shown: &Attributes) -> Result<Attributes, Failure> {
    let mut request = request.clone();
    let (Request::Attributes { target, stale, .. } | Request::Reveal(call::Reveal { target, stale, .. })) =
        &mut request
    else {
        return Err(refuse(ErrorCode::Internal, "only current attributes can be watched", ""));
    };
    let found = cx.call(call::ListNodes { nodes: None, stale: *stale }, ANSWER_TIMEOUT)?;
    let exists: BTreeSet<&str> = found.nodes.iter().map(NodeName::as_str).collect();
    let remaining: Vec<&str> =
        shown.nodes.iter().map(|shown| shown.node.as_str()).filter(|name| exists.contains(name)).collect();
    if remaining.is_empty() {
        return Ok(Attributes { nodes: Vec::new(), ..shown.clone() });
    }
    *target = Target::Nodes(remaining.join(","));
    read(cx, &request)
}

/// Returns the new event cursor if attributes may have changed since the event `after`.
fn last_change(cx: &mut Context<'_, '_>, after: Option<u64>) -> Result<Option<u64>, Failure> {
    let request = call::Events { after, kinds: vec![EventKind::AttributeChanged], limit: Some(1) };
    let found = cx.call(request, ANSWER_TIMEOUT)?;
    if found.gap.is_some() {
        return Ok(found.cursor);
    }
    Ok(found.events.last().map(|event| event.seq))
}

/// Returns the attributes that have changed. Removed attributes have no value.
fn difference(before: &[EntityAttributes], now: &[EntityAttributes]) -> Vec<EntityAttributes> {
    let nothing = BTreeMap::new();
    let of = |all: &'_ [EntityAttributes]| -> BTreeMap<String, usize> {
        all.iter().enumerate().map(|(place, found)| (found.node.clone(), place)).collect()
    };
    let (places, still) = (of(before), of(now));
    let gone = before.iter().filter(|found| !still.contains_key(&found.node));
    let gone = gone.map(|found| EntityAttributes { node: found.node.clone(), attributes: BTreeMap::new() });
    let mut changed = Vec::new();
    for found in now.iter().cloned().chain(gone) {
        let old = places.get(&found.node).map_or(&nothing, |place| &before[*place].attributes);
        let mut attributes = found.attributes;
        let cleared: Vec<_> = old.keys().filter(|name| !attributes.contains_key(*name)).cloned().collect();
        attributes.retain(|name, value| old.get(name) != Some(value));
        attributes.extend(cleared.into_iter().map(|name| (name, Default::default())));
        if !attributes.is_empty() {
            changed.push(EntityAttributes { node: found.node, attributes });
        }
    }
    changed
}

#[cfg(test)]
mod tests {
    use collective_api::AttributeValue;
    use collective_types::name::AttributeName;

    use super::*;

    fn nodes(lines: &[&str]) -> Vec<EntityAttributes> {
        let node = |line: &&str| {
            let (node, attributes) = line.split_once(' ').unwrap_or((line, ""));
            let attributes = attributes.split(' ').filter_map(|word| word.split_once('=')).map(|(name, value)| {
                let value = AttributeValue { value: Some(value.to_owned()), ..AttributeValue::default() };
                (AttributeName::new(name).expect("a name"), value)
            });
            EntityAttributes { node: node.to_owned(), attributes: attributes.collect() }
        };
        lines.iter().map(node).collect()
    }

    #[test]
    fn only_what_changed_is_shown() {
        let before = nodes(&["n1 a=1 b=2", "n2 a=1", "n3 a=1"]);
        let changed = difference(&before, &nodes(&["n1 a=1 b=3 c=4", "n2 a=1", "n4 a=1"]));
        let lines: Vec<_> = changed
            .iter()
            .flat_map(|found| found.attributes.iter().map(|(name, value)| (found.node.clone(), name, &value.value)))
            .map(|(node, name, value)| format!("{node} {name}={}", value.as_deref().unwrap_or("-")))
            .collect();
        assert_eq!(lines, ["n1 b=3", "n1 c=4", "n4 a=1", "n3 a=-"]);
        assert!(difference(&before, &before).is_empty());
    }
}
