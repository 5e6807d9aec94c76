//! The names of a scenario's members. The simulated daemons run under these names.
//!
//! A thread reads, writes or runs one scenario at a time, and [`set`] tells it which members that scenario has.

use std::cell::RefCell;
use std::ops::Range;

use collective_types::name::MemberName;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// Where a text is wrong, and why.
pub(crate) type Wrong = (Range<usize>, String);

/// The largest number of members in a run.
const MEMBERS_MAX: usize = 1_000;

/// The members that join before any fault: their number, and their names if the scenario gives any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Members {
    count: usize,
    names: Vec<String>,
}

/// The members that a scenario may refer to.
struct Named {
    members: Members,
    /// The number of machines, including spare ones.
    machines: usize,
}

thread_local! {
    /// The members of this thread's scenario. Neither serde nor `Display` can pass such a context.
    static NAMED: RefCell<Named> = const { RefCell::new(Named { members: Members::of(0), machines: 0 }) };
}

impl Members {
    /// Creates that many members without names.
    pub(crate) const fn of(count: usize) -> Self {
        Self { count, names: Vec::new() }
    }

    pub(crate) const fn len(&self) -> usize {
        self.count
    }

    /// Creates members with these names.
    pub(crate) const fn named(names: Vec<String>) -> Self {
        Self { count: names.len(), names }
    }

    /// Returns only the first `count` members.
    pub(crate) fn first(&self, count: usize) -> Self {
        Self { count, names: self.names.iter().take(count).cloned().collect() }
    }

    /// Returns the name of a member or of a spare host.
    fn name(&self, member: usize) -> String {
        match self.names.get(member) {
            Some(name) => name.clone(),
            None if self.accept_numbers() => format!("m{member}"),
            None => format!("spare{member}"),
        }
    }

    /// Returns whether `m0`, `m1` and so on are positions. They are not if a member has such a name of its own.
    fn accept_numbers(&self) -> bool {
        self.names.iter().all(|name| number(name).is_none())
    }

    fn read(value: &Spanned<DeValue<'_>>) -> Result<Self, Wrong> {
        let wrong = |value: &Spanned<DeValue<'_>>, message: String| Err((value.span(), message));
        let mut names: Vec<String> = Vec::new();
        let count = match value.get_ref() {
            DeValue::Integer(count) => count.as_str().parse().unwrap_or(0),
            DeValue::Array(list) => {
                for value in list {
                    let name = value.get_ref().as_str().unwrap_or_default();
                    if let Err(error) = MemberName::new(name) {
                        return wrong(value, error.to_string());
                    }
                    if names.iter().any(|other| other == name) {
                        return wrong(value, format!("two members are called {name:?}"));
                    }
                    names.push(name.to_owned());
                }
                names.len()
            }
            _ => 0,
        };
        if !(1..=MEMBERS_MAX).contains(&count) {
            return wrong(
                value,
                format!("`members` names from 1 to {MEMBERS_MAX} members, or says how many there are"),
            );
        }
        Ok(Self { count, names })
    }
}

impl Serialize for Members {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if self.names.is_empty() { self.count.serialize(to) } else { self.names.serialize(to) }
    }
}

impl<'de> Deserialize<'de> for Members {
    /// Returns the members that [`read`] stored before.
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        serde::de::IgnoredAny::deserialize(from)?;
        Ok(NAMED.with_borrow(|named| named.members.clone()))
    }
}

/// Reads the members of a scenario, before anything that refers to them.
pub(crate) fn read(root: &DeTable<'_>, usual: Members) -> Result<(), Wrong> {
    let mesh = root.get("mesh").and_then(|mesh| mesh.get_ref().as_table());
    let of_mesh = |key| mesh.and_then(|mesh| mesh.get(key));
    let members = of_mesh("members").map_or(Ok(usual), Members::read)?;
    let spare = of_mesh("spare").and_then(|spare| spare.get_ref().as_integer()?.as_str().parse().ok());
    set(&members, spare.unwrap_or(0));
    Ok(())
}

/// Sets the members that this thread may refer to in what it reads, writes or runs next.
pub(crate) fn set(members: &Members, spare: usize) {
    NAMED.set(Named { members: members.clone(), machines: members.count.saturating_add(spare) });
}

/// Returns how many members join before any fault, and how many machines there are.
pub(crate) fn counts() -> (usize, usize) {
    NAMED.with_borrow(|named| (named.members.count, named.machines))
}

/// Limits the machines that may be referred to. Returns the previous limit.
pub(crate) fn limit(machines: usize) -> usize {
    NAMED.with_borrow_mut(|named| std::mem::replace(&mut named.machines, machines))
}

/// Returns the member with that name, or at the position `m0`, `m1` and so on.
pub(crate) fn find(text: &str) -> Result<usize, String> {
    NAMED.with_borrow(|Named { members, machines }| {
        let found = match number(text) {
            Some(position) if members.accept_numbers() => Some(position),
            _ => (0..*machines).find(|member| members.name(*member) == text),
        };
        found.filter(|member| member < machines).ok_or_else(|| {
            let all = if members.names.is_empty() {
                format!("\"m0\" to \"m{}\"", machines.saturating_sub(1))
            } else {
                (0..*machines).map(|member| format!("{:?}", members.name(member))).collect::<Vec<_>>().join(", ")
            };
            format!("there is no member {text:?}; this mesh has {all}")
        })
    })
}

/// Returns the name of a member.
pub(crate) fn name(member: usize) -> String {
    NAMED.with_borrow(|named| named.members.name(member))
}

/// Returns the number in `m0`, `m1` and so on.
fn number(text: &str) -> Option<usize> {
    let number = text.strip_prefix('m')?.parse().ok()?;
    (text == format!("m{number}")).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_names_a_member_unless_that_would_be_ambiguous() {
        set(&Members::named(vec!["oslo".to_owned(), "mgt_2.example.com".to_owned()]), 1);
        assert_eq!(["mgt_2.example.com", "m1", "m2"].map(find), [Ok(1), Ok(1), Ok(2)]);
        set(&Members::named(vec!["m1".to_owned(), "m2".to_owned()]), 1);
        assert_eq!(["m1", "m2", "spare2"].map(find), [Ok(0), Ok(1), Ok(2)]);
        assert!(find("m0").is_err());
    }
}
