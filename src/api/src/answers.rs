//! The responses about a member's settings, about revisions, and about the files of the audit log.
//!
//! Each type is named after its request. Those that [`call::At`](crate::call::At) relays between members have the JSON of
//! a [`Done`], which is also their serde form.

mod audit_log;
mod members;
mod revisions;
#[cfg(test)]
mod tests;

pub use self::audit_log::*;
pub use self::members::*;
pub use self::revisions::*;
#[cfg(doc)]
use crate::Done;

/// Makes a type that converts to and from [`Done`] the output of a call. `$form` describes its JSON in the HTTP API.
macro_rules! relayed_output {
    ($output:ident, $form:ty) => {
        impl From<$output> for $crate::Response {
            fn from(output: $output) -> Self {
                Self::Done(output.into())
            }
        }

        impl TryFrom<$crate::Response> for $output {
            type Error = $crate::Refusal;

            fn try_from(response: $crate::Response) -> Result<Self, Self::Error> {
                $crate::Done::try_from(response)?.try_into()
            }
        }

        impl schemars::JsonSchema for $output {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                <$form>::schema_name()
            }

            fn schema_id() -> std::borrow::Cow<'static, str> {
                <$form>::schema_id()
            }

            fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
                <$form>::json_schema(generator)
            }
        }
    };
}
use relayed_output;
