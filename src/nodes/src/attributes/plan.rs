//! Parses attribute assignments, and plans the changes that a command makes to nodes and groups. All changes are
//! validated before anything is stored.

mod derived;
mod group_nodes;
mod size;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use collective_types::name::{AttributeName, GroupName, MemberName};

use super::derived::may_be_derived;
use super::inheritance::{list_text, listed, nodes_in};
use super::{
    AttributeError, EVERYTHING, GROUPS, NODERANGE, NODES, Owner, PRESENT, Problem, Source, check_name, check_of_node,
};
use crate::expression::Expression;
use crate::schema::{CANDIDATES, MANAGER};
use crate::{noderange, schema, secrets};
use derived::Derived;
use group_nodes::Membership;
use size::check_size;
pub use size::{TEXT_BYTES_MAX, VALUES_MAX};

/// A change of one attribute: its owner, its name, and the new value, or none to clear it.
pub type Change = (Owner, Arc<str>, Option<String>);

/// One operation on an attribute, as typed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Assignment {
    /// `NAME=VALUE`, or `NAME:=TEXT` with its braces escaped. A blank value hides an inherited one.
    Set {
        /// The attribute.
        attribute: AttributeName,
        /// Its new value.
        value: String,
    },
    /// `NAME,=ITEM`: inserts items at the front of the list.
    Add {
        /// The attribute.
        attribute: AttributeName,
        /// The items, in order.
        items: Vec<String>,
    },
    /// `NAME^=ITEM`, or `groups-=ITEM` as in Confluent: removes items from the list.
    Remove {
        /// The attribute.
        attribute: AttributeName,
        /// The items.
        items: Vec<String>,
    },
    /// Clears every matching own attribute. Hidden values are inherited again.
    Clear {
        /// A name, or a pattern with `*`. A pattern does not clear the list of groups.
        pattern: String,
    },
}

impl Assignment {
    /// Returns the attribute that it names, or its pattern.
    pub fn attribute(&self) -> &str {
        match self {
            Self::Set { attribute, .. } | Self::Add { attribute, .. } | Self::Remove { attribute, .. } => {
                attribute.as_str()
            }
            Self::Clear { pattern } => pattern,
        }
    }

    /// Returns whether it names an attribute.
    pub fn is_about(&self, name: &str) -> bool {
        self.attribute() == name
    }

    /// Returns whether it gives an attribute a value.
    fn sets(&self, name: &str) -> bool {
        matches!(self, Self::Set { attribute, .. } | Self::Add { attribute, .. } if attribute.as_str() == name)
    }
}

/// Parses `NAME=VALUE`, `NAME=`, `NAME:=TEXT`, `NAME,=ITEM,ITEM` or `NAME^=ITEM,ITEM`.
///
/// # Errors
/// [`Problem::Malformed`] without an equals sign or a name; [`Problem::NoSuchAttribute`] with the most similar name.
pub fn parse_assignment(text: &str) -> Result<Assignment, AttributeError> {
    let malformed =
        || AttributeError { entity: None, attribute: None, problem: Problem::Malformed { text: excerpt(text) } };
    let (left, value) = text.split_once('=').filter(|(left, _)| !left.is_empty()).ok_or_else(malformed)?;
    let items = || -> Result<Vec<String>, AttributeError> {
        let items: Vec<String> = value.split(',').map(|item| item.trim().to_owned()).collect();
        if items.iter().any(String::is_empty) { Err(malformed()) } else { Ok(items) }
    };
    if let Some(name) = left.strip_suffix(',') {
        Ok(Assignment::Add { attribute: check_name(name)?, items: items()? })
    } else if let Some(name) = left.strip_suffix('^').or_else(|| removed_as_in_confluent(left)) {
        Ok(Assignment::Remove { attribute: check_name(name)?, items: items()? })
    } else if let Some(name) = left.strip_suffix(':') {
        literal_assignment(check_name(name)?, value)
    } else {
        Ok(Assignment::Set { attribute: check_name(left)?, value: value.to_owned() })
    }
}

