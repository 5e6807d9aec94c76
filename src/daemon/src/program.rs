//! The entry point of `collectived`: parses the arguments, sets up logging and signal handling, and runs the daemon.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::Parser;
use clap::error::{ContextKind, ErrorKind};
use collective_client::transport::ADMIN_SOCKET;
use collective_config::{Config, DaemonArgs, KEYS, tune_system_allocator};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tracing::{Level, Metadata};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Registry, reload};

use crate::Options;
use crate::actions;

/// The parts of the program that the configuration key `log` names, and the module paths that `tracing` knows them by.
/// The last row covers the parts that are crates.
const LOG_TARGETS: [(&str, &str); 4] = [
    ("collective::actions", "collective_daemon::actions"),
    ("collective::admin", "collective_daemon::admin"),
    ("collective::gossip", "collective_net::gossip"),
    ("collective::", "collective_"),
];

/// The daemon of one member of a collective
#[derive(Debug, Parser)]
#[command(name = "collectived", version, about = "Run one member of a collective")]
struct Arguments {
    #[command(flatten)]
    daemon: DaemonArgs,
}

/// Runs the daemon with the arguments and the environment of this process. Returns its exit code: 64 for wrong
/// arguments, 78 for a wrong configuration, 1 if it cannot run.
pub fn main() -> ExitCode {
    if let Some(code) = crate::event_loop::preflight::process::main_if_child() {
        return code;
    }
    if let Some(daemon) = argument_after(actions::GUARD_FLAG).and_then(|daemon| daemon.parse().ok()) {
        actions::keep_watch(daemon);
        return ExitCode::SUCCESS;
    }
    if let Some(dir) = argument_after(actions::STOP_FLAG) {
        let troubles = actions::Stops::in_runtime_dir(dir.as_ref()).stop_all();
        troubles.iter().for_each(|trouble| eprintln!("collectived: a service is left running: {trouble}"));
        return ExitCode::from(u8::from(!troubles.is_empty()));
    }
    if let Some(address) = argument_after(crate::ANNOUNCE_FLAG) {
        return crate::announce::main(&address, std::env::args().nth(3).as_deref());
    }
    let arguments = match Arguments::try_parse() {
        Ok(arguments) => arguments,
        Err(error) => {
            let _ = error.print();
            if let Some(hint) = hint_for_unknown_argument(&error) {
                eprintln!("hint: {hint}");
            }
            return ExitCode::from(if error.use_stderr() { 64 } else { 0 });
        }
    };
    tune_system_allocator();
    if std::process::id() == 1 {
        return crate::run_as_first_process().unwrap_or_else(|error| {
            print_error(&format!("{error:#}"));
            ExitCode::FAILURE
        });
    }
    let environment: BTreeMap<_, _> = std::env::vars().collect();
    let for_signals = arguments.daemon.clone();
    let config = match arguments.daemon.load(environment) {
        Ok((config, _)) => config,
        Err(error) => {
            print_error(&error.to_string());
            let file = for_signals.config.map(|file| format!(" {}", file.display())).unwrap_or_default();
            eprintln!("hint: correct it or choose another file with --config, then: collective config check{file}");
            return ExitCode::from(78);
        }
    };
    let (filter, levels) = reload::Layer::new(levels_of(&config));
    let logs = tracing_subscriber::fmt::layer();
    let subscriber = tracing_subscriber::registry().with(filter);
    if io::stderr().is_terminal() {
        subscriber.with(logs.with_writer(io::stderr)).init();
    } else if is_journal() {
        subscriber.with(logs.with_writer(Journal).without_time().with_ansi(false)).init();
    } else {
        subscriber.with(logs.with_writer(io::stderr).json().flatten_event(true)).init();
    }
    match run(config, Signals { arguments: for_signals, levels }) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_error(&format!("{error:#}"));
            ExitCode::FAILURE
        }
    }
}

/// Returns the next step after an argument that the daemon does not have.
fn hint_for_unknown_argument(error: &clap::Error) -> Option<&'static str> {
    if error.kind() != ErrorKind::UnknownArgument {
        return None;
    }
    let argument = error.get(ContextKind::InvalidArg)?.to_string();
    Some(match argument.as_str() {
        // Users of mgmt know this spelling.
        "--hostname" => "set the name of this member with --name",
        option if option.starts_with('-') => "list the options: collectived --help",
        _ => "collectived takes only options, and runs in the foreground; for commands, use collective",
    })
}

/// Logs where this daemon can be reached, as soon as it serves.
async fn log_start(serving: oneshot::Receiver<SocketAddr>, socket: PathBuf) {
    if let Ok(address) = serving.await {
        tracing::info!(
            version = env!("CARGO_PKG_VERSION"),
            %address,
            socket = %socket.display(),
            "collectived started"
        );
    }
}

