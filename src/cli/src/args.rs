//! The command tree, from which the help, the man pages and the completions are generated. Each command declares its
//! arguments in its own module.

use clap::{Parser, Subcommand};

use super::commands::{
    action, address, attrib, backup, claim, config, console, delete, drain, events, r#gen, gencert, group, hardware,
    help, hooks, invite, invites, join, log, managers, may_deploy, members, monitor, r#move, node, ping, quorum, range,
    rebalance, release, rename, reserve, rights, role, run, status, timing, undrain, view, voters, wait, what_if,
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
    after_help = "collective help actions|attributes|exit-codes|noderange|expressions|environment|files explains more."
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
    /// Create this member's identity and a collective of one member, if there is none yet
    Init(InitArgs),
    /// Create this member's key and certificate
    Gencert(gencert::GencertArgs),
    /// Print a token with which a server can join
    Invite(invite::InviteArgs),
    /// List or revoke pending invitations
    Invites(invites::InvitesArgs),
    /// Join the collective that a token invites to
    Join(join::JoinArgs),
    /// Hand over this member's nodes and leave the collective
    Leave,
    /// Remove a member from the collective for good
    Delete(delete::DeleteArgs),
    /// Continue without members that are lost for good, when the rest has no quorum; run it on a stopped member
    Recover(RecoverArgs),
    /// Show the members as Confluent does; -v adds the stored member list
    Show,
    /// Show the whole state as this member sees it
    Status(status::StatusArgs),
    /// List the members
    Members(members::MembersArgs),
    /// Show who sees whom
    View(view::ViewArgs),
    /// Show whether this member has quorum; the exit code tells it too
    Quorum(quorum::QuorumArgs),
    /// Probe a member directly
    Ping(ping::PingArgs),
    /// Wait until the collective reaches a state
    Wait(wait::WaitArgs),
    /// Check the state as a Nagios plugin: exit 0 ok, 1 warning, 2 critical, 3 unknown
    Check,
    /// Change the role of a member
    Role(role::RoleArgs),
    /// Rename a member
    Rename(rename::RenameArgs),
    /// Set the address at which this member reaches another one, if the two do not find each other
    Address(address::AddressArgs),
    /// Show the voters, or change how many there are
    Voters(voters::VotersArgs),
    /// Show the timing profile of the collective, or change it
    Timing(timing::TimingArgs),
    /// Make a member hand over its nodes and take no new ones; waits for the actions under way there
    Drain(drain::DrainArgs),
    /// Let a drained member take nodes again
    Undrain(undrain::UndrainArgs),
    /// Show and change what users may do who are not administrators
    Rights(rights::RightsArgs),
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
    /// Save the whole database in one file, while everything runs
    Backup(backup::BackupArgs),
    /// Restore nodes, groups, shared actions, hooks and rights from a backup
    Restore(backup::RestoreArgs),
    /// Show which member manages which node
    Managers(managers::ManagersArgs),
    /// Set the preferred manager of nodes
    Move(r#move::MoveArgs),
    /// Spread nodes evenly over the members that may manage them
    Rebalance(rebalance::RebalanceArgs),
    /// Expand, fold and count noderanges
    Range {
        #[command(subcommand)]
        action: range::RangeAction,
    },
    /// Run an action on nodes, each through its manager
    Run(run::RunArgs),
    /// Show or switch the power of machines: status, on, off, shutdown, reset, cycle, boot or diag
    Power(hardware::PowerArgs),
    /// Show or set what machines start from next: default, network, hd, cd, usb, http, setup or floppy
    Setboot(hardware::SetbootArgs),
    /// Switch the identification lights of machines: on, off or blink
    Identify(hardware::MachineArgs),
    /// Read the sensors of machines
    Sensors(hardware::SensorsArgs),
    /// Say which machines have a sensor outside of its limits
    Health(hardware::MachineArgs),
    /// Show the event logs of machines, or clear them: clear
    Eventlog(hardware::EventlogArgs),
    /// Show models, serial numbers and parts of machines, or store them as attributes
    Inventory(hardware::InventoryArgs),
    /// List the firmware versions of nodes
    Firmware(hardware::FirmwareArgs),
    /// Say which machines answer on the network
    Alive(hardware::AliveArgs),
    /// Run a command on machines, through ssh from their managers
    Shell(hardware::ShellArgs),
    /// Connect this terminal with the serial console of a machine
    Console(console::ConsoleArgs),
    /// Restart the management controllers of machines; the machines go on
    Bmcreset(hardware::MachineArgs),
    /// Keep others from switching or changing machines for a while, or list the reservations
    Reserve(reserve::ReserveArgs),
    /// End your reservations
    Release(release::ReleaseArgs),
    /// Show the last known states of machines, or have them watched: power, health
    Monitor(monitor::MonitorArgs),
    /// Show what happened on this member
    Events(events::EventsArgs),
    /// Show what would happen if servers failed; the exit code is 0 if nothing would be lost
    WhatIf(what_if::WhatIfArgs),
    /// Define a node that this server found, and manage it here, unless another server was quicker
    Claim(claim::ClaimArgs),
    /// Say whether this server may install a node; the exit code is 0 if so, and 1 if not
    MayDeploy(may_deploy::MayDeployArgs),
    /// List, show and share actions
    Action {
        #[command(subcommand)]
        action: action::ActionAction,
    },
    /// Show what was done and changed: by whom, how it ended, and how to undo it
    Log(log::LogArgs),
    /// Show the actions that are under way on all members
    Jobs,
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
    /// Generate completions, man pages and links with Confluent's names
    Gen {
        #[command(subcommand)]
        action: r#gen::GenAction,
    },
    /// Show three members form a collective, lose one and recover
    Demo(DemoArgs),
    /// Explain a command or a topic
    Help(help::HelpArgs),
}