/// Returns the assignment after which an attribute reads as exactly this text.
fn literal_assignment(attribute: AttributeName, text: &str) -> Result<Assignment, AttributeError> {
    if !may_be_derived(attribute.as_str()) {
        return Ok(Assignment::Set { attribute, value: text.to_owned() });
    }
    // Once escaped, it passes for an expression, whose result is only checked when it is read.
    if let Some(Err(rule)) = schema::definition(attribute.as_str()).map(|found| found.values.check(text)) {
        return Err(AttributeError::of(attribute.as_str(), Problem::Value { value: excerpt(text), rule }));
    }
    Ok(Assignment::Set { attribute, value: Expression::escape(text.to_owned()) })
}

/// Returns the name with which an assignment begins, as it was typed.
pub fn assigned_name(text: &str) -> &str {
    let left = text.split('=').next().unwrap_or_default();
    removed_as_in_confluent(left).unwrap_or_else(|| left.trim_end_matches([',', '^', ':']))
}

/// Returns the name of the list from which `NAME-=ITEM` removes an item. Other names may end with a dash.
fn removed_as_in_confluent(left: &str) -> Option<&str> {
    left.strip_suffix('-').filter(|name| matches!(*name, GROUPS | NODES))
}

/// Returns whether an assignment sets a secret.
pub fn sets_secret(text: &str) -> bool {
    matches!(
        parse_assignment(text),
        Ok(Assignment::Set { attribute, value }) if !value.is_empty() && schema::is_sealed(attribute.as_str())
    )
}

/// Parses the name of an attribute to clear, or a pattern with `*`.
///
/// [`plan`] checks whether the attribute exists. An attribute that another version stored can be cleared too.
///
/// # Errors
/// [`Problem::Name`] when it is neither.
pub fn parse_clear(text: &str) -> Result<Assignment, AttributeError> {
    let name = schema::canonical(text);
    AttributeName::new(&name.replace('*', "x")).map_err(|error| AttributeError::of(text, error.into()))?;
    Ok(Assignment::Clear { pattern: name.to_owned() })
}

/// Returns the changes that the assignments make to existing nodes and groups, in order. Values that are already set
/// cause no change.
///
/// # Errors
/// [`AttributeError`] for the first node or group, and its attribute, that cannot be changed in this way.
pub fn plan(
    source: &impl Source,
    targets: &[Owner],
    assignments: &[Assignment],
) -> Result<Vec<Change>, AttributeError> {
    Draft::new(source).plan(targets, assignments)
}

/// Returns the changes that define nodes and groups with these attributes.
///
/// When several are defined, some may already exist with exactly the given values. This allows repeating a command that
/// timed out halfway.
///
/// # Errors
/// [`Problem::Exists`] for the first that exists otherwise, or if all do, and all errors of [`plan`].
pub fn plan_define(
    source: &impl Source,
    targets: &[Owner],
    assignments: &[Assignment],
) -> Result<Vec<Change>, AttributeError> {
    Draft::new(source).plan_define(targets, assignments)
}

/// Checks that none of the targets existed before these changes, except as [`plan_define`] allows.
fn check_new(
    source: &impl Source,
    targets: &[Owner],
    assignments: &[Assignment],
    changes: &[Change],
) -> Result<(), AttributeError> {
    let there: Vec<_> = targets.iter().filter(|target| target.exists(source)).collect();
    if let Some(first) = there.first()
        && (targets.len() == 1 || changes.is_empty())
    {
        return Err(AttributeError::on(first, Problem::Exists));
    }
    let changed: BTreeSet<(&Owner, &str)> = changes.iter().map(|(owner, name, _)| (owner, &**name)).collect();
    let is_given = |target: &Owner, name: &str| {
        assignments.iter().any(|assignment| assignment.sets(name)) && !changed.contains(&(target, name))
    };
    let is_other = |target: &&&Owner| {
        let mut own = target.all_own(source).filter(|(name, _)| !schema::is_internal(name));
        own.any(|(name, _)| !is_given(target, name))
    };
    match there.iter().find(is_other) {
        Some(other) => Err(AttributeError::on(other, Problem::Exists)),
        None => Ok(()),
    }
}

