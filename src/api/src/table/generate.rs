//! Generates the enums [`Request`](crate::Request) and `Internal` from the table, and the only matches over all their
//! variants.

/// Declares the enums. A row begins with its variant, which is empty, wraps its struct, or has the struct's fields.
macro_rules! table {
    (
        $($variant:ident $(($wrapped:ident))? $({ $($(#[$key:meta])* $field:ident: $type:ty),+ })?
            => $name:literal, $($cell:ident),+;)+
        @internal
        $($message:ident => $message_name:literal, $($message_cell:ident),+;)+
    ) => {
        use crate::call::{self, Call};
        use crate::internal;

        /// A request to a member. The struct of the same name in [`call`] describes each variant.
        #[derive(Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        #[serde(tag = "request", rename_all = "kebab-case")]
        #[non_exhaustive]
        pub enum Request {
            $(
                #[doc = concat!("See [`call::", stringify!($variant), "`].")]
                $variant $((call::$wrapped))? $({ $(#[allow(missing_docs)] $(#[$key])* $field: $type),+ })?,
            )+
            /// A message of the member to itself, which has no JSON form.
            #[serde(skip)]
            Internal(Internal),
        }

        /// A message that a member sends to itself.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Internal {
            $(
                #[doc = concat!("See [`internal::", stringify!($message), "`].")]
                $message(internal::$message),
            )+
        }

        $(impl From<call::$variant> for Request {
            fn from(_call: call::$variant) -> Self {
                Self::$variant $((std::convert::identity::<call::$wrapped>(_call)))? $({ $($field: _call.$field),+ })?
            }
        })+

        $(impl From<internal::$message> for Request {
            fn from(message: internal::$message) -> Self {
                Self::Internal(Internal::$message(message))
            }
        })+

        /// The requests that clients can send.
        pub(crate) const PUBLIC: &[crate::openapi::Described] =
            &[$(crate::openapi::Described::of::<call::$variant>($name)),+];

        /// Returns the scope of the struct that a request wraps.
        pub(crate) fn wrapped_scope(request: &Request) -> call::Scope<'_> {
            match request {
                $($(Request::$variant(call) => <call::$wrapped>::scope(call),)?)+
                $(Request::Internal(Internal::$message(message)) => message.scope(),)+
                _ => call::Scope::default(),
            }
        }

        matches_over_all! {
            $(
                Request::$variant $((call @ call::$wrapped { .. }))? $({ $($field),+ })?
                    => struct_of!(call, $variant $(($wrapped))? $({ $($field),+ })?), call::$variant,
                    $name, $($cell),+;
            )+
            $(
                Request::Internal(Internal::$message(message))
                    => message, internal::$message, $message_name, $($message_cell),+;
            )+
        }
    };
}

/// Returns the struct of a matched variant. If the variant does not wrap one, it is created.
macro_rules! struct_of {
    ($binding:ident, $variant:ident($wrapped:ident)) => {
        $binding
    };
    ($binding:ident, $variant:ident $({ $($field:ident),+ })?) => {
        call::$variant { $($($field: $field.to_owned()),+)? }
    };
}

/// Defines the functions that have an arm for each row, given its pattern, its struct and its cells.
macro_rules! matches_over_all {
    ($(
        $pattern:pat => $call:expr, $type:ty, $name:literal, $needs:ident, $served_by:ident, $right:ident,
        $quorum:ident, $member:ident, $effect:ident, $response:ident, $dry_run:ident, $load:ident;
    )+) => {
        use crate::dispatch::{Take, Visit, Visitor, kind_of};

        /// Returns the row that the table lists for a request.
        #[allow(unused_variables, reason = "few rows read a field")]
        pub(crate) const fn listed_row(request: &Request) -> columns::Row {
            match request {
                $($pattern => columns::Row {
                    name: $name,
                    needs: needs!($needs, $call),
                    served_by: columns::Server::$served_by,
                    right: access!($right),
                    quorum: columns::QuorumOf::$quorum,
                    member: columns::Concerns::$member,
                    effect: columns::Effect::$effect,
                    response: columns::Reveals::$response,
                    dry_run: columns::DryRun::$dry_run,
                    load: columns::Load::$load,
                    is_flagged: is_flagged!($dry_run, $call),
                },)+
            }
        }

        /// Sets the key `dry_run` of a request whose row says `Flag`. Other requests stay as they are.
        #[allow(unused_variables, reason = "few rows have the key")]
        pub(crate) fn set_flag(request: &mut Request) {
            match request {
                $($pattern => set_flag!($dry_run, $call),)+
            }
        }

        impl Request {
            /// Shows the struct of this request to a visitor.
            #[allow(clippy::needless_borrow, reason = "some arms create their struct")]
            pub fn visit<V>(&self, visitor: V) -> V::Output
            where
                V: Visitor $(+ Visit<$type, kind_of::$served_by, access_kind!($right), kind_of::$effect>)+,
            {
                match self {
                    $($pattern => {
                        Visit::<$type, kind_of::$served_by, access_kind!($right), kind_of::$effect>::visit(visitor, &$call)
                    })+
                }
            }

            /// Hands the struct of this request over to a visitor.
            #[allow(clippy::redundant_clone, reason = "the arms are shared with `visit`")]
            pub fn hand_to<V>(self, visitor: V) -> V::Output
            where
                V: Visitor $(+ Take<$type, kind_of::$served_by>)+,
            {
                match self {
                    $($pattern => Take::<$type, kind_of::$served_by>::take(visitor, $call),)+
                }
            }
        }
    };
}

/// Reads the column `needs`. `Read` stands for quorum, unless the request's key `stale` is set.
macro_rules! needs {
    (Read, $call:expr) => {
        if $call.stale { columns::Needs::Nothing } else { columns::Needs::Quorum }
    };
    ($needs:ident, $call:expr) => {
        columns::Needs::$needs
    };
}

/// Reads the column `right`.
macro_rules! access {
    (Anyone) => {
        columns::Access::Anyone
    };
    (Checked) => {
        columns::Access::Checked
    };
    ($permission:ident) => {
        columns::Access::Fixed(columns::Permission::$permission)
    };
}

/// Returns the kind of a cell in the column `right`. Only `Checked` demands code.
macro_rules! access_kind {
    (Checked) => {
        crate::dispatch::kind::Checked
    };
    ($other:ident) => {
        crate::dispatch::kind::Fixed
    };
}

macro_rules! is_flagged {
    (Flag, $call:expr) => {
        $call.dry_run
    };
    (Check, $call:expr) => {
        $call.dry_run
    };
    ($other:ident, $call:expr) => {
        false
    };
}

macro_rules! set_flag {
    (Flag, $call:expr) => {
        $call.dry_run = true
    };
    ($other:ident, $call:expr) => {
        ()
    };
}
