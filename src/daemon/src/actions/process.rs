//! Supervises the process of one invocation from start to exit: its process group, its input and output, and its
//! deadline.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use collective_types::time::Instant;
use rustix::io::Errno;
use rustix::process::{
    Pid, PidfdFlags, Signal, WaitId, WaitIdOptions, getpriority_process, kill_process_group, pidfd_open,
    setpriority_pgrp, waitid,
};
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncWriteExt, Interest};
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::task::{JoinHandle, spawn_blocking};

use super::clock;
use super::deadline::{Control, Watchdog};
use super::guard::Guard;
use super::orphans;
use super::output::{Lines, Output};
use super::{Invocation, Mask, Outcome, Status, Stop, Stream, shortage};

/// How often a start is retried while the executable is still open for writing, and the pause before each retry.
const BUSY_TRIES: u32 = 50;
const BUSY_PAUSE: Duration = Duration::from_millis(10);
/// How long a start that failed for lack of resources is held back, because its caller retries it.
const SHORTAGE_PAUSE: Duration = Duration::from_millis(250);
/// How long to wait for remaining output after all processes of the invocation were killed.
const DRAIN: Duration = Duration::from_millis(200);
/// How much lower the priority of an invocation is than that of the daemon, as `nice` counts. A daemon without
/// processor time loses its leases, and with them the right to run the invocation.
const NICER: i32 = 5;
/// The longest time that spawning takes on an idle host, and the longest pause after a slower spawn.
const QUICK_START: Duration = Duration::from_millis(3);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// How often the invocation of a console checks whether the machine was suspended. Thousands may be open, and the guard
/// kills them in time after a suspend.
const CONSOLE_TICK: Duration = Duration::from_secs(1);
/// The pause between two searches for processes that left the group.
const SWEEP_PAUSE: Duration = Duration::from_millis(5);

/// Runs an invocation to its end. None of its processes is left when this returns, unless the outcome says so.
///
/// The invocation ends with its first process. Background processes would outlive the deadline, so they are killed.
/// Dropping the future kills the group. `permit` delays the start of the next invocation until the host's load allows
/// it.
pub(super) async fn supervise(
    invocation: Invocation,
    control: &mut watch::Receiver<Control>,
    guard: Option<&Guard>,
    permit: Option<OwnedSemaphorePermit>,
    on_line: impl FnMut(Stream, &str),
) -> Outcome {
    let current = *control.borrow();
    if let Some(stop) = current.stop(clock::now()) {
        return too_late(stop);
    }
    let id = invocation_id();
    let watch = Watch { guard, id: &id, created: std::time::Instant::now() };
    // The guard receives every invocation before it starts, so that no invocation runs unwatched. It needs the present
    // deadline: the one from before the invocation waited may have passed, and then the guard would kill the
    // invocation.
    if let Err(error) = watch.until(None, current.deadline) {
        return failed_start(&error, format!("cannot start the watchdog process: {error}")).await;
    }
    let began = clock::now();
    let started = Running::start(&invocation, &id, control).await;
    return_later(permit, clock::now().since(began));
    match started {
        Ok(running) => running.follow(&invocation, &watch, control, on_line).await,
        Err(Start::Stopped(stop)) => too_late(stop),
        Err(Start::Failed(error)) => {
            let program = invocation.argv.first().map_or("", String::as_str);
            let hint = if error.raw_os_error() == Some(Errno::NOEXEC.raw_os_error()) {
                "; a script must start with a shebang, such as #!/bin/sh"
            } else {
                ""
            };
            failed_start(&error, format!("{program}: {error}{hint}")).await
        }
    }
}

/// Returns the outcome of a start that has failed. If the host is at fault, the invocation counts as cancelled, so that it
/// is retried here or on the next manager.
async fn failed_start(error: &io::Error, reason: String) -> Outcome {
    if !shortage::is_cause_of(error) {
        return Outcome::not_started(reason, None);
    }
    shortage::set(Some(error.to_string()));
    tokio::time::sleep(SHORTAGE_PAUSE).await;
    Outcome::not_started(reason, Some(Stop::Cancelled))
}

/// Releases the start permit after a pause. A slow spawn indicates CPU load, so it delays the next one: more processes
/// would keep the daemon from renewing its leases.
fn return_later(permit: Option<OwnedSemaphorePermit>, start_took: Duration) {
    if let Some(permit) = permit
        && start_took > QUICK_START
    {
        tokio::spawn(async move {
            tokio::time::sleep((start_took * 2).min(PAUSE_MAX)).await;
            drop(permit);
        });
    }
}

