//! Derived values: an attribute that contains an expression is evaluated for a node whenever it is read.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use collective_types::name::NodeName;

use super::inheritance::{Lineage, Origin, groups_of, is_inherited};
use super::{GROUPS, NODERANGE, Owner, Scan, Source};
use crate::expression::{Expression, Failure, WORK_BYTES_MAX, Work, has_braces};
use crate::schema::{self, Values};

/// Maximum number of attributes that depend on each other.
const DEPTH_MAX: usize = 16;
/// Maximum total length of the expressions that stay parsed, in bytes. Parsed, they take up to 40 times as much.
const PARSED_BYTES_MAX: usize = 256 << 10;

/// A value as users read it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shown<'a> {
    /// The value; an error contains why the expression has none for this node.
    pub value: Result<Cow<'a, str>, Failure>,
    /// The expression from which it was computed.
    pub expression: Option<&'a str>,
    /// The owner of the value.
    pub from: Origin,
}

impl Shown<'_> {
    /// Returns the value; blank if its expression has none for this node.
    pub fn text(&self) -> &str {
        self.value.as_deref().unwrap_or_default()
    }
}

/// Returns the attributes of a node or group as users read them. Expressions are evaluated for nodes. Those of a group
/// are returned as they were typed, because their value differs between its nodes.
pub fn shown<'a>(source: &'a impl Source, owner: &'a Owner) -> BTreeMap<&'a str, Shown<'a>> {
    match owner {
        Owner::Node(node) => all_of(source, node),
        Owner::Group(group) => {
            let own = source.group_attributes(group).filter(|(name, _)| !schema::is_internal(name));
            own.map(|(name, typed)| (name, shown_of_group(name, typed))).collect()
        }
    }
}

/// Returns the value of a group as it was typed, or the text that it escapes.
fn shown_of_group<'a>(attribute: &str, typed: &'a str) -> Shown<'a> {
    let expression = if may_be_derived(attribute) { Expression::parse(typed).ok().flatten() } else { None };
    match expression.and_then(|expression| expression.text()) {
        Some(text) => Shown { value: Ok(text.into()), expression: Some(typed), from: Origin::Own },
        None => Shown { value: Ok(typed.into()), expression: None, from: Origin::Own },
    }
}

/// Returns a node's attributes for users, actions and exports: every value that applies, and its own list of groups.
pub fn all_of<'a>(source: &'a impl Source, node: &'a NodeName) -> BTreeMap<&'a str, Shown<'a>> {
    Scan::new(source, |_| true).show(node).into_iter().collect()
}

/// Returns some values of a node as users read them, blank where it has none.
pub fn values_of(lineage: &Lineage<'_, impl Source>, node: &NodeName, names: &[&str]) -> Vec<String> {
    values_within(lineage, node, names, WORK_BYTES_MAX)
}

/// Like [`values_of`], for the event loop: a value is blank if the expressions would process more than `work_bytes`.
pub fn values_within(
    lineage: &Lineage<'_, impl Source>,
    node: &NodeName,
    names: &[&str],
    work_bytes: usize,
) -> Vec<String> {
    let raw = |name: &str| lineage.get(name).map(|found| found.value);
    let texts = Texts::default();
    let mut derivation = Derivation::new(node.as_str(), &raw, &texts);
    derivation.work = Rc::new(Work::new(work_bytes));
    let value = |name: &&str| {
        // Parsing is work, too.
        let text = raw(name).filter(|text| text.len() <= work_bytes)?;
        derivation.value(name, text).ok().map(Cow::into_owned)
    };
    names.iter().map(value).map(Option::unwrap_or_default).collect()
}

/// Evaluates selected attributes of many nodes. It parses each expression only once.
pub struct Resolver<'a, S> {
    source: &'a S,
    texts: Texts<'a>,
}

impl<'a, S: Source> Resolver<'a, S> {
    /// Creates a resolver for a store.
    pub fn new(source: &'a S) -> Self {
        Self { source, texts: Texts::default() }
    }

    /// Returns the effective values of the attributes that `is_wanted` selects.
    pub fn values(&self, node: &'a NodeName, is_wanted: impl Fn(&str) -> bool) -> BTreeMap<&'a str, Shown<'a>> {
        self.evaluate(node, &is_wanted, &|_| {})
    }

    /// Returns whether the expression of a wanted attribute reads one that `is_input` selects, directly or indirectly.
    pub fn depends_on(
        &self,
        node: &'a NodeName,
        is_wanted: impl Fn(&str) -> bool,
        is_input: impl Fn(&str) -> bool,
    ) -> bool {
        // Every plain write asks, and most nodes have no such expression.
        let groups = groups_of(self.source, node);
        let inherited = groups.iter().flat_map(|group| self.source.group_attributes(group));
        if !self.source.node_attributes(node).chain(inherited).any(|(name, text)| has_braces(text) && is_wanted(name)) {
            return false;
        }

        let is_read = Cell::new(false);
        self.evaluate(node, &is_wanted, &|name| is_read.set(is_read.get() || is_input(name)));
        is_read.get()
    }

