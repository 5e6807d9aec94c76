//! Checks the requests that add and change a site, and describes their effect (R20).

use std::collections::{BTreeMap, BTreeSet};

use collective_api::text::shell_word;
use collective_api::{Done, ErrorCode, Note, Notes, Question, Refusal, Request, Response, Topic, call};
use collective_db::Entity;
use collective_nodes::attributes::{self, Source};
use collective_nodes::noderange;
use collective_types::identity::MemberId;
use collective_types::name::{GroupName, NodeName, SiteName};
use collective_types::roster::{Change, Roster, Site, SitePhase};

use crate::audit_text::AuditTarget;
use crate::lookups::{members_of, nodes_of, some_of};
use crate::planner::Planner;
use crate::planning::{Plan, Resolved, SiteGoal};
use crate::refusals::{refuse_change, refuse_range};
use crate::requests::{Audit, NextStep};
use crate::sites::UnreachableSite;

/// The word that selects all nodes, like the group `everything`.
const ALL: &str = "all";
const NAME_THE_NODES: &str = "name the nodes, such as 'fra[001-200]'; they need not be defined yet";

impl Audit for call::AddSite {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.site).option("--members", Some(&self.members)).option("--nodes", Some(&self.nodes))
    }
}

impl NextStep for call::AddSite {
    fn next_step(&self, planner: &Planner, request: &Request) -> Result<Plan, Refusal> {
        let members = planner.site_members(&self.members, None)?;
        let site = planner.new_site(&self.site, members, planner.site_nodes(&self.nodes)?);
        let done = planner.check_site(&site, &Change::AddSite { site: site.clone() }, request)?;
        Ok(site_step(request, SiteGoal::Add(site), done))
    }
}

impl Audit for call::ChangeSite {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.site).option("--members", self.members.as_ref()).option("--nodes", self.nodes.as_ref())
    }
}

impl NextStep for call::ChangeSite {
    fn next_step(&self, planner: &Planner, request: &Request) -> Result<Plan, Refusal> {
        let present = planner.roster.sites().get(&self.site).ok_or_else(|| site_not_found(&self.site))?;
        if let Some(unreachable) = planner.sites.unreachable.get(&self.site) {
            return Err(cannot_hand_back(unreachable));
        }

        let members = match &self.members {
            Some(members) => planner.site_members(members, Some(present))?,
            None => present.members.clone(),
        };
        let nodes = match &self.nodes {
            Some(nodes) => planner.site_nodes(nodes)?,
            None => present.nodes.clone(),
        };

        let site = planner.new_site(&self.site, members, nodes);
        let done = planner.check_site(&site, &Change::ChangeSite { site: site.clone() }, request)?;
        Ok(site_step(request, SiteGoal::Change(site), done))
    }
}

impl Planner {
    fn new_site(&self, name: &SiteName, members: BTreeSet<MemberId>, nodes: BTreeSet<NodeName>) -> Site {
        Site { name: name.clone(), members, phase: SitePhase::Adding, renamed: self.renamed(&nodes), nodes }
    }

    /// Returns the members that a site is to have. Those that it does not have yet must be up.
    fn site_members(&self, text: &str, present: Option<&Site>) -> Result<BTreeSet<MemberId>, Refusal> {
        let members: Vec<_> = members_of(&self.roster, text)?.iter().filter_map(|it| self.roster.by_name(it)).collect();
        if !members.iter().any(|member| member.role.manages()) {
            let message = "a site needs a member that can manage nodes, which a witness cannot";
            return Err(Refusal::new(ErrorCode::BadData, message, "list the roles: collective members -o wide"));
        }
        let is_new = |id| present.is_none_or(|site| !site.members.contains(id));
        if let Some(member) = members.iter().find(|member| self.down.contains(&member.id) && is_new(&member.id)) {
            let message = format!("{} is unreachable, so it cannot take over nodes", member.name);
            return Err(Refusal::new(ErrorCode::TryAgain, message, "check the members: collective members"));
        }
        Ok(members.iter().map(|member| member.id).collect())
    }

