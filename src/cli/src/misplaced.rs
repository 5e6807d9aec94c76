//! Hints for a command line that parses, but has a word in the wrong place, such as a node in that of a member.

use std::net::IpAddr;

use collective_api::{ErrorCode, Refusal};
use collective_nodes::attributes::{Problem, parse_assignment};
use collective_nodes::schema;
use collective_types::name::GroupName;

use crate::hints::shell_word;
use crate::suggestions::{has, operations_of};
use crate::typed_command::{self, TypedCommand};

/// Commands for members, with their counterparts for nodes.
const COUNTERPARTS: [(&str, &str); 7] = [
    ("delete", "node remove"),
    ("rename", "node rename"),
    ("ping", "alive"),
    ("drain", "reserve"),
    ("drain", "move"),
    ("undrain", "release"),
    ("members", "node show"),
];

/// The commands that take the nodes and then one word, which people swap.
const NODES_FIRST: &str = "power,setboot,identify,deploy,monitor,sensors,inventory,eventlog,media,shell,run";

/// What a name stands for in the collective.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Named {
    Node,
    /// A node, a group or any other valid noderange.
    Nodes,
    Member,
}

/// Tells whether a name stands for a kind of thing.
type Lookup<'a> = &'a mut dyn FnMut(Named, &str) -> bool;

/// Corrects a refusal whose cause is a word in the wrong place.
pub(super) fn explain(refusal: Refusal, command: &TypedCommand, is: Lookup<'_>) -> Refusal {
    let first_line = refusal.message.lines().next().unwrap_or_default();
    let hint = match refusal.code {
        ErrorCode::BadData => {
            if let Some((message, hint)) = for_invalid_name(command, first_line) {
                return Refusal { message, hint, ..refusal };
            }
            for_stray_word(command, is)
        }
        ErrorCode::NotFound => for_history_of_group(command, is).or_else(|| for_unknown_name(command, first_line, is)),
        _ => None,
    };
    match hint {
        Some(hint) => Refusal { hint, ..refusal },
        None => refusal,
    }
}

/// Returns the message and the hint for a list, a range or an assignment in the place of one name.
fn for_invalid_name(command: &TypedCommand, message: &str) -> Option<(String, String)> {
    let (text, rest) = message.strip_prefix('"')?.split_once("\" is not a valid ")?;
    let (kind, _) = rest.split_once(" name").filter(|(kind, _)| *kind != "attribute")?;
    if text.contains('=') {
        let option = command.word_before(text).filter(|word| word.starts_with('-'));
        let hint = option.map_or_else(|| command.usage(), |option| format!("put the {kind} directly after {option}"));
        return Some((format!("expected the name of a {kind}, but found {text}"), hint));
    }
    let message = format!("{text} names several {kind}s, but only one can be given here");
    text.contains([',', '[']).then(|| (message, command.usage()))
}

/// Explains a name or an address among the assignments of a definition.
fn for_stray_word(command: &TypedCommand, is: Lookup<'_>) -> Option<String> {
    // The daemon reports the first invalid assignment.
    let error = values_of(command, "assignments").iter().find_map(|word| parse_assignment(word).err())?;
    let Problem::Malformed { text } = error.problem else { return None };
    let word = text.as_str();
    match command.name.as_str() {
        "node define" if word.parse::<IpAddr>().is_ok() => {
            let attribute = if word.contains(':') { "net.ipv6_address" } else { "net.ipv4_address" };
            Some(format!("for the node's address, write {attribute}={word}; for that of its BMC, bmc={word}"))
        }
        "node define" if is(Named::Nodes, word) && !is(Named::Node, word) => {
            Some(format!("to put the node into this group, write groups={word}"))
        }
        "node define" => Some("separate several nodes with commas: collective node define n1,n2 NAME=VALUE".to_owned()),
        "group define" => {
            let (group, nodes) = (command.word_before(word)?, shell_word(word));
            Some(if is(Named::Nodes, group) {
                format!("to add nodes to {group}: collective attrib {nodes} groups,={group}")
            } else {
                format!("to define it with nodes: collective group define {group} nodes={nodes}")
            })
        }
        _ => None,
    }
}

/// Explains a group in the place of the node whose history is read.
fn for_history_of_group(command: &TypedCommand, is: Lookup<'_>) -> Option<String> {
    if !command.is_in_path("undo") && !command.is_in_path("history") {
        return None;
    }
    let name = values_of(command, "words").into_iter().next()?;
    let is_group = GroupName::new(&name).is_ok() && is(Named::Nodes, &name) && !is(Named::Node, &name);
    is_group.then(|| format!("{name} is a group: collective {} --group {name}", command.path))
}

