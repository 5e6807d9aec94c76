//! Fuzzes the parser for IPMI sensor data records (SDR), with a reading and an event.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| collective_bmc::fuzz::ipmi_record(bytes));
