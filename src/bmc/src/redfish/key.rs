//! A TLS certificate verifier that checks only the handshake signature.
//!
//! The pinned fingerprint decides whether the certificate is trusted, so its version, validity, names and extensions
//! are ignored. Only the public key is parsed, because standard X.509 libraries reject many factory certificates.

use aws_lc_rs::signature::{
    RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY, RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY, UnparsedPublicKey,
};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime, alg_id};
use rustls::{CertificateError, DigitallySignedStruct, Error as TlsError, SignatureScheme};
use yasna::{ASN1Result, BERReader, Tag};

/// The signature schemes that can be verified with an RSA key of fewer than 2048 bits. TLS 1.3 has neither.
pub(super) const FOR_SHORT_KEYS: [SignatureScheme; 2] =
    [SignatureScheme::RSA_PKCS1_SHA256, SignatureScheme::RSA_PKCS1_SHA512];

/// The public key of a certificate.
struct Key {
    /// The encoded name of its algorithm, with the parameters.
    algorithm: Vec<u8>,
    bytes: Vec<u8>,
}

impl Key {
    fn of(certificate: &[u8]) -> ASN1Result<Self> {
        yasna::parse_ber(certificate, |certificate| {
            certificate.read_sequence(|certificate| {
                let key = certificate.next().read_sequence(|signed| {
                    // Version 1 does not name its version.
                    signed
                        .read_optional(|version| version.read_tagged(Tag::context(0), |version| version.read_der()))?;
                    // Serial number, kind of signature, issuer, validity and subject.
                    for _ in 0..5 {
                        signed.next().read_der()?;
                    }
                    let key = Self::read(signed.next())?;
                    while signed.read_optional(|rest| rest.read_der())?.is_some() {}
                    Ok(key)
                })?;
                while certificate.read_optional(|rest| rest.read_der())?.is_some() {}
                Ok(key)
            })
        })
    }

    fn read(reader: BERReader<'_, '_>) -> ASN1Result<Self> {
        reader.read_sequence(|key| {
            let algorithm = key.next().read_tagged_der()?.value().to_vec();
            Ok(Self { algorithm, bytes: key.next().read_bitvec_bytes()?.0 })
        })
    }
}

/// Checks the signature of the handshake with the key of the certificate.
#[derive(Debug)]
pub(super) struct OwnerOnly {
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    /// The signature schemes that are offered and accepted.
    pub(super) schemes: Vec<SignatureScheme>,
}

impl OwnerOnly {
    pub(super) fn verify(
        &self,
        message: &[u8],
        certificate: &[u8],
        scheme: SignatureScheme,
        signature: &[u8],
    ) -> Result<HandshakeSignatureValid, TlsError> {
        let key = Key::of(certificate).map_err(|_| CertificateError::BadEncoding)?;
        let short = match scheme {
            SignatureScheme::RSA_PKCS1_SHA256 => Some(&RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY),
            SignatureScheme::RSA_PKCS1_SHA512 => Some(&RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY),
            _ => None,
        };
        let is_valid = if key.algorithm == *alg_id::RSA_ENCRYPTION
            && let Some(algorithm) = short
        {
            UnparsedPublicKey::new(algorithm, &key.bytes).verify(message, signature).is_ok()
        } else {
            let named = self.algorithms.mapping.iter().filter(|(name, _)| *name == scheme);
            let named = named.flat_map(|(_, algorithms)| *algorithms);
            let mut fitting = named.filter(|algorithm| *algorithm.public_key_alg_id() == *key.algorithm);
            fitting.any(|algorithm| algorithm.verify_signature(&key.bytes, message, signature).is_ok())
        };
        if is_valid && self.schemes.contains(&scheme) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }
}

impl ServerCertVerifier for OwnerOnly {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, TlsError> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        self.verify(message, certificate, signed.scheme, signed.signature())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        if FOR_SHORT_KEYS.contains(&signed.scheme) || signed.scheme == SignatureScheme::RSA_PKCS1_SHA384 {
            return Err(CertificateError::BadSignature.into());
        }
        self.verify(message, certificate, signed.scheme, signed.signature())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.schemes.clone()
    }
}

#[cfg(test)]
mod tests {
    use data_encoding::BASE64;

    use super::*;

    /// A certificate of version 1 with an RSA key of 1024 bits, valid for a day.
    const CERTIFICATE: &str = "\
    MIIBnjCCAQcCFFuejjba3vArWz4HhohL6BCAOUi3MA0GCSqGSIb3DQEBCwUAMA4xDDAKBgNVBAMMA2JtYzAeFw0yNjEyMjUxODQ2MjdaFw0yNj\
    EyMjYxODQ2MjdaMA4xDDAKBgNVBAMMA2JtYzCBnzANBgkqhkiG9w0BAQEFAAOBjQAwgYkCgYEAwfzoWbGVVYPc1AstQKtCDqJcbSMxF5Z6XlNg\
    VG4QzKPGDPuQg0gJpDiwu1apHaLWWoLiXzOABG2UVSVEGlLdW8/yKJgq0W+W2KPXLOD8Ls5bbkp8bSJLq2GZUa5+vlalUOFzJBcEwFbFvWdtxN\
    dfcGjQmOOKKcdFTUDTJ2Ru85sCAwEAATANBgkqhkiG9w0BAQsFAAOBgQBhPv5rj50zzak5l0WD/BG52ksqKVeR10ka1w7DYQnVyF6f5kVK58hD\
    LSCvzRhaXWXkEjGezuChWmckrQhjxxofMN5LjTfS5FbTl7vJhlEQblgfMw1/dLD34o6EC5XChrpmUtwSU2oqCGKbiBmevt2NB+MyW3VEdjLWVv\
    z3+PBrhA==";
    /// Its key's signature of `handshake`, with PKCS #1 and SHA-256.
    const SIGNATURE: &str = "\
    fZ62KQ/HkS+QBmRhkKkUTPmmF1hl01+rZieoQI1wsLTHgKXKaj/3tk6hxP71CmrJuS0THTW+hgPLyLq+MBQNTDaCNIJtiUUUBD1LcRs/T0y+7h\
    cdJRUQeCfYNYTFcwuj1IHf7LfrpQjfZhsr2JDJWkuAjsv+fTyuJTxt6TFD1w4=";

    #[test]
    fn signatures_of_a_short_key_in_an_old_certificate_are_verified() {
        let [certificate, signature] =
            [CERTIFICATE, SIGNATURE].map(|text| BASE64.decode(text.as_bytes()).expect("Base64"));
        let algorithms = crate::redfish::connection::provider().signature_verification_algorithms;
        let verifier = OwnerOnly { algorithms, schemes: FOR_SHORT_KEYS.to_vec() };
        let proves = |message: &[u8], certificate: &[u8]| {
            verifier.verify(message, certificate, SignatureScheme::RSA_PKCS1_SHA256, &signature).is_ok()
        };
        assert!(proves(b"handshake", &certificate));
        assert!(!proves(b"another handshake", &certificate));
        assert!((0..certificate.len()).all(|length| !proves(b"handshake", &certificate[..length])));
    }
}
