//! A common document tree for JSON and YAML, in which each value knows its path.
//!
//! JSON is parsed one level at a time, so that a large inventory is never in memory twice. YAML is read in full from
//! the parser's events, which preserve each scalar as written: `007`, `1.10` and `52:54:00:12:34:56` stay strings.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;

use collective_nodes::attributes::plan::TEXT_BYTES_MAX;
use granit_parser::{Event, Parser, ScalarStyle, Span, Tag};
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::builder::cut;
use super::memory::Memory;
use super::{InventoryError, footprint, refuse, too_many};

/// Maximum number of values that aliases in a YAML document may copy.
const COPIES_MAX: usize = 1_000_000;

/// A value and its place.
#[derive(Clone, Debug)]
pub(super) struct Tree<'a> {
    /// Line and column in YAML; none in JSON, where a path shows the place.
    mark: Option<Mark>,
    value: Value<'a>,
}

/// The position of a value in YAML, counted from 1.
#[derive(Clone, Copy, Debug)]
struct Mark {
    line: u32,
    /// Zero if only the line matters.
    column: u32,
    /// The line of its key, if it is in a map. A nested block begins below its key.
    key_line: u32,
}

/// The content of a value. Lists and maps are shared, because the readers clone a value at each level of their search.
#[derive(Clone, Debug)]
pub(super) enum Value<'a> {
    /// `null`, or no value.
    Nothing,
    /// Quoted text.
    Text(Cow<'a, str>),
    /// A value without quotes: a number, yes or no, and in YAML any word.
    Plain(Cow<'a, str>),
    /// A list.
    List(Rc<Vec<Tree<'a>>>),
    /// Names and their values. A name may occur several times.
    Map(Rc<Entries<'a>>),
    /// An encrypted value.
    Sealed,
    /// A value that [`Tree::strict_yaml`] does not accept, with the reason.
    Invalid(Cow<'a, str>),
    /// JSON that has not been parsed yet.
    Closed(&'a RawValue),
}

/// The entries of a map, in the order of the file.
pub(super) type Entries<'a> = Vec<(Cow<'a, str>, Tree<'a>)>;

/// The place of a value: its path from the top of the document.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place<'p> {
    above: Option<&'p Place<'p>>,
    step: Step<'p>,
    mark: Option<Mark>,
}

#[derive(Clone, Copy, Debug)]
enum Step<'p> {
    Top,
    Key(&'p str),
    Item(usize),
}

impl<'p> Place<'p> {
    /// The top of a document.
    pub(super) const TOP: Place<'static> = Place { above: None, step: Step::Top, mark: None };

    /// Returns the place of an entry.
    pub(super) fn key(&'p self, name: &'p str, tree: &Tree<'_>) -> Place<'p> {
        Place { above: Some(self), step: Step::Key(name), mark: tree.mark }
    }

    /// Returns the place of an entry's key.
    pub(super) fn line_of(&'p self, name: &'p str, tree: &Tree<'_>) -> Place<'p> {
        let mark = tree.mark.map(|mark| Mark { line: mark.key_line, column: 0, ..mark });
        Place { mark, ..self.key(name, tree) }
    }

    /// Returns the place of an item.
    pub(super) fn item(&'p self, index: usize, tree: &Tree<'_>) -> Place<'p> {
        Place { above: Some(self), step: Step::Item(index), mark: tree.mark }
    }
}

impl fmt::Display for Place<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.mark {
            Some(Mark { line, column: 0, .. }) => return write!(f, "line {line}"),
            Some(Mark { line, column, .. }) => return write!(f, "line {line}, column {column}"),
            None => {}
        }
        if let Some(above) = self.above {
            // The levels above are shown as a path, even if they have a mark.
            Place { mark: None, ..*above }.fmt(f)?;
        }
        match self.step {
            Step::Top => f.write_str("$"),
            Step::Item(index) => write!(f, "[{index}]"),
            Step::Key(name) => {
                let name: String = name.chars().take(80).collect();
                if !name.is_empty()
                    && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'))
                {
                    write!(f, ".{name}")
                } else {
                    write!(f, "[{name:?}]")
                }
            }
        }
    }
}

impl<'a> Tree<'a> {
    /// Reads JSON.
    ///
    /// # Errors
    /// [`InventoryProblem::Format`] with line and column.
    pub(super) fn json(text: &'a str) -> Result<Self, InventoryError> {
        let raw: &RawValue = serde_json::from_str(text).map_err(|error| {
            let place = format!("line {}, column {}", error.line(), error.column());
            let cause = error.to_string();
            let cause = cause.split(" at line ").next().unwrap_or_default();
            // A trailing comma is the most common mistake, because other formats allow it.
            let above: usize = text.split_inclusive('\n').take(error.line() - 1).map(str::len).sum();
            let before = text.get(..above + error.column()).and_then(|text| text.trim_end().strip_suffix([']', '}']));
            let is_comma = before.is_some_and(|before| before.trim_end().ends_with(','));
            let cause = if is_comma { "trailing comma after the last entry" } else { cause };
            refuse(place, format!("invalid JSON: {cause}"))
        })?;
        Ok(Self { mark: None, value: Value::Closed(raw) })
    }

    /// Reads one JSON object per line, as a list; none if the text is in another form.
    pub(super) fn json_lines(text: &'a str) -> Option<Self> {
        let lines = text.lines().filter(|line| !line.trim().is_empty());
        let items: Vec<Self> = lines.map(|line| Self::json(line).ok()).collect::<Option<_>>()?;
        (items.len() > 1).then_some(Self { mark: None, value: Value::List(items.into()) })
    }

    /// Reads YAML. Several documents are a list.
    ///
    /// # Errors
    /// [`InventoryProblem::Format`] with line and column, [`InventoryProblem::TooMany`] if aliases multiply it.
    pub(super) fn yaml(text: &'a str, memory: &Memory) -> Result<Self, InventoryError> {
        Builder { memory: memory.clone(), ..Builder::default() }.read(text)
    }

    /// Like [`Self::yaml`], but unknown tags and merges of anything but maps are [`Value::Invalid`] instead of being
    /// ignored.
    pub(super) fn strict_yaml(text: &'a str, memory: &Memory) -> Result<Self, InventoryError> {
        Builder { memory: memory.clone(), is_strict: true, ..Builder::default() }.read(text)
    }

    /// Creates a value in the same place.
    pub(super) fn with(&self, value: Value<'a>) -> Self {
        Self { mark: self.mark, value }
    }

    /// Returns whether this is JSON.
    pub(super) fn is_json(&self) -> bool {
        self.mark.is_none()
    }

    /// Returns the value, with its top level parsed.
    pub(super) fn open(&self) -> Cow<'_, Value<'a>> {
        match &self.value {
            Value::Closed(raw) => Cow::Owned(open(raw)),
            value => Cow::Borrowed(value),
        }
    }

    /// Returns the value with this name in a map.
    pub(super) fn get(&self, name: &str) -> Option<Self> {
        match &*self.open() {
            Value::Map(entries) => entries.iter().rev().find(|(key, _)| key == name).map(|(_, tree)| tree.clone()),
            _ => None,
        }
    }

    /// Returns the value at a path of names, such as `spec.bmc.address`.
    pub(super) fn at(&self, path: &str) -> Option<Self> {
        path.split('.').try_fold(self.clone(), |tree, name| tree.get(name))
    }

    /// Returns the entries of a map; none for other values.
    pub(super) fn entries(&self) -> Entries<'a> {
        if let Value::Map(entries) = self.open().into_owned() { Rc::unwrap_or_clone(entries) } else { Vec::new() }
    }

    /// Returns the items of a list; none for other values.
    pub(super) fn items(&self) -> Vec<Self> {
        if let Value::List(items) = self.open().into_owned() { Rc::unwrap_or_clone(items) } else { Vec::new() }
    }

    /// Returns whether this is a list.
    pub(super) fn is_list(&self) -> bool {
        matches!(&self.value, Value::List(_)) || matches!(&self.value, Value::Closed(raw) if raw.get().starts_with('['))
    }

    /// Returns the text of a value that is neither a list nor a map, also if Ansible's JSON marks it as unsafe.
    pub(super) fn text(&self) -> Option<Cow<'a, str>> {
        let scalar = |value: &Value<'a>| match value {
            Value::Text(text) | Value::Plain(text) => Some(text.clone()),
            _ => None,
        };
        match &*self.open() {
            Value::Map(entries) if entries.len() == 1 && entries[0].0 == "__ansible_unsafe" => {
                scalar(&entries[0].1.open())
            }
            value => scalar(value),
        }
    }
}

