//! Explains a failed `attrib` whose words follow the syntax of another tool, or are in the wrong order.

use collective_api::{ErrorCode, Refusal};
use collective_nodes::attributes::assigned_name;
use collective_nodes::schema;

use crate::context::Context;
use crate::hints::shell_word;
use crate::noderanges::{is_node, is_noderange};
use crate::suggestions::has;

/// Verbs that other tools need, and `attrib` does not.
const VERBS: &str = "get,set,show,list";
const SUBCOMMANDS: &str = "history,undo,conflicts";

/// A message and its hint.
type Explanation = (String, String);

/// Corrects a refusal. `words` are the arguments of the command. Without a group, the first is taken for the noderange.
pub(super) fn explain(cx: &mut Context<'_, '_>, group: Option<&str>, words: &[String], refusal: Refusal) -> Refusal {
    if !matches!(refusal.code, ErrorCode::Usage | ErrorCode::NotFound | ErrorCode::BadData) {
        return refusal;
    }
    let explanation = match (group, words) {
        (Some(group), _) => for_assignment(&format!("--group {}", shell_word(group)), words, &refusal),
        (None, [nodes, rest @ ..]) => {
            for_order(cx, words, &refusal).or_else(|| for_assignment(&shell_word(nodes), rest, &refusal))
        }
        (None, []) => None,
    };
    match explanation {
        Some((message, hint)) => Refusal { message, hint, ..refusal },
        None => refusal,
    }
}

/// Explains a verb or a node in the wrong place.
fn for_order(cx: &mut Context<'_, '_>, words: &[String], refusal: &Refusal) -> Option<Explanation> {
    let [first, second, ..] = words else { return None };
    let nodes = shell_word(first);
    if let Some(verb) = [first, second].into_iter().find(|word| has(VERBS, word) && !is_noderange(cx, word)) {
        let hint = "to read: collective attrib NODES [NAME]; to set: collective attrib NODES NAME=VALUE";
        return Some((format!("attrib has no subcommand {verb}"), hint.to_owned()));
    }
    if has(SUBCOMMANDS, second) {
        let hint = format!("the order is: collective attrib {second} {nodes}");
        return Some((format!("{second} is not an attribute"), hint));
    }
    if let Some(name) = second.strip_prefix("name=") {
        let hint = format!("use: collective node rename {nodes} {}", shell_word(name));
        return Some(("the name of a node is not an attribute".to_owned(), hint));
    }
    if let Some(hint) = nodes_last_hint(cx, words) {
        return Some(("the attributes must follow the nodes".to_owned(), hint));
    }
    let is_about_name = mixes_reading_and_setting(refusal) || refusal.message.contains("unknown attribute");
    if !is_about_name {
        return None;
    }
    let node = words[1..].iter().find(|word| is_node(cx, word))?;
    Some((format!("{node} is a node, not an attribute"), format!("separate nodes with commas: {first},{node}")))
}

/// Explains an assignment that the shell has split into several words.
fn for_assignment(target: &str, words: &[String], refusal: &Refusal) -> Option<Explanation> {
    let [first, second, ..] = words else { return None };
    let name = first.trim_end_matches(':');
    if is_attribute(name) && is_taken_for_name(refusal, second) {
        let hint = format!("use = without spaces: collective attrib {target} {name}=VALUE");
        return Some((format!("expected = after {name}"), hint));
    }
    let stray = words.iter().find(|word| !word.contains('=') && !is_attribute(word))?;
    let hint = if first.contains('=') {
        "quote a value with spaces, as in 'info.note=disk is broken'; separate the items of a list with commas"
    } else {
        "for nodes: collective attrib NODES NAME=VALUE; for a group: collective attrib --group GROUP NAME=VALUE"
    };
    mixes_reading_and_setting(refusal).then(|| (format!("expected NAME=VALUE, but found {stray}"), hint.to_owned()))
}

fn mixes_reading_and_setting(refusal: &Refusal) -> bool {
    refusal.message.starts_with("cannot read `")
}

fn is_attribute(name: &str) -> bool {
    schema::is_known(schema::resolve(name))
}

/// Returns whether a refusal is that of a value which was taken for a name, and not that of a misspelled attribute.
fn is_taken_for_name(refusal: &Refusal, value: &str) -> bool {
    value == "="
        || refusal.message.starts_with(&format!("{value}: unknown attribute; custom"))
        || refusal.message.contains(" is not a valid attribute name") && !is_attribute(value)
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
