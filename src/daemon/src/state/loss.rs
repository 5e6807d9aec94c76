//! Handles data loss found at startup: continues if other members can restore the data, and otherwise fails with the
//! administrator's recovery options.

use std::path::Path;

use anyhow::anyhow;
use collective_store::{DATABASE_FILE, Loaded, OnDamage, Store, StoreError, StoredRecord};
use collective_types::roster::Roster;

use crate::machine::{OpenedStore, Storage};
use crate::persist::{self, Restored};

/// The setting that marks records as about to be replaced by a new enrolment. Empty if they were kept after all.
const LEAVING: &str = "leaving";

/// Opens a member's records, or starts without its documents if other members can restore them.
///
/// # Errors
/// When records are lost that nobody else can restore. Nothing was changed then.
pub(super) fn open_records(home: &mut dyn Storage, has_key: bool, dir: &Path) -> anyhow::Result<Box<dyn Store>> {
    let error = match home.open_store(OnDamage::Refuse) {
        Ok(OpenedStore { store, .. }) => return Ok(store),
        Err(error) => error,
    };
    let Some(StoreError::Damaged { known, .. }) = error.downcast_ref() else { return Err(error) };
    if known.as_deref().is_some_and(is_leaving) {
        tracing::warn!(
            "joining another collective was interrupted: this member starts empty and needs a new invitation; \
             its previous database is kept in the state directory"
        );
        return Ok(home.open_store(OnDamage::Begin)?.store);
    }
    let known = known.as_deref().and_then(|loaded| persist::decode(loaded.clone()).ok());
    if has_key && known.as_ref().is_some_and(can_be_refilled) {
        return Ok(home.open_store(OnDamage::SetAside)?.store);
    }
    Err(refusal(&error.to_string(), known.as_ref(), dir))
}

/// Refuses to continue with incomplete documents that no other member can restore.
///
/// # Errors
/// When documents are missing and nobody can restore them.
pub(super) fn check_documents(kept: &Restored, dir: &Path) -> anyhow::Result<()> {
    if !kept.lacks_documents || can_be_refilled(kept) {
        return Ok(());
    }
    let what = format!("part of the database in {} is unreadable ({})", dir.display(), kept.damage.join("; "));
    Err(refusal(&what, Some(kept), dir))
}

/// Returns whether others can restore what this member's disk lost. They can if one of them votes: this member needs
/// that vote for quorum, so it gets no seat before it has compared its documents with theirs.
fn can_be_refilled(kept: &Restored) -> bool {
    // A removed member has no seat, whatever it holds, and reports its removal.
    let others_vote = |roster: &Roster| roster.voters().iter().any(|voter| Some(*voter) != kept.me);
    kept.removed.is_some() || kept.roster.as_ref().is_some_and(others_vote)
}

/// Describes the loss, why this member does not start, and the recovery options.
fn refusal(what: &str, known: Option<&Restored>, path: &Path) -> anyhow::Error {
    let dir = path.display();
    let why = match known.and_then(|kept| kept.roster.as_ref()) {
        Some(roster) if roster.len() == 1 => "No other member has a copy of the data",
        Some(_) if known.is_some_and(can_be_refilled) => {
            "Other members have the data, but cannot authenticate this member without its key"
        }
        Some(_) => "There is no other voter to restore the data from",
        None => "It is unknown whether other members have the data",
    };
    let has_database = fs_err::metadata(path.join(DATABASE_FILE)).is_ok_and(|file| file.len() > 0);
    let alone = known.and_then(|kept| kept.roster.as_ref()).filter(|roster| has_database && roster.len() == 1);
    let salvage = alone.and_then(|roster| roster.members().next()).map_or_else(String::new, |member| {
        format!("recover the readable data: collective recover --keep {}; or ", member.name)
    });
    anyhow!(
        "{what}. {why}, so nothing was changed. Restore a copy of {dir} that was made while the daemon was \
         stopped; or {salvage}start empty: mv {dir} {dir}.lost, start the daemon, and rejoin the collective if \
         it has other members"
    )
}

/// Returns the error for a key that is missing beside intact records.
pub(super) fn no_key(known: &Restored, dir: &Path) -> anyhow::Error {
    refusal(&format!("{} has a database, but identity.key is missing", dir.display()), Some(known), dir)
}

/// Returns whether the records were about to be set aside.
pub(super) fn is_leaving(loaded: &Loaded) -> bool {
    loaded.settings.get(LEAVING).is_some_and(|value| !value.is_empty())
}

/// Notes that the records are set aside on purpose. If the disk is full, a crash in the next moment looks like a loss
/// and is reported as one.
pub(super) fn leave(store: &mut dyn Store) {
    if let Err(error) = store.commit(&[StoredRecord::Setting { key: LEAVING.into(), value: vec![1] }]) {
        tracing::debug!(%error, "cannot mark the database as replaced");
    }
}

