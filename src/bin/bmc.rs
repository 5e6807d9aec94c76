//! `bmc`: power control, boot device, sensors, event log and serial console of one node, through its BMC.

use std::io::Write as _;
use std::process::ExitCode;

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    match collective_bmc::run_as_program(&arguments) {
        Ok((text, code)) => {
            let _ = std::io::stdout().write_all(text.as_bytes());
            code.into()
        }
        Err(error) => {
            eprintln!("{error}");
            error.exit_code().into()
        }
    }
}
