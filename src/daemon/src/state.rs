//! Opens and locks the member's storage, founds a collective on the first start, reloads or replaces the state at each
//! restart or join, and rotates the member's key.

pub(crate) mod copies;
pub(crate) mod loss;

use std::collections::BTreeMap;

use anyhow::{Context, anyhow};
use aws_lc_rs::digest;
use collective_config::Config;
use collective_core::life_cycle::Milestone;
use collective_db::{Documents, Entity, LogicalTime, Put, WriteOptions};
use collective_net::Identity;
use collective_nodes::attributes::{EVERYTHING, PRESENT};
use collective_nodes::schema::CANDIDATES;
use collective_planner::lookups::streaming::Answer;
use collective_protocols::facts::PeerRecord;
use collective_protocols::record::Record;
use collective_store::{OnDamage, StateDir, Store, StoredRecord};
use collective_types::identity::{Actor, ClusterId, Fingerprint, MemberId};
use collective_types::invite_token::Seed;
use collective_types::name::{GroupName, MemberName};
use collective_types::roster::{Member, Role, Roster};
use tokio::sync::oneshot;

use super::machine::{Host, Key, Machine, Storage, random};
use super::persist;

/// The member's opened storage and its contents.
#[derive(Debug)]
pub(super) struct State {
    pub(super) home: Box<dyn Storage>,
    pub(super) store: Box<dyn Store>,
    /// The decoded records; the incarnation is that of the coming session.
    pub(super) kept: persist::Restored,
    pub(super) identity: Identity,
    pub(super) milestone: Milestone,
    /// The join request that is answered once the data has arrived.
    pub(super) pending_join: Option<PendingJoin>,
}

/// A request to join from an administrator who waits until this member has the data.
#[derive(Debug)]
pub(super) struct PendingJoin {
    pub(super) answer: oneshot::Sender<Answer>,
    pub(super) until: tokio::time::Instant,
    /// What the join has given up, once this member is admitted.
    pub(super) losses: collective_api::Notes,
}

/// Creates an identity and a collective with one member in a state directory, unless they exist already.
///
/// Returns the member's name and whether anything was created.
///
/// # Errors
/// When the directory cannot be used, with what to do about it.
pub fn initialise(config: &Config) -> anyhow::Result<(MemberName, bool)> {
    let fresh = !config.state_dir.join(collective_store::DATABASE_FILE).exists();
    // Root may do this for the user that runs the daemon.
    let home = Box::new(StateDir::open_for_owner(&config.state_dir)?);
    let state = State::open_in(home, config, &Host::default())?;
    let roster = state.kept.roster.as_ref().context("the member list is missing after initialization")?;
    let name = state.kept.me.and_then(|me| roster.member(me)).map(|member| member.name.clone());
    Ok((name.unwrap_or_else(|| config.member_name()), fresh))
}

impl State {
    /// Opens the configured storage.
    ///
    /// # Errors
    /// When it is locked, has loose permissions, is damaged so that other members cannot restore it, or the disk fails.
    pub(super) fn open(config: &Config, machine: &dyn Machine) -> anyhow::Result<Self> {
        Self::open_in(machine.home(config)?, config, machine)
    }

    fn open_in(mut home: Box<dyn Storage>, config: &Config, machine: &dyn Machine) -> anyhow::Result<Self> {
        let key = loss::find_key(home.as_ref(), &config.state_dir)?;
        let mut store = loss::open_records(home.as_mut(), key.is_some(), &config.state_dir)?;
        let loaded = store.load()?;
        let milestone = persist::milestone_in(&loaded);
        let was_leaving = loss::is_leaving(&loaded);
        let mut kept = persist::decode(loaded)?;
        loss::check_documents(&kept, &config.state_dir)?;
        if kept.lacks_documents && !kept.is_refilling {
            store.commit(&[persist::refilling(true)])?;
            kept.is_refilling = true;
        }
        for damage in &kept.damage {
            tracing::warn!(%damage, "part of the database is unreadable and will be restored from other members");
        }
        // The records are read first: a key without records, or records without a key, are a loss, not a first start.
        let identity = match key {
            Some(key) => key.into_identity(home.as_mut(), &kept)?,
            None if kept.roster.is_some() => return Err(loss::no_key(&kept, &config.state_dir)),
            None => renew_identity(home.as_mut(), machine)?,
        };
        if was_leaving {
            loss::stay(store.as_mut())?;
        }
        let mut kept = begin_session(store.as_mut(), kept, None)?;
        match &kept.roster {
            Some(roster) => check_name(config, roster, kept.me),
            None => {
                let (me, roster) = found(config, machine, identity.fingerprint())?;
                let mut records = persist::encode_enrolment(me, &roster, &BTreeMap::new());
                records.extend(let_all_manage(&mut kept.documents, me, machine)?);
                store.commit(&records)?;
                kept.me = Some(me);
                kept.roster = Some(roster);
            }
        }
        adopt_configured_timing(config, store.as_mut(), &mut kept)?;
        keep_secret(store.as_mut(), &mut kept, machine)?;
        Ok(Self::new(home, store, kept, identity, milestone))
    }

