//! The certificate of a controller, with a signature.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| collective::bmc::fuzz::redfish_certificate(bytes));
