//! Imports line-based formats: /etc/ethers, plain names, `nodeattrib` output and genders.

use std::borrow::Cow;

use collective_nodes::attributes::{GROUPS, Owner};
use collective_nodes::expression::Expression;
use collective_nodes::schema;

use super::builder::InventoryBuilder;
use super::fields::KEY;
use super::footprint::{self, RECORD_BYTES};
use super::table::Table;
use super::{InventoryError, values};

/// Returns the lines that are not empty, each with its number. A `#` after a blank begins a comment.
pub(super) fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let strip = |line: &'_ str| -> usize {
        let mut hashes = line.match_indices('#').map(|(at, _)| at);
        hashes.find(|at| line[..*at].ends_with(char::is_whitespace)).unwrap_or(line.len())
    };
    text.lines()
        .enumerate()
        .map(move |(index, line)| (index + 1, line[..strip(line)].trim()))
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

/// Returns an address without its prefix length or zone: `fe80::1%eth0`.
pub(super) fn bare_address(word: &str) -> &str {
    word.split(['/', '%']).next().unwrap_or_default()
}

/// Returns whether all lines are a hardware address and a name, as in /etc/ethers.
pub(super) fn are_ethers(text: &str) -> bool {
    let mut lines = lines(text).map(|(_, line)| line.split_whitespace().collect::<Vec<_>>()).peekable();
    lines.peek().is_some() && lines.all(|words| words.len() == 2 && values::hardware_address(words[0]).is_some())
}

/// Reads /etc/ethers: a MAC address and the name of its host.
///
/// # Errors
/// [`InventoryError`] if there are too many nodes.
pub(super) fn read_ethers(text: &str, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    builder.taken_for("an ethers file", true);
    let mut table = Table::of_format(&[]);
    for (line, text) in lines(text) {
        table.add(line, ["MAC", KEY].into_iter().zip(text.split_whitespace()));
    }
    table.read(builder)
}

/// Returns whether a text is the configuration of ssh: hosts with their addresses.
pub(super) fn is_ssh(text: &str) -> bool {
    let begins = |word: &str| lines(text).any(|(_, line)| ssh_option(line).0.eq_ignore_ascii_case(word));
    let is_first = lines(text).next().is_some_and(|(_, line)| ssh_option(line).0.eq_ignore_ascii_case("host"));
    is_first && begins("hostname")
}

/// Splits `HostName 10.0.0.1` or `HostName=10.0.0.1`.
fn ssh_option(line: &str) -> (&str, &str) {
    line.split_once([' ', '\t', '=']).map_or((line, ""), |(option, value)| (option, value.trim()))
}

/// Reads the configuration of ssh. Patterns such as `*` are no nodes.
///
/// # Errors
/// [`InventoryError`] if there are too many nodes.
pub(super) fn read_ssh(text: &str, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    builder.taken_for("an SSH configuration", true);
    let mut node = None;
    for (line, text) in lines(text) {
        let place = format!("line {line}");
        match ssh_option(text) {
            (option, names) if option.eq_ignore_ascii_case("host") => {
                let name = names.split_whitespace().next().filter(|name| !name.contains(['*', '?', '!']));
                if name != Some(names) {
                    builder.skip("Host patterns and aliases");
                }
                node = name.map(|name| builder.node(name, &place)).transpose()?.flatten();
            }
            (option, value) => match node.clone().map(Owner::Node) {
                Some(owner) if option.eq_ignore_ascii_case("hostname") => {
                    builder.set(&owner, "HostName", values::reached_at(value), value, &place);
                }
                Some(owner) => builder.set_if_mapped(&owner, option, value, &place),
                None => builder.skip(option),
            },
        }
    }
    Ok(())
}

/// Reads names, one per line. Brackets stand for several names.
///
/// # Errors
/// [`InventoryError`] if there are too many nodes.
pub(super) fn read_names(text: &str, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    builder.taken_for(crate::READ_AS_NAMES, true);
    lines(text).try_for_each(|(line, text)| {
        let word = text.trim_matches([',', ';', '"', '\'']);
        builder.nodes(word, word.contains(['[', ',']), &format!("line {line}")).map(drop)
    })
}

