//! An authenticated IPMI session. It pipelines requests, retransmits lost ones, and adapts its window to the BMC.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use super::link::Link;
use super::message::{APP, FORBIDDEN, Received, Reply, Request, Source, TIMED_OUT, TOO_LATE, tag_of};
use super::packet::MESSAGE;
use super::rakp::{Login, OPERATOR, log_in};
use super::sdr_cache::Cache;
use crate::{Access, CommandError};

const SET_LEVEL: u8 = 0x3b;

/// The number of tags that are available to match responses to requests.
const TAGS: u8 = 64;
/// Maximum number of requests in flight, which is the size of a BMC's sequence number window.
const WIDTH_MAX: usize = 32;
/// Maximum number of requests in flight to a satellite controller, whose bus is slow.
const WIDTH_BRIDGED: usize = 4;
/// The window grows by one request per this much latency, so that a nearby BMC is not flooded.
const DELAY_A_REQUEST: Duration = Duration::from_millis(8);
/// How far a sequence number may be ahead of the last one that the BMC received.
const AHEAD_MAX: u32 = 15;

/// The initial and the maximum retransmission timeout. It doubles with each retransmission.
const PAUSE_MIN: Duration = Duration::from_millis(400);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// How many consecutive timeouts are tolerated if one request is lost, and if many are.
const TIMEOUTS_MAX: (u32, u32) = (4, 7);
/// How long the response to a command that is sent only once may take.
const ONCE_WITHIN: Duration = Duration::from_secs(4);
/// How long requests to a busy BMC are retried: if it answers nothing else, and if it does.
const BUSY_MAX: (Duration, Duration) = (Duration::from_secs(8), Duration::from_secs(1));

/// A session with a BMC. It ends when it is dropped.
pub(crate) struct Session {
    pub(super) link: Link,
    /// The privilege level that has yet to be requested. A session starts with read-only privileges.
    level: Option<u8>,
    /// How many requests may be in flight.
    pub(super) width: usize,
    /// The retransmission timeout.
    pause: Duration,
    /// The tags that no response is expected for, the longest unused first.
    free: VecDeque<u8>,
    /// The tags of unanswered requests, oldest first. They are reused last, because their responses may still come.
    taken: VecDeque<u8>,
    /// The highest sequence number that the BMC is known to have received.
    arrived: u32,
    cache: Option<Cache>,
    /// The deadline for long reads.
    reading_ends: Instant,
    /// The deadline of the read in progress. Console and power commands have none.
    end: Option<Instant>,
}

/// The requests of one call, by their index.
#[derive(Default)]
struct Batch {
    unsent: VecDeque<usize>,
    under_way: BTreeSet<usize>,
    /// The requests that the BMC has promised to answer.
    promised: BTreeSet<usize>,
    /// The requests that the BMC rejected as busy.
    deferred: BTreeMap<usize, Reply>,
    replies: BTreeMap<usize, Reply>,
    /// The request and the sequence number for each tag.
    tags: BTreeMap<u8, (usize, u32)>,
    /// The number of replies at the last timeout.
    replies_before: usize,
    /// The most that were in flight at once.
    widest: usize,
    /// The number of timeouts since the last response.
    timeouts_in_a_row: u32,
    /// The highest sequence number that was sent.
    highest: u32,
}

impl Session {
    /// Logs in.
    pub(crate) fn open(access: &Access, port: u16) -> Result<Self, CommandError> {
        let reading_ends = Instant::now() + access.timeouts.reading;
        let Login { link, level, delay } = log_in(access, port)?;
        Ok(Self {
            link,
            level: Some(level),
            width: (delay.div_duration_f32(DELAY_A_REQUEST) as usize).clamp(1, WIDTH_MAX),
            pause: (delay * 2).clamp(PAUSE_MIN, PAUSE_MAX),
            free: (0..TAGS).collect(),
            taken: VecDeque::new(),
            arrived: 0,
            cache: access.cache.as_ref().map(|directory| Cache::new(directory, &access.host, port)),
            reading_ends,
            end: None,
        })
    }

    /// Runs a long read, which returns partial results at the deadline.
    pub(super) fn in_time<T>(&mut self, read: impl FnOnce(&mut Self) -> T) -> T {
        self.end = Some(self.reading_ends);
        let result = read(self);
        self.end = None;
        result
    }

