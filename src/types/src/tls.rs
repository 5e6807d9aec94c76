//! The TLS provider of all programs.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// Returns aws-lc-rs, which prefers a post-quantum key exchange.
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}
