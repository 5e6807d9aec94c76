//! Tests of who may do and see what: rights, secrets, limits on input, and the audit log.

mod abuse;
mod audit_log;
mod credentials;
mod limits;
mod log;
pub(crate) mod rights;
mod secrets;
