//! The child process in which the daemon runs a [`Preflight`].
//!
//! The template engine cannot be interrupted, and the settings of many nodes take much memory. Both end with this
//! process. It exchanges lines of JSON with the daemon, on its standard input and output:
//!
//! ```text
//! daemon: Preflight      worker: Message::Query
//! daemon: Response       worker: Message::Query, and so on
//! daemon: Response       worker: Message::Verdict
//! ```

use std::io::{self, Write};

use collective_api::{ErrorCode, Note, Notes, Refusal, Request, Response};
use serde::{Deserialize, Serialize};

use crate::Session;
use crate::preflight::Preflight;
use crate::services::Relay;

/// A line from the worker.
#[derive(Debug, Serialize, Deserialize)]
pub enum Message {
    /// It needs the response to this request.
    Query(Box<Request>),
    /// The checks have passed with these notes, or have failed.
    Verdict(Result<Notes, Refusal>),
}

/// Does the work of the process, which must exit afterwards.
pub fn run() -> io::Result<()> {
    let preflight: Preflight = serde_json::from_str(&read_line()?)?;
    let mut session = PipeSession { notes: Notes::new() };
    let verdict = preflight.run(&mut session).map(|()| session.notes);
    write_line(&Message::Verdict(verdict))
}

struct PipeSession {
    notes: Notes,
}

impl Session for PipeSession {
    fn send(&mut self, request: Request) -> Result<Response, Refusal> {
        let response = write_line(&Message::Query(Box::new(request)))
            .and_then(|()| Ok(Response::from_json(read_line()?.as_bytes())?));
        response.map_err(|error| Refusal::new(ErrorCode::Internal, format!("cannot query the daemon: {error}"), ""))
    }

    fn note(&mut self, note: Note) {
        self.notes.push(note);
    }

    fn relay(&self) -> Option<Box<dyn Relay>> {
        None
    }
}

fn read_line() -> io::Result<String> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    Ok(line)
}

fn write_line(message: &Message) -> io::Result<()> {
    let mut stdout = io::stdout();
    writeln!(stdout, "{}", serde_json::to_string(message)?)?;
    stdout.flush()
}
