//! Confluent compatibility: when the program is invoked by one of Confluent's command names, such as `nodeattrib`,
//! translates the command line.

pub(super) mod answers;
pub(super) mod formats;
pub(super) mod options;

use std::ffi::{OsStr, OsString};
use std::path::Path;

/// The names that are translated to a command of `collective`.
pub(super) const NAMES: [&str; 30] = [
    "nodeattrib",
    "nodegroupattrib",
    "nodelist",
    "nodedefine",
    "noderemove",
    "noderename",
    "nodegroupdefine",
    "nodegroupremove",
    "nodegrouprename",
    "nodegrouplist",
    "noderange",
    "nodepower",
    "nodesetboot",
    "nodeboot",
    "nodeidentify",
    "nodesensors",
    "nodehealth",
    "nodeeventlog",
    "nodebmcreset",
    "nodebmcpassword",
    "nodemedia",
    "nodeinventory",
    "nodefirmware",
    "nodeconfig",
    "nodeping",
    "nodeshell",
    "nodeconsole",
    "nodedeploy",
    "nodediscover",
    "nodeapply",
];

/// The names of the programs that have no counterpart among the commands of `collective`.
pub(super) const PROGRAMS: [&str; 6] =
    ["noderun", "nodersync", "collate", "confluent2hosts", "confluent2ansible", "osdeploy"];

/// The names that offer only a small part of Confluent's program. A site that still deploys with Confluent needs the rest.
pub(super) const PARTIAL: [&str; 2] = ["nodeapply", "osdeploy"];

/// Returns which of these names a command line calls this program by, if any.
pub(super) fn name_among(names: &[&str], args: &[OsString]) -> Option<String> {
    let name = args.first().and_then(|program| Path::new(program).file_name()).and_then(OsStr::to_str);
    name.filter(|name| names.contains(name)).map(str::to_owned)
}

/// Returns the Confluent name that a command line calls this program by, if any.
pub(super) fn confluent_name(args: &[OsString]) -> Option<String> {
    name_among(&NAMES, args)
}

/// The usage of Confluent's command for the attributes of groups.
pub(super) const GROUP_USAGE: &str = "\
usage: nodegroupattrib GROUP [ATTR...]        show attributes of a group
       nodegroupattrib GROUP ATTR=VALUE...    set attributes
       nodegroupattrib GROUP -c ATTR...       clear attributes

It accepts the same options as `collective attrib`; see collective attrib --help
";

/// Returns whether a command line calls that command without a group, so that its usage must be printed.
pub(super) fn lacks_group(args: &[OsString]) -> bool {
    confluent_name(args).is_some_and(|name| name == "nodegroupattrib") && words(&args[1..]).is_empty()
}

/// Returns whether a command line asks one of Confluent's listing commands to change attributes. A user may mean
/// `NAME=VALUE` as a filter there.
pub(super) fn writes_by_listing(args: &[OsString]) -> bool {
    if !confluent_name(args).is_some_and(|name| name == "nodelist" || name == "nodegrouplist") {
        return false;
    }
    let (rest, _) = without_display(&args[1..]);
    let is_assignment = |place: &usize| rest[*place].as_encoded_bytes().contains(&b'=');
    let is_write_option = |word: &OsString| ["-c", "-e", "-p", "--clear", "--set"].iter().any(|it| word == it);
    words(&rest).iter().skip(1).any(is_assignment) || rest.iter().any(is_write_option)
}

/// Translates a command line whose first word is one of Confluent's names. Others are returned unchanged.
pub(super) fn translate(args: Vec<OsString>) -> Vec<OsString> {
    let Some((program, rest)) = args.split_first() else { return args };
    let name = Path::new(program).file_name().and_then(OsStr::to_str).unwrap_or_default();
    let listing = (name == "nodelist").then(|| without_display(rest));
    let (rest, delimiter) = listing.as_ref().map_or((rest, None), |(rest, delimiter)| (&rest[..], delimiter.clone()));
    // Confluent's tools take the noderange first, then attributes.
    let words = words(rest);
    let command: &[&str] = match name {
        "nodeattrib" => &["attrib"],
        "nodegroupattrib" => &["attrib", "--group"],
        "nodelist" if words.len() > 1 => &["attrib"],
        "nodelist" => &["node", "list"],
        "nodedefine" => &["node", "define"],
        "noderemove" => &["node", "remove"],
        "noderename" => &["node", "rename"],
        "nodegroupdefine" => &["group", "define"],
        "nodegroupremove" => &["group", "remove"],
        "nodegrouprename" => &["group", "rename"],
        "nodegrouplist" if !words.is_empty() => &["attrib", "--group"],
        "nodegrouplist" => &["group", "list"],
        "noderange" => &["range", "expand"],
        "nodepower" => &["power"],
        "nodesetboot" => &["setboot"],
        "nodeboot" => &["setboot", "--now"],
        "nodeidentify" => &["identify"],
        "nodesensors" => &["sensors"],
        "nodehealth" => &["health"],
        "nodeeventlog" => &["eventlog"],
        "nodebmcreset" => &["bmcreset"],
        "nodebmcpassword" => &["bmcpassword"],
        "nodemedia" => &["media"],
        "nodeinventory" => &["inventory"],
        "nodefirmware" => &["firmware"],
        "nodeconfig" => &["bios"],
        "nodeping" => &["alive"],
        "nodeshell" => &["shell"],
        "nodeconsole" => &["console"],
        "nodedeploy" => &["deploy"],
        "nodediscover" => &["discover", "confluent"],
        "nodeapply" => &["os", "sync"],
        _ => return args,
    };
    let mut rest = rest.to_vec();
    if command[0] == "attrib" {
        for place in words.iter().skip(1) {
            expand_hm(&mut rest[*place]);
        }
        for word in &mut rest {
            // `-s FILE` is a batch file for Confluent, but the socket for Collective.
            if let Some(file) = word.to_str().and_then(|word| word.strip_prefix("-s")) {
                *word = if file.is_empty() { "--set".into() } else { format!("--set={file}").into() };
            }
        }
    }
    if command == ["attrib", "--group"] {
        // `--group` takes the first word that is not an option, wherever the options are.
        if let Some(place) = words.first() {
            let group = rest.remove(*place);
            rest.insert(0, group);
        }
    }
    if command == ["node", "list"] {
        rest.extend(delimiter.map(|delimiter| format!("--delimiter={delimiter}").into()));
    }
    let program = std::iter::once(OsString::from("collective"));
    program.chain(command.iter().map(OsString::from)).chain(rest).collect()
}

