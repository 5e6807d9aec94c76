//! Ensures that the kernel arguments of a user without the right `programs` are neither commands to a boot loader nor
//! settings of the first stage, which could erase a disk. Stored profiles and custom templates insert them as they are.

use std::collections::BTreeSet;

use collective_api::{Refusal, Right};
use collective_nodes::attributes::Source;

use crate::deployment::value_of;
use crate::rights::Held;
use crate::rights::effect::Effect;

const KERNEL_ARGUMENTS: &str = "custom.kernelargs";

/// Checks the arguments that a node gains, however they are inherited or computed. Those that a group has already are
/// allowed.
pub(super) fn check(held: &Held<'_>, effect: &Effect<'_>) -> Result<(), Refusal> {
    if held.has_everywhere(&Right::Programs) {
        return Ok(());
    }
    for node in &effect.nodes {
        let Some(new) = &node.new else { continue };
        let arguments = value_of(&effect.after, new, KERNEL_ARGUMENTS);
        if !words(&arguments).any(is_code) {
            continue;
        }
        let old = node.old.as_ref().map(|old| value_of(effect.before, old, KERNEL_ARGUMENTS)).unwrap_or_default();
        let of_groups =
            effect.before.groups().filter_map(|group| effect.before.group_attribute(group, KERNEL_ARGUMENTS));
        // A literal brace is stored twice.
        let known: BTreeSet<_> =
            of_groups.map(|text| text.replace("{{", "{").replace("}}", "}")).chain([old]).collect();
        let is_known = |word: &str| known.iter().any(|text| words(text).any(|other| other == word));
        if let Some(word) = words(&arguments).find(|word| is_code(word) && !is_known(word)) {
            return held.check_everywhere(&Right::Programs, &format!("give {new} the kernel argument {word:?}"));
        }
    }
    Ok(())
}

fn words(arguments: &str) -> impl Iterator<Item = &str> {
    arguments.split(' ')
}

/// Returns whether iPXE, GRUB, a shell or the first stage would interpret a word.
fn is_code(word: &str) -> bool {
    word.contains("collective.")
        || word.contains(|letter: char| letter.is_control() || "$`\"'\\;&|<>#{}".contains(letter))
}
