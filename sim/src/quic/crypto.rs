//! A deterministic TLS provider: the default one, with the random bytes of TLS and the key exchange seeded.
//!
//! The real key exchange does not let the caller choose its random source. The seeded one is X25519, padded to the
//! sizes of X25519MLKEM768, so that a simulated handshake needs as many packets as a real one.

use std::sync::Arc;

use rustls::crypto::{
    ActiveKeyExchange, CompletedKeyExchange, CryptoProvider, GetRandomFailed, SecureRandom, SharedSecret,
    SupportedKxGroup,
};
use rustls::{Error, NamedGroup, PeerMisbehaved};
use x25519_dalek::{PublicKey, StaticSecret};

use super::entropy;

/// The bytes in the key share of a client.
const CLIENT_SHARE_BYTES: usize = 1216;
/// The bytes in the key share of a server.
const SERVER_SHARE_BYTES: usize = 1120;

pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider { kx_groups: vec![&SeededGroup], secure_random: &Seeded, ..real_provider() })
}

fn real_provider() -> CryptoProvider {
    Arc::unwrap_or_clone(collective_types::tls::provider())
}

#[derive(Debug)]
struct Seeded;

impl SecureRandom for Seeded {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        if entropy::fill(bytes) { Ok(()) } else { Err(GetRandomFailed) }
    }
}

#[derive(Debug)]
struct SeededGroup;

impl SupportedKxGroup for SeededGroup {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        Ok(Exchange::start(CLIENT_SHARE_BYTES)?)
    }

    fn start_and_complete(&self, client_share: &[u8]) -> Result<CompletedKeyExchange, Error> {
        let exchange = Exchange::start(SERVER_SHARE_BYTES)?;
        let pub_key = exchange.share.clone();
        Ok(CompletedKeyExchange { group: self.name(), pub_key, secret: exchange.complete(client_share)? })
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519MLKEM768
    }
}

struct Exchange {
    secret: StaticSecret,
    /// The public key, followed by zeros.
    share: Vec<u8>,
}

impl Exchange {
    fn start(share_bytes: usize) -> Result<Box<Self>, Error> {
        let mut bytes = [0; 32];
        Seeded.fill(&mut bytes)?;
        let secret = StaticSecret::from(bytes);
        let mut share = PublicKey::from(&secret).as_bytes().to_vec();
        share.resize(share_bytes, 0);
        Ok(Box::new(Self { secret, share }))
    }
}

impl ActiveKeyExchange for Exchange {
    fn complete(self: Box<Self>, peer_share: &[u8]) -> Result<SharedSecret, Error> {
        let peer: &[u8; 32] = peer_share.first_chunk().ok_or(PeerMisbehaved::InvalidKeyShare)?;
        let shared = self.secret.diffie_hellman(&PublicKey::from(*peer));
        Ok(SharedSecret::from(shared.as_bytes().as_slice()))
    }

    fn pub_key(&self) -> &[u8] {
        &self.share
    }

    fn group(&self) -> NamedGroup {
        SeededGroup.name()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a key exchange, and returns its name and the sizes of both shares.
    fn exchange(group: &dyn SupportedKxGroup) -> (NamedGroup, usize, usize) {
        let client = group.start().expect("the client starts");
        let client_bytes = client.pub_key().len();
        let server = group.start_and_complete(client.pub_key()).expect("the server completes");
        let secret = client.complete(&server.pub_key).expect("the client completes");
        assert_eq!(secret.secret_bytes(), server.secret.secret_bytes());
        (server.group, client_bytes, server.pub_key.len())
    }

    #[test]
    fn the_seeded_key_exchange_has_the_name_and_the_sizes_of_the_real_one() {
        assert_eq!(exchange(&SeededGroup), exchange(real_provider().kx_groups[0]));
    }
}
