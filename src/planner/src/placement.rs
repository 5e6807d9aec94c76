//! Which member manages a node and which members vote: the inputs and records of the [`election`], and forecasts.

pub mod assignment_records;
pub mod assignments;
pub mod balance;
pub mod bmc_index;
pub mod candidate_lists;
pub mod candidates;
pub mod coverage;
pub mod drain;
pub mod elastic;
pub mod eligibility;
pub mod forecast;
pub mod inputs;
pub mod login_index;
pub mod manager_records;
pub mod managers;
pub mod member_name;
pub mod reach;
pub mod rebalance;
pub mod shared_bmc;
pub mod vote_obstacles;
pub mod voters;

#[cfg(test)]
mod tests;
