//! Tests of the health and inventory rules that apply to both protocols.

use super::*;

const CRITICAL: State = State::Rated(Severity::Critical);

fn part(name: &str, state: State) -> Part {
    Part::new(Kind::Sensor, name, state)
}

fn health(parts: Vec<Part>, unread: Vec<Unread>) -> (String, u8) {
    let (text, code) = SensorReport { parts, unread, is_bad_while_off: false }.health();
    (text.trim_end().to_owned(), code)
}

#[test]
fn only_components_that_were_read_are_reported_as_ok() {
    let good = || part("A", State::Rated(Severity::Good));
    let failed = || vec![Unread::failed("fans", "no answer")];
    for (parts, unread, text, code) in [
        (vec![good(), part("B", State::Off), part("C", State::Absent)], vec![], "ok", 0),
        (vec![good(), part("B", State::Unreadable)], vec![], "ok; not read: B", 0),
        (vec![good()], failed(), "unknown: not read: fans (no answer)", 3),
        (vec![part("A", CRITICAL)], failed(), "critical: A (critical); not read: fans (no answer)", 2),
        (vec![part("A", State::Unrated), part("B", State::NotInUse)], vec![], "unknown: no sensor has a reading", 3),
    ] {
        assert_eq!(health(parts, unread), (text.to_owned(), code));
    }
}

#[test]
fn thresholds_apply_only_if_the_bmc_reports_no_health() {
    let limits = Limits { high_warning: Some(70.0), high_critical: Some(0.0), ..Limits::default() };
    let line = |state| Part { reading: Some(80.0), limits, ..part("A", state) }.line();
    assert_eq!(line(State::Unrated), "A: 80 (warning)");
    assert_eq!(line(State::Rated(Severity::Good)), "A: 80");
    assert_eq!(line(State::Off), "A: off");
}

#[test]
fn an_empty_slot_does_not_change_the_names_of_the_others() {
    let at = |place: &str, state| Part { place: Some(place.to_owned()), ..part("A", state) };
    let parts = vec![at("bay 1", State::Absent), at("bay 2", CRITICAL), part("B", State::Absent), part("B", CRITICAL)];
    let lines = SensorReport { parts, ..SensorReport::default() }.lines();
    assert_eq!(lines.iter().map(Line::text).collect::<Vec<_>>(), ["A (bay 2) (critical)", "B (2) (critical)"]);
}

#[test]
fn events_of_one_second_and_without_a_time_keep_their_order() {
    const NOON: u64 = 1_800_000_000;
    let event = |(clock, text): (u64, &str)| Event {
        when: When::from_clock(clock),
        severity: Severity::Good,
        text: text.to_owned(),
    };
    let oldest_first = [(NOON, "a"), (NOON, "b"), (0, "c"), (30, "d"), (NOON + 1, "e")].map(event).to_vec();
    for events in [oldest_first.clone(), oldest_first.iter().rev().cloned().collect()] {
        let mut log = Log { events, unread: Vec::new() };
        log.sort();
        assert_eq!(log.events, oldest_first);
    }
    assert_eq!(event((30, "two\n  lines")).line(), "start+30s two lines");
}

#[test]
fn placeholder_values_are_omitted_from_the_inventory() {
    for text in ["", " ", "0000000", "To be filled by O.E.M.", "N/A", "........", "xxxxx ", "Default string"] {
        assert_eq!(Fact::new(text), None, "{text}");
    }
    for text in [
        "12345678 ",
        "1234567890123",
        "01234567890123456789AB",
        "987654",
        "11111111",
        "Unknown CPU",
        "CPLDSerialNumber",
    ] {
        assert_eq!(Fact::new(text), None, "{text}");
    }
    for text in ["X", "0.01", "1.2.3.4.5", "1234", "12345AB", "1234567811907", "0000004711"] {
        assert!(Fact::new(text).is_some(), "{text}");
    }
    assert_eq!(Mac::parse("00:00:00:00:00:00"), None);
    assert_eq!(Uuid::new([0xff; 16]), None);
    let macs = ["02-00-00-00-00-0A", "02000000000a"].into_iter().filter_map(Mac::parse).collect();
    let inventory = Inventory { processors: vec![None; 2], memory_gib: Some(0.0), macs, ..Inventory::default() };
    assert_eq!(
        inventory.lines().iter().map(Line::text).collect::<Vec<_>>(),
        ["processors: 2", "mac: 02:00:00:00:00:0a"]
    );
}
