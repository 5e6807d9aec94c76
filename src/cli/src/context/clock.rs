//! Parses and formats the times that users type and read, in the local time zone or the one in `TZ`.

use collective_api::ErrorCode;
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};

use super::{Failure, refuse};

/// The present moment, and the time zone.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    now: Timestamp,
    zone: TimeZone,
}

/// The time that a text names, in milliseconds since 1970. `18:00` lasts for a minute, and a date for a day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Period {
    pub(crate) begin_ms: u64,
    pub(crate) end_ms: u64,
}

impl Clock {
    /// Reads the clock. If the system names no time zone, it is UTC.
    pub(crate) fn new() -> Self {
        Self { now: Timestamp::now(), zone: TimeZone::try_system().unwrap_or(TimeZone::UTC) }
    }

    /// Returns the end of a period that lasts from a time until now; none if that time is in the future. Without an end,
    /// the records of a member whose clock was far ahead would count as recent for years.
    pub(crate) fn end_of_period_since(&self, since_ms: u64) -> Option<u64> {
        const CLOCKS_APART_MS: u64 = 600_000;
        let end_ms = u64::try_from(self.now.as_millisecond()).unwrap_or_default() + CLOCKS_APART_MS;
        (since_ms < end_ms).then_some(end_ms)
    }

    /// Parses the value of a flag.
    pub(crate) fn period(&self, text: &str, flag: &str) -> Result<Period, Failure> {
        let words = text.trim();
        let found = self.age(words).or_else(|| self.local(words)).or_else(|| {
            let time = utc(words)?;
            Some((time, time.checked_add(SignedDuration::from_secs(1)).ok()?))
        });
        let (begin, end) = found.ok_or_else(|| {
            let hint = format!(
                "for example: {flag} 10m, {flag} 18:00, {flag} 'yesterday 18:00' or {flag} \
                     2026-11-21T09:15:00Z"
            );
            refuse(ErrorCode::Usage, format!("{text:?} is not a valid time or age"), hint)
        })?;
        let [begin_ms, end_ms] = [begin, end].map(|time| u64::try_from(time.as_millisecond()).unwrap_or_default());
        Ok(Period { begin_ms, end_ms })
    }

    /// Parses `2h` or `2h ago`.
    fn age(&self, text: &str) -> Option<(Timestamp, Timestamp)> {
        let age = humantime::parse_duration(text.strip_suffix("ago").unwrap_or(text).trim()).ok()?;
        let time = SignedDuration::try_from(age).ok().and_then(|age| self.now.checked_sub(age).ok());
        Some([time.unwrap_or(Timestamp::UNIX_EPOCH); 2].into())
    }

    /// Parses a day, a time of day, or both. A time of day alone is the last such moment.
    fn local(&self, text: &str) -> Option<(Timestamp, Timestamp)> {
        let today = self.zone.to_datetime(self.now).date();
        let day = |word: &str| match word {
            "today" => Some(today),
            "yesterday" => today.yesterday().ok(),
            _ => Date::strptime("%Y-%m-%d", word).ok(),
        };
        let at = |day: Date, time: Time| self.zone.to_timestamp(day.to_datetime(time)).ok();
        let on = |day: Date, (time, seconds): (Time, i64)| {
            let begin = at(day, time)?;
            Some((begin, begin.checked_add(SignedDuration::from_secs(seconds)).ok()?))
        };
        if let Some(day) = day(text) {
            return at(day, Time::midnight()).zip(at(day.tomorrow().ok()?, Time::midnight()));
        }
        if let Some(time) = time_of_day(text) {
            return on(today, time)
                .filter(|(begin, _)| *begin <= self.now)
                .or_else(|| on(today.yesterday().ok()?, time));
        }
        let (word, time) = text.split_once([' ', 'T'])?;
        let time = time_of_day(time.trim())?;
        // A date with seconds is RFC 3339 without its zone, which is UTC.
        if time.1 == 1 && word.contains('-') {
            return None;
        }
        on(day(word)?, time)
    }

