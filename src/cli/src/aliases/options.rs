//! Translates or rejects the options of Confluent's hardware commands that mean something else in `collective`, or
//! nothing.

use std::ffi::OsString;
use std::os::unix::fs::FileTypeExt;

use clap::ValueEnum;
use collective_api::{ErrorCode, Refusal};

use crate::options::Format;

/// The translation of a Confluent option.
#[derive(Clone, Copy)]
enum Translation {
    /// Replaced by this option.
    Becomes(&'static str),
    /// Dropped, because it selects the default behavior.
    Dropped,
    /// Not supported. The text names the alternative.
    Refused(&'static str),
}

const SSH: &str = "set Port or HostName in ~/.ssh/config of the daemon's user on each member";
const PICTURES: &str = "only the serial console is supported; use the BMC's web interface for the graphical console";

const ONE_CONSOLE: &str = "open one console per terminal, for example in tmux";
const FIRMWARE: &str = "name the component, as nodefirmware lists it, with --component";
const BIOS: &str =
    "to compare nodes: collective bios NODES; to copy the settings of one: collective bios NODE --store GROUP";
const AT_ONCE: &str = "to limit the nodes at a time, use --at-once N";
const PASSWORD: &str = "omit the user and the password to set and store a random one: nodebmcpassword NODES";

/// A placeholder for a short option whose letter has another meaning in `collective`. It matches no argument.
const NO_LETTER: char = '\0';

/// The command, the letter and the name of each option.
const OPTIONS: &[(&str, char, &str, Translation)] = &[
    ("nodeapply", 'k', "security", Translation::Refused("nodeapply -F also renews the host certificates")),
    ("nodeapply", 'P', "scripts", Translation::Refused("to run a script on the nodes: collective shell NODES COMMAND")),
    ("nodeapply", 'A', "automation", Translation::Refused("run ansible-playbook with Collective's inventory")),
    ("nodeapply", 'c', "count", Translation::Refused(AT_ONCE)),
    ("nodeapply", 'f', "count", Translation::Refused(AT_ONCE)),
    ("nodeapply", 'F', "sync", Translation::Dropped),
    ("nodebmcpassword", 'p', "prompt", Translation::Refused(PASSWORD)),
    ("nodebmcpassword", 'e', "environment", Translation::Refused(PASSWORD)),
    ("nodedeploy", NO_LETTER, "network", Translation::Becomes("-n")),
    ("nodeconfig", 'b', "batch", Translation::Refused(BIOS)),
    ("nodeconfig", 'c', "comparedefault", Translation::Refused(BIOS)),
    ("nodeconfig", 'd', "detail", Translation::Refused(BIOS)),
    ("nodeconfig", 'r', "restoredefault", Translation::Refused(BIOS)),
    ("nodeconfig", 'x', "exclude", Translation::Refused(BIOS)),
    ("nodeconfig", 'a', "advanced", Translation::Dropped),
    ("nodeconfig", 'e', "extra", Translation::Dropped),
    ("nodedeploy", 'b', "bootmethod", Translation::Refused("run nodedeploy -p, then: nodeboot NODES METHOD")),
    ("nodefirmware", 'b', "backup", Translation::Refused(FIRMWARE)),
    ("nodefirmware", 'p', "parameterfile", Translation::Refused(FIRMWARE)),
    ("nodediscover", NO_LETTER, "discoverystate", Translation::Becomes("--state")),
    ("nodediscover", 's', "serial", Translation::Becomes("--serial")),
    ("nodediscover", 'o', "order", Translation::Becomes("--order")),
    (
        "nodediscover",
        'i',
        "import",
        Translation::Refused("collective node import FILE, then: collective discover adopt"),
    ),
    ("nodeinventory", 's', "store", Translation::Becomes("--store")),
    ("nodesensors", 's', "skipnumberless", Translation::Becomes("--skipnumberless")),
    ("nodeeventlog", 's', "source", Translation::Refused("the system event log (SEL) is always used")),
    ("nodeping", 'f', "count", Translation::Becomes("--count")),
    ("nodeping", 'o', "origname", Translation::Becomes("--origname")),
    ("nodeping", 's', "substitutename", Translation::Becomes("--substitutename")),
    ("nodeshell", 'f', "count", Translation::Becomes("--count")),
    ("nodeshell", 'p', "port", Translation::Refused(SSH)),
    ("nodeshell", 's', "substitutename", Translation::Refused(SSH)),
    ("nodeshell", NO_LETTER, "timeout", Translation::Becomes("-t")),
    ("nodeconsole", NO_LETTER, "tile", Translation::Refused(ONE_CONSOLE)),
    ("nodeconsole", NO_LETTER, "windowed", Translation::Refused(ONE_CONSOLE)),
    ("nodeconsole", 'T', "Timestamp", Translation::Becomes("--log")),
    ("nodeconsole", 'e', "headless", Translation::Becomes("--headless")),
    ("nodeconsole", 'v', "video", Translation::Refused(PICTURES)),
    ("nodeconsole", 'a', "automation", Translation::Refused("pipe the input to the command, or use expect")),
    ("nodeconsole", 's', "screenshot", Translation::Refused(PICTURES)),
    ("nodeconsole", 'i', "interval", Translation::Refused(PICTURES)),
];

/// The letters of options of these commands that take a value, beside those above.
const WITH_VALUE: [&str; 5] = ["m", "l", "t", "o", "s"];
/// The short flags that may be combined with a following option, as in `-js`.
const FLAGS: [char; 6] = ['j', 'c', 'x', 'q', 'y', 'F'];

/// Translates the options in the command line of one of Confluent's commands. The first word is the program.
///
/// # Errors
/// Fails for an unsupported option, and suggests an alternative.
pub(crate) fn translate(command: &str, args: &[OsString]) -> Result<Vec<OsString>, Refusal> {
    let options = || OPTIONS.iter().filter(|(of, ..)| *of == command);
    let mut translated = args.iter().take(1).cloned().collect::<Vec<_>>();
    let mut has_dropped = false;
    let mut is_value = false;
    for (at, arg) in args.iter().enumerate().skip(1) {
        let word = arg.to_str().unwrap_or_default();
        // The words after the noderange of `nodeshell` belong to the remote command.
        if word == "--" || command == "nodeshell" && !is_value && !word.starts_with('-') {
            translated.extend_from_slice(&args[at..]);
            break;
        }
        // A suffix such as `-smm` is not an option.
        if translated.last().is_some_and(|last| last == "--substitutename") {
            translated.push(arg.clone());
            continue;
        }
        let next = args.get(at + 1).and_then(|next| next.to_str()).unwrap_or_default();
        let found = options().find_map(|&(_, letter, name, fate)| {
            let (before, after) = split(word, letter, name)?;
            (!is_ours(word, letter, name, if after.is_empty() { next } else { after }))
                .then_some((before, after, name, fate))
        });
        match found {
            None => translated.push(arg.clone()),
            Some((_, _, name, Translation::Refused(way_out))) => {
                return Err(Refusal::new(
                    ErrorCode::Usage,
                    format!("{command} does not support --{name} in Collective"),
                    way_out,
                ));
            }
            Some((before, after, name, fate)) => {
                has_dropped |= matches!(fate, Translation::Dropped);
                translated.extend((!before.is_empty()).then(|| format!("-{before}").into()));
                translated.extend(if let Translation::Becomes(ours) = fate { Some(ours.into()) } else { None });
                let is_value =
                    word.starts_with("--") || matches!(name, "count" | "serial" | "order" | "substitutename");
                let dash = if is_value { "" } else { "-" };
                translated.extend((!after.is_empty()).then(|| format!("{dash}{after}").into()));
            }
        }
        is_value = translated.last().and_then(|last| last.to_str()).is_some_and(takes_value);
    }

    // Confluent's program does nothing unless an option names the work, and -F is the only one that is supported.
    if command == "nodeapply" && !has_dropped && !args.iter().any(|arg| arg == "-h" || arg == "--help") {
        let hint = "to send the nodes their overlays: nodeapply -F NODES";
        return Err(Refusal::new(ErrorCode::Usage, "nodeapply needs -F; nothing was done", hint));
    }
    Ok(translated)
}

/// Returns the letters before and the text after an option in a word; none if the word does not have it.
fn split<'a>(word: &'a str, letter: char, name: &str) -> Option<(&'a str, &'a str)> {
    if let Some(long) = word.strip_prefix("--") {
        let (typed, value) = long.split_once('=').unwrap_or((long, ""));
        return (typed.len() > 2 && name.starts_with(typed)).then_some(("", value));
    }
    word.strip_prefix('-')?.split_once(letter).filter(|(before, _)| before.chars().all(|flag| FLAGS.contains(&flag)))
}

/// Returns whether the following value shows that an option has its `collective` meaning.
fn is_ours(word: &str, letter: char, name: &str, value: &str) -> bool {
    match letter {
        // Confluent takes plain seconds, and the global option needs a unit.
        _ if name == "timeout" => value.parse::<u64>().is_err(),
        _ if word.starts_with("--") => false,
        's' => std::fs::metadata(value).is_ok_and(|file| file.file_type().is_socket()),
        'o' => Format::from_str(value, false).is_ok(),
        'f' => value.parse::<usize>().is_err(),
        _ => false,
    }
}

/// Returns whether the word after this option of `nodeshell` is its value.
fn takes_value(word: &str) -> bool {
    const NAMES: [&str; 7] = ["count", "loginname", "maxnodes", "timeout", "socket", "output", "color"];
    match word.strip_prefix("--") {
        Some(typed) => NAMES.iter().any(|name| name.starts_with(typed)),
        None => word.strip_prefix('-').is_some_and(|letter| letter == "c" || WITH_VALUE.contains(&letter)),
    }
}

#[cfg(test)]
mod tests {
    use snapbox::{assert_data_eq, str};

