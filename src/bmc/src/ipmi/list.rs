//! Reads a record repository: the SDR repository or the SEL.
//!
//! The records form a linked list, in which each response has the ID of the next record. Most BMCs number records in
//! equal steps, so the next IDs are predicted and requested in parallel. A prediction is used only if the list leads to
//! it.
//!
//! A BMC has one reservation for all clients, and a new one cancels the previous one. So none is taken unless the BMC
//! requires it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use super::message::{
    APP, DEVICE_ID, NOT_PRESENT, RESERVATION_LOST, Reply, Request, SENSOR, STORAGE, SYSTEM_GUID, Source, TIMED_OUT,
    TOO_LATE, reason,
};
use crate::CommandError;
use crate::model::Unread;

/// The special record IDs for the first record and for the end of the list.
const FIRST: u16 = 0;
const END: u16 = 0xffff;
/// The size of a record's header, which contains its length.
const HEAD_BYTES: u8 = 5;
/// The read sizes for the first chunk of a record (255 means the whole record) and for later chunks. Many BMCs have
/// small buffers, so the sizes are tried in turn.
const FIRST_BYTES: [u8; 3] = [0xff, 32, HEAD_BYTES];
const PIECE_BYTES: [u8; 3] = [32, 16, 8];
/// How often in a row a reservation may be lost.
pub(super) const RESERVATIONS_MAX: u32 = 20;
/// How many IDs after an unreadable record are searched for the next record.
const GAP_MAX: usize = 8;

/// A record repository, and the commands that read it.
pub(super) struct List {
    /// The name of its records in messages.
    name: &'static str,
    function: u8,
    /// The command that returns the number of records.
    count: Option<u8>,
    reserve: u8,
    read: u8,
    /// The length of each record; `None` if it is in the record's header.
    record_bytes: Option<usize>,
    /// Whether the list changes rarely enough to be cached.
    is_cached: bool,
}

/// The records about the sensors of the machine (SDR repository).
pub(super) const SENSORS: List = List {
    name: "sensor record",
    function: STORAGE,
    count: Some(0x20),
    reserve: 0x22,
    read: 0x23,
    record_bytes: None,
    is_cached: true,
};
/// The device SDRs, which describe the BMC's own sensors. Some BMCs have no others.
pub(super) const OWN_SENSORS: List = List { function: SENSOR, count: None, read: 0x21, is_cached: false, ..SENSORS };
/// The event log.
pub(super) const EVENTS: List = List {
    name: "event",
    function: STORAGE,
    count: Some(0x40),
    reserve: 0x42,
    read: 0x43,
    record_bytes: Some(16),
    is_cached: false,
};

/// The records that were read from a list.
#[derive(Debug, Default)]
pub(super) struct Records {
    /// In the order of the list.
    pub(super) whole: Vec<Vec<u8>>,
    pub(super) unread: Vec<Unread>,
    /// The status with which the BMC refused the whole list.
    pub(super) refusal: Option<u8>,
}

impl List {
    /// Reads as much of the list as the deadline allows.
    pub(super) fn read(&self, source: &mut impl Source, until: Option<Instant>) -> Result<Records, CommandError> {
        let cache = if self.is_cached { source.cache().cloned() } else { None };
        let mut reader =
            Reader { list: self, source, until, reservation: None, first_size: 0, records: Records::default() };
        let began = Instant::now();
        let Beginning { count, first, stamp } = reader.begin(cache.is_some())?;
        let cache = cache.zip(stamp);
        let kept = cache.as_ref().and_then(|(cache, stamp)| cache.load(stamp)).unwrap_or_default();
        // Cached records replace responses, so an interrupted read continues where it ended.
        let mut known = BTreeMap::from([(FIRST, first)]);
        known.extend(kept.iter().filter_map(|line| Begun::answer_in(line)));
        let mut begun = Vec::new();
        let outcome = reader.walk(count, known, &mut begun).and_then(|()| reader.complete(&mut begun));
        let lines: Vec<_> = begun.iter().map(Begun::line).collect();
        let has_grown = lines.concat().len() > kept.concat().len();
        if let Some((cache, stamp)) = cache.filter(|(cache, _)| has_grown && began.elapsed() >= cache.worthwhile) {
            let _ = cache.store(&stamp, &lines);
        }
        outcome.map(|()| reader.records)
    }

