//! The bounded queue of deliveries. It has at most one for each node, and keeps an outcome until the node fetches it.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use collective_api::{ErrorCode, Refusal};
use collective_types::name::NodeName;

use super::Outcome;
use crate::lock;

const DELIVERIES_MAX: usize = 16_384;
/// With a longer queue, polls are answered at once, so that they leave connections for the nodes that still boot.
const HELD_POLLS_MAX: usize = 1_024;

/// The delivery to one boot of a node.
pub(crate) struct Delivery {
    node: NodeName,
    ticket: String,
    outcome: Mutex<Option<Outcome>>,
    ended: Condvar,
}

#[derive(Default)]
pub(crate) struct Queue {
    state: Mutex<State>,
    added: Condvar,
}

#[derive(Default)]
struct State {
    by_node: HashMap<NodeName, Arc<Delivery>>,
    /// The deliveries that no worker has started yet, oldest first.
    waiting: VecDeque<Arc<Delivery>>,
}

impl State {
    fn find(&self, node: &NodeName, ticket: &str) -> Option<Arc<Delivery>> {
        self.by_node.get(node).filter(|delivery| delivery.ticket == ticket).cloned()
    }

    fn remove(&mut self, node: &NodeName) {
        if let Some(removed) = self.by_node.remove(node) {
            self.waiting.retain(|other| !Arc::ptr_eq(other, &removed));
        }
    }
}

impl Queue {
    pub(crate) fn find(&self, node: &NodeName, ticket: &str) -> Option<Arc<Delivery>> {
        lock(&self.state).find(node, ticket)
    }

    /// Queues a delivery, replacing any for an earlier boot of the node. The caller has verified the ticket.
    pub(crate) fn add(&self, node: &NodeName, ticket: &str) -> Result<Arc<Delivery>, Refusal> {
        let mut state = lock(&self.state);
        if let Some(delivery) = state.find(node, ticket) {
            return Ok(delivery);
        }
        state.remove(node);
        if state.by_node.len() == DELIVERIES_MAX {
            // If a node polls after its outcome was dropped, it gets a new delivery.
            state.by_node.retain(|_, delivery| lock(&delivery.outcome).is_none());
        }
        if state.by_node.len() == DELIVERIES_MAX {
            return Err(Self::busy());
        }
        let delivery = Arc::new(Delivery {
            node: node.clone(),
            ticket: ticket.to_owned(),
            outcome: Mutex::default(),
            ended: Condvar::new(),
        });
        state.by_node.insert(node.clone(), Arc::clone(&delivery));
        state.waiting.push_back(Arc::clone(&delivery));
        debug_assert!(state.waiting.len() <= state.by_node.len(), "a node waits at most once");
        self.added.notify_one();
        Ok(delivery)
    }

    /// Returns the refusal that sends a node to the next member.
    pub(crate) fn busy() -> Refusal {
        Refusal::new(ErrorCode::TryAgain, "this member is busy", "")
    }

    pub(crate) fn has_backlog(&self) -> bool {
        !lock(&self.state).waiting.is_empty()
    }

    pub(crate) fn can_hold_polls(&self) -> bool {
        lock(&self.state).waiting.len() <= HELD_POLLS_MAX
    }

    /// Waits for the end of a delivery. Once it has ended, the next request of the node starts another one.
    pub(crate) fn take_outcome(&self, delivery: &Arc<Delivery>, within: Duration) -> Option<Outcome> {
        let waited = delivery.ended.wait_timeout_while(lock(&delivery.outcome), within, |outcome| outcome.is_none());
        let outcome = waited.unwrap_or_else(PoisonError::into_inner).0.clone()?;
        self.withdraw(delivery);
        Some(outcome)
    }

    /// Removes a delivery from the queue. One that has already started continues.
    pub(crate) fn withdraw(&self, delivery: &Arc<Delivery>) {
        let mut state = lock(&self.state);
        if state.by_node.get(&delivery.node).is_some_and(|known| Arc::ptr_eq(known, delivery)) {
            state.remove(&delivery.node);
        }
    }

    /// Waits for the next delivery, and performs it.
    pub(super) fn serve_next(&self, deliver: impl FnOnce(&NodeName) -> Outcome) {
        let waited = self.added.wait_while(lock(&self.state), |state| state.waiting.is_empty());
        let delivery = waited.unwrap_or_else(PoisonError::into_inner).waiting.pop_front().expect("one is waiting");
        let outcome = deliver(&delivery.node);
        *lock(&delivery.outcome) = Some(outcome);
        delivery.ended.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(number: usize) -> NodeName {
        NodeName::new(&format!("n{number}")).expect("a name")
    }

    #[test]
    fn a_repeated_delivery_request_keeps_its_queue_position_and_gets_its_own_outcome() {
        let queue = Queue::default();
        for (number, ticket) in [(1, "old"), (2, "a"), (1, "new"), (2, "a")] {
            queue.add(&node(number), ticket).expect("room");
        }
        assert!(queue.find(&node(1), "old").is_none());
        for (number, ticket) in [(2, "a"), (1, "new")] {
            let delivery = queue.find(&node(number), ticket).expect("it is queued");
            assert_eq!(queue.take_outcome(&delivery, Duration::ZERO), None);
            queue.serve_next(|node| Outcome::Failed(node.to_string()));
            assert_eq!(queue.take_outcome(&delivery, Duration::ZERO), Some(Outcome::Failed(format!("n{number}"))));
            assert!(queue.find(&node(number), ticket).is_none());
        }
    }

    #[test]
    fn a_full_queue_refuses_until_a_delivery_has_ended() {
        let queue = Queue::default();
        assert!(queue.can_hold_polls() && !queue.has_backlog());
        assert!((0..DELIVERIES_MAX).all(|number| queue.add(&node(number), "a").is_ok()));
        assert!(queue.add(&node(DELIVERIES_MAX), "a").is_err() && !queue.can_hold_polls() && queue.has_backlog());
        queue.serve_next(|_| Outcome::Delivered);
        assert!(queue.add(&node(DELIVERIES_MAX), "a").is_ok());
    }

    #[test]
    fn withdrawing_the_delivery_to_an_earlier_boot_keeps_that_to_the_current_one() {
        let queue = Queue::default();
        let [old, new] = ["old", "new"].map(|ticket| queue.add(&node(1), ticket).expect("room"));
        queue.withdraw(&old);
        assert!(queue.has_backlog());
        queue.withdraw(&new);
        assert!(!queue.has_backlog());
    }

    #[test]
    fn a_waiting_worker_and_a_held_poll_are_woken() {
        const NODES: usize = 100;
        let queue = Arc::new(Queue::default());
        let of_worker = Arc::clone(&queue);
        std::thread::spawn(move || (0..NODES).for_each(|_| of_worker.serve_next(|_| Outcome::Delivered)));
        let timeout = Duration::from_secs(30);
        for number in 0..NODES {
            let began = std::time::Instant::now();
            let delivery = queue.add(&node(number), "a").expect("room");
            assert_eq!(queue.take_outcome(&delivery, timeout), Some(Outcome::Delivered));
            assert!(began.elapsed() < timeout);
        }
    }
}
