//! The deterministic simulator: runs the production code in virtual time, with simulated networks, disks and clocks.
//!
//! It has three levels: `core` runs the state machines (`world`), `quic` runs whole daemons on simulated hosts
//! (`quic`), and `netns` runs real processes in real time (`netns`). Production code must never depend on this crate.
//!
//! `collective-sim list` shows the scenarios; see also docs/simulation.md.
//!
//! It is a library only so that it compiles in parallel with `collective`, for which a binary would have to wait.

mod allocations;
mod audit;
mod bench;
mod branches;
mod case;
mod check;
mod cli;
mod client_request;
mod cpu_time;
mod datagram;
mod disk;
mod failover_times;
mod fault;
mod gossip_traffic;
mod history;
mod host;
mod html;
mod level;
mod machine;
mod member;
mod netns;
mod notation;
mod outcome;
mod planted;
mod quic;
mod release;
mod report;
mod run;
mod runner;
mod scenario;
mod schema;
mod selftest;
mod shrink;
mod step;
mod sweep;
mod trace;
mod workload;
mod world;

use collective_sim_devices::{clock, hash, mix, network};
use collective_sim_model as model;

pub use cli::main;
