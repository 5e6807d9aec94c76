//! Translates the body of a PUT or PATCH into the assignments of the requests that define and change nodes and groups.

use std::collections::BTreeMap;

use collective_nodes::attributes::derived::may_be_derived;
use collective_nodes::attributes::{EVERYTHING, GROUPS, NODES, check_name, list_text};
use collective_nodes::schema::{self, Kind};
use collective_nodes::secrets::HIDDEN;
use collective_types::name::{AttributeName, GroupName};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::Resource;
use crate::{ErrorCode, Refusal};

/// The values to store for a node or group. The response to a GET is a valid body.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ResourceEdit {
    /// Its ID. The write fails if the route names another node or group.
    pub id: Option<String>,
    /// Its name. A PATCH with another name renames it, and may change nothing else.
    pub name: Option<String>,
    /// The groups of a node, in order of precedence.
    #[serde(deserialize_with = "not_null")]
    #[schemars(with = "Vec<GroupName>")]
    groups: Option<Vec<GroupName>>,
    /// Literal values, which are stored as text. `null` clears a value, and `********` keeps a secret.
    #[schemars(schema_with = "literal_values")]
    attributes: BTreeMap<String, Value>,
    /// Values that are computed for each node, such as `10.0.0.{n1}`. `null` clears a value.
    expressions: BTreeMap<String, Option<String>>,
    /// Ignored.
    #[serde(rename = "schema")]
    _schema: Value,
    /// Ignored.
    #[serde(rename = "effective")]
    _effective: Value,
    /// Ignored.
    #[serde(rename = "stale")]
    _stale: Value,
    /// Ignored.
    #[serde(rename = "result")]
    _result: Value,
}

/// The arguments of a request that sets attributes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AttributeChanges {
    /// The assignments as typed.
    pub assignments: Vec<String>,
    /// The attributes to clear.
    pub clear: Vec<String>,
}

/// The own value of one attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
enum OwnValue {
    Literal(String),
    Expression(String),
    Unset,
}

type OwnValues = BTreeMap<String, OwnValue>;

impl ResourceEdit {
    /// Returns the changes of a PUT. They are the difference to `current`, so they are valid only while that is
    /// unchanged.
    ///
    /// # Errors
    /// A refusal if an attribute name or the type of a value is invalid.
    pub fn replace(&self, current: &Resource) -> Result<AttributeChanges, Refusal> {
        let stored = stored_values(current);
        let mut wanted = self.values()?;
        for name in stored.keys().filter(|name| !is_kept_if_omitted(current, name)) {
            wanted.entry(name.clone()).or_insert(OwnValue::Unset);
        }
        wanted.retain(|name, value| stored.get(name).unwrap_or(&OwnValue::Unset) != value);
        AttributeChanges::of(wanted)
    }

    /// Returns the changes of a PATCH. They include values that are set already, so concurrent writes cannot outdate
    /// them.
    ///
    /// # Errors
    /// The same as [`Self::replace`].
    pub fn merge(&self, current: &Resource) -> Result<AttributeChanges, Refusal> {
        let is_kept_secret = |name: &str, value: &OwnValue| {
            schema::is_sealed(name)
                && current.attributes.contains_key(name)
                && matches!(value, OwnValue::Literal(text) if text == HIDDEN)
        };
        let mut wanted = self.values()?;
        wanted.retain(|name, value| !is_kept_secret(name, value));
        AttributeChanges::of(wanted)
    }

    /// Returns whether any value in the body differs from the stored one.
    ///
    /// # Errors
    /// The same as [`Self::replace`].
    pub fn changes_values(&self, current: &Resource) -> Result<bool, Refusal> {
        let stored = stored_values(current);
        Ok(self.values()?.iter().any(|(name, value)| stored.get(name).unwrap_or(&OwnValue::Unset) != value))
    }

