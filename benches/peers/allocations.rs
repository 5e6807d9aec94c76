//! Counts the allocations of a write, which vary much less than times on a busy host.
//!
//! The C library's `libmemusage.so` counts the calls of its allocator, and prints them when a process ends. Under a
//! limit on its data, the daemon uses no other allocator. So this works with any build.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::Context;

use crate::rounds::burst;
use crate::sides::Collective;

/// Returns how many blocks all three members allocate or resize for one of many concurrent writes.
pub(crate) async fn per_write(program: &Path, nodes: usize) -> anyhow::Result<f64> {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let counting = directory.path().join("collectived");
    let script =
        format!("#!/bin/sh\nulimit -d 67108864\nLD_PRELOAD=libmemusage.so exec '{}' \"$@\"\n", program.display());
    std::fs::write(&counting, script)?;
    std::fs::set_permissions(&counting, PermissionsExt::from_mode(0o755))?;

    // Two runs differ only in their number of writes.
    let (few_writes, few_calls) = count(&counting, nodes, 1).await?;
    let (writes, calls) = count(&counting, nodes, 5).await?;
    Ok((calls - few_calls) as f64 / (writes - few_writes) as f64)
}

/// Returns the writes and the allocations in the life of a collective.
async fn count(program: &Path, nodes: usize, bursts: usize) -> anyhow::Result<(usize, u64)> {
    let side = Collective::start(program.to_owned(), nodes).await?;
    let mut writes = 0;
    for number in 0..bursts {
        writes += burst(&side, 0, nodes, &format!("a{number}")).await?;
    }

    let mut calls = 0;
    for log in side.stop().await? {
        for function in ["malloc|", "realloc|", "calloc|"] {
            calls += calls_of(function, &log).context("libmemusage.so has printed no summary")?;
        }
    }
    Ok((writes, calls))
}

/// Reads the first number in a row of the summary, which has color codes.
fn calls_of(function: &str, log: &str) -> Option<u64> {
    let (_, row) = log.rsplit_once(function)?;
    row.split_whitespace().find_map(|word| word.parse().ok())
}
