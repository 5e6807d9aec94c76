//! Reads nodes and groups for their HTTP resources: one by its name or ID, or a page.

use std::collections::BTreeSet;

use collective_api::{
    FoundResources, RESOURCE_ID_PREFIX, Refusal, Request, Resource, ResourceSelection, ResourceVersion, Standing,
    internal,
};
use collective_db::Precondition;
use collective_nodes::attributes::derived::may_be_derived;
use collective_nodes::attributes::{EVERYTHING, GROUPS, Owner, listed};
use collective_nodes::expression::Expression;
use collective_nodes::{schema, secrets};
use collective_types::name::{GroupName, NodeName};

use crate::attributes::reader::AttributeReader;
use crate::lookups::snapshot::{Chosen, ReadSnapshot};
use crate::lookups::{owner_name, owner_of, place};
use crate::requests::Query;

/// A page ends early once its names and values have this many bytes, so that large values cannot exhaust the memory.
const PAGE_BYTES_MAX: usize = 1 << 20;

impl Query for internal::Resources {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let Self { ref selection, effective, .. } = *self;
        let request = &self.clone().into();

        match selection {
            ResourceSelection::Name(owner) => {
                snapshot.one_resource(request, owner, owner.exists(&snapshot.values), effective)
            }
            ResourceSelection::Id(id) => match snapshot.owner_with_id(id) {
                Some(owner) => snapshot.one_resource(request, &owner, true, effective),
                None => snapshot.one_resource(request, id, false, effective),
            },
            ResourceSelection::Nodes { range, after, limit } => {
                let nodes = snapshot.nodes_after(range.as_deref(), after.as_ref(), limit + 1)?;
                let on_page = &nodes[..nodes.len().min(*limit)];
                let stale = snapshot.is_selection_stale(range.as_deref(), on_page);
                snapshot.check_served(request, on_page)?;
                // A site may have defined a node that belongs on this page.
                let concerns_site =
                    snapshot.election.roster.sites().iter().any(|site| snapshot.is_connected(&site.name));
                let page = snapshot.page(nodes.into_iter().map(Owner::Node).collect(), *limit, effective)?;
                Ok(FoundResources { stale, concerns_site, ..page })
            }
            ResourceSelection::Groups { after, limit } => {
                let all: BTreeSet<_> = snapshot.values.groups().cloned().chain(GroupName::new(EVERYTHING)).collect();
                let rest = all.into_iter().filter(|group| Some(group) > after.as_ref());
                let page = snapshot.page(rest.take(limit + 1).map(Owner::Group).collect(), *limit, false)?;
                Ok(FoundResources { stale: snapshot.standing != Standing::Seated, ..page })
            }
        }
    }
}

impl ReadSnapshot {
    fn one_resource(
        &self,
        request: &Request,
        owner: &Owner,
        exists: bool,
        effective: bool,
    ) -> Result<FoundResources, Refusal> {
        let mut found = FoundResources { stale: self.standing != Standing::Seated, ..FoundResources::default() };
        if let Owner::Node(node) = owner {
            self.check_served(request, std::slice::from_ref(node))?;
            found.stale = self.standing_for(node) != Standing::Seated;
            found.concerns_site = self.site_of(node).is_some_and(|site| self.is_connected(site));
        }
        if exists {
            let entity = place(owner);
            found.items = self.page(vec![owner.clone()], 1, effective)?.items;
            found.version = Some(ResourceVersion {
                owner: owner.clone(),
                digest: Precondition::digest_of_attributes(&self.values, &entity),
                if_unchanged: Precondition::text_for(&self.values, &entity),
                if_same_name: Precondition::text_for_name(&self.values, &entity),
            });
        }
        Ok(found)
    }

    fn owner_with_id(&self, id: &Owner) -> Option<Owner> {
        let id = place(id);
        let named = self.values.name(&id);
        // The last name of a removed entity may be that of another one.
        owner_of(&named).filter(|owner| owner.exists(&self.values) && self.values.id(&named) == id)
    }

    /// Returns the first nodes after a name, in natural order. Without a noderange, it reads no other nodes.
    fn nodes_after(
        &self,
        range: Option<&str>,
        after: Option<&NodeName>,
        limit: usize,
    ) -> Result<Vec<NodeName>, Refusal> {
        let Some(range) = range else { return Ok(self.values.nodes_after(after).take(limit).cloned().collect()) };
        let nodes = self.values.sorted_selection(range, || self.nodes_or_all(Some(range)))?;
        let start = nodes.partition_point(|node| Some(node) <= after);
        Ok(nodes[start..].iter().take(limit).cloned().collect())
    }

    /// Returns as many of these nodes or groups as fit on a page.
    fn page(&self, owners: Vec<Owner>, limit: usize, effective: bool) -> Result<FoundResources, Refusal> {
        let all = Chosen::new(&[], false)?;
        let mut reader = AttributeReader::new(self, &all);
        let mut items = Vec::new();
        let mut bytes = 0;
        for owner in owners.iter().take(limit) {
            let mut item = self.resource(owner);
            if effective && matches!(owner, Owner::Node(_)) {
                item.effective = Some(reader.read(owner).attributes);
            }
            bytes += text_bytes(&item);
            items.push(item);
            if bytes >= PAGE_BYTES_MAX {
                break;
            }
        }
        Ok(FoundResources { has_more: items.len() < owners.len(), items, ..FoundResources::default() })
    }

    fn resource(&self, owner: &Owner) -> Resource {
        let id = format!("{RESOURCE_ID_PREFIX}{}", self.values.id(&place(owner)).name());
        let stale = self.standing != Standing::Seated;
        let mut resource = Resource { id, name: owner_name(owner), stale, ..Resource::default() };
        for (name, text) in
            owner.all_own(&self.values).filter(|(name, _)| !schema::is_internal(name) && *name != GROUPS)
        {
            match literal_text(name, text) {
                Some(literal) => resource.attributes.insert(name.to_owned(), literal),
                None => resource.expressions.insert(name.to_owned(), text.to_owned()),
            };
        }
        if let Owner::Node(node) = owner {
            resource.groups = Some(listed(owner.own(&self.values, GROUPS).unwrap_or_default()));
            resource.stale = self.standing_for(node) != Standing::Seated;
        }
        resource
    }
}

/// Returns the text that a stored value stands for, with a secret hidden; none if it is computed for each node.
fn literal_text(attribute: &str, stored: &str) -> Option<String> {
    if may_be_derived(attribute)
        && let Ok(Some(expression)) = Expression::parse(stored)
    {
        return expression.text();
    }
    Some(secrets::shown(attribute, stored).to_owned())
}

fn text_bytes(resource: &Resource) -> usize {
    let own = resource.attributes.iter().chain(&resource.expressions).map(|(name, text)| name.len() + text.len());
    let effective = resource.effective.iter().flatten().map(|(name, found)| {
        name.as_str().len() + found.value.iter().chain(&found.expression).map(String::len).sum::<usize>()
    });
    own.chain(effective).sum()
}
