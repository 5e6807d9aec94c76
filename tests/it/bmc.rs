//! Tests of the protocols of BMCs, and of their passwords.

pub(crate) mod ipmi;
mod passwords;
pub(crate) mod redfish;