/// Returns the changes after which nodes and groups exist and have these attributes, whatever they had before.
///
/// # Errors
/// All errors of [`plan`].
pub fn plan_complete(
    source: &impl Source,
    targets: &[Owner],
    assignments: &[Assignment],
) -> Result<Vec<Change>, AttributeError> {
    Draft::new(source).plan_complete(targets, assignments)
}

/// Returns the changes that remove nodes and groups with all their attributes. A removed group is also removed from the
/// lists of its nodes.
///
/// # Errors
/// [`Problem::NoSuchEntity`] for the first that is not defined, and [`Problem::Everything`] for that group.
pub fn plan_remove(source: &impl Source, targets: &[Owner]) -> Result<Vec<Change>, AttributeError> {
    let mut draft = Draft::new(source);
    let mut groups = BTreeSet::new();
    for target in targets {
        draft.check_defined(target)?;
        if let Owner::Group(group) = target {
            if group.as_str() == EVERYTHING {
                return Err(AttributeError::on(target, Problem::Everything));
            }
            groups.insert(group.clone());
        }
    }
    if !groups.is_empty() {
        for node in nodes_in(source, |group| groups.contains(group)) {
            let mut list = listed(source.node_attribute(node, GROUPS).unwrap_or_default());
            list.retain(|group| !groups.contains(group));
            draft.put_groups(&Owner::Node(node.clone()), &list);
        }
    }
    for target in targets {
        draft.remove(target);
    }
    Ok(draft.changes())
}

/// Checks the managers in changes against the members, and returns warnings.
///
/// An unknown candidate is only a warning, because the member may be invited later.
///
/// # Errors
/// [`Problem::NoSuchMember`] when `collective.manager` is not a member, and [`Problem::Noderange`] when the candidates
/// cannot be parsed.
pub fn check_managers(changes: &[Change], members: &BTreeSet<MemberName>) -> Result<Vec<String>, AttributeError> {
    let mut unknown = BTreeSet::new();
    let mut checked = BTreeSet::new();
    for (entity, attribute, value) in changes {
        let Some(value) = value.as_deref().filter(|value| !value.is_empty()) else { continue };
        if &**attribute == MANAGER {
            if !MemberName::new(value).is_ok_and(|name| members.contains(&name)) {
                let nearest = schema::nearest_name(value, members.iter().map(MemberName::as_str)).map(str::to_owned);
                let problem = Problem::NoSuchMember { member: excerpt(value), nearest };
                return Err(AttributeError::at(entity, attribute, problem));
            }
        } else if &**attribute == CANDIDATES && checked.insert(value) {
            let selected = noderange::select_members(value, members);
            unknown.extend(selected.map_err(|error| AttributeError::at(entity, attribute, error.into()))?.unknown);
        }
    }
    Ok(unknown.into_iter().map(|name| format!("collective.managercandidates: {name} is not a member")).collect())
}

/// Changes in preparation: the stored values, overlaid with the changes so far.
pub struct Draft<'a, S> {
    source: &'a S,
    /// Groups that will be defined separately.
    known: Option<&'a BTreeSet<GroupName>>,
    /// Whether it accepts all values that an earlier release may have stored.
    is_restoring: bool,
    changed: BTreeMap<Owner, BTreeMap<Arc<str>, Option<String>>>,
    /// Each attribute name once, because an inventory sets the same few attributes on many nodes.
    names: BTreeSet<Arc<str>>,
    /// Parsed values with braces; none for plain text.
    expressions: BTreeMap<String, Option<Rc<Expression>>>,
    /// Values that depend on other attributes.
    derived: Vec<Derived>,
}

impl<'a, S: Source> Draft<'a, S> {
    /// Starts a draft without changes on top of `source`.
    pub fn new(source: &'a S) -> Self {
        Self {
            source,
            known: None,
            is_restoring: false,
            changed: BTreeMap::new(),
            names: BTreeSet::new(),
            expressions: BTreeMap::new(),
            derived: Vec::new(),
        }
    }

