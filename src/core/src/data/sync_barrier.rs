//! A sync barrier: waits until this member and every live one have exchanged all changes that existed at one moment.
//!
//! Comparing for equality would not do, because under continuous writes two members may never have equal documents.
//! Instead this member syncs with each live member, which fetches everything that member had at the time, and polls
//! until that member has reported every change that was durable here when the request arrived.

use std::collections::BTreeSet;
use std::time::Duration;

use collective_api::{ErrorCode, Refusal, Response};
use collective_db::ChangeId;
use collective_protocols::message::Message;
use collective_protocols::sync::SyncMessage;
use collective_types::identity::MemberId;
use collective_types::time::Instant;

use crate::context::Context;
use crate::data::Data;
use crate::data::voter_catch_up::held;
use crate::event::RequestId;
use crate::leases::Leases;
use crate::peers::Peers;

/// How often to check the progress. A check looks at the last change of every author.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long changes may be on their way to another member before it is asked for them.
const PUSH_GRACE: Duration = Duration::from_millis(100);

/// A request that waits until the live members have exchanged their documents.
#[derive(Debug)]
pub(crate) struct Exchange {
    request: RequestId,
    /// When the request came, and when its sender stops waiting.
    since: Instant,
    until: Instant,
    /// Only comparisons with a higher round began after the request.
    above: u64,
    /// The last change of each author in each document that was durable here when the request came.
    held: Vec<ChangeId>,
    poll_at: Instant,
    ask_at: Instant,
}

impl Data {
    /// Answers a request once every live member has what this one has now, and this one has what each of them has now.
    pub(crate) fn exchange(&mut self, cx: &Context, request: RequestId, within: Duration) {
        let now = cx.now.boot;
        let above = self.comparisons.round;
        let held = held(&self.documents);
        let until = now + within;
        let ask_at = now + PUSH_GRACE;
        self.exchanges.push(Exchange { request, since: now, until, above, held, poll_at: now, ask_at });
    }

    /// Continues the exchanges that are due, and answers those that are complete or late.
    pub(crate) fn continue_exchanges(&mut self, cx: &mut Context, peers: &Peers, leases: &Leases) {
        let now = cx.now.boot;
        if self.exchanges.iter().all(|exchange| exchange.poll_at > now) {
            return;
        }
        for mut exchange in std::mem::take(&mut self.exchanges) {
            if exchange.poll_at > now {
                self.exchanges.push(exchange);
                continue;
            }
            let behind = self.continue_exchange(cx, peers, leases, &mut exchange);
            if behind.is_empty() {
                cx.reply(exchange.request, Response::done("the live members have synced their data"));
            } else if now >= exchange.until {
                let names: Vec<_> = behind.iter().map(|id| cx.name_of(*id).to_string()).collect();
                let message = format!("the data has not been synced with {} yet", names.join(", "));
                cx.reply(exchange.request, Refusal::new(ErrorCode::TimedOut, message, "collective status"));
            } else {
                exchange.poll_at = (now + POLL_INTERVAL).min(exchange.until);
                self.exchanges.push(exchange);
            }
        }
    }

    /// Returns when to continue an exchange; none if there is none.
    pub(super) fn exchanges_due(&self) -> Option<Instant> {
        self.exchanges.iter().map(|exchange| exchange.poll_at).min()
    }

    /// Returns the members with which the exchange is not complete.
    fn continue_exchange(
        &mut self,
        cx: &mut Context,
        peers: &Peers,
        leases: &Leases,
        exchange: &mut Exchange,
    ) -> BTreeSet<MemberId> {
        let now = cx.now.boot;
        let may_ask = now >= exchange.ask_at;
        if may_ask {
            exchange.ask_at = now + cx.roster.timing.renewal();
        }

        let others = cx.roster.ids().filter(|id| *id != cx.me && self.watches(cx, *id));
        let live: Vec<_> = others.filter(|id| leases.is_live(cx, peers, *id)).collect();
        let mut behind = BTreeSet::new();
        for id in live {
            let Some(comparison) = self.comparisons.with.get(&id) else {
                // Members without a link exchange their documents through others. Equal roots are the only sign of it.
                let is_equal = peers.facts.get(&id).is_some_and(|(facts, _)| facts.root == self.documents.root());
                if !is_equal && now < exchange.since + cx.roster.timing.lease() * 2 {
                    behind.insert(id);
                }
                continue;
            };

            // This member has what the other had once a comparison has ended that began after the request.
            let is_new = comparison.resync.round() > exchange.above;
            let is_received = comparison.is_done && is_new;
            // An earlier comparison may have missed changes. It is allowed to finish before a new one starts.
            if comparison.is_done && !is_new {
                self.compare_silently(cx, id);
            }

            // The other direction is complete once that member has reported all changes as durable.
            let missing = self.not_known_to_hold(cx, id, &exchange.held);
            if !is_received || !missing.is_empty() {
                behind.insert(id);
            }
            if may_ask && !missing.is_empty() {
                SyncMessage::ask(missing).for_each(|message| cx.send(id, Message::Sync(message)));
            }
        }
        behind
    }
}
