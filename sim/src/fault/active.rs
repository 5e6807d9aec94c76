//! Tracks the currently active faults, and their effect on the traffic between two members.

use std::mem::discriminant;

use super::{Fault, HUNG_MS, Kind, MS, Network, SECOND, UNEVEN_MS_MAX, are_apart};
use crate::mix::{Mix, Purpose};

/// How long a link takes to change to another network, at a level that has no addresses.
const CHANGE_TAKES: u64 = 100 * MS;

/// The faults that are active now.
#[derive(Clone, Debug, Default)]
pub(crate) struct Active(Vec<Holding>);

#[derive(Clone, Debug)]
struct Holding {
    number: usize,
    since: u64,
    until: Option<u64>,
    kind: Kind,
    network: Option<Network>,
    between: Vec<Vec<usize>>,
}

/// One direction of a link: the sender and the receiver.
type Way = (usize, usize);

impl Holding {
    /// Returns the link that carries this traffic, if the fault applies to it. Two groups share one link, which is
    /// identified by their first members.
    fn link_of(&self, (from, to): Way) -> Option<Way> {
        if self.between.is_empty() {
            return Some((from, to));
        }
        let first_of = |member| self.between.iter().find(|group| group.contains(&member)).map(|group| group[0]);
        let link = (first_of(from)?, first_of(to)?);
        (link.0 != link.1).then_some(link)
    }

    fn cuts(&self, from: usize, to: usize, now: u64) -> bool {
        self.kind.cuts(from, to, self.since, now) && self.link_of((from, to)).is_some()
    }

    /// Returns the strength of the fault, if it is of this kind and applies to this traffic.
    fn amount(&self, kind: fn(u64) -> Kind, way: Way) -> Option<u64> {
        let applies = discriminant(&self.kind) == discriminant(&kind(0)) && self.link_of(way).is_some();
        if applies { self.kind.amount() } else { None }
    }

    fn is_on(&self, network: Network) -> bool {
        self.network.is_none_or(|only| only == network)
    }
}

impl Active {
    /// Creates the permanent faults of a network in which these pairs of members have no connection.
    pub(crate) fn without(links: &[(usize, usize)]) -> Self {
        let holding = |(a, b): &(usize, usize)| Holding {
            number: usize::MAX,
            since: 0,
            until: None,
            kind: Kind::Link(*a, *b),
            network: None,
            between: Vec::new(),
        };
        Self(links.iter().map(holding).collect())
    }

    pub(crate) fn begin(&mut self, number: usize, since: u64, until: Option<u64>, kind: Kind) {
        self.0.push(Holding { number, since, until, kind, network: None, between: Vec::new() });
    }

    /// Begins a fault of a scenario at the time `since`.
    pub(crate) fn begin_fault(&mut self, number: usize, since: u64, fault: &Fault) {
        let Fault { at, until, kind, network, between, .. } = fault.clone();
        let until = until.map(|until| since + until - at);
        self.0.push(Holding { number, since, until, kind, network, between });
    }

    pub(crate) fn end(&mut self, number: usize) {
        self.0.retain(|holding| holding.number != number);
    }

    /// Returns whether traffic from one member reaches another, whichever way it takes. A partition of one network
    /// causes only a short pause, as long as the other one works.
    pub(crate) fn passes(&self, from: usize, to: usize, now: u64) -> bool {
        let mut is_cut = [false; 2];
        for holding in self.0.iter().filter(|holding| holding.cuts(from, to, now)) {
            match holding.network {
                Some(network) if now >= holding.since + CHANGE_TAKES => is_cut[network as usize] = true,
                _ => return false,
            }
        }
        is_cut != [true; 2]
    }

    /// Returns whether a packet from one member reaches another on one network.
    pub(crate) fn passes_on(&self, network: Network, from: usize, to: usize, now: u64) -> bool {
        !self.0.iter().any(|holding| holding.is_on(network) && holding.cuts(from, to, now))
    }

    /// Returns how many of a thousand packets are lost on one network.
    pub(crate) fn loss_on(&self, network: Network, way: Way) -> u64 {
        let on_network = self.0.iter().filter(|holding| holding.is_on(network));
        on_network.filter_map(|holding| holding.amount(Kind::Loss, way)).max().unwrap_or(0)
    }

