//! `collective recover`: offline disaster recovery on a stopped member, which lets the surviving members continue after
//! most voters are permanently lost or have lost data (R11).

mod repair;
pub mod salvage;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::io::ErrorKind;

use collective_api::{Done, ErrorCode, Note, Refusal};
use collective_config::Config;
use collective_db::Documents;
use collective_planner::lookups::members_of;
use collective_planner::refusals::refuse_write;
use collective_planner::sites::waiting::puts_for_loss;
use collective_protocols::record::Record;
use collective_store::{DirError, OnDamage, StateDir, StoreError};
use collective_types::identity::{Actor, MemberId};
use collective_types::name::{MemberName, SiteName};
use collective_types::roster::{Member, RecoveryError, Roster, Site};
use collective_types::time::WallTime;

use super::machine::{Host, Machine, Storage};
use super::persist::{self, Restored};
pub use super::state::loss::{can_be_refilled, kept_as_last_resort};

/// A planned recovery.
#[derive(Debug)]
pub struct Recovery {
    /// The roster with which the kept members continue.
    pub roster: Roster,
    /// The records to store for it, on the one member where the recovery is made.
    pub records: Vec<collective_store::StoredRecord>,
    kept: Vec<MemberName>,
    lost: Vec<MemberName>,
    /// The sites that lose all their members.
    lost_sites: Vec<SiteName>,
}

/// Lets some members of a collective continue without the others. It runs on a member whose daemon is stopped.
///
/// `keep` is a noderange over the members that continue, and must include this one. Unless `is_agreed`, nothing is
/// changed, and the refusal lists the members that would be removed.
///
/// # Errors
/// A refusal when the daemon runs, nothing is stored here, the kept members have quorum, or `is_agreed` is missing.
pub fn recover(config: &Config, keep: &str, is_agreed: bool) -> Result<Done, Refusal> {
    let dir = &config.state_dir;
    match fs_err::metadata(dir.join(collective_store::DATABASE_FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let message = format!("no collective found in {}", dir.display());
            return Err(Refusal::new(ErrorCode::NotFound, message, "specify the state directory with --state-dir"));
        }
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            let message = format!("{} is owned by another user", dir.display());
            return Err(Refusal::new(
                ErrorCode::Permission,
                message,
                format!("run it as root: sudo collective recover --keep {keep}"),
            ));
        }
        _ => {}
    }
    // Root does this for the user that runs the daemon.
    let mut home = StateDir::open_for_owner(dir).map_err(|error| unusable(error.into()))?;
    if let Some(done) = repair::repair(&mut home, keep, is_agreed)? {
        return Ok(done);
    }
    recover_in(Box::new(home), Host::default().now().wall, keep, is_agreed)
}

/// Recovers as [`recover`] does, on a given [`Machine`].
///
/// # Errors
/// As [`recover`].
pub fn recover_on(machine: &dyn Machine, config: &Config, keep: &str, is_agreed: bool) -> Result<Done, Refusal> {
    recover_in(machine.home(config).map_err(unusable)?, machine.now().wall, keep, is_agreed)
}

fn recover_in(mut home: Box<dyn Storage>, now: WallTime, keep: &str, is_agreed: bool) -> Result<Done, Refusal> {
    let mut store = home.open_store(OnDamage::Refuse).map_err(unusable)?.store;
    let loaded = store.load().map_err(|error| unusable(error.into()))?;
    let recovery = plan(&mut persist::decode(loaded).map_err(unusable)?, keep, now)?;
    if !is_agreed {
        return Err(recovery.asks_for_consent());
    }
    store.commit(&recovery.records).map_err(|error| unusable(error.into()))?;
    Ok(recovery.done())
}

/// Plans a recovery from a member's stored records. It changes their documents only in memory.
///
/// # Errors
/// A refusal when the recovery is impossible or unnecessary.
pub fn plan(kept: &mut Restored, keep: &str, now: WallTime) -> Result<Recovery, Refusal> {
    let missing = || {
        Refusal::new(
            ErrorCode::NotFound,
            "no collective found in the state directory",
            "to create one: collective init",
        )
    };
    let (Some(me), Some(roster)) = (kept.me, &kept.roster) else { return Err(missing()) };
    if let Some(notice) = &kept.removed {
        let hint = "run the recovery on a current member, then invite this one again; if none is left, start the \
            daemon and save the nodes for a new collective: collective node export --stale";
        return Err(Refusal::new(ErrorCode::Failure, notice.clone(), hint));
    }
    let keep: BTreeSet<_> =
        members_of(roster, keep)?.iter().filter_map(|name| roster.by_name(name)).map(|member| member.id).collect();
    let recovered =
        roster.recovered(me, kept.has_lost_data(), &keep, now).map_err(|error| refuse(&error, roster, &keep))?;
    let mut records = vec![Record::Roster(Box::new(recovered.clone())), Record::Sequence(kept.sequence + 1)];
    records.extend(let_lost_sites_wait(&mut kept.documents, me, roster, &recovered, now)?);
    // The administrator accepts the loss, so this member's data counts as complete.
    if kept.has_lost_data() {
        records.push(Record::Refilled);
    }
    if kept.awaits_first_sync {
        records.push(Record::Synced);
    }
    let (kept, lost): (Vec<_>, Vec<_>) = roster.members().partition(|member| keep.contains(&member.id));
    let names = |members: Vec<&Member>| members.iter().map(|member| member.name.clone()).collect();
    let lost_sites = lost_sites(roster, &recovered).map(|site| site.name.clone()).collect();
    Ok(Recovery {
        lost_sites,
        roster: recovered,
        records: records.into_iter().flat_map(persist::encode).collect(),
        kept: names(kept),
        lost: names(lost),
    })
}

