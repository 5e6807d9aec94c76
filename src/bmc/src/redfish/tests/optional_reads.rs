//! Tests of the reads before a power command, which must neither delay it nor lock the account.

use std::fs::File;
use std::time::{Instant, SystemTime};

use super::*;
use crate::redfish::auth::cache_file;
use crate::redfish::service::Service;
use crate::redfish::service::brief::BriefTime;

const CHASSIS: &str = "/redfish/v1/Chassis/1U";
/// A timeout that not even a busy host reaches. No passing test waits for it.
const AMPLE: Duration = Duration::from_secs(60);

fn logged_in(access: &Access) -> Service<'_> {
    let mut service = Service::connect(access).expect("connected");
    service.get(SYSTEM).expect("logged in");
    service
}

/// Returns the time for a series of reads, in which only the short wait for a resource that has hung can expire.
fn ample_time(service: &Service<'_>) -> BriefTime {
    let mut time = service.brief_time();
    time.per_request = AMPLE;
    time.until = Instant::now() + AMPLE;
    time
}

/// Sends one round of requests. Returns whether each resource that it has dealt with was found.
fn read_once(service: &mut Service<'_>, paths: &[&str]) -> Vec<bool> {
    let mut time = ample_time(service);
    service.read_briefly(paths, &mut time).iter().map(|(_, found)| matches!(found, Ok(Some(_)))).collect()
}

/// Records that a request has timed out some minutes ago, and returns the record.
fn record_hang(access: &Access, path: &str, minutes_ago: u64) -> File {
    let mut file = File::create(cache_file(access, "hanging").expect("a cache")).expect("writable");
    file.write_all(path.as_bytes()).expect("writable");
    file.set_modified(SystemTime::now() - Duration::from_secs(minutes_ago * 60)).expect("our own file");
    file
}

/// Starts a BMC that delays its chassis by the milliseconds in the property `Delay`.
fn slow_bmc() -> Fake {
    Fake::start(|request, state| {
        if request.path == CHASSIS {
            std::thread::sleep(Duration::from_millis(state.documents[CHASSIS]["Delay"].as_u64()?));
        }
        None
    })
}

#[test]
fn a_series_of_reads_ends_at_a_rejected_login_but_not_at_other_errors() {
    for (code, last_read) in [(401, "/tasks"), (500, CHASSIS)] {
        let fake = Fake::start(move |request, _| if request.path == "/tasks" { status(code) } else { None });
        let access = access(&fake);
        let mut service = logged_in(&access);
        let mut time = ample_time(&service);
        for path in ["/tasks", CHASSIS] {
            service.read_briefly(&[path], &mut time);
        }
        assert_eq!(fake.state().read.last().expect("a request"), last_read);
    }
}

#[test]
fn a_wrong_password_is_not_sent_again() {
    let fake = Fake::good();
    let access = Access { password: "wrong".to_owned(), ..access(&fake) };
    let mut service = Service::connect(&access).expect("connected");
    assert_eq!(service.get(SYSTEM).err(), Some(CommandError::Login));
    assert_eq!(read_once(&mut service, &[CHASSIS]), [false]);
    assert_eq!(fake.state().read, [SYSTEM]);
}

#[test]
fn a_request_gets_at_least_a_second_and_the_series_no_longer_than_one_mandatory_request() {
    let fake = Fake::good();
    let access = access(&fake);
    let service = logged_in(&access);
    let began = Instant::now();
    let time = service.brief_time();
    assert!((Duration::from_secs(1)..=TIMEOUTS.answer / 3).contains(&time.per_request));
    assert!((began + Duration::from_secs(4)..=Instant::now() + TIMEOUTS.answer).contains(&time.until));
}

#[test]
fn a_long_list_is_read_in_parallel_and_loses_nothing_if_the_bmc_serves_one_connection() {
    for serves_one in [false, true] {
        let fake = Fake::good();
        let access = access(&fake);
        let mut service = logged_in(&access);
        // Further connections are not tried again in the second round.
        for is_full in [serves_one, false] {
            fake.state().is_full = is_full;
            let found = read_once(&mut service, &[CHASSIS; 10]);
            assert!(!found.contains(&false), "{found:?}");
            assert_eq!(found.len() == 1, serves_one);
        }
    }
}

#[test]
fn a_resource_counts_as_missing_if_no_connection_is_left() {
    let fake = Fake::start(|request, state| {
        state.is_full = true;
        (request.path == "/tasks").then(|| Reply(404, vec![("Connection", "close".to_owned())], String::new()))
    });
    let access = access(&fake);
    let mut service = logged_in(&access);
    read_once(&mut service, &["/tasks"]);
    assert_eq!(read_once(&mut service, &[CHASSIS]), [false]);
}

#[test]
fn a_slow_resource_gets_its_full_time_unless_it_has_hung_within_the_hour() {
    for (hung, minutes_ago) in [(CHASSIS, 61), ("/tasks", 1)] {
        let fake = slow_bmc();
        let cache = tempfile::tempdir().expect("a directory");
        let access = Access { cache: Some(cache.path().to_owned()), ..access(&fake) };
        record_hang(&access, hung, minutes_ago);
        let mut service = logged_in(&access);
        // The short wait is 0.1 s more than the login has taken.
        fake.state().edit(CHASSIS, "/Delay", json!(service.began.elapsed().as_millis() + 300));
        assert_eq!(read_once(&mut service, &[CHASSIS]), [true], "{hung}");
    }
}

#[test]
fn a_resource_that_has_hung_gets_a_short_wait_which_does_not_renew_the_record() {
    let fake = Fake::start(|request, _| if request.path == CHASSIS { status(0) } else { None });
    let cache = tempfile::tempdir().expect("a directory");
    let access = Access { cache: Some(cache.path().to_owned()), ..access(&fake) };
    let record = record_hang(&access, CHASSIS, 50);
    let modified = || record.metadata().and_then(|it| it.modified()).expect("a time");
    let recorded_at = modified();
    let began = Instant::now();
    let mut service = logged_in(&access);
    assert_eq!(read_once(&mut service, &[SYSTEM]), [true]);
    assert_eq!(read_once(&mut service, &[CHASSIS]), [false]);
    assert!(began.elapsed() < AMPLE, "it got the full time");
    assert_eq!(modified(), recorded_at);
}
