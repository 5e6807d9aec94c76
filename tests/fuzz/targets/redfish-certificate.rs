//! Fuzzes the handling of a BMC's TLS certificate and signature.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| collective_bmc::fuzz::redfish_certificate(bytes));
