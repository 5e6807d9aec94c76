//! The Prometheus counters and histograms that the daemon updates while it runs.

use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use collective_api::ErrorCode;
use prometheus_client::encoding::prometheus_text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use serde_json::Value;

/// The upper ends of the histograms' buckets, in seconds: from a fast disk to a broken one.
const SECONDS: [f64; 12] = [0.000_5, 0.001, 0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0];

type Labels = Vec<(&'static str, String)>;

/// The counters and histograms of a member. The daemon updates them, and `GET /metrics` reads them.
#[derive(derive_more::Debug)]
#[debug("Counts(..)")]
pub struct Counts {
    registry: Registry,
    state_dir: PathBuf,
    writes: Family<Labels, Counter>,
    write_seconds: Histogram,
    save_seconds: Histogram,
    manager_changes: Family<Labels, Counter>,
    resyncs: Counter,
    resync_values: Counter,
    actions: Family<Labels, Counter>,
    actions_running: Gauge,
    disk_free: Gauge<u64, AtomicU64>,
    memory: Gauge<u64, AtomicU64>,
}

impl Default for Counts {
    fn default() -> Self {
        Self::new(PathBuf::new())
    }
}

impl Counts {
    /// Starts to count. The free space is that of the disk with the state directory.
    pub fn new(state_dir: PathBuf) -> Self {
        let counts = Self {
            registry: Registry::with_prefix("collective"),
            state_dir,
            writes: Family::default(),
            write_seconds: Histogram::new(SECONDS),
            save_seconds: Histogram::new(SECONDS),
            manager_changes: Family::default(),
            resyncs: Counter::default(),
            resync_values: Counter::default(),
            actions: Family::default(),
            actions_running: Gauge::default(),
            disk_free: Gauge::default(),
            memory: Gauge::default(),
        };
        counts.registered()
    }

    fn registered(mut self) -> Self {
        let registry = &mut self.registry;
        registry.register("writes", "Write requests to this member, by result", self.writes.clone());
        let help = "Latency of write requests until a majority has stored them";
        registry.register("write_seconds", help, self.write_seconds.clone());
        let help = "Latency of disk writes";
        registry.register("save_seconds", help, self.save_seconds.clone());
        let help = "Number of times that this member started or stopped managing a node";
        registry.register("manager_changes", help, self.manager_changes.clone());
        registry.register("resyncs", "Resyncs with other members that this member completed", self.resyncs.clone());
        let help = "Attribute values that resyncs changed on this member";
        registry.register("resync_values_changed", help, self.resync_values.clone());
        registry.register("actions", "Actions completed on this member, by result", self.actions.clone());
        registry.register("actions_running", "Actions running on this member", self.actions_running.clone());
        registry.register("disk_free_bytes", "Free space for the state directory", self.disk_free.clone());
        registry.register("memory_bytes", "Resident memory of the daemon", self.memory.clone());
        self
    }

    /// Counts a request that changes data, with the code of its refusal.
    pub fn wrote(&self, refused: Option<ErrorCode>, took: Duration) {
        let code = refused.and_then(|code| serde_json::to_value(code).ok());
        let result = code.as_ref().and_then(Value::as_str).unwrap_or("ok").to_owned();
        self.writes.get_or_create(&vec![("result", result)]).inc();
        self.write_seconds.observe(took.as_secs_f64());
    }

    /// Counts a group of records that is on disk.
    pub fn saved(&self, took: Duration) {
        self.save_seconds.observe(took.as_secs_f64());
    }

    /// Counts a node that this member began or ceased to manage.
    pub(crate) fn manager_changed(&self, begins: bool) {
        let change = if begins { "began" } else { "ceased" };
        self.manager_changes.get_or_create(&vec![("change", change.to_owned())]).inc();
    }

    /// Counts a completed resync, and the values that it changed.
    pub fn resynced(&self, values: u64) {
        self.resyncs.inc();
        self.resync_values.inc_by(values);
    }

    /// Counts an action that begins.
    pub(crate) fn action_begins(&self) {
        self.actions_running.inc();
    }

    /// Counts an action that ended.
    pub(crate) fn action_ended(&self, action: &str, succeeded: bool) {
        self.actions_running.dec();
        self.count_action(action, u64::from(succeeded), u64::from(!succeeded));
    }

    /// Counts an action that could not start, because its definition or its program is broken on this member.
    pub(crate) fn action_broken(&self, action: &str) {
        self.count_action(action, 0, 1);
    }

    /// Exports the counters of an action before it first runs. Prometheus sees no increase in the first sample of a
    /// series.
    pub(crate) fn action_defined(&self, action: &str) {
        self.count_action(action, 0, 0);
    }

    fn count_action(&self, action: &str, ok: u64, failed: u64) {
        for (result, count) in [("ok", ok), ("failed", failed)] {
            let labels = vec![("action", action.to_owned()), ("result", result.to_owned())];
            self.actions.get_or_create(&labels).inc_by(count);
        }
    }

    /// Returns all of this in Prometheus' text format.
    pub(in crate::admin) fn text(&self) -> String {
        if let Ok(disk) = rustix::fs::statvfs(&self.state_dir) {
            self.disk_free.set(disk.f_bavail.saturating_mul(disk.f_frsize));
        }
        let process = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let resident = process.lines().find_map(|line| line.strip_prefix("VmRSS:")?.trim().strip_suffix(" kB"));
        self.memory
            .set(resident.and_then(|kilobytes| kilobytes.parse().ok()).map_or(0, |resident: u64| resident << 10));
        let mut text = String::new();
        // Writing to a text cannot fail.
        let _ = encode(&mut text, &self.registry);
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_actions_and_manager_changes_are_counted() {
        let counts = Counts::new(PathBuf::from("/"));
        counts.wrote(None, Duration::from_millis(3));
        counts.wrote(Some(ErrorCode::NoQuorum), Duration::from_millis(1));
        counts.action_begins();
        counts.action_begins();
        counts.action_ended("power", false);
        counts.manager_changed(true);
        let text = counts.text();
        for line in [
            "collective_writes_total{result=\"no_quorum\"} 1",
            "collective_write_seconds_bucket{le=\"0.005\"} 2",
            "collective_actions_total{action=\"power\",result=\"failed\"} 1",
            "collective_actions_total{action=\"power\",result=\"ok\"} 0",
            "collective_actions_running 1",
            "collective_manager_changes_total{change=\"began\"} 1",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in {text}");
        }
        let free = text.lines().find_map(|line| line.strip_prefix("collective_disk_free_bytes ")).expect("it is there");
        assert!(free.parse::<f64>().is_ok_and(|free| free > 0.0), "{free}");
    }
}
