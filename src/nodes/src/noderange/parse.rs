//! Parses a noderange: names, patterns and conditions, and the operators between them.

use std::borrow::Cow;
use std::collections::BTreeSet;

use winnow::ascii::digit1;
use winnow::combinator::{alt, opt};
use winnow::prelude::*;
use winnow::token::{any, take_till, take_while};

use super::condition::{Comparison, Pattern};
use super::name_ranges::{Choice, Piece, check_length, count, count_choices, item, longest};
use super::{
    Atom, EXPRESSION_BYTES_MAX, Expression, NAME_BYTES_TOTAL_MAX, NAMES_MAX, NoderangeError, NoderangeProblem,
    Operator, PIECES_MAX, Page, Selection, Step, WORK_MAX, syntax_hints,
};
use crate::parsing::{Fault, Input, Usage};

use NoderangeProblem::TooMany;

/// Maximum nesting of parentheses.
const DEPTH_MAX: usize = 16;
/// Maximum number of parentheses, patterns and conditions in one noderange, because each may check every node.
const COSTLY_MAX: usize = 64;
/// The cost of a large pattern, as a number of such parts.
const LARGE_PATTERN_COST: usize = 8;
/// Maximum number of terms in a restricted noderange. It suffices to list the members of the largest collective.
const RESTRICTED_TERMS_MAX: usize = 1_024;
/// The cost of a pattern in a restricted noderange, as a number of such terms.
const RESTRICTED_PATTERN_COST: usize = 128;

type Read<T> = Result<T, Fault<NoderangeProblem>>;

/// Parses a noderange.
///
/// # Errors
/// [`NoderangeError`] with the position: [`NoderangeProblem::Syntax`] for an invalid noderange, and [`TooMany`] for
/// brackets with too many names, which are not expanded.
pub fn parse(text: &str) -> Result<Expression, NoderangeError> {
    parse_with(text, Usage::default())
}

/// Parses a noderange within the lower limits of a list of members, which keep it fast enough for the event loop.
///
/// # Errors
/// The same as [`parse`], and also at a condition, at a pattern with Unicode classes, and for too many terms.
pub fn parse_restricted(text: &str) -> Result<Expression, NoderangeError> {
    parse_with(text, Usage { is_restricted: true, ..Usage::default() })
}

fn parse_with(text: &str, state: Usage) -> Result<Expression, NoderangeError> {
    if text.len() > EXPRESSION_BYTES_MAX {
        return Err(NoderangeError::new(text, 0, NoderangeProblem::syntax("the noderange is too long")));
    }
    let mut input = Input { input: text, state };
    let read = selection(&mut input, None);
    let selection = read.map_err(|Fault { left, problem }| {
        let problem = problem.unwrap_or_else(|| NoderangeProblem::syntax("unexpected character"));
        NoderangeError::new(text, text.len() - left, problem)
    })?;
    Ok(Expression { text: text.to_owned(), selection })
}

fn refuse<T>(input: &Input<'_>, problem: impl Into<String>) -> Read<T> {
    Err(Fault::at(input, NoderangeProblem::Syntax(problem.into())))
}

fn spaces(input: &mut Input<'_>) -> Read<()> {
    take_while(0.., char::is_whitespace).void().parse_next(input)
}

/// Counts a part that may be expensive. Fails when there are too many.
fn spend(input: &mut Input<'_>) -> Read<()> {
    input.state.parts += 1;
    if input.state.parts > COSTLY_MAX {
        return refuse(input, format!("a noderange is limited to {COSTLY_MAX} patterns, conditions and parentheses"));
    }
    Ok(())
}

/// Counts the additional cost of a large pattern.
fn spend_large(input: &mut Input<'_>) -> Read<()> {
    input.state.parts += LARGE_PATTERN_COST - 1;
    if input.state.parts > COSTLY_MAX {
        let cause = format!(
            "this pattern is too large: it counts as {LARGE_PATTERN_COST} toward the limit of \
                {COSTLY_MAX} patterns, conditions and parentheses"
        );
        return refuse(input, format!("{cause}; [a-z0-9] is much smaller than \\w"));
    }
    Ok(())
}

