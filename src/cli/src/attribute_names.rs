//! Expands short attribute names in the arguments of a command, such as `rack` for `location.rack`.

use collective_nodes::attributes::assigned_name;
use collective_nodes::schema;

use crate::context::{Context, Failure};

/// Replaces names that are the last word of exactly one known attribute by the full name, and prints a note: `rack=r7`
/// sets `location.rack`. Each word is a name, or begins with a name and an equals sign.
pub(crate) fn expand_short_names(cx: &mut Context<'_, '_>, words: &mut [String]) -> Result<(), Failure> {
    for word in words {
        let name = assigned_name(word);
        let Some(full) = schema::by_last_word(name) else { continue };
        cx.note(format!("{name} is short for {full}"))?;
        *word = format!("{full}{}", &word[name.len()..]);
    }
    Ok(())
}
