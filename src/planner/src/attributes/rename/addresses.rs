//! The addresses that are computed from the name of a node. A rename either keeps them, or must not change the BMC's:
//! commands for the node would reach another machine.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::call::Renaming;
use collective_api::{ErrorCode, Note, Question, Refusal, Topic};
use collective_db::{Entity, Put, Values};
use collective_nodes::addresses::{Address, AddressIndex, AddressReader, BMC_PORT, BMC_SYSTEM, Role, Usage};
use collective_nodes::attributes::derived::Resolver;
use collective_nodes::attributes::{self, Changed, Owner, PRESENT, Shown, Source, effective};
use collective_nodes::expression::Expression;
use collective_types::name::NodeName;

use crate::lookups::{owner_of, some_of};
use crate::placement::eligibility::RosterPlacement;
use crate::planner::Planner;
use crate::plans::{PlannedWrite, parse_all};
use crate::refusals::refuse_attribute;

/// Returns whether an attribute says where a machine is. Its host names are meant to follow a rename.
fn is_address(attribute: &str) -> bool {
    (Role::of(attribute).is_some() && !attribute.ends_with(".hostname"))
        || matches!(attribute, BMC_PORT | BMC_SYSTEM)
        || (attribute.starts_with("net.") && (attribute.ends_with("_gateway") || attribute.ends_with(".vlan_id")))
}

/// Returns the stored values after these puts.
pub(crate) fn after<'a, S: Source>(source: &'a S, puts: &'a [Put]) -> Changed<'a, S> {
    let changes = puts.iter().filter_map(|put| Some((owner_of(&put.entity)?, &*put.attribute, put.value.as_deref())));
    Changed::new(source, changes)
}

/// An own value to write together with a rename; none clears it.
struct AddressWrite<'a> {
    rename: &'a Renaming,
    attribute: String,
    value: Option<String>,
}

impl Planner {
    /// Adds the addresses that renames write to their plan.
    pub(super) fn write_addresses(
        &self,
        plan: &mut PlannedWrite,
        renames: &[Renaming],
        keep_addresses: bool,
    ) -> Result<(), Refusal> {
        let mut writes = if keep_addresses { present_addresses(&self.values, &plan.puts, renames) } else { Vec::new() };
        for rename in renames.iter().filter(|it| !it.assignments.is_empty() || !it.clear.is_empty()) {
            writes.extend(requested_addresses(&self.values, rename)?);
        }

        let replaced: BTreeSet<_> = writes.iter().map(|it| (it.rename.to.as_str(), it.attribute.as_str())).collect();
        plan.puts.retain(|put| !replaced.contains(&(put.entity.name(), &*put.attribute)));
        for AddressWrite { rename, attribute, value } in writes {
            let put = |node: &NodeName| Put::new(Entity::Node(node.clone()), attribute.as_str(), value.clone());
            plan.puts.push(put(&rename.to));
            plan.stored_as.get_or_insert_default().push(put(&rename.node));
        }
        Ok(())
    }

    /// Keeps a restore from replacing a node's own address by one that is computed from a name which it has got since.
    pub(crate) fn keep_addresses_of_renamed(&self, plan: &mut PlannedWrite) {
        let mut endangered = Vec::new();
        for put in &plan.puts {
            let Entity::Node(node) = &put.entity else { continue };
            if is_address(&put.attribute) && self.was_renamed_with(node, &put.attribute) {
                endangered.push((node.clone(), put.attribute.to_string()));
            }
        }
        if endangered.is_empty() {
            return;
        }

        let restored = after(&self.values, &plan.puts);
        let is_computed = |(node, attribute): &(NodeName, String)| {
            effective(&restored, node, attribute).is_some_and(|it| matches!(Expression::parse(it.value), Ok(Some(_))))
        };
        let kept: BTreeSet<_> = endangered.into_iter().filter(is_computed).collect();
        drop(restored);

        plan.puts.retain(|put| match &put.entity {
            Entity::Node(node) => !kept.contains(&(node.clone(), put.attribute.to_string())),
            _ => true,
        });
        let nodes: BTreeSet<_> = kept.into_iter().map(|(node, _)| node).collect();
        if !nodes.is_empty() {
            let nodes = some_of(&Vec::from_iter(nodes));
            plan.notes.push(Note::notice(format!("the addresses of {nodes} are kept, because of a rename")));
        }
    }

    /// Returns whether a node has had its own value of an attribute since it was last renamed.
    fn was_renamed_with(&self, node: &NodeName, attribute: &str) -> bool {
        let entity = Entity::Node(node.clone());
        let named_at = self.values.named_at(std::slice::from_ref(node));
        self.values.get(&entity, attribute).is_some()
            && self.values.written_at(&entity, PRESENT) < named_at
            && self.values.written_at(&entity, attribute) <= named_at
    }

    /// Returns the question about the BMC addresses that change with these renames, which have these puts.
    pub(super) fn question_on_bmcs(&self, renames: &[Renaming], puts: &[Put]) -> Option<Question> {
        self.question_on_outcome(renames, &self.values, &after(&self.values, puts))
    }

