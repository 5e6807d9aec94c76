//! Generates the man pages that do not come from the command tree: `bmc`, the configuration (section 5) and noderanges
//! (section 7).

use std::fmt::Write;

use collective_config::EXAMPLE;

/// Creates the man page of the configuration; `files` and `environment` are the topics with those names.
pub(super) fn configuration(files: &str, environment: &str) -> String {
    let mut page = title("collective.toml", 5, "configuration file of collectived");
    for (number, paragraph) in EXAMPLE.split("\n\n").enumerate() {
        let (comments, keys): (Vec<_>, Vec<_>) =
            paragraph.lines().partition(|line| *line == "#" || line.starts_with("# "));
        let text: Vec<_> = comments.iter().map(|line| line.trim_start_matches('#').trim_start()).collect();
        if number == 0 {
            page += ".SH DESCRIPTION\n";
        }
        for key in keys {
            let (key, value) = key.trim_start_matches('#').split_once(" = ").unwrap_or((key, ""));
            let _ = writeln!(page, ".TP\n\\fB{}\\fR = {}", plain(key), plain(value));
        }
        for line in text {
            page += &if line.is_empty() { ".PP\n".to_owned() } else { plain(line) + "\n" };
        }
        if number == 0 {
            page += ".SH KEYS\n";
        }
    }
    page += &verbatim("FILES", files);
    page += &verbatim("ENVIRONMENT", environment);
    page + ".SH SEE ALSO\n\\fBcollectived\\fR(8), \\fBcollective\\fR(1)\n"
}

/// Creates the man page of noderanges from the topic with that name.
pub(super) fn noderange(topic: &str) -> String {
    let page = title("noderange", 7, "syntax for selecting nodes in collective commands");
    page + &verbatim("DESCRIPTION", topic) + ".SH SEE ALSO\n\\fBcollective\\fR(1)\n"
}

/// Creates the man page of the program `bmc`.
pub(super) fn bmc() -> String {
    let mut page =
        title("bmc", 1, "control the baseboard management controller (BMC) of one node over IPMI or Redfish");
    for section in include_str!("bmc.txt").split("# ").skip(1) {
        let (heading, text) = section.split_once('\n').unwrap_or((section, ""));
        page += &verbatim(heading, text);
    }
    page + ".SH SEE ALSO\n\\fBcollective\\fR(1), \\fBcollectived\\fR(8)\n"
}

fn title(name: &str, section: u8, about: &str) -> String {
    let version = env!("CARGO_PKG_VERSION");
    format!(".TH {name} {section} \"\" \"collective {version}\"\n.SH NAME\n{} \\- {}\n", plain(name), plain(about))
}

/// Creates a section that keeps the lines of a text unchanged.
pub(super) fn verbatim(heading: &str, text: &str) -> String {
    let lines: Vec<_> = text.trim_end().lines().map(plain).collect();
    format!(".SH {heading}\n.nf\n{}\n.fi\n", lines.join("\n"))
}

/// Escapes the characters that troff would interpret.
fn plain(text: &str) -> String {
    let text = text.replace('\\', "\\e").replace('-', "\\-");
    if text.starts_with(['.', '\'']) { format!("\\&{text}") } else { text }
}

#[cfg(test)]
mod tests {
    use collective_config::{Config, KEYS, Overrides};

    use super::*;

    #[test]
    fn the_example_explains_every_key_and_is_valid() {
        let of_key = |line: &str| line.strip_prefix('#').filter(|line| !line.starts_with(' ')).map(str::to_owned);
        let settings: Vec<_> = EXAMPLE.lines().filter_map(of_key).filter(|line| !line.is_empty()).collect();
        for key in KEYS {
            assert!(settings.iter().any(|line| line.starts_with(&format!("{key} = "))), "{key}");
        }
        let folder = tempfile::tempdir().expect("writable");
        let load = |text: &str| {
            let file = folder.path().join("collective.toml");
            std::fs::write(&file, text).expect("writable");
            Config::load(Some(&file), Overrides::default()).expect("valid").0
        };
        let (none, all) = (load(EXAMPLE), load(&settings.join("\n")));
        assert_eq!(none, load(""), "as shipped it changes nothing");
        let shown =
            |config: &Config| (config.listen.clone(), config.log.clone(), config.state_dir.clone(), config.profile);
        assert_eq!(shown(&all), shown(&none), "what it shows is what holds");
    }

    #[test]
    fn troff_control_characters_are_escaped_in_man_pages() {
        let page = noderange("n1,-n2\n.x \\n\n");
        assert!(page.contains("\nn1,\\-n2\n\\&.x \\en\n"), "{page}");
    }
}
