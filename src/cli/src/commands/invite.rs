//! `collective invite`: creates a token with which a server can join the collective.

use std::time::Duration;

use clap::Args;
use collective_api::{ErrorCode, Response, call};
use collective_types::roster::Role;

use crate::context::{Context, Failure, member, refuse};
use crate::options::duration;
use crate::render::Form;
use crate::timeouts::EPOCH_TIMEOUT;

/// The longest validity of an invitation.
const TTL_MAX: Duration = Duration::from_hours(24);

/// The arguments of `collective invite`.
#[derive(Debug, Args)]
pub(crate) struct InviteArgs {
    /// Name of the new member
    name: String,
    /// Invite a member that stores data and manages nodes, but does not vote
    #[arg(short, long, conflicts_with = "witness")]
    nonvoting: bool,
    /// Invite a witness, which votes but never manages nodes
    #[arg(long)]
    witness: bool,
    /// Lifetime of the token, at most 24h
    #[arg(long, default_value = "1h", value_name = "TIME", value_parser = duration)]
    ttl: Duration,
    /// Number of members that may join with this token
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    reusable: u32,
}

/// Creates an invitation, and prints only its token to stdout.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: &InviteArgs) -> Result<u8, Failure> {
    if args.ttl > TTL_MAX || args.ttl.is_zero() {
        return Err(refuse(
            ErrorCode::Usage,
            "the lifetime of an invitation must be more than 0s and at most 24h",
            "for example: --ttl 1h",
        ));
    }
    let role = match (args.nonvoting, args.witness) {
        (true, _) => Role::Nonvoting,
        (_, true) => Role::Witness,
        _ => Role::Voter,
    };
    let ttl_ms = u64::try_from(args.ttl.as_millis()).unwrap_or(u64::MAX);
    let request = call::Invite { name: member(&args.name)?, role, ttl_ms, uses: args.reusable };
    let invited = cx.call(request, EPOCH_TIMEOUT)?;
    if invited.replaced {
        cx.note(format!("the previous invitation for {} was revoked", invited.member))?;
    }
    if let Some(stale) = &invited.replaces {
        cx.note(format!("{stale} is already a member; the host that joins with this token will replace it"))?;
        let inherited = if role == Role::Voter { "role and drain state" } else { "drain state" };
        cx.note(format!("the replacement keeps the {inherited} of {stale}"))?;
        cx.note(format!("pending invitations that were created on {stale} are then revoked"))?;
    }
    cx.note(format!("the token expires at {}", invited.expires))?;
    cx.print(&Response::Invited(invited), Form::Plain)?;
    Ok(0)
}
