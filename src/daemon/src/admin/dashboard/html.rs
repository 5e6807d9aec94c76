//! Assembles the dashboard. `html!` escapes all text from users and other members.
//!
//! The script replaces each element that has `data-live` with the one of the same ID in a newer page. If the
//! view has changed, it replaces all of `main`.

use collective_api::{ApiToken, Right};
use maud::{DOCTYPE, Html, html};

use super::alerts::Alert;
use super::headline::Headline;
use super::{Content, PageView, alerts, controls, deployments, headline, jobs, members, monitors, table, text, tiles};

/// How many other members the banner about stale data offers.
const OTHER_MEMBERS_MAX: usize = 4;

/// Returns the whole page.
pub(super) fn page(content: &Content) -> String {
    let status = &content.status;
    let nodes = content.nodes.as_deref();
    let alerts = alerts::of(status, nodes.map_or(&[], |nodes| &nodes.deployments));
    let headline = headline::of(status, &alerts, nodes.is_some());
    let is_signed_in = content.token.is_some();
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                (head(headline.title))
                noscript { meta http-equiv="refresh" content="10"; }
            }
            body {
                div #stale role="alert" hidden { strong { "Stale data" } span #stale-cause {} span #others {} }
                (top_bar(content))
                @match content.page_view {
                    PageView::Overview => (overview(content, &headline, &alerts)),
                    PageView::Nodes => (node_view(content, &headline)),
                }
                @if is_signed_in {
                    (controls::selection_bar())
                    // The script fills the inspector and the dialog, so a refresh must leave them alone.
                    aside #details tabindex="-1" aria-label="Details" {
                        div #summary data-live { (details(content)) }
                        div #inspector {}
                    }
                    dialog #dialog aria-labelledby="dialog-title" {}
                } @else {
                    aside #details data-live tabindex="-1" aria-label="Details" { (details(content)) }
                }
            }
        }
    };
    text::escape_controls(page.into_string())
}

fn overview(content: &Content, headline: &Headline, alerts: &[Alert]) -> Html {
    let status = &content.status;
    let nodes = content.nodes.as_deref();
    let may_drain = content.token.as_ref().is_some_and(administers_members);
    html! {
        main #overview {
            section #headline data-live { (headline::banner(headline, nodes.map(|nodes| &nodes.tally))) }
            section #tiles data-live aria-label="Summary" { (tiles::all(status, nodes)) }
            div .column {
                section #members.panel data-live { (members::panel(status, &content.view, may_drain)) }
                section #monitors.panel data-live {
                    (jobs::progress(status, content.token.is_some()))
                    @if let Some(nodes) = nodes { (deployments::progress(&nodes.deployments)) }
                    @if let Some(discovered) = &content.discovered { (discovered.as_ref()) }
                    (monitors::panel(&status.machines))
                }
            }
            section #racks.panel data-live {
                @match nodes {
                    Some(nodes) => (nodes.racks),
                    None => { h2 { "Racks" } p .empty.loading { "The nodes are still loading." } }
                }
            }
            div .column {
                section #alerts.panel data-live { (alerts::panel(alerts)) }
                section #activity.panel data-live {
                    h2 { "Recent activity" small { "UTC" } }
                    @match &content.activity {
                        Some(activity) => (activity.as_ref()),
                        None => p .empty.loading { "The audit log is still loading." },
                    }
                }
            }
        }
    }
}

fn node_view(content: &Content, headline: &Headline) -> Html {
    html! {
        main #node-view {
            div #health data-live { (headline::notice(headline)) }
            section #nodes.panel tabindex="-1" aria-label="Nodes" {
                (table::form(&content.selection, content.token.is_some()))
                div #rows data-live {
                    @match &content.table {
                        Some(table) => (table),
                        None => p .empty.loading { "The nodes are still loading." },
                    }
                }
            }
        }
    }
}

/// Returns the sign-in form, which says nothing about the collective. The script replaces it with the page.
pub(super) fn sign_in() -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head { (head("Sign in")) script type="module" src="scripts/main.js" {} }
            body {
                form #sign-in.panel {
                    h1 .brand { (brand()) }
                    fieldset disabled {
                        label for="token" { "API token" }
                        // The field has no name, so that no submission can put the token into a URL.
                        input #token type="password" required autocomplete="off";
                        button .primary { "Sign in" }
                        p .note {
                            "The token is kept for this tab only. To create one, run on a member: "
                            code .whole { "collective token create NAME switch" }
                        }
                    }
                    // The script replaces this text, so it stays only if no script has loaded.
                    p #notice role="alert" { "Loading… If this message stays, reload the page." }
                    button #sign-out type="button" hidden { "Sign out" }
                    noscript { "Signing in needs JavaScript." }
                }
            }
        }
    };
    page.into_string()
}

fn administers_members(token: &ApiToken) -> bool {
    token.administrator || token.rights.iter().any(|held| held.right.includes(&Right::Members))
}

fn head(title: &str) -> Html {
    html! {
        meta charset="utf-8";
        meta name="viewport" content="width=device-width, initial-scale=1";
        title { (title) " – Collective" }
        link rel="stylesheet" href="page.css";
        script src="page.js" {}
    }
}

fn brand() -> Html {
    html! {
        svg viewBox="0 0 24 24" aria-hidden="true" {
            path d="M12 5 4.5 18h15z" {}
            circle cx="12" cy="5" r="3.2" {} circle cx="4.5" cy="18" r="3.2" {} circle cx="19.5" cy="18" r="3.2" {}
        }
        "Collective"
    }
}

fn details(content: &Content) -> Html {
    html! { @if let Some(details) = &content.details { a .close href="./" aria-label="Close" { "×" } (details) } }
}

fn navigation(current: PageView) -> Html {
    let views = [(PageView::Overview, "Overview", "./"), (PageView::Nodes, "Nodes", "?filter=")];
    html! {
        nav #views data-live aria-label="Views" {
            @for (view, title, link) in views {
                a href=(link) aria-current=[(view == current).then_some("page")] { (title) }
            }
        }
    }
}

fn top_bar(content: &Content) -> Html {
    let status = &content.status;
    let mut others: Vec<_> = status.members.iter().filter(|member| Some(&member.name) != status.me.as_ref()).collect();
    others.sort_by_key(|member| !member.is_alive());
    let others: Vec<_> = others.iter().take(OTHER_MEMBERS_MAX).map(|member| member.name.as_str()).collect();
    html! {
        header {
            a .brand href="./" { (brand()) }
            (navigation(content.page_view))
            p #updated data-live {
                // The script links to them when this member stops responding.
                span #other-members hidden data-me=[&status.me] data-names=(others.join(",")) {}
                "Reported by " strong { (status.me.as_ref().map_or("a removed member", |me| me.as_str())) } " at "
                time datetime=(status.time) { (status.time.get(11..19).unwrap_or_default()) " UTC" }
            }
            form method="get" action="./" role="search" {
                input #node name="find" type="search" value=(content.selection.find.trim()) aria-label="Find a node"
                    placeholder="Find a node: name, IP, MAC, serial" autocapitalize="none" autocomplete="off"
                    spellcheck="false";
            }
            button #theme type="button" aria-label="Switch between the light and the dark theme" hidden { "◐" }
            @if let Some(token) = &content.token {
                div #account {
                    button #list-jobs type="button" { "Jobs" }
                    span { "Token " strong #token-name { (token.name) } }
                    button #sign-out type="button" { "Sign out" }
                }
            }
        }
    }
}
