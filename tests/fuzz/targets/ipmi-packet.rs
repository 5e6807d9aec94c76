//! Fuzzes the parser for IPMI packets and the messages in them.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| collective_bmc::fuzz::ipmi_packet(bytes));
