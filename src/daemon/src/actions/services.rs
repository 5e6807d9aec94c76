//! Runs the hooks of services: `start` and `check` while the member may act for the node, and `stop` when that ends or
//! one of them fails.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_core::event::{InvocationId, Service, ServiceNews};
use collective_types::name::{MemberName, NodeName};
use collective_types::time::Instant;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use super::deadline::{Control, GRACE};
use super::guard::Guard;
use super::hooks::ServiceHook;
use super::process::supervise;
use super::runner::extend;
use super::stop_files::{self, StopCommand};
use super::{Authority, Hooks, Invocation, OUTPUT_BYTES_MAX, Runner, Status, Stop, Stops, TIMEOUT, clock, environment};

/// How long a health check may run.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// A service that passes a health check this long after its start is stable.
const STABLE_AFTER: Duration = Duration::from_secs(10);
/// How often a hook without health checks is read again. It may be replaced by one that has them.
const REREAD_INTERVAL: Duration = Duration::from_secs(5);
/// The pause before a stop hook that could not start is tried again.
const STOP_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The beginning of a line with which a successful hook reports a problem.
const WARNING: &str = "warning: ";

/// Tracks each service of a member from before its start until after its stop. Clones share the state.
#[derive(Clone, Debug)]
pub struct ServiceRunner {
    hooks: Hooks,
    stops: Stops,
    guard: Option<Arc<Guard>>,
    running: Arc<Mutex<Running>>,
}

/// The node and the control state of each service.
type Running = BTreeMap<InvocationId, (NodeName, watch::Sender<Control>)>;

/// The result of `start` or `check`.
#[derive(Debug)]
enum HookResult {
    /// The hook succeeded, perhaps with a warning.
    Passed(Option<String>),
    /// The hook failed for this reason.
    Failed(String),
    /// The hook was ended because the service must stop, or because the lease was renewed late.
    Interrupted,
    /// The host lacks the resources to start the hook.
    NotStarted(String),
}

impl ServiceRunner {
    /// Creates a runner for the services among some hooks. It shares the guard of another runner.
    pub fn new(hooks: Hooks, stops: Stops, beside: &Runner) -> Self {
        Self { hooks, stops, guard: beside.guard(), running: Arc::default() }
    }

    /// Starts a service, and stops it at `until` unless that is extended. `on_change` receives each state change.
    pub fn serve(
        &self,
        (id, service): (InvocationId, Service),
        member: MemberName,
        until: Instant,
        on_change: impl Fn(ServiceNews) + Send + Sync + 'static,
    ) {
        let (sender, control) = watch::channel(Control { deadline: until, cancelled: None });
        self.running().insert(id, (service.node.clone(), sender));
        let runner = self.clone();
        tokio::spawn(async move {
            let (node, name) = (&service.node, &service.name);
            let report = |change: ServiceNews| {
                match &change {
                    ServiceNews::Started => {
                        tracing::info!(%node, service = name, token = service.token, "service started");
                    }
                    ServiceNews::Warning(trouble) => {
                        tracing::warn!(%node, service = name, trouble, "service reported a warning");
                    }
                    ServiceNews::Failed(trouble) => tracing::warn!(%node, service = name, trouble, "service failed"),
                    _ => {}
                }
                on_change(change);
            };
            let ended = runner.run(&service, member, control, report).await;
            match &ended {
                Ok(()) => tracing::info!(%node, service = name, "service stopped"),
                Err(trouble) => tracing::warn!(%node, service = name, trouble, "service failed"),
            }
            runner.running().remove(&id);
            on_change(ServiceNews::Ended(ended));
        });
    }

