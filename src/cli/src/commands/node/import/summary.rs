//! Condenses the changes of a dry run into a few lines, so that thousands of them do not push the warnings off the
//! screen.

use std::collections::BTreeMap;

use collective_api::change_line::{Change, ChangeLine};
use collective_types::count::{count, tally};

use crate::context::Context;
use crate::format::fold_for_people;
use crate::options::Format;
use crate::render::shortened;

/// How many changes a terminal shows one by one.
const LISTED_MAX: usize = 6;

/// Replaces many changes by their summary, if they go to a terminal and `-v` was not given.
pub(crate) fn shorten(cx: &Context<'_, '_>, changes: &mut Vec<String>) {
    let is_text = matches!(cx.format, Format::Table | Format::Wide);
    if is_text && cx.io.stdout_is_terminal && !cx.verbose && changes.len() > LISTED_MAX {
        let all = format!("-v shows all {} lines", changes.len());
        *changes = summary(changes).into_iter().chain([all]).collect();
    }
}

/// Sums up lines such as `node n1: created` and `node n1: id.serial=J3`: what is created, changed and removed, and
/// which values.
pub(crate) fn summary(changes: &[String]) -> Vec<String> {
    let (mut fates, mut values) = (BTreeMap::new(), BTreeMap::<&str, usize>::new());
    for ChangeLine { subject, change } in changes.iter().filter_map(|line| ChangeLine::parse(line)) {
        let Some(owner) = subject.split_once(' ') else { continue };
        let fate = fates.entry(owner).or_insert("changed");
        match change {
            Change::Created => *fate = "created",
            Change::Removed => *fate = "removed",
            Change::Set => *fate = "set",
            Change::Assigned(attribute, _) | Change::Cleared(attribute) => *values.entry(attribute).or_default() += 1,
            Change::Other(_) => {}
        }
    }
    let mut names: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    fates.into_iter().for_each(|((kind, name), fate)| names.entry((fate, kind)).or_default().push(name));
    let line = |((fate, kind), names): (_, Vec<&str>)| {
        format!("{} would be {fate}: {}", count(names.len(), kind), shortened(&fold_for_people(names)))
    };
    let all: usize = values.values().sum();
    names
        .into_iter()
        .map(line)
        .chain((all > 0).then(|| format!("{}: {}", count(all, "value"), tally(values))))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_summarized_by_kind_and_target() {
        let changes = [
            "group r1: created",
            "node n1: id.serial=a: created",
            "node n2: created",
            "node n2: id.serial=b",
            "node n3: groups=r1",
            "node n3: created",
            "node n4: info.note cleared",
            "node n5: removed",
            "action fans: set",
        ];
        assert_eq!(
            summary(&changes.map(str::to_owned)),
            [
                "2 nodes would be changed: n1,n4",
                "1 group would be created: r1",
                "2 nodes would be created: n[2-3]",
                "1 node would be removed: n5",
                "1 action would be set: fans",
                "4 values: id.serial (2), groups (1), info.note (1)",
            ]
        );
    }
}
