//! Tests of the durations in a roster, and of changes to them (R16).

use super::*;

#[test]
fn waits_use_the_longest_former_lease_until_it_is_dropped() {
    let mut roster = voters(1);
    for (change, former) in [
        (Change::SetTiming { timing: Timing::WAN }, None),
        (Change::SetTiming { timing: Timing::LAN }, Some(Timing::WAN)),
        (Change::SetTiming { timing: Timing::LOCAL }, Some(Timing::WAN)),
        (Change::SetTiming { timing: Timing::LAN }, Some(Timing::WAN)),
        (Change::DropFormerTiming, None),
        (Change::SetTiming { timing: Timing::LOCAL }, Some(Timing::LAN)),
        (Change::SetTiming { timing: Timing::LAN }, None),
    ] {
        roster = after(&roster, &change);
        assert_eq!(roster.former_timing(), former, "{change:?}");
        assert_eq!(roster.longest_timing(), former.unwrap_or(roster.timing), "{change:?}");
        assert_eq!(refusal(&roster, &change), RosterError::NoChange);
    }
}

#[test]
fn a_received_former_timing_must_be_valid_and_have_longer_leases() {
    for (former, is_valid) in [
        (Timing::WAN, true),
        (Timing::LAN, false),
        (Timing::LOCAL, false),
        (Timing { probe_timeout_ms: 0, ..Timing::WAN }, false),
        (Timing { probe_timeout_ms: Timing::WAN.probe_interval_ms, ..Timing::WAN }, false),
        (Timing { suspicion_mult: 0, ..Timing::WAN }, false),
        (Timing { gossip_interval_ms: 0, ..Timing::WAN }, false),
    ] {
        assert_eq!(Roster { former_timing: Some(former), ..voters(1) }.check().is_ok(), is_valid, "{former:?}");
    }
}

#[test]
fn profiles_are_found_by_name_and_by_their_durations() {
    for (name, timing) in [("local", Timing::LOCAL), ("lan", Timing::LAN), ("wan", Timing::WAN)] {
        assert_eq!((Timing::profile(name), timing.name()), (Some(timing), name));
    }
    assert_eq!((Timing::profile("custom"), Timing { lease_ms: 7, ..Timing::LAN }.name()), (None, "custom"));
}

#[test]
fn a_lease_is_renewed_six_times_and_services_have_half_of_it_to_stop() {
    let timing = Timing::WAN;
    assert_eq!([timing.lease(), timing.renewal(), timing.stop_time()], [6, 1, 3].map(Duration::from_secs));
}
