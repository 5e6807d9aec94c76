//! Hints for command lines that are wrong in a way that people often are. They follow the meaning, not the spelling.
//!
//! In the tables, commands and words are separated by commas, and `WORD` in a hint stands for the word that was typed.

use std::net::IpAddr;

use collective_api::{ErrorCode, Refusal};

use crate::hints::shell_word;

/// Words that people try as subcommands, operations or rights: the command before them, the words, and the hint.
#[rustfmt::skip]
const WORDS: &[(&str, &str, &str)] = &[
    (",node", "reboot,restart,reset", "to reboot nodes: collective power NODES reset"),
    (",node", "on,poweron,start,boot", "to power nodes on: collective power NODES on"),
    (",node", "off,poweroff,stop,shutdown", "to power nodes off: collective power NODES shutdown, or off"),
    (",node", "install,provision,reinstall,image", "to install an OS: collective deploy NODES PROFILE"),
    (",node", "set,get,edit,update,modify", "to read or set attributes: collective attrib NODES [NAME=VALUE]"),
    (",node", "ssh,exec", "to run a command on nodes: collective shell NODES COMMAND"),
    (",node", "history,logs,audit", "for the audit log: collective log; for a node's values: collective attrib history NODE"),
    (",node", "info,describe,inspect", "for a node: collective node show NODE; for the collective: collective status"),
    ("", "list,ls", "to list nodes: collective node list; members: collective member list"),
    ("", "add,create,define,new", "to add nodes: collective node define NAMES; a member: collective member invite NAME"),
    ("", "remove,rm", "to remove nodes: collective node remove NODES; a member: collective member delete MEMBER"),
    ("", "find,search", "to find a node: collective node find TEXT"),
    ("", "export", "to export the nodes: collective node export"),
    ("", "version", "for the version: collective --version"),
    ("", "profile,profiles,images", "to list the OS profiles: collective os list"),
    ("", "user,users", "to list who may do what: collective rights list"),
    ("", "cluster,server,servers", "to list the members: collective member list"),
    ("node", "power,console,health,sensors,deploy,attrib,reserve,move", "omit `node`: collective WORD NODES"),
    ("node", "status", "for the last known states: collective node list -l; to query the BMCs: collective power NODES"),
    ("group", "show,get,info,set,edit", "for its attributes: collective attrib --group GROUP; for its nodes: collective node list GROUP"),
    ("member", "add,create,define,new", "to add a member: collective member invite NAME"),
    ("member", "remove,rm", "to remove a member: collective member delete MEMBER"),
    ("member", "show,status,info,ls", "to show members: collective member list [MEMBERS] -o wide"),
    ("jobs", "kill,stop,abort,delete,rm", "to end a job: collective jobs cancel JOB"),
    ("token", "delete,remove,rm", "to revoke a token: collective token revoke NAME"),
    ("site", "delete,remove,rm", "to remove a site and keep its nodes: collective site end SITE"),
    ("power", "reboot,restart", "to reboot, use reset (immediate) or cycle (off, then on)"),
    ("power", "pdu_on,pdu_off,pdu_status", "the built-in action only uses BMCs; a PDU needs a custom action: collective help actions"),
    ("rights grant,rights revoke,token create", "power,reboot", "the right to control power is called switch"),
    ("rights grant,rights revoke,token create", "read,view", "the right to read is called look"),
    ("rights grant,rights revoke,token create", "write,admin", "the right to change nodes is called edit, and all is every right"),
    ("config", "set,edit", "edit /etc/collective/collective.toml, then restart collectived"),
];

