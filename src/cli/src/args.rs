//! The tree of commands, from which the help, the man pages and the completions are generated.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, Subcommand, ValueEnum};
use collective_types::roster::Role;

use super::commands::action::ActionAction;
use super::commands::attrib::args::AttribArgs;
use super::commands::backup::{BackupArgs, RestoreArgs};
use super::commands::console::ConsoleArgs;
use super::commands::data::RangeAction;
use super::commands::export::ExportArgs;
use super::commands::hardware::{
    AliveArgs, EventlogArgs, InventoryArgs, MachineArgs, PowerArgs, SensorsArgs, SetbootArgs, ShellArgs,
};
use super::commands::hooks::HooksAction;
use super::commands::import::ImportArgs;
use super::commands::log::LogArgs;
use super::commands::members::{InviteArgs, JoinArgs};
use super::commands::monitor::{MonitorArgs, StateArgs};
use super::commands::rebalance::RebalanceArgs;
use super::commands::reserve::ReserveArgs;
use super::commands::rights::RightsArgs;
use super::commands::run::RunArgs;
use super::commands::watch::{EventsArgs, WaitArgs};
use super::commands::what_if::WhatIfArgs;
use super::offline::{DemoArgs, InitArgs, RecoverArgs};
use super::options::{Global, duration};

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
    Gencert {
        /// Replace the key of a member that is in a collective; the new one is used as soon as all others know it
        #[arg(long)]
        rotate: bool,
    },
    /// Print a token with which a server can join
    Invite(InviteArgs),
    /// List or revoke pending invitations
    Invites {
        #[command(subcommand)]
        action: Option<InvitesAction>,
    },
    /// Join the collective that a token invites to
    Join(JoinArgs),
    /// Hand over this member's nodes and leave the collective
    Leave,
    /// Remove a member from the collective for good
    Delete {
        /// The member, or several as in `collective members`
        member: String,
        /// Remove it even if it is alive
        #[arg(long)]
        force: bool,
        /// Only show what would happen
        #[arg(long)]
        dry_run: bool,
    },
    /// Continue without members that are lost for good, when the rest has no quorum; run it on a stopped member
    Recover(RecoverArgs),
    /// Show the members as Confluent does; -v adds the stored member list
    Show,
    /// Show the whole state as this member sees it
    Status {
        /// Update it continuously
        #[arg(short, long)]
        watch: bool,
    },
    /// List the members
    Members {
        /// Only these members: names, brackets and exclusions as in a noderange
        expression: Option<String>,
    },
    /// Show who sees whom
    View {
        /// Show a matrix
        #[arg(long)]
        matrix: bool,
    },
    /// Show whether this member has quorum; the exit code tells it too
    Quorum {
        /// Calculate as if these members had failed
        #[arg(long, value_name = "EXPR")]
        without: Option<String>,
    },
    /// Probe a member directly
    Ping {
        /// The member
        member: String,
        /// How many times
        #[arg(short, long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
        count: u32,
    },
    /// Wait until the collective reaches a state
    Wait(WaitArgs),
    /// Check the state as a Nagios plugin: exit 0 ok, 1 warning, 2 critical, 3 unknown
    Check,
    /// Change the role of a member
    Role {
        /// The member
        member: String,
        /// The new role
        role: RoleArg,
    },
    /// Rename a member
    Rename {
        /// The member
        member: String,
        /// The new name
        to: String,
    },
    /// Set the address at which this member reaches another one, if the two do not find each other
    Address {
        /// The member
        member: String,
        /// Its addresses, `host` or `host:port`; none removes those that were set
        #[arg(value_name = "ADDR")]
        addresses: Vec<String>,
    },
    /// Show the voters, or change how many there are
    Voters {
        /// The number of voters; 0 means every member that was not invited as nonvoting
        #[arg(long, value_name = "N")]
        ideal: Option<usize>,
        /// How long a voter must be dead before another member replaces it, such as 10m; 0s means never
        #[arg(long, value_name = "TIME", value_parser = duration)]
        replace_after: Option<Duration>,
    },
    /// Show the timing profile of the collective, or change it
    Timing(crate::commands::timing::TimingArgs),
    /// Make a member hand over its nodes and take no new ones; waits for the actions under way there
    Drain {
        /// The member, or several as in `collective members`
        member: String,
        /// End the actions instead of waiting for them
        #[arg(long)]
        now: bool,
    },
    /// Let a drained member take nodes again
    Undrain {
        /// The member, or several as in `collective members`
        member: String,
    },
    /// Show and change what users may do who are not administrators
    Rights(RightsArgs),
    /// Read, set and clear attributes of nodes and groups
    Attrib(AttribArgs),
    /// List, find, define, remove and import nodes
    #[command(alias = "nodes")]
    Node {
        #[command(subcommand)]
        action: NodeAction,
    },
    /// List, define, rename and remove groups
    #[command(alias = "groups")]
    Group {
        #[command(subcommand)]
        action: GroupAction,
    },
    /// Save the whole database in one file, while everything runs
    Backup(BackupArgs),
    /// Restore nodes, groups, shared actions, hooks and rights from a backup
    Restore(RestoreArgs),
    /// Show which member manages which node
    Managers {
        /// The nodes; default: all
        noderange: Option<String>,
        /// Explain the choice for each node
        #[arg(long)]
        why: bool,
        /// Count the nodes of each member
        #[arg(long, conflicts_with = "why")]
        by_member: bool,
    },
    /// Set the preferred manager of nodes
    Move {
        /// The nodes
        noderange: String,
        /// The member that should manage them
        #[arg(long, value_name = "MEMBER")]
        to: String,
        /// Only show what would change
        #[arg(long)]
        dry_run: bool,
    },
    /// Spread nodes evenly over the members that may manage them
    Rebalance(RebalanceArgs),
    /// Expand, fold and count noderanges
    Range {
        #[command(subcommand)]
        action: RangeAction,
    },
    /// Run an action on nodes, each through its manager
    Run(RunArgs),
    /// Show or switch the power of machines: status, on, off, shutdown, reset, cycle, boot or diag
    Power(PowerArgs),
    /// Show or set what machines start from next: default, network, hd, cd, usb, http, setup or floppy
    Setboot(SetbootArgs),
    /// Switch the identification lights of machines: on, off or blink
    Identify(MachineArgs),
    /// Read the sensors of machines
    Sensors(SensorsArgs),
    /// Say which machines have a sensor outside of its limits
    Health(MachineArgs),
    /// Show the event logs of machines, or clear them: clear
    Eventlog(EventlogArgs),
    /// Show models, serial numbers and parts of machines, or store them as attributes
    Inventory(InventoryArgs),
    /// Say which machines answer on the network
    Alive(AliveArgs),
    /// Run a command on machines, through ssh from their managers
    Shell(ShellArgs),
    /// Connect this terminal with the serial console of a machine
    Console(ConsoleArgs),
    /// Restart the management controllers of machines; the machines go on
    Bmcreset(MachineArgs),
    /// Keep others from switching or changing machines for a while, or list the reservations
    Reserve(ReserveArgs),
    /// End your reservations
    Release {
        /// The nodes
        noderange: String,
        /// End those of others, too
        #[arg(long)]
        anyway: bool,
    },
    /// Show the last known states of machines, or have them watched: power, health
    Monitor(MonitorArgs),
    /// Show what happened on this member
    Events(EventsArgs),
    /// Show what would happen if servers failed; the exit code is 0 if nothing would be lost
    WhatIf(WhatIfArgs),
    /// Define a node that this server found, and manage it here, unless another server was quicker
    Claim {
        /// The node
        node: String,
        /// Its attributes
        #[arg(value_name = "ATTR=VALUE")]
        assignments: Vec<String>,
    },
    /// Say whether this server may install a node; the exit code is 0 if so, and 1 if not
    MayDeploy {
        /// The node
        node: String,
    },
    /// List, show and share actions
    Action {
        #[command(subcommand)]
        action: ActionAction,
    },
    /// Show what was done and changed: by whom, how it ended, and how to undo it
    Log(LogArgs),
    /// Show the actions that are under way on all members
    Jobs,
    /// List, show and share hooks
    Hooks {
        #[command(subcommand)]
        action: HooksAction,
    },
    /// Check and show the configuration
    Config {
        #[command(subcommand)]
        action: ConfigAction,
    },
    /// Generate completions, man pages and links with Confluent's names
    Gen {
        #[command(subcommand)]
        action: GenAction,
    },
    /// Show three members form a collective, lose one and recover
    Demo(DemoArgs),
    /// Explain a command or a topic
    Help {
        /// A command, or: all, actions, attributes, exit-codes, noderange, expressions, environment, files
        #[arg(value_name = "COMMAND|TOPIC")]
        words: Vec<String>,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum InvitesAction {
    /// List pending invitations
    List,
    /// Revoke an invitation
    Revoke {
        /// The name it was made for
        name: String,
    },
}

/// The role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum RoleArg {
    /// Votes and manages nodes
    Voter,
    /// Manages nodes, without a vote
    Nonvoting,
    /// Votes, but never manages a node
    Witness,
}

