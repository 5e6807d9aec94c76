//! Collective makes a few management servers act as one, with a replicated node database and automatic failover.
//!
//! This crate builds the programs and re-exports the crates of the workspace, which docs/architecture.md describes.
//! A program that only talks to the daemon can depend on `collective-client` alone.

#[doc(inline)]
pub use {
    collective_bmc as bmc, collective_cli as cli, collective_config as config, collective_daemon as daemon,
    collective_daemon::actions, collective_net as net, collective_net::gossip, collective_store as store,
};

/// The local API over unix sockets: its client and its server.
pub mod admin {
    pub use collective_client::transport::{ADMIN_SOCKET, STATUS_SOCKET, USERS_SOCKET};
    pub use collective_client::{self as client, Client, ClientError, people};
    pub use collective_daemon::admin::*;
}

/// Managed nodes: names, noderanges, attributes and inventory files.
pub mod nodes {
    pub use collective_inventory as inventory;
    pub use collective_nodes::*;
    pub use collective_types::{count, name};
}

/// The deterministic state machine of a member, with its protocols, its database and its API types.
pub mod proto {
    pub use collective_api as request;
    pub use collective_core::*;
    pub use collective_db as document;
    pub use collective_protocols::{self as protocols, facts, liveness, message, record};
    pub use collective_types::{identity, planted, quorum, roster, subnet, time};

    #[doc(hidden)]
    pub use crate::nodes::{attributes, count, expression, inventory, name, noderange, schema, secrets};
}

#[doc(hidden)]
pub mod tasks {
    pub use tokio::spawn;
}