/// Options that people try: the commands, the options, and the hint. `*` is any command.
#[rustfmt::skip]
const OPTIONS: &[(&str, &str, &str)] = &[
    ("*", "--json", "for JSON, use -o json"),
    ("node define", "--group,--groups,-g", "groups are an attribute: collective node define NAMES groups=GROUP"),
    ("node list", "--group,--groups,-g", "a group is a noderange: collective node list GROUP"),
    ("attrib", "--unset,--delete,--remove", "to clear an attribute: collective attrib NODES -c NAME"),
    ("power,setboot,health,sensors,inventory,firmware,alive,deploy", "--all,-a", "the noderange for all nodes is `everything`"),
    ("log", "-f,--follow", "to follow events as they happen: collective member events -f"),
    ("token create", "--rights,--right", "the rights follow the name: collective token create NAME RIGHT..."),
];

/// Options that mean about the same. A command has one of them, and people try the others.
const SYNONYMS: [&str; 4] = [
    "--limit,--lines,--last,--tail,-n,-l",
    "--at-once,--at-a-time,--parallel,--batch,--batch-size",
    "--dry-run,--dryrun,--noop,--preview",
    "--yes,--force,--assume-yes,--no-confirm",
];

/// Commands after which people put an argument that they do not take there, and the hint.
#[rustfmt::skip]
const ARGUMENTS: &[(&str, &str)] = &[
    ("status,show,check", "for a node: collective node show WORD; for a member's view: collective @WORD status"),
    ("leave", "to remove another member: collective member delete WORD"),
    ("voters", "to change their number: collective member voters --ideal N"),
    ("move", "the member is an option: collective move NODES --to MEMBER"),
    ("what-if", "to predict the loss of a member: collective what-if --lose WORD"),
    ("group list", "to list the nodes of a group: collective node list WORD"),
    ("backup", "its only argument is the file to write; to restore a backup: collective restore WORD"),
    ("os list", "to show one profile: collective os show WORD"),
];

/// Commands for members, with their counterparts for nodes.
const COUNTERPARTS: [(&str, &str); 6] = [
    ("delete", "node remove"),
    ("rename", "node rename"),
    ("ping", "alive"),
    ("drain", "reserve"),
    ("undrain", "release"),
    ("members", "node show"),
];

/// The commands whose operation follows the nodes, with their operations.
const OPERATIONS: [(&str, &[&str]); 3] = [
    ("power", &["status", "on", "off", "shutdown", "reset", "cycle", "boot", "diag"]),
    ("setboot", &["default", "network", "hd", "cd", "usb", "http", "setup", "floppy"]),
    ("identify", &["on", "off", "blink"]),
];

/// The commands that take the nodes and then one word, which people swap.
const NODES_FIRST: &str = "power,setboot,identify,deploy,monitor,sensors,inventory,eventlog,media";

/// What a name stands for in the collective.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Named {
    Node,
    /// A node, a group or any other valid noderange.
    Nodes,
    Member,
}

fn has(list: &str, word: &str) -> bool {
    list.split(',').any(|entry| entry == word)
}

/// Returns the hint for a word that `command` does not know. At the top level, `command` is empty.
pub(super) fn for_unknown_word(command: &str, word: &str) -> Option<String> {
    let (.., hint) = WORDS.iter().find(|(commands, words, _)| has(commands, command) && has(words, word))?;
    Some(hint.replace("WORD", word))
}

/// Returns the hint for an option that a command does not have. `options` are its long options, without dashes.
pub(super) fn for_unknown_option(command: &str, option: &str, options: &[&str]) -> Option<String> {
    for (commands, tried, hint) in OPTIONS {
        if (*commands == "*" || has(commands, command)) && has(tried, option) {
            return Some((*hint).to_owned());
        }
    }
    let synonyms = SYNONYMS.iter().find(|synonyms| has(synonyms, option))?;
    let meant = options.iter().find(|name| has(synonyms, &format!("--{name}")))?;
    Some(format!("did you mean --{meant}?"))
}

/// Returns the hint for one argument too many.
pub(super) fn for_extra_argument(command: &str, word: &str) -> Option<String> {
    let (_, hint) = ARGUMENTS.iter().find(|(commands, _)| has(commands, command))?;
    Some(hint.replace("WORD", &shell_word(word)))
}

