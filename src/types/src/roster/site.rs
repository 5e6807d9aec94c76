//! Sites: sets of members that are the quorum for their own nodes, and so keep working during a partition (R20).
//!
//! ```text
//!   (collective) ─> Adding ─(wait, move the data)─> Active ─> Ending ─(wait, move the data)─> (collective)
//!          ^──────────┘                               ^─────────┘
//! ```
//! `Adding` and `Ending` are the joint phases, in which a node needs both quorums. A site is changed by ending it and
//! adding its successor in the same epoch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use minicbor::decode::{Decoder, Error as DecodeError};
use minicbor::encode::{Encoder, Error as EncodeError, Write};
use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Roster, RosterError};
use crate::identity::MemberId;
use crate::name::{NodeName, SiteName};
use crate::quorum::{is_site_quorum, majority};

/// The maximum encoded size of the node names of all sites, because a roster must fit into one frame.
pub const SITE_BYTES_MAX: usize = 400_000;

/// Who owns the nodes of a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize, JsonSchema)]
#[cbor(index_only)]
#[serde(rename_all = "lowercase")]
pub enum SitePhase {
    /// The site is taking its nodes over. They need the quorums of both the site and the collective.
    #[n(0)]
    Adding,
    /// The site owns its nodes.
    #[n(1)]
    Active,
    /// The site is handing its nodes back. They need both quorums.
    #[n(2)]
    Ending,
}

/// A few members, and the nodes for which they are the quorum.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Site {
    /// The name.
    #[n(0)]
    pub name: SiteName,
    /// The members. They vote in the site, whatever their roles in the collective are.
    #[n(1)]
    pub members: BTreeSet<MemberId>,
    /// The phase.
    #[n(2)]
    pub phase: SitePhase,
    /// The names of its nodes, which need not exist.
    #[n(3)]
    pub nodes: BTreeSet<NodeName>,
    /// The IDs of nodes that were renamed into (true) or out of (false) those names before the site was added.
    #[n(4)]
    pub renamed: BTreeMap<NodeName, bool>,
}

impl Site {
    /// Returns whether another site has the same members and nodes.
    pub fn is_like(&self, other: &Self) -> bool {
        self.members == other.members && self.nodes == other.nodes
    }

    /// Returns the IDs that the site owns, without those that are derived from a name which was in use.
    fn ids(&self) -> impl Iterator<Item = &NodeName> {
        let moved_in = self.renamed.iter().filter(|(_, is_owned)| **is_owned).map(|(id, _)| id);
        self.nodes.iter().filter(|id| !self.renamed.contains_key(id)).chain(moved_in)
    }

    fn encoded_bytes(&self) -> usize {
        self.nodes.iter().chain(self.renamed.keys()).map(|node| node.as_str().len() + 2).sum()
    }
}

/// The sites of a roster, in the order of their names. It is cheap to copy.
#[derive(Clone, Debug, Default)]
pub struct Sites {
    list: Arc<[Arc<Site>]>,
    index: Arc<OnceLock<Index>>,
}

/// The position of a site in the list, by what belongs to it.
#[derive(Debug, Default)]
struct Index {
    members: BTreeMap<MemberId, usize>,
    names: BTreeMap<NodeName, usize>,
    ids: BTreeMap<NodeName, usize>,
}

impl Sites {
    /// Returns whether there are no sites.
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Returns all sites.
    pub fn iter(&self) -> impl Iterator<Item = &Site> {
        self.list.iter().map(Arc::as_ref)
    }

    /// Returns the site with this name.
    pub fn get(&self, name: &SiteName) -> Option<&Site> {
        self.list.binary_search_by(|site| site.name.cmp(name)).ok().map(|at| &*self.list[at])
    }

    /// Returns the site of a member.
    pub fn of_member(&self, id: MemberId) -> Option<&Site> {
        self.index()?.members.get(&id).map(|at| &*self.list[*at])
    }

