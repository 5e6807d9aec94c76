//! Templates: text with placeholders such as `{node}`, `{0}` and `{attribute.name}`. Each is replaced by one value,
//! which is never split.

use std::collections::BTreeMap;
use std::net::IpAddr;

use collective_nodes::interfaces::login::{self, UNNAMED_ADDRESSES};
use collective_nodes::schema::{self, CONTROLLER};
use collective_types::name::{AttributeName, NodeName};

use super::ActionError;

/// The name under which [`look_up`] returns `{address}`. No attribute can have it.
const ADDRESS: &str = "{address}";

/// A text with placeholders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Template(Vec<Part>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Node,
    /// Where the node is reached on the network.
    Address,
    /// A positional argument, counted from 0.
    Argument(usize),
    Attribute(AttributeName),
}

/// The values for the placeholders.
pub(super) struct Values<'a> {
    pub(super) action: &'a str,
    pub(super) node: &'a NodeName,
    pub(super) arguments: &'a [String],
    pub(super) attributes: &'a dyn Fn(&str) -> Option<String>,
    /// The values for missing attributes.
    pub(super) defaults: &'a BTreeMap<String, String>,
}

impl Template {
    /// Creates a template without placeholders.
    pub(super) fn of_text(text: String) -> Self {
        Self(vec![Part::Text(text)])
    }

    /// Parses a template. `{{` and `}}` stand for single braces.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        let mut plain = String::new();
        let mut rest = text;
        while let Some(at) = rest.find(['{', '}']) {
            plain.push_str(&rest[..at]);
            let brace = &rest[at..];
            if let Some(after) = brace.strip_prefix("{{").or_else(|| brace.strip_prefix("}}")) {
                plain.push_str(&brace[..1]);
                rest = after;
                continue;
            }
            let hole = brace.strip_prefix('{').ok_or("has an unmatched }: write }} for a literal brace")?;
            let (name, after) = hole.split_once('}').ok_or("has an unmatched {: write {{ for a literal brace")?;
            if !plain.is_empty() {
                parts.push(Part::Text(std::mem::take(&mut plain)));
            }
            parts.push(parse_placeholder(name)?);
            rest = after;
        }
        plain.push_str(rest);
        if !plain.is_empty() {
            parts.push(Part::Text(plain));
        }
        Ok(Self(parts))
    }

    /// Returns the text if it has no placeholders.
    pub(super) fn as_text(&self) -> Option<&str> {
        match self.0.as_slice() {
            [] => Some(""),
            [Part::Text(text)] => Some(text),
            _ => None,
        }
    }

    /// Returns the secret attributes that the template uses.
    pub(super) fn secrets(&self) -> impl Iterator<Item = &AttributeName> {
        self.attributes().filter(|name| schema::is_sealed(name.as_str()))
    }

    /// Returns the attributes that it uses.
    pub(super) fn attributes(&self) -> impl Iterator<Item = &AttributeName> {
        self.0.iter().filter_map(|part| if let Part::Attribute(name) = part { Some(name) } else { None })
    }

    /// Returns how many positional arguments it needs.
    pub(super) fn arguments(&self) -> usize {
        let needs = |part: &Part| if let Part::Argument(number) = part { number + 1 } else { 0 };
        self.0.iter().map(needs).max().unwrap_or(0)
    }

    /// Returns the text with `*` in place of the parts that differ between nodes.
    pub(super) fn outline(&self, arguments: &[String]) -> String {
        let parts = self.0.iter().map(|part| match part {
            Part::Text(text) => text.as_str(),
            Part::Argument(number) => arguments.get(*number).map_or("", String::as_str),
            Part::Node | Part::Address | Part::Attribute(_) => "*",
        });
        parts.collect()
    }

    /// Replaces the placeholders by their values.
    pub(super) fn fill(&self, values: &Values<'_>) -> Result<String, ActionError> {
        let mut text = String::new();
        for part in &self.0 {
            match part {
                Part::Text(plain) => text.push_str(plain),
                Part::Node => text.push_str(values.node.as_str()),
                Part::Address => text.push_str(&address(values)),
                Part::Argument(number) => {
                    let argument = values.arguments.get(*number).ok_or_else(|| ActionError::Arguments {
                        action: values.action.to_owned(),
                        given: values.arguments.len(),
                        wanted: number + 1,
                    })?;
                    text.push_str(argument);
                }
                Part::Attribute(name) => {
                    // An empty value only masks an inherited one, so it counts as missing.
                    let value = (values.attributes)(name.as_str()).filter(|value| !value.is_empty());
                    let value = value.or_else(|| values.defaults.get(name.as_str()).cloned());
                    let value = value.ok_or_else(|| ActionError::MissingAttribute {
                        action: values.action.to_owned(),
                        node: values.node.clone(),
                        attribute: name.clone(),
                    })?;
                    text.push_str(if name.as_str() == CONTROLLER { without_prefix(&value) } else { &value });
                }
            }
        }
        if text.contains('\0') {
            return Err(ActionError::Nul { action: values.action.to_owned() });
        }
        Ok(text)
    }
}

