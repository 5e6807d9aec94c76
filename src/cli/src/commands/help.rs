//! `collective help`: explains a command, or a topic that concerns several commands.

use clap::Args;
use collective_api::ErrorCode;
use collective_nodes::schema;

use super::GROUPS;
use crate::context::{Context, Failure, refuse};
use crate::format::table;
use crate::{overview, suggestions};

const TOPICS: [&str; 7] = ["actions", "attributes", "exit-codes", "noderange", "expressions", "environment", "files"];

#[derive(Debug, Args)]
pub(crate) struct HelpArgs {
    /// A command, or a topic: all, actions, attributes, exit-codes, noderange, expressions, environment, files
    #[arg(value_name = "COMMAND|TOPIC")]
    pub(super) words: Vec<String>,
}

/// Prints help.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: &HelpArgs) -> Result<u8, Failure> {
    let words = args.words.as_slice();
    let topic = match words {
        [topic] => topic.as_str(),
        _ => "",
    };
    let text = match topic {
        _ if words.is_empty() => overview::FIRST_SCREEN.to_owned(),
        "all" => overview::all((cx.command_tree)(), GROUPS),
        "exit-codes" => EXIT_CODES.to_owned(),
        "actions" => ACTIONS.to_owned(),
        "attributes" => attributes(),
        "noderange" => NODERANGE.to_owned(),
        "expressions" => EXPRESSIONS.to_owned(),
        "environment" => ENVIRONMENT.to_owned(),
        "files" => FILES.to_owned(),
        _ => command_help((cx.command_tree)(), words)?,
    };
    cx.print_text(&text)?;
    Ok(0)
}

/// Returns the long help of a command.
fn command_help(mut command: clap::Command, words: &[String]) -> Result<String, Failure> {
    command.build();
    let mut found = &mut command;
    for word in words {
        let unknown = unknown_word(found, word);
        found = found.find_subcommand_mut(word).ok_or(unknown)?;
    }
    Ok(found.render_long_help().to_string())
}

/// Refuses a word that is neither a subcommand of `command` nor a topic.
fn unknown_word(command: &clap::Command, word: &str) -> Failure {
    let known = command.get_subcommands().map(clap::Command::get_name).chain(TOPICS);
    let hint = suggestions::for_unknown_word("", word).unwrap_or_else(|| match schema::nearest(word, known) {
        Some(meant) => format!("did you mean {meant}?"),
        None => format!("list the commands: collective help all; topics: {}", TOPICS.join(", ")),
    });
    refuse(ErrorCode::Usage, format!("unknown command or help topic {word:?}"), hint)
}

/// Lists the attributes with their meanings.
fn attributes() -> String {
    let row =
        |one: &schema::Definition| vec![one.name.to_owned(), one.effect().word().to_owned(), one.about.to_owned()];
    let rows = schema::DEFINITIONS.iter().map(row).collect();
    let effects = schema::Effect::ALL.iter().map(|effect| vec![effect.word().to_owned(), effect.about().to_owned()]);
    format!(
        "Nodes and groups have the following attributes. Custom attributes are named custom.NAME.\n\n{}\nThe second \
         column is the effect. Your own templates and actions can read an attribute whatever its effect.\n\n{}\nTo set \
         an attribute: collective attrib n1 location.rack=7\nTo read it: collective attrib rack1 location.rack\n",
        table(None, rows),
        table(None, effects.collect())
    )
}

