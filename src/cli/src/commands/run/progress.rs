//! Shows the results of a long-running action on the terminal as they arrive. The loss of a manager is reported
//! immediately, even without a terminal.

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

use collective_api::{ActionResult, ErrorCode, Note, Ran, Request, Response, RunSoFar, call};
use collective_client::Client;
use collective_types::name::NodeName;

use crate::aliases::formats::ConfluentFormat;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, Io, unique_number};
use crate::format::{fold_for_people, paint};
use crate::options::Format;
use crate::progress::ProgressLine;
use crate::render::{self, Form, Style};

/// How often to poll for results.
const PERIOD: Duration = Duration::from_millis(500);

/// The part of a run's output that has been shown.
pub(super) struct Progress {
    number: u64,
    /// Whether results are printed as they arrive. Folded output has to wait until all have arrived.
    prints_results: bool,
    /// The format to which they are converted.
    pub(super) confluent_format: Option<ConfluentFormat>,
    /// Whether a user is watching, so that a progress counter is shown.
    is_watched: bool,
    colored: bool,
    counter: ProgressLine,
    began: Instant,
    after: usize,
    printed: BTreeSet<NodeName>,
}

impl Progress {
    /// Prepares to watch a run; none if nothing would be shown.
    pub(super) fn new(cx: &Context<'_, '_>, fold: bool) -> Option<Self> {
        let is_watched = cx.io.stdout_is_terminal && std::io::stderr().is_terminal();
        let is_text = matches!(cx.format, Format::Table | Format::Wide);
        let prints_results = is_watched && is_text && !fold;
        let (began, printed) = (Instant::now(), BTreeSet::new());
        let (number, colored) = (0, cx.colored);
        ((is_watched || is_text) && !cx.quiet).then_some(Self {
            number,
            prints_results,
            confluent_format: None,
            is_watched,
            colored,
            counter: ProgressLine::new(cx),
            began,
            after: 0,
            printed,
        })
    }

    /// Prints no results from now on, only how many there are.
    pub(super) const fn only_count(&mut self) {
        self.prints_results = false;
    }

    /// Resets the counter for a new request, and returns the number that identifies this request in polls.
    pub(super) fn begin(&mut self) -> u64 {
        (self.number, self.after) = (unique_number(), 0);
        self.number
    }

    /// Sends the request and shows its results as they come.
    pub(super) fn ask(
        &mut self,
        cx: &mut Context<'_, '_>,
        request: &Request,
        limit: Duration,
    ) -> Result<Response, Failure> {
        let reply = cx.request_with_progress(request, limit, PERIOD, async |client: &mut Client, io: &mut Io<'_>| {
            let question = Request::RunSoFar(call::RunSoFar { number: self.number, after: self.after });
            if let Ok(Response::RunSoFar(found)) = client.request(&question, ANSWER_TIMEOUT).await {
                self.show(found, io);
            }
        });
        self.erase();
        reply
    }

    /// Prints new results, and how many there are.
    pub(super) fn show(&mut self, mut found: RunSoFar, io: &mut Io<'_>) {
        self.erase();
        self.after += found.results.len();
        report_lost_manager(&found, io);
        if self.prints_results && !found.results.is_empty() {
            // A node whose action has rejected its arguments printed nothing, and may get another result.
            let with_output = found.results.iter().filter(|result| !result.output.is_empty());
            self.printed.extend(with_output.map(|result| result.node.clone()));
            if let Some(format) = &self.confluent_format {
                found.results.iter_mut().for_each(|result| format.apply(result));
            }
            let ran = Response::Ran(Ran { schema: Default::default(), results: found.results });
            let text = render::text(&ran, Style { wide: false, header: false, form: Form::Plain }).unwrap_or_default();
            let text = if self.colored { paint(&text) } else { text };
            // The action goes on, whatever happens to its output.
            let _ = io.stdout.write_all(text.as_bytes()).and_then(|()| io.stdout.flush());
        }
        if !self.is_watched {
            return;
        }
        let (done, all) = (self.after, self.after + found.left);
        let seconds = self.began.elapsed().as_secs();
        self.counter.show(done as u64, all as u64, &format!("{done} of {all} nodes finished, {seconds} s"));
    }

    /// Erases the progress counter.
    pub(super) fn erase(&self) {
        self.counter.erase();
    }

    /// Returns whether the output of a node was printed.
    pub(super) fn has_printed(&self, node: &NodeName) -> bool {
        self.printed.contains(node)
    }
}

/// Reports a lost manager at once, because the others may still take a long time.
fn report_lost_manager(found: &RunSoFar, io: &mut Io<'_>) {
    let is_lost = |result: &&ActionResult| result.error.as_ref().is_some_and(|it| it.code == ErrorCode::Indeterminate);
    let lost: Vec<_> = found.results.iter().filter(is_lost).collect();
    if let Some(error) = lost.first().and_then(|result| result.error.as_ref())
        && found.left > 0
    {
        let nodes = fold_for_people(lost.iter().map(|result| result.node.as_str()));
        let _ = writeln!(
            io.stderr,
            "{}",
            Note::caution(format!("{nodes}: {}; for details", error.message))
                .with_command(format!("collective log '{nodes}'"))
        );
    }
}