/// The registration of one invocation with the guard. It ends when this value is dropped.
struct Watch<'a> {
    guard: Option<&'a Guard>,
    id: &'a str,
    /// A time before the invocation started.
    created: std::time::Instant,
}

impl Watch<'_> {
    fn until(&self, group: Option<Pid>, deadline: Instant) -> io::Result<()> {
        self.guard.map_or(Ok(()), |guard| guard.watch(self.id, group, deadline))
    }
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        if let Some(guard) = self.guard {
            guard.done(self.id);
        }
    }
}

/// Returns the outcome of an invocation that had to stop before it started.
pub(super) fn too_late(stop: Stop) -> Outcome {
    let reason = match stop {
        Stop::Cancelled => "it was cancelled",
        Stop::Deadline | Stop::Timeout => "too little time was left before its deadline",
    };
    Outcome::not_started(reason, Some(stop))
}

/// Creates an invocation id that is unique on this machine.
fn invocation_id() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    format!("{}-{}-{}", std::process::id(), clock::now().as_nanos(), NEXT.fetch_add(1, Ordering::Relaxed))
}

#[derive(derive_more::From)]
enum Start {
    Stopped(Stop),
    #[from]
    Failed(io::Error),
}

/// A process group that is killed on drop, unless it was released.
struct Group(Option<Pid>);

impl Group {
    fn signal(&self, signal: Signal) {
        // An error means that the group has no processes left.
        let _ = self.0.map(|pid| kill_process_group(pid, signal));
    }

    /// Releases the group. Once its first process is reaped, the kernel may reuse its id.
    fn release(&mut self) {
        self.0 = None;
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
    }
}

/// A started process.
struct Running {
    // Declared before the child, so that it is dropped first: dropping the child may reap it.
    group: Group,
    /// Completes when the first process has ended. Until that process is reaped, its id and the group's stay reserved.
    exit: JoinHandle<()>,
    child: Child,
}

impl Running {
    async fn start(invocation: &Invocation, id: &str, control: &watch::Receiver<Control>) -> Result<Self, Start> {
        let (command, control) = (command_of(invocation, id)?, control.clone());
        // A start waits until the new process gets a processor. The thread that renews the leases must not.
        let (group, child) = spawn_blocking(move || spawn(command, &control)).await.map_err(io::Error::other)??;
        let pid = group.0.ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?;
        Ok(Self { group, exit: watch_exit(pid), child })
    }

    async fn follow(
        mut self,
        invocation: &Invocation,
        watch: &Watch<'_>,
        control: &mut watch::Receiver<Control>,
        on_line: impl FnMut(Stream, &str),
    ) -> Outcome {
        let mut output = Output::new(on_line, invocation.output_bytes_max, Mask::new(&invocation.secrets));
        let mut stdout = Lines::new(self.child.stdout.take(), Stream::Stdout);
        let mut stderr = Lines::new(self.child.stderr.take(), Stream::Stderr);
        let mut input = Input::new(self.child.stdin.take(), invocation);
        let mut watchdog = Watchdog::new(clock::now(), invocation.timeout);
        let (mut open, mut sent_deadline) = (true, None);
        let tick = if invocation.terminal.is_some() { CONSOLE_TICK } else { clock::TICK };
        let exited = loop {
            let current = *control.borrow_and_update();
            if sent_deadline != Some(current.deadline) {
                sent_deadline = Some(current.deadline);
                // The guard was started before. If it has ended, the daemon itself still enforces the deadline.
                let _ = watch.until(self.group.0, current.deadline);
            }
            while let Some(signal) = watchdog.due(current, clock::now()) {
                self.group.signal(signal);
            }
            if watchdog.has_killed() && clock::now() >= current.deadline {
                break false;
            }
            tokio::select! {
                biased;
                () = clock::until_in_steps(watchdog.next(current), tick) => {}
                changed = control.changed(), if open => open = changed.is_ok(),
                _ = &mut self.exit => break true,
                length = stdout.read() => stdout.take(length, &mut output),
                length = stderr.read() => stderr.take(length, &mut output),
                () = input.feed() => {}
            }
        };
        // Kill the rest of the group before its first process is reaped, while the group's id is still valid.
        self.group.signal(Signal::KILL);
        let status = if exited { self.reap().await } else { Status::Unkillable };
        let deadline = control.borrow().deadline;
        let survived = sweep_up(watch, deadline).await || !exited;
        let _ = tokio::time::timeout(DRAIN, async {
            while !(stdout.is_closed() && stderr.is_closed()) {
                tokio::select! {
                    biased;
                    length = stdout.read() => stdout.take(length, &mut output),
                    length = stderr.read() => stderr.take(length, &mut output),
                }
            }
        })
        .await;
        stdout.finish(&mut output);
        stderr.finish(&mut output);
        output.finish();
        Outcome { status, stopped: watchdog.stopped(), truncated: output.truncated, survived }
    }

