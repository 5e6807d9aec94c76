//! Fuzzes the inventory importers, with format detection and with a format chosen by the length of the input.

#![no_main]

use collective_inventory::FileFormat::{
    Ansible, Clustershell, Confluent, Csv, Excel, Genders, Hosts, Names, Xcat,
};
use collective_inventory::{Import, Reading, read};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let formats = [Ansible, Clustershell, Confluent, Csv, Excel, Genders, Hosts, Names, Xcat];
    for format in [None, Some(formats[bytes.len() % formats.len()])] {
        let reading = Box::new(Reading { format, base64: true, ..Reading::default() });
        let import = Import { reading, document: data_encoding::BASE64.encode(bytes), dry_run: true };
        let _ = read(&import).map_err(|error| error.to_string());
    }
});
