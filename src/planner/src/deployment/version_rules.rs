//! The rules for the versions of images and overlays. They read no database and no clock, and write nothing.
//!
//! | Question | Answered by |
//! |---|---|
//! | Which versions have worked, and which are to blame for a failure? | [`Survey`] |
//! | May a staged version reach further nodes? | [`Survey::blocking_nodes`] |
//! | What does an import, a release or a rollback change, and what stays stored? | [`Change`] |

mod change;
mod part;
mod survey;

pub(crate) use self::change::{Audience, Change};
pub(crate) use self::part::Part;
pub(crate) use self::survey::{BootEvidence, BootResult, NodeEvidence, Survey};
