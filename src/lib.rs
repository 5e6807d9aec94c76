//! Collective makes a few management servers act as one, with a replicated node database and automatic failover.
//!
//! This crate builds the programs and re-exports the crates of the workspace, which docs/architecture.md describes.
//! A program that only talks to the daemon can depend on `collective-client` alone.
//!
//! Every public path of an earlier release is still here. A renamed item keeps its old name as a hidden alias.
//! What the documentation does not show is internal, and may change in any release.

#[doc(inline)]
pub use {
    collective_bmc as bmc, collective_cli as cli, collective_config as config, collective_daemon::actions,
    collective_net as net, collective_net::gossip,
};

/// Declares deprecated aliases for renamed types.
macro_rules! renamed {
    ($($old:ident$(<$lifetime:lifetime>)? => $new:ty),* $(,)?) => {$(
        #[doc(hidden)]
        #[deprecated(since = "0.4.0", note = "renamed; use the type that this alias refers to")]
        pub type $old$(<$lifetime>)? = $new;
    )*};
}

/// The local API over unix sockets: its client and its server.
pub mod admin {
    pub use collective_client::transport::{ADMIN_SOCKET, STATUS_SOCKET, USERS_SOCKET};
    pub use collective_client::{self as client, Client, ClientError, people};
    pub use collective_daemon::admin::*;
}

/// The daemon: the event loop around the core.
pub mod daemon {
    pub use collective_daemon::*;
    renamed!(Asked => PendingRequest);

    /// The daemon's interface to the operating system.
    pub mod machine {
        #[doc(hidden)]
        pub use collective_daemon::machine::Storage as Home;
        pub use collective_daemon::machine::*;
    }

    /// Conversion between the core's records and their stored form.
    pub mod persist {
        pub use collective_daemon::persist::*;
        renamed!(Kept => Restored);
    }
}

/// Managed nodes: names, noderanges, attributes and inventory files.
pub mod nodes {
    pub use collective_inventory as inventory;
    pub use collective_nodes::*;
    pub use collective_types::{count, name};

    /// The attributes of nodes and groups, and their inheritance.
    pub mod attributes {
        #[doc(hidden)]
        pub use collective_nodes::attributes::inheritance as lineage;
        pub use collective_nodes::attributes::*;
    }

    #[doc(hidden)]
    pub mod sought {
        renamed!(Sought => collective_nodes::search_key::SearchKey);
    }
}

/// The deterministic state machine of a member, with its protocols, its database and its API types.
pub mod proto {
    pub use collective_core::*;
    pub use collective_protocols::{self as protocols, facts, liveness, message, record};
    pub use collective_types::{identity, planted, quorum, roster, subnet, time};

    #[doc(hidden)]
    pub use crate::nodes::{attributes, count, expression, inventory, name, noderange, schema, secrets};

    /// The replicated database.
    pub mod document {
        pub use collective_db::*;
        renamed!(
            Chronicle => ShardHistory,
            Past => ChangeHistory,
            PastPart => HistoryPart,
            ReadPast => ReadHistory,
        );
    }

    /// The queue that decides which hooks start next.
    pub mod hooks {
        pub use collective_core::hooks::*;
        renamed!(ToldEvent => HookEvent);
    }

    /// The requests and responses of the local API.
    pub mod request {
        pub use collective_api::*;
        renamed!(ReceiptLine => AuditRecord, ReceiptQuery => AuditQuery, ReceiptSearch<'a> => AuditSearch<'a>);
    }

    #[doc(hidden)]
    pub mod parts {
        renamed!(Parts<'a> => collective_core::view::CoreView<'a>);
    }
}

/// The persistent state of a member.
pub mod store {
    pub use collective_store::*;
    renamed!(ReceiptLimits => AuditRetention, Receipts => AuditLog);
}

#[doc(hidden)]
pub mod tasks {
    pub use tokio::spawn;
}
