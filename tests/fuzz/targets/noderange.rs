//! Fuzzes noderanges. Folding the selected names must give a noderange that selects the same names.

#![no_main]

use std::collections::BTreeSet;

use collective_types::name::{MemberName, NodeName};
use collective_nodes::noderange::{expand_lenient, expand_names, fold, fold_blocks, meant_as_range, parse};

/// More names than that take long and show nothing new.
const NAMES_MAX: usize = 200;

libfuzzer_sys::fuzz_target!(|text: &str| {
    let _ = (meant_as_range(text), check(text).map_err(|error| error.to_string()));
});

fn check(text: &str) -> Result<(), collective_nodes::noderange::NoderangeError> {
    let range = parse(text)?;
    let known: BTreeSet<_> = ["n1", "n2", "n03", "r1u1"].into_iter().flat_map(MemberName::new).collect();
    let _ = expand_lenient(&range, &known).map_err(|error| error.to_string());
    let names: BTreeSet<_> = expand_names(&range)?.into_iter().take(NAMES_MAX).collect();
    if !names.is_empty() && names.iter().all(|name| NodeName::new(name).is_ok()) {
        for folded in [fold(names.iter().map(String::as_str)), fold_blocks(names.iter().map(String::as_str))] {
            let again = parse(&folded).and_then(|range| expand_names(&range));
            assert_eq!(again.map(BTreeSet::from_iter).as_ref(), Ok(&names), "{folded}");
        }
    }
    Ok(())
}
