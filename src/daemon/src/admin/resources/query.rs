//! Parses the query parameters of resources. Unknown and repeated ones are errors, so that none is ignored.

use std::collections::BTreeMap;
use std::str::FromStr;

use axum::extract::Query;
use axum::http::Uri;
use collective_api::{ErrorCode, PAGE_ITEMS_DEFAULT, PAGE_ITEMS_MAX, Refusal};

/// The query parameters of one request.
pub(super) struct Parameters(BTreeMap<String, String>);

impl Parameters {
    pub(super) fn parse(uri: &Uri, known: &[&str]) -> Result<Self, Refusal> {
        let Query(pairs) =
            Query::<Vec<(String, String)>>::try_from_uri(uri).map_err(|error| invalid(error.body_text(), ""))?;
        let mut parameters = BTreeMap::new();
        for (name, value) in pairs {
            if !known.contains(&name.as_str()) {
                let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
                return Err(invalid(format!("unknown query parameter {name:?}"), format!("this route has: {known}")));
            }
            if parameters.insert(name.clone(), value).is_some() {
                return Err(invalid(format!("the query parameter {name} is given twice"), ""));
            }
        }
        Ok(Self(parameters))
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn flag(&self, name: &str) -> Result<bool, Refusal> {
        match self.text(name) {
            Some("" | "true" | "1") => Ok(true),
            None | Some("false" | "0") => Ok(false),
            Some(_) => Err(invalid(format!("the query parameter {name} must be true or false"), "")),
        }
    }

    /// Returns the size of a page.
    pub(super) fn limit(&self) -> Result<usize, Refusal> {
        match self.text("limit").map(str::parse) {
            None => Ok(PAGE_ITEMS_DEFAULT),
            Some(Ok(limit @ 1..=PAGE_ITEMS_MAX)) => Ok(limit),
            Some(_) => Err(invalid(format!("the query parameter limit must be from 1 to {PAGE_ITEMS_MAX}"), "")),
        }
    }

    /// Returns where the previous page has ended.
    pub(super) fn cursor<T: FromStr>(&self) -> Result<Option<T>, Refusal> {
        let hint = "use the `next_cursor` of the previous page; the last page has none";
        self.text("cursor").map(str::parse).transpose().map_err(|_| invalid("the cursor is invalid".to_owned(), hint))
    }
}

fn invalid(message: String, hint: impl Into<String>) -> Refusal {
    Refusal::new(ErrorCode::Usage, message, hint)
}
