//! Retries a write request when voters report concurrent changes that were unknown when it was planned (R14).
//!
//! Any value that differs from the request is written again, superseding those changes. Usually few or none do.

use std::collections::BTreeSet;

use collective_api::{Response, Wait};
use collective_db::{Put, ShardId};
use collective_types::time::Instant;

use crate::core::Core;
use crate::data::tracked_writes::{TrackedWrite, WriteIntent};
use crate::data::writes::{NewWrite, OnConfirmed, Outdated};
use crate::event::RequestId;
use crate::queries::plans::places;
use crate::queries::plans::replan::unsure;

impl Core {
    /// Plans a request again, writes what is missing, and answers it once that is confirmed.
    pub(crate) fn replan(&mut self, id: RequestId, mut response: Box<Response>, outdated: Outdated) {
        let Outdated { asked, wait, within } = outdated;
        if let WriteIntent::Import(inventory) = asked.what {
            return self.import_again(id, *inventory, response, within);
        }
        let mut what = asked.what;
        let has_new_names = self.parts().follow_names(&mut what, &mut response);
        let (puts, owners) = match self.parts().plan_again(&what, &mut response) {
            Ok(planned) => planned,
            Err(refusal) => return self.cx.reply(id, refusal),
        };
        // No voter has said yet what it knows under the new names.
        let asked = TrackedWrite { what, is_again: !has_new_names };
        self.write_again(id, response, (puts, places(&owners)), asked, (wait, self.cx.now.boot + within));
    }

    /// Writes what was missing, and what was there already in the documents `unchanged`.
    pub(crate) fn write_again(
        &mut self,
        id: RequestId,
        response: Box<Response>,
        (puts, unchanged): (Vec<Put>, BTreeSet<ShardId>),
        asked: TrackedWrite,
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
}
