//! Plans the adoption of discovered machines, and `claim`. Both hold the write lock, so one machine gets one name.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::Right::{Edit, Secrets};
use collective_api::{Adoption, ErrorCode, Question, Refusal, Topic, call};
use collective_nodes::attributes::plan::Draft;
use collective_nodes::attributes::{self, Assignment, Owner, Source, effective};
use collective_nodes::identity::{self, IdentityIndex, Key};
use collective_nodes::noderange;
use collective_nodes::replacement::BMC_CERTIFICATE;
use collective_nodes::schema::{CANDIDATES, MANAGER};
use collective_types::count::count;
use collective_types::name::{AttributeName, MemberName, NodeName};

use crate::attributes::names::refuse_shared_name;
use crate::audit_text::AuditTarget;
use crate::deployment::put;
use crate::discovery::replacement::attributes_to_clear;
use crate::discovery::{AdoptedValues, KnownMachines, keys_of_several_nodes};
use crate::lookups::fold;
use crate::placement::eligibility::RosterPlacement;
use crate::planner::Planner;
use crate::plans::{PlannedWrite, describe, parse_all};
use crate::refusals::refuse_attribute;
use crate::requests::{Audit, Authorize, Write};
use crate::rights::needs::User;

impl Authorize for call::Adopt {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.somewhere(Edit, "adopt machines")?;
        // The address of a BMC decides where its password is sent.
        let has_bmc = self.machines.iter().any(|machine| machine.sighting.kind.is_bmc());
        if has_bmc { user.everywhere(Secrets, "adopt a BMC") } else { Ok(()) }
    }
}

impl Audit for call::Adopt {
    fn audit_target(&self) -> AuditTarget {
        let nodes = noderange::fold(self.machines.iter().map(|machine| machine.node.as_str()));
        let labels = self.machines.iter().map(|machine| machine.sighting.label());
        AuditTarget::new(nodes).flag(self.replace, "--replace").arguments(labels)
    }
}

