//! Validates values that depend on other values (expressions, and the noderanges of dynamic groups), and rejects
//! cycles.

use std::rc::Rc;
use std::sync::Arc;

use collective_types::name::GroupName;

use super::super::cycles::{find_cycle, find_invalid_path};
use super::super::derived::may_be_derived;
use super::super::inheritance::listed;
use super::super::{AttributeError, EVERYTHING, GROUPS, NODERANGE, Owner, Problem, Source};
use super::{Draft, excerpt};
use crate::expression::{Expression, has_braces};
use crate::{noderange, schema, secrets};

/// A value that may depend on itself: its owner, its attribute, and the expression.
pub(super) type Derived = (Owner, Arc<str>, Rc<Expression>);

impl<S: Source> Draft<'_, S> {
    /// Checks a value and returns the expression in it.
    pub(super) fn check_value(
        &mut self,
        entity: &Owner,
        attribute: &str,
        value: &str,
    ) -> Result<Option<Rc<Expression>>, AttributeError> {
        let expression = if may_be_derived(attribute) { self.read(entity, attribute, value)? } else { None };
        let wrong = |rule| {
            AttributeError::at(
                entity,
                attribute,
                Problem::Value { value: excerpt(secrets::shown(attribute, value)), rule },
            )
        };
        let check = if self.is_restoring { schema::check_restored } else { schema::check_value };
        check(attribute, value).map_err(wrong).map(|()| expression)
    }

    fn read(&mut self, entity: &Owner, attribute: &str, value: &str) -> Result<Option<Rc<Expression>>, AttributeError> {
        if !has_braces(value) {
            return Ok(None);
        }
        if let Some(known) = self.expressions.get(value) {
            return Ok(known.clone());
        }
        let read = match Expression::parse(value) {
            // Other tools use braces for various purposes, so an inventory is accepted unchanged.
            Err(_) if self.is_restoring => None,
            Err(error) => return Err(AttributeError::at(entity, attribute, Problem::Expression(Box::new(error)))),
            Ok(expression) => expression.map(Rc::new),
        };
        self.expressions.insert(value.to_owned(), read.clone());
        Ok(read)
    }

    /// Makes a group dynamic, with the nodes of a noderange.
    pub(super) fn set_noderange(&mut self, entity: &Owner, value: &str) -> Result<(), AttributeError> {
        let misplaced = |why| Err(AttributeError::at(entity, NODERANGE, Problem::Misplaced(why)));
        match entity {
            Owner::Node(_) => return misplaced("only groups can have a noderange"),
            Owner::Group(group) if group.as_str() == EVERYTHING => {
                return misplaced("this built-in group always contains all nodes");
            }
            Owner::Group(_) => {}
        }
        if value.is_empty() {
            self.put(entity, NODERANGE, None);
            return Ok(());
        }
        noderange::parse(value).map_err(|error| AttributeError::at(entity, NODERANGE, error.into()))?;
        let stored = entity.all_own(self.source).map(|(name, _)| name.to_owned());
        let changed = self.changed.get(entity).into_iter().flatten().map(|(name, _)| name.to_string());
        let mut names = stored.chain(changed).filter(|name| name != NODERANGE && !schema::is_internal(name));
        if names.any(|name| self.own(entity, &name).is_some()) {
            return misplaced(
                "a group with attributes cannot be made dynamic, because its nodes would not inherit them",
            );
        }
        self.put(entity, NODERANGE, Some(value.to_owned()));
        Ok(())
    }

    /// Refuses an operation that is impossible for a dynamic group.
    pub(super) fn check_not_dynamic(&self, group: &Owner, why: &'static str) -> Result<(), AttributeError> {
        let is_dynamic =
            matches!(group, Owner::Group(_)) && self.own(group, NODERANGE).is_some_and(|text| !text.is_empty());
        if is_dynamic { Err(AttributeError::on(group, Problem::Misplaced(why))) } else { Ok(()) }
    }

    /// Refuses values that would depend on themselves.
    pub(super) fn check_circles(&self) -> Result<(), AttributeError> {
        for (entity, attribute, expression) in &self.derived {
            let next = |name: &str| -> Vec<String> {
                if name == &**attribute {
                    return expression.attributes().into_iter().map(str::to_owned).collect();
                }
                let text = self.holds(entity, name).filter(|text| text.contains('{'));
                let other = text.and_then(|text| Expression::parse(text).ok().flatten());
                other.map_or_else(Vec::new, |other| other.attributes().into_iter().map(str::to_owned).collect())
            };
            if let Some(names) = find_cycle(attribute, &next) {
                return Err(AttributeError::at(entity, attribute, Problem::Loop(names)));
            }
        }
        let next = |name: &str| -> Vec<String> {
            let group = GroupName::new(name).map(Owner::Group);
            let text = group.as_ref().ok().and_then(|group| self.own(group, NODERANGE));
            text.and_then(|text| noderange::parse(text).ok()).map_or_else(Vec::new, |parsed| parsed.words())
        };
        let changed = self.changed.iter().filter(|(_, attributes)| attributes.contains_key(NODERANGE));
        for (entity, _) in changed {
            if let Owner::Group(group) = entity
                && let Some(names) = find_invalid_path(group.as_str(), &next)
            {
                let problem = if names.first() == names.last() { Problem::Loop(names) } else { Problem::TooDeep };
                return Err(AttributeError::at(entity, NODERANGE, problem));
            }
        }
        Ok(())
    }

    /// Returns the value of an attribute that would apply after the changes.
    fn holds(&self, entity: &Owner, attribute: &str) -> Option<&str> {
        self.own(entity, attribute).or_else(|| {
            let groups = match entity {
                Owner::Node(_) => listed(self.own(entity, GROUPS).unwrap_or_default()),
                Owner::Group(_) => Vec::new(),
            };
            let groups = groups.into_iter().chain(GroupName::new(EVERYTHING)).map(Owner::Group);
            groups.into_iter().find_map(|group| self.own(&group, attribute))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::testing::{Memory, group, node};
    use super::super::{parse_assignment, plan, plan_define};
    use super::*;

    fn refusal(memory: &Memory, target: &Owner, texts: &[&str]) -> String {
        let parsed: Vec<_> = texts.iter().map(|text| parse_assignment(text).expect(text)).collect();
        plan(memory, std::slice::from_ref(target), &parsed).expect_err("a refusal").to_string()
    }

    fn set(memory: &mut Memory, target: Owner, texts: &[&str]) {
        let parsed: Vec<_> = texts.iter().map(|text| parse_assignment(text).expect(text)).collect();
        let plan = if target.exists(memory) { plan } else { plan_define };
        let changes = plan(memory, &[target], &parsed).expect("a plan");
        memory.apply(&changes);
    }

    #[test]
    fn an_expression_is_checked_when_it_is_set() {
        let mut memory = Memory::default();
        set(&mut memory, node("n1"), &["location.u={n1}", "console.logging={custom.log}", "custom.json={\"a\": [1]}"]);
        assert_eq!(
            refusal(&memory, &node("n1"), &["location.u={n1+}"]),
            "node n1, location.u: column 5: expected a name, a number or quoted text\n  {n1+}\n      ^"
        );
        assert!(
            refusal(&memory, &node("n1"), &["collective.manager={node}", "groups={node}"])
                .contains("group {node} not found")
        );
    }

    #[test]
    fn a_circular_expression_is_rejected_with_its_path() {
        let mut memory = Memory::default();
        set(&mut memory, group("rack1"), &["location.row={location.rack}"]);
        set(&mut memory, node("n1"), &["groups=rack1", "location.rack={location.u}"]);
        assert_eq!(
            refusal(&memory, &node("n1"), &["location.u={location.row+1}"]),
            "node n1, location.u: circular reference: location.u -> location.row -> location.rack -> location.u"
        );
        assert!(refusal(&memory, &node("n1"), &["custom.a={custom.a}"]).ends_with("custom.a -> custom.a"));
        assert!(
            refusal(&memory, &node("n1"), &["custom.a={custom.b}", "custom.b={custom.a}"])
                .contains("circular reference")
        );
        set(&mut memory, node("n1"), &["location.rack=1", "location.u={location.row+1}"]);
    }

    #[test]
    fn a_dynamic_group_has_only_a_noderange() {
        let mut memory = Memory::default();
        set(&mut memory, group("all-of-rack1"), &["noderange=location.rack=1"]);
        set(&mut memory, group("own"), &["location.rack=1"]);
        set(&mut memory, node("n1"), &["groups=own"]);
        for (target, text, refused) in [
            (node("n1"), "noderange=n1", "node n1, noderange: only groups can have a noderange"),
            (
                group("everything"),
                "noderange=n1",
                "group everything, noderange: this built-in group always contains all nodes",
            ),
            (
                group("own"),
                "noderange=n1",
                "group own, noderange: a group with attributes cannot be made dynamic, because its nodes would \
                 not inherit them",
            ),
            (
                group("all-of-rack1"),
                "location.rack=2",
                "group all-of-rack1: a dynamic group (defined by a noderange) cannot have attributes",
            ),
            (
                node("n1"),
                "groups,=all-of-rack1",
                "group all-of-rack1: nodes cannot be added to a dynamic group (defined by a noderange)",
            ),
            (
                group("all-of-rack1"),
                "noderange=n1,all-of-rack1",
                "group all-of-rack1, noderange: circular reference: all-of-rack1 -> all-of-rack1",
            ),
        ] {
            assert_eq!(refusal(&memory, &target, &[text]), refused);
        }
        assert!(refusal(&memory, &group("all-of-rack1"), &["noderange=n[1"]).contains("unclosed bracket"));
        set(&mut memory, group("all-of-rack1"), &["noderange="]);
        assert_eq!(memory.groups[&GroupName::new("all-of-rack1").expect("a name")].get("noderange"), None);
    }

    #[test]
    fn groups_nest_up_to_the_limit_in_whatever_order_they_are_defined_or_evaluated() {
        let mut memory = Memory::default();
        set(&mut memory, node("n1"), &[]);
        set(&mut memory, node("n2"), &[]);
        set(&mut memory, group("g1"), &["noderange=n1"]);
        for level in 2..=noderange::NESTING_MAX {
            set(&mut memory, group(&format!("g{level}")), &[&format!("noderange=@g{}", level - 1)]);
        }
        let expand = |memory: &Memory, text| {
            noderange::expand(&noderange::parse(text).expect(text), &crate::attributes::Nodes::new(memory))
        };
        assert_eq!(expand(&memory, "@g64"), Ok(vec!["n1".to_owned()]));
        set(&mut memory, group("g0"), &["noderange=n2"]);
        assert!(refusal(&memory, &group("g0"), &["noderange=@g64"]).contains("nested more than 64 deep"));
        set(&mut memory, group("g1"), &["noderange=@g0"]);
        for text in ["@g64", "@g30,@g63,@g64"] {
            assert_eq!(expand(&memory, text).expect_err(text).problem, noderange::NoderangeProblem::TooDeep);
        }
        assert_eq!(expand(&memory, "@g30,@g63"), Ok(vec!["n2".to_owned()]));
    }

    #[test]
    fn one_dynamic_group_cannot_combine_any_number_of_large_ones() {
        let mut memory = Memory::default();
        let name = |number| collective_types::name::NodeName::new(&format!("n{number}")).expect("a name");
        memory.nodes.extend((0..10_000).map(|number| (name(number), Default::default())));
        let mut define = |name: String, range: String| {
            memory.groups.insert(GroupName::new(&name).expect("a name"), [(NODERANGE.to_owned(), range)].into());
        };
        for rack in 1..=22 {
            (1..=49).for_each(|number| define(format!("r{rack}g{number}"), EVERYTHING.to_owned()));
            define(format!("rack{rack}"), format!("r{rack}g[1-49]"));
        }
        define("most".to_owned(), "rack[1-22]".to_owned());

        let nodes = crate::attributes::Nodes::new(&memory);
        let count = |text| nodes.select(&noderange::parse(text).expect(text)).map(|found| found.len());

        assert!(count("most").is_err());
        assert_eq!(count("rack22"), Ok(10_000), "the other groups are forgotten");
    }

    #[test]
    fn groups_that_all_match_one_another_fail_quickly() {
        let mut memory = Memory::default();
        set(&mut memory, node("n1"), &[]);
        (0..20).for_each(|number| set(&mut memory, group(&format!("g{number}")), &["noderange=groups=~g[0-9]"]));
        let found =
            noderange::expand(&noderange::parse("@g0").expect("a group"), &crate::attributes::Nodes::new(&memory));
        assert_eq!(found.expect_err("20! orders").problem, noderange::NoderangeProblem::Entangled);
    }
}
