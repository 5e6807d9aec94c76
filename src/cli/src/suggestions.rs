//! The words that people try in place of commands, options and arguments, and what they mean here.
//!
//! In the tables, commands and words are separated by commas, and `$WORD` in a hint stands for the word that was typed.
//! A hint must work whatever the word is: a wrong guess misleads more than the usage, which is shown otherwise.

use std::sync::LazyLock;

use collective_api::REBOOT;
use collective_api::operation::POWER_ACTION;
use collective_nodes::schema;
use collective_types::power::PowerCommand;

use crate::hints::shell_word;

/// Words that people try as subcommands, operations or rights: the command before them, the words, and the hint.
#[rustfmt::skip]
const WORDS: &[(&str, &str, &str)] = &[
    (",node", "reboot,restart,reset", "to reboot nodes: collective power NODES reboot"),
    (",node", "on,poweron,boot", "to power nodes on: collective power NODES on"),
    (",node", "off,poweroff,shutdown", "to power nodes off: collective power NODES shutdown, or off"),
    (",node", "start,stop", "for nodes: collective power NODES on, or shutdown; for the daemon: \
        systemctl $WORD collectived"),
    (",node,os", "install,provision,reinstall,nodeset,rinstall", "to install an OS: collective deploy NODES PROFILE"),
    (",node", "set,edit,update,modify,label,annotate,chdef", "to set attributes: collective attrib NODES NAME=VALUE"),
    (",node", "get,lsdef", "to list nodes: collective node list; to read attributes: collective attrib NODES [NAME]"),
    (",node", "exec,pdsh,xdsh", "to run a command on nodes: collective shell NODES COMMAND"),
    (",node", "history,logs,audit", "for the audit log: collective log; for a node's values: \
        collective attrib history NODE"),
    (",node", "info,describe,inspect", "for a node: collective node show NODE; for the collective: collective status"),
    (",node", "cordon,standby,maintenance", "for a member: collective member drain MEMBER; for nodes: \
        collective reserve NODES --for 2h REASON"),
    ("", "list,ls,nodels", "to list nodes: collective node list; members: collective member list"),
    ("", "add,create,define,new,mkdef", "to add nodes: collective node define NAMES; a member: \
        collective member invite NAME"),
    ("", "remove,rm,rmdef", "to remove nodes: collective node remove NODES; a member: collective member delete MEMBER"),
    ("", "simulate,simulator,simulation,sim", "for your collective: collective what-if; for any design, \
        use the program collective-sim"),
    ("", "search", "to find a node: collective node find TEXT"),
    ("", "apply,load", "to define nodes from a file: collective import FILE"),
    ("", "rollback,revert,redo", "to undo a change: collective undo --change ID; for an image: \
        collective os rollback PROFILE"),
    ("", "unreserve", "to end a reservation: collective release NODES"),
    ("", "secret,secrets,password", "secrets are attributes: collective attrib NODES -p bmcpass; to read one, \
        use --reveal"),
    ("", "version", "for the version: collective --version"),
    ("", "profile,profiles,image,images,osdeploy,copycds", "to list the OS profiles: collective os list; to add one: \
        collective os import, or os add"),
    ("", "user,users,auth", "to list who may do what: collective rights list"),
    ("", "login", "for remote access, set COLLECTIVE_API_TOKEN and use --host; see: collective help environment"),
    ("", "cluster,server,servers,endpoint", "to list the members: collective member list; to check them: \
        collective check"),
    ("", "settings", "to show the configuration: collective config show"),
    ("", "service,services,vip,resource", "services and virtual IPs are attributes: collective attrib NODE \
        collective.service.HOOK=VALUE"),
    ("", "rollout", "a rollout is a command with --at-once or --canary, such as power or deploy; to list them: \
        collective jobs"),
    ("", "chassis,ipmi,ipmitool,bmc", "for the power: collective power NODES [OPERATION]; for the other BMC commands: \
        collective help all"),
    ("", "bootdev,rsetboot", "for the boot device: collective setboot NODES [DEVICE]"),
    ("", "led,locate,rbeacon", "for the identify LED: collective identify NODES on"),
    ("", "sdr,rvitals", "to read the sensors: collective sensors NODES"),
    ("", "fru,rinv", "for the hardware inventory: collective inventory NODES"),
    ("", "sel,reventlog", "for the BMC event log: collective eventlog NODES"),
    ("", "sol,rcons", "for the serial console: collective console NODE"),
    ("", "rspconfig", "for the address of a BMC: collective bmcnetwork NODES; for its password: \
        collective bmcpassword NODES"),
    ("", "rflash", "to update firmware: collective firmware NODES update FILE"),
    (
        "",
        "confluent2hosts,confluent2dnsmasq,confluent2ansible,confluent2xcat,confluent2lxca",
        "to write the inventory for another tool: collective help node export"
    ),
    ("", "nodel2traceroute", "for the switch port of a node: collective node show NODE"),
    (
        "",
        "dir2img,nodereseat,nodestorage,nodelicense,nodersync",
        "this is not built in, but an action can run another tool: collective help actions"
    ),
    (",gen", "completion,bash,zsh,fish", "for shell completion: collective gen completions SHELL"),
    (
        "node,os",
        "ssh,power,console,health,sensors,deploy,attrib,reserve,move",
        "it is a command of its own: collective $WORD NODES"
    ),
    ("action", "run", "to run an action: collective run NODES ACTION"),
    ("node", "status", "for the last known states: collective node list -l; to query the BMCs: collective power NODES"),
    ("group", "show,get,info,set,edit", "for its attributes: collective attrib --group GROUP; for its nodes: \
        collective node list GROUP"),
    (
        "member",
        "stop,kill,shutdown,halt,pause,disable,abort,cancel",
        "to move its nodes away: collective member drain MEMBER; to stop it, run on that server: systemctl stop \
         collectived"
    ),
    ("member", "start,restart", "run on that server: systemctl $WORD collectived"),
    ("member", "replace,rejoin,reinvite", "invite the server under its old name: collective member invite NAME"),
    ("member", "promote,demote", "to change a member's role: collective member role MEMBER ROLE"),
    ("site", "delete,remove,rm", "to remove a site and keep its nodes: collective site end SITE"),
    ("discover", "assign", "to adopt a machine: collective discover adopt ADDRESS --as NODE"),
    ("os", "disable", "remove /etc/collective/conf.d/boot.toml, then: systemctl stop collective-boot"),
    ("config", "set,edit,reload", "edit /etc/collective/collective.toml, then restart collectived"),
    ("power", "restart", "use reboot (clean), reset (immediate) or cycle (off, then on)"),
    ("power", "pdu_on,pdu_off,pdu_status", "the built-in action only uses BMCs; a PDU needs a custom action: \
        collective help actions"),
    ("eventlog,setboot", "list,show,get,status,stat", "to show it, omit $WORD"),
    ("identify", "show,get,status,stat", "the LED can only be set, not read"),
    ("rights grant,rights revoke,token create", "power,reboot", "the right to control power is called switch"),
    ("rights grant,rights revoke,token create", "read,view", "the right to read is called look"),
    (
        "rights grant,rights revoke,token create",
        "write,admin",
        "the right to change nodes is called edit, and all is every right"
    ),
];

