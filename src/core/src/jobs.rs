//! Jobs: operations on many nodes that are stored in the database, and driven by the member that holds their lease.
//!
//! | module | responsibility |
//! |---|---|
//! | `record` | the stored form of a job |
//! | `steps` | the steps for one node |
//! | `outcome` | what the result of an action means |
//! | `versions` | the profile and the actions that a job rolls out |
//! | `holds` | which nodes a job has to itself |
//! | `withdrawals` | which nodes newer orders have taken from a job |
//! | `rollout` | all decisions of a driver, as a pure state machine |
//! | `lease` | which member drives a job |
//! | `output` | the results that an attached client has yet to fetch |
//!
//! `core/jobs.rs` connects them to the database, the command pipeline and action routing.

pub(crate) mod convergence;
pub(crate) mod holds;
pub(crate) mod lease;
pub(crate) mod outcome;
pub(crate) mod output;
pub(crate) mod record;
pub(crate) mod rollout;
pub(crate) mod steps;
pub(crate) mod versions;
pub(crate) mod withdrawals;
