//! The two kinds of encryption keys for secrets: each member's own key pair, and the data keys that all members share.

use std::collections::BTreeMap;
use std::sync::Arc;

use aws_lc_rs::aead::{self, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hmac::{self, HMAC_SHA256};
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use hpke::aead::ChaCha20Poly1305;
use hpke::kdf::HkdfSha256;
use hpke::kem::X25519HkdfSha256;
use hpke::{Deserializable, Kem, OpModeR, OpModeS, Serializable};
use rand_chacha::ChaCha20Rng;
use zeroize::Zeroizing;

/// The prefix of a sealed value. The id of its data key follows.
const SEALED: &str = "sealed";
/// Binds a sealed data key to its purpose.
const PURPOSE: &[u8] = b"collective data key";
/// The length of a public key, and of the encapsulated key in front of a sealed text, in bytes.
const PUBLIC_BYTES: usize = 32;

/// The public half of a member's own key. With it, anyone can seal something for that member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PublicKey(pub [u8; PUBLIC_BYTES]);

/// A member's own key. It opens the data keys that were sealed for the member, and never leaves the state directory.
#[derive(Clone, derive_more::Debug)]
#[debug("MemberKey({public:?})")]
pub struct MemberKey {
    private: <X25519HkdfSha256 as Kem>::PrivateKey,
    public: PublicKey,
}

impl MemberKey {
    /// Derives the key from random bytes; the same bytes give the same key.
    pub fn new(random: &[u8; 32]) -> Self {
        let (private, public) = X25519HkdfSha256::derive_keypair(random);
        Self { private, public: PublicKey(public.to_bytes().into()) }
    }

    /// Returns the public half.
    pub const fn public(&self) -> PublicKey {
        self.public
    }

    /// Opens a data key that was sealed for this member; none if it was sealed for another member or does not match
    /// `id`.
    pub fn open(&self, id: &KeyId, sealed: &str) -> Option<DataKey> {
        let bytes = BASE64URL_NOPAD.decode(sealed.as_bytes()).ok()?;
        let (encapsulated, text) = bytes.split_at_checked(PUBLIC_BYTES)?;
        let encapsulated = <X25519HkdfSha256 as Kem>::EncappedKey::from_bytes(encapsulated).ok()?;
        let opened = hpke::single_shot_open::<ChaCha20Poly1305, HkdfSha256, X25519HkdfSha256>(
            &OpModeR::Base,
            &self.private,
            &encapsulated,
            PURPOSE,
            text,
            id.0.as_bytes(),
        );
        let secret = Zeroizing::new(opened.ok()?);
        let key = DataKey::new(Zeroizing::new(secret.as_slice().try_into().ok()?));
        (key.id == *id).then_some(key)
    }
}

impl PublicKey {
    /// Seals a data key for the member with this public key; none if the public key is invalid.
    pub fn seal(&self, key: &DataKey, random: &mut ChaCha20Rng) -> Option<String> {
        let public = <X25519HkdfSha256 as Kem>::PublicKey::from_bytes(&self.0).ok()?;
        let sealed = hpke::single_shot_seal_with_rng::<ChaCha20Poly1305, HkdfSha256, X25519HkdfSha256>(
            &OpModeS::Base,
            &public,
            PURPOSE,
            &key.secret[..],
            key.id.0.as_bytes(),
            random,
        );
        let (encapsulated, text) = sealed.ok()?;
        Some(BASE64URL_NOPAD.encode(&[&encapsulated.to_bytes()[..], &text].concat()))
    }

    /// Returns a short text that distinguishes this key from others.
    pub fn mark(&self) -> String {
        HEXLOWER.encode(&self.0[..4])
    }

    /// Returns a number that distinguishes this key from others.
    pub fn number(&self) -> u64 {
        self.0.first_chunk().copied().map_or(0, u64::from_le_bytes)
    }
}

/// The id of a data key: a hash of the key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub struct KeyId(String);

impl KeyId {
    /// Parses an id; none if the text is not one.
    pub fn new(text: &str) -> Option<Self> {
        let is_one = text.len() == 16 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        is_one.then(|| Self(text.to_owned()))
    }
}

/// A key that seals values. Every member has it.
#[derive(Clone, derive_more::Debug)]
#[debug("DataKey({id:?})")]
pub struct DataKey {
    /// The ID that encrypted values refer to.
    pub id: KeyId,
    secret: Zeroizing<[u8; 32]>,
    cipher: Arc<LessSafeKey>,
    nonces: hmac::Key,
}

impl DataKey {
    /// Creates a key from its secret bytes.
    pub fn new(secret: Zeroizing<[u8; 32]>) -> Self {
        let root = hmac::Key::new(HMAC_SHA256, &secret[..]);
        let derive = |purpose: &str| hmac::sign(&root, purpose.as_bytes());
        let cipher = UnboundKey::new(&CHACHA20_POLY1305, derive("cipher").as_ref()).expect("32 bytes");
        Self {
            id: KeyId(HEXLOWER.encode(&derive("id").as_ref()[..8])),
            cipher: Arc::new(LessSafeKey::new(cipher)),
            nonces: hmac::Key::new(HMAC_SHA256, derive("nonces").as_ref()),
            secret,
        }
    }

    /// Seals the value of an attribute. A comparison of sealed texts shows whether one owner's value changed, but
    /// nothing about the values of different owners.
    pub fn seal(&self, owner: &str, attribute: &str, value: &str) -> String {
        // The nonce is derived from everything that is sealed, so two texts never share one and no randomness is
        // needed.
        let mut context = hmac::Context::with_key(&self.nonces);
        for part in [owner, attribute, value] {
            context.update(&(part.len() as u64).to_be_bytes());
            context.update(part.as_bytes());
        }
        let signature = context.sign();
        let nonce: [u8; aead::NONCE_LEN] = std::array::from_fn(|index| signature.as_ref()[index]);
        let mut text = value.as_bytes().to_vec();
        let aad = Aad::from(attribute.as_bytes());
        let sealed = self.cipher.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), aad, &mut text);
        sealed.expect("a value is shorter than 64 GB");
        format!("{SEALED}:{}:{}", self.id, BASE64URL_NOPAD.encode(&[&nonce[..], &text].concat()))
    }

    fn open(&self, attribute: &str, text: &str) -> Option<String> {
        let bytes = BASE64URL_NOPAD.decode(text.as_bytes()).ok()?;
        let (nonce, text) = bytes.split_first_chunk::<{ aead::NONCE_LEN }>()?;
        let mut text = Zeroizing::new(text.to_vec());
        let aad = Aad::from(attribute.as_bytes());
        let value = self.cipher.open_in_place(Nonce::assume_unique_for_key(*nonce), aad, &mut text).ok()?;
        std::str::from_utf8(value).ok().map(str::to_owned)
    }
}

