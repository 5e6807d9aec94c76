//! Last-resort repair of a member whose disk is damaged, when neither a backup nor enough other members have its data.

use std::time::SystemTime;

use collective_api::{Done, ErrorCode, Refusal};
use collective_db::Salvage;
use collective_planner::lookups::members_of;
use collective_protocols::record::Record;
use collective_store::{OnDamage, Remains, StateDir, StoreError, StoredRecord};
use collective_types::identity::{Fingerprint, MemberId};
use collective_types::roster::{Change, Roster, RosterError};
use collective_types::time::WallTime;

use super::salvage::{add_files, apply_offline, quietly};
use super::{Recovery, plan, unusable};
use crate::machine::{Host, Key, Machine, Storage};
use crate::persist::{self, Restored};
use crate::state;

/// The damage in a state directory.
#[derive(Debug, Default)]
struct Loss {
    /// The readable rest of the database, if it is damaged.
    remains: Option<Remains>,
    /// Whether the member needs a new key.
    needs_key: bool,
}

/// Lets a member continue with what its disk still has; `None` if it has lost nothing that this could repair.
///
/// # Errors
/// A refusal when nothing can be read, the other kept members have quorum, or `is_agreed` is missing.
pub(super) fn repair(home: &mut StateDir, keep: &str, is_agreed: bool) -> Result<Option<Done>, Refusal> {
    let now = Host::default().now().wall;
    let (loss, mut kept) = assess_damage(home)?;
    let (Some(me), Some(roster), None) = (kept.me, kept.roster.clone(), &kept.removed) else { return Ok(None) };
    kept.is_refilling |= loss.remains.is_some();
    // Other members would not accept a new key.
    let needs_key = loss.needs_key && roster.len() == 1;
    if !kept.has_lost_data() && !needs_key {
        return Ok(None);
    }

    // Lost data may have included fencing tokens and the ends of deployments, so it needs a new generation (R11).
    members_of(&roster, keep)?;
    let mut recovery = None;
    let mut records = Vec::new();
    if kept.has_lost_data() {
        let mut salvage = Salvage::default();
        add_files(&mut salvage, home.path()).map_err(failed)?;
        records = apply_offline(salvage, &roster, &mut kept.documents);
        // The plan follows the salvage, which may bring back nodes of a lost site.
        let planned = plan(&mut kept, keep, now)?;
        records.extend(planned.records.iter().cloned());
        recovery = Some(planned);
    }
    let nodes = kept.documents.nodes().count();
    if !is_agreed {
        return Err(asks_for_consent(recovery.as_ref(), nodes));
    }

    let aside = loss.remains.map(Remains::store).transpose().map_err(failed)?;
    if needs_key {
        records.extend(renew_key(home, recovery.as_ref().map_or(&roster, |it| &it.roster), me, now)?);
    }
    home.open_store(OnDamage::Refuse).map_err(unusable)?.store.commit(&records).map_err(failed)?;
    collective_store::keep_damaged(home.path(), SystemTime::now()).map_err(failed)?;

    let message = format!("recovered this member with {nodes} nodes");
    let mut done = match recovery.map(|recovery| (recovery.done(), recovery.lost.is_empty())) {
        Some((done, false)) => Done { message: format!("{message}; {}", done.message), ..done },
        _ => Done { message, notes: ["now start collectived on this member"].into(), ..Done::default() },
    };
    done.notes.extend(aside.map(|aside| format!("the damaged database was saved as {}", aside.display())));
    Ok(Some(done))
}

fn failed(error: impl Into<anyhow::Error>) -> Refusal {
    unusable(error.into())
}

/// Returns the refusal that says what a repair gives up. Without a recovery, only the key is lost.
fn asks_for_consent(recovery: Option<&Recovery>, nodes: usize) -> Refusal {
    let hint = "restore a copy of the state directory; if you have none, add --others-are-gone";
    let Some(recovery) = recovery else {
        return Refusal::new(ErrorCode::NeedsForce, "this member's key is lost, so a new one will be generated", hint);
    };
    let gives_up =
        format!("the database is damaged: {nodes} nodes can be recovered, and the rest of it will be discarded");
    if recovery.lost.is_empty() {
        return Refusal::new(ErrorCode::NeedsForce, gives_up, hint);
    }
    let removal = recovery.asks_for_consent();
    Refusal { message: format!("{gives_up}; {}", removal.message), ..removal }
}

/// Stores a new key for a single member, and returns the records of the roster that has it.
fn renew_key(home: &mut StateDir, roster: &Roster, me: MemberId, now: WallTime) -> Result<Vec<StoredRecord>, Refusal> {
    let identity = state::fresh_identity(&Host::default()).map_err(unusable)?;
    let next = with_key(roster, me, identity.fingerprint(), now).map_err(|error| {
        Refusal::new(ErrorCode::Failure, error.to_string(), "nothing was changed; use another name or expression")
    })?;
    home.save_identity(Key::Current, &identity).map_err(unusable)?;
    Ok(persist::encode(Record::Roster(Box::new(next))))
}

/// Finds out what is lost and what is left.
fn assess_damage(home: &mut StateDir) -> Result<(Loss, Restored), Refusal> {
    let needs_key = match home.load_identity(Key::Current) {
        Ok(identity) => identity.is_none(),
        // An intact key stays, whatever is wrong with its permissions or its disk.
        Err(error) if !state::loss::is_identity_damaged(&error) => return Err(unusable(error)),
        Err(_) => true,
    };
    let whole = match home.open_store(OnDamage::Refuse) {
        Ok(mut opened) => opened.store.load().map_err(|error| unusable(error.into()))?,
        Err(error) if matches!(error.downcast_ref(), Some(StoreError::Damaged { .. })) => Default::default(),
        Err(error) => return Err(unusable(error)),
    };
    let kept = persist::decode(whole).map_err(unusable)?;
    if kept.roster.is_some() && !kept.lacks_documents {
        return Ok((Loss { remains: None, needs_key }, kept));
    }
    let mut remains = quietly(|| Remains::read(home.path())).map_err(|error| unusable(error.into()))?;
    let broken = |remains: &Remains| persist::broken_documents(&remains.load());
    // Drops as little as possible to make the rest consistent.
    remains.drop_orphans(&broken(&remains));
    remains.drop_documents(&broken(&remains), false);
    remains.drop_documents(&broken(&remains), true);
    let kept = persist::decode(remains.load()).map_err(unusable)?;
    Ok((Loss { remains: Some(remains), needs_key }, kept))
}

/// Returns the roster of a single member with a new key in place of the old one. R1: it is its own majority.
fn with_key(roster: &Roster, id: MemberId, fingerprint: Fingerprint, now: WallTime) -> Result<Roster, RosterError> {
    roster
        .next(&Change::AddFingerprint { id, fingerprint }, now)?
        .next(&Change::KeepFingerprint { id, fingerprint }, now)
}
