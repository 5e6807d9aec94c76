//! Runs the hooks of services: `start` while the member may act for the node, and `stop` when that ends.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_core::event::{JobId, Service, ServiceNews};
use collective_types::name::{MemberName, NodeName};
use collective_types::time::Instant;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use super::guard::Guard;
use super::process::supervise;
use super::runner::extend;
use super::stops::{self, StopCommand};
use super::watchdog::{Control, GRACE};
use super::{Authority, Hooks, Job, OUTPUT_BYTES_MAX, Runner, Stop, Stops, TIMEOUT, clock, environment};

/// The services of a member, each from before its start until after its stop. Clones have the same.
#[derive(Clone, Debug)]
pub struct ServiceRunner {
    hooks: Hooks,
    stops: Stops,
    guard: Option<Arc<Guard>>,
    running: Arc<Mutex<Running>>,
}

/// The node and the control state of each service.
type Running = BTreeMap<JobId, (NodeName, watch::Sender<Control>)>;

impl ServiceRunner {
    /// Creates a runner for the services among some hooks. It shares the guard of another runner.
    pub fn new(hooks: Hooks, stops: Stops, beside: &Runner) -> Self {
        Self { hooks, stops, guard: beside.guard(), running: Arc::default() }
    }

    /// Starts a service, and stops it at `until` unless that is extended. `tell` learns of both.
    pub fn serve(
        &self,
        (id, service): (JobId, Service),
        member: MemberName,
        until: Instant,
        tell: impl Fn(ServiceNews) + Send + Sync + 'static,
    ) {
        let (sender, control) = watch::channel(Control { deadline: until, cancelled: None });
        self.running().insert(id, (service.node.clone(), sender));
        let runner = self.clone();
        tokio::spawn(async move {
            let (node, name) = (&service.node, &service.name);
            let on_started = || {
                tracing::info!(%node, service = name, token = service.token, "service started");
                tell(ServiceNews::Started);
            };
            let ended = runner.run(&service, member, control, on_started).await;
            match &ended {
                Ok(()) => tracing::info!(%node, service = name, "service stopped"),
                Err(trouble) => tracing::warn!(%node, service = name, trouble, "service failed"),
            }
            runner.running().remove(&id);
            tell(ServiceNews::Ended(ended));
        });
    }

    /// Moves the deadline of a service. One that has passed stops it.
    pub fn extend(&self, id: JobId, until: Instant) {
        if let Some((_, control)) = self.running().get(&id) {
            control.send_if_modified(|it| if until <= clock::now() { it.cancel(GRACE) } else { extend(it, until) });
        }
    }

    /// Stops the services of a node, or all.
    pub fn cease(&self, node: Option<&NodeName>) {
        for (_, control) in self.running().values().filter(|(of, _)| node.is_none_or(|node| node == of)) {
            control.send_if_modified(|control| control.cancel(Duration::ZERO));
        }
    }

    /// Returns whether all services have stopped.
    pub fn is_empty(&self) -> bool {
        self.running().is_empty()
    }

    fn running(&self) -> MutexGuard<'_, Running> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn run(
        &self,
        service: &Service,
        member: MemberName,
        mut control: watch::Receiver<Control>,
        on_started: impl Fn(),
    ) -> Result<(), String> {
        let authority = Authority { member, token: service.token.clone(), deadline: control.borrow().deadline };
        let (start, stop) = commands(&self.hooks.of_service(&service.name)?, service, &authority);
        let file = self.stops.file_of(&service.node, &service.name);
        // An earlier daemon may have left it running.
        run_stop(file.clone()).await?;
        let keep = || stop.keep(&file).map_err(|error| format!("{} cannot be written: {error}", file.display()));
        self.tell_guard(&file, authority.deadline).await?;
        keep()?;
        let mut said = String::new();
        // Renewals reach the guard while the hook runs, too.
        let renewals = self.hold(&file, control.clone());
        let starting =
            supervise(start, &mut control, self.guard.as_deref(), None, |_, line| line.clone_into(&mut said));
        let (mut renewals, mut starting) = (Box::pin(renewals), Box::pin(starting));
        let (outcome, is_over) = tokio::select! {
            biased;
            outcome = &mut starting => (outcome, false),
            () = &mut renewals => (starting.as_mut().await, true),
        };
        drop(starting);
        // If this daemon hung, the guard may have stopped the service before it started.
        let kept = keep();
        if outcome.is_success() && !is_over {
            on_started();
            renewals.await;
        }
        // Half a start is taken back, too.
        kept.and(run_stop(file.clone()).await)?;
        match outcome.stopped {
            Some(Stop::Timeout) => Err("its start took too long".to_owned()),
            None if !outcome.is_success() && said.is_empty() => Err(outcome.status.to_string()),
            None if !outcome.is_success() => Err(said),
            _ => Ok(()),
        }
    }

    /// Passes renewals on to the guard, until the service must stop or the guard has stopped it.
    async fn hold(&self, file: &Path, mut control: watch::Receiver<Control>) {
        loop {
            let Control { deadline, cancelled } = *control.borrow_and_update();
            if cancelled.is_some() || clock::now() >= deadline || !file.exists() {
                return;
            }
            let renewed = async {
                // Without a guard, this daemon still keeps the deadline.
                let _ = self.tell_guard(file, deadline).await;
                control.changed().await
            };
            tokio::select! {
                biased;
                _ = renewed => {}
                () = clock::until(deadline) => {}
            }
        }
    }

    async fn tell_guard(&self, file: &Path, deadline: Instant) -> Result<(), String> {
        let Some(guard) = &self.guard else { return Ok(()) };
        guard.stop_at(file, deadline).await.map_err(|error| format!("the guard cannot be started: {error}"))
    }
}

async fn run_stop(file: PathBuf) -> Result<(), String> {
    spawn_blocking(move || stops::stop(&file)).await.map_err(|error| error.to_string())?
}

/// Returns what starts a service, and what stops it.
fn commands(hook: &[String], service: &Service, authority: &Authority) -> (Job, StopCommand) {
    let command = |word: &str, event: &str| {
        let mut env = environment(authority, Some(&service.node));
        env.insert("COLLECTIVE_EVENT".to_owned(), event.to_owned());
        ([hook, &[word.to_owned(), service.value.clone()]].concat(), env)
    };
    let (argv, mut env) = command("stop", "manager-ceased");
    // By then there is no right to act.
    env.remove("COLLECTIVE_DEADLINE_MS");
    let stop = StopCommand { argv, env };
    let (argv, env) = command("start", "manager-changed");
    let start = Job {
        node: Some(service.node.clone()),
        device: None,
        is_urgent: true,
        argv,
        env,
        stdin: String::new(),
        deadline: authority.deadline,
        timeout: TIMEOUT,
        output_bytes_max: OUTPUT_BYTES_MAX / 16,
        terminal: None,
    };
    (start, stop)
}
