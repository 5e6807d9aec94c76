//! Lenient accessors for the properties of a Redfish resource. Any property may be missing, null or of the wrong type.

use std::ops::Deref;

use serde_json::Value;

pub(super) use crate::desired::plain;

/// Reads the value at a JSON pointer such as `/Boot/BootSourceOverrideTarget`.
pub(super) trait Fields {
    /// Returns none if it is missing or null.
    fn at(&self, place: &str) -> Option<&Value>;

    /// Returns a text that is not empty.
    fn text(&self, place: &str) -> Option<&str> {
        self.at(place)?.as_str().map(str::trim).filter(|text| !text.is_empty())
    }

    /// Returns a number, also if it is written as a text.
    fn number(&self, place: &str) -> Option<f64> {
        self.at(place)?.as_f64().or_else(|| self.text(place)?.parse().ok()).filter(|number| number.is_finite())
    }

    fn list(&self, place: &str) -> &[Value] {
        self.at(place).and_then(Value::as_array).map_or(&[], Vec::as_slice)
    }

    fn texts(&self, place: &str) -> Vec<String> {
        self.list(place).iter().filter_map(Value::as_str).map(str::to_owned).collect()
    }

    /// Returns the links, whether there is one or a list of them.
    fn links(&self, place: &str) -> Vec<&str> {
        self.at(place).into_iter().chain(self.list(place)).filter_map(link_of).collect()
    }

    fn link(&self, place: &str) -> Option<&str> {
        self.links(place).first().copied()
    }

    /// Returns whether one of the links leads to a path.
    fn leads_to(&self, place: &str, path: &str) -> bool {
        self.links(place).into_iter().any(|link| bare(link) == bare(path))
    }

    /// Returns whether this is a machine of that manufacturer, which is given in lowercase.
    fn is_made_by(&self, maker: &str) -> bool {
        let extensions = self.at("/Oem").and_then(Value::as_object).into_iter().flat_map(|oem| oem.keys());
        let mut names = extensions.map(String::as_str).chain(self.text("/Manufacturer"));
        names.any(|name| name.to_ascii_lowercase().starts_with(maker))
    }
}

impl Fields for Value {
    fn at(&self, place: &str) -> Option<&Value> {
        self.pointer(place).filter(|value| !value.is_null())
    }
}

/// A resource and its path.
#[derive(Clone, Copy)]
pub(super) struct Document<'a> {
    pub(super) path: &'a str,
    pub(super) json: &'a Value,
}

impl<'a> Document<'a> {
    pub(super) fn id(self) -> &'a str {
        id_of(self.path)
    }

    /// Returns the target URI of one of its actions.
    pub(super) fn target(self, action: &str) -> String {
        let named = self.text(&format!("/Actions/#{action}/target"));
        named.map_or_else(|| format!("{}/Actions/{action}", bare(self.path)), str::to_owned)
    }
}

impl Deref for Document<'_> {
    type Target = Value;

    fn deref(&self) -> &Value {
        self.json
    }
}

/// Interprets a value as a link.
pub(super) fn link_of(value: &Value) -> Option<&str> {
    value.get("@odata.id").or_else(|| value.get("href")).unwrap_or(value).as_str().filter(|link| !link.is_empty())
}

/// Removes the trailing `/`, which some services add inconsistently.
pub(super) fn bare(path: &str) -> &str {
    path.trim_end_matches('/')
}

/// Returns the last part of a path.
pub(super) fn id_of(path: &str) -> &str {
    bare(path).rsplit('/').next().unwrap_or_default()
}
