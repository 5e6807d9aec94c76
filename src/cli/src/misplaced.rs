//! Hints for a command line that parses, but has a word in the wrong place, such as a node in that of a member.

use std::net::{IpAddr, Ipv6Addr};

use collective_api::{ErrorCode, Refusal};
use collective_inventory::hardware_address;
use collective_nodes::attributes::{Problem, parse_assignment};
use collective_nodes::schema;
use collective_types::name::{GroupName, NodeName};

use crate::hints::shell_word;
use crate::suggestions::{has, is_operation};
use crate::typed_command::{Argument, TypedCommand};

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

/// The kind of object that a name refers to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Named {
    Node,
    /// A node, a group or any other valid noderange.
    Nodes,
    Member,
}

/// A function that returns whether a name refers to a kind of object.
type Lookup<'a> = &'a mut dyn FnMut(Named, &str) -> bool;

/// Corrects a refusal whose cause is a word in the wrong place. The word is found by looking up what was typed.
pub(super) fn explain(refusal: Refusal, command: &TypedCommand, is: Lookup<'_>) -> Refusal {
    let hint = match refusal.code {
        ErrorCode::BadData => {
            if let Some((message, hint)) = command.arguments().iter().find_map(|it| for_invalid_name(command, it)) {
                return Refusal { message, hint, ..refusal };
            }
            for_address(command).or_else(|| for_stray_word(command, is))
        }
        ErrorCode::NotFound => for_address(command)
            .or_else(|| for_history_of_group(command, is))
            .or_else(|| for_unknown_name(command, &refusal.hint, is)),
        _ => None,
    };
    match hint {
        Some(hint) => Refusal { hint, ..refusal },
        None => refusal,
    }
}

/// Returns the kind of thing that an argument names, unless that is a noderange or a value.
fn kind_of(argument: &Argument) -> Option<&'static str> {
    Some(match argument.placeholder.as_str() {
        "NODE" => "node",
        "GROUP" | "GROUPS" => "group",
        "MEMBER" | "MEMBERS" | "SITE|MEMBERS" | "EXPRESSION" => "member",
        "PROFILE" => "profile",
        "ACTION" => "action",
        "HOOK" => "hook",
        "JOB" => "job",
        _ => return None,
    })
}

/// Returns the noderange of a command, unless it selects by an attribute's value, which may be a secret.
fn noderange_of(command: &TypedCommand) -> Option<String> {
    let arguments = command.arguments();
    // With a group, the first word of `attrib` is an attribute. Names in the past cannot be looked up.
    let has_nodes_first = arguments.iter().all(|argument| !has("group,at", &argument.id));
    let is_noderange = |argument: &Argument| match argument.placeholder.as_str() {
        "NODERANGE" => true,
        "NODERANGE|ATTR[=VALUE]" | "NODE|ATTR" => has_nodes_first,
        _ => false,
    };
    arguments.into_iter().find(is_noderange).map(|argument| argument.value).filter(|value| !value.contains('='))
}

/// Suggests `node find` for an address that was parsed as a range because of its colons.
fn for_address(command: &TypedCommand) -> Option<String> {
    let word = noderange_of(command)?;
    let is_address = word.parse::<Ipv6Addr>().is_ok() || (word.contains(':') && hardware_address(&word).is_some());
    is_address.then(|| format!("to find the node with this address: collective node find {word}"))
}

/// Returns the message and the hint for a list, a range or an assignment in the place of one name.
fn for_invalid_name(command: &TypedCommand, argument: &Argument) -> Option<(String, String)> {
    // `claim` and `attrib` take assignments elsewhere, and the plural placeholders take lists.
    let kind = kind_of(argument).filter(|kind| argument.placeholder.eq_ignore_ascii_case(kind))?;
    let text = argument.value.as_str();
    // With an expression as the new name, `node rename` takes a noderange.
    let takes_several = command.words.iter().any(|word| word.contains('{'));
    if text.contains('=') && !(takes_several && command.name == "node rename") {
        let option = command.word_before(text).filter(|word| word.starts_with('-'));
        let hint = option.map_or_else(|| command.usage(), |option| format!("put the {kind} directly after {option}"));
        return Some((format!("expected the name of a {kind}, but found {text}"), hint));
    }
    let message = format!("{text} names several {kind}s, but only one can be given here");
    (text.contains([',', '[']) && !takes_several).then(|| (message, command.usage()))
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
    if !command.is_in_path("history") {
        return None;
    }
    let name = values_of(command, "words").into_iter().next()?;
    let is_group = GroupName::new(&name).is_ok() && is(Named::Nodes, &name) && !is(Named::Node, &name);
    is_group.then(|| format!("{name} is a group: collective {} --group {name}", command.path))
}

