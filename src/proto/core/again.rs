//! Looks at a request again if other members knew more than this one when it was planned (R14).
//!
//! What is not as requested is written above what this member knows now. Usually that is little or nothing.

use std::collections::BTreeSet;

use crate::nodes::attributes::{self, GROUPS, Owner};
use crate::proto::api::lookups::{owner_of, place};
use crate::proto::api::plans::places;
use crate::proto::api::refusals::refuse_attribute;
use crate::proto::core::Core;
use crate::proto::data::asked::{Asked, Wish};
use crate::proto::data::writes::{NewWrite, OnConfirmed, Outdated};
use crate::proto::document::{Put, RENAMED_FROM, RENAMED_TO, ShardId, are_same_groups};
use crate::proto::event::RequestId;
use crate::proto::request::{ErrorCode, Refusal, Response, Wait};
use crate::proto::time::Instant;

impl Core {
    /// Plans a request again, writes what is missing, and answers it once that is confirmed.
    pub(crate) fn look_again(&mut self, id: RequestId, mut response: Box<Response>, outdated: Outdated) {
        let Outdated { asked, wait, within } = outdated;
        if let Wish::Import(inventory) = asked.what {
            return self.import_again(id, *inventory, response, within);
        }
        let mut what = asked.what;
        let has_new_names = self.follow_names(&mut what, &mut response);
        let (puts, owners) = match self.plan_again(&what, &mut response) {
            Ok(planned) => planned,
            Err(refusal) => return self.cx.reply(id, refusal),
        };
        // No voter has said yet what it knows under the new names.
        let asked = Asked { what, is_again: !has_new_names };
        self.write_again(id, response, (puts, places(&owners)), asked, (wait, self.cx.now.boot + within));
    }

    /// Sets values under the new names of nodes and groups that others renamed: what is written already goes there anyway
    /// (`data/repeats.rs`). Returns whether there was any.
    fn follow_names(&self, what: &mut Wish, response: &mut Response) -> bool {
        let Wish::Set(owners, _) = what else { return false };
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

    /// Writes what was missing, and what was there already in the documents `unchanged`.
    pub(crate) fn write_again(
        &mut self,
        id: RequestId,
        response: Box<Response>,
        (puts, unchanged): (Vec<Put>, BTreeSet<ShardId>),
        asked: Asked,
        (wait, until): (Wait, Instant),
    ) {
        let (asked, within) = (Some(asked), until.since(self.cx.now.boot));
        // The first look may have found nothing to write.
        self.log.describe(id, (&puts, &self.data.documents), "", None);
        let then = OnConfirmed::Reply(id, response);
        let write = NewWrite { puts, unchanged, asked, wait, within, then };
        match self.data.begin_write(&mut self.cx, write) {
            Ok(()) => self.log.on_write(&mut self.cx, id),
            Err(failed) => self.cx.reply(id, unsure(&failed.0)),
        }
    }

    /// Returns what is not as requested, and the nodes and groups that it is about. Notes those that are gone.
    ///
    /// # Errors
    /// A refusal when all of them are gone: nobody will see what was written.
    fn plan_again(&self, what: &Wish, response: &mut Response) -> Result<(Vec<Put>, Vec<Owner>), Refusal> {
        let ahead = self.data.documents.ahead();
        let present =
            |owners: &[Owner]| -> Vec<Owner> { owners.iter().filter(|it| it.exists(&ahead)).cloned().collect() };
        let (changes, owners) = match what {
            Wish::Set(owners, assignments) => {
                let there = present(owners);
                let planned = if there.is_empty() { owners } else { &there };
                let changes = attributes::plan(&ahead, planned, assignments);
                note_gone(response, owners, &there);
                (changes, there)
            }
            Wish::Define(owners, assignments) => {
                (attributes::plan_complete(&ahead, owners, assignments), owners.clone())
            }
            Wish::Remove(owners) => {
                let there = present(owners);
                (attributes::plan_remove(&ahead, &there), there)
            }
            Wish::Rename(from, to) if ahead.get(to, RENAMED_FROM).is_some_and(|other| other != from.name()) => {
                let message =
                    format!("written, but another one got the name {} at this moment (indeterminate)", to.name());
                let hint = format!("{from} gets its name back; choose another one then");
                return Err(Refusal::new(ErrorCode::Indeterminate, message, hint));
            }
            Wish::Rename(from, to) => {
                // Of two new names one stays (`data/second_names.rs`). This one is stored until then, and stays if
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
            Wish::Settings(puts) => return Ok((puts.clone(), Vec::new())),
            Wish::Import(_) => return Ok((Vec::new(), Vec::new())),
        };
        // An added group that is there already stays at its place. Each new list would meet those of others again.
        let has_same = |put: &Put| {
            let stored = || ahead.get(&put.entity, GROUPS).unwrap_or_default();
            &*put.attribute == GROUPS && are_same_groups(put.value.as_deref().unwrap_or_default(), stored())
        };
        let changes = changes.map_err(|error| refuse_attribute(&error));
        let changes = changes.map_err(|refusal| if owners.is_empty() { refusal } else { unsure(&refusal) })?;
        let (mut puts, _) = self.parts().puts_of(changes).map_err(|it| unsure(&it))?;
        puts.retain(|put| !has_same(put));
        self.data.seal(self.cx.me, &mut puts).map_err(|refusal| unsure(&refusal))?;
        Ok((puts, owners))
    }
}

/// Returns the answer for a request that is stored, but perhaps hidden by what others wrote.
fn unsure(why: &Refusal) -> Refusal {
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
