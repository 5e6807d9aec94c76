//! The invitation token with which a new server joins. It can be parsed and checked offline.
//!
//! It is URL-safe base64 without padding, so that it needs no shell quoting, of these bytes (integers are big-endian):
//!
//! | bytes | content |
//! |---|---|
//! | 1 | version, 1; it makes the text start with a letter and never with a dash |
//! | 8 | invitation ID |
//! | 8 | expiry, milliseconds since 1970 |
//! | 32 | the fingerprint of the inviter's key |
//! | 32 | the Ed25519 seed |
//! | 1 + n | length of the name, name |
//! | 1 | number of addresses, at most 2 |
//! | (1 + 4 or 16 + 2) each | 4 or 6, the address, the port |
//! | 4 | the first bytes of the SHA-256 of everything before; detects typing errors, not attacks |

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use data_encoding::{BASE64URL_NOPAD, DecodeKind};
use zeroize::{ZeroizeOnDrop, Zeroizing};

use crate::identity::{ClusterId, Fingerprint, InviteId};
use crate::name::{MemberName, NameError};
use crate::time::WallTime;

/// Maximum number of addresses in a token.
pub const TOKEN_ADDRESSES_MAX: usize = 2;

const VERSION: u8 = 1;
const CHECKSUM_BYTES: usize = 4;
/// Maximum length of a text that is read; every token is shorter.
const TEXT_BYTES_MAX: usize = 512;

/// The secret half of an invitation: the seed of an Ed25519 key. It is wiped when dropped and never printed.
#[derive(Clone, PartialEq, Eq, ZeroizeOnDrop, derive_more::Debug)]
#[debug("Seed(..)")]
pub struct Seed([u8; 32]);

impl Seed {
    /// Creates a seed from 32 random bytes.
    pub const fn new(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Returns the public half.
    pub fn public(&self) -> [u8; 32] {
        self.key().public_key().as_ref().try_into().expect("an Ed25519 public key has 32 bytes")
    }

    /// Returns the seed itself.
    pub const fn secret(&self) -> &[u8; 32] {
        &self.0
    }

    /// Returns the signing key that the seed determines.
    pub fn key(&self) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&self.0).expect("every 32 bytes are an Ed25519 seed")
    }
}

/// The token that an invited administrator pastes. With it the joiner finds and authenticates a member, and proves
/// its invitation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InviteToken {
    /// The invitation.
    pub id: InviteId,
    /// When it expires.
    pub expires: WallTime,
    /// The fingerprint of the inviter, the only server that the joiner trusts without a voucher.
    pub inviter: Fingerprint,
    /// The secret half.
    pub seed: Seed,
    /// The name of the invited member; only a suggestion if the invitation has several uses.
    pub name: MemberName,
    /// An address of the inviter, then that of another member or its own second one; at most [`TOKEN_ADDRESSES_MAX`]
    /// are kept.
    pub addresses: Vec<SocketAddr>,
}

/// The reason why a text is not a usable token. It is found without the network and never quotes the token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The text does not look like a token.
    #[error("not an invitation token; create one with `collective invite NAME`")]
    NotAToken,
    /// Its end is missing.
    #[error("the token is truncated; copy the whole token")]
    Truncated,
    /// A newer release wrote it.
    #[error("the token has version {0}, but this release only supports version {VERSION}; upgrade this member first")]
    Version(u8),
    /// A character was changed, or characters were added.
    #[error("the token has a wrong checksum; copy it again")]
    Checksum,
    /// The name in it is not a valid member name.
    #[error("the token contains an invalid member name: {0}")]
    Name(#[from] NameError),
    /// The checksum is right, but the content is invalid.
    #[error("the token is malformed")]
    Malformed,
}

impl InviteToken {
    /// Returns whether the server with that key is the inviter, or has shown that it knows the invitation.
    pub fn trusts(&self, cluster: ClusterId, server: Fingerprint, shown: Option<[u8; 32]>) -> bool {
        // Comparing hashes keeps the timing from revealing the expected value.
        let hash = |value: [u8; 32]| digest(&SHA256, &value);
        let right = hash(voucher(&self.seed.public(), cluster, self.id, server));
        server == self.inviter || shown.is_some_and(|shown| hash(shown).as_ref() == right.as_ref())
    }