    /// Checks the change that leads to a site, and returns the response.
    fn check_site(&self, site: &Site, change: &Change, request: &Request) -> Result<Done, Refusal> {
        let name = &site.name;
        let existing = self.roster.sites().get(name).filter(|existing| existing.is_like(site));
        if existing.is_none() {
            self.roster.next(change, self.now).map_err(|error| refuse_change(change, &error))?;
            self.refuse_new_duplicates(name, change)?;
        }
        if !self.roster.is_quorum_of(site, |id| !self.down.contains(&id)) {
            let message = format!("site {name} would have no quorum, because too many of its members are down");
            return Err(Refusal::new(ErrorCode::TryAgain, message, "check the members: collective members"));
        }
        let changed = Some(existing.is_none_or(|existing| existing.phase != SitePhase::Active));
        let defined = site.nodes.iter().filter(|node| self.values.node_exists(node)).count();
        let nodes = format!("{} ({defined} defined)", describe_nodes(site));
        let members = describe_members(&self.roster, site);
        let are = if site.members.len() == 1 { "is" } else { "are" };
        let effect = format!("{name} will own {nodes}. No other member can take them over if {members} {are} lost");
        let questions = self.confirmed(request).settle([Question::new(Topic::Site, &effect).covering(&site.nodes)])?;

        let dry_run = request.is_dry_run();
        let message = if dry_run { effect } else { format!("site {name} owns {nodes}") };
        let present =
            self.roster.sites().get(name).into_iter().flat_map(|present| present.nodes.difference(&site.nodes));
        let released: Vec<_> = present.filter(|node| self.values.node_exists(node)).cloned().collect();
        let mut notes = Notes::new();
        if !released.is_empty() {
            notes.push(Note::notice(format!("handed back to the collective and its network: {}", some_of(&released))));
        }
        Ok(Done { message, notes, questions, dry_run, changed, ..Done::default() })
    }

    /// Returns the names in a noderange, which need not exist.
    fn site_nodes(&self, text: &str) -> Result<BTreeSet<NodeName>, Refusal> {
        let parsed = noderange::parse(text).map_err(|error| refuse_range(&error))?;
        let Ok(names) = noderange::expand_names(&parsed) else { return Err(self.refuse_selection(text)) };
        self.refuse_missing_group(&names)?;
        // Exclusions and intersections may name groups too.
        if names.iter().chain(&parsed.words()).any(|word| self.is_group(word)) {
            return Err(self.refuse_selection(text));
        }

        let mut nodes = BTreeSet::new();
        for name in names {
            let node = NodeName::new(&name).map_err(|error| Refusal::new(ErrorCode::BadData, error.to_string(), ""))?;
            if !self.values.node_exists(&node) && text.split(',').any(|word| word.trim() == name) {
                self.refuse_mistyped_group(&name)?;
            }
            nodes.insert(node);
        }
        // The name of an existing node may look like a range.
        nodes.extend(nodes_of(&self.values, text).unwrap_or_default());

        if nodes.is_empty() {
            return Err(Refusal::new(ErrorCode::BadData, format!("{text} selects no nodes"), NAME_THE_NODES));
        }
        Ok(nodes)
    }

    /// Returns whether a word in a noderange stands for a group or for all nodes.
    fn is_group(&self, word: &str) -> bool {
        let is_group = GroupName::new(word).is_ok_and(|group| attributes::group_exists(&self.values, &group));
        (is_group || word == ALL) && !NodeName::new(word).is_ok_and(|node| self.values.node_exists(&node))
    }

    /// Returns the refusal of a noderange that depends on stored values. A site cannot follow those (R20).
    fn refuse_selection(&self, text: &str) -> Refusal {
        let expand = |parsed| noderange::expand_lenient(&parsed, &attributes::Nodes::new(&self.values));
        let found = match noderange::parse(text).and_then(expand) {
            Ok(found) => found,
            Err(error) => return refuse_range(&error),
        };
        let message =
            format!("a site takes only names and ranges: nodes that {text} selects later would stay outside the site");
        if found.names.is_empty() {
            return Refusal::new(ErrorCode::BadData, message, NAME_THE_NODES);
        }
        let names = noderange::with_dashes(&noderange::fold(found.names.iter().map(String::as_str)));
        let hint = format!("name its present nodes, or a range with room for more: --nodes {}", shell_word(&names));
        Refusal::new(ErrorCode::BadData, message, hint)
    }

