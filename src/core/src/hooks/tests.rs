//! Tests of which hooks start and when, and of how missed hooks are reported.

use super::*;

const LEASE: Duration = Duration::from_secs(2);

fn at(ms: u64) -> Instant {
    Instant::from_nanos(ms * 1_000_000)
}

fn name(node: usize) -> NodeName {
    NodeName::new(&format!("n{node}")).expect("a name")
}

fn event(kind: EventKind, node: Option<usize>, token: &str) -> LoggedEvent {
    LoggedEvent {
        values_changed: None,
        change: None,
        seen_by: None,
        schema: Default::default(),
        seq: 1,
        time: String::new(),
        kind,
        member: None,
        node: node.map(name),
        token: node.map(|_| token.to_owned()),
        message: String::new(),
    }
}

fn single(name: &str) -> Hook {
    Hook { name: name.to_owned(), takes_batches: false, script: None }
}

fn batch(name: &str) -> Hook {
    Hook { name: name.to_owned(), takes_batches: true, script: None }
}

/// Creates a queue with these hooks, for a member that began to manage that many nodes at `now`.
fn queue_for_nodes(nodes: usize, hooks: &[Hook], now: Instant) -> HookQueue {
    let mut queue = HookQueue::default();
    take_over(&mut queue, 0..nodes, "0.1.1", hooks, now);
    queue
}

fn take_over(queue: &mut HookQueue, nodes: std::ops::Range<usize>, token: &str, hooks: &[Hook], now: Instant) {
    for node in nodes {
        let event = event(EventKind::ManagerChanged, Some(node), token);
        queue.happened(MemberName::new("mgt1").expect("a name"), event, Some(now + LEASE), now);
    }
    let events = queue.take_arrived();
    queue.place(&events, hooks, now);
}

fn start_all(queue: &mut HookQueue, now: Instant) -> Vec<Start> {
    std::iter::from_fn(|| queue.next(now)).collect()
}

fn nodes_of(start: &Start) -> Vec<String> {
    start.events.iter().filter_map(|reported| reported.event.node.as_ref()).map(ToString::to_string).collect()
}

#[test]
fn every_hook_runs_for_every_event_and_eight_at_a_time() {
    let mut queue = queue_for_nodes(100, &[single("a"), single("b")], at(0));
    let mut runs = BTreeSet::new();
    let mut now = at(0);
    loop {
        let started = start_all(&mut queue, now);
        if started.is_empty() {
            break;
        }
        assert!(started.len() <= RUNNING_MAX);
        now = now + Duration::from_secs(1);
        for start in started {
            assert!(start.deadline > now, "it has a renewed right to act");
            assert_eq!(start.timeout, TIMEOUT);
            runs.insert((start.hook.name.clone(), nodes_of(&start)));
            assert!(!queue.ended(start.id, End::Done, now));
        }
        queue.renew(|_| Some(now + LEASE));
    }
    assert_eq!(runs.len(), 200);
    assert_eq!(queue.summary(now + REPORT_WITHIN), None, "there is nothing to tell");
    assert!(queue.rights.is_empty(), "nothing is kept of events that are over");
}

#[test]
fn a_started_hook_goes_on_while_its_own_node_is_managed_whatever_happens_to_others() {
    let mut queue = queue_for_nodes(20, &[single("a")], at(0));
    let started = start_all(&mut queue, at(0));
    assert_eq!(started.len(), RUNNING_MAX);

    // The claim on n0 lapses, n1 moves away, and so do nodes that wait.
    let until = |node: &NodeName| (*node != name(0)).then_some(at(5_000));
    for node in [1, 12, 13] {
        let stopped = queue.cease(&name(node));
        assert_eq!(
            stopped,
            started
                .iter()
                .filter(|run| run.events[0].node() == Some(&name(node)))
                .map(|run| run.id)
                .collect::<Vec<_>>()
        );
    }
    let renewed: BTreeMap<_, _> = queue.renew(until).into_iter().collect();

    for start in &started {
        let expected = match &*nodes_of(start)[0] {
            "n0" => Some(at(2_000)),
            "n1" => None,
            _ => Some(at(5_000)),
        };
        assert_eq!(renewed.get(&start.id).copied(), expected, "{:?}", nodes_of(start));
    }
}

