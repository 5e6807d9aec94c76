//! Snapshots of all help texts, in `help/`. `SNAPSHOTS=overwrite cargo test -p collective-cli` updates them.

use std::collections::BTreeMap;
use std::path::Path;

use clap::{Args, Command, CommandFactory, Subcommand};
use collective_config::DaemonArgs;
use snapbox::data::DataFormat;
use snapbox::{Data, assert_data_eq};

use super::Call;
use crate::args::Cli;
use crate::commands::GROUPS;
use crate::commands::member::MemberCommand;
use crate::overview;

/// A fixed width, so that the snapshots do not depend on the terminal.
const WIDTH: usize = 100;
const TOPICS: [&str; 7] = ["actions", "attributes", "environment", "exit-codes", "expressions", "files", "noderange"];

/// Returns the help of a command and of its subcommands. The global options are only in the snapshot `all`.
fn help_of(command: Command) -> String {
    let mut command = command.term_width(WIDTH);
    let mut text = command.render_long_help().to_string();
    for subcommand in command.get_subcommands().filter(|subcommand| subcommand.get_name() != "help") {
        let name = format!("{} {}", command.get_bin_name().unwrap_or_default(), subcommand.get_name());
        text += &format!("\n---\n\n{}", help_of(subcommand.clone().bin_name(name)));
    }
    text
}

/// Returns every help text, by the name of its snapshot.
fn help_texts() -> BTreeMap<String, String> {
    let mut texts = BTreeMap::from([
        ("overview.txt".to_owned(), Call::new("collective help").run().out),
        ("all.txt".to_owned(), overview::all(Cli::command().term_width(WIDTH), GROUPS)),
        ("collectived.txt".to_owned(), help_of(DaemonArgs::augment_args(Command::new("collectived")).about(None))),
    ]);
    for topic in TOPICS {
        texts.insert(format!("topic-{topic}.txt"), Call::new("collective help").with(topic).run().out);
    }
    // The short spellings of the member commands have the help of the long ones.
    for command in Cli::command().get_subcommands().filter(|it| !MemberCommand::has_subcommand(it.get_name())) {
        let name = command.get_name();
        texts.insert(format!("{name}.txt"), help_of(command.clone().bin_name(format!("collective {name}"))));
    }
    texts
}

#[test]
fn every_help_text_matches_its_snapshot() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/tests/help");
    let texts = help_texts();
    for (file, text) in &texts {
        let text: String = text.lines().map(|line| format!("{}\n", line.trim_end())).collect();
        assert_data_eq!(text, Data::read_from(&directory.join(file), Some(DataFormat::Text)).raw());
    }
    for entry in std::fs::read_dir(&directory).expect("the snapshots exist") {
        let file = entry.expect("a readable directory").file_name().to_string_lossy().into_owned();
        assert!(texts.contains_key(&file), "delete the unused snapshot {file}");
    }
}

#[test]
fn every_example_parses_and_is_in_the_help_of_its_commands() {
    let mut parser = Cli::command();
    for paragraph in include_str!("../examples.txt").trim_end().split("\n\n") {
        let (names, lines) = paragraph.split_once('\n').expect("examples");
        for name in names.split(',') {
            let command = name.split(' ').try_fold(&parser, |command, word| command.find_subcommand(word)).expect(name);
            assert!(command.get_after_long_help().expect(name).to_string().ends_with(lines), "{name}");
        }
        for line in lines.lines() {
            let (typed, _) = line.trim().split_once("   ").expect("a description");
            let words = typed.split(' ').filter(|word| !word.starts_with('@')).map(|word| word.trim_matches('\''));
            parser.try_get_matches_from_mut(words).expect(line);
        }
    }
}

#[test]
fn the_man_page_of_each_everyday_command_has_examples() {
    let directory = tempfile::tempdir().expect("a directory");
    assert_eq!(Call::new("collective gen man").with(&directory.path().to_string_lossy()).run().code, 0);
    let entries = overview::FIRST_SCREEN.lines().filter_map(|line| line.strip_prefix("  ")?.split("  ").next());
    let names = entries.flat_map(|entry| entry.split([',', ' '])).filter(|word| word.starts_with(char::is_lowercase));
    for name in names.chain(["undo", "monitor", "restore", "node-define"]) {
        let page = std::fs::read_to_string(directory.path().join(format!("collective-{name}.1"))).expect(name);
        assert!(page.split_once(".SH EXAMPLES\n").expect(name).1.contains("\ncollective "), "{name}");
    }
}
