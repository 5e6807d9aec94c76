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

/// Commands that `help all` presents together.
pub(crate) struct Group {
    pub(crate) listing: Listing,
    pub(crate) names: &'static [&'static str],
}

/// How `help all` presents a group of commands.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listing {
    /// With their summaries, under this heading.
    Under(&'static str),
    /// Only by name, because they are for scripts and packages. The help of a related command points to each.
    ByName,
    /// Not at all, because they are short spellings of other commands, or internal.
    Omitted,
}

/// Returns whether `help all` describes a command.
fn is_described(name: &str, groups: &[Group]) -> bool {
    groups.iter().any(|group| matches!(group.listing, Listing::Under(_)) && group.names.contains(&name))
}

/// Hides the commands that `help all` does not describe, for the other lists: completion and the main man page.
pub(super) fn hide_unlisted(commands: clap::Command, groups: &[Group]) -> clap::Command {
    commands.mut_subcommands(|command| {
        let is_hidden = !is_described(command.get_name(), groups);
        command.hide(is_hidden)
    })
}

/// Returns what `collective help all` prints.
pub(super) fn all(commands: clap::Command, groups: &[Group]) -> String {
    let mut text = "Usage: collective [OPTIONS] [@MEMBER] COMMAND\n".to_owned();
    for Group { listing, names } in groups {
        match listing {
            Listing::Under(heading) => {
                let _ = writeln!(text, "\n{heading}:");
                for command in names.iter().filter_map(|name| commands.find_subcommand(name)) {
                    let _ = writeln!(text, "  {:<11}  {}", command.get_name(), command.get_about().unwrap_or_default());
                }
            }
            Listing::ByName => {
                let _ = writeln!(text, "\nFor scripts and packages: {}", names.join(", "));
            }
            Listing::Omitted => {}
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
    use crate::commands::GROUPS;

    #[test]
    fn the_help_of_a_listed_command_points_to_each_specialized_one() {
        let commands = Cli::command();
        let described = commands.get_subcommands().filter(|command| is_described(command.get_name(), GROUPS));
        let notes = described.filter_map(clap::Command::get_after_help);
        let notes: String = notes.map(ToString::to_string).collect();
        for name in GROUPS.iter().filter(|group| group.listing == Listing::ByName).flat_map(|group| group.names) {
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
