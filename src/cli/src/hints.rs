//! Adjusts the commands suggested in hints and notes so that they work when pasted: shell quoting, and `--socket` or
//! `--host`. A refusal or a note says itself whether its commands are for another host; they then stay as they are.

pub(super) use collective_api::text::{quoted, shell_word};

const PROGRAM: &str = "collective ";
/// The strings that may precede a command in a hint.
const BEFORE: [&str; 6] = [": ", "; ", ", ", "`", "then ", "or "];
/// The commands that use no socket.
const WITHOUT_DAEMON: [&str; 5] = ["help", "config", "gen", "demo", "recover"];

/// Adds the option that selects the daemon to the commands in a text.
pub(super) fn with_option(text: &str, option: Option<&(&str, String)>, is_command: impl Fn(&str) -> bool) -> String {
    // A hint that repeats the user's command line already has the option.
    let is_missing = |(name, value): &&(&str, String)| !text.contains(if *name == "--socket" { value } else { *name });
    let Some((name, value)) = option.filter(is_missing) else { return text.to_owned() };
    let mut found = text.to_owned();
    for (at, _) in text.rmatch_indices(PROGRAM) {
        let (before, after) = (&text[..at], &text[at + PROGRAM.len()..]);
        let mut words = after.split([' ', ';', ',', '`']).skip_while(|word| word.starts_with('@'));
        let command = words.next().unwrap_or_default();
        let last_word = if command == "member" { words.next().unwrap_or_default() } else { command };
        let begins = before.trim_end() == "" || BEFORE.iter().any(|mark| before.ends_with(mark));
        if begins && !WITHOUT_DAEMON.contains(&last_word) && is_command(command) {
            found.insert_str(at + PROGRAM.len(), &format!("{name} {} ", shell_word(value)));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use clap::Subcommand;

    use super::*;
    use crate::commands::Command;

    #[test]
    fn commands_for_this_server_get_the_socket_that_was_named() {
        let option = ("--socket", "/a b/s".to_owned());
        for text in [
            "collective %status; or wait longer",
            "collective %member delete mgt3, or collective member recover --keep mgt1",
            "on 2 of 4 nodes it is not known how it ended; what happened: collective %log n1",
            "look with `collective %status`, then: collective %@mgt2 events",
            "to power nodes on: collective %power NODES on",
            "this collective status is old: collective help noderange; collective is a word",
            "again: collective power n1 off -s '/a b/s'",
        ] {
            let bare = text.replace('%', "");
            assert_eq!(
                with_option(&bare, Some(&option), Command::has_subcommand),
                text.replace('%', "--socket '/a b/s' ")
            );
            assert_eq!(with_option(&bare, None, Command::has_subcommand), bare);
        }
        let hosts = ("--host", "mgt1".to_owned());
        let hint = with_option("collective drain mgt1", Some(&hosts), Command::has_subcommand);
        assert_eq!(hint, "collective --host mgt1 drain mgt1");
    }
}
