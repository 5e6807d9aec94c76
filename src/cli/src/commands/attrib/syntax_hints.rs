//! Explains a failed `attrib` whose words follow the syntax of another tool, or are in the wrong order.

use collective_api::{ErrorCode, Refusal, call};
use collective_nodes::attributes::assigned_name;
use collective_nodes::schema;

use crate::context::{ANSWER_TIMEOUT, Context};
use crate::hints::shell_word;
use crate::suggestions::has;

/// Verbs that other tools need, and `attrib` does not.
const VERBS: &str = "get,set,show,list";
const SUBCOMMANDS: &str = "history,undo,conflicts";

/// Corrects a refusal. `words` are the arguments of the command, of which the first is taken for the noderange.
pub(super) fn explain(cx: &mut Context<'_, '_>, words: &[String], refusal: Refusal) -> Refusal {
    let is_about_words = matches!(refusal.code, ErrorCode::Usage | ErrorCode::NotFound | ErrorCode::BadData);
    let Some((first, rest)) = words.split_first().filter(|(_, rest)| is_about_words && !rest.is_empty()) else {
        return refusal;
    };
    let (nodes, second) = (shell_word(first), rest[0].as_str());
    let is_about_reading = refusal.message.starts_with("cannot read `");
    let is_about_name = is_about_reading || refusal.message.contains("unknown attribute");
    let verb = [first.as_str(), second].into_iter().find(|word| has(VERBS, word) && !is_noderange(cx, word));
    let (message, hint) = if let Some(verb) = verb {
        let hint = "to read: collective attrib NODES [NAME]; to set: collective attrib NODES NAME=VALUE";
        (format!("attrib has no subcommand {verb}"), hint.to_owned())
    } else if has(SUBCOMMANDS, second) {
        (format!("{second} is not an attribute"), format!("the order is: collective attrib {second} {nodes}"))
    } else if let Some(hint) = nodes_last_hint(cx, words) {
        ("the attributes must follow the nodes".to_owned(), hint)
    } else if is_about_name
        && !lacks_equals_sign(rest)
        && let Some(node) = rest.iter().find(|word| is_node(cx, word))
    {
        (format!("{node} is a node, not an attribute"), format!("separate nodes with commas: {first},{node}"))
    } else if lacks_equals_sign(rest) && is_taken_for_name(&refusal, &rest[1]) {
        let name = second.trim_end_matches(':');
        (format!("expected = after {name}"), format!("use = without spaces: collective attrib {nodes} {name}=VALUE"))
    } else if let Some(name) = second.strip_prefix("name=") {
        ("the name of a node is not an attribute".to_owned(), format!("use: collective node rename {nodes} {name}"))
    } else if is_about_reading && second.contains('=') {
        let hint = "quote a value with spaces, as in 'info.note=disk is broken'; write each other one as NAME=VALUE";
        (refusal.message.clone(), hint.to_owned())
    } else {
        return refusal;
    };
    Refusal { message, hint, ..refusal }
}

fn expand(cx: &mut Context<'_, '_>, word: &str) -> Option<Vec<String>> {
    let found = cx.call_optional(call::Expand { expression: word.to_owned(), stale: true }, ANSWER_TIMEOUT)?;
    Some(found.nodes.iter().map(ToString::to_string).collect())
}

fn is_noderange(cx: &mut Context<'_, '_>, word: &str) -> bool {
    !word.contains('=') && expand(cx, word).is_some()
}

/// Returns whether a word is the name of a node. An assignment is not sent to the daemon, because it may hold a secret.
pub(super) fn is_node(cx: &mut Context<'_, '_>, word: &str) -> bool {
    !word.contains('=') && !is_attribute(word) && expand(cx, word).is_some_and(|nodes| nodes == [word])
}

fn is_attribute(name: &str) -> bool {
    schema::is_known(schema::resolve(name))
}

/// Returns whether the words begin like `rack 4`, `rack = 4` or `rack: 4`.
fn lacks_equals_sign(words: &[String]) -> bool {
    let [name, value, ..] = words else { return false };
    is_attribute(name.trim_end_matches(':')) && (value == "=" || !value.contains('=') && !is_attribute(value))
}

/// Returns whether a refusal is that of a value which was taken for a name, and not that of a misspelled attribute.
fn is_taken_for_name(refusal: &Refusal, value: &str) -> bool {
    value == "="
        || refusal.message.starts_with(&format!("{value}: unknown attribute; custom"))
        || refusal.message.contains("is not a valid attribute name")
}

/// Returns the corrected command if the nodes were given after the attributes.
fn nodes_last_hint(cx: &mut Context<'_, '_>, words: &[String]) -> Option<String> {
    let (last, others) = words.split_last()?;
    let are_attributes = others.iter().all(|word| is_attribute(assigned_name(word)));
    (are_attributes && is_noderange(cx, last)).then(|| {
        let others: Vec<_> = others.iter().map(|word| shell_word(word)).collect();
        format!("put the noderange first: collective attrib {} {}", shell_word(last), others.join(" "))
    })
}
