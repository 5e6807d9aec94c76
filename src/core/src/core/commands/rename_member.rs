//! Renames a member: a roster change gives it the new name, then stored references to the old name are updated.
//!
//! | reference to the member | result |
//! |---|---|
//! | `collective.manager` | updated |
//! | `collective.managercandidates` | rewritten, so that it selects the same members |
//! | manager records of nodes | updated |
//! | drains, votes, invitations | unchanged: they use the member's ID, or do not depend on its name |

use std::time::Duration;

use collective_api::{ErrorCode, Refusal, Response, call};
use collective_planner::planning::Subject;
use collective_planner::refusals::refuse_change;
use collective_types::roster::{Change, RosterError};

use crate::core::Core;
use crate::core::commands::dispatch::{Begun, Execute, Execution};
use crate::membership::changes::{Origin, Renaming};

/// How long replacing the old name may take. It waits for the write lock, and may change every node.
const FOLLOWED_WITHIN: Duration = Duration::from_secs(120);

impl Execute for call::RenameMember {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        let Self { member: ref name, to } = self;
        let id = command.id;

        let member = core.view().member_named(name)?;
        let site = core.cx.roster.sites().of_member(member);
        if let Some(site) = site.and_then(|site| core.leases.unreachable(&core.cx, &core.peers, site)) {
            return Err(site.refusal(None));
        }
        let change = Change::Rename { id: member, name: to.clone() };
        if !to.as_str().eq_ignore_ascii_case(name.as_str()) {
            core.view().refuse_namesake(&to)?;
        }
        match core.cx.roster.next(&change, core.cx.now.wall) {
            Ok(_) => {
                core.membership.renamings.push(Renaming { request: id, from: name.clone(), to: to.clone() });
                core.membership.want_change(
                    &core.cx,
                    change,
                    Origin::Request(id, format!("{name} is now called {to}")),
                );
                Ok(None)
            }
            Err(RosterError::NoChange) => Ok(Some(Response::unchanged(format!("{name} already has this name")))),
            Err(error @ RosterError::NameInUse(_)) => {
                let hint =
                    format!("choose another name, or, if that member is permanently lost: collective delete {to}");
                Err(Refusal::new(ErrorCode::Exists, error.to_string(), hint))
            }
            Err(error) => Err(refuse_change(&change, &error)),
        }
    }
}

impl Core {
    /// Updates everything that names a renamed member once the roster with the new name is in force, then answers the
    /// request.
    pub(crate) fn follow_renamings(&mut self) {
        let roster = &self.cx.roster;
        let in_force = |renaming: &mut Renaming| roster.by_name(&renaming.to).is_some();
        let renamings: Vec<_> = self.membership.renamings.extract_if(.., in_force).collect();
        for Renaming { request, from, to } in renamings {
            let until = self.cx.now.boot + FOLLOWED_WITHIN;
            self.enqueue(request, Subject::MemberRename { from, to }, until, Box::new([0; 40]));
        }
    }
}
