//! Imports nested YAML and JSON values: lists and maps are stored as text, and secrets in them are stored separately.

use std::collections::BTreeMap;
use std::fmt::Display;

use collective_nodes::attributes::Owner;
use collective_nodes::schema::{self, CONTROLLER, Values};

use super::InventoryBuilder;
use crate::records::Records;
use crate::secrets;
use crate::tree::{Place, Tree, Value};

/// Why an encrypted value is left out.
const VAULT: &str = "it is encrypted with Ansible Vault; decrypt the file first: ansible-vault decrypt FILE; or show \
    one value: ansible HOST -m debug -a var=NAME";
/// Maximum depth of lists and maps in one value.
const DEPTH_MAX: usize = 32;

impl InventoryBuilder {
    /// Stores all variables of a node or group.
    pub(crate) fn variables(&mut self, owner: &Owner, variables: &Tree<'_>, place: &Place<'_>) {
        match &*variables.open() {
            Value::Nothing => {}
            Value::Map(entries) => {
                for (name, value) in entries.iter() {
                    self.value(owner, name, value, &place.key(name, value));
                }
            }
            Value::Sealed => self.leave_secret("vars", VAULT, place),
            _ => self.leave_out_value(place, "expected a map of names to values"),
        }
    }

    /// Stores one variable with any kind of value.
    pub(crate) fn value(&mut self, owner: &Owner, name: &str, tree: &Tree<'_>, place: &dyn Display) {
        if self.reading.wants_below(name) && tree.text().is_none() {
            // A variable is opened like a record, and what is left of it is stored as usual.
            let reading = self.reading.clone();
            let (mapped, rest) = Records::new(&reading, &self.memory).take_mapped(name, tree);
            if !mapped.is_empty() {
                mapped.iter().for_each(|(path, tree)| self.value(owner, path, tree, place));
                return rest.iter().for_each(|rest| self.whole_value(owner, name, rest, place));
            }
        }
        self.whole_value(owner, name, tree, place);
    }

    fn whole_value(&mut self, owner: &Owner, name: &str, tree: &Tree<'_>, place: &dyn Display) {
        let known = self.name(name);
        let to = known.specified.as_deref().or(known.own.as_deref());
        let takes = to.and_then(schema::definition).map(|found| found.values);
        let words: Option<Vec<_>> = tree.items().iter().map(Tree::text).collect();
        match (&*tree.open(), words) {
            // In Ansible, null means that there is no value.
            (Value::Nothing, _) => {}
            (Value::Text(text) | Value::Plain(text), _) => self.variable(owner, name, text, place),
            _ if to == Some("") => self.show(name, "", ""),
            (Value::Map(entries), _) if entries.first().is_some_and(|(key, _)| key == "__ansible_unsafe") => {
                self.value(owner, name, &entries[0].1, place);
            }
            // Attributes here store a list as words separated by commas.
            (Value::List(_), Some(words)) if takes.is_some() => self.variable(owner, name, &words.join(","), place),
            _ => {
                // An object is never an address, but it may have one.
                let address = ["address", "ip", "host"].iter().find_map(|key| Some((key, tree.get(key)?.text()?)));
                if let Some((key, address)) = address
                    && known.column == Some(CONTROLLER)
                    && self.plan.value_of(owner, CONTROLLER).is_none()
                {
                    self.set(owner, &format!("{name}.{key}"), Some(CONTROLLER), &address, place);
                }
                let is_sealed = to.is_some_and(schema::is_sealed);
                let to = if !matches!(takes, Some(Values::Address | Values::Groups)) { to } else { None };
                match self.json((owner, place, is_sealed), name, tree, &mut Vec::new(), 0) {
                    Some(text) if is_sealed => self.keep_secret(owner, name, to, &text, place),
                    Some(text) => self.store(owner, name, to, &text, place),
                    None => {}
                }
            }
        }
    }

    /// Returns a value as compact JSON without its secrets, or `None` if nothing else is left. The secrets are stored
    /// separately, and `found` collects their names. If the flag in `at` is set, the whole value is stored as a secret,
    /// so nested secrets stay in it.
    fn json(
        &mut self,
        at: (&Owner, &dyn Display, bool),
        name: &str,
        tree: &Tree<'_>,
        found: &mut Vec<String>,
        depth: usize,
    ) -> Option<String> {
        let quoted = |text: &str| serde_json::to_string(text).unwrap_or_default();
        match &*tree.open() {
            _ if self.memory.is_exhausted() => {}
            _ if depth == DEPTH_MAX => {
                self.leave_out_value(at.1, format!("lists and maps are nested more than {DEPTH_MAX} levels deep"));
            }
            Value::Nothing => return Some("null".to_owned()),
            Value::Text(text) | Value::Plain(text) if !at.2 && secrets::is_secret(name, text) => {
                found.push(name.to_owned());
                let same = found.iter().filter(|other| *other == name).count();
                let name = if same == 1 { name.to_owned() } else { format!("{name}.{same}") };
                self.keep_secret(at.0, &name, None, text, at.1);
            }
            Value::Plain(text) if serde_json::from_str::<&serde_json::value::RawValue>(text).is_ok() => {
                return Some(text.to_string());
            }
            Value::Text(text) | Value::Plain(text) => return Some(quoted(text)),
            Value::List(items) => {
                let items: Vec<_> = items.iter().map(|item| self.json(at, name, item, found, depth + 1)).collect();
                // The other items keep their positions.
                let texts: Vec<&str> = items.iter().map(|item| item.as_deref().unwrap_or("null")).collect();
                return (items.is_empty() || items.iter().any(Option::is_some))
                    .then(|| format!("[{}]", texts.join(",")));
            }
            Value::Map(entries) if entries.iter().all(|(key, _)| key != "__ansible_vault") => {
                let mut sorted: BTreeMap<&str, &Tree<'_>> = entries.iter().map(|(key, tree)| (&**key, tree)).collect();
                if let Some(inner) = sorted.get("__ansible_unsafe") {
                    return self.json(at, name, inner, found, depth + 1);
                }
                if let Some(key) = secrets::beside_its_name(tree)
                    && !at.2
                {
                    sorted.remove(&*key);
                    self.leave_secret(
                        &format!("{name}.{key}"),
                        "it may be a secret, because a neighboring field contains the name of one",
                        at.1,
                    );
                }
                let pair = |(key, value)| {
                    Some(format!(
                        "{}:{}",
                        quoted(key),
                        self.json(at, &format!("{name}.{key}"), value, found, depth + 1)?
                    ))
                };
                let pairs: Vec<String> = sorted.into_iter().filter_map(pair).collect();
                return (entries.is_empty() || !pairs.is_empty()).then(|| format!("{{{}}}", pairs.join(",")));
            }
            Value::Map(_) | Value::Sealed | Value::Invalid(_) | Value::Closed(_) => {
                self.leave_secret(name, VAULT, at.1);
            }
        }
        None
    }
}
