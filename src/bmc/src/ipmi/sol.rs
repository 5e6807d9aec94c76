//! Serial over LAN (SOL; IPMI 2.0, section 15): relays the node's serial console over a session.
//!
//! Each packet has a sequence number and is acknowledged. At most one outgoing packet is unacknowledged at a time.

use std::io::Write;
use std::os::fd::BorrowedFd;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::Session;
use super::message::{APP, DEVICE_ID};
use super::packet::MESSAGE;
use crate::CommandError;

/// The payload type of SOL.
pub(super) const CONSOLE: u8 = 1;
const ACTIVATE: u8 = 0x48;
const DEACTIVATE: u8 = 0x49;

/// The first console, with encryption and authentication; alerts wait until it ends.
const WANTED: [u8; 6] = [CONSOLE, 1, 0xc6, 0, 0, 0];
/// The completion code of Activate Payload if SOL is already active.
const IN_USE: u8 = 0x80;

/// Maximum number of attempts to take the console over from another session.
const ACTIVATIONS_MAX: u32 = 3;

// The state that a BMC sends with each packet.
const REFUSED: u8 = 0x40;
const MACHINE_OFF: u8 = 0x20;
const ENDED: u8 = 0x10;

/// The bytes before the text of a packet.
const HEAD_BYTES: usize = 4;
/// The bounds on the text in one packet. The BMC's own limit is not trusted, because some send it in the wrong byte
/// order.
const TEXT_BYTES: (usize, usize) = (8, 128);
/// The retransmission timeout, and the maximum number of retransmissions.
const RETRANSMIT_AFTER: Duration = Duration::from_millis(500);
const TRIES_MAX: u32 = 12;
/// A BMC closes a session after 30 to 60 seconds without a command. SOL packets do not count as commands.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const SILENT_AFTER: Duration = Duration::from_secs(40);

/// Input that the BMC has not acknowledged yet.
#[derive(Default)]
struct Typed {
    number: u8,
    text: Vec<u8>,
    /// How often it was sent again without a response.
    tries: u32,
    /// How often the BMC has responded without accepting any of it.
    refusals: u32,
}

/// Connects a console with an input and an output, until the input ends.
///
/// # Errors
/// [`CommandError`] when the BMC ends the console, or does not answer any more.
pub(crate) fn relay(session: &mut Session, input: BorrowedFd<'_>, output: &mut dyn Write) -> Result<(), CommandError> {
    let room = activate(session)?;
    let ended = exchange(session, room, input, output);
    // If another session has taken over the console, it must stay active.
    if ended.is_ok() {
        let _ = session.ask(APP, DEACTIVATE, &[CONSOLE, 1, 0, 0, 0, 0]);
    }
    ended
}

/// Activates the console, and returns the maximum text size of a packet. It may be active already, for the previous
/// manager or, after a lost response, for this session.
fn activate(session: &mut Session) -> Result<usize, CommandError> {
    let mut answer = session.ask(APP, ACTIVATE, &WANTED)?;
    for _ in 0..ACTIVATIONS_MAX {
        if answer.status != IN_USE {
            break;
        }
        session.ask(APP, DEACTIVATE, &[CONSOLE, 1, 0, 0, 0, 0])?;
        answer = session.ask(APP, ACTIVATE, &WANTED)?;
    }
    let why = match answer.status {
        0 => {
            let size = answer.data.get(4..6).map_or(0, |size| usize::from(u16::from_le_bytes([size[0], size[1]])));
            return Ok(size.saturating_sub(HEAD_BYTES).clamp(TEXT_BYTES.0, TEXT_BYTES.1));
        }
        IN_USE => "another session is using the console, and the BMC refuses to close it",
        0x81 => "Serial over LAN (SOL) is disabled on the BMC",
        0x82 => "the BMC has reached its limit of Serial over LAN (SOL) sessions",
        0xc1 => "the BMC does not support Serial over LAN (SOL)",
        0xd4 => "the BMC user has insufficient privileges for the console",
        _ => "the BMC refused to open the console",
    };
    Err(CommandError::Refused(why.to_owned()))
}

