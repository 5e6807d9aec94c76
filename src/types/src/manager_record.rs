//! Fencing tokens and manager records. A record states which member manages a node; of several, the highest token wins.

use std::fmt;
use std::str::FromStr;

use minicbor::{Decode, Encode};

use crate::name::MemberName;
use crate::roster::Version;

/// Identifies a claim on a node. Tokens are ordered by the roster under which the claim was made, then by its term.
///
/// Written as `generation.epoch.term`, such as `0.4.2`. Actions carry the token, which distinguishes those of an old
/// manager from those of the new one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, derive_more::Display)]
#[cbor(map)]
#[display("{generation}.{epoch}.{term}")]
pub struct FencingToken {
    /// The recovery generation of the roster.
    #[n(0)]
    pub generation: u64,
    /// The epoch of the roster.
    #[n(1)]
    pub epoch: u64,
    /// The number of the claim.
    #[n(2)]
    pub term: u64,
}

impl FencingToken {
    /// Makes the token of a claim made under a roster.
    pub const fn new(version: Version, term: u64) -> Self {
        Self { generation: version.generation, epoch: version.epoch, term }
    }
}

/// A text that is neither a token nor a manager record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a manager record")]
pub struct RecordError {
    /// The text, cut to 80 characters.
    pub text: String,
}

impl RecordError {
    fn of(text: &str) -> Self {
        Self { text: text.chars().take(80).collect() }
    }
}

impl FromStr for FencingToken {
    type Err = RecordError;

    fn from_str(text: &str) -> Result<Self, RecordError> {
        // Each number has exactly one form, so that equal tokens have equal texts.
        let number = |part: &str| part.parse::<u64>().ok().filter(|number| number.to_string() == part);
        let parts: Option<Vec<u64>> = text.split('.').map(number).collect();
        match parts.as_deref() {
            Some([generation, epoch, term]) => Ok(Self { generation: *generation, epoch: *epoch, term: *term }),
            _ => Err(RecordError::of(text)),
        }
    }
}

/// The origin of the choice of a manager.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub enum By {
    /// The election, among the candidates.
    #[n(0)]
    Auto,
    /// An administrator, by `collective.manager`.
    #[n(1)]
    Admin,
}

impl fmt::Display for By {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Auto => "auto",
            Self::Admin => "admin",
        })
    }
}

/// The record of a node's manager: the member, how it was chosen, and the token of its claim.
///
/// The text form is stored in the document: `mgt2 auto 0.4.2`. It is `mgt2 auto 0.4.2 despite mgt1` if the pinned
/// member was unavailable, and `mgt2 auto 0.4.2 to mgt1` once the manager hands the node over.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct ManagerRecord {
    /// The manager.
    #[n(0)]
    pub value: MemberName,
    /// How the manager was chosen.
    #[n(1)]
    pub by: By,
    /// The token of the claim.
    #[n(2)]
    pub token: FencingToken,
    /// The member that `collective.manager` named although it was unavailable.
    #[n(3)]
    pub despite: Option<MemberName>,
    /// The member to which the manager hands the node. It claims the node once it is released.
    #[n(4)]
    pub to: Option<MemberName>,
}

impl ManagerRecord {
    /// The node attribute that holds the record.
    pub const ATTRIBUTE: &str = "!manager";

    /// Returns the record of a node that nobody has managed yet, though its name was in use before. The next token will
    /// be higher than that one.
    ///
    /// It names a member that does not exist, because every release must be able to read it. If there is one of that
    /// name, it merely counts as the last manager.
    pub fn of_nobody(token: FencingToken) -> Self {
        let value = MemberName::new("nobody").expect("a valid name");
        Self { value, by: By::Auto, token, despite: None, to: None }
    }
}

impl fmt::Display for ManagerRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.value, self.by, self.token)?;
        if let Some(pinned) = &self.despite {
            write!(f, " despite {pinned}")?;
        }
        if let Some(to) = &self.to {
            write!(f, " to {to}")?;
        }
        Ok(())
    }
}

impl FromStr for ManagerRecord {
    type Err = RecordError;

    fn from_str(text: &str) -> Result<Self, RecordError> {
        let error = || RecordError::of(text);
        let name = |word| MemberName::new(word).map_err(|_| error());
        let words: Vec<&str> = text.split(' ').collect();
        let (value, by, token, despite, to) = match words[..] {
            [value, by, token] => (value, by, token, None, None),
            [value, by, token, "despite", pinned] => (value, by, token, Some(name(pinned)?), None),
            [value, by, token, "to", to] => (value, by, token, None, Some(name(to)?)),
            [value, by, token, "despite", pinned, "to", to] => (value, by, token, Some(name(pinned)?), Some(name(to)?)),
            _ => return Err(error()),
        };
        let by = match by {
            "auto" => By::Auto,
            "admin" => By::Admin,
            _ => return Err(error()),
        };
        Ok(Self { value: name(value)?, by, token: token.parse().map_err(|_| error())?, despite, to })
    }
}

/// Returns the record that counts if concurrent writers left several: the one with the highest token.
///
/// Two records cannot have the same token (R4: a claim is confirmed once). If they did, the lower name would win, so
/// that all members agree.
pub fn highest<'a>(records: impl IntoIterator<Item = &'a ManagerRecord>) -> Option<&'a ManagerRecord> {
    records.into_iter().max_by(|a, b| a.token.cmp(&b.token).then_with(|| b.value.cmp(&a.value)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manager_record_round_trips_through_text() {
        let longest = "mgt2 auto 0.4.2 despite mgt1 to mgt3";
        let shorter = ["mgt2 auto 0.4.2", "mgt2 auto 0.4.2 despite mgt1", "mgt2 auto 0.4.2 to mgt1"];
        for text in shorter.into_iter().chain(["mgt1 admin 1.0.18446744073709551615", longest]) {
            let record: ManagerRecord = text.parse().expect(text);
            assert_eq!(record.to_string(), text);
            let bytes = minicbor::to_vec(&record).expect("bytes");
            assert_eq!(minicbor::decode::<ManagerRecord>(&bytes).expect("a record"), record);
        }
        for text in ["", "mgt2", "mgt2 auto 0.4", "mgt2 auto 0.4.2.1", "mgt2 auto 0.04.2", "mgt2 auto 0.+4.2"] {
            assert!(text.parse::<ManagerRecord>().is_err(), "{text}");
        }
        for text in
            ["-x auto 0.4.2", "mgt2 self 0.4.2", "mgt2 auto 0.4.2 despite", "mgt2 auto 0.4.2 to", "mgt2  auto 0.4.2"]
        {
            assert!(text.parse::<ManagerRecord>().is_err(), "{text}");
        }
    }

    #[test]
    fn the_record_with_the_highest_token_wins() {
        let records: Vec<ManagerRecord> = ["mgt3 auto 0.9.9", "mgt1 auto 1.0.0", "mgt2 admin 0.10.1"]
            .iter()
            .map(|text| text.parse().expect("a record"))
            .collect();
        assert_eq!(highest(&records).map(|record| record.value.as_str()), Some("mgt1"));
        assert_eq!(highest(&records[..1]), Some(&records[0]));
        assert_eq!(highest(&[]), None);
        let token = |text: &str| text.parse::<FencingToken>().expect("a token");
        assert!(token("0.10.1") > token("0.9.9") && token("1.0.0") > token("0.10.1"));
    }
}
