//! `collective undrain`: lets drained members manage nodes again.

use clap::Args;
use collective_api::{Request, call};

use crate::context::{Context, Failure, member};
use crate::membership::for_each_member;
use crate::timeouts::EPOCH_TIMEOUT;

#[derive(Debug, Args)]
pub(crate) struct UndrainArgs {
    /// Member name, or a range of members such as 'mgt[1-3]'
    member: String,
}

/// Undrains the members one after the other.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: UndrainArgs) -> Result<u8, Failure> {
    for_each_member(cx, &args.member, |cx, name| {
        cx.change(&Request::Drain(call::Drain { member: member(name)?, drain: false, now: false }), EPOCH_TIMEOUT)
    })
}
