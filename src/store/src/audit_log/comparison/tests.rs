//! Tests that a comparison transfers exactly what is missing and wanted, and little else.

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use super::*;
use crate::audit_log::HOUR_MS;
use crate::{AuditLog, AuditRetention};

struct Member {
    log: AuditLog,
    index: AuditIndex,
    dir: tempfile::TempDir,
}

/// The cost and the result of one comparison.
#[derive(Debug, Default)]
struct Transfer {
    requests: usize,
    /// The size of the ranges and of the unpacked lines.
    bytes: usize,
    fetched: usize,
    added: usize,
}

impl Member {
    fn with(lines: &[String]) -> Self {
        let dir = tempfile::tempdir().expect("writable");
        let mut log = AuditLog::in_state_dir(dir.path(), AuditRetention::default());
        log.append(lines).expect("writable");
        Self { index: AuditIndex::new(&log), log, dir }
    }

    fn lines(&self) -> Vec<String> {
        let names = self.log.file_names().expect("readable");
        let texts = names.iter().map(|name| std::fs::read_to_string(self.dir.path().join(name)).expect("readable"));
        let mut lines = Vec::from_iter(texts.collect::<String>().lines().map(str::to_owned));
        lines.sort();
        lines
    }

    fn copy_from(&mut self, peer: &mut Self, expired_ms: u64) -> Transfer {
        let mut transfer = Transfer::default();
        let mut comparison = AuditComparison::since(expired_ms);
        let mut next = Some(AuditQuestion::default());
        while let Some(question) = next {
            let answer = peer.index.answer(&question).expect("a valid question");
            let lines = unpack(&answer.lines, &Allowance::default()).expect("valid");
            transfer.requests += 1;
            let ranges = answer.ranges.iter().map(ToString::to_string).collect();
            transfer.bytes += [question.split.concat(), question.fetch.concat(), ranges].concat().len();
            transfer.bytes += lines.len();
            transfer.fetched += lines.lines().count();
            next = comparison.advance(&mut self.index, &answer).expect("a valid answer");
        }
        Transfer { added: comparison.added, ..transfer }
    }
}

