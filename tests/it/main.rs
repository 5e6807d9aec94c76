//! Black-box tests: the real programs over real QUIC, on loopback and in network namespaces.
//!
//! Every test creates its own members in a temporary directory, stops only the processes that it started, and waits for
//! conditions instead of fixed times.

mod access;
mod bmc;
mod cli;
mod daemon;
mod deployment;
mod interfaces;
mod inventory;
mod layers;
mod manual;
mod membership;
mod network;
mod operations;
mod ownership;
mod sites;
mod storage;
mod support;