    /// Returns the only site that may give a node this name.
    pub fn of_name(&self, node: &NodeName) -> Option<&Site> {
        self.index()?.names.get(node).map(|at| &*self.list[*at])
    }

    /// Returns the site that owns the node with this ID. No stored value counts, so all members with one roster agree.
    pub fn of_id(&self, id: &NodeName) -> Option<&Site> {
        if let Some(at) = self.index()?.ids.get(id) {
            return Some(&self.list[*at]);
        }
        // A node gets its name and a hash as its ID if a renamed node has the name as its ID (R19).
        let (name, hash) = id.as_str().rsplit_once('-')?;
        if hash.len() != 8 || !hash.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return None;
        }
        self.of_name(&NodeName::new(name).ok()?).filter(|site| !site.renamed.contains_key(id))
    }

    fn index(&self) -> Option<&Index> {
        if self.is_empty() {
            return None;
        }
        Some(self.index.get_or_init(|| {
            let mut index = Index::default();
            for (at, site) in self.iter().enumerate() {
                index.members.extend(site.members.iter().map(|id| (*id, at)));
                index.names.extend(site.nodes.iter().map(|node| (node.clone(), at)));
                index.ids.extend(site.ids().map(|id| (id.clone(), at)));
            }
            index
        }))
    }

    /// Replaces, adds or removes the site of a name.
    fn set(&mut self, name: &SiteName, site: Option<Site>) {
        let mut list: Vec<_> = self.list.iter().filter(|other| other.name != *name).cloned().collect();
        list.extend(site.map(Arc::new));
        list.sort_by(|a, b| a.name.cmp(&b.name));
        *self = Self { list: list.into(), index: Arc::default() };
    }
}

impl PartialEq for Sites {
    fn eq(&self, other: &Self) -> bool {
        self.list == other.list
    }
}

impl Eq for Sites {}

impl<C> Encode<C> for Sites {
    fn encode<W: Write>(&self, e: &mut Encoder<W>, context: &mut C) -> Result<(), EncodeError<W::Error>> {
        Vec::from_iter(self.iter()).encode(e, context)
    }

    fn is_nil(&self) -> bool {
        self.is_empty()
    }
}

impl<'b, C> Decode<'b, C> for Sites {
    fn decode(d: &mut Decoder<'b>, context: &mut C) -> Result<Self, DecodeError> {
        let list = Vec::<Site>::decode(d, context)?;
        Ok(Self { list: list.into_iter().map(Arc::new).collect(), index: Arc::default() })
    }

    /// A roster without sites omits the field, so it has the hash that release 0.3 computes.
    fn nil() -> Option<Self> {
        Some(Self::default())
    }
}

impl Roster {
    /// Returns the sites.
    pub const fn sites(&self) -> &Sites {
        &self.sites
    }

    /// Returns whether `grantor` gives leases to `holder`: it is a voter, or in the same site.
    pub fn grants_to(&self, grantor: MemberId, holder: MemberId) -> bool {
        self.voters().contains(&grantor)
            || self.sites.of_member(holder).is_some_and(|site| site.members.contains(&grantor))
    }

    /// Returns the members that give leases to a member.
    pub fn grantors(&self, holder: MemberId) -> BTreeSet<MemberId> {
        let of_site = self.sites.of_member(holder).into_iter().flat_map(|site| &site.members);
        self.voters().iter().chain(of_site).copied().collect()
    }

    /// Returns whether the members that satisfy a predicate include a majority of the voters.
    pub fn is_majority(&self, has: impl Fn(MemberId) -> bool) -> bool {
        self.voters().iter().filter(|id| has(**id)).count() >= majority(self.voters().len())
    }

    /// Returns whether the members that satisfy a predicate include a quorum of a site.
    pub fn is_quorum_of(&self, site: &Site, has: impl Fn(MemberId) -> bool) -> bool {
        let held = site.members.iter().filter(|id| has(**id)).count();
        is_site_quorum(held, site.members.len(), self.is_majority(has))
    }

