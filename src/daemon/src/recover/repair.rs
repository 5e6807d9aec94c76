//! Last-resort repair of a single-member collective whose disk is damaged and that has no backup.

use collective_api::{Done, ErrorCode, Refusal};
use collective_planner::lookups::members_of;
use collective_protocols::record::Record;
use collective_store::{DirError, OnDamage, Remains, StateDir, StoreError};
use collective_types::identity::{Fingerprint, MemberId};
use collective_types::roster::{Change, Roster, RosterError};
use collective_types::time::WallTime;

use super::unusable;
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

/// Lets a single member continue with what its disk still has; `None` if nothing is damaged or there are others.
///
/// # Errors
/// A refusal when nothing can be read, or `is_agreed` is missing.
pub(super) fn repair(home: &mut StateDir, keep: &str, is_agreed: bool) -> Result<Option<Done>, Refusal> {
    let machine = Host::default();
    let now = machine.now().wall;
    let (loss, kept) = assess_damage(home)?;
    let (Some(me), Some(roster)) = (kept.me, &kept.roster) else { return Ok(None) };
    let is_whole = loss.remains.is_none() && !loss.needs_key;
    if is_whole || roster.len() > 1 || kept.removed.is_some() {
        return Ok(None);
    }
    members_of(roster, keep)?;
    let nodes = kept.documents.nodes().count();
    let gives_up = match loss.remains {
        Some(_) => {
            format!("the database is damaged: {nodes} nodes can be recovered, and the rest of it will be discarded")
        }
        None => "this member's key is lost, so a new one will be generated".to_owned(),
    };
    if !is_agreed {
        let hint = "restore a copy of the state directory; if you have none, add --others-are-gone";
        return Err(Refusal::new(ErrorCode::NeedsForce, gives_up, hint));
    }
    let mut notes = vec!["now start collectived on this member".to_owned()];
    if let Some(remains) = loss.remains {
        let aside = remains.store().map_err(|error| unusable(error.into()))?;
        notes.push(format!("the damaged database was saved as {}", aside.display()));
    }
    if loss.needs_key {
        let identity = state::fresh_identity(&machine).map_err(unusable)?;
        let next = with_key(roster, me, identity.fingerprint(), now);
        let next = next.map_err(|error| {
            Refusal::new(ErrorCode::Failure, error.to_string(), "nothing was changed; use another name or expression")
        })?;
        home.save_identity(Key::Current, &identity).map_err(unusable)?;
        let mut store = home.open_store(OnDamage::Refuse).map_err(unusable)?.store;
        let records = persist::encode(Record::Roster(Box::new(next)));
        store.commit(&records).map_err(|error| unusable(error.into()))?;
    }
    Ok(Some(Done { message: format!("recovered this member with {nodes} nodes"), notes, ..Done::default() }))
}

/// Finds out what is lost and what is left.
fn assess_damage(home: &mut StateDir) -> Result<(Loss, Restored), Refusal> {
    let needs_key = match home.load_identity(Key::Current) {
        Ok(identity) => identity.is_none(),
        // An intact key stays, whatever is wrong with its permissions or its disk.
        Err(error) if !matches!(error.downcast_ref(), None | Some(DirError::Identity { .. })) => {
            return Err(unusable(error));
        }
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

/// Runs a function without printing its panics. The database library often panics on damaged pages.
fn quietly<T>(work: impl FnOnce() -> T) -> T {
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| {}));
    let result = work();
    std::panic::set_hook(hook);
    result
}

/// Returns the roster of a single member with a new key in place of the old one. R1: it is its own majority.
fn with_key(roster: &Roster, id: MemberId, fingerprint: Fingerprint, now: WallTime) -> Result<Roster, RosterError> {
    roster
        .next(&Change::AddFingerprint { id, fingerprint }, now)?
        .next(&Change::KeepFingerprint { id, fingerprint }, now)
}