/// Returns whether a line is an attribute such as `n1: location.rack: r1`.
pub(super) fn is_attribute(line: &str) -> bool {
    let mut parts = line.splitn(3, ": ");
    let is_word =
        |part: Option<&str>| part.is_some_and(|part| !part.is_empty() && !part.contains([' ', '{', '"', ',']));
    let (node, attribute) = (is_word(parts.next()), parts.next());
    node && is_word(attribute.map(|attribute| attribute.trim_end_matches(':')))
        && (parts.next().is_some() || line.trim_end().ends_with(':'))
}

/// Returns what `nodeattrib` printed for each attribute, with the number of its first line. The following lines of a
/// value are printed as they are.
fn printed_attributes(text: &str) -> Vec<(usize, Cow<'_, str>)> {
    let mut found: Vec<(usize, Cow<'_, str>)> = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        match found.last_mut() {
            Some((_, above)) if !is_attribute(line) => {
                let above = above.to_mut();
                above.push('\n');
                above.push_str(line);
            }
            _ if line.trim().is_empty() => {}
            _ => found.push((number, line.into())),
        }
    }
    found
}

/// Reads the output of `nodeattrib`: `n1: location.rack: r1`, and with `-b` the origin of each value.
///
/// # Errors
/// [`InventoryError`] if there are too many nodes.
pub(super) fn read_attributes(text: &str, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    builder.taken_for("the output of nodeattrib", true);
    builder.has_own_all = true;
    let mut blanks = Vec::new();
    for (line, text) in printed_attributes(text) {
        let place = format!("line {line}");
        let mut parts = text.splitn(3, ':').map(str::trim);
        let (Some(name), Some(attribute), Some(value)) = (parts.next(), parts.next(), parts.next()) else {
            builder.leave_out(&place, "expected NODE: ATTRIBUTE: VALUE");
            continue;
        };
        let Some(node) = builder.node(name, &place)? else { continue };
        let place = format!("{place}, {attribute}");
        let (value, group) = Printed::of(value);
        let is_inherited = group.is_some();
        let owner = match group.map(|group| builder.group(group, &place)) {
            Some(Some(group)) => Owner::Group(group),
            Some(None) => continue,
            None => Owner::Node(node.clone()),
        };
        match value {
            Printed::Nothing if is_inherited => builder.set_named(&owner, attribute, "", place),
            Printed::Nothing => blanks.push((node, attribute.to_owned(), place)),
            Printed::Problem(problem) => {
                builder.leave_out_named(place, attribute, format_args!("it had no value: {problem}"));
            }
            Printed::Expression(expression) => builder.set_named(&owner, attribute, expression, place),
            Printed::Value(value) if attribute == GROUPS => builder.set_named(&Owner::Node(node), GROUPS, value, place),
            Printed::Value(value) => {
                let is_sealed = schema::is_sealed(schema::canonical(attribute));
                let value = if is_sealed { value.to_owned() } else { Expression::literal(value.to_owned()) };
                builder.set_named(&owner, attribute, &value, place);
            }
        }
    }
    // A blank value is printed like a missing one. It is one if the node would inherit another value otherwise.
    for (node, attribute, place) in blanks {
        if builder.inherits(&node, &attribute) {
            builder.set_named(&Owner::Node(node), &attribute, "", place);
        }
    }
    Ok(())
}

