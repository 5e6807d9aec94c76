//! The commands, one file or folder each.

pub(crate) mod action;
pub(crate) mod attrib;
pub mod backup;
pub(crate) mod claim;
pub(crate) mod console;
pub(crate) mod data;
pub(crate) mod export;
pub(crate) mod find;
pub(crate) mod hardware;
pub(crate) mod help;
pub(crate) mod history;
pub(crate) mod hooks;
pub(crate) mod import;
pub(crate) mod local;
pub(crate) mod log;
pub(crate) mod members;
pub(crate) mod monitor;
pub(crate) mod rebalance;
pub(crate) mod renaming;
pub(crate) mod reserve;
pub(crate) mod rights;
pub(crate) mod run;
pub(crate) mod timing;
pub(crate) mod watch;
pub(crate) mod what_if;