    /// Returns what a site becomes once it has ended, if it is being changed.
    pub fn next_site(&self, name: &SiteName) -> Option<&Site> {
        self.next_site.as_deref().filter(|next| next.name == *name)
    }

    pub(super) fn change_site(&mut self, site: &Site) -> Result<(), RosterError> {
        let present = self.sites.get(&site.name).ok_or(RosterError::NoSuchSite)?.clone();
        self.next_site.take_if(|next| next.name == site.name);
        self.sites.set(&site.name, None);
        self.add_site(site)?;
        // Until a site has taken its nodes over, the collective has all their data, so it can be replaced at once.
        if present.phase != SitePhase::Adding {
            self.sites.set(&site.name, Some(Site { phase: SitePhase::Ending, ..present }));
            self.next_site = Some(Box::new(site.clone()));
        }
        Ok(())
    }

    /// Completes the end of a site that is being changed. Its successor needs the collective's quorum, as a plain end
    /// would.
    pub(super) fn replace_site(&mut self, name: &SiteName) {
        let next = self.next_site.take().map(|next| Site { phase: SitePhase::Adding, ..*next });
        self.sites.set(name, next.filter(|next| !next.members.is_empty()));
    }

    pub(super) fn add_site(&mut self, site: &Site) -> Result<(), RosterError> {
        // Its successor has reserved members and names.
        if let Some(next) = &self.next_site {
            return Err(RosterError::SiteChanging(next.name.clone()));
        }
        if self.sites.get(&site.name).is_some() {
            return Err(RosterError::SiteExists(site.name.clone()));
        }
        if site.members.is_empty() {
            return Err(RosterError::NoSuchMember);
        }
        for id in &site.members {
            self.member(*id).ok_or(RosterError::NoSuchMember)?;
            self.check_outside_sites(*id)?;
        }
        let by_name = site.nodes.iter().filter_map(|node| Some((node, self.sites.of_name(node)?)));
        let by_id = site.ids().filter_map(|id| Some((id, self.sites.of_id(id)?)));
        if let Some((node, other)) = by_name.chain(by_id).next() {
            return Err(RosterError::NodeInSite(node.clone(), other.name.clone()));
        }
        if self.sites.iter().chain([site]).map(Site::encoded_bytes).sum::<usize>() > SITE_BYTES_MAX {
            return Err(RosterError::SitesFull);
        }
        self.sites.set(&site.name, Some(Site { phase: SitePhase::Adding, ..site.clone() }));
        Ok(())
    }

    /// Moves a site to the phase that `next` returns for its present one, or ends it if that is `None`.
    pub(super) fn move_site(
        &mut self,
        name: &SiteName,
        next: impl FnOnce(SitePhase) -> Option<SitePhase>,
    ) -> Result<(), RosterError> {
        let site = self.sites.get(name).ok_or(RosterError::NoSuchSite)?;
        let phase = next(site.phase);
        if phase == Some(site.phase) {
            return Err(RosterError::NoChange);
        }
        self.next_site.take_if(|next| next.name == *name);
        self.sites.set(name, phase.map(|phase| Site { phase, ..site.clone() }));
        Ok(())
    }

    /// Ends a site and removes its members. R2: at most one of them may have a vote.
    pub(super) fn abandon_site(&mut self, name: &SiteName) -> Result<(), RosterError> {
        let members = self.sites.get(name).ok_or(RosterError::NoSuchSite)?.members.clone();
        if members.intersection(self.voters()).count() > 1 {
            return Err(RosterError::SiteHasVoters);
        }
        members.into_iter().for_each(|id| self.forget(id));
        Ok(())
    }

    /// Takes a removed member out of its site, which ends with its last member.
    pub(super) fn leave_site(&mut self, id: MemberId) {
        if let Some(next) = &mut self.next_site {
            next.members.remove(&id);
        }
        let Some(mut site) = self.sites.of_member(id).cloned() else { return };
        site.members.remove(&id);
        let name = site.name.clone();
        self.next_site.take_if(|next| next.name == name && site.members.is_empty());
        self.sites.set(&name, (!site.members.is_empty()).then_some(site));
    }

