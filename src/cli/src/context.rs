//! The context passed to every command: the connection to the daemon, the standard streams and the output format.

pub(super) mod clock;
mod provision;
mod questions;
mod selection;

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::path::Path;
use std::time::{Duration, SystemTime};

use clap::ValueEnum;
use collective_api::call::{self, Call};
use collective_api::{
    Answers, Audience, ErrorCode, Note, Refusal, Refused, Request, Response, SiteState, Standing, Subject,
};
use collective_client::people::login_user;
use collective_client::remote::Remote;
use collective_client::{Client, ClientError, NodeSink};
use collective_config::Environment;
use collective_types::name::{MemberName, NodeName};
use nix::unistd::{Uid, User};
use serde::Serialize;
use tokio::runtime::Runtime;

use super::closed_pipe::flush_if_open;
use super::destination::Destination;
use super::format::{age, fold_for_people, paint, table};
use super::offline::Offline;
use super::options::{Color, Format, Global, duration};
use super::render::{self, Form, Style};
use super::text::shown;
use super::timeouts::BULK_TIMEOUT;

/// The timeout of requests that need no work.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// The client notices a hung daemon within this time.
const ADVANCE_TIMEOUT: Duration = Duration::from_secs(10);

/// The note for a response that was read without quorum.
pub(super) const OWN_COPY: &str = "showing this member's local copy";

/// Why a command ended early.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The daemon or the command line refused the command.
    Refused(Refusal),
    /// The output could not be written.
    Output(io::Error),
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Refused(refusal) => refusal,
            Failure::Output(error) => Self::new(ErrorCode::Failure, error.to_string(), ""),
        }
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self::Refused(error.into())
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

/// The three standard streams, and whether they are terminals.
pub struct Io<'a> {
    /// The input for tokens, inventories and answers to questions.
    pub stdin: &'a mut dyn Read,
    /// The output for data.
    pub stdout: &'a mut dyn Write,
    /// The output for hints, notes and errors.
    pub stderr: &'a mut dyn Write,
    /// Whether stdin is a terminal, so that questions can be asked.
    pub stdin_is_terminal: bool,
    /// Whether a user would see a prompt: stderr is a terminal, and this is not a background job.
    pub is_watched: bool,
    /// Whether stdout is a terminal, so that words may be coloured.
    pub stdout_is_terminal: bool,
    /// Prints a prompt on the terminal and reads a line without echo.
    pub read_secret: fn(&str) -> io::Result<String>,
}

/// Refuses the first of these options that was given, because it would have no effect. `when` ends the message.
pub(super) fn refuse_unused(options: &[(&str, bool)], when: &str) -> Result<(), Failure> {
    let Some((name, _)) = options.iter().find(|(_, is_given)| *is_given) else { return Ok(()) };
    Err(refuse(ErrorCode::Usage, format!("{name} cannot be used {when}; nothing was done"), format!("omit {name}")))
}

/// Creates a refusal of the command line.
pub(super) fn refuse(code: ErrorCode, message: impl Into<String>, hint: impl Into<String>) -> Failure {
    Failure::Refused(Refusal::new(code, message, hint))
}

/// Parses a member's name.
pub(super) fn member(text: &str) -> Result<MemberName, Failure> {
    MemberName::new(text)
        .map_err(|error| refuse(ErrorCode::BadData, error.to_string(), "list the members: collective member list"))
}

/// Opens connections to the daemon, in the name of the command and the user.
#[derive(Clone, Debug)]
pub(super) struct Dialer {
    destination: Destination,
    command: String,
    /// The person who called sudo.
    user: Option<String>,
    /// Whether results are printed as text, and not as their JSON.
    prints_text: bool,
    answers: Answers,
}

impl Dialer {
    pub(super) async fn connect(&self) -> Result<Client, ClientError> {
        let mut client = self.destination.connect().await?;
        client.set_command(&self.command);
        client.set_answers(&self.answers);
        self.user.iter().for_each(|user| client.set_user(user));
        if self.prints_text {
            client.pack_output();
        }
        Ok(client)
    }
}

