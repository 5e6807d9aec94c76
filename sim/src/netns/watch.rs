//! Polls one real member for its status, the nodes that it manages, and its events.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use collective_api::{EventKind, Request, Response, call};
use collective_client::Client;
use tokio::time::{sleep, timeout};

use super::cluster::{Answer, Cluster};
use crate::runner::View as _;
use crate::trace::{Seen, counted_as};

/// How often a member is polled.
const EVERY: Duration = Duration::from_millis(50);
/// How long to wait for an answer. A paused member gives none.
const WITHIN: Duration = Duration::from_secs(1);
/// How long to wait before connecting again to a member that does not listen.
const RETRY: Duration = Duration::from_millis(20);
/// Events are requested in one of so many polls.
const EVENTS_EVERY: u64 = 4;

/// Watches a machine until the run ends.
pub(super) async fn watch(cluster: Arc<Cluster>, at: usize) {
    let socket = cluster.machine(at).socket();
    loop {
        let life = {
            let state = cluster.lock();
            (state.hosts[at].is_up).then_some(state.hosts[at].life)
        };
        if let Some(life) = life
            && let Ok(Ok(mut client)) = timeout(WITHIN, Client::connect(&socket)).await
        {
            let watcher = Watcher { cluster: &cluster, at, life };
            watcher.watch(&mut client).await;
        }
        sleep(RETRY).await;
    }
}

struct Watcher<'a> {
    cluster: &'a Cluster,
    at: usize,
    life: u64,
}

impl Watcher<'_> {
    /// Polls the member until it stops answering.
    async fn watch(&self, client: &mut Client) {
        let (mut after, mut id) = (0, String::new());
        for turn in 0.. {
            let began = tokio::time::Instant::now();
            let Some(Answer { said: Response::Status(status), asked, answered }) =
                self.ask(client, Request::Status).await
            else {
                return;
            };
            // Events count from 1 in each enrolment.
            if std::mem::replace(&mut id, status.id.clone()) != status.id {
                after = 0;
            }
            let me = status.me.clone();
            if self.cluster.lock().on_status(self.at, Answer { asked, answered, said: *status }) {
                let Some(answer) =
                    self.ask(client, Request::Managers(call::Managers { nodes: None, why: false })).await
                else {
                    return;
                };
                if let Answer { said: Response::Managers(managers), asked, answered } = answer {
                    let mine = managers.nodes.into_iter().filter_map(|node| {
                        let is_mine = me.is_some() && node.manager == me;
                        if is_mine { Some((node.node, node.token?)) } else { None }
                    });
                    let said: BTreeMap<_, _> = mine.collect();
                    self.cluster.lock().on_acting(self.at, Answer { asked, answered, said });
                }
            }
            if turn % EVENTS_EVERY == 0 && !self.events(client, &mut after).await {
                return;
            }
            sleep(EVERY.saturating_sub(began.elapsed())).await;
        }
    }

    async fn ask(&self, client: &mut Client, request: Request) -> Option<Answer<Response>> {
        let asked = self.cluster.lock().time();
        let said = client.request(&request, WITHIN).await.ok()?;
        let state = self.cluster.lock();
        state.lives(self.at, self.life).then(|| Answer { asked, answered: state.time(), said })
    }

    async fn events(&self, client: &mut Client, after: &mut u64) -> bool {
        let request = Request::Events(call::Events { after: Some(*after), kinds: Vec::new(), limit: None });
        let Some(Answer { said: Response::Events(events), .. }) = self.ask(client, request).await else { return false };
        let mut state = self.cluster.lock();
        for event in events.events {
            *after = event.seq;
            state.count(counted_as(event.kind));
            if event.kind != EventKind::AttributeChanged {
                let seen = Seen::Event { kind: event.kind.word().to_owned(), message: event.message };
                state.note(Some(self.at), seen);
            }
        }
        true
    }
}