    /// Like [`Self::question_on_bmcs`], for renames that are part of a larger write. That leads to `renamed`, and would
    /// lead to `unrenamed` without them.
    pub(crate) fn question_on_outcome(
        &self,
        renames: &[Renaming],
        unrenamed: &impl Source,
        renamed: &impl Source,
    ) -> Option<Question> {
        let holders;
        let placement = RosterPlacement::new(&self.roster, &self.values);
        let before = AddressReader::new(&self.values, &placement);
        let unrenamed = AddressReader::new(unrenamed, &placement);
        let renamed = AddressReader::new(renamed, &placement);

        let mut changes = Vec::new();
        for Renaming { node, to, .. } in renames {
            let Some(old) = before.bmc_of(node) else { continue };
            let new = renamed.bmc_of(to);
            // If the address is the same under both names, the user has chosen it.
            if !is_same(Some(&old), new.as_ref()) && !is_same(unrenamed.bmc_of(node).as_ref(), new.as_ref()) {
                changes.push((old, new));
            }
        }

        // A new host name that no other node has leads to no other machine.
        let names: BTreeSet<_> = changes.iter().filter_map(|(old, new)| new_host_name(old, new.as_ref()?)).collect();
        let mut unused = BTreeSet::new();
        if !names.is_empty() {
            holders = self.addresses.possible_holders(&self.values, &names);
            let earlier = AddressIndex::of_nodes(&before, holders.iter(), |address| names.contains(address));
            let mut takers = BTreeMap::<_, usize>::new();
            for new in changes.iter().filter_map(|(_, new)| new.as_ref()) {
                *takers.entry((&new.address, new.port(), new.system())).or_default() += 1;
            }
            for (old, new) in &changes {
                if let Some(new) = new
                    && let Some(name) = new_host_name(old, new)
                    && earlier.find(name).iter().all(|it| it.node == old.node || !it.site.overlaps(&new.site))
                    && takers[&(name, new.port(), new.system())] == 1
                {
                    unused.insert(old.node);
                }
            }
        }

        let refused: Vec<_> = changes.iter().filter(|(old, _)| !unused.contains(old.node)).collect();
        let (old, new) = refused.first()?;
        let nodes: Vec<_> = refused.iter().map(|(old, _)| old.node.clone()).collect();
        let message = format!(
            "nothing was renamed, because the BMC address of {} would change: {} has {}, and would get {}",
            some_of(&nodes),
            old.node,
            describe(old),
            new.as_ref().map_or_else(|| "none".to_owned(), describe),
        );
        Some(Question::new(Topic::BmcAddress, message).covering(&nodes))
    }
}

fn is_same(one: Option<&Usage<'_>>, other: Option<&Usage<'_>>) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => one.has_same_target(other),
        _ => one.is_none() && other.is_none(),
    }
}

/// Returns the new host name of a BMC, if nothing else in its address changes.
fn new_host_name<'u>(old: &Usage<'_>, new: &'u Usage<'_>) -> Option<&'u Address> {
    let is_name = matches!(new.address, Address::Name(_));
    (is_name && old.port() == new.port() && old.system() == new.system()).then_some(&new.address)
}

fn describe(bmc: &Usage<'_>) -> String {
    let port = bmc.port().map(|port| format!(", port {port}")).unwrap_or_default();
    let system = bmc.system().map(|system| format!(", system {system}")).unwrap_or_default();
    format!("{}{port}{system}", bmc.address)
}

/// Returns the present values of the addresses that the puts of renames would change.
fn present_addresses<'a>(values: &Values, puts: &[Put], renames: &'a [Renaming]) -> Vec<AddressWrite<'a>> {
    let renamed = after(values, puts);
    let (before, after) = (Resolver::new(values), Resolver::new(&renamed));
    let mut writes = Vec::new();
    for rename in renames {
        let new = after.values(&rename.to, is_address);
        for (attribute, old) in before.values(&rename.node, is_address) {
            // An empty value keeps a node from getting an address that it has not had.
            if old.text() != new.get(attribute).map_or("", Shown::text) {
                let value = Some(Expression::literal(old.text().to_owned()));
                writes.push(AddressWrite { rename, attribute: attribute.to_owned(), value });
            }
        }
    }
    writes
}

/// Returns the validated addresses that a request sets and clears.
fn requested_addresses<'a>(values: &Values, rename: &'a Renaming) -> Result<Vec<AddressWrite<'a>>, Refusal> {
    let mut assignments = parse_all(&rename.assignments)?;
    for name in &rename.clear {
        assignments.push(attributes::parse_clear(name).map_err(|error| refuse_attribute(&error))?);
    }
    if let Some(other) = assignments.iter().map(|it| it.attribute().to_string()).find(|name| !is_address(name)) {
        let message = format!("a rename can only write addresses, and {other} is none");
        return Err(Refusal::new(ErrorCode::BadData, message, "use: collective attrib"));
    }

    let changes = attributes::plan(values, &[Owner::Node(rename.node.clone())], &assignments);
    let changes = changes.map_err(|error| refuse_attribute(&error))?;
    Ok(changes
        .into_iter()
        .map(|(_, name, value)| AddressWrite { rename, attribute: name.to_string(), value })
        .collect())
}