/// The data keys that a member can open.
#[derive(Clone, Debug, Default)]
pub struct Keyring(BTreeMap<KeyId, DataKey>);

impl FromIterator<DataKey> for Keyring {
    fn from_iter<I: IntoIterator<Item = DataKey>>(keys: I) -> Self {
        Self(keys.into_iter().map(|key| (key.id.clone(), key)).collect())
    }
}

impl Keyring {
    /// Returns the key with this ID.
    pub fn get(&self, id: &KeyId) -> Option<&DataKey> {
        self.0.get(id)
    }

    /// Returns all keys as texts, for a backup that can be restored elsewhere.
    pub fn to_texts(&self) -> Vec<String> {
        self.0.values().map(|key| BASE64URL_NOPAD.encode(&key.secret[..])).collect()
    }

    /// Parses keys; none if a text is not a key.
    pub fn of_texts<'a>(texts: impl IntoIterator<Item = &'a str>) -> Option<Self> {
        let key = |text: &str| {
            let secret = Zeroizing::new(BASE64URL_NOPAD.decode(text.as_bytes()).ok()?);
            Some(DataKey::new(Zeroizing::new(secret.as_slice().try_into().ok()?)))
        };
        texts.into_iter().map(key).collect()
    }

    /// Returns a secret in clear text; none if its key is missing here. A release without secrets stored some values
    /// unsealed.
    pub fn read(&self, attribute: &str, text: &str) -> Option<String> {
        if sealed_with(text).is_some() { self.open(attribute, text) } else { Some(text.to_owned()) }
    }

    /// Opens the sealed value of an attribute; none if it is not sealed or its key is missing here.
    pub fn open(&self, attribute: &str, sealed: &str) -> Option<String> {
        self.get(&sealed_with(sealed)?)?.open(attribute, sealed.rsplit(':').next()?)
    }
}