    fn new(
        home: Box<dyn Storage>,
        store: Box<dyn Store>,
        kept: persist::Restored,
        identity: Identity,
        milestone: Milestone,
    ) -> Self {
        Self { home, store, kept, identity, milestone, pending_join: None }
    }

    /// Replaces the stored state by a new enrolment. The old records are set aside, not deleted.
    ///
    /// # Errors
    /// When the disk fails. The old records are then still in place or beside it.
    pub(super) fn replace(
        mut home: Box<dyn Storage>,
        mut store: Box<dyn Store>,
        machine: &dyn Machine,
        identity: Identity,
        (me, roster, peers): (MemberId, &Roster, &BTreeMap<MemberId, PeerRecord>),
    ) -> anyhow::Result<Self> {
        loss::leave(store.as_mut());
        drop(store);
        home.set_store_aside()?;
        enrol_as(home.as_mut(), &identity)?;
        let mut store = home.open_store(OnDamage::Begin)?.store;
        let mut records = persist::encode_enrolment(me, roster, peers);
        records.extend(persist::encode_join());
        store.commit(&records)?;
        let mut kept = read_for_next_session(store.as_mut(), None)?;
        keep_secret(store.as_mut(), &mut kept, machine)?;
        Ok(Self::new(home, store, kept, identity, Milestone::Joined))
    }

    /// Rebuilds the state from the storage and the records that [`read_for_next_session`] read from it.
    ///
    /// # Errors
    /// When the key is missing.
    pub(super) fn resume(
        home: Box<dyn Storage>,
        store: Box<dyn Store>,
        kept: persist::Restored,
        milestone: Milestone,
    ) -> anyhow::Result<Self> {
        let identity = home.load_identity(Key::Current)?.context("the key is missing from the state directory")?;
        Ok(Self::new(home, store, kept, identity, milestone))
    }
}

/// Reads all records, and makes a new incarnation durable before it is published.
///
/// `seen` is the last incarnation that others may have seen. If the store has a later one, it was made for the coming
/// session. Without `seen`, others may have seen the one in the store.
///
/// # Errors
/// A [`store::StoreError`] when the disk fails or is full. Another error when what safety depends on cannot be read.
pub(super) fn read_for_next_session(store: &mut dyn Store, seen: Option<u64>) -> anyhow::Result<persist::Restored> {
    let kept = persist::decode(store.load()?)?;
    begin_session(store, kept, seen)
}

fn begin_session(
    store: &mut dyn Store,
    mut kept: persist::Restored,
    seen: Option<u64>,
) -> anyhow::Result<persist::Restored> {
    let seen = seen.unwrap_or(kept.incarnation);
    if kept.incarnation <= seen {
        kept.incarnation = seen + 1;
        store.commit(&[StoredRecord::Incarnation(kept.incarnation)])?;
    }
    Ok(kept)
}

/// Gives the first roster the configured timing. The packages start the daemon before it can be configured.
///
/// No other member has seen that roster, unless a vote on its successor has begun: then it must keep its hash.
fn adopt_configured_timing(config: &Config, store: &mut dyn Store, kept: &mut persist::Restored) -> anyhow::Result<()> {
    let (Some(timing), Some(roster), None) = (config.timing(), &mut kept.roster, &kept.acceptor) else { return Ok(()) };
    if roster.version.epoch == 1 && roster.timing != timing {
        roster.timing = timing;
        store.commit(&persist::encode(Record::Roster(Box::new(roster.clone()))))?;
        tracing::info!("this new member now uses the configured timing profile, {timing}");
    }
    Ok(())
}

