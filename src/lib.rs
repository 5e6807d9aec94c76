//! Collective makes a few management servers act as one, with a replicated node database and automatic failover.
//!
//! This crate builds the programs and re-exports the crates of the workspace, which docs/architecture.md describes.
//!
//! These parts are meant for programs:
//!
//! | To | Use the crate | Start at |
//! |---|---|---|
//! | Send requests to a member | `collective-client` | [`Client`](admin::Client) |
//! | Build requests and read responses | `collective-api`, which the client re-exports as `api` | [`call`](proto::request::call) |
//! | Run members on your own clock, disk and network | `collective-core` | The driver interface: [`Core`](proto::core::Core), with the inputs and effects in [`event`](proto::event) |
//!
//! The other modules are public because Collective's own programs are built from them. Every public path of an earlier
//! release still works, and a renamed item keeps its old name in `aliases.rs`. What the documentation does not show is
//! internal, and may change in any release.

mod aliases;

#[doc(inline)]
pub use {
    collective_bmc as bmc, collective_cli as cli, collective_config as config, collective_daemon::actions,
    collective_net as net, collective_net::gossip,
};

/// The local API over unix sockets: its client and its server.
pub mod admin {
    pub use collective_client::transport::{ADMIN_SOCKET, STATUS_SOCKET, USERS_SOCKET};
    pub use collective_client::{self as client, Client, ClientError, people};
    pub use collective_daemon::admin::*;
}

/// The daemon: the event loop around the core.
pub mod daemon {
    pub use crate::aliases::daemon::*;
    pub use collective_daemon::*;

    /// The daemon's interface to the operating system.
    pub mod machine {
        pub use crate::aliases::machine::*;
        pub use collective_daemon::machine::*;
    }

    /// Conversion between the core's records and their stored form.
    pub mod persist {
        pub use crate::aliases::persist::*;
        pub use collective_daemon::persist::*;
    }
}

/// Managed nodes: names, noderanges, attributes and inventory files.
pub mod nodes {
    pub use crate::aliases::nodes::*;
    pub use collective_inventory as inventory;
    pub use collective_nodes::*;
    pub use collective_types::{count, name};

    /// The attributes of nodes and groups, and their inheritance.
    pub mod attributes {
        pub use crate::aliases::attributes::*;
        pub use collective_nodes::attributes::*;
    }
}

/// The deterministic state machine of a member, with its protocols, its database and its API types.
pub mod proto {
    pub use collective_core::*;
    pub use collective_protocols::{self as protocols, facts, liveness, message, record};
    pub use collective_types::{identity, planted, quorum, roster, subnet, time};

    pub use crate::aliases::proto::*;

    /// The replicated database.
    pub mod document {
        pub use crate::aliases::document::*;
        pub use collective_db::*;
    }

    /// The queue that decides which hooks start next.
    pub mod hooks {
        pub use crate::aliases::hooks::*;
        pub use collective_core::hooks::*;
    }

    /// The requests and responses of the local API.
    pub mod request {
        pub use crate::aliases::request::*;
        pub use collective_api::*;
    }
}

/// The persistent state of a member.
pub mod store {
    pub use crate::aliases::store::*;
    pub use collective_store::*;
}

#[doc(hidden)]
pub use aliases::tasks;
