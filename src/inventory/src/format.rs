//! Detects the format of an inventory from its contents, and calls the matching reader.

use std::collections::BTreeMap;
use std::net::IpAddr;

use collective_types::name::NodeName;

use super::builder::InventoryBuilder;
use super::csv::Split;
use super::memory::Memory;
use super::tree::{Tree, Value};
use super::{
    FileFormat, InventoryError, ansible, clustershell, confluent, csv, hosts, ini, lists, native, record_search,
    refuse, slurm, warewulf, xcat,
};

/// Passes a text in one format to the builder.
type Reader = fn(&str, &mut InventoryBuilder) -> Result<(), InventoryError>;
/// Returns whether a text is in one format.
type Mark = fn(&str) -> bool;

/// The formats that can be recognized unambiguously.
const MARKED: [(Mark, Reader); 7] = [
    (native::is_marked, native::read_text),
    (slurm::is_one, slurm::read),
    (lists::are_ethers, lists::read_ethers),
    (lists::is_ssh, lists::read_ssh),
    (slurm::is_table, slurm::read_table),
    (xcat::is_stanza_file, xcat::read),
    (looks_like_attributes, lists::read_attributes),
];

/// Reads a text in the format that the user gave, or else in the one that is recognised.
///
/// # Errors
/// [`InventoryError`] if the text is damaged, or its format is unknown.
pub(super) fn read(text: &str, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    match builder.reading.format {
        Some(FileFormat::Ansible) => match structure(text, &builder.memory)? {
            Some(tree) if tree.is_list() && !ansible::is_one(&tree) => record_search::read(&tree, builder),
            Some(tree) => ansible::read(&tree, builder),
            None => ini::read(text, builder),
        },
        Some(FileFormat::Confluent) if looks_like_attributes(text) => lists::read_attributes(text, builder),
        Some(FileFormat::Confluent) => {
            confluent::read(&structure(text, &builder.memory)?.ok_or_else(|| unknown(text))?, builder)
        }
        Some(FileFormat::Clustershell) if has_nested_yaml(text) => {
            clustershell::read_sources(&Tree::yaml(text, &builder.memory)?, builder)
        }
        Some(FileFormat::Clustershell) => clustershell::read_lines(text, builder),
        Some(FileFormat::Xcat) => xcat::read(text, builder),
        Some(FileFormat::Hosts) => hosts::read(text, builder),
        Some(FileFormat::Names) => lists::read_names(text, builder),
        Some(FileFormat::Genders) => lists::read_genders(text, builder),
        Some(FileFormat::Csv | FileFormat::Excel) => csv::read(text, builder),
        Some(FileFormat::Yaml) => native::read_text(text, builder),
        None => guess(text, builder),
    }
}

