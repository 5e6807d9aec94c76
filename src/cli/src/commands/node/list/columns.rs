//! The table of `node list -o wide` and `node list --columns`.

use std::collections::BTreeMap;

use collective_api::{EntityAttributes, MachineStatus, STATE_UNKNOWN, Target, call};
use collective_nodes::attributes::EVERYTHING;
use collective_nodes::schema;
use collective_types::name::{MemberName, NodeName};
use serde::Serialize;

use crate::commands::monitor::{StateArgs, select_nodes};
use crate::context::{Context, Failure, OWN_COPY};
use crate::options::Format;
use crate::timeouts::MANY_TIMEOUT;

/// The columns of `-o wide`.
pub(super) const WIDE: [&str; 5] = ["rack", "address", "bmc", "groups", "manager"];

/// Where the values of a column come from.
enum Column {
    /// The attributes that match the first of these patterns for which the node has a value.
    Attributes(Vec<String>),
    /// The acting manager.
    Manager,
    /// The last state that a monitor reported.
    State(String),
}

impl Column {
    fn named(name: &str) -> Self {
        if let Some(monitor) = name.strip_prefix("state.") {
            return Self::State(monitor.to_owned());
        }
        match name {
            "manager" => Self::Manager,
            "power" | "health" => Self::State(name.to_owned()),
            "address" => Self::Attributes(vec!["net.*ipv4_address".to_owned(), "net.*ipv6_address".to_owned()]),
            _ if schema::is_family(name) => Self::Attributes(vec![format!("{name}.*")]),
            _ => Self::Attributes(vec![schema::resolve(name).to_owned()]),
        }
    }
}

/// The answer with `-o json`.
#[derive(Serialize)]
struct NodeTable<'a> {
    schema: &'static str,
    stale: bool,
    nodes: Vec<Row<'a>>,
}

#[derive(Serialize)]
struct Row<'a> {
    node: &'a NodeName,
    #[serde(flatten)]
    cells: BTreeMap<&'a str, Option<String>>,
}

/// The data about the nodes that the columns need.
#[derive(Default)]
struct Facts {
    attributes: BTreeMap<String, EntityAttributes>,
    managers: BTreeMap<NodeName, MemberName>,
    states: BTreeMap<NodeName, MachineStatus>,
    stale: bool,
}

impl Facts {
    fn read(cx: &mut Context<'_, '_>, columns: &[Column], range: Option<&str>, stale: bool) -> Result<Self, Failure> {
        let mut facts = Self::default();
        let mut names = Vec::new();
        for column in columns {
            if let Column::Attributes(patterns) = column {
                names.extend(patterns.iter().cloned());
            }
        }
        if !names.is_empty() {
            let target = Target::Nodes(range.map_or_else(|| format!("@{EVERYTHING}"), str::to_owned));
            let found = cx.call(call::Attributes { target, names, blame: false, stale }, MANY_TIMEOUT)?;
            facts.stale |= found.stale;
            facts.attributes = found.nodes.into_iter().map(|node| (node.node.clone(), node)).collect();
        }
        if columns.iter().any(|column| matches!(column, Column::Manager)) {
            let found = cx.call(call::Managers { nodes: range.map(str::to_owned), why: false }, MANY_TIMEOUT)?;
            facts.stale |= found.stale;
            facts.managers = found.nodes.into_iter().filter_map(|node| Some((node.node, node.manager?))).collect();
        }
        if columns.iter().any(|column| matches!(column, Column::State(_))) {
            let found = cx.call(call::Machines { nodes: range.map(str::to_owned), each: true }, MANY_TIMEOUT)?;
            facts.stale |= found.stale;
            facts.states = found.nodes.into_iter().map(|node| (node.node.clone(), node)).collect();
        }
        Ok(facts)
    }

    fn cell(&self, node: &NodeName, column: &Column) -> Option<String> {
        match column {
            Column::Manager => self.managers.get(node).map(ToString::to_string),
            Column::State(monitor) => {
                let status = self.states.get(node)?;
                let state = &status.states.get(monitor)?.state;
                Some(if status.manager.is_some() { state.clone() } else { STATE_UNKNOWN.to_owned() })
            }
            Column::Attributes(patterns) => {
                let attributes = &self.attributes.get(node.as_str())?.attributes;
                patterns.iter().find_map(|pattern| {
                    let matching = attributes.iter().filter(|(name, _)| schema::matches(pattern, name.as_str()));
                    let values = matching.filter_map(|(_, found)| found.value.as_deref());
                    let values: Vec<_> = values.filter(|value| !value.is_empty()).collect();
                    (!values.is_empty()).then(|| values.join(","))
                })
            }
        }
    }
}

/// Prints the named columns for the nodes of a noderange. The name of the node is always the first column.
pub(super) fn print(
    cx: &mut Context<'_, '_>,
    names: &[String],
    range: Option<String>,
    stale: bool,
    states: &StateArgs,
) -> Result<(), Failure> {
    let nodes = if states.are_wanted() {
        select_nodes(cx, range.clone(), stale, states)?.0
    } else {
        cx.call(call::ListNodes { nodes: range.clone(), stale }, MANY_TIMEOUT)?.nodes
    };
    let names: Vec<_> =
        names.iter().map(|name| name.trim()).filter(|name| !matches!(*name, "" | "node" | "name")).collect();
    let columns: Vec<_> = names.iter().map(|name| Column::named(name)).collect();
    let facts = Facts::read(cx, &columns, range.as_deref(), stale)?;
    if facts.stale {
        cx.note_stale(None, OWN_COPY)?;
    }
    if matches!(cx.format, Format::Json | Format::Jsonl) {
        let row = |node| {
            let cells = names.iter().zip(&columns).map(|(name, column)| (*name, facts.cell(node, column)));
            Row { node, cells: cells.collect() }
        };
        let table =
            NodeTable { schema: "collective.node-table/1", stale: facts.stale, nodes: nodes.iter().map(row).collect() };
        return cx.print_document(&table, "");
    }
    let titles: Vec<_> = ["node"].iter().chain(&names).map(|name| name.to_uppercase()).collect();
    let row = |node: &NodeName| {
        let cells = columns.iter().map(|column| facts.cell(node, column).unwrap_or_else(|| "-".to_owned()));
        [node.to_string()].into_iter().chain(cells).collect()
    };
    cx.print_table(&titles.iter().map(String::as_str).collect::<Vec<_>>(), nodes.iter().map(row).collect())
}