/// Returns the operations of a hardware command.
pub(super) fn operations_of(command: &str) -> &'static [&'static str] {
    OPERATIONS.iter().find(|(name, _)| *name == command).map_or(&[], |(_, operations)| operations)
}

/// Corrects the hint of a refusal whose cause is a word in the wrong place, such as a node in that of a member.
///
/// `typed` is the command line, and `is` looks a name up.
pub(super) fn with_meaning(
    refusal: Refusal,
    command: &str,
    typed: &[String],
    mut is: impl FnMut(Named, &str) -> bool,
) -> Refusal {
    let first_line = refusal.message.lines().next().unwrap_or_default();
    let unknown_member = first_line.strip_prefix("member ").and_then(|rest| rest.strip_suffix(" not found"));
    let hint = if refusal.code == ErrorCode::BadData {
        for_stray_word(command, first_line)
    } else if refusal.code != ErrorCode::NotFound {
        None
    } else if let Some((word, _)) = first_line.split_once(" is not a node or group") {
        for_unknown_node(command, word, typed, &mut is)
    } else if let Some(name) = unknown_member.or(first_line.strip_suffix(" is not a member")) {
        for_unknown_member(command, name, &mut is)
    } else {
        for_other_kind(command, first_line, &mut is)
    };
    match hint {
        Some(hint) => Refusal { hint, ..refusal },
        None => refusal,
    }
}

/// Explains a name or an address among the assignments of a definition.
fn for_stray_word(command: &str, message: &str) -> Option<String> {
    let (quoted, _) = message.split_once(" is not an assignment")?;
    let word = quoted.trim_matches('"');
    match command {
        "node define" if word.parse::<IpAddr>().is_ok() => {
            let attribute = if word.contains(':') { "net.ipv6_address" } else { "net.ipv4_address" };
            Some(format!("for the node's address, write {attribute}={word}; for that of its BMC, bmc={word}"))
        }
        "node define" => Some("separate several nodes with commas: collective node define n1,n2 NAME=VALUE".to_owned()),
        "group define" => Some(format!(
            "this command defines a group; to add nodes to one: collective attrib {} groups,=GROUP",
            shell_word(word)
        )),
        _ => None,
    }
}

fn for_unknown_node(
    command: &str,
    word: &str,
    typed: &[String],
    is: &mut impl FnMut(Named, &str) -> bool,
) -> Option<String> {
    let next = typed.iter().skip_while(|typed| *typed != word).nth(1);
    if has(NODES_FIRST, command)
        && let Some(nodes) = next
        && is(Named::Nodes, nodes)
    {
        return Some(format!("the nodes come first: collective {command} {} {}", shell_word(nodes), shell_word(word)));
    }
    if operations_of(command).contains(&word) {
        return Some(format!("the nodes come first: collective {command} NODES {word}"));
    }
    if command == "node export" && word.contains('.') {
        return Some(format!("to write a file: collective node export --format FORMAT --to {}", shell_word(word)));
    }
    if !is(Named::Member, word) {
        return None;
    }
    let way = match COUNTERPARTS.iter().find(|(_, for_nodes)| *for_nodes == command) {
        None if command == "managers" => "managers --by-member".to_owned(),
        Some(("members", _)) | None => format!("member list {word}"),
        Some((for_members, _)) => format!("member {for_members} {word}"),
    };
    Some(format!("{word} is a member; for members, use: collective {way}"))
}

