//! Shares node consoles: the manager keeps one session per node, to which any number of users can attach.
//!
//! Each user who opens a console runs the action `console`. The first starts its process, which the others share. The
//! process ends shortly after the last user leaves. Its output is buffered for users who attach later, and logged.
//!
//! A session and its recording belong to the key of the node's definition, so they follow a rename, and never pass to
//! another node of the same name.

mod recordings;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use collective_api::{
    ConsoleAsk, ConsoleLog, ConsoleText, ErrorCode, Refusal, Response, TOO_MANY_CONSOLES, whole_characters,
};
use collective_db::Values;
use collective_store::{ConsoleWriter, read_console};
use collective_types::name::NodeName;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};

use crate::actions::{self, Busy, Mask, MaskedReader, Outcome, Runner, Status, Stream, Terminal};
use crate::admin::FileReservation;
use crate::logins::{self, Login};

/// How many consoles a manager has open at once.
const SESSIONS_MAX: usize = 2_048;
/// How much output is buffered for users who attach later.
const RECENT_BYTES: usize = 256 << 10;
/// How many lines of scrollback a user sees on attaching.
const LINES_AT_FIRST: usize = 24;
/// The longest text of one answer.
const TEXT_BYTES_MAX: usize = 32 << 10;
/// How long a session stays open without users, so that it survives a brief disconnection.
const LINGER: Duration = Duration::from_secs(2);
/// How long its process may take to end by itself.
const ENDS_WITHIN: Duration = Duration::from_secs(3);
/// The longest time to wait for text.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// How often a long poll renews its client's write access.
const RENEW_EVERY: Duration = Duration::from_secs(2);
/// How long a client may go without polling before it loses write access.
const AWAY_AFTER: Duration = Duration::from_secs(5);
/// How many chunks of input may be queued for a console.
const TYPED_MAX: usize = 64;

/// Limits concurrent writes of console logs, which would otherwise occupy all blocking threads when many nodes boot.
static LOG_WRITERS: Semaphore = Semaphore::const_new(4);

/// The consoles that are open on this member.
#[derive(Debug)]
pub struct Consoles {
    state_dir: PathBuf,
    open: Mutex<BTreeMap<String, Arc<Console>>>,
}

/// How to start a session, if the node has none yet.
pub(super) struct Session {
    pub(super) command: actions::Invocation,
    pub(super) login: Option<Login>,
    pub(super) is_recorded: bool,
}

/// The console session of one node.
#[derive(Debug)]
struct Console {
    session: u64,
    screen: Mutex<Screen>,
    /// How many bytes were printed.
    printed: watch::Sender<u64>,
    typed: mpsc::Sender<String>,
    /// The number of attached users.
    holders: watch::Sender<usize>,
    ended: watch::Sender<Option<Ended>>,
}

/// The end of a session, with the last message of its process.
#[derive(Clone, Debug)]
struct Ended {
    outcome: Result<Outcome, Busy>,
    errors: Vec<String>,
}

/// The recent output of a console, and the user who has write access.
#[derive(Debug, Default)]
struct Screen {
    recent: VecDeque<u8>,
    end: u64,
    writer: Option<Writer>,
}

#[derive(Debug)]
struct Writer {
    viewer: u64,
    name: String,
    seen: Instant,
}

/// An attached user. Dropping this value detaches the user.
struct Holder(Arc<Console>);

impl Drop for Holder {
    fn drop(&mut self) {
        self.0.holders.send_modify(|holders| *holders -= 1);
    }
}

impl Consoles {
    pub(super) fn new(state_dir: &Path) -> Arc<Self> {
        Arc::new(Self { state_dir: state_dir.to_owned(), open: Mutex::default() })
    }

