//! Applies the rights of a user to requests that the live member answers.

use collective_api::{Person, Refusal, Request, Right, call};
use collective_planner::rights::Held;
use collective_planner::rights::needs::{check_rights, has_right};
use collective_planner::rights::read_filter::ReadFilter;

use crate::view::CoreView;

impl CoreView<'_> {
    /// Checks that a user who is not an administrator may send a request. This takes long for a large noderange, so the
    /// daemon uses `Stored::check_rights` outside the event loop.
    ///
    /// # Errors
    /// A refusal that names the missing right, or what is wrong with the noderange.
    pub fn check_rights(&self, person: &Person, request: &Request) -> Result<(), Refusal> {
        check_rights(self.data.documents.values(), person, request)
    }

    /// Checks that a user may read the results of an action that another user started.
    pub(crate) fn check_foreign_output(&self, person: &Person) -> Result<(), Refusal> {
        Held::by(person, self.data.documents.values()).check_everywhere(&Right::All, "read the output of other users")
    }

    /// Returns whether a person has a right for all nodes.
    pub fn has_right(&self, person: &Person, right: &Right) -> bool {
        has_right(self.data.documents.values(), person, right)
    }
}

impl CoreView<'_> {
    /// Returns the filter for the response to a request; `None` if that needs no filtering.
    pub fn read_filter(&self, person: &Person, request: &Request) -> Option<ReadFilter> {
        if let Request::At(call::At { call: question, .. }) = request {
            return self.read_filter(person, question);
        }
        request.is_filtered().then(|| ReadFilter {
            addresses: self.data.caches.addresses.clone(),
            person: person.clone(),
            values: self.data.documents.values().clone(),
            placement: self.placement(),
            request: request.clone(),
        })
    }
}
