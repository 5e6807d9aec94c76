//! `POST /self/...`: passes the reports of installers and of booting systems on to the daemon.

use std::time::Duration;

use collective_api::{BootNode, ErrorCode, InstallerReport, Refusal};

use super::boot::start_boot;
use super::nodes::{NodeRequest, refused};
use super::running_system::is_same_boot;
use super::wire::Response;
use crate::deliveries::{Outcome, Queue};

/// Tells an image that its manager could not log in, or could not deliver its secrets.
pub(crate) const SYNC_FAILED: u16 = 502;
/// The answers to a request for secrets; see `stage/report` in the image crate.
const QUEUED: &str = "queued";
const SYNCED: &str = "synced";
/// How long a request waits for a delivery. A node waits 90 s for the answer.
const HELD_MAX: Duration = Duration::from_secs(80);
/// The same for a poll, after which the node keeps its place in the queue.
const POLL_HELD_MAX: Duration = Duration::from_secs(30);

/// What a node asks for.
enum Message {
    Report(InstallerReport),
    /// An image wants its secrets, and asks again for as long as the answer is [`QUEUED`].
    PollsForSecrets,
    /// An image of release 0.6 wants its secrets, and takes any success to mean that it has them.
    WantsSecrets,
    /// An image that has its secrets is running. The text names its failed units, and then their causes.
    Observed(String),
}

impl Message {
    const fn changes_state(&self) -> bool {
        !matches!(self, Self::PollsForSecrets | Self::WantsSecrets | Self::Report(InstallerReport::HostKey(_)))
    }
}

/// Returns the response with this status, unless the node has stopped running the boot that is stored.
fn refuse_if_still_running(request: &NodeRequest<'_>, node: &BootNode, status: u16) -> Option<Response> {
    match is_same_boot(request.service, &node.node, node.running_boot_id.as_deref()) {
        Ok(false) => None,
        Ok(true) => Some(Response::line(status, format!("{} has not rebooted, so its state stays", node.node))),
        Err(refusal) => Some(Response::line(503, refusal)),
    }
}

/// What a node has booted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum System {
    Image,
    /// No member can log in to it.
    ImageWithoutAuthority,
    Other,
}

