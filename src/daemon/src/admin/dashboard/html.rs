//! Assembles the dashboard. `html!` escapes all text from users and other members.
//!
//! The script replaces each element that has `data-live` with the one of the same ID in a newer page.

use maud::{DOCTYPE, Markup, html};

use super::{Content, alerts, deployments, headline, members, monitors, table, text, tiles};

/// Returns the whole page.
pub(super) fn page(content: &Content) -> String {
    let status = &content.status;
    let nodes = content.nodes.as_deref();
    let alerts = alerts::of(status, nodes.map_or(&[], |nodes| &nodes.deployments));
    let headline = headline::of(status, &alerts, nodes.is_some());
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (headline.title) " – Collective" }
                link rel="stylesheet" href="page.css";
                noscript { meta http-equiv="refresh" content="10"; }
                script src="page.js" {}
            }
            body {
                div #stale role="alert" hidden { strong { "Stale data" } span {} }
                (top_bar(content))
                main {
                    section #headline data-live { (headline::banner(&headline, nodes.map(|nodes| &nodes.tally))) }
                    section #tiles data-live aria-label="Summary" { (tiles::all(status, nodes)) }
                    div .column {
                        section #members.panel data-live { (members::panel(status, &content.view)) }
                        section #monitors.panel data-live {
                            (super::jobs::progress(status))
                            @if let Some(nodes) = nodes { (deployments::progress(&nodes.deployments)) }
                            @if let Some(discovered) = &content.discovered { (discovered.as_ref()) }
                            (monitors::panel(&status.machines))
                        }
                    }
                    section #racks.panel data-live {
                        @match &content.nodes {
                            Some(nodes) => (nodes.racks),
                            None => { h2 { "Racks" } p .empty.loading { "The nodes are still loading." } }
                        }
                    }
                    div .column {
                        section #alerts.panel data-live { (alerts::panel(&alerts)) }
                        section #activity.panel data-live {
                            h2 { "Recent activity" small { "UTC" } }
                            @match &content.activity {
                                Some(activity) => (activity.as_ref()),
                                None => p .empty.loading { "The audit log is still loading." },
                            }
                        }
                    }
                }
                section #nodes.panel {
                    div .top { h2 { "Nodes" } (table::form(&content.selection)) }
                    div #rows data-live {
                        @match &content.table {
                            Some(table) => (table),
                            None => p .empty { "The nodes are still loading." },
                        }
                    }
                }
                aside #details data-live tabindex="-1" aria-label="Details" {
                    @if let Some(details) = &content.details { a .close href="./" aria-label="Close" { "×" } (details) }
                }
            }
        }
    };
    text::escape_controls(page.into_string())
}

fn top_bar(content: &Content) -> Markup {
    let status = &content.status;
    html! {
        header {
            a .brand href="./" {
                svg viewBox="0 0 24 24" aria-hidden="true" {
                    path d="M12 5 4.5 18h15z" {}
                    circle cx="12" cy="5" r="3.2" {} circle cx="4.5" cy="18" r="3.2" {}
                    circle cx="19.5" cy="18" r="3.2" {}
                }
                "Collective"
            }
            p #updated data-live {
                "Reported by " strong { (status.me.as_ref().map_or("a removed member", |me| me.as_str())) } " at "
                time datetime=(status.time) { (status.time.get(11..19).unwrap_or_default()) " UTC" }
            }
            a .jump href="#nodes" { "Node table" }
            form method="get" action="./" role="search" {
                input #node name="node" type="search" value=(content.selection.node.trim()) aria-label="Find a node"
                    placeholder="Find a node: name, IP, MAC, serial" autocapitalize="none" autocomplete="off"
                    spellcheck="false";
            }
            button #theme type="button" aria-label="Switch between the light and the dark theme" hidden { "◐" }
        }
    }
}
