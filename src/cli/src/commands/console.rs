//! `collective console`: attaches this terminal to the serial console of a node, through the member that manages it.

mod keyboard;
mod log;

use std::cell::{Cell, RefCell};
use std::io::Write;
use std::time::Duration;

use clap::Args;
use collective_api::{
    CONSOLE_ACTION, ConsoleAsk, ConsoleText, ErrorCode, Ran, Refusal, Refused, Request, Response, call,
};
use collective_client::Client;
use collective_types::name::{MemberName, NodeName};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::keyboard::{Key, Keys, RawTerminal};
use crate::context::{ANSWER_TIMEOUT, Context, Dialer, Failure, one_node, refuse, unique_number};

/// How long one request keeps a console open. Another one follows.
const HOLD: Duration = Duration::from_secs(3_000);
/// How long one request waits for text.
const WAIT: Duration = Duration::from_secs(2);
/// The longer wait that applies if this member is the manager, and so detects a lost client or node itself. A thousand
/// idle consoles then cause few requests.
const LOCAL_WAIT: Duration = Duration::from_secs(30);
/// How long to wait for text that was printed before the session ended.
const LAST_TEXT: Duration = Duration::from_millis(500);
/// How often to poll for a manager, and for how long at first. A failover takes a moment.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const FOUND_WITHIN: Duration = Duration::from_secs(10);
/// How long the lookup of the manager may take. conserver starts all of its consoles at once.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
/// How often to check for a failover while the manager does not answer.
const MANAGER_EVERY: Duration = Duration::from_millis(500);
/// The first and the longest pause between polls of a console that is not open yet.
const OPENING_PAUSE: Duration = Duration::from_millis(25);
const OPENING_PAUSE_MAX: Duration = Duration::from_secs(3);
/// The minimum duration of a successful session, and the maximum number of consecutive failures.
const SUCCEEDS_AFTER: Duration = Duration::from_secs(5);
const FAILURES_MAX: u32 = 20;
/// After the end of the input, how long the node must be silent before the command ends.
const QUIET: Duration = Duration::from_secs(2);

const HELP: &str = "press Ctrl-E c . to exit, or Ctrl-E c t to take write access; all other keys go to the node";
const HELP_TO_WATCH: &str = "read-only; press Ctrl-E c . to exit";

/// The arguments of `collective console`.
#[derive(Debug, Args)]
#[command(after_help = "\
Press Ctrl-E c . to exit. Several users can watch a console, but only one has write access; press
Ctrl-E c t to take it. After a failover, the console reconnects through the new manager.

Without a terminal, standard input is sent to the node, and the command ends after 2 s without
output, or after --timeout.

The node needs a BMC address and credentials, as for `collective power`. The console uses IPMI
Serial over LAN (SOL) or SSH; for another protocol, define a custom action named `console`.")]
pub(crate) struct ConsoleArgs {
    /// Connect read-only
    #[arg(short, long, conflicts_with_all = ["take", "log"])]
    watch: bool,
    /// Take write access from the current user
    #[arg(short, long, conflicts_with = "log")]
    take: bool,
    /// Print the console output recorded on all members
    #[arg(short, long)]
    log: bool,
    /// Only show lines since a time such as 2026-11-21T09:15:00Z, or an age such as 1h
    #[arg(long, value_name = "TIME", requires = "log")]
    since: Option<String>,
    /// Only show the last N lines
    #[arg(short = 'n', long, value_name = "N", default_value_t = 1_000, requires = "log")]
    limit: usize,
    /// Confluent's option to behave as without a terminal
    #[arg(long, hide = true)]
    headless: bool,
    /// Node name
    node: String,
}