    /// Returns the values in the body by their full names.
    fn values(&self) -> Result<OwnValues, Refusal> {
        let mut values = OwnValues::new();
        for (key, value) in &self.attributes {
            let value = match value {
                Value::Null => OwnValue::Unset,
                Value::String(text) => OwnValue::Literal(text.clone()),
                Value::Bool(flag) => OwnValue::Literal(flag.to_string()),
                Value::Number(number) if !number.is_f64() => OwnValue::Literal(number.to_string()),
                // Their text would not be the one that the client has sent: 1.10 becomes 1.1.
                _ => return Err(invalid(format!("{}: must be a string, an integer or a boolean", full_name(key)?))),
            };
            insert_once(&mut values, key, value)?;
        }
        for (key, text) in &self.expressions {
            insert_once(&mut values, key, text.clone().map_or(OwnValue::Unset, OwnValue::Expression))?;
        }
        if let Some(groups) = &self.groups {
            values.insert(GROUPS.to_owned(), list_text(groups).map_or(OwnValue::Unset, OwnValue::Literal));
        }
        Ok(values)
    }
}

impl AttributeChanges {
    fn of(values: OwnValues) -> Result<Self, Refusal> {
        let mut changes = Self::default();
        for (name, value) in values {
            match value {
                OwnValue::Unset => changes.clear.push(name),
                OwnValue::Literal(text) => changes.assignments.push(format!("{name}:={text}")),
                OwnValue::Expression(text) => {
                    // Otherwise the name `groups-` would become the operator `-=`.
                    check_name(&name).map_err(|error| invalid(error.to_string()))?;
                    if !may_be_derived(&name) {
                        return Err(invalid(format!("{name}: cannot be an expression; set it in `attributes`")));
                    }
                    changes.assignments.push(format!("{name}={text}"));
                }
            }
        }
        Ok(changes)
    }
}

fn is_kept_if_omitted(resource: &Resource, attribute: &str) -> bool {
    // A new collective sets this, and without it no node would have a manager.
    let is_default_for_managers = resource.name == EVERYTHING && attribute == schema::CANDIDATES;
    match schema::kind(attribute) {
        // A client that describes a node does not know what Collective writes itself. Clearing that would end a
        // deployment, lose a BMC or forget a trusted key.
        Kind::Assignable | Kind::Fingerprint | Kind::Lock | Kind::Record | Kind::Secret => true,
        Kind::Configuration | Kind::Identity => is_default_for_managers,
    }
}

fn stored_values(resource: &Resource) -> OwnValues {
    let mut values = OwnValues::new();
    values.extend(resource.attributes.iter().map(|(name, text)| (name.clone(), OwnValue::Literal(text.clone()))));
    values.extend(resource.expressions.iter().map(|(name, text)| (name.clone(), OwnValue::Expression(text.clone()))));
    if let Some(list) = resource.groups.as_deref().and_then(list_text) {
        values.insert(GROUPS.to_owned(), OwnValue::Literal(list));
    }
    values
}

/// Adds a value. A value takes precedence over a `null`, so that a merge patch can turn an expression into a literal
/// value.
fn insert_once(values: &mut OwnValues, key: &str, value: OwnValue) -> Result<(), Refusal> {
    let name = full_name(key)?;
    let entry = values.entry(name.to_owned()).or_insert(OwnValue::Unset);
    if *entry == OwnValue::Unset {
        *entry = value;
    } else if value != OwnValue::Unset {
        return Err(invalid(format!("{name}: the body has two values for it")));
    }
    Ok(())
}

/// Returns the attribute that a key stands for. A valid name contains no operator and no wildcard.
fn full_name(key: &str) -> Result<&str, Refusal> {
    let name = schema::canonical(key);
    AttributeName::new(name).map_err(|error| invalid(error.to_string()))?;
    if [GROUPS, NODES].contains(&name) {
        return Err(invalid(format!("{name}: set the key `groups` of each node instead")));
    }
    Ok(name)
}

fn invalid(message: String) -> Refusal {
    Refusal::new(ErrorCode::BadData, message, "nothing was changed")
}

/// Parses a key that may be omitted. For `null`, clients disagree whether it means "unchanged" or "none".
fn not_null<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<GroupName>>, D::Error> {
    Vec::deserialize(deserializer).map(Some)
}

