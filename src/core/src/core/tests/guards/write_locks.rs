//! When a write lock is claimed, used and released, and the promises that share the lock of a site (R17, R20).

use collective_db::LOCK_PREFIX;
use collective_protocols::lease::{LockQueue, RefusalReason, RefusedClaim, SharedLock, site_lock};

use super::*;
use crate::leases::write_lock::LockName::{self, Nodes, Settings};
use crate::leases::write_lock::{Demand, HeldLocks, Locks};

const WAITING: Demand = Demand { since: LogicalTime(10), has_begun: false, is_at_site: false };
const RUNNING: Demand = Demand { has_begun: true, ..WAITING };
const AT_SITE: Demand = Demand { is_at_site: true, ..WAITING };

fn lock_of_nodes() -> NodeName {
    node(&format!("{LOCK_PREFIX}nodes"))
}

fn of_leeds() -> LockName {
    LockName::Site(leeds())
}

pub(super) fn holding_nodes() -> Core {
    holding(voters(3), Nodes)
}

fn holding(roster: Roster, name: LockName) -> Core {
    let mut core = linked(roster);
    core.demand(name, WAITING);
    core.granted_by(&[1, 2]);
    core
}

/// Returns a member outside the site, which has just asked these members for their promises.
fn asking(members: &[u8], phase: SitePhase) -> Core {
    let mut core = holding(with_site(members, phase), of_leeds());
    core.demand(of_leeds(), RUNNING);
    core
}

pub(super) fn held(core: &Core, names: &[LockName]) -> HeldLocks {
    HeldLocks { locks: Locks { names: names.to_vec(), is_at_site: false }, since: core.cx.now.boot }
}

/// Returns the promise for a request that m1 sends now.
fn promise(core: &Core) -> SharedLock {
    SharedLock {
        is_grant: true,
        mark: core.cx.roster.mark(),
        session: core.cx.session,
        sent_at: core.cx.now.boot.as_nanos(),
        clock: LogicalTime::NONE,
    }
}

impl Core {
    fn demand(&mut self, name: LockName, demand: Demand) {
        self.leases.update_locks(&mut self.cx, &BTreeMap::from([(name, demand)]));
    }

    fn keeps_idle_lock(&mut self) -> bool {
        self.leases.update_locks(&mut self.cx, &BTreeMap::new());
        self.leases.holder.is_claimed(&lock_of_nodes())
    }

    fn claims_lock(&mut self, demand: Demand) -> bool {
        self.demand(Nodes, demand);
        self.leases.holder.is_claimed(&lock_of_nodes())
    }

    fn may_begin_command(&mut self) -> bool {
        self.leases.may_use_lock(&self.cx, &Nodes, false)
    }

    fn queue_m2(&mut self, since: u64) {
        self.on_message(
            id(2),
            Message::LockQueue(LockQueue { lock: lock_of_nodes(), since: Some(LogicalTime(since)) }),
        );
    }

    /// Returns whether the voter of m1 confirms a claim on the lock of its site. It does not retain the claim.
    fn would_confirm_site_lock(&mut self) -> bool {
        let now = self.cx.now.boot;
        let mut holder = collective_protocols::lease::Holder::new(id(4), SessionId([4; 8]));
        holder.claim(site_lock(&leeds()), 1, now);
        let request = holder.tick(&self.cx.roster, self.cx.stamp, true, now).remove(0).1;
        let mut voter = self.leases.voter.clone();
        voter
            .on_request(&self.cx.roster, self.cx.stamp, id(4), &request, &|_| Default::default(), now)
            .verdict
            .is_plain()
    }
}

#[test]
fn a_lock_is_held_only_while_a_majority_confirms_it() {
    let mut core = linked(voters(3));
    let locks = held(&core, &[Nodes]);
    core.demand(Nodes, WAITING);
    core.granted_by(&[1]);
    assert!(!core.leases.is_granted(&Nodes) && !core.leases.holds_locks(&core.cx, &locks));
    core.granted_by(&[2]);
    assert!(!core.leases.holds_locks(&core.cx, &held(&core, &[Nodes, Settings])));
    core.assert_lasts(USABLE, |core| core.leases.holds_locks(&core.cx, &locks));
}

