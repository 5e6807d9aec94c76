//! `collective invites`: lists or revokes pending invitations.

use clap::{Args, Subcommand};
use collective_api::{Request, call};

use crate::context::{Context, Failure, member};
use crate::render::Form;
use crate::timeouts::EPOCH_TIMEOUT;

#[derive(Debug, Args)]
pub(crate) struct InvitesArgs {
    #[command(subcommand)]
    action: Option<InvitesAction>,
}

#[derive(Debug, Subcommand)]
enum InvitesAction {
    /// List pending invitations
    List,
    /// Revoke an invitation
    Revoke {
        /// Member name in the invitation
        name: String,
    },
}

/// Lists the pending invitations, or revokes one.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: InvitesArgs) -> Result<u8, Failure> {
    match args.action {
        None | Some(InvitesAction::List) => cx.request_and_print(&Request::Invites, Form::Plain),
        Some(InvitesAction::Revoke { name }) => {
            cx.change(&Request::RevokeInvite(call::RevokeInvite { name: member(&name)? }), EPOCH_TIMEOUT)
        }
    }
}
