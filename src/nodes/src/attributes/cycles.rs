//! Finds circular and overly long chains of dependencies.

use std::collections::BTreeSet;

use crate::noderange::NESTING_MAX;

/// Returns the path from a name back to itself. `next` returns the names on which a name depends. The search ends at a
/// path of more than [`NESTING_MAX`] steps.
pub fn find_cycle(start: &str, next: &dyn Fn(&str) -> Vec<String>) -> Option<Vec<String>> {
    find_invalid_path(start, next).filter(|path| path.first() == path.last())
}

/// Returns a path from a name that leads back to it, or has more than [`NESTING_MAX`] steps.
pub(super) fn find_invalid_path(start: &str, next: &dyn Fn(&str) -> Vec<String>) -> Option<Vec<String>> {
    let mut seen = BTreeSet::new();
    let mut path = Vec::new();
    // The names still to visit, each with the length of the path before it.
    let mut pending = vec![(0, start.to_owned())];
    while let Some((length, name)) = pending.pop() {
        path.truncate(length);
        path.push(name);
        for name in next(&path[length]) {
            if name == start || path.len() > NESTING_MAX {
                path.push(name);
                return Some(path);
            }
            if seen.insert(name.clone()) {
                pending.push((path.len(), name));
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cycle_is_reported_from_its_entry_point() {
        let next = |name: &str| -> Vec<String> {
            let others: &[&str] = match name {
                "a" => &["x", "b"],
                "b" => &["c"],
                "c" => &["x", "a"],
                "d" => &["a"],
                _ => &[],
            };
            others.iter().map(|name| (*name).to_owned()).collect()
        };
        assert_eq!(find_cycle("a", &next).expect("a circle"), ["a", "b", "c", "a"]);
        assert_eq!(find_cycle("d", &next), None, "it leads to a circle, but is in none");
        assert_eq!(find_cycle("x", &next), None);
    }
}
