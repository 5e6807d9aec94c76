//! Tests of how a backup is read, and which of its settings a restore brings back.

use super::*;
use crate::internal_keys::{DATA_KEY, DEPLOYMENT, GOOD_REVISION, IDEAL_VOTERS, PIN_EXCEPTION, PRIVATE_FILES};
use crate::restore::{is_revision_record, kind_of};

#[test]
fn a_backup_is_read_as_of_its_heads_with_the_time_of_each_value() {
    let mut documents = Documents::new();
    let mut doc = genesis::GENESIS_DOCUMENT.doc.clone();
    let heads = [("first", 1_000), ("second", 2_000)].map(|(value, time)| {
        let written = documents.write(&[put(&Entity::Settings, "custom.a", value)], actor(1), WallTime(time));
        let change = Change::from_bytes(written.expect("valid").changes.remove(0).bytes.to_vec()).expect("a change");
        doc.apply_changes([change]).expect("it applies");
        doc.get_heads()[0].to_string()
    });
    for (heads, value, time) in [(&heads[..1], "first", 1_000), (&heads[1..], "second", 2_000), (&[], "second", 2_000)]
    {
        let mut values = Values::default();
        values.add_saved(&doc.save(), heads).expect("readable");
        let expected = Version { value: value.to_owned(), actor: actor(1), time: WallTime(time) };
        assert_eq!(values.conflicts(&Entity::Settings, "custom.a"), [expected]);
    }
    assert!(Values::default().add_saved(&doc.save(), &[ChangeHash([7; 32]).to_string()]).is_err());
}

#[test]
fn a_restore_replaces_actions_and_hooks_adds_other_user_settings_and_skips_internal_ones() {
    for (name, replaces) in [
        ("action.wipe", Some(true)),
        ("!hook/notify", Some(true)),
        ("!profile/rocky", Some(false)),
        ("!right/ann", Some(false)),
        ("!retention/history-days", Some(false)),
        ("!token/ci", None),
        (DATA_KEY, None),
    ] {
        assert_eq!(kind_of(name).map(|(kind, _)| kind.replaces), replaces, "{name}");
        let mut documents = Documents::new();
        write(&mut documents, &[put(&Entity::Settings, name, "1")], actor(1));
        assert_eq!(documents.values().settings_to_restore().next(), replaces.map(|_| (name, "1")));
    }
    assert!(kind_of("!hook/").is_none());
}

#[test]
fn revisions_and_access_to_secrets_are_revision_records_but_a_deployment_is_not() {
    assert_eq!([GOOD_REVISION, PRIVATE_FILES, DEPLOYMENT].map(is_revision_record), [true, true, false]);
    assert!(is_revision_record(PIN_EXCEPTION));
}

#[test]
fn a_restore_reports_the_voter_settings_and_unexpired_reservations_that_it_skips() {
    let mut documents = Documents::new();
    let reservation = ReservationRecord { by: "ann@m1".into(), since_ms: 0, until_ms: 10, reason: "repair".into() };
    for name in ["n1", "n2"] {
        let puts = [put(&node(name), PRESENT, "1"), reservation.put(&name.parse().expect("a valid name"))];
        write(&mut documents, &puts, actor(1));
    }
    let notes = documents.values().left_out_of_restore(WallTime(9));
    assert!(matches!(&notes[..], [note] if note.contains("n[1:2]")), "{notes:?}");
    write(&mut documents, &[put(&Entity::Settings, IDEAL_VOTERS, "5")], actor(1));
    let notes = documents.values().left_out_of_restore(WallTime(10));
    assert!(matches!(&notes[..], [note] if note.contains("--ideal 5")), "{notes:?}");
}
