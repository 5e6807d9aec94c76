//! The command tree, from which the help, the man pages and the completions are generated. Each command declares its
//! arguments in its own module.

use std::iter::successors;

use clap::{ArgMatches, Parser, Subcommand};

use super::commands::{
    action, attrib, backup, claim, config, console, deploy, discover, r#gen, group, hardware, help, hooks, log,
    managers, may_deploy, member, members, monitor, r#move, node, os, range, rebalance, release, reserve, rights, run,
    site, status, token, wait, what_if,
};
use super::examples::WithExamples;
use super::offline::DemoArgs;
use super::options::Global;

/// Several management servers that act as one
#[derive(Debug, Parser)]
#[command(
    name = "collective",
    version,
    disable_help_subcommand = true,
    max_term_width = 100,
    with_examples(),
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
    /// List, add, remove, drain and diagnose members
    #[command(after_help = "Each also works without `member`, as in Confluent: collective invite NAME. \
                            For list, that is: collective members")]
    Member {
        #[command(subcommand)]
        action: member::MemberAction,
    },
    #[command(flatten)]
    MemberShortcut(member::MemberCommand),
    /// Show the members in Confluent's format; -v adds the stored member list
    Show,
    /// Show quorum, members, data and health checks as seen by this member
    #[command(after_help = "For Confluent's format: collective show")]
    Status(status::StatusArgs),
    /// List the members
    Members(members::MembersArgs),
    /// Wait for quorum, members, data convergence or managers
    Wait(wait::WaitArgs),
    /// Run the health checks as a Nagios plugin: exit 0 OK, 1 warning, 2 critical, 3 unknown
    Check,
    /// Keep a branch site working during a network partition
    Site {
        #[command(subcommand)]
        action: site::SiteAction,
    },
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
    /// List, show, find, define, remove, rename, import and export nodes
    #[command(alias = "nodes", after_help = "To expand, fold and count noderanges: collective help range")]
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
    /// Back up the database, optionally with images and the audit log
    Backup(backup::BackupArgs),
    /// Restore nodes, groups, shared actions, hooks and rights from a backup
    Restore(backup::RestoreArgs),
    /// Show which member manages which node
    #[command(after_help = "For deployment tools: collective help claim, collective help may-deploy")]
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
    /// Show or control node power: status, on, off, shutdown, reboot, reset, cycle, boot or diag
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
    /// List the firmware versions of nodes, or update firmware
    Firmware(hardware::FirmwareArgs),
    /// Compare, apply or store the BIOS settings of nodes
    Bios(hardware::BiosArgs),
    /// Ping nodes from their managers
    Alive(hardware::AliveArgs),
    /// Run a command on nodes over SSH, from their managers
    Shell(hardware::ShellArgs),
    /// Log in to a node as root, over SSH
    Ssh(os::SshArgs),
    /// Connect to the serial console (SOL) of a node
    Console(console::ConsoleArgs),
    /// Restart the BMCs of nodes; the nodes keep running
    Bmcreset(hardware::MachineArgs),
    /// Install an OS profile on nodes by network boot, cancel that, or show the progress
    Deploy(deploy::DeployArgs),
    /// Import OS images, manage OS profiles and enable network boot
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
    #[command(after_help = "For shell completions, man pages and Confluent's command names: collective help gen")]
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

/// Returns the words of the given command, such as `member` and `delete`.
pub(super) fn path_of(words: &ArgMatches) -> Vec<&str> {
    successors(words.subcommand(), |(_, words)| words.subcommand()).map(|(name, _)| name).collect()
}

/// Returns whether the given command has the option `--yes`, and it is set.
pub(super) fn has_yes(words: &ArgMatches) -> bool {
    let mut commands = successors(Some(words), |words| Some(words.subcommand()?.1));
    commands.any(|words| matches!(words.try_get_one::<bool>("yes"), Ok(Some(true))))
}

/// Returns the name of the given command, such as `node import`.
///
/// A member command has one name however it is spelled, without `member`. The name is stored with each change, and
/// members of all releases recognize the renaming of a member by it.
pub(super) fn name_of(words: &ArgMatches) -> String {
    match path_of(words).as_slice() {
        ["member", "list"] => "members".to_owned(),
        ["member", names @ ..] if !names.is_empty() => names.join(" "),
        names => names.join(" "),
    }
}