/// Makes sure that this member has its own key for secrets. If it is new, the leader seals the data keys for it.
fn keep_secret(store: &mut dyn Store, kept: &mut persist::Restored, machine: &dyn Machine) -> anyhow::Result<()> {
    if kept.member_secret.is_none() {
        let secret = random(machine)?;
        store.commit(&[persist::member_secret(&secret)])?;
        kept.member_secret = Some(secret);
    }
    Ok(())
}

/// Logs a difference between the member's name and its configuration. The configured name counts only at enrolment, and
/// a copied state directory brings the name of the host where it was made.
fn check_name(config: &Config, roster: &Roster, me: Option<MemberId>) {
    let Some(name) = me.and_then(|me| roster.member(me)).map(|member| &member.name) else { return };
    let configured = config.member_name();
    if *name == configured {
        return;
    }
    let then = match roster.rival(name, &configured) {
        Some(rival) => format!("a member named {} already exists", rival.name),
        None => format!("to rename it: collective rename {name} {configured}"),
    };
    let message = format!(
        "this member is named {name}, not {configured} as its configuration or host name suggests, because the \
         name is fixed when it joins; {then}"
    );
    // Many members have another name than their host, so only a configured name deserves a warning.
    if config.name.is_some() { tracing::warn!("{message}") } else { tracing::info!("{message}") }
}

fn renew_identity(home: &mut dyn Storage, machine: &dyn Machine) -> anyhow::Result<Identity> {
    let identity = fresh_identity(machine)?;
    enrol_as(home, &identity)?;
    Ok(identity)
}

/// Stores the key of a new enrolment, and drops the key that waited to replace the old one: others may know it.
fn enrol_as(home: &mut dyn Storage, identity: &Identity) -> anyhow::Result<()> {
    home.drop_next_identity()?;
    home.save_identity(Key::Current, identity)
}

/// Generates a key and its certificate.
pub(super) fn fresh_identity(machine: &dyn Machine) -> anyhow::Result<Identity> {
    Identity::generate(&random::<32>(machine)?).context("cannot generate a key")
}

/// Returns the fingerprint of the key to use next, and generates one if there is none. An existing one is never
/// replaced, because the roster may accept it already.
///
/// # Errors
/// When a key cannot be made or stored.
pub(super) fn next_identity(home: &mut dyn Storage, machine: &dyn Machine) -> anyhow::Result<Fingerprint> {
    let in_use = home.load_identity(Key::Current)?.map(|identity| identity.fingerprint());
    // A waiting key that is already in use was left behind by a process that ended during the switch.
    let waiting = home.load_identity(Key::Next)?.map(|identity| identity.fingerprint());
    if let Some(waiting) = waiting.filter(|waiting| Some(*waiting) != in_use) {
        return Ok(waiting);
    }
    let identity = fresh_identity(machine)?;
    home.save_identity(Key::Next, &identity)?;
    Ok(identity.fingerprint())
}

/// Replaces the key in use by the waiting key with that fingerprint.
///
/// # Errors
/// When no such key was stored.
pub(super) fn promote_next_identity(home: &mut dyn Storage, fingerprint: Fingerprint) -> anyhow::Result<()> {
    let identity = home.load_identity(Key::Next)?.context("the new key is missing from the state directory")?;
    if identity.fingerprint() != fingerprint {
        return Err(anyhow!("the new key in the state directory does not match the member list"));
    }
    home.save_identity(Key::Current, &identity)?;
    home.drop_next_identity()
}

