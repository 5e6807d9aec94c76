//! Pinned bytes: samples of a wire or storage format, which every later release must still read and write.

use std::collections::BTreeMap;

use data_encoding::HEXLOWER;

/// Asserts that each named sample has the bytes that `pinned` lists for it, as lines of `NAME HEX`.
///
/// # Panics
/// If the bytes of a sample differ or are not listed, or if a listed sample no longer exists.
pub fn assert_pinned<'a>(pinned: &str, samples: impl IntoIterator<Item = (&'a str, Vec<u8>)>) {
    let lines = pinned.lines().filter(|line| !line.starts_with('#'));
    let mut pinned: BTreeMap<_, _> = lines.filter_map(|line| line.split_once(' ')).collect();
    let mut problems = Vec::new();
    for (name, bytes) in samples {
        let actual = HEXLOWER.encode(&bytes);
        match pinned.remove(name) {
            Some(expected) if expected == actual => {}
            Some(_) => problems.push(format!("changed, which breaks other releases: {name} {actual}")),
            None => problems.push(format!("new; document it and pin it: {name} {actual}")),
        }
    }
    problems.extend(pinned.keys().map(|name| format!("removed, which breaks other releases: {name}")));
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
}
