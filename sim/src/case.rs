//! Saved failures ("cases"): files with everything needed to reproduce a failed run.
//!
//! A case is a scenario in which every fault is explicit, so that the seed only determines the random draws, plus a
//! `[case]` section with the expected result. The trace is saved next to it, so that a later run that differs can be
//! compared line by line.

use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};

use crate::level::Level;
use crate::run::{Report, run_with};
use crate::runner::Options;
use crate::scenario::{Kept, Mistake, Scenario};
use crate::trace;

/// A hash of the sources that this program was built from.
pub(crate) const CODE: &str = env!("COLLECTIVE_SIM_CODE");

/// A saved failure.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Case {
    pub(crate) scenario: Scenario,
    pub(crate) kept: Kept,
}

impl Case {
    /// Makes a case from the report of a run.
    pub(crate) fn new(scenario: &Scenario, report: &Report) -> Self {
        let (seed, code, hash, violates) = (report.seed, CODE.to_owned(), report.hash.clone(), report.first);
        Self { scenario: scenario.expanded(seed), kept: Kept { format: 1, seed, code, hash, violates } }
    }

    /// Parses a case from its text.
    pub(crate) fn parse(text: &str) -> Result<Self, Mistake> {
        let mut scenario = Scenario::parse(text)?;
        let kept = scenario.case.take().ok_or_else(|| Mistake::of_all("a case needs `case`, with its seed"))?;
        Ok(Self { scenario, kept })
    }

    /// Formats the case so that [`Self::parse`] returns an equal one.
    pub(crate) fn text(&self) -> String {
        Scenario { case: Some(self.kept.clone()), ..self.scenario.clone() }.text()
    }

    /// Reads a case from a file.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or contains a mistake; the error names its place.
    pub(crate) fn load(path: &Path) -> anyhow::Result<Self> {
        let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
        let case = Self::parse(&text).and_then(|case| Level::Core.check(&case.scenario).map(|()| case));
        case.map_err(|mistake| anyhow!("{}:{mistake}", path.display()))
    }

    /// Writes the case to a directory, with the trace beside it. Returns the path of the case.
    ///
    /// # Errors
    /// Fails if the files cannot be written.
    pub(crate) fn save(&self, directory: &Path, addition: &str) -> anyhow::Result<PathBuf> {
        std::fs::create_dir_all(directory).with_context(|| format!("cannot make {}", directory.display()))?;
        let path = directory.join(format!("{}-{}{addition}.toml", self.scenario.name, self.kept.seed));
        std::fs::write(&path, self.text()).with_context(|| format!("cannot write {}", path.display()))?;
        std::fs::write(trace_of(&path), self.run(false)?.1)?;
        Ok(path)
    }

    /// Runs the case again. Returns its report, and the text of its trace.
    pub(crate) fn run(&self, story: bool) -> anyhow::Result<(Report, String)> {
        let report = run_with(&self.scenario, self.kept.seed, &Options { trace: true, story, ..Options::default() });
        let (head, lines) = report.trace.as_ref().context("a trace was asked for")?;
        let text = trace::write(head, lines)?;
        Ok((report, text))
    }
}

/// Returns the path of a case's trace.
pub(crate) fn trace_of(case: &Path) -> PathBuf {
    case.with_extension("jsonl")
}

/// Returns the number of the first line in which two traces differ, and that line of each; `None` when they are equal.
pub(crate) fn difference(a: &str, b: &str) -> Option<(usize, String, String)> {
    let (mut a, mut b) = (a.lines(), b.lines());
    let mut number = 0;
    loop {
        number += 1;
        match (a.next(), b.next()) {
            (None, None) => return None,
            (a, b) if a == b => {}
            (a, b) => return Some((number, a.unwrap_or("the end").to_owned(), b.unwrap_or("the end").to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::Rule;
    use crate::scenario::find;

    #[test]
    fn a_case_round_trips() {
        let scenario = find("random").expect("in the library");
        let (code, hash, violates) = (CODE.to_owned(), "ab".repeat(32), Some(Rule::OneManager));
        let kept = Kept { format: 1, seed: u64::MAX, code, hash, violates };
        let case = Case { scenario: scenario.expanded(7), kept };
        assert_eq!(Case::parse(&case.text()), Ok(case.clone()), "{}", case.text());
        assert!(Case::parse(&case.text().replace("violates = \"one-manager\"", "violates = \"none\"")).is_err());
        assert!(Case::parse(&scenario.text()).expect_err("no case").message.contains("needs `case`"));
    }

    /// Fixed bugs must stay fixed. The hashes in the cases belong to the code that failed, so they are not compared.
    #[test]
    #[ignore = "second tier"]
    fn heavy_every_recorded_failure_stays_fixed() {
        let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/cases")).expect("a directory of cases");
        let mut paths: Vec<_> = files.filter_map(|file| Some(file.ok()?.path())).collect();
        paths.sort();
        assert!(!paths.is_empty());
        for path in paths {
            let case = Case::load(&path).expect("a case");
            let report = crate::run::run(&case.scenario, case.kept.seed, false);
            assert_eq!(report.violations, Vec::<String>::new(), "{}", path.display());
        }
    }

    #[test]
    fn the_first_difference_is_reported() {
        assert_eq!(difference("a\nb\n", "a\nb\n"), None);
        assert_eq!(difference("a\nb", "a\nc"), Some((2, "b".into(), "c".into())));
        assert_eq!(difference("a", "a\nc"), Some((2, "the end".into(), "c".into())));
    }
}