fn guess(text: &str, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    let Some((_, first)) = lists::lines(text).find(|(_, line)| !line.starts_with("//")) else {
        return Err(refuse("", "the input is empty, or contains only comments"));
    };
    // A line of `<` is a git merge conflict marker.
    if first.starts_with('<') && !first.starts_with("<<") {
        return Err(markup(text));
    }
    if builder.reading.file.as_deref().and_then(|file| file.rsplit(['/', '\\']).next()) == Some("genders") {
        return lists::read_genders(text, builder);
    }
    if let Some((_, read)) = MARKED.iter().find(|(is_one, _)| is_one(text)) {
        return read(text, builder);
    }
    let all = |is_so: &dyn Fn(&str) -> bool| lists::lines(text).all(|(_, line)| is_so(line));
    let is_json =
        first.starts_with('{') || is_json_list(first) || first.starts_with('[') && ini::section(first).is_none();
    let is_ini = text.lines().any(|line| ini::section(line.trim()).is_some());
    // The first key of a YAML document may look like a header: `node:`.
    let is_yaml = first.ends_with(':') && is_key(first) && has_nested_yaml(text);
    let table = if is_json || is_ini || is_yaml { None } else { csv::recognise(text, &builder.reading) };
    if !is_json && !is_ini {
        if all(&is_group) && builder.reading.part.is_none() {
            return if has_nodeset(text) { clustershell::read_lines(text, builder) } else { Err(ambiguous()) };
        }
        // One known word among blanks may be a node or a keyword.
        if table.is_some_and(|(split, known)| known > usize::from(matches!(split, Split::Aligned(_))))
            || text.starts_with("OBJECT;")
        {
            return csv::read(text, builder);
        }
        if is_mostly_hosts(text) && !builder.reading.columns.keys().any(|name| name.parse::<u8>().is_ok()) {
            return hosts::read(text, builder);
        }
    }
    if let Some(tree) = structure(text, &builder.memory)? {
        return read_document(&tree, text, builder);
    }
    if is_ini {
        return ini::read(text, builder);
    }
    if table.is_some() && builder.reading.names_nodes() {
        return csv::read(text, builder);
    }
    let is_name = |line: &str| {
        !line.contains(|sign: char| sign.is_whitespace() || matches!(sign, '=' | ';' | '|'))
            && (!line.trim_end_matches(',').contains(',') || line.contains('['))
    };
    if all(&is_name) {
        return lists::read_names(text, builder);
    }
    if let Some(keywords) = keywords(text)
        && (table.is_none_or(|(_, known)| known == 0) || text.contains(['=', '{']))
    {
        let cause = format!(
            "this looks like a configuration file, not an inventory: its lines begin with keywords ({keywords}); \
             to import it anyway, use --format or --column 'NAME=node'"
        );
        return Err(refuse("", cause));
    }
    let second = |line: &str| line.split_once([' ', '\t']).map(|(_, rest)| rest.trim().to_owned());
    let is_word = |line: &str| second(line).is_none_or(|rest| !rest.contains([' ', '\t', ';', '"', '\'']));
    let has_list =
        all(&is_word) && lists::lines(text).any(|(_, line)| second(line).is_some_and(|rest| is_list_of_genders(&rest)));
    // `n1 rack=r1` means the same in Ansible's INI and in genders.
    if !has_list && all(&|line| second(line).is_some_and(|rest| rest.split_whitespace().all(|word| word.contains('='))))
    {
        return ini::read(text, builder);
    }
    // The first line of a table without known columns could also be a node, but the names of nodes have numbers, and
    // tables have no values with names.
    let node = first.split([' ', '\t']).next().unwrap_or_default();
    let is_node = node.contains(char::is_numeric) && node.contains(char::is_alphabetic) || text.contains('=');
    let is_gender = |rest: String| !rest.contains([' ', '\t', ';']) && (rest.contains('=') || !rest.contains(':'));
    if has_list || is_node && all(&|line| second(line).is_some_and(is_gender)) {
        if builder.reading.file.as_deref().is_none_or(|file| !file.contains("genders")) {
            builder.plan.guesses.push(
                "genders format (a node, then its groups and attributes); use --format to select another".to_owned(),
            );
        }
        return lists::read_genders(text, builder);
    }
    if table.is_some() { csv::read(text, builder) } else { Err(odd_name(text).unwrap_or_else(|| unknown(text))) }
}

/// Reads JSON or YAML. If the user has mapped columns or selected parts, it is read as a list of records.
fn read_document(tree: &Tree<'_>, text: &str, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    if native::is_one(tree) {
        return if tree.is_json() { native::read(tree, builder) } else { native::read_text(text, builder) };
    }
    if builder.reading.part.is_some() || builder.reading.names_nodes() {
        return record_search::read(tree, builder);
    }
    native::refuse_misspelled_mark(tree)?;
    confluent::refuse_other_files(tree)?;
    refuse_columns(tree)?;
    if !tree.is_json() && is_sources(tree) && !ansible::has_hosts(tree) {
        if has_nodeset(text) { clustershell::read_sources(tree, builder) } else { Err(ambiguous()) }
    } else if warewulf::is_one(tree) {
        warewulf::read(tree, builder)
    } else if confluent::is_dump(tree) {
        confluent::read(tree, builder)
    } else if ansible::is_one(tree) {
        ansible::read(tree, builder)
    } else {
        record_search::read(tree, builder)
    }
}

