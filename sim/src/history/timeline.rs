//! Explains a consistency violation as a timeline of the surrounding requests and faults.

use std::fmt::Write as _;

use super::{Finding, History, Read, Span, Trust, Write, shown};
use crate::member::name;

/// How long before and after the write that should count other writes of its node belong to the story, in nanoseconds.
const NEAR: u64 = 1_000_000_000;
/// The largest number of lines about writes.
const WRITES_MAX: usize = 12;

impl History {
    /// Returns the story of a finding, a line for each event, in the order in which they began.
    pub(crate) fn tell(&self, finding: &Finding, faults: &[(Span, String)]) -> String {
        let read = &self.reads[finding.read];
        let mut lines = self.writes_of(finding);
        // The faults that matter are those during the writes; much later ones did not hide anything.
        let writes =
            lines.iter().map(|(span, _)| *span).reduce(|a, b| Span { from: a.from.min(b.from), to: a.to.max(b.to) });
        let writes = writes.unwrap_or(read.span);
        let near = faults.iter().filter(|(span, _)| span.from <= writes.to && span.to >= writes.from);
        lines.extend(near.map(|(span, what)| (*span, format!("--  {what}"))));
        lines.extend(self.reads_of(finding).into_iter().filter_map(|read| {
            let (_, value) = read.shown.iter().find(|(register, _)| *register == finding.register)?;
            Some((read.span, format!("{}  shows {}", name(read.member), shown(value))))
        }));
        lines.sort_by_key(|(span, _)| span.from);
        let mut story = format!("{}: {}\n", finding.rule, finding.register);
        for (span, what) in lines {
            let _ = writeln!(story, "    {span}  {what}");
        }
        story
    }

    /// Returns the writes of the register and of its node around the one that should count, or before the read.
    fn writes_of(&self, finding: &Finding) -> Vec<(Span, String)> {
        let read = &self.reads[finding.read];
        let value = read.shown.iter().find(|(register, _)| *register == finding.register).map(|(_, value)| value);
        let counts = finding.write.map(|write| self.writes[write].span);
        let is_near =
            |span: Span| counts.is_none_or(|counts| span.from <= counts.to + NEAR && span.to + NEAR >= counts.from);
        let matters = |write: &Write| {
            let mut puts = write.puts.iter().filter(|(register, _)| register.node == finding.register.node);
            puts.any(|(register, put)| is_near(write.span) || *register == finding.register && Some(put) == value)
        };
        let mut found: Vec<_> = self.writes.iter().enumerate().collect();
        found.retain(|(_, write)| write.span.from <= read.span.to && matters(write));
        found.sort_by_key(|(_, write)| write.span.from);
        let place = found.iter().position(|(number, _)| Some(*number) == finding.write).unwrap_or(found.len());
        let told = found.into_iter().skip(place.saturating_sub(WRITES_MAX / 2)).take(WRITES_MAX);
        let told = told.map(|(number, write)| {
            let counts = if Some(number) == finding.write { "  <- this should count" } else { "" };
            (write.span, format!("{}  {}: {}{counts}", name(write.member), write.what, write.answer))
        });
        told.collect()
    }

    /// Returns the read of the finding. At a quiet moment, those of all members belong to it; before, what the same member
    /// showed last.
    fn reads_of(&self, finding: &Finding) -> Vec<&Read> {
        let read = &self.reads[finding.read];
        if read.trust == Trust::Settled {
            return self.reads.iter().filter(|read| read.trust == Trust::Settled).collect();
        }
        let shows = |other: &&Read| other.shown.iter().any(|(register, _)| *register == finding.register);
        let same = self.reads.iter().filter(|other| other.member == read.member && other.trust == read.trust);
        let before = same.filter(|other| other.span.to < read.span.from).filter(shows).max_by_key(|read| read.span.to);
        before.into_iter().chain([read]).collect()
    }
}
