//! Stores the setting of monitors: on the static groups that a noderange names, and else on its nodes.
//!
//! A node's own value takes precedence over that of any group, and would stay when the node moves to another one. So
//! the nodes of a group that was written lose their own values, unless they would then inherit a different setting.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{AttributeValue, Done, EntityAttributes, Note, Notes, Target, Wait, call};
use collective_nodes::attributes::{EVERYTHING, GROUPS, NODERANGE, listed};
use collective_nodes::noderange;
use collective_nodes::schema::MONITOR_OFF;
use collective_types::name::{GroupName, NodeName};

use crate::context::{Context, Failure};
use crate::format::fold_for_people;
use crate::noderanges::expand;
use crate::render::shortened;
use crate::timeouts::MANY_TIMEOUT;

/// One value for the attributes of several monitors.
pub(super) struct Setting {
    pub(super) names: Vec<String>,
    /// An interval, or `off`.
    pub(super) value: String,
}

/// A static group that the noderange names.
struct NamedGroup {
    name: GroupName,
    /// Its nodes that get the setting.
    nodes: Vec<NodeName>,
    /// Its nodes that must not be polled, because they are not machines.
    spared: Vec<NodeName>,
}

/// The attributes to change on a node or group.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Edit {
    assignments: Vec<String>,
    clear: Vec<String>,
}

impl Setting {
    /// Applies the setting to `nodes`, which are those of the noderange `typed` without the skipped ones.
    pub(super) fn apply(&self, cx: &mut Context<'_, '_>, typed: &str, nodes: &str) -> Result<Done, Failure> {
        let target = Target::Nodes(nodes.to_owned());
        let mut done = Done::default();
        let groups = self.named_groups(cx, typed, &mut done.notes)?;
        if !groups.is_empty() {
            // No group is changed if the command fails for one of the nodes.
            cx.call(call::SetAttributes { dry_run: true, ..self.edit().request(target.clone()) }, MANY_TIMEOUT)?;
            cx.confirm_change(|_| Ok(None))?;
        }

        let mut written = Vec::new();
        for group in groups {
            match self.write_group(cx, &group, &mut done) {
                Ok(()) => {
                    done.notes.push(format!("nodes that are added to {} later inherit this setting", group.name));
                    written.push(group);
                }
                // Rights for some nodes, or the quorum of a site, may not be enough to change a group.
                Err(Failure::Refused(refusal)) => {
                    let warning = Note::caution(format!(
                        "this applies only to the present nodes of {}: {}",
                        group.name, refusal.message
                    ));
                    cx.note(&warning)?;
                    done.notes.push(warning);
                }
                Err(failure) => return Err(failure),
            }
        }

        if written.is_empty() {
            self.edit().write(cx, target, &mut done)?;
        } else {
            self.align_nodes(cx, target, &written, &mut done)?;
        }
        Ok(done)
    }

    fn edit(&self) -> Edit {
        let assignments = self.names.iter().map(|name| format!("{name}={}", self.value)).collect();
        Edit { assignments, clear: Vec::new() }
    }

    /// Returns the static groups of a noderange that is a union of names. Adds a note if it is something else.
    fn named_groups(
        &self,
        cx: &mut Context<'_, '_>,
        range: &str,
        notes: &mut Notes,
    ) -> Result<Vec<NamedGroup>, Failure> {
        let Some(words) = noderange::parse(range).ok().and_then(|parsed| parsed.united_words()) else {
            notes.push("this applies only to the nodes that the noderange selects now".to_owned());
            return Ok(Vec::new());
        };
        let all_groups = cx.call(call::GroupAttributes { stale: true }, MANY_TIMEOUT)?.nodes;

        let mut groups = Vec::new();
        for word in words {
            let name = word.trim_start_matches('@');
            let stored = all_groups.iter().find(|group| group.node == name);
            if stored.is_none() && ![EVERYTHING, "all"].contains(&name) {
                continue;
            }
            let selected = expand(cx, &word)?;
            // A node takes precedence over a group of the same name.
            if selected.nodes.iter().any(|node| node.as_str() == word) {
                continue;
            }
            if stored.and_then(|group| value_of(group, NODERANGE)).is_some_and(|text| !text.is_empty()) {
                notes.push(Note::notice(format!(
                    "{name} is a dynamic group, so this applies only to its present nodes"
                )));
                continue;
            }
            let Ok(name) = GroupName::new(if stored.is_some() { name } else { EVERYTHING }) else { continue };
            let spared = if self.value == MONITOR_OFF { Vec::new() } else { selected.not_machines };
            let nodes = selected.nodes.into_iter().filter(|node| !spared.contains(node)).collect();
            groups.push(NamedGroup { name, nodes, spared });
        }
        Ok(groups)
    }

    fn write_group(&self, cx: &mut Context<'_, '_>, group: &NamedGroup, done: &mut Done) -> Result<(), Failure> {
        // Nodes such as virtual IPs ignore the monitors of `everything`, but would inherit those of any other group.
        if group.name.as_str() != EVERYTHING && !group.spared.is_empty() {
            let target = Target::Nodes(noderange::fold(group.spared.iter().map(NodeName::as_str)));
            let request = call::Attributes { target, names: self.names.clone(), blame: false, stale: false };
            for node in cx.call(request, MANY_TIMEOUT)?.nodes {
                let unpolled = node.attributes.iter().filter(|(_, found)| would_start_polling(found));
                let assignments = unpolled.map(|(name, _)| format!("{name}={MONITOR_OFF}")).collect();
                Edit { assignments, clear: Vec::new() }.write(cx, Target::Nodes(node.node), done)?;
            }
        }
        self.edit().write(cx, Target::Group(group.name.clone()), done)
    }

