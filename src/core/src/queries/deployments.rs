//! Answers the queries of the boot service that depend on the live member.

use collective_api::revision::BOOT_REVISION;
use collective_api::{BootSettings, BootVersion, ProfileKind, Refusal, Standing, TokenText};
use collective_planner::deployment::BootData;
use collective_planner::deployment::name_servers::NameServers;
use collective_planner::deployment::plans::{candidates_with, invalid_ticket};
use collective_planner::deployment::reads::{Served, template_values};
use collective_types::name::{MemberName, NodeName};
use data_encoding::HEXLOWER;

use crate::operations::boot_data;
use crate::view::CoreView;

impl CoreView<'_> {
    pub(crate) fn boot_version(&self) -> BootVersion {
        BootVersion {
            schema: Default::default(),
            member: self.cx.name_of(self.cx.me),
            stale: !self.leases.has_any_seat() || self.cx.stores_nothing(),
            completeness: self.completeness(),
            session: HEXLOWER.encode(&self.cx.session.0),
            version: format!("{}-{}", HEXLOWER.encode(&self.data.documents.root()), self.cx.roster.version),
        }
    }

    /// Returns what a node boots. Only the ticket of a running installation opens an installer's templates.
    pub(crate) fn boot_settings(&self, node: &NodeName, ticket: Option<&TokenText>) -> Result<BootSettings, Refusal> {
        // The node may have arrived without its groups.
        self.completeness().require()?;
        let data = self.boot_data();
        let candidates = self.candidates_with_me(node)?;
        let served = match ticket {
            Some(ticket) => served_for_ticket(data, node, &ticket.0)?,
            None => data.boots(node, |name| data.is_diskless(name)).and_then(|name| served_as(data, node, &name)),
        };
        let stale = self.leases.standing_for(self.cx, data.values.node_id(node)) != Standing::Seated
            || self.cx.stores_nothing();
        let running_boot_id = data.running_boot_id(node);
        let nothing = BootSettings { stale, candidates, running_boot_id, ..BootSettings::default() };
        let Some((mut profile, revision)) = served else { return Ok(nothing) };
        let is_installer = profile.kind == ProfileKind::Install;
        if is_installer && ticket.is_none() {
            profile.templates.clear();
            return Ok(BootSettings { profile: Some(profile), ..nothing });
        }
        // An image gets its password hashes over SSH, and the ticket of a diskless boot proves nothing.
        let with_hashes = is_installer && !profile.is_image();
        let mut values = template_values(data.values, node, &self.data.keyring(self.cx.me), with_hashes);
        if !revision.overlays.is_empty() {
            values.attributes.insert(BOOT_REVISION.to_owned(), revision.to_string());
        }
        let BootSettings { candidates, running_boot_id, .. } = nothing;
        let mut settings = BootSettings { stale, candidates, running_boot_id, profile: Some(profile), ..values };
        NameServers::of(data.values, &self.cx.roster).add_to(&mut settings, data.values, node);
        Ok(settings)
    }
}

/// Returns what a node gets when it boots a profile now.
fn served_as(data: BootData<'_>, node: &NodeName, name: &str) -> Option<Served> {
    let revision = data.revisions().assigned_for(node, name)?;
    // An installer may still report after its deployment has timed out.
    let installer = data.armed_installer(node).or_else(|| data.profile(name));
    let installer = installer.filter(|profile| profile.kind == ProfileKind::Install);
    Some((installer.or_else(|| data.profile_version(name, &revision.version))?, revision))
}

/// Returns what a ticket was issued for, or what the node would get now if that is deleted.
fn served_for_ticket(data: BootData<'_>, node: &NodeName, ticket: &str) -> Result<Option<Served>, Refusal> {
    if let Some(boot) = data.boot_of_ticket(node, ticket) {
        if boot.is_unassigned {
            return Ok(served_as(data, node, &boot.profile));
        }
        let booted =
            data.profile_version(&boot.profile, &boot.version).map(|profile| (profile, boot.booted_revision()));
        return Ok(booted.or_else(|| served_as(data, node, &boot.profile)));
    }
    let record = data.installation_of_ticket(node, ticket).ok_or_else(|| invalid_ticket(node))?;
    Ok(served_as(data, node, &record.profile))
}

impl CoreView<'_> {
    pub(crate) fn boot_data(&self) -> BootData<'_> {
        boot_data(self.cx, self.data)
    }

    /// Returns the candidates of a node, or a refusal if this member is not one of them.
    pub(crate) fn candidates_with_me(&self, node: &NodeName) -> Result<Vec<MemberName>, Refusal> {
        let election = self.ownership.election_snapshot(self.cx, self.data);
        candidates_with(&self.cx.name_of(self.cx.me), &election, self.data.documents.values(), node)
    }
}