/// Parses one level of valid JSON.
fn open(raw: &RawValue) -> Value<'_> {
    #[derive(Deserialize)]
    struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

    struct Pairs<'a>(Entries<'a>);
    impl<'de: 'a, 'a> Deserialize<'de> for Pairs<'a> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            struct Reader;
            impl<'de> Visitor<'de> for Reader {
                type Value = Entries<'de>;
                fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                    f.write_str("an object")
                }
                fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Entries<'de>, M::Error> {
                    let mut entries = Vec::new();
                    while let Some((Text(key), raw)) = map.next_entry::<Text<'de>, &'de RawValue>()? {
                        entries.push((key, Tree { mark: None, value: Value::Closed(raw) }));
                    }
                    Ok(entries)
                }
            }
            deserializer.deserialize_map(Reader).map(Pairs)
        }
    }

    let text = raw.get();
    let opened = match text.as_bytes().first() {
        Some(b'{') => serde_json::from_str::<Pairs<'_>>(text).map(|Pairs(entries)| Value::Map(entries.into())),
        Some(b'[') => serde_json::from_str::<Vec<&RawValue>>(text).map(|items| {
            Value::List(Rc::new(items.into_iter().map(|raw| Tree { mark: None, value: Value::Closed(raw) }).collect()))
        }),
        Some(b'"') => serde_json::from_str::<Text<'_>>(text).map(|Text(text)| Value::Text(text)),
        Some(b'n') => Ok(Value::Nothing),
        _ => Ok(Value::Plain(text.into())),
    };
    // Only half of a surrogate pair fails here. It is shown as it is written.
    opened.unwrap_or_else(|_| Value::Text(text.trim_matches('"').into()))
}

