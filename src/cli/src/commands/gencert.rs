//! `collective gencert`: creates or rotates this member's key and certificate.

use clap::Args;
use collective_api::{Request, call};

use crate::context::{Context, Failure};
use crate::timeouts::EPOCH_TIMEOUT;

#[derive(Debug, Args)]
pub(crate) struct GencertArgs {
    /// Rotate this member's key; the new key is used once all other members have received it
    #[arg(long)]
    rotate: bool,
}

/// Creates or rotates the key and the certificate.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: GencertArgs) -> Result<u8, Failure> {
    cx.change(&Request::Gencert(call::Gencert { rotate: args.rotate }), EPOCH_TIMEOUT)
}
