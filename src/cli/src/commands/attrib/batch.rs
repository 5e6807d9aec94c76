//! Parses the lines of an assignment file for `attrib --set`.
//!
//! Confluent parses such a line as a shell does: `location.rack=r1 custom.note="two words"` is two pairs. Here a value
//! may also contain unquoted spaces. It then ends before the next word that begins a pair.

use collective_nodes::attributes::assigned_name;
use collective_nodes::schema;

/// Returns the pairs of a line as `name=value`, without the quotes around a whole value.
pub(super) fn pairs(line: &str) -> Result<Vec<String>, String> {
    let mut pairs = Vec::new();
    let mut rest = line.trim();
    while !rest.is_empty() {
        let is_name = |name: &str| !name.is_empty() && !name.contains(char::is_whitespace);
        let Some((name, after)) = rest.split_once('=').filter(|(name, _)| is_name(name)) else {
            return Err(format!("{rest:?} is not an assignment of the form name=value"));
        };
        let (value, next) = match quoted(after) {
            Some(found) => found,
            None => {
                let end = end_of_value(after)?;
                (after[..end].trim_end().to_owned(), &after[end..])
            }
        };
        pairs.push(format!("{name}={value}"));
        rest = next.trim_start();
    }
    Ok(pairs)
}

/// Parses a value that is completely in quotes. Returns the value and the rest of the text.
fn quoted(text: &str) -> Option<(String, &str)> {
    let quote = text.chars().next().filter(|first| matches!(first, '"' | '\''))?;
    let mut value = String::new();
    let mut chars = text[1..].char_indices().peekable();
    while let Some((at, c)) = chars.next() {
        match c {
            // As in a shell, a backslash within double quotes escapes a double quote or a backslash.
            '\\' if quote == '"' && chars.peek().is_some_and(|(_, next)| matches!(next, '"' | '\\')) => {
                value.extend(chars.next().map(|(_, next)| next));
            }
            _ if c == quote => {
                let rest = &text[1 + at + c.len_utf8()..];
                return (rest.is_empty() || rest.starts_with(char::is_whitespace)).then_some((value, rest));
            }
            _ => value.push(c),
        }
    }
    None
}

/// Returns where a value without quotes ends: before the next word that sets an attribute.
fn end_of_value(text: &str) -> Result<usize, String> {
    let starts = text.char_indices().filter(|(at, c)| c.is_whitespace() && !text[*at..].trim_start().is_empty());
    for (at, _) in starts {
        let word = text[at..].trim_start().split(char::is_whitespace).next().unwrap_or_default();
        let Some((name, _)) = word.split_once('=') else { continue };
        let name = schema::canonical(assigned_name(name));
        if schema::is_known(name) || schema::is_sealed(name) {
            return Ok(at);
        }
        let is_mistyped = name.contains('.') && schema::nearest_attribute(name).is_some();
        if is_mistyped && let Some(nearest) = schema::meant_attribute(name) {
            return Err(format!(
                "unknown attribute {name}; did you mean {nearest}? If it is part of a value, quote the value"
            ));
        }
    }
    Ok(text.len())
}

#[cfg(test)]
mod tests {
    use snapbox::{assert_data_eq, str};

    use super::*;

    #[test]
    fn a_line_holds_one_pair_or_more() {
        for (line, expected) in [
            ("custom.x=1", &["custom.x=1"][..]),
            ("custom.x=1 custom.y=2", &["custom.x=1", "custom.y=2"]),
            ("custom.x=1\tgroups,=rack1  location.rack=", &["custom.x=1", "groups,=rack1", "location.rack="]),
            ("custom.note=two words custom.y=2", &["custom.note=two words", "custom.y=2"]),
            ("custom.note=\"two words\" bmc=10.0.0.1", &["custom.note=two words", "bmc=10.0.0.1"]),
            ("custom.note='see custom.y=2'", &["custom.note=see custom.y=2"]),
            (r#"custom.note="say \"hi\" ""#, &["custom.note=say \"hi\" "]),
            (r#"custom.json={"a": "b c"}"#, &[r#"custom.json={"a": "b c"}"#]),
            ("custom.kernel=quiet root=/dev/sda1 rd.luks=0", &["custom.kernel=quiet root=/dev/sda1 rd.luks=0"]),
        ] {
            assert_eq!(pairs(line).expect(line), expected, "{line}");
        }
    }

    #[test]
    fn text_that_is_not_an_assignment_is_rejected() {
        let lines = ["custom.x", "custom.x 1=2", "custom.x=\"1\" and more", "custom.x=1 locaton.rack=2"];
        assert_data_eq!(
            lines.map(|line| pairs(line).expect_err(line)).join("\n"),
            str![[r#"
"custom.x" is not an assignment of the form name=value
"custom.x 1=2" is not an assignment of the form name=value
"and more" is not an assignment of the form name=value
unknown attribute locaton.rack; did you mean location.rack? If it is part of a value, quote the value
"#]]
        );
    }
}
