//! Refuses an import that removes the only login of a BMC which stays in the inventory, as when a node or group has a new
//! name in the file. No file brings such a secret back.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{ErrorCode, ImportReport, Refusal};
use collective_db::{Put, Values};
use collective_nodes::addresses::{Address, AddressReader, Placement, Usage};
use collective_nodes::attributes::{Changed, Origin, Owner, Source, effective, groups_of};
use collective_nodes::schema::bmc_password::{CHANGED, CURRENT, NEXT};
use collective_types::name::{GroupName, NodeName};
use zeroize::Zeroizing;

use crate::lookups::{owner_of, place};
use crate::placement::eligibility::RosterPlacement;
use crate::planner::Planner;
use crate::undo::as_typed;

/// The secrets with which a member logs in to a BMC.
const LOGIN: [&str; 4] = [CURRENT, NEXT, "secret.hardwaremanagementuser", "secret.ipmikg"];
/// Maximum number of nodes and groups that the refusal lists.
const LISTED_MAX: usize = 10;

/// A secret of a node's login that goes with a removed node or group.
struct Loss<'a> {
    node: &'a NodeName,
    attribute: &'static str,
    /// The encrypted value.
    value: &'a str,
    /// The node itself, or the group from which it inherits the secret.
    holder: Owner,
}

/// The stored values before and after an import.
struct Outcome<'a> {
    planner: &'a Planner,
    before: &'a Values,
    after: &'a Changed<'a, Values>,
    /// Whether the file has secrets that a check has left out.
    has_unread_secrets: bool,
}

impl Planner {
    /// Checks the puts of an import, including its removals.
    ///
    /// # Errors
    /// A refusal that names the renames which keep the secrets.
    pub(super) fn check_logins_stay(&self, puts: &[Put], report: &ImportReport) -> Result<(), Refusal> {
        let losses = find_losses(&self.values, report);
        if losses.is_empty() {
            return Ok(());
        }
        let changes =
            puts.iter().filter_map(|put| Some((owner_of(&put.entity)?, &*put.attribute, put.value.as_deref())));
        let after = Changed::new(&self.values, changes);
        let has_unread_secrets = report.secrets_not_compared > 0;
        let outcome = Outcome { planner: self, before: &self.values, after: &after, has_unread_secrets };

        let placement = RosterPlacement::new(&self.roster, &self.values);
        let bmcs = Bmcs::new(&self.values, &after, &placement);
        let mut refused = BTreeMap::new();
        for loss in &losses {
            let heirs = bmcs.heirs_of(loss.node);
            let has_login = heirs.iter().any(|heir| outcome.has_login(heir.node, bmcs.is_unchanged(heir), loss));
            if let Some(heir) = heirs.first()
                && !has_login
            {
                refused.entry(&loss.holder).or_insert_with(|| (loss, outcome.describe(loss, heir.node)));
            }
        }
        refuse(&Vec::from_iter(refused.into_values()))
    }
}

/// The BMCs of the nodes before and after an import.
struct Bmcs<'a> {
    placement: &'a RosterPlacement,
    old: BTreeMap<&'a NodeName, Usage<'a>>,
    new: BTreeMap<&'a NodeName, Usage<'a>>,
    /// The nodes that have each address afterwards.
    users: BTreeMap<Address, Vec<&'a NodeName>>,
    /// The new nodes whose BMCs are named after them.
    namesakes: BTreeMap<NamePattern, Vec<&'a NodeName>>,
}

/// What a new prefix leaves of a BMC's host name that contains the name of its node, as with `bmc={node}-bmc`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct NamePattern {
    /// The host name without that of the node.
    rest: String,
    /// The numbers in the name of the node.
    numbers: Vec<u64>,
}

impl NamePattern {
    fn of(bmc: &Usage<'_>) -> Option<Self> {
        let node = bmc.node.as_str().to_ascii_lowercase();
        let host = bmc.address.to_string().to_ascii_lowercase();
        let (before, after) = host.split_once(&node)?;
        let numbers = node.split(|letter: char| !letter.is_ascii_digit()).filter_map(|digits| digits.parse().ok());
        Some(Self { rest: format!("{before} {after}"), numbers: numbers.collect() })
    }
}

impl<'a> Bmcs<'a> {
    fn new(before: &'a impl Source, after: &'a impl Source, placement: &'a RosterPlacement) -> Self {
        let new = bmcs_of(after, placement);
        let mut users = BTreeMap::<_, Vec<_>>::new();
        let mut namesakes = BTreeMap::<_, Vec<_>>::new();
        for (node, bmc) in &new {
            users.entry(bmc.address.clone()).or_default().push(*node);
            if !before.node_exists(node)
                && let Some(pattern) = NamePattern::of(bmc)
            {
                namesakes.entry(pattern).or_default().push(*node);
            }
        }
        Self { placement, old: bmcs_of(before, placement), new, users, namesakes }
    }

    /// Returns the uses of a stored node's BMC after the import. A node that stays may have a new address for it.
    fn heirs_of(&self, node: &NodeName) -> Vec<&Usage<'a>> {
        let Some(bmc) = self.old.get(node) else { return Vec::new() };
        let mut heirs = Vec::from_iter(self.new.get(node));
        for other in self.users.get(&bmc.address).into_iter().flatten() {
            // Another site or network may use the same address.
            let is_elsewhere = self.placement.owner(other) != self.placement.owner(node)
                || self.old.get(other).is_some_and(|old| bmc.collides_with(old) && !bmc.conflicts_with(old));
            if bmc.collides_with(&self.new[other]) && !is_elsewhere {
                heirs.push(&self.new[other]);
            }
        }