/// Returns keywords with which several lines begin, as in the configuration of a program. Nodes have other names.
fn keywords(text: &str) -> Option<String> {
    let mut words: BTreeMap<&str, usize> = BTreeMap::new();
    for (_, line) in lists::lines(text) {
        *words.entry(line.split([' ', '\t']).next().unwrap_or_default()).or_default() += 1;
    }
    let is_keyword = |word: &&str| word.chars().all(|letter| letter.is_alphabetic() || letter == '_');
    let are_shouted = words.keys().all(|word| !word.chars().any(char::is_lowercase));
    let is_repeated = words.values().sum::<usize>() >= words.len() * 2 || are_shouted;
    (is_repeated && words.values().any(|lines| *lines > 1) && words.keys().all(is_keyword))
        .then(|| words.keys().take(3).copied().collect::<Vec<_>>().join(", "))
}

/// Returns whether a line begins a list in JSON. `[web]` is a section of an INI file.
fn is_json_list(line: &str) -> bool {
    line.strip_prefix('[').is_some_and(|rest| matches!(rest.trim_start().chars().next(), None | Some('{' | '[' | '"')))
}

/// Returns whether most lines are an address and names, as in /etc/hosts.
fn is_mostly_hosts(text: &str) -> bool {
    let fits = |line: &str| {
        let (addresses, names): (Vec<&str>, Vec<&str>) =
            line.split_whitespace().partition(|word| is_meant_as_address(word));
        addresses.len() == 1
            && line.split_whitespace().take(2).any(is_meant_as_address)
            && !names.is_empty()
            && names.iter().all(|name| NodeName::new(name).is_ok())
    };
    lists::lines(text).filter(|(_, line)| fits(line)).count() * 2 > lists::lines(text).count()
}

/// Returns whether a text behind a node's name is a list of genders: `compute,rack=7`. In Ansible's INI,
/// `groups=web,db` is one variable.
fn is_list_of_genders(text: &str) -> bool {
    let items: Vec<&str> = text.split(',').collect();
    let is_value = |item: &&str| item.matches('=').count() == 1;
    items.len() > 1 && text.contains('=') && (!items[0].contains('=') || items.iter().all(is_value))
}

/// Returns the error for a list of names with a line that is something else.
fn odd_name(text: &str) -> Option<InventoryError> {
    let is_name = |line: &str| NodeName::new(line.trim_end_matches(',')).is_ok();
    let (names, others): (Vec<_>, Vec<_>) = lists::lines(text).partition(|(_, line)| is_name(line));
    if names.len() <= others.len() {
        return None;
    }
    let (line, _) = others.first()?;
    let cause = "this line is not a name, unlike the others; correct it, or skip it with --format names";
    Some(refuse(format!("line {line}"), cause))
}

/// Reads JSON or YAML; none if the text is neither. Warnings that a program printed above JSON are ignored.
fn structure<'a>(text: &'a str, memory: &Memory) -> Result<Option<Tree<'a>>, InventoryError> {
    let trimmed = text.trim_start();
    if trimmed.starts_with('{') {
        // A program that rewrites YAML may put a whole inventory file in braces.
        let in_braces = || Tree::yaml(text, memory).ok().filter(native::is_one);
        return Tree::json(text).or_else(|error| Tree::json_lines(text).or_else(in_braces).ok_or(error)).map(Some);
    }
    if trimmed.starts_with('[') {
        match Tree::json(text) {
            Ok(tree) => return Ok(Some(tree)),
            Err(error) if is_json_list(trimmed.lines().next().unwrap_or_default()) => return Err(error),
            Err(_) => {}
        }
    }
    let mut begun = 0;
    for line in text.split_inclusive('\n').take(200) {
        if (line.starts_with('{') || text.starts_with("//") && is_json_list(line))
            && begun > 0
            && let Ok(tree) = Tree::json(&text[begun..])
        {
            return Ok(Some(tree));
        }
        begun += line.len();
    }
    let first = lists::lines(text).next().map_or("", |(_, line)| line);
    let is_yaml = first == "---"
        || first.starts_with("--- ")
        || first.starts_with("%YAML")
        || first.starts_with("- ")
        || is_key(first);
    if is_yaml { Tree::yaml(text, memory).map(Some) } else { Ok(None) }
}

