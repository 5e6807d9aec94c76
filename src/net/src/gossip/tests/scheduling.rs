//! Tests of when gossip sends messages and reports facts.

use tokio::time::sleep;

use super::*;

/// Long enough for everything that happens at once.
const MOMENT: Duration = Duration::from_millis(10);
/// The time between two of chitchat's own rounds.
const ROUND: Duration = INTERVAL.saturating_mul(IDLE_INTERVALS);

impl Net {
    async fn sent_during(&self, time: Duration) -> usize {
        let before = self.sent();
        sleep(time).await;
        self.sent() - before
    }

    /// Starts member 1, and then adds members that never answer. chitchat's own rounds send nothing to those.
    async fn alone(absent: u8) -> (Self, Peer) {
        let net = Self::default();
        let one = net.join(1, &[1]).await;
        assert_eq!(net.sent_during(2 * ROUND + MOMENT).await, 0, "it does not gossip with itself");
        one.gossip.set_members((2..2 + absent).map(print));
        assert_eq!(net.sent_during(MOMENT).await, usize::from(absent).min(REJOIN_AT_ONCE));
        (net, one)
    }

    /// Returns two idle members, just after a round.
    async fn idle_pair() -> (Self, Peer, Peer) {
        let net = Self::default();
        let one = net.join(1, &[1, 2]).await;
        let two = net.join(2, &[1, 2]).await;
        sleep(3 * ROUND + MOMENT).await;
        (net, one, two)
    }
}

impl Peer {
    /// Waits for a round, and returns the events since the last call.
    async fn events(&mut self) -> Vec<GossipEvent> {
        sleep(ROUND + INTERVAL).await;
        std::iter::from_fn(|| self.heard.try_recv().ok()).collect()
    }
}

fn suspecting() -> Facts {
    Facts { suspicions: BTreeMap::from([(MemberId([7; 16]), 4)]), ..facts(1) }
}

#[tokio::test(start_paused = true)]
async fn absent_members_are_retried_with_a_backoff_that_a_healed_network_resets() {
    let (net, one) = Net::alone(1).await;
    let (queue, mut attempts) = mpsc::channel(10);
    net.heal(print(2), queue);
    let mut next_pause = async || {
        let began = Instant::now();
        timeout(REJOIN_MAX + MOMENT, attempts.recv()).await.expect("another attempt");
        began.elapsed()
    };
    for _ in 0..6 {
        assert!(next_pause().await > REJOIN_FIRST / 2);
    }
    assert!(next_pause().await >= REJOIN_MAX * 3 / 4);
    one.gossip.rejoin();
    assert!(next_pause().await < MOMENT);
    assert!(next_pause().await <= REJOIN_FIRST);
}

#[tokio::test(start_paused = true)]
async fn an_update_goes_to_a_few_members_at_once_and_in_each_of_the_next_intervals() {
    let (net, one) = Net::alone(70).await;
    one.gossip.publish(&Facts { manages: 1, ..facts(1) }).await;
    assert_eq!(net.sent_during(MOMENT).await, FANOUT);
    assert_eq!(net.sent_during(2 * ROUND).await, FANOUT * UPDATE_INTERVALS as usize);
}

#[tokio::test(start_paused = true)]
async fn during_forwarding_only_urgent_updates_are_pushed_and_only_after_a_pause() {
    for (next, pushes) in
        [(Facts { manages: 1, ..suspecting() }, 0), (Facts { leaving: true, ..suspecting() }, 1), (facts(1), 1)]
    {
        let (net, one) = Net::alone(1).await;
        one.gossip.publish(&suspecting()).await;
        sleep(MOMENT).await;
        one.gossip.publish(&next).await;
        assert_eq!(net.sent_during(MOMENT).await, 0);
        assert_eq!(net.sent_during(PUBLISH_PAUSE).await, pushes, "{next:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_suspicion_and_its_withdrawal_are_relayed_before_the_next_round() {
    let net = Net::default();
    // Member 1 does not know member 3 yet.
    let one = net.join(1, &[1, 2]).await;
    let _two = net.join(2, &[1, 2, 3]).await;
    let mut three = net.join(3, &[1, 2, 3]).await;
    let mut published = Instant::now() + MOMENT;
    for (update, intervals) in [(suspecting(), 1), (facts(1), 3)] {
        published += 4 * ROUND;
        sleep_until(published).await;
        one.gossip.publish(&update).await;
        three.sees(1, |it| *it == update).await;
        assert!(published.elapsed() <= INTERVAL * intervals + READ_PAUSE, "{:?}", published.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_live_member_that_is_up_to_date_is_contacted_again_only_after_a_lost_push() {
    let (net, one, two) = Net::idle_pair().await;
    one.gossip.publish(&suspecting()).await;
    sleep(MOMENT).await;
    one.gossip.rejoin();
    assert_eq!(net.sent_during(INTERVAL).await, 0);
    let _queue = net.cut(two.me);
    one.gossip.push(two.me);
    assert_eq!(net.sent_during(INTERVAL).await, 2);
}

#[tokio::test(start_paused = true)]
async fn equal_facts_are_reported_again_only_after_a_restart_or_a_return_to_the_roster() {
    let (_net, one, mut two) = Net::idle_pair().await;
    let once = [GossipEvent::Facts { fingerprint: one.me, facts: Box::new(facts(1)) }];
    assert_eq!(two.events().await, once);
    one.gossip.handle.with_chitchat(|chitchat| chitchat.self_node_state().set("unknown", "1")).await;
    assert_eq!(two.events().await, []);
    let one = one.restart(2).await;
    assert_eq!(two.events().await, once);
    two.gossip.set_members([]);
    assert_eq!(two.events().await, []);
    two.gossip.set_members([one.me]);
    assert_eq!(two.events().await, once);
}

#[tokio::test(start_paused = true)]
async fn facts_that_did_not_fit_into_the_event_queue_are_reported_later() {
    let (_net, one, mut two) = Net::idle_pair().await;
    let last = two.heard.max_capacity() as u64 + 2;
    for incarnation in 2..=last {
        one.gossip.publish(&Facts { incarnation, ..facts(1) }).await;
        sleep(INTERVAL).await;
    }
    assert_eq!(two.heard.capacity(), 0);
    two.sees(1, |it| it.incarnation == last).await;
}

#[tokio::test(start_paused = true)]
async fn records_that_chitchat_no_longer_keeps_make_room_for_new_ones() {
    let (net, mut one) = Net::alone(1).await;
    one.admission.set_kept(RECORDS_MAX);
    let _two = net.join(2, &[1, 2]).await;
    one.sees(2, |it| *it == facts(2)).await;
}

#[tokio::test(start_paused = true)]
async fn gossip_that_is_shut_down_or_dropped_goes_silent_without_asking_for_a_restart() {
    let (net, mut one, two) = Net::idle_pair().await;
    one.events().await;
    one.gossip.shutdown().await;
    drop(two.gossip);
    assert_eq!(net.sent_during(2 * ROUND).await, 0);
    assert_eq!(one.events().await, []);
}

#[tokio::test(start_paused = true)]
async fn facts_of_an_older_generation_never_replace_those_of_a_newer_one() {
    let (_net, one, mut two) = Net::idle_pair().await;
    two.events().await;
    let one = one.restart(0).await;
    one.gossip.publish(&suspecting()).await;
    assert_eq!(two.events().await, []);
    let _one = one.restart(2).await;
    assert_eq!(two.events().await.len(), 1);
}