const ACTIONS: &str = "\
An action is a command that a node's manager runs for that node. It is defined in a file, such as chassis.toml:

  description = \"Shows or controls the power with ipmitool\"
  command = [\"ipmitool\", \"-I\", \"lanplus\", \"-H\", \"{bmc}\", \"-U\", \"admin\", \"-E\", \"chassis\", \"power\", \
  \"{0}\"]
  env = { IPMI_PASSWORD = \"{bmcpass}\" }   # secrets are only allowed in env
  timeout = \"1m\"                          # default: 30s
  reads = [\"status\"]                      # read-only arguments; others are confirmed, audited and respect \
  reservations

Placeholders:

  {node}         the node name
  {address}      the node's login address, or else its name
  {0} {1}        the arguments after the action name
  {bmc} {rack}   attributes of the node

  collective action add chassis.toml      shares it with all members; files in /etc/collective/actions.d are local
  collective run rack1 chassis status     runs it on the nodes of rack1
  collective action list                  lists the actions
  collective action show power            prints a definition to use as a starting point
";

const EXIT_CODES: &str = "  0  success, or yes
  1  failure, or no
 64  invalid command line
 65  invalid data: a noderange, attribute or token cannot be parsed
 69  the daemon is not reachable
 70  internal error; please report this bug
 75  temporary failure, such as a member that is joining or resyncing; try again
 76  incompatible versions
 77  permission denied: the user lacks a right, or cannot access the socket or file
 78  invalid configuration
104  authentication failed: invalid token or key
105  member, node, group or attribute not found
106  no quorum
107  the operation needs confirmation; the hint names the flag that allows it
108  already exists
109  outcome unknown: a majority did not confirm the write, or it conflicted with another change
110  the invitation has expired or was already used
111  `attrib --if`, `attrib undo` or `jobs` found another state and changed nothing, or a batch was skipped
124  timed out
130  interrupted with Ctrl-C

`check` and `health` use the exit codes of Nagios plugins instead: 0 OK, 1 warning, 2 critical, 3 unknown.
";

pub(crate) const NODERANGE: &str = "\
A noderange selects nodes. It is evaluated strictly from left to right:

  n1                 the node n1 or, if there is no such node, the nodes of the group n1
  @rack1             the nodes of a group, even if a node has the same name
  everything         all nodes
  'n[1-40]'          a range; also 'n[1,3-5]', 'n[01-10]' with leading zeros, 'n[1-9:2]' with a step
  n1-n40             the same range without brackets
  n1+39              n1 and the next 39 nodes
  '~^n1'             names that match a regular expression
  location.rack=7    nodes with an attribute value; also != and, for regular expressions, =~ and !~
  'net.*switch=sw1'  the same for any attribute whose name matches the pattern

  A,B                union: the nodes in A or B
  A,-B               difference: the nodes in A but not in B
  A@B                intersection: the nodes in both A and B
  'A,-(B@C)'         parentheses are evaluated first
  'A>3<6'            skip the first six nodes, then take three; this must come last

Quote noderanges that contain brackets. Otherwise the shell expands n[1-40] to n1 if a file named n1 exists.

A new name that consists of digits and dashes, such as 10-1-12-30, is a single name. For a range, use '[101-120]'.

A dynamic group is defined by a noderange: collective group define dyn 'noderange=rack1@compute'.

collective range expand EXPR lists the nodes in a noderange, and collective range count EXPR counts them.
";

const EXPRESSIONS: &str = "\
The value of an attribute can be computed for each node. Text in braces is an expression:

  {node}                the node name
  {n1} {n2} {n0}        the first, second and last number in the node name
  {location.rack}       another attribute
  {(n1-1)/42+1}         integer arithmetic with + - * / % << >> & ^ | and parentheses
  {n1.block_number(42)} the number of its block of 42; block_offset(42) is its position in that block
  {node[0:2]}           a substring, indexed from 0; negative indices count from the end
  {node.upper()}        also lower() and replace('a','b')
  {n1:02d} {n1:x}       format specifications, as in Python
  {{ }}                 literal braces

  collective attrib --group rack1 'bmc=10.0.1.{n1+100}'

Expressions are evaluated on every read. collective attrib NODE -b shows the expression behind a value.
";

pub(crate) const ENVIRONMENT: &str = "\
Flags override environment variables, which override configuration files, which override the defaults.

  COLLECTIVE_SOCKET    the daemon's socket (--socket)
  COLLECTIVE_HOST      members on other hosts (--host), unless COLLECTIVE_SOCKET is set
  COLLECTIVE_OUTPUT    table, wide, json, jsonl, names or fold (--output)
  COLLECTIVE_COLOR     auto, always or never (--color)
  NO_COLOR             disables colour if not empty, unless --color or COLLECTIVE_COLOR is set
  COLLECTIVE_TIMEOUT   a duration such as 5s (--timeout)
  COLLECTIVE_TOKEN     the invitation token for join (-i)
  COLLECTIVE_CONFIG    the configuration file
  COLLECTIVE_ACCEPT_EXCLUSIONS
                       if 1, change nodes even if an exclusion looks mistyped (--yes)
  SUDO_USER            when run as root: the user recorded in the audit log and in reservations
  DOAS_USER            the same; without either, it is the user who logged in

For the HTTPS API:

  COLLECTIVE_API_TOKEN       the API token
  COLLECTIVE_API_TOKEN_FILE  a file that contains it
  COLLECTIVE_FINGERPRINT     the SHA-256 fingerprints of the members' certificates, comma-separated
  COLLECTIVE_CA_FILE         certificate authorities in PEM format; without either, those of the system

The daemon also reads its configuration keys from COLLECTIVE_NAME, _LISTEN, _ADVERTISE, _SEEDS, _STATE_DIR,
_RUNTIME_DIR, _HTTP, _HTTPS, _PROFILE, _TOKEN_FILE, _HOOKS_DIR, _ACTIONS_DIR, _LOG, _IDEAL_VOTERS and _VOLUNTEER.
";

pub(crate) const FILES: &str = "  /etc/collective/collective.toml  configuration file (optional)
  /etc/collective/conf.d/*.toml    additional configuration, read in name order; later files take precedence
  /etc/collective/hooks.d          hooks: programs that run on events
  /etc/collective/actions.d        actions: commands that run for nodes
  /var/lib/collective              state directory: key, member list, audit log and database; mode 0700
  /run/collective/admin.sock       local API with full access, for root and the group `collective`
  /run/collective/users.sock       local API for all users, limited by `collective rights`
  /run/collective/status.sock      read-only local API for all users
  ~/.config/collective/client.toml defaults for --host: hosts, fingerprints, ca_file and token_file
";
