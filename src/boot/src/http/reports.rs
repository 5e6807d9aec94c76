//! `POST /self/...`: passes the reports of installers and of booting systems on to the daemon.

use collective_api::{BootNode, ErrorCode, InstallerReport, Refusal, SYNC_ACTION, call};

use super::boot::start_boot;
use super::nodes::{NodeRequest, refused};
use super::wire::Response;

/// Tells an image that its manager could not log in, or could not deliver its secrets.
const SYNC_FAILED: u16 = 502;

pub(super) fn answer(request: &NodeRequest<'_>, name: &str, text: &str) -> Response {
    let daemon = &request.service.daemon;
    let report = match name {
        "state" => parse_state(text),
        "hostkey" => InstallerReport::HostKey(text.to_owned()),
        "ticket" => return daemon.admit(|| late_ticket(request, text.trim())),
        _ => return Response::line(404, "not found"),
    };
    let Some(ticket) = request.ticket else { return Response::line(403, "a report needs a ticket") };
    let node = match daemon.admit(|| request.node()) {
        Ok(node) => node,
        Err(response) => return response,
    };
    let send = |report| daemon.admit(|| request.send_report(&node, ticket, report));
    if report == InstallerReport::Running {
        match sync(request, &node, ticket) {
            Ok(None) => {}
            Ok(Some(failure)) => {
                // The node hears the reason below, whether or not this note is stored.
                let _ = send(InstallerReport::Progress(failure.clone()));
                return Response::line(SYNC_FAILED, failure);
            }
            Err(refusal) => return refused(&refusal),
        }
    }
    send(report).map_or_else(|refusal| refused(&refusal), |message| Response::line(200, message))
}

/// Has the manager of an image log in and deliver the secrets. Returns why that has failed on the node, if it has.
///
/// The node repeats its report until this succeeds, so the delivery survives the failure of any member.
fn sync(request: &NodeRequest<'_>, node: &BootNode, ticket: &str) -> Result<Option<String>, Refusal> {
    let settings = request.service.daemon.admit(|| request.settings(node, Some(ticket)))?;
    // Without an authority, no member can log in.
    if settings.ssh_authority.is_none() || !settings.profile.is_some_and(|profile| profile.is_image()) {
        return Ok(None);
    }
    let ran = request.service.daemon.run(call::Run {
        nodes: node.node.to_string(),
        action: SYNC_ACTION.to_owned(),
        arguments: vec!["boot".to_owned()],
        number: None,
        // The owner of a reservation needs the node to boot, too.
        anyway: true,
        part_of: None,
    })?;
    let Some(result) = ran.results.first() else {
        return Err(Refusal::new(ErrorCode::TryAgain, "the node is gone", ""));
    };
    Ok(match (&result.error, result.status) {
        (None, Some(0)) => None,
        (Some(error), _) => Some(error.message.clone()),
        (None, _) => {
            Some(result.lines(true).next().unwrap_or("os-sync failed").trim_start_matches("collective: ").to_owned())
        }
    })
}

/// Records a diskless boot that began without quorum, and returns its ticket. This allows no more than `/boot` does.
fn late_ticket(request: &NodeRequest<'_>, version: &str) -> Response {
    let node = match request.node() {
        Ok(node) => node,
        Err(response) => return response,
    };
    match start_boot(request, &node, (!version.is_empty()).then(|| version.to_owned())) {
        Ok(ticket) => Response::line(200, ticket),
        Err(refusal) if refusal.code == ErrorCode::NotFound => Response::line(403, refusal),
        Err(refusal) => refused(&refusal),
    }
}

pub(crate) fn parse_state(text: &str) -> InstallerReport {
    let text = text.trim();
    match text.split_once(|c: char| c.is_whitespace() || c == ':').unwrap_or((text, "")) {
        ("done", "") => InstallerReport::Done,
        ("running", "") => InstallerReport::Running,
        ("failed", reason) => InstallerReport::Failed(reason.trim().to_owned()),
        _ => InstallerReport::Progress(text.to_owned()),
    }
}
