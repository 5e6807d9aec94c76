//! The RMCP+ packet format (IPMI 2.0, section 13), with integrity and encryption for cipher suites 3 and 17.

use aes::Aes128;
use aes::cipher::{Array, BlockCipherDecrypt, BlockCipherEncrypt, KeyInit};
use aws_lc_rs::hmac;

/// RMCP version, reserved, no acknowledgement, class IPMI.
const RMCP: [u8; 4] = [6, 0, 0xff, 7];
/// The authentication type of RMCP+.
const RMCP_PLUS: u8 = 6;
/// The bits of a payload's type that mark it as encrypted and authenticated.
const SEALED: u8 = 0xc0;
const BLOCK_BYTES: usize = 16;

/// The kind of payload that carries commands and their responses.
pub(super) const MESSAGE: u8 = 0;

/// A cipher suite: the algorithms of a session. All of them encrypt with AES-128.
#[derive(Debug)]
pub(super) struct Suite {
    pub(super) hmac: hmac::Algorithm,
    /// The numbers of its algorithms for authentication and integrity.
    pub(super) authentication: u8,
    pub(super) integrity: u8,
    /// How many bytes of an authentication code are sent.
    pub(super) code_bytes: usize,
}

/// Suites 17 and 3, in the order in which they are tried: new BMCs want the first, old ones know only the second.
pub(super) const SUITES: [Suite; 2] = [
    Suite { hmac: hmac::HMAC_SHA256, authentication: 3, integrity: 4, code_bytes: 16 },
    Suite { hmac: hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, authentication: 1, integrity: 1, code_bytes: 12 },
];

impl Suite {
    /// Returns the numbers of its algorithms for authentication, integrity and encryption.
    pub(super) const fn algorithms(&self) -> [u8; 3] {
        [self.authentication, self.integrity, 1]
    }

    /// Returns the HMAC of the concatenated parts.
    pub(super) fn code(&self, key: &[u8], parts: &[&[u8]]) -> Vec<u8> {
        let mut context = hmac::Context::with_key(&hmac::Key::new(self.hmac, key));
        parts.iter().for_each(|part| context.update(part));
        context.sign().as_ref().to_vec()
    }
}

/// The keys of one session.
pub(super) struct Keys {
    suite: &'static Suite,
    integrity: Vec<u8>,
    cipher: Aes128,
}

impl Keys {
    /// Derives the keys from the session integrity key, which both sides have.
    pub(super) fn new(suite: &'static Suite, session_key: &[u8]) -> Self {
        let key = suite.code(session_key, &[&[2; 20]]);
        let mut block = [0; BLOCK_BYTES];
        block.copy_from_slice(&key[..BLOCK_BYTES]);
        Self { suite, integrity: suite.code(session_key, &[&[1; 20]]), cipher: Aes128::new(&Array::from(block)) }
    }

    fn encrypt(&self, payload: &[u8], mut last: [u8; BLOCK_BYTES]) -> Vec<u8> {
        let mut text = payload.to_vec();
        let padding = (BLOCK_BYTES - (payload.len() + 1) % BLOCK_BYTES) % BLOCK_BYTES;
        text.extend((1..=BLOCK_BYTES as u8).take(padding));
        text.push(padding as u8);
        let mut sealed = last.to_vec();
        for block in text.chunks(BLOCK_BYTES) {
            block.iter().zip(&mut last).for_each(|(byte, last)| *last ^= byte);
            let mut block = Array::from(last);
            self.cipher.encrypt_block(&mut block);
            last = block.into();
            sealed.extend(last);
        }
        sealed
    }

    fn decrypt(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let blocks = sealed.as_chunks::<BLOCK_BYTES>().0;
        let mut text = Vec::new();
        for (before, block) in blocks.iter().zip(blocks.get(1..)?) {
            let mut block = Array::from(*block);
            self.cipher.decrypt_block(&mut block);
            text.extend(block.iter().zip(before).map(|(byte, before)| byte ^ before));
        }
        let padding = usize::from(*text.last()?);
        text.truncate(text.len().checked_sub(padding + 1)?);
        Some(text)
    }
}

/// Encodes a packet, encrypted and authenticated if there are keys. `random` is the initialisation vector of the
/// cipher.
pub(super) fn encode(
    kind: u8,
    (session, sequence): (u32, u32),
    payload: &[u8],
    keys: Option<&Keys>,
    random: [u8; BLOCK_BYTES],
) -> Vec<u8> {
    let body = keys.map_or_else(|| payload.to_vec(), |keys| keys.encrypt(payload, random));
    let mut packet = vec![RMCP_PLUS, if keys.is_some() { kind | SEALED } else { kind }];
    packet.extend(session.to_le_bytes());
    packet.extend(sequence.to_le_bytes());
    packet.extend((body.len() as u16).to_le_bytes());
    packet.extend(body);
    if let Some(keys) = keys {
        let padding = (4 - (packet.len() + 2) % 4) % 4;
        packet.extend(vec![0xff; padding]);
        packet.extend([padding as u8, 7]);
        let code = keys.suite.code(&keys.integrity, &[&packet]);
        packet.extend(&code[..keys.suite.code_bytes]);
    }
    [&RMCP[..], &packet].concat()
}

/// Decodes a packet of the given payload type. Returns `None` if it has another type, fails authentication or is
/// truncated.
pub(super) fn decode(packet: &[u8], kind: u8, keys: Option<&Keys>) -> Option<Vec<u8>> {
    let packet = packet.strip_prefix(&RMCP)?;
    let length = usize::from(u16::from_le_bytes(packet.get(10..12)?.try_into().ok()?));
    let body = packet.get(12..12 + length)?;
    let Some(keys) = keys else { return (packet[1] == kind).then(|| body.to_vec()) };
    let (signed, code) = packet.split_at_checked(packet.len().checked_sub(keys.suite.code_bytes)?)?;
    let is_ours = packet[1] == kind | SEALED && keys.suite.code(&keys.integrity, &[signed]).starts_with(code);
    if is_ours { keys.decrypt(body) } else { None }
}
