//! Converts the errors of lower layers to refusals with a hint.

use collective_api::{ErrorCode, Refusal};
use collective_db::DocumentError;
use collective_nodes::attributes::{AttributeError, Owner, Problem};
use collective_nodes::noderange::{NoderangeError, NoderangeProblem};
use collective_nodes::schema;
use collective_types::identity::MemberId;
use collective_types::name::{GroupName, MemberName};
use collective_types::roster::{Change, Roster, RosterError};

pub fn member_named(roster: &Roster, name: &MemberName) -> Result<MemberId, Refusal> {
    roster.by_name(name).map(|member| member.id).ok_or_else(|| {
        let names: Vec<_> = roster.members().map(|member| member.name.to_string()).collect();
        let nearest = schema::nearest_name(name.as_str(), names.iter().map(String::as_str));
        let hint = nearest.map_or_else(
            || "list the members: collective members".to_owned(),
            |nearest| format!("did you mean {nearest}?"),
        );
        Refusal::new(ErrorCode::NotFound, format!("member {name} not found"), hint)
    })
}

pub(crate) fn refuse_range(error: &NoderangeError) -> Refusal {
    let (code, hint) = match error.problem {
        NoderangeProblem::Unknown { kind: "member", .. } => {
            (ErrorCode::NotFound, "list the members: collective members")
        }
        NoderangeProblem::Unknown { .. } => {
            (ErrorCode::NotFound, "list the names: collective node list; collective group list")
        }
        _ => (ErrorCode::BadData, "for the syntax: collective help noderange"),
    };
    Refusal::new(code, error.to_string(), hint)
}

pub(crate) fn refuse_attribute(error: &AttributeError) -> Refusal {
    let is_group = matches!(error.entity, Some(Owner::Group(_)));
    let target = match &error.entity {
        Some(Owner::Group(group)) => format!("--group {group}"),
        Some(Owner::Node(node)) => node.to_string(),
        None => "NODERANGE".to_owned(),
    };
    let (code, hint) = match &error.problem {
        Problem::NoSuchEntity { .. } if is_group => {
            (ErrorCode::NotFound, "list the groups: collective group list".to_owned())
        }
        Problem::NoSuchEntity { .. } => (ErrorCode::NotFound, "list the nodes: collective node list".to_owned()),
        Problem::NoSuchAttribute { .. } => {
            (ErrorCode::NotFound, "list the attributes: collective help attributes".to_owned())
        }
        Problem::NoSuchMember { .. } => (ErrorCode::NotFound, "list the members: collective members".to_owned()),
        Problem::NoSuchGroup { group, .. } if GroupName::new(group).is_ok() => {
            (ErrorCode::BadData, format!("if it is a new group, create it first: collective group define {group}"))
        }
        Problem::Expression(_) => {
            let hint = "correct the expression, as in 10.0.0.{n1} (see collective help expressions); if the \
                        value is plain text, write NAME:=TEXT";
            (ErrorCode::BadData, hint.to_owned())
        }
        Problem::Exists => {
            (ErrorCode::Exists, format!("nothing was defined; to change it: collective attrib {target} NAME=VALUE"))
        }
        _ => (ErrorCode::BadData, "nothing was changed; correct the command and try again".to_owned()),
    };
    Refusal::new(code, error.to_string(), hint)
}

/// Returns the name shown for an unknown member.
pub fn unknown_member() -> MemberName {
    MemberName::new("unknown").expect("a valid name")
}

pub fn refuse_write(error: &DocumentError) -> Refusal {
    Refusal::new(ErrorCode::BadData, error.to_string(), "")
}

pub fn refuse_change(change: &Change, error: &RosterError) -> Refusal {
    let code = match error {
        RosterError::NoSuchMember | RosterError::NoSuchSite => ErrorCode::NotFound,
        RosterError::SiteExists(_) | RosterError::NodeInSite(..) | RosterError::MemberInSite(..) => ErrorCode::Exists,
        RosterError::SitesFull => ErrorCode::BadData,
        RosterError::SiteChanging(_) => ErrorCode::TryAgain,
        RosterError::InviteUsed => ErrorCode::InviteSpent,
        RosterError::KeyInUse(_) | RosterError::NameInUse(_) | RosterError::NoChange => ErrorCode::Exists,
        _ => ErrorCode::Failure,
    };
    let hint = match (change, error) {
        (_, RosterError::LastVoter) => "make another member a voter first: collective role NAME voter",
        (_, RosterError::SitesFull) => "select fewer nodes",
        (_, RosterError::SiteExists(_)) => {
            "to change its members or nodes: collective site change NAME --nodes NODERANGE"
        }
        (_, RosterError::NodeInSite(..) | RosterError::MemberInSite(..)) => {
            "first take it out of that site with `collective site change`, or end the site with `collective site end`"
        }
        (_, RosterError::NoSuchSite | RosterError::SiteChanging(_)) => "list the sites: collective site list",
        (Change::Add { .. }, _) => "list the invitations: collective invites",
        _ => "list the members: collective members",
    };
    Refusal::new(code, error.to_string(), hint)
}

#[cfg(test)]
mod tests {
    use collective_types::name::NodeName;

    use super::*;

    #[test]
    fn a_refusal_names_the_command_that_helps() {
        let node = Owner::Node(NodeName::new("n1").expect("valid"));
        let group = Owner::Group(GroupName::new("rack1").expect("valid"));
        let no_group = || Problem::NoSuchGroup { group: "rack1".to_owned(), nearest: None };
        for (entity, problem, exit, hint) in [
            (&node, Problem::NoSuchEntity { nearest: None }, 105, "list the nodes: collective node list"),
            (&group, Problem::NoSuchEntity { nearest: None }, 105, "list the groups: collective group list"),
            (&node, Problem::NoSuchAttribute { nearest: None }, 105, "list the attributes: collective help attributes"),
            (&node, Problem::Exists, 108, "nothing was defined; to change it: collective attrib n1 NAME=VALUE"),
            (
                &group,
                Problem::Exists,
                108,
                "nothing was defined; to change it: collective attrib --group rack1 NAME=VALUE",
            ),
            (&node, no_group(), 65, "if it is a new group, create it first: collective group define rack1"),
            (&group, Problem::Everything, 65, "nothing was changed; correct the command and try again"),
        ] {
            let (entity, attribute) = (Some(entity.clone()), Some("owner".to_owned()));
            let refusal = refuse_attribute(&AttributeError { entity, attribute, problem });
            assert_eq!((refusal.exit, &*refusal.hint), (exit, hint));
        }
    }
}