#[test]
fn a_command_begins_only_if_the_lock_outlasts_its_backdating() {
    holding_nodes().assert_lasts(USABLE - LEASE / 4, Core::may_begin_command);
}

#[test]
fn a_paused_lock_is_neither_used_nor_released() {
    let mut core = holding_nodes();
    core.leases.pause_lock(&core.cx, &Nodes);
    core.assert_lasts(LEASE / 4, |core| !core.may_begin_command());
    core.leases.pause_lock(&core.cx, &Nodes);
    core.assert_lasts(LEASE / 4, Core::keeps_idle_lock);
}

#[test]
fn an_idle_lock_lingers_only_if_nobody_waits() {
    holding_nodes().assert_lasts(Duration::from_millis(20), Core::keeps_idle_lock);
    let mut core = holding_nodes();
    core.queue_m2(11);
    assert!(!core.keeps_idle_lock());
}

#[test]
fn an_older_command_elsewhere_gets_the_lock_once_the_running_one_has_ended() {
    let mut core = holding_nodes();
    core.queue_m2(10);
    assert!(core.may_begin_command(), "the lower ID wins a tie");
    core.queue_m2(9);
    assert!(!core.may_begin_command());
    assert!(core.claims_lock(RUNNING));
    assert!(!core.claims_lock(WAITING));
}

#[test]
fn a_waiter_loses_its_place_after_a_lease_or_with_its_link() {
    let mut core = linked(voters(3));
    core.queue_m2(9);
    core.assert_lasts(LEASE, |core| !core.claims_lock(WAITING));
    let mut core = unlinked(voters(3));
    core.queue_m2(9);
    assert!(core.claims_lock(WAITING));
}

#[test]
fn an_unconfirmed_claim_is_withdrawn_after_half_a_lease_and_repeated_after_a_backoff() {
    let mut core = linked(voters(3));
    core.demand(Nodes, WAITING);
    core.assert_lasts(LEASE / 2, |core| core.claims_lock(WAITING));
    let backoff = core.leases.locks_due(&core.cx).expect("a retry").since(core.cx.now.boot);
    core.assert_lasts(backoff, |core| !core.claims_lock(WAITING));
}

#[test]
fn a_claim_with_a_stale_term_is_repeated_with_a_higher_one() {
    let mut core = linked(voters(3));
    core.granted_by(&[1, 2]);
    core.demand(Nodes, WAITING);
    let at_least = 1 << 60;
    let refused = vec![RefusedClaim { node: lock_of_nodes(), reason: RefusalReason::StaleTerm { at_least } }];
    core.answer_lease_requests(&[2], &Verdict::Granted { applied: Some(1), refused });
    assert!(!core.claims_lock(WAITING));
    core.pass(LEASE / 4);
    core.demand(Nodes, WAITING);
    assert!(core.leases.holder.claims().any(|claim| claim.term >= at_least));
}

#[test]
fn a_lock_without_a_majority_is_given_up_after_two_quiet_times() {
    let mut core = holding_nodes();
    core.pass(LEASE / 2);
    core.demand(Nodes, RUNNING);
    core.assert_lasts(QUIET * 2, |core| core.claims_lock(RUNNING));
}

#[test]
fn the_loss_of_a_quorum_ends_only_the_locks_that_it_has_granted() {
    for is_site_lost in [false, true] {
        let mut core = linked(with_site(&[1], Active));
        let demands = BTreeMap::from([(Nodes, WAITING), (of_leeds(), AT_SITE)]);
        core.leases.update_locks(&mut core.cx, &demands);
        core.granted_by(&[1, 2]);
        if is_site_lost {
            core.leases.release_site_lock(&core.cx);
        } else {
            core.leases.release_collective_locks(&core.cx);
        }
        core.leases.update_locks(&mut core.cx, &demands);
        assert_eq!(core.leases.is_granted(&Nodes), is_site_lost);
        assert_eq!(core.leases.is_granted(&of_leeds()), !is_site_lost);
    }
}

