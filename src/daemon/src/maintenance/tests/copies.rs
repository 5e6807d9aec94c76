//! Tests of when the audit log is copied, and of which copies repair a loss.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{Request, call};
use collective_types::roster::testing::name;

use super::*;
use crate::handler::PendingRequest;
use crate::maintenance::audit_backfill::Backfill;

/// Members with the numbers from 1 on, which reach each other directly.
struct Members {
    disks: BTreeMap<u8, Disk>,
    backfills: BTreeMap<u8, Backfill>,
    voters: BTreeSet<u8>,
    down: BTreeSet<u8>,
    state: MemberState,
    /// The kinds of the requests so far.
    requests: Arc<Mutex<Vec<&'static str>>>,
}

impl Members {
    /// Creates voters.
    fn new(count: u8) -> Self {
        let disks: BTreeMap<_, _> = (1..=count).map(|number| (number, Disk::new())).collect();
        let peers: BTreeMap<_, _> = disks.iter().map(|(number, it)| (name(*number), Arc::clone(&it.records))).collect();
        let requests = Arc::<Mutex<Vec<_>>>::default();
        let seen = Arc::clone(&requests);
        let event_loop = LoopHandle::scripted(move |call| {
            let LoopCall::Request(asked) = call else { panic!("only requests are expected") };
            let PendingRequest { request, answer, .. } = *asked;
            let Request::At(call::At { member, call: question }) = request else { panic!("it is for a peer") };
            seen.lock().expect("not poisoned").push(question.kind());
            let response = Arc::clone(&peers[&member]).serve(*question, COLLECTIVE.to_owned());
            tokio::spawn(async move { drop(answer.send(response.await.into())) });
        });
        let backfills = disks.iter().map(|(number, it)| (*number, Backfill::new(&it.records, &event_loop))).collect();
        Self { voters: (1..=count).collect(), down: BTreeSet::new(), state: state(), disks, backfills, requests }
    }

    /// Lets a minute pass, and then runs the task of each of these members once.
    async fn update(&mut self, numbers: &[u8]) {
        tokio::time::advance(Duration::from_secs(60)).await;
        for number in numbers {
            let others = || self.disks.keys().copied().filter(|other| other != number);
            let mut state = self.state.clone();
            state.audit_sources.all = others().map(name).collect();
            state.audit_sources.voters = others().filter(|other| self.voters.contains(other)).map(name).collect();
            state.audit_sources.alive = others().filter(|other| !self.down.contains(other)).map(name).collect();
            self.backfills.get_mut(number).expect("a member").update(&state).await;
        }
    }

    fn take_requests(&self) -> Vec<&'static str> {
        std::mem::take(&mut self.requests.lock().expect("not poisoned"))
    }

    /// Deletes the files of a member, as a clean-up job would. The member has not noticed yet.
    fn wipe(&self, number: u8) {
        let disk = &self.disks[&number];
        for name in disk.records.audit_log.file_names().expect("readable") {
            std::fs::remove_file(disk.dir.path().join(name)).expect("our file");
        }
    }

    /// Searches the log of a member, and returns whether both that and its health check report a loss.
    fn reports_loss(&self, number: u8) -> bool {
        let disk = &self.disks[&number];
        let is_in_search = disk.search().iter().any(|record| record["receipt"] == "dropped");
        assert_eq!(is_in_search, disk.has_fault(Fault::DamagedAuditLog));
        is_in_search
    }
}

async fn three_with_a_record() -> Members {
    let mut members = Members::new(3);
    members.disks[&1].record(900);
    members.update(&[1, 2, 3]).await;
    assert!(members.disks.values().all(|disk| disk.days() == [900]));
    members.take_requests();
    members
}

#[tokio::test(start_paused = true)]
async fn members_copy_after_a_reconnection_or_a_restore_and_are_silent_otherwise() {
    let mut members = three_with_a_record().await;
    members.disks[&1].record(901);
    members.update(&[1, 2, 3]).await;
    assert!(members.take_requests().is_empty());

    members.state.audit_sources.connections += 1;
    members.update(&[3]).await;
    assert_eq!(members.disks[&3].days(), [900, 901]);
    members.disks[&2].record(902);
    members.state.audit_sources.epoch.push_str(" restored");
    members.update(&[3]).await;
    assert_eq!(members.disks[&3].days(), [900, 901, 902]);
}

#[tokio::test(start_paused = true)]
async fn a_source_that_is_down_is_reported_only_while_the_first_copy_waits_for_it() {
    let mut members = Members::new(2);
    for is_first in [true, false] {
        members.down.insert(2);
        for _ in 0..4 {
            members.update(&[1]).await;
        }
        assert_eq!(members.disks[&1].has_fault(Fault::CopyingAuditLog), is_first);
        members.down.clear();
        members.update(&[1]).await;
        assert!(!members.disks[&1].has_fault(Fault::CopyingAuditLog));
    }
}

#[tokio::test(start_paused = true)]
async fn expired_records_are_left_out_only_by_a_member_that_knows_the_time_and_the_retention() {
    for (may_delete_expired, has_all_data) in [(true, true), (false, true), (true, false)] {
        let mut members = Members::new(2);
        members.state = MemberState { may_delete_expired, has_all_data, ..state() };
        members.state.retention.history_days = 1;
        [599, 600].into_iter().for_each(|day| members.disks[&2].record(day));
        members.update(&[1]).await;
        let expected = if may_delete_expired && has_all_data { &[600][..] } else { &[599, 600] };
        assert_eq!(members.disks[&1].days(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn one_undamaged_voter_repairs_a_loss() {
    let mut members = three_with_a_record().await;
    members.wipe(1);
    members.down.insert(2);
    assert!(members.reports_loss(1));
    members.update(&[1]).await;
    assert!(!members.reports_loss(1) && members.disks[&1].days() == [900]);
}

#[tokio::test(start_paused = true)]
async fn a_loss_on_all_voters_is_reported_until_one_accepts_it() {
    let mut members = three_with_a_record().await;
    (1..=3).for_each(|number| members.wipe(number));
    assert!(members.reports_loss(1));
    members.update(&[1, 2, 3, 1]).await;
    assert!((1..=3).all(|number| members.reports_loss(number)));

    std::fs::remove_file(members.disks[&3].records.audit_log.damage().path).expect("the report");
    members.update(&[1, 2, 3]).await;
    assert!(!(1..=3).any(|number| members.reports_loss(number)));
}

#[tokio::test(start_paused = true)]
async fn a_member_without_a_vote_supplies_records_but_proves_no_repair() {
    let mut members = three_with_a_record().await;
    members.voters = [1].into();
    members.wipe(1);
    assert!(members.reports_loss(1));
    members.update(&[1]).await;
    assert!(members.reports_loss(1) && members.disks[&1].days() == [900]);
}

#[tokio::test(start_paused = true)]
async fn a_new_voter_does_not_end_the_report_of_a_loss_before_or_after_its_first_copy() {
    let mut members = Members::new(2);
    members.disks[&1].record(900);
    members.update(&[1]).await;
    members.wipe(1);
    assert!(members.reports_loss(1));
    members.update(&[1, 2]).await;
    members.update(&[1]).await;
    assert!(members.reports_loss(1) && members.reports_loss(2));
}

#[tokio::test(start_paused = true)]
async fn an_undamaged_member_does_not_inherit_the_damage_of_its_peers() {
    let mut members = three_with_a_record().await;
    [2, 3].into_iter().for_each(|number| members.wipe(number));
    members.state.audit_sources.epoch.push_str(" merged");
    members.update(&[1]).await;
    assert!(!members.reports_loss(1));
}
