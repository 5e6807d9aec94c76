//! The names of earlier releases. Each module here is re-exported by the module of the same name in `lib.rs`.

/// Declares deprecated aliases for renamed types.
macro_rules! renamed {
    ($($old:ident$(<$lifetime:lifetime>)? => $new:ty),* $(,)?) => {$(
        #[doc(hidden)]
        #[deprecated(since = "0.4.0", note = "renamed; use the type that this alias refers to")]
        pub type $old$(<$lifetime>)? = $new;
    )*};
}

pub(crate) mod attributes {
    #[doc(hidden)]
    pub use collective_nodes::attributes::inheritance as lineage;
}

pub(crate) mod daemon {
    renamed!(Asked => collective_daemon::PendingRequest);
}

pub(crate) mod document {
    renamed!(Chronicle => collective_db::ShardHistory);
    renamed!(Past => collective_db::ChangeHistory);
    renamed!(PastPart => collective_db::HistoryPart);
    renamed!(ReadPast => collective_db::ReadHistory);
}

pub(crate) mod hooks {
    renamed!(ToldEvent => collective_core::hooks::HookEvent);
}

pub(crate) mod machine {
    #[doc(hidden)]
    pub use collective_daemon::machine::Storage as Home;
}

pub(crate) mod nodes {
    #[doc(hidden)]
    pub mod sought {
        renamed!(Sought => collective_nodes::search_key::SearchKey);
    }
}

pub(crate) mod persist {
    renamed!(Kept => collective_daemon::persist::Restored);
}

pub(crate) mod proto {
    #[doc(hidden)]
    pub use crate::nodes::{attributes, count, expression, inventory, name, noderange, schema, secrets};

    #[doc(hidden)]
    pub mod parts {
        renamed!(Parts<'a> => collective_core::view::CoreView<'a>);
    }
}

pub(crate) mod request {
    renamed!(ReceiptLine => collective_api::AuditRecord);
    renamed!(ReceiptQuery => collective_api::AuditQuery);
    renamed!(ReceiptSearch<'a> => collective_api::AuditSearch<'a>);
}

pub(crate) mod store {
    renamed!(ReceiptLimits => collective_store::AuditRetention);
    renamed!(Receipts => collective_store::AuditLog);
}

#[doc(hidden)]
pub mod tasks {
    pub use tokio::spawn;
}