impl From<RoleArg> for Role {
    fn from(role: RoleArg) -> Self {
        match role {
            RoleArg::Voter => Self::Voter,
            RoleArg::Nonvoting => Self::Nonvoting,
            RoleArg::Witness => Self::Witness,
        }
    }
}

#[derive(Debug, Subcommand)]
pub(super) enum NodeAction {
    /// List the names of nodes
    List {
        /// The nodes; default: all
        noderange: Option<String>,
        /// Print them on one line, separated by this text
        #[arg(short, long, value_name = "TEXT")]
        delimiter: Option<String>,
        /// Without quorum, read this member's own copy, which may be out of date
        #[arg(long)]
        stale: bool,
        #[command(flatten)]
        states: StateArgs,
    },
    /// Find nodes by address, serial number, MAC address, name or any other value, in any letter case
    Find {
        /// What is known of the node; if nothing is equal to it, a part of a value will do
        text: String,
        /// Without quorum, read this member's own copy, which may be out of date
        #[arg(long)]
        stale: bool,
    },
    /// Create nodes
    #[command(aliases = ["add", "create"])]
    Define {
        /// Names, with brackets in quotes: 'n[1-20]'
        nodes: String,
        /// Attributes, `name=value`
        #[arg(value_name = "ATTR=VALUE")]
        assignments: Vec<String>,
    },
    /// Remove nodes
    #[command(aliases = ["delete", "rm"])]
    Remove {
        /// The nodes; @GROUP means the group even if a node has the same name
        noderange: String,
        /// Only show what would change
        #[arg(long)]
        dry_run: bool,
        /// Remove the nodes of a group, or more than 500, without asking
        #[arg(short, long)]
        yes: bool,
        /// Ask before removing more nodes than this
        #[arg(short, long, value_name = "N")]
        maxnodes: Option<usize>,
    },
    /// Rename a node; its attributes and history are kept
    Rename {
        /// The node; several if the new name is an expression
        node: String,
        /// The new name, or an expression such as 'web{n1}'
        to: String,
    },
    /// Import an inventory
    Import(ImportArgs),
    /// Export nodes and groups: as a backup, for Confluent, Ansible or a spreadsheet
    Export(ExportArgs),
}

