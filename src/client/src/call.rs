//! Typed calls on a [`Client`].

use std::time::Duration;

use collective_api::call::Call;
use collective_api::{Refusal, Refused, Response};

use crate::Client;

impl Client {
    /// Sends a typed call and returns its output.
    ///
    /// # Errors
    /// The member's refusal, or the reason why there is no response.
    pub async fn call<C: Call>(&mut self, call: C, limit: Duration) -> Result<C::Output, Refusal> {
        let response = self.request(&call.into(), limit).await?;
        self.parse::<C>(response)
    }

    /// Extracts the output of a call from the last response, as [`Call::parse`] does.
    ///
    /// # Errors
    /// The member's refusal, or a version mismatch if a daemon of another release has sent a response of another type.
    pub fn parse<C: Call>(&self, response: Response) -> Result<C::Output, Refusal> {
        if let Response::Error(Refused { error }) = response {
            return Err(error);
        }
        C::parse(response).map_err(|unexpected| self.version_error().map_or(unexpected, Refusal::from))
    }
}
