//! `collective member`: the subcommands that list, add, remove, maintain and diagnose members.

use clap::Subcommand;

use super::{
    address, delete, drain, events, gencert, init, invite, invites, join, leave, members, ping, quorum, recover,
    rename, retention, role, timing, undrain, view, voters,
};
use crate::context::{Context, Failure};
use crate::offline::{InitArgs, RecoverArgs};

#[derive(Debug, Subcommand)]
pub(crate) enum MemberAction {
    /// List the members
    List(members::MembersArgs),
    #[command(flatten)]
    Other(MemberCommand),
}

// These are also flattened into the top level, so that each works without the word `member`.
#[derive(Debug, Subcommand)]
pub(crate) enum MemberCommand {
    /// Create an invitation token for a new member
    Invite(invite::InviteArgs),
    /// List or revoke pending invitations
    Invites(invites::InvitesArgs),
    /// Join a collective with an invitation token
    Join(join::JoinArgs),
    /// Hand over this member's nodes and leave the collective
    Leave,
    /// Permanently remove a member from the collective
    Delete(delete::DeleteArgs),
    /// Move all nodes off a member for maintenance, after its running actions finish
    Drain(drain::DrainArgs),
    /// Allow a drained member to manage nodes again
    Undrain(undrain::UndrainArgs),
    /// Rename a member
    Rename(rename::RenameArgs),
    /// Set the address of another member manually, if it is not discovered automatically
    Address(address::AddressArgs),
    /// Change the role of a member
    Role(role::RoleArgs),
    /// Show the voters, or change their number
    Voters(voters::VotersArgs),
    /// Show or change the timing profile of the collective
    Timing(timing::TimingArgs),
    /// Show or change how long the history and the audit log are kept
    Retention(retention::RetentionArgs),
    /// Show whether this member has quorum; exits with 0 if it does
    Quorum(quorum::QuorumArgs),
    /// Show which members can reach each other
    View(view::ViewArgs),
    /// Test the direct connection to a member
    Ping(ping::PingArgs),
    /// Show the event log of this member
    Events(events::EventsArgs),
    /// Restore quorum after most voters are permanently lost; run it on a stopped member
    Recover(RecoverArgs),
    /// Create this member's identity and a new single-member collective
    Init(InitArgs),
    /// Create this member's key and certificate
    Gencert(gencert::GencertArgs),
}

/// Runs a subcommand.
pub(crate) fn run(cx: &mut Context<'_, '_>, command: MemberCommand) -> Result<u8, Failure> {
    match command {
        MemberCommand::Invite(args) => invite::run(cx, &args),
        MemberCommand::Invites(args) => invites::run(cx, args),
        MemberCommand::Join(args) => join::run(cx, args),
        MemberCommand::Leave => leave::run(cx),
        MemberCommand::Delete(args) => delete::run(cx, args),
        MemberCommand::Drain(args) => drain::run(cx, args),
        MemberCommand::Undrain(args) => undrain::run(cx, args),
        MemberCommand::Rename(args) => rename::run(cx, args),
        MemberCommand::Address(args) => address::run(cx, args),
        MemberCommand::Role(args) => role::run(cx, args),
        MemberCommand::Voters(args) => voters::run(cx, args),
        MemberCommand::Timing(args) => timing::run(cx, &args),
        MemberCommand::Retention(args) => retention::run(cx, &args),
        MemberCommand::Quorum(args) => quorum::run(cx, args),
        MemberCommand::View(args) => view::run(cx, args),
        MemberCommand::Ping(args) => ping::run(cx, args),
        MemberCommand::Events(args) => events::run(cx, &args),
        MemberCommand::Recover(args) => recover::run(cx, args),
        MemberCommand::Init(args) => init::run(cx, args),
        MemberCommand::Gencert(args) => gencert::run(cx, args),
    }
}