    fn open(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Console>>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens the console of an invocation's node, or attaches to its session, until `unwanted` completes. Returns the
    /// outcome of the session, or success if the user detached earlier.
    ///
    /// # Errors
    /// When too many consoles are open, or too many invocations are queued.
    pub(super) async fn hold(
        self: &Arc<Self>,
        runner: &Runner,
        key: &str,
        session: Session,
        unwanted: impl Future<Output = ()>,
        mut on_line: impl FnMut(Stream, &str),
    ) -> Result<Outcome, Refusal> {
        let holder = self.enter(runner, key, session)?;
        let mut ended = holder.0.ended.subscribe();
        let left = Outcome { status: Status::Exited(0), stopped: None, truncated: false, survived: false };
        tokio::select! {
            biased;
            found = ended.wait_for(Option::is_some) => match found.ok().and_then(|ended| ended.clone()) {
                Some(Ended { outcome, errors }) => {
                    errors.iter().for_each(|line| on_line(Stream::Stderr, line));
                    Ok(outcome?)
                }
                None => Ok(left),
            },
            () = unwanted => Ok(left),
        }
    }

    /// Joins the session of a node, or starts it. The error names the limit that a new session would exceed.
    fn enter(self: &Arc<Self>, runner: &Runner, key: &str, session: Session) -> Result<Holder, Refusal> {
        let Session { mut command, login, is_recorded } = session;
        let mut open = self.open();
        if let Some(console) = open.get(key).filter(|console| console.ended.borrow().is_none()) {
            console.holders.send_modify(|holders| *holders += 1);
            return Ok(Holder(console.clone()));
        }
        if open.len() >= SESSIONS_MAX {
            let message = format!("{TOO_MANY_CONSOLES}: the limit is {SESSIONS_MAX} nodes per manager");
            return Err(Refusal::new(ErrorCode::ConsoleLimit, message, "close some of them"));
        }
        let files = FileReservation::for_console()?;
        let (typed, keys) = mpsc::channel(TYPED_MAX);
        let console = Arc::new(Console {
            session: crate::clock::now().wall.0,
            screen: Mutex::default(),
            printed: watch::Sender::new(0),
            typed,
            holders: watch::Sender::new(1),
            ended: watch::Sender::new(None),
        });
        let log = is_recorded.then(|| ConsoleWriter::new(&self.state_dir, key));
        open.insert(key.to_owned(), console.clone());
        let (here, runner, key, holder) = (self.clone(), runner.clone(), key.to_owned(), Holder(console.clone()));
        tokio::spawn(async move {
            let mut errors = Vec::new();
            let outcome = match connect(&mut command) {
                Ok(stream) => {
                    let relay = tokio::spawn(console.clone().relay(stream, Mask::new(&command.secrets), keys, log));
                    let on_line = |_, line: &str| errors.push(line.to_owned());
                    let outcome =
                        logins::run(&runner, command, login.as_ref(), console.left(), console.closed(), on_line).await;
                    // Wait for the remaining output.
                    let _ = relay.await;
                    outcome
                }
                Err(error) => Ok(Outcome::not_started(error.to_string(), None)),
            };
            drop(files);
            let mut open = here.open();
            if open.get(&key).is_some_and(|present| Arc::ptr_eq(present, &console)) {
                open.remove(&key);
            }
            console.ended.send_replace(Some(Ended { outcome, errors }));
        });
        Ok(holder)
    }

    /// Serves a client of one of this member's consoles. `key` is that of the node's definition.
    pub(super) async fn attend(&self, key: Option<String>, ask: ConsoleAsk) -> Response {
        let console = key.and_then(|key| self.open().get(&key).cloned());
        match console {
            Some(console) => Response::Console(console.attend(ask).await),
            None => {
                let message = format!("the console of {} is not open on this member", ask.node);
                Refusal::new(ErrorCode::TryAgain, message, format!("open it: collective console {}", ask.node)).into()
            }
        }
    }

    /// Returns what this member has recorded.
    pub(super) fn log(&self, values: &Values, node: &NodeName, since: &str, last: usize) -> Response {
        let recordings = recordings::of(&self.state_dir, values, node);
        match read_console(&self.state_dir, &recordings, since, last) {
            Ok(lines) => Response::ConsoleLog(ConsoleLog { lines, ..ConsoleLog::default() }),
            Err(error) => {
                let message = format!("cannot read the console log of {node}: {error}");
                Refusal::new(ErrorCode::Failure, message, "see the daemon's log: journalctl -u collectived").into()
            }
        }
    }
}

/// Connects an invocation with the returned stream.
pub(super) fn connect(command: &mut actions::Invocation) -> io::Result<UnixStream> {
    let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
    ours.set_nonblocking(true)?;
    command.terminal = Some(Terminal::new(theirs.into()));
    UnixStream::from_std(ours)
}

impl Console {
    fn screen(&self) -> MutexGuard<'_, Screen> {
        self.screen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until no user has been attached for [`LINGER`].
    async fn left(&self) {
        let mut holders = self.holders.subscribe();
        loop {
            let _ = holders.wait_for(|holders| *holders == 0).await;
            tokio::select! {
                biased;
                _ = holders.wait_for(|holders| *holders > 0) => {}
                () = sleep(LINGER) => return,
            }
        }
    }

