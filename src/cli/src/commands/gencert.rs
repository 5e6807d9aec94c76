//! `collective gencert`: creates or rotates this member's key and certificate.

use clap::Args;
use collective_api::Request;

use crate::context::{Context, Failure};
use crate::timeouts::EPOCH_TIMEOUT;

#[derive(Debug, Args)]
pub(crate) struct GencertArgs {
    /// Replace the key of a member that is in a collective; the new one is used as soon as all others know it
    #[arg(long)]
    rotate: bool,
}

/// Creates or rotates the key and the certificate.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: GencertArgs) -> Result<u8, Failure> {
    cx.change(&Request::Gencert { rotate: args.rotate }, EPOCH_TIMEOUT)
}
