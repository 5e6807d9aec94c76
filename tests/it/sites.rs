//! Tests of sites, which keep managing their nodes without the other members.

mod losses;
mod owners;
mod partitions;
mod single_member;