/// Returns the value of an attribute for an action. `{address}`, `{bios}`, `{firmware}` and `{net.bmc}` are derived from
/// several.
pub(crate) fn look_up(attributes: &BTreeMap<String, String>, name: &str) -> Option<String> {
    match name {
        ADDRESS => login_host(attributes),
        "bios" => Some(family_as_json(attributes, schema::BIOS)),
        "firmware" => Some(family_as_json(attributes, schema::FIRMWARE)),
        "net.bmc" => Some(family_as_json(attributes, "net.bmc.")),
        _ => attributes.get(name).cloned(),
    }
}

fn family_as_json(attributes: &BTreeMap<String, String>, family: &str) -> String {
    let set = attributes.iter().filter(|(_, value)| !value.is_empty());
    let values = set.filter_map(|(name, value)| Some((name.strip_prefix(family)?, value.as_str())));
    values.collect::<serde_json::Value>().to_string()
}

fn login_host(attributes: &BTreeMap<String, String>) -> Option<String> {
    let attributes = attributes.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    login::address(attributes).map(|found| found.host)
}

/// Returns the address of a node, or its name if it has none.
fn address(values: &Values<'_>) -> String {
    if let Some(address) = (values.attributes)(login::BOOT_ADDRESS).or_else(|| (values.attributes)(ADDRESS)) {
        return address;
    }
    // A program that is built on the library passes a function that knows only attributes.
    let unnamed = UNNAMED_ADDRESSES.into_iter().filter_map(|name| Some((name.to_owned(), (values.attributes)(name)?)));
    login_host(&unnamed.collect()).unwrap_or_else(|| values.node.to_string())
}

/// Returns an address without its prefix length, and any other value unchanged.
fn without_prefix(value: &str) -> &str {
    match value.split_once('/') {
        Some((address, length)) if address.parse::<IpAddr>().is_ok() && length.parse::<u8>().is_ok() => address,
        _ => value,
    }
}

