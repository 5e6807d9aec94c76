//! Fuzzes the replacement of secrets and identifiers in a recording of a BMC.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| collective_bmc::fuzz::redfish_recording(bytes));
