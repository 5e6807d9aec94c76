//! The operations layer of the core: what a member does with the nodes that it manages.
//!
//! | component | responsibility |
//! |---|---|
//! | [`states`] | the node states that monitors and services report |
//! | [`services`] | services and virtual IPs, which run on one member at a time |
//! | [`actions`] | actions such as power control, which are routed to each node's manager |
//! | [`jobs`] | stored jobs: their leases, and the output of their drivers |
//!
//! This layer asks [`Ownership`](crate::ownership::Ownership) which nodes this member holds, and never how a claim is
//! won. The mesh below it imports nothing from here.

pub(crate) mod actions;
pub(crate) mod jobs;
mod service_failover;
pub(crate) mod services;
pub(crate) mod states;
mod virtual_ips;

use collective_planner::deployment::BootData;

use crate::context::Context;
use crate::data::Data;

/// Returns the stored OS deployments and boots, as of this moment.
pub(crate) fn boot_data<'a>(cx: &Context, data: &'a Data) -> BootData<'a> {
    BootData { values: data.documents.values(), generation: cx.roster.version.generation, now: cx.now.wall }
}
