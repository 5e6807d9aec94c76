//! Requests that are sent exactly once, and whose responses the caller interprets.

use std::io::Read;
use std::time::Duration;

use serde_json::Value;

use super::{RequestFailure, Service};
use crate::CommandError;
use crate::redfish::http::Answer;
use crate::redfish::wire::{Call, local};

/// A request body that is too large for memory.
pub(in crate::redfish) struct Upload<R> {
    pub(in crate::redfish) content_type: String,
    /// The body without its last bytes. A service acts only after it has received those.
    pub(in crate::redfish) beginning: R,
    pub(in crate::redfish) end: String,
    pub(in crate::redfish) bytes: u64,
}

impl Service<'_> {
    pub(in crate::redfish) const fn has_session(&self) -> bool {
        self.session.is_some()
    }

    /// Reads a path, whatever the status of the response.
    pub(in crate::redfish) fn ask(&mut self, path: &str) -> Result<Answer, CommandError> {
        // The service may have closed an idle connection.
        let sent = match self.send(path, Call::GET) {
            Err(RequestFailure::NoAnswer) => self.send(path, Call::GET),
            sent => sent,
        };
        answer_of(sent)?.ok_or_else(CommandError::silent)
    }

    /// Sends a command. Without a response, it may have been carried out.
    pub(in crate::redfish) fn begin(
        &mut self,
        path: &str,
        body: &Value,
        timeout: Duration,
    ) -> Result<Option<Answer>, CommandError> {
        self.idle.clear();
        answer_of(self.send_within(path, Call { method: "POST", body: Some(body), ..Call::GET }, timeout))
    }

    /// Like [`Self::begin`], for a large body. An error means that the service has not received all of it.
    pub(in crate::redfish) fn upload(
        &mut self,
        path: &str,
        upload: Upload<impl Read>,
        timeout: Duration,
    ) -> Result<Option<Answer>, CommandError> {
        assert!(self.is_negotiated, "the update service was read with these credentials");
        let access = self.access;
        let token = self.session.as_ref().map(|session| &*session.token);
        let head = Call { method: "POST", ..Call::GET }.written(access, token, &local(access, path)?);
        // An iDRAC rejects a chunked body.
        let head = format!(
            "{}\r\nContent-Type: {}\r\nContent-Length: {}\r\n\r\n",
            head.trim_end(),
            upload.content_type,
            upload.bytes
        );
        self.idle.clear();
        let mut connection = self.connection(access.timeouts.answer)?;
        access.interrupt.halt_if_received();
        match connection.send(head.as_bytes().chain(upload.beginning), timeout) {
            Ok(()) => Ok(connection.exchange(upload.end.as_bytes(), timeout).ok()),
            Err(error) => match connection.early_answer(access.timeouts.answer) {
                Ok(answer) if answer.status >= 400 => Ok(Some(answer)),
                _ => Err(CommandError::Unreachable(format!("the upload broke off, so nothing was installed: {error}"))),
            },
        }
    }
}

fn answer_of(sent: Result<Answer, RequestFailure>) -> Result<Option<Answer>, CommandError> {
    match sent {
        Ok(answer) => Ok(Some(answer)),
        Err(RequestFailure::NoAnswer) => Ok(None),
        Err(RequestFailure::Failed(error)) => Err(error),
    }
}