    /// Refuses an undefined name that resembles a group, because the site would silently own none of that group's
    /// nodes.
    fn refuse_mistyped_group(&self, name: &str) -> Result<(), Refusal> {
        let groups: Vec<_> = self.values.groups().map(ToString::to_string).collect();
        let Some(group) = collective_nodes::schema::nearest_name(name, groups.iter().map(String::as_str)) else {
            return Ok(());
        };
        Err(unknown_name(name, group))
    }

    /// Refuses an undefined name that is numbered like a group and unlike any node, such as `rack2` beside the group
    /// `rack1`.
    fn refuse_missing_group(&self, names: &[String]) -> Result<(), Refusal> {
        let groups: BTreeSet<_> = self.values.groups().map(GroupName::as_str).collect();
        let mut series: BTreeMap<_, _> = groups.iter().filter_map(|group| Some((series_of(group)?, *group))).collect();
        for prefix in self.values.nodes().filter_map(|node| series_of(node.as_str())) {
            series.remove(prefix);
        }
        for name in names.iter().filter(|name| !groups.contains(name.as_str())) {
            if let Some(group) = series_of(name).and_then(|prefix| series.get(prefix)) {
                return Err(unknown_name(name, group));
            }
        }
        Ok(())
    }

    /// Returns the IDs that were renamed into or out of these names, also those of removed nodes, which may return.
    fn renamed(&self, names: &BTreeSet<NodeName>) -> BTreeMap<NodeName, bool> {
        let stem = |node: &NodeName| NodeName::new(node.as_str().rsplit_once('-')?.0).ok();
        let mut renamed = BTreeMap::new();
        for name in names {
            // The node whose ID is this name has another name now. A node that was removed under this name is only
            // shown with a suffix, and its ID is used again once the name is free.
            if let Entity::Node(present) = self.values.name(&Entity::Node(name.clone()))
                && !names.contains(&present)
                && (self.values.node_name(name).is_some() || stem(&present).as_ref() != Some(name))
            {
                renamed.insert(name.clone(), false);
            }
            if let Entity::Node(id) = self.values.id(&Entity::Node(name.clone()))
                && !names.contains(&id)
            {
                renamed.insert(id, true);
            }
        }
        for node in self.values.nodes().filter(|node| !names.contains(*node)) {
            let id = self.values.node_id(node);
            if id != node && stem(id).is_some_and(|stem| names.contains(&stem)) {
                renamed.insert(id.clone(), false);
            }
        }
        renamed
    }
}

/// Returns a name without the number at its end; none if it has no such number.
fn series_of(name: &str) -> Option<&str> {
    let prefix = name.trim_end_matches(|letter: char| letter.is_ascii_digit());
    (prefix != name).then_some(prefix)
}

fn unknown_name(name: &str, similar_group: &str) -> Refusal {
    let hint =
        format!("did you mean the group {similar_group}? Then name its nodes. If {name} is a node, define it first");
    Refusal::new(ErrorCode::BadData, format!("{name} is neither a node nor a group"), hint)
}

pub(crate) fn site_not_found(name: &SiteName) -> Refusal {
    Refusal::new(ErrorCode::NotFound, format!("site {name} not found"), "list the sites: collective site list")
}

/// Returns the refusal to end or change a site whose quorum this member does not reach.
pub fn cannot_hand_back(site: &UnreachableSite) -> Refusal {
    let Refusal { message, mut hint, .. } = site.refusal(None);
    if !site.is_alive && site.restored.is_none() {
        hint = format!(
            "reconnect it; if it is permanently lost and powered off: collective site end {} --is-gone",
            site.name
        );
    }
    Refusal::new(ErrorCode::NeedsForce, format!("{message}, so it cannot hand its nodes back"), hint)
}

pub(crate) fn describe_nodes(site: &Site) -> String {
    noderange::with_dashes(&some_of(&Vec::from_iter(site.nodes.iter().cloned())))
}

pub(crate) fn describe_members(roster: &Roster, site: &Site) -> String {
    let names = site.members.iter().filter_map(|id| Some(roster.member(*id)?.name.as_str()));
    noderange::with_dashes(&noderange::fold(names))
}

/// Returns the step that hands a checked change of a site to the core, unless it is a dry run.
fn site_step(request: &Request, goal: SiteGoal, done: Done) -> Plan {
    if request.is_dry_run() {
        return Plan::Reply(Response::Done(done));
    }
    Plan::Execute(request.clone(), Resolved::Site(Box::new(goal), Box::new(done)))
}