    /// Treats these groups as defined, for an inventory. Its reader has checked the values, unless they are restored.
    pub fn knowing(self, groups: &'a BTreeSet<GroupName>) -> Self {
        Self { known: Some(groups), is_restoring: true, ..self }
    }

    /// Sets whether the values come from the history, so that [`schema::check_restored`] applies to them.
    pub fn restoring(self, is_restoring: bool) -> Self {
        Self { is_restoring, ..self }
    }

    /// Completes the draft as [`plan`] does, with the same errors.
    pub fn plan(mut self, targets: &[Owner], assignments: &[Assignment]) -> Result<Vec<Change>, AttributeError> {
        check_size(targets, assignments)?;
        self.check_clears(targets, assignments)?;
        for target in targets {
            self.check_defined(target)?;
            for assignment in assignments {
                self.assign(target, assignment)?;
            }
        }
        self.check_circles()?;
        Ok(self.changes())
    }

    /// Completes the draft as [`plan_define`] does, with the same errors.
    pub fn plan_define(self, targets: &[Owner], assignments: &[Assignment]) -> Result<Vec<Change>, AttributeError> {
        let source = self.source;
        let changes = self.plan_complete(targets, assignments)?;
        check_new(source, targets, assignments, &changes)?;
        Ok(changes)
    }

    fn plan_complete(mut self, targets: &[Owner], assignments: &[Assignment]) -> Result<Vec<Change>, AttributeError> {
        targets.iter().for_each(|target| self.define(target));
        self.plan(targets, assignments)
    }

    /// Defines a node or group unless it exists.
    pub fn define(&mut self, entity: &Owner) {
        if !entity.exists(self.source) {
            self.put(entity, PRESENT, Some("1".to_owned()));
        }
    }

    /// Removes a node or group, and clears its attributes so that a new one with the same name does not get them. Only
    /// the record of a node's manager stays, whatever is planned here.
    fn remove(&mut self, entity: &Owner) {
        for (name, _) in entity.all_own(self.source) {
            self.put(entity, name, None);
        }
        // This is always a change, even if the source does not return the presence attribute.
        self.put(entity, PRESENT, None);
    }

    /// Applies one assignment to one node or group.
    pub fn assign(&mut self, entity: &Owner, assignment: &Assignment) -> Result<(), AttributeError> {
        if let Some(change) = Membership::of(assignment) {
            return self.set_members(entity, &change);
        }
        let (attribute, value) = match assignment {
            Assignment::Clear { pattern } => {
                self.clear(entity, pattern);
                return Ok(());
            }
            Assignment::Set { attribute, value } => (attribute.as_str(), value.clone()),
            Assignment::Add { attribute, items } => {
                let mut list = items.clone();
                list.extend(self.items(entity, attribute.as_str()).into_iter().filter(|item| !items.contains(item)));
                (attribute.as_str(), list.join(","))
            }
            Assignment::Remove { attribute, items } => {
                let mut list = self.items(entity, attribute.as_str());
                if attribute.as_str() == GROUPS {
                    let absent = items.iter().filter(|item| !list.contains(item));
                    absent.map(|item| self.check_group(entity, item)).collect::<Result<Vec<_>, _>>()?;
                }
                list.retain(|item| !items.contains(item));
                (attribute.as_str(), list.join(","))
            }
        };
        let expression = self.check_value(entity, attribute, &value)?;
        if attribute != NODERANGE && !value.is_empty() {
            self.check_not_dynamic(entity, "a dynamic group (defined by a noderange) cannot have attributes")?;
        }
        match attribute {
            NODERANGE => self.set_noderange(entity, &value),
            GROUPS if matches!(entity, Owner::Group(_)) => {
                Err(AttributeError::at(entity, attribute, Problem::Misplaced("only nodes can belong to groups")))
            }
            GROUPS => {
                let stored = self.items(entity, GROUPS);
                for word in value.split(',').map(str::trim).filter(|word| !word.is_empty()) {
                    // A group in the list that another member has removed may stay there: it is ignored.
                    if !stored.iter().any(|group| group == word) {
                        self.check_group(entity, word)?;
                    }
                }
                self.put_groups(entity, &listed(&value));
                Ok(())
            }
            CANDIDATES if !value.is_empty() => {
                noderange::parse_restricted(&value)
                    .map_err(|error| AttributeError::at(entity, attribute, error.into()))?;
                self.put(entity, attribute, Some(value));
                Ok(())
            }
            _ => {
                self.put(entity, attribute, Some(value));
                if let Some(expression) = expression.filter(|expression| !expression.attributes().is_empty()) {
                    self.derived.push((entity.clone(), attribute.into(), expression));
                }
                Ok(())
            }
        }
    }

