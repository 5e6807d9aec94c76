//! Compares a [`NodeCache`] with a full recomputation, and counts what it recomputes.

use std::collections::BTreeMap;

use collective_nodes::attributes::{GROUPS, Lineage, Source, values_of};

use super::late_writes::write_at;
use super::names::group;
use super::*;

/// The attribute that the cache evaluates.
const READ: &str = "custom.a";

fn evaluate(values: &Values, node: &NodeName) -> Option<String> {
    Some(values_of(&Lineage::new(values, node), node, &[READ]).concat()).filter(|text| !text.is_empty())
}

/// Updates the cache, two nodes at a time, and checks all results. Returns how many nodes it has recomputed.
#[track_caller]
fn update(cache: &mut NodeCache<String>, values: &Values, context: &str) -> usize {
    let mut count = 0;
    loop {
        count += cache.update_some(values, 2, |name| name == READ, |node| evaluate(values, node)).len();
        if cache.is_current() {
            break;
        }
    }
    let expected: BTreeMap<_, _> = values.nodes().filter_map(|node| Some((node, evaluate(values, node)?))).collect();
    assert_eq!(
        cache.iter().map(|(node, text)| (node, text.clone())).collect::<BTreeMap<_, _>>(),
        expected,
        "{context}"
    );
    count
}

#[test]
fn only_the_nodes_whose_inputs_have_changed_are_recomputed() {
    let mut documents = Documents::new();
    let mut puts = vec![put(&group("a"), PRESENT, "1"), put(&group("b"), PRESENT, "1")];
    for (name, groups) in [("n1", "a"), ("n2", "a"), ("n3", "b")] {
        puts.extend([put(&node(name), PRESENT, "1"), put(&node(name), GROUPS, groups)]);
    }
    write_at(&mut documents, &puts, actor(1), 1);

    let mut cache = NodeCache::default();
    let steps = [
        (put(&group("a"), READ, "{custom.b}"), 2),
        (put(&group("b"), READ, "x"), 1),
        (put(&group("a"), "info.note", "x"), 0),
        (put(&node("n1"), "info.note", "x"), 0),
        (put(&Entity::Settings, "!token/a", "x"), 0),
        (put(&node("n1"), "custom.b", "{custom.c}"), 1),
        (put(&group("a"), "custom.c", "x"), 2),
        (put(&group("a"), NAME, "c"), 0),
        (put(&node("n2"), GROUPS, "b"), 1),
        (delete(&group("b"), PRESENT), 2),
        (put(&node("n1"), NAME, "n4"), 2),
    ];
    for (time, (put, expected)) in (2..).zip(steps) {
        let context = format!("{put:?}");
        write_at(&mut documents, &[put], actor(1), time);
        assert_eq!(update(&mut cache, documents.values(), &context), expected, "{context}");
    }
}

/// A linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % limit
    }

    fn pick<'a>(&mut self, options: &[&'a str]) -> &'a str {
        options[self.below(options.len())]
    }

    fn put(&mut self, values: &Values) -> Put {
        let is_node = self.below(2) == 0;
        let names: &[_] = if is_node { &["n1", "n2", "n3", "n4"] } else { &["a", "b", "c"] };
        let named = |name| if is_node { node(name) } else { group(name) };
        let mut entity = named(self.pick(names));
        if values.entity(&entity).is_none() {
            return put(&entity, PRESENT, "1");
        }

        let other = self.pick(names);
        match self.below(10) {
            0 => delete(&entity, PRESENT),
            1 | 2 if values.entity(&named(other)).is_none() => put(&entity, NAME, other),
            3 | 4 if is_node => put(&entity, GROUPS, self.pick(&["a", "b,a", "c", "a,c,b"])),
            choice => {
                if choice == 5 && values.group_exists(&"everything".parse().expect("a name")) {
                    entity = group("everything");
                }
                let attribute = self.pick(&[READ, READ, "custom.b", "custom.c"]);
                match self.pick(&["", "1", "2", "{node}", "{custom.b}", "{custom.c}-{n1}"]) {
                    "" => delete(&entity, attribute),
                    value => put(&entity, attribute, value),
                }
            }
        }
    }
}

#[test]
fn a_cache_equals_a_full_recomputation_after_any_history() {
    for seed in 0..20 {
        let mut random = Random(seed);
        let mut members = [Documents::new(), Documents::new()];
        let first = write_at(&mut members[0], &[put(&group("everything"), PRESENT, "1")], actor(1), 1);
        let mut unsent = [first, Vec::new()];
        let mut cache = NodeCache::default();
        let mut earlier = members[0].values().clone();
        for time in 2..150 {
            let context = format!("seed {seed}, step {time}");
            let writer = random.below(2);
            let put = random.put(members[writer].values());
            unsent[writer].extend(write_at(&mut members[writer], &[put], actor(writer as u8 + 1), time));

            match random.below(16) {
                0 | 1 => {
                    for (from, to) in [(0, 1), (1, 0)] {
                        unsent[from].drain(..).for_each(|change| take(&mut members[to], &change));
                    }
                }
                // The documents are loaded again.
                2 => drop(update(&mut cache, reloaded(&members[0]).values(), &context)),
                3 => earlier = members[random.below(2)].values().clone(),
                // A thread with an older snapshot gets its turn.
                4 => drop(update(&mut cache, &earlier, &context)),
                // Several changes arrive between two updates.
                5..=9 => {}
                _ => drop(update(&mut cache, members[0].values(), &context)),
            }
        }
    }
}
