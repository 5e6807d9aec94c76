//! The buttons of the signed-in dashboard. `scripts/actions.js` implements each `data-action` through the public API.
//!
//! Each control has an ID, by which it gets the keyboard focus back after a refresh.

use collective_api::{JobProgress, JobState, MemberStatus, RackedNode};
use maud::{Html, html};

const NODE_ACTIONS: [(&str, &str); 4] =
    [("power", "Power"), ("identify", "Identify"), ("reserve", "Reserve"), ("release", "Release")];

fn button(action: &str, label: &str, subject: &str) -> Html {
    // A button that takes the place of its opposite also takes its focus.
    let place = match action {
        "undrain" => "drain",
        "resume" => "pause",
        other => other,
    };
    html! {
        button id={ (place) ":" (subject) } type="button" data-action=(action) data-subject=(subject)
            aria-label={ (label) " " (subject) } { (label) }
    }
}

pub(super) fn node(name: &str) -> Html {
    html! { div .buttons data-node=(name) { @for (action, label) in NODE_ACTIONS { (button(action, label, name)) } } }
}

pub(super) fn job(job: &JobProgress) -> Html {
    html! {
        div .buttons.compact {
            @if job.state == JobState::Running { (button("pause", "Pause", &job.id)) }
            @if job.state == JobState::Paused { (button("resume", "Resume", &job.id)) }
            @if job.counts.failed > 0 && job.state != JobState::Cancelled { (button("retry", "Retry", &job.id)) }
            (button("cancel", "Cancel", &job.id))
        }
    }
}

pub(super) fn member(member: &MemberStatus) -> Html {
    let name = member.name.as_str();
    if member.draining { button("undrain", "Undrain", name) } else { button("drain", "Drain", name) }
}

pub(super) fn checkbox(name: &str) -> Html {
    html! { input id={ "select:" (name) } type="checkbox" data-select=(name) aria-label={ "Select " (name) }; }
}

/// Returns the names of nodes as the value of `data-nodes`.
pub(super) fn names<'a>(nodes: impl IntoIterator<Item = &'a RackedNode>) -> String {
    nodes.into_iter().map(|node| node.name.as_str()).collect::<Vec<_>>().join(",")
}

/// Returns the bar with the actions for the selected nodes. The script shows it while there are any.
pub(super) fn selection_bar() -> Html {
    html! {
        div #selection role="group" aria-label="Selected nodes" hidden {
            strong role="status" {}
            span .selected {}
            div .buttons {
                @for (action, label) in NODE_ACTIONS {
                    button id={ "selection-" (action) } type="button" data-action=(action) { (label) }
                }
                button #clear-selection type="button" { "Clear" }
            }
        }
    }
}