/// Clears the note that the records are to be set aside, since they are still there.
///
/// # Errors
/// When the disk fails or is full.
pub(super) fn stay(store: &mut dyn Store) -> Result<(), StoreError> {
    store.commit(&[StoredRecord::Setting { key: LEAVING.into(), value: Vec::new() }])
}

#[cfg(test)]
mod tests {
    use collective_config::{Config, Layer};
    use collective_types::identity::{ClusterId, MemberId};
    use collective_types::name::MemberName;
    use collective_types::roster::{Role, testing};

    use super::*;
    use crate::machine::Host;
    use crate::state::State;

    fn cluster(state: &State) -> Option<ClusterId> {
        state.kept.roster.as_ref().map(|roster| roster.cluster)
    }

    #[test]
    fn an_interrupted_join_is_distinguished_from_data_loss() {
        let dir = tempfile::tempdir().expect("a directory");
        let config = Config::from(Layer {
            name: MemberName::new("mgt1").ok(),
            state_dir: Some(dir.path().join("state")),
            ..Layer::default()
        });
        let open = || State::open(&config, &Host::default());
        let born = open().expect("a first start");
        let (first, fingerprint) = (cluster(&born), born.identity.fingerprint());
        drop(born);

        // Interrupted before the records were set aside: nothing has happened.
        let mut state = open().expect("whole");
        leave(state.store.as_mut());
        drop(state);
        assert_eq!(open().map(|state| cluster(&state)).expect("whole"), first);
        std::fs::rename(config.state_dir.join(DATABASE_FILE), dir.path().join("away")).expect("is there");
        let refused = open().expect_err("it did not leave").to_string();
        assert!(refused.contains("collective.redb is missing") && refused.contains("mv "), "{refused}");
        std::fs::rename(dir.path().join("away"), config.state_dir.join(DATABASE_FILE)).expect("is there");

        // Interrupted afterwards: the member starts anew, as it would have without the crash.
        let mut state = open().expect("whole");
        leave(state.store.as_mut());
        let State { mut home, store, .. } = state;
        drop(store);
        home.set_store_aside().expect("a good disk");
        drop(home);
        let state = open().expect("a beginning");
        assert_ne!(cluster(&state), first);
        assert_eq!(state.identity.fingerprint(), fingerprint);
    }

    /// Stores the first member of a collective with this many voters, and returns its configuration.
    fn enrolled(dir: &Path, voters: u8, records: &[StoredRecord]) -> Config {
        let config = Config::from(Layer {
            name: MemberName::new("m1").ok(),
            state_dir: Some(dir.join("state")),
            ..Layer::default()
        });
        let mut state = State::open(&config, &Host::default()).expect("a first start");
        let nonvoter = testing::add(testing::member(9, Role::Nonvoting), 9);
        let roster = testing::voters(voters).next(&nonvoter, Default::default()).expect("a new member");
        state
            .store
            .commit(&persist::encode_enrolment(MemberId([1; 16]), &roster, &Default::default()))
            .expect("a good disk");
        state.store.commit(records).expect("a good disk");
        config
    }

    #[test]
    fn a_member_starts_after_a_loss_only_with_its_key_and_another_voter() {
        for (voters, lost, starts) in [
            (2, &[DATABASE_FILE][..], true),
            (1, &[DATABASE_FILE], false),
            (2, &["identity.key"], false),
            (2, &[DATABASE_FILE, "identity.key"], false),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            let config = enrolled(dir.path(), voters, &[]);
            for name in lost {
                std::fs::remove_file(config.state_dir.join(name)).expect("it exists");
            }
            let is_refilling = State::open(&config, &Host::default()).ok().map(|state| state.kept.is_refilling);
            assert_eq!(is_refilling, starts.then_some(true), "{voters} voters without {lost:?}");
            assert_eq!(config.state_dir.join(lost[0]).exists(), starts, "a refusal changes nothing");
        }
    }

    #[test]
    fn a_sole_voter_does_not_start_with_an_unreadable_change_and_no_voter_with_an_unreadable_promise() {
        let change = StoredRecord::Change { shard: 1, generation: 0, actor: [1; 16], seq: 1, bytes: vec![0xff] };
        for (voters, record, starts) in
            [(1, change.clone(), false), (2, change, true), (2, StoredRecord::Acceptor(vec![0xff]), false)]
        {
            let dir = tempfile::tempdir().expect("a directory");
            assert_eq!(State::open(&enrolled(dir.path(), voters, &[record]), &Host::default()).is_ok(), starts);
        }
    }
}