/// The key whose value is merged into its map.
const MERGE_KEY: &str = "<<";

/// A list or map whose end has not been read yet.
struct Open<'a> {
    tree: Tree<'a>,
    anchor: usize,
    /// The value that replaces it, if its tag is unknown.
    rejection: Option<Value<'a>>,
    /// The key that waits for its value, with its line.
    key: Option<(Value<'a>, u32)>,
    /// The value of each merge key.
    merges: Vec<Tree<'a>>,
}

/// Builds a tree from the events of the YAML parser.
#[derive(Default)]
struct Builder<'a> {
    is_strict: bool,
    /// The open values, the innermost last.
    open: Vec<Open<'a>>,
    anchors: BTreeMap<usize, (Tree<'a>, usize)>,
    documents: Vec<Tree<'a>>,
    copies: usize,
    /// The bytes of text that aliases have copied.
    copied_bytes: usize,
    memory: Memory,
}

impl<'a> Builder<'a> {
    fn read(mut self, text: &'a str) -> Result<Tree<'a>, InventoryError> {
        for event in Parser::new_from_str(text) {
            let (event, span) = event.map_err(|error| {
                let place = format!("line {}, column {}", error.marker().line(), error.marker().col() + 1);
                refuse(place, format!("invalid YAML: {}", error.info()))
            })?;
            match event {
                Event::Scalar { value, style, anchor_id, tag, .. } => {
                    let value = match tag.as_deref().map(Tag::suffix) {
                        Some("vault" | "vault-encrypted") => Value::Sealed,
                        Some("str" | "unsafe") => Value::Text(value),
                        _ if !matches!(style, ScalarStyle::Plain { .. }) => Value::Text(value),
                        _ if matches!(&*value, "" | "~" | "null" | "Null" | "NULL") => Value::Nothing,
                        _ => Value::Plain(value),
                    };
                    let is_sealed = matches!(value, Value::Sealed);
                    let value = if is_sealed { value } else { self.reject_tag(tag.as_deref()).unwrap_or(value) };
                    self.put(Tree { mark: mark(&span), value }, anchor_id, &span)?;
                }
                Event::SequenceStart { anchor_id, tag, .. } => {
                    self.begin(Value::List(Rc::default()), anchor_id, tag.as_deref(), &span);
                }
                Event::MappingStart { anchor_id, tag, .. } => {
                    self.begin(Value::Map(Rc::default()), anchor_id, tag.as_deref(), &span);
                }
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } => self.end(&span)?,
                Event::Alias { anchor_id, .. } => {
                    let size = self.anchors.get(&anchor_id).map_or(1, |(_, size)| *size);
                    self.copy(size, &span)?;
                    let copied = self.anchors.get(&anchor_id).map(|(tree, _)| tree.clone());
                    self.copy_text(copied.as_ref().map_or(0, text_bytes), &span)?;
                    self.put(copied.unwrap_or(Tree { mark: mark(&span), value: Value::Nothing }), 0, &span)?;
                }
                _ => {}
            }
        }
        // The tree shares most values with their aliases, but the readers will copy them.
        self.memory.spend(footprint::of_copies(self.copies, self.copied_bytes))?;

        self.documents.retain(|document| !matches!(document.value, Value::Nothing));
        Ok(match <[Tree<'a>; 1]>::try_from(self.documents) {
            Ok([document]) => document,
            Err(documents) => {
                Tree { mark: Some(Mark { line: 1, column: 1, key_line: 1 }), value: Value::List(documents.into()) }
            }
        })
    }