    /// Returns the token as text. There is no `Display`, because the token is secret and such output ends up in logs.
    pub fn reveal(&self) -> Zeroizing<String> {
        let mut bytes = Zeroizing::new(Vec::with_capacity(256)); // Large enough, so that no copy is left behind.
        bytes.push(VERSION);
        bytes.extend(self.id.0);
        bytes.extend(self.expires.0.to_be_bytes());
        bytes.extend(self.inviter.0);
        bytes.extend(self.seed.0);
        bytes.push(self.name.as_str().len() as u8); // A name has at most 63 bytes.
        bytes.extend(self.name.as_str().bytes());
        let addresses = &self.addresses[..self.addresses.len().min(TOKEN_ADDRESSES_MAX)];
        bytes.push(addresses.len() as u8);
        for address in addresses {
            match address.ip() {
                IpAddr::V4(ip) => {
                    bytes.push(4);
                    bytes.extend(ip.octets());
                }
                IpAddr::V6(ip) => {
                    bytes.push(6);
                    bytes.extend(ip.octets());
                }
            }
            bytes.extend(address.port().to_be_bytes());
        }
        let checksum = checksum(&bytes);
        bytes.extend(checksum);
        Zeroizing::new(BASE64URL_NOPAD.encode(&bytes))
    }

    /// Parses a token. White space around it is ignored.
    ///
    /// # Errors
    /// [`TokenError`] describes the defect.
    pub fn parse(text: &str) -> Result<Self, TokenError> {
        let text = text.trim();
        if text.len() > TEXT_BYTES_MAX {
            return Err(TokenError::NotAToken);
        }
        let bytes = match BASE64URL_NOPAD.decode(text.as_bytes()) {
            Ok(bytes) => Zeroizing::new(bytes),
            Err(error) if matches!(error.kind, DecodeKind::Length | DecodeKind::Trailing) => {
                let whole = text.len() - text.len() % 4;
                let bytes = BASE64URL_NOPAD.decode(&text.as_bytes()[..whole]).map_err(|_| TokenError::NotAToken)?;
                return Err(defect(&Zeroizing::new(bytes)));
            }
            Err(_) => return Err(TokenError::NotAToken),
        };
        match bytes.split_last_chunk::<CHECKSUM_BYTES>() {
            Some((body, sum)) if *sum == checksum(body) => {
                let (&version, fields) = body.split_first().ok_or(TokenError::NotAToken)?;
                if version != VERSION {
                    return Err(TokenError::Version(version));
                }
                let mut reader = Reader(fields);
                let token = reader.token().map_err(|error| match error {
                    TokenError::Truncated => TokenError::Malformed,
                    error => error,
                })?;
                if reader.0.is_empty() { Ok(token) } else { Err(TokenError::Malformed) }
            }
            _ => Err(defect(&bytes)),
        }
    }
}

/// Returns what is wrong with bytes whose checksum does not match.
fn defect(bytes: &[u8]) -> TokenError {
    let Some((&VERSION, fields)) = bytes.split_first() else {
        return TokenError::NotAToken;
    };
    let mut reader = Reader(fields);
    match reader.token() {
        Err(TokenError::Truncated) => TokenError::Truncated,
        Ok(_) if reader.0.len() < CHECKSUM_BYTES => TokenError::Truncated,
        _ => TokenError::Checksum,
    }
}

fn checksum(bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    *digest(&SHA256, bytes).as_ref().first_chunk().expect("SHA-256 has 32 bytes")
}