pub(super) fn answer(request: &NodeRequest<'_>, name: &str, text: &str) -> Response {
    let daemon = &request.service.daemon;
    let message = match name {
        "state" => Message::Report(parse_state(text)),
        "hostkey" => Message::Report(InstallerReport::HostKey(text.to_owned())),
        "sync" if text.trim() == "poll" => Message::PollsForSecrets,
        "sync" => Message::WantsSecrets,
        "observed" => Message::Observed(text.to_owned()),
        "ticket" => return late_ticket(request, text.trim()),
        _ => return Response::line(404, "not found"),
    };
    let Some(ticket) = request.ticket else { return Response::line(403, "a report needs a ticket") };
    // All nodes may report at once, so only a failure is worth an update of the table.
    let is_failure = matches!(message, Message::Report(InstallerReport::Failed(_)));
    let node = match daemon.admit(|| if is_failure { request.current_node() } else { request.node() }) {
        Ok(node) => node,
        Err(response) => return response,
    };
    // A node that repeats its last report must not take the answer for a failure.
    if message.changes_state()
        && let Some(response) = refuse_if_still_running(request, &node, 200)
    {
        return response;
    }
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
            Message::PollsForSecrets => return self.poll_for_secrets(),
            Message::Observed(note) => self.report_running(note)?,
            Message::Report(InstallerReport::Running) | Message::WantsSecrets => {
                let system = self.system()?;
                if system == System::Image
                    && let Some(failure) = self.await_secrets()?
                {
                    self.note(&failure);
                    return Ok(Response::line(SYNC_FAILED, failure));
                }
                match message {
                    Message::WantsSecrets => SYNCED.to_owned(),
                    _ if system != System::Other => self.report_running(String::new())?,
                    _ => self.send(InstallerReport::Running)?,
                }
            }
            Message::Report(report) => self.send(report)?,
        };
        Ok(Response::line(200, answer))
    }

    /// Verifies the ticket, and returns what the node has booted with it.
    fn system(&self) -> Result<System, Refusal> {
        let settings = self.request.service.daemon.admit(|| self.request.settings(self.node, Some(self.ticket)))?;
        Ok(match settings.profile {
            Some(profile) if profile.is_image() && settings.ssh_authority.is_some() => System::Image,
            Some(profile) if profile.is_image() => System::ImageWithoutAuthority,
            _ => System::Other,
        })
    }

    /// Acknowledges the first request at once. A further one waits a while for the outcome.
    fn poll_for_secrets(&self) -> Result<Response, Refusal> {
        let queue = &self.request.service.deliveries;
        let Some(delivery) = queue.find(&self.node.node, self.ticket) else {
            if self.system()? != System::Image {
                return Ok(Response::line(200, SYNCED));
            }
            queue.add(&self.node.node, self.ticket)?;
            return Ok(Response::line(200, QUEUED));
        };
        let within = if queue.can_hold_polls() { POLL_HELD_MAX } else { Duration::ZERO };
        match queue.take_outcome(&delivery, within) {
            None => Ok(Response::line(200, QUEUED)),
            Some(Outcome::Delivered) => Ok(Response::line(200, SYNCED)),
            // The next poll queues it for the next manager.
            Some(Outcome::AwaitsManager(why)) => {
                self.note(&why);
                Ok(Response::line(200, QUEUED))
            }
            Some(Outcome::Failed(why)) => {
                self.note(&why);
                Ok(Response::line(SYNC_FAILED, why))
            }
            Some(Outcome::Refused(refusal)) => Err(refusal),
        }
    }

    /// Waits for the delivery to an image that does not poll. Returns why it has failed, if it has.
    fn await_secrets(&self) -> Result<Option<String>, Refusal> {
        let queue = &self.request.service.deliveries;
        let delivery = queue.add(&self.node.node, self.ticket)?;
        match queue.take_outcome(&delivery, HELD_MAX) {
            Some(Outcome::Delivered) => Ok(None),
            Some(Outcome::Failed(why) | Outcome::AwaitsManager(why)) => Ok(Some(why)),
            Some(Outcome::Refused(refusal)) => Err(refusal),
            // The node turns to the next member, which would deliver a second time.
            None => {
                queue.withdraw(&delivery);
                Err(Queue::busy())
            }
        }
    }

    /// Shows in the node's state why it has no secrets. The node gets its answer whether or not that is stored.
    fn note(&self, why: &str) {
        let _ = self.send(InstallerReport::Progress(why.to_owned()));
    }

    /// An image keeps its last note when it becomes running, so nobody sees that state without the failed units.
    fn report_running(&self, note: String) -> Result<String, Refusal> {
        self.send(InstallerReport::Progress(note.clone()))?;
        let answer = self.send(InstallerReport::Running)?;
        // The first note was ignored if the boot was marked as failed, so send it again.
        if !note.is_empty() {
            self.send(InstallerReport::Progress(note))?;
        }
        Ok(answer)
    }

    fn send(&self, report: InstallerReport) -> Result<String, Refusal> {
        self.request.service.daemon.admit(|| self.request.send_report(self.node, self.ticket, report))
    }
}

/// Records a diskless boot that began without quorum, and returns its ticket. This allows no more than `/boot` does.
fn late_ticket(request: &NodeRequest<'_>, version: &str) -> Response {
    let daemon = &request.service.daemon;
    let node = match daemon.admit(|| request.current_node()) {
        Ok(node) => node,
        Err(response) => return response,
    };
    if let Some(response) = refuse_if_still_running(request, &node, 403) {
        return response;
    }
    match daemon.admit(|| start_boot(request, &node, (!version.is_empty()).then(|| version.to_owned()))) {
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
