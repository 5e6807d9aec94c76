//! Tests of which member manages a node, and of what follows that manager.

mod assignments;
mod failover_hooks;
mod following;
mod rebalance;
mod second_opinion;
mod virtual_ips;
