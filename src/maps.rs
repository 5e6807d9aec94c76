//! Maps from iterators, at little cost in code.

use std::collections::BTreeMap;

/// Collects pairs into a map.
///
/// `collect` sorts the pairs first, with a copy of the sorting code for each call in the source. That only pays for thousands
/// of pairs.
pub(crate) trait IntoMap<K: Ord, V>: Iterator<Item = (K, V)> + Sized {
    /// Returns the pairs as a map. Of several values with the same key, the last one stays.
    fn into_map(self) -> BTreeMap<K, V> {
        let mut map = BTreeMap::new();
        map.extend(self);
        map
    }
}

impl<K: Ord, V, I: Iterator<Item = (K, V)>> IntoMap<K, V> for I {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_value_of_a_key_stays() {
        let pairs = [("b", 1), ("a", 2), ("b", 3)];
        assert_eq!(Vec::from_iter(pairs.into_iter().into_map()), [("a", 2), ("b", 3)]);
    }
}
