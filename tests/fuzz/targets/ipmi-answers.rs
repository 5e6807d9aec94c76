//! Fuzzes the handling of an IPMI BMC's responses to `sensors`, `events` and `inventory`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| collective_bmc::fuzz::ipmi_answers(bytes));
