//! `collective site`: adds, lists, changes and ends sites, which keep managing their nodes during a partition.

use std::collections::BTreeSet;

use clap::Subcommand;
use collective_api::{ErrorCode, LostSite, Note, Request, SiteStatus, Status, call};
use collective_nodes::noderange;
use collective_types::name::{NodeName, SiteName};
use serde::Serialize;

use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::{fold_for_people, table};
use crate::timeouts::{MANY_TIMEOUT, SITE_TIMEOUT};

#[derive(Debug, Subcommand)]
pub(crate) enum SiteAction {
    /// Make some members the quorum for some nodes
    Add {
        /// Name of the site
        name: SiteName,
        /// Its members, in noderange syntax
        #[arg(long, value_name = "MEMBERS")]
        members: String,
        /// Its nodes, as names and ranges; they need not be defined yet
        #[arg(long, value_name = "NODERANGE")]
        nodes: String,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
        /// Show what would happen without changing anything
        #[arg(long)]
        dry_run: bool,
    },
    /// Give a site other members or nodes
    #[command(group = clap::ArgGroup::new("what").required(true).multiple(true))]
    Change {
        /// Name of the site
        name: SiteName,
        /// All members that it is to have, in noderange syntax
        #[arg(long, value_name = "MEMBERS", group = "what")]
        members: Option<String>,
        /// All nodes that it is to have, as names and ranges; they need not be defined yet
        #[arg(long, value_name = "NODERANGE", group = "what")]
        nodes: Option<String>,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
        /// Show what would happen without changing anything
        #[arg(long)]
        dry_run: bool,
    },
    /// List the sites, their states, and the changes and revocations that wait for a link
    List,
    /// Hand the nodes of a site back to the collective
    End {
        /// Name of the site
        name: SiteName,
        /// The site is permanently powered off: delete its members, and let its nodes wait for it
        #[arg(long)]
        is_gone: bool,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
        /// Show what would happen without changing anything
        #[arg(long)]
        dry_run: bool,
    },
}

/// The JSON output of `collective site list`.
#[derive(Serialize)]
struct Listed<'a> {
    schema: &'static str,
    sites: &'a [SiteStatus],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    lost_sites: &'a [LostSite],
}

/// Adds, lists, changes or ends a site.
pub(crate) fn run(cx: &mut Context<'_, '_>, action: SiteAction) -> Result<u8, Failure> {
    let request = match action {
        SiteAction::List => return list(cx),
        SiteAction::Add { name, members, nodes, dry_run, .. } => {
            Request::AddSite(call::AddSite { site: name, members, nodes, dry_run })
        }
        SiteAction::Change { name, members, nodes, dry_run, .. } => {
            Request::ChangeSite(call::ChangeSite { site: name, members, nodes, dry_run })
        }
        SiteAction::End { name, is_gone, dry_run, .. } => {
            Request::EndSite(call::EndSite { site: name, is_gone, dry_run })
        }
    };
    cx.change(&request, SITE_TIMEOUT)
}

/// Returns the defined nodes of a site, which may be a lost one, as a noderange.
pub(super) fn defined_nodes(cx: &mut Context<'_, '_>, name: &SiteName) -> Result<String, Failure> {
    let Status { sites, lost_sites, .. } = *cx.call(call::Status, ANSWER_TIMEOUT)?;
    let working = sites.into_iter().find(|site| site.name == *name).map(|site| site.nodes);
    let Some(range) = working.or_else(|| Some(lost_sites.into_iter().find(|site| site.name == *name)?.nodes)) else {
        return Err(refuse(
            ErrorCode::NotFound,
            format!("site {name} not found"),
            "list the sites: collective site list",
        ));
    };
    let names = noderange::parse(&range).and_then(|parsed| noderange::expand_names(&parsed));
    let names = BTreeSet::from_iter(names.map_err(|_| call::unexpected_response())?);

    let all = cx.call(call::ListNodes { nodes: None, stale: true }, MANY_TIMEOUT)?.nodes;
    let defined: Vec<_> = all.iter().map(NodeName::as_str).filter(|node| names.contains(*node)).collect();
    if defined.is_empty() {
        return Err(refuse(ErrorCode::NotFound, format!("site {name} has no nodes"), "collective site list"));
    }
    Ok(noderange::fold(defined))
}

fn list(cx: &mut Context<'_, '_>) -> Result<u8, Failure> {
    let Status { sites, lost_sites, .. } = *cx.call(call::Status, ANSWER_TIMEOUT)?;
    if sites.is_empty() && lost_sites.is_empty() {
        cx.note("there are no sites; to add one: collective site add NAME --members MEMBERS --nodes NODERANGE")?;
    }
    let row = |site: &SiteStatus| {
        let members = fold_for_people(site.members.iter().map(|member| member.as_str()));
        vec![site.name.to_string(), members, site.nodes.clone(), site.defined.to_string(), site.summary()]
    };
    let header = ["SITE", "MEMBERS", "NODES", "DEFINED", "STATE"];
    let text = table((!sites.is_empty()).then_some(&header[..]), sites.iter().map(row).collect());
    cx.print_document(&Listed { schema: "collective.sites/1", sites: &sites, lost_sites: &lost_sites }, &text)?;
    for site in &sites {
        for revocation in &site.pending_revocations {
            cx.note(Note::notice(format!("not yet in effect at {}: {revocation}", site.name)))?;
        }
    }
    for site in &lost_sites {
        cx.note(Note::notice(format!("site {} is lost; to add it again", site.name)).with_command(site.add_command()))?;
    }
    Ok(0)
}
