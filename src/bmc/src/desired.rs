//! The desired BIOS settings or firmware versions of a node, and how their names are matched with those of the BMC.

use std::collections::BTreeMap;

use collective_types::bmc::{Comparison, RECORD_SEPARATOR};

use crate::{Access, Answer, CommandError, lines};

/// Desired values, by the names of their attributes without `bios.` or `firmware.`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Desired(pub(crate) BTreeMap<String, String>);

impl Desired {
    pub(crate) fn of(access: &Access) -> Result<Self, CommandError> {
        access.desired.as_deref().map_or_else(|| Ok(Self::default()), Self::parse)
    }

    pub(crate) fn parse(json: &str) -> Result<Self, CommandError> {
        let invalid = |_| CommandError::Usage("the desired values must be a JSON object of texts".to_owned());
        serde_json::from_str(json).map(Self).map_err(invalid)
    }
}

/// Returns a vendor's name in the characters that an attribute may have.
pub(crate) fn attribute_key(name: &str) -> String {
    let words = name.split('.').filter(|word| !word.is_empty());
    let is_foreign = |letter: char| !letter.is_ascii_alphanumeric() && letter != '-';
    words.map(|word| word.replace(is_foreign, "_")).collect::<Vec<_>>().join(".")
}

/// Returns the letters and digits of a name, in lowercase: `P0 temp` and `p0_temp` are the same.
pub(crate) fn plain(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphanumeric).map(|letter| letter.to_ascii_lowercase()).collect()
}

/// Returns the vendor's name that a typed one stands for. Case and punctuation count only if they tell two names apart.
pub(crate) fn find_name<'a>(typed: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let wanted = plain(typed);
    let similar: Vec<_> = names.filter(|name| plain(name) == wanted).collect();
    match similar[..] {
        [only] => Some(only),
        _ => similar.into_iter().find(|name| *name == typed || attribute_key(name) == typed),
    }
}

/// Returns the verdict of a drift monitor, with a line for each difference.
pub(crate) fn verdict(differences: Vec<String>) -> Answer {
    if differences.is_empty() {
        return ("ok\n".to_owned(), 0);
    }
    (lines(differences.into_iter().map(|difference| format!("warning: {difference}"))), 1)
}

/// Returns the output of `compare`. For a job, its last line is the typed result.
pub(crate) fn comparison(report: Vec<String>, found: &Comparison, access: &Access) -> Answer {
    let mut output = lines(report);
    if access.prints_values {
        output += &format!("{RECORD_SEPARATOR}{}\n", serde_json::json!(found));
    }
    (output, 0)
}