    /// Returns how many of a thousand packets are lost on the best network that is not cut.
    pub(crate) fn loss(&self, way: Way, now: u64) -> u64 {
        let worst = self.most(Kind::Loss, way);
        if worst == 0 {
            return 0;
        }
        let usable = Network::BOTH.into_iter().filter(|network| self.passes_on(*network, way.0, way.1, now));
        usable.map(|network| self.loss_on(network, way)).min().unwrap_or(worst)
    }

    /// Returns whether two members can reach each other now or later. Only permanent faults prevent that.
    pub(crate) fn may_meet(&self, a: usize, b: usize) -> bool {
        let parts = |it: &Holding| it.until.is_none() && (it.cuts(a, b, it.since) || it.cuts(b, a, it.since));
        Network::BOTH.into_iter().any(|network| !self.0.iter().any(|it| it.is_on(network) && parts(it)))
    }

    /// Returns when traffic from one member to another arrives, if it is jammed.
    pub(crate) fn jam(&self, from: usize, to: usize) -> Option<u64> {
        let until = |holding: &Holding| match &holding.kind {
            Kind::Jam(a, b) if (*a, *b) == (from, to) || (*b, *a) == (from, to) => holding.until,
            _ => None,
        };
        self.0.iter().filter_map(until).max()
    }

    /// Returns when documents from one member to another arrive, if they are stalled.
    pub(crate) fn stall(&self, from: usize, to: usize) -> Option<u64> {
        let until = |holding: &Holding| match &holding.kind {
            Kind::Stall(groups) if are_apart(groups, from, to) => holding.until,
            _ => None,
        };
        self.0.iter().filter_map(until).max()
    }

    /// Returns the amount of the strongest fault of a kind, such as `Kind::Delay`, or 0 if there is none.
    pub(crate) fn most(&self, kind: fn(u64) -> Kind, way: Way) -> u64 {
        self.0.iter().filter_map(|holding| holding.amount(kind, way)).max().unwrap_or(0)
    }

    /// Returns the bandwidth in kbit/s if it is limited, and the link on which the traffic queues.
    pub(crate) fn bandwidth(&self, way: Way) -> Option<(u64, Way)> {
        self.0.iter().filter_map(|holding| Some((holding.amount(Kind::Bandwidth, way)?, holding.link_of(way)?))).min()
    }

    /// Returns the link on which traffic queues.
    pub(crate) fn queue(&self, way: Way) -> Way {
        self.bandwidth(way).map_or(way, |(_, link)| link)
    }

    /// Returns whether a datagram of so many bytes exceeds the MTU.
    pub(crate) fn is_too_large(&self, way: Way, bytes: usize) -> bool {
        self.0.iter().filter_map(|holding| holding.amount(Kind::Mtu, way)).any(|most| bytes as u64 > most)
    }

    /// Returns how long a save of a member takes, if its disk is slow.
    pub(crate) fn fsync_ms(&self, of: usize) -> Option<u64> {
        let slow = self.0.iter().filter_map(|holding| match holding.kind {
            Kind::SlowDisk { member, fsync_ms, .. } if member == of => Some(fsync_ms),
            _ => None,
        });
        slow.max()
    }

    /// Returns how much longer a disk operation takes that begins now, in nanoseconds, if the disk is slow. An uneven
    /// disk derives that from `random_bits`.
    pub(crate) fn disk_delay(&self, of: usize, now: u64, random_bits: u64) -> Option<u64> {
        let delays = self.0.iter().filter_map(|holding| match holding.kind {
            Kind::SlowDisk { member, fsync_ms, uneven } if member == of => match holding.until {
                _ if uneven => Some(random_bits % (fsync_ms * MS)),
                Some(until) if fsync_ms >= HUNG_MS => Some(until.saturating_sub(now).min(fsync_ms * MS)),
                _ => Some(fsync_ms * MS),
            },
            _ => None,
        });
        delays.max()
    }

    /// Returns the latency that the probe of a member's disk finds, in nanoseconds.
    pub(crate) fn disk_latency(&self, of: usize, now: u64, mix: Mix) -> u64 {
        let latencies = self.0.iter().filter_map(|holding| match holding.kind {
            Kind::SlowDisk { member, fsync_ms, uneven: true } if member == of => {
                let mix = mix.fork(Purpose::Fsync, holding.since).fork(Purpose::Fsync, of as u64);
                Some(uneven_latency(mix, now - holding.since, fsync_ms * MS))
            }
            Kind::SlowDisk { member, fsync_ms, .. } if member == of => Some((now - holding.since).min(fsync_ms * MS)),
            _ => None,
        });
        latencies.max().unwrap_or(0)
    }

