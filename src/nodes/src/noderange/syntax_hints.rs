//! Recognizes the host selection syntax of other tools, so that a parse error can suggest the equivalent noderange.
//!
//! | typed | tool | here |
//! |---|---|---|
//! | `n*`, `n?` | ClusterShell, Ansible | `~^n` |
//! | `a&b`, `a:&b` | ClusterShell, Ansible | `a@b` |
//! | `a!b`, `a:!b` | ClusterShell, Ansible | `a,-b` |
//! | `a^b` | ClusterShell | `(a,b),-(a@b)` |
//! | `a:&b*:!c` | Ansible | `a@~^b,-c` |
//! | `^/tmp/names`, `@/tmp/names` | xCAT, Ansible | names on the command line |
//! | `n{1..3}` | shells | `n[1-3]` |

/// Returns the hint for an invalid character in a name. `term` starts at the name, and `rest` at that character.
pub(super) fn invalid_name_hint(term: &str, rest: &str) -> String {
    let end = |c: char| c.is_whitespace() || ",@()<>&!|;".contains(c);
    let whole = &term[..term.find(end).unwrap_or(term.len())];
    let before = term[..term.len() - rest.len()].trim_end_matches(':');
    let after: String = rest.chars().skip(1).take_while(|c| !end(*c)).take(40).collect();
    let has_operands = !before.is_empty() && !after.is_empty();
    if let Some((typed, noderange)) = convert_selection(term) {
        return format!("instead of {typed}, write '{noderange}'");
    }
    match rest.chars().next() {
        Some('*' | '?') if whole == "*" => "to select all nodes, write everything".to_owned(),
        Some('*' | '?') => format!("wildcards are not supported; use a regular expression: '{}'", pattern(whole)),
        Some('&') if has_operands => format!("for an intersection, write {before}@{after}"),
        Some('!') if has_operands => format!("to exclude names, write {before},-{after}"),
        Some('&') => "for an intersection, write A@B".to_owned(),
        Some('!') => "to exclude names, write A,-B".to_owned(),
        Some('^') if has_operands => {
            format!("for a symmetric difference, write ({before},{after}),-({before}@{after})")
        }
        Some('^') if after.starts_with('/') => NO_FILE.to_owned(),
        Some('/') if before.is_empty() => NO_FILE.to_owned(),
        Some('^') if before.is_empty() => format!("a regular expression must begin with ~, as in '~^n1$'; {NO_FILE}"),
        Some('^' | '$') => "a regular expression must begin with ~, as in '~^n1$'".to_owned(),
        Some('|' | ';') => "separate names with commas".to_owned(),
        Some('{') => "write ranges in brackets, as in n[1-3]".to_owned(),
        Some('/') => "a name cannot contain /; write a step in brackets: n[1-9:2]".to_owned(),
        _ => "invalid character in a name".to_owned(),
    }
}

/// The hint for `^/tmp/names`.
const NO_FILE: &str = "names cannot be read from a file; list them with commas";

/// Converts a selection of Ansible or ClusterShell with more than one operator, or an operator and a wildcard. Returns
/// what was typed, and the noderange with the same meaning.
///
/// Ansible first takes the union of the plain parts, then intersects it with the `&` parts, then removes the `!` parts.
/// ClusterShell goes from left to right, which is the same if the operators come in this order.
fn convert_selection(term: &str) -> Option<(&str, String)> {
    let typed = &term[..term.find(|c: char| c.is_whitespace() || "()<>|;^'\"".contains(c)).unwrap_or(term.len())];
    let mut parts: Vec<(char, String)> = vec![(',', String::new())];
    let mut depth = 0;
    for letter in typed.chars() {
        depth += i32::from(letter == '[') - i32::from(letter == ']');
        let (sign, part) = parts.last_mut()?;
        match letter {
            '&' | '!' | ':' | ',' if depth == 0 && part.is_empty() => *sign = letter,
            '&' | '!' | ':' | ',' if depth == 0 => parts.push((letter, String::new())),
            _ => part.push(letter),
        }
    }
    let is_wild = |part: &str| part.contains(['*', '?']);
    let signs = parts.iter().filter(|(sign, _)| matches!(sign, '&' | '!')).count();
    if signs == 0 || parts.len() < 3 && !parts.iter().any(|(_, part)| is_wild(part)) {
        return None;
    }
    if parts.iter().any(|(_, part)| part.is_empty() || part.contains(['/', '{', '$', '='])) {
        return None;
    }
    let operands = |wanted: fn(char) -> bool| {
        let parts = parts.iter().filter(move |(sign, _)| wanted(*sign));
        parts.map(|(_, part)| if is_wild(part) { pattern(part) } else { part.clone() })
    };
    let joined: Vec<String> = operands(|sign| !matches!(sign, '&' | '!')).collect();
    let mut noderange = joined.join(",");
    if joined.len() > 1 && parts.iter().any(|(sign, _)| *sign == '&') {
        noderange = format!("({noderange})");
    }
    operands(|sign| sign == '&').for_each(|part| noderange.push_str(&format!("@{part}")));
    operands(|sign| sign == '!').for_each(|part| noderange.push_str(&format!(",-{part}")));
    (!joined.is_empty()).then_some((typed, noderange))
}

/// Returns the range that a user may have meant by a name such as `n1-3`: `n[1-3]`.
///
/// `10-1-12-30` is an address, and `r1-2` after a dash is a location.
pub fn meant_as_range(name: &str) -> Option<String> {
    let (start, last) = name.rsplit_once('-')?;
    let stem = start.trim_end_matches(|digit: char| digit.is_ascii_digit());
    let (first, last) = (start[stem.len()..].parse::<u64>().ok()?, last.parse::<u64>().ok()?);
    (first < last && !stem.contains('-')).then(|| format!("{stem}[{first}-{last}]"))
}

/// Converts a name with wildcards to a regular expression.
fn pattern(wildcards: &str) -> String {
    let mut pattern = String::from("~^");
    for letter in wildcards.chars().take(40) {
        match letter {
            '*' => pattern.push_str(".*"),
            '?' => pattern.push('.'),
            '.' => pattern.push_str("\\."),
            _ => pattern.push(letter),
        }
    }
    match pattern.strip_suffix(".*") {
        Some(open) => open.to_owned(),
        None => pattern + "$",
    }
}

/// Returns the hint for unexpected text after a complete term.
pub(super) fn trailing_text_hint(rest: &str) -> String {
    match rest.chars().next() {
        Some('&') => "for an intersection, write A@B".to_owned(),
        Some('!') => "to exclude names, write A,-B".to_owned(),
        Some('-') => "to exclude names, write A,-B (with the comma)".to_owned(),
        Some('[') => "remove the space before the bracket".to_owned(),
        _ => "separate names with commas".to_owned(),
    }
}

/// Returns what a paging character does with its number.
pub(super) fn paging(sign: char) -> &'static str {
    if sign == '<' { "skips the first five" } else { "selects the first five" }
}