/// Derives the secret for answers about unknown invitations from the member's key.
pub(super) fn decoy(identity: &Identity) -> Seed {
    let mut context = digest::Context::new(&digest::SHA256);
    context.update(b"collective-decoy");
    context.update(identity.key());
    Seed::new(context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes"))
}

/// Lets every member of a new collective manage every node by default. Returns the records to store.
fn let_all_manage(documents: &mut Documents, me: MemberId, machine: &dyn Machine) -> anyhow::Result<Vec<StoredRecord>> {
    let group = Entity::Group(GroupName::new(EVERYTHING)?);
    let put = |attribute: &str, value: &str| Put::new(group.clone(), attribute, Some(value.to_owned()));
    let mut puts = vec![put(PRESENT, "1"), put(CANDIDATES, EVERYTHING)];
    // With nothing to migrate, this only marks the documents as being in format 2.
    puts.extend(documents.values().migration_step());

    // The earliest logical time, so that the default loses against every other write.
    let options = WriteOptions { time: LogicalTime::NONE.next(), ..WriteOptions::default() };
    let actor = Actor::new(me, random(machine)?);
    let mut records = Vec::from_iter(persist::encode(Record::DocumentFormat2));
    for batch in documents.cut_with(puts, options)? {
        for change in documents.write_batch(&batch, actor, machine.now().wall, None)?.changes {
            documents.durable(&change.id);
            records.extend(persist::encode(Record::Change { id: change.id, bytes: change.bytes }));
        }
    }
    Ok(records)
}

/// Creates the first roster of a new collective.
fn found(config: &Config, machine: &dyn Machine, fingerprint: Fingerprint) -> anyhow::Result<(MemberId, Roster)> {
    let me = MemberId(random(machine)?);
    let founder = Member {
        id: me,
        name: config.member_name(),
        role: Role::Voter,
        learner: false,
        fingerprints: vec![fingerprint],
    };
    Ok((me, Roster::genesis(ClusterId(random(machine)?), config.profile.timing(), founder)))
}

#[cfg(test)]
mod tests {
    use collective_config::Layer;

    use super::*;

    #[test]
    fn a_pending_key_is_reused_until_it_is_activated() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut home = StateDir::open(&dir.path().join("state")).expect("a new home");
        let machine = Host::default();
        renew_identity(&mut home, &machine).expect("a good disk");
        let [first, again] = [(); 2].map(|()| next_identity(&mut home, &machine).expect("a good disk"));
        assert_eq!(first, again);

        promote_next_identity(&mut home, Fingerprint([0; 32])).expect_err("the roster names another key");
        promote_next_identity(&mut home, first).expect("it is there");
        // A process that ended during the switch left it behind.
        let in_use = home.load_identity(Key::Current).expect("readable").expect("it was just stored");
        home.save_identity(Key::Next, &in_use).expect("a good disk");
        let second = next_identity(&mut home, &machine).expect("a good disk");
        assert_ne!(second, first);

        renew_identity(&mut home, &machine).expect("a good disk");
        assert_ne!(next_identity(&mut home, &machine).expect("a good disk"), second, "others may know whose it was");
    }
    #[test]
    fn a_restart_never_reuses_a_published_incarnation() {
        // R9.
        let mut store = collective_store::MemoryStore::new();
        store.commit(&[StoredRecord::Incarnation(4)]).expect("in memory");
        let mut next = |seen| read_for_next_session(&mut store, seen).expect("whole").incarnation;
        assert_eq!([next(None), next(None)], [5, 6], "a start cannot know whether the last one was told");
        assert_eq!([next(Some(6)), next(Some(6))], [7, 7], "one that was made for this life is not told yet");
        assert_eq!(next(Some(7)), 8);
    }

    #[test]
    fn lost_documents_stay_marked_across_restarts_until_they_are_recovered() {
        let dir = tempfile::tempdir().expect("a directory");
        let state_dir = Some(dir.path().join("state"));
        let config = Config::from(Layer { name: MemberName::new("m1").ok(), state_dir, ..Layer::default() });
        let open = || State::open(&config, &Host::default()).expect("others have its data");
        let mut state = open();
        let roster = collective_types::roster::testing::voters(2);
        let broken =
            StoredRecord::Change { shard: 1, generation: 0, actor: [1; 16], seq: 1, bytes: (*b"no change").into() };
        state
            .store
            .commit(&persist::encode_enrolment(MemberId([1; 16]), &roster, &BTreeMap::new()))
            .expect("a good disk");
        state.store.commit(&[broken]).expect("a good disk");
        drop(state);

        let mut state = open();
        assert!(state.kept.is_refilling);
        // Unreadable records are replaced before all documents are complete. After that, only this setting shows the
        // loss.
        let note = state.store.load().expect("readable").settings.remove(collective_store::REFILLING);
        assert_eq!(note, Some(vec![1]), "a crash in this moment must not let it vote");
    }
}
