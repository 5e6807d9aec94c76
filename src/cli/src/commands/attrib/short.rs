//! Accepts input that the daemon does not: short attribute names, and nodes after the attributes.

use collective_api::{ErrorCode, Refusal, Request, Response};
use collective_nodes::schema;

use crate::context::{ANSWER_TIMEOUT, Context, Failure};

/// Replaces names that are the last word of exactly one known attribute by the full name, and prints a note: `rack=r7`
/// sets `location.rack`. Each word is a name, or begins with a name and an equals sign.
pub(crate) fn in_full(cx: &mut Context<'_, '_>, words: &mut [String]) -> Result<(), Failure> {
    for word in words {
        let name = name_of(word);
        let Some(full) = schema::by_last_word(name) else { continue };
        cx.note(&format!("{name} is {full}"))?;
        *word = format!("{full}{}", &word[name.len()..]);
    }
    Ok(())
}

/// Returns the name with which `NAME`, `NAME=VALUE`, `NAME,=ITEM` or `NAME^=ITEM` begins.
fn name_of(word: &str) -> &str {
    word.split('=').next().unwrap_or_default().trim_end_matches([',', '^'])
}

/// Adds a hint to the refusal if the nodes were given after the attributes.
pub(super) fn with_order_hint(cx: &mut Context<'_, '_>, words: &[String], refusal: Refusal) -> Refusal {
    let Some((last, others)) = words.split_last().filter(|(_, others)| !others.is_empty()) else { return refusal };
    let are_attributes = others.iter().all(|word| schema::is_known(schema::resolve(name_of(word))));
    if refusal.code != ErrorCode::NotFound || !are_attributes || last.contains('=') {
        return refusal;
    }
    match cx.ask(&Request::Expand { expression: last.clone(), stale: true }, ANSWER_TIMEOUT) {
        Ok(Response::Nodes(_)) => {
            Refusal { hint: format!("the nodes come first: collective attrib {last} {}", others.join(" ")), ..refusal }
        }
        _ => refusal,
    }
}
