//! Authorizes requests. Each request names the right that it requires, in the terms of [`User`]. `review.rs` also
//! checks the resulting changes.

use collective_api::dispatch::{Visit, Visitor, kind};
use collective_api::{BOOT_USER, Permission, Person, Refusal, Request, Right, call};
use collective_db::Values;
use collective_nodes::attributes;
use collective_types::name::NodeName;

use crate::jobs::record::{JobName, StoredJob};
use crate::jobs::steps::requests_of;
use crate::lookups::{fold, nodes_of};
use crate::requests::Authorize;
use crate::rights::{Held, private_files};
use crate::stored_values::Stored;

impl Stored {
    /// Like `CoreView::check_rights`, on this snapshot.
    ///
    /// # Errors
    /// A refusal that names the missing right, or what is wrong with the noderange.
    pub fn check_rights(&self, person: &Person, request: &Request) -> Result<(), Refusal> {
        check_rights(&self.values, person, request)
    }
}

pub fn check_rights(values: &Values, person: &Person, request: &Request) -> Result<(), Refusal> {
    Held::by(person, values).check_request(values, request)
}

/// Checks that a user may give these nodes another manager.
pub(crate) fn check_may_move(values: &Values, person: &Person, nodes: &[NodeName]) -> Result<(), Refusal> {
    Held::by(person, values).check_nodes(values, &Right::Edit, "move", nodes)
}

/// Returns whether a user has a right for all nodes.
pub fn has_right(values: &Values, person: &Person, right: &Right) -> bool {
    Held::by(person, values).has_everywhere(right)
}

/// Returns whether a user may edit all nodes, and has no right that depends on the values of nodes.
pub fn edits_unconditionally(values: &Values, person: &Person) -> bool {
    let held = Held::by(person, values);
    held.has_everywhere(&Right::Edit) && held.grants.iter().all(|grant| held.has_everywhere(&grant.right))
}

impl Held<'_> {
    fn check_request(&self, values: &Values, request: &Request) -> Result<(), Refusal> {
        request.visit(User { held: self, values, request })
    }

    /// Returns whether the user has the rights for all steps of a stored job, on all of its nodes.
    pub(super) fn could_submit(&self, values: &Values, id: &str) -> bool {
        let Some(name) = JobName::find(values, id) else { return false };
        let Some(definition) = name.definition(values) else { return false };
        let job = StoredJob::new(name, definition);
        let targets = job.targets(values).unwrap_or_default();
        let nodes: Vec<_> = targets.iter().filter_map(|target| values.node_name(&target.0)).cloned().collect();
        !nodes.is_empty()
            && requests_of(&job.definition.spec, &fold(&nodes))
                .iter()
                .all(|step| self.check_request(values, step).is_ok())
    }
}

/// A user who is not an administrator, and has sent a request. In all checks, `what` completes "may not ...".
pub(crate) struct User<'a> {
    held: &'a Held<'a>,
    pub(crate) values: &'a Values,
    request: &'a Request,
}