/// Counts terms toward the limit of a restricted noderange.
fn spend_terms(input: &mut Input<'_>, terms: usize) -> Read<()> {
    input.state.terms += terms;
    if input.state.is_restricted && input.state.terms > RESTRICTED_TERMS_MAX {
        let limit = format!("a list of members is limited to {RESTRICTED_TERMS_MAX} terms");
        return refuse(input, format!("{limit}; use a group or a range, such as everything or mgt[1-9]"));
    }
    Ok(())
}

/// Parses a whole expression, or the contents of parentheses. `open` is the position of the opening one.
fn selection(input: &mut Input<'_>, open: Option<&Input<'_>>) -> Read<Selection> {
    let mut steps = Vec::new();
    let mut operator = Operator::Union;
    spaces(input)?;
    // `<5>2` without names selects a page of all names.
    if input.input.starts_with(['<', '>']) {
        steps.push(Step { operator, left: input.input.len(), length: 0, atom: Atom::All });
    } else {
        loop {
            spaces(input)?;
            let left = input.input.len();
            let atom = atom(input, operator)?;
            steps.push(Step { operator, left, length: left - input.input.len(), atom });
            spaces(input)?;
            let Some(next) = sign(input)? else { break };
            operator = next;
            spaces(input)?;
            // Scripts that join names leave a comma at the end.
            if operator == Operator::Union && (input.input.is_empty() || input.input.starts_with(')')) {
                break;
            }
        }
    }
    let page = page(input)?;
    match (input.input.chars().next(), open) {
        (None, None) | (Some(')'), Some(_)) => Ok(Selection { steps, page }),
        (None, Some(open)) => refuse(open, "unclosed parenthesis"),
        (Some(')'), None) => refuse(input, "unmatched closing parenthesis"),
        (Some(_), _) if page.is_some() => {
            refuse(input, "< and > must come last; to continue after them, enclose the preceding part in parentheses")
        }
        (Some(_), _) => refuse(input, syntax_hints::trailing_text_hint(input.input)),
    }
}

/// Parses the operator between two parts: `,` or `,-` or `@`.
fn sign(input: &mut Input<'_>) -> Read<Option<Operator>> {
    let Some(sign) = opt(alt((',', '@'))).parse_next(input)? else { return Ok(None) };
    if sign == '@' {
        return Ok(Some(Operator::Intersect));
    }
    spaces(input)?;
    let is_minus = opt('-').parse_next(input)?.is_some();
    Ok(Some(if is_minus { Operator::Exclude } else { Operator::Union }))
}

/// Parses `>3<6`, in either order: three names after the first six.
fn page(input: &mut Input<'_>) -> Read<Option<Page>> {
    let (mut skip, mut limit) = (None, None);
    loop {
        let at = *input;
        let Some(sign) = opt(alt(('<', '>'))).parse_next(input)? else { break };
        spaces(input)?;
        let Some(number) = opt(digit1).parse_next(input)?.map(|digits: &str| digits.parse().unwrap_or(usize::MAX))
        else {
            return refuse(input, format!("expected a number; for example, {sign}5 {}", syntax_hints::paging(sign)));
        };
        let part = if sign == '<' { &mut skip } else { &mut limit };
        if part.replace(number).is_some() {
            return refuse(&at, format!("{sign} may only appear once here"));
        }
        spaces(input)?;
    }
    Ok((skip.is_some() || limit.is_some()).then(|| Page { skip: skip.unwrap_or(0), limit }))
}

fn atom(input: &mut Input<'_>, operator: Operator) -> Read<Atom> {
    spend_terms(input, 1)?;
    let start = *input;
    match input.input.chars().next() {
        Some('(') => {
            spend(input)?;
            any.parse_next(input)?;
            input.state.depth += 1;
            if input.state.depth > DEPTH_MAX {
                return refuse(&start, format!("parentheses can be nested at most {DEPTH_MAX} deep"));
            }
            let inner = selection(input, Some(&start))?;
            input.state.depth -= 1;
            any.parse_next(input)?;
            Ok(Atom::Parentheses(inner))
        }
        Some('~' | '/') => {
            spend(input)?;
            spend_terms(input, RESTRICTED_PATTERN_COST - 1)?;
            any.parse_next(input)?;
            let at = *input;
            let text = written(input)?;
            if text.contains(char::is_whitespace) {
                return refuse(&at, "names cannot contain spaces; separate them with commas");
            }
            let pattern = if input.state.is_restricted { Pattern::ascii(text) } else { Pattern::new(text) };
            let pattern = pattern.or_else(|problem| refuse(&at, problem))?;
            if pattern.is_large {
                spend_large(input)?;
            }
            Ok(Atom::Pattern(pattern))
        }
        None | Some(',' | '@' | ')') if !input.input.starts_with('@') => match operator {
            Operator::Union => refuse(input, "expected a name"),
            Operator::Exclude => refuse(input, "expected a name to exclude after ,-"),
            Operator::Intersect => refuse(input, "expected a name to intersect with after @"),
        },
        _ => match comparison(input)? {
            Some(comparison) => Ok(Atom::Comparison(comparison)),
            None => names(input),
        },
    }
}

