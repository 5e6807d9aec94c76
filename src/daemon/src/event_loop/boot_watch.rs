//! Polls this member's boot service as a node would reach it, and derives the faults that all members report.

use std::net::SocketAddr;
use std::time::Duration;

use collective_boot::Status;
use collective_protocols::fitness::{Fault, Faults};
use collective_types::name::MemberName;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::Instant;

use super::setup::SILENCE_MAX;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The state of the polling.
#[derive(Debug)]
pub(super) struct BootWatch {
    /// The running poll. There is only one, because a hung service blocks it.
    poll: Option<oneshot::Receiver<Option<Status>>>,
    due: Instant,
    /// Since when an answer is awaited, and whether a poll has failed since.
    asked_at: Option<Instant>,
    has_failed: bool,
    /// The faults in the last answer.
    faults: Faults,
}

impl BootWatch {
    pub(super) fn new() -> Self {
        Self { poll: None, due: Instant::now(), asked_at: None, has_failed: false, faults: Faults::new() }
    }

    /// Continues the polling, and returns the faults. `addresses` are those that the service has published.
    pub(super) fn update(&mut self, me: MemberName, addresses: &str) -> Faults {
        let now = Instant::now();
        match self.poll.as_mut().map(oneshot::Receiver::try_recv) {
            Some(Ok(Some(status))) => *self = Self { faults: faults_of(&status), due: self.due, ..Self::new() },
            Some(Ok(None) | Err(TryRecvError::Closed)) => {
                self.poll = None;
                self.has_failed = true;
            }
            None if now >= self.due => self.begin_poll(me, addresses),
            None | Some(Err(TryRecvError::Empty)) => {}
        }
        if self.has_failed && self.asked_at.is_some_and(|at| now >= at + SILENCE_MAX) {
            return Faults::from([(Fault::BootServiceDown, String::new())]);
        }
        self.faults.clone()
    }

    fn begin_poll(&mut self, me: MemberName, addresses: &str) {
        let addresses: Vec<SocketAddr> = addresses.split(' ').filter_map(|address| address.parse().ok()).collect();
        let (sender, receiver) = oneshot::channel();
        self.poll = Some(receiver);
        self.due = Instant::now() + POLL_INTERVAL;
        self.asked_at.get_or_insert_with(Instant::now);
        tokio::task::spawn_blocking(move || {
            let mut answers = addresses.into_iter().filter_map(|address| collective_boot::status(address).ok());
            // The address may have passed to another member.
            let _ = sender.send(answers.find(|status| status.member == me.as_str()));
        });
    }
}

fn faults_of(status: &Status) -> Faults {
    let mut faults = Faults::new();
    if status.version != env!("CARGO_PKG_VERSION") {
        let version = if status.version.is_empty() { "0.7 or earlier" } else { &status.version };
        faults.insert(Fault::BootRelease, version.to_owned());
    }
    if !status.missing_loaders.is_empty() {
        faults.insert(Fault::BootLoaderMissing, status.missing_loaders.join("; "));
    }
    if !status.lost_profiles.is_empty() {
        faults.insert(Fault::DamagedBootFiles, Vec::from_iter(status.lost_profiles.iter().cloned()).join(", "));
    }
    faults.extend(status.unreachable_peer.clone().map(|cause| (Fault::BootPeerUnreachable, cause)));
    faults.extend(status.store_error.clone().map(|cause| (Fault::BootFilesNotStored, cause)));
    faults.extend(status.former_files.clone().map(|files| (Fault::FormerBootFiles, files)));
    faults.extend(status.dns_error.clone().map(|cause| (Fault::DnsDown, cause)));
    faults.extend(status.forwarding_error.clone().map(|cause| (Fault::DnsForwarding, cause)));
    if !status.full_pools.is_empty() {
        faults.insert(Fault::BootPoolFull, String::new());
    }
    faults
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_answer(watch: &mut BootWatch, status: Option<Status>) -> Vec<Fault> {
        let (sender, receiver) = oneshot::channel();
        watch.poll = Some(receiver);
        watch.asked_at.get_or_insert_with(Instant::now);
        sender.send(status).expect("it is awaited");
        watch.update(MemberName::new("mgt1").expect("a name"), "").into_keys().collect()
    }

    #[test]
    fn a_service_of_another_release_is_a_fault() {
        for (version, expected) in
            [("", Some("0.7 or earlier")), ("99.0.0", Some("99.0.0")), (env!("CARGO_PKG_VERSION"), None)]
        {
            let mut status = Status::default();
            status.version = version.to_owned();
            assert_eq!(faults_of(&status).get(&Fault::BootRelease).map(String::as_str), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_service_is_down_once_it_has_been_silent_for_longer_than_a_restart_takes() {
        let mut watch = BootWatch::new();
        let mut status = Status::default();
        status.missing_loaders.push("no iPXE".to_owned());
        assert!(after_answer(&mut watch, Some(status)).contains(&Fault::BootLoaderMissing));
        assert!(!after_answer(&mut watch, None).contains(&Fault::BootServiceDown));
        tokio::time::advance(SILENCE_MAX).await;
        assert_eq!(after_answer(&mut watch, None), [Fault::BootServiceDown]);
        let faults = after_answer(&mut watch, Some(Status::default()));
        assert!(!faults.contains(&Fault::BootServiceDown) && !faults.contains(&Fault::BootLoaderMissing));
    }
}
