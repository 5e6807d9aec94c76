//! Preconditions: a request that was derived from an earlier read runs only if nobody has written those values since.
//!
//! An undo is planned from the history before it has the write lock, and a user may take long to confirm it. Its
//! precondition is checked under the lock.

use aws_lc_rs::digest::{Context, SHA256};
use collective_nodes::attributes::PRESENT;
use collective_nodes::schema;

use super::internal_keys::MOVED;
use super::key::{Entity, first_eight};
use super::read_map::Values;

/// The start of the text of a precondition that covers no attributes.
const NAME_ONLY: &str = "name-of-";

/// Nodes and groups, each with a list of its attributes. An empty list means all attributes.
type Scope = Vec<(Entity, Vec<String>)>;

/// The versions that some values had when they were read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Precondition {
    scope: Scope,
    digest: u64,
}

impl Precondition {
    /// Creates the condition that these attributes stay as they are. An empty list stands for all attributes.
    pub fn new(values: &Values, scope: Scope) -> Self {
        Self { digest: digest(values, &scope), scope }
    }

    /// Returns the condition that a whole node or group stays as it is, as a text for clients. It is valid on every
    /// member.
    pub fn text_for(values: &Values, entity: &Entity) -> String {
        text_of(values, entity, Vec::new())
    }

    /// Like [`Self::text_for`], for the condition that a name keeps standing for the same node or group.
    pub fn text_for_name(values: &Values, entity: &Entity) -> String {
        format!("{NAME_ONLY}{}", text_of(values, entity, vec![PRESENT.to_owned()]))
    }

    /// Returns a hash that changes when an attribute of a node or group is written, but not when nodes join the group.
    pub fn digest_of_attributes(values: &Values, entity: &Entity) -> u64 {
        let names = values.entity(entity).into_iter().flatten().map(|(name, _)| name);
        let mut context = Context::new(&SHA256);
        hash_versions(
            &mut context,
            values,
            entity,
            names.filter(|name| !schema::is_internal(name) || *name == PRESENT),
        );
        u64::from_be_bytes(first_eight(context.finish().as_ref()))
    }

    /// Parses the result of [`Self::text_for`] or [`Self::text_for_name`].
    pub fn parse(text: &str) -> Option<Self> {
        let (text, attributes) = match text.strip_prefix(NAME_ONLY) {
            Some(rest) => (rest, vec![PRESENT.to_owned()]),
            None => (text, Vec::new()),
        };
        let (subject, digest) = text.rsplit_once('/')?;
        let entity = match subject.split_once('/')? {
            ("node", name) => Entity::Node(name.parse().ok()?),
            ("group", name) => Entity::Group(name.parse().ok()?),
            _ => return None,
        };
        Some(Self { scope: vec![(entity, attributes)], digest: u64::from_str_radix(digest, 16).ok()? })
    }

    /// Returns whether the values still have the same versions.
    pub fn holds(&self, values: &Values) -> bool {
        digest(values, &self.scope) == self.digest
    }
}

fn text_of(values: &Values, entity: &Entity, attributes: Vec<String>) -> String {
    let kind = if matches!(entity, Entity::Group(_)) { "group" } else { "node" };
    format!("{kind}/{}/{:016x}", entity.name(), digest(values, &[(entity.clone(), attributes)]))
}

fn digest(values: &Values, scope: &[(Entity, Vec<String>)]) -> u64 {
    let mut context = Context::new(&SHA256);
    for (entity, attributes) in scope {
        let is_covered = |name: &str| {
            if attributes.is_empty() {
                !schema::is_internal(name) || name == MOVED
            } else {
                attributes.iter().any(|attribute| attribute == name)
            }
        };
        let names = values.entity(entity).into_iter().flatten().map(|(name, _)| name);
        hash_versions(&mut context, values, entity, names.filter(|name| is_covered(name) || *name == PRESENT));
    }
    u64::from_be_bytes(first_eight(context.finish().as_ref()))
}