    /// Waits until all users have left, and the process has had [`ENDS_WITHIN`] to exit.
    async fn closed(&self) {
        self.left().await;
        sleep(ENDS_WITHIN).await;
    }

    /// Relays input and output until the process exits. Its input is closed when all users have left.
    async fn relay(
        self: Arc<Self>,
        stream: UnixStream,
        mask: Mask,
        mut keys: mpsc::Receiver<String>,
        mut log: Option<ConsoleWriter>,
    ) {
        let (from, mut to) = stream.into_split();
        let typing = async {
            tokio::select! {
                biased;
                () = self.left() => {}
                () = async {
                    while let Some(text) = keys.recv().await {
                        if to.write_all(text.as_bytes()).await.is_err() {
                            break;
                        }
                    }
                } => {}
            }
            drop(to);
            std::future::pending::<()>().await;
        };
        let printing = async {
            let mut from = MaskedReader::new(from, mask);
            while let Some(chunk) = from.next().await {
                self.print(&chunk);
                log = record(log.take(), Some(chunk)).await;
            }
            record(log.take(), None).await;
        };
        tokio::select! {
            biased;
            () = printing => {}
            () = typing => {}
        }
    }

    fn print(&self, text: &[u8]) {
        let mut screen = self.screen();
        screen.recent.extend(text);
        screen.end += text.len() as u64;
        let surplus = screen.recent.len().saturating_sub(RECENT_BYTES);
        screen.recent.drain(..surplus);
        let end = screen.end;
        drop(screen);
        self.printed.send_replace(end);
    }

    async fn attend(&self, ask: ConsoleAsk) -> ConsoleText {
        let until = Instant::now() + Duration::from_millis(ask.wait_ms).min(WAIT_MAX);
        let (at, writer) = {
            let mut screen = self.screen();
            let before = screen.writer();
            screen.grant(&ask);
            if screen.writer() != before {
                // Notify the other clients of the new writer.
                self.printed.send_modify(|_| {});
            }
            let at = match ask.session {
                Some(session) if session == self.session => ask.at,
                Some(_) => 0,
                None => screen.last_lines(LINES_AT_FIRST),
            };
            (at, screen.writer())
        };
        if !ask.typed.is_empty() && self.screen().may_type(ask.viewer) {
            // A full queue means that the node is not reading, which the user sees from the missing echo.
            let _ = self.typed.try_send(ask.typed);
        }
        let (mut printed, mut ended) = (self.printed.subscribe(), self.ended.subscribe());
        loop {
            printed.mark_unchanged();
            let (text, end) = self.screen().text_from(at);
            let is_over = ended.borrow_and_update().is_some() || self.screen().writer() != writer;
            if !text.is_empty() || is_over || Instant::now() >= until {
                let screen = self.screen();
                let writer = screen.writer.as_ref().map(|writer| writer.name.clone());
                let may_type = screen.may_type(ask.viewer);
                return ConsoleText {
                    session: self.session,
                    at: end,
                    text,
                    writer,
                    may_type,
                    ..ConsoleText::default()
                };
            }
            tokio::select! {
                biased;
                _ = printed.changed() => {}
                _ = ended.changed() => {}
                () = sleep_until(until.min(Instant::now() + RENEW_EVERY)) => self.screen().renew(ask.viewer),
            }
        }
    }
}

/// Appends output to the console log, or flushes the last line if `text` is `None`. Returns the writer unless it
/// failed.
async fn record(log: Option<ConsoleWriter>, text: Option<Vec<u8>>) -> Option<ConsoleWriter> {
    let mut log = log?;
    let _permit = LOG_WRITERS.acquire().await;
    let written = tokio::task::spawn_blocking(move || {
        let now = SystemTime::now();
        let written = match text {
            Some(text) => log.append(&text, now),
            None => log.finish(now),
        };
        written.map(|()| log)
    });
    match written.await.ok()? {
        Ok(log) => Some(log),
        Err(error) => {
            tracing::warn!(%error, "console logging stopped");
            None
        }
    }
}

impl Screen {
    /// Grants write access to a client if nobody has it, or if the client takes it over.
    fn grant(&mut self, ask: &ConsoleAsk) {
        let is_free = self.writer.as_ref().is_none_or(|writer| writer.seen.elapsed() > AWAY_AFTER);
        if ask.watch {
            self.writer.take_if(|writer| writer.viewer == ask.viewer);
        } else if is_free || ask.take || self.may_type(ask.viewer) {
            self.writer = Some(Writer { viewer: ask.viewer, name: ask.name.clone(), seen: Instant::now() });
        }
    }

