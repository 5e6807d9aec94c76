//! Handles data loss found at startup: continues if other members can restore the data, and otherwise fails with the
//! administrator's recovery options.

use std::path::Path;

use anyhow::anyhow;
use collective_net::Identity;
use collective_nodes::noderange;
use collective_store::{DATABASE_FILE, DirError, Loaded, OnDamage, Store, StoreError, StoredRecord};
use collective_types::name::MemberName;
use collective_types::roster::Roster;

use crate::machine::{Key, OpenedStore, Storage};
use crate::persist::{self, Restored};

/// The setting that marks records as about to be replaced by a new enrolment. Empty if they were kept after all.
const LEAVING: &str = "leaving";

/// A member's key as it was found on the disk.
pub(super) enum FoundKey {
    /// It matches its certificate.
    Whole(Identity),
    /// It does not, for this reason. Either file may be the damaged one, because any 32 bytes are a valid key.
    Unconfirmed(Identity, anyhow::Error),
}

impl FoundKey {
    /// Returns the identity, and replaces a lost certificate if the roster confirms the key.
    ///
    /// # Errors
    /// When the key is not the one that the others know, or the disk fails.
    pub(super) fn into_identity(self, home: &mut dyn Storage, kept: &Restored) -> anyhow::Result<Identity> {
        let (identity, error) = match self {
            Self::Whole(identity) => return Ok(identity),
            Self::Unconfirmed(identity, error) => (identity, error),
        };
        let own = kept.roster.as_ref().zip(kept.me).and_then(|(roster, me)| roster.member(me));
        if own.is_some_and(|own| !own.fingerprints.contains(&identity.fingerprint())) {
            return Err(error);
        }
        home.save_identity(Key::Current, &identity)?;
        tracing::warn!("identity.crt was missing or damaged, and was created again from the key");
        Ok(identity)
    }
}

/// Reads the member's key, with or without its certificate; returns `None` if there is no key.
///
/// # Errors
/// When the key is unreadable, or a file must not be used.
pub(super) fn find_key(home: &dyn Storage, dir: &Path) -> anyhow::Result<Option<FoundKey>> {
    let error = match home.load_identity(Key::Current) {
        Ok(identity) => return Ok(identity.map(FoundKey::Whole)),
        Err(error) if is_identity_damaged(&error) => error,
        Err(error) => return Err(error),
    };
    match collective_store::load_key(dir)?.map(|key| Identity::from_key(&key)) {
        Some(Ok(identity)) => Ok(Some(FoundKey::Unconfirmed(identity, error))),
        _ => Err(error),
    }
}

/// Returns whether an identity could not be loaded because of its content, and not its permissions or its disk.
pub(crate) fn is_identity_damaged(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), None | Some(DirError::Identity { .. }))
}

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
    if !kept.has_lost_data() || can_be_refilled(kept) {
        return Ok(());
    }
    let what = if kept.lacks_documents {
        format!("part of the database in {} is unreadable ({})", dir.display(), kept.damage.join("; "))
    } else {
        format!("{} has lost its latest records", dir.join(DATABASE_FILE).display())
    };
    Err(refusal(&what, Some(kept), dir))
}

/// Returns whether others can restore what this member's disk lost. They can if one of them votes: this member needs
/// that vote for quorum, so it gets no seat before it has compared its documents with theirs.
pub fn can_be_refilled(kept: &Restored) -> bool {
    // A removed member has no seat, whatever it holds, and reports its removal.
    let others_vote = |roster: &Roster| roster.voters().iter().any(|voter| Some(*voter) != kept.me);
    kept.removed.is_some() || kept.roster.as_ref().is_some_and(others_vote)
}

/// Returns the members to keep in the recovery of a member that does not start because nobody can restore its data.
pub fn kept_as_last_resort(roster: &Roster) -> Vec<MemberName> {
    roster.members().map(|member| member.name.clone()).collect()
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
    let has_database = fs_err::metadata(path.join(DATABASE_FILE)).is_ok();
    // A recovery replaces a lost key only if there are no other members.
    let has_key = collective_store::load_key(path).is_ok_and(|key| key.is_some());
    let is_last_resort = |kept, roster: &Roster| roster.len() == 1 || (has_key && !can_be_refilled(kept));
    let salvage = match known {
        Some(kept @ Restored { roster: Some(roster), .. }) if has_database && is_last_resort(kept, roster) => {
            let keep = noderange::fold(kept_as_last_resort(roster).iter().map(MemberName::as_str));
            let keep = if roster.len() == 1 { keep } else { format!("'{keep}'") };
            format!("recover the readable data: collective recover --keep {keep}; or ")
        }
        _ => String::new(),
    };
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
    fn a_sole_voter_does_not_start_with_a_database_that_lost_its_latest_commits() {
        for (voters, starts) in [(1, false), (2, true)] {
            let dir = tempfile::tempdir().expect("a directory");
            let config = enrolled(dir.path(), voters, &[]);
            let database = config.state_dir.join(DATABASE_FILE);
            let earlier = std::fs::read(&database).expect("it exists");
            drop(State::open(&config, &Host::default()).expect("whole"));
            std::fs::write(&database, earlier).expect("our own file");
            for attempt in 0..2 {
                assert_eq!(State::open(&config, &Host::default()).is_ok(), starts, "{voters} voters, start {attempt}");
            }
        }
    }

    #[test]
    fn a_certificate_is_created_again_only_for_the_key_on_the_roster() {
        let dir = tempfile::tempdir().expect("a directory");
        let state_dir = Some(dir.path().join("state"));
        let config = Config::from(Layer { name: MemberName::new("m1").ok(), state_dir, ..Layer::default() });
        let open = || State::open(&config, &Host::default()).map(|state| state.identity.fingerprint()).ok();
        let fingerprint = open().expect("a first start");
        let [certificate, key] = ["identity.crt", "identity.key"].map(|name| config.state_dir.join(name));
        let right = std::fs::read(&certificate).expect("it exists");

        for at in 0..right.len() / 8 {
            let mut damaged = right.clone();
            damaged[at * 8] ^= 1;
            std::fs::write(&certificate, damaged).expect("our own file");
            assert_eq!(open(), Some(fingerprint), "byte {}", at * 8);
        }
        std::fs::remove_file(&certificate).expect("it exists");
        assert_eq!(open(), Some(fingerprint));
        assert_eq!(std::fs::read(&certificate).expect("it exists"), right);

        let mut other_key = std::fs::read(&key).expect("it exists");
        *other_key.last_mut().expect("a seed") ^= 1;
        std::fs::write(&key, other_key).expect("our own file");
        assert_eq!(open(), None);
        assert_eq!(std::fs::read(&certificate).expect("it exists"), right, "a refusal changes nothing");
    }

    #[test]
    fn a_sole_voter_does_not_start_with_an_unreadable_change_and_no_voter_with_an_unreadable_promise() {
        let change = StoredRecord::Change { shard: 1, generation: 0, actor: [1; 16], seq: 1, bytes: [0xff].into() };
        for (voters, record, starts) in
            [(1, change.clone(), false), (2, change, true), (2, StoredRecord::Acceptor(vec![0xff]), false)]
        {
            let dir = tempfile::tempdir().expect("a directory");
            assert_eq!(State::open(&enrolled(dir.path(), voters, &[record]), &Host::default()).is_ok(), starts);
        }
    }
}
