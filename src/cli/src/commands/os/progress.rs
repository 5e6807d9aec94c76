//! The progress display, for the commands that import it from here.

pub(crate) use crate::progress::ProgressLine;