    /// Lets the nodes of the groups that were written inherit the setting, and sets it on those that would not.
    fn align_nodes(
        &self,
        cx: &mut Context<'_, '_>,
        target: Target,
        written: &[NamedGroup],
        done: &mut Done,
    ) -> Result<(), Failure> {
        let groups = cx.call(call::GroupAttributes { stale: false }, MANY_TIMEOUT)?.nodes;
        let groups: BTreeMap<_, _> = groups.iter().map(|group| (group.node.as_str(), group)).collect();
        let names = self.names.iter().cloned().chain([GROUPS.to_owned()]).collect();
        let nodes = cx.call(call::Attributes { target, names, blame: false, stale: false }, MANY_TIMEOUT)?.nodes;
        let members: BTreeSet<_> = written.iter().flat_map(|group| &group.nodes).map(NodeName::as_str).collect();

        let mut edits: BTreeMap<Edit, Vec<&str>> = BTreeMap::new();
        let mut overridden = Vec::new();
        for node in &nodes {
            let is_member = members.contains(node.node.as_str());
            let edit = if is_member { self.edit_of_member(node, &groups) } else { self.edit() };
            if is_member && !edit.assignments.is_empty() {
                overridden.push(node.node.as_str());
            }
            edits.entry(edit).or_default().push(&node.node);
        }
        for (edit, nodes) in edits {
            edit.write(cx, Target::Nodes(noderange::fold(nodes)), done)?;
        }

        if !overridden.is_empty() {
            let nodes = shortened(&fold_for_people(overridden));
            done.notes.push(format!("the setting is also stored on {nodes}, because another group would override it"));
        }
        if written.iter().any(|group| group.name.as_str() == EVERYTHING) {
            done.notes.extend(self.warn_about_overrides(&groups));
        }
        Ok(())
    }

    /// Returns what a node needs so that the setting of its group applies to it.
    fn edit_of_member(&self, node: &EntityAttributes, groups: &BTreeMap<&str, &EntityAttributes>) -> Edit {
        let lineage = listed(value_of(node, GROUPS).unwrap_or_default());
        let mut edit = Edit::default();
        for name in &self.names {
            let mut in_order = lineage.iter().map(GroupName::as_str).chain([EVERYTHING]);
            let inherited = in_order.find_map(|group| value_of(groups.get(group)?, name));
            if inherited != Some(&self.value) {
                edit.assignments.push(format!("{name}={}", self.value));
            } else if attribute_of(node, name).is_some_and(is_own) {
                edit.clear.push(name.clone());
            }
        }
        edit
    }

    /// Names the groups whose own monitors take precedence over those of `everything` for later nodes.
    fn warn_about_overrides(&self, groups: &BTreeMap<&str, &EntityAttributes>) -> Option<Note> {
        let mut overriding = Vec::new();
        for (name, group) in groups {
            if self.names.iter().any(|monitor| value_of(group, monitor).is_some_and(|own| own != self.value)) {
                overriding.push(*name);
            }
        }
        if overriding.is_empty() {
            return None;
        }
        let groups = noderange::fold(overriding);
        Some(Note::notice(format!(
            "later nodes of {groups} inherit another setting; to change it, repeat the command for {groups}"
        )))
    }
}

impl Edit {
    fn request(self, target: Target) -> call::SetAttributes {
        let Self { assignments, clear } = self;
        call::SetAttributes { target, assignments, clear, wait: Wait::Majority, dry_run: false, yes: true }
    }

    /// Makes the change, unless it is empty, and adds its outcome to that of the command.
    fn write(self, cx: &mut Context<'_, '_>, target: Target, done: &mut Done) -> Result<(), Failure> {
        if self == Self::default() {
            return Ok(());
        }
        let outcome = cx.call(self.request(target), MANY_TIMEOUT)?;
        done.changed = done.changed.max(outcome.changed);
        done.change = outcome.change.or(done.change.take());
        done.changes.extend(outcome.changes);
        done.notes.extend(outcome.notes.warnings());
        Ok(())
    }
}

fn attribute_of<'a>(owner: &'a EntityAttributes, name: &str) -> Option<&'a AttributeValue> {
    owner.attributes.iter().find(|(attribute, _)| attribute.as_str() == name).map(|(_, found)| found)
}

fn value_of<'a>(owner: &'a EntityAttributes, name: &str) -> Option<&'a str> {
    attribute_of(owner, name)?.value.as_deref()
}

const fn is_own(found: &AttributeValue) -> bool {
    found.inherited_from.is_none() && (found.value.is_some() || found.expression.is_some())
}

/// Returns whether a node that is not a machine is not polled now, but would be with an interval on its group.
fn would_start_polling(found: &AttributeValue) -> bool {
    match &found.inherited_from {
        Some(group) => group.as_str() == EVERYTHING || found.value.as_deref() == Some(MONITOR_OFF),
        None => !is_own(found),
    }
}
