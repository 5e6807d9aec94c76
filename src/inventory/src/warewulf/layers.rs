//! Merges a node with its profiles as Warewulf does, and tracks which of their settings the import has used.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use crate::tree::Tree;

/// The keys that lead to a setting.
pub(super) type Path = Vec<String>;

/// How many keys the deepest setting of Warewulf has.
const DEPTH_MAX: usize = 5;

/// The values at one path of a node or profile, followed by those of the profiles that it overrides.
pub(super) struct Layers<'a> {
    trees: Vec<Tree<'a>>,
    path: Path,
    used: Rc<RefCell<BTreeSet<Path>>>,
}

impl<'a> Layers<'a> {
    pub(super) fn new(trees: Vec<Tree<'a>>) -> Self {
        Self { trees, path: Path::new(), used: Rc::default() }
    }

    pub(super) fn below(&self, key: &str) -> Self {
        let trees = self.trees.iter().filter_map(|layer| layer.get(key)).collect();
        Self { trees, path: self.path_of(key), used: Rc::clone(&self.used) }
    }

    pub(super) fn keys(&self) -> BTreeSet<String> {
        self.trees.iter().flat_map(Tree::entries).map(|(key, _)| key.into_owned()).collect()
    }

    /// Returns a text without marking it as used.
    pub(super) fn peek(&self, key: &str) -> Option<String> {
        let texts = self.trees.iter().filter_map(|layer| layer.get(key)?.text());
        texts.map(|text| text.trim().to_owned()).find(|text| !text.is_empty())
    }

    /// Returns a text, and marks it as used.
    pub(super) fn text(&self, key: &str) -> Option<String> {
        let text = self.peek(key)?;
        self.mark_used(key);
        Some(text)
    }

    /// Returns a list, and marks it as used. Lists are joined, a text replaces them, and `~ITEM` removes an item.
    pub(super) fn list(&self, key: &str) -> Vec<String> {
        self.mark_used(key);
        let mut all = Vec::new();
        for layer in self.below(key).trees.iter().rev() {
            match layer.text() {
                Some(text) => all = vec![text.into_owned()],
                None => all.extend(layer.items().iter().filter_map(Tree::text).map(String::from)),
            }
        }
        let removed: Vec<_> = all.iter().filter_map(|item| item.strip_prefix('~')).map(str::to_owned).collect();
        all.retain(|item| !item.is_empty() && !item.starts_with('~') && !removed.contains(item));
        all
    }

    pub(super) fn mark_used(&self, key: &str) {
        self.used.borrow_mut().insert(self.path_of(key));
    }

    pub(super) fn mark_all_used(&self) {
        for key in self.keys() {
            self.mark_used(&key);
        }
    }

    /// Adds the paths of all settings that have a value and were not used.
    pub(super) fn collect_unused(&self, unused: &mut BTreeSet<Path>) {
        for tree in &self.trees {
            self.collect_below(tree, &mut self.path.clone(), unused);
        }
    }

    fn collect_below(&self, tree: &Tree<'_>, path: &mut Path, unused: &mut BTreeSet<Path>) {
        for (key, value) in tree.entries() {
            path.push(key.into_owned());
            let has_value = value.text().map_or_else(|| !value.items().is_empty(), |text| !text.is_empty());
            if !has_value && path.len() <= DEPTH_MAX {
                self.collect_below(&value, path, unused);
            } else if !self.used.borrow().contains(path) {
                unused.insert(path.clone());
            }
            path.pop();
        }
    }

    fn path_of(&self, key: &str) -> Path {
        self.path.iter().cloned().chain([key.to_owned()]).collect()
    }
}
