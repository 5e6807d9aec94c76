//! The Jinja templates of OS profiles, overlays and `node export`.

pub mod engine;
pub mod node;
pub mod values;
