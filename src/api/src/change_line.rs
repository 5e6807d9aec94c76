//! The lines in `changes` of the response to a write, as a type. It is not part of the library's public API.
//!
//! Their text is a released data format. Members write it and clients read it only through [`ChangeLine`].

use std::fmt;

/// One change, such as `node n1: id.serial=J3`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangeLine<'a> {
    /// The kind and the name of what changes, such as `node n1`.
    pub subject: &'a str,
    /// What happens to it.
    pub change: Change<'a>,
}

/// A change to a node, a group or a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// The node or group is defined.
    Created,
    /// It is removed.
    Removed,
    /// The setting gets a value.
    Set,
    /// This attribute gets this value.
    Assigned(&'a str, &'a str),
    /// This attribute is cleared.
    Cleared(&'a str),
    /// Something else, in these words.
    Other(&'a str),
}

impl<'a> ChangeLine<'a> {
    /// Parses a line; none if it has no subject.
    pub fn parse(line: &'a str) -> Option<Self> {
        let (subject, rest) = line.split_once(": ")?;
        let change = match (rest, rest.split_once('=')) {
            (_, Some((attribute, value))) => Change::Assigned(attribute, value),
            ("created", _) => Change::Created,
            ("removed", _) => Change::Removed,
            ("set", _) => Change::Set,
            _ => rest.strip_suffix(" cleared").map_or(Change::Other(rest), Change::Cleared),
        };
        Some(Self { subject, change })
    }
}

impl fmt::Display for ChangeLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.subject)?;
        match self.change {
            Change::Created => f.write_str("created"),
            Change::Removed => f.write_str("removed"),
            Change::Set => f.write_str("set"),
            Change::Assigned(attribute, value) => write!(f, "{attribute}={value}"),
            Change::Cleared(attribute) => write!(f, "{attribute} cleared"),
            Change::Other(words) => f.write_str(words),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_lines_keep_their_released_format_and_parse_unambiguously() {
        for (text, change) in [
            ("node n1: created", Change::Created),
            ("node n1: removed", Change::Removed),
            ("node n1: set", Change::Set),
            ("node n1: info.note cleared", Change::Cleared("info.note")),
            ("node n1: info.note=fan: removed", Change::Assigned("info.note", "fan: removed")),
            ("node n1: info.note=a=b cleared", Change::Assigned("info.note", "a=b cleared")),
        ] {
            let line = ChangeLine { subject: "node n1", change };
            assert_eq!(line.to_string(), text);
            assert_eq!(ChangeLine::parse(text), Some(line));
        }
    }
}
