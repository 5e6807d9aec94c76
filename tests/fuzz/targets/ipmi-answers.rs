//! All answers of an IPMI controller to `sensors`, `events` or `inventory`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| collective::bmc::fuzz::ipmi_answers(bytes));