/// Expands Confluent's abbreviation at the start of an attribute's name, as in `hm.manager`.
fn expand_hm(word: &mut OsString) {
    if let Some(rest) = word.to_str().and_then(|word| word.strip_prefix("hm"))
        && (rest.is_empty() || rest.starts_with(['.', '*']))
    {
        *word = format!("hardwaremanagement{rest}").into();
    }
}

/// Separates the options of `nodelist` that only concern the display of names or attributes: the delimiter, which has
/// no effect on attributes, and `-b`, which has none on names.
fn without_display(args: &[OsString]) -> (Vec<OsString>, Option<String>) {
    let (mut rest, mut delimiter) = (Vec::new(), None);
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        let text = arg.to_str().unwrap_or_default();
        let (option, value) = text.split_once('=').map_or((text, None), |(option, value)| (option, Some(value)));
        if text == "-d" || option.len() > 3 && "--delimiter".starts_with(option) {
            delimiter = value.or_else(|| args.next()?.to_str()).map(str::to_owned);
        } else if let Some(value) = text.strip_prefix("-d").filter(|value| !value.starts_with('-')) {
            delimiter = Some(value.to_owned());
        } else {
            rest.push(arg.clone());
        }
    }
    if words(&rest).len() < 2 {
        rest.retain(|arg| arg != "-b" && arg != "--blame");
    }
    (rest, delimiter)
}

/// Returns the indices of the words that are neither options nor their values.
fn words(args: &[OsString]) -> Vec<usize> {
    let mut places = Vec::new();
    let mut is_value = false;
    for (place, word) in args.iter().enumerate() {
        if !is_value && !word.as_encoded_bytes().starts_with(b"-") {
            places.push(place);
        }
        is_value = WITH_VALUE.iter().any(|option| word == option);
    }
    places
}

/// The options that take the next word as their value.
const WITH_VALUE: [&str; 13] = [
    "-d",
    "--delimiter",
    "-s",
    "--set",
    "--socket",
    "--host",
    "-o",
    "--output",
    "--color",
    "--timeout",
    "--wait",
    "-m",
    "--maxnodes",
];

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(line: &str) -> String {
        let args = translate(line.split(' ').map(OsString::from).collect());
        args.join(OsStr::new(" ")).into_string().expect("text")
    }

    #[test]
    fn confluent_command_names_are_translated() {
        for (theirs, ours) in [
            ("/usr/bin/nodeattrib n1 collective.manager=mgt1", "collective attrib n1 collective.manager=mgt1"),
            ("nodeattrib -b n1", "collective attrib -b n1"),
            ("nodeattrib hm hm.port hmac", "collective attrib hm hardwaremanagement.port hmac"),
            ("nodeattrib n1 -s file", "collective attrib n1 --set file"),
            ("nodeattrib -sfile n1", "collective attrib --set=file n1"),
            ("nodegroupattrib -m 5 rack1 custom.x=1", "collective attrib --group rack1 -m 5 custom.x=1"),
            (
                "nodegroupattrib rack1 collective.manager=mgt1",
                "collective attrib --group rack1 collective.manager=mgt1",
            ),
            ("nodegroupattrib -c rack1 custom.x", "collective attrib --group rack1 -c custom.x"),
            ("nodelist", "collective node list"),
            ("nodelist rack1", "collective node list rack1"),
            ("nodelist --delim , rack1", "collective node list rack1 --delimiter=,"),
            ("nodelist -d, -b rack1", "collective node list rack1 --delimiter=,"),
            ("nodelist -d , rack1 location.rack -b", "collective attrib rack1 location.rack -b"),
            ("nodelist rack1 location.rack", "collective attrib rack1 location.rack"),
            ("nodedefine n[1-3] groups=rack1", "collective node define n[1-3] groups=rack1"),
            ("noderemove n1", "collective node remove n1"),
            ("noderename n1 n2", "collective node rename n1 n2"),
            ("nodegroupdefine rack1", "collective group define rack1"),
            ("nodegroupremove rack1", "collective group remove rack1"),
            ("nodegrouprename rack1 rack2", "collective group rename rack1 rack2"),
            ("nodelist rack1 -o fold", "collective node list rack1 -o fold"),
            ("nodegroupattrib -s file rack1", "collective attrib --group rack1 --set file"),
            ("nodegrouplist", "collective group list"),
            ("nodegrouplist rack1", "collective attrib --group rack1"),
            ("noderange n[1-3]", "collective range expand n[1-3]"),
            ("nodepower rack1 off", "collective power rack1 off"),
            ("nodesetboot -p rack1 network", "collective setboot -p rack1 network"),
        ] {
            assert_eq!(translated(theirs), ours);
        }
    }

    #[test]
    fn other_program_names_are_not_translated() {
        assert_eq!(translated("/x/collective show -s /a"), "/x/collective show -s /a");
    }
}