/// The bytes that are still to be read.
struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N], TokenError> {
        let (head, rest) = self.0.split_first_chunk().ok_or(TokenError::Truncated)?;
        self.0 = rest;
        Ok(*head)
    }

    fn byte(&mut self) -> Result<u8, TokenError> {
        self.take().map(|[byte]| byte)
    }

    fn token(&mut self) -> Result<InviteToken, TokenError> {
        Ok(InviteToken {
            id: InviteId(self.take()?),
            expires: WallTime(u64::from_be_bytes(self.take()?)),
            inviter: Fingerprint(self.take()?),
            seed: Seed(self.take()?),
            name: self.name()?,
            addresses: self.addresses()?,
        })
    }

    fn name(&mut self) -> Result<MemberName, TokenError> {
        let length = usize::from(self.byte()?);
        let (name, rest) = self.0.split_at_checked(length).ok_or(TokenError::Truncated)?;
        self.0 = rest;
        Ok(MemberName::new(&String::from_utf8_lossy(name))?)
    }

    fn addresses(&mut self) -> Result<Vec<SocketAddr>, TokenError> {
        let count = usize::from(self.byte()?);
        if count > TOKEN_ADDRESSES_MAX {
            return Err(TokenError::Malformed);
        }
        (0..count).map(|_| self.address()).collect()
    }

    fn address(&mut self) -> Result<SocketAddr, TokenError> {
        let ip = match self.byte()? {
            4 => IpAddr::V4(Ipv4Addr::from(self.take::<4>()?)),
            6 => IpAddr::V6(Ipv6Addr::from(self.take::<16>()?)),
            _ => return Err(TokenError::Malformed),
        };
        Ok(SocketAddr::new(ip, u16::from_be_bytes(self.take()?)))
    }
}