impl User<'_> {
    pub(crate) fn name(&self) -> &str {
        &self.held.person.user
    }

    pub(crate) fn is_boot_service(&self) -> bool {
        self.name() == BOOT_USER
    }

    pub(crate) fn has_everywhere(&self, right: &Right) -> bool {
        self.held.has_everywhere(right)
    }

    /// Returns one of the noderanges to which a right is limited.
    pub(crate) fn range_of(&self, right: &Right) -> Option<&str> {
        self.held.giving(right).find_map(|grant| grant.noderange)
    }

    /// Returns whether the user has the rights for all steps of a stored job.
    pub(crate) fn could_submit(&self, job: &str) -> bool {
        self.held.could_submit(self.values, job)
    }

    /// Checks a right for the nodes of a noderange.
    pub(crate) fn on(&self, right: Right, what: &str, nodes: &str) -> Result<(), Refusal> {
        self.held.check_range(self.values, &right, what, nodes)
    }

    /// Checks a right for each of these nodes.
    pub(crate) fn on_each<'n>(
        &self,
        right: Right,
        what: &str,
        nodes: impl IntoIterator<Item = &'n NodeName>,
    ) -> Result<(), Refusal> {
        self.held.check_nodes(self.values, &right, what, nodes)
    }

    /// Checks a right for all nodes.
    pub(crate) fn everywhere(&self, right: Right, what: &str) -> Result<(), Refusal> {
        self.held.check_everywhere(&right, what)
    }

    /// Checks a right for any node.
    pub(crate) fn somewhere(&self, right: Right, what: &str) -> Result<(), Refusal> {
        self.held.check_somewhere(&right, what)
    }

    /// Checks the right for a permission of the table of requests.
    pub(crate) fn check(&self, permission: Permission) -> Result<(), Refusal> {
        match permission {
            Permission::Boot | Permission::Report if self.is_boot_service() => Ok(()),
            Permission::All | Permission::Boot => {
                self.everywhere(Right::All, &format!("send `{}`", self.request.kind()))
            }

            Permission::Members => self.everywhere(Right::Members, "administer members"),
            Permission::Ping => self.somewhere(Right::Look, "query members"),
            Permission::Retention => self.everywhere(Right::Members, "change the retention"),
            Permission::Rights => self.everywhere(Right::All, "change rights"),
            Permission::Tokens => self.somewhere(Right::Look, "use API tokens"),

            Permission::Actions => self.somewhere(Right::Look, "use actions"),
            Permission::Programs => self.everywhere(Right::Programs, "read or change shared actions and hooks"),
            Permission::Runs => self.somewhere(Right::Look, "see running actions"),
            Permission::AllRuns => self.everywhere(Right::Look, "see the actions on all nodes"),
            Permission::Jobs => self.somewhere(Right::Look, "list jobs"),

            Permission::Groups => self.everywhere(Right::Edit, "remove or rename groups"),
            // The review decides by the values and settings that would change.
            Permission::Undo => self.somewhere(Right::Edit, "undo changes"),
            Permission::Settings => self.somewhere(Right::Edit, "restore settings"),

            Permission::Secrets => self.everywhere(Right::Secrets, "read secrets"),
            Permission::Database => self.everywhere(Right::Secrets, "copy the database"),
            Permission::AuditLog => self.everywhere(Right::Secrets, "copy the audit log"),

            Permission::Profiles => self.everywhere(Right::Programs, "change OS profiles"),
            Permission::HostKeys => self.everywhere(Right::Secrets, "trust host keys"),
            Permission::Private => self.everywhere(Right::Secrets, "give private files to nodes"),

            Permission::Sightings => self.somewhere(Right::Look, "list discovered machines"),
            Permission::Scan => self.everywhere(Right::Edit, "scan for machines"),
            // A reported address decides where a BMC password is sent.
            Permission::Report => self.everywhere(Right::Secrets, "report machines"),
        }
    }

    /// Checks the right for another request, which this one contains or leads to.
    pub(crate) fn may_send(&self, request: &Request) -> Result<(), Refusal> {
        self.held.check_request(self.values, request)
    }

    /// Checks `look` for the history or the audit log of a noderange.
    pub(crate) fn may_read_past(&self, what: &str, range: &str) -> Result<(), Refusal> {
        self.on(Right::Look, what, range)?;
        // If the noderange selects no node now, the records can only be those of other nodes.
        if !self.has_everywhere(&Right::Look) && nodes_of(self.values, range)?.is_empty() {
            return self.everywhere(Right::Look, &format!("{what} {range}, which has no nodes"));
        }
        Ok(())
    }

    /// Checks the definition of a node or group. The review decides whether the user's rights cover the new one.
    pub(crate) fn may_define(&self, assignments: &[String]) -> Result<(), Refusal> {
        self.somewhere(Right::Edit, "define nodes and groups")?;
        self.may_assign(assignments)
    }

    /// Checks assignments that may set a secret. Even one that changes nothing would confirm a guessed secret.
    pub(crate) fn may_assign(&self, assignments: &[String]) -> Result<(), Refusal> {
        if assignments.iter().any(|text| attributes::sets_secret(text)) { self.may_set_secrets() } else { Ok(()) }
    }

    pub(crate) fn may_set_secrets(&self) -> Result<(), Refusal> {
        self.everywhere(Right::Secrets, "set secrets")
    }

    /// Checks that the private files of a profile may reach the nodes that the user deploys.
    pub(crate) fn may_deploy_private_files(&self, profile: &str) -> Result<(), Refusal> {
        // The plan reports a profile that does not exist.
        if !private_files::exists(self.values, profile) {
            return Ok(());
        }
        private_files::check(self.held, self.values, &Right::Deploy, profile)
    }
}

impl Visitor for User<'_> {
    type Output = Result<(), Refusal>;
}

impl<C, Handler, Effect> Visit<C, Handler, kind::Fixed, Effect> for User<'_> {
    fn visit(self, _: &C) -> Result<(), Refusal> {
        self.request.permission().map_or(Ok(()), |permission| self.check(permission))
    }
}

impl<C: Authorize, Handler, Effect> Visit<C, Handler, kind::Checked, Effect> for User<'_> {
    fn visit(self, call: &C) -> Result<(), Refusal> {
        call.authorize(&self)
    }
}

impl Authorize for call::At {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.may_send(&self.call)
    }
}

impl Authorize for call::May {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.may_send(&self.question)
    }
}

impl Authorize for call::Preview {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.may_send(&self.question)
    }
}
