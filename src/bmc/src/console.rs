//! `bmc console`: chooses between IPMI Serial over LAN and SSH, and says what to enable if neither works.

use crate::redfish::serial::{self, Offer};
use crate::{Access, CommandError, IPMI_PORT, Protocol, ipmi, ssh};

/// Connects standard input and output to the serial console.
pub(crate) fn relay(access: &Access) -> Result<(), CommandError> {
    match (access.console.as_deref(), access.method) {
        (None | Some("ipmi"), Protocol::Ipmi) => over_ipmi(access, access.port),
        (Some("ipmi"), Protocol::Redfish) => over_ipmi(access, IPMI_PORT),
        (Some("ssh"), Protocol::Redfish) => over_ssh(access, serial::offer(access)?, ""),
        (None, Protocol::Redfish) => over_either(access),
        (Some("ssh"), Protocol::Ipmi) => Err(CommandError::Refused(
            "a console over SSH needs Redfish: set hardwaremanagement.method=redfish".to_owned(),
        )),
        (Some(_), _) => {
            let what = "only consoles over IPMI and SSH are built in; for others, define an action called console";
            Err(CommandError::Refused(what.to_owned()))
        }
    }
}

/// Prefers IPMI, which needs no host key, unless one is pinned.
fn over_either(access: &Access) -> Result<(), CommandError> {
    let offer = match serial::offer(access) {
        Ok(offer) => offer,
        Err(CommandError::Login) => return Err(CommandError::Login),
        // IPMI works without Redfish, and without a pinned certificate.
        Err(_) => return over_ipmi(access, IPMI_PORT),
    };
    if offer.is_ipmi_disabled {
        return over_ssh(access, offer, "IPMI over LAN is disabled on the BMC");
    }
    if access.ssh_pin.is_some() && offer.ssh.is_ok() {
        return over_ssh(access, offer, "");
    }
    match ipmi::Session::open(access, IPMI_PORT) {
        Err(CommandError::Unreachable(_) | CommandError::Unanswered(_)) => {
            over_ssh(access, offer, "the BMC does not answer IPMI on UDP port 623")
        }
        session => serve(access, session?),
    }
}

/// `ipmi_problem` says why IPMI is not used; it is empty if SSH was chosen.
fn over_ssh(access: &Access, offer: Offer, ipmi_problem: &str) -> Result<(), CommandError> {
    match (offer.ssh, ipmi_problem) {
        (Ok(endpoint), _) => ssh::relay(access, &endpoint),
        (Err(reason), "") => Err(CommandError::Refused(format!("the BMC has no console over SSH: {reason}"))),
        (Err(reason), _) => Err(CommandError::Refused(format!(
            "{ipmi_problem}, and {reason}; enable IPMI over LAN with Serial over LAN, or the serial console over SSH"
        ))),
    }
}

fn over_ipmi(access: &Access, port: u16) -> Result<(), CommandError> {
    serve(access, ipmi::Session::open(access, port)?)
}

fn serve(access: &Access, mut session: ipmi::Session) -> Result<(), CommandError> {
    access.report_login();
    ipmi::relay(&mut session, rustix::stdio::stdin(), &mut std::io::stdout().lock())
}