/// Refuses a table that is written column by column, `{"name": {"0": "n1", "1": "n2"}}`. Its columns would be nodes.
fn refuse_columns(tree: &Tree<'_>) -> Result<(), InventoryError> {
    let is_column = |tree: &Tree<'_>| {
        !tree.entries().is_empty() && tree.entries().iter().all(|(row, _)| row.parse::<u32>().is_ok())
    };
    let columns = tree.entries();
    if tree.is_json() && !columns.is_empty() && columns.iter().all(|(_, column)| is_column(column)) {
        return Err(refuse(
            "",
            "the table is stored by columns; export it by rows (in pandas, orient=\"records\") or as CSV",
        ));
    }
    Ok(())
}

/// Returns whether a line begins with a key, as in `web:` or `"web": ...`.
fn is_key(line: &str) -> bool {
    line.split_once(':').is_some_and(|(key, rest)| {
        let is_name =
            |letter: char| letter.is_alphanumeric() || matches!(letter, '_' | '-' | '.' | '"' | '\'' | '[' | ']');
        !key.is_empty() && key.chars().all(is_name) && (rest.is_empty() || rest.starts_with([' ', '\t']))
    })
}

/// Returns whether a line is a group such as `compute: node[1-4],@gpu`. It is not indented and has no nested structure.
fn is_group(line: &str) -> bool {
    is_key(line)
        && line.split_once(':').is_some_and(|(_, nodes)| {
            let nodes = nodes.trim();
            !nodes.is_empty()
                && !nodes.starts_with(['{', '[', '&', '|', '>', '!', '"', '\''])
                && !nodes.contains([':', '='])
        })
}

fn has_nested_yaml(text: &str) -> bool {
    text.lines().any(|line| line.starts_with([' ', '-']) && !line.trim().is_empty())
}

/// Returns whether a text has attributes such as `n1: location.rack: r1`. Values may have several lines.
fn looks_like_attributes(text: &str) -> bool {
    let mut lines = text.lines().filter(|line| !line.trim().is_empty()).peekable();
    if !lines.peek().is_some_and(|first| lists::is_attribute(first)) {
        return false;
    }
    let (attributes, others): (Vec<&str>, Vec<&str>) = lines.partition(|line| lists::is_attribute(line));
    attributes.len() > others.len()
}

/// Returns whether a text has `n[1-4]` or `@gpu`, which occur only in lists of nodes.
fn has_nodeset(text: &str) -> bool {
    lists::lines(text).any(|(_, line)| line.contains(['[', '@']))
}

fn ambiguous() -> InventoryError {
    let cause = "ambiguous format: this may be groups with their nodes, or the variables of one host; for groups, add \
         --format clustershell; for Ansible, import the output of `ansible-inventory --list --export`";
    refuse("", cause)
}

/// Returns whether there are only groups with nodes below each name: no hosts, no variables.
fn is_sources(tree: &Tree<'_>) -> bool {
    let is_map_of = |tree: &Tree<'_>, is_so: &dyn Fn(&str, &Tree<'_>) -> bool| {
        matches!(&*tree.open(), Value::Map(_)) && tree.entries().iter().all(|(name, tree)| is_so(name, tree))
    };
    let is_nodes = |nodes: &Tree<'_>| match &*nodes.open() {
        Value::List(items) => items.iter().all(|item| item.text().is_some()),
        // A group may be empty.
        other => matches!(other, Value::Nothing | Value::Text(_) | Value::Plain(_)),
    };
    is_map_of(tree, &|_, source| is_map_of(source, &|name, nodes| is_nodes(nodes) && !ansible::PARTS.contains(&name)))
}

