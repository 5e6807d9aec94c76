//! Lets the checks and previews of `collective-provision` use the connection of a command.

use std::io::{self, Read, Write};
use std::net::SocketAddr;

use collective_api::{Note, Refusal, Request, Response};
use collective_provision::Session;
use collective_provision::services::Relay;

use super::{Context, Dialer, runtime};
use crate::timeouts::MANY_TIMEOUT;

impl Session for Context<'_, '_> {
    fn send(&mut self, request: Request) -> Result<Response, Refusal> {
        Ok(self.request(&request, MANY_TIMEOUT)?)
    }

    fn note(&mut self, note: Note) {
        // A closed stderr must not change the result of a check.
        let _ = Context::note(self, note);
    }

    fn relay(&self) -> Option<Box<dyn Relay>> {
        self.hosts()?;
        Some(Box::new(self.dialer()))
    }
}

impl Relay for Dialer {
    fn send(&self, service: SocketAddr, path: &str, content: Option<(u64, &mut dyn Read)>) -> io::Result<Vec<u8>> {
        runtime()?.block_on(async {
            let mut client = self.connect().await.map_err(io::Error::other)?;
            Ok(client.relay_to_boot_service(service, path, content).await?.into())
        })
    }

    fn download(&self, service: SocketAddr, path: &str, output: &mut dyn Write) -> io::Result<()> {
        runtime()?.block_on(async {
            let mut client = self.connect().await.map_err(io::Error::other)?;
            client.download_from_boot_service(service, path, output).await
        })
    }
}
