//! `collective address`: sets the addresses at which this member connects to another one.

use std::time::{Duration, Instant};

use clap::Args;
use collective_api::{Request, call};

use crate::context::{ANSWER_TIMEOUT, Context, Failure, member};

/// How long a member may take to find another one, and then the others through it, and how often this is checked.
const FOUND_WITHIN: Duration = Duration::from_secs(6);
const OTHERS_WITHIN: Duration = Duration::from_secs(2);
const FOUND_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
pub(crate) struct AddressArgs {
    /// Member name
    member: String,
    /// Addresses, as `host` or `host:port`; omit them to remove the manual addresses
    #[arg(value_name = "ADDR")]
    addresses: Vec<String>,
}

/// Sets the addresses at which this member can reach another one.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: AddressArgs) -> Result<u8, Failure> {
    let AddressArgs { member: name, addresses } = args;
    let has_addresses = !addresses.is_empty();
    let code =
        cx.change(&Request::SetAddresses(call::SetAddresses { member: member(&name)?, addresses }), ANSWER_TIMEOUT)?;
    if has_addresses && !cx.quiet {
        report_missing(cx, &name)?;
    }
    Ok(code)
}

/// Waits for a member to answer, and then for the others. Prints which ones are still missing, and what helps.
fn report_missing(cx: &mut Context<'_, '_>, name: &str) -> Result<(), Failure> {
    let limit = cx.timeout.unwrap_or(FOUND_WITHIN);
    let mut until = Instant::now() + limit;
    let mut is_found = false;
    let missing = loop {
        let Ok(status) = cx.call(call::Status, ANSWER_TIMEOUT) else { return Ok(()) };
        let missing = status.members.iter().filter(|member| !member.is_alive());
        let missing: Vec<_> = missing.map(|member| member.name.to_string()).collect();
        if !is_found && !missing.iter().any(|missing| missing == name) {
            is_found = true;
            // The member that was found sends the addresses of the others.
            until = Instant::now() + limit.min(OTHERS_WITHIN);
        }
        if missing.is_empty() || Instant::now() >= until {
            break missing;
        }
        std::thread::sleep(FOUND_INTERVAL);
    };
    if is_found {
        cx.note(format!("{name} is reachable"))?;
    }
    for missing in missing {
        cx.note(if missing == name {
            format!("{name} is not reachable yet; for the last error: collective member list {name} -o wide")
        } else {
            format!(
                "{missing} is also unreachable; if its address changed too: collective member address {missing} ADDR"
            )
        })?;
    }
    Ok(())
}