    /// Checks that a member is in no site. The quorum of a site never changes while the site exists.
    pub(super) fn check_outside_sites(&self, id: MemberId) -> Result<(), RosterError> {
        match self.member(id).zip(self.sites.of_member(id)) {
            Some((member, site)) => Err(RosterError::MemberInSite(member.name.clone(), site.name.clone())),
            None => Ok(()),
        }
    }

    /// Returns whether the sites are in order, and each has members of this roster that no other site has.
    pub(super) fn has_sound_sites(&self) -> bool {
        let mut seen = BTreeSet::new();
        let mut members = self.sites.iter().flat_map(|site| &site.members);
        self.sites.list.is_sorted_by(|a, b| a.name < b.name)
            && self.sites.iter().all(|site| !site.members.is_empty())
            && members.all(|id| self.member(*id).is_some() && seen.insert(id))
    }
}

#[cfg(test)]
mod tests {
    use super::super::Change;
    use super::super::testing::{site, voters};
    use super::*;
    use crate::time::WallTime;

    fn node(name: &str) -> NodeName {
        NodeName::new(name).expect("a name")
    }

    fn after(roster: &Roster, change: Change) -> Result<Roster, RosterError> {
        let next = roster.next(&change, WallTime::default())?;
        assert!(next.follows(roster) && next.check().is_ok());
        assert_eq!(minicbor::decode::<Roster>(&minicbor::to_vec(&next).expect("encodes")).expect("decodes"), next);
        Ok(next)
    }

    fn with(site: Site) -> Roster {
        after(&voters(5), Change::AddSite { site }).expect("possible")
    }

    #[test]
    fn ownership_changes_only_through_a_joint_phase() {
        use SitePhase::{Active, Adding, Ending};
        let north = site("north", &[4], &["n1"]);
        let name = || north.name.clone();
        let mut roster = with(north.clone());
        let steps = [
            (Change::EndSite { name: name() }, None),
            (Change::AddSite { site: north.clone() }, Some(Adding)),
            (Change::CompleteSite { name: name() }, Some(Active)),
            (Change::EndSite { name: name() }, Some(Ending)),
            (Change::ResumeSite { name: name() }, Some(Active)),
            (Change::EndSite { name: name() }, Some(Ending)),
            (Change::CompleteSite { name: name() }, None),
        ];
        for (change, phase) in steps {
            roster = after(&roster, change.clone()).expect("possible");
            assert!(change.is_made_in(&roster));
            assert_eq!(roster.sites().get(&name()).map(|site| site.phase), phase, "{change:?}");
        }
        assert_eq!(after(&with(north.clone()), Change::ResumeSite { name: name() }), Err(RosterError::NoChange));
    }

    #[test]
    fn sites_share_no_member_and_no_node() {
        let roster = with(site("north", &[4], &["n1", "n2"]));
        let add = |members, nodes| after(&roster, Change::AddSite { site: site("south", members, nodes) });
        assert!(matches!(add(&[4, 5], &["n3"]), Err(RosterError::MemberInSite(..))));
        assert!(matches!(add(&[5], &["n2", "n3"]), Err(RosterError::NodeInSite(..))));
        assert!(add(&[5], &["n3"]).is_ok());
        let removal = after(&roster, Change::Remove { id: MemberId([4; 16]) });
        assert!(matches!(removal, Err(RosterError::MemberInSite(..))));
    }

    #[test]
    fn a_renamed_node_belongs_to_the_site_by_its_id() {
        let renamed = BTreeMap::from([(node("web"), true), (node("n2"), false)]);
        let roster = with(Site { renamed, ..site("north", &[4], &["n1", "n2"]) });
        let ids = ["n1", "web", "n1-0123abcd", "n2-0123abcd", "n2", "n1-ib", "n3-0123abcd"];
        let owned = ids.map(|id| roster.sites().of_id(&node(id)).is_some());
        assert_eq!(owned, [true, true, true, true, false, false, false]);
    }

