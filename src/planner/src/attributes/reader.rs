//! Reads the attributes of nodes and groups for a response. It evaluates only those that were requested.

use std::collections::BTreeMap;

use collective_api::{AttributeValue, Attributes, EntityAttributes, Standing};
use collective_db::{Entity, Values};
use collective_nodes::attributes::{self, NODES, Origin, Owner, Scan, Shown};
use collective_nodes::{schema, secrets};
use collective_types::name::AttributeName;
use collective_types::time::{millis, time_text};

use crate::lookups::snapshot::{Authors, Chosen, ReadSnapshot};
use crate::lookups::{fold, nodes_of, owner_name, place};

/// Reads the same attributes of one node or group after another.
pub(crate) struct AttributeReader<'a> {
    snapshot: &'a ReadSnapshot,
    chosen: &'a Chosen,
    scan: Scan<'a, Values>,
    authors: Authors<'a>,
    /// The validated names. Most nodes have the same ones.
    names: BTreeMap<String, Option<AttributeName>>,
}

impl<'a> AttributeReader<'a> {
    pub(crate) fn new(snapshot: &'a ReadSnapshot, chosen: &'a Chosen) -> Self {
        let scan = Scan::new(&snapshot.values, |name| chosen.choose(name).is_some());
        Self { snapshot, chosen, scan, authors: Authors::new(&snapshot.election), names: BTreeMap::new() }
    }

    pub(crate) fn read(&mut self, owner: &Owner) -> EntityAttributes {
        let stored = &self.snapshot.values;
        let shown = match owner {
            Owner::Node(node) => self.scan.show(node),
            Owner::Group(_) => Vec::from_iter(attributes::shown(stored, owner)),
        };
        let mut values = Vec::with_capacity(shown.len());
        for (name, shown) in shown {
            if let Some(chosen) = self.choose(name) {
                values.push((chosen, self.describe(owner, name, shown)));
            }
        }
        let mut values = BTreeMap::from_iter(values);

        if let Owner::Group(group) = owner
            && let Some(name) = self.chosen.choose(NODES)
            && let Some(nodes) = nodes_of(stored, &format!("@{group}")).ok().filter(|nodes| !nodes.is_empty())
        {
            values.insert(name, AttributeValue { value: Some(fold(&nodes)), ..Default::default() });
        }

        let has_below = |name: &str| values.keys().any(|other| schema::is_below(other.as_str(), name));
        let unset = self.chosen.asked.iter().filter(|name| !values.contains_key(*name) && !has_below(name.as_str()));
        for name in Vec::from_iter(unset) {
            values.insert(name.clone(), AttributeValue::default());
        }
        EntityAttributes { node: owner_name(owner), attributes: values }
    }

    fn choose(&mut self, name: &str) -> Option<AttributeName> {
        if let Some(known) = self.names.get(name) {
            return known.clone();
        }
        self.names.entry(name.to_owned()).or_insert(self.chosen.choose(name)).clone()
    }

    fn describe(&mut self, owner: &Owner, name: &str, shown: Shown<'_>) -> AttributeValue {
        let mut described = AttributeValue { expression: shown.expression.map(str::to_owned), ..Default::default() };
        match shown.value {
            Ok(value) if !schema::is_sealed(name) => described.value = Some(value.into_owned()),
            Ok(sealed) => match self.secret(name, &sealed) {
                Some(value) => described.value = Some(value),
                None => described.problem = Some("this member has not received the encryption key yet".to_owned()),
            },
            Err(failure) => described.problem = Some(failure.to_string()),
        }
        if let Origin::Group(group) = shown.from {
            described.inherited_from = Some(group);
        }

        if self.chosen.blame {
            let place = described.inherited_from.clone().map_or_else(|| place(owner), Entity::Group);
            if let Some((actor, time)) = self.snapshot.values.author(&place, name) {
                described.written_by = Some(self.authors.name(actor));
                described.written_at = Some(time_text(time));
            }
        }
        described
    }

    /// Returns a secret in clear text if the request asks for that, or else its placeholder. Returns `None` if the key
    /// is missing.
    fn secret(&self, name: &str, sealed: &str) -> Option<String> {
        match &self.snapshot.keyring {
            Some(keyring) if !sealed.is_empty() => keyring.read(name, sealed),
            _ => Some(secrets::shown(name, sealed).to_owned()),
        }
    }
}

impl ReadSnapshot {
    /// Returns the chosen attributes of these nodes or groups.
    pub(crate) fn attributes(&self, owners: impl IntoIterator<Item = Owner>, chosen: &Chosen) -> Attributes {
        let mut reader = AttributeReader::new(self, chosen);
        self.with_entries(owners.into_iter().map(|owner| reader.read(&owner)).collect())
    }

    /// Returns a response with these nodes or groups.
    pub(crate) fn with_entries(&self, nodes: Vec<EntityAttributes>) -> Attributes {
        Attributes {
            schema: Default::default(),
            stale: self.standing != Standing::Seated,
            stale_for_ms: self.stale_for.map(millis),
            nodes,
        }
    }
}
