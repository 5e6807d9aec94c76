//! A packet of IPMI, and the message in it.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| collective::bmc::fuzz::ipmi_packet(bytes));
