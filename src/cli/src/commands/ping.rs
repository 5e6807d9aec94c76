//! `collective ping`: probes another member directly.

use clap::Args;
use collective_api::{Request, call};

use crate::context::{Context, Failure, member};
use crate::render::Form;

#[derive(Debug, Args)]
pub(crate) struct PingArgs {
    /// Member name
    member: String,
    /// Number of probes to send
    #[arg(short, long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    count: u32,
}

/// Probes a member.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: PingArgs) -> Result<u8, Failure> {
    let request = Request::Ping(call::Ping { member: member(&args.member)? });
    for _ in 0..args.count {
        cx.request_and_print(&request, Form::Plain)?;
    }
    Ok(0)
}
