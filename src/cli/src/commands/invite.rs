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
const TTL_MAX: Duration = Duration::from_secs(86_400);

/// The arguments of `collective invite`.
#[derive(Debug, Args)]
pub(crate) struct InviteArgs {
    /// The name that the new member will have
    name: String,
    /// It manages nodes and holds all data, but has no vote
    #[arg(short, long, conflicts_with = "witness")]
    nonvoting: bool,
    /// It votes, but never manages a node
    #[arg(long)]
    witness: bool,
    /// How long the invitation holds; at most 24h
    #[arg(long, default_value = "1h", value_name = "TIME", value_parser = duration)]
    ttl: Duration,
    /// How many members may join by it
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    reusable: u32,
}

/// Creates an invitation, and prints only its token to stdout.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: &InviteArgs) -> Result<u8, Failure> {
    if args.ttl > TTL_MAX || args.ttl.is_zero() {
        return Err(refuse(
            ErrorCode::Usage,
            "an invitation must be valid for more than 0 s and at most 24h",
            "--ttl 1h",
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
        cx.note(&format!("the earlier invitation for {} is revoked", invited.member))?;
    }
    if let Some(stale) = &invited.replaces {
        cx.note(&format!("{stale} is already a member; the server that joins with this token replaces it"))?;
    }
    cx.note(&format!("holds until {}", invited.expires))?;
    cx.print(&Response::Invited(invited), Form::Plain)?;
    Ok(0)
}
