//! Tests of the hints for the mistakes of new users.

use std::fmt::Write as _;

use super::*;

/// Runs each line against a daemon that knows only the node n1, and returns the lines with their hints.
fn hints(lines: &[&str]) -> String {
    let daemon = Daemon::start(|request| match request {
        Request::Expand { expression, .. } if expression == "n1" => {
            Response::Nodes(Nodes { nodes: vec![node("n1")], ..Nodes::default() })
        }
        Request::Attributes { names, .. } if names.iter().any(|name| name == "4") => {
            Refusal::new(ErrorCode::BadData, "\"4\" is not a valid attribute name", "usual").into()
        }
        Request::RemoveGroups { .. } => Refusal::new(ErrorCode::NotFound, "group n1: not defined", "usual").into(),
        Request::Attributes { .. } => {
            Refusal::new(ErrorCode::NotFound, "r7: unknown attribute; custom attributes must be named", "usual").into()
        }
        _ => Refusal::new(ErrorCode::NotFound, "not found", "usual").into(),
    });
    let mut text = String::new();
    for line in lines {
        let answer = daemon.run(&format!("collective {line}"));
        assert_ne!(answer.code, 0, "{line}");
        let _ = writeln!(text, "{line} => {}", answer.err.split_once("hint: ").unwrap_or_default().1.trim_end());
    }
    text
}

#[test]
fn a_wrong_option_leads_to_the_one_that_was_meant() {
    let lines = [
        "power n1 off --force",
        "power n1 off --dry",
        "power n1 --bogus",
        "node list --json",
        "eventlog n1 -n 5",
        "log --last 5",
        "rebalance --at-once 2",
        "eventlog n1 -t 5",
        "member delete --bogus",
    ];
    assert_data_eq!(
        hints(&lines),
        str![[r#"
power n1 off --force => did you mean --yes?
power n1 off --dry => did you mean --dry-run?
power n1 --bogus => list the options: collective help power
node list --json => for JSON, use -o json
eventlog n1 -n 5 => did you mean --lines?
log --last 5 => did you mean --limit?
rebalance --at-once 2 => did you mean --at-a-time?
eventlog n1 -t 5 => for usage: collective help eventlog
member delete --bogus => list the options: collective help member delete

"#]]
    );
}

#[test]
fn a_wrong_word_leads_to_the_command_that_was_meant() {
    let lines = [
        "version",
        "-v",
        "member add mgt2",
        "member leave mgt2",
        "member bogus",
        "node power n1",
        "jobs 5",
        "power n1 n2 on",
        "power n1 on off",
        "help powr",
        "status --watch 5",
        "voters 3",
        "attrib set n1 rack=r7",
        "attrib n1 rack r7",
        "attrib n1 rack = r7",
        "attrib n1 location.u 4",
        "members add mgt2",
        "member mgt1 drain",
        "member role nonvoting mgt1",
        "rights grant switch adm",
        "group remove n1",
        "attrib custom.a=3 n1",
        "os import compute missing.tar",
        "os add debian12",
        "backup restore c.tar",
        "site remove north",
        "undo",
        "restore n1 Cargo.toml",
        "rights grant adm power",
        "member join 127.0.0.1:1 -i Cargo.toml",
    ];
    assert_data_eq!(
        hints(&lines),
        str![[r#"
version => for the version: collective --version
-v => list the commands: collective help all
member add mgt2 => to add a member: collective member invite NAME
member leave mgt2 => to remove another member: collective member delete mgt2
member bogus => list the subcommands: collective member --help
node power n1 => omit `node`: collective power NODES
jobs 5 => list the subcommands: collective jobs --help
power n1 n2 on => separate several nodes with commas, as in n1,n2; for usage: collective help power
power n1 on off => usage: collective power [OPTIONS] <NODERANGE> [OPERATION]
help powr => did you mean power?
status --watch 5 => usage: collective status [OPTIONS]
voters 3 => to change their number: collective member voters --ideal N
attrib set n1 rack=r7 => to read: collective attrib NODES [NAME]; to set: collective attrib NODES NAME=VALUE
attrib n1 rack r7 => to set a value, use = without spaces: collective attrib n1 rack=VALUE
attrib n1 rack = r7 => to set a value, use = without spaces: collective attrib n1 rack=VALUE
attrib n1 location.u 4 => to set a value, use = without spaces: collective attrib n1 location.u=VALUE
members add mgt2 => to add a member: collective member invite NAME
member mgt1 drain => the order is: collective member drain mgt1
member role nonvoting mgt1 => the order is: collective member role mgt1 nonvoting
rights grant switch adm => the order is: collective rights grant adm switch
group remove n1 => n1 is a node: collective node remove n1
attrib custom.a=3 n1 => put the noderange first: collective attrib n1 custom.a=3
os import compute missing.tar => the name comes first: collective os import NAME SOURCE
os add debian12 => name a directory with a profile.toml, such as one in /usr/share/doc/collective/examples/profiles
backup restore c.tar => its only argument is the file to write; to restore a backup: collective restore c.tar
site remove north => to remove a site and keep its nodes: collective site end SITE
undo => name a node, --group GROUP or --change ID; for recent changes and their IDs: collective log
restore n1 Cargo.toml => the file comes first: collective restore Cargo.toml n1
rights grant adm power => the right to control power is called switch
member join 127.0.0.1:1 -i Cargo.toml => to read the token from it: -i @Cargo.toml

"#]]
    );
}
