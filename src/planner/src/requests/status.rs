//! The requests about the state of the members, as one of them sees it.

use collective_api::Right::{Look, Members};
use collective_api::{Refusal, call};

use crate::requests::Authorize;
use crate::rights::needs::User;

impl Authorize for call::Ping {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.somewhere(Look, "query members")
    }
}

impl Authorize for call::Configuration {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.everywhere(Members, "administer members")
    }
}