    #[test]
    fn the_collective_breaks_the_tie_of_a_pair() {
        let roster = with(site("north", &[4, 5], &["n1"]));
        let north = roster.sites().iter().next().expect("a site");
        let suffice = |up: &[u8]| roster.is_quorum_of(north, |id| up.contains(&id.0[0]));
        assert_eq!([&[4, 5][..], &[1, 2, 4], &[1, 4], &[1, 2, 3]].map(suffice), [true, true, false, false]);
    }

    #[test]
    fn force_removes_the_members_and_at_most_one_vote() {
        let abandon = |members| {
            let north = site("north", members, &["n1"]);
            after(&with(north.clone()), Change::AbandonSite { name: north.name })
        };
        assert_eq!(abandon(&[4, 5]), Err(RosterError::SiteHasVoters));
        let roster = abandon(&[4]).expect("possible");
        assert!(roster.sites().is_empty() && roster.removed(MemberId([4; 16])).is_some());
    }

    #[test]
    fn too_many_names_are_refused() {
        let nodes = (0..SITE_BYTES_MAX / 10).map(|number| node(&format!("node{number:05}"))).collect();
        let change = Change::AddSite { site: Site { nodes, ..site("north", &[4], &[]) } };
        assert_eq!(after(&voters(5), change), Err(RosterError::SitesFull));
    }

    #[test]
    fn an_active_site_ends_before_its_successor_begins_and_no_site_is_added_meanwhile() {
        let next = site("north", &[5], &["n2"]);
        let change = Change::ChangeSite { site: next.clone() };
        let complete = Change::CompleteSite { name: next.name.clone() };
        let adding = with(site("north", &[4], &["n1"]));
        assert_eq!(after(&adding, change.clone()).expect("possible").sites().get(&next.name), Some(&next));

        let ending = after(&after(&adding, complete.clone()).expect("possible"), change).expect("possible");
        assert_eq!(ending.sites().of_name(&node("n1")).map(|site| site.phase), Some(SitePhase::Ending));
        let south = Change::AddSite { site: site("south", &[5], &["n2"]) };
        assert_eq!(after(&ending, south), Err(RosterError::SiteChanging(next.name.clone())));
        assert_eq!(after(&ending, complete).expect("possible").sites().get(&next.name), Some(&next));
        let resumed = after(&ending, Change::ResumeSite { name: next.name.clone() }).expect("possible");
        assert_eq!(resumed.next_site(&next.name), None);
    }

    #[test]
    fn a_new_site_needs_a_free_name_known_members_and_free_ids() {
        let north = site("north", &[4], &["n1"]);
        let renamed = BTreeMap::from([(node("n1"), true)]);
        for (site, expected) in [
            (site("north", &[5], &["n2"]), RosterError::SiteExists(north.name.clone())),
            (site("south", &[], &["n2"]), RosterError::NoSuchMember),
            (site("south", &[9], &["n2"]), RosterError::NoSuchMember),
            (Site { renamed, ..site("south", &[5], &["n2"]) }, RosterError::NodeInSite(node("n1"), north.name.clone())),
        ] {
            assert_eq!(after(&with(north.clone()), Change::AddSite { site }), Err(expected));
        }
    }

    #[test]
    fn a_received_roster_is_invalid_if_a_site_has_no_members_or_unknown_or_shared_ones() {
        for (members, is_valid) in [(&[5][..], true), (&[], false), (&[9], false), (&[4], false)] {
            let mut roster = with(site("north", &[4], &["n1"]));
            let south = site("south", members, &["n2"]);
            roster.sites.set(&south.name, Some(south.clone()));
            assert_eq!(roster.check().is_ok(), is_valid, "{members:?}");
        }
    }
}
