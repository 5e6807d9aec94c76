//! Tests of partitioned, redundant and segmented networks between members.

mod partitions;
mod redundancy;
mod relay;