/// Returns the values of an argument; none if the command has no such argument.
fn values_of(command: &TypedCommand, id: &str) -> Vec<String> {
    command.arguments().into_iter().filter(|argument| argument.id == id).map(|argument| argument.value).collect()
}

/// Explains the first argument that names nothing of its kind. `usual` is the hint of the refusal.
fn for_unknown_name(command: &TypedCommand, usual: &str, is: Lookup<'_>) -> Option<String> {
    if let Some(noderange) = noderange_of(command)
        && !is(Named::Nodes, &noderange)
    {
        // A comparison such as `location.u>3` begins with what is taken for a name.
        let word = noderange.split(['<', '>']).next().unwrap_or_default();
        return for_unknown_node(command, word, is)
            .or_else(|| for_keyword(command, word))
            .or_else(|| for_serial_number(&noderange, usual));
    }
    for argument in command.arguments() {
        let name = argument.value.as_str();
        let (Some(kind), Ok(_)) = (kind_of(&argument), NodeName::new(name)) else { continue };
        let exists = match kind {
            "node" => is(Named::Node, name),
            "group" => is(Named::Nodes, name) && !is(Named::Node, name),
            "member" => is(Named::Member, name),
            // The other kinds get a hint only for the name of a node or an option.
            _ => false,
        };
        if !exists && let Some(hint) = for_other_kind(command, kind, name, is) {
            return Some(hint);
        }
    }
    None
}

/// Suggests `node find` for a single word that may be an address or a serial number.
fn for_serial_number(word: &str, usual: &str) -> Option<String> {
    let may_be_found = NodeName::new(word).is_ok() && word.contains(|letter: char| letter.is_ascii_digit());
    may_be_found.then(|| format!("{usual}; if it is an address or a serial number: collective node find {word}"))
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
    if is_operation(name, word) {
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
    fn hints_suggest_the_intended_argument_order() {
        let mut text = String::new();
        for (line, code) in [
            ("power off", ErrorCode::NotFound),
            ("deploy os1 n1", ErrorCode::NotFound),
            ("power n9 on", ErrorCode::NotFound),
            ("power fe80::1", ErrorCode::BadData),
            ("node rename n9 n1", ErrorCode::NotFound),
            ("reserve list", ErrorCode::NotFound),
            ("node list location.u>3", ErrorCode::NotFound),
            ("delete n1", ErrorCode::NotFound),
            ("delete m9", ErrorCode::NotFound),
            ("group rename n1 x", ErrorCode::NotFound),
            ("group rename g9 x", ErrorCode::NotFound),
            ("os render n1 os1", ErrorCode::NotFound),
            ("deploy n1 cancel", ErrorCode::NotFound),
            ("alive m1", ErrorCode::NotFound),
            ("power m1", ErrorCode::NotFound),
            ("node define n2 10.0.0.7", ErrorCode::BadData),
            ("node define n2 n3", ErrorCode::BadData),
            ("node define n2 rack", ErrorCode::BadData),
            ("group define rack n1", ErrorCode::BadData),
            ("group define new n1", ErrorCode::BadData),
            ("attrib history rack", ErrorCode::NotFound),
            ("log --grep power off", ErrorCode::NotFound),
            ("attrib rack --group a=b", ErrorCode::BadData),
            ("node show n1,n2", ErrorCode::BadData),
        ] {
            let args: Vec<_> = format!("collective {line}").split(' ').map(Into::into).collect();
            let mut is = |kind, name: &str| match kind {
                Named::Member => name == "m1",
                Named::Node => name == "n1",
                Named::Nodes => has("n1,rack", name),
            };
            let refusal = explain(Refusal::new(code, "any text", "usual"), &TypedCommand::find(&args), &mut is);
            let _ = writeln!(text, "{line} => {}", refusal.hint);
        }
        assert_data_eq!(
            text,
            str![[r#"
power off => the nodes come first: collective power NODES off
deploy os1 n1 => the nodes come first: collective deploy n1 os1
power n9 on => usual; if it is an address or a serial number: collective node find n9
power fe80::1 => to find the node with this address: collective node find fe80::1
node rename n9 n1 => usual
reserve list => name nodes, a group or everything here (see collective node list); usage: collective reserve [--for <TIME>] [--yes] [NODERANGE] [REASON]...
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
attrib history rack => rack is a group: collective attrib history --group rack
log --grep power off => if it belongs to --grep <TEXT>, quote both words; for the nodes: collective node list
attrib rack --group a=b => put the group directly after --group
node show n1,n2 => usage: collective node show <NODE>

"#]]
        );
    }
}