    /// Returns the changes by entity and attribute, without values that are already stored.
    pub fn changes(self) -> Vec<Change> {
        let mut changes = Vec::new();
        for (entity, attributes) in self.changed {
            for (attribute, value) in attributes {
                if &*attribute == PRESENT || entity.own(self.source, &attribute) != value.as_deref() {
                    changes.push((entity.clone(), attribute, value));
                }
            }
        }
        changes
    }

    /// Returns a value after the changes so far.
    pub fn own(&self, entity: &Owner, attribute: &str) -> Option<&str> {
        match self.changed.get(entity).and_then(|attributes| attributes.get(attribute)) {
            Some(value) => value.as_deref(),
            None => entity.own(self.source, attribute),
        }
    }

    fn put(&mut self, entity: &Owner, attribute: &str, value: Option<String>) {
        let name = match self.names.get(attribute) {
            Some(name) => name.clone(),
            None => {
                let name: Arc<str> = attribute.into();
                self.names.insert(name.clone());
                name
            }
        };
        self.changed.entry(entity.clone()).or_default().insert(name, value);
    }

    fn put_groups(&mut self, entity: &Owner, groups: &[GroupName]) {
        self.put(entity, GROUPS, list_text(groups));
    }

    fn items(&self, entity: &Owner, attribute: &str) -> Vec<String> {
        let list = self.own(entity, attribute).unwrap_or_default();
        list.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
    }

    fn clear(&mut self, entity: &Owner, pattern: &str) {
        let is_pattern = pattern.contains('*');
        let mut names: BTreeSet<Arc<str>> = entity.all_own(self.source).map(|(name, _)| name.into()).collect();
        names.extend(self.changed.get(entity).into_iter().flatten().map(|(name, _)| name.clone()));
        names.retain(|name| schema::matches(pattern, name) && !schema::is_internal(name));
        for name in names.into_iter().filter(|name| !(is_pattern && &**name == GROUPS)) {
            self.put(entity, &name, None);
        }
    }

    /// Clears all attributes except the list of groups and those in `kept`.
    pub fn clear_all_but(&mut self, entity: &Owner, kept: &[(AttributeName, String)]) {
        let is_kept = |name: &str| name == GROUPS || kept.iter().any(|(kept, _)| kept.as_str() == name);
        for (name, _) in entity.all_own(self.source).filter(|(name, _)| !schema::is_internal(name) && !is_kept(name)) {
            self.put(entity, name, None);
        }
    }

    /// Checks that names to clear are attributes, or that a target has such an attribute from another version.
    fn check_clears(&self, targets: &[Owner], assignments: &[Assignment]) -> Result<(), AttributeError> {
        for assignment in assignments {
            let Assignment::Clear { pattern } = assignment else { continue };
            let is_set = || targets.iter().any(|target| target.own(self.source, pattern).is_some());
            if !pattern.contains('*') && pattern != NODES && !schema::is_known(pattern) && !is_set() {
                let nearest = schema::meant_attribute(pattern);
                return Err(AttributeError::of(pattern, Problem::NoSuchAttribute { nearest }));
            }
        }
        Ok(())
    }

