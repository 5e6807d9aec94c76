//! `POST /self/...`: passes the reports of installers and of booting systems on to the daemon.

use collective_api::{BootNode, ErrorCode, InstallerReport, Refusal, SYNC_ACTION, call};

use super::boot::start_boot;
use super::nodes::{NodeRequest, refused};
use super::wire::Response;

/// Tells an image that its manager could not log in, or could not deliver its secrets.
pub(crate) const SYNC_FAILED: u16 = 502;

/// What a node asks for.
enum Message {
    Report(InstallerReport),
    /// An image wants its secrets, and reports later.
    WantsSecrets,
    /// An image that has its secrets is running. The text names its failed units, and then their causes.
    Observed(String),
}

pub(super) fn answer(request: &NodeRequest<'_>, name: &str, text: &str) -> Response {
    let daemon = &request.service.daemon;
    let message = match name {
        "state" => Message::Report(parse_state(text)),
        "hostkey" => Message::Report(InstallerReport::HostKey(text.to_owned())),
        "sync" => Message::WantsSecrets,
        "observed" => Message::Observed(text.to_owned()),
        "ticket" => return daemon.admit(|| late_ticket(request, text.trim())),
        _ => return Response::line(404, "not found"),
    };
    let Some(ticket) = request.ticket else { return Response::line(403, "a report needs a ticket") };
    let node = match daemon.admit(|| request.node()) {
        Ok(node) => node,
        Err(response) => return response,
    };
    Reporter { request, node: &node, ticket }.handle(message).unwrap_or_else(|refusal| refused(&refusal))
}

/// A node that reports with a ticket.
struct Reporter<'a> {
    request: &'a NodeRequest<'a>,
    node: &'a BootNode,
    ticket: &'a str,
}

impl Reporter<'_> {
    fn handle(&self, message: Message) -> Result<Response, Refusal> {
        let answer = match message {
            Message::Observed(note) => self.report_running(note)?,
            Message::Report(InstallerReport::Running) | Message::WantsSecrets => {
                let settings =
                    self.request.service.daemon.admit(|| self.request.settings(self.node, Some(self.ticket)))?;
                let is_image = settings.profile.is_some_and(|profile| profile.is_image());
                // Without an authority, no member can log in.
                if is_image
                    && settings.ssh_authority.is_some()
                    && let Some(failure) = sync(self.request, self.node)?
                {
                    // The node hears the reason below, whether or not this note is stored.
                    let _ = self.send(InstallerReport::Progress(failure.clone()));
                    return Ok(Response::line(SYNC_FAILED, failure));
                }
                match message {
                    Message::WantsSecrets => "synced".to_owned(),
                    _ if is_image => self.report_running(String::new())?,
                    _ => self.send(InstallerReport::Running)?,
                }
            }
            Message::Report(report) => self.send(report)?,
        };
        Ok(Response::line(200, answer))
    }

    /// An image keeps its last note when it becomes running, so nobody sees that state without the failed units.
    fn report_running(&self, note: String) -> Result<String, Refusal> {
        self.send(InstallerReport::Progress(note.clone()))?;
        let answer = self.send(InstallerReport::Running)?;
        // A boot that had failed has ignored the note.
        if !note.is_empty() {
            self.send(InstallerReport::Progress(note))?;
        }
        Ok(answer)
    }

    fn send(&self, report: InstallerReport) -> Result<String, Refusal> {
        self.request.service.daemon.admit(|| self.request.send_report(self.node, self.ticket, report))
    }
}

/// Has the manager of an image log in and deliver the secrets. Returns why that has failed on the node, if it has.
///
/// The node repeats its request until this succeeds, so the delivery survives the failure of any member.
fn sync(request: &NodeRequest<'_>, node: &BootNode) -> Result<Option<String>, Refusal> {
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
