//! Parses an expression: text, and terms between braces.

use collective_types::name::ATTRIBUTE_NAME_BYTES_MAX;
use winnow::combinator::{Infix, Postfix, Prefix, alt, expression, fail, opt, separated};
use winnow::prelude::*;
use winnow::token::{any, one_of, take, take_till, take_while};

use super::format::format;
use super::{
    DEPTH_MAX, Excerpt, ExpressionError, Function, Operator, Part, SUFFIXES_MAX, TERMS_MAX, Term, VALUE_TERMS_MAX,
};
use crate::parsing::{Fault, Input};
use crate::schema;

pub(super) type Read<T> = Result<T, Fault<String>>;

/// Parses a value that contains braces.
pub(super) fn parse(text: &str) -> Result<Vec<Part>, ExpressionError> {
    let mut input = Input { input: text, state: Default::default() };
    let mut parts = Vec::new();
    while !input.input.is_empty() {
        match part(&mut input) {
            Ok(part) => parts.push(part),
            Err(Fault { left, problem }) => {
                let problem = problem.unwrap_or_else(|| "unexpected character".to_owned());
                return Err(ExpressionError { place: Excerpt::new(text, text.len() - left), problem });
            }
        }
    }
    Ok(parts)
}

/// Ends parsing with an error at this position.
pub(super) fn refuse<T>(input: &Input<'_>, problem: impl Into<String>) -> Read<T> {
    Err(Fault::at(input, problem.into()))
}

fn part(input: &mut Input<'_>) -> Read<Part> {
    let text = text(input);
    if text.is_empty() { field(input) } else { Ok(Part::Text(text)) }
}

/// Parses the text up to the next expression, and removes its escapes.
fn text(input: &mut Input<'_>) -> String {
    // The first one is a brace before a space, which is no term although it is written like one.
    const ESCAPES: [(&str, &str); 3] = [("{{{' '}", "{ "), ("{{", "{"), ("}}", "}")];
    let mut text = String::new();
    loop {
        let (plain, rest) = input.input.split_at(input.input.find(['{', '}']).unwrap_or(input.input.len()));
        text.push_str(plain);
        input.input = rest;
        let Some((escape, meaning)) = ESCAPES.iter().find(|(escape, _)| rest.starts_with(escape)) else { return text };
        text.push_str(meaning);
        input.input = &rest[escape.len()..];
    }
}

/// Parses `{n1:02d}`.
fn field(input: &mut Input<'_>) -> Read<Part> {
    if input.input.starts_with('}') {
        return refuse(input, "unmatched closing brace; write }} for a literal brace");
    }
    let open = *input;
    '{'.parse_next(input)?;
    spaces(input)?;
    if input.input.starts_with('}') {
        return refuse(input, "expected an expression between the braces");
    }
    input.state.parts = 0;
    input.state.suffixes = 0;
    let term = term(input)?;
    // A conversion to text, as in Python. It has no effect, because results are texts anyway.
    opt("!s").parse_next(input)?;
    let has_format = opt(':').parse_next(input)?.is_some();
    // In `{"size":10}`, the value would pass for a width. Nobody pads a constant without an alignment.
    if has_format && matches!(term, Term::Text(_)) && !input.input.chars().take(2).any(|sign| "<>^".contains(sign)) {
        return refuse(&open, "this looks like JSON, not like an expression");
    }
    let format = if has_format { format(input)? } else { Default::default() };
    match input.input.chars().next() {
        Some('}') => {
            any.parse_next(input)?;
            Ok(Part::Field(term, format))
        }
        None => refuse(&open, "unclosed brace; write {{ for a literal brace"),
        Some(_) => refuse(input, leftover(input.input)),
    }
}

/// Returns an error message for the text after a complete term, depending on what the user may have meant.
fn leftover(rest: &str) -> String {
    let starts = |signs: &[&str]| signs.iter().any(|sign| rest.starts_with(sign));
    if starts(&["==", "!=", "<", ">", "if ", "and ", "or ", "not "]) {
        "expressions do not support conditions".to_owned()
    } else if rest.starts_with('=') {
        "expressions do not support assignments".to_owned()
    } else if rest.starts_with('!') {
        "conversions with ! are not supported; use a format after a colon, as in {n1:02d}".to_owned()
    } else if starts(&[")", "]"]) {
        format!("unmatched {}", &rest[..1])
    } else {
        "expected an operator or a closing brace".to_owned()
    }
}

fn spaces(input: &mut Input<'_>) -> Read<()> {
    take_while(0.., ' ').void().parse_next(input)
}

/// Parses a term with its operators. Their precedence is that of Python.
fn term(input: &mut Input<'_>) -> Read<Term> {
    let term = expression(operand).prefix(prefix).postfix(postfix).infix(infix).parse_next(input)?;
    spaces(input)?;
    Ok(term)
}