/// Returns the values of an argument; none if the command has no such argument.
fn values_of(command: &TypedCommand, id: &str) -> Vec<String> {
    let Some(root) = typed_command::parse(&command.words) else { return Vec::new() };
    let mut matches = &root;
    while let Some((_, inner)) = matches.subcommand() {
        matches = inner;
    }
    matches.try_get_many::<String>(id).into_iter().flatten().flatten().cloned().collect()
}

fn for_unknown_name(command: &TypedCommand, message: &str, is: Lookup<'_>) -> Option<String> {
    if let Some((word, rest)) = message.split_once(" is not a node or group") {
        let hint = for_unknown_node(command, word, is);
        // The rest of the message suggests a similar name, which is more likely meant than a keyword.
        if hint.is_some() || !rest.is_empty() {
            return hint;
        }
        return for_keyword(command, word);
    }
    if let Some(name) = message.strip_suffix(" is not a member") {
        return for_other_kind(command, "member", name, is);
    }
    let subject = message.strip_suffix(" not found").or(message.split_once(": not defined").map(|(start, _)| start))?;
    let (kind, name) = subject.split_once(' ')?;
    for_other_kind(command, kind, name, is)
}

fn for_unknown_node(command: &TypedCommand, word: &str, is: Lookup<'_>) -> Option<String> {
    let name = command.name.as_str();
    if let Some(option) = command.option(word) {
        return Some(format!("did you mean {option}?"));
    }
    if has(NODES_FIRST, name)
        && let Some(nodes) = command.word_after(word)
        && is(Named::Nodes, nodes)
    {
        return Some(format!("the nodes come first: collective {name} {} {}", shell_word(nodes), shell_word(word)));
    }
    if operations_of(name).contains(&word) {
        return Some(format!("the nodes come first: collective {name} NODES {word}"));
    }
    if word.contains('.') && schema::is_known(word) {
        return Some(format!("to select nodes by an attribute, write {word}=VALUE, or {word}=~PATTERN"));
    }
    if name == "node export" && (word.contains('.') || has("csv,json,yaml,ansible,hosts", word)) {
        return Some(
            "the format and the file are options: collective node export --format FORMAT --to FILE".to_owned(),
        );
    }
    if !is(Named::Member, word) {
        return None;
    }
    Some(match COUNTERPARTS.iter().find(|(_, for_nodes)| *for_nodes == name) {
        Some(("members", _)) => format!("{word} is a member; for members, use: collective member list {word}"),
        Some((verb, _)) => format!("{word} is a member; for members, use: collective member {verb} {word}"),
        None if name == "log" => format!("{word} is a member; for records about it: collective log --grep {word}"),
        None => format!("{word} is a member, but this takes nodes; for its nodes: collective managers --by-member"),
    })
}

/// Explains a word such as `list`, which was probably meant as a subcommand or as another argument.
fn for_keyword(command: &TypedCommand, word: &str) -> Option<String> {
    if !word.chars().all(|letter| letter.is_ascii_alphabetic()) {
        return None;
    }
    let before = command.word_before(word)?;
    let option = command.word_before(before).and_then(|option| command.option(option.strip_prefix("--")?));
    Some(match option.filter(|option| option.get_action().takes_values()) {
        Some(option) => format!("if it belongs to {option}, quote both words; for the nodes: collective node list"),
        None if !command.usage().contains("NODERANGE") => {
            format!("list the nodes: collective node list; {}", command.usage())
        }
        None => format!("name nodes, a group or everything here (see collective node list); {}", command.usage()),
    })
}