    /// Returns the longest time that a save takes on a member's disk, unless that is hung or has no fault.
    pub(crate) fn slow_fsync_ms(&self, of: usize) -> Option<u64> {
        if self.is_disk_hung(of) { None } else { self.fsync_ms(of) }
    }

    pub(crate) fn is_disk_hung(&self, of: usize) -> bool {
        self.kinds().any(|kind| match *kind {
            Kind::SlowDisk { member, fsync_ms, uneven } => {
                member == of && fsync_ms >= HUNG_MS && !(uneven && fsync_ms <= UNEVEN_MS_MAX)
            }
            _ => false,
        })
    }

    /// Returns how long each event takes a member, if its processor is slow.
    pub(crate) fn event_ms(&self, of: usize) -> Option<u64> {
        let slow = self.0.iter().filter_map(|holding| match holding.kind {
            Kind::SlowCpu { member, event_ms } if member == of => Some(event_ms),
            _ => None,
        });
        slow.max()
    }

    /// Returns whether no fault is active, apart from members that were taken out for good.
    pub(crate) fn is_quiet(&self) -> bool {
        self.0.iter().all(|holding| holding.until.is_none() && holding.kind.takes_out())
    }

    /// Returns whether some members run but cannot work, while all others are either well or taken out for good.
    pub(crate) fn has_only_sick_members(&self) -> bool {
        let mut others = self.0.iter().filter(|holding| holding.until.is_some() || !holding.kind.takes_out());
        !self.is_quiet()
            && others.all(|holding| {
                matches!(
                    holding.kind,
                    Kind::SlowDisk { .. } | Kind::DiskFull(_) | Kind::StartError(_) | Kind::BmcLink { .. }
                )
            })
    }

    pub(crate) fn kinds(&self) -> impl Iterator<Item = &Kind> {
        self.0.iter().map(|holding| &holding.kind)
    }

    /// Returns when the oldest active fault began.
    pub(crate) fn earliest(&self) -> Option<u64> {
        self.0.iter().map(|holding| holding.since).min()
    }

    /// Returns whether exactly this fault is active.
    pub(crate) fn has(&self, kind: &Kind) -> bool {
        self.0.iter().any(|holding| holding.kind == *kind)
    }
}

