//! Typed calls on a [`Client`].

use std::time::Duration;

use collective_api::Refusal;
use collective_api::call::Call;

use crate::Client;

impl Client {
    /// Sends a typed call and returns its output.
    ///
    /// # Errors
    /// The member's refusal, or the reason why there is no response.
    pub async fn call<C: Call>(&mut self, call: C, limit: Duration) -> Result<C::Output, Refusal> {
        C::parse(self.request(&call.into(), limit).await?)
    }
}
