//! Authorizes the changes that a request would write. The check compares the stored state before and after, so it is
//! the same whether the changes come from a command, a file or an undo.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use collective_api::{ErrorCode, Person, Refusal, Right};
use collective_db::internal_keys::{ACTION_PREFIX, HOOK_PREFIX, RIGHT_PREFIX};
use collective_db::{Entity, PRESENT, Put, RENAMED_FROM, ReservationRecord, Values};
use collective_nodes::attributes::{self, Changed, EVERYTHING, GROUPS, Lineage, NODERANGE, Origin, Owner, Source};
use collective_nodes::expression::Expression;
use collective_nodes::schema::{self, CONTROLLER, MONITOR, SERVICE};
use collective_types::name::NodeName;

use super::Held;
use crate::queries::lookups::{nodes_of, owner_of, some_of};
use crate::view::CoreView;

/// The password of a node's controller.
const PASSWORD: &str = "secret.hardwaremanagementpassword";
/// The attributes that decide who gets that password, and which machine is switched.
const DESTINATION: [&str; 5] = [
    CONTROLLER,
    "hardwaremanagement.port",
    "hardwaremanagement.method",
    "hardwaremanagement.deviceid",
    "pubkeys.tls_hardwaremanager",
];

impl CoreView<'_> {
    /// Checks that a person who is no administrator may write these puts. `is_undo` says that what they define existed before.
    pub(crate) fn check_writes(&self, person: &Person, puts: &[Put], is_undo: bool) -> Result<(), Refusal> {
        let values = self.data.documents.values();
        let held = Held::by(person, values);
        let ends = puts.iter().filter(|put| &*put.attribute == PRESENT && put.value.is_none());
        let ends = ends.filter_map(|put| if let Entity::Node(node) = &put.entity { Some(node) } else { None });
        let is_reserved =
            |node: &&NodeName| ReservationRecord::in_force(values, node, self.cx.now.wall).next().is_some();
        let reserved: Vec<_> = ends.filter(is_reserved).collect();
        if !reserved.is_empty() {
            held.check_nodes(values, &Right::Switch, "remove or rename the reserved", reserved)?;
        }
        // Leases wait meanwhile, and most writes need no look at what would be afterwards.
        if let Some(nodes) = held.nodes_of_plain(values, puts) {
            return held.check_nodes(values, &Right::Edit, "change", &nodes);
        }
        let ahead = self.data.documents.ahead();
        if ahead.has_more() { held.check_puts(&ahead, puts, is_undo) } else { held.check_puts(values, puts, is_undo) }
    }
}

/// What the puts of a request do to nodes and groups.
struct Edit<'a, S> {
    before: &'a S,
    after: Changed<'a, S>,
    /// The attributes that get another value.
    written: BTreeMap<Owner, Vec<&'a str>>,
    /// The former names of nodes and groups that are renamed.
    former: BTreeMap<Owner, &'a str>,
    is_undo: bool,
}

impl<'a, S: Source> Edit<'a, S> {
    fn new(before: &'a S, puts: &'a [Put], is_undo: bool) -> Self {
        let owned =
            || puts.iter().filter_map(|put| Some((owner_of(&put.entity)?, &*put.attribute, put.value.as_deref())));
        let (mut written, mut former) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
        for (owner, attribute, value) in owned() {
            if attribute == RENAMED_FROM && !owner.exists(before) {
                former.extend(value.map(|name| (owner, name)));
            } else if (attribute == PRESENT || !schema::is_internal(attribute)) && owner.own(before, attribute) != value
            {
                written.entry(owner).or_default().push(attribute);
            }
        }
        Self { before, after: Changed::new(before, owned()), written, former, is_undo }
    }

    /// Returns the name that a node had before; none if it is new.
    fn was(&self, node: &NodeName) -> Option<NodeName> {
        let former = || self.former.get(&Owner::Node(node.clone())).and_then(|name| NodeName::new(name).ok());
        if self.before.node_exists(node) { Some(node.clone()) } else { former() }
    }

    /// Returns whether the values of a node or group are the user's: it neither goes, nor comes back, nor is renamed.
    fn chooses_values(&self, owner: &Owner) -> bool {
        owner.exists(&self.after) && (owner.exists(self.before) || !(self.is_undo || self.former.contains_key(owner)))
    }

    /// Returns the nodes that may have other values afterwards.
    fn affected(&self) -> Vec<&NodeName> {
        let nodes = self.written.keys().map(|owner| if let Owner::Node(node) = owner { Some(node) } else { None });
        let nodes: Option<Vec<_>> = nodes.collect();
        nodes.unwrap_or_else(|| self.after.nodes().collect())
    }
}