#[test]
fn a_hook_waits_for_a_lease_renewal_without_blocking_other_hooks() {
    let mut queue = queue_for_nodes(2, &[single("a")], at(0));
    assert_eq!(queue.next(at(1_500)), None, "500 ms are left: too few to wait for the next renewal");
    queue.renew(|node| (*node == name(1)).then_some(at(3_500)));
    assert_eq!(start_all(&mut queue, at(1_500)).iter().flat_map(nodes_of).collect::<Vec<_>>(), ["n1"]);
    queue.renew(|_| Some(at(4_000)));
    assert_eq!(start_all(&mut queue, at(2_100)).iter().flat_map(nodes_of).collect::<Vec<_>>(), ["n0"]);
}

#[test]
fn hooks_that_could_not_start_are_logged_once_with_a_count() {
    let mut queue = queue_for_nodes(3_000, &[single("a"), single("b")], at(0));
    assert_eq!(start_all(&mut queue, at(0)).len(), RUNNING_MAX);
    let first = queue.running.keys().copied().collect::<Vec<_>>();
    // Four nodes have their hooks; the others move to another member before their turn.
    for node in 4..3_000 {
        assert!(queue.cease(&name(node)).is_empty());
    }
    for id in first {
        queue.ended(id, End::Done, at(10));
    }
    assert_eq!(queue.next(at(10)), None);

    assert_eq!(queue.summary(at(10)), None, "more may follow");
    let due = queue.next_due().expect("it is told without another event");
    let missed = queue.summary(due).expect("there is something to tell").missed;
    assert_eq!(missed, Missed { moved: 2 * 2_996, late: 0, refused: 0 });
    assert_eq!(missed.to_string(), "5992 because this member no longer manages the node");
    assert_eq!((queue.summary(due + REPORT_WITHIN), queue.next_due()), (None, None), "it is told once");
}

#[test]
fn expired_and_overflowing_events_are_counted() {
    let mut queue = queue_for_nodes(9, &[single("a")], at(0));
    let other = event(EventKind::QuorumLost, None, "");
    queue.happened(MemberName::new("mgt1").expect("a name"), other, None, at(0));
    let events = queue.take_arrived();
    queue.place(&events, &[single("a")], at(0));
    let first = start_all(&mut queue, at(0)).remove(0);
    let later = at(0) + NODE_WITHIN + Duration::from_secs(1);
    queue.renew(|_| Some(later + LEASE));
    queue.ended(first.id, End::Done, later);
    assert_eq!(queue.next(later), None);
    assert_eq!(queue.tally.summary.missed.late, 2);

    let hooks: Vec<_> = (0..100).map(|number| single(&number.to_string())).collect();
    take_over(&mut queue, 0..WAITING_MAX / 100 + 1, "0.1.2", &hooks, later);
    assert_eq!(queue.tally.summary.missed, Missed { moved: 0, late: 2, refused: 100 });
}

#[test]
fn no_hook_starts_for_an_event_of_an_earlier_claim() {
    let mut queue = queue_for_nodes(1, &[single("a")], at(0));
    queue.cease(&name(0));
    take_over(&mut queue, 0..1, "0.1.3", &[single("a")], at(100));
    let started = start_all(&mut queue, at(100));
    let tokens: Vec<_> = started.iter().map(|start| start.events[0].event.token.as_deref()).collect();
    assert_eq!(tokens, [Some("0.1.3")]);
    assert_eq!(queue.tally.summary.missed.moved, 1);
}

#[test]
fn a_hook_ending_during_a_directory_scan_does_not_block_the_next_event_of_its_node() {
    let mut queue = queue_for_nodes(1, &[single("a")], at(0));
    let first = queue.next(at(0)).expect("it may start");
    let event = event(EventKind::ManagerChanged, Some(1), "0.1.1");
    queue.happened(MemberName::new("mgt1").expect("a name"), event, Some(at(2_000)), at(10));
    let events = queue.take_arrived();
    queue.ended(first.id, End::Done, at(20));
    queue.place(&events, &[single("a")], at(30));
    assert_eq!(queue.next(at(30)).map(|start| nodes_of(&start)), Some(vec!["n1".to_owned()]));
}

