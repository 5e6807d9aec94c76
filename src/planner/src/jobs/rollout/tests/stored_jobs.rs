//! What newer orders, other users and older releases find in a stored job.

use collective_db::{Documents, Entity, Put, Values};
use collective_nodes::attributes::PRESENT;
use collective_types::identity::Actor;
use collective_types::name::NodeName;
use serde_json::{Value, json};

use super::*;
use crate::jobs::record::{CANCELLED_JOBS, JobName, StoredJob, Target};
use crate::jobs::withdrawals::Withdrawal::{Cancellation, Deployment, PowerOff};
use crate::jobs::withdrawals::{Marks, Withdrawal};

/// A database with jobs, whose IDs are their numbers.
pub(super) struct Store(Documents);

impl Store {
    /// Stores jobs in their present states, the oldest first.
    pub(super) fn of(jobs: impl IntoIterator<Item = Harness>) -> Self {
        let mut store = Self(Documents::new());
        store.write(vec![Put::new(Entity::Node(node(0)), PRESENT, Some("1".to_owned()))]);
        for (number, job) in jobs.into_iter().enumerate() {
            store.write(job.into_puts(number));
        }
        store
    }

    fn write(&mut self, puts: Vec<Put>) {
        for batch in self.0.cut(puts).expect("valid") {
            for change in self.0.write_batch(&batch, Actor([1; 16]), WallTime(0), None).expect("valid").changes {
                self.0.durable(&change.id);
            }
        }
    }

    pub(super) fn values(&self) -> &Values {
        self.0.values()
    }

    pub(super) fn job(&self, number: usize) -> StoredJob {
        StoredJob::read(self.values(), name(number), 0).expect("it is stored")
    }

    /// Withdraws the first node, and returns the IDs of the jobs that lose it.
    fn withdraw(&mut self, order: Withdrawal) -> String {
        let withdrawn = order.apply(self.values(), 0, &[node(0)]);
        self.write(withdrawn.puts);
        Vec::from_iter(withdrawn.jobs.into_iter().map(|(id, _)| id)).join(" ")
    }

    fn marks(&self, number: usize) -> Vec<Withdrawal> {
        Marks::of(self.values(), &node(0)).for_job(&name(number)).collect()
    }
}

impl Harness {
    /// Returns the job after one more event.
    pub(super) fn and(mut self, event: impl FnOnce(&mut Self) -> Vec<String>) -> Self {
        event(&mut self);
        self
    }

    /// Returns the values of the job. Its progress is the last one.
    fn into_puts(mut self, number: usize) -> Vec<Put> {
        let name = name(number);
        let targets = Vec::from_iter((0..self.progress.len()).map(|number| Target(node(number), None)));
        self.definition.logical_time = number as u64;
        let mut puts = name.put_new(&mut self.definition, &targets);
        puts.extend([name.put_status(self.rollout.status()), name.put_page(0, 0, self.rollout.page(0))]);
        puts
    }

    fn into_page(self) -> Value {
        let page = self.into_puts(0).pop().and_then(|put| put.value).expect("a page");
        serde_json::from_str(&page).expect("JSON")
    }
}

pub(super) fn node(number: usize) -> NodeName {
    NodeName::new(&format!("n{number}")).expect("a name")
}

fn name(number: usize) -> JobName {
    JobName::new(&number.to_string(), None)
}

fn power(command: &str) -> Harness {
    Harness::new(1, paced("power", command, 1))
}

fn sync() -> Harness {
    Harness::with_layout(1, paced("os-sync", "", 1), Layout { assigns_overlays: true, ..Layout::default() })
}

#[test]
fn an_order_overrules_only_the_jobs_that_would_undo_it() {
    for (job, expected) in [
        (power("on"), &[PowerOff, Deployment][..]),
        (power("reset"), &[PowerOff, Deployment]),
        (power("reboot"), &[PowerOff, Deployment]),
        (power("off"), &[Deployment]),
        (power("shutdown"), &[Deployment]),
        (sync(), &[Deployment]),
        (Harness::new(1, deployment(1)), &[PowerOff, Deployment, Cancellation]),
        (Harness::new(1, flash()), &[]),
    ] {
        let operation = job.definition.spec.operation();
        let mut store = Store::of([job]);
        for order in [PowerOff, Deployment, Cancellation] {
            store.withdraw(order);
        }
        assert_eq!(store.marks(0), expected, "{operation}");
    }
}