/// Options that people try: the commands, the options, and the hint. `*` is any command.
#[rustfmt::skip]
const OPTIONS: &[(&str, &str, &str)] = &[
    ("*", "--json", "for JSON, use -o json"),
    ("*", "--endpoints,--server", "to use other members, name them with --host"),
    ("", "--token,--insecure", "set COLLECTIVE_API_TOKEN and COLLECTIVE_FINGERPRINT; see: collective help environment"),
    ("node define", "--group,--groups,-g", "groups are an attribute: collective node define NAMES groups=GROUP"),
    ("node list,restore,node export", "--group,--groups,-g", "a group is a noderange, so write its name without $WORD"),
    ("attrib", "--unset,--delete,--remove", "to clear an attribute: collective attrib NODES -c NAME"),
    (
        "power,setboot,health,sensors,inventory,firmware,alive,deploy",
        "--all,-a",
        "the noderange for all nodes is `everything`"
    ),
    (
        "power,setboot,health,sensors,inventory,eventlog",
        "-H,-U,-P,-I",
        "name a node, whose attributes bmc, bmcuser and bmcpass are used"
    ),
    ("leave,drain", "--dry-run", "it has no preview; to predict the effect: collective what-if --lose MEMBER"),
    ("reserve", "--cancel,--release", "to end a reservation: collective release NODES"),
    ("log", "-f,--follow", "to follow events as they happen: collective member events -f"),
];

