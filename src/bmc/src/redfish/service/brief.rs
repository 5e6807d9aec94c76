//! Optional reads, which must neither delay nor fail the command that follows them.

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use super::{Found, Pace, Resource, Service};
use crate::CommandError;
use crate::redfish::auth::cache_file;

/// For how long a resource that has timed out gets only a short timeout.
const HANG_REMEMBERED: Duration = Duration::from_hours(1);
/// The cache file with the path of that document.
const HANGING: &str = "hanging";

/// The time for a series of optional reads.
pub(in crate::redfish) struct BriefTime {
    pub(in crate::redfish) per_request: Duration,
    pub(in crate::redfish) until: Instant,
    /// The resource on which an earlier command has timed out.
    hanging: Option<String>,
}

impl Service<'_> {
    /// Allows each request a second more than the BMC has needed so far, and all of them four times that.
    pub(in crate::redfish) fn brief_time(&self) -> BriefTime {
        let answer = self.access.timeouts.answer;
        let per_request = self.pace.map_or(answer, Pace::connects_within).min(answer / 3);
        BriefTime { per_request, until: Instant::now() + (per_request * 4).min(answer), hanging: self.load_hanging() }
    }

    fn load_hanging(&self) -> Option<String> {
        let file = cache_file(self.access, HANGING)?;
        let age = file.metadata().ok()?.modified().ok()?.elapsed().ok()?;
        if age < HANG_REMEMBERED { std::fs::read_to_string(file).ok() } else { None }
    }

    /// Remembers the document that hangs, or that none does. The cache is optional, so errors are ignored.
    fn store_hanging(&self, path: Option<&str>) {
        let (Some(directory), Some(file)) = (&self.access.cache, cache_file(self.access, HANGING)) else { return };
        let _ = match path {
            Some(path) => std::fs::create_dir_all(directory).and_then(|()| std::fs::write(file, path)),
            None => std::fs::remove_file(file),
        };
    }

    /// Reads the first few of some documents, each with one attempt. One that cannot be read counts as missing, unless the
    /// BMC is busy.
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
        let has_hung = time.hanging.as_deref().is_some_and(|path| batch == [path]);
        let within = match self.pace {
            Some(pace) if has_hung => pace.answers_promptly_within().min(time.per_request),
            _ => time.per_request,
        };
        let outcomes = self.request_in_parallel(batch, time.per_request, within);
        // A short wait does not renew the record, so a BMC that is only slow gets its full time again.
        match outcomes[..] {
            [Some(Err(ErrorKind::TimedOut))] if !has_hung => self.store_hanging(Some(batch[0])),
            [Some(Ok(_))] if has_hung => self.store_hanging(None),
            _ => {}
        }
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
            let found = match outcome {
                Some(Ok(answer)) if answer.status == 503 => Err(CommandError::Busy),
                Some(Ok(answer)) => Ok(Resource::of(path, &answer)),
                Some(Err(_)) | None => Ok(None),
            };
            read.push((*path, found));
        }
        read
    }
}
