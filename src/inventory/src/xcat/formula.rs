//! Converts xCAT's regular expression values, such as `|\D+(\d+)|10.0.0.($1+100)|`, to attribute expressions, such as
//! `10.0.0.{n1+100}`.
//!
//! xCAT computes them from a node's name. Without the first part, `$1` is the first number in the name. Most have an
//! equivalent expression.

use collective_nodes::expression::Expression;

/// A value that is made of a node's name.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Formula {
    /// The expression with the same meaning.
    Expression(String),
    /// The formula has no equivalent expression.
    Other,
}

impl Formula {
    /// Reads a formula; none if the value is a plain one.
    pub(super) fn read(value: &str) -> Option<Self> {
        let (pattern, template) = ['|', '/'].into_iter().find_map(|mark| {
            let inner = value.strip_prefix(mark)?.strip_suffix(mark)?;
            match inner.rsplit_once(mark) {
                // The pattern itself may contain the delimiter.
                Some((pattern, template)) if pattern.contains(['(', '\\', '^', '$', '[', '*', '+']) => {
                    (mark == '|' || !pattern.contains(mark)).then_some((Some(pattern), template))
                }
                None if mark == '|' && inner.contains('$') => Some((None, inner)),
                _ => None,
            }
        })?;
        let expression = pattern.is_none_or(takes_numbers_in_order).then(|| expression(template)).flatten();
        let expression = expression.or_else(|| replacement(pattern?, template)).or_else(|| affixes(pattern?, template));
        Some(expression.map_or(Self::Other, Self::Expression))
    }
}

/// Returns whether the groups of a regular expression are the first numbers of the name, in order.
fn takes_numbers_in_order(pattern: &str) -> bool {
    let parts: Vec<String> =
        pattern.replace("[0-9]", "\\d").split("(\\d+)").map(|part| part.replace("\\D", "")).collect();
    let (_, before) = parts.split_last().unwrap_or((&parts[0], &[]));
    let skips_no_number = |part: &String| {
        part.chars().all(|letter| letter.is_ascii_alphabetic() || matches!(letter, '^' | '+' | '*' | '-' | '_'))
    };
    !before.is_empty() && before.iter().all(skips_no_number)
}

/// Converts the second part of a formula. Arithmetic stands in parentheses.
///
/// Without them `$1` keeps the leading zeros, so `bmc$1` is `bmc007` for n007. In an address they do not matter.
fn expression(template: &str) -> Option<String> {
    let is_address = template.chars().all(|sign| sign.is_ascii_digit() || ". $()+-*/%".contains(sign));
    // A number by itself in parentheses is as it stands in the name, too.
    let is_text = |term: &str| !term.contains(['+', '-', '*', '/', '%']);
    let mut text = String::new();
    let mut rest = template;
    while let Some(at) = rest.find(['(', '$', '{', '}']) {
        text.push_str(&rest[..at]);
        rest = &rest[at..];
        let length = match rest.as_bytes()[0] {
            b'(' => closing(rest)?,
            b'$' if is_address => 1 + rest[1..].bytes().take_while(u8::is_ascii_digit).count(),
            _ => return None,
        };
        let (term, behind) = rest.split_at(length);
        let term = term.strip_prefix('(').and_then(|term| term.strip_suffix(')')).unwrap_or(term);
        if !is_address && is_text(term) || !term.chars().all(|sign| sign.is_ascii_digit() || " $()+-*/%".contains(sign))
        {
            return None;
        }
        text.push_str(&format!("{{{}}}", term.replace('$', "n")));
        rest = behind;
    }
    text.push_str(rest);
    matches!(Expression::parse(&text), Ok(Some(_))).then_some(text)
}

/// Returns the expression for a name in which only the letters before its number are replaced: `|^n(\d+)$|bmc($1)|`.
fn replacement(pattern: &str, template: &str) -> Option<String> {
    let letters = pattern.strip_prefix('^')?.replace("[0-9]", "\\d").strip_suffix("(\\d+)$")?.to_owned();
    let template = template.replace("($1)", "$1");
    let (before, behind) = template.split_once("$1")?;
    let is_prefix = !letters.is_empty() && letters.chars().all(|letter| letter.is_ascii_alphabetic());
    (is_prefix && is_plain(before) && is_plain(behind))
        .then(|| format!("{{node.replace('{letters}','{before}')}}{behind}"))
}

/// Returns the expression for the whole name with text around it: `|\z|-imm|` or `|(.*)|($1)-imm|`.
fn affixes(pattern: &str, template: &str) -> Option<String> {
    let template = template.replace("($1)", "$1");
    let (before, behind) = match pattern {
        "$" | "\\z" | "\\Z" => ("", &*template),
        "^" | "\\A" => (&*template, ""),
        _ if ["(.*)", "(.+)", "(\\S+)"].contains(&pattern.trim_matches(['^', '$'])) => template.split_once("$1")?,
        _ => return None,
    };
    (is_plain(before) && is_plain(behind)).then(|| format!("{before}{{node}}{behind}"))
}

fn is_plain(text: &str) -> bool {
    text.chars().all(|sign| sign.is_ascii_alphanumeric() || matches!(sign, '-' | '.' | '_'))
}

/// Returns the length of the text up to the parenthesis that closes the first one.
fn closing(text: &str) -> Option<usize> {
    let mut depth = 0;
    let at = text.find(|sign| {
        depth += i32::from(sign == '(') - i32::from(sign == ')');
        depth == 0
    });
    at.map(|at| at + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_formula_becomes_an_expression_with_the_same_meaning() {
        for (formula, expression) in [
            ("|(.*)|($1)-bmc|", "{node}-bmc"),
            ("|\\z|-imm|", "{node}-imm"),
            ("/$/-imm/", "{node}-imm"),
            ("|^|bmc-|", "bmc-{node}"),
            ("|10.1.0.($1)|", "10.1.0.{n1}"),
            ("|\\D+(\\d+)|10.0.0.($1+100)|", "10.0.0.{n1+100}"),
            ("|\\D+(\\d+)\\D+(\\d+).*$|10.0.$1.($2)|", "10.0.{n1}.{n2}"),
            ("|node([0-9]+)$|rack((($1-1)/24)+1)|", "rack{((n1-1)/24)+1}"),
            ("|^n(\\d+)$|bmc($1)|", "{node.replace('n','bmc')}"),
            ("|^node(\\d+)$|mgmt-$1.lan|", "{node.replace('node','mgmt-')}.lan"),
            ("|node(\\d+)(a|b)|10.0.0.($1)|", "10.0.0.{n1}"),
        ] {
            assert_eq!(Formula::read(formula), Some(Formula::Expression(expression.to_owned())), "{formula}");
        }
        for formula in ["|(.)|($1)-bmc|", "|\\w+(\\d+)|10.0.0.$1|", "|rack2(\\d+)|10.0.0.($1)|", "|n(\\d+)|{$1}|"] {
            assert_eq!(Formula::read(formula), Some(Formula::Other), "{formula}");
        }
        for plain in ["/node([0-9]+)$/rack(($1-1)/24+1)/", "10.0.0.1", "/opt/x/", "/opt/a/b/", "|a|", "|", "", "a|b|c"]
        {
            assert_eq!(Formula::read(plain), None, "{plain}");
        }
    }
}