/// The connection to the daemon, which is opened at the first request.
struct Session {
    runtime: Runtime,
    client: Client,
}

/// The context of every command: the daemon, the streams and the output format.
pub(super) struct Context<'a, 'io> {
    pub(super) io: &'a mut Io<'io>,
    pub(super) environment: &'a Environment,
    pub(super) offline: &'a Offline,
    /// Builds the command tree, for help and man pages. It is passed in because it depends on every command.
    pub(super) command_tree: fn() -> clap::Command,
    /// That tree, for hints. Most commands print none, and need not build it again.
    commands: LazyCell<clap::Command>,
    pub(super) format: Format,
    pub(super) quiet: bool,
    pub(super) verbose: bool,
    pub(super) timeout: Option<Duration>,
    /// Whether the program was called by one of Confluent's names, and must answer as that command does.
    pub(super) is_confluent: bool,
    /// The command as it was called, without its arguments.
    pub(super) command: String,
    /// All words of the command line, as they were typed.
    pub(super) typed: Vec<String>,
    /// The names of the command and its subcommands.
    command_path: Vec<String>,
    /// What the user has confirmed so far, by options or at a prompt.
    pub(super) answers: Answers,
    /// Whether prompts read the terminal itself, and not stdin.
    reads_terminal: bool,
    /// The member to which requests are relayed, as in `collective @mgt2 events`.
    relayed_to: Option<MemberName>,
    /// The change that further requests undo.
    pub(super) undoes: Option<String>,
    pub(super) header: bool,
    pub(super) colored: bool,
    pub(super) destination: Destination,
    session: Option<Session>,
    /// The warnings and notes that were printed ahead of a response, which may repeat them.
    printed: BTreeSet<Note>,
    /// The noderanges whose exclusions were checked, and whether they raise a question.
    checked: BTreeMap<String, bool>,
}

impl<'a, 'io> Context<'a, 'io> {
    /// Evaluates the global flags. A flag overrides its variable, which overrides the default.
    pub(super) fn new(
        global: Global,
        environment: &'a Environment,
        io: &'a mut Io<'io>,
        offline: &'a Offline,
        command_tree: fn() -> clap::Command,
    ) -> Result<Self, Failure> {
        let format = global.output.map_or_else(|| choice(environment, "COLLECTIVE_OUTPUT"), Ok)?;
        let timeout = match (global.timeout, environment.get("COLLECTIVE_TIMEOUT")) {
            (None, Some(text)) => {
                let wrong =
                    |error| refuse(ErrorCode::Usage, format!("invalid COLLECTIVE_TIMEOUT {text:?}: {error}"), "");
                Some(duration(text).map_err(wrong)?)
            }
            (flag, _) => flag,
        };
        let no_color = environment.get("NO_COLOR").is_some_and(|value| !value.is_empty());
        let color = match global.color {
            Some(color) => color,
            None if environment.contains_key("COLLECTIVE_COLOR") => choice(environment, "COLLECTIVE_COLOR")?,
            None if no_color => Color::Never,
            None => Color::Auto,
        };
        let audience = if io.stdin_is_terminal && io.is_watched { Audience::User } else { Audience::Script };
        Ok(Self {
            format,
            quiet: global.quiet,
            verbose: global.verbose,
            timeout,
            is_confluent: false,
            command: String::new(),
            typed: Vec::new(),
            command_path: Vec::new(),
            answers: Answers { audience, ..Answers::default() },
            reads_terminal: false,
            relayed_to: None,
            undoes: None,
            header: !global.no_header,
            colored: match color {
                Color::Always => true,
                Color::Never => false,
                Color::Auto => io.stdout_is_terminal,
            },
            destination: Destination::select(global.socket, global.host.as_deref(), environment)?,
            session: None,
            printed: BTreeSet::new(),
            checked: BTreeMap::new(),
            io,
            environment,
            offline,
            command_tree,
            commands: LazyCell::new(command_tree),
        })
    }

