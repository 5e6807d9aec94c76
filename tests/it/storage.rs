//! Tests of stored data: damage, repair, restores, and the disks of earlier releases.

mod damage;
mod released;
pub(crate) mod repair;
mod restoring;