    pub(crate) fn format(&self, at_ms: u64, pattern: &str) -> String {
        let time = i64::try_from(at_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
        let time = time.unwrap_or(Timestamp::UNIX_EPOCH);
        time.to_zoned_datetime(self.zone.clone()).strftime(pattern).to_string()
    }

    pub(crate) fn is_today(&self, at_ms: u64) -> bool {
        self.format(at_ms, "%F") == self.zone.to_datetime(self.now).strftime("%F").to_string()
    }

    /// Returns hour and minute, perhaps after the date.
    pub(crate) fn minute(&self, at_ms: u64, with_date: bool) -> String {
        self.format(at_ms, if with_date { "%F %H:%M" } else { "%H:%M" })
    }

    /// Returns a time in RFC 3339, with the offset of the zone.
    pub(crate) fn exact(&self, at_ms: u64) -> String {
        self.format(at_ms, "%FT%T%:z")
    }

    /// Returns the name of the zone at that time, such as `CET`.
    pub(crate) fn zone(&self, at_ms: u64) -> String {
        self.format(at_ms, "%Z")
    }

    /// Returns a time as it stands in a sentence: with the zone, and with the date unless it is today.
    pub(crate) fn words(&self, at_ms: u64) -> String {
        format!("{} {}", self.minute(at_ms, !self.is_today(at_ms)), self.zone(at_ms))
    }

    /// Like [`Self::words`], for a time in RFC 3339.
    pub(crate) fn words_for(&self, time: &str) -> String {
        ms_of(time).map_or_else(|| time.to_owned(), |at_ms| self.words(at_ms))
    }

    pub(crate) fn now_ms(&self) -> u64 {
        u64::try_from(self.now.as_millisecond()).unwrap_or_default()
    }
}

/// Returns a time in RFC 3339 in milliseconds since 1970.
pub(crate) fn ms_of(time: &str) -> Option<u64> {
    u64::try_from(time.parse::<Timestamp>().ok()?.as_millisecond()).ok()
}

/// Parses `18:00` or `18:00:30`. Also returns its precision in seconds.
fn time_of_day(text: &str) -> Option<(Time, i64)> {
    let minute = Time::strptime("%H:%M", text).ok().map(|time| (time, 60));
    minute.or_else(|| Some((Time::strptime("%H:%M:%S", text).ok()?, 1)))
}

/// Parses a time in RFC 3339, also with an offset from UTC, as in `2026-11-21T10:15:00+01:00`.
fn utc(text: &str) -> Option<Timestamp> {
    // `date` and Git print a space before the offset.
    let text = text.replace(" +", "+").replace(" -", "-");
    text.parse().or_else(|_| format!("{text}Z").parse()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Half past five in the morning in Berlin, on the day on which summer time has begun.
    fn clock() -> Clock {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a zone");
        Clock { now: "2026-03-29T03:30:00Z".parse().expect("a time"), zone }
    }

    #[test]
    fn a_time_of_day_is_the_last_such_moment_in_the_local_zone() {
        let clock = clock();
        for (text, begin, seconds) in [
            ("18:00", "2026-03-28T18:00:00+01:00", 60),
            ("5:10", "2026-03-29T05:10:00+02:00", 60),
            ("05:30:01", "2026-03-28T05:30:01+01:00", 1),
            ("yesterday 05:10", "2026-03-28T05:10:00+01:00", 60),
            ("today", "2026-03-29T00:00:00+01:00", 23 * 3_600),
            ("2026-01-02", "2026-01-02T00:00:00+01:00", 24 * 3_600),
            ("2026-07-02 18:00", "2026-07-02T18:00:00+02:00", 60),
            ("2026-07-02 18:00:00", "2026-07-02T20:00:00+02:00", 1),
            ("2026-07-02T18:00:00+02:00", "2026-07-02T18:00:00+02:00", 1),
            ("3h ago", "2026-03-29T01:30:00+01:00", 0),
        ] {
            let Period { begin_ms, end_ms } = clock.period(text, "--since").expect(text);
            assert_eq!((clock.exact(begin_ms).as_str(), (end_ms - begin_ms) / 1_000), (begin, seconds), "{text}");
        }
        for text in ["", "25:00", "18", "18:00 yesterday", "2026-02-30", "tomorrow", "é:é"] {
            assert!(clock.period(text, "--since").is_err(), "{text}");
        }
    }

    #[test]
    fn a_time_in_a_sentence_has_its_zone_and_a_date_unless_it_is_today() {
        assert_eq!(clock().words_for("2026-03-29T03:22:10Z"), "05:22 CEST");
        assert_eq!(clock().words_for("2026-03-28T22:59:59Z"), "2026-03-28 23:59 CET");
    }

    #[test]
    fn a_time_may_have_an_offset_from_utc() {
        let at = |text: &str| utc(text).map(|time| time.to_string());
        for text in [
            "2026-11-21T09:15:00Z",
            "2026-11-21 09:15:00",
            "2026-11-21T10:15:00+01:00",
            "2026-11-21 10:15:00 +0100",
            "2026-11-21T03:45:00-05:30",
            "2026-11-21 11:15:00+02",
        ] {
            assert_eq!(at(text).as_deref(), Some("2026-11-21T09:15:00Z"), "{text}");
        }
        for text in ["2026-11-21T10:15:00+26:00", "2026-11-21T10:15:00+01:60", "2026-11-21T10:15:00+", "+1", "é-é"] {
            assert_eq!(at(text), None, "{text}");
        }
    }

    #[test]
    fn a_period_until_now_allows_for_clocks_that_are_ten_minutes_ahead() {
        let clock = Clock { now: Timestamp::from_second(1_000).expect("a time"), zone: TimeZone::UTC };
        assert_eq!(clock.end_of_period_since(995_000), Some(1_600_000));
        assert_eq!(clock.end_of_period_since(1_600_000), None);
    }
}