/// Parses a term in parentheses or brackets.
fn inner(input: &mut Input<'_>) -> Read<Term> {
    input.state.depth += 1;
    if input.state.depth > DEPTH_MAX {
        return refuse(input, format!("parentheses can be nested at most {DEPTH_MAX} deep"));
    }
    spaces(input)?;
    let term = term(input)?;
    input.state.depth -= 1;
    Ok(term)
}

fn close(input: &mut Input<'_>, sign: char, what: &str) -> Read<()> {
    match opt(sign).parse_next(input)? {
        Some(_) => Ok(()),
        None if input.input.is_empty() || input.input.starts_with('}') => {
            refuse(input, format!("{what} is not closed"))
        }
        None => refuse(input, leftover(input.input)),
    }
}

/// Counts a term toward the limit of the whole value.
fn count_term(input: &mut Input<'_>) -> Read<()> {
    input.state.terms += 1;
    if input.state.terms > VALUE_TERMS_MAX {
        return refuse(input, format!("the expressions of one value can have at most {VALUE_TERMS_MAX} terms"));
    }
    Ok(())
}

fn operand(input: &mut Input<'_>) -> Read<Term> {
    spaces(input)?;
    input.state.parts += 1;
    if input.state.parts > TERMS_MAX {
        return refuse(input, format!("an expression can have at most {TERMS_MAX} terms"));
    }
    count_term(input)?;
    match input.input.chars().next() {
        Some('(') => {
            any.parse_next(input)?;
            let term = inner(input)?;
            close(input, ')', "a parenthesis")?;
            Ok(term)
        }
        Some('0'..='9') => number(input),
        Some(quote @ ('\'' | '"')) => quoted(input, quote),
        Some(first) if first.is_ascii_alphabetic() || first == '_' => name(input),
        Some('-') => fail.parse_next(input),
        _ => refuse(input, "expected a name, a number or quoted text"),
    }
}

fn number(input: &mut Input<'_>) -> Read<Term> {
    let start = *input;
    let digits = take_while(1.., |c: char| c.is_ascii_alphanumeric() || c == '_').parse_next(input)?;
    if input.input.starts_with('.') && input.input[1..].starts_with(|c: char| c.is_ascii_digit()) {
        return refuse(&start, "only integers are supported");
    }
    let number = match digits.strip_prefix("0x") {
        Some(hexadecimal) => i128::from_str_radix(hexadecimal, 16),
        None => digits.parse(),
    };
    number.map(Term::Number).or_else(|_| refuse(&start, "invalid number"))
}

fn quoted(input: &mut Input<'_>, quote: char) -> Read<Term> {
    let start = *input;
    any.parse_next(input)?;
    let text = take_till(0.., quote).parse_next(input)?;
    match opt(quote).parse_next(input)? {
        Some(_) => Ok(Term::Text(text.to_owned())),
        None => refuse(&start, "unterminated quote"),
    }
}

/// Parses `node`, `n1` or the name of an attribute. A word before a parenthesis is a function; see [`postfix`].
fn name(input: &mut Input<'_>) -> Read<Term> {
    let start = *input;
    let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.');
    let mut name = take_while(1.., is_part).parse_next(input)?;
    if input.input.starts_with('(') {
        let Some((before, _)) = name.rsplit_once('.') else {
            return refuse(&start, "call a function on its value, as in node.upper()");
        };
        *input = start;
        name = take(before.len()).parse_next(input)?;
    }
    let mut name = name.to_owned();
    // A dash is a minus, unless the next word can only be the rest of the name, as in `custom.burn-in`.
    while name.contains('.')
        && name.len() <= ATTRIBUTE_NAME_BYTES_MAX
        && let Some(rest) = input.input.strip_prefix('-')
    {
        let word = &rest[..rest.find(|c| !is_part(c)).unwrap_or(rest.len())];
        if word.is_empty() || word.bytes().all(|byte| byte.is_ascii_digit()) || has_meaning(word) {
            break;
        }
        if rest[word.len()..].starts_with('(') {
            break;
        }
        name = format!("{name}-{word}");
        take(1 + word.len()).parse_next(input)?;
    }
    meaning(&name).or_else(|problem| refuse(&start, problem))
}

/// Returns whether a word is a term by itself. Unlike [`meaning`], it does not search for a similar name.
fn has_meaning(word: &str) -> bool {
    matches!(known_meaning(word), Ok(Some(_)))
}

/// Returns the term for a name.
fn meaning(name: &str) -> Result<Term, String> {
    known_meaning(name)?.ok_or_else(|| {
        let nearest = schema::meant_attribute(name).map_or_else(String::new, |near| format!("; did you mean {near}?"));
        format!("unknown attribute {name}{nearest}")
    })
}

