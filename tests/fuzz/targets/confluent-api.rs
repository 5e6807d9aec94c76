//! Fuzzes the frames, paths and parameters of Confluent's API.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| collective_confluent::fuzz::requests(bytes));
