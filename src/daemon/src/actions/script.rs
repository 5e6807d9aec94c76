//! Builds the interpreter command for an inline script in an action definition or a shared hook. The script is passed
//! as an argument, so it needs no file.

/// Returns the program for a script, and the arguments before those of the action. `name` is what the script is called.
///
/// # Errors
/// Why the script cannot run, as a message for its author.
pub(super) fn command(name: &str, script: &str) -> Result<(String, Vec<String>), String> {
    // A definition often begins the text on a line of its own.
    let script = script.trim_start_matches(['\n', '\r']);
    let first = script.lines().next().and_then(|line| line.strip_prefix("#!"));
    let first = first.ok_or("must start with a shebang, such as #!/bin/sh")?;
    let mut words = first.split_whitespace().map(str::to_owned);
    let mut program = words.next().ok_or("has a shebang without a program")?;
    if program.ends_with("/env") {
        program = words.find(|word| word != "-S").ok_or("has a shebang without a program")?;
    }
    let interpreter = program.rsplit('/').next().unwrap_or_default().trim_end_matches(|c: char| !c.is_alphabetic());
    let (option, before): (_, &[&str]) = match interpreter {
        "sh" | "bash" | "dash" | "ash" | "ksh" | "zsh" => ("-c", &[name]),
        "python" => ("-c", &[]),
        "perl" | "ruby" => ("-e", &["--"]),
        other => {
            return Err(format!(
                "uses the unsupported interpreter {other}; use sh, bash, ksh, zsh, python, perl or ruby, or set \
                 `command` instead"
            ));
        }
    };
    let mut arguments: Vec<_> = words.collect();
    arguments.extend([option, script].map(str::to_owned));
    arguments.extend(before.iter().map(|&word| word.to_owned()));
    Ok((program, arguments))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shebang_line_selects_the_interpreter() {
        let found =
            |script: &str| command("where", script).map(|(program, words)| format!("{program} {}", words.join(" ")));
        for (script, expected) in [
            ("\n#!/bin/sh -e\ntrue", "/bin/sh -e -c #!/bin/sh -e\ntrue where"),
            ("#!/usr/bin/env python3\npass", "python3 -c #!/usr/bin/env python3\npass"),
            ("#! /usr/bin/perl -w\n1", "/usr/bin/perl -w -e #! /usr/bin/perl -w\n1 --"),
        ] {
            assert_eq!(found(script).as_deref(), Ok(expected));
        }
        for script in ["", "true", "#!\ntrue", "#!/usr/bin/env\n", "#!/usr/bin/awk -f\n"] {
            assert!(found(script).is_err(), "{script}");
        }
    }
}
