//! A line of progress on the terminal, which each update replaces.

use std::cell::RefCell;
use std::io::{Write, stderr};

use crate::context::Context;
use crate::format::bar;
use crate::text::shown;

/// Fits a terminal of 80 columns; a line that wraps cannot be replaced.
const COLUMNS_MAX: usize = 79;

/// The line. It is erased when this is dropped.
pub(crate) struct ProgressLine {
    is_visible: bool,
    /// The text that the terminal currently shows.
    last: RefCell<String>,
}

impl ProgressLine {
    pub(crate) const fn new(cx: &Context<'_, '_>) -> Self {
        Self { is_visible: cx.io.is_watched && !cx.quiet, last: RefCell::new(String::new()) }
    }

    /// Shows a bar for `done` of `total`, and a text.
    pub(crate) fn show(&self, done: u64, total: u64, text: &str) {
        self.replace(&format!("{} {}", bar(done, total), shown(text)));
    }

    fn replace(&self, line: &str) {
        if self.is_visible && self.last.replace(line.to_owned()) != line {
            // The context's stream would escape the control characters.
            let _ = write!(stderr(), "\r\x1b[K{}", line.chars().take(COLUMNS_MAX).collect::<String>());
        }
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        self.replace("");
    }
}
