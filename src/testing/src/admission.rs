//! Admits further tests with real members only while the processor has idle time.
//!
//! Such tests mostly wait for leases, so many fit on one core. But on a saturated processor, members lose their leases
//! and tests fail. No fixed number of threads suits both an idle host and a busy one.

use std::cell::OnceCell;
use std::num::NonZero;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

/// This many tests run on each core, however busy the processor is.
const PER_CORE_MIN: usize = 2;
/// This many run at most. In a container with a CPU quota, the host's idle time is of no use.
const PER_CORE_MAX: usize = 8;
/// The time for which the processor is observed before each admission.
const SAMPLE: Duration = Duration::from_millis(100);
/// The share of the time that must be idle, both in the last sample and on average.
const IDLE_PERCENT_MIN: f64 = 25.0;
/// The weight of a sample in the average, which thus covers about two seconds. A single idle sample may only mean that
/// all running tests happen to wait.
const SAMPLE_WEIGHT: f64 = 0.05;
/// The share of one core that a new test is assumed to need, until the average includes its load.
const NEW_TEST_PERCENT: f64 = 10.0;

static ADMITTED: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static OF_THIS_TEST: OnceCell<Admission> = const { OnceCell::new() };
}

/// Waits until the calling test is admitted. It stays so until its thread ends.
pub fn admit_test() {
    // Only the harness names its threads. A thread that a test has started belongs to that test.
    if thread::current().name().is_none() {
        return;
    }
    OF_THIS_TEST.with(|admission| {
        admission.get_or_init(Admission::wait);
    });
}

/// The permission to run members, for a thread that does the work of a whole test.
#[derive(Debug)]
#[non_exhaustive]
pub struct Admission;

impl Admission {
    /// Waits until the processor has room for another test.
    pub fn wait() -> Self {
        // The lock is also the queue, so that one sample admits only one test.
        static AVERAGE_IDLE_PERCENT: Mutex<f64> = Mutex::new(0.0);
        let mut average = AVERAGE_IDLE_PERCENT.lock().unwrap_or_else(PoisonError::into_inner);

        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        while ADMITTED.load(Ordering::Relaxed) >= PER_CORE_MIN * cores {
            let sample = sample_idle_percent();
            *average += SAMPLE_WEIGHT * (sample - *average);
            if sample.min(*average) >= IDLE_PERCENT_MIN && ADMITTED.load(Ordering::Relaxed) < PER_CORE_MAX * cores {
                *average -= NEW_TEST_PERCENT / cores as f64;
                break;
            }
        }

        ADMITTED.fetch_add(1, Ordering::Relaxed);
        Self
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        ADMITTED.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Observes the processor for one [`SAMPLE`]. If the kernel reports no times, the processor counts as busy.
fn sample_idle_percent() -> f64 {
    let before = Ticks::read();
    thread::sleep(SAMPLE);
    let (Some(before), Some(after)) = (before, Ticks::read()) else { return 0.0 };

    let idle = after.idle.saturating_sub(before.idle);
    let total = after.total.saturating_sub(before.total);
    (100 * idle).checked_div(total).unwrap_or(0) as f64
}

/// The times of all cores since the boot.
struct Ticks {
    idle: u64,
    total: u64,
}

impl Ticks {
    fn read() -> Option<Self> {
        let text = std::fs::read_to_string("/proc/stat").ok()?;
        let columns = text.lines().next()?.split_whitespace().skip(1);
        let times: Vec<u64> = columns.map_while(|column| column.parse().ok()).collect();

        let [user, nice, system, idle, iowait, irq, softirq, steal, ..] = times[..] else { return None };
        // The background steps of `.ci/run` give way to the tests. Others with a low priority may not, because Linux
        // shares the processor among sessions first.
        let yielding = if std::env::var_os("CI").is_some() { nice } else { 0 };
        Some(Self { idle: idle + yielding, total: user + nice + system + idle + iowait + irq + softirq + steal })
    }
}
