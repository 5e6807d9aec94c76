//! The handlers of the requests that the view of the core answers at once.

use collective_api::{Refusal, Response, SecretKeys, TokenText, call};
use collective_planner::planning::Resolved;

use crate::view::CoreView;

/// A request that reads the state of the member, and takes no time.
pub(crate) trait Lookup {
    /// Answers the request. `resolved` is what its noderange selects.
    fn look_up(&self, view: &CoreView<'_>, resolved: &Resolved) -> Result<Response, Refusal>;
}

impl Lookup for call::Show {
    fn look_up(&self, view: &CoreView<'_>, _: &Resolved) -> Result<Response, Refusal> {
        Ok(Response::Show(view.show()))
    }
}

impl Lookup for call::Status {
    fn look_up(&self, view: &CoreView<'_>, _: &Resolved) -> Result<Response, Refusal> {
        Ok(Response::Status(Box::new(view.status())))
    }
}

impl Lookup for call::Members {
    fn look_up(&self, view: &CoreView<'_>, resolved: &Resolved) -> Result<Response, Refusal> {
        Ok(Response::Members(view.members(resolved.members())))
    }
}

impl Lookup for call::View {
    fn look_up(&self, view: &CoreView<'_>, _: &Resolved) -> Result<Response, Refusal> {
        Ok(Response::View(view.reachability()))
    }
}

impl Lookup for call::Quorum {
    fn look_up(&self, view: &CoreView<'_>, resolved: &Resolved) -> Result<Response, Refusal> {
        Ok(Response::Quorum(view.quorum_report(resolved.members().unwrap_or_default())))
    }
}

impl Lookup for call::Events {
    fn look_up(&self, view: &CoreView<'_>, _: &Resolved) -> Result<Response, Refusal> {
        Ok(Response::Events(view.events(self.after, &self.kinds, self.limit)))
    }
}

impl Lookup for call::Init {
    fn look_up(&self, view: &CoreView<'_>, _: &Resolved) -> Result<Response, Refusal> {
        Ok(view.initialised(self.name.as_ref()))
    }
}

impl Lookup for call::Invites {
    fn look_up(&self, view: &CoreView<'_>, _: &Resolved) -> Result<Response, Refusal> {
        Ok(Response::Invites(view.membership.pending_invites(view.cx, view.data)))
    }
}

impl Lookup for call::Voters {
    fn look_up(&self, view: &CoreView<'_>, _: &Resolved) -> Result<Response, Refusal> {
        Ok(view.voters_report())
    }
}

impl Lookup for call::VoterSettings {
    fn look_up(&self, view: &CoreView<'_>, _: &Resolved) -> Result<Response, Refusal> {
        Ok(view.voter_settings().into())
    }
}

impl Lookup for call::May {
    fn look_up(&self, _: &CoreView<'_>, _: &Resolved) -> Result<Response, Refusal> {
        // A denied request has already failed the check of its rights.
        Ok(Response::done("permission granted"))
    }
}

impl Lookup for call::SecretKeys {
    fn look_up(&self, view: &CoreView<'_>, _: &Resolved) -> Result<Response, Refusal> {
        let keys = view.data.keyring(view.cx.me).to_texts().into_iter().map(TokenText).collect();
        Ok(Response::SecretKeys(SecretKeys { schema: Default::default(), keys }))
    }
}

impl Lookup for call::Retention {
    fn look_up(&self, view: &CoreView<'_>, _: &Resolved) -> Result<Response, Refusal> {
        Ok(collective_planner::retention::report(view.data.documents.values()))
    }
}

impl Lookup for call::BootVersion {
    fn look_up(&self, view: &CoreView<'_>, _: &Resolved) -> Result<Response, Refusal> {
        Ok(Response::BootVersion(view.boot_version()))
    }
}
