//! An answer of HTTP, with its JSON.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| collective::bmc::fuzz::redfish_http(bytes));
