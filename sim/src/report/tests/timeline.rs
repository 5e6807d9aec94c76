//! Tests the rows of the timeline.

use super::observed;

fn rows(keys: &str, writes: &[&str], managers: &[&str]) -> Vec<String> {
    let timeline = observed(keys, writes, managers).timeline;
    timeline
        .iter()
        .map(|row| format!("{} | {} | {} | {}", row.at_ms, row.event, row.can_write, row.unmanaged))
        .collect()
}

#[test]
fn only_a_change_gets_a_row() {
    let expected = [
        "0 |  | all | -",
        "2000 |  | m0 | -",
        "3000 |  | m0 | n0: failover",
        "5000 | m0 took n0 | m0 | -",
        "6000 |  | m0; within the site: m1 | -",
        "7000 | m1 left | nobody | -",
        "8000 | m1 joined | all | -",
    ];
    assert_eq!(rows("", &["wwwwwww.w", "ww....s-w"], &["111ff0000", "00000000-"]), expected);
    assert_eq!(rows("", &["ww"], &["0-"]), expected[..1], "a removed node is no outage");
}

#[test]
fn faults_and_requests_with_a_fixed_time_get_a_row() {
    let keys = "step = [{ at = '1.5s', write.via = 'm0' }, { at = '1s', idle = 'm0' }]
        fault = [{ at = '0s', for = '2s', mtu = 99, between = ['m0', 'm1'] },
            { at = '1s', for = '0s', crash = 'm0' }, { at = '1s', for = '1s', rotate = 'm1' }]";
    let expected = [
        "0 | mtu 99 bytes between m0 | m1 | all | -",
        "1000 | crash m0 | all | -",
        "1000 | rotate m1 | all | -",
        "1500 | write via m0 | all | -",
        "2000 | end of mtu 99 bytes between m0 | m1 | all | -",
    ];
    assert_eq!(rows(keys, &["www"; 2], &["000"]), expected);
}

#[test]
fn a_long_list_of_writers_is_replaced_by_fewer_exceptions_if_all_are_known() {
    let members = "mesh.members = ['a.amsterdam.example.com', 'b.amsterdam.example.com', 'c', 'd']";
    assert_eq!(rows(members, &["w", "w", "w", "."], &["0"]), ["0 |  | all except d | -"]);
    for writes in [["w", "w", ".", "."], ["w", "w", "?", "."], ["w", ".", "w", "w"]] {
        assert!(!rows(members, &writes, &["0"])[0].contains("except"), "{writes:?}");
    }
}
