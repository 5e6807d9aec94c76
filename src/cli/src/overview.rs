//! The command lists in the help: the everyday commands on one screen, and all commands grouped by topic.

use std::fmt::Write as _;

/// What `collective help` prints. It fits a terminal of 24 lines and 80 columns, with the prompt after it.
pub(super) const FIRST_SCREEN: &str = "\
Usage: collective [OPTIONS] COMMAND
What is going on
  status           The servers, and what needs you; members, view and quorum are
                   parts of it, check is for Nagios, show for Confluent's users
  log              Who did what, and how it ended; --summary for the next shift
  node find TEXT   The node with this address, serial number or MAC address
Machines (NODES is n1, rack1 or 'n[1-40]')
  power NODES      Show the power, or switch it: on, off, cycle, reset, shutdown
  console NODE     The serial console; --log shows what it printed
  health NODES     What is too hot or has failed; more: sensors, eventlog
  shell NODES CMD  Run a command through ssh; alive only pings
  reserve NODES    Keep others from switching them, until release
Inventory
  attrib NODES     Read and set values; attrib undo takes a change back
  node, group      List, define, import, export and remove them
  backup, restore  Save the database in a file, and bring it back
Servers
  invite, join     Add a server; leave and delete take one out
  drain, undrain   Move the nodes off a server, for maintenance

collective help COMMAND explains one; collective help all lists all commands,
their common options, and topics such as noderange and exit-codes.
";

/// Every command, once, under its heading.
const SUBJECTS: [(&str, &str); 7] = [
    (
        "State of the servers: status says it all, the others a part of it or in another form",
        "status members view quorum check show",
    ),
    ("What happened, and what would", "log jobs events monitor what-if wait ping"),
    (
        "Machines",
        "power console health sensors eventlog inventory firmware setboot identify bmcreset alive shell reserve release run",
    ),
    ("Inventory", "attrib node group range backup restore claim may-deploy"),
    ("Which server manages which node", "managers move rebalance drain undrain"),
    ("Members", "invite invites join leave delete role voters timing rename address recover init gencert"),
    ("Setup and help", "rights action hooks config gen demo help"),
];

/// Returns whether there is a command of this name.
pub(super) fn is_command(word: &str) -> bool {
    SUBJECTS.iter().any(|(_, names)| names.split(' ').any(|name| name == word))
}

/// Returns what `collective help all` prints.
pub(super) fn all(commands: clap::Command) -> String {
    let mut text = "Usage: collective [OPTIONS] [@MEMBER] COMMAND\n".to_owned();
    for (heading, names) in SUBJECTS {
        let _ = writeln!(text, "\n{heading}:");
        for command in names.split(' ').filter_map(|name| commands.find_subcommand(name)) {
            let _ = writeln!(text, "  {:<10}  {}", command.get_name(), command.get_about().unwrap_or_default());
        }
    }
    let options = commands.help_template("{options}{after-help}").render_help();
    format!("{text}\nOptions:\n{}\n", options.to_string().trim_end())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::args::Cli;

    #[test]
    fn every_command_is_under_one_heading() {
        let commands = Cli::command();
        let mut commands: Vec<_> = commands.get_subcommands().map(clap::Command::get_name).collect();
        let mut listed: Vec<_> = SUBJECTS.iter().flat_map(|(_, names)| names.split(' ')).collect();
        commands.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, commands, "a new command belongs into SUBJECTS");
    }

    #[test]
    fn the_first_screen_fits_a_terminal_and_has_only_commands_that_exist() {
        assert!(FIRST_SCREEN.lines().count() < 24);
        for line in FIRST_SCREEN.lines() {
            assert!(line.len() <= 80, "{line}");
            let typed = line.strip_prefix("  ").and_then(|entry| entry.split("  ").next()).unwrap_or_default();
            for words in typed.split(", ").filter(|words| !words.is_empty()) {
                let mut words = words.split(' ').take_while(|word| word.starts_with(char::is_lowercase));
                let found = words.try_fold(Cli::command(), |command, word| command.find_subcommand(word).cloned());
                assert!(found.is_some(), "{line}");
            }
        }
    }
}
