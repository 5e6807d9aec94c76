//! The health check for an even number of voters: a partition into equal halves leaves both sides without quorum.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use collective_api::{Check, Health};
use collective_planner::placement::voters::VoterSettings;
use collective_types::identity::MemberId;
use collective_types::roster::{Member, Role};
use collective_types::subnet::Subnet;

use crate::queries::status::tolerance::folded;
use crate::view::CoreView;

/// The round-trip time from which a member is considered to be at another site, in microseconds.
const WAN_RTT_US: u64 = 5_000;

/// The known location of a member.
#[derive(Debug)]
struct Location {
    id: MemberId,
    /// The index of the set of members with which it shares nodes; none if it may manage no node.
    site: Option<usize>,
    subnet: Option<Subnet>,
    /// The round-trip time from this member; none for this member itself, and if it is not known.
    rtt_us: Option<u64>,
}

impl Location {
    /// Returns how remote the member is from the other voters: whether it shares no nodes with them, whether it shares
    /// no subnet, and whether it is behind a WAN link.
    fn remoteness(&self, voters: &[Self], me: MemberId) -> [bool; 3] {
        let others = || voters.iter().filter(|other| other.id != self.id);
        let is_far = |location: &Self| location.rtt_us.is_some_and(|rtt| rtt >= WAN_RTT_US);
        // If all others are far away, this member is the remote one.
        let am_remote = voters.iter().filter(|voter| voter.id != me).all(is_far);
        [
            self.site.is_some() && others().all(|other| other.site != self.site),
            self.subnet.is_some() && others().all(|other| other.subnet != self.subnet),
            if self.id == me { am_remote } else { is_far(self) && !am_remote },
        ]
    }
}