/// The value of a node's attribute, as `nodeattrib` prints it.
enum Printed<'a> {
    /// There is no value.
    Nothing,
    Value(&'a str),
    /// The expression that computes the value.
    Expression(&'a str),
    /// Why there is no value.
    Problem(&'a str),
}

impl<'a> Printed<'a> {
    /// Parses `VALUE (inherited from group GROUP, derived from expression "EXPRESSION", written by WHO at WHEN)`. Each
    /// part may be missing. Also returns the group.
    fn of(text: &'a str) -> (Self, Option<&'a str>) {
        const ORIGINS: [&str; 4] =
            ["inherited from group ", "derived from expression \"", "written by ", "written at "];
        let origin = |at: usize| {
            let origin = text[at..].trim_start().strip_prefix('(')?.strip_suffix(')')?;
            ORIGINS.iter().any(|words| origin.starts_with(words)).then_some((text[..at].trim_end(), origin))
        };
        let begins = text.match_indices('(').map(|(at, _)| at);
        let (value, origin) =
            begins.filter(|at| *at == 0 || text[..*at].ends_with(' ')).find_map(origin).unwrap_or((text, ""));
        let (group, origin) = match origin.strip_prefix(ORIGINS[0]) {
            Some(rest) => {
                let (group, rest) = rest.split_once(", ").unwrap_or((rest, ""));
                (Some(group), rest)
            }
            None => (None, origin),
        };
        let printed = if let Some(problem) = value.strip_prefix("*ERROR*") {
            Self::Problem(problem.trim().trim_start_matches("BROKEN EXPRESSION: "))
        } else if let Some(rest) = origin.strip_prefix(ORIGINS[1]) {
            let end = rest.find("\", written ").or_else(|| rest.rfind('"')).unwrap_or(rest.len());
            Self::Expression(&rest[..end])
        } else if value.is_empty() {
            Self::Nothing
        } else {
            Self::Value(value)
        };
        (printed, group)
    }
}

/// Reads genders: nodes, followed by a blank and their attributes. An attribute without a value is a group.
///
/// # Errors
/// [`InventoryError`] if there are too many nodes.
pub(super) fn read_genders(text: &str, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    builder.taken_for("genders", true);
    let mut table = Table::of_format(&[]);
    let mut values = 0;
    let mut text_bytes = 0;
    for (line, text) in lines(text) {
        let place = format!("line {line}");
        let (nodes, attributes) = text.split_once([' ', '\t']).unwrap_or((text, ""));
        let nodes = builder.nodes(nodes, nodes.contains(['[', ',']), &place)?;

        // Each node of a range gets a row of its own, so the limits apply before the table is built.
        let own_values = attributes.split(',').map(|word| word.split_once('=').map_or(word, |(_, value)| value));
        let count = own_values.clone().filter(|value| !value.is_empty()).count();
        values += nodes.len() * count;
        text_bytes += nodes.len() * own_values.map(str::len).sum::<usize>();
        builder.check_limits(values, text_bytes, &place)?;

        for node in nodes {
            // `%n` is the node's name.
            let attributes = attributes.replace("%n", node.as_str()).replace("%%", "%");
            builder.memory.spend(RECORD_BYTES + footprint::of_copies(count, attributes.len()))?;
            let pairs = attributes.split(',').map(str::trim).map(|word| word.split_once('=').unwrap_or((GROUPS, word)));
            table.add(line, [(KEY, node.as_str())].into_iter().chain(pairs));
        }
    }
    table.read(builder)
}

#[cfg(test)]
mod tests {
    use snapbox::{assert_data_eq, str};

    use super::super::testing::{read, refusal, warnings_of};

    #[test]
    fn a_range_of_genders_is_refused_before_its_values_are_multiplied() {
        let attributes = ",a=b".repeat(30_000);
        assert!(refusal(&format!("n[1-9000] web{attributes}\n")).contains("more than 3000000 values"));
        let value = "x".repeat(60_000);
        assert!(refusal(&format!("n[1-9000] web,a={value}\n")).contains("128 MiB"));
    }

    #[test]
    fn a_list_with_one_name_per_line_is_read() {
        assert_eq!(
            read("# racks\nn1\n10-1-12-30\nweb[01-02]\n"),
            ["node 10-1-12-30:", "node n1:", "node web01:", "node web02:"]
        );
        assert!(warnings_of("n1\nn_1!\n")[0].starts_with("line 2: skipped: \"n_1!\""));
        assert_eq!(read("n[1-2],login\n"), ["node login:", "node n1:", "node n2:"], "as `nodeset -f` prints them");
    }

    #[test]
    fn printed_attribute_listings_are_read() {
        let text = "pine1: bmc: 198.51.100.81\npine1: groups: rack1,everything\n\
            pine1: secret.hardwaremanagementuser: ********\npine1: info.note: a: b\n";
        assert_eq!(
            read(text),
            ["group rack1:", "node pine1 [rack1]: hardwaremanagement.manager=198.51.100.81 info.note=a: b"]
        );
    }

    #[test]
    fn printed_values_may_be_blank_or_have_several_lines() {
        let text = "n1: custom.owner:\nn1: custom.none:\nn1: groups: rack1,everything\nn1: info.note: one\n  two: 2\n\
            n2: custom.owner: ops (inherited from group rack1)\nn2: custom.site: (inherited from group rack1)\n\
            n2: groups: rack1,everything\n";
        assert_eq!(
            read(text),
            [
                "group rack1: custom.owner=ops custom.site=",
                "node n1 [rack1]: custom.owner= info.note=one\n  two: 2",
                "node n2 [rack1]:"
            ]
        );
    }

    #[test]
    fn the_printed_origin_of_a_value_is_stripped() {
        let text = "n1: groups: rack1,everything (written by ann at 2026-01-02 03:04:05)
n1: custom.t: 1 (derived from expression \"{n1}\")
n1: custom.u: 3 (derived from expression \"{(n1 + 2)}\", written by ann at 2026-01-02 03:04:05)
n1: custom.v: a (b) (written at 2026-01-02 03:04:05)
n1: custom.w: {n1}
n1: location.rack: r1 (inherited from group rack1)
n1: location.row: 4 (inherited from group rack1, derived from expression \"{n1+3}\")
n1: custom.x: *ERROR* BROKEN EXPRESSION: the name n1 has no number 2, only 1 (derived from expression \"{n2}\")
";
        assert_eq!(
            read(text),
            [
                "group rack1: location.rack=r1 location.row={n1+3}",
                "node n1 [rack1]: custom.t={n1} custom.u={(n1 + 2)} custom.v=a (b) custom.w={{n1}}"
            ]
        );
        assert_data_eq!(
            warnings_of(text).join("\n"),
            str!["line 8, custom.x: skipped: it had no value: the name n1 has no number 2, only 1"]
        );
    }

    #[test]
    fn clustershell_and_genders_groups_are_read() {
        let groups = ["group adm:", "group gpu:", "node n1 [adm]:", "node n2 [gpu,adm]:", "node n3 [gpu,adm]:"];
        assert_eq!(read("adm: n1 @gpu\ngpu: n[2-3]\n"), groups);
        assert_eq!(read("roles:\n  adm: n1,@gpu\n  gpu: ['n2', 'n3']\n"), groups);
        assert_eq!(
            read("n1 mgr,rack=r1\nn[2-3] compute\n"),
            [
                "group compute:",
                "group mgr:",
                "node n1 [mgr]: location.rack=r1",
                "node n2 [compute]:",
                "node n3 [compute]:"
            ]
        );
        assert_eq!(
            read("n1 compute,rack=7\nn2 rack=8,os=rhel\n"),
            ["group compute:", "node n1 [compute]: location.rack=7", "node n2: custom.os=rhel location.rack=8"]
        );
        let conman = ["group mgr:", "node login [mgr]: custom.conman=login-c", "node n1 [mgr]:"];
        assert_eq!(read("login mgr,conman=%n-c\nn1 mgr\n"), conman);
    }

    #[test]
    fn nodes_are_found_in_the_files_of_other_programs() {
        assert_eq!(
            read("52:54:00:00:00:01 n1\n52-54-00-00-00-02\tn2\n"),
            ["node n1: net.hwaddr=52:54:00:00:00:01", "node n2: net.hwaddr=52:54:00:00:00:02"]
        );
        assert_eq!(
            read(
                "Host n1 alias\n  HostName 10.0.0.1\n  User root\nHost *\n  HostName %h.lan\n\
                 Host n2\n  HostName=n2.lan\n"
            ),
            ["node n1: net.ipv4_address=10.0.0.1", "node n2: net.hostname=n2.lan"]
        );
    }
}