#[derive(Debug, Subcommand)]
pub(super) enum GroupAction {
    /// List the names of groups
    List {
        /// Without quorum, read this member's own copy, which may be out of date
        #[arg(long)]
        stale: bool,
    },
    /// Create groups
    #[command(aliases = ["add", "create"])]
    Define {
        /// Names, with brackets in quotes: 'rack[1-4]'
        groups: String,
        /// Attributes, `name=value`
        #[arg(value_name = "ATTR=VALUE")]
        assignments: Vec<String>,
    },
    /// Rename a group; its nodes, attributes and history are kept
    Rename {
        /// The group
        group: String,
        /// The new name
        to: String,
    },
    /// Remove groups
    #[command(aliases = ["delete", "rm"])]
    Remove {
        /// Names, with brackets
        groups: String,
        /// Only show what would change
        #[arg(long)]
        dry_run: bool,
        /// Do not ask, even if the groups have nodes or values
        #[arg(short, long)]
        yes: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum ConfigAction {
    /// Check the configuration; the exit code is 78 if it has an error
    Check {
        /// The file; conf.d in the same directory is read too
        file: Option<PathBuf>,
    },
    /// Show the configuration in force
    Show {
        /// The file; conf.d in the same directory is read too
        file: Option<PathBuf>,
        /// Show where each value comes from
        #[arg(long)]
        origin: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum GenAction {
    /// Print completions for a shell
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Print the man page, or write all pages into a directory
    Man {
        /// The directory
        dir: Option<PathBuf>,
    },
    /// Create links with Confluent's command names to this program
    Links {
        /// The directory
        dir: PathBuf,
    },
}