    /// Moves the deadline of a service. One that has passed stops it.
    pub fn extend(&self, id: InvocationId, until: Instant) {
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

    /// Runs a service from its start to its stop.
    ///
    /// # Errors
    /// Why its hook could not be run, or could not stop it.
    async fn run(
        &self,
        service: &Service,
        member: MemberName,
        mut control: watch::Receiver<Control>,
        report: impl Fn(ServiceNews),
    ) -> Result<(), String> {
        let hook = self.hook_of(service).await?;
        let authority = Authority { member, token: service.token.clone(), deadline: control.borrow().deadline };
        let Invocation { argv, mut env, .. } = self.invocation(&hook, ("stop", "manager-ceased"), service, &authority);
        // `stop` runs after the right to act has ended, so it gets no deadline.
        env.remove("COLLECTIVE_DEADLINE_MS");
        let stop = StopCommand { argv, env };
        let file = self.stops.file_of(&service.node, &service.name);
        // An earlier daemon may have left it running.
        run_stop(&file, &report).await?;
        let keep = || stop.keep(&file).map_err(|error| format!("cannot write {}: {error}", file.display()));
        // This is how the core retries a stop that has failed.
        if authority.deadline <= clock::now() {
            keep()?;
            return run_stop(&file, &report).await;
        }
        self.set_guard_deadline(&file, authority.deadline).await?;
        keep()?;
        // Renewals reach the guard while the hook runs, too.
        let mut renewals = Box::pin(self.hold(&file, control.clone()));
        let start = self.invocation(&hook, ("start", "manager-changed"), service, &authority);
        let mut starting = Box::pin(self.call(start, "start", &mut control));
        let (started, is_over) = tokio::select! {
            biased;
            result = &mut starting => (result, false),
            () = &mut renewals => (starting.as_mut().await, true),
        };
        drop(starting);
        // If this daemon hung, the guard may have stopped the service before it started.
        let kept = keep();
        match started {
            // A health check that is still running is killed, so it does not delay the stop.
            HookResult::Passed(warning) if !is_over => tokio::select! {
                biased;
                () = renewals => {}
                why = self.monitor(service, hook, authority, control, warning, &report) => {
                    report(ServiceNews::Failed(why));
                }
            },
            HookResult::Failed(why) => report(ServiceNews::Failed(why)),
            // There is nothing to stop, and waiting for a stop hook would keep the node from failing over.
            HookResult::NotStarted(why) => {
                let _ = std::fs::remove_file(&file);
                return Err(why);
            }
            HookResult::Passed(_) | HookResult::Interrupted => {}
        }
        // A partial start is rolled back, too.
        kept.and(run_stop(&file, &report).await)
    }

    /// Reports that a service has started, and checks its health until a check fails. Returns the reason.
    async fn monitor(
        &self,
        service: &Service,
        hook: ServiceHook,
        mut authority: Authority,
        mut control: watch::Receiver<Control>,
        mut warning: Option<String>,
        report: impl Fn(ServiceNews),
    ) -> String {
        report(warning.clone().map_or(ServiceNews::Started, ServiceNews::Warning));
        let stable_at = clock::now() + STABLE_AFTER;
        let mut interval = hook.check_interval;
        let mut is_healthy = interval.is_none();
        let mut is_reported_stable = false;
        loop {
            if is_healthy && !std::mem::replace(&mut is_reported_stable, true) {
                report(ServiceNews::Stable);
            }
            tokio::time::sleep(interval.unwrap_or(REREAD_INTERVAL)).await;
            // The hook may have been removed, or replaced by one that does not know the verb.
            let Ok(hook) = self.hook_of(service).await else { continue };
            interval = hook.check_interval;
            if interval.is_none() {
                is_healthy = true;
                continue;
            }
            authority.deadline = control.borrow().deadline;
            let check = Invocation {
                timeout: CHECK_TIMEOUT,
                ..self.invocation(&hook, ("check", "service-check"), service, &authority)
            };
            match self.call(check, "health check", &mut control).await {
                HookResult::Failed(why) => return why,
                HookResult::Interrupted | HookResult::NotStarted(_) => {}
                HookResult::Passed(latest) => {
                    is_healthy = clock::now() >= stable_at;
                    if latest != warning {
                        warning = latest;
                        report(warning.clone().map_or(ServiceNews::Started, ServiceNews::Warning));
                    }
                }
            }
        }
    }

    async fn hook_of(&self, service: &Service) -> Result<ServiceHook, String> {
        let hooks = self.hooks.clone();
        let name = service.name.clone();
        spawn_blocking(move || hooks.of_service(&name)).await.map_err(|error| error.to_string())?
    }

    /// Returns the invocation that calls a hook with a verb, and with the name of an event in its environment.
    fn invocation(
        &self,
        hook: &ServiceHook,
        (verb, event): (&str, &str),
        service: &Service,
        authority: &Authority,
    ) -> Invocation {
        let mut env = environment(authority, Some(&service.node));
        env.insert("COLLECTIVE_EVENT".to_owned(), event.to_owned());
        env.extend(self.hooks.socket_variable());
        if let Some(guard) = &self.guard {
            env.insert("COLLECTIVE_DAEMON".to_owned(), guard.program().to_string_lossy().into_owned());
        }
        Invocation {
            node: Some(service.node.clone()),
            device: None,
            is_urgent: true,
            argv: [&hook.command[..], &[verb.to_owned(), service.value.clone()]].concat(),
            env,
            secrets: Vec::new(),
            stdin: String::new(),
            deadline: authority.deadline,
            timeout: TIMEOUT,
            output_bytes_max: OUTPUT_BYTES_MAX / 16,
            terminal: None,
        }
    }

    /// Runs `start` or `check`. `step` names it in messages.
    async fn call(&self, invocation: Invocation, step: &str, control: &mut watch::Receiver<Control>) -> HookResult {
        let mut last_line = String::new();
        let mut warning = None;
        let on_line = |_, line: &str| {
            line.clone_into(&mut last_line);
            if let Some(text) = line.strip_prefix(WARNING) {
                warning = Some(text.to_owned());
            }
        };
        let outcome = supervise(invocation, control, self.guard.as_deref(), None, on_line).await;
        let is_wanted = control.borrow().cancelled.is_none();
        match outcome.stopped {
            Some(Stop::Cancelled) if is_wanted && matches!(outcome.status, Status::NotStarted(_)) => {
                HookResult::NotStarted(outcome.status.to_string())
            }
            Some(Stop::Timeout) => HookResult::Failed(format!("its {step} timed out")),
            Some(Stop::Deadline | Stop::Cancelled) => HookResult::Interrupted,
            None if outcome.is_success() => HookResult::Passed(warning),
            None if last_line.is_empty() => HookResult::Failed(outcome.status.to_string()),
            None => HookResult::Failed(last_line),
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
                // If the guard is unavailable, the daemon still enforces the deadline itself.
                let _ = self.set_guard_deadline(file, deadline).await;
                control.changed().await
            };
            tokio::select! {
                biased;
                _ = renewed => {}
                () = clock::until(deadline) => {}
            }
        }
    }

    async fn set_guard_deadline(&self, file: &Path, deadline: Instant) -> Result<(), String> {
        let Some(guard) = &self.guard else { return Ok(()) };
        guard.stop_at(file, deadline).await.map_err(|error| format!("cannot start the watchdog process: {error}"))
    }
}

/// Runs a stop hook, and waits for as long as the host cannot start it. R15: the node stays with this member meanwhile.
async fn run_stop(file: &Path, report: &impl Fn(ServiceNews)) -> Result<(), String> {
    let mut is_reported = false;
    loop {
        let file = file.to_owned();
        match spawn_blocking(move || stop_files::stop(&file)).await.map_err(|error| error.to_string())? {
            Err(error) if error.is_shortage() => {
                if !std::mem::replace(&mut is_reported, true) {
                    report(ServiceNews::Failed(error.to_string()));
                }
                tokio::time::sleep(STOP_RETRY_INTERVAL).await;
            }
            stopped => return stopped.map_err(|error| error.to_string()),
        }
    }
}