    /// Sends an idempotent command, and returns the data of its response.
    pub(super) fn call(&mut self, function: u8, command: u8, data: &[u8]) -> Result<Vec<u8>, CommandError> {
        self.ask(function, command, data)?.accepted()
    }

    /// Sends an idempotent command, and returns its response.
    pub(super) fn ask(&mut self, function: u8, command: u8, data: &[u8]) -> Result<Reply, CommandError> {
        self.raise_privilege()?;
        self.exchange_one(Request::new(function, command, data), true)
    }

    /// Sends a command at most once. Without a response, its outcome is unknown.
    pub(super) fn call_once(&mut self, function: u8, command: u8, data: &[u8]) -> Result<Vec<u8>, CommandError> {
        self.raise_privilege()?;
        self.exchange_one(Request::new(function, command, data), false)?.accepted()
    }

    /// Sends a packet without waiting for a response.
    pub(super) fn post(&mut self, kind: u8, payload: &[u8]) -> Result<(), CommandError> {
        self.link.send(kind, payload)?;
        // No response will confirm this packet, and its sequence number must not be reused.
        self.arrived = self.link.sequence;
        Ok(())
    }

    /// Sends a command without waiting for its response.
    pub(super) fn post_command(&mut self, function: u8, command: u8) -> Result<(), CommandError> {
        let tag = self.take_tag();
        self.post(MESSAGE, &Request::new(function, command, &[]).encode(tag))
    }

    /// Raises the session to the user's highest privilege level, unless that was already done.
    fn raise_privilege(&mut self) -> Result<(), CommandError> {
        let Some(highest) = self.level.take() else { return Ok(()) };
        for level in (OPERATOR..=highest).rev() {
            if self.exchange_one(Request::new(APP, SET_LEVEL, &[level]), true)?.status == 0 {
                break;
            }
        }
        // If neither level is granted, privileged commands fail later with the BMC's own error.
        Ok(())
    }

    fn exchange_one(&mut self, request: Request, repeats: bool) -> Result<Reply, CommandError> {
        self.exchange(&[request], repeats)?.pop().ok_or_else(CommandError::cut_short)
    }

    /// Sends requests and returns their responses. With `repeats`, unanswered requests are retransmitted.
    fn exchange(&mut self, requests: &[Request], repeats: bool) -> Result<Vec<Reply>, CommandError> {
        let mut batch = Batch { unsent: (0..requests.len()).collect(), ..Batch::default() };
        let mut answered = Instant::now();
        while batch.replies.len() < requests.len() {
            if self.end.is_some_and(|end| Instant::now() >= end) {
                let reply = |index| batch.replies.remove(&index).unwrap_or(Reply::refusal(TOO_LATE));
                return Ok((0..requests.len()).map(reply).collect());
            }
            self.send_more(requests, &mut batch)?;
            if batch.under_way.is_empty() {
                if answered.elapsed() > if batch.replies.is_empty() { BUSY_MAX.0 } else { BUSY_MAX.1 } {
                    batch.replies.append(&mut batch.deferred);
                } else {
                    std::thread::sleep(PAUSE_MIN);
                    batch.unsent.extend(std::mem::take(&mut batch.deferred).into_keys());
                }
                continue;
            }
            let pause = if repeats { PAUSE_MAX.min(self.pause * (1 << batch.timeouts_in_a_row)) } else { ONCE_WITHIN };
            match self.receive(requests, &mut batch, Instant::now() + pause) {
                Some((index, reply)) if reply.is_busy() => {
                    // The BMC may be busy with our other requests.
                    if !batch.under_way.is_empty() {
                        self.width = (self.width - 1).max(1);
                    }
                    batch.deferred.insert(index, reply);
                }
                Some((index, reply)) => {
                    batch.replies.insert(index, reply);
                    answered = Instant::now();
                }
                None if repeats => self.recover(requests, &mut batch)?,
                None => return Err(CommandError::unanswered()),
            }
        }
        Ok(batch.replies.into_values().collect())
    }

    /// Sends as many requests as may be in flight: one, while the BMC is silent.
    fn send_more(&mut self, requests: &[Request], batch: &mut Batch) -> Result<(), CommandError> {
        while let Some((&index, request)) = batch.unsent.front().and_then(|index| Some((index, requests.get(*index)?)))
        {
            let width = if request.owner.is_bridged() { self.width.min(WIDTH_BRIDGED) } else { self.width };
            if batch.under_way.len() >= if batch.timeouts_in_a_row > 0 { 1 } else { width } {
                break;
            }
            let tag = self.take_tag();
            self.link.send(MESSAGE, &request.encode(tag))?;
            batch.unsent.pop_front();
            batch.under_way.insert(index);
            batch.tags.insert(tag, (index, self.link.sequence));
            batch.widest = batch.widest.max(batch.under_way.len());
            batch.highest = batch.highest.max(self.link.sequence);
        }
        Ok(())
    }

