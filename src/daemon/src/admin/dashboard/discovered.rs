//! The dashboard's summary of discovered machines that no node has adopted. It omits their addresses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use collective_api::{DiscoveredMachine, Request, Response};
use collective_nodes::noderange;
use maud::{Html, html};

use super::text::{self, number};
use super::viewer::Viewer;

/// How long one list is shown, because each takes a query to all members.
const REUSE_FOR: Duration = Duration::from_secs(5);
/// How long the page waits for the first list.
const LIST_WITHIN: Duration = Duration::from_millis(100);

pub(super) async fn get(viewer: &Viewer) -> Option<Arc<Html>> {
    let own = viewer.clone();
    let load = async move {
        let Response::Discovered(found) = own.query(Request::Discover, REUSE_FOR).await? else { return None };
        Some(summary(&found.machines))
    };
    viewer.parts.discovered.get(REUSE_FOR, LIST_WITHIN, load).await
}

/// Returns a row for each kind of machine, with the nodes that they match; nothing without such machines.
fn summary(machines: &[DiscoveredMachine]) -> Html {
    let mut rows = BTreeMap::<_, Vec<_>>::new();
    for machine in machines.iter().filter(|machine| !machine.adopted) {
        rows.entry((machine.node.is_none(), machine.sighting.kind.label())).or_default().push(&machine.node);
    }
    html! {
        @if !rows.is_empty() {
            h2 { "Discovered machines" small { "collective discover" } }
            table {
                @for ((is_unknown, kind), nodes) in &rows {
                    tr {
                        td { (kind) }
                        td .nodes {
                            @if *is_unknown { "no matching node" } @else {
                                (text::range(&noderange::fold(
                                    nodes.iter().copied().flatten().map(|node| node.as_str())
                                )))
                            }
                        }
                        td .number { (number(nodes.len())) }
                    }
                }
            }
        }
    }
}
