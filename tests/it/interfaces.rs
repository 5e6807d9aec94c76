//! Tests of the interfaces for other programs: HTTP, Confluent's API, metrics and integrations.

mod confluent_api;
mod confluent_programs;
mod metrics;
mod remote;
pub(crate) mod streams;
mod tools;
