//! The fixtures and helpers that the tests share.

pub(crate) mod commands;
pub(crate) mod lab;
pub(crate) mod namespaces;
pub(crate) mod nodes;
pub(crate) mod scripts;
pub(crate) mod secret_leaks;
pub(crate) mod socket_http;
pub(crate) mod test_member;
pub(crate) mod trusted_programs;
pub(crate) mod watch;