/// Explains a name in the place of a member, a group, a profile or the like.
fn for_other_kind(command: &TypedCommand, kind: &str, name: &str, is: Lookup<'_>) -> Option<String> {
    if let Some(option) = command.option(name) {
        return Some(format!("did you mean {option}?"));
    }
    match (kind, command.name.as_str()) {
        ("member", "members") if name == "list" => Some("to list the members: collective member list".to_owned()),
        ("member", "what-if") => Some(
            "--lose takes members: collective member list; --cut also takes a site: collective site list".to_owned(),
        ),
        ("node", "node rename") if is(Named::Nodes, name) => {
            Some(format!("if {name} is a group: collective group rename {name} NAME"))
        }
        ("group", "group rename") if !is(Named::Node, name) => {
            Some("list the groups: collective group list".to_owned())
        }
        _ if kind == "node" || !is(Named::Node, name) => None,
        ("group", "group remove") => Some(format!("{name} is a node: collective node remove {name}")),
        ("group", "group rename") => Some(format!("{name} is a node: collective node rename {name} NAME")),
        ("group", "attrib") => Some(format!("{name} is a node: collective attrib {name}")),
        (_, verb) => Some(match COUNTERPARTS.iter().find(|(for_members, _)| *for_members == verb) {
            Some((_, for_nodes)) => format!("{name} is a node; for nodes, use: collective {for_nodes} {name}"),
            None => format!("{name} is a node, not a {kind}; {}", command.usage()),
        }),
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use snapbox::{assert_data_eq, str};

    use super::*;

    #[test]
    fn hints_follow_what_was_meant() {
        let mut text = String::new();
        for (line, code, message) in [
            ("power off", ErrorCode::NotFound, "off is not a node or group"),
            ("deploy os1 n1", ErrorCode::NotFound, "os1 is not a node or group"),
            ("power n9 on", ErrorCode::NotFound, "n9 is not a node or group"),
            ("power rakc on", ErrorCode::NotFound, "rakc is not a node or group; did you mean rack?"),
            ("node rename n9 n1", ErrorCode::NotFound, "n9 is not a node or group"),
            ("reserve list", ErrorCode::NotFound, "list is not a node or group"),
            ("node list location.u>3", ErrorCode::NotFound, "location.u is not a node or group"),
            ("delete n1", ErrorCode::NotFound, "member n1 not found"),
            ("delete m9", ErrorCode::NotFound, "member m9 not found"),
            ("group rename n1 x", ErrorCode::NotFound, "group n1 not found"),
            ("group rename g9 x", ErrorCode::NotFound, "group g9 not found"),
            ("os render n1 os1", ErrorCode::NotFound, "profile n1 not found"),
            ("deploy n1 cancel", ErrorCode::NotFound, "profile cancel not found"),
            ("alive m1", ErrorCode::NotFound, "m1 is not a node or group"),
            ("power m1", ErrorCode::NotFound, "m1 is not a node or group"),
            ("node define n2 10.0.0.7", ErrorCode::BadData, "any text"),
            ("node define n2 n3", ErrorCode::BadData, "any text"),
            ("node define n2 rack", ErrorCode::BadData, "any text"),
            ("group define rack n1", ErrorCode::BadData, "any text"),
            ("group define new n1", ErrorCode::BadData, "any text"),
            ("undo rack", ErrorCode::NotFound, "any text"),
            ("log --grep power off", ErrorCode::NotFound, "off is not a node or group"),
            ("attrib rack --group a=b", ErrorCode::BadData, "\"a=b\" is not a valid group name: it must be short"),
            ("node show n1,n2", ErrorCode::BadData, "\"n1,n2\" is not a valid node name: it must be short"),
        ] {
            let args: Vec<_> = format!("collective {line}").split(' ').map(Into::into).collect();
            let mut is = |kind, name: &str| match kind {
                Named::Member => name == "m1",
                Named::Node => name == "n1",
                Named::Nodes => has("n1,rack", name),
            };
            let refusal = explain(Refusal::new(code, message, "usual"), &TypedCommand::find(&args), &mut is);
            let _ = writeln!(text, "{line} => {}", refusal.hint);
        }
        assert_data_eq!(
            text,
            str![[r#"
power off => the nodes come first: collective power NODES off
deploy os1 n1 => the nodes come first: collective deploy n1 os1
power n9 on => usual
power rakc on => usual
node rename n9 n1 => usual
reserve list => name nodes, a group or everything here (see collective node list); usage: collective reserve [--for <TIME>] [NODERANGE] [REASON]...
node list location.u>3 => to select nodes by an attribute, write location.u=VALUE, or location.u=~PATTERN
delete n1 => n1 is a node; for nodes, use: collective node remove n1
delete m9 => usual
group rename n1 x => n1 is a node: collective node rename n1 NAME
group rename g9 x => list the groups: collective group list
os render n1 os1 => n1 is a node, not a profile; usage: collective os render <PROFILE> <NODE> [FILE]
deploy n1 cancel => did you mean --cancel?
alive m1 => m1 is a member; for members, use: collective member ping m1
power m1 => m1 is a member, but this takes nodes; for its nodes: collective managers --by-member
node define n2 10.0.0.7 => for the node's address, write net.ipv4_address=10.0.0.7; for that of its BMC, bmc=10.0.0.7
node define n2 n3 => separate several nodes with commas: collective node define n1,n2 NAME=VALUE
node define n2 rack => to put the node into this group, write groups=rack
group define rack n1 => to add nodes to rack: collective attrib n1 groups,=rack
group define new n1 => to define it with nodes: collective group define new nodes=n1
undo rack => rack is a group: collective undo --group rack
log --grep power off => if it belongs to --grep <TEXT>, quote both words; for the nodes: collective node list
attrib rack --group a=b => put the group directly after --group
node show n1,n2 => usage: collective node show <NODE>

"#]]
        );
    }
}
