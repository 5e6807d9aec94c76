//! Tests that the logical clock survives restarts (R18), and that differing wall clocks are reported.

use collective_db::LogicalTime;

use super::*;

const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_hours(24);
/// The time that the previous run has stored. It is years ahead of the wall clock.
const STORED: LogicalTime = LogicalTime(1 << 60);

/// What another member reports about its clocks.
#[derive(Clone, Copy, Default)]
struct Report {
    clock: Option<LogicalTime>,
    is_seated: bool,
    wall: Option<WallTime>,
}

impl Driver {
    /// Starts with [`STORED`] on the disk, and waits until the quiet start is over.
    fn resume(initial_state: InitialState) -> Self {
        let mut member = start(InitialState { logical_time: Some(STORED), ..initial_state });
        let me = member.core.cx.me;
        (1..=3).filter(|peer| id(*peer) != me).for_each(|peer| member.link(peer));
        member.wake_after(LATE);
        member
    }

    fn logical_time(&self) -> LogicalTime {
        self.core.cx.clock.read(self.now.boot)
    }

    fn stored_times(&self) -> Vec<LogicalTime> {
        let time = |record: &Record| if let Record::LogicalTime(time) = record { Some(*time) } else { None };
        self.stored.iter().filter_map(time).collect()
    }

    /// Lets another member request its lease, and returns the logical time in the answer.
    fn asked_by(&mut self, peer: u8, report: Report) -> LogicalTime {
        let plain = self.lease_request(peer, Stamp::default());
        let request = LeaseRequest { clock: report.clock, seated: report.is_seated, wall: report.wall, ..plain };
        let answers = self.hear(peer, Message::LeaseRequest(request));
        let clock = |answer: &Message| if let Message::LeaseAck(ack) = answer { ack.clock } else { None };
        answers.iter().find_map(clock).expect("a voter answers with its clock")
    }

    fn granted_by(&mut self, voter: u8, report: Report) {
        let plain = self.lease_ack(voter, GRANTED);
        let ack = LeaseAck { clock: report.clock, seated: Some(report.is_seated), wall: report.wall, ..plain };
        self.handle(Event::Received { peer: key(voter), message: Message::LeaseAck(ack) });
    }

    fn clock_skew(&self) -> Vec<String> {
        let health = self.core.view().status().health.into_iter();
        health.filter(|check| check.code == "clock-skew").map(|check| check.message).collect()
    }
}

#[test]
fn without_a_running_quorum_the_clock_skips_all_times_that_it_may_have_reached() {
    // The previous run stored its time every ten minutes, and its grants lasted a little longer.
    let reached = STORED.plus(11 * MINUTE);
    let unseated = Report { clock: Some(STORED.plus(MINUTE)), ..Report::default() };

    let mut granting = Driver::resume(initial_state());
    assert!(granting.asked_by(2, unseated) > reached);
    assert_eq!(granting.stored_times(), [granting.logical_time()], "the next restart must skip further");

    let mut granted = Driver::resume(initial_state());
    granted.granted_by(2, unseated);
    assert!(granted.logical_time() > reached);
}

#[test]
fn a_member_that_returns_to_a_quorum_takes_its_time_and_not_that_of_a_wrong_wall_clock() {
    let time = STORED.plus(MINUTE);
    let seated = Report { clock: Some(time), is_seated: true, wall: None };
    let far_ahead = WallTime(u64::MAX / 4);

    let mut granting = Driver::resume(initial_state());
    granting.now.wall = far_ahead;
    assert_eq!(granting.asked_by(2, seated), time);
    assert_eq!(granting.asked_by(3, Report::default()), time);

    let mut granted = Driver::resume(initial_state());
    granted.now.wall = far_ahead;
    granted.granted_by(2, seated);
    assert_eq!(granted.logical_time(), time);
}

