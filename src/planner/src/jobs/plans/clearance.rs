//! Decides whether a job may start steps on nodes: its owner has the rights, and no other job has them in progress.

use collective_api::{ActionResult, ErrorCode, Ran, Refusal, Response, TOKEN_USER_PREFIX};
use collective_types::name::NodeName;

use crate::jobs::holds::held_nodes;
use crate::jobs::plans::waits_for_other_jobs;
use crate::jobs::record::{Definition, JobName};
use crate::jobs::steps::requests_of;
use crate::lookups::fold;
use crate::planner::Planner;
use crate::rights::needs::check_rights;
use crate::rights::tokens;

impl Planner {
    /// Returns a result for each of the nodes with these IDs that is not cleared.
    pub(crate) fn clear_job_nodes(&self, name: &JobName, definition: &Definition, ids: Vec<NodeName>) -> Response {
        let has_all_rights = self.check_job_rights(definition, &ids).is_ok();
        let held = held_nodes(&self.values, self.roster.version.generation, Some(name));
        let code = if waits_for_other_jobs(&definition.spec) { ErrorCode::NodeBusy } else { ErrorCode::NeedsForce };
        let mut ran = Ran::default();
        for id in ids {
            let mut objection = None;
            if !has_all_rights {
                objection = self.check_job_rights(definition, std::slice::from_ref(&id)).err();
                objection.iter_mut().for_each(|refusal| refusal.code = ErrorCode::Permission);
            }
            if objection.is_none()
                && let Some(node) = self.values.node_name(&id)
            {
                let why = self.boot_data().why_consent_ended(name, &definition.spec, node);
                objection = why.map(|why| Refusal::new(ErrorCode::Withdrawn, why, "deploy it again"));
            }
            if objection.is_none() {
                let hold = held.get(&id).filter(|hold| !definition.spec.anyway || hold.is_firmware_update);
                objection = hold.map(|hold| Refusal { code, ..hold.refusal() });
            }
            ran.results.extend(objection.map(|refusal| ActionResult::not_run(id, None, refusal)));
        }
        Response::Ran(ran)
    }

    /// Refuses to deploy nodes of which a job has one in progress.
    pub(crate) fn refuse_held(&self, nodes: &[NodeName]) -> Result<(), Refusal> {
        let held = held_nodes(&self.values, self.roster.version.generation, None);
        for node in nodes {
            if let Some(job) = held.get(self.values.node_id(node)) {
                let message = format!("nothing was deployed: {node} is in progress in {}", job.reservation.reason);
                return Err(Refusal { message, ..job.refusal() });
            }
        }
        Ok(())
    }

    /// Checks that the owner of a job still has the rights for all its steps, on the nodes with these IDs.
    fn check_job_rights(&self, definition: &Definition, ids: &[NodeName]) -> Result<(), Refusal> {
        if let Some(token) = definition.owner.strip_prefix(TOKEN_USER_PREFIX)
            && !tokens::is_valid(&self.values, &definition.owner, self.now)
        {
            let message = format!("the API token {token} was revoked or has expired");
            return Err(Refusal::new(ErrorCode::Permission, message, ""));
        }
        let Some(person) = &definition.limited_by else { return Ok(()) };
        let names: Vec<_> = ids.iter().filter_map(|id| self.values.node_name(id)).cloned().collect();
        if names.is_empty() {
            return Ok(());
        }
        let requests = requests_of(&definition.spec, &fold(&names));
        requests.iter().try_for_each(|request| check_rights(&self.values, person, request))
    }
}