    /// Returns the value that replaces one with an unknown tag.
    fn reject_tag(&self, tag: Option<&Tag>) -> Option<Value<'a>> {
        let tag = tag?;
        // Programs that rewrite YAML add these two.
        let is_added = matches!(tag.suffix_in_namespace("tag:yaml.org,2002:").as_deref(), Some("merge" | "timestamp"));
        let is_known = tag.is_yaml_core_schema() || is_added || tag.original() == "!";
        if is_known || !self.is_strict {
            return None;
        }
        let why = format!("unknown tag {}; put a text that begins with ! in quotes", cut(&tag.original()));
        Some(Value::Invalid(why.into()))
    }

    /// Opens a list or map.
    fn begin(&mut self, value: Value<'a>, anchor: usize, tag: Option<&Tag>, span: &Span) {
        let tree = Tree { mark: mark(span), value };
        self.open.push(Open { tree, anchor, rejection: self.reject_tag(tag), key: None, merges: Vec::new() });
    }

    /// Closes the innermost list or map.
    fn end(&mut self, span: &Span) -> Result<(), InventoryError> {
        let Some(Open { mut tree, anchor, rejection, merges, .. }) = self.open.pop() else { return Ok(()) };
        if let Some(rejection) = rejection {
            tree.value = rejection;
        } else if let Value::Map(entries) = &mut tree.value
            && !merges.is_empty()
        {
            let mistakes = merge(Rc::make_mut(entries), merges);
            if self.is_strict {
                Rc::make_mut(entries).extend(mistakes);
            }
        }
        self.put(tree, anchor, span)
    }

    fn copy(&mut self, values: usize, span: &Span) -> Result<(), InventoryError> {
        self.copies += values;
        let what = "values copied by YAML aliases";
        if self.copies > COPIES_MAX {
            return Err(too_many(line(span), what, COPIES_MAX));
        }
        Ok(self.memory.spend(values * size_of::<Tree<'_>>())?)
    }

    fn copy_text(&mut self, bytes: usize, span: &Span) -> Result<(), InventoryError> {
        self.copied_bytes += bytes;
        if self.copied_bytes > TEXT_BYTES_MAX {
            return Err(too_many(line(span), "MiB of text copied by YAML aliases", TEXT_BYTES_MAX >> 20));
        }
        Ok(self.memory.spend(bytes)?)
    }

    /// Adds a finished value to the one that contains it.
    fn put(&mut self, tree: Tree<'a>, anchor: usize, span: &Span) -> Result<(), InventoryError> {
        if anchor != 0 {
            let size = size(&tree);
            self.copy(size, span)?;
            self.anchors.insert(anchor, (tree.clone(), size));
        }
        match self.open.last_mut() {
            Some(open) => open.add(tree, span)?,
            None => self.documents.push(tree),
        }
        Ok(())
    }
}

impl<'a> Open<'a> {
    /// Adds an item, a key, or the value of the waiting key.
    fn add(&mut self, tree: Tree<'a>, span: &Span) -> Result<(), InventoryError> {
        let entries = match &mut self.tree.value {
            Value::Map(entries) => Rc::make_mut(entries),
            Value::List(items) => {
                Rc::make_mut(items).push(tree);
                return Ok(());
            }
            _ => return Ok(()),
        };
        let Some((key, key_line)) = self.key.take() else {
            if matches!(tree.value, Value::List(_) | Value::Map(_) | Value::Sealed) {
                return Err(refuse(line(span), "expected a name before the colon, not a list or map"));
            }
            self.key = Some((tree.value, short(span.start.line())));
            return Ok(());
        };

        let tree = Tree { mark: tree.mark.map(|mark| Mark { key_line, ..mark }), ..tree };
        match key {
            Value::Plain(name) if name == MERGE_KEY => self.merges.push(tree),
            Value::Text(name) | Value::Plain(name) => entries.push((name, tree)),
            Value::Invalid(_) => entries.push(("".into(), tree.with(key))),
            _ => entries.push(("".into(), tree)),
        }
        Ok(())
    }
}

/// Adds to a map the entries that it lacks from those of `<<: *defaults`. Returns an invalid entry for each mistake.
fn merge<'a>(entries: &mut Entries<'a>, merges: Vec<Tree<'a>>) -> Entries<'a> {
    let mut known: BTreeSet<_> = entries.iter().map(|(key, _)| key.clone()).collect();
    let mut mistakes = Entries::new();
    for (position, merged) in merges.iter().enumerate() {
        let mut report = |why: &'static str| mistakes.push((MERGE_KEY.into(), merged.with(Value::Invalid(why.into()))));
        if position > 0 {
            report("the key << appears twice; to merge several maps, write <<: [*first, *second]");
        }

        let maps = if let Value::List(items) = &merged.value { items.as_slice() } else { std::slice::from_ref(merged) };
        for map in maps {
            let Value::Map(more) = &map.value else {
                report("only maps can be merged; to merge the anchor NAME, write <<: *NAME");
                continue;
            };
            // A key that the merged map repeats stays repeated, so that the reader can report it.
            entries.extend(more.iter().filter(|(key, _)| !known.contains(key)).cloned());
            known.extend(more.iter().map(|(key, _)| key.clone()));
        }
    }
    mistakes
}

fn size(tree: &Tree<'_>) -> usize {
    match &tree.value {
        Value::List(items) => 1 + items.iter().map(size).sum::<usize>(),
        Value::Map(entries) => 1 + entries.iter().map(|(_, tree)| 1 + size(tree)).sum::<usize>(),
        _ => 1,
    }
}

fn text_bytes(tree: &Tree<'_>) -> usize {
    match &tree.value {
        Value::List(items) => items.iter().map(text_bytes).sum(),
        Value::Map(entries) => entries.iter().map(|(key, tree)| key.len() + text_bytes(tree)).sum(),
        Value::Text(text) | Value::Plain(text) => text.len(),
        _ => 0,
    }
}

fn mark(span: &Span) -> Option<Mark> {
    let line = short(span.start.line());
    Some(Mark { line, column: short(span.start.col() + 1), key_line: line })
}

fn short(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn line(span: &Span) -> String {
    format!("line {}, column {}", span.start.line(), span.start.col() + 1)
}

#[cfg(test)]
mod tests {
    use snapbox::{assert_data_eq, str};

    use super::*;

    fn read_yaml(text: &str) -> Result<Tree<'_>, InventoryError> {
        Tree::yaml(text, &Memory::default())
    }

    fn text(tree: &Tree<'_>, path: &[&str]) -> String {
        let found = path.iter().try_fold(tree.clone(), |tree, name| tree.get(name));
        found.and_then(|tree| tree.text()).expect("a text").into_owned()
    }

    #[test]
    fn values_stay_as_they_are_written() {
        let json = Tree::json(r#"{"a": {"n": 12345678901234567890123, "s": "x\ny"}, "a ": 1.10}"#).expect("valid");
        assert_eq!(text(&json, &["a", "n"]), "12345678901234567890123");
        assert_eq!(text(&json, &["a", "s"]), "x\ny");
        assert_eq!(text(&json, &["a "]), "1.10");
        let yaml = read_yaml("a: &d {n: 007, mac: 52:54:00:12:34:56}\nb:\n  <<: *d\n  n: yes\n  k: !vault |\n    x\n")
            .expect("valid");
        assert_eq!(text(&yaml, &["a", "n"]), "007");
        assert_eq!(text(&yaml, &["b", "mac"]), "52:54:00:12:34:56");
        assert_eq!(text(&yaml, &["b", "n"]), "yes");
        assert!(matches!(*yaml.get("b").and_then(|b| b.get("k")).expect("there").open(), Value::Sealed));
    }

    #[test]
    fn the_expansion_of_a_short_document_is_bounded() {
        let mut bomb = "a0: &a0 [x,x,x,x,x,x,x,x,x,x]\n".to_owned();
        for n in 1..12 {
            let items = vec![format!("*a{}", n - 1); 10].join(",");
            bomb.push_str(&format!("a{n}: &a{n} [{items}]\n"));
        }
        assert!(read_yaml(&bomb).expect_err("a refusal").to_string().contains("more than 1000000 values"));

        let mebibyte = format!("- &a {}\n", "x".repeat(1 << 20));
        assert!(read_yaml(&format!("{mebibyte}{}", "- *a\n".repeat(128))).is_ok());
        let too_large = format!("{mebibyte}{}", "- *a\n".repeat(129));
        assert!(read_yaml(&too_large).expect_err("a refusal").to_string().contains("more than 128 MiB"));
    }

    #[test]
    fn a_malformed_document_is_reported_with_line_and_column() {
        assert_data_eq!(
            Tree::json("{\n\"a\" 1}").expect_err("torn").to_string(),
            str!["line 2, column 5: invalid JSON: expected `:`"]
        );
        assert!(read_yaml("a: [1\nb: 2\n").expect_err("torn").to_string().contains("line 2"));
        assert!(read_yaml("a: 1\n---\nb: [\n").expect_err("torn").to_string().contains("line 3"));
    }
}
