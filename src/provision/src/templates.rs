//! The Jinja templates of OS profiles, overlays and `node export`.

pub mod engine;
pub mod groups;
pub mod node;
mod omissions;
pub mod values;
