//! A serde adapter that gives a field a different format from that of its type: `#[serde(with = "As::<Ms>")]`.

use std::marker::PhantomData;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A format in which a `T` is read and written.
pub(crate) trait Form<T> {
    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<T, D::Error>;
    fn write<S: Serializer>(value: &T, to: S) -> Result<S::Ok, S::Error>;
}

/// The functions that serde calls for a field with this format.
pub(crate) struct As<F>(PhantomData<F>);

impl<F> As<F> {
    pub(crate) fn deserialize<'de, T, D: Deserializer<'de>>(from: D) -> Result<T, D::Error>
    where
        F: Form<T>,
    {
        F::read(from)
    }

    pub(crate) fn serialize<T, S: Serializer>(value: &T, to: S) -> Result<S::Ok, S::Error>
    where
        F: Form<T>,
    {
        F::write(value, to)
    }
}

/// The functions for an enum variant of which only the first field is written under its key. The second field has a key
/// of its own.
pub(crate) struct First<F>(PhantomData<F>);

impl<F> First<F> {
    pub(crate) fn deserialize<'de, T, U: Default, D: Deserializer<'de>>(from: D) -> Result<(T, U), D::Error>
    where
        F: Form<T>,
    {
        Ok((F::read(from)?, U::default()))
    }

    pub(crate) fn serialize<T, U, S: Serializer>(first: &T, _: &U, to: S) -> Result<S::Ok, S::Error>
    where
        F: Form<T>,
    {
        F::write(first, to)
    }
}

/// A value with this format inside another one.
pub(super) struct Item<T, F>(pub(super) T, PhantomData<F>);

impl<'de, T, F: Form<T>> Deserialize<'de> for Item<T, F> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Self(F::read(from)?, PhantomData))
    }
}

impl<T, F: Form<T>> Serialize for Item<&T, F> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        F::write(self.0, to)
    }
}

impl<T, F: Form<T>> Form<Option<T>> for Option<F> {
    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Option<T>, D::Error> {
        Ok(Option::<Item<T, F>>::deserialize(from)?.map(|item| item.0))
    }

    fn write<S: Serializer>(value: &Option<T>, to: S) -> Result<S::Ok, S::Error> {
        value.as_ref().map(|value| Item(value, PhantomData::<F>)).serialize(to)
    }
}

impl<T, F: Form<T>> Form<Vec<T>> for Vec<F> {
    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<T>, D::Error> {
        Ok(Vec::<Item<T, F>>::deserialize(from)?.into_iter().map(|item| item.0).collect())
    }

    fn write<S: Serializer>(values: &Vec<T>, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(values.iter().map(|value| Item(value, PhantomData::<F>)))
    }
}

impl<T, F: Form<T>> Form<(T, T)> for (F, F) {
    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<(T, T), D::Error> {
        let (a, b) = <(Item<T, F>, Item<T, F>)>::deserialize(from)?;
        Ok((a.0, b.0))
    }

    fn write<S: Serializer>((a, b): &(T, T), to: S) -> Result<S::Ok, S::Error> {
        (Item(a, PhantomData::<F>), Item(b, PhantomData::<F>)).serialize(to)
    }
}