    /// Evaluates the wanted attributes, and calls `on_read` for each attribute that their expressions read.
    fn evaluate(
        &self,
        node: &'a NodeName,
        is_wanted: &dyn Fn(&str) -> bool,
        on_read: &dyn Fn(&str),
    ) -> BTreeMap<&'a str, Shown<'a>> {
        let lineage = Lineage::new(self.source, node);
        let raw = |name: &str| {
            on_read(name);
            lineage.get(name).map(|found| found.value)
        };
        let mut derivation = Derivation::new(node.as_str(), &raw, &self.texts);
        let mut values = BTreeMap::new();
        for group in [None].into_iter().chain(lineage.groups().iter().map(Some)) {
            let own = match group {
                Some(group) => self.source.group_attributes(group),
                None => self.source.node_attributes(node),
            };
            for (name, text) in own.filter(|(name, _)| is_inherited(name) && is_wanted(name)) {
                values.entry(name).or_insert_with(|| {
                    let value = derivation.value(name, text);
                    let expression = if matches!(value, Ok(Cow::Borrowed(_))) { None } else { Some(text) };
                    Shown { value, expression, from: group.cloned().map_or(Origin::Own, Origin::Group) }
                });
            }
        }
        values
    }
}

/// Returns whether the values of an attribute may contain expressions.
///
/// The managers of a node and the nodes of a group must be known before any evaluation. Secrets are never evaluated.
pub fn may_be_derived(attribute: &str) -> bool {
    attribute != GROUPS
        && attribute != NODERANGE
        && !attribute.starts_with("collective.")
        && !schema::is_sealed(attribute)
}

/// Parsed expressions, because many nodes share the same ones. The entry is none for a text that is not an expression,
/// which an older member may have written.
#[derive(Default)]
pub(super) struct Texts<'a> {
    parsed: RefCell<BTreeMap<&'a str, Option<Rc<Expression>>>>,
    /// The total length of the texts in `parsed`.
    bytes: Cell<usize>,
}

impl<'a> Texts<'a> {
    /// Returns whether the value of an attribute must be evaluated.
    pub(super) fn is_expression(&self, attribute: &str, text: &'a str) -> bool {
        !schema::is_internal(attribute) && has_braces(text) && may_be_derived(attribute) && self.read(text).is_some()
    }

    fn read(&self, text: &'a str) -> Option<Rc<Expression>> {
        let mut parsed = self.parsed.borrow_mut();
        if self.bytes.get() > PARSED_BYTES_MAX {
            parsed.clear();
            self.bytes.set(0);
        }
        let read = || {
            self.bytes.set(self.bytes.get() + text.len());
            Expression::parse(text).ok().flatten().map(Rc::new)
        };
        parsed.entry(text).or_insert_with(read).clone()
    }
}

/// The evaluation of the values of one node.
pub(super) struct Derivation<'d, 'a> {
    node: &'d str,
    /// Returns the value that applies for an attribute, as it was typed.
    raw: &'d dyn Fn(&str) -> Option<&'a str>,
    texts: &'d Texts<'a>,
    /// Attributes under evaluation. Each one is needed by the one before it.
    under_way: Vec<String>,
    /// Values that were needed by others. Each one is evaluated once.
    known: BTreeMap<String, Result<Cow<'a, str>, Failure>>,
    work: Rc<Work>,
}

impl<'d, 'a> Derivation<'d, 'a> {
    pub(super) fn new(node: &'d str, raw: &'d dyn Fn(&str) -> Option<&'a str>, texts: &'d Texts<'a>) -> Self {
        Self {
            node,
            raw,
            texts,
            under_way: Vec::new(),
            known: BTreeMap::new(),
            work: Rc::new(Work::new(WORK_BYTES_MAX)),
        }
    }

