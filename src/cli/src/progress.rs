//! The progress display of all commands: one line on stderr, which each update replaces.

use std::cell::RefCell;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::context::Context;
use crate::text::shown;

/// The templates of the line. The text is cut at the width of the terminal.
const WITH_BAR: &str = "[{bar:20}] {wide_msg}";
const WITHOUT_BAR: &str = "{wide_msg}";

/// The line. It appears at the first update, and is erased when this is dropped.
pub(crate) struct ProgressLine {
    is_visible: bool,
    /// None while nothing is on the terminal.
    bar: RefCell<Option<ProgressBar>>,
}

impl ProgressLine {
    pub(crate) fn new(cx: &Context<'_, '_>) -> Self {
        let is_visible = cx.io.is_watched && !cx.quiet && !ProgressDrawTarget::stderr().is_hidden();
        Self { is_visible, bar: RefCell::new(None) }
    }

    /// Returns whether a user is watching a terminal that can replace a line.
    pub(crate) const fn is_visible(&self) -> bool {
        self.is_visible
    }

    /// Shows a bar for `done` of `total`, and a text.
    pub(crate) fn show(&self, done: u64, total: u64, text: &str) {
        // The bar would be full if there is nothing to do yet.
        self.draw(WITH_BAR, done, total.max(1), text);
    }

    /// Shows only a text.
    pub(crate) fn show_text(&self, text: &str) {
        self.draw(WITHOUT_BAR, 0, 1, text);
    }

    /// Erases the line until the next update. Call it before printing anything else.
    pub(crate) fn erase(&self) {
        // A bar clears its line when it is dropped.
        self.bar.take();
    }

    fn draw(&self, template: &str, done: u64, total: u64, text: &str) {
        if !self.is_visible {
            return;
        }
        let text = shown(text).to_string();
        let mut current = self.bar.borrow_mut();
        if current.as_ref().is_some_and(|bar| bar.position() == done && bar.message() == text) {
            return;
        }

        let style = ProgressStyle::with_template(template).expect("the templates are valid").progress_chars("# ");
        let bar = current.get_or_insert_with(|| ProgressBar::new(total).with_message(text.clone()));
        bar.set_style(style);
        bar.update(|state| {
            state.set_len(total);
            state.set_pos(done);
        });
        bar.set_message(text);

        // The library skips updates that follow each other quickly, but this one may be the last for minutes.
        bar.force_draw();
    }
}
