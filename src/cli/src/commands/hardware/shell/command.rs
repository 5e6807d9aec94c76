//! Substitutes attribute expressions such as `{location.rack}` into a shell command, without allowing shell injection.
//!
//! Braces are left to the shell and its programs unless they contain an expression about the node. A value that is a
//! plain word may stand anywhere. Any other is quoted, and only accepted if all programs of the command are on the
//! allow-list.

use std::borrow::Cow;

use collective_api::{ErrorCode, Refusal};
use collective_nodes::expression::Expression;
use collective_nodes::schema;
use collective_types::name::NodeName;

use super::allow_list::{Outline, VALUE};
use crate::hints::quoted;

/// Shell syntax that changes the quoting rules for the text after it.
const OTHER_RULES: [&str; 9] = ["`", "$(", "${", "$[", "$'", "$\"", "((", "[[", "<<"];

/// A shell command, which may contain expressions that differ by node.
#[derive(Debug)]
pub(super) struct Command {
    parts: Vec<Part>,
    /// The program or syntax that may make quoting a value unsafe.
    hazard: Option<String>,
}

#[derive(Debug)]
enum Part {
    Text(String),
    Value { typed: String, expression: Expression, place: Place },
}

/// The position of a substituted value in a command.
#[derive(Clone, Copy, Debug)]
struct Place {
    /// The quotes around it; empty outside of any.
    quote: &'static str,
    /// Whether, without quotes, it would become part of a variable's name or the number of a file descriptor.
    touches: bool,
    /// Whether it may be the start of an argument.
    starts_word: bool,
    /// Whether it directly follows `--`, which ends the options.
    follows_dashes: bool,
    /// Whether it is an argument of `echo` or `printf`.
    is_printed: bool,
}

impl Command {
    /// Takes a command as it is.
    pub(super) fn plain(text: &str) -> Self {
        Self { parts: vec![Part::Text(text.to_owned())], hazard: None }
    }

    /// Finds the expressions in a command. `trusted` are programs that the user adds to the allow-list.
    ///
    /// # Errors
    /// A refusal if it names a secret.
    pub(super) fn parse(text: &str, trusted: &[String]) -> Result<Self, Refusal> {
        Self::parse_with(text, trusted, false)
    }

    /// Like [`Self::parse`]. As in Confluent, a doubled brace stands for a literal one.
    pub(super) fn parse_for_confluent(text: &str, trusted: &[String]) -> Result<Self, Refusal> {
        Self::parse_with(text, trusted, true)
    }

    fn parse_with(text: &str, trusted: &[String], has_doubled_braces: bool) -> Result<Self, Refusal> {
        let mut outline = Outline::default();
        let mut hazard = None;
        let (mut parts, mut quote, mut start, mut at) = (Vec::new(), "", 0, 0);
        while let Some(sign) = text[at..].chars().next() {
            let (before, rest) = text.split_at(at);
            let mut length = sign.len_utf8();
            if has_doubled_braces && (rest.starts_with("{{") || rest.starts_with("}}")) {
                if quote.is_empty() {
                    outline.push(sign);
                } else {
                    outline.push_quoted(sign);
                }
                parts.push(Part::Text(text[start..=at].to_owned()));
                length = 2;
                start = at + length;
            } else if let Some((typed, expression)) = expression_at(before, rest, !quote.is_empty())? {
                let touches = ends_in_variable(before) || rest[typed.len()..].starts_with(['<', '>']);
                let place = Place {
                    quote,
                    touches,
                    starts_word: starts_word(before),
                    follows_dashes: outline.ends_in_dashes(),
                    is_printed: outline.prints(),
                };
                outline.push_quoted(VALUE);
                parts.push(Part::Text(text[start..at].to_owned()));
                parts.push(Part::Value { typed: typed.to_owned(), expression, place });
                length = typed.len();
                start = at + length;
            } else if quote.starts_with(sign) {
                quote = "";
            } else if quote == "'" {
                outline.push_quoted(sign);
            } else if sign == '\\' {
                let escaped = rest[1..].chars().next();
                length += escaped.map_or(0, char::len_utf8);
                outline.push_quoted(sign);
                escaped.into_iter().for_each(|escaped| outline.push_quoted(escaped));
            } else if quote.is_empty() && matches!(sign, '"' | '\'') {
                quote = if sign == '"' { "\"" } else { "'" };
            } else {
                hazard = hazard.or_else(|| other_rules(rest, quote));
                if quote.is_empty() { outline.push(sign) } else { outline.push_quoted(sign) }
            }
            at += length;
        }
        parts.push(Part::Text(text[start..].to_owned()));
        Ok(Self { parts, hazard: hazard.map(str::to_owned).or_else(|| outline.unlisted_program(trusted)) })
    }

