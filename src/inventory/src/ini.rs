//! Imports Ansible's INI inventories: `[group]` with one host per line, `[group:children]` and `[group:vars]`.

use collective_nodes::attributes::Owner;

use super::builder::{InventoryBuilder, Severity, cut};
use super::hierarchy::{GROUP_PRIORITY, Hierarchy, UNGROUPED};
use super::{InventoryError, ranges};

/// Reads an INI inventory.
///
/// # Errors
/// [`InventoryError`] if groups contain one another.
pub(super) fn read(text: &str, builder: &mut InventoryBuilder) -> Result<(), InventoryError> {
    builder.taken_for(crate::READ_AS_ANSIBLE, false);
    let mut groups = Hierarchy::default();
    let (mut group, mut part) = (UNGROUPED, "hosts");
    groups.add(group, &"line 1");
    for (number, line) in text.lines().enumerate().map(|(index, line)| (index + 1, line.trim())) {
        let place = format!("line {number}");
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }
        if let Some(section) = section(line) {
            let (name, kind) = section.rsplit_once(':').unwrap_or((section, "hosts"));
            if !["hosts", "children", "vars"].contains(&kind) {
                let message = format!("[{section}]: skipped: expected [GROUP], [GROUP:children] or [GROUP:vars]");
                builder.plan.has_dropped_rows = true;
                builder.report(Severity::Dropped, &place, message);
            }
            (group, part) = (name.trim(), kind);
            groups.add(group, &place);
            continue;
        }
        match part {
            "children" => groups.add_child(group, line.split([' ', '\t', '#']).next().unwrap_or_default(), &place),
            "vars" => variable(line, group, &place, &mut groups, builder),
            _ => host(line, group, &place, &mut groups, builder)?,
        }
    }
    groups.join(builder)
}

/// Returns the text in the brackets of a line that begins a section.
pub(super) fn section(line: &str) -> Option<&str> {
    let (section, rest) = line.strip_prefix('[')?.split_once(']')?;
    let rest = rest.trim_start();
    (!section.trim().is_empty() && (rest.is_empty() || rest.starts_with(['#', ';']))).then(|| section.trim())
}

/// Reads a host, as in `web[01:20] ansible_host=192.0.2.1 owner="ann b"`.
fn host(
    line: &str,
    group: &str,
    place: &String,
    groups: &mut Hierarchy,
    builder: &mut InventoryBuilder,
) -> Result<(), InventoryError> {
    let Some(words) = words(line) else {
        builder.leave_out(place, "unterminated quote");
        return Ok(());
    };
    let Some((pattern, variables)) = words.split_first() else { return Ok(()) };
    if variables.iter().any(|word| !word.contains('=') || word.starts_with('=')) {
        let rule = "expected only NAME=VALUE, without spaces around the equals sign";
        builder.leave_out(place, format!("after the host {:?}, {rule}", cut(pattern)));
        return Ok(());
    }
    let nodes = builder.hosts(pattern, place)?;
    let bytes: usize = variables.iter().filter_map(|word| Some(word.split_once('=')?.1.len())).sum();
    builder.check_limits(nodes.len() * variables.len(), nodes.len() * bytes, place)?;
    for node in nodes {
        builder.check_room(variables.len(), bytes, place)?;
        let owner = Owner::Node(node.clone());
        let (_, port) = ranges::split_port(pattern);
        let port = port.map(|port| ("ansible_port", port));
        for (name, value) in port.into_iter().chain(variables.iter().filter_map(|word| word.split_once('='))) {
            builder.variable(&owner, name, value, format_args!("{place}, {name}"));
        }
        groups.add_node(group, node);
    }
    Ok(())
}

/// Reads a variable of a group, as in `ntp_server = "192.0.2.1"`.
fn variable(line: &str, group: &str, place: &String, groups: &mut Hierarchy, builder: &mut InventoryBuilder) {
    let Some((name, value)) = line.split_once('=').filter(|(name, _)| !name.trim().is_empty()) else {
        return builder.leave_out_value(place, "expected NAME=VALUE in the variables of a group");
    };
    if group == UNGROUPED {
        return builder.leave_out_value(place, "variables of the group ungrouped are not supported");
    }
    let value = literal(value.trim());
    if name.trim() == GROUP_PRIORITY {
        return groups.rank(group, value, &format_args!("{place}, {GROUP_PRIORITY}"), builder);
    }
    if let Some(group) = builder.group(group, place) {
        builder.variable(&Owner::Group(group), name, value, format_args!("{place}, {}", name.trim()));
    }
}