    async fn reap(&mut self) -> Status {
        let status = self.child.wait().await;
        self.group.release();
        match status {
            Ok(status) => match (status.code(), status.signal()) {
                (Some(code), _) => Status::Exited(code),
                (None, signal) => Status::Signaled(signal.unwrap_or(0)),
            },
            Err(error) => Status::NotStarted(error.to_string()),
        }
    }
}

/// Returns a task that completes when a process has exited. The process is not reaped.
#[expect(deprecated, reason = "the replacement is unsafe, and this is sound for an `OwnedFd`")]
fn watch_exit(pid: Pid) -> JoinHandle<()> {
    let handle = pidfd_open(pid, PidfdFlags::empty()).map_err(io::Error::from);
    match handle.and_then(|handle| AsyncFd::with_interest(handle, Interest::READABLE)) {
        Ok(handle) => tokio::spawn(async move { drop(handle.readable().await) }),
        // Without pidfd (before Linux 5.3), each process occupies one of the runtime's 512 blocking threads.
        Err(_) => spawn_blocking(move || {
            let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            while matches!(waitid(WaitId::Pid(pid), options), Err(Errno::INTR)) {}
        }),
    }
}

/// Kills the processes that left the group until none is found. Returns whether any was left at the deadline.
async fn sweep_up(watch: &Watch<'_>, deadline: Instant) -> bool {
    loop {
        if orphans::sweep(watch.id, watch.created).await == 0 {
            return false;
        }
        if clock::now() >= deadline {
            return true;
        }
        tokio::time::sleep(SWEEP_PAUSE).await;
    }
}

fn command_of(invocation: &Invocation, id: &str) -> io::Result<Command> {
    let (program, arguments) =
        invocation.argv.split_first().ok_or_else(|| io::Error::from(io::ErrorKind::InvalidInput))?;
    let mut command = Command::new(program);
    command.args(arguments).env_clear().envs(&invocation.env).env(orphans::MARK, id).current_dir("/").process_group(0);
    match &invocation.terminal {
        Some(terminal) => command.stdin(terminal.stdio()?).stdout(terminal.stdio()?),
        None => command.stdin(Stdio::piped()).stdout(Stdio::piped()),
    };
    command.stderr(Stdio::piped()).kill_on_drop(true);
    Ok(command)
}

/// Starts the first process of an invocation. This blocks.
fn spawn(mut command: Command, control: &watch::Receiver<Control>) -> Result<(Group, Child), Start> {
    let mut tries = 0;
    let child = loop {
        // Checked here and not earlier: R5 requires the check at the moment of every action.
        if let Some(stop) = control.borrow().stop(clock::now()) {
            return Err(Start::Stopped(stop));
        }
        match command.spawn() {
            // The file is about to be closed by an editor, or by a forked process that has not called exec yet.
            Err(error) if error.kind() == io::ErrorKind::ExecutableFileBusy && tries < BUSY_TRIES => {
                tries += 1;
                std::thread::sleep(BUSY_PAUSE);
            }
            result => break result?,
        }
    };
    let pid = child.id().and_then(|pid| Pid::from_raw(pid.cast_signed()));
    // If it fails, the invocation has ended already.
    let _ = getpriority_process(None).and_then(|own| setpriority_pgrp(pid, own + NICER));
    Ok((Group(pid), child))
}

/// The data for the standard input.
struct Input {
    pipe: Option<ChildStdin>,
    bytes: Vec<u8>,
    written: usize,
}

impl Input {
    fn new(pipe: Option<ChildStdin>, invocation: &Invocation) -> Self {
        Self { pipe, bytes: invocation.stdin.clone().into_bytes(), written: 0 }
    }

    /// Writes the next bytes, and closes the pipe after the last one. This method is cancel safe.
    async fn feed(&mut self) {
        let Some(pipe) = &mut self.pipe else { return std::future::pending().await };
        match pipe.write(&self.bytes[self.written..]).await {
            Ok(written) if written > 0 && self.written + written < self.bytes.len() => self.written += written,
            // Everything is written, or the invocation does not read its input.
            _ => self.pipe = None,
        }
    }
}
