//! Hints for command lines that are wrong in a way that people often are. They follow the meaning, not the spelling.

use collective_api::{ErrorCode, Refusal};

/// Words that people try as commands, and what does that.
const MEANINGS: [(&[&str], &str); 12] = [
    (&["reboot", "restart", "reset"], "to reboot nodes: collective power NODES reset"),
    (&["on", "poweron", "start", "boot"], "to power nodes on: collective power NODES on"),
    (&["off", "poweroff", "stop", "shutdown"], "to power nodes off: collective power NODES shutdown, or off"),
    (&["install", "provision", "reinstall", "image"], "to install an OS: collective deploy NODES PROFILE"),
    (&["list", "ls"], "to list nodes: collective node list; members: collective members"),
    (
        &["add", "create", "define", "new"],
        "to add nodes: collective node define NAMES; members: collective invite NAME",
    ),
    (&["remove", "rm"], "to remove nodes: collective node remove NODES; a member: collective delete MEMBER"),
    (&["set", "get", "edit"], "to read or set attributes: collective attrib NODES [NAME=VALUE]"),
    (&["find", "search"], "to find a node: collective node find TEXT"),
    (&["export"], "to export the nodes: collective node export"),
    (&["ssh", "exec"], "to run a command on nodes: collective shell NODES COMMAND"),
    (
        &["history", "logs", "audit"],
        "for the audit log: collective log; for a node's values: collective attrib history NODE",
    ),
];

/// The commands for members, with their counterparts for nodes.
const FOR_NODES: [(&str, &str); 4] =
    [("delete", "node remove"), ("rename", "node rename"), ("ping", "alive"), ("drain", "reserve")];

/// The commands whose operation follows the nodes, with their operations.
const OPERATIONS: [(&str, &[&str]); 3] = [
    ("power", &["status", "on", "off", "shutdown", "reset", "cycle", "boot", "diag"]),
    ("setboot", &["default", "network", "hd", "cd", "usb", "http", "setup", "floppy"]),
    ("identify", &["on", "off", "blink"]),
];

/// Returns the hint for a word that is no command.
pub(super) fn for_unknown_command(word: &str) -> Option<&'static str> {
    MEANINGS.iter().find(|(words, _)| words.contains(&word)).map(|(_, hint)| *hint)
}

/// Returns the operations of a hardware command.
pub(super) fn operations_of(command: &str) -> &'static [&'static str] {
    OPERATIONS.iter().find(|(name, _)| *name == command).map_or(&[], |(_, operations)| operations)
}

/// Corrects the hint of a refusal whose cause is an operation in the place of the nodes, or a node in that of a member.
pub(super) fn with_meaning(refusal: Refusal, command: &str, is_node: impl FnOnce(&str) -> bool) -> Refusal {
    if refusal.code != ErrorCode::NotFound {
        return refusal;
    }
    let first_line = refusal.message.lines().next().unwrap_or_default();
    if let Some(word) = first_line.strip_suffix(" is not a node or group")
        && operations_of(command).contains(&word)
    {
        return Refusal { hint: format!("the nodes come first: collective {command} NODES {word}"), ..refusal };
    }
    if let Some(name) = first_line.strip_prefix("member ").and_then(|rest| rest.strip_suffix(" not found"))
        && let Some((_, counterpart)) = FOR_NODES.iter().find(|(for_members, _)| *for_members == command)
        && is_node(name)
    {
        return Refusal {
            hint: format!("{name} is a node; for nodes, use: collective {counterpart} {name}"),
            ..refusal
        };
    }
    refusal
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hints_follow_what_was_meant() {
        for (command, message, hint) in [
            ("power", "off is not a node or group", "the nodes come first: collective power NODES off"),
            ("power", "n9 is not a node or group", "usual"),
            ("delete", "member n1 not found", "n1 is a node; for nodes, use: collective node remove n1"),
            ("delete", "member mgt9 not found", "usual"),
        ] {
            let refusal = Refusal::new(ErrorCode::NotFound, message, "usual");
            assert_eq!(with_meaning(refusal, command, |name| name == "n1").hint, hint);
        }
    }

    #[test]
    fn no_word_with_a_meaning_is_a_command() {
        assert!(!MEANINGS.iter().flat_map(|(words, _)| *words).any(|word| crate::overview::is_command(word)));
    }
}