/// Returns whether a word is an IP address, or an IPv4 address with a wrong number.
fn is_meant_as_address(word: &str) -> bool {
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let word = lists::bare_address(word);
    word.parse::<IpAddr>().is_ok() || (word.split('.').count() == 4 && word.split('.').all(is_number))
}

/// Returns the error for markup. Web applications often name a page `export.xls`, and spreadsheets can save XML.
fn markup(text: &str) -> InventoryError {
    let what = if text.contains("<table") || text.contains("<TABLE") {
        "an HTML page with a table"
    } else if text.contains("<Workbook") || text.contains("<office:spreadsheet") {
        "an XML spreadsheet"
    } else {
        return unknown(text);
    };
    let cause = format!("this is {what}; open it in a spreadsheet program and save it as xlsx or CSV");
    refuse("", cause)
}

fn unknown(text: &str) -> InventoryError {
    // Show only the first word, because the rest may contain a password.
    let first = lists::lines(text).next().map_or("", |(_, line)| line).split([' ', '\t', ',', ';', '|', '=']).next();
    let first: String = first.unwrap_or_default().chars().take(60).collect();
    let first =
        if super::secrets::is_secret_value(&first) { String::new() } else { format!(" It begins with {first:?}.") };
    let cause = format!(
        "unrecognized inventory format.{first} Supported formats: Ansible (JSON, YAML, INI), tables with a \
         header, xlsx, records in JSON or YAML, Confluent dumps, xCAT's lsdef -z, Slurm, Warewulf, Ironic, \
         Metal3, MAAS, NetBox, /etc/hosts, one name per line, ClusterShell and genders. Specify the format with \
         --format, the column of node names with --column 'NAME=node', or the list of records with --part PATH"
    );
    refuse("", cause)
}

#[cfg(test)]
mod tests {
    use snapbox::{assert_data_eq, str};

    use super::super::testing::{read, refusal};

    #[test]
    fn warnings_before_a_json_document_are_skipped() {
        let text = "[WARNING]: Invalid characters were found in group names but not replaced, use\n\
            -vvvv to see details\n{\n\"web\": {\"hosts\": [\"web01\"]}}\n";
        assert_eq!(read(text), ["group web:", "node web01 [web]:"]);
    }

    #[test]
    fn a_hosts_file_is_recognized_despite_an_invalid_line() {
        let two = ["node n1: net.ipv4_address=10.0.0.1", "node n2: net.ipv4_address=10.0.0.2"];
        for text in [
            "127.0.0.1\tlocalhost\n255.255.255.255\tbroadcasthost\nfe80::1%lo0\tlocalhost\n10.0.0.1\tn1\n\
             10.0.0.2\tn2\n",
            "10.0.0.1 n1\n10.0.0.2/24 n2\n",
            "<<<<<<< HEAD\n10.0.0.1 n1\n=======\n10.0.0.2 n2\n10.0.0.1 n1\n>>>>>>> new\n10.0.0.2 n2\n",
            "10.0.0.1 n1\n10.0.0.2 n2\n10.0.0.3\n",
        ] {
            assert_eq!(read(text), two, "{text}");
        }
        assert_eq!(read("IP\tHostname\n10.0.0.1\tn1\n10.0.0.2\tn2\n"), two, "a table");
        assert_eq!(read("10.0.0.1 n1\n10.0.0.300 n3\n"), ["node n1: net.ipv4_address=10.0.0.1"]);
    }

