//! `collective recover`: restores quorum by removing permanently lost members from a stopped member.

use collective_api::{Done, Response};

use crate::context::{Context, Failure};
use crate::offline::RecoverArgs;

/// Continues without lost members. This works without the daemon, which must not be running.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: RecoverArgs) -> Result<u8, Failure> {
    let done = Done::try_from((cx.offline.recover)(args, cx.environment))?;
    cx.print_change(&Response::Done(done))
}
