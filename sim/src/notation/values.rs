//! The formats of values in scenarios. Each is a type, used as in `#[serde(with = "As::<Ms>")]`.

use std::fmt;
use std::marker::PhantomData;

use collective_api::text::fold_for_people;
use collective_nodes::noderange;
use collective_types::name::NodeName;
use collective_types::planted::PlantedBug;
use serde::de::{Error, SeqAccess, Unexpected, Visitor};
use serde::{Deserializer, Serialize, Serializer};
use serde_with::de::DeserializeAsWrap;
use serde_with::{As, DeserializeAs, SerializeAs};
use toml::Value;

use super::names;
use super::units::{MS, duration, duration_to_text, permille, permille_to_text};

/// Parses a text. An empty error means that the text is not what is allowed.
pub(crate) struct Text<T> {
    pub(crate) allowed: &'static str,
    pub(crate) read: fn(&str) -> Result<T, String>,
}

impl<T> Visitor<'_> for Text<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.allowed)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        (self.read)(text).map_err(|wrong| match wrong.as_str() {
            "" => E::invalid_value(Unexpected::Str(text), &self),
            wrong => E::custom(wrong),
        })
    }
}

/// Defines formats that are texts.
macro_rules! texts {
    ($($(#[$doc:meta])* $name:ident is $type:ty: $allowed:literal, $read:expr, $write:expr;)*) => {$(
        $(#[$doc])*
        pub(crate) struct $name;

        impl<'de> serde_with::DeserializeAs<'de, $type> for $name {
            fn deserialize_as<D: serde::Deserializer<'de>>(from: D) -> Result<$type, D::Error> {
                from.deserialize_str($crate::notation::values::Text { allowed: $allowed, read: $read })
            }
        }

        impl serde_with::SerializeAs<$type> for $name {
            fn serialize_as<S: serde::Serializer>(value: &$type, to: S) -> Result<S::Ok, S::Error> {
                let write: fn(&$type) -> String = $write;
                to.serialize_str(&write(value))
            }
        }
    )*};
}
pub(crate) use texts;

/// Returns the value, or the error that names what is allowed.
pub(crate) fn allowed<T>(read: Option<T>) -> Result<T, String> {
    read.ok_or_else(String::new)
}

texts! {
    /// A duration in nanoseconds.
    Nanos is u64: "a duration such as \"250ms\", \"1.5s\", \"2m\" or \"1h\"",
        |text| allowed(duration(text)), |nanos| duration_to_text(*nanos);
    /// A duration in milliseconds.
    Ms is u64: "a duration such as \"250ms\", \"1.5s\", \"2m\" or \"1h\"",
        |text| allowed(duration(text).map(|nanos| nanos / MS)), |ms| duration_to_text(ms * MS);
    /// A duration in milliseconds, at least one.
    SomeMs is u64: "a duration of at least a millisecond, such as \"250ms\" or \"1.5s\"",
        |text| allowed(duration(text).map(|nanos| nanos / MS).filter(|ms| *ms > 0)), |ms| duration_to_text(ms * MS);
    /// A positive or negative duration, in milliseconds.
    SignedMs is i64: "a duration with a sign such as \"-1h\" or \"+90s\"",
        |text| {
            let ms = duration(text.trim_start_matches(['-', '+'])).map(|nanos| (nanos / MS) as i64);
            allowed(ms.map(|ms| if text.starts_with('-') { -ms } else { ms }))
        },
        |ms| format!("{}{}", if *ms < 0 { '-' } else { '+' }, duration_to_text(ms.unsigned_abs() * MS));
    /// The duration of a lease in milliseconds.
    Lease is u32: "a duration from \"200ms\" to \"10m\"",
        |text| allowed(duration(text).map(|nanos| (nanos / MS) as u32).filter(|ms| (200..=600_000).contains(ms))),
        |ms| duration_to_text(u64::from(*ms) * MS);
    /// The shortest and the longest duration of a range, in nanoseconds.
    Range is (u64, u64): "a range of durations such as \"1ms..8ms\", the smaller one first",
        |text| {
            let (low, high) = text.split_once("..").unwrap_or((text, text));
            allowed(duration(low).zip(duration(high)).filter(|(low, high)| low <= high))
        },
        |(low, high)| format!("{}..{}", duration_to_text(*low), duration_to_text(*high));
    /// A share in thousandths.
    Share is u64: "a share such as \"2.5%\", in steps of a tenth",
        |text| allowed(permille(text)), |share| permille_to_text(*share);
    /// The lowest and the highest number of a range.
    Counts is (u64, u64): "a range such as \"3..12\"",
        |text| {
            let both = text.split_once("..").and_then(|(low, high)| Some((low.parse().ok()?, high.parse().ok()?)));
            allowed(both.filter(|(low, high)| low <= high && *high <= 1_000))
        },
        |(low, high)| format!("{low}..{high}");
    /// A 64-bit number, which TOML's integers cannot hold.
    Seed is u64: "a number in quotes", |text| allowed(text.parse().ok()), u64::to_string;
    /// The name of a scenario. Cases are files of that name.
    Word is String: "a word of letters, digits, `-`, `_` and `.`",
        |text| {
            let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
            allowed(Some(text.to_owned()).filter(|text| !text.is_empty() && text.chars().all(is_plain)))
        },
        String::clone;
    /// A member, by its number or its name.
    Member is usize: "a member such as \"m0\"", names::find, |member| names::name(*member);
    /// A member other than the first.
    Joiner is usize: "a member such as \"m1\"",
        |text| match names::find(text)? {
            0 => Err(format!("all join through {}, the first member, so it needs every link", names::name(0))),
            member => Ok(member),
        },
        |member| names::name(*member);
    /// A noderange that spells out its names, unlike a group or a query.
    NodeNames is Vec<NodeName>: "node names such as \"n[1-40],gpu1\"",
        node_names, |nodes| fold_for_people(nodes.iter().map(NodeName::as_str));
    /// A bug to plant.
    Planted is PlantedBug: "the name of a bug",
        |text| {
            let names = || PlantedBug::ALL.iter().map(|bug| format!("`{}`", bug.name())).collect::<Vec<_>>().join(", ");
            let bug = PlantedBug::ALL.iter().copied().find(|bug| bug.name() == text);
            bug.ok_or_else(|| format!("unknown bug `{text}`, expected one of {}", names()))
        },
        |bug| bug.name().to_owned();
}

/// Returns the names that a noderange spells out.
pub(crate) fn node_names(range: &str) -> Result<Vec<NodeName>, String> {
    let names = noderange::parse(range).and_then(|parsed| noderange::expand_names(&parsed));
    let names = names.map_err(|error| error.problem.to_string())?;
    names.iter().map(|name| NodeName::new(name).map_err(|error| error.to_string())).collect()
}

/// An integer within a range.
pub(crate) struct Within<const LOW: i64, const HIGH: i64>;

impl<'de, const LOW: i64, const HIGH: i64, T: TryFrom<i64>> DeserializeAs<'de, T> for Within<LOW, HIGH> {
    fn deserialize_as<D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
        struct Number<const LOW: i64, const HIGH: i64>;
        impl<const LOW: i64, const HIGH: i64> Visitor<'_> for Number<LOW, HIGH> {
            type Value = i64;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "a whole number from {LOW} to {HIGH}")
            }

            fn visit_i64<E: Error>(self, number: i64) -> Result<i64, E> {
                let is_within = (LOW..=HIGH).contains(&number);
                if is_within { Ok(number) } else { Err(E::invalid_value(Unexpected::Signed(number), &self)) }
            }
        }
        let number = from.deserialize_i64(Number::<LOW, HIGH>)?;
        T::try_from(number).map_err(|_| D::Error::custom("the number is too large"))
    }
}

