//! Fuzzes the interface model of a node, and the network configuration that is generated from it.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| collective_boot::fuzz::interfaces(bytes));