    use super::*;

    fn translated(line: &str) -> Result<String, Refusal> {
        let args: Vec<_> = line.split(' ').map(OsString::from).collect();
        let args = translate(line.split(' ').next().unwrap_or_default(), &args)?;
        Ok(args[1..].join(" ".as_ref() as &std::ffi::OsStr).into_string().expect("text"))
    }

    #[test]
    fn short_options_have_their_confluent_meaning() {
        for (theirs, ours) in [
            ("nodeinventory -s n1", "--store n1"),
            ("nodeinventory n1 -js", "n1 -j --store"),
            ("nodesensors -sc n1", "--skipnumberless -c n1"),
            ("nodesensors n1 -ojson --no-header", "n1 -ojson --no-header"),
            ("nodeshell -l anna -f 4 n1 tail -f 4 -p -s", "-l anna --count 4 n1 tail -f 4 -p -s"),
            ("nodeshell -f4 n1 ls -p", "--count 4 n1 ls -p"),
            ("nodeshell --count=4 n1 ls -p", "--count 4 n1 ls -p"),
            ("nodeshell -f n1 ls -p", "-f n1 ls -p"),
            ("nodeshell --timeout=5 n1 ls", "-t 5 n1 ls"),
            ("nodeshell --timeout 5s n1 ls", "--timeout 5s n1 ls"),
            ("nodediscover list --discoverystate=identified", "list --state identified"),
            ("nodeping -o n1", "--origname n1"),
            ("nodeping -s -smm -o n1", "--substitutename -smm --origname n1"),
            ("nodeping -s-opa n1", "--substitutename -opa n1"),
            ("nodeping -o json n1", "-o json n1"),
            ("collective inventory -s path n1", "inventory -s path n1"),
        ] {
            assert_eq!(translated(theirs).as_deref(), Ok(ours));
        }
    }

    #[test]
    fn the_short_socket_option_still_works() {
        let dir = tempfile::tempdir().expect("writable");
        let path = dir.path().join("admin.sock");
        let _socket = std::os::unix::net::UnixListener::bind(&path).expect("free");
        let options = format!("-s {} n1", path.display());
        assert_eq!(translated(&format!("nodeinventory {options}")), Ok(options));
    }

    #[test]
    fn an_unsupported_option_is_rejected_with_an_alternative() {
        let lines = ["nodeshell -p 2222 n1 ls", "nodeeventlog --source=list n1"];
        assert_data_eq!(
            lines.map(|line| translated(line).expect_err(line).hint).join("\n"),
            str![[r#"
set Port or HostName in ~/.ssh/config of the daemon's user on each member
the system event log (SEL) is always used
"#]]
        );
    }
}