/// Parses `location.rack=2`, if there is a comparison.
fn comparison(input: &mut Input<'_>) -> Read<Option<Comparison>> {
    let start = *input;
    let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-' | '*');
    let name = take_while(0.., is_part).parse_next(input)?;
    spaces(input)?;
    let sign = opt(alt(("==", "=~", "!=", "!~", "="))).parse_next(input)?;
    let sign = match sign {
        Some(sign) if !name.is_empty() => sign,
        _ => {
            *input = start;
            return Ok(None);
        }
    };
    if input.state.is_restricted {
        return refuse(&start, "members have no attributes");
    }
    spend(input)?;
    let at = *input;
    let value = written(input)?;
    let comparison = Comparison::new(name, sign, value)
        .or_else(|(is_value, problem)| refuse(if is_value { &at } else { &start }, problem))?;
    if comparison.is_large() {
        spend_large(input)?;
    }
    Ok(Some(comparison))
}

/// Parses a pattern or a value: in quotes, or up to the next separator of a noderange.
///
/// Separators within brackets of any kind belong to it: `~^n(1|2),n5`, `location.room=A (north)`.
fn written<'a>(input: &mut Input<'a>) -> Read<&'a str> {
    spaces(input)?;
    if let Some(quote @ ('"' | '\'')) = input.input.chars().next() {
        let start = *input;
        any.parse_next(input)?;
        let text = take_till(0.., quote).parse_next(input)?;
        return if opt(quote).parse_next(input)?.is_some() { Ok(text) } else { refuse(&start, "unterminated quote") };
    }
    let text = input.input;
    let (mut depth, mut end, mut is_escaped) = (0_usize, text.len(), false);
    for (at, sign) in text.char_indices() {
        let is_page =
            matches!(sign, '<' | '>') && text[at + 1..].trim_start().starts_with(|c: char| c.is_ascii_digit());
        match sign {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '(' | '[' | '{' => depth += 1,
            _ if depth == 0 && (is_page || matches!(sign, ',' | '@' | ')')) => {
                end = at;
                break;
            }
            ')' | ']' | '}' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    let (text, rest) = text.split_at(end);
    input.input = rest;
    Ok(text.trim_end())
}

/// Parses one name with its brackets, or a group after its `@`.
fn names(input: &mut Input<'_>) -> Read<Atom> {
    let is_group = opt('@').parse_next(input)?.is_some();
    let start = *input;
    let mut pieces = Vec::new();
    let mut idle_exclusions = Vec::new();
    loop {
        let literal = take_while(0.., |c: char| is_name(c) || c == '+').parse_next(input)?;
        if !literal.is_empty() {
            pieces.push(Piece::Literal(literal.to_owned()));
        }
        match input.input.chars().next() {
            Some('[') => pieces.push(Piece::Choice(brackets(input, &mut idle_exclusions)?)),
            None | Some(',' | '@' | ')' | '<' | '>') => break,
            Some(c) if c.is_whitespace() => break,
            Some(']') => return refuse(input, "unmatched closing bracket"),
            Some(_) => return refuse(input, syntax_hints::invalid_name_hint(start.input, input.input)),
        }
        if count(&pieces) > NAMES_MAX {
            return Err(Fault::at(&start, TooMany));
        }
        if pieces.len() > PIECES_MAX {
            return refuse(&start, "the name has too many brackets");
        }
    }
    match pieces.first() {
        None => refuse(&start, "expected a name"),
        Some(Piece::Literal(text)) if text.starts_with('-') => {
            refuse(&start, "an exclusion cannot come first; write NAMES,-NAMES")
        }
        Some(_) => {
            // One name costs no more than its text, and may be a range between two names.
            if pieces.iter().any(|piece| matches!(piece, Piece::Choice(_))) {
                check_length(&pieces).map_err(|problem| Fault::at(&start, problem))?;
            }
            charge(input, &start, count(&pieces))?;
            input.state.name_bytes += count(&pieces) * longest(&pieces);
            if input.state.name_bytes > NAME_BYTES_TOTAL_MAX {
                return Err(Fault::at(&start, NoderangeProblem::NamesTooLarge));
            }
            Ok(Atom::Names { is_group, pieces, idle_exclusions })
        }
    }
}

/// Counts the names that are written, so that a short text cannot cause much work.
fn charge(input: &mut Input<'_>, at: &Input<'_>, names: usize) -> Read<()> {
    input.state.names = input.state.names.saturating_add(names);
    if input.state.names > WORK_MAX { Err(Fault::at(at, TooMany)) } else { Ok(()) }
}

/// Parses `[1-3,5,-2]`. The operator `@` keeps what is also in the following item.
/// The exclusions that remove nothing are added to `idle_exclusions`.
fn brackets(input: &mut Input<'_>, idle_exclusions: &mut Vec<String>) -> Read<Vec<Choice>> {
    let open = *input;
    any.parse_next(input)?;
    let mut choices: Vec<Choice> = Vec::new();
    let mut operator = Operator::Union;
    let mut is_first = true;
    loop {
        spaces(input)?;
        if input.input.starts_with('-') && is_first {
            return refuse(input, "an exclusion cannot come first in brackets");
        }
        if operator == Operator::Union && opt('-').parse_next(input)?.is_some() {
            operator = Operator::Exclude;
        }
        let at = *input;
        let text = bracketed(input)?;
        let next = input.input.chars().next();
        match next {
            _ if text.starts_with('/') => return refuse(&at, "patterns are not allowed in brackets"),
            Some(',' | '@' | ']') if text.is_empty() => return refuse(&at, "expected a number"),
            Some(',' | '@' | ']') => {}
            None => return refuse(&open, "unclosed bracket"),
            Some('~') => return refuse(input, "patterns are not allowed in brackets"),
            Some('[') => return refuse(input, "brackets cannot be nested"),
            Some(_) => return refuse(input, "invalid character in brackets"),
        }
        let choice = item(&text).map_err(|problem| Fault::at(&at, problem))?;
        let named = count_choices(std::slice::from_ref(&choice));
        charge(input, &at, named)?;
        if operator == Operator::Union {
            spend_terms(input, 1)?;
            choices.push(choice);
        } else {
            let count_before = count_choices(&choices);
            charge(input, &at, count_before)?;
            // Unlike a union, this spells out both sides.
            spend_terms(input, count_before + named)?;
            let named: BTreeSet<String> = choice.texts().into_iter().collect();
            let stays = |text: &String| named.contains(text) == (operator == Operator::Intersect);
            choices = choices.iter().flat_map(Choice::texts).filter(stays).map(Choice::Word).collect();
            if operator == Operator::Exclude && choices.len() == count_before {
                idle_exclusions.push(text.to_string());
            }
        }
        is_first = false;
        operator = if next == Some('@') { Operator::Intersect } else { Operator::Union };
        any.parse_next(input)?;
        if next == Some(']') {
            return Ok(choices);
        }
    }
}

/// Parses one item in brackets. Blanks may surround the sign of a range: `1 - 3`.
fn bracketed<'a>(input: &mut Input<'a>) -> Read<Cow<'a, str>> {
    const SIGNS: [char; 4] = ['-', ':', '.', '/'];
    let mut text = Cow::Borrowed("");
    loop {
        text += take_while(0.., |c: char| is_name(c) || c == '/').parse_next(input)?;
        spaces(input)?;
        let is_range = input.input.starts_with(SIGNS) || text.ends_with(SIGNS) && input.input.starts_with(is_name);
        if text.is_empty() || !is_range {
            return Ok(text);
        }
    }
}

/// Returns whether a character may be part of a name, or is the colon between the ends of a range.
fn is_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-' | ':')
}