/// Returns the value with which the member that has the key `server` shows that it knows an invitation.
///
/// The public half of the invitation is the key of this hash. Only members and the holder of the token have it: it is
/// in no message of a join, and no signature reveals it.
pub fn voucher(public: &[u8; 32], cluster: ClusterId, invite: InviteId, server: Fingerprint) -> [u8; 32] {
    const VOUCHER: &[u8] = b"collective-voucher/1";
    // Every part has a fixed length, so they need no separators.
    let parts = [VOUCHER, &cluster.0, &invite.0, &server.0].concat();
    let hash = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, public), &parts);
    hash.as_ref().try_into().expect("SHA-256 has 32 bytes")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn token(name: &str, addresses: &[&str]) -> InviteToken {
        InviteToken {
            id: InviteId([1; 8]),
            expires: WallTime(1_800_000_000_000),
            inviter: Fingerprint([2; 32]),
            seed: Seed([3; 32]),
            name: MemberName::new(name).expect("valid"),
            addresses: addresses.iter().map(|text| text.parse().expect("an address")).collect(),
        }
    }

    /// Encodes bytes like a token, with a valid checksum.
    fn sealed(body: &[u8]) -> String {
        BASE64URL_NOPAD.encode(&[body, &checksum(body)].concat())
    }

    fn body(token: &InviteToken) -> Vec<u8> {
        let bytes = BASE64URL_NOPAD.decode(token.reveal().as_bytes()).expect("base64");
        bytes[..bytes.len() - CHECKSUM_BYTES].to_vec()
    }

    #[test]
    fn the_text_form_does_not_change() {
        // A reference token, made independently from the table above. Every release must be able to read it.
        let text = "AQEBAQEBAQEBAAABoxhcUAACAgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgMDAw\
                    MDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDBG1ndDIBBAoAAAEPChvEHJc";
        assert_eq!(*token("mgt2", &["10.0.0.1:3850"]).reveal(), text);
    }

    #[test]
    fn a_token_is_one_short_line_that_needs_no_quoting() {
        for (addresses, characters) in [(&[][..], 122), (&["10.0.0.1:1"], 131), (&["10.0.0.1:1", "10.0.0.2:1"], 140)] {
            let text = token("mgt2", addresses).reveal();
            assert_eq!(text.len(), characters);
            assert!(text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_')));
            assert!(text.starts_with('A'));
        }
    }

    #[test]
    fn white_space_around_a_token_is_ignored() {
        let token = token("mgt2", &["[2001:db8::1]:7"]);
        assert_eq!(InviteToken::parse(&format!("\t {}\r\n", *token.reveal())), Ok(token));
    }

    #[test]
    fn more_addresses_than_fit_are_left_out() {
        let read = InviteToken::parse(&token("mgt2", &["10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"]).reveal());
        assert_eq!(read, Ok(token("mgt2", &["10.0.0.1:1", "10.0.0.2:1"])));
    }

    #[test]
    fn each_kind_of_invalid_token_has_its_own_error() {
        let good = token("mgt2", &["10.0.0.1:3850"]);
        for text in
            ["", " ", "hello", "A", "not a token", "a\0b", "é", &"A".repeat(600), &good.reveal().replace('A', "/")]
        {
            assert_eq!(InviteToken::parse(text), Err(TokenError::NotAToken), "{text:?}");
        }
        let text = good.reveal();
        for end in 2..text.len() {
            assert_eq!(InviteToken::parse(&text[..end]), Err(TokenError::Truncated), "cut to {end}");
        }
        for more in ["A", "AA", "AAA", "AAAA"] {
            assert_eq!(InviteToken::parse(&format!("{}{more}", *text)), Err(TokenError::Checksum));
        }
        let mut future = body(&good);
        future[0] = 2;
        assert_eq!(InviteToken::parse(&sealed(&future)), Err(TokenError::Version(2)));
        let mut nameless = body(&good);
        nameless[82] = b'-';
        assert!(matches!(InviteToken::parse(&sealed(&nameless)), Err(TokenError::Name(_))));
        let longer = [body(&good), vec![0]].concat();
        assert_eq!(InviteToken::parse(&sealed(&longer)), Err(TokenError::Malformed));
        assert_eq!(InviteToken::parse(&sealed(&body(&good)[..60])), Err(TokenError::Malformed));
        assert_eq!(InviteToken::parse(&sealed(&[])), Err(TokenError::NotAToken));
    }

    #[test]
    fn debug_output_and_errors_hold_no_secret() {
        let good = token("mgt2", &[]);
        assert!(format!("{good:?}").contains("Seed(..)"));
        let mut text = good.reveal().to_string();
        text.replace_range(70..71, "B");
        let error = InviteToken::parse(&text).expect_err("a typing error");
        assert!(!format!("{error:?}{error}").contains(&text[60..90]));
    }

    fn any_token() -> impl Strategy<Value = InviteToken> {
        let address = (any::<IpAddr>(), any::<u16>()).prop_map(|(ip, port)| SocketAddr::new(ip, port));
        let ids = (any::<[u8; 8]>(), any::<u64>(), any::<[u8; 32]>(), any::<[u8; 32]>());
        (ids, "[A-Za-z0-9][A-Za-z0-9._-]{0,62}", prop::collection::vec(address, 0..=2)).prop_map(
            |((id, expires, inviter, seed), name, addresses)| InviteToken {
                id: InviteId(id),
                expires: WallTime(expires),
                inviter: Fingerprint(inviter),
                seed: Seed(seed),
                name: MemberName::new(&name).expect("valid"),
                addresses,
            },
        )
    }

    proptest! {
        #[test]
        fn every_token_round_trips(token in any_token()) {
            prop_assert_eq!(InviteToken::parse(&token.reveal()), Ok(token));
        }

        #[test]
        fn an_invite_token_with_any_one_character_changed_fails_to_parse(
            token in any_token(),
            at in any::<prop::sample::Index>(),
            to in any::<char>()
        ) {
            let text = token.reveal();
            let at = at.index(text.len());
            for to in "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_ =".chars().chain([to]) {
                let changed: String = text.chars().enumerate().map(|(n, c)| if n == at { to } else { c }).collect();
                let only_trimmed = changed.trim() == text.as_str();
                prop_assert!(only_trimmed || InviteToken::parse(&changed).is_err(), "{} became {}", *text, changed);
            }
        }

        #[test]
        fn arbitrary_text_never_makes_the_parser_panic(
            text in any::<String>(),
            ascii in "[A-Za-z0-9_-]{0,300}",
            body in any::<Vec<u8>>()
        ) {
            for text in [text, format!("AQ{ascii}"), ascii, sealed(&body), sealed(&[&[1], &body[..]].concat())] {
                let _ = InviteToken::parse(&text);
            }
        }
    }
}
