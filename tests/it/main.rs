//! Black-box tests: the real programs over real QUIC, on loopback and in network namespaces.
//!
//! Every test creates its own members in a temporary directory, ends only what it started, and waits for conditions
//! instead of fixed times. Tests named `s1_...` to `s14_...` cover the situations in the feature table.

mod abuse;
mod actions;
mod answers;
mod consoles;
mod damage;
mod data;
mod finding;
mod following;
mod imports;
mod ipmi;
mod joining;
mod lab;
mod layers;
mod log;
mod machines;
mod manual;
mod members;
mod metrics;
mod names;
mod networks;
mod nodes;
mod partitions;
mod past;
mod readings;
mod rebalance;
mod receipts;
mod recovery;
mod restoring;
mod rights;
mod rolling;
mod secrets;
mod service;
mod site;
mod states;
mod streams;
mod switching;
mod takeover;
mod templates;
mod timing;
mod tolerance;
mod tools;
mod traces;
mod watch;