#[test]
fn a_member_without_a_vote_takes_the_time_of_the_voters() {
    let roster = voters(3).next(&add(member(4, Role::Nonvoting), 4), WallTime(0)).expect("it can join");
    let mut member = Driver::resume(InitialState { me: id(4), fingerprint: key(4), roster, ..initial_state() });
    let report = Report { clock: Some(STORED.plus(MINUTE)), ..Report::default() };
    member.granted_by(1, report);
    member.granted_by(2, report);
    assert!(member.core.view().is_quorate(member.now.boot));
    assert_eq!(Some(member.logical_time()), report.clock);
}

#[test]
fn a_quorum_that_is_behind_the_stored_time_does_not_prevent_the_skip() {
    let mut member = Driver::resume(initial_state());
    let behind = Report { clock: Some(STORED.minus(MINUTE)), is_seated: true, wall: None };
    assert!(member.asked_by(2, behind) > STORED.plus(11 * MINUTE));
}

#[test]
fn a_disk_without_a_stored_time_resumes_at_the_wall_clock_and_no_year_stops_the_clock() {
    for wall in [WallTime(1_800_000_000_000), WallTime(u64::MAX)] {
        let mut member = start(initial_state());
        member.link(2);
        member.wake_after(LATE);
        member.now.wall = wall;
        let resumed = member.asked_by(2, Report::default());
        assert_eq!(resumed, LogicalTime::from_wall(wall));
        member.wake_after(DAY);
        assert_eq!(member.logical_time().0 - resumed.0, 86_400_000_000_000);
    }
}

#[test]
fn the_time_is_stored_every_ten_minutes_while_idle_and_at_once_after_a_jump() {
    let mut member = Driver::resume(initial_state());
    member.asked_by(2, Report { clock: Some(STORED), is_seated: true, wall: None });
    for _ in 0..35 {
        member.wake_after(MINUTE);
    }
    assert_eq!(member.stored_times().len(), 3);
    let later = member.logical_time().plus(DAY);
    member.asked_by(2, Report { clock: Some(later), ..Report::default() });
    assert_eq!(member.stored_times().last(), Some(&later));
}

#[test]
fn the_member_whose_wall_clock_differs_from_most_is_reported_until_it_is_corrected_or_silent() {
    let mut member = Driver::resume(initial_state());
    member.now.wall = WallTime(10_000_000);
    let mut skew_with = |second_ms, third_ms| {
        member.wake_after(LATE);
        member.granted_by(2, Report { wall: Some(WallTime(second_ms)), ..Report::default() });
        member.asked_by(3, Report { wall: Some(WallTime(third_ms)), ..Report::default() });
        member.clock_skew()
    };
    let name = |number| voters(3).member(id(number)).expect("a member").name.clone();
    let [first, second, third] = [1, 2, 3].map(name);
    assert_eq!(skew_with(17_199_990, 9_999_990), [format!("the clock of {second} is 2h ahead of that of {first}")]);
    assert_eq!(skew_with(10_005_000, 9_995_000), [""; 0]);
    assert_eq!(skew_with(10_000_010, 9_994_000), [format!("the clock of {third} is 6s behind that of {first}")]);
    assert_eq!(skew_with(10_600_000, 10_600_010), [format!("the clock of {first} is 10m behind that of {second}")]);
    member.wake_after(LATE);
    assert_eq!(member.clock_skew(), [""; 0]);
}

#[test]
fn records_expire_only_while_a_majority_confirms_the_clock() {
    let mut member = Driver::resume(initial_state());
    let right = member.now.wall;
    let wrong = right.plus(1_000 * DAY);
    let may_delete = |member: &Driver| member.core.view().may_delete_expired(member.now);
    let shows = |wall| Report { wall: Some(wall), ..Report::default() };
    assert!(!may_delete(&member), "no other clock is known");
    member.granted_by(2, shows(wrong));
    assert!(!may_delete(&member));
    member.granted_by(3, shows(right));
    assert!(may_delete(&member));

    member.now.wall = wrong;
    assert!(!may_delete(&member), "the comparison is from before the jump");
    member.asked_by(3, shows(right));
    member.wake_after(LATE);
    member.granted_by(3, shows(right));
    assert!(!may_delete(&member));
    member.granted_by(2, shows(wrong));
    assert!(may_delete(&member));
    member.wake_after(LATE);
    assert!(!may_delete(&member), "it is partitioned");
}
