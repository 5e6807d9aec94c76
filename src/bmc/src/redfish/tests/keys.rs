//! Tests that a server must own the private key of the pinned certificate.

use std::sync::Arc;

use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{NamedGroup, ServerConfig};

use super::fake::Fake;
use super::{ask, success, trouble};
use crate::redfish::connection::{fingerprint, provider};

#[test]
fn a_server_without_the_private_key_of_the_pinned_certificate_gets_no_request() {
    let [own, other] = [(); 2].map(|()| rcgen::generate_simple_self_signed(["bmc".to_owned()]).expect("a certificate"));
    for version in [&TLS12, &TLS13] {
        let signed_by = |key: &rcgen::KeyPair| {
            let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
            let key = provider().key_provider.load_private_key(key).expect("a usual key");
            let identity = SingleCertAndKey::from(CertifiedKey::new(vec![own.cert.der().clone()], key));
            let config = ServerConfig::builder_with_provider(Arc::new(provider()));
            let config = config.with_protocol_versions(&[version]).expect("a known version").with_no_client_auth();
            Fake::listen(
                config.with_cert_resolver(Arc::new(identity)),
                fingerprint(own.cert.der()),
                Box::new(|_, _| None),
            )
        };
        assert_eq!(ask(&signed_by(&own.signing_key), "power"), success("off"));
        let fake = signed_by(&other.signing_key);
        let what = trouble(ask(&fake, "power"));
        assert!(what.contains("signature cannot be verified") && what.ends_with("method=ipmi"), "{what}");
        assert_eq!(fake.state().read, Vec::<String>::new());
    }
}

#[test]
fn old_firmware_is_not_offered_post_quantum_groups() {
    let offered: Vec<_> = provider().kx_groups.iter().map(|group| group.name()).collect();
    let classical = [NamedGroup::X25519, NamedGroup::secp256r1, NamedGroup::secp384r1];
    assert!(offered.len() == classical.len() && classical.iter().all(|group| offered.contains(group)), "{offered:?}");
}
