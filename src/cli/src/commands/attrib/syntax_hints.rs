//! Explains a failed `attrib` whose words follow the syntax of another tool, or are in the wrong order.

use collective_api::{ErrorCode, Refusal};
use collective_nodes::attributes::{Problem, assigned_name, check_name};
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
/// `is_mixed` says that the command has both a name to read and a value to set.
pub(super) fn explain(
    cx: &mut Context<'_, '_>,
    group: Option<&str>,
    words: &[String],
    is_mixed: bool,
    refusal: Refusal,
) -> Refusal {
    if !matches!(refusal.code, ErrorCode::Usage | ErrorCode::NotFound | ErrorCode::BadData) {
        return refusal;
    }
    let explanation = match (group, words) {
        (Some(group), _) => for_assignment(&format!("--group {}", shell_word(group)), words, is_mixed),
        (None, [nodes, rest @ ..]) => {
            for_order(cx, words, is_mixed).or_else(|| for_assignment(&shell_word(nodes), rest, is_mixed))
        }
        (None, []) => None,
    };
    match explanation {
        Some((message, hint)) => Refusal { message, hint, ..refusal },
        None => refusal,
    }
}

/// Explains a verb or a node in the wrong place.
fn for_order(cx: &mut Context<'_, '_>, words: &[String], is_mixed: bool) -> Option<Explanation> {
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
    let may_be_node = |word: &str| is_mixed || !(is_attribute(word) || schema::is_sealed(word));
    let node = words[1..].iter().find(|word| may_be_node(word) && is_node(cx, word))?;
    Some((format!("{node} is a node, not an attribute"), format!("separate nodes with commas: {first},{node}")))
}

/// Explains an assignment that the shell has split into several words.
fn for_assignment(target: &str, words: &[String], is_mixed: bool) -> Option<Explanation> {
    let [first, second, ..] = words else { return None };
    let name = first.trim_end_matches(':');
    if is_attribute(name) && is_value(second) {
        let hint = format!("use = without spaces: collective attrib {target} {name}=VALUE");
        return Some((format!("expected = after {name}"), hint));
    }
    let stray = words.iter().find(|word| !word.contains('=') && !is_attribute(word))?;
    let hint = if first.contains('=') {
        "quote a value with spaces, as in 'info.note=disk is broken'; separate the items of a list with commas"
    } else {
        "for nodes: collective attrib NODES NAME=VALUE; for a group: collective attrib --group GROUP NAME=VALUE"
    };
    is_mixed.then(|| (format!("expected NAME=VALUE, but found {stray}"), hint.to_owned()))
}

fn is_attribute(name: &str) -> bool {
    schema::is_known(schema::resolve(name))
}

/// Returns whether a word in the place of a name is rather a value than an attribute, a misspelled one or an
/// assignment.
fn is_value(word: &str) -> bool {
    if word.contains('=') {
        return word == "=";
    }
    if is_attribute(word) || schema::is_family(word) {
        return false;
    }
    check_name(word)
        .is_err_and(|error| matches!(error.problem, Problem::NoSuchAttribute { nearest: None } | Problem::Name(_)))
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