#[test]
fn a_node_is_withdrawn_from_the_jobs_that_could_still_change_it() {
    let running = || power("on").at("power on");
    let cancelled = || running().and(|job| job.order(JobOrder::Cancel));
    for (case, job, expected) in [
        ("paused", power("on").and(|job| job.order(JobOrder::Pause)), "0"),
        ("failed", running().and(|job| job.fail(0)), "0"),
        ("cancelled, in progress", cancelled(), "0"),
        ("cancelled, failed", cancelled().and(|job| job.fail(0)), ""),
        ("past the node", Harness::new(2, paced("power", "on", 1)).at("power on").and(|job| job.succeed(0)), ""),
    ] {
        assert_eq!(Store::of([job]).withdraw(PowerOff), expected, "{case}");
    }
    let after_recovery = PowerOff.apply(Store::of([running()]).values(), 1, &[node(0)]);
    assert!(after_recovery.puts.is_empty());
}

#[test]
fn each_job_has_its_own_marks_and_is_reported_once() {
    let mut store = Store::of([power("on"), power("off")]);
    assert_eq!(store.withdraw(PowerOff), "0");
    assert_eq!(store.withdraw(PowerOff), "");
    assert_eq!(store.withdraw(Deployment), "1");
    assert_eq!((store.marks(0), store.marks(1)), (vec![PowerOff, Deployment], vec![Deployment]));
}

#[test]
fn the_next_withdrawal_deletes_the_marks_of_jobs_that_have_ended() {
    let mut store = Store::of([power("on"), power("on")]);
    store.withdraw(PowerOff);
    store.write(power("on").at("power on").and(|job| job.succeed(0)).into_puts(0));
    store.withdraw(PowerOff);
    assert_eq!((store.marks(0), store.marks(1)), (vec![], vec![PowerOff]));
}

#[test]
fn a_mark_of_release_0_6_is_a_cancellation() {
    let mut store = Store::of([]);
    store.write(vec![Put::new(Entity::Node(node(0)), CANCELLED_JOBS, Some("0 1 1=off".to_owned()))]);
    assert_eq!((store.marks(0), store.marks(1)), (vec![Cancellation], vec![PowerOff]));
}

#[test]
fn a_node_that_is_leaving_its_job_is_read_from_either_place_in_a_page() {
    for step in ["setboot network", "check: probe"] {
        let leaving = || Harness::new(1, with_check(deployment(1))).at(step).and(|job| job.exit_with(1));
        let mut store = Store::of([leaving()]);
        let expected = store.job(0).states(store.values()).progress;
        assert!(matches!(&expected[0], Progress::Running(running) if running.exit.is_some()), "{step}");

        // Release 0.11 stores such a node as failed, and its real progress beside that.
        let mut page = leaving().into_page();
        page["exits"] = json!({"0": page["nodes"][0].take()});
        page["nodes"][0] = json!(Progress::Failed(Failure::new(0, ErrorCode::Indeterminate, "stopped")));
        let put = leaving().into_puts(0).pop().expect("a page");
        store.write(vec![Put { value: Some(page.to_string()), ..put }]);
        assert_eq!(store.job(0).states(store.values()).progress, expected, "{step}");
    }
}

#[test]
fn a_page_omits_the_facts_that_have_their_defaults() {
    assert_eq!(power("on").into_page(), json!({"term": 0, "nodes": ["waiting"]}));
    let retried = power("on").at("power on").and(|job| job.fail(0)).and(|job| job.order(JobOrder::Retry));
    assert_eq!(retried.into_page()["facts"], json!([{"retried": true}]));
}

#[test]
fn other_users_see_only_the_arguments_of_power_commands() {
    let store = Store::of([power("off"), power("reboot"), Harness::new(1, paced("shell", "secret", 1))]);
    assert_eq!([0, 1, 2].map(|job| store.job(job).public_operation()), ["power off", "power reboot", "shell"]);
}

#[test]
fn a_cancellation_counts_before_a_driver_has_applied_it() {
    for (order, expected) in [(JobOrder::Pause, false), (JobOrder::Cancel, true)] {
        let mut store = Store::of([power("on")]);
        store.write(vec![name(0).put_order(&Order::new(1, order, "ann".to_owned()))]);
        assert_eq!(store.job(0).is_cancelled(), expected);
    }
}

#[test]
fn a_running_or_failed_rollout_holds_the_revisions_of_its_nodes_until_it_is_cancelled() {
    let running = || Harness::new(1, deployment(1)).at("install");
    for (case, job, expected) in [
        ("running", running(), true),
        ("failed", running().and(|job| job.fail(0)).and(|job| job.disarmed(0)), true),
        ("done", running().and(|job| job.succeed(0)), false),
        ("cancelled", running().and(|job| job.order(JobOrder::Cancel)), false),
    ] {
        assert_eq!(Store::of([job]).job(0).holds_revisions(), expected, "{case}");
    }
}
