//! Plans a write request again after concurrent writes have arrived, to find what still differs from the request (R14).

use collective_api::{ErrorCode, Refusal, Response};
use collective_db::{Put, RENAMED_FROM, RENAMED_TO, are_same_groups};
use collective_nodes::attributes::{self, GROUPS, Owner};

use crate::data::tracked_writes::WriteIntent;
use crate::queries::lookups::{owner_of, place};
use crate::queries::refusals::refuse_attribute;
use crate::view::CoreView;

impl CoreView<'_> {
    /// Sets values under the new names of nodes and groups that others renamed: what is written already goes there anyway
    /// (`src/core/src/data/replays.rs`). Returns whether there was any.
    pub(crate) fn follow_names(&self, what: &mut WriteIntent, response: &mut Response) -> bool {
        let WriteIntent::Set(owners, _) = what else { return false };
        let ahead = self.data.documents.ahead();
        let mut renamed = Vec::new();
        for owner in owners.iter_mut().filter(|owner| !owner.exists(&ahead)) {
            let Some(new) = self.data.last_name(&ahead, &place(owner)).as_ref().and_then(owner_of) else { continue };
            renamed.push(format!("{owner} is {new} now"));
            *owner = new;
        }
        if let (Response::Done(done), [first, others @ ..]) = (response, &renamed[..]) {
            done.notes.push(format!("{first}{}: renamed by another member at the same moment", and_more(others.len())));
        }
        !renamed.is_empty()
    }

    /// Returns what is not as requested, and the nodes and groups that it is about. Notes those that are gone.
    ///
    /// # Errors
    /// A refusal when all of them are gone: nobody will see what was written.
    pub(crate) fn plan_again(
        &self,
        what: &WriteIntent,
        response: &mut Response,
    ) -> Result<(Vec<Put>, Vec<Owner>), Refusal> {
        let ahead = self.data.documents.ahead();
        let present =
            |owners: &[Owner]| -> Vec<Owner> { owners.iter().filter(|it| it.exists(&ahead)).cloned().collect() };
        let (changes, owners) = match what {
            WriteIntent::Set(owners, assignments) => {
                let there = present(owners);
                let planned = if there.is_empty() { owners } else { &there };
                let changes = attributes::plan(&ahead, planned, assignments);
                note_gone(response, owners, &there);
                (changes, there)
            }
            WriteIntent::Define(owners, assignments) => {
                (attributes::plan_complete(&ahead, owners, assignments), owners.clone())
            }
            WriteIntent::Remove(owners) => {
                let there = present(owners);
                (attributes::plan_remove(&ahead, &there), there)
            }
            WriteIntent::Rename(from, to) if ahead.get(to, RENAMED_FROM).is_some_and(|other| other != from.name()) => {
                let message =
                    format!("written, but another one got the name {} at this moment (indeterminate)", to.name());
                let hint = format!("{from} gets its name back; choose another one then");
                return Err(Refusal::new(ErrorCode::Indeterminate, message, hint));
            }
            WriteIntent::Rename(from, to) => {
                // Of two new names one stays (`src/core/src/data/duplicate_names.rs`). This one is stored until then, and stays if
                // somebody builds on it.
                let names = self.data.documents.values().all(from, RENAMED_TO);
                let Some(name) = names.first().filter(|name| *name != to.name()) else {
                    return Ok((Vec::new(), Vec::new()));
                };
                let message =
                    format!("written, but another member renamed {from} to {name} at this moment (indeterminate)");
                let hint = format!("one name stays, most likely {name}; rename it once more if you want another one");
                return Err(Refusal::new(ErrorCode::Indeterminate, message, hint));
            }
            WriteIntent::Settings(puts) => return Ok((puts.clone(), Vec::new())),
            WriteIntent::Import(_) => return Ok((Vec::new(), Vec::new())),
        };
        // An added group that is there already stays at its place. Each new list would meet those of others again.
        let has_same = |put: &Put| {
            let stored = || ahead.get(&put.entity, GROUPS).unwrap_or_default();
            &*put.attribute == GROUPS && are_same_groups(put.value.as_deref().unwrap_or_default(), stored())
        };
        let changes = changes.map_err(|error| refuse_attribute(&error));
        let changes = changes.map_err(|refusal| if owners.is_empty() { refusal } else { unsure(&refusal) })?;
        let (mut puts, _) = self.puts_of(changes).map_err(|it| unsure(&it))?;
        puts.retain(|put| !has_same(put));
        self.data.seal(self.cx.me, &mut puts).map_err(|refusal| unsure(&refusal))?;
        Ok((puts, owners))
    }
}

/// Returns the answer for a request that is stored, but perhaps hidden by what others wrote.
pub(crate) fn unsure(why: &Refusal) -> Refusal {
    let message = format!("written, but what others wrote may hide it (indeterminate): {}", why.message);
    Refusal::new(ErrorCode::Indeterminate, message, "read the value, then write it again")
}

/// Adds a note about nodes and groups that another member removed meanwhile.
fn note_gone(response: &mut Response, owners: &[Owner], there: &[Owner]) {
    let Response::Done(done) = response else { return };
    let mut gone = owners.iter().filter(|owner| !there.contains(owner));
    if let Some(first) = gone.next() {
        done.notes.push(format!("{first}{}: removed by another member at the same moment", and_more(gone.count())));
    }
}

fn and_more(more: usize) -> String {
    if more > 0 { format!(" and {more} more") } else { String::new() }
}