/// Returns the longer of the last and the running probe of an uneven disk. The daemon pauses a second between probes.
fn uneven_latency(mix: Mix, elapsed: u64, limit: u64) -> u64 {
    let mut began = mix.bits(Purpose::Fsync, 0) % SECOND;
    let mut last = 0;
    for probe in 1.. {
        let takes = mix.bits(Purpose::Fsync, probe) % limit;
        if began + takes > elapsed {
            break;
        }
        began += takes + SECOND;
        last = takes;
    }
    last.max(elapsed.saturating_sub(began))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn active(kind: Kind) -> Active {
        let mut active = Active::default();
        active.begin(0, 0, None, kind);
        active
    }

    #[test]
    fn only_permanent_faults_make_members_permanently_unreachable() {
        let mut active = Active::without(&[(1, 2)]);
        active.begin(0, 0, Some(5), Kind::Isolate(0));
        assert!(!active.may_meet(2, 1) && !active.may_meet(1, 2));
        assert!(active.may_meet(0, 1), "a fault that ends");
    }

    #[test]
    fn each_kind_of_partition_blocks_the_expected_links() {
        let split = active(Kind::Split(vec![vec![0], vec![1, 2]]));
        assert!(!split.passes(0, 1, 5) && !split.passes(2, 0, 5) && split.passes(1, 2, 5));
        let deaf = active(Kind::Deaf(1));
        assert!(!deaf.passes(0, 1, 5) && deaf.passes(1, 0, 5));
        let mute = active(Kind::Mute(1));
        assert!(mute.passes(0, 1, 5) && !mute.passes(1, 0, 5));
        let bridge = active(Kind::Bridge { left: vec![0], via: 1, right: vec![2] });
        assert!(!bridge.passes(0, 2, 5) && bridge.passes(0, 1, 5) && bridge.passes(2, 1, 5));
        let flap = active(Kind::Flap { member: Some(0), period_ms: 10 });
        assert!(!flap.passes(0, 1, 5 * MS) && flap.passes(0, 1, 15 * MS) && !flap.passes(1, 0, 25 * MS));
        assert!(flap.passes(1, 2, 5 * MS));
    }

    #[test]
    fn an_mtu_drops_only_larger_datagrams() {
        assert_eq!([200, 201].map(|bytes| active(Kind::Mtu(200)).is_too_large((0, 1), bytes)), [false, true]);
    }

    #[test]
    fn a_stall_holds_up_documents_between_groups_and_nothing_else() {
        let mut stall = Active::default();
        stall.begin(0, 0, Some(9), Kind::Stall(vec![vec![0], vec![1, 2]]));
        assert_eq!([stall.stall(0, 1), stall.stall(2, 0), stall.stall(1, 2)], [Some(9), Some(9), None]);
        assert!(stall.passes(0, 1, 5) && stall.jam(0, 1).is_none());
    }

    #[test]
    fn in_a_ring_each_member_reaches_a_different_majority() {
        let ring = active(Kind::Ring(vec![0, 2, 4, 1, 3]));
        let senders = |at: usize| (0..5).filter(|from| ring.passes(*from, at, 1)).collect::<Vec<_>>();
        assert_eq!([senders(0), senders(2), senders(4)], [vec![0, 2, 3], vec![0, 2, 4], vec![1, 2, 4]]);
    }

    #[test]
    fn members_without_a_connection_exchange_no_traffic() {
        let active = Active::without(&[(1, 2)]);
        assert!(!active.passes(1, 2, 0) && !active.passes(2, 1, 9) && active.passes(0, 1, 9) && active.passes(2, 0, 9));
    }

    #[test]
    fn a_fault_of_one_network_moves_traffic_to_the_other_after_a_delay() {
        let mut active = Active::default();
        active.begin_fault(0, 0, &Fault { network: Some(Network::A), ..Fault::forever(0, Kind::Isolate(0)) });
        active.begin_fault(1, 0, &Fault { network: Some(Network::B), ..Fault::forever(0, Kind::Loss(300)) });
        assert!(!active.passes_on(Network::A, 0, 1, 0) && active.passes_on(Network::B, 0, 1, 0));
        assert!(!active.passes(0, 1, CHANGE_TAKES - 1) && active.passes(0, 1, CHANGE_TAKES) && active.may_meet(0, 1));
        assert_eq!(Network::BOTH.map(|network| active.loss_on(network, (0, 1))), [0, 300]);
        assert_eq!([active.loss((0, 1), 0), active.loss((1, 2), 0)], [300, 0], "only m0 depends on network b");
        active.begin_fault(2, 0, &Fault { network: Some(Network::B), ..Fault::forever(0, Kind::Link(0, 1)) });
        assert!(!active.passes(0, 1, CHANGE_TAKES) && active.passes(0, 2, CHANGE_TAKES) && !active.may_meet(0, 1));
    }

    #[test]
    fn a_fault_between_groups_spares_the_links_within_them_and_of_other_members() {
        let mut active = Active::default();
        for kind in [Kind::Delay(40), Kind::Loss(5), Kind::Bandwidth(64), Kind::Flap { member: None, period_ms: 10 }] {
            active.begin_fault(0, 0, &Fault { between: vec![vec![0, 1], vec![2, 3]], ..Fault::forever(0, kind) });
        }
        let ways = [(1, 3), (2, 0), (0, 1), (0, 4)];
        assert_eq!(ways.map(|way| active.most(Kind::Delay, way)), [40, 40, 0, 0]);
        assert_eq!(ways.map(|way| active.loss(way, 15 * MS)), [5, 5, 0, 0]);
        assert_eq!(ways.map(|way| active.bandwidth(way)), [Some((64, (0, 2))), Some((64, (2, 0))), None, None]);
        assert_eq!(ways.map(|(from, to)| active.passes(from, to, 5 * MS)), [false, false, true, true]);
        assert!(active.passes(1, 3, 15 * MS));
    }

    #[test]
    fn a_healed_fault_blocks_no_traffic() {
        let mut active = active(Kind::Isolate(0));
        active.end(0);
        assert!(active.passes(0, 1, 1));
    }
}