impl Write for call::Adopt {
    fn plan(&self, planner: &Planner, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        let Self { ref machines, replace, .. } = *self;

        let placement = RosterPlacement::new(&planner.roster, &planner.values);
        let sightings = machines.iter().map(|machine| &machine.sighting);
        let mut known = KnownMachines::new(&planner.values, &planner.addresses, &placement, sightings);
        let mut nodes = BTreeMap::<&NodeName, BTreeMap<String, String>>::new();
        let mut endpoints = BTreeMap::new();
        let mut uuids = BTreeMap::new();
        let mut cleared = BTreeMap::<&NodeName, BTreeSet<String>>::new();
        let mut confirmed = BTreeMap::<&NodeName, BTreeSet<Key>>::new();
        let shared = keys_of_several_nodes(machines.iter().map(|it| (&it.node, it.sighting.keys())));
        for Adoption { node, sighting, seen_by } in machines {
            let mut sighting = sighting.clone().sanitized().ok_or_else(|| {
                Refusal::new(ErrorCode::BadData, "a machine needs a MAC address or an IP address", "")
            })?;
            // The sleds of a chassis may all report its UUID and serial number. Their switch ports tell them apart.
            let port = Key::port(&sighting.switch, &sighting.switchport);
            let is_on_own_port = port.is_some_and(|port| known.identities.holders(&port).contains(node));
            let is_of_other = |key: &Key| known.identities.holders(key).iter().any(|holder| holder != node);
            let is_shared =
                |key: Option<Key>| key.is_some_and(|key| shared.contains(&key) || (replace && is_of_other(&key)));
            if is_on_own_port && is_shared(Key::uuid(&sighting.uuid)) {
                sighting.uuid.clear();
            }
            if is_on_own_port && is_shared(Key::serial(&sighting.serial)) {
                sighting.serial.clear();
            }
            if !sighting.kind.is_bmc()
                && let Some(uuid) = Key::uuid(&sighting.uuid)
                && uuids.insert(node, uuid.clone()).is_some_and(|other| other != uuid)
            {
                let message = format!("the NICs for {node} report different UUIDs, so they are not one machine");
                return Err(Refusal::new(ErrorCode::BadData, message, "to compare them: collective discover -o wide"));
            }
            let mut keys = sighting.keys();
            keys.retain(Key::is_hardware);
            refuse_known(&known.identities, node, &keys).map_err(|refusal| Refusal {
                message: format!("{}: {}", sighting.label(), refusal.message),
                ..refusal
            })?;
            // Without a key that this node has, only the address tells whether the BMC is another node's.
            if sighting.kind.is_bmc() && keys.iter().all(|key| known.identities.holders(key).is_empty()) {
                let mut holders = known.at_address(&sighting, seen_by);
                holders.extend(endpoints.insert((sighting.endpoint(), seen_by), node.clone()));
                if !holders.is_empty() && !holders.contains(node) {
                    return Err(already_known(&fold(&holders), &format!("BMC {}", sighting.label())));
                }
            }
            confirmed.entry(node).or_default().extend(keys.iter().cloned());
            known.identities.insert(node, keys);
            let AdoptedValues { mut values, replaced, other_nics } =
                AdoptedValues::of(&planner.values, node, &sighting);
            if replace && replaced.is_some() {
                let old = attributes_to_clear(&planner.values, node, &sighting);
                cleared.entry(node).or_default().extend(old);
                // The new machine may present the certificate that is stored.
                if !sighting.certificate.is_empty() {
                    values.insert(BMC_CERTIFICATE.to_owned(), sighting.certificate.clone());
                }
            }
            if let Some(attribute) = replaced
                && !replace
            {
                let message = format!("{node} already has another {attribute}; nothing was adopted");
                let refusal =
                    Refusal::new(ErrorCode::NeedsForce, message, "if its hardware was replaced, add --replace");
                return Err(Refusal { needs_flag: true, ..refusal });
            }
            values.extend(planner.first_candidates(node, seen_by).map(|list| (CANDIDATES.to_owned(), list)));
            let adopted = nodes.entry(node).or_default();
            if let Some((attribute, hwaddrs)) = other_nics
                && !replace
            {
                adopted.entry(attribute).or_insert(hwaddrs);
            }
            for (name, value) in values {
                match adopted.get_mut(&name) {
                    // The cable may be connected to any of several NICs.
                    Some(others) if name.ends_with("hwaddr") && !others.contains(&value) => {
                        *others += &format!(",{value}");
                    }
                    _ => drop(adopted.insert(name, value)),
                }
            }
        }
        let mut draft = Draft::new(&planner.values);
        for (node, values) in &nodes {
            let owner = planner.owner_to_define(node)?;
            draft.define(&owner);
            for name in cleared.get(node).into_iter().flatten().filter(|name| !values.contains_key(*name)) {
                // An identifier that an adopted machine shows is not that of the old hardware.
                let stored = identity::keys_of([(name.as_str(), planner.effective_value(node, name))]);
                if stored.is_disjoint(&confirmed[node]) {
                    let clear = attributes::parse_clear(name).map_err(|error| refuse_attribute(&error))?;
                    draft.assign(&owner, &clear).map_err(|error| refuse_attribute(&error))?;
                }
            }
            for (name, value) in values {
                draft.assign(&owner, &set(name, value)?).map_err(|error| refuse_attribute(&error))?;
            }
        }
        let verb = if dry_run { "would be adopted" } else { "adopted" };
        let adopted = count(nodes.len(), "node");
        let mut plan = planner.plan_of(draft.changes(), format!("{adopted} {verb}"))?;
        let changes: Vec<_> = plan.puts.iter().filter_map(describe).collect();
        if !changes.is_empty() {
            let question = Question::new(Topic::Adoption, format!("{adopted} would be adopted"));
            plan.questions.push(question.showing(changes));
        }
        let changed = nodes.iter().filter(|(_, values)| !values.is_empty());
        let marks = changed.map(|(node, _)| put(node, identity::ADOPTED, Some("1")));
        Ok(PlannedWrite { bookkeeping: marks.collect(), ..plan })
    }
}

