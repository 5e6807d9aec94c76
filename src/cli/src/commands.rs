//! The list of commands, from which the parser, the dispatch and the groups of the help are generated.
//!
//! Each command has one file or folder: its arguments, then a function `run`. Code that several commands share is in
//! the modules beside this one.

pub(crate) mod action;
pub(crate) mod address;
pub(crate) mod attrib;
mod backup;
pub(crate) mod check;
pub(crate) mod claim;
pub(crate) mod config;
pub(crate) mod confluent;
pub(crate) mod console;
pub(crate) mod delete;
pub(crate) mod deploy;
pub(crate) mod discover;
pub(crate) mod drain;
pub(crate) mod events;
pub(crate) mod export;
pub(crate) mod r#gen;
pub(crate) mod gencert;
pub(crate) mod group;
pub(crate) mod hardware;
pub(crate) mod help;
pub(crate) mod hooks;
pub(crate) mod init;
pub(crate) mod invite;
pub(crate) mod invites;
pub(crate) mod jobs;
pub(crate) mod join;
pub(crate) mod leave;
pub(crate) mod log;
pub(crate) mod managers;
pub(crate) mod may_deploy;
pub(crate) mod member;
pub(crate) mod members;
pub(crate) mod monitor;
pub(crate) mod r#move;
pub(crate) mod node;
pub(crate) mod os;
pub(crate) mod ping;
pub(crate) mod proxy;
pub(crate) mod quorum;
pub(crate) mod range;
pub(crate) mod rebalance;
pub(crate) mod recover;
pub(crate) mod release;
pub(crate) mod rename;
pub(crate) mod reserve;
pub(crate) mod retention;
pub(crate) mod rights;
pub(crate) mod role;
pub(crate) mod run;
pub(crate) mod show;
pub(crate) mod site;
pub(crate) mod status;
pub(crate) mod timing;
pub(crate) mod token;
pub(crate) mod undrain;
pub(crate) mod view;
pub(crate) mod voters;
pub(crate) mod wait;
pub(crate) mod what_if;

use clap::Subcommand;

use crate::context::{Context, Failure};
use crate::offline::DemoArgs;
use crate::overview::{Group, Listing};

