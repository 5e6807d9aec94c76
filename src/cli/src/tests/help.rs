//! Snapshots of all help texts, in `help/`. `SNAPSHOTS=overwrite cargo test -p collective-cli` updates them.

use std::collections::BTreeMap;
use std::path::Path;

use clap::{Args, Command, CommandFactory, Subcommand};
use collective_config::DaemonArgs;
use snapbox::data::DataFormat;
use snapbox::{Data, assert_data_eq};

use super::Call;
use crate::args::Cli;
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
        ("all.txt".to_owned(), overview::all(Cli::command().term_width(WIDTH))),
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