fn known_meaning(name: &str) -> Result<Option<Term>, String> {
    if matches!(name, "node" | "nodename") {
        return Ok(Some(Term::Node));
    }
    if let Some(digits) = name.strip_prefix('n').filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit())) {
        let place = digits
            .parse()
            .map_err(|_| "invalid number index; n1 is the first number in the node name, and n0 the last")?;
        return Ok(Some(Term::NumberOfNode(place)));
    }
    let full = schema::canonical(name);
    if schema::is_sealed(full) {
        let way = format!("use {{{name}}} in the env of an action instead");
        return Err(format!("{full} is a secret and cannot be used in another attribute; {way}"));
    }
    Ok(schema::is_known(full).then(|| Term::Attribute(full.to_owned())))
}

/// Parses any number of minus signs.
fn prefix<'a>(input: &mut Input<'a>) -> Read<Prefix<Input<'a>, Term, Fault<String>>> {
    let signs = take_while(1.., ['-', ' ']).parse_next(input)?;
    let negate = |_: &mut Input<'a>, term| Ok(Term::Negative(Box::new(term)));
    let is_negative = signs.matches('-').count() % 2 == 1;
    Ok(if is_negative { Prefix(14, negate) } else { Prefix(14, |_, term| Ok(term)) })
}

/// Parses the beginning of `[2:4]` or `.upper()`. The function that it returns parses the rest.
fn postfix<'a>(input: &mut Input<'a>) -> Read<Postfix<Input<'a>, Term, Fault<String>>> {
    let sign = one_of(['[', '.']).parse_next(input)?;
    input.state.suffixes += 1;
    if input.state.suffixes > SUFFIXES_MAX {
        return refuse(input, format!("an expression can have at most {SUFFIXES_MAX} function calls and substrings"));
    }
    count_term(input)?;
    Ok(if sign == '[' { Postfix(15, slice) } else { Postfix(15, call) })
}

fn slice(input: &mut Input<'_>, text: Term) -> Read<Term> {
    let text = Box::new(text);
    spaces(input)?;
    let from = if input.input.starts_with(':') { None } else { Some(Box::new(inner(input)?)) };
    let term = match (opt(':').parse_next(input)?, from) {
        (None, Some(at)) => Term::Letter(text, at),
        (_, from) => {
            spaces(input)?;
            let to = if input.input.starts_with([']', ':']) { None } else { Some(Box::new(inner(input)?)) };
            if input.input.starts_with(':') {
                return refuse(input, "slices do not support a step");
            }
            Term::Slice(text, from, to)
        }
    };
    close(input, ']', "a bracket")?;
    Ok(term)
}

fn call(input: &mut Input<'_>, term: Term) -> Read<Term> {
    let start = *input;
    let name = take_while(0.., |c: char| c.is_ascii_alphanumeric() || c == '_').parse_next(input)?;
    let (function, arguments, usage) = match name {
        "upper" => (Function::Upper, 0, "upper()"),
        "lower" => (Function::Lower, 0, "lower()"),
        "replace" => (Function::Replace, 2, "replace('a','b')"),
        "block_number" => (Function::BlockNumber, 1, "block_number(42)"),
        "block_offset" => (Function::BlockOffset, 1, "block_offset(42)"),
        _ => {
            return refuse(&start, "unknown function; use upper, lower, replace, block_number or block_offset");
        }
    };
    if opt('(').parse_next(input)?.is_none() {
        return refuse(input, format!("a function call needs parentheses: {usage}"));
    }
    spaces(input)?;
    let given: Vec<Term> =
        if input.input.starts_with(')') { Vec::new() } else { separated(1.., inner, ',').parse_next(input)? };
    close(input, ')', "a parenthesis")?;
    if given.len() != arguments {
        return refuse(&start, format!("wrong number of arguments; expected {usage}"));
    }
    Ok(Term::Call(function, Box::new(term), given))
}

/// Parses an operator between two terms.
fn infix<'a>(input: &mut Input<'a>) -> Read<Infix<Input<'a>, Term, Fault<String>>> {
    macro_rules! left {
        ($binds:literal, $operator:ident) => {
            Infix::Left($binds, |_, left, right| Ok(Term::Binary(Operator::$operator, Box::new(left), Box::new(right))))
        };
    }
    spaces(input)?;
    for (sign, instead) in [
        ("**", "** is not supported; multiply instead, as in n1*n1"),
        ("//", "// is not supported; / is already an integer division"),
    ] {
        if input.input.starts_with(sign) {
            return refuse(input, instead);
        }
    }
    let sign = alt(["<<", ">>", "+", "-", "*", "/", "%", "&", "^", "|"]).parse_next(input)?;
    Ok(match sign {
        "<<" => left!(11, ShiftLeft),
        ">>" => left!(11, ShiftRight),
        "+" => left!(12, Add),
        "-" => left!(12, Subtract),
        "*" => left!(13, Multiply),
        "/" => left!(13, Divide),
        "%" => left!(13, Remainder),
        "&" => left!(10, And),
        "^" => left!(9, ExclusiveOr),
        _ => left!(8, Or),
    })
}
