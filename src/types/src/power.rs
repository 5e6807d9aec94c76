//! The arguments of the `power` command that all layers must agree on.

/// The arguments that only read the power state. The shipped action `power.toml` lists them under `reads`.
pub const POWER_QUERIES: [&str; 3] = ["status", "stat", "state"];
