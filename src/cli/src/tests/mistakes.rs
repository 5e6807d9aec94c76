//! Tests of the hints for the mistakes of new users.

use std::fmt::Write as _;

use collective_api::call;

use super::*;

/// Runs each line against a daemon that knows only the node n1, and returns the lines with their hints.
fn hints(lines: &[&str]) -> String {
    let daemon = Daemon::start(|request| match request {
        Request::Expand(call::Expand { expression, .. }) if expression == "n1" => {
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
fn an_unknown_option_gets_a_suggestion() {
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
        "power n1 --off",
        "deploy n1 --profile compute",
        "shell -u admin n1 id",
        "token create ci look --ttl 30d",
        "deploy n1 compute --disk /dev/sda",
        "import a.csv --prune rack1",
        "setboot n1 network uefi",
        "wait quorum",
        "node list -o csv",
        "backup -o b.tar",
        "group rename a b --dry-run",
        "site change north",
    ];
    assert_data_eq!(
        hints(&lines),
        str![[r#"
power n1 off --force => to override reservations, use --anyway
power n1 off --dry => did you mean --dry-run?
power n1 --bogus => usage: collective power [OPTIONS] <NODERANGE> [OPERATION]; list the options: collective help power
node list --json => for JSON, use -o json
eventlog n1 -n 5 => did you mean --lines?
log --last 5 => did you mean --limit?
rebalance --at-once 2 => did you mean --at-a-time?
eventlog n1 -t 5 => usage: collective eventlog [OPTIONS] <NODERANGE> [OPERATION]
member delete --bogus => usage: collective member delete [--force] [--dry-run] <MEMBER>
power n1 --off => off is an argument, not an option; usage: collective power [OPTIONS] <NODERANGE> [OPERATION]
deploy n1 --profile compute => profile is an argument, not an option; usage: collective deploy [OPTIONS] [NODERANGE] [PROFILE]
shell -u admin n1 id => did you mean --login?
token create ci look --ttl 30d => did you mean --expires?
deploy n1 compute --disk /dev/sda => --disk takes no value; usage: collective deploy [OPTIONS] [NODERANGE] [PROFILE]
import a.csv --prune rack1 => write --prune=rack1
setboot n1 network uefi => did you mean --uefi?
wait quorum => did you mean --quorum?
node list -o csv => for other formats: collective node export --format FORMAT
backup -o b.tar => -o takes a format, not a file; usage: collective backup [OPTIONS] <FILE>
group rename a b --dry-run => nothing was done; this command has no preview. For its effect, see: collective help group rename
site change north => give the complete new list with either option or both, as in: collective site change SITE --nodes 'n[1-9]'

"#]]
    );
}

#[test]
fn an_unknown_command_or_argument_gets_a_suggestion() {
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
        "member role mgt1 voting",
        "reserve n1 --for 2h",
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
        "pwoer n1",
        "frobnicate",
        "scan",
        "nodepower n1",
        "site create north",
        "jobs status 5",
        "what-if --lose mgt1 mgt2",
        "node rename n1 n2 n3",
        "node rename n1 to web1",
        "backup create b.tar",
        "status @mgt2",
        "attrib n2 n1 rack=r7",
        "attrib n1 history",
        "attrib --group rack rack r7",
        "action run where n1",
        "rights grant adm switch rack1",
        "bmcpassword n1 secret",
        "os import Cargo.toml compute",
        "attrib n1 name=web1",
        "attrib n1 info.note=disk broken",
    ];
    assert_data_eq!(
        hints(&lines),
        str![[r#"
version => for the version: collective --version
-v => list the commands: collective help all
member add mgt2 => did you mean: collective member invite [--nonvoting] [--witness] [--ttl <TIME>] [--reusable <N>] <NAME>
member leave mgt2 => run it on mgt2 itself; if that is gone for good: collective member delete mgt2
member bogus => the subcommands of `member` are: list, invite, invites, join, leave, delete, drain, undrain, rename, address, role, voters, timing, retention, quorum, view, ping, events, recover, init, gencert
node power n1 => it is a command of its own: collective power NODES
jobs 5 => did you mean: collective jobs show 5
power n1 n2 on => separate the names with commas: collective power n1,n2 on
power n1 on off => usage: collective power [OPTIONS] <NODERANGE> [OPERATION]
help powr => did you mean power?
status --watch 5 => usage: collective status [--watch]
voters 3 => to change their number: collective member voters --ideal N
attrib set n1 rack=r7 => to read: collective attrib NODES [NAME]; to set: collective attrib NODES NAME=VALUE
attrib n1 rack r7 => use = without spaces: collective attrib n1 rack=VALUE
attrib n1 rack = r7 => use = without spaces: collective attrib n1 rack=VALUE
attrib n1 location.u 4 => use = without spaces: collective attrib n1 location.u=VALUE
members add mgt2 => did you mean: collective member invite [--nonvoting] [--witness] [--ttl <TIME>] [--reusable <N>] <NAME>
member mgt1 drain => the order is: collective member drain mgt1
member role mgt1 voting => usage: collective member role <MEMBER> <ROLE>
reserve n1 --for 2h => a reservation needs a duration and a reason, as in: collective reserve n1 --for 2h 'disk repair'
member role nonvoting mgt1 => the order is: collective member role mgt1 nonvoting
rights grant switch adm => the order is: collective rights grant adm switch
group remove n1 => n1 is a node: collective node remove n1
attrib custom.a=3 n1 => put the noderange first: collective attrib n1 custom.a=3
os import compute missing.tar => usage: collective os import NAME SOURCE, where SOURCE is a tar file, a directory or a registry image
os add debian12 => name a directory with a profile.toml, such as one in /usr/share/doc/collective/examples/profiles; for a tar file or a container image: collective os import NAME SOURCE
backup restore c.tar => it saves everything: collective backup --secrets FILE; to read a backup: collective restore FILE --dry-run
site remove north => to remove a site and keep its nodes: collective site end SITE
undo => name nodes, --group GROUP or --change ID; for recent changes and their IDs: collective log
restore n1 Cargo.toml => the file comes first: collective restore Cargo.toml n1
rights grant adm power => the right to control power is called switch
member join 127.0.0.1:1 -i Cargo.toml => to read the token from it: -i @Cargo.toml
pwoer n1 => did you mean: collective power [OPTIONS] <NODERANGE> [OPERATION]
frobnicate => list the commands: collective help all
scan => did you mean: collective discover scan [NETWORK]
nodepower n1 => use collective power, or create Confluent's commands: collective gen links DIR
site create north => did you mean: collective site add [--yes] [--dry-run] --members <MEMBERS> --nodes <NODERANGE> <NAME>
jobs status 5 => did you mean: collective jobs show <JOB>
what-if --lose mgt1 mgt2 => separate the names with commas: collective what-if --lose mgt1,mgt2
node rename n1 n2 n3 => usage: collective node rename [--keep-addresses] [--anyway] [--yes] <NODE> <TO>
node rename n1 to web1 => omit `to`: collective node rename n1 web1
backup create b.tar => omit `create`: collective backup b.tar
status @mgt2 => the member comes first: collective @mgt2 status
attrib n2 n1 rack=r7 => separate nodes with commas: n2,n1
attrib n1 history => the order is: collective attrib history n1
attrib --group rack rack r7 => use = without spaces: collective attrib --group rack rack=VALUE
action run where n1 => to run an action: collective run NODES ACTION
rights grant adm switch rack1 => if rack1 names nodes, write --nodes rack1
bmcpassword n1 secret => give the nodes, separated by commas, and then either nothing for random passwords, or both USER and PASSWORD
os import Cargo.toml compute => the name comes first: collective os import compute Cargo.toml
attrib n1 name=web1 => use: collective node rename n1 web1
attrib n1 info.note=disk broken => quote a value with spaces, as in 'info.note=disk is broken'; separate the items of a list with commas

"#]]
    );
}