/// Options that mean about the same. A command has one of them, and people try the others.
const OPTION_SYNONYMS: [&str; 11] = [
    "--limit,--lines,--last,--tail,-n,-l",
    "--at-once,--at-a-time,--parallel,--batch,--batch-size",
    "--dry-run,--dryrun,--noop,--preview",
    "--yes,--take,--force,--assume-yes,--no-confirm",
    "--ttl,--expires,--for,--until,--duration",
    "--since,--timeframe",
    "--watch,--follow",
    "--reveal,--secrets,--show",
    "--invitation,--token",
    "--login,--user,-u",
    "--now,--reboot",
];

/// Subcommands that mean about the same, the most fitting first.
const VERB_SYNONYMS: [&str; 6] = [
    "add,create,define,invite,grant,new",
    "remove,delete,revoke,cancel,rm,del",
    // Stopping something must not lead to a command that deletes it.
    "cancel,kill,stop,abort",
    "list,ls",
    "show,list,ls,get,info,describe,inspect,status,log,logs",
    "find,search",
];

/// The subcommand that people leave out before its argument, as in `jobs 4f2a`.
const IMPLIED_VERBS: [(&str, &str); 6] = [
    ("", "node show"),
    ("node", "node show"),
    ("member", "member list"),
    ("jobs", "jobs show"),
    ("discover", "discover scan"),
    ("range", "range expand"),
];

/// Words that people add to a command line that is complete without them.
const FILLERS: &str = "to,as,set,create,save,chassis,node,nodes";

/// Commands after which people put an argument that they do not take there, and the hint.
#[rustfmt::skip]
const EXTRA_ARGUMENTS: &[(&str, &str)] = &[
    ("status,show", "it describes the collective; for a node: collective node show NODE; for a member's view: \
        collective @MEMBER status"),
    ("check", "it checks the collective; for nodes: collective health NODES; for a member's view: \
        collective @MEMBER check"),
    ("events", "for the BMC event log of nodes: collective eventlog NODES; for a member's events: \
        collective @MEMBER events"),
    ("leave", "run it on $WORD itself; if that is gone for good: collective member delete $WORD"),
    ("voters", "to change their number: collective member voters --ideal N"),
    ("move", "the member is an option: collective move NODES --to MEMBER"),
    ("what-if", "members follow --lose, and a site follows --cut, as in: collective what-if --lose mgt1,mgt2"),
    ("group list", "to list the nodes of a group: collective node list $WORD"),
    ("group remove", "this removes whole groups; to take nodes out of one: collective attrib NODES groups^=GROUP"),
    ("backup", "it saves everything: collective backup --secrets FILE; to read a backup: collective restore FILE --dry-run"),
    ("os list", "to show one profile: collective os show $WORD"),
    ("os add", "for a profile directory: collective os add DIR; for an image: collective os import NAME SOURCE"),
];

