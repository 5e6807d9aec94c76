//! Implements the `Source` trait of `collective-nodes` for the database: the values of existing nodes and groups,
//! including the internal keys.

use collective_nodes::attributes::{self, PRESENT, Rows, Source};
use collective_types::name::{GroupName, NodeName};

use super::read_map::Near;
use super::{Documents, Entity, Row, Values};

impl<'a> attributes::Row<'a> for Row<'a> {
    type Near = Near<'a>;

    fn get(&self, attribute: &str) -> Option<&'a str> {
        Row::get(*self, attribute)
    }

    fn get_near(&self, attribute: &str, last: &mut Near<'a>) -> Option<&'a str> {
        Row::get_near(*self, attribute, last)
    }

    fn each(&self, show: &mut dyn FnMut(&'a str, &'a str)) {
        self.iter().for_each(|(name, value)| show(name, value));
    }
}

/// The implementation is the same for the database and for a snapshot of its values.
macro_rules! source {
    ($documents:ty, $values:expr) => {
        impl Source for $documents {
            type Row<'a>
                = Row<'a>
            where
                Self: 'a;

            fn rows(&self) -> Rows<'_, Row<'_>> {
                Box::new(Values::rows($values(self)))
            }

            fn may_have_attribute(&self, is_wanted: &dyn Fn(&str) -> bool) -> bool {
                $values(self).attribute_names().any(is_wanted)
            }

            fn node_exists(&self, node: &NodeName) -> bool {
                self.get(&Entity::Node(node.clone()), PRESENT).is_some()
            }

            fn was_removed(&self, node: &NodeName) -> bool {
                $values(self).is_last_holder_removed(node)
            }

            fn group_exists(&self, group: &GroupName) -> bool {
                self.get(&Entity::Group(group.clone()), PRESENT).is_some()
            }

            fn node_attribute(&self, node: &NodeName, attribute: &str) -> Option<&str> {
                self.get(&Entity::Node(node.clone()), attribute)
            }

            fn group_attribute(&self, group: &GroupName, attribute: &str) -> Option<&str> {
                self.get(&Entity::Group(group.clone()), attribute)
            }

            fn node_attributes<'a>(&'a self, node: &NodeName) -> Box<dyn Iterator<Item = (&'a str, &'a str)> + 'a> {
                Box::new(self.entity(&Entity::Node(node.clone())).into_iter().flatten())
            }

            fn group_attributes<'a>(&'a self, group: &GroupName) -> Box<dyn Iterator<Item = (&'a str, &'a str)> + 'a> {
                Box::new(self.entity(&Entity::Group(group.clone())).into_iter().flatten())
            }

            fn nodes<'a>(&'a self) -> Box<dyn Iterator<Item = &'a NodeName> + 'a> {
                Box::new(<$documents>::nodes(self))
            }

            fn groups<'a>(&'a self) -> Box<dyn Iterator<Item = &'a GroupName> + 'a> {
                Box::new(<$documents>::groups(self))
            }
        }
    };
}

source!(Documents, Documents::values);
source!(Values, std::convert::identity::<&Values>);