    /// Returns its text if that is the same for all nodes.
    pub(super) fn plain_text(&self) -> Option<String> {
        self.parts.iter().map(|part| if let Part::Text(text) = part { Some(text.as_str()) } else { None }).collect()
    }

    /// Returns the attributes that it needs.
    pub(super) fn attributes(&self) -> Vec<String> {
        let of = |part: &Part| match part {
            Part::Text(_) => Vec::new(),
            Part::Value { expression, .. } => expression.attributes().into_iter().map(str::to_owned).collect(),
        };
        self.parts.iter().flat_map(of).collect()
    }

    /// Returns the command for a node, whose attributes `value` returns.
    ///
    /// # Errors
    /// A refusal if a value is missing, or cannot stand in its place.
    pub(super) fn fill<'a>(
        &'a self,
        node: &'a NodeName,
        value: &dyn Fn(&str) -> Option<&'a str>,
    ) -> Result<String, Refusal> {
        let mut command = String::new();
        for part in &self.parts {
            let (typed, expression, place) = match part {
                Part::Text(text) => {
                    command.push_str(text);
                    continue;
                }
                Part::Value { typed, expression, place } => (typed, expression, *place),
            };
            // `rm -r /data/{custom.user}` must not run without the name.
            if let Some(name) = expression.attributes().into_iter().find(|name| value(name).is_none_or(str::is_empty)) {
                let hint =
                    format!("disable expressions with -x, or set the attribute: collective attrib {node} {name}=VALUE");
                return Err(Refusal::new(
                    ErrorCode::NotFound,
                    format!("the command uses {name}, which is not set for {node}"),
                    hint,
                ));
            }
            let unfit = |why: &str, hint| Refusal::new(ErrorCode::BadData, format!("{typed} of {node} {why}"), hint);
            let text = expression.evaluate(node.as_str(), &mut |name| Ok(value(name).map(Cow::Borrowed)));
            let text = text.map_err(|failure| {
                unfit(&format!("cannot be evaluated: {failure}"), "use -x to disable expressions in braces")
            })?;
            let takes_dash = place.follows_dashes || place.is_printed && self.hazard.is_none();
            if text.starts_with('-') && place.starts_word && !takes_dash {
                return Err(unfit("starts with a dash, so it would be read as an option", "write -- or ./ before it"));
            }
            let is_word = !text.is_empty() && text.chars().all(|sign| is_of_name(sign) || ".:/@+-".contains(sign));
            let Place { quote, touches, .. } = place;
            if is_word && (!touches || quote == "'") {
                command.push_str(&text);
            } else if !is_word && let Some(hazard) = &self.hazard {
                let hint =
                    "use an action, or add --trust PROGRAM if that program never executes its arguments or input";
                return Err(unfit(&format!("has special characters, which `{hazard}` might run as code"), hint));
            } else if text.contains(char::is_control) {
                return Err(unfit("contains control characters", "use an action, which passes values without a shell"));
            } else {
                command.push_str(&format!("{quote}{}{quote}", quoted(&text)));
            }
        }
        Ok(command)
    }
}