/// Runs the daemon until it ends. Threads that hang do not delay that.
fn run(config: Config, signals: Signals) -> anyhow::Result<()> {
    crate::end_in_time().context("cannot install signal handlers")?;
    let (ready, serving) = oneshot::channel();
    let options =
        Options { ready: Some(ready), guard: std::env::current_exe().ok(), is_service: true, ..Options::default() };
    // One thread: nearly every packet on the socket is for the loop, and handing it over to another thread costs more
    // than the work itself. The local API and the store have a thread each.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    // A spawned task: waking the future that `block_on` itself polls goes through the kernel, even on one thread.
    let result = runtime.block_on(async {
        tokio::spawn(signals.reload_on_sighup(config.clone()));
        tokio::spawn(log_start(serving, config.runtime_dir.join(ADMIN_SOCKET)));
        tokio::spawn(crate::run(config, options)).await
    });
    // One of its threads may wait forever, for an action on a dead disk or for a name server.
    runtime.shutdown_background();
    result?
}

/// Returns the levels of the log that a configuration asks for.
fn levels_of(config: &Config) -> Targets {
    let filter = LOG_TARGETS.iter().fold(config.log.to_string(), |filter, (part, target)| filter.replace(part, target));
    let levels: Targets = filter.parse().unwrap_or_else(|_| Targets::new().with_default(LevelFilter::INFO));
    // Every address of a family that this machine lacks would log a warning, and every change of a document would
    // format what the document library says about it.
    let quiet = ["quinn_udp", "automerge"].into_iter().filter(|target| !config.log.as_str().contains(target));
    if levels.default_level() <= Some(LevelFilter::ERROR) {
        return levels;
    }
    quiet.fold(levels, |levels, target| levels.with_target(target, LevelFilter::ERROR))
}

/// The state for handling the signals that do not stop the daemon.
struct Signals {
    arguments: DaemonArgs,
    levels: reload::Handle<Targets, Registry>,
}

impl Signals {
    /// Reads the configuration again at each SIGHUP. SIGUSR1 and SIGUSR2 have no meaning, and must not end the daemon.
    async fn reload_on_sighup(self, mut config: Config) {
        let signals =
            (signal(SignalKind::hangup()), signal(SignalKind::user_defined1()), signal(SignalKind::user_defined2()));
        let (Ok(mut hangup), Ok(mut first), Ok(mut second)) = signals else { return };
        loop {
            tokio::select! {
                biased;
                _ = hangup.recv() => self.read_again(&mut config),
                _ = first.recv() => {}
                _ = second.recv() => {}
            }
        }
    }

    /// Applies the levels of the log, and names the other settings that changed.
    fn read_again(&self, config: &mut Config) {
        let changed = match self.arguments.clone().load(std::env::vars().collect()) {
            Ok((changed, _)) => changed,
            Err(error) => return tracing::warn!("cannot reload the configuration: {error}"),
        };
        let values = |config: &Config| serde_json::to_value(config).unwrap_or_default();
        let (before, now) = (values(config), values(&changed));
        let differs = |key: &&&str| **key != "log" && before.get(**key) != now.get(**key);
        let waiting: Vec<&str> = KEYS.iter().filter(differs).copied().collect();
        if changed.log.as_str() != config.log.as_str() {
            let _ = self.levels.reload(levels_of(&changed));
            tracing::info!(log = changed.log.as_str(), "log levels changed");
            config.log = changed.log;
        }
        if !waiting.is_empty() {
            tracing::warn!("these settings take effect after a restart: {}", waiting.join(", "));
        }
    }
}

/// Prints why the daemon does not run.
fn print_error(why: &str) {
    eprintln!("{}collectived: {why}", if is_journal() { "<3>" } else { "" });
}

/// Returns whether standard error goes to systemd's journal, which people read and which adds the time itself.
fn is_journal() -> bool {
    let Ok(stderr) = rustix::fs::fstat(io::stderr()) else { return false };
    std::env::var("JOURNAL_STREAM").is_ok_and(|stream| stream == format!("{}:{}", stderr.st_dev, stderr.st_ino))
}

/// Prefixes each line with its priority for the journal, as described in sd-daemon(3).
struct Journal;

/// A writer for one line with this priority.
struct Line(u8);

impl Write for Line {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        // In a single write, because other threads write, too.
        io::stderr().write_all(&[format!("<{}>", self.0).as_bytes(), text].concat())?;
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl MakeWriter<'_> for Journal {
    type Writer = Line;

    fn make_writer(&self) -> Line {
        Line(6)
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Line {
        Line(match *event.level() {
            Level::ERROR => 3,
            Level::WARN => 4,
            Level::INFO => 6,
            _ => 7,
        })
    }
}

/// Returns the second argument if the first one is `flag`, which selects a helper mode such as the guard.
fn argument_after(flag: &str) -> Option<String> {
    let mut arguments = std::env::args().skip(1);
    (arguments.next()? == flag).then(|| arguments.next())?
}