    fn take_tag(&mut self) -> u8 {
        let tag = self.free.pop_front().or_else(|| self.taken.pop_front()).unwrap_or_default();
        self.taken.push_back(tag);
        tag
    }

    /// Waits for the response to a request that has none yet; none on timeout.
    fn receive(&mut self, requests: &[Request], batch: &mut Batch, until: Instant) -> Option<(usize, Reply)> {
        loop {
            let message = self.link.receive(until)?;
            let Some((tag, &(index, sequence))) = tag_of(&message).and_then(|tag| Some((tag, batch.tags.get(&tag)?)))
            else {
                continue;
            };
            let Some(heard) = requests.get(index).and_then(|request| request.decode_response(&message)) else {
                continue;
            };
            self.arrived = self.arrived.max(sequence);
            self.link.sequence = self.link.sequence.max(sequence);
            let Received::Reply(reply) = heard else {
                batch.promised.insert(index);
                continue;
            };
            batch.tags.remove(&tag);
            self.taken.retain(|taken| *taken != tag);
            self.free.push_back(tag);
            // A request that was sent twice may be answered twice.
            if !batch.replies.contains_key(&index) {
                batch.under_way.remove(&index);
                batch.deferred.remove(&index);
                batch.unsent.retain(|unsent| *unsent != index);
                batch.timeouts_in_a_row = 0;
                return Some((index, reply));
            }
        }
    }

    /// Prepares to retransmit the requests in flight after a timeout.
    fn recover(&mut self, requests: &[Request], batch: &mut Batch) -> Result<(), CommandError> {
        batch.timeouts_in_a_row += 1;
        let lost = std::mem::take(&mut batch.under_way);
        let answers = batch.replies.len() - std::mem::replace(&mut batch.replies_before, batch.replies.len());
        if lost.len() > 2 {
            // The BMC had room only for those that it has answered.
            self.width = answers.min(self.width.saturating_sub(lost.len()).max(self.width / 2)).max(1);
        } else if batch.widest > 1 {
            // The network loses one now and then, too.
            self.width = self.width.saturating_sub(lost.len()).max(1);
        }
        for index in lost.into_iter().rev() {
            let is_bridged = requests.get(index).is_some_and(|request| request.owner.is_bridged());
            if is_bridged && batch.promised.contains(&index) && batch.timeouts_in_a_row > 1 {
                // The BMC responds, so it is the satellite controller that has timed out.
                batch.replies.insert(index, Reply::refusal(TIMED_OUT));
                batch.timeouts_in_a_row = 0;
            } else {
                batch.unsent.push_front(index);
            }
        }
        // If many packets in a row were lost, the BMC drops the next one for being too far ahead. If only their
        // answers were, it drops a number that it has seen. So the numbers between both cases are tried in turn.
        let steps = batch.highest.saturating_sub(self.arrived) / AHEAD_MAX + 1;
        let step = batch.timeouts_in_a_row.saturating_sub(1) % steps + 1;
        self.link.sequence = batch.highest.min(self.arrived.saturating_add(step * AHEAD_MAX - 1));
        if batch.timeouts_in_a_row < if steps > 1 { TIMEOUTS_MAX.1 } else { TIMEOUTS_MAX.0 } {
            Ok(())
        } else {
            Err(CommandError::silent())
        }
    }
}

impl Source for Session {
    fn read_all(&mut self, requests: &[Request]) -> Result<Vec<Reply>, CommandError> {
        if requests.iter().any(|request| request.owner.is_bridged()) {
            self.raise_privilege()?;
        }
        let replies = self.exchange(requests, true)?;
        if self.level.is_none() || replies.iter().all(|reply| reply.status != FORBIDDEN) {
            return Ok(replies);
        }
        self.raise_privilege()?;
        self.exchange(requests, true)
    }

    fn width(&self) -> usize {
        self.width
    }

    fn cache(&self) -> Option<&Cache> {
        self.cache.as_ref()
    }

    fn end(&self) -> Option<Instant> {
        self.end
    }
}