#[test]
fn a_member_that_keeps_only_its_site_releases_the_locks_of_the_collective() {
    let mut core = linked(with_site(&[1], Active));
    core.leases.update_locks(&mut core.cx, &BTreeMap::from([(Nodes, RUNNING), (of_leeds(), AT_SITE)]));
    core.granted_by(&[1, 2]);
    core.leases.standing = Standing::Seated;
    core.leases.site.standing = Standing::Seated;
    core.assert_lasts(USABLE, |core| {
        core.granted_by(&[1]);
        core.update_standing();
        assert!(core.leases.holder.is_claimed(&site_lock(&leeds())));
        core.leases.holder.is_claimed(&lock_of_nodes())
    });
}

#[test]
fn a_claim_at_the_voters_does_not_serve_a_command_that_needs_one_at_the_site() {
    let mut core = holding(with_site(&[1, 4, 5], Active), of_leeds());
    assert!(core.leases.may_use_lock(&core.cx, &of_leeds(), false));
    assert!(!core.leases.may_use_lock(&core.cx, &of_leeds(), true));
    core.demand(of_leeds(), AT_SITE);
    assert!(!core.leases.is_granted(&of_leeds()));

    core.pass(next_wake_up(&core).filter(|wait| *wait < Timing::LAN.renewal()).expect("the next claim is due soon"));
    core.demand(of_leeds(), AT_SITE);
    core.granted_by(&[1, 4]);
    core.demand(of_leeds(), AT_SITE);
    assert!(core.leases.may_use_lock(&core.cx, &of_leeds(), true));
    assert_eq!(core.leases.shared_locks_due(), None, "it needs no promises");
}

#[test]
fn the_lock_of_a_site_is_held_from_outside_with_the_promises_of_half_of_its_members() {
    for (members, needed) in [(&[4][..], 1), (&[4, 5], 1), (&[4, 5, 6], 2)] {
        let mut core = asking(members, Active);
        let locks = held(&core, &[of_leeds()]);
        for member in &members[..needed] {
            assert!(!core.leases.holds_locks(&core.cx, &locks), "{members:?}");
            core.on_message(id(*member), Message::SharedLock(promise(&core)));
        }
        assert!(core.leases.holds_locks(&core.cx, &locks), "{members:?}");
    }
}

#[test]
fn a_promise_counts_from_its_request_and_does_not_bridge_a_gap() {
    let mut core = asking(&[4], Active);
    let late = promise(&core);
    core.pass(LEASE / 4);
    core.on_message(id(4), Message::SharedLock(late));
    let locks = held(&core, &[of_leeds()]);
    core.assert_lasts(USABLE - LEASE / 4, |core| core.leases.covers_sites(&core.cx, &locks));
    core.on_message(id(4), Message::SharedLock(promise(&core)));
    assert!(!core.leases.covers_sites(&core.cx, &locks));

    let locks = held(&core, &[of_leeds()]);
    core.pass(USABLE - NANOSECOND);
    for renewal in [promise(&core), late] {
        core.on_message(id(4), Message::SharedLock(renewal));
    }
    core.assert_lasts(USABLE, |core| core.leases.covers_sites(&core.cx, &locks));
}

#[test]
fn a_promise_for_another_roster_session_or_earlier_turn_does_not_count() {
    let mut core = asking(&[4], Active);
    let valid = promise(&core);
    for message in [
        SharedLock { mark: voters(3).mark(), ..valid },
        SharedLock { session: SessionId([9; 8]), ..valid },
        SharedLock { sent_at: valid.sent_at - 1, ..valid },
        valid,
    ] {
        core.on_message(id(4), Message::SharedLock(message));
        assert_eq!(core.leases.covers_sites(&core.cx, &held(&core, &[of_leeds()])), message == valid);
    }
}

