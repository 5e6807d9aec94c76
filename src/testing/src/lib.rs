//! Helpers for the tests of all crates. Nothing here is shipped, and it knows none of the other crates.

mod admission;
mod namespaces;
mod pinned;
pub mod redfish;
mod root_file_system;
mod skipped;
mod turns;

pub use admission::{Admission, admit_test};
pub use namespaces::runs_apart;
pub use pinned::assert_pinned;
pub use root_file_system::write_root_file_system;
pub use skipped::{lacks, skip, take_skipped};
pub use turns::take_turn;