    /// Returns the value of an attribute that applies; none when there is none.
    pub(super) fn attribute(&mut self, name: &str) -> Result<Option<Cow<'a, str>>, Failure> {
        let Some(text) = (self.raw)(name) else { return Ok(None) };
        self.value(name, text).map(Some)
    }

    /// Returns the value that a text has as this attribute.
    pub(super) fn value(&mut self, name: &str, text: &'a str) -> Result<Cow<'a, str>, Failure> {
        if !has_braces(text) || !may_be_derived(name) {
            return Ok(Cow::Borrowed(text));
        }
        if let Some(known) = self.known.get(name) {
            return known.clone();
        }
        // A value that another one needs is paid for before it is parsed, because one expression can name very many.
        let is_input = !self.under_way.is_empty();
        if is_input {
            self.work.spend(text.len())?;
        }
        let Some(expression) = self.texts.read(text) else { return Ok(Cow::Borrowed(text)) };
        if let Some(start) = self.under_way.iter().position(|above| above == name) {
            let circle = self.under_way[start..].iter().cloned().chain([name.to_owned()]);
            return Err(Failure::Loop(circle.collect()));
        }
        if self.under_way.len() == DEPTH_MAX {
            return Err(Failure::TooDeep(DEPTH_MAX));
        }
        self.under_way.push(name.to_owned());
        let node = self.node;
        let work = Rc::clone(&self.work);
        let mut lookup = |other: &str| {
            self.attribute(other).map_err(|failure| match failure {
                Failure::Loop(_) | Failure::TooDeep(_) | Failure::TooCostly | Failure::Attribute { .. } => failure,
                _ => Failure::Attribute { attribute: other.to_owned(), failure: Box::new(failure) },
            })
        };
        let value = expression.evaluate_within(node, &mut |other| lookup(other), &work);
        self.under_way.pop();
        let value = value.and_then(|value| fitting(name, value)).map(Cow::Owned);
        // Two results are not cached: cycle errors, which depend on where the cycle was entered, and values that no
        // other value needed.
        if is_input && !matches!(value, Err(Failure::Loop(_) | Failure::TooDeep(_))) {
            self.known.insert(name.to_owned(), value.clone());
        }
        value
    }
}

