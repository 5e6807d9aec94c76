//! Tests of what managers do to their nodes: actions, jobs, consoles, monitors and discovery.

mod actions;
pub(crate) mod consoles;
mod discovery;
pub(crate) mod jobs;
mod machines;
pub(crate) mod paced_queries;
mod power;
mod rollouts;
mod ssh_host_keys;
mod states;
