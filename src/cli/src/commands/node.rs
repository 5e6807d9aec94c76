//! `collective node`: the subcommands that list, show, find, define, remove, rename, replace, import and export nodes.

mod define;
mod find;
pub(crate) mod import;
mod list;
mod remove;
mod rename;
mod replace;
mod show;

use clap::Subcommand;

use crate::commands::export;
use crate::context::{Context, Failure};

#[derive(Debug, Subcommand)]
pub(crate) enum NodeAction {
    /// List nodes
    List(list::ListArgs),
    /// Show a node with its interfaces, what it would be offered at boot, and its last requests
    Show(show::ShowArgs),
    /// Find nodes by name, IP address, MAC address, serial number or any other value, ignoring case
    Find(find::FindArgs),
    /// Create nodes
    #[command(aliases = ["add", "create"])]
    Define(define::DefineArgs),
    /// Remove nodes
    #[command(aliases = ["delete", "rm"])]
    Remove(remove::RemoveArgs),
    /// Rename a node; its attributes and history are kept
    Rename(rename::RenameArgs),
    /// Prepare a node for a new board or machine; its name, location and groups are kept
    Replace(replace::ReplaceArgs),
    /// Import an inventory
    Import(import::ImportArgs),
    /// Export nodes and groups for Confluent, Ansible, Prometheus or a spreadsheet
    Export(export::ExportArgs),
}

/// Runs a subcommand.
pub(crate) fn run(cx: &mut Context<'_, '_>, action: NodeAction) -> Result<u8, Failure> {
    match action {
        NodeAction::List(args) => list::run(cx, args),
        NodeAction::Show(args) => show::run(cx, args),
        NodeAction::Find(args) => find::run(cx, args),
        NodeAction::Define(args) => define::run(cx, args),
        NodeAction::Remove(args) => remove::run(cx, args),
        NodeAction::Rename(args) => rename::run(cx, args),
        NodeAction::Replace(args) => replace::run(cx, &args),
        NodeAction::Import(args) => import::run(cx, &args),
        NodeAction::Export(args) => export::export(cx, &args),
    }
}