#[test]
fn no_hook_runs_when_this_member_ceases_to_manage_a_node() {
    let mut queue = HookQueue::default();
    let event = event(EventKind::ManagerChanged, Some(1), "0.1.1");
    queue.happened(MemberName::new("mgt1").expect("a name"), event, None, at(0));
    assert!(!queue.has_arrived());
}

#[test]
fn nodes_that_move_together_make_one_batch_beside_other_hooks() {
    let mut queue = queue_for_nodes(1_000, &[single("a"), batch("b")], at(0));
    assert!(start_all(&mut queue, at(0)).iter().all(|start| !start.hook.takes_batches), "it waits for more nodes");
    take_over(&mut queue, 1_000..3_000, "0.1.1", &[single("a"), batch("b")], at(500));
    queue.renew(|_| Some(at(3_000)));
    let due = queue.next_due().expect("the batch");
    let started = start_all(&mut queue, due);
    assert_eq!(started.iter().map(|start| (&*start.hook.name, start.events.len())).collect::<Vec<_>>(), [("b", 3_000)]);

    take_over(&mut queue, 3_000..3_002, "0.1.1", &[batch("b")], at(1_500));
    assert_eq!(queue.next(at(3_000)), None, "it runs once at a time");
    queue.ended(started[0].id, End::Done, at(3_000));
    queue.renew(|_| Some(at(5_000)));
    assert_eq!(nodes_of(&queue.next(at(3_000)).expect("the rest")), ["n3000", "n3001"]);
}

#[test]
fn a_batch_has_events_of_one_kind() {
    let mut queue = HookQueue::default();
    for kind in [EventKind::MemberDown, EventKind::QuorumLost, EventKind::MemberDown] {
        queue.happened(MemberName::new("mgt1").expect("a name"), event(kind, None, ""), None, at(0));
    }
    let events = queue.take_arrived();
    queue.place(&events, &[batch("b")], at(0));
    let mut kinds = Vec::new();
    while let Some(start) = queue.next(at(1_000)) {
        kinds.push(start.events.iter().map(|reported| reported.event.kind).collect::<Vec<_>>());
        queue.ended(start.id, End::Done, at(1_000));
    }
    assert_eq!(kinds, [vec![EventKind::MemberDown; 2], vec![EventKind::QuorumLost]]);
}

#[test]
fn a_batch_that_lost_a_node_ends_and_starts_again_with_the_others() {
    let mut queue = queue_for_nodes(3, &[batch("b")], at(0));
    let start = queue.next(at(1_000)).expect("it is due");
    assert_eq!(queue.cease(&name(1)), [start.id]);
    queue.ended(start.id, End::Stopped, at(1_100));

    assert_eq!(queue.next(at(1_200)), None, "more nodes may be about to move");
    queue.renew(|_| Some(at(4_000)));
    let again = queue.next(queue.next_due().expect("the batch")).expect("it is due");
    assert_eq!(nodes_of(&again), ["n0", "n2"]);
    queue.ended(again.id, End::Failed, at(2_200));
    assert_eq!(queue.next(at(9_000)), None, "one that failed by itself does not start again");
    assert_eq!(queue.tally.summary.missed, Missed::default());
}

#[test]
fn a_hook_that_fails_for_every_node_is_logged_once_and_summarized() {
    let mut queue = queue_for_nodes(8, &[single("a")], at(0));
    let started = start_all(&mut queue, at(0));
    let reported = started.iter().filter(|start| queue.ended(start.id, End::Failed, at(100))).count();
    assert_eq!(reported, 1);
    let summary = queue.summary(at(100) + QUIET).expect("there is something to tell");
    assert_eq!(summary.failed_again, BTreeMap::from([("a".to_owned(), 7)]));
}

#[test]
fn a_stopping_member_logs_skipped_hooks_and_starts_no_more() {
    let mut queue = queue_for_nodes(20, &[single("a")], at(0));
    let started = start_all(&mut queue, at(0));
    let summary = queue.close(at(100)).expect("there is something to tell");
    assert_eq!((summary.missed.total(), summary.stopped), (12, 8));
    assert!(!queue.ended(started[0].id, End::Stopped, at(200)));
    assert_eq!((queue.next(at(200)), queue.next_due()), (None, None));
}
