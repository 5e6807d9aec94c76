//! Reads the state of a node's assignment: whether the member in `collective.manager` has managed it since that was
//! set.
//!
//! Each command that sets the attribute stores its own label beside it, under [`ASSIGNMENT`]. The assigned member
//! copies the label to the node, under [`ASSIGNMENT_MET`], once it manages that. Until then the assignment is
//! *pending*, and no failover overrules it. The two keys have different writers, so a concurrent failover cannot hide
//! an assignment.

use collective_db::{Entity, Values};
use collective_nodes::attributes::{Origin, effective};
use collective_nodes::schema::MANAGER;
use collective_types::manager_record::ManagerRecord;
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::Roster;

/// The label of the command that last set `collective.manager` on a node or group.
pub const ASSIGNMENT: &str = "!assignment";
/// The label of the last assignment that has taken effect for a node.
pub const ASSIGNMENT_MET: &str = "!assignment-met";

/// The effective `collective.manager` of a node.
#[derive(Debug)]
pub struct AssignedManager<'a> {
    pub member: MemberName,
    /// The label of the assignment, until it has taken effect. Releases before 0.7 store none.
    pub pending: Option<&'a str>,
}

impl<'a> AssignedManager<'a> {
    pub fn of(values: &'a Values, node: &'a NodeName) -> Option<Self> {
        let found = effective(values, node, MANAGER)?;
        let member = MemberName::new(found.value).ok()?;
        let entity = Entity::Node(node.clone());
        let label = match found.from {
            Origin::Own => values.get(&entity, ASSIGNMENT),
            Origin::Group(group) => values.get(&Entity::Group(group), ASSIGNMENT),
        };
        let is_met = label == values.get(&entity, ASSIGNMENT_MET);
        Some(Self { member, pending: if is_met { None } else { label } })
    }

    /// Returns whether another member that takes the node after the record `last` does so in a failover, and so keeps
    /// it when the assigned member returns.
    pub fn is_failover_after(&self, last: &ManagerRecord, roster: &Roster) -> bool {
        // A name that is not on the roster is being replaced after a rename, which is not a failure.
        let has_lost_node = last.value == self.member && roster.by_name(&self.member).is_some();
        self.pending.is_none() && (has_lost_node || last.despite.as_ref() == Some(&self.member))
    }
}

/// Returns whether a failover from the member `failed` no longer matters, because the node was reassigned.
pub fn is_failover_over(assigned: Option<&AssignedManager<'_>>, failed: &MemberName, roster: &Roster) -> bool {
    let Some(assigned) = assigned else { return true };
    // After a member is renamed, the attribute and the record may arrive separately.
    let are_members = roster.by_name(failed).is_some() && roster.by_name(&assigned.member).is_some();
    assigned.pending.is_some() || (assigned.member != *failed && are_members)
}

#[cfg(test)]
mod tests {
    use collective_types::roster::testing::voters;

    use super::*;

    fn assigned(member: &str, pending: Option<&'static str>) -> AssignedManager<'static> {
        AssignedManager { member: MemberName::new(member).expect("a valid name"), pending }
    }

    #[test]
    fn only_a_member_that_has_held_the_node_since_its_assignment_fails_over() {
        for (member, pending, last, expected) in [
            ("m3", None, "m3 admin 0.1.1", true),
            ("m3", None, "m1 auto 0.1.2 despite m3", true),
            ("m3", None, "m1 auto 0.1.2", false),
            ("m3", None, "m1 auto 0.1.2 despite m2", false),
            ("m3", Some("label"), "m3 admin 0.1.1", false),
            ("m3", Some("label"), "m1 auto 0.1.2 despite m3", false),
            ("renamed", None, "renamed admin 0.1.1", false),
        ] {
            let record = last.parse().expect("a record");
            assert_eq!(
                assigned(member, pending).is_failover_after(&record, &voters(3)),
                expected,
                "{pending:?} {last}"
            );
        }
    }

    #[test]
    fn a_failover_lasts_until_the_node_is_assigned_anew() {
        for (now, failed, expected) in [
            (Some(assigned("m3", None)), "m3", false),
            (Some(assigned("m3", Some("label"))), "m3", true),
            (Some(assigned("m2", None)), "m3", true),
            (None, "m3", true),
            (Some(assigned("m3", None)), "renamed", false),
            (Some(assigned("renamed", None)), "m3", false),
        ] {
            let failed = MemberName::new(failed).expect("a valid name");
            assert_eq!(is_failover_over(now.as_ref(), &failed, &voters(3)), expected, "{now:?} {failed}");
        }
    }
}
