//! Measures idle gossip traffic. It runs the production gossip code for many members on one thread, with queues instead
//! of links, in virtual time.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use collective_net::gossip::{Admission, Gossip, GossipConfig, PeerTransport};
use collective_protocols::facts::Facts;
use collective_types::identity::{ClusterId, Fingerprint};
use tokio::sync::mpsc;
use tokio::time::sleep;

/// How many messages may wait for a member.
const QUEUE_MAX: usize = 4_096;
/// How long the initial facts may take to reach all members.
const SPREAD_WITHIN: Duration = Duration::from_secs(120);

/// The queue of each member, by its key.
type Queues = Arc<RwLock<BTreeMap<Fingerprint, mpsc::Sender<(Fingerprint, bytes::Bytes)>>>>;

/// Returns how many bytes of gossip a member sends per second when nothing changes, as an average over the members and
/// the window. `published` has the facts that each member publishes, and `interval` is the gossip interval of their
/// roster.
///
/// # Errors
/// Fails if gossip does not start.
pub(crate) fn idle_bytes(
    published: &BTreeMap<Fingerprint, Facts>,
    interval: Duration,
    window: Duration,
) -> anyhow::Result<f64> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?;
    runtime.block_on(async {
        let (queues, sent) = (Queues::default(), Arc::new(AtomicU64::new(0)));
        let mut members = Vec::new();
        for (me, facts) in published {
            let member = start(*me, published, interval, &queues, &sent).await?;
            member.publish(facts).await;
            members.push(member);
        }
        sleep(SPREAD_WITHIN).await;
        let before = sent.load(Ordering::Relaxed);
        sleep(window).await;
        let bytes = sent.load(Ordering::Relaxed) - before;
        Ok(bytes as f64 / window.as_secs_f64() / members.len() as f64)
    })
}

async fn start(
    me: Fingerprint,
    roster: &BTreeMap<Fingerprint, Facts>,
    interval: Duration,
    queues: &Queues,
    sent: &Arc<AtomicU64>,
) -> anyhow::Result<Gossip> {
    let admission = Admission::default();
    admission.set_members(roster.keys().copied());
    let (way_in, incoming) = mpsc::channel(QUEUE_MAX);
    queues.write().unwrap_or_else(PoisonError::into_inner).insert(me, way_in);
    let (queues, sent) = (queues.clone(), sent.clone());
    let send = move |to, bytes: bytes::Bytes| {
        sent.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        if let Some(queue) = queues.read().unwrap_or_else(PoisonError::into_inner).get(&to) {
            // A full queue drops the message, as a link would.
            let _ = queue.try_send((me, bytes));
        }
    };
    let transport = PeerTransport::new(admission.clone(), send, incoming);
    let (sender, mut events) = mpsc::channel(QUEUE_MAX);
    tokio::spawn(async move { while events.recv().await.is_some() {} });
    let config = GossipConfig { cluster: ClusterId([1; 16]), me, generation: 1, interval, admission };
    Gossip::start(config, &transport, sender).await
}
