//! Plans the writes that grant and revoke rights, from a command or from the roles in a Confluent dump.

use std::collections::BTreeSet;

use collective_api::{ErrorCode, Grantee, Refusal, Right, call};
use collective_db::{Entity, Put};
use collective_import::UserRole;
use collective_nodes::attributes::{EVERYTHING, PRESENT};
use collective_nodes::noderange;
use collective_types::count::count;
use collective_types::name::ATTRIBUTE_NAME_BYTES_MAX;

use crate::audit_text::AuditTarget;
use crate::lookups::nodes_of;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};
use crate::rights::{Grant, all_grants, covered, setting, stored};

/// How many bytes the noderanges of one right may have together.
const NODERANGES_BYTES_MAX: usize = 16 << 10;

impl Audit for call::Grant {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.to).arguments(&self.rights).option("--nodes", self.nodes.as_ref())
    }
}

impl Write for call::Grant {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_grant(&self.to, &self.rights, self.nodes.as_deref())
    }
}

impl Audit for call::Revoke {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.from).arguments(&self.rights).option("--nodes", self.nodes.as_ref())
    }
}

impl Write for call::Revoke {
    /// Plans a revocation: of all rights if none is given, and for all noderanges if none is given.
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { from, rights, .. } = self;
        let nodes = self.nodes.as_deref();

        let held = stored(&planner.values).filter(|(to, _, value)| to == from && !value.is_empty());
        let held: BTreeSet<_> = held.map(|(_, right, _)| right).collect();
        let nodes = nodes.map(str::trim);
        let (mut puts, mut revoked) = (Vec::new(), Vec::new());
        for right in held.iter().filter(|right| rights.is_empty() || rights.contains(right)) {
            let (gone, kept): (Vec<_>, Vec<_>) = planner
                .noderanges(from, right)
                .into_iter()
                .partition(|range| nodes.is_none_or(|nodes| nodes == *range));
            if !gone.is_empty() {
                // A blank value stays, so that importing a dump again does not bring the right back.
                puts.push(Put::setting(setting(from, right), Some(kept.join("\n"))));
                revoked.push(right.clone());
            }
        }
        let place = nodes.map(|nodes| format!(" for {nodes}")).unwrap_or_default();
        let missing = rights.iter().find(|right| !revoked.contains(right));
        if revoked.is_empty() || missing.is_some() {
            let right = missing.map_or_else(|| "no rights".to_owned(), |right| format!("no grant of `{right}`"));
            let all = if held.contains(&Right::All) { ", only `all`, which includes it" } else { "" };
            let message = format!("{from} has {right}{place}{all}; nothing was revoked");
            return Err(Refusal::new(
                ErrorCode::NotFound,
                message,
                "for the rights and noderanges that can be revoked: collective rights",
            ));
        }
        let others = held.iter().filter(|right| !revoked.contains(right));
        let including = others.filter(|other| revoked.iter().any(|right| other.includes(right)));
        let notes = including.map(|other| format!("{from} keeps `{other}`, which includes a revoked right")).collect();
        let message = format!("{from} no longer has {}{place}", listed(&revoked));
        Ok(PlannedWrite { puts, message, notes, ..PlannedWrite::default() })
    }
}

impl Planner {
    /// Plans a grant. Noderanges that were granted before are kept.
    pub(crate) fn plan_grant(
        &self,
        to: &Grantee,
        rights: &[Right],
        nodes: Option<&str>,
    ) -> Result<PlannedWrite, Refusal> {
        let (range, place) = self.check_grant(rights, nodes)?;
        let mut plan = PlannedWrite::default();
        for right in BTreeSet::from_iter(rights) {
            let (name, mut ranges) = (setting(to, right), self.noderanges(to, right));
            if range != EVERYTHING && ranges == [EVERYTHING] {
                let message =
                    format!("{to} already has `{right}` for all nodes; a narrower grant would not restrict it");
                return Err(Refusal::new(
                    ErrorCode::Exists,
                    message,
                    format!("revoke the existing grant first: collective rights revoke {to} {right}"),
                ));
            }
            ranges.retain(|old| *old != range && range != EVERYTHING);
            ranges.push(range);
            let value = ranges.join("\n");
            if name.len() > ATTRIBUTE_NAME_BYTES_MAX || value.len() > NODERANGES_BYTES_MAX {
                return wrong("the name or the noderanges are too long; put the nodes into a group".to_owned());
            }
            if matches!(right, Right::Members | Right::Programs) {
                plan.notes.push(format!("`{right}` is equivalent to full administrator access"));
            }
            plan.puts.push(Put::setting(name, Some(value)));
        }
        Ok(PlannedWrite { message: format!("{to} has {} for {place}", listed(rights)), ..plan })
    }