/// Returns the value of a variable of a group. Ansible reads it as Python does: a comment may follow a quoted text or a
/// number. Everything else counts as it is written, also behind a `#`.
fn literal(value: &str) -> &str {
    let is_over = |rest: &str| rest.trim_start().is_empty() || rest.trim_start().starts_with('#');
    let quote = value.chars().next().filter(|first| matches!(first, '"' | '\''));
    if let Some((inner, rest)) = quote.and_then(|quote| value[1..].split_once(quote)) {
        return if is_over(rest) { inner } else { value };
    }
    let (first, rest) = value.split_once([' ', '\t', '#']).unwrap_or((value, ""));
    let is_constant = first.parse::<f64>().is_ok() || matches!(first, "True" | "False" | "None");
    if is_constant && is_over(&value[first.len()..]) && !rest.is_empty() { first } else { value }
}

/// Splits a line as a shell does, up to a comment. Returns `None` if a quote is not closed.
fn words(line: &str) -> Option<Vec<String>> {
    let mut words: Vec<String> = Vec::new();
    let (mut quote, mut is_word) = (None, false);
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        let is_blank = letter == ' ' || letter == '\t';
        if quote.is_none() && is_blank {
            is_word = false;
            continue;
        }
        if quote.is_none() && letter == '#' {
            break;
        }
        if !is_word {
            words.push(String::new());
            is_word = true;
        }
        let word = words.last_mut()?;
        match (quote, letter) {
            (Some(open), _) if open == letter => quote = None,
            (None, '"' | '\'') => quote = Some(letter),
            (None | Some('"'), '\\') => word.extend(letters.next()),
            _ => word.push(letter),
        }
    }
    quote.is_none().then_some(words)
}

#[cfg(test)]
mod tests {
    use super::super::testing::{read, warnings_of};

    #[test]
    fn ini_groups_hosts_children_and_variables_are_read() {
        let text = "# mine\nlone\n[web]\nweb[01:02] owner=\"ann b\" ansible_host=192.0.2.1 # old\n\n[site:children]\n\
            web\n[site:vars]\nntp.servers = '10.0.0.1'  # ours\nnote = a # b\n";
        let read = read(text);
        assert_eq!(
            read,
            [
                "group site: custom.note=a # b ntp.servers=10.0.0.1",
                "group web:",
                "node lone:",
                "node web01 [web,site]: custom.owner=ann b net.ipv4_address=192.0.2.1",
                "node web02 [web,site]: custom.owner=ann b net.ipv4_address=192.0.2.1",
            ]
        );
    }

    #[test]
    fn the_group_with_the_higher_priority_comes_first() {
        let ini = "[a]\nn1\n[b]\nn1\n[a:vars]\nansible_group_priority=10\nrack=r1\n[b:vars]\nrack=r2\n";
        let yaml = "a:\n  hosts: {n1: }\n  vars: {ansible_group_priority: 10, rack: r1}\n\
            b:\n  hosts: {n1: }\n  vars: {rack: r2}\n";
        for text in [ini, yaml] {
            assert_eq!(
                read(text),
                ["group a: location.rack=r1", "group b: location.rack=r2", "node n1 [a,b]:"],
                "{text}"
            );
        }
        let warnings = warnings_of("[a]\nn1\n[a:vars]\nansible_group_priority=high\n");
        assert_eq!(warnings, ["line 4, ansible_group_priority: skipped: \"high\" is not an integer"]);
    }

    #[test]
    fn an_ini_problem_is_reported_with_its_line() {
        let warnings = warnings_of("[web]\nweb01\nweb 02\nweb[1-2]\nweb03 a='b\n[web:hots]\n");
        assert_eq!(warnings.len(), 4, "{warnings:?}");
        for (warning, start) in warnings.iter().zip(["line 3: ", "line 4: ", "line 5: ", "line 6: [web:hots]"]) {
            assert!(warning.starts_with(start), "{warning}");
        }
    }
}
