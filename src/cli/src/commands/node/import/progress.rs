//! Shows the progress of a long import. A second connection to the daemon counts the nodes that are already stored.

use std::collections::BTreeSet;
use std::io::Write;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use collective_api::{Request, Response, call};
use collective_client::Client;
use collective_types::name::NodeName;
use tokio::runtime::Runtime;

use crate::context::{ANSWER_TIMEOUT, Context, runtime};
use crate::destination::Destination;
use crate::progress::ProgressLine;

/// How often the line on a terminal is updated, and how often another line is printed without a terminal.
const RENEWED: Duration = Duration::from_secs(1);
const REPEATED: Duration = Duration::from_secs(10);

/// Reports the progress on stderr, until this value is dropped.
pub(super) struct Progress(Arc<SharedLine>);

/// The line on which a thread reports. It is none once the import has ended.
type SharedLine = Mutex<Option<ProgressLine>>;

impl Progress {
    /// Starts to print the progress of an import of these nodes.
    pub(super) fn start(cx: &Context<'_, '_>, nodes: BTreeSet<NodeName>, is_dry: bool, file: String) -> Self {
        let line = ProgressLine::new(cx);
        let pause = if line.is_visible() { RENEWED } else { REPEATED };
        let line = Arc::new(Mutex::new(Some(line)));

        let shown = Arc::clone(&line);
        let daemon = cx.destination.clone();
        // The thread is not joined: it may still be waiting for the daemon when the import is done.
        thread::spawn(move || show(&shown, pause, &daemon, &nodes, is_dry, &file));
        Self(line)
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

fn show(
    line: &SharedLine,
    pause: Duration,
    daemon: &Destination,
    nodes: &BTreeSet<NodeName>,
    is_dry: bool,
    file: &str,
) {
    let begun = Instant::now();
    // Prints the progress, and returns whether the import is still running.
    let print = |state: &str| {
        let line = line.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(line) = line.as_ref() else { return false };
        let text = format!("{file}: {state}, {} s", begun.elapsed().as_secs());
        if line.is_visible() {
            line.show_text(&text);
        } else {
            let _ = writeln!(std::io::stderr(), "{text}");
        }
        true
    };

    thread::sleep(pause);
    // Most imports have ended by now. The counter has to list all nodes first, which takes a moment.
    if !print("importing") {
        return;
    }
    let mut counter = Counter::new(daemon, nodes, is_dry);
    while print(&counter.as_mut().map_or_else(|| "importing".to_owned(), Counter::state)) {
        thread::sleep(pause);
    }
}

/// Counts the nodes of an import that the daemon has.
struct Counter {
    runtime: Runtime,
    client: Client,
    is_dry: bool,
    /// The number of nodes in the inventory, and how many of them exist.
    all: usize,
    known: usize,
    /// The number of nodes in the collective at the last check.
    nodes: usize,
}

impl Counter {
    /// Creates a counter; none if the file has no readable nodes or the daemon does not answer. The import reports such
    /// errors.
    fn new(daemon: &Destination, wanted: &BTreeSet<NodeName>, is_dry: bool) -> Option<Self> {
        if wanted.is_empty() {
            return None;
        }
        let runtime = runtime().ok()?;
        let mut client = runtime.block_on(daemon.connect()).ok()?;
        let request = Request::ListNodes(call::ListNodes { nodes: None, stale: true });
        let Ok(Response::Nodes(found)) = runtime.block_on(client.request(&request, ANSWER_TIMEOUT)) else {
            return None;
        };
        let known = found.nodes.iter().filter(|node| wanted.contains(*node)).count();
        Some(Self { runtime, client, is_dry, all: wanted.len(), known, nodes: found.nodes.len() })
    }

    /// Returns a description of the progress.
    fn state(&mut self) -> String {
        if self.is_dry {
            return format!("comparing {} nodes", self.all);
        }
        let answer = self.runtime.block_on(self.client.request(&Request::Status, ANSWER_TIMEOUT));
        if let Ok(Response::Status(status)) = answer {
            // Only new nodes change the count, so the names need not be fetched again.
            self.known = (self.known + status.data.nodes.saturating_sub(self.nodes)).min(self.all);
            self.nodes = status.data.nodes;
        }
        if self.known == self.all {
            return format!("imported all {} nodes; storing their attributes", self.all);
        }
        format!("imported {} of {} nodes", self.known, self.all)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use collective_api::{Nodes, Refusal, Status};
    use snapbox::{assert_data_eq, str};

    use super::*;
    use crate::tests::{Daemon, node};

    #[test]
    fn progress_counts_the_imported_nodes() {
        let nodes = AtomicUsize::new(2);
        let daemon = Daemon::start(move |request| match request {
            // n1 exists already; x9 is not part of the import.
            Request::ListNodes { .. } => {
                Response::Nodes(Nodes { nodes: vec![node("n1"), node("x9")], ..Nodes::default() })
            }
            Request::Status => {
                let mut status = Status::default();
                status.data.nodes = nodes.fetch_add(1, Ordering::Relaxed);
                Response::Status(Box::new(status))
            }
            _ => Refusal::new(collective_api::ErrorCode::Internal, "not expected", "").into(),
        });
        let destination = Destination { socket: daemon.socket(), remote: None, option: None };
        let wanted = BTreeSet::from(["n1", "n2", "n3"].map(node));

        let mut counter = Counter::new(&destination, &wanted, false).expect("an inventory");

        assert_data_eq!(counter.state(), str!["imported 1 of 3 nodes"]);
        assert_data_eq!(counter.state(), str!["imported 2 of 3 nodes"]);
        assert_data_eq!(counter.state(), str!["imported all 3 nodes; storing their attributes"]);
        let mut dry = Counter::new(&destination, &wanted, true).expect("an inventory");
        assert_eq!(dry.state(), "comparing 3 nodes");
        assert!(Counter::new(&destination, &BTreeSet::new(), false).is_none());
    }
}