/// Explains a node in the place of a group, or a group in the place of the node to rename.
fn for_other_kind(command: &str, message: &str, is: &mut impl FnMut(Named, &str) -> bool) -> Option<String> {
    let subject = message.strip_suffix(" not found").or(message.split_once(": not defined").map(|(start, _)| start))?;
    match subject.split_once(' ')? {
        ("group", name) if command == "group remove" && is(Named::Node, name) => {
            Some(format!("{name} is a node: collective node remove {name}"))
        }
        ("node", name) if command == "node rename" && is(Named::Nodes, name) => {
            Some(format!("if {name} is a group: collective group rename {name} NAME"))
        }
        ("group", name) if command == "group rename" && is(Named::Node, name) => {
            Some(format!("{name} is a node: collective node rename {name} NAME"))
        }
        ("group", name) if command == "attrib" && is(Named::Node, name) => {
            Some(format!("{name} is a node; omit --group"))
        }
        _ => None,
    }
}

fn for_unknown_member(command: &str, name: &str, is: &mut impl FnMut(Named, &str) -> bool) -> Option<String> {
    if command == "members" && name == "list" {
        return Some("to list the members: collective member list".to_owned());
    }
    if command == "move" && is(Named::Node, name) {
        return Some(format!("{name} is a node, but --to takes a member: collective move NODES --to MEMBER"));
    }
    let (_, for_nodes) = COUNTERPARTS.iter().find(|(for_members, _)| *for_members == command)?;
    is(Named::Node, name).then(|| format!("{name} is a node; for nodes, use: collective {for_nodes} {name}"))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::args::Cli;

    #[test]
    fn hints_follow_what_was_meant() {
        for (command, words, message, hint) in [
            ("power", "off", "off is not a node or group", "the nodes come first: collective power NODES off"),
            ("deploy", "os1 n1", "os1 is not a node or group", "the nodes come first: collective deploy n1 os1"),
            ("power", "n9 on", "n9 is not a node or group; did you mean n1?", "usual"),
            ("node rename", "n9 n1", "n9 is not a node or group", "usual"),
            ("delete", "n1", "member n1 not found", "n1 is a node; for nodes, use: collective node remove n1"),
            ("group rename", "n1 x", "group n1 not found", "n1 is a node: collective node rename n1 NAME"),
            ("group rename", "g9 x", "group g9 not found", "usual"),
            ("delete", "mgt9", "member mgt9 not found", "usual"),
            ("alive", "m1", "m1 is not a node or group", "m1 is a member; for members, use: collective member ping m1"),
            ("power", "m1", "m1 is not a node or group", "m1 is a member; for members, use: collective member list m1"),
        ] {
            let refusal = Refusal::new(ErrorCode::NotFound, message, "usual");
            let typed: Vec<_> = words.split(' ').map(str::to_owned).collect();
            let is = |kind, name: &str| name == if kind == Named::Member { "m1" } else { "n1" };
            assert_eq!(with_meaning(refusal, command, &typed, is).hint, hint);
        }
    }

    #[test]
    fn an_address_among_assignments_is_not_taken_for_a_node() {
        let hint = |word| for_stray_word("node define", &format!("{word:?} is not an assignment")).expect("a hint");
        assert!(hint("10.0.0.7").contains("net.ipv4_address=10.0.0.7"));
        assert!(hint("n2").contains("commas"));
    }

    fn find<'a>(root: &'a clap::Command, path: &str) -> &'a clap::Command {
        let found = path.split_whitespace().try_fold(root, |command, name| command.find_subcommand(name));
        found.unwrap_or_else(|| panic!("there is no command `{path}`"))
    }

    #[test]
    fn the_tables_have_real_commands_and_only_words_that_these_reject() {
        let root = Cli::command();
        for (commands, words, _) in WORDS {
            for command in commands.split(',').map(|path| find(&root, path)) {
                assert!(words.split(',').all(|word| command.find_subcommand(word).is_none()), "{commands}: {words}");
            }
        }
        let commands =
            OPTIONS.iter().map(|(commands, ..)| commands).chain(ARGUMENTS.iter().map(|(commands, _)| commands));
        for path in commands.flat_map(|commands| commands.split(',')).filter(|path| *path != "*") {
            find(&root, path);
        }
    }
}
