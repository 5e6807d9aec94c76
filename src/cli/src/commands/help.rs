//! `collective help`: explains a command, or a topic that concerns several commands.

use clap::Args;
use collective_api::ErrorCode;
use collective_nodes::schema;

use crate::context::{Context, Failure, refuse};
use crate::format::table;
use crate::overview;

#[derive(Debug, Args)]
pub(crate) struct HelpArgs {
    /// A command, or: all, actions, attributes, exit-codes, noderange, expressions, environment, files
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
        "all" => overview::all((cx.command_tree)()),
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
        found = found.find_subcommand_mut(word).ok_or_else(|| {
            let hint = "collective help all; topics: actions, attributes, exit-codes, noderange, expressions, environment, files";
            refuse(ErrorCode::Usage, format!("there is no command or topic {word:?}"), hint)
        })?;
    }
    Ok(found.render_long_help().to_string())
}

/// Lists the attributes with their meanings.
fn attributes() -> String {
    let rows = schema::DEFINITIONS.iter().map(|one| vec![one.name.to_owned(), one.about.to_owned()]).collect();
    format!(
        "Nodes and groups have these attributes, and any of your own as custom.NAME:\n\n{}\n\
         collective attrib n1 location.rack=7 sets one, collective attrib rack1 location.rack reads it.\n",
        table(None, rows)
    )
}

const ACTIONS: &str = "\
An action is a command that runs for a node, on the member that manages it. A file defines it, such as chassis.toml:

  description = \"Shows or switches the power with ipmitool\"
  command = [\"ipmitool\", \"-I\", \"lanplus\", \"-H\", \"{bmc}\", \"-U\", \"admin\", \"-E\", \"chassis\", \"power\", \"{0}\"]
  env = { IPMI_PASSWORD = \"{bmcpass}\" }   # secrets may only stand here
  timeout = \"1m\"                          # 30s if it is left out
  reads = [\"status\"]                      # any other word changes the machine: it asks, heeds reservations, is logged

In braces:

  {node}         the name of the node
  {address}      its net.ipv4_address or net.ipv6_address, or else its name
  {0} {1}        the words after the action's name
  {bmc} {rack}   attributes of the node

  collective action add chassis.toml      gives it to all members; a file in /etc/collective/actions.d counts on one
  collective run rack1 chassis status     runs it on the nodes of rack1
  collective action list                  lists the actions
  collective action show power            prints a definition to start from
";

const EXIT_CODES: &str = "\
  0  ok, or yes
  1  failure, or no
 64  usage: the command line is wrong
 65  bad data: a noderange, attribute or token cannot be read
 69  the daemon does not answer
 70  internal error: a bug, please report it
 75  try again: the member is joining or resyncing
 76  the versions do not work together
 77  permission: this user lacks a right, or may not use the socket or file
 78  the configuration is wrong
104  authentication failed: the token or key is wrong
105  no such member, node, group or attribute
106  no quorum
107  refused, because it could do damage; the hint names the flag that allows it
108  it exists already
109  written, but not known to stay: no majority confirmed it, or another change met it
110  the invitation has expired or was used
124  it took too long
130  interrupted with Ctrl-C

Only `collective check` has the exit codes of Nagios plugins: 0 ok, 1 warning, 2 critical, 3 unknown.
";

pub(crate) const NODERANGE: &str = "\
A noderange selects nodes. It is evaluated strictly from left to right:

  n1                 a node; if no node has this name, the nodes of the group n1
  @rack1             the nodes of a group, even if a node has the same name
  everything         all nodes
  'n[1-40]'          a range; also 'n[1,3-5]', 'n[01-10]' with leading zeros, 'n[1-9:2]' with a step
  n1-n40             the same without brackets
  n1+39              n1 and the next 39
  '~^n1'             names that match a regular expression
  location.rack=7    nodes by an attribute; also != and, with regular expressions, =~ and !~
  'net.*switch=sw1'  any attribute whose name matches the pattern

  A,B                A, and B
  A,-B               A without B
  A@B                the nodes that are in both
  'A,-(B@C)'         parentheses first
  'A>3<6'            skip the first six nodes, then take three; write this last

Put brackets in quotes. Otherwise the shell looks for files first: if one is called n1, n[1-40] becomes n1.

A new name of digits and dashes is a single name: 10-1-12-30. For a range of such names, use brackets: '[101-120]'.

The members of a group can be defined by a noderange: collective group define dyn 'noderange=rack1@compute'.

collective range expand EXPR lists the nodes of a noderange, collective range count EXPR counts them.
";

const EXPRESSIONS: &str = "\
The value of an attribute can be calculated for each node. The text in braces is an expression:

  {node}                the name of the node
  {n1} {n2} {n0}        the first number in its name, the second, the last
  {location.rack}       another attribute
  {(n1-1)/42+1}         whole numbers with + - * / % << >> & ^ | and parentheses
  {n1.block_number(42)} the number of its block of 42; block_offset(42): its position in the block
  {node[0:2]}           characters, counted from 0; negative numbers count from the end
  {node.upper()}        also lower() and replace('a','b')
  {n1:02d} {n1:x}       formats, as in Python
  {{ }}                 the braces themselves

  collective attrib --group rack1 'bmc=10.0.1.{n1+100}'

It is calculated whenever it is read. collective attrib NODE -b shows the expression behind a value.
";

pub(crate) const ENVIRONMENT: &str = "\
A flag overrides its variable, a variable overrides the configuration files, and these override the default.

  COLLECTIVE_SOCKET    the daemon's socket, as --socket
  COLLECTIVE_OUTPUT    table, wide, json, jsonl, names or fold, as --output
  COLLECTIVE_COLOR     auto, always or never, as --color
  NO_COLOR             if not empty, no colour, unless a flag or COLLECTIVE_COLOR is set
  COLLECTIVE_TIMEOUT   such as 5s, as --timeout
  COLLECTIVE_TOKEN     the token for join, as -i
  COLLECTIVE_CONFIG    the configuration file
  SUDO_USER            for root: the person whom the log names, and who owns a reservation

The keys of the configuration, for the daemon: COLLECTIVE_NAME, _LISTEN, _ADVERTISE, _SEEDS, _STATE_DIR,
_RUNTIME_DIR, _HTTP, _PROFILE, _TOKEN_FILE, _HOOKS_DIR, _ACTIONS_DIR, _LOG, _IDEAL_VOTERS, _VOLUNTEER.
";

pub(crate) const FILES: &str = "\
  /etc/collective/collective.toml  the configuration; optional
  /etc/collective/conf.d/*.toml    more configuration files, read in the order of their names; later ones win
  /etc/collective/hooks.d          hooks: programs that run when an event happens
  /etc/collective/actions.d        actions: commands that are run on nodes
  /var/lib/collective              the state: key, roster, log, documents; mode 0700
  /run/collective/admin.sock       the local API, all requests; root and the group `collective`
  /run/collective/users.sock       the local API, what `collective rights` allows; everybody
  /run/collective/status.sock      the local API, only reading; everybody
";