    fn check_defined(&self, entity: &Owner) -> Result<(), AttributeError> {
        if entity.exists(self.source) || self.changed.get(entity).is_some_and(|changed| changed.contains_key(PRESENT)) {
            return Ok(());
        }
        let nearest = match entity {
            Owner::Node(node) => schema::nearest_name(node.as_str(), self.source.nodes().map(|node| node.as_str())),
            Owner::Group(group) => schema::nearest_name(group.as_str(), self.source.groups().map(GroupName::as_str)),
        };
        Err(AttributeError::on(entity, Problem::NoSuchEntity { nearest: nearest.map(str::to_owned) }))
    }

    /// Checks that a group in a node's list is defined, in the store or in this plan.
    fn check_group(&self, entity: &Owner, word: &str) -> Result<(), AttributeError> {
        let is_defined = GroupName::new(word).is_ok_and(|name| {
            if self.known.is_some_and(|known| known.contains(&name)) {
                return true;
            }
            let group = Owner::Group(name);
            group.exists(self.source) || self.changed.get(&group).is_some_and(|changed| changed.contains_key(PRESENT))
        });
        if is_defined && self.known.is_none() {
            let group = GroupName::new(word).map(Owner::Group);
            let why = "nodes cannot be added to a dynamic group (defined by a noderange)";
            return group.map_or(Ok(()), |group| self.check_not_dynamic(&group, why));
        }
        if is_defined {
            return Ok(());
        }
        let nearest = schema::nearest_name(word, self.source.groups().map(GroupName::as_str)).map(str::to_owned);
        Err(AttributeError::at(entity, GROUPS, Problem::NoSuchGroup { group: excerpt(word), nearest }))
    }
}

