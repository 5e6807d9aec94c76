//! Finds circular dependencies.

use std::collections::BTreeSet;

/// Returns the path from a name back to itself. `next` returns the names on which a name depends.
pub fn find_cycle(start: &str, next: &dyn Fn(&str) -> Vec<String>) -> Option<Vec<String>> {
    let mut seen = BTreeSet::new();
    // All paths so far. The last one is extended next.
    let mut paths = vec![vec![start.to_owned()]];
    while let Some(path) = paths.pop() {
        for name in next(path.last().map_or(start, String::as_str)) {
            let longer: Vec<String> = path.iter().cloned().chain([name.clone()]).collect();
            if name == start {
                return Some(longer);
            }
            if seen.insert(name) {
                paths.push(longer);
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_circle_is_told_from_where_it_was_entered() {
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