/// Commands whose usage does not explain a missing argument, and the hint.
#[rustfmt::skip]
const MISSING_ARGUMENTS: &[(&str, &str)] = &[
    ("undo,attrib undo", "name nodes, --group GROUP or --change ID; for recent changes and their IDs: collective log"),
    ("wait", "name a condition, as in: collective wait --quorum"),
    ("health", "name nodes, or everything for all of them; for the collective itself: collective check"),
    ("bmcpassword", "give the nodes, separated by commas, and then either nothing for random passwords, \
        or both USER and PASSWORD"),
    ("reserve", "a reservation needs a duration and a reason, as in: collective reserve n1 --for 2h 'disk repair'"),
    ("attrib", "to read: collective attrib NODES [NAME]; to set: collective attrib NODES NAME=VALUE"),
    ("run", "give the nodes and an action, as in: collective run n1 alive; to list the actions: \
        collective action list"),
    ("recover", "only if quorum is lost for good, name the members that remain, as in --keep mgt1"),
    ("site change", "give the complete new list with either option or both, as in: \
        collective site change SITE --nodes 'n[1-9]'"),
];

/// Commands that take rights, and what people put among these.
#[rustfmt::skip]
const STRAY_RIGHTS: &[(&str, &str)] = &[
    ("rights grant,rights revoke,token create", "if $WORD names nodes, write --nodes $WORD"),
    ("rights check", "if $WORD is a user, write --user $WORD; nodes follow the right"),
];

/// The commands whose operation follows the nodes, with their operations. Those of `power` have a type.
const OPERATIONS: [(&str, &[&str]); 3] = [
    ("setboot", &["default", "network", "hd", "cd", "usb", "http", "setup", "floppy"]),
    ("identify", &["on", "off", "blink"]),
    ("eventlog", &["clear"]),
];

/// Returns whether a list with commas has an entry.
pub(super) fn has(list: &str, word: &str) -> bool {
    list.split(',').any(|entry| entry == word)
}

/// Returns whether a word looks like numbered nodes or members, such as `n1` or `n[1-4]`, and not like a keyword.
pub(super) fn is_numbered_name(word: &str) -> bool {
    word.starts_with(|first: char| first.is_ascii_alphabetic())
        && word.ends_with(|last: char| last.is_ascii_digit() || last == ']')
        && !word.contains(['=', '/'])
}

/// Returns the name of which a word is a prefix or a misspelling. A prefix goes first: `of` means `off`, not `on`.
pub(super) fn resembling<'a>(word: &str, names: &[&'a str]) -> Option<&'a str> {
    // Two letters begin too many names, unless only one more is missing.
    let completes = |name: &&str| name.starts_with(word) && (word.len() > 2 || (word.len(), name.len()) == (2, 3));
    names.iter().copied().find(completes).or_else(|| schema::nearest(word, names.iter().copied()))
}

/// Returns the hint for a word that `command` does not know. At the top level, `command` is empty.
pub(super) fn for_unknown_word(command: &str, word: &str) -> Option<String> {
    let (.., hint) = WORDS.iter().find(|(commands, words, _)| has(commands, command) && has(words, word))?;
    Some(hint.replace("$WORD", word))
}

/// Returns the hint for an option that a command does not have.
pub(super) fn for_unknown_option(command: &str, option: &str) -> Option<String> {
    let is_for_command = |commands: &str| commands == "*" || has(commands, command);
    let (.., hint) = OPTIONS.iter().find(|(commands, tried, _)| is_for_command(commands) && has(tried, option))?;
    Some(hint.replace("$WORD", option))
}

/// Returns the options that mean about the same as this one, with their dashes.
pub(super) fn options_like(option: &str) -> impl Iterator<Item = &'static str> {
    synonyms(&OPTION_SYNONYMS, option)
}

/// Returns the subcommands that mean about the same as this one.
pub(super) fn verbs_like(verb: &str) -> impl Iterator<Item = &'static str> {
    synonyms(&VERB_SYNONYMS, verb)
}

fn synonyms(table: &'static [&'static str], word: &str) -> impl Iterator<Item = &'static str> {
    table.iter().filter(move |row| has(row, word)).flat_map(|row| row.split(','))
}

