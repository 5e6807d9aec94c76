//! A job rolls out one version of its profile and its actions, so that the canary tests what the other nodes get.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use collective_api::{JobSpec, is_same_system};
use collective_db::internal_keys::ACTION_PREFIX;
use collective_db::{Entity, Values};
use data_encoding::HEXLOWER;

use crate::jobs::record::Versions;

/// A profile or action that was replaced after the job was submitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    /// Such as `the profile compute`.
    pub what: String,
    /// Whether it is the operation, and not an action around it.
    pub is_operation: bool,
    /// Whether it is an overlay, and the system is the same.
    pub(crate) is_overlay: bool,
}

impl Versions {
    /// Returns the present versions of the shared actions that a job uses.
    pub(crate) fn of_actions(spec: &JobSpec, values: &Values) -> BTreeMap<String, String> {
        let mut versions = BTreeMap::new();
        for call in [&spec.before, &spec.run, &spec.check, &spec.after].into_iter().flatten() {
            if let Some(text) = values.get(&Entity::Settings, &format!("{ACTION_PREFIX}{}", call.action)) {
                let hash = HEXLOWER.encode(&digest(&SHA256, text.as_bytes()).as_ref()[..8]);
                versions.insert(call.action.clone(), hash);
            }
        }
        versions
    }

    /// Returns whether the job gives its nodes a profile or overlay, pinned or not.
    pub(crate) fn covers(&self, name: &str) -> bool {
        self.parts.contains_key(name) || self.unpinned.contains(name)
    }

    /// Returns what differs in the present versions, the operation first.
    pub fn replacement(&self, present: &Self, spec: &JobSpec) -> Option<Replacement> {
        if let (Some(deployment), Some(own)) = (&spec.deploy, &self.profile)
            && !present.profile.as_ref().is_some_and(|version| is_same_system(version, own))
        {
            return Some(Replacement {
                what: format!("the profile {}", deployment.profile),
                is_operation: true,
                is_overlay: false,
            });
        }
        if let Some((name, _)) = self.parts.iter().find(|(name, own)| present.parts.get(*name) != Some(own)) {
            return Some(Replacement { what: format!("the overlay {name}"), is_operation: true, is_overlay: true });
        }
        let mut calls = [&spec.run, &spec.before, &spec.check, &spec.after].into_iter().flatten();
        let call = calls.find(|call| self.actions.get(&call.action) != present.actions.get(&call.action))?;
        let is_operation = spec.run.as_ref().is_some_and(|run| run.action == call.action);
        Some(Replacement { what: format!("the action {}", call.action), is_operation, is_overlay: false })
    }
}