    /// Relays all further requests to another member.
    pub(super) fn set_remote_member(&mut self, name: &str) -> Result<(), Failure> {
        self.relayed_to = Some(member(name)?);
        Ok(())
    }

    /// Returns whether requests are relayed to another member.
    pub(super) const fn is_relayed(&self) -> bool {
        self.relayed_to.is_some()
    }

    /// Returns the members on other hosts, if they are used in place of the local daemon.
    pub(super) const fn hosts(&self) -> Option<&Remote> {
        self.destination.remote.as_ref()
    }

    /// Returns whether the daemon that answers has other files and users than this host.
    pub(super) const fn is_remote(&self) -> bool {
        self.is_relayed() || self.hosts().is_some()
    }

    /// Adds the option that selects this daemon to the commands in a hint.
    pub(super) fn hint(&self, text: &str) -> String {
        let is_command = |word: &str| self.commands.get_subcommands().any(|command| command.get_name() == word);
        super::hints::with_option(text, self.destination.option.as_ref(), is_command)
    }

    /// Returns the path of the daemon's socket.
    pub(super) fn socket(&self) -> &Path {
        &self.destination.socket
    }

    /// Returns what opens further connections to the daemon.
    pub(super) fn dialer(&self) -> Dialer {
        // After `sudo su -`, a further `sudo` names root.
        let mut users = ["SUDO_USER", "DOAS_USER"].into_iter().filter_map(|name| self.environment.get(name));
        let user = users.find(|user| !matches!(user.as_str(), "" | "root")).cloned();
        Dialer {
            prints_text: !self.prints_json(),
            destination: self.destination.clone(),
            command: self.command.clone(),
            user,
            answers: self.answers.clone(),
        }
    }