/// Shortens an invalid value for a message, which may end in a log.
fn excerpt(text: &str) -> String {
    if secrets::values::is_secret_value(text) {
        return secrets::HIDDEN.to_owned();
    }
    text.chars().take(80).collect()
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Memory, group, node};
    use super::*;

    fn memory() -> Memory {
        let mut memory = Memory::default();
        let changes = plan_define(&memory, &[group("rack1"), group("rack2"), group("gpu")], &[]);
        memory.apply(&changes.expect("three groups"));
        let changes = plan_define(&memory, &[node("n1"), node("n2")], &parsed(&["groups=rack1,gpu"]));
        memory.apply(&changes.expect("two nodes"));
        memory
    }

    fn parsed(texts: &[&str]) -> Vec<Assignment> {
        texts.iter().map(|text| parse_assignment(text).expect("an assignment")).collect()
    }

    fn change(entity: Owner, attribute: &str, value: Option<&str>) -> Change {
        (entity, attribute.into(), value.map(str::to_owned))
    }

    fn refusal(result: Result<Vec<Change>, AttributeError>) -> String {
        result.expect_err("a refusal").to_string()
    }

    #[test]
    fn an_assignment_is_read_as_typed() {
        let name = |text| AttributeName::new(text).expect("a name");
        let set = |attribute, value: &str| Assignment::Set { attribute: name(attribute), value: value.to_owned() };
        assert_eq!(parse_assignment("custom.x=a=b, c"), Ok(set("custom.x", "a=b, c")));
        assert_eq!(parse_assignment("location.rack="), Ok(set("location.rack", "")));
        assert_eq!(parse_assignment("bmc=10.0.0.1"), Ok(set("hardwaremanagement.manager", "10.0.0.1")));
        assert_eq!(parse_assignment("info.note={location.u}"), Ok(set("info.note", "{location.u}")));
        let items = vec!["a".to_owned(), "b".to_owned()];
        assert_eq!(
            parse_assignment("groups,=a, b"),
            Ok(Assignment::Add { attribute: name("groups"), items: items.clone() })
        );
        assert_eq!(parse_assignment("groups^=a,b"), Ok(Assignment::Remove { attribute: name("groups"), items }));
    }

    #[test]
    fn an_invalid_assignment_is_rejected_with_a_hint() {
        for (text, message) in [
            ("location.rack", "\"location.rack\" is not an assignment; write NAME=VALUE, NAME,=ITEM or NAME^=ITEM"),
            ("=x", "\"=x\" is not an assignment; write NAME=VALUE, NAME,=ITEM or NAME^=ITEM"),
            ("groups,=", "\"groups,=\" is not an assignment; write NAME=VALUE, NAME,=ITEM or NAME^=ITEM"),
            ("location.rak=1", "location.rak: unknown attribute; did you mean location.rack?"),
            (
                "!present=1",
                "\"!present\" is not a valid attribute name: it must be words of letters, digits, dashes and \
                 underscores joined by dots, such as custom.owner, at most 128 bytes",
            ),
        ] {
            assert_eq!(parse_assignment(text).expect_err(text).to_string(), message);
        }
    }

    #[test]
    fn secrets_are_recognized_and_never_shown_in_errors() {
        for text in ["secret.ipmikg=abc", "crypted.rootpassword=abc", "bmcpass=abc", "custom.nodesecret.vault=abc"] {
            assert!(sets_secret(text), "{text}");
        }
        for text in ["location.rack=abc", "bmcpass=", "secret.other=abc", "bmcpass"] {
            assert!(!sets_secret(text), "{text}");
        }
        let unknown = parse_assignment("secret.other=abc").expect_err("no such attribute");
        let long = "abc".repeat(20_000);
        let too_long = refusal(plan(&memory(), &[node("n1")], &parsed(&[&format!("bmcpass={long}")])));
        let hidden = refusal(plan(&memory(), &[node("n1")], &parsed(&["bmcpass=********"])));
        for error in [format!("{unknown} {unknown:?}"), too_long, hidden] {
            assert!(!error.contains("abc"), "{error}");
        }
    }

    #[test]
    fn a_plan_changes_every_target_and_skips_unchanged_values() {
        let memory = memory();
        let first = plan(&memory, &[node("n1"), node("n2")], &parsed(&["location.u=1"])).expect("a plan");
        assert_eq!(first, [change(node("n1"), "location.u", Some("1")), change(node("n2"), "location.u", Some("1"))]);
        let again = plan(&memory, &[node("n1")], &parsed(&["groups=rack1,gpu", "location.u="])).expect("a plan");
        assert_eq!(again, [change(node("n1"), "location.u", Some(""))]);
    }

    #[test]
    fn one_bad_value_refuses_the_whole_plan_and_is_reported() {
        let memory = memory();
        let bad = parsed(&["location.u=1", "console.logging=loud"]);
        assert_eq!(
            refusal(plan(&memory, &[node("n1")], &bad)),
            "node n1, console.logging: \"loud\" must be one of full, memory, interactive, none"
        );
        let fine = parsed(&["location.u=1"]);
        assert_eq!(refusal(plan(&memory, &[node("n1"), node("m2")], &fine)), "node m2: not defined");
        assert!(plan(&memory, &[group(EVERYTHING)], &fine).is_ok());
    }

    #[test]
    fn groups_can_be_prepended_and_removed() {
        let memory = memory();
        for (text, list) in [
            ("groups,=rack2", Some("rack2,rack1,gpu")),
            ("groups,=gpu", Some("gpu,rack1")),
            ("groups^=rack1", Some("gpu")),
            ("groups^=rack1,gpu", None),
            ("groups=rack2,everything,rack2", Some("rack2")),
            ("groups=", None),
        ] {
            let changes = plan(&memory, &[node("n1")], &parsed(&[text])).expect(text);
            assert_eq!(changes, [change(node("n1"), GROUPS, list)], "{text}");
        }
        assert_eq!(plan(&memory, &[node("n1")], &parsed(&["groups^=rack2"])), Ok(vec![]));
    }

    #[test]
    fn a_group_must_exist_to_be_joined_or_left() {
        let memory = memory();
        for text in ["groups=rack1,rack3", "groups,=rack3", "groups^=rack3"] {
            assert_eq!(
                refusal(plan(&memory, &[node("n1")], &parsed(&[text]))),
                "node n1, groups: group rack3 not found"
            );
        }
        assert_eq!(
            refusal(plan(&memory, &[group("gpu")], &parsed(&["groups=rack1"]))),
            "group gpu, groups: only nodes can belong to groups"
        );
    }

    #[test]
    fn assignments_of_one_command_build_on_one_another() {
        let memory = memory();
        let both = parsed(&["groups=rack2", "groups,=gpu", "net.hostname,=b", "net.hostname,=a"]);
        let changes = plan(&memory, &[node("n1")], &both).expect("a plan");
        assert_eq!(
            changes,
            [change(node("n1"), GROUPS, Some("gpu,rack2")), change(node("n1"), "net.hostname", Some("a,b"))]
        );
    }

    #[test]
    fn clearing_takes_a_name_or_a_pattern() {
        let mut memory = memory();
        let set = parsed(&["net.a.mtu=1500", "net.b.mtu=9000", "custom.x=3"]);
        let changes = plan(&memory, &[node("n1")], &set).expect("a plan");
        memory.apply(&changes);
        let clear = |text| plan(&memory, &[node("n1")], &[parse_clear(text).expect(text)]);

        assert_eq!(clear("custom.x"), Ok(vec![change(node("n1"), "custom.x", None)]));
        assert_eq!(clear("location.u"), Ok(vec![]));
        assert_eq!(
            clear("net.*"),
            Ok(vec![change(node("n1"), "net.a.mtu", None), change(node("n1"), "net.b.mtu", None)])
        );
        assert_eq!(clear("*").expect("a plan").len(), 3, "groups and presence stay");
        assert_eq!(refusal(clear("location.rak")), "location.rak: unknown attribute; did you mean location.rack?");
        assert!(parse_clear("!present").is_err() && parse_clear("a b").is_err());
    }

    #[test]
    fn defining_an_existing_name_is_rejected() {
        let memory = memory();
        assert_eq!(refusal(plan_define(&memory, &[node("n3"), node("n1")], &[])), "node n1: already defined");
        assert_eq!(refusal(plan_define(&memory, &[group(EVERYTHING)], &[])), "group everything: already defined");
        let changes = plan_define(&memory, &[node("n3")], &parsed(&["groups=gpu"])).expect("a plan");
        assert_eq!(changes, [change(node("n3"), PRESENT, Some("1")), change(node("n3"), GROUPS, Some("gpu"))]);
    }

    #[test]
    fn removing_clears_everything_and_empties_lists() {
        let mut memory = memory();
        let changes = plan_remove(&memory, &[group("rack1"), node("n2")]).expect("a plan");
        assert_eq!(changes[0], change(node("n1"), GROUPS, Some("gpu")));
        memory.apply(&changes);

        assert_eq!(memory.nodes.len(), 1);
        assert_eq!(memory.groups.len(), 2);
        assert!(changes.contains(&change(node("n2"), GROUPS, None)), "a new n2 must not inherit the old one's groups");
        assert_eq!(refusal(plan_remove(&memory, &[group("rack1")])), "group rack1: not defined");
        assert_eq!(
            refusal(plan_remove(&memory, &[group(EVERYTHING)])),
            "group everything: this built-in group cannot be removed or renamed"
        );
    }

    #[test]
    fn a_manager_must_be_a_member_and_an_unknown_candidate_is_a_warning() {
        let members = ["mgt1", "mgt2"].map(|name| MemberName::new(name).expect("a name")).into();
        let check = |text| {
            let changes = plan(&memory(), &[node("n1")], &parsed(&[text])).expect("a plan");
            check_managers(&changes, &members)
        };
        assert_eq!(check("collective.manager=mgt1"), Ok(vec![]));
        assert_eq!(check("collective.manager="), Ok(vec![]));
        assert_eq!(
            check("collective.manager=mgt3").expect_err("no member").to_string(),
            "node n1, collective.manager: member mgt3 not found"
        );
        assert_eq!(
            check("collective.managercandidates=mgt[1-3]"),
            Ok(vec!["collective.managercandidates: mgt3 is not a member".to_owned()])
        );
        let unreadable = plan(&memory(), &[node("n1")], &parsed(&["collective.managercandidates=mgt[1"]));
        assert!(refusal(unreadable).starts_with("node n1, collective.managercandidates: "));
    }
}
