//! `collective init`: creates this member's identity and a collective of one member.

use collective_api::{Done, ErrorCode, Request, Response, call};

use super::timing;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, member};
use crate::offline::InitArgs;

/// Creates an identity, through the daemon if one is running.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: InitArgs) -> Result<u8, Failure> {
    let name = args.name.as_deref().map(member).transpose()?;
    let request = Request::Init(call::Init { name, advertise: args.advertise.clone() });
    match cx.request(&request, ANSWER_TIMEOUT) {
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::Unreachable => {
            let done = Done::try_from((cx.offline.init)(args, cx.environment))?;
            cx.print_change(&Response::Done(done))
        }
        answer => {
            let code = cx.print_change(&answer?)?;
            if let Some(profile) = args.profile {
                let in_force = timing::profile_in_force(cx);
                timing::warn_if_differs(cx, profile, "--profile", in_force)?;
            }
            Ok(code)
        }
    }
}
