//! Checks whether this member can serve a request in its current state, and converts errors of lower layers into API
//! errors with a suggested next command.

use collective_api::{ErrorCode, Needs, Refusal, Request, Standing};
use collective_nodes::attributes::{AttributeError, Owner, Problem};
use collective_nodes::noderange::{NoderangeError, NoderangeProblem};
use collective_nodes::schema;
use collective_types::identity::MemberId;
use collective_types::name::{GroupName, MemberName};
use collective_types::quorum::majority;
use collective_types::roster::Roster;
use collective_types::time::Instant;

use crate::view::CoreView;

impl CoreView<'_> {
    /// Implements the table "Without quorum": a request that needs a seated member is refused before anything is
    /// stored.
    pub(crate) fn check_allowed(&self, request: &Request) -> Result<(), Refusal> {
        self.check_stage(request.needs())?;
        if request.works_at_site() && self.serves_site(self.cx.now.boot) {
            return Ok(());
        }
        self.check_needs(request.needs(), matches!(request, Request::SecretKeys))
    }

    /// R20: returns whether this member serves requests for the nodes of its site without the collective.
    pub(crate) fn serves_site(&self, now: Instant) -> bool {
        self.is_autonomous(now) && self.cx.stopping.is_none() && !self.cx.stores_nothing()
    }

    /// Like [`Self::check_allowed`], for a request that is being planned.
    pub(crate) fn check_needs(&self, needs: Needs, is_for_keys: bool) -> Result<(), Refusal> {
        if needs == Needs::Nothing {
            return Ok(());
        }
        self.check_stage(needs)?;
        if self.is_autonomous(self.cx.now.boot) && self.cx.stores_nothing() {
            let message = "this member's disk is full, so it cannot serve its site";
            return Err(Refusal::new(
                ErrorCode::TryAgain,
                message,
                "free space on the disk that holds the state directory",
            ));
        }
        // R5: quorum is checked at this moment. The result of the last update may be older than the lease.
        if !self.is_quorate(self.cx.now.boot) {
            let refusal = self.no_quorum();
            // The refusal's own hint helps with read requests. The keys of secrets are never given away without quorum.
            let is_read = needs == Needs::Quorum && !is_for_keys;
            return Err(if self.cx.removed.is_some() {
                refusal
            } else if let Some(site) = self.cx.site()
                && self.is_autonomous(self.cx.now.boot)
            {
                let hint =
                    format!("site {} cannot do this alone; repeat the command once it has reconnected", site.name);
                Refusal { hint, ..refusal }
            } else if self.leases.is_starting(self.cx, self.peers) {
                Refusal { hint: "wait for quorum: collective wait --quorum".into(), ..refusal }
            } else if is_read {
                refusal
            } else {
                Refusal { hint: self.way_to_quorum(), ..refusal }
            });
        }
        if needs == Needs::Quorum && self.cx.stores_nothing() {
            let message = "this member's disk is full, so its data may be out of date";
            let hint = "use another member, or read the local copy with --stale; check the free space with df -h";
            return Err(Refusal::new(ErrorCode::TryAgain, message, hint));
        }
        if self.leases.standing != Standing::Seated || self.cx.stopping.is_some() {
            return Err(Refusal::new(
                ErrorCode::TryAgain,
                "this member has quorum, but is still resyncing its data",
                "try again shortly; for progress: collective status",
            ));
        }
        Ok(())
    }

    /// Checks that a majority of the voters may confirm a write. Unlike for nodes that wait for a manager, members that
    /// were not heard yet count as able to: quorum is checked elsewhere.
    ///
    /// # Errors
    /// A refusal when too many voters have a full disk.
    pub(crate) fn check_others_store(&self) -> Result<(), Refusal> {
        let voters = self.cx.roster.voters();
        let full = voters.iter().filter(|id| **id != self.cx.me && self.peers.refuses_since(self.cx, **id).is_some());
        let full: Vec<_> = full.map(|id| self.cx.name_of(*id).to_string()).collect();
        if voters.len() - full.len() >= majority(voters.len()) || self.cx.is_autonomous {
            return Ok(());
        }
        let message = format!("cannot write because these voters have a full disk: {}", full.join(", "));
        Err(Refusal::new(
            ErrorCode::Failure,
            message,
            "free disk space on those members (check with df -h), then try again",
        ))
    }

    /// Refuses a name that differs from a member's only in letter case, because people would confuse the two.
    pub(crate) fn refuse_namesake(&self, name: &MemberName) -> Result<(), Refusal> {
        let Some(member) = self.cx.roster.namesake(name) else { return Ok(()) };
        let message =
            format!("a member named {} already exists; member names must differ in more than letter case", member.name);
        let hint = format!("write {} to refer to that member, or choose another name", member.name);
        Err(Refusal::new(ErrorCode::Exists, message, hint))
    }

    pub(crate) fn member_named(&self, name: &MemberName) -> Result<MemberId, Refusal> {
        member_named(&self.cx.roster, name)
    }
}

pub(crate) fn member_named(roster: &Roster, name: &MemberName) -> Result<MemberId, Refusal> {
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
            let hint = "correct the expression, as in 10.0.0.{n1} (see collective help expressions); if the value is plain \
                        text, write NAME:=TEXT";
            (ErrorCode::BadData, hint.to_owned())
        }
        Problem::Exists => {
            (ErrorCode::Exists, format!("nothing was defined; to change it: collective attrib {target} NAME=VALUE"))
        }
        _ => (ErrorCode::BadData, "nothing was changed; correct the command and try again".to_owned()),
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