    /// Returns the name under which the daemon knows the user: `user@member`.
    pub(super) fn signature(&mut self) -> String {
        let uid = Uid::effective();
        let own = || User::from_uid(uid).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name);
        let person = if uid.is_root() { self.dialer().user.or_else(|| login_user(std::process::id())) } else { None };
        let member = self.call_optional(call::Status, ANSWER_TIMEOUT).and_then(|status| status.me);
        let user = self.hosts().map_or(person, Remote::user).unwrap_or_else(own);
        match member {
            Some(me) => format!("{user}@{me}"),
            None => user,
        }
    }

    /// Changes the command that the history shows for further changes.
    pub(super) fn set_command(&mut self, command: &str) {
        self.command = command.to_owned();
        if let Some(session) = &mut self.session {
            session.client.set_command(command);
        }
    }

    /// Sends a request to the daemon, and repeats it with the user's answers while the daemon has questions. A refusal
    /// is returned as an error. `usual` is the timeout, unless `--timeout` sets another one.
    pub(super) fn request(&mut self, request: &Request, usual: Duration) -> Result<Response, Failure> {
        self.request_if(None, request, usual)
    }

    /// Sends a request as [`Self::request`] does, with the precondition of an undo plan.
    pub(super) fn request_if(
        &mut self,
        precondition: Option<&str>,
        request: &Request,
        usual: Duration,
    ) -> Result<Response, Failure> {
        self.review_selection(request)?;
        let mut limit = usual;
        self.until_settled(|cx| {
            // A change that needed a confirmation may be a large one.
            let limit = std::mem::replace(&mut limit, usual.max(BULK_TIMEOUT));
            cx.send_once(precondition, request, limit, None)
        })
    }

    /// Sends a query as [`Self::request`] does. The nodes of a response with attributes go to `nodes` as they arrive.
    pub(super) fn request_into(
        &mut self,
        request: &Request,
        usual: Duration,
        nodes: &mut dyn NodeSink,
    ) -> Result<Response, Failure> {
        self.review_selection(request)?;
        self.send_once(None, request, usual, Some(nodes))
    }

    fn send_once(
        &mut self,
        precondition: Option<&str>,
        request: &Request,
        usual: Duration,
        nodes: Option<&mut dyn NodeSink>,
    ) -> Result<Response, Failure> {
        let limit = self.timeout.unwrap_or(usual);
        let relayed =
            self.relayed_to.clone().map(|member| Request::At(call::At { member, call: Box::new(request.clone()) }));
        let request = relayed.as_ref().unwrap_or(request);
        if self.session.is_none() {
            let runtime = runtime()?;
            let client = runtime.block_on(self.dialer().connect())?;
            self.session = Some(Session { runtime, client });
        }
        let Some(Session { runtime, client }) = &mut self.session else {
            return Err(refuse(ErrorCode::Internal, "the connection to the daemon was not initialized", ""));
        };
        client.set_precondition(precondition);
        client.set_answers(&self.answers);
        if let Some(change) = &self.undoes {
            client.set_undoes(change);
        }
        let answer = match nodes {
            Some(nodes) => runtime.block_on(client.request_into(request, limit, nodes)),
            None => runtime.block_on(client.request(request, limit)),
        };
        match answer {
            Ok(Response::Error(Refused { error })) => Err(Failure::Refused(error)),
            Ok(response) => Ok(response),
            Err(error) => {
                // The connection is in an unknown state, so the next request opens a new one.
                self.session = None;
                Err(error.into())
            }
        }
    }

    /// Returns [`Self::request`] as a function, for code that does not know the command line.
    pub(super) fn sender(&mut self) -> impl FnMut(&Request, Duration) -> Result<Response, Refusal> {
        move |request, usual| Ok(self.request(request, usual)?)
    }

    /// Sends a typed call as [`Self::request`] does, and returns its output.
    pub(super) fn call<C: Call>(&mut self, call: C, usual: Duration) -> Result<C::Output, Failure> {
        let response = self.request(&call.into(), usual)?;
        let session = self.session.as_ref().expect("a request that succeeds keeps its session");
        Ok(session.client.parse::<C>(response)?)
    }

    /// Sends a call for optional information, with a timeout that `--timeout` does not override. Returns `None` if it
    /// fails, which must never be shown as an empty result.
    pub(super) fn call_optional<C: Call>(&mut self, call: C, limit: Duration) -> Option<C::Output> {
        self.call_within(call, limit).ok()
    }

    /// Sends a call for details that the user may lack the right to read. Returns `None` only in that case.
    pub(super) fn call_if_permitted<C: Call>(
        &mut self,
        call: C,
        usual: Duration,
    ) -> Result<Option<C::Output>, Failure> {
        match self.call(call, usual) {
            Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::Permission => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// Like [`Self::call_optional`], for information whose absence the user would take for good news. A failure prints a
    /// warning that names `what` was read, unless the user lacks the right to see it.
    pub(super) fn call_or_warn<C: Call>(
        &mut self,
        call: C,
        limit: Duration,
        what: &str,
    ) -> Result<Option<C::Output>, Failure> {
        match self.call_within(call, limit) {
            Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::Permission => Ok(None),
            Err(Failure::Refused(refusal)) => {
                self.note(Note::caution(format!("cannot read {what}: {refusal}"))).map(|()| None)
            }
            answer => answer.map(Some),
        }
    }

    /// Sends a call with a timeout that `--timeout` does not override.
    fn call_within<C: Call>(&mut self, call: C, limit: Duration) -> Result<C::Output, Failure> {
        let usual = self.timeout.replace(limit);
        let answer = self.call(call, limit);
        self.timeout = usual;
        answer
    }

    /// Sends a call that prepares a request. Returns `None` if it is refused, because the request will then report the
    /// cause. Only a daemon that does not react ends the command, which would otherwise wait for it once more.
    pub(super) fn call_in_advance<C: Call>(&mut self, call: C) -> Result<Option<C::Output>, Failure> {
        match self.call(call, ADVANCE_TIMEOUT) {
            Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::Unreachable => Err(refusal.into()),
            answer => Ok(answer.ok()),
        }
    }

    /// Sends a request as [`Self::request`] does. Until the response arrives, `poll` is called at the interval `every`
    /// with a second connection, to query and print the progress.
    pub(super) fn request_with_progress(
        &mut self,
        request: &Request,
        usual: Duration,
        every: Duration,
        mut poll: impl AsyncFnMut(&mut Client, &mut Io<'_>),
    ) -> Result<Response, Failure> {
        self.review_selection(request)?;
        let limit = self.timeout.unwrap_or(usual);
        self.until_settled(|cx| cx.send_polling(request, limit, every, &mut poll))
    }

    fn send_polling(
        &mut self,
        request: &Request,
        limit: Duration,
        every: Duration,
        poll: &mut impl AsyncFnMut(&mut Client, &mut Io<'_>),
    ) -> Result<Response, Failure> {
        let runtime = runtime()?;
        let answer = runtime.block_on(async {
            let mut client = self.dialer().connect().await?;
            let mut answer = std::pin::pin!(client.request(request, limit));
            let mut other = None;
            loop {
                tokio::select! {
                    biased;
                    answer = &mut answer => return answer,
                    () = tokio::time::sleep(every) => {}
                }
                if other.is_none() {
                    other = self.destination.connect().await.ok();
                }
                if let Some(other) = &mut other {
                    tokio::select! {
                        biased;
                        answer = &mut answer => return answer,
                        () = poll(other, self.io) => {}
                    }
                }
            }
        });
        match answer? {
            Response::Error(Refused { error }) => Err(Failure::Refused(error)),
            response => Ok(response),
        }
    }

    /// Sends a request and prints the response, as most commands that read do.
    pub(super) fn request_and_print(&mut self, request: &Request, form: Form) -> Result<u8, Failure> {
        let response = self.request(request, ANSWER_TIMEOUT)?;
        self.print(&response, form)?;
        Ok(0)
    }

    /// Prints a response in the requested format.
    pub(super) fn print(&mut self, response: &Response, form: Form) -> Result<(), Failure> {
        let text = match self.format {
            Format::Table | Format::Wide => {
                let style = Style { wide: self.format == Format::Wide, header: self.header, form };
                let text = render::text(response, style).ok_or_else(call::unexpected_response)?;
                return self.print_text(&text);
            }
            Format::Json => document(response)?,
            Format::Jsonl if is_stale(response) => marked_as_stale(&json_lines(response)?),
            Format::Jsonl => json_lines(response)?,
            Format::Names => render::names(response).iter().map(|name| format!("{name}\n")).collect(),
            Format::Fold => match response {
                Response::Nodes(nodes) => format!("{}\n", nodes.folded),
                _ => format!("{}\n", fold_for_people(render::names(response).iter().map(String::as_str))),
            },
        };
        self.io.stdout.write_all(text.as_bytes())?;
        Ok(())
    }

    /// Returns whether the output format is one of JSON.
    pub(super) const fn prints_json(&self) -> bool {
        matches!(self.format, Format::Json | Format::Jsonl)
    }

    /// Prints a document that the command line created itself as JSON, indented like a response.
    pub(super) fn print_json(&mut self, content: &impl Serialize) -> Result<(), Failure> {
        if self.format != Format::Json {
            return self.print_document(content, "");
        }
        self.io.stdout.write_all(document(content)?.as_bytes())?;
        Ok(())
    }

    /// Prints text for users.
    pub(super) fn print_text(&mut self, text: &str) -> Result<(), Failure> {
        let painted = if self.colored { paint(text) } else { text.to_owned() };
        self.io.stdout.write_all(painted.as_bytes())?;
        Ok(flush_if_open(self.io.stdout)?)
    }

    /// Prints a table that the command line put together itself.
    pub(super) fn print_table(&mut self, header: &[&str], rows: Vec<Vec<String>>) -> Result<(), Failure> {
        let text = table(self.header.then_some(header), rows);
        self.print_text(&text)
    }

    /// Prints a document that the command line created itself: as JSON, or as its text.
    pub(super) fn print_document(&mut self, document: &impl Serialize, text: &str) -> Result<(), Failure> {
        if self.prints_json() {
            let json = serde_json::to_string(document).map_err(unprintable)?;
            writeln!(self.io.stdout, "{json}")?;
            return Ok(());
        }
        self.print_text(text)
    }

    /// Prints a note to stderr. `--quiet` hides it, unless its level is that of a warning.
    pub(super) fn note(&mut self, note: impl Into<Note>) -> Result<(), Failure> {
        let note = note.into();
        if note.is_essential() {
            return self.warn(note);
        }
        if self.quiet || self.printed.contains(&note) {
            return Ok(());
        }
        self.print_note(&note)
    }

    /// Prints a note of any level to stderr, even with `--quiet`. It is printed once, also if a response repeats it.
    pub(super) fn warn(&mut self, note: impl Into<Note>) -> Result<(), Failure> {
        let note = note.into();
        if self.printed.insert(note.clone()) {
            self.print_note(&note)?;
        }
        Ok(())
    }

    fn print_note(&mut self, note: &Note) -> Result<(), Failure> {
        let line = note.to_string();
        let line = if note.subject == Subject::OtherHost { line } else { self.hint(&line) };
        Ok(writeln!(self.io.stderr, "{}", shown(&line))?)
    }

    /// Prints a note that data was read without quorum, how long quorum has been missing, and what that means.
    ///
    /// `--quiet` suppresses it only together with `--stale`, because otherwise the user does not expect old data.
    pub(super) fn note_stale(&mut self, for_ms: Option<u64>, what: &str) -> Result<(), Failure> {
        let since = for_ms.map(|ms| format!(" for {}", age(ms))).unwrap_or_default();
        let cause = match self.call_optional(call::Status, ANSWER_TIMEOUT) {
            Some(status) if status.standing == Standing::Rejoining => "still resyncing".to_owned(),
            status => status.and_then(|it| Self::unreachable_sites_in(&it)).unwrap_or_else(|| "no quorum".to_owned()),
        };
        if !(self.quiet && self.typed.iter().any(|word| word == "--stale")) {
            self.print_note(&Note::caution(format!("STALE: {cause}{since}; {what}")))?;
        }
        Ok(())
    }

    /// Returns a phrase that names the unreachable sites; none if there are none, or if this member has no quorum
    /// itself.
    pub(super) fn unreachable_sites(&mut self) -> Option<String> {
        let status = self.call_optional(call::Status, ANSWER_TIMEOUT)?;
        Self::unreachable_sites_in(&status)
    }

    fn unreachable_sites_in(status: &collective_api::Status) -> Option<String> {
        if status.standing != Standing::Seated {
            return None;
        }
        let sites = status.sites.iter().filter(|site| site.state == SiteState::Unreachable);
        match sites.map(|site| site.name.as_str()).collect::<Vec<_>>()[..] {
            [] => None,
            [site] => Some(format!("site {site} is unreachable")),
            ref sites => Some(format!("sites {} are unreachable", fold_for_people(sites.iter().copied()))),
        }
    }
}

/// Returns whether a user would see a prompt and can answer it.
pub(crate) const fn is_interactive(cx: &Context<'_, '_>) -> bool {
    matches!(cx.answers.audience, Audience::User)
}

/// Creates a runtime for connections to the daemon.
pub(super) fn runtime() -> io::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

/// Parses the value of a flag: a time such as `18:00`, or an age before now such as `2h`.
pub(super) fn parse_time(text: &str, flag: &str) -> Result<SystemTime, Failure> {
    Ok(SystemTime::UNIX_EPOCH + Duration::from_millis(clock::Clock::new().period(text, flag)?.begin_ms))
}

/// Reads the name of a single node: a noderange would define many.
pub(super) fn one_node(text: &str) -> Result<NodeName, Failure> {
    NodeName::new(text)
        .map_err(|error| refuse(ErrorCode::BadData, error.to_string(), "specify a single node, such as n1"))
}

/// Returns a number that no other request has.
pub(super) fn unique_number() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::from(std::process::id()) << 32 | u64::from(since.subsec_nanos())
}

/// Parses a choice from a variable.
fn choice<T: ValueEnum + Default>(environment: &Environment, variable: &str) -> Result<T, Failure> {
    let Some(text) = environment.get(variable) else { return Ok(T::default()) };
    T::from_str(text, false).map_err(|_| {
        let values =
            T::value_variants().iter().filter_map(|value| Some(value.to_possible_value()?.get_name().to_owned()));
        let hint = format!("valid values: {}", values.collect::<Vec<_>>().join(", "));
        refuse(ErrorCode::Usage, format!("invalid {variable} {text:?}"), hint)
    })
}

fn unprintable(error: serde_json::Error) -> Failure {
    refuse(ErrorCode::Internal, error.to_string(), "this is a bug; please report it")
}

/// Serializes a response as one JSON document.
fn document(response: &impl Serialize) -> Result<String, Failure> {
    serde_json::to_string_pretty(response).map(|text| text + "\n").map_err(unprintable)
}

/// Returns whether a response that [`json_lines`] splits into objects may be out of date.
const fn is_stale(response: &Response) -> bool {
    match response {
        Response::Attributes(found) => found.stale,
        Response::History(found) => found.stale,
        Response::Conflicts(found) => found.stale,
        Response::Groups(found) => found.stale,
        Response::Managers(found) => found.stale,
        Response::Rights(found) => found.stale,
        Response::Deployments(found) => found.stale,
        Response::Jobs(found) => found.stale,
        Response::Machines(found) => found.stale && !found.nodes.is_empty(),
        _ => false,
    }
}

/// Adds `"stale":true` to each line, because the mark of the whole response is not printed with its items.
fn marked_as_stale(lines: &str) -> String {
    let mark = |line: &str| match line.strip_suffix('}') {
        Some(fields) => format!("{fields},\"stale\":true}}\n"),
        None => format!("{line}\n"),
    };
    lines.lines().map(mark).collect()
}

/// Serializes each item that a response lists as one line of JSON. A response without a list is one line.
fn json_lines(response: &Response) -> Result<String, Failure> {
    fn lines(items: &[impl Serialize]) -> Result<String, Failure> {
        items.iter().map(|item| serde_json::to_string(item).map(|text| text + "\n").map_err(unprintable)).collect()
    }
    match response {
        Response::Members(found) => lines(&found.members),
        Response::View(found) => lines(&found.rows),
        Response::Invites(found) => lines(&found.invites),
        Response::Attributes(found) => lines(&found.nodes),
        Response::History(found) => lines(&found.written),
        Response::Conflicts(found) => lines(&found.conflicts),
        Response::Nodes(found) => lines(&found.nodes),
        Response::Groups(found) => lines(&found.groups),
        Response::Managers(found) => lines(&found.nodes),
        Response::Balance(found) => lines(&found.moves),
        Response::Events(found) => lines(&found.events),
        Response::Actions(found) => lines(&found.actions),
        Response::Machines(found) if !found.nodes.is_empty() => lines(&found.nodes),
        Response::Ran(found) => lines(&found.results),
        Response::ConsoleLog(found) => lines(&found.lines),
        Response::Rights(found) => lines(&found.rights),
        Response::Deployments(found) => lines(&found.nodes),
        Response::Discovered(found) => lines(&found.machines),
        Response::Jobs(found) => lines(&found.jobs),
        Response::Tokens(found) => lines(&found.tokens),
        Response::Log(found) => lines(&found.entries),
        _ => lines(std::slice::from_ref(response)),
    }
}
