//! Black-box tests: the real programs over real QUIC, on loopback and in network namespaces.
//!
//! Every test creates its own members in a temporary directory, stops only the processes that it started, and waits for
//! conditions instead of fixed times.

mod abuse;
mod actions;
mod answers;
mod audit_log;
mod branch_site;
mod consistency;
mod consoles;
mod damage;
mod data;
mod deployment;
mod discovery;
mod duplicate_addresses;
mod failover_hooks;
mod following;
mod history;
mod import_mapping;
mod imports;
mod indexes;
mod ipmi;
mod joining;
mod lab;
mod layers;
mod limits;
mod log;
mod log_filter;
mod machines;
mod manual;
mod members;
mod metrics;
mod names;
mod networks;
mod nodes;
mod partitions;
mod power;
mod rebalance;
mod recovery;
mod redfish;
mod remote;
mod restoring;
mod rights;
mod rolling;
mod search;
mod secret_leaks;
mod secrets;
mod service;
mod site;
mod states;
mod streams;
mod templates;
mod timing;
mod tolerance;
mod tools;
mod watch;