    /// Reserves the repository. BMCs that do not support reservations accept the reservation ID 0.
    pub(super) fn reserve(&self, source: &mut impl Source) -> Result<[u8; 2], CommandError> {
        let [reply] = source.read([Request::new(self.function, self.reserve, &[])])?;
        Ok(reply.good().and_then(<[u8]>::first_chunk).copied().unwrap_or_default())
    }

    /// Returns the length of the record that begins with these bytes.
    fn length(&self, bytes: &[u8]) -> usize {
        let rest = bytes.get(4).copied().unwrap_or_default();
        self.record_bytes.unwrap_or(usize::from(HEAD_BYTES) + usize::from(rest))
    }
}

/// The metadata of a list, from the first responses.
struct Beginning {
    /// The number of records, if the BMC reports it.
    count: Option<usize>,
    first: Reply,
    /// Bytes that change with the list, the firmware and the machine; none if the BMC does not report changes.
    stamp: Option<Vec<u8>>,
}

/// A completely or partially read record.
struct Begun {
    id: u16,
    next: u16,
    bytes: Vec<u8>,
}

impl Begun {
    /// Returns the cached form of the record: its number, followed by a response with all its bytes.
    fn line(&self) -> Vec<u8> {
        [&self.id.to_le_bytes()[..], &self.next.to_le_bytes(), &self.bytes].concat()
    }

    fn answer_in(line: &[u8]) -> Option<(u16, Reply)> {
        let (id, data) = line.split_first_chunk()?;
        Some((u16::from_le_bytes(*id), Reply { status: 0, data: data.to_vec() }))
    }
}

/// Returns the number of the next record, and the bytes of this one.
fn content(reply: &Reply) -> Option<(u16, &[u8])> {
    let (next, bytes) = reply.good()?.split_first_chunk()?;
    (!bytes.is_empty()).then_some((u16::from_le_bytes(*next), bytes))
}

/// A histogram of the differences between consecutive record IDs.
#[derive(Default)]
struct Steps(BTreeMap<i32, usize>);

impl Steps {
    /// Predicts the record IDs that follow the given one.
    fn after(&self, id: u16) -> impl Iterator<Item = u16> + use<> {
        let usual = self.0.iter().max_by_key(|(step, count)| (**step == 1, **count)).map_or(1, |(step, _)| *step);
        let ids = (1..).map_while(move |count| u16::try_from(i32::from(id) + count * usual).ok());
        ids.take_while(|id| ![FIRST, END].contains(id))
    }

    fn note(&mut self, id: u16, next: u16) {
        if id != next {
            *self.0.entry(i32::from(next) - i32::from(id)).or_default() += 1;
        }
    }
}

struct Reader<'a, S> {
    list: &'a List,
    source: &'a mut S,
    until: Option<Instant>,
    reservation: Option<[u8; 2]>,
    /// The index of the size in [`FIRST_BYTES`] that the BMC takes.
    first_size: usize,
    records: Records,
}