impl Held<'_> {
    /// Returns the nodes that puts change, if these are plain values on which neither a right nor a destination depends.
    fn nodes_of_plain(&self, values: &Values, puts: &[Put]) -> Option<Vec<NodeName>> {
        let (mut nodes, mut groups, mut names) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        for put in puts {
            names.insert(&*put.attribute);
            match &put.entity {
                Entity::Node(node) if nodes.last() == Some(node) => {}
                Entity::Node(node) => nodes.push(node.clone()),
                Entity::Group(group) => drop(groups.insert(group)),
                Entity::Settings => return None,
            }
        }
        let is_special = |name: &&str| {
            [GROUPS, NODERANGE].contains(name)
                || DESTINATION.contains(name)
                || schema::is_internal(name)
                || schema::is_sealed(name)
                || [MONITOR, SERVICE].iter().any(|family| name.starts_with(family))
        };
        let dynamic = values.groups().filter_map(|group| values.group_attribute(group, NODERANGE));
        let mut ranges = self.grants.iter().filter_map(|grant| grant.noderange).chain(dynamic);
        let compares_values = ranges.any(|range| range.contains(['=', '~']));
        let is_limited = self.grants.iter().any(|grant| grant.noderange.is_some());
        if puts.is_empty() || names.iter().any(is_special) || (is_limited && compares_values) || has_inputs(values) {
            return None;
        }
        for group in groups {
            let within = nodes_of(values, &format!("@{group}")).ok().filter(|within| !within.is_empty())?;
            if group.as_str() == EVERYTHING {
                return None;
            }
            nodes.extend(within);
        }
        Some(nodes)
    }

    pub(super) fn check_puts(&self, before: &impl Source, puts: &[Put], is_undo: bool) -> Result<(), Refusal> {
        if self.has_everywhere(&Right::All) {
            return Ok(());
        }
        for put in puts.iter().filter(|put| owner_of(&put.entity).is_none()) {
            let right = match &*put.attribute {
                name if name.starts_with(RIGHT_PREFIX) => Right::All,
                name if name.starts_with(HOOK_PREFIX) || name.starts_with(ACTION_PREFIX) => Right::Programs,
                _ => Right::Members,
            };
            self.check_everywhere(&right, "change the settings of the collective")?;
        }
        let edit = Edit::new(before, puts, is_undo);
        if edit.written.is_empty() {
            return Ok(());
        }
        self.check_places(&edit)?;
        for (owner, attributes) in edit.written.iter().filter(|(owner, _)| edit.chooses_values(owner)) {
            if let Some(name) = attributes.iter().find(|name| schema::is_sealed(name)) {
                self.check_everywhere(&Right::Secrets, &format!("change {name} of {owner}"))?;
            }
            if let Some(name) = attributes.iter().find(|name| name.starts_with(SERVICE)) {
                self.check_everywhere(&Right::Programs, &format!("change {name} of {owner}"))?;
            }
        }
        self.check_monitors(&edit)?;
        self.check_destinations(&edit)?;
        self.check_no_gain(&edit)
    }

    /// Checks that all changed nodes are the person's, before and after. A group counts as its nodes.
    fn check_places(&self, edit: &Edit<'_, impl Source>) -> Result<(), Refusal> {
        if self.has_everywhere(&Right::Edit) {
            return Ok(());
        }
        let mut nodes = BTreeSet::new();
        for (owner, attributes) in &edit.written {
            match owner {
                Owner::Node(node) => drop(nodes.insert(node.clone())),
                Owner::Group(group) => {
                    let is_of_values = !attributes.iter().any(|name| [PRESENT, NODERANGE].contains(name));
                    let within = nodes_of(edit.before, &format!("@{group}")).unwrap_or_default();
                    // Nobody knows whose nodes such a group will have.
                    if !is_of_values || within.is_empty() || group.as_str() == EVERYTHING {
                        return self.check_everywhere(&Right::Edit, &format!("make this change to the group {group}"));
                    }
                    nodes.extend(within);
                }
            }
        }
        let old = nodes.iter().filter(|node| edit.before.node_exists(node));
        self.check_nodes(edit.before, &Right::Edit, "change", old)?;
        let new = nodes.iter().filter(|node| edit.after.node_exists(node));
        self.check_nodes(&edit.after, &Right::Edit, "make this change, after which the right would not cover", new)
    }

    /// Checks that the person may run the actions that they make monitors. Everybody reads what these find.
    fn check_monitors(&self, edit: &Edit<'_, impl Source>) -> Result<(), Refusal> {
        let mut watched = BTreeMap::<_, Vec<_>>::new();
        for (owner, attributes) in edit.written.iter().filter(|(owner, _)| edit.chooses_values(owner)) {
            let actions = attributes.iter().filter_map(|name| name.strip_prefix(MONITOR));
            for action in actions.filter(|action| Right::of_action(action, &[]) != Right::Look) {
                let right = Right::Run(action.to_owned());
                match owner {
                    Owner::Node(node) => watched.entry(right).or_default().push(node),
                    Owner::Group(_) => self.check_everywhere(&right, &format!("change this monitor of {owner}"))?,
                }
            }
        }
        watched
            .into_iter()
            .try_for_each(|(right, nodes)| self.check_nodes(&edit.after, &right, "change this monitor of", nodes))
    }

    /// Checks that no password goes anywhere else than before. Whoever answered there would learn it, or be switched.
    fn check_destinations(&self, edit: &Edit<'_, impl Source>) -> Result<(), Refusal> {
        if self.has_everywhere(&Right::Secrets) {
            return Ok(());
        }
        let (mut taken, mut redirected) = (None, Vec::new());
        for node in edit.affected().into_iter().filter(|node| edit.after.node_exists(node)) {
            let Some(now) = destination(&edit.after, node) else { continue };
            let is_allowed = if edit.was(node).is_some_and(|old| destination(edit.before, &old).as_ref() == Some(&now))
            {
                true
            } else if edit.before.node_exists(node) {
                false
            } else {
                let all = || BTreeSet::from_iter(edit.before.nodes().filter_map(|it| destination(edit.before, it)));
                edit.is_undo || (follows_name(&edit.after, node, &now) && !taken.get_or_insert_with(all).contains(&now))
            };
            redirected.extend((!is_allowed).then(|| node.clone()));
        }
        if redirected.is_empty() {
            return Ok(());
        }
        let what = format!("change where the controller's password of {} is sent", some_of(&redirected));
        self.check_everywhere(&Right::Secrets, &what)
    }

    /// Checks that the person brings no node under a right that is for some nodes only.
    fn check_no_gain(&self, edit: &Edit<'_, impl Source>) -> Result<(), Refusal> {
        let limited = self.grants.iter().map(|grant| &grant.right).filter(|right| !self.has_everywhere(right));
        for right in limited.collect::<BTreeSet<_>>() {
            let (before, after) = (self.nodes(edit.before, right), self.nodes(&edit.after, right));
            let is_gained = |node: &NodeName| edit.was(node).is_some_and(|old| !before.contains(&old));
            let gained: Vec<_> = after.into_iter().filter(is_gained).collect();
            if !gained.is_empty() {
                let (user, nodes) = (&self.person.user, some_of(&gained));
                let message = format!("{user} may not make this change: it would give {user} `{right}` for {nodes}");
                return Err(Refusal::new(ErrorCode::Permission, message, "use sudo, or ask somebody else to make it"));
            }
        }
        Ok(())
    }
}