    #[test]
    fn records_from_other_programs_are_imported_as_a_table() {
        let expected = ["node web01: net.ipv4_address=192.0.2.1", "node web02:"];
        for text in [
            r#"[{"name": "web01", "ip": "192.0.2.1"}, {"name": "web02", "ip": null}]"#,
            r#"{"count": 2, "next": null, "results": [{"name": "web01", "ip": "192.0.2.1"}, {"name": "web02"}]}"#,
            "{\"Name\": \"web01\", \"IP\": \"192.0.2.1\"}\n{\"Name\": \"web02\"}\n",
            "- name: web01\n  ip: 192.0.2.1\n- name: web02\n",
        ] {
            assert_eq!(read(text), expected, "{text}");
        }
        let blank = r#"[{"name": "web01", "rack": "", "owner": "", "location.row": ""}]"#;
        assert_eq!(
            read(blank),
            ["node web01: location.row="],
            "only who writes our name means to hide what groups say"
        );
        assert_eq!(
            read(r#"[{"name": "web01", "groups": "web db"}, {"name": "web02", "Groups": ["web"]}]"#),
            ["group db:", "group web:", "node web01 [web,db]:", "node web02 [web]:"]
        );
    }

    #[test]
    fn a_syntax_error_is_reported_for_the_intended_format() {
        assert!(refusal(r#"{"Name": {"0": "n1", "1": "n2"}, "Rack": {"0": "r1", "1": null}}"#).contains("by rows"));
        assert_data_eq!(
            refusal("{\"web\": {\"hosts\": [\"n1\"]},\n}\n"),
            str!["line 2, column 1: invalid JSON: trailing comma after the last entry"]
        );
        let other =
            super::super::testing::plan_of(b"web:\n  hosts:\n    n1: {owner: \x8f\xbc}\n").expect_err("a refusal");
        assert!(other.to_string().contains("--encoding"), "{other}");
        assert_eq!(read("roles:\n  adm:\n  gpu: n[1-2]\n")[..2], ["group adm:", "group gpu:"]);
    }

    #[test]
    fn a_stray_line_or_character_is_reported() {
        let texts =
            ["[\n{\"name\": \"n1\"},\n{\"name\": \"n2\"},\n]\n", "[{\"name\": \"n1\"},]", "n1\nn2\nn3 broken\n"];
        assert_data_eq!(
            texts.map(refusal).join("\n"),
            str![[r#"
line 4, column 1: invalid JSON: trailing comma after the last entry
line 1, column 17: invalid JSON: trailing comma after the last entry
line 3: this line is not a name, unlike the others; correct it, or skip it with --format names
"#]]
        );
    }

    #[test]
    fn an_unrecognized_file_is_rejected_with_the_expected_formats() {
        for text in ["", "\n# nothing\n"] {
            assert_data_eq!(refusal(text), str!["the input is empty, or contains only comments"]);
        }
        assert_data_eq!(
            refusal("Dear Ann, here are the servers that we spoke of\n"),
            str![[
                r#"unrecognized inventory format. It begins with "Dear". Supported formats: Ansible (JSON, YAML, INI), tables with a header, xlsx, records in JSON or YAML, Confluent dumps, xCAT's lsdef -z, Slurm, Warewulf, Ironic, Metal3, MAAS, NetBox, /etc/hosts, one name per line, ClusterShell and genders. Specify the format with --format, the column of node names with --column 'NAME=node', or the list of records with --part PATH"#
            ]]
        );
        assert!(refusal("Asset,Owner\n17,ann\n").ends_with("--column 'NAME=node'. Columns: Asset, Owner"));
        assert!(!refusal("web01,root,hush\n").contains("hush"));
        for text in ["<html><table><tr><td>web01</table>", "<?xml version=\"1.0\"?>\n<Workbook xmlns=\"urn:x\">"] {
            assert!(refusal(text).contains("save it as xlsx or CSV"), "{text}");
        }
        assert!(refusal("- hosts: all\n  tasks: []\n").contains("playbook"));
        assert!(refusal("{\"a\": 1}").contains("--list --export"));
        for text in ["owner: ann\nrack: r1\n", "a:\n  owner: ann\n"] {
            assert!(refusal(text).contains("--format clustershell"), "{text}");
        }
    }
}