#[test]
fn in_a_joint_phase_the_lock_of_a_site_is_not_enough() {
    for phase in [Adding, Active, Ending] {
        let mut core = asking(&[4], phase);
        core.on_message(id(4), Message::SharedLock(promise(&core)));
        assert_eq!(core.leases.covers_sites(&core.cx, &held(&core, &[of_leeds()])), phase == Active);
        assert!(core.leases.covers_sites(&core.cx, &held(&core, &[of_leeds(), Nodes])));
    }
}

#[test]
fn promises_are_renewed_while_they_are_needed_and_returned_only_after_their_last_request() {
    for wait in [Duration::ZERO, NANOSECOND] {
        let mut core = asking(&[4], Active);
        core.cx.out.take();
        core.assert_lasts(Timing::LAN.renewal() / 2, |core| {
            core.demand(of_leeds(), RUNNING);
            core.take_messages(4).is_empty()
        });
        core.pass(wait);
        core.leases.release_collective_locks(&core.cx);
        core.leases.update_locks(&mut core.cx, &BTreeMap::new());
        let is_returned =
            core.take_messages(4).iter().any(|sent| matches!(sent, Message::SharedLock(it) if it.is_grant));
        assert_eq!(is_returned, wait == NANOSECOND);
    }
}

#[test]
fn a_site_gets_its_lock_back_when_each_holder_has_returned_its_latest_promise() {
    let mut core = linked(with_site(&[1, 4], Active));
    let latest = SharedLock { session: SessionId([2; 8]), sent_at: 7, ..promise(&core) };
    let earlier = SharedLock { sent_at: 6, ..latest };
    for (member, request) in [(2, latest), (2, earlier), (3, latest)] {
        core.on_message(id(member), Message::SharedLock(SharedLock { is_grant: false, ..request }));
        assert!(matches!(core.take_messages(member)[..], [Message::SharedLock(SharedLock { is_grant: true, .. })]));
    }
    core.pass(LEASE - NANOSECOND);
    for (member, returned) in
        [(3, latest), (2, earlier), (2, SharedLock { session: SessionId([9; 8]), ..latest }), (2, latest)]
    {
        assert!(!core.would_confirm_site_lock());
        core.on_message(id(member), Message::SharedLock(returned));
    }
    assert!(core.would_confirm_site_lock());
}

#[test]
fn no_promise_is_sent_unless_the_voter_has_made_it() {
    let mut core = linked(with_site(&[1, 4], Active));
    core.leases.voter.set_refilling(true);
    core.on_message(id(2), Message::SharedLock(SharedLock { is_grant: false, ..promise(&core) }));
    assert_eq!(core.take_messages(2), []);
}

#[test]
fn a_member_of_a_site_can_promise_its_lock_to_itself_and_take_the_promise_back() {
    let mut core = asking(&[1, 4], Active);
    core.on_message(id(1), Message::SharedLock(SharedLock { is_grant: false, ..promise(&core) }));
    assert!(core.leases.holds_locks(&core.cx, &held(&core, &[of_leeds()])));
    assert!(!core.would_confirm_site_lock());
    core.on_message(id(1), Message::SharedLock(promise(&core)));
    assert!(core.would_confirm_site_lock());
}

#[test]
fn an_expired_promise_need_not_be_returned() {
    let mut core = linked(with_site(&[1, 4], Active));
    let returned = SharedLock { session: SessionId([2; 8]), ..promise(&core) };
    for member in [2, 3] {
        core.pass(LEASE);
        core.on_message(id(member), Message::SharedLock(SharedLock { is_grant: false, ..returned }));
    }
    core.on_message(id(3), Message::SharedLock(returned));
    assert!(core.would_confirm_site_lock());
}

