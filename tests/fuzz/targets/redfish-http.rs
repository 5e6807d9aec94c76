//! Fuzzes the Redfish client's parser for HTTP responses and their JSON bodies.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| collective_bmc::fuzz::redfish_http(bytes));