fn line(kind: &str, id: u64, at_ms: u64) -> String {
    format!(r#"{{"receipt":"{kind}","id":"{id}","at_ms":{at_ms},"manager":"mgt{}","note":"{:60}"}}"#, id % 2, "")
}

fn every(step_ms: u64, count: u64) -> Vec<String> {
    (1..=count).map(|number| line("begun", number, number * step_ms)).collect()
}

#[test]
fn random_logs_end_with_the_union_of_their_lines_and_then_take_one_request() {
    for seed in 0..12 {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let period_ms = [1, 50, 3 * HOUR_MS, 9_000 * HOUR_MS][seed as usize % 4];
        let mut members = [(); 3].map(|()| Member::with(&[]));
        let mut all = BTreeSet::new();
        for round in 0..2 {
            let mut batches = [(); 3].map(|()| Vec::new());
            for id in 0..200 {
                let kind = ["begun", "values", "state"][random.next_u32() as usize % 3];
                let line = line(kind, round * 1_000 + id, random.next_u64() % period_ms);
                let holders = if random.next_u32() % 12 < seed as u32 { 7 } else { 1 + random.next_u32() % 7 };
                (0..3)
                    .filter(|member| holders >> member & 1 == 1)
                    .for_each(|member| batches[member].push(line.clone()));
                all.insert(line);
            }
            members.iter_mut().zip(batches).for_each(|(member, batch)| member.log.append(&batch).expect("writable"));
            for _ in 0..3 {
                let [member, peers @ ..] = &mut members;
                peers.iter_mut().for_each(|peer| _ = member.copy_from(peer, 0));
                assert_eq!(member.lines(), Vec::from_iter(all.iter().cloned()), "seed {seed}");
                members.rotate_left(1);
            }
        }
        let [member, peer, _] = &mut members;
        assert_eq!(member.copy_from(peer, 0).requests, 1, "seed {seed}");
    }
}

#[test]
fn a_few_missing_lines_cost_little_whether_the_log_covers_years_or_seconds() {
    for step_ms in [HOUR_MS, 1] {
        let mut lines = every(step_ms, 8_000);
        let mut peer = Member::with(&lines);
        lines.remove(3_000);
        lines.truncate(7_990);
        let transfer = Member::with(&lines).copy_from(&mut peer, 0);
        assert!(transfer.added == 10 && transfer.bytes < 25_000, "{transfer:?} of a megabyte");
    }
}

#[test]
fn duplicates_and_the_failovers_of_a_member_itself_cost_nothing() {
    let lines = every(1_000, 300);
    let mut member = Member::with(&[]);
    let mut peer = Member::with(&lines);
    member.copy_from(&mut peer, 0);
    // Records may arrive from their author just after they were copied.
    member.log.append(&[&lines[..9], &lines[..9], &[line("manager", 1, 5_000)]].concat()).expect("writable");
    assert_eq!(member.copy_from(&mut peer, 0).requests, 1);
}

#[test]
fn expired_and_dropped_records_are_not_fetched() {
    let mut peer = Member::with(&every(1_000, 300));
    let transfer = Member::with(&[]).copy_from(&mut peer, 201_000);
    assert_eq!((transfer.fetched, transfer.added), (100, 100));

    let mut member = Member::with(&every(1_000, 250));
    member.log.maintain("receipts/00000001.jsonl", Some(&(201_000..u64::MAX))).expect("writable");
    assert_eq!(member.copy_from(&mut peer, 0).added, 50);
    assert_eq!(member.copy_from(&mut peer, 0).fetched, 0);
    let mut comparison = AuditComparison::default();
    let file = peer.log.export("receipts/00000001.jsonl").expect("readable");
    comparison.add_file(&mut member.index, &file).expect("valid");
    assert_eq!(comparison.added, 0, "nor are they taken from a member of release 0.8");

    peer.log.append(&[line("values", 1, 5)]).expect("writable");
    assert_eq!(member.copy_from(&mut peer, 0).added, 1, "attribute writes have their own limit");
}

#[test]
fn records_that_exceeded_the_size_limit_are_not_fetched_again() {
    let large = line("begun", 1, HOUR_MS).replace("note", &"x".repeat(FILE_BYTES as usize));
    let lines = [large, line("begun", 2, 2 * HOUR_MS)];
    let mut peer = Member::with(&lines);
    let mut member = Member::with(&lines[..1]);
    member.log.append(&lines[1..]).expect("writable");
    member.log.set_size_limit(FILE_BYTES).expect("writable");
    assert_eq!(member.copy_from(&mut peer, 0).fetched, 0);

    let mut joiner = Member::with(&[]);
    joiner.log.set_size_limit(FILE_BYTES).expect("writable");
    joiner.copy_from(&mut peer, 0);
    assert_eq!(joiner.lines(), lines[1..]);
    assert_eq!(joiner.copy_from(&mut peer, 0).fetched, 0);
}

#[test]
fn a_member_that_has_deleted_its_expired_files_still_fetches_what_it_has_missed() {
    let mut member = Member::with(&[line("begun", 1, 10)]);
    std::fs::write(member.dir.path().join("receipts/00000002.jsonl"), line("begun", 3, 900) + "\n").expect("writable");
    member.log.maintain("receipts/00000001.jsonl", Some(&(100..1_000))).expect("writable");
    assert_eq!(member.copy_from(&mut Member::with(&[line("begun", 2, 500)]), 0).added, 1);
}

#[test]
fn a_deletion_by_a_clock_that_was_ahead_does_not_prevent_copies() {
    let mut member = Member::with(&[line("begun", 1, 10)]);
    std::fs::write(member.dir.path().join("receipts/dropped"), u64::MAX.to_string()).expect("writable");
    assert_eq!(member.copy_from(&mut Member::with(&[line("begun", 2, 500)]), 0).added, 1);
}

#[test]
fn small_copies_of_one_hour_share_a_file_unless_that_is_damaged() {
    let mut member = Member::with(&[]);
    for at_ms in [30, 10, 20] {
        member.copy_from(&mut Member::with(&[line("begun", 1, at_ms)]), 0);
    }
    let names = member.log.file_names().expect("readable");
    assert_eq!(names, ["receipts-copied/03600000.jsonl"]);
    let file = member.dir.path().join(&names[0]);
    assert!(std::fs::read_to_string(&file).expect("readable").starts_with(&line("begun", 1, 10)));

    std::fs::write(file, "").expect("writable");
    member.log.store_copies(&[line("begun", 1, 40)]).expect("writable");
    member.log.listing().expect("readable");
    assert!(member.log.damage().read().is_some());
}

#[test]
fn invalid_and_oversized_questions_are_refused() {
    let mut member = Member::with(&every(1, 1));
    let valid = format!("0 {} 0 0 shared", u64::MAX);
    for split in [vec!["5 5 0 0 shared".to_owned()], vec!["1 2".to_owned()], vec![valid.clone(); RANGES_MAX + 1]] {
        let refused = member.index.answer(&AuditQuestion { split, fetch: Vec::new() }).expect_err("invalid");
        assert_eq!(refused.kind(), ErrorKind::InvalidInput);
    }
    let question = AuditQuestion { split: vec![valid; RANGES_MAX], fetch: Vec::new() };
    assert_eq!(member.index.answer(&question).expect("valid").ranges.len(), RANGES_MAX);
}
