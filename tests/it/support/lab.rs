//! The network fixture for tests: a namespace for each member, and a switch that can drop packets.

use std::sync::{Mutex, PoisonError};

use crate::support::test_member::{Plan, TestMember, assemble};
use namespaces::{Cuts, apply, listen, listen_everywhere};

/// The simulator's network of real packets.
#[path = "../../../sim/src/netns/lab.rs"]
mod namespaces;

/// The network of one test. Members are counted from 1, machines from 0.
#[derive(Debug)]
pub(crate) struct Lab {
    network: namespaces::Lab,
    members: usize,
    cuts: Mutex<Cuts>,
}

impl Lab {
    /// Builds a network for a number of members.
    ///
    /// If that is impossible, prints the reason and returns `None`, and the test ends at once.
    pub(crate) fn build(members: usize) -> Option<Self> {
        test_support::admit_test();
        match namespaces::Lab::build(members) {
            Ok(network) => Some(Self { network, members, cuts: Mutex::default() }),
            Err(reason) => {
                test_support::skip(&format!("{reason:#}"));
                None
            }
        }
    }

    /// Builds two networks for a number of members, 10.78.0.0/16 and 10.79.0.0/16, as [`Self::build`] does one.
    pub(crate) fn build_two(members: usize) -> Option<Self> {
        let lab = Self::build(members)?;
        lab.network.add_network(1, members).expect("what made one network makes two");
        Some(lab)
    }

    /// Plans a member that listens on both networks.
    pub(crate) fn plan_on_both(&self, member: usize) -> Plan {
        self.plan(member).listening(&listen_everywhere())
    }

    /// Drops all packets to and from some members on one network, 0 or 1, and nothing else there.
    #[track_caller]
    pub(crate) fn unplug(&self, network: usize, members: &[usize]) {
        let mut cuts = self.cuts.lock().unwrap_or_else(PoisonError::into_inner);
        let pairs = (0..self.members).flat_map(|from| (0..self.members).map(move |to| (from, to)));
        let is_unplugged = |machine: &usize| members.contains(&(machine + 1));
        cuts.pairs_on[network] = pairs.filter(|(from, to)| is_unplugged(from) || is_unplugged(to)).collect();
        apply(&self.network.switch(), &cuts).expect("the switch takes rules");
    }

    /// Plans a member in this network, with the default timing.
    pub(crate) fn plan(&self, member: usize) -> Plan {
        let (namespace, listen) = (self.network.namespace(member - 1), listen(member - 1));
        Plan::new(&format!("mgt{member}")).lan().within(&namespace, &listen)
    }

    /// Returns the name of a member's network namespace.
    pub(crate) fn namespace(&self, member: usize) -> String {
        self.network.namespace(member - 1)
    }

    /// Returns the IP address of a member.
    pub(crate) fn address(member: usize) -> String {
        namespaces::address(member - 1)
    }

    /// Creates a collective of three voters in this network, `mgt1` to `mgt3`.
    #[track_caller]
    pub(crate) fn three(&self) -> [TestMember; 3] {
        let members = [1, 2, 3].map(|member| self.plan(member).start());
        assemble(&members);
        members
    }

    #[track_caller]
    fn change(&self, change: impl FnOnce(&mut Vec<(usize, usize)>)) {
        let mut cuts = self.cuts.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut cuts.pairs);
        apply(&self.network.switch(), &cuts).expect("the switch takes rules");
    }

    /// Drops all packets from one member to another, but not those in the other direction.
    #[track_caller]
    pub(crate) fn block_one_way(&self, from: usize, to: usize) {
        self.change(|pairs| pairs.push((from - 1, to - 1)));
    }

    /// Drops all packets between two members.
    #[track_caller]
    pub(crate) fn cut(&self, one: usize, other: usize) {
        self.change(|pairs| pairs.extend(both_ways(one, other)));
    }

    /// Drops all packets between a member and all others.
    #[track_caller]
    pub(crate) fn isolate(&self, member: usize) {
        let others = (1..=self.members).filter(|other| *other != member);
        self.change(|pairs| pairs.extend(others.flat_map(|other| both_ways(member, other))));
    }

    /// Stops dropping packets.
    #[track_caller]
    pub(crate) fn heal(&self) {
        self.change(Vec::clear);
    }
}

fn both_ways(one: usize, other: usize) -> [(usize, usize); 2] {
    [(one - 1, other - 1), (other - 1, one - 1)]
}
