//! Optional reads, which must neither delay nor fail the command that follows them.

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use super::{Found, Pace, Resource, Service};

/// The time for a series of optional reads.
pub(in crate::redfish) struct BriefTime {
    per_request: Duration,
    until: Instant,
}

impl Service<'_> {
    /// Allows each request a second more than the BMC has needed so far, and all of them four times that.
    pub(in crate::redfish) fn brief_time(&self) -> BriefTime {
        let answer = self.access.timeouts.answer;
        let per_request = self.pace.map_or(answer, Pace::connects_within).min(answer / 3);
        BriefTime { per_request, until: Instant::now() + (per_request * 4).min(answer) }
    }

    /// Reads the first few of some documents, each with one attempt. One that cannot be read counts as missing.
    pub(in crate::redfish) fn read_briefly<'p>(
        &mut self,
        paths: &[&'p str],
        time: &mut BriefTime,
    ) -> Vec<(&'p str, Found)> {
        self.access.interrupt.halt_if_received();
        if self.is_rejected || Instant::now() >= time.until {
            return paths.iter().map(|path| (*path, Ok(None))).collect();
        }
        // Further connections pay off only for a long list, and some BMCs serve only one.
        let width = self.pace.map_or(1, Pace::width);
        let batch = &paths[..if paths.len() > width { width } else { 1 }];
        let outcomes = self.ask_together(batch, time.per_request, time.per_request);
        let mut read = Vec::new();
        for (path, outcome) in batch.iter().zip(outcomes) {
            let is_hopeless = match &outcome {
                None if batch.len() > 1 => {
                    self.pace.iter_mut().for_each(|pace| pace.limit(1));
                    continue;
                }
                // Each such answer may count towards a lockout.
                Some(Ok(answer)) => answer.status == 401,
                Some(Err(kind)) => *kind == ErrorKind::TimedOut,
                None => true,
            };
            if is_hopeless {
                time.until = Instant::now();
            }
            read.push((*path, Ok(outcome.and_then(Result::ok).and_then(|answer| Resource::of(path, &answer)))));
        }
        read
    }
}