impl<S: Source> Reader<'_, S> {
    /// Follows the list from its first record to its last.
    fn walk(
        &mut self,
        count: Option<usize>,
        mut asked: BTreeMap<u16, Reply>,
        begun: &mut Vec<Begun>,
    ) -> Result<(), CommandError> {
        let (mut seen, mut steps) = (BTreeSet::new(), Steps::default());
        // Wrong predictions waste the BMC's time, so the number of predictions depends on how many were right.
        let (mut id, mut hits) = (FIRST, self.source.width());
        while id != END && seen.insert(id) {
            if asked.contains_key(&id) {
                hits += 1;
            } else if self.is_late() {
                self.give_up_from(id, TOO_LATE);
                break;
            } else {
                let left = count.and_then(|count| count.checked_sub(begun.len() + 1)).unwrap_or(usize::MAX);
                let guesses = steps.after(id).take(left.min(self.source.width().saturating_sub(1)).min(hits * 2));
                let guesses = guesses.filter(|guess| !seen.contains(guess) && !asked.contains_key(guess));
                asked.extend(self.ask(&std::iter::once(id).chain(guesses).collect::<Vec<_>>())?);
                hits = 1;
            }
            let reply = asked.remove(&id).ok_or_else(CommandError::cut_short)?;
            let is_empty =
                id == FIRST && content(&reply).is_none() && (reply.status == NOT_PRESENT || count == Some(0));
            if is_empty {
                break;
            }
            let reply = self.retry_rejected(id, reply)?;
            if let Some((next, bytes)) = content(&reply) {
                // ID 0 is only an alias for the first record.
                let own = match bytes.first_chunk() {
                    Some(own) if id == FIRST => u16::from_le_bytes(*own),
                    _ => id,
                };
                seen.insert(own);
                steps.note(own, next);
                begun.push(Begun { id, next, bytes: bytes.to_vec() });
                id = next;
                continue;
            }
            if reply.status == TOO_LATE {
                self.give_up_from(id, TOO_LATE);
                break;
            }
            let beyond: Vec<_> = steps.after(id).take(GAP_MAX).filter(|guess| !seen.contains(guess)).collect();
            asked.extend(self.ask(&beyond)?);
            let next = beyond.into_iter().find(|guess| asked.get(guess).and_then(content).is_some());
            if next.is_none() && id == FIRST {
                self.records.refusal = Some(reply.status);
            } else if next.is_none() && count.is_some_and(|count| count > begun.len() + self.records.unread.len() + 1) {
                self.give_up_from(id, reply.status);
            } else {
                self.give_up(id, &reply);
            }
            id = next.unwrap_or(END);
        }
        Ok(())
    }

    /// Requests the first record together with the metadata of the list and the BMC.
    fn begin(&mut self, wants_stamp: bool) -> Result<Beginning, CommandError> {
        let mut requests = vec![self.request(FIRST, 0, FIRST_BYTES[0]), self.request(FIRST, 0, FIRST_BYTES[1])];
        requests.extend(self.list.count.map(|count| Request::new(self.list.function, count, &[])));
        if wants_stamp {
            requests.extend([DEVICE_ID, SYSTEM_GUID].map(|command| Request::new(APP, command, &[])));
        }
        let replies = self.source.read_all(&requests)?;
        let [whole, piece, others @ ..] = &replies[..] else { return Err(CommandError::cut_short()) };
        self.first_size = usize::from(content(whole).is_none() && content(piece).is_some());
        let about = others.first().and_then(Reply::good).unwrap_or_default();
        let count = about.get(1..).and_then(<[u8]>::first_chunk).map(|count| usize::from(u16::from_le_bytes(*count)));
        // When a record was last added, and when one was removed.
        let has_times = about.get(5..13).is_some_and(|times| times.iter().any(|byte| ![0, 0xff].contains(byte)));
        let stamp = has_times.then(|| replies.iter().filter_map(Reply::good).flatten().copied().collect());
        Ok(Beginning { count, first: if self.first_size == 0 { whole } else { piece }.clone(), stamp })
    }

    /// Retries a rejected record with a smaller read size, and with a reservation.
    fn retry_rejected(&mut self, id: u16, mut reply: Reply) -> Result<Reply, CommandError> {
        let before = (self.first_size, self.reservation);
        for _ in 0..RESERVATIONS_MAX {
            if content(&reply).is_some() {
                break;
            } else if reply.status == RESERVATION_LOST {
                self.reserve()?;
            } else if self.first_size + 1 < FIRST_BYTES.len() {
                self.first_size += 1;
            } else if self.reservation.is_none() {
                self.reserve()?;
                self.first_size = before.0;
            } else {
                break;
            }
            [reply] = self.source.read([self.request(id, 0, FIRST_BYTES[self.first_size])])?;
        }
        if content(&reply).is_none() {
            // The record itself is at fault, so the previous way of reading is restored.
            (self.first_size, self.reservation) = before;
        }
        Ok(reply)
    }

    fn reserve(&mut self) -> Result<(), CommandError> {
        self.reservation = Some(self.list.reserve(self.source)?);
        Ok(())
    }

    /// Reads the remainder of each partially read record.
    fn complete(&mut self, begun: &mut Vec<Begun>) -> Result<(), CommandError> {
        let mut refusals = BTreeMap::new();
        let (mut size, mut setbacks) = (0, 0);
        while setbacks < RESERVATIONS_MAX
            && !self.is_late()
            && let Some(&piece_bytes) = PIECE_BYTES.get(size)
        {
            let open = begun.iter().enumerate().flat_map(|(index, record)| {
                let length = self.list.length(&record.bytes);
                // A piece cannot begin beyond byte 255.
                let starts = (record.bytes.len()..length.min(256)).step_by(piece_bytes.into());
                starts.map(move |at| (index, record.id, at, (length - at).min(piece_bytes.into())))
            });
            // The number of requests is limited, because all those after a lost reservation are refused.
            let pieces: Vec<_> = open.take(self.source.width().max(GAP_MAX)).collect();
            if pieces.is_empty() {
                break;
            }
            let requests: Vec<_> =
                pieces.iter().map(|(_, id, at, bytes)| self.request(*id, *at, *bytes as u8)).collect();
            let replies = self.source.read_all(&requests)?;
            let mut has_grown = false;
            for ((index, id, at, _), reply) in pieces.iter().zip(&replies) {
                let Some(record) = begun.get_mut(*index).filter(|record| record.bytes.len() == *at) else { continue };
                if let Some((_, bytes)) = content(reply) {
                    record.bytes.extend(bytes);
                    has_grown = true;
                } else {
                    refusals.insert(*id, reply.clone());
                }
            }
            if replies.iter().any(|reply| reply.status == TOO_LATE) {
                break;
            }
            setbacks = if has_grown { 0 } else { setbacks + 1 };
            if replies.iter().any(|reply| reply.status == RESERVATION_LOST) {
                self.reserve()?;
            }
            if has_grown || replies.first().is_some_and(|reply| reply.status == RESERVATION_LOST) {
                continue;
            }
            if size + 1 < PIECE_BYTES.len() {
                size += 1;
            } else if self.reservation.is_none() {
                self.reserve()?;
                size = 0;
            } else {
                // These records are unreadable at any size. The others may still be read.
                let is_refused = |id: &u16| refusals.get(id).is_some_and(|reply| reply.status != RESERVATION_LOST);
                let hopeless: BTreeSet<_> = pieces.iter().map(|(_, id, ..)| *id).filter(is_refused).collect();
                begun.retain(|record| !hopeless.contains(&record.id));
                hopeless.into_iter().for_each(|id| self.give_up(id, refusals.get(&id).unwrap_or(&NOTHING)));
                (size, setbacks) = (0, 0);
            }
        }
        for Begun { id, bytes, .. } in begun {
            match bytes.get(..self.list.length(bytes)) {
                Some(whole) => self.records.whole.push(whole.to_vec()),
                None if self.is_late() => self.give_up(*id, &Reply::refusal(TOO_LATE)),
                None => self.give_up(*id, refusals.get(id).unwrap_or(&NOTHING)),
            }
        }
        Ok(())
    }

    fn give_up_from(&mut self, id: u16, status: u8) {
        let rest = format!("{} {id:#06x} and those after it", self.list.name);
        self.records.unread.push(Unread::failed(rest, reason(status)));
    }

    fn give_up(&mut self, id: u16, reply: &Reply) {
        let what = format!("{} {id:#06x}", self.list.name);
        let may_pass = reply.is_busy() || [RESERVATION_LOST, TIMED_OUT, TOO_LATE].contains(&reply.status);
        self.records.unread.push(if may_pass {
            Unread::failed(what, reason(reply.status))
        } else {
            Unread::missing(what)
        });
    }

    fn ask(&mut self, ids: &[u16]) -> Result<Vec<(u16, Reply)>, CommandError> {
        let requests: Vec<_> = ids.iter().map(|id| self.request(*id, 0, FIRST_BYTES[self.first_size])).collect();
        let replies = ids.iter().copied().zip(self.source.read_all(&requests)?);
        // A rejected prediction is requested again if the list leads to it, because the reservation may have changed.
        Ok(replies.filter(|(id, reply)| Some(id) == ids.first() || content(reply).is_some()).collect())
    }

    fn request(&self, id: u16, at: usize, bytes: u8) -> Request {
        let data = [self.reservation.unwrap_or_default(), id.to_le_bytes(), [at as u8, bytes]];
        Request::new(self.list.function, self.list.read, data.as_flattened())
    }

    fn is_late(&self) -> bool {
        self.until.is_some_and(|until| Instant::now() > until)
    }
}

