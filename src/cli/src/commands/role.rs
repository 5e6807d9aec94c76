//! `collective role`: changes the role of a member to voter, nonvoting or witness.

use clap::{Args, ValueEnum};
use collective_api::{Request, call};
use collective_types::roster::Role;

use crate::context::{Context, Failure, member};
use crate::membership::{await_roster, note_even_votes};
use crate::timeouts::EPOCH_TIMEOUT;

#[derive(Debug, Args)]
pub(crate) struct RoleArgs {
    /// Member name
    member: String,
    /// New role
    role: RoleArg,
}

/// The role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum RoleArg {
    /// Votes and manages nodes
    Voter,
    /// Manages nodes, but does not vote
    Nonvoting,
    /// Votes, but never manages nodes
    Witness,
}

impl From<RoleArg> for Role {
    fn from(role: RoleArg) -> Self {
        match role {
            RoleArg::Voter => Self::Voter,
            RoleArg::Nonvoting => Self::Nonvoting,
            RoleArg::Witness => Self::Witness,
        }
    }
}

/// Changes a member's role.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: RoleArgs) -> Result<u8, Failure> {
    let name = &args.member;
    let role = Role::from(args.role);
    let code = cx.change(&Request::SetRole(call::SetRole { member: member(name)?, role }), EPOCH_TIMEOUT)?;
    // A member for which there is no vote goes back to the role nonvoting.
    if await_roster(cx, name, |member| member.role != role && (member.votes || !role.votes()))? {
        note_even_votes(cx)?;
    }
    Ok(code)
}
