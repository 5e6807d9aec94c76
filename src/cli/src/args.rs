//! The command tree, from which the help, the man pages and the completions are generated. Each command declares its
//! arguments in its own module.

use clap::{Parser, Subcommand};

use super::commands::{
    action, address, attrib, backup, claim, config, console, delete, deploy, discover, drain, events, r#gen, gencert,
    group, hardware, help, hooks, invite, invites, join, log, managers, may_deploy, members, monitor, r#move, node, os,
    ping, quorum, range, rebalance, release, rename, reserve, rights, role, run, site, status, timing, token, undrain,
    view, voters, wait, what_if,
};
use super::offline::{DemoArgs, InitArgs, RecoverArgs};
use super::options::Global;

/// Several management servers that act as one
#[derive(Debug, Parser)]
#[command(
    name = "collective",
    version,
    disable_help_subcommand = true,
    max_term_width = 100,
    after_help = "Help topics: collective help actions|attributes|exit-codes|noderange|expressions|environment|files"
)]
pub(super) struct Cli {
    #[command(flatten)]
    pub(super) global: Global,
    #[command(subcommand)]
    pub(super) command: Command,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Create this member's identity and a new single-member collective
    Init(InitArgs),
    /// Create this member's key and certificate
    Gencert(gencert::GencertArgs),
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
    /// Restore quorum after most voters are permanently lost; run it on a stopped member
    Recover(RecoverArgs),
    /// Show the members in Confluent's format; -v adds the stored member list
    Show,
    /// Show quorum, members, data and health checks as seen by this member
    Status(status::StatusArgs),
    /// List the members
    Members(members::MembersArgs),
    /// Show which members can reach each other
    View(view::ViewArgs),
    /// Show whether this member has quorum; exits with 0 if it does
    Quorum(quorum::QuorumArgs),
    /// Test the direct connection to a member
    Ping(ping::PingArgs),
    /// Wait for quorum, members, data convergence or managers
    Wait(wait::WaitArgs),
    /// Run the health checks as a Nagios plugin: exit 0 OK, 1 warning, 2 critical, 3 unknown
    Check,
    /// Change the role of a member
    Role(role::RoleArgs),
    /// Rename a member
    Rename(rename::RenameArgs),
    /// Set the address of another member manually, if it is not discovered automatically
    Address(address::AddressArgs),
    /// Show the voters, or change their number
    Voters(voters::VotersArgs),
    /// Show or change the timing profile of the collective
    Timing(timing::TimingArgs),
    /// Keep a branch site working during a network partition
    Site {
        #[command(subcommand)]
        action: site::SiteAction,
    },
    /// Move all nodes off a member for maintenance, after its running actions finish
    Drain(drain::DrainArgs),
    /// Allow a drained member to manage nodes again
    Undrain(undrain::UndrainArgs),
    /// Show and change the rights of non-administrators (role-based access control)
    Rights(rights::RightsArgs),
    /// Create, list and revoke tokens for the HTTPS API
    #[command(alias = "tokens")]
    Token {
        #[command(subcommand)]
        action: token::TokenAction,
    },
    /// Relay stdin and stdout to the daemon's socket, for --host ssh://
    #[command(hide = true)]
    Proxy,
    /// Read, set and clear attributes of nodes and groups
    Attrib(attrib::args::AttribArgs),
    /// List, find, define, remove and import nodes
    #[command(alias = "nodes")]
    Node {
        #[command(subcommand)]
        action: node::NodeAction,
    },
    /// List, define, rename and remove groups
    #[command(alias = "groups")]
    Group {
        #[command(subcommand)]
        action: group::GroupAction,
    },
    /// Define nodes and groups from an inventory file; the same as `node import`
    Import(node::import::ImportArgs),
    /// Undo a change of nodes or groups; the same as `attrib undo`
    Undo(attrib::undo::UndoArgs),
    /// Back up the database to a file while the collective is running
    Backup(backup::BackupArgs),
    /// Restore nodes, groups, shared actions, hooks and rights from a backup
    Restore(backup::RestoreArgs),
    /// Show which member manages which node
    Managers(managers::ManagersArgs),
    /// Set the preferred manager of nodes
    Move(r#move::MoveArgs),
    /// Distribute nodes evenly across their candidate managers
    Rebalance(rebalance::RebalanceArgs),
    /// Expand, fold and count noderanges
    Range {
        #[command(subcommand)]
        action: range::RangeAction,
    },
    /// Run an action on nodes, each through its manager
    Run(run::RunArgs),
    /// Show or control node power: status, on, off, shutdown, reset, cycle, boot or diag
    Power(hardware::PowerArgs),
    /// Show or set the next boot device: default, network, hd, cd, usb, http, setup or floppy
    Setboot(hardware::SetbootArgs),
    /// Control the identify LED of nodes: on, off or blink
    Identify(hardware::MachineArgs),
    /// Read the hardware sensors of nodes
    Sensors(hardware::SensorsArgs),
    /// Show the hardware health of nodes
    Health(hardware::MachineArgs),
    /// Show or clear the BMC event log (SEL) of nodes
    Eventlog(hardware::EventlogArgs),
    /// Show the hardware inventory of nodes, or store it in their attributes
    Inventory(hardware::InventoryArgs),
    /// List the firmware versions of nodes
    Firmware(hardware::FirmwareArgs),
    /// Ping nodes from their managers
    Alive(hardware::AliveArgs),
    /// Run a command on nodes over SSH, from their managers
    Shell(hardware::ShellArgs),
    /// Connect to the serial console (SOL) of a node
    Console(console::ConsoleArgs),
    /// Restart the BMCs of nodes; the nodes keep running
    Bmcreset(hardware::MachineArgs),
    /// Install an OS profile on nodes by network boot, cancel that, or show the progress
    Deploy(deploy::DeployArgs),
    /// Add, list and remove OS profiles, or run the boot service
    Os {
        #[command(subcommand)]
        action: os::OsAction,
    },
    /// Give the BMCs of nodes new random passwords, and store them
    Bmcpassword(hardware::BmcpasswordArgs),
    /// List, attach or detach the virtual media of nodes
    Media(hardware::MediaArgs),
    /// Reserve nodes to block changes by other users, or list reservations
    Reserve(reserve::ReserveArgs),
    /// Release your reservations
    Release(release::ReleaseArgs),
    /// Show the last known power and health states, or configure monitoring
    Monitor(monitor::MonitorArgs),
    /// Show the event log of this member
    Events(events::EventsArgs),
    /// Predict the effect of member failures; exits with 0 if nothing would be lost
    WhatIf(what_if::WhatIfArgs),
    /// Find BMCs and unknown machines on the network, and adopt them as nodes
    Discover(discover::DiscoverArgs),
    /// Manage a node on this member, unless another member claimed it first; defines it if necessary
    Claim(claim::ClaimArgs),
    /// Check whether this member may deploy a node; exits with 0 if it may, otherwise 1
    MayDeploy(may_deploy::MayDeployArgs),
    /// List, show and share actions
    Action {
        #[command(subcommand)]
        action: action::ActionAction,
    },
    /// Show the audit log: who did what, with the result and how to undo it
    Log(log::LogArgs),
    /// List running actions and rollouts; watch, pause, resume, retry or cancel a job
    Jobs(crate::commands::jobs::JobsArgs),
    /// List, show and share hooks
    Hooks {
        #[command(subcommand)]
        action: hooks::HooksAction,
    },
    /// Check and show the configuration
    Config {
        #[command(subcommand)]
        action: config::ConfigAction,
    },
    /// Generate shell completions, man pages, the OpenAPI description and links for Confluent's commands
    Gen {
        #[command(subcommand)]
        action: r#gen::GenAction,
    },
    /// Run a local demo in which three members form a collective, lose one and recover
    Demo(DemoArgs),
    /// Show help for a command or topic
    Help(help::HelpArgs),
}