fn literal_values(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "object", "additionalProperties": { "type": ["string", "integer", "boolean", "null"] } })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn stored() -> Resource {
        let texts = |json| serde_json::from_value(json).expect("texts by name");
        Resource {
            groups: Some(vec!["rack1".parse().expect("a name")]),
            attributes: texts(json!({
                "custom.home": "${HOME}",
                "location.u": "7",
                "pubkeys.ssh": "sha512$ab",
                "secret.ipmikg": HIDDEN,
            })),
            expressions: texts(json!({ "net.ipv4_address": "10.0.0.{n1}" })),
            ..Resource::default()
        }
    }

    fn edit(body: Value) -> ResourceEdit {
        serde_json::from_value(body).expect("a valid body")
    }

    fn typed(changes: Result<AttributeChanges, Refusal>) -> String {
        let changes = changes.expect("valid changes");
        format!("{} | {}", changes.assignments.join(" "), changes.clear.join(" "))
    }

    #[test]
    fn putting_back_what_was_read_changes_nothing() {
        let body = edit(json!(stored()));
        assert_eq!(body.replace(&stored()), Ok(AttributeChanges::default()));
        assert_eq!(body.changes_values(&stored()), Ok(false));
    }

    #[test]
    fn a_put_clears_omitted_values_except_secrets_and_recorded_ones() {
        let body = edit(json!({ "attributes": { "location.u": 7, "bmc": "10.0.1.1", "net.bootable": true } }));
        assert_eq!(
            typed(body.replace(&stored())),
            "hardwaremanagement.manager:=10.0.1.1 net.bootable:=true | custom.home groups net.ipv4_address"
        );
        let body = edit(json!({ "attributes": { "secret.ipmikg": null, "pubkeys.ssh": null }, "groups": ["rack1"] }));
        assert_eq!(
            typed(body.replace(&stored())),
            " | custom.home location.u net.ipv4_address pubkeys.ssh secret.ipmikg"
        );
    }

    #[test]
    fn a_put_keeps_a_pin_and_the_records_of_a_moving_bmc() {
        let names = ["pubkeys.tpm", schema::bmc_network::PENDING, schema::bmc_network::FORMER, "id.serial"];
        let attributes = names.map(|name| (name.to_owned(), "stored".to_owned())).into();
        let node = Resource { name: "n1".to_owned(), attributes, ..Resource::default() };
        assert_eq!(typed(edit(json!({})).replace(&node)), " | id.serial");
    }

    #[test]
    fn a_put_keeps_the_manager_candidates_only_of_the_group_everything() {
        for (name, cleared) in [(EVERYTHING, " | "), ("rack1", " | collective.managercandidates")] {
            let attributes = [(schema::CANDIDATES.to_owned(), EVERYTHING.to_owned())].into();
            let group = Resource { name: name.to_owned(), attributes, ..Resource::default() };
            assert_eq!(typed(edit(json!({})).replace(&group)), cleared);
        }
    }

    #[test]
    fn a_patch_sends_all_its_values_except_hidden_secrets() {
        let body = edit(json!({
            "attributes": {
                "location.u": 7,
                "secret.ipmikg": HIDDEN,
                "net.ipv4_address": "10.0.0.9",
                "custom.home": null
            },
            "expressions": { "net.ipv4_address": null, "info.note": "{node}" },
        }));
        assert_eq!(
            typed(body.merge(&stored())),
            "info.note={node} location.u:=7 net.ipv4_address:=10.0.0.9 | custom.home"
        );
    }

    #[test]
    fn keys_cannot_contain_operators_and_values_cannot_be_ambiguous() {
        for body in [
            json!({ "attributes": { "custom.a=b": "c" } }),
            json!({ "attributes": { "custom.*": null } }),
            json!({ "attributes": { "groups": "rack2" } }),
            json!({ "attributes": { "nodes": "n1" } }),
            json!({ "attributes": { "custom.version": 1.5 } }),
            json!({ "attributes": { "dns.servers": ["10.0.0.1"] } }),
            json!({ "attributes": { "bmc": "a" }, "expressions": { "hardwaremanagement.manager": "{node}" } }),
            json!({ "expressions": { "groups-": "rack1" } }),
            json!({ "expressions": { "bmcpass": "{node}" } }),
        ] {
            let refusal = edit(body.clone()).merge(&stored()).map_err(|refusal| refusal.code);
            assert_eq!(refusal, Err(ErrorCode::BadData), "{body}");
        }
        for body in [json!({ "dry_run": true }), json!({ "groups": null }), json!({ "attributes": null })] {
            assert!(serde_json::from_value::<ResourceEdit>(body.clone()).is_err(), "{body}");
        }
    }
}