    /// Renews a viewer's write access, if it has any.
    fn renew(&mut self, viewer: u64) {
        if let Some(writer) = self.writer.as_mut().filter(|writer| writer.viewer == viewer) {
            writer.seen = Instant::now();
        }
    }

    fn writer(&self) -> Option<u64> {
        self.writer.as_ref().map(|writer| writer.viewer)
    }

    fn may_type(&self, viewer: u64) -> bool {
        self.writer() == Some(viewer)
    }

    /// Returns where the last lines begin.
    fn last_lines(&self, lines: usize) -> u64 {
        let ends = self.recent.iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n');
        let begin = ends.map(|(place, _)| place + 1).nth(lines).unwrap_or(0);
        self.end - (self.recent.len() - begin) as u64
    }

    /// Returns the output from an offset, and its end offset. An incomplete character is left for the next call.
    fn text_from(&self, at: u64) -> (String, u64) {
        let begin = self.end - self.recent.len() as u64;
        let at = at.clamp(begin, self.end);
        let skipped = usize::try_from(at - begin).unwrap_or_default();
        let bytes: Vec<u8> = self.recent.iter().skip(skipped).take(TEXT_BYTES_MAX).copied().collect();
        let whole = &bytes[..whole_characters(&bytes)];
        (String::from_utf8_lossy(whole).into_owned(), at + whole.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(viewer: u64, take: bool, watch: bool) -> ConsoleAsk {
        let (node, name) = (NodeName::new("n1").expect("a name"), format!("user{viewer}"));
        ConsoleAsk { node, viewer, name, session: None, at: 0, typed: String::new(), take, watch, wait_ms: 0 }
    }

    #[test]
    fn a_new_client_sees_the_last_lines_without_split_characters() {
        let mut screen = Screen::default();
        let text = "1\n2\n3\n4 \u{e9}";
        screen.recent.extend(&text.as_bytes()[..text.len() - 1]);
        screen.end = 1_000 + screen.recent.len() as u64;
        let at = screen.last_lines(2);
        assert_eq!(screen.text_from(at), ("2\n3\n4 ".to_owned(), screen.end - 1));
        assert_eq!(screen.text_from(0).0, "1\n2\n3\n4 ");
        screen.recent.push_back(text.as_bytes()[text.len() - 1]);
        screen.end += 1;
        assert_eq!(screen.text_from(screen.end - 2), ("\u{e9}".to_owned(), screen.end));
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_has_the_keyboard_until_it_leaves_or_another_takes_it() {
        let mut screen = Screen::default();
        for (question, writer) in [
            (ask(1, false, false), Some(1)),
            (ask(2, false, false), Some(1)),
            (ask(2, true, false), Some(2)),
            (ask(1, false, true), Some(2)),
            (ask(2, false, true), None),
            (ask(1, false, false), Some(1)),
        ] {
            screen.grant(&question);
            assert_eq!(screen.writer(), writer);
        }
        sleep(AWAY_AFTER + Duration::from_secs(1)).await;
        screen.grant(&ask(3, false, false));
        assert!(screen.may_type(3));
    }
}
