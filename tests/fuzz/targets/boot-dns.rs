//! Fuzzes the DNS server of the boot service.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| collective_boot::fuzz::dns(bytes));