impl<const LOW: i64, const HIGH: i64, T: Serialize> SerializeAs<T> for Within<LOW, HIGH> {
    fn serialize_as<S: Serializer>(number: &T, to: S) -> Result<S::Ok, S::Error> {
        number.serialize(to)
    }
}

/// Members: a list, a single one, or all.
pub(crate) struct Group;

impl<'de> DeserializeAs<'de, Vec<usize>> for Group {
    fn deserialize_as<D: Deserializer<'de>>(from: D) -> Result<Vec<usize>, D::Error> {
        from.deserialize_any(Self)
    }
}

impl SerializeAs<Vec<usize>> for Group {
    fn serialize_as<S: Serializer>(members: &Vec<usize>, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(members.iter().map(|member| names::name(*member)))
    }
}

impl<'de> Visitor<'de> for Group {
    type Value = Vec<usize>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("members: a list of them, one of them, or \"all\"")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Vec<usize>, E> {
        match text {
            "all" => Ok((0..names::counts().1).collect()),
            one => names::find(one).map(|member| vec![member]).map_err(E::custom),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Vec<usize>, A::Error> {
        let mut members = Vec::new();
        while let Some(member) = list.next_element::<DeserializeAsWrap<usize, Member>>()? {
            members.push(member.into_inner());
        }
        distinct(&members).map_err(A::Error::custom)?;
        Ok(members)
    }
}

/// Groups of members without overlap.
pub(crate) struct Sides;

impl<'de> DeserializeAs<'de, Vec<Vec<usize>>> for Sides {
    fn deserialize_as<D: Deserializer<'de>>(from: D) -> Result<Vec<Vec<usize>>, D::Error> {
        let sides = As::<Vec<Group>>::deserialize(from)?;
        distinct(&sides.concat()).map_err(D::Error::custom)?;
        Ok(sides)
    }
}

impl SerializeAs<Vec<Vec<usize>>> for Sides {
    fn serialize_as<S: Serializer>(sides: &Vec<Vec<usize>>, to: S) -> Result<S::Ok, S::Error> {
        As::<Vec<Group>>::serialize(sides, to)
    }
}

/// Returns an error if a member is named twice.
pub(crate) fn distinct(members: &[usize]) -> Result<(), String> {
    let twice = (1..members.len()).find(|at| members[..*at].contains(&members[*at]));
    twice.map_or(Ok(()), |at| Err(format!("{} is named twice", names::name(members[at]))))
}

/// The candidates of the nodes: a list for each node in turn, of members that join before any fault.
pub(crate) struct Candidates;

impl<'de> DeserializeAs<'de, Vec<Vec<usize>>> for Candidates {
    fn deserialize_as<D: Deserializer<'de>>(from: D) -> Result<Vec<Vec<usize>>, D::Error> {
        let machines = names::limit(names::counts().0);
        let lists = As::<Vec<Group>>::deserialize(from)?;
        names::limit(machines);
        if lists.iter().any(Vec::is_empty) {
            return Err(D::Error::custom("each list of `candidates` must name somebody"));
        }
        Ok(lists)
    }
}

