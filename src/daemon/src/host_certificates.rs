//! Renews the SSH host certificates of the nodes that this member manages.
//!
//! Nothing is stored: each node has its turn in one hour of every two weeks, whichever member manages it then.

use std::time::{Duration, SystemTime};

use collective_api::{Request, Response, SYNC_ACTION, call};
use collective_nodes::noderange::fold;
use collective_types::name::NodeName;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::handler::{PendingRequest, ask};
use super::managed_nodes::CurrentSession;
use super::monitoring::ANSWER_WITHIN;

const PERIOD_HOURS: u64 = 14 * 24;
const CHECK_EVERY: Duration = Duration::from_mins(10);

/// Starts the renewal task, which ends with the daemon.
pub(super) fn start(requests: mpsc::Sender<PendingRequest>, session: CurrentSession) {
    tokio::spawn(async move {
        let mut last_hour = None;
        while !requests.is_closed() {
            sleep(CHECK_EVERY).await;
            let hour = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / 3_600;
            if last_hour.replace(hour) != Some(hour) && renew(&requests, &session, hour).await.is_none() {
                return;
            }
        }
    });
}

/// Renews the certificates that are due in the given hour, counted from 1970. Returns `None` if the daemon ends.
async fn renew(requests: &mpsc::Sender<PendingRequest>, session: &CurrentSession, hour: u64) -> Option<()> {
    let mut due = session.read(|managed| managed.nodes).await.unwrap_or_default();
    due.retain(|node| has_turn(node, hour));
    if due.is_empty() {
        return Some(());
    }
    let nodes = Some(fold(due.iter().map(NodeName::as_str)));
    let request = Request::ProfileSettings(call::ProfileSettings { profile: None, version: None, nodes });
    let Response::ProfileSettings(found) = ask(requests, request, ANSWER_WITHIN).await? else { return Some(()) };
    // Only a trusted host key has a certificate.
    let certified: Vec<_> = found.nodes.iter().filter(|node| node.trusted_host_key.is_some()).collect();
    if !certified.is_empty() {
        let run = Request::Run(call::Run {
            nodes: fold(certified.iter().map(|node| node.node.as_str())),
            action: SYNC_ACTION.to_owned(),
            arguments: vec!["certificate".to_owned()],
            number: None,
            // The owner of a reservation needs a valid certificate, too.
            anyway: true,
            part_of: None,
        });
        ask(requests, run, CHECK_EVERY).await?;
    }
    Some(())
}

fn has_turn(node: &NodeName, hour: u64) -> bool {
    let hash = node.as_str().bytes().fold(0_u64, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
    hash % PERIOD_HOURS == hour % PERIOD_HOURS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_renewals_are_spread_evenly_over_the_period() {
        let nodes: Vec<_> = (0..10_000).map(|number| NodeName::new(&format!("n{number}")).expect("a name")).collect();
        let hours = 500_000..500_000 + PERIOD_HOURS;
        let turns: Vec<_> = hours.map(|hour| nodes.iter().filter(|node| has_turn(node, hour)).count()).collect();
        assert_eq!(turns.iter().sum::<usize>(), nodes.len());
        assert!(turns.iter().all(|nodes| *nodes < 100), "{turns:?}");
    }
}
