//! Reads the changes of the member's database, and passes them on only if all come from a complete copy.
//!
//! Clients take a denial as final, and ask no other member. A part of the inventory is therefore worse than an old one,
//! or than none.

use std::collections::BTreeMap;

use collective_api::{BootBucket, BootNodes, BootVersion, ErrorCode, Profiles, Refusal, TemporaryLease, call};

use crate::daemon::Daemon;

/// The queries with which the service follows its daemon.
pub(super) trait Source {
    fn version(&self) -> Result<BootVersion, Refusal>;
    fn profiles(&self) -> Result<Profiles, Refusal>;
    fn nodes(&self, query: call::BootNodes) -> Result<BootNodes, Refusal>;
}

impl Source for Daemon {
    fn version(&self) -> Result<BootVersion, Refusal> {
        self.call(call::BootVersion)
    }

    fn profiles(&self) -> Result<Profiles, Refusal> {
        self.call(call::Profiles)
    }

    fn nodes(&self, query: call::BootNodes) -> Result<BootNodes, Refusal> {
        self.call(query)
    }
}

/// What makes the service equal to a complete copy of the database.
pub(super) struct Changes {
    pub(super) profiles: Profiles,
    /// The buckets that differ from the known ones.
    pub(super) buckets: Vec<BootBucket>,
    pub(super) leases: Vec<TemporaryLease>,
}

impl Changes {
    /// Reads them from a daemon that has just reported the version `before`. `known` are the digests of the table.
    pub(super) fn read(source: &impl Source, before: &BootVersion, mut known: Vec<u64>) -> Result<Self, Refusal> {
        before.completeness.require()?;
        let profiles = source.profiles()?;

        // A bucket that changes between two responses arrives again.
        let mut buckets = BTreeMap::new();
        let leases = loop {
            let found = source.nodes(call::BootNodes { member: before.member.clone(), known: known.clone() })?;
            for bucket in found.buckets {
                known.resize(known.len().max(bucket.index + 1), 0);
                known[bucket.index] = bucket.digest;
                buckets.insert(bucket.index, bucket);
            }
            if !found.more {
                break found.leases;
            }
        };

        // Between two queries, the daemon may have joined a collective, or have started with a damaged database.
        if source.version()?.session != before.session {
            return Err(Refusal::new(ErrorCode::TryAgain, "the daemon has restarted", ""));
        }
        Ok(Self { profiles, buckets: buckets.into_values().collect(), leases })
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use collective_api::Completeness;
    use collective_types::name::MemberName;
    use rand_chacha::ChaCha8Rng;
    use rand_core::{Rng, SeedableRng};

    use super::*;
    use crate::hosts::tests::node;
    use crate::table::Table;

    const NODES: usize = 4;

    /// A daemon with one node in each bucket. Anything may happen to it between two queries.
    struct Unsteady {
        random: ChaCha8Rng,
        session: u32,
        completeness: Completeness,
        /// The revision of each node, or 0 if the copy lacks it.
        revisions: [u64; NODES],
    }

    impl Unsteady {
        fn advance(&mut self) -> &Self {
            let index = self.random.next_u32() as usize % NODES;
            match self.random.next_u32() % 12 {
                // It joins, or starts with a damaged database.
                0 => {
                    self.session += 1;
                    self.completeness = Completeness::Incomplete;
                    self.revisions[index..].fill(0);
                }
                1..=4 if self.completeness == Completeness::Incomplete => {
                    self.revisions = self.revisions.map(|revision| revision.max(1));
                    self.completeness = Completeness::Complete;
                }
                5 if self.completeness != Completeness::Retired => self.revisions[index] += 1,
                6 if index == 0 => self.completeness = Completeness::Retired,
                _ => {}
            }
            self
        }
    }

    impl Source for RefCell<Unsteady> {
        fn version(&self) -> Result<BootVersion, Refusal> {
            let mut daemon = self.borrow_mut();
            let daemon = daemon.advance();
            Ok(BootVersion {
                schema: Default::default(),
                member: MemberName::new("mgt1").expect("a name"),
                stale: false,
                completeness: daemon.completeness,
                session: daemon.session.to_string(),
                version: String::new(),
            })
        }

        fn profiles(&self) -> Result<Profiles, Refusal> {
            self.borrow_mut().advance();
            Ok(Profiles::default())
        }

        fn nodes(&self, query: call::BootNodes) -> Result<BootNodes, Refusal> {
            let revisions = self.borrow_mut().advance().revisions;
            let mut differing = (0..NODES).filter(|index| query.known.get(*index) != Some(&revisions[*index]));
            let bucket = differing.next().map(|index| {
                let present = (revisions[index] > 0).then(|| node(&format!("n{index}"), 10 + index as u8, 0));
                BootBucket { index, digest: revisions[index], nodes: Vec::from_iter(present) }
            });
            Ok(BootNodes { buckets: Vec::from_iter(bucket), more: differing.next().is_some(), ..BootNodes::default() })
        }
    }

    #[test]
    fn the_table_has_all_nodes_whatever_happens_to_the_daemon_between_two_queries() {
        let mut updates = 0;
        for seed in 0..200 {
            let (random, completeness) = (ChaCha8Rng::seed_from_u64(seed), Completeness::Incomplete);
            let daemon = RefCell::new(Unsteady { random, session: 0, completeness, revisions: [0; NODES] });
            let mut table = Table::default();
            for step in 0..50 {
                let before = daemon.version().expect("it answers");
                let Ok(changes) = Changes::read(&daemon, &before, table.digests.clone()) else { continue };
                table.update(changes.buckets);
                assert_eq!(table.nodes().count(), NODES, "seed {seed}, step {step}");
                updates += 1;
            }
        }
        assert!(updates > 1_000, "only {updates} updates were accepted");
    }
}
