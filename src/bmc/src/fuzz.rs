//! Entry points for the fuzz targets in `tests/fuzz`. Each treats arbitrary bytes as data from a BMC.
//!
//! They are also compiled for unit tests, so that a change that breaks them fails before the nightly run.

pub use super::ipmi::fuzz::{ipmi_answers, ipmi_packet, ipmi_record};
pub use super::redfish::fuzz::{redfish_certificate, redfish_documents, redfish_http, redfish_recording};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fuzz_seeds_can_be_truncated_anywhere() {
        let seeds = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fuzz/seeds");
        let targets = [
            ("ipmi-answers", ipmi_answers as fn(&[u8])),
            ("ipmi-packet", ipmi_packet),
            ("ipmi-record", ipmi_record),
            ("redfish-certificate", redfish_certificate),
            ("redfish-documents", redfish_documents),
            ("redfish-http", redfish_http),
            ("redfish-recording", redfish_recording),
        ];
        for (name, target) in targets {
            for file in std::fs::read_dir(seeds.join(name)).expect("each target has seeds") {
                let seed = std::fs::read(file.expect("a seed").path()).expect("a seed");
                (0..=seed.len()).rev().step_by(seed.len() / 200 + 1).for_each(|length| target(&seed[..length]));
            }
        }
    }
}