/// Hashes the IDs of the visible versions. It depends on no value, so it reveals no secret.
fn hash_versions<'a>(context: &mut Context, values: &Values, entity: &Entity, names: impl Iterator<Item = &'a str>) {
    let id = values.id(entity);
    for name in names {
        if let Some(version) = values.versions(&id, name).next_back() {
            context.update(id.key(name).as_bytes());
            context.update(&version.op.actor.0);
            context.update(&version.op.counter.to_be_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use collective_types::time::WallTime;

    use super::*;
    use crate::{Documents, Put};
    use collective_types::identity::Actor;

    #[test]
    fn only_writes_within_its_scope_break_a_precondition() {
        let node = Entity::Node("n1".parse().expect("a name"));
        let mut documents = Documents::new();
        let mut write = |attribute: &str, value: Option<&str>| {
            let put = Put { entity: node.clone(), attribute: attribute.into(), value: value.map(str::to_owned) };
            let written = documents.write(&[put], Actor([1; 16]), WallTime(0)).expect("valid");
            documents.durable(&written.changes[0].id);
            documents.values().clone()
        };
        let mut values = write(PRESENT, Some("1"));
        for (attribute, value, expected) in [
            ("!state/power", Some("on"), [true, true, true]),
            ("custom.b", Some("1"), [false, true, true]),
            ("custom.a", Some("1"), [false, false, true]),
            ("custom.a", None, [false, false, true]),
            (PRESENT, None, [false, false, false]),
        ] {
            let whole = Precondition::parse(&Precondition::text_for(&values, &node)).expect("valid");
            let part = Precondition::new(&values, vec![(node.clone(), vec!["custom.a".to_owned()])]);
            let name = Precondition::parse(&Precondition::text_for_name(&values, &node)).expect("valid");
            values = write(attribute, value);
            assert_eq!([whole, part, name].map(|it| it.holds(&values)), expected, "{attribute}={value:?}");
        }
    }

    #[test]
    fn a_joining_node_breaks_the_precondition_of_a_group_but_keeps_the_digest_of_its_attributes() {
        let group = Entity::Group("rack1".parse().expect("a name"));
        let mut documents = Documents::new();
        for (attribute, holds, keeps_digest) in
            [(PRESENT, false, false), ("custom.a", false, false), (MOVED, false, true), ("!state/power", true, true)]
        {
            let whole = Precondition::parse(&Precondition::text_for(documents.values(), &group)).expect("valid");
            let part = Precondition::new(documents.values(), vec![(group.clone(), vec!["custom.b".to_owned()])]);
            let digest = Precondition::digest_of_attributes(documents.values(), &group);
            let put = Put::new(group.clone(), attribute, Some("1".to_owned()));
            let written = documents.write(&[put], Actor([1; 16]), WallTime(0)).expect("valid");
            documents.durable(&written.changes[0].id);
            let values = documents.values();
            assert_eq!((whole.holds(values), part.holds(values)), (holds, attribute != PRESENT), "{attribute}");
            assert_eq!(Precondition::digest_of_attributes(values, &group) == digest, keeps_digest, "{attribute}");
        }
    }

    #[test]
    fn a_precondition_holds_only_on_members_that_have_the_same_version() {
        let node = Entity::Node("n1".parse().expect("a name"));
        let member = |author: u8, attribute: &str, values: &[&str]| {
            let mut documents = Documents::new();
            for (attribute, value) in [(PRESENT, "1")].into_iter().chain(values.iter().map(|value| (attribute, *value)))
            {
                let put = Put::new(node.clone(), attribute, Some(value.to_owned()));
                let written = documents.write(&[put], Actor([author; 16]), WallTime(0)).expect("valid");
                documents.durable(&written.changes[0].id);
            }
            documents.values().clone()
        };
        let precondition = Precondition::new(&member(1, "custom.a", &["1"]), vec![(node.clone(), Vec::new())]);
        assert!(precondition.holds(&member(1, "custom.a", &["1"])));
        assert!(!precondition.holds(&member(2, "custom.a", &["1"])));
        assert!(!precondition.holds(&member(1, "custom.b", &["1"])));
        assert!(!precondition.holds(&member(1, "custom.a", &["1", "2", "1"])));
    }
}
