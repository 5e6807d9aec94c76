//! Tests how `.ci/nightly` selects steps, sweeps within a budget, and summarizes the results.

use std::path::Path;
use std::process::Command;

use super::SIM;

const TOP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Steps with each kind of result.
const STEPS: &str = r#"
step passes release ""
step_passes() { check echo "test result: ok. 3 passed; 0 failed"; check true; }
step lacks-tool release ""
step_lacks_tool() { check sh -c 'echo "no qemu"; exit 69'; }
step omits-part nightly ""
step_omits_part() { check echo "WARNING: the unit was NOT run"; }
step fails nightly ""
step_fails() { check sh -c 'echo "again: this command"; exit 2'; check true; }
step runs-no-test nightly ""
step_runs_no_test() { check echo "test result: ok. 0 passed; 0 failed"; }
step cannot-build nightly ""
step_cannot_build() { false; check true; }
step budget nightly ""
step_budget() { check echo "budget $(budget_ms 2 30)"; }
main "$@"
"#;

/// The exit code of a run, and its output with single spaces.
struct Ran {
    code: Option<i32>,
    text: String,
}

impl Ran {
    fn of(command: &mut Command) -> Self {
        let output = command.current_dir(TOP).output().expect("bash starts");
        let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        Self { code: output.status.code(), text: text.split_whitespace().collect::<Vec<_>>().join(" ") }
    }

    #[track_caller]
    fn assert(&self, code: i32, parts: &[&str]) {
        assert_eq!(self.code, Some(code), "{}", self.text);
        for part in parts {
            assert!(self.text.contains(part), "{part:?} is not in {}", self.text);
        }
    }
}

fn run_steps(arguments: &[&str]) -> Ran {
    let script = format!("set -euo pipefail; source .ci/steps.sh; {STEPS}");
    Ran::of(Command::new("bash").args(["-c", &script, "nightly"]).args(arguments).env("SEED", "7").env_remove("BUDGET"))
}

#[test]
fn the_summary_tells_passed_failed_and_skipped_steps_apart() {
    run_steps(&[]).assert(
        1,
        &[
            "passes passed 4",
            "lacks-tool skipped 0",
            "omits-part skipped 1",
            "fails failed 2",
            "again: this command to repeat the step: SEED=7 nightly --long fails",
            "runs-no-test failed 0",
            "cannot-build failed 0",
            "2 passed, 3 failed, 2 skipped",
        ],
    );
}

#[test]
fn a_skipped_step_fails_only_a_release() {
    run_steps(&["passes", "lacks-tool"]).assert(0, &["1 passed, 0 failed, 1 skipped"]);
    run_steps(&["release"]).assert(1, &["1 passed, 0 failed, 1 skipped", "a skipped one fails it"]);
}

#[test]
fn named_steps_have_the_short_budgets_unless_the_long_ones_are_asked_for() {
    run_steps(&["budget"]).assert(0, &["budget 2000"]);
    run_steps(&["--long", "budget"]).assert(0, &["budget 30000"]);
    run_steps(&["budget", "typo"]).assert(64, &["there is no step 'typo'"]);
}

#[test]
fn a_step_fails_if_its_sweeps_did_too_little() {
    const SWEEPS: &str = r#"
simulator() { # sweep SCENARIO
    echo "50 runs, 1.0 virtual hours"
    if [ "$2" = idle ]; then echo "seen: act 9, order refused 7"; else echo "seen: act 9, order 20, sync 1"; fi
}
step each-busy release ""
step_each_busy() { sweep simulator core 1000 one two; require_of_each_sweep order=40 sync=3; }
step one-idle release ""
step_one_idle() { sweep simulator core 1000 idle busy; require_of_each_sweep act=2 order=40; }
step enough-together release ""
step_enough_together() { sweep simulator core 1000 idle busy; require_of_all_sweeps order=20; }
step too-few-together release ""
step_too_few_together() { sweep simulator core 1000 idle busy; require_of_all_sweeps order=21; }
step no-minimum release ""
step_no_minimum() { sweep simulator core 1000 busy; }
main "$@"
"#;
    let script = format!("set -euo pipefail; source .ci/steps.sh; {SWEEPS}");
    Ran::of(Command::new("bash").args(["-c", &script, "nightly", "release"])).assert(
        1,
        &[
            "each-busy passed 100",
            "too little activity in idle: 'order' is 0 in 50 runs, and must be at least 20",
            "enough-together passed 100",
            "too little activity in the sweeps: 'order' is 20 in 100 runs, and must be at least 21",
            "it requires no activity of its sweeps",
            "2 passed, 3 failed",
        ],
    );
}

#[test]
fn a_sweep_starts_at_the_seed_of_the_day_and_passes_when_its_time_is_up() {
    let programs = Path::new(SIM).parent().expect("a directory");
    let mut nightly = Command::new("bash");
    nightly.args([".ci/nightly", "life-cycles"]).env("BIN", programs).env("BUDGET", "1");
    Ran::of(nightly.env("SEED", "1")).assert(0, &["the time was up", "life-cycles passed", "from seed 1"]);

    // Another seed each day would make this test unrepeatable, so only the choice of the seed is checked.
    let script = "date() { echo 20301231; }; source .ci/steps.sh; echo $SEED";
    Ran::of(Command::new("bash").args(["-c", script]).env_remove("SEED")).assert(0, &["20301231000000"]);
}
