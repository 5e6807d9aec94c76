//! The steps of a rehearsal, which are printed as they end.

use std::path::Path;

use serde::Serialize;
use serde_json::json;

use crate::context::{Context, Failure};
use crate::options::Format;
use crate::text::shown;

/// The steps, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Step {
    Image,
    FirstStage,
    Overlay,
    Login,
    Addresses,
    Units,
}

impl Step {
    const fn title(self) -> &'static str {
        match self {
            Self::Image => "image",
            Self::FirstStage => "first stage",
            Self::Overlay => "overlay",
            Self::Login => "login",
            Self::Addresses => "addresses",
            Self::Units => "units",
        }
    }
}

#[derive(Debug, Serialize)]
struct Outcome {
    step: Step,
    ok: bool,
    detail: String,
}

/// The steps that have ended.
#[derive(Debug, Default)]
pub(super) struct Steps(Vec<Outcome>);

impl Steps {
    pub(super) fn pass(&mut self, cx: &mut Context<'_, '_>, step: Step, detail: &str) -> Result<(), Failure> {
        // A node may repeat a request.
        if self.0.iter().any(|outcome| outcome.step == step) { Ok(()) } else { self.add(cx, step, true, detail) }
    }

    pub(super) fn fail(&mut self, cx: &mut Context<'_, '_>, step: Step, detail: &str) -> Result<(), Failure> {
        self.add(cx, step, false, detail)
    }

    pub(super) fn has_failed(&self) -> bool {
        self.0.iter().any(|outcome| !outcome.ok)
    }

    /// Prints the result as JSON if that is the format, and returns the exit code.
    pub(super) fn finish(self, cx: &mut Context<'_, '_>, console_log: Option<&Path>) -> Result<u8, Failure> {
        let ok = !self.has_failed();
        let console_log = console_log.map(Path::to_string_lossy);
        let document =
            json!({ "schema": "collective.os-test/1", "ok": ok, "steps": self.0, "console_log": console_log });
        cx.print_document(&document, "")?;
        if let Some(path) = console_log {
            cx.note(format!("console log: {path}"))?;
        }
        Ok(u8::from(!ok))
    }

    fn add(&mut self, cx: &mut Context<'_, '_>, step: Step, ok: bool, detail: &str) -> Result<(), Failure> {
        if !matches!(cx.format, Format::Json | Format::Jsonl) {
            let result = if ok { "ok" } else { "failed" };
            cx.print_text(&format!("{result:<8}{:<14}{}\n", step.title(), shown(detail)))?;
        }
        self.0.push(Outcome { step, ok, detail: detail.to_owned() });
        Ok(())
    }
}