/// Returns the syntax at the start of `rest` after which quotes cannot be followed with certainty.
fn other_rules(rest: &str, quote: &str) -> Option<&'static str> {
    if rest.strip_prefix("${").is_some_and(|name| name.trim_start_matches(is_of_name).starts_with('}')) {
        return None;
    }
    let comment = (quote.is_empty() && rest.starts_with('#')).then_some("#");
    comment.or_else(|| OTHER_RULES.into_iter().find(|begin| rest.starts_with(begin)))
}

fn ends_in_variable(text: &str) -> bool {
    text.trim_end_matches(is_of_name).ends_with('$')
}

/// Returns whether what follows this text may be the start of an argument, in this shell or a second one.
fn starts_word(before: &str) -> bool {
    let before = before.trim_end_matches(['\'', '"', '\\']);
    // A variable may be empty.
    ends_in_variable(before) || !before.ends_with(|sign| is_of_name(sign) || "=/:.,+-".contains(sign))
}

fn is_of_name(sign: char) -> bool {
    sign.is_ascii_alphanumeric() || sign == '_'
}

/// Returns the expression with which `rest` begins, and its text; none if these braces belong to the shell or another
/// program.
fn expression_at<'a>(before: &str, rest: &'a str, is_quoted: bool) -> Result<Option<(&'a str, Expression)>, Refusal> {
    let Some((inner, _)) = rest.strip_prefix('{').and_then(|rest| rest.split_once('}')) else { return Ok(None) };
    if before.ends_with(['$', '{', '\\']) || inner.starts_with(' ') || inner.contains('{') {
        return Ok(None);
    }
    let typed = &rest[..inner.len() + 2];
    // jq, rpm and git also use single words in braces: '{model}', %{type}, @{u}.
    let may_be_short = !is_quoted && !before.ends_with(['%', '@', '^']);
    let name = if may_be_short { schema::resolve(inner) } else { schema::canonical(inner) };
    if schema::is_sealed(name) && schema::is_known(name) {
        let message =
            format!("{typed} is a secret; commands are visible in the audit log and in the node's process list");
        return Err(Refusal::new(
            ErrorCode::Usage,
            message,
            "pass it to an action as an environment variable: collective help actions",
        ));
    }
    // `rm -r /data/{id.serail}` must not run as it is typed.
    let is_name = inner.contains('.') && inner.chars().all(|sign| is_of_name(sign) || sign == '.');
    let meant = (is_name && !schema::is_known(name)).then(|| schema::nearest_attribute(inner)).flatten();
    if let Some(meant) = meant.filter(|meant| meant.split('.').next() == inner.split('.').next()) {
        let message = format!("unknown attribute {inner}; did you mean {meant}?");
        return Err(Refusal::new(ErrorCode::NotFound, message, "use -x to disable expressions in braces"));
    }
    let is_ours = |expression: &Expression| {
        expression.depends_on_node() && (may_be_short || expression.attributes().iter().all(|name| name.contains('.')))
    };
    Ok(Expression::parse(&format!("{{{name}}}")).ok().flatten().filter(is_ours).map(|expression| (typed, expression)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(text: &str, note: &str) -> Result<String, Refusal> {
        let (command, node) = (Command::parse(text, &["mytool".to_owned()])?, NodeName::new("r2n07").expect("a name"));
        command.fill(&node, &|name| match name {
            "info.note" => Some(note),
            "location.rack" => Some("r2"),
            "hardwaremanagement.manager" => Some("10.0.1.7"),
            _ => None,
        })
    }

    #[test]
    fn expressions_about_the_node_are_replaced() {
        for (text, expected) in [
            ("echo {node} {n2+100} {location.rack} {rack} x@{bmc}", "echo r2n07 107 r2 r2 x@10.0.1.7"),
            ("sh -c 'echo {node}' $(cat {location.rack})", "sh -c 'echo r2n07' $(cat r2)"),
            ("awk '{print \"{node}\"}' ${HOME}/{node}", "awk '{print \"r2n07\"}' ${HOME}/r2n07"),
            ("echo $a{node} {n1}>f", "echo $a'r2n07' '2'>f"),
        ] {
            assert_eq!(filled(text, "").as_deref(), Ok(expected));
        }
    }

    #[test]
    fn braces_that_are_not_node_expressions_are_preserved() {
        for text in [
            "awk '{print $1}' f | awk '{print}' | awk '{n++} END {print n}' | awk '{{print $2}}'",
            "echo ${HOME} ${node} ${n1:-x} {a,b} {1..3} {n1,n2} \\{node} {} { } é{",
            "find . -exec rm {} \\; ; grep -E 'a{3}' f; f() { node; }",
            "jq '{model}' f; jq '{type}' f; rpm -q --qf %{type} a; git log @{u}; docker ps --format {{node}}",
            "jq \"{state}\" f",
        ] {
            assert!(Command::parse(text, &[]).expect(text).plain_text().is_some(), "{text}");
        }
    }

    #[test]
    fn substituted_values_are_quoted_for_the_shell() {
        for note in ["a  b", "$(echo x) `echo y` $HOME", "'; echo x; '", "\"; echo x; \"", "\\", "\\'", "* ~ {a,b} #"] {
            for place in ["{info.note}", "\"{info.note}\"", "'{info.note}'", "${NONE}\"\"''{info.note}"] {
                let command = filled(&format!("printf %s/ {place}"), note).expect("it can be quoted");
                let printed = std::process::Command::new("sh").args(["-c", &command]).output().expect("a shell");
                assert_eq!(String::from_utf8_lossy(&printed.stdout), format!("{note}/"), "{command}");
            }
        }
    }

    #[test]
    fn a_value_that_cannot_be_quoted_safely_is_rejected() {
        for (text, note, code) in [
            ("/bin/sh -c 'echo {info.note}'", "a;b", ErrorCode::BadData),
            ("echo {info.note} | bash", "a;b", ErrorCode::BadData),
            ("echo \"$(echo {info.note})\"", "a;b", ErrorCode::BadData),
            ("cat <<E\n{info.note}\nE", "$(b)", ErrorCode::BadData),
            ("true # it's\necho {info.note}", "a;b", ErrorCode::BadData),
            ("echo {info.note}", "a\nb", ErrorCode::BadData),
            ("ls {info.note}", "-rf", ErrorCode::BadData),
            ("echo {info.note} | xargs ls", "-rf", ErrorCode::BadData),
            ("echo; ls \"$NONE{info.note}\"", "-rf", ErrorCode::BadData),
            ("sudo -- sh -c 'ls {info.note}'", "-rf", ErrorCode::BadData),
            ("ls /data/{info.note}", "", ErrorCode::NotFound),
            ("ls /data/{id.serail}", "", ErrorCode::NotFound),
            ("echo {bmcpass}", "", ErrorCode::Usage),
        ] {
            assert_eq!(filled(text, note).expect_err(text).code, code, "{text}");
        }
    }

    #[test]
    fn special_characters_need_a_command_of_listed_programs() {
        for text in [
            "$SHELL -c 'echo {info.note}'",
            "rbash -c 'echo {info.note}'",
            "awk 'BEGIN { system(\"echo {info.note}\") }'",
            "echo {info.note} >f; . ./f",
            "echo {info.note} >f && echo \"$(sh f)\"",
            "echo {info.note} & ./echo",
            "sudo -s echo {info.note}",
            "echo() (sh -c \"$1\"); echo {info.note}",
            "X={info.note} true",
            "{info.note}",
            "printf -v {info.note} x",
            "printf %d {info.note}",
            "echo >&{info.note}",
            "echo \\>& sh -c {info.note}",
        ] {
            assert!(filled(text, "$(a)").expect_err(text).message.contains("might run as code"), "{text}");
            assert!(filled(text, "rack-7.a").is_ok(), "{text}");
        }
        for text in [
            "sudo hostnamectl set-location -- {info.note} 2>&1 | /usr/bin/tee -a log",
            "echo 'sh; sh' \\; {info.note} >>/etc/motd",
            "mytool --note={info.note} && ls -- {info.note} ./{info.note}",
        ] {
            assert_eq!(filled(text, "-a $(b)"), Ok(text.replace("{info.note}", "'-a $(b)'")));
        }
    }
}
