//! Tests of one daemon on its host: startup, shutdown, logging and local setup.

mod log_filter;
mod service;
mod setup;