/// Connects with a console, or prints what was recorded of it.
pub(crate) fn console(cx: &mut Context<'_, '_>, args: ConsoleArgs) -> Result<u8, Failure> {
    let node = one_node(&args.node)?;
    cx.io.stdin_is_terminal &= !args.headless;
    if args.log {
        return log::print_log(cx, node, args.since.as_deref(), args.limit);
    }
    let user = ["USER", "LOGNAME"].iter().find_map(|name| cx.environment.get(*name)).filter(|name| !name.is_empty());
    let (viewer, name) = (unique_number(), user.map_or("somebody", String::as_str).to_owned());
    let visit = Visit {
        dialer: cx.dialer(),
        is_remote: cx.hosts().is_some(),
        node,
        viewer,
        name,
        watch: args.watch,
        is_silent: Cell::new(args.watch),
        has_terminal: cx.io.stdin_is_terminal,
        take: Cell::new(args.take),
        is_quiet: cx.quiet,
        place: RefCell::default(),
        notes: RefCell::new(&mut *cx.io.stderr),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| refuse(ErrorCode::Internal, error.to_string(), ""))?;
    // Restored before the last message is printed.
    let _terminal = if cx.io.stdin_is_terminal { RawTerminal::enter() } else { None };
    let (limit, output) = (cx.timeout, &mut *cx.io.stdout);
    let ended = runtime.block_on(async {
        let work = async {
            tokio::select! {
                biased;
                ended = visit.show(output) => ended,
                ended = visit.listen_to_keys() => ended,
                () = signalled() => Ok(0),
            }
        };
        match limit {
            Some(limit) => timeout(limit, work).await.unwrap_or(Ok(0)),
            None => work.await,
        }
    });
    // Do not wait for a thread that may be blocked on keyboard input.
    runtime.shutdown_background();
    ended
}

/// The location of the console session, and the position in its output.
#[derive(Debug, Default)]
struct Place {
    manager: Option<MemberName>,
    session: Option<u64>,
    at: u64,
    /// When the last answer came.
    seen: Option<Instant>,
    /// When the last text came.
    last_output_at: Option<Instant>,
    writer: Option<String>,
    /// Whether this client has write access; none before the first response.
    may_type: Option<bool>,
}

/// A client's attachment to a console, which follows the node across failovers.
struct Visit<'a> {
    dialer: Dialer,
    /// Whether the daemon is on another host, which may fail without closing the connection.
    is_remote: bool,
    node: NodeName,
    viewer: u64,
    name: String,
    watch: bool,
    /// Whether input has ended, so that write access is released.
    is_silent: Cell<bool>,
    has_terminal: bool,
    take: Cell<bool>,
    is_quiet: bool,
    place: RefCell<Place>,
    notes: RefCell<&'a mut dyn Write>,
}

/// The next step after a session ends.
enum Next {
    Leave,
    Again(Refusal),
    Fail(Refusal),
}