/// Returns a computed value if the attribute accepts it. The numbers of an address lose the leading zeros:
/// `10.0.1.{custom.place}` is 10.0.1.3 if that attribute is 03.
fn fitting(attribute: &str, value: String) -> Result<String, Failure> {
    let Some(values) = schema::definition(attribute).map(|found| found.values) else { return Ok(value) };
    let is_of_addresses = matches!(values, Values::Address | Values::Addresses);
    let value = match schema::address::without_zeros(&value) {
        Cow::Owned(tidy) if is_of_addresses => tidy,
        _ => value,
    };
    match values.check(&value) {
        Ok(()) => Ok(value),
        Err(rule) => Err(Failure::Unfit { value, rule }),
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Memory, group, node};
    use super::super::{parse_assignment, plan, plan_define};
    use super::*;

    /// Returns two nodes in a group, with values that depend on each other.
    fn memory() -> Memory {
        let mut memory = Memory::default();
        let parsed = |texts: &[&str]| texts.iter().map(|text| parse_assignment(text).expect(text)).collect::<Vec<_>>();
        let changes = plan_define(&memory, &[group("rack1")], &parsed(&["bmc=10.0.{location.rack}.{n1+100}"]));
        memory.apply(&changes.expect("a group"));
        let own =
            ["groups=rack1", "location.rack={custom.row*10+1}", "custom.row=3", "custom.wrong={n2}", "id.model={{x}}"];
        let changes = plan_define(&memory, &[node("n7"), node("n8")], &parsed(&own));
        memory.apply(&changes.expect("two nodes"));
        memory
    }

    fn read(memory: &Memory, name: &str) -> Vec<String> {
        let node = NodeName::new(name).expect("a name");
        let show = |(name, shown): (&str, Shown<'_>)| match shown.value {
            Ok(value) => format!("{name}={value}"),
            Err(failure) => format!("{name}: {failure}"),
        };
        all_of(memory, &node).into_iter().map(show).collect()
    }

    #[test]
    fn expressions_are_evaluated_when_they_are_read() {
        let mut memory = memory();
        let seven = [
            "custom.row=3",
            "custom.wrong: the name n7 has no number 2, only 1",
            "groups=rack1",
            "hardwaremanagement.manager=10.0.31.107",
            "id.model={x}",
            "location.rack=31",
        ];
        assert_eq!(read(&memory, "n7"), seven);

        let changes = plan(&memory, &[node("n8")], &[parse_assignment("custom.row=4").expect("an assignment")]);
        memory.apply(&changes.expect("a plan"));

        assert_eq!(read(&memory, "n7"), seven);
        assert_eq!(read(&memory, "n8")[3], "hardwaremanagement.manager=10.0.41.108");
    }

    /// Returns what a node and a group read after an assignment to each.
    fn read_back(assignment: &str) -> Result<[String; 2], String> {
        let assignments = [parse_assignment(assignment).map_err(|error| error.to_string())?];
        let (mut memory, owners) = (Memory::default(), [node("n7"), group("rack1")]);
        memory.apply(&plan_define(&memory, &owners, &assignments).map_err(|error| error.to_string())?);
        Ok(owners.map(|owner| shown(&memory, &owner)[assignments[0].attribute()].text().to_owned()))
    }

    proptest::proptest! {
        #[test]
        fn any_literal_text_reads_back(text in r#"(\{|\}| |%|"|'|:|\[|\]|=|\n|n1|1){0,12}"#) {
            for name in ["custom.a", "collective.service.a"] {
                proptest::prop_assert_eq!(read_back(&format!("{name}:={text}")), Ok([text.clone(), text.clone()]));
            }
        }
    }

    #[test]
    fn json_is_stored_unchanged_or_refused() {
        for json in [r#"[{"size":10}]"#, r#" [1, [{"a":{"b":"{n1}"}}]]"#, "[{}]", r#"{"size":10}"#] {
            assert_eq!(read_back(&format!("custom.a={json}")), Ok([json, json].map(str::to_owned)));
        }
        for text in [r#"disk={"size":10}"#, "{'size': 10}", "{\"a\":1}\n{\"b\":2}", r#"[{"size":10},]"#] {
            assert!(read_back(&format!("custom.a={text}")).is_err_and(|error| error.contains("JSON")), "{text}");
        }
        assert_eq!(read_back(r#"custom.a=["{node}"]"#).expect("an expression")[0], r#"["n7"]"#);
        assert!(read_back("console.logging:={full}").is_err());
    }

    #[test]
    fn computed_addresses_have_no_leading_zeros() {
        let mut memory = Memory::default();
        let texts = ["bmc=10.0.1.{node[-2:]:s}", "custom.same={bmc}", "custom.text=10.0.1.{node[-2:]:s}"];
        let parsed: Vec<_> = texts.iter().map(|text| parse_assignment(text).expect(text)).collect();
        memory.apply(&plan_define(&memory, &[node("r2u03")], &parsed).expect("a node"));
        let read = read(&memory, "r2u03");
        assert_eq!(
            read,
            ["custom.same=10.0.1.3", "custom.text=10.0.1.03", "hardwaremanagement.manager=10.0.1.3"],
            "other texts keep them"
        );
    }

    #[test]
    fn a_circular_expression_fails_with_its_path() {
        let mut memory = memory();
        let own = memory.nodes.get_mut(&NodeName::new("n7").expect("a name")).expect("n7");
        // Two members may each have written one half of it.
        own.insert("custom.row".to_owned(), "{location.rack}{location.rack}".to_owned());

        let read = read(&memory, "n7");

        assert_eq!(read[0], "custom.row: circular reference: custom.row -> location.rack -> custom.row");
        assert!(read[3].starts_with("hardwaremanagement.manager: circular reference: location.rack -> "), "{read:?}");
    }

    #[test]
    fn short_expressions_cannot_multiply_a_long_value_without_limit() {
        let mut memory = memory();
        let name = NodeName::new("n7").expect("a name");
        let own = memory.nodes.get_mut(&name).expect("n7");
        own.insert("custom.long".to_owned(), "x".repeat(60_000));
        own.insert("custom.json".to_owned(), r#"{"a": 1}"#.to_owned());
        own.extend((100..1_000).map(|number| (format!("custom.copy{number}"), "{custom.long}".to_owned())));

        let all = all_of(&memory, &name);

        let copies = all.iter().filter(|(name, shown)| name.starts_with("custom.copy") && shown.value.is_ok());
        assert_eq!(copies.count(), 17);
        assert_eq!(all["custom.copy999"].value, Err(Failure::TooCostly));
        assert_eq!(all["custom.json"].text(), r#"{"a": 1}"#, "plain text costs nothing");

        let lineage = Lineage::new(&memory, &name);
        assert_eq!(values_of(&lineage, &name, &["custom.copy999"])[0].len(), 60_000);
        assert_eq!(values_within(&lineage, &name, &["location.rack", "custom.copy999"], 4_096), ["31", ""]);
    }

    #[test]
    fn plain_text_and_member_lists_are_never_evaluated() {
        let mut memory = memory();
        let own = memory.nodes.get_mut(&NodeName::new("n7").expect("a name")).expect("n7");
        for (name, text) in [("custom.row", "{never closed"), ("collective.manager", "{node}"), ("groups", "rack1")] {
            own.insert(name.to_owned(), text.to_owned());
        }
        let read = read(&memory, "n7");
        assert!(read.contains(&"custom.row={never closed".to_owned()), "{read:?}");
        assert!(read.contains(&"collective.manager={node}".to_owned()), "{read:?}");
        let why = "location.rack: \"{never closed\" is not a number";
        assert!(read.contains(&why.to_owned()), "{read:?}");
    }
}