/// Defines `Command`, `add_only`, `dispatch` and `GROUPS`.
///
/// A row has the doc comment that is the summary in the help, the name, the variant with its arguments in parentheses
/// or its subcommands in braces, and the expression that runs it.
macro_rules! commands {
    (
        |$cx:ident|
        $($listing:expr => {$(
            $(#[$($attribute:tt)*])*
            $($name:literal)? $variant:ident $(($args:ident: $args_type:ty))? $({ $action:ident: $action_type:ty })?
                => $run:expr,
        )*})*
    ) => {
        /// What to do.
        #[derive(Debug, Subcommand)]
        pub(crate) enum Command {$($(
            $(#[$($attribute)*])*
            $(#[command(name = $name)])?
            $variant $(($args_type))? $({ #[command(subcommand)] $action: $action_type })?,
        )*)*}

        /// Adds the command with this name to a parser, and no other; none if there is no such row.
        pub(crate) fn add_only(parser: clap::Command, name: &str) -> Option<clap::Command> {
            $($(
                if [$($name)?].contains(&name) {
                    #[derive(Subcommand)]
                    #[allow(dead_code, reason = "only its definition is used")]
                    enum Only {
                        $(#[$($attribute)*])*
                        $(#[command(name = $name)])?
                        $variant $(($args_type))? $({ #[command(subcommand)] $action: $action_type })?,
                    }
                    return Some(Only::augment_subcommands(parser));
                }
            )*)*
            None
        }

        /// Runs a command, and returns its exit code.
        pub(crate) fn dispatch($cx: &mut Context<'_, '_>, command: Command) -> Result<u8, Failure> {
            match command {$($(
                Command::$variant $(($args))? $({ $action })? => $run,
            )*)*}
        }

        /// The names of the commands, in the order of `help all`.
        pub(crate) const GROUPS: &[Group] = &[$(Group { listing: $listing, names: &[$($($name,)?)*] }),*];
    };
}

commands! {
    |cx|
    Listing::Under("Status and logs") => {
        /// Show quorum, members, data and health checks as seen by this member
        #[command(after_help = "For Confluent's format: collective show")]
        "status" Status(args: status::StatusArgs) => status::run(cx, args),
        /// Run the health checks as a Nagios plugin: exit 0 OK, 1 warning, 2 critical, 3 unknown
        "check" Check => check::run(cx),
        /// Show the audit log: who did what, with the result and how to undo it
        "log" Log(args: log::LogArgs) => log::run(cx, &args),
        /// List running actions and rollouts; watch, pause, resume, retry or cancel a job
        "jobs" Jobs(args: jobs::JobsArgs) => jobs::run(cx, args),
        /// Show the last known power and health states, or configure monitoring
        "monitor" Monitor(args: monitor::MonitorArgs) => monitor::monitor(cx, args),
        /// Wait for quorum, members, data convergence or managers
        "wait" Wait(args: wait::WaitArgs) => wait::run(cx, &args),
    }

    Listing::Under("Node control") => {
        /// Show or control node power: status, on, off, shutdown, reboot, reset, cycle, boot or diag
        "power" Power(args: hardware::PowerArgs) => hardware::power(cx, args),
        /// Connect to the serial console (SOL) of a node
        "console" Console(args: console::ConsoleArgs) => console::console(cx, args),
        /// Show the hardware health of nodes
        "health" Health(args: hardware::MachineArgs) => hardware::health(cx, args),
        /// Read the hardware sensors of nodes
        "sensors" Sensors(args: hardware::SensorsArgs) => hardware::sensors(cx, args),
        /// Show or clear the BMC event log (SEL) of nodes
        "eventlog" Eventlog(args: hardware::EventlogArgs) => hardware::eventlog(cx, args),
        /// Show the hardware inventory of nodes, or store it in their attributes
        "inventory" Inventory(args: hardware::InventoryArgs) => hardware::inventory(cx, args),
        /// Compare, apply or store the BIOS settings of nodes
        "bios" Bios(args: hardware::BiosArgs) => hardware::bios(cx, args),
        /// List the firmware versions of nodes, or update firmware
        "firmware" Firmware(args: hardware::FirmwareArgs) => hardware::firmware(cx, args),
        /// Show or set the next boot device: default, network, hd, cd, usb, http, setup or floppy
        "setboot" Setboot(args: hardware::SetbootArgs) => hardware::set_boot(cx, args),
        /// Control the identify LED of nodes: on, off or blink
        "identify" Identify(args: hardware::MachineArgs) => hardware::act(cx, "identify", args),
        /// List, attach or detach the virtual media of nodes
        "media" Media(args: hardware::MediaArgs) => hardware::media(cx, args),
        /// Restart the BMCs of nodes; the nodes keep running
        "bmcreset" Bmcreset(args: hardware::MachineArgs) => hardware::bmcreset(cx, args),
        /// Compare the IPv4 settings of BMCs with the inventory, or make them static
        "bmcnetwork" Bmcnetwork(args: hardware::BmcnetworkArgs) => hardware::bmcnetwork(cx, args),
        /// Give the BMCs of nodes new random passwords, and store them
        "bmcpassword" Bmcpassword(args: hardware::BmcpasswordArgs) => hardware::bmcpassword(cx, args),
        /// Ping nodes from their managers
        "alive" Alive(args: hardware::AliveArgs) => hardware::alive(cx, args),
        /// Run a command on nodes over SSH, from their managers
        "shell" Shell(args: hardware::ShellArgs) => hardware::shell(cx, args),
        /// Log in to a node as root, over SSH
        "ssh" Ssh(args: os::SshArgs) => os::ssh(cx, &args),
        /// Reserve nodes to block changes by other users, or list reservations
        "reserve" Reserve(args: reserve::ReserveArgs) => reserve::run(cx, args),
        /// Release your reservations
        "release" Release(args: release::ReleaseArgs) => release::run(cx, args),
        /// Run an action on nodes, each through its manager
        "run" Run(args: run::RunArgs) => run::run(cx, args),
    }

    Listing::Under("Discovery and OS deployment") => {
        /// Find BMCs and unknown machines on the network, and adopt them as nodes
        "discover" Discover(args: discover::DiscoverArgs) => discover::run(cx, args),
        /// Install an OS profile on nodes by network boot, cancel that, or show the progress
        "deploy" Deploy(args: deploy::DeployArgs) => deploy::run(cx, args),
        /// Import OS images, manage OS profiles and enable network boot
        "os" Os { action: os::OsAction } => os::run(cx, action),
    }

    Listing::Under("Inventory") => {
        /// Read, set and clear attributes of nodes and groups
        "attrib" Attrib(args: attrib::args::AttribArgs) => attrib::run(cx, args),
        /// List, show, find, define, remove, rename, import and export nodes
        #[command(alias = "nodes", after_help = "To expand, fold and count noderanges: collective help range")]
        "node" Node { action: node::NodeAction } => node::run(cx, action),
        /// List, define, rename and remove groups
        #[command(alias = "groups")]
        "group" Group { action: group::GroupAction } => group::run(cx, action),
        /// Define nodes and groups from an inventory file; the same as `node import`
        "import" Import(args: node::import::ImportArgs) => node::import::run(cx, &args),
        /// Undo a change of nodes or groups; the same as `attrib undo`
        "undo" Undo(args: attrib::undo::UndoArgs) => attrib::undo::run(cx, &args),
        /// Back up the database, optionally with images and the audit log
        "backup" Backup(args: backup::BackupArgs) => backup::backup(cx, &args),
        /// Restore nodes, groups, shared actions, hooks and rights from a backup
        "restore" Restore(args: backup::RestoreArgs) => backup::restore(cx, &args),
    }

    Listing::Under("Members") => {
        /// List, add, remove, drain and diagnose members
        #[command(after_help = "Each also works without `member`, as in Confluent: collective invite NAME. \
                                For list, that is: collective members")]
        "member" Member { action: member::MemberAction } => match action {
            member::MemberAction::List(args) => members::run(cx, args),
            member::MemberAction::Other(command) => member::run(cx, command),
        },
        /// Keep a branch site working during a network partition
        "site" Site { action: site::SiteAction } => site::run(cx, action),
        /// Predict the effect of member failures; exits with 0 if nothing would be lost
        "what-if" WhatIf(args: what_if::WhatIfArgs) => what_if::run(cx, &args),
    }

    Listing::Under("Node placement") => {
        /// Show which member manages which node
        #[command(after_help = "For deployment tools: collective help claim, collective help may-deploy")]
        "managers" Managers(args: managers::ManagersArgs) => managers::run(cx, args),
        /// Set the preferred manager of nodes
        "move" Move(args: r#move::MoveArgs) => r#move::run(cx, args),
        /// Distribute nodes evenly across their candidate managers
        "rebalance" Rebalance(args: rebalance::RebalanceArgs) => rebalance::run(cx, args),
    }

    Listing::Under("Setup and help") => {
        /// Show and change the rights of non-administrators (role-based access control)
        "rights" Rights(args: rights::RightsArgs) => rights::run(cx, args),
        /// Create, list and revoke tokens for the HTTPS API
        #[command(alias = "tokens")]
        "token" Token { action: token::TokenAction } => token::run(cx, action),
        /// List, show and share actions
        "action" Action { action: action::ActionAction } => action::run(cx, action),
        /// List, show and share hooks
        "hooks" Hooks { action: hooks::HooksAction } => hooks::run(cx, action),
        /// Check and show the configuration
        #[command(after_help = "For shell completions, man pages and Confluent's command names: collective help gen")]
        "config" Config { action: config::ConfigAction } => config::run(cx, action),
        /// Run a local demo in which three members form a collective, lose one and recover
        "demo" Demo(args: DemoArgs) => Ok((cx.offline.demo)(args)),
        /// Show help for a command or topic
        "help" Help(args: help::HelpArgs) => help::run(cx, &args),
    }

    Listing::ByName => {
        /// Show the members in Confluent's format; -v adds the stored member list
        "show" Show => show::run(cx),
        /// Expand, fold and count noderanges
        "range" Range { action: range::RangeAction } => range::run(cx, action),
        /// Manage a node on this member, unless another member claimed it first; defines it if necessary
        "claim" Claim(args: claim::ClaimArgs) => claim::run(cx, args),
        /// Check whether this member may deploy a node; exits with 0 if it may, otherwise 1
        "may-deploy" MayDeploy(args: may_deploy::MayDeployArgs) => may_deploy::run(cx, args),
        /// Generate shell completions, man pages, the OpenAPI description and links for Confluent's commands
        "gen" Gen { action: r#gen::GenAction } => r#gen::run(cx, action),
    }

    Listing::Omitted => {
        /// List the members
        "members" Members(args: members::MembersArgs) => members::run(cx, args),
        #[command(flatten)]
        MemberShortcut(command: member::MemberCommand) => member::run(cx, command),
        /// Relay stdin and stdout to the daemon's socket, for --host ssh://
        #[command(hide = true)]
        "proxy" Proxy => proxy::run(cx),
    }
}