/// Returns the hint for a name, an ID or an address in the place of a subcommand.
pub(super) fn for_omitted_verb(command: &str, word: &str) -> Option<String> {
    let (_, meant) = IMPLIED_VERBS.iter().find(|(parent, _)| *parent == command)?;
    let is_argument = word.contains(|letter: char| letter.is_ascii_digit());
    is_argument.then(|| format!("did you mean: collective {meant} {}", shell_word(word)))
}

/// Returns whether a word adds nothing to a command line.
pub(super) fn is_filler(word: &str) -> bool {
    has(FILLERS, word)
}

/// Returns the hint for one argument too many.
pub(super) fn for_extra_argument(command: &str, word: &str) -> Option<String> {
    hint_of(EXTRA_ARGUMENTS, command, word)
}

/// Returns the hint for a missing argument.
pub(super) fn for_missing_argument(command: &str) -> Option<String> {
    hint_of(MISSING_ARGUMENTS, command, "")
}

/// Returns whether a word is probably meant as a right, and not as nodes or a user.
pub(super) fn may_be_right(word: &str) -> bool {
    const ACTIVITIES: [&str; 6] = ["power", "console", "shell", "read", "write", "admin"];
    schema::nearest(word, ACTIVITIES).is_some()
}

/// Returns the hint for a word that is no right.
pub(super) fn for_stray_right(command: &str, word: &str) -> Option<String> {
    hint_of(STRAY_RIGHTS, command, word)
}

fn hint_of(table: &[(&str, &str)], command: &str, word: &str) -> Option<String> {
    let (_, hint) = table.iter().find(|(commands, _)| has(commands, command))?;
    Some(hint.replace("$WORD", &shell_word(word)))
}

/// Returns the operations of a hardware command.
pub(super) fn operations_of(command: &str) -> &'static [&'static str] {
    static POWER: LazyLock<Vec<&str>> =
        LazyLock::new(|| PowerCommand::ALL.into_iter().filter_map(PowerCommand::main_word).chain([REBOOT]).collect());
    if command == POWER_ACTION {
        return &POWER;
    }
    OPERATIONS.iter().find(|(name, _)| *name == command).map_or(&[], |(_, words)| words)
}

/// Returns whether a word is an operation of a hardware command, or a synonym of one.
pub(super) fn is_operation(command: &str, word: &str) -> bool {
    operations_of(command).contains(&word)
        || (command == POWER_ACTION && PowerCommand::parse(word) != PowerCommand::Other)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::args::Cli;

    fn find<'a>(root: &'a clap::Command, path: &str) -> &'a clap::Command {
        let found = path.split_whitespace().try_fold(root, |command, name| command.find_subcommand(name));
        found.unwrap_or_else(|| panic!("there is no command `{path}`"))
    }

    #[test]
    fn a_truncated_operation_is_completed_before_it_is_corrected() {
        for (typed, meant) in [("of", Some("off")), ("shut", Some("shutdown")), ("cylce", Some("cycle")), ("re", None)]
        {
            assert_eq!(resembling(typed, operations_of(POWER_ACTION)), meant, "{typed}");
        }
    }

    #[test]
    fn suggestion_tables_list_existing_commands_and_only_invalid_arguments() {
        let root = Cli::command();
        for (commands, words, _) in WORDS {
            for command in commands.split(',').map(|path| find(&root, path)) {
                assert!(words.split(',').all(|word| command.find_subcommand(word).is_none()), "{commands}: {words}");
            }
        }
        let with_arguments =
            EXTRA_ARGUMENTS.iter().chain(MISSING_ARGUMENTS).chain(STRAY_RIGHTS).map(|(commands, _)| commands);
        let implied = IMPLIED_VERBS.iter().map(|(_, meant)| meant);
        let commands = OPTIONS.iter().map(|(commands, ..)| commands).chain(with_arguments).chain(implied);
        for path in commands.flat_map(|commands| commands.split(',')).filter(|path| *path != "*") {
            find(&root, path);
        }
    }
}