fn parse_placeholder(name: &str) -> Result<Part, String> {
    if name == "node" {
        return Ok(Part::Node);
    }
    if name == "address" {
        return Ok(Part::Address);
    }
    if let Ok(number) = name.parse::<u8>() {
        return Ok(Part::Argument(number.into()));
    }
    AttributeName::new(schema::resolve(name)).map(Part::Attribute).map_err(|_| {
        format!("has the invalid placeholder {{{name}}}; use {{node}}, an argument number below 256, or an attribute")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(template: &str, arguments: &[&str], value: &str) -> Result<String, ActionError> {
        let arguments: Vec<_> = arguments.iter().map(|&argument| argument.to_owned()).collect();
        let node = NodeName::new("n1").expect("a name");
        let attributes = |name: &str| (name == "net.bmc").then(|| value.to_owned());
        let defaults = BTreeMap::from([("net.port".to_owned(), "623".to_owned())]);
        let values = Values {
            action: "power",
            node: &node,
            arguments: &arguments,
            attributes: &attributes,
            defaults: &defaults,
        };
        Template::parse(template).expect("a template").fill(&values)
    }

    #[test]
    fn placeholders_are_replaced_and_braces_can_be_escaped() {
        assert_eq!(fill("{net.bmc}:{0}/{node}-{1}", &["a", "b"], "10.0.0.1"), Ok("10.0.0.1:a/n1-b".into()));
        assert_eq!(fill("{{node}} }}{{", &[], ""), Ok("{node} }{".into()));
        assert_eq!(fill("{net.port}", &[], ""), Ok("623".into()), "the default of the action");
        assert_eq!(fill("", &[], ""), Ok(String::new()));
    }

    #[test]
    fn a_value_is_never_interpreted_as_a_template() {
        for hostile in ["{node}", "{0}", "{{", "$(reboot)", "a b", "\"'`;|&\n\t", "-o"] {
            assert_eq!(fill("{net.bmc}", &["x"], hostile), Ok(hostile.into()));
            assert_eq!(fill("{0}", &[hostile], "x"), Ok(hostile.into()));
        }
    }

    #[test]
    fn a_missing_value_is_named_in_the_error() {
        let error = fill("{net.other}", &[], "").expect_err("not set").to_string();
        assert!(error.contains("net.other") && error.contains("n1"), "{error}");
        let error = fill("{net.bmc}", &[], "").expect_err("blank").to_string();
        assert!(error.contains("net.bmc"), "{error}");
        let error = fill("{1}", &["a"], "").expect_err("not given").to_string();
        assert!(error.contains("2 arguments") && error.contains("1 given"), "{error}");
    }

    #[test]
    fn the_bmc_placeholder_omits_the_prefix_length() {
        let node = NodeName::new("n1").expect("a name");
        for (value, address) in [
            ("10.0.0.1/24", "10.0.0.1"),
            ("fd00::1/64", "fd00::1"),
            ("10.0.0.1", "10.0.0.1"),
            ("bmc-n1", "bmc-n1"),
            ("a/24", "a/24"),
        ] {
            let attributes = |name: &str| (name == CONTROLLER).then(|| value.to_owned());
            let defaults = BTreeMap::new();
            let values =
                Values { action: "power", node: &node, arguments: &[], attributes: &attributes, defaults: &defaults };
            for template in ["{bmc}", "{hardwaremanagement.manager}"] {
                assert_eq!(Template::parse(template).expect("a template").fill(&values).as_deref(), Ok(address));
            }
        }
    }

    #[test]
    fn a_node_is_reached_by_its_address_or_else_by_its_name() {
        let (node, defaults) = (NodeName::new("n1").expect("a name"), BTreeMap::new());
        for (own, address) in [
            (["10.0.0.1/24", "fd00::1"], "10.0.0.1"),
            (["", "fd00::1/64"], "fd00::1"),
            (["n1-eth.example.org", ""], "n1-eth.example.org"),
            (["", ""], "n1"),
            (["0.0.0.0", ""], "n1"),
            (["-oa", "a$(b)"], "n1"),
        ] {
            let attributes = |name: &str| Some(own[UNNAMED_ADDRESSES.iter().position(|it| *it == name)?].to_owned());
            let values =
                Values { action: "alive", node: &node, arguments: &[], attributes: &attributes, defaults: &defaults };
            assert_eq!(Template::parse("{address}").expect("a template").fill(&values).as_deref(), Ok(address));
        }
    }

    #[test]
    fn a_named_interface_gives_the_address() {
        let all = BTreeMap::from([("net.eth0.ipv4_address".to_owned(), "10.0.0.5/24".to_owned())]);
        let node = NodeName::new("n1").expect("a name");
        let attributes = |name: &str| look_up(&all, name);
        let defaults = BTreeMap::new();
        let values =
            Values { action: "alive", node: &node, arguments: &[], attributes: &attributes, defaults: &defaults };
        assert_eq!(address(&values), "10.0.0.5");
    }

    #[test]
    fn a_nul_is_refused() {
        assert_eq!(fill("{net.bmc}", &[], "a\0b"), Err(ActionError::Nul { action: "power".into() }));
        assert_eq!(fill("{0}", &["\0"], ""), Err(ActionError::Nul { action: "power".into() }));
    }

    #[test]
    fn an_invalid_template_is_rejected() {
        for bad in ["{", "}", "{node", "a}b", "{}", "{ node }", "{256}", "{no..de}", "{a b}", "{{node}"] {
            assert!(Template::parse(bad).is_err(), "{bad}");
        }
    }
}
