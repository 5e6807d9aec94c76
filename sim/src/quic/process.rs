//! A simulated process: all tasks of one daemon, which can be paused, resumed and killed together.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use quinn::{AsyncTimer, AsyncUdpSocket, Runtime, TokioRuntime};
use tokio::task::AbortHandle;
use tokio::time::{Sleep, sleep_until};

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// One process. It also implements quinn's runtime, with the tasks and timers of the simulation's single thread.
#[derive(Clone, Debug, Default)]
pub(super) struct Process(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    paused: bool,
    /// Until when its only processor is busy.
    busy_until: Option<tokio::time::Instant>,
    /// When its machine's clock was frozen, if it is.
    frozen_since: Option<tokio::time::Instant>,
    /// How long the clock was frozen before.
    stood_still: Duration,
    dead: bool,
    /// The tasks to wake when the process resumes.
    waiting: Vec<Waker>,
    tasks: Vec<AbortHandle>,
}

impl Process {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Spawns a task of the process.
    pub(super) fn run(&self, task: impl Future<Output = ()> + Send + 'static) {
        let gated = Gated { process: self.clone(), task: Box::pin(task) };
        let mut state = self.lock();
        if state.tasks.len() >= 64 {
            state.tasks.retain(|task| !task.is_finished());
        }
        state.tasks.push(tokio::spawn(gated).abort_handle());
    }

    /// Pauses the process, or resumes it.
    pub(super) fn pause(&self, paused: bool) {
        let mut state = self.lock();
        state.paused = paused;
        if !paused && state.busy_until.is_none() {
            state.waiting.drain(..).for_each(Waker::wake);
        }
    }

    /// Freezes the clock that quinn reads, or resumes it from where it stopped.
    pub(super) fn freeze(&self, frozen: bool) {
        let mut state = self.lock();
        state.stood_still = state.stood_still();
        state.frozen_since = frozen.then(tokio::time::Instant::now);
    }

    /// Keeps the process busy for that much longer.
    pub(super) fn work_for(&self, long: Duration) {
        let now = tokio::time::Instant::now();
        let mut state = self.lock();
        let is_first = state.busy_until.is_none();
        state.busy_until = Some(state.busy_until.unwrap_or(now) + long);
        drop(state);
        if is_first {
            tokio::spawn(self.clone().rest());
        }
    }

    /// Waits until the process is no longer busy, then resumes its tasks.
    async fn rest(self) {
        loop {
            let until = self.lock().busy_until;
            match until.filter(|until| *until > tokio::time::Instant::now()) {
                Some(until) => sleep_until(until).await,
                None => break,
            }
        }
        let mut state = self.lock();
        state.busy_until = None;
        if !state.paused {
            state.waiting.drain(..).for_each(Waker::wake);
        }
    }

    /// Kills the process between two steps of its tasks. It sends and writes nothing more.
    pub(super) fn kill(&self) {
        let mut state = self.lock();
        state.dead = true;
        state.waiting.clear();
        state.tasks.drain(..).for_each(|task| task.abort());
    }
}

impl State {
    /// Returns how long the machine's clock has been frozen in total.
    fn stood_still(&self) -> Duration {
        self.stood_still + self.frozen_since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// A task that only runs while its process does.
struct Gated {
    process: Process,
    task: Task,
}

impl Future for Gated {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        {
            let mut state = self.process.lock();
            if state.dead {
                return Poll::Ready(());
            }
            if state.paused || state.busy_until.is_some() {
                state.waiting.push(cx.waker().clone());
                return Poll::Pending;
            }
        }
        self.task.as_mut().poll(cx)
    }
}

impl Runtime for Process {
    fn new_timer(&self, at: Instant) -> Pin<Box<dyn AsyncTimer>> {
        Box::pin(Timer { process: self.clone(), at, sleep: Box::pin(sleep_until(at.into())) })
    }

    fn spawn(&self, task: Task) {
        self.run(task);
    }

    fn wrap_udp_socket(&self, _: std::net::UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "there are no sockets of the system in a simulation"))
    }

    fn now(&self) -> Instant {
        TokioRuntime.now() - self.lock().stood_still()
    }
}

/// A timer of quinn, on the machine's clock.
#[derive(Debug)]
struct Timer {
    process: Process,
    at: Instant,
    /// Fires at that time or earlier.
    sleep: Pin<Box<Sleep>>,
}

impl AsyncTimer for Timer {
    fn reset(mut self: Pin<&mut Self>, at: Instant) {
        self.at = at;
        self.sleep.as_mut().reset(at.into());
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<()> {
        let due = tokio::time::Instant::from_std(self.at + self.process.lock().stood_still());
        if self.sleep.deadline() != due {
            self.sleep.as_mut().reset(due);
        }
        Future::poll(self.sleep.as_mut(), cx)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_paused_process_does_nothing_and_a_killed_one_never_again() {
        let steps = Arc::new(AtomicU32::new(0));
        let counter = steps.clone();
        let process = Process::default();
        process.run(async move {
            loop {
                sleep(Duration::from_millis(10)).await;
                counter.fetch_add(1, Ordering::Relaxed);
            }
        });
        let count = || steps.load(Ordering::Relaxed);
        sleep(Duration::from_millis(55)).await;
        assert_eq!(count(), 5);
        process.pause(true);
        sleep(Duration::from_millis(100)).await;
        assert_eq!(count(), 5);
        process.pause(false);
        sleep(Duration::from_millis(15)).await;
        assert_eq!(count(), 7, "what was due, and the next");
        process.work_for(Duration::from_millis(30));
        process.work_for(Duration::from_millis(30));
        sleep(Duration::from_millis(59)).await;
        assert_eq!(count(), 7, "one piece of work after the other");
        sleep(Duration::from_millis(15)).await;
        assert_eq!(count(), 9, "what was due, and the next");
        process.kill();
        sleep(Duration::from_millis(100)).await;
        assert_eq!(count(), 9);
    }

    #[tokio::test(start_paused = true)]
    async fn the_timers_of_a_frozen_machine_go_on_where_they_stopped() {
        let process = Process::default();
        let begin = process.now();
        let mut timer = process.new_timer(begin + Duration::from_millis(50));
        sleep(Duration::from_millis(20)).await;
        process.freeze(true);
        sleep(Duration::from_millis(500)).await;
        assert_eq!(process.now(), begin + Duration::from_millis(20));
        process.freeze(false);
        let thawed = tokio::time::Instant::now();
        std::future::poll_fn(|cx| timer.as_mut().poll(cx)).await;
        assert_eq!(thawed.elapsed(), Duration::from_millis(30));
    }
}
