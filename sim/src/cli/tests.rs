//! Tests the refusals of the command line.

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
