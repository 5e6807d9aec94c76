//! Tests the help and the refusals of the command line.

use super::*;

#[test]
fn a_level_refuses_what_it_cannot_do() {
    for (line, expected) in [
        ("run missing --level quic -o html", "only text and JSON"),
        ("run missing --level quic --until 1s", "does not support --until"),
        ("run missing --level quic -o json", "no scenario"),
        ("run missing -o html --until 1s", "no scenario"),
        ("run crowded-host --level quic", "level quic does not support"),
        ("sweep missing --level netns --seeds 0..2", "real time"),
        ("replay missing --level netns --seed 1", "real time"),
    ] {
        let args = Args::try_parse_from(format!("collective-sim {line}").split(' ')).expect(line);
        let refusal = carry_out(args.command).expect_err(line).to_string();
        assert!(refusal.contains(expected), "{line}: {refusal}");
    }
}

#[test]
fn a_description_is_the_file_of_its_scenario() {
    let described = describe("bridge").expect("it is in the library");
    assert_eq!(Scenario::parse(&described).ok(), scenario::find("bridge").ok());
}

#[test]
fn the_help_begins_with_the_commands_for_users_and_the_man_page_has_their_options() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../src/cli/src/commands/gen/collective-sim.1");
    let page = std::fs::read_to_string(path).expect("the man page").replace("\\-", "-");
    let mut command = command_line();
    let listed: Vec<_> = command.get_subcommands().filter(|command| !command.is_hide_set()).collect();
    assert!(listed.iter().map(|command| command.get_name()).eq(FOR_USERS));
    let options = listed.iter().flat_map(|command| command.get_arguments()).filter(|option| !option.is_hide_set());
    for option in options.filter_map(clap::Arg::get_long) {
        assert!(page.contains(&format!("--{option}")), "the man page lacks --{option}");
    }
    assert!(command.render_help().to_string().contains("for contributors:\n  replay"));
}
