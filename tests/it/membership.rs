//! Tests of members and votes, from the first join to disaster recovery.

mod joining;
mod life_cycle;
mod members;
mod recovery;
mod rolling;
mod timing;
mod tolerance;
mod topologies;
mod votes;
mod what_if;