impl CoreView<'_> {
    /// Returns the alert for the votes that there will be once these members are gone permanently, and once those that
    /// wait for a vote have it.
    pub(crate) fn even_votes(&self, gone: &BTreeSet<MemberId>) -> Option<Health> {
        let settings = VoterSettings(self.data.documents.values());
        let members = || self.cx.roster.members().filter(|member| !gone.contains(&member.id));
        let mut withheld = self.vote_obstacles();
        withheld.retain(|_, obstacle| !obstacle.members().is_subset(gone));
        let will_vote = |member: &&Member| {
            let is_next = (member.learner || settings.is_standby(member.id)) && !withheld.contains_key(&member.id);
            member.is_voter() || (is_next && settings.volunteers(member.id) && self.is_live(member.id))
        };
        let (ideal, voters): (_, Vec<_>) = (settings.policy().ideal, members().filter(will_vote).collect());
        let is_chosen = ideal > 0 && voters.len() >= ideal;
        let votes = if is_chosen { ideal } else { voters.len() };
        // With four or more voters, automatic voter management demotes one unless that number was requested.
        if votes == 0 || !votes.is_multiple_of(2) || (ideal > 0 && !is_chosen && votes > 2) {
            return None;
        }
        let half = votes / 2;
        let sites = self.sites();
        let halves = if voters.len() == votes { self.half_apart(&voters, &sites) } else { None };
        let danger = match halves {
            _ if votes == 2 => "with two voters, writes stop if either one fails".to_owned(),
            Some([one, other]) => format!(
                "{one} and {other} have {half} votes each: if the link between them or either side fails, both \
                 lose quorum"
            ),
            None => format!(
                "{votes} voters tolerate no more failures than {}, and a {half}/{half} network partition leaves \
                 neither side with quorum",
                votes - 1
            ),
        };
        let locations: Vec<_> = voters.iter().map(|voter| self.location(voter, &sites)).collect();
        let remoteness = |member: &Member| self.location(member, &sites).remoteness(&locations, self.cx.me);
        let spares = members().filter(|member| member.role == Role::Nonvoting && self.is_live(member.id));
        let spare = spares.min_by_key(|member| (!settings.volunteers(member.id), remoteness(member)));
        let more = match spare {
            Some(spare) => format!("Add a voter: collective role {} voter", spare.name),
            None if votes == 2 => "Add a third member: collective invite NAME".to_owned(),
            None => "Add a witness at a third site: collective invite NAME --witness".to_owned(),
        };
        // A remote vote is lost with its WAN link, so it adds the least.
        let least_missed = voters
            .iter()
            .max_by_key(|member| (!self.is_live(member.id), member.role != Role::Witness, remoteness(member)));
        let hint = match least_missed {
            _ if is_chosen => format!("Use an odd number of voters: collective voters --ideal {}", ideal + 1),
            Some(member) if votes > 2 => format!("{more}; or remove a vote: collective role {} nonvoting", member.name),
            _ => more,
        };
        Some(Check::EvenVotes.finding(danger, hint))
    }

    fn location(&self, member: &Member, sites: &[BTreeSet<MemberId>]) -> Location {
        let status = self.member_status(member);
        let ip = status.address.and_then(|text| text.parse::<SocketAddr>().ok()).map(|it| it.ip().to_canonical());
        Location {
            id: member.id,
            site: sites.iter().position(|site| site.contains(&member.id)),
            // Members do not publish their prefix lengths, so the usual ones are assumed.
            subnet: ip.map(|ip| Subnet::of(ip, if ip.is_ipv4() { 24 } else { 64 })),
            rtt_us: if member.id == self.cx.me { None } else { status.rtt_us },
        }
    }

    /// Returns the sets of members that share nodes, which usually are the sites.
    fn sites(&self) -> Vec<BTreeSet<MemberId>> {
        let mut sites: Vec<BTreeSet<MemberId>> = Vec::new();
        for members in self.ownership.choices().iter().map(|allowed| allowed.members()).filter(|it| !it.is_empty()) {
            let mut joined = sites.extract_if(.., |site| members.iter().any(|id| site.contains(id)));
            let mut site = joined.next().unwrap_or_default();
            site.extend(joined.flatten().chain(members.iter().copied()));
            sites.push(site);
        }
        sites
    }

    /// Returns the two halves of the voters if one of them is a site.
    fn half_apart(&self, voters: &[&Member], sites: &[BTreeSet<MemberId>]) -> Option<[String; 2]> {
        let halves = sites.iter().filter_map(|site| {
            let (inside, outside): (Vec<_>, Vec<_>) = voters.iter().map(|it| it.id).partition(|id| site.contains(id));
            let mut halves = [self.names_of(inside), self.names_of(outside)];
            halves.sort();
            (halves[0].len() == halves[1].len()).then_some(halves)
        });
        halves.min().map(|halves| halves.map(|half| folded(&half)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the index of the most remote of four voters, as the first one sees them.
    fn most_remote(sites: [Option<usize>; 4], networks: [u8; 4], rtts_ms: [u64; 4]) -> usize {
        let location = |index: usize| Location {
            id: MemberId([index as u8; 16]),
            site: sites[index],
            subnet: Some(Subnet::of([10, 0, networks[index], 1].into(), 24)),
            rtt_us: (index > 0).then_some(rtts_ms[index] * 1_000),
        };
        let voters = [0, 1, 2, 3].map(location);
        (0..4).max_by_key(|index| voters[*index].remoteness(&voters, voters[0].id)).expect("four voters")
    }

    #[test]
    fn a_remote_voter_is_recognized_by_its_nodes_its_subnet_or_its_latency() {
        assert_eq!(most_remote([Some(0), Some(1), Some(0), None], [1; 4], [0; 4]), 1);
        assert_eq!(most_remote([None; 4], [1, 2, 1, 1], [0; 4]), 1);
        assert_eq!(most_remote([None; 4], [1, 2, 3, 4], [0, 20, 1, 1]), 1);
        assert_eq!(most_remote([None; 4], [1, 2, 3, 4], [0, 20, 21, 22]), 0, "as seen from the branch");
    }
}