#[test]
fn a_claim_is_withdrawn_for_an_older_command_that_waits_for_the_same_lock() {
    let mut core = linked(with_site(&[4], Active));
    core.on_message(id(2), Message::LockQueue(LockQueue { lock: site_lock(&leeds()), since: Some(LogicalTime(1)) }));
    assert!(core.claims_lock(WAITING));
    assert_eq!(core.leases.first_waiter(&of_leeds()), Some(id(2)));
    core.queue_m2(9);
    assert!(!core.claims_lock(WAITING));
}

fn next_wake_up(core: &Core) -> Option<Duration> {
    core.leases.locks_due(&core.cx).map(|due| due.since(core.cx.now.boot))
}

#[test]
fn a_holder_wakes_up_to_renew_its_place_to_end_a_pause_and_to_release_an_idle_lock() {
    let mut core = holding_nodes();
    assert_eq!(next_wake_up(&core), Some(LEASE / 2));
    core.leases.pause_lock(&core.cx, &Nodes);
    assert_eq!(next_wake_up(&core), Some(LEASE / 4));
    core.pass(LEASE / 4);
    core.demand(Nodes, RUNNING);
    for expected in [Some(Duration::from_millis(20)), None] {
        assert_eq!(core.keeps_idle_lock(), expected.is_some());
        assert_eq!(next_wake_up(&core), expected);
        core.pass(Duration::from_millis(20));
    }
    assert_eq!(next_wake_up(&asking(&[4], Active)), Some(Timing::LAN.renewal() / 2));
}

#[test]
fn a_member_wakes_up_for_the_expiry_of_a_waiter_only_if_it_waits_too() {
    let mut core = linked(voters(3));
    core.queue_m2(9);
    assert_eq!(next_wake_up(&core), None);
    core.pass(LEASE * 3 / 4);
    core.demand(Nodes, WAITING);
    assert_eq!(next_wake_up(&core), Some(LEASE / 4));
}

#[test]
fn the_backoff_grows_with_each_failed_claim_up_to_a_round_and_starts_over_after_a_success() {
    let mut core = linked(voters(3));
    let fail = |core: &mut Core| {
        assert!(core.claims_lock(WAITING));
        core.pass(LEASE / 2);
        assert!(!core.claims_lock(WAITING));
        let backoff = next_wake_up(core).expect("a retry");
        core.pass(backoff);
        backoff
    };
    let waits = Vec::from_iter((0..40).map(|_| fail(&mut core)));
    let round = Timing::LAN.renewal();
    assert!(waits[0] < Duration::from_millis(3) && waits[1] >= waits[0] * 2, "{waits:?}");
    assert!(waits[8..].iter().all(|wait| (round..round * 3 / 2).contains(wait)), "{waits:?}");

    core.demand(Nodes, WAITING);
    core.granted_by(&[1, 2]);
    core.leases.release_collective_locks(&core.cx);
    assert_eq!(fail(&mut core), waits[0]);
}

#[test]
fn a_lock_is_not_claimed_while_the_own_voter_has_granted_it_to_another_member() {
    for member in [1, 2] {
        let mut core = linked(voters(3));
        let mut holder = collective_protocols::lease::Holder::new(id(member), SessionId([member; 8]));
        holder.claim(lock_of_nodes(), 1, core.cx.now.boot);
        let request = holder.tick(&core.cx.roster, core.cx.stamp, true, core.cx.now.boot).remove(0).1;
        core.on_message(id(member), Message::LeaseRequest(request));
        assert_eq!(core.claims_lock(WAITING), member == 1);
    }
}

#[test]
fn a_promise_advances_the_logical_clock_beyond_the_commands_of_its_site() {
    let mut core = asking(&[4], Active);
    let clock = LogicalTime(1 << 60);
    core.on_message(id(4), Message::SharedLock(SharedLock { clock, ..promise(&core) }));
    assert_eq!(core.cx.clock.read(core.cx.now.boot), clock);
}