impl SerializeAs<Vec<Vec<usize>>> for Candidates {
    fn serialize_as<S: Serializer>(lists: &Vec<Vec<usize>>, to: S) -> Result<S::Ok, S::Error> {
        As::<Vec<Group>>::serialize(lists, to)
    }
}

/// Returns the name of a variant in scenario files.
pub(crate) fn tag(variant: &impl Serialize) -> String {
    match Value::try_from(variant) {
        Ok(Value::String(word)) => word,
        Ok(Value::Table(variant)) => variant.into_iter().next().map(|(word, _)| word).unwrap_or_default(),
        _ => String::new(),
    }
}

/// The functions for an enum variant of which only the first field is written under its key. The second field has a key
/// of its own.
pub(crate) struct First<F>(PhantomData<F>);

impl<F> First<F> {
    pub(crate) fn deserialize<'de, T, U: Default, D: Deserializer<'de>>(from: D) -> Result<(T, U), D::Error>
    where
        F: DeserializeAs<'de, T>,
    {
        Ok((F::deserialize_as(from)?, U::default()))
    }

    pub(crate) fn serialize<T, U, S: Serializer>(first: &T, _: &U, to: S) -> Result<S::Ok, S::Error>
    where
        F: SerializeAs<T>,
    {
        F::serialize_as(first, to)
    }
}
