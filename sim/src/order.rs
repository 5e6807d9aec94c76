//! Checks the real-time order of writes: which of several writes to one value may be the final one (I8, I9).
//!
//! A write takes effect between its request and its response, or at any later time if its outcome is unknown. So a
//! value must not be final if every write of it completed before another, acknowledged write began:
//!
//! ```text
//! m1  |-- v=a --|ok                       a is superseded
//! m2               |-- v=b --|ok          b or c may be final, but not a
//! m3                       |-- v=c --|ok
//! ```

use crate::outcome::Outcome;

/// A moment in the order of all requests and answers.
pub(crate) type LogicalTime = u64;

/// All writes of one value, by any member.
#[derive(Clone, Debug, Default)]
pub(crate) struct History(Vec<Attempt>);

/// One write.
#[derive(Clone, Debug)]
struct Attempt {
    member: usize,
    /// The value; none if the write clears it.
    value: Option<String>,
    began: LogicalTime,
    ended: LogicalTime,
    /// Unknown until there is an answer.
    outcome: Outcome,
}

impl History {
    /// Records that a member is asked for a write. Returns its number.
    pub(crate) fn begin(&mut self, at: LogicalTime, member: usize, value: Option<String>) -> usize {
        self.0.push(Attempt { member, value, began: at, ended: LogicalTime::MAX, outcome: Outcome::Unknown });
        self.0.len() - 1
    }

    /// Records the answer to a write.
    pub(crate) fn end(&mut self, at: LogicalTime, number: usize, outcome: &Outcome) {
        if let Some(attempt) = self.0.get_mut(number)
            && *outcome != Outcome::Unknown
        {
            (attempt.ended, attempt.outcome) = (at, outcome.clone());
        }
    }

    /// Returns the acknowledged write that is hidden if this value remains: the member that acknowledged it, and its
    /// value. Returns `None` if the value may remain.
    ///
    /// What began before `doubt` may have been lost with a disk, and may come back at any time.
    pub(crate) fn hidden_by(&self, found: Option<&str>, doubt: LogicalTime) -> Option<(usize, Option<&str>)> {
        let is_sure = |attempt: &&Attempt| attempt.outcome == Outcome::Done && attempt.began >= doubt;
        let last = self.0.iter().filter(is_sure).max_by_key(|attempt| attempt.began)?;
        let may_remain = |attempt: &Attempt| match attempt.outcome {
            Outcome::Refused(_) => false,
            Outcome::Unknown => true,
            Outcome::Done => attempt.ended > last.began || attempt.began < doubt,
        };
        let is_right = self.0.iter().any(|attempt| attempt.value.as_deref() == found && may_remain(attempt));
        (!is_right).then_some((last.member, last.value.as_deref()))
    }
}

#[cfg(test)]
mod tests {
    use collective_api::ErrorCode;

    use super::*;

    /// Makes a history of writes: each with its value, when it began, and when it was answered how.
    fn history(writes: &[(Option<&str>, LogicalTime, LogicalTime, Outcome)]) -> History {
        let mut history = History::default();
        for (value, began, ended, outcome) in writes {
            let number = history.begin(*began, 0, value.map(str::to_owned));
            history.end(*ended, number, outcome);
        }
        history
    }

    #[test]
    fn only_the_last_of_writes_in_a_row_may_remain() {
        let row = history(&[(Some("a"), 1, 2, Outcome::Done), (Some("b"), 3, 4, Outcome::Done)]);
        assert_eq!(row.hidden_by(Some("b"), 0), None);
        assert!(row.hidden_by(Some("a"), 0).is_some() && row.hidden_by(None, 0).is_some());
        let cleared = history(&[(Some("a"), 1, 2, Outcome::Done), (None, 3, 4, Outcome::Done)]);
        assert_eq!(cleared.hidden_by(None, 0), None);
        assert!(cleared.hidden_by(Some("a"), 0).is_some());
    }

    #[test]
    fn writes_at_the_same_time_may_end_either_way() {
        let both = history(&[(Some("a"), 1, 3, Outcome::Done), (Some("b"), 2, 4, Outcome::Done)]);
        assert!([Some("a"), Some("b")].iter().all(|value| both.hidden_by(*value, 0).is_none()));
        assert!(both.hidden_by(None, 0).is_some());
    }

    #[test]
    fn a_write_may_come_late_if_nobody_knows_what_became_of_it_but_not_if_it_was_refused() {
        let after = |outcome| history(&[(Some("a"), 1, 2, outcome), (Some("b"), 3, 4, Outcome::Done)]);
        assert_eq!(after(Outcome::Unknown).hidden_by(Some("a"), 0), None);
        assert!(after(Outcome::Refused(ErrorCode::NoQuorum)).hidden_by(Some("a"), 0).is_some());
    }

    #[test]
    fn the_same_value_written_again_may_remain() {
        let again =
            [(Some("a"), 1, 2, Outcome::Done), (Some("b"), 3, 4, Outcome::Done), (Some("a"), 5, 6, Outcome::Done)];
        assert_eq!(history(&again).hidden_by(Some("a"), 0), None);
        assert!(history(&again).hidden_by(Some("b"), 0).is_some());
    }

    #[test]
    fn what_a_lost_disk_may_have_taken_proves_nothing() {
        let row = history(&[(Some("a"), 1, 2, Outcome::Done), (Some("b"), 3, 4, Outcome::Done)]);
        assert_eq!(row.hidden_by(Some("a"), 3), None, "the first one may come back");
        assert_eq!(row.hidden_by(None, 5), None, "both may be gone");
        assert!(row.hidden_by(None, 3).is_some());
    }
}
