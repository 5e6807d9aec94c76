//! Tests of what the command line prints, asks and refuses.

mod advice;
mod answers;
mod confirmations;
mod questions;
pub(crate) mod scripted;
mod slips;
