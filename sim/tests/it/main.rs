//! Black-box tests of the simulator in virtual time. They form one test binary, so that they run in parallel.

use std::process::{Command, Output};

mod consistency;
mod determinism;
mod files;
mod keys;
mod nightly;
mod quic;
mod schema;
mod seldom;
mod sweeps;

/// The simulator, as built for these tests.
const SIM: &str = env!("CARGO_BIN_EXE_collective-sim");

fn sim(arguments: &[&str]) -> Output {
    Command::new(SIM).args(arguments).output().expect("the simulator starts")
}
