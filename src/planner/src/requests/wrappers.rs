//! The requests that contain another request. Each needs the right for that one.

use collective_api::{Refusal, call};

use crate::requests::Authorize;
use crate::rights::needs::User;

impl Authorize for call::At {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.may_send(&self.call)
    }
}

impl Authorize for call::May {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.may_send(&self.question)
    }
}

impl Authorize for call::Preview {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.may_send(&self.question)
    }
}
