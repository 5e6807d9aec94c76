//! Tests of path selection: scripted sequences of sent and received packets, and the address that each must use.

use super::*;

const PACE: Pace = Pace { attempt: Duration::from_millis(80), heartbeat: Duration::from_secs(5) };

/// Returns the address that a letter stands for. `x` and `y` are IPv6.
fn address(letter: char) -> SocketAddr {
    let text =
        if letter < 'x' { format!("10.{}.0.2:1", letter as u8) } else { format!("[fd{}::2]:1", letter as u8 - 100) };
    text.parse().expect("an address")
}

fn addresses(letters: &str) -> Vec<SocketAddr> {
    letters.chars().map(address).collect()
}

/// Runs a script on a link that came up at `a`. Each step is a time in milliseconds and one of these words:
///
/// | word | meaning |
/// |---|---|
/// | `=ab` | the peer publishes these addresses |
/// | `<b`, `~b` | a packet comes from there, or a heartbeat |
/// | `>b` | a packet is sent, and must go there |
/// | `>a+bc` | the same, and heartbeats must go to just these |
#[track_caller]
fn play(chooses: bool, story: &str) -> Route {
    let mut route = Route::new(address('a'), chooses, Duration::ZERO);
    for step in story.split(',').map(str::trim) {
        let (ms, word) = step.split_once(' ').expect("a time and a word");
        let now = Duration::from_millis(ms.parse().expect("a time"));
        let (kind, letters) = word.split_at(1);
        let (first, signed) = letters.split_once('+').map_or((letters, None), |(first, rest)| (first, Some(rest)));
        let first = addresses(first);
        match kind {
            "=" => route.publish(&first, now),
            "<" => route.hear(first[0], PACE, now),
            "~" => route.on_heartbeat(first[0], PACE, now),
            _ => {
                let (target, signs) = route.target(PACE, now);
                assert_eq!(target, first[0], "at {step}");
                assert!(signed.is_none_or(|signed| addresses(signed) == signs), "at {step}: {signs:?}");
            }
        }
    }
    route
}

#[test]
fn a_link_stays_on_an_address_that_responds() {
    play(true, "0 =ab, 1 ~b, 10 >a, 20 >a, 99 >a, 99 <a, 500 >a, 510 >a, 520 <a, 9000 ~b, 9001 >a");
}

#[test]
fn an_unanswered_acknowledgement_causes_no_failover() {
    play(true, "0 =ab, 1 ~b, 10 >a, 3000 >a, 3079 >a, 3080 >b");
}

#[test]
fn a_route_fails_over_from_a_dead_network_and_does_not_fail_back() {
    for chooses in [true, false] {
        play(chooses, "0 =ab, 1 ~b, 10 >a, 20 >a, 100 >b, 101 <b, 102 >b, 5000 ~a, 5001 <b, 5002 >b, 5003 >b");
    }
}

#[test]
fn unresponsive_addresses_are_tried_alternately_at_any_packet_rate() {
    play(true, "0 =ab, 1 ~b, 10 >a, 20 >a, 180 >b, 200 >b, 340 >a, 660 >b, 1300 >a");
}

#[test]
fn a_member_follows_a_peer_that_switches_after_a_one_way_failure() {
    for chooses in [true, false] {
        play(chooses, "0 =ab, 10 <a, 11 >a, 40 <a, 41 >a, 120 <b, 121 >b");
    }
}

#[test]
fn heartbeats_do_not_count_as_responses() {
    play(true, "0 =ab, 1 ~b, 10 >a, 20 >a, 90 ~a, 100 >b");
}

#[test]
fn a_slow_peer_keeps_its_address() {
    play(true, "0 =ab, 1 ~b, 10 >a, 20 >a, 100 >b, 150 <a, 151 >a, 152 >a, 200 >a");
}

#[test]
fn only_the_choosing_member_ignores_late_packets_on_the_old_path() {
    play(true, "0 =ab, 100 <b, 179 <a, 179 >b, 180 <a, 180 >a");
    play(false, "0 =ab, 100 <b, 101 <a, 102 >a");
}

#[test]
fn a_route_never_fails_over_to_an_address_that_the_peer_has_not_sent_from() {
    play(true, "0 =ab, 10 >a, 20 >a, 100 >a, 1000 >a, 14000 >a");
}

#[test]
fn a_silent_address_is_excluded_from_failover_until_it_sends_again() {
    play(true, "0 =ab, 1 ~b, 15000 <a, 15001 >a, 15002 >a, 15100 >a, 15110 ~b, 15180 >b");
}

#[test]
fn a_link_settles_on_the_one_of_three_networks_that_responds() {
    play(true, "0 =abc, 1 ~b, 1 ~c, 10 >a, 20 >a, 100 >b, 180 >c, 260 >a, 340 >b, 420 >c, 421 <c, 900 >c");
}

#[test]
fn addresses_of_the_same_family_are_tried_first() {
    play(true, "0 =axby, 1 ~x, 1 ~b, 1 ~y, 10 >a, 20 >a, 100 >b, 180 >x, 260 >y, 340 >a");
}

#[test]
fn heartbeats_are_sent_regularly_after_silence_and_when_a_path_returns() {
    play(true, "0 =ab, 1 >a+ab, 2 <a, 5000 >a+, 5000 <a, 5001 >a+b, 5002 <a");
    play(true, "0 =ab, 1 >a+ab, 2 >a+, 82 >a+b, 83 >a+");
    play(true, "0 =ab, 1 >a+ab, 2 <a, 900 ~b, 901 >a+b, 902 <a, 950 ~b, 951 >a+");
}

#[test]
fn an_unpublished_address_is_ignored() {
    play(false, "0 =ab, 10 <c, 11 >a, 20 ~c, 21 >a, 200 >a");
    play(false, "0 =abc, 5 ~c, 10 <b, 11 >b, 20 =ac, 21 >c");
}

#[test]
fn a_link_leaves_an_address_that_the_peer_does_not_publish_but_not_for_ever() {
    for chooses in [true, false] {
        // A heartbeat arrives together with a packet on the old path.
        play(chooses, "0 =b, 1 >a+b, 10 ~b, 10 <a, 500 <a, 501 >b, 502 <b, 503 >b");
    }
    let tries = [1, 2, 3].map(|n| format!("{n}000 ~b, {n}001 >b, {n}002 >b, {n}082 >a, {n}083 <a")).join(", ");
    play(false, &format!("0 =b, {tries}, 4000 ~b, 4001 >a"));
}

#[test]
fn a_report_shows_how_long_each_address_has_been_silent() {
    let route = play(true, "1000 =abc, 2000 ~b, 9000 <a");
    let report = route.report(Fingerprint([1; 32]), Duration::from_secs(10));
    let reported: Vec<_> =
        report.addresses.iter().map(|at| (at.silent.as_secs(), at.was_heard, at.has_sent_signs)).collect();
    assert_eq!((report.in_use, reported), (address('a'), vec![(1, true, false), (8, true, true), (9, false, false)]));
}
