//! Reports the exclusions of a typed noderange that match no node, before the command prompts or acts.

use collective_api::{ErrorCode, Request, call};
use collective_nodes::noderange::exclusions::{may_exclude, may_exclude_by_attribute};

use super::{ADVANCE_TIMEOUT, Context, Failure};

impl Context<'_, '_> {
    /// Checks the noderange of a request, if it is on the command line and was not checked yet.
    pub(super) fn check_typed_noderange(&mut self, request: &Request) -> Result<(), Failure> {
        let Some(noderange) = request.noderange() else { return Ok(()) };
        let is_typed =
            |word: &String| word == noderange || word.split_once('=').is_some_and(|(_, value)| value == noderange);
        if self.checked_noderanges.contains(noderange) || !self.typed.iter().any(is_typed) {
            return Ok(());
        }
        // The notes of a write report dynamic groups, so most writes need no second request.
        if request.is_write() && !may_exclude(noderange) && !self.quiet {
            return Ok(());
        }
        self.check_exclusions(noderange, request.previewed().is_write())
    }

    /// Fails if the daemon would refuse a change of this noderange because of an exclusion. A command that expands the
    /// noderange itself must call this, because the daemon then sees only names.
    pub(crate) fn guard_change(&mut self, noderange: &str) -> Result<(), Failure> {
        if may_exclude_by_attribute(noderange) { self.check_exclusions(noderange, true) } else { Ok(()) }
    }

    /// Prints the warnings about a noderange.
    pub(crate) fn check_exclusions(&mut self, noderange: &str, for_change: bool) -> Result<(), Failure> {
        match self.call(call::CheckExclusions { nodes: noderange.to_owned(), for_change }, ADVANCE_TIMEOUT) {
            Ok(done) => done.notes.iter().try_for_each(|warning| self.warn(warning))?,
            Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::VersionMismatch => {
                if may_exclude_by_attribute(noderange) {
                    self.warn("! this member runs an older release, which does not report mistyped exclusions")?;
                }
            }
            // The request itself reports the error, or does not depend on the check.
            Err(Failure::Refused(refusal))
                if self.is_relayed() || (refusal.code != ErrorCode::Unreachable && !may_exclude(noderange)) => {}
            Err(failure) => return Err(failure),
        }
        self.checked_noderanges.insert(noderange.to_owned());
        Ok(())
    }
}