impl Authorize for call::Claim {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.may_define(&self.assignments)
    }
}

impl Audit for call::Claim {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.node).assignments(&self.assignments)
    }
}

impl Write for call::Claim {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { node, assignments } = self;

        let preferred = planner.effective_value(node, MANAGER);
        if !preferred.is_empty() && preferred != planner.name.as_str() {
            let hint = format!("to reassign it: collective move --to MEMBER {node}");
            return Err(Refusal::new(ErrorCode::Exists, format!("{node} is already assigned to {preferred}"), hint));
        }
        let mut assignments = parse_all(assignments)?;
        let claim = set(MANAGER, planner.name.as_str())?;
        if assignments.iter().any(|assignment| assignment.attribute() == MANAGER && *assignment != claim) {
            let message = format!("a claim sets {MANAGER} to this member, {}", planner.name);
            return Err(Refusal::new(ErrorCode::Usage, message, "for another member, use: collective node define"));
        }
        let values = assignments.iter().filter_map(|assignment| match assignment {
            Assignment::Set { attribute, value } => Some((attribute.as_str(), value.as_str())),
            _ => None,
        });
        let mut keys = identity::keys_of(values);
        keys.retain(Key::is_hardware);
        if !keys.is_empty() {
            refuse_known(&IdentityIndex::of_keys(&planner.values, &keys), node, &keys)?;
        }
        assignments.push(claim.clone());
        let owners = [planner.owner_to_define(node)?];
        let changes = attributes::plan_complete(&planner.values, &owners, &assignments);
        let changes = changes.map_err(|error| refuse_attribute(&error))?;
        let plan = planner.plan_of(changes, format!("{} claimed {node}", planner.name))?;
        Ok(PlannedWrite { unchanged: planner.unchanged_values(&owners, &[claim], &plan.puts), ..plan })
    }
}

impl Planner {
    /// Returns the candidates for a node that no member may manage yet.
    fn first_candidates(&self, node: &NodeName, seen_by: &[MemberName]) -> Option<String> {
        let has_none = [CANDIDATES, MANAGER].iter().all(|attribute| self.effective_value(node, attribute).is_empty());
        let names: Vec<_> = seen_by.iter().map(MemberName::as_str).collect();
        (has_none && !names.is_empty()).then(|| names.join(","))
    }

    fn effective_value<'a>(&'a self, node: &'a NodeName, attribute: &'a str) -> &'a str {
        effective(&self.values, node, attribute).map_or("", |found| found.value)
    }

    fn owner_to_define(&self, node: &NodeName) -> Result<Owner, Refusal> {
        let owner = Owner::Node(node.clone());
        if !self.values.node_exists(node) {
            refuse_shared_name(&self.values, &owner)?;
        }
        Ok(owner)
    }
}

fn set(name: &str, value: &str) -> Result<Assignment, Refusal> {
    let attribute =
        AttributeName::new(name).map_err(|error| Refusal::new(ErrorCode::BadData, error.to_string(), ""))?;
    Ok(Assignment::Set { attribute, value: value.to_owned() })
}

/// Refuses to give a node a key of another node. Blades may share one that they have already.
fn refuse_known(index: &IdentityIndex, node: &NodeName, keys: &BTreeSet<Key>) -> Result<(), Refusal> {
    for key in keys {
        let holders = index.holders(key);
        if !holders.is_empty() && !holders.contains(node) {
            return Err(already_known(&fold(holders), &key.to_string()));
        }
    }
    Ok(())
}

fn already_known(holders: &str, what: &str) -> Refusal {
    let message = format!("this machine is already known as {holders}, which has the same {what}");
    Refusal::new(
        ErrorCode::Exists,
        message,
        format!("to compare, or before you rename it: collective node show {holders}"),
    )
}