/// Returns the id of the key with which a value is sealed; none if it is not sealed.
pub fn sealed_with(text: &str) -> Option<KeyId> {
    let (id, _) = text.strip_prefix(SEALED)?.strip_prefix(':')?.split_once(':')?;
    KeyId::new(id)
}

#[cfg(test)]
mod tests {
    use rand_core::SeedableRng;

    use super::*;

    fn key(byte: u8) -> DataKey {
        DataKey::new(Zeroizing::new([byte; 32]))
    }

    #[test]
    fn a_value_decrypts_only_with_its_key_and_attribute_name() {
        let (key, other) = (key(1), key(2));
        let ring = Keyring::from_iter([key.clone(), other.clone()]);
        let sealed = key.seal("node n1", "secret.ipmikg", "hush {n1} ü");
        assert_eq!(ring.open("secret.ipmikg", &sealed).as_deref(), Some("hush {n1} ü"));
        assert_eq!(ring.open("secret.snmpcommunity", &sealed), None);
        assert_eq!(Keyring::from_iter([other.clone()]).open("secret.ipmikg", &sealed), None);
        assert_eq!(ring.open("secret.ipmikg", &sealed.replace(&key.id.0, &other.id.0)), None);
        for at in sealed.len() - 20..sealed.len() {
            let mut damaged = sealed.clone().into_bytes();
            damaged[at] = if damaged[at] == b'A' { b'B' } else { b'A' };
            assert_eq!(ring.open("secret.ipmikg", std::str::from_utf8(&damaged).expect("text")), None, "{at}");
        }
        let again = Keyring::of_texts(ring.to_texts().iter().map(String::as_str)).expect("keys");
        assert_eq!(again.open("secret.ipmikg", &sealed).as_deref(), Some("hush {n1} ü"));
        assert!(Keyring::of_texts(["AAAA"]).is_none());
        assert_eq!(ring.read("secret.ipmikg", "never sealed").as_deref(), Some("never sealed"));
        assert_eq!(Keyring::default().read("secret.ipmikg", &sealed), None);
        for text in ["", "hush", "sealed:", "sealed:00:x", "sealed:0000000000000000:"] {
            assert_eq!(ring.open("secret.ipmikg", text), None, "{text}");
        }
    }

    #[test]
    fn ciphertexts_are_equal_only_for_the_same_value_and_owner() {
        let key = key(1);
        let sealed = key.seal("node n1", "secret.ipmikg", "hush");
        assert_eq!(key.seal("node n1", "secret.ipmikg", "hush"), sealed);
        for (owner, attribute, value) in
            [("node n2", "secret.ipmikg", "hush"), ("node n1", "secret.x", "hush"), ("node n1", "secret.ipmikg", "hus")]
        {
            let other = key.seal(owner, attribute, value);
            assert_ne!(other[24..40], sealed[24..40], "{owner} {attribute} {value}");
        }
    }

    #[test]
    fn a_data_key_is_decrypted_by_the_member_that_it_was_encrypted_for() {
        let (mine, theirs) = (MemberKey::new(&[1; 32]), MemberKey::new(&[2; 32]));
        let mut random = ChaCha20Rng::from_seed([3; 32]);
        let key = key(4);
        let sealed = mine.public().seal(&key, &mut random).expect("a key");
        assert_eq!(mine.open(&key.id, &sealed).expect("ours").secret, key.secret);
        assert!(theirs.open(&key.id, &sealed).is_none());
        assert!(mine.open(&KeyId::new("0123456789abcdef").expect("a name"), &sealed).is_none());
        assert!(!format!("{mine:?} {key:?}").contains("4, 4"), "no secret is printed");
        assert_eq!(MemberKey::new(&[1; 32]).public(), mine.public());
    }
}