/// Returns the values of [`DESTINATION`] for a node; none unless it has a controller and a password.
fn destination(source: &impl Source, node: &NodeName) -> Option<Vec<String>> {
    let lineage = Lineage::new(source, node);
    lineage.get(PASSWORD)?.filled()?;
    Some(attributes::values_of(&lineage, node, &DESTINATION)).filter(|values| !values[0].is_empty())
}

/// Returns whether groups compute the destination of a node from its name alone, which cannot lead into another domain.
fn follows_name(source: &impl Source, node: &NodeName, destination: &[String]) -> bool {
    let lineage = Lineage::new(source, node);
    let mut values = DESTINATION.iter().filter_map(|name| lineage.get(name));
    values.all(|found| found.from != Origin::Own && !has_input(found.value))
        && (!node.as_str().contains('.') || destination[0].parse::<IpAddr>().is_ok())
}

/// Returns whether the destination of any node may be computed from other attributes.
fn has_inputs(values: &Values) -> bool {
    let of_nodes = values.rows().flat_map(|(_, row)| DESTINATION.map(|name| row.get(name)));
    let of_groups = values.groups().flat_map(|group| DESTINATION.map(|name| values.group_attribute(group, name)));
    let texts: BTreeSet<_> = of_nodes.chain(of_groups).flatten().filter(|text| text.contains('{')).collect();
    texts.into_iter().any(has_input)
}

fn has_input(text: &str) -> bool {
    matches!(Expression::parse(text), Ok(Some(parsed)) if !parsed.attributes().is_empty())
}
