//! The command lists in the help: the everyday commands on one screen, and all commands grouped by topic.

use std::fmt::Write as _;

/// The output of `collective help`. It fits a terminal of 24 lines and 80 columns, with the prompt after it.
pub(super) const FIRST_SCREEN: &str = "\
Usage: collective [OPTIONS] COMMAND
Status
  status           Show quorum, members and alerts; check is for Nagios
  log, jobs        Show the audit log; follow, pause and retry rollouts
Node control (NODES is n1, rack1 or 'n[1-40]')
  power NODES      Show or control the power: on, off, reboot, reset, cycle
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
  member           List, invite, join, drain, rename and delete members
  site             Keep a branch site working during a network partition
  what-if          Predict outages; collective-sim simulates any design

Run collective help COMMAND for details. collective help all lists all commands,
the global options, and topics such as noderange and exit-codes.
";

/// The commands that `help all` describes, under their headings.
const SUBJECTS: [(&str, &str); 7] = [
    ("Status and logs", "status check log jobs monitor wait"),
    (
        "Node control",
        "power console health sensors eventlog inventory bios firmware setboot identify media bmcreset bmcpassword \
         alive shell ssh reserve release run",
    ),
    ("Discovery and OS deployment", "discover deploy os"),
    ("Inventory", "attrib node group import undo backup restore"),
    ("Members", "member site what-if"),
    ("Node placement", "managers move rebalance"),
    ("Setup and help", "rights token action hooks config demo help"),
];

/// The commands for scripts and packages, which `help all` only names. The help of a related command points to each.
const SPECIALIZED: &str = "show range claim may-deploy gen";

/// The short spellings of the subcommands of `member`.
const MEMBER_SHORTCUTS: &str = "members invite invites join leave delete drain undrain rename address role voters \
                                timing retention quorum view ping events recover init gencert";

fn listed() -> impl Iterator<Item = &'static str> {
    SUBJECTS.into_iter().flat_map(|(_, names)| names.split(' '))
}

fn unlisted() -> impl Iterator<Item = &'static str> {
    SPECIALIZED.split(' ').chain(MEMBER_SHORTCUTS.split(' '))
}

/// Returns whether there is a command of this name.
pub(super) fn is_command(word: &str) -> bool {
    listed().chain(unlisted()).any(|name| name == word)
}

/// Hides the commands that `help all` does not describe, for the other lists: completion and the main man page.
pub(super) fn hide_unlisted(commands: clap::Command) -> clap::Command {
    unlisted().fold(commands, |commands, name| commands.mut_subcommand(name, |command| command.hide(true)))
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
    let _ = writeln!(text, "\nFor scripts and packages: {}", SPECIALIZED.replace(' ', ", "));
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
        let mut listed: Vec<_> = listed().chain(unlisted()).collect();
        commands.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, commands, "a new command belongs into SUBJECTS");
    }

    #[test]
    fn the_help_of_a_listed_command_points_to_each_specialized_one() {
        let commands = Cli::command();
        let notes = listed().filter_map(|name| commands.find_subcommand(name)?.get_after_help());
        let notes: String = notes.map(ToString::to_string).collect();
        for name in SPECIALIZED.split(' ') {
            assert!(notes.contains(&format!("collective {name}")) || notes.contains(&format!("help {name}")), "{name}");
        }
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
