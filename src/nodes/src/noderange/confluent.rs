//! Translates a noderange into Confluent's syntax, with the same meaning.
//!
//! | here | in Confluent |
//! |---|---|
//! | `@rack1` | `rack1`, unless a node has that name |
//! | `all` | `everything` |
//! | `rack=7` | `location.rack==7` |
//! | `n1.site-n3.site`, `n1+2` | `n[1:3].site`, `n[1:3]` |
//!
//! Some cannot be translated: patterns with parentheses, several pagination operators, and names that do not exist yet.

use super::evaluate::{ALL, EVERYTHING};
use super::name_ranges::{Piece, count, each, range};
use super::{Atom, Expression, Operator, Page, Selection};

/// Returns whether a name exists.
type Known<'k> = &'k dyn Fn(&str) -> bool;

impl Expression {
    /// Returns the noderange in Confluent's syntax; none when it would select other nodes there or is invalid.
    pub fn for_confluent(&self, is_node: Known<'_>, is_group: Known<'_>) -> Option<String> {
        let names = written(&self.selection, is_node, is_group)?;
        let Some(Page { skip, limit }) = self.selection.page else { return Some(names) };
        // Confluent applies the last operator to the pagination too, so any operator but a union needs parentheses.
        let is_joined = self.selection.steps.last().is_some_and(|step| step.operator != Operator::Union);
        let names = if is_joined { format!("({names})") } else { names };
        Some(format!("{names}<{skip}") + &limit.map_or_else(String::new, |limit| format!(">{limit}")))
    }
}

fn written(selection: &Selection, is_node: Known<'_>, is_group: Known<'_>) -> Option<String> {
    let mut text = String::new();
    for step in &selection.steps {
        text.push_str(match step.operator {
            _ if text.is_empty() => "",
            Operator::Union => ",",
            Operator::Exclude => ",-",
            Operator::Intersect => "@",
        });
        match &step.atom {
            Atom::All => text.push_str(EVERYTHING),
            Atom::Names { is_group: true, pieces, .. } => {
                let is_meant = |name: &str| is_group(name) && !is_node(name);
                text.push_str(&names(pieces, &is_meant)?);
            }
            Atom::Names { is_group: false, pieces, .. } => {
                let is_known = |name: &str| is_node(name) || is_group(name);
                text.push_str(&names(pieces, &is_known).or_else(|| several(pieces, &is_known))?);
            }
            Atom::Pattern(pattern) => {
                text.push('~');
                text.push_str(pattern.for_confluent()?);
            }
            Atom::Comparison(comparison) => text.push_str(&comparison.for_confluent()?),
            // In Confluent a page applies to the whole expression, wherever it is written.
            Atom::Parentheses(inner) if inner.page.is_some() => return None,
            Atom::Parentheses(inner) => {
                text.push('(');
                text.push_str(&written(inner, is_node, is_group)?);
                text.push(')');
            }
        }
    }
    Some(text)
}

/// Writes names, all of which must exist. Brackets that leave no name cannot be written.
fn names(pieces: &[Piece], is_known: Known<'_>) -> Option<String> {
    if count(pieces) == 0 {
        return None;
    }
    each(pieces, &mut String::new(), &mut |name| if is_known(name) { Ok(()) } else { Err(()) }).ok()?;
    Some(pieces.iter().map(Piece::to_string).collect())
}

/// Writes a word that is not a name itself: a range, or the word for all names.
fn several(pieces: &[Piece], is_known: Known<'_>) -> Option<String> {
    if count(pieces) > 1 {
        return None;
    }
    let word: String = pieces.iter().map(Piece::to_string).collect();
    // Confluent accepts only letters and digits in the ends of a range.
    let is_alike = word.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b':'));
    match range(&word) {
        Ok(Some(pieces)) => names(&pieces, is_known).map(|names| if is_alike { word } else { names }),
        _ => (word == ALL).then(|| EVERYTHING.to_owned()),
    }
}

/// Returns whether Confluent parses a pattern or a value as one word.
///
/// Anything is allowed in brackets, and outside them only what can be part of a name there.
pub(super) fn is_word(text: &str) -> bool {
    let mut rest = text;
    while let Some(sign) = rest.chars().next() {
        let length = match sign {
            '[' => match rest.find(']') {
                Some(end) if end > 1 && !rest[1..end].contains(['[', '\n']) => end + 1,
                _ => return false,
            },
            _ if sign.is_ascii_alphanumeric() || "~^$/-_:.*+".contains(sign) => 1,
            _ => return false,
        };
        rest = &rest[length..];
    }
    true
}

#[cfg(test)]
mod tests {
    use super::super::parse;

    fn written(text: &str) -> Option<String> {
        let is_node = |name: &str| matches!(name, "n1" | "n2" | "n3" | "n1.x" | "n2.x" | "grid");
        let is_group = |name: &str| matches!(name, "rack1" | "rack2" | "grid" | "everything");
        parse(text).expect(text).for_confluent(&is_node, &is_group)
    }

    #[test]
    fn a_noderange_is_converted_to_confluent_syntax() {
        for (text, expected) in [
            ("n1, rack[1-2] ,- n[1-3:2]", "n1,rack[1:2],-n[1:3:2]"),
            ("@rack1@n1", "rack1@n1"),
            ("all,-(n2,@rack2)", "everything,-(n2,rack2)"),
            ("n1-n3,n2+1,n1+0", "n1-n3,n[2:3],n[1]"),
            ("n1.x-n2.x", "n[1:2].x"),
            ("rack=7", "location.rack==7"),
            ("location.rack!=7,custom.a=", "location.rack!=7,custom.a=="),
            ("rack=~^[12]$,u!~3", "location.rack=~^[12]$,location.u!~3"),
            ("~^n[13],/2$", "~^n[13],~2$"),
            ("net.*switch=sw1", "net.*switch==sw1"),
            ("<1>2", "everything<1>2"),
            ("rack1>2", "rack1<0>2"),
            ("rack1@n1>2", "(rack1@n1)<0>2"),
        ] {
            assert_eq!(written(text).as_deref(), Some(expected), "{text}");
        }
    }

    #[test]
    fn a_noderange_that_confluent_would_misread_is_not_converted() {
        for text in [
            "@grid",
            "n1,n9",
            "n1-n9",
            "~^n(1|2)$",
            "custom.owner=\"a b\"",
            "custom.owner=a=b",
            "net.*switch!=sw1",
            "net.*switch=",
            "collective.failback=none",
            "groups=rack1",
            "id.index=1",
            "net.bootable=true",
            "(rack1>1),n3",
            "n1,n[1,-1]",
        ] {
            assert_eq!(written(text), None, "{text}");
        }
    }
}