fn exchange(
    session: &mut Session,
    room: usize,
    input: BorrowedFd<'_>,
    output: &mut dyn Write,
) -> Result<(), CommandError> {
    let (mut typed, mut has_warned) = (Typed::default(), false);
    let (mut printed, mut heard, mut sent, mut asked) = ((0, 0), Instant::now(), Instant::now(), Instant::now());
    loop {
        let is_free = typed.text.is_empty();
        if wait(session, is_free.then_some(input), if is_free { KEEPALIVE_INTERVAL / 4 } else { RETRANSMIT_AFTER })? {
            let mut text = vec![0; room];
            let length = rustix::io::read(input, &mut text).unwrap_or_default();
            if length == 0 {
                return Ok(());
            }
            text.truncate(length);
            typed = Typed { number: typed.number % 15 + 1, text, tries: 0, refusals: 0 };
            session.post(CONSOLE, &packet_of(&typed))?;
            sent = Instant::now();
        }
        while let Some((kind, packet)) = session.link.take(&[CONSOLE, MESSAGE]) {
            heard = Instant::now();
            let (CONSOLE, [number, confirmed, accepted, state, text @ ..]) = (kind, &packet[..]) else { continue };
            if state & ENDED != 0 {
                return Err(CommandError::Refused(
                    "the BMC closed the console, or another session took it over".to_owned(),
                ));
            }
            if *number != 0 {
                print(output, &mut printed, *number, text)?;
                session.post(CONSOLE, &[0, *number, u8::try_from(text.len()).unwrap_or(u8::MAX), 0])?;
            }
            if *confirmed != 0 && *confirmed == typed.number && !typed.text.is_empty() {
                let accepted = usize::from(*accepted).min(typed.text.len());
                typed.text.drain(..accepted);
                (typed.tries, typed.refusals) = (0, if accepted == 0 { typed.refusals + 1 } else { 0 });
                has_warned &= accepted == 0;
                if let Some(why) = why_dropped(&typed, *state) {
                    // Buffered input would reach whichever program runs later.
                    typed.text.clear();
                    if !std::mem::replace(&mut has_warned, true) {
                        write(output, format!("\r\n[{why}]\r\n").as_bytes())?;
                    }
                }
                // The rest is sent with the next sequence number, at once unless the BMC is busy.
                if !typed.text.is_empty() && accepted > 0 {
                    typed.number = typed.number % 15 + 1;
                    if state & REFUSED == 0 {
                        session.post(CONSOLE, &packet_of(&typed))?;
                    }
                    sent = Instant::now();
                }
            }
        }
        if !typed.text.is_empty() && sent.elapsed() >= RETRANSMIT_AFTER {
            typed.tries += 1;
            if typed.tries > TRIES_MAX {
                return Err(CommandError::silent());
            }
            session.post(CONSOLE, &packet_of(&typed))?;
            sent = Instant::now();
        }
        if heard.elapsed() >= SILENT_AFTER {
            return Err(CommandError::silent());
        }
        if asked.elapsed() >= KEEPALIVE_INTERVAL {
            session.post_command(APP, DEVICE_ID)?;
            asked = Instant::now();
        }
    }
}

/// Returns the reason for discarding the remaining input, if it cannot be delivered.
fn why_dropped(typed: &Typed, state: u8) -> Option<&'static str> {
    if typed.text.is_empty() {
        None
    } else if state & MACHINE_OFF != 0 {
        Some("the node is powered off")
    } else {
        (typed.refusals > TRIES_MAX).then_some("the node does not accept console input")
    }
}

/// Waits for a packet or for input, and returns whether input is available.
fn wait(session: &Session, input: Option<BorrowedFd<'_>>, longest: Duration) -> Result<bool, CommandError> {
    let mut sources = vec![PollFd::new(&session.link, PollFlags::IN)];
    sources.extend(input.map(|input| PollFd::from_borrowed_fd(input, PollFlags::IN)));
    let longest = Timespec::try_from(longest).map_err(|_| CommandError::silent())?;
    match poll(&mut sources, Some(&longest)) {
        Ok(_) | Err(rustix::io::Errno::INTR) => Ok(sources.get(1).is_some_and(|input| !input.revents().is_empty())),
        Err(error) => Err(CommandError::Refused(error.to_string())),
    }
}

fn packet_of(typed: &Typed) -> Vec<u8> {
    [&[typed.number, 0, 0, 0][..], &typed.text].concat()
}

/// Prints the text of a packet. One that arrives again may have more text than before; `printed` has its number and how
/// much of it was printed.
fn print(output: &mut dyn Write, printed: &mut (u8, usize), number: u8, text: &[u8]) -> Result<(), CommandError> {
    if printed.0 != number {
        *printed = (number, 0);
    }
    let new = text.get(printed.1..).unwrap_or_default();
    printed.1 = printed.1.max(text.len());
    write(output, new)
}

fn write(output: &mut dyn Write, text: &[u8]) -> Result<(), CommandError> {
    output.write_all(text).and_then(|()| output.flush()).map_err(|error| CommandError::Refused(error.to_string()))
}