        // Such a host name changes with the node's name, so a new address does not show that the BMC leaves.
        if heirs.is_empty()
            && let Some(namesakes) = NamePattern::of(bmc).and_then(|pattern| self.namesakes.get(&pattern))
        {
            heirs.extend(namesakes.iter().map(|other| &self.new[other]));
        }
        heirs
    }

    /// Returns whether a node had the same BMC before.
    fn is_unchanged(&self, bmc: &Usage<'_>) -> bool {
        self.old.get(bmc.node).is_some_and(|old| old.has_same_target(bmc))
    }
}

fn bmcs_of<'a>(source: &'a impl Source, placement: &'a RosterPlacement) -> BTreeMap<&'a NodeName, Usage<'a>> {
    let reader = AddressReader::new(source, placement);
    source.nodes().filter_map(|node| Some((node, reader.bmc_of(node)?))).collect()
}

impl Outcome<'_> {
    /// Returns whether the heir of a BMC has the secret that is removed, or one that replaces it on purpose.
    fn has_login(&self, heir: &NodeName, had_bmc: bool, loss: &Loss<'_>) -> bool {
        // A password that `bmcpassword` has set can only be replaced by a later one.
        let is_password = matches!(loss.attribute, CURRENT | NEXT) && matches!(loss.holder, Owner::Node(_));
        let is_outdated =
            is_password && self.after.node_attribute(heir, CHANGED) < self.before.node_attribute(loss.node, CHANGED);
        if self.has_unread_secrets && !is_outdated {
            return true;
        }

        let Some((value, holder)) = secret_of(self.after, heir, loss.attribute) else { return false };
        let is_from_file = holder.own(self.before, loss.attribute) != Some(value);
        let is_own = had_bmc && matches!(holder, Owner::Node(_));
        if (is_from_file || is_own) && !is_outdated {
            return true;
        }

        let keys = self.planner.sealer().keyring();
        let open = |sealed| keys.read(loss.attribute, sealed).map(Zeroizing::new);
        open(value).is_some_and(|new| Some(new) == open(loss.value))
    }

    /// Says which secret would be lost, and how to keep it.
    fn describe(&self, Loss { node, attribute, holder, .. }: &Loss<'_>, heir: &NodeName) -> String {
        let copy = || format!("first set it on {heir} or on one of its groups");
        let remedy = match holder {
            Owner::Node(_) if self.before.node_exists(heir) => copy(),
            Owner::Node(_) => format!("run first: collective node rename {node} {heir}"),
            Owner::Group(group) => match self.successor(group, node, heir) {
                Some(new) => format!("run first: collective group rename {group} {new}"),
                None => copy(),
            },
        };
        format!("{heir} needs the {attribute} of {holder}; {remedy}")
    }

    /// Returns the new group that takes the place of a removed one among the groups of a node.
    fn successor(&self, group: &GroupName, node: &NodeName, heir: &NodeName) -> Option<GroupName> {
        let mut removed = groups_of(self.before, node);
        removed.retain(|group| !Owner::Group(group.clone()).exists(self.after));
        let mut new = groups_of(self.after, heir);
        new.retain(|group| !Owner::Group(group.clone()).exists(self.before));

        let position = removed.iter().position(|other| other == group)?;
        new.get(position).or(new.first()).cloned()
    }
}

/// Returns the secrets of logins that the removed nodes and groups hold, for each node that uses them.
fn find_losses<'a>(stored: &'a Values, report: &ImportReport) -> Vec<Loss<'a>> {
    let nodes = report.removed_nodes.iter().cloned().map(Owner::Node);
    let removed = nodes.chain(report.removed_groups.iter().cloned().map(Owner::Group));
    let holders: BTreeSet<_> =
        removed.filter(|owner| LOGIN.iter().any(|attribute| owner.own(stored, attribute).is_some())).collect();
    if holders.is_empty() {
        return Vec::new();
    }

    let mut losses = Vec::new();
    for node in stored.nodes() {
        for attribute in LOGIN {
            let found = secret_of(stored, node, attribute).filter(|(_, holder)| holders.contains(holder));
            losses.extend(found.map(|(value, holder)| Loss { node, attribute, value, holder }));
        }
    }
    losses
}

/// Returns the encrypted value that applies to a node, and who holds it; none if it is empty.
fn secret_of<'a>(source: &'a impl Source, node: &'a NodeName, attribute: &str) -> Option<(&'a str, Owner)> {
    let found = effective(source, node, attribute)?;
    let value = found.filled()?;
    match found.from {
        Origin::Own => Some((value, Owner::Node(node.clone()))),
        Origin::Group(group) => Some((value, Owner::Group(group))),
    }
}

/// Refuses the import if there are any losses. Each comes with its description.
fn refuse(losses: &[(&Loss<'_>, String)]) -> Result<(), Refusal> {
    let Some((first, _)) = losses.first() else { return Ok(()) };
    let mut message = "the import would remove the only login of BMCs that stay in the inventory:".to_owned();
    for (_, line) in losses.iter().take(LISTED_MAX) {
        message += &format!("\n  {line}");
    }
    if losses.len() > LISTED_MAX {
        let more = losses.len() - LISTED_MAX;
        message +=
            &format!("\n  and {more} more; `node rename` also takes a noderange, with a name such as 'cn{{n1}}'");
    }

    let holder = as_typed(&place(&first.holder));
    let hint = format!(
        "nothing was changed; if a secret is obsolete, clear it: collective attrib {holder} -c {}",
        first.attribute
    );
    Err(Refusal::new(ErrorCode::BadData, message, hint))
}