/// Stands for a response without the bytes that were asked for.
static NOTHING: Reply = Reply::refusal(0);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ipmi::sdr_cache::Cache;

    /// A BMC with a list of SDRs.
    #[derive(Default)]
    struct FakeRepository {
        ids: Vec<u16>,
        /// The maximum number of bytes in a response.
        room: Option<usize>,
        /// The records that it refuses.
        bad: Vec<u16>,
        /// The interval, in requests, at which another client cancels the reservation.
        disturbed: Option<usize>,
        /// The next-record ID of its last record.
        last: Option<u16>,
        /// When its list was last changed.
        changed: u8,
        cache: Option<Cache>,
        /// How many requests succeed before the deadline.
        time_for: Option<usize>,
        reservation: u8,
        requests: usize,
        rounds: usize,
    }

    fn record(id: u16) -> Vec<u8> {
        id.to_le_bytes().into_iter().chain([0x51, 1, 55]).chain((0..55).map(|at| at ^ id as u8)).collect()
    }

    impl FakeRepository {
        fn answer(&mut self, request: &Request) -> Result<Vec<u8>, u8> {
            self.requests += 1;
            if self.time_for.is_some_and(|most| self.requests > most) {
                return Err(TOO_LATE);
            }
            self.reservation += u8::from(self.disturbed.is_some_and(|every| self.requests.is_multiple_of(every)));
            let [reservation, _, low, high, at, bytes] = request.data[..] else {
                self.reservation += u8::from(request.command == 0x22);
                let about = vec![0x51, self.ids.len() as u8, 0, 0, 0, self.changed, 0, 0, 0, 0, 0, 0, 0];
                let is_count = request.command == 0x20;
                return Ok(if is_count { about } else { vec![self.reservation, 0] });
            };
            let id = u16::from_le_bytes([low, high]);
            let place = self.ids.iter().position(|known| id == FIRST || *known == id).ok_or(NOT_PRESENT)?;
            let record = record(self.ids[place]);
            let piece = &record[at.into()..record.len().min(usize::from(at) + usize::from(bytes))];
            if self.bad.contains(&self.ids[place]) {
                return Err(0xcc);
            } else if at > 0 && reservation != self.reservation {
                return Err(RESERVATION_LOST);
            } else if self.room.is_some_and(|room| piece.len() > room) {
                return Err(0xca);
            }
            let next = self.ids.get(place + 1).copied().or(self.last).unwrap_or(END);
            Ok([&next.to_le_bytes(), piece].concat())
        }

        /// Checks that all good records are read in order, and returns the report about the others.
        fn check(&mut self) -> Vec<Unread> {
            let records = SENSORS.read(self, None).expect("it answers");
            let good = self.ids.iter().filter(|id| !self.bad.contains(id));
            assert_eq!(records.whole, good.map(|id| record(*id)).collect::<Vec<_>>());
            records.unread
        }
    }

    impl Source for FakeRepository {
        fn read_all(&mut self, requests: &[Request]) -> Result<Vec<Reply>, CommandError> {
            self.rounds += 1;
            let answers = requests.iter().map(|request| self.answer(request));
            Ok(answers.map(|answer| answer.map_or_else(Reply::refusal, |data| Reply { status: 0, data })).collect())
        }

        fn width(&self) -> usize {
            32
        }

        fn cache(&self) -> Option<&Cache> {
            self.cache.as_ref()
        }
    }

    #[test]
    fn evenly_numbered_records_are_read_in_parallel_without_a_reservation() {
        for ids in
            [(1..=150).collect(), (0..150).collect(), (0..150).map(|n| 4 + n * 67).collect(), (1..=150).rev().collect()]
        {
            let mut repository = FakeRepository { ids, ..FakeRepository::default() };
            assert_eq!(repository.check(), []);
            assert_eq!((repository.rounds, repository.requests, repository.reservation), (6, 152, 0));
        }
    }

    #[test]
    fn irregular_record_ids_waste_few_speculative_requests() {
        let mut repository = FakeRepository { ids: (1..=100).map(|n| n * n).collect(), ..FakeRepository::default() };
        assert_eq!(repository.check(), []);
        assert!(repository.requests < 350, "{}", repository.requests);
    }

    #[test]
    fn all_records_are_read_despite_a_small_bmc_buffer_and_a_concurrent_reader() {
        for (room, disturbed) in [(32, None), (16, Some(7)), (10, Some(11))] {
            assert_eq!(
                FakeRepository { ids: (1..=20).collect(), room: Some(room), disturbed, ..FakeRepository::default() }
                    .check(),
                []
            );
        }
    }

    #[test]
    fn a_bad_record_is_reported_and_the_others_are_read() {
        for (bad, name) in [(1, "0x0000"), (3, "0x0003"), (5, "0x0005")] {
            let unread = FakeRepository { ids: (1..=5).collect(), bad: vec![bad], ..FakeRepository::default() }.check();
            assert_eq!(unread, [Unread::missing(format!("sensor record {name}"))]);
        }
        let mut repository = FakeRepository { ids: vec![1, 2, 500, 501], bad: vec![2], ..FakeRepository::default() };
        let unread = SENSORS.read(&mut repository, None).expect("it answers").unread;
        assert_eq!(unread, [Unread::failed("sensor record 0x0002 and those after it", reason(0xcc))]);
    }

    #[test]
    fn records_are_cached_while_the_bmc_reports_no_change() {
        let directory = tempfile::tempdir().expect("a directory");
        let mut cache = Cache::new(directory.path(), "bmc", 623);
        cache.worthwhile = std::time::Duration::ZERO;
        let is_cached = |ids: [u16; 3], changed, bad: &[u16]| {
            let (ids, bad, cache) = (ids.into(), bad.into(), Some(cache.clone()));
            let mut repository = FakeRepository { ids, changed, bad, cache, ..FakeRepository::default() };
            repository.check();
            repository.rounds == 1
        };
        assert!(!is_cached([1, 2, 3], 1, &[2]) && !is_cached([1, 2, 3], 1, &[]), "a gap is asked for again");
        assert!(is_cached([1, 2, 3], 1, &[]));
        assert!(!is_cached([1, 2, 4], 2, &[]));
        assert!(!is_cached([1, 2, 3], 0, &[]) && !is_cached([1, 2, 4], 0, &[]), "it does not tell of changes");
    }

    #[test]
    fn a_read_that_times_out_reports_it_and_the_next_one_continues() {
        for room in [None, Some(32)] {
            let directory = tempfile::tempdir().expect("a directory");
            let mut cache = Cache::new(directory.path(), "bmc", 623);
            cache.worthwhile = std::time::Duration::ZERO;
            let (ids, cache): (Vec<_>, _) = ((1..=50).collect(), Some(cache));
            let repository = || FakeRepository {
                ids: ids.clone(),
                room,
                changed: 1,
                cache: cache.clone(),
                time_for: Some(45),
                ..FakeRepository::default()
            };
            let unread = || SENSORS.read(&mut repository(), None).expect("it answers").unread;
            assert!(unread().iter().any(|gap| gap.to_string().ends_with("after it (the BMC is too slow)")));
            assert!((0..9).any(|_| unread().is_empty()), "{room:?}");
            assert_eq!(repository().check(), []);
        }
    }

    #[test]
    fn empty_and_circular_record_lists_are_handled() {
        assert_eq!(FakeRepository::default().check(), []);
        assert_eq!(FakeRepository { ids: vec![1, 2, 3], last: Some(1), ..FakeRepository::default() }.check(), []);
    }
}
