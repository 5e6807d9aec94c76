//! Fuzzes the handling of the JSON documents of a Redfish service.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| collective_bmc::fuzz::redfish_documents(bytes));