    /// Checks that rights can be given for a noderange. Returns the noderange to store, and its description for users.
    pub(super) fn check_grant<'a>(
        &self,
        rights: &[Right],
        nodes: Option<&'a str>,
    ) -> Result<(&'a str, String), Refusal> {
        let range = nodes.map_or(EVERYTHING, str::trim);
        if rights.is_empty() {
            return wrong("at least one right is required".to_owned());
        }
        if range.is_empty() || range.contains(char::is_control) {
            return wrong("--nodes must be one noderange".to_owned());
        }
        let mut place = "all nodes".to_owned();
        if range != EVERYTHING {
            if let Some(right) = rights.iter().find(|right| !right.takes_nodes()) {
                return wrong(format!("`{right}` cannot be limited to some nodes; grant it without --nodes"));
            }
            // A noderange may include future nodes, but one that matches nothing is probably a typo.
            let values = &self.values;
            let found = covered(values, range).map(|nodes| nodes.len());
            let found = found.or_else(|_| nodes_of(values, range).map(|nodes| nodes.len()))?;
            place = format!("{range} ({} now)", count(found, "node"));
        }
        Ok((range, place))
    }

    /// Returns what gives Confluent's users and groups the rights of their roles, and a note on each. Those that have
    /// or had rights here are left as they are.
    pub(crate) fn plan_roles(&self, roles: &[UserRole]) -> (Vec<Put>, Vec<String>) {
        let known: BTreeSet<_> = stored(&self.values).map(|(to, ..)| to).collect();
        let (mut puts, mut notes) = (Vec::new(), Vec::new());
        for UserRole { name, is_group, role } in roles {
            let typed = format!("{}:{name}", if *is_group { "group" } else { "user" });
            let rights = match role.as_str() {
                "Administrator" => &[Right::All][..],
                "Operator" => &[Right::Switch, Right::Edit],
                "Monitor" => &[Right::Look],
                _ => &[],
            };
            match typed.parse::<Grantee>() {
                Ok(to) if known.contains(&to) => {
                    notes.push(format!("{to} is skipped: its rights were already configured in this collective"));
                }
                Ok(to) => match self.plan_grant(&to, rights, None) {
                    Ok(plan) => {
                        puts.extend(plan.puts);
                        notes.push(format!("{to} gets {}, for the role {role}", listed(rights)));
                    }
                    Err(_) => notes.push(format!("{to} gets no right for the role {role}")),
                },
                Err(_) => notes.push(format!("{typed} gets no right: the name is not valid")),
            }
        }
        if !puts.is_empty() {
            notes.extend(UserRole::warnings(roles));
            notes.push(
                "undoing the import does not revoke these rights; to revoke them: collective rights revoke WHO"
                    .to_owned(),
            );
        }
        (puts, notes)
    }

    /// Returns a note for each right whose noderange has the name of a node or group that these puts take away.
    pub(crate) fn notes_on_rights(&self, puts: &[Put]) -> Vec<String> {
        let is_end = |put: &&Put| &*put.attribute == PRESENT && put.value.is_none();
        let gone: BTreeSet<_> = puts.iter().filter(is_end).map(|put| put.entity.name()).collect();
        if gone.is_empty() {
            return Vec::new();
        }
        let note = |grant: Grant<'_>, command: &str| {
            let words = noderange::parse(grant.noderange?).ok()?.words();
            let name = words.into_iter().find(|word| gone.contains(word.as_str()))?;
            Some(format!(
                "a right of {} still refers to {name}, and will apply to any future node or group with \
                 that name; see: collective {command}",
                grant.to
            ))
        };
        let mut notes: BTreeSet<_> =
            all_grants(&self.values).into_iter().filter_map(|grant| note(grant, "rights")).collect();
        notes.extend(crate::rights::tokens::all_grants(&self.values).filter_map(|grant| note(grant, "token list")));
        notes.into_iter().collect()
    }

    /// Returns the noderanges for which a right is granted, with what is being saved.
    fn noderanges(&self, to: &Grantee, right: &Right) -> Vec<&str> {
        let value = self.values.get(&Entity::Settings, &setting(to, right));
        value.unwrap_or_default().lines().collect()
    }
}

fn wrong<T>(message: String) -> Result<T, Refusal> {
    Err(Refusal::new(ErrorCode::Usage, message, "collective help rights"))
}

pub(super) fn listed(rights: &[Right]) -> String {
    BTreeSet::from_iter(rights).iter().map(|right| format!("`{right}`")).collect::<Vec<_>>().join(", ")
}
