//! The command lists in the help: the everyday commands on one screen, and all commands grouped by topic.

use std::fmt::Write as _;

/// What `collective help` prints. It fits a terminal of 24 lines and 80 columns, with the prompt after it.
pub(super) const FIRST_SCREEN: &str = "\
Usage: collective [OPTIONS] COMMAND
Status
  status           Show quorum, members and alerts; check is for Nagios
  log              Show the audit log; --summary for a shift handover
Node control (NODES is n1, rack1 or 'n[1-40]')
  power NODES      Show or control the power: on, off, cycle, reset, shutdown
  console NODE     Open the serial console; --log shows recorded output
  health NODES     Show hardware health; see also sensors, eventlog and monitor
  shell NODES CMD  Run a command over SSH; alive only pings
Provisioning
  discover         Find new machines and BMCs, and adopt them as nodes
  os, deploy       Add OS images and profiles, and boot or install nodes
Inventory
  attrib NODES     Read and set attributes; undo reverts a change
  node, group      List, find, define, export and remove nodes and groups
  import, backup   Import an inventory file; back up the database
Members
  invite, join     Add a member; leave and delete remove one; see also site
  drain, undrain   Take a member out of service for maintenance, and back in

Run collective help COMMAND for details. collective help all lists all commands,
the global options, and topics such as noderange and exit-codes.
";

/// Every command, once, under its heading.
const SUBJECTS: [(&str, &str); 8] = [
    ("Status of the collective", "status members view quorum check show"),
    ("Logs, monitoring and diagnostics", "log jobs events monitor what-if wait ping"),
    (
        "Node control",
        "power console health sensors eventlog inventory firmware setboot identify media bmcreset bmcpassword alive shell reserve release run",
    ),
    ("Discovery and OS deployment", "discover deploy os"),
    ("Inventory", "attrib node group import undo range backup restore claim may-deploy"),
    ("Node placement and maintenance", "managers move rebalance drain undrain"),
    ("Members", "invite invites join leave delete role voters timing site rename address recover init gencert"),
    ("Setup and help", "rights token action hooks config gen demo help"),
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
            let _ = writeln!(text, "  {:<11}  {}", command.get_name(), command.get_about().unwrap_or_default());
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
        let mut commands: Vec<_> =
            commands.get_subcommands().filter(|it| !it.is_hide_set()).map(clap::Command::get_name).collect();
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