impl Visit<'_> {
    /// Prints the node's output until its console is closed.
    async fn show(&self, output: &mut dyn Write) -> Result<u8, Failure> {
        let mut failures = 0;
        loop {
            let manager = self.find_manager().await?;
            self.place.borrow_mut().manager = Some(manager.clone());
            let began = Instant::now();
            let was_open = self.place.borrow().seen.is_some();
            match self.run_session(&manager, output).await? {
                Next::Leave => return Ok(0),
                Next::Fail(refusal) => return Err(refusal.into()),
                // Only a console that was open before waits for a free slot.
                Next::Again(refusal) if refusal.code == ErrorCode::ConsoleLimit && !was_open => {
                    return Err(refuse(ErrorCode::TryAgain, refusal.message, refusal.hint));
                }
                Next::Again(refusal) => {
                    failures = if began.elapsed() >= SUCCEEDS_AFTER { 0 } else { failures + 1 };
                    if failures > FAILURES_MAX {
                        return Err(refusal.into());
                    }
                    sleep(POLL_INTERVAL).await;
                }
            }
        }
    }

    async fn connect(&self) -> Result<Client, Refusal> {
        Ok(self.dialer.connect().await?)
    }

    /// Returns the member that manages the node. Once the console was open, this waits as long as it takes.
    async fn find_manager(&self) -> Result<MemberName, Failure> {
        let began = Instant::now();
        let mut was_noted = false;
        loop {
            let request = Request::Managers(call::Managers { nodes: Some(self.node.to_string()), why: false });
            let answer = match self.connect().await {
                Ok(mut client) => client.request(&request, LOOKUP_TIMEOUT).await.map_err(Refusal::from),
                Err(refusal) => Err(refusal),
            };
            let refusal = match answer {
                Ok(Response::Managers(found)) => {
                    let Some(node) = found.nodes.into_iter().find(|node| node.node == self.node) else {
                        return Err(is_group(&self.node));
                    };
                    if let Some(manager) = node.manager {
                        return Ok(manager);
                    }
                    let node = &self.node;
                    let (message, hint) = if found.stale {
                        let hint = format!("the recorded output is still available: collective console {node} --log");
                        (format!("cannot open the console of {node}: this member has no quorum"), hint)
                    } else {
                        (format!("{node} has no manager"), format!("to see why: collective managers {node} --why"))
                    };
                    Refusal::new(ErrorCode::TryAgain, message, hint)
                }
                Ok(Response::Error(Refused { error })) if error.code == ErrorCode::TryAgain => error,
                // The node does not exist.
                Ok(Response::Error(Refused { error })) => return Err(error.into()),
                Ok(_) => return Err(call::unexpected_response().into()),
                Err(refusal) => refusal,
            };
            let was_open = self.place.borrow().seen.is_some();
            if !was_open && (refusal.code != ErrorCode::TryAgain || began.elapsed() > FOUND_WITHIN) {
                return Err(refusal.into());
            }
            if was_open && !std::mem::replace(&mut was_noted, true) {
                self.note(&format!("{}; waiting", refusal.message));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Opens the console on its manager, and prints its text until it ends there.
    async fn run_session(&self, manager: &MemberName, output: &mut dyn Write) -> Result<Next, Failure> {
        let (mut holder, mut client) = match (self.connect().await, self.connect().await) {
            (Ok(holder), Ok(client)) => (holder, client),
            (Err(refusal), _) | (_, Err(refusal)) => return Ok(Next::Again(refusal)),
        };
        let (nodes, action) = (self.node.to_string(), CONSOLE_ACTION.to_owned());
        let request = Request::run(nodes, action, Vec::new());
        let mut open = std::pin::pin!(holder.request(&request, HOLD));
        let mut moved = std::pin::pin!(self.moves_from(manager));
        let mut has_answer = false;
        let mut is_local = None;
        let mut pause = OPENING_PAUSE;
        loop {
            if has_answer && is_local.is_none() {
                is_local = Some(!self.is_remote && self.is_session_local(&mut client).await);
            }
            // Write access is acquired only by a poll, after its holder has disconnected.
            let awaits_keyboard = !self.is_silent.get() && self.place.borrow().may_type != Some(true);
            let wait = if is_local == Some(true) && !awaits_keyboard { LOCAL_WAIT } else { WAIT };
            let ask = self.question(String::new(), wait);
            let question = Request::from(call::At { member: manager.clone(), call: call::Console(ask) });
            let mut text = std::pin::pin!(client.request(&question, wait + ANSWER_TIMEOUT));
            let ended = tokio::select! {
                biased;
                answer = &mut text => match answer {
                    Ok(Response::Console(text)) => {
                        self.print(manager, &text, output)?;
                        has_answer = true;
                        continue;
                    }
                    Ok(Response::Error(Refused { error }))
                        if matches!(error.code,
                        ErrorCode::VersionMismatch | ErrorCode::Permission | ErrorCode::Unauthenticated) =>
                    {
                        return Ok(Next::Fail(error));
                    }
                    Ok(Response::Error(Refused { error })) if error.code == ErrorCode::ConsoleLimit => return Ok(Next::Again(error)),
                    // The console is not open yet.
                    Ok(_) => {
                        sleep(pause).await;
                        pause = (pause * 5 / 4).min(OPENING_PAUSE_MAX);
                        continue;
                    }
                    Err(error) => return Ok(Next::Again(error.into())),
                },
                ended = &mut open => ended,
                // Polling detects a lost manager sooner than its connections time out.
                refusal = &mut moved, if is_local == Some(false) => return Ok(Next::Again(refusal)),
            };
            if let Ok(Ok(Response::Console(text))) = timeout(LAST_TEXT, text).await {
                self.print(manager, &text, output)?;
            }
            return Ok(match ended {
                Ok(Response::Ran(ran)) => next(ran),
                Ok(Response::Error(Refused { error })) => after(error),
                Ok(_) => return Err(call::unexpected_response().into()),
                Err(error) => Next::Again(error.into()),
            });
        }
    }

    /// Returns whether the session runs on the member that this command is connected to.
    async fn is_session_local(&self, client: &mut Client) -> bool {
        let request = Request::Console(call::Console(self.question(String::new(), Duration::ZERO)));
        let answer = client.request(&request, ANSWER_TIMEOUT).await;
        matches!(answer, Ok(Response::Console(text)) if Some(text.session) == self.place.borrow().session)
    }

    /// Waits until another member manages the node, or none does.
    ///
    /// A manager that still answers ends the session itself when it loses the node. So this polls only while an answer
    /// is overdue.
    async fn moves_from(&self, manager: &MemberName) -> Refusal {
        let request = Request::Managers(call::Managers { nodes: Some(self.node.to_string()), why: false });
        loop {
            let overdue_at = self.place.borrow().seen.unwrap_or_else(Instant::now) + WAIT + MANAGER_EVERY;
            if Instant::now() < overdue_at {
                sleep_until(overdue_at).await;
                continue;
            }
            if let Ok(mut client) = self.connect().await
                && let Ok(Response::Managers(found)) = client.request(&request, ANSWER_TIMEOUT).await
                && found.nodes.iter().any(|node| node.manager.as_ref() != Some(manager))
            {
                let message = format!("{manager} no longer manages {}", self.node);
                return Refusal::new(ErrorCode::TryAgain, message, "show the current managers: collective managers");
            }
            sleep(MANAGER_EVERY).await;
        }
    }

    fn question(&self, typed: String, wait: Duration) -> ConsoleAsk {
        let place = self.place.borrow();
        // A request that sends input asks for no output, because a separate request polls for it.
        let at = if typed.is_empty() { place.at } else { u64::MAX };
        ConsoleAsk {
            node: self.node.clone(),
            viewer: self.viewer,
            name: self.name.clone(),
            session: place.session,
            at,
            typed,
            take: self.take.get(),
            watch: self.is_silent.get(),
            wait_ms: u64::try_from(wait.as_millis()).unwrap_or_default(),
        }
    }

    fn print(&self, manager: &MemberName, text: &ConsoleText, output: &mut dyn Write) -> Result<(), Failure> {
        let mut place = self.place.borrow_mut();
        if place.session != Some(text.session) {
            match place.seen {
                None => self.note(&format!("connected to {} through {manager}; {}", self.node, self.help())),
                Some(seen) => {
                    let missing = seen.elapsed().as_secs_f64();
                    self.note(&format!("reconnected through {manager}; {missing:.1} s of output are missing"));
                }
            }
        }
        (place.session, place.at, place.seen) = (Some(text.session), text.at, Some(Instant::now()));
        self.take.set(false);
        let could_type = place.may_type.replace(text.may_type);
        let is_other = place.writer != text.writer || could_type != Some(text.may_type);
        place.writer.clone_from(&text.writer);
        match &text.writer {
            _ if self.watch || !is_other => {}
            Some(writer) if !text.may_type => {
                self.note(&format!("{writer} has write access; press Ctrl-E c t to take it"));
            }
            _ if text.may_type && could_type == Some(false) => self.note("you have write access"),
            _ => {}
        }
        if !text.text.is_empty() {
            place.last_output_at = Some(Instant::now());
            output.write_all(text.text.as_bytes())?;
            output.flush()?;
        }
        Ok(())
    }

    const fn help(&self) -> &'static str {
        if self.watch { HELP_TO_WATCH } else { HELP }
    }

    /// Prints a note between the lines of console output.
    fn note(&self, text: &str) {
        if !self.is_quiet {
            // If the stream is closed, nobody reads notes.
            let _ = writeln!(self.notes.borrow_mut(), "-- {text} --");
        }
    }

    /// Sends the input to the node until the user exits or the input ends.
    async fn listen_to_keys(&self) -> Result<u8, Failure> {
        let (texts, waiting) = mpsc::unbounded_channel();
        let mut sending = std::pin::pin!(self.send_all(waiting));
        tokio::select! {
            biased;
            // Exiting must not wait for the node.
            leaves = self.read_keys(texts) => if leaves {
                self.release().await;
                return Ok(0);
            },
            sent = &mut sending => sent?,
        }
        if self.watch {
            return std::future::pending().await;
        }
        sending.await?;
        self.is_silent.set(true);
        let began = Instant::now();
        loop {
            let last_output_at = self.place.borrow().last_output_at.unwrap_or(began).max(began);
            let is_open = self.place.borrow().seen.is_some();
            if is_open && last_output_at.elapsed() >= QUIET {
                self.release().await;
                return Ok(0);
            }
            sleep(QUIET / 10).await;
        }
    }

    /// Reads keys, and returns whether the user wants to exit; false at the end of the input.
    async fn read_keys(&self, texts: mpsc::UnboundedSender<String>) -> bool {
        let (mut typed, mut keys) = (typed(), Keys::default());
        while let Some(bytes) = typed.recv().await {
            for key in keys.read(&bytes) {
                match key {
                    Key::Leave => return true,
                    Key::Help => self.note(self.help()),
                    _ if self.watch => {}
                    Key::Take => {
                        self.take.set(true);
                        let _ = texts.send(String::new());
                    }
                    Key::Text(text) => drop(texts.send(text)),
                }
            }
        }
        false
    }

    /// Sends texts in order until there are no more.
    ///
    /// # Errors
    /// When another user has write access, and there is no terminal from which to take it.
    async fn send_all(&self, mut texts: mpsc::UnboundedReceiver<String>) -> Result<(), Failure> {
        let mut client = None;
        while let Some(mut text) = texts.recv().await {
            while let Ok(more) = texts.try_recv() {
                text.push_str(&more);
            }
            let is_text = !text.is_empty();
            match self.send(&mut client, text).await {
                _ if !is_text => {}

                Some(writer) if self.has_terminal => {
                    self.note(&format!("input ignored: {writer} has write access; press Ctrl-E c t to take it"));
                }
                Some(writer) => {
                    let message = format!("input was not sent: {writer} has write access");
                    return Err(refuse(ErrorCode::TryAgain, message, "take write access with --take"));
                }
                None => {}
            }
        }
        Ok(())
    }

    /// Sends text once the console is open, and returns the user with write access if it is another one. Unsent text is
    /// lost, as on a disconnected serial line.
    async fn send(&self, client: &mut Option<Client>, text: String) -> Option<String> {
        while self.place.borrow().session.is_none() {
            sleep(Duration::from_millis(20)).await;
        }
        let member = self.place.borrow().manager.clone()?;
        let ask = self.question(text, Duration::ZERO);
        let question = Request::from(call::At { member, call: call::Console(ask) });
        if client.is_none() {
            *client = self.connect().await.ok();
        }
        match client.as_mut()?.request(&question, ANSWER_TIMEOUT).await {
            Ok(Response::Console(text)) if !text.may_type => text.writer,
            Ok(_) => None,
            Err(_) => {
                *client = None;
                None
            }
        }
    }

    /// Releases write access immediately.
    async fn release(&self) {
        self.is_silent.set(true);
        let Some(member) = self.place.borrow().manager.clone() else { return };
        let ask = ConsoleAsk { take: false, ..self.question(String::new(), Duration::ZERO) };
        let question = Request::from(call::At { member, call: call::Console(ask) });
        if let Ok(mut client) = self.connect().await {
            let _ = client.request(&question, Duration::from_secs(1)).await;
        }
    }
}

/// Decides how to continue after a session has ended on its manager.
fn next(ran: Ran) -> Next {
    let Some(result) = ran.results.into_iter().next() else { return Next::Leave };
    match (result.error.clone(), result.status) {
        (Some(error), _) => after(error),
        (None, Some(0)) => Next::Leave,
        (None, status) => {
            let line = result.lines(true).last().map(str::to_owned);
            let message = line.unwrap_or_else(|| format!("the console ended with exit status {}", status.unwrap_or(1)));
            let hint = format!("for details: collective log {}", result.node);
            Next::Fail(Refusal::new(ErrorCode::Failure, format!("{}: {message}", result.node), hint))
        }
    }
}

/// Decides how to continue after an error. Most errors are caused by a failover.
fn after(error: Refusal) -> Next {
    match error.code.general() {
        ErrorCode::TryAgain
        | ErrorCode::NoQuorum
        | ErrorCode::Unreachable
        | ErrorCode::Indeterminate
        | ErrorCode::TimedOut
        | ErrorCode::Failure => Next::Again(error),
        _ => Next::Fail(error),
    }
}

/// Returns what comes from standard input. It is read without the lock that the command line holds.
fn typed() -> mpsc::Receiver<Vec<u8>> {
    let (sender, receiver) = mpsc::channel(16);
    let read = move || {
        let mut buffer = [0; 1_024];
        while let Ok(length @ 1..) = rustix::io::read(rustix::stdio::stdin(), &mut buffer) {
            if sender.blocking_send(buffer[..length].to_vec()).is_err() {
                return;
            }
        }
    };
    // Without this thread, nothing can be typed, as if standard input were closed.
    let _ = std::thread::Builder::new().name("keyboard".to_owned()).spawn(read);
    receiver
}

/// Waits for a termination signal, so that the terminal can be restored before exiting.
async fn signalled() {
    let wait = || tokio::task::spawn_blocking(crate::signals::interrupted);
    if !matches!(wait().await, Ok(Some(_))) {
        std::future::pending::<()>().await;
    }
}

fn is_group(name: &NodeName) -> Failure {
    refuse(ErrorCode::BadData, format!("{name} is a group, not a node"), "specify a single node, such as n1")
}