fn lost_sites<'a>(before: &'a Roster, after: &'a Roster) -> impl Iterator<Item = &'a Site> {
    before.sites().iter().filter(|site| after.sites().get(&site.name).is_none())
}

/// Returns the changes that make the nodes of the sites wait which lose all their members in a recovery.
fn let_lost_sites_wait(
    documents: &mut Documents,
    me: MemberId,
    before: &Roster,
    after: &Roster,
    now: WallTime,
) -> Result<Vec<Record>, Refusal> {
    let puts: Vec<_> =
        lost_sites(before, after).flat_map(|site| puts_for_loss(documents.values(), before, site)).collect();
    // Each recovery has a generation of its own, so no other run of this member has this actor.
    let actor = Actor::new(me, after.version.generation.to_be_bytes());
    let written = documents.write(&puts, actor, now).map_err(|error| refuse_write(&error))?;
    Ok(written.changes.into_iter().map(|change| Record::Change { id: change.id, bytes: change.bytes }).collect())
}

impl Recovery {
    /// Returns the refusal that lists the members to be removed, and what must be true of them.
    fn asks_for_consent(&self) -> Refusal {
        let lost = listed(&self.lost);
        let sites: String = self.site_losses().map(|loss| format!("{loss}; ")).collect();
        let message = format!(
            "this permanently removes {lost}, and loses any writes stored only there; {sites}if a removed member is \
             still running, a node could have two managers"
        );
        Refusal::new(ErrorCode::NeedsForce, message, "shut down the removed members, then add --others-are-gone")
    }

    /// Describes what the recovery gives up with each site that loses all its members.
    fn site_losses(&self) -> impl Iterator<Item = String> {
        let describe = |site| format!("site {site} is lost, with all changes that were still waiting for its link");
        self.lost_sites.iter().map(describe)
    }

    fn done(&self) -> Done {
        let (kept, lost) = (listed(&self.kept), listed(&self.lost));
        let message = format!("stored roster {}: kept {kept}, removed {lost}", self.roster.version);
        let invited = self.lost.first().map_or("NAME", MemberName::as_str);
        let others = if self.kept.len() > 1 {
            "; the other surviving members adopt the new member list when they connect"
        } else {
            ""
        };
        let notes = vec![
            format!("now start collectived on this member{others}"),
            format!(
                "a removed member disables itself when it contacts this one; to invite it again: collective \
                 invite {invited}"
            ),
        ];
        let notes = self.site_losses().map(Note::caution).chain(notes.into_iter().map(Note::info)).collect();
        Done { message, notes, ..Done::default() }
    }
}

fn refuse(error: &RecoveryError, roster: &Roster, keep: &BTreeSet<MemberId>) -> Refusal {
    match error {
        RecoveryError::NotKept => Refusal::new(
            ErrorCode::Usage,
            error.to_string(),
            "run the recovery on a surviving member, and list all survivors in --keep",
        ),
        RecoveryError::HaveQuorum { .. } => {
            let gone = roster.members().find(|member| !keep.contains(&member.id));
            let gone = gone.map_or("NAME", |member| member.name.as_str());
            let hint = format!(
                "no recovery is needed: start those members, then remove each lost one: collective delete {gone}; \
                 if one of them has lost data, run the recovery there, and leave out the others that have"
            );
            Refusal::new(ErrorCode::Exists, error.to_string(), hint)
        }
    }
}

/// Explains why a state directory cannot be used.
fn unusable(error: anyhow::Error) -> Refusal {
    let (code, hint) = match (error.downcast_ref::<DirError>(), error.downcast_ref::<StoreError>()) {
        (Some(DirError::InUse { .. }), _) => {
            (ErrorCode::TryAgain, "stop the daemon with systemctl stop collectived, then try again")
        }
        (Some(DirError::ForeignOwner { .. }), _) => (ErrorCode::Permission, "run it as root: sudo collective recover"),
        (_, Some(StoreError::Damaged { .. })) => {
            (ErrorCode::Failure, "nothing was changed; start collectived, which logs the recovery options")
        }
        (_, Some(StoreError::Full { .. })) => {
            (ErrorCode::Failure, "nothing was changed; free disk space, then try again")
        }
        _ => (ErrorCode::Failure, "nothing was changed; check the state directory"),
    };
    Refusal::new(code, format!("{error:#}"), hint)
}

/// Joins names as in a sentence: `a`, `a and b`, `a, b and c`.
fn listed(names: &[MemberName]) -> String {
    let names: Vec<_> = names.iter().map(MemberName::as_str).collect();
    match names.split_last() {
        Some((last, [])) => (*last).to_owned(),
        Some((last, before)) => format!("{} and {last}", before.join(", ")),
        None => "nobody".to_owned(),
    }
}
