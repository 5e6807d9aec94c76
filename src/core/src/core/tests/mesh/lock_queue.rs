//! Tests of the order in which members take the write lock, and of when they announce their place in its queue.

use collective_db::{LOCK_PREFIX, LogicalTime};
use collective_protocols::lease::LockQueue;

use super::*;

/// Returns an idle sole voter that has a link to m2. The test speaks for m2.
fn linked_voter() -> Lone {
    let mut mesh = Mesh::start(&[Voter, Nonvoting], &[]);
    mesh.define("first", &[]);
    mesh.pass(LEASE / 2);
    mesh.running.remove(&1).expect("a running member")
}

impl Lone {
    fn hear_of_waiter(&mut self, since: Option<LogicalTime>) {
        let lock = format!("{LOCK_PREFIX}nodes").parse().expect("a name");
        self.handle(Event::Received { peer: key(2), message: Message::LockQueue(LockQueue { lock, since }) });
    }

    /// Returns for each new announcement whether this member is in the queue.
    fn announcements(&mut self) -> Vec<bool> {
        let announced = self.sent.drain(..).filter_map(|effect| match effect {
            Effect::Send { message: Message::LockQueue(queue), .. } => Some(queue.since.is_some()),
            _ => None,
        });
        announced.collect()
    }
}

#[test]
fn a_command_waits_behind_an_older_one_and_renews_its_place_every_half_lease() {
    let mut lone = linked_voter();
    lone.hear_of_waiter(Some(LogicalTime(1)));
    lone.define("n1");
    assert_eq!(lone.announcements(), [true]);
    for expected in [&[][..], &[true]] {
        lone.wake_after(LEASE / 4);
        lone.finish_saves();
        assert_eq!(lone.announcements(), expected);
    }
    assert_eq!(lone.replies, []);
    lone.hear_of_waiter(None);
    assert!(lone.last_outcome().is_ok());
}

#[test]
fn a_holder_announces_its_next_command_only_if_another_member_waits() {
    for is_contended in [false, true] {
        let mut lone = linked_voter();
        lone.define("n1");
        lone.define("n2");
        assert_eq!(lone.announcements(), [true]);
        lone.hear_of_waiter(is_contended.then_some(LogicalTime(u64::MAX)));
        lone.finish_saves();
        lone.wake_after(TICK);
        assert_eq!(lone.announcements(), if is_contended { &[true, false][..] } else { &[false] });
    }
}
