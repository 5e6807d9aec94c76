//! Establishes an RMCP+ session with the Remote Authenticated Key-Exchange Protocol (RAKP; IPMI 2.0, section 13).
//!
//! | request | response |
//! |---|---|
//! | Open Session: a cipher suite | the suite that the BMC accepts |
//! | RAKP 1: user name and random number | RAKP 2: the BMC's random number and its proof of the password |
//! | RAKP 3: the client's proof of the password | RAKP 4: the BMC's proof of the session key |
//!
//! Each step changes the BMC's state, so a RAKP message is never retransmitted: after a timeout, the handshake starts
//! over.

use std::net::{SocketAddr, ToSocketAddrs};
use std::time::{Duration, Instant};

use super::link::{Link, random};
use super::packet::{Keys, SUITES, Suite};
use crate::{Access, CommandError};

// The payload types of the handshake requests. A response has the type of its request plus one.
const OPEN: u8 = 0x10;
const RAKP_1: u8 = 0x12;
const RAKP_3: u8 = 0x14;

// The status codes of the handshake responses.
const NO_ROOM: [u8; 2] = [0x01, 0x0b];
const NO_SUCH_SESSION: [u8; 2] = [0x02, 0x08];
const LEVEL_REFUSED: [u8; 2] = [0x09, 0x0a];
const NAME_REFUSED: u8 = 0x0d;
const WRONG_PROOF: u8 = 0x0f;

/// The requested privilege levels. The operator level is sufficient for power control.
const ADMINISTRATOR: u8 = 4;
pub(super) const OPERATOR: u8 = 3;
/// The maximum length of an IPMI password or key. BMCs silently truncate longer ones.
const PASSWORD_BYTES_MAX: usize = 20;
const USER_BYTES_MAX: usize = 16;
/// The timeout of the first login attempt. It doubles with each restart, up to the following limit.
const WAIT_FIRST: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_secs(4);
/// Maximum number of restarts of a login.
const LATE_MAX: u32 = 3;
/// How long to retry while the BMC has no free session.
const FULL_MAX: Duration = Duration::from_secs(4);

/// A login that has succeeded.
pub(super) struct Login {
    pub(super) link: Link,
    /// The highest privilege level that the session may take.
    pub(super) level: u8,
    /// The shortest round-trip time of the handshake.
    pub(super) delay: Duration,
}

/// Why a login attempt failed.
#[derive(derive_more::From)]
enum LoginFailure {
    /// A response did not come in time.
    Late,
    /// The BMC has no session left.
    Full,
    /// The BMC wants other algorithms.
    OtherSuite,
    /// The requested privilege level exceeds the user's.
    OtherLevel,
    #[from]
    Failed(CommandError),
}

/// Logs in, at the first address of the host that answers.
pub(super) fn log_in(access: &Access, port: u16) -> Result<Login, CommandError> {
    if access.password.len() > PASSWORD_BYTES_MAX || access.user.len() > USER_BYTES_MAX {
        let what = format!(
            "the user name or password is too long: IPMI allows {USER_BYTES_MAX} bytes for a user \
                name and {PASSWORD_BYTES_MAX} for a password"
        );
        return Err(CommandError::Refused(what));
    }
    let key = access.key.as_deref().map(read_key).transpose()?.flatten();
    let found = (access.host.as_str(), port).to_socket_addrs().map_err(|error| unreachable(access, &error))?;
    let mut outcome = Err(CommandError::silent());
    for address in one_of_each_family(found) {
        outcome = log_in_at(address, access, key.as_deref());
        if !matches!(outcome, Err(CommandError::Unreachable(_))) {
            break;
        }
    }
    outcome
}

/// Returns the addresses to try. IPv4 comes first: many BMCs that have both speak IPMI only there.
fn one_of_each_family(addresses: impl Iterator<Item = SocketAddr>) -> Vec<SocketAddr> {
    let mut addresses: Vec<_> = addresses.collect();
    addresses.sort_by_key(SocketAddr::is_ipv6);
    addresses.dedup_by_key(|address| address.is_ipv6());
    addresses
}

fn unreachable(access: &Access, error: &std::io::Error) -> CommandError {
    CommandError::Unreachable(format!("{}: {error}", access.host))
}

/// Reads the key K_G, as text or in hexadecimal digits after `0x`. An all-zero key means that no key is set.
fn read_key(text: &str) -> Result<Option<Vec<u8>>, CommandError> {
    let key = match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        Some(digits) => data_encoding::HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).ok(),
        None => Some(text.as_bytes().to_vec()),
    };
    let key = key.filter(|key| key.len() <= PASSWORD_BYTES_MAX).ok_or_else(|| {
        CommandError::Refused(format!(
            "the IPMI key K_G must be at most {PASSWORD_BYTES_MAX} bytes, written as text or as 0x \
                followed by two hexadecimal digits per byte"
        ))
    })?;
    Ok(key.iter().any(|byte| *byte != 0).then_some(key))
}

fn log_in_at(address: SocketAddr, access: &Access, key: Option<&[u8]>) -> Result<Login, CommandError> {
    let mut refused = "the BMC supports neither cipher suite 17 nor 3";
    let (began, mut late, mut tag) = (Instant::now(), 0, 0);
    for suite in &SUITES {
        let mut level = ADMINISTRATOR;
        loop {
            // Use a new source port, so that late responses to an earlier attempt are not received.
            let link = Link::new(address, access.interrupt.clone()).map_err(|error| unreachable(access, &error))?;
            let wait = WAIT_MAX.min(WAIT_FIRST * (1 << late));
            match (Attempt { link, level, wait, delay: wait, tag: &mut tag }).run(suite, access, key) {
                Ok(login) => return Ok(login),
                Err(LoginFailure::Late) if late < LATE_MAX => late += 1,
                Err(LoginFailure::Late) => return Err(CommandError::silent()),
                Err(LoginFailure::Full) if began.elapsed() < FULL_MAX => std::thread::sleep(access.timeouts.pause),
                Err(LoginFailure::Full) => {
                    return Err(CommandError::Refused("the BMC has reached its session limit".to_owned()));
                }
                Err(LoginFailure::OtherSuite) => break,
                Err(LoginFailure::OtherLevel) if level > OPERATOR => level = OPERATOR,
                Err(LoginFailure::OtherLevel) => {
                    // Each cipher suite has its own maximum privilege level.
                    refused = "the BMC user needs at least Operator privilege";
                    break;
                }
                Err(LoginFailure::Failed(error)) => return Err(error),
            }
        }
    }
    Err(CommandError::Refused(refused.to_owned()))
}

/// One attempt at the three-step handshake.
struct Attempt<'a> {
    link: Link,
    level: u8,
    /// How long a response may take.
    wait: Duration,
    /// The shortest round-trip time so far.
    delay: Duration,
    /// The tag of the last message, which its response echoes.
    tag: &'a mut u8,
}

impl Attempt<'_> {
    fn run(mut self, offer: &'static Suite, access: &Access, key: Option<&[u8]>) -> Result<Login, LoginFailure> {
        let (user, password) = (access.user.as_bytes(), access.password.as_bytes());
        // Zero is not a valid session ID.
        let ours = (u32::from_le_bytes(random()?) | 1).to_le_bytes();
        let (theirs, suite) = self.open(offer, ours)?;

        let (our_random, role) = (random::<16>()?, [self.level | 0x10, user.len() as u8]);
        let hello = [&[0, 0, 0], &theirs[..], &our_random, &[role[0], 0, 0, role[1]], user].concat();
        let answer = self.exchange(RAKP_1, &hello)?;
        match status(&answer)? {
            0 => {}
            // Many BMCs also return this code for a user with a lower privilege level.
            NAME_REFUSED if self.level > OPERATOR => return Err(LoginFailure::OtherLevel),
            _ => return Err(CommandError::Login.into()),
        }
        let (their_random, guid) = (part::<16>(&answer, 8)?, part::<16>(&answer, 24)?);
        let proof = suite.code(password, &[&ours, &theirs, &our_random, &their_random, &guid, &role, user]);
        let their_proof = answer.get(40..40 + proof.len()).ok_or(LoginFailure::OtherSuite)?;
        if their_proof != proof {
            // Otherwise the BMC keeps the session until its time is up.
            self.send(RAKP_3, &[&[WRONG_PROOF, 0, 0], &theirs[..]].concat());
            return Err(CommandError::Login.into());
        }

        // A key may be set for a group in which not all BMCs have one.
        let secrets = [key.unwrap_or(password), password];
        let keys = secrets.map(|secret| suite.code(secret, &[&our_random, &their_random, &role, user]));
        // If only the last response is lost, there is a session to close.
        self.link.seal(u32::from_le_bytes(theirs), Keys::new(suite, &keys[0]));
        let proof = suite.code(password, &[&their_random, &ours, &role, user]);
        let answer = self.exchange(RAKP_3, &[&[0, 0, 0], &theirs[..], &proof].concat())?;
        if status(&answer)? != 0 {
            return Err(CommandError::Login.into());
        }
        let their_proof = answer.get(8..8 + suite.code_bytes).ok_or_else(CommandError::cut_short)?;
        let proven = keys.iter().find(|key| suite.code(key, &[&our_random, &theirs, &guid]).starts_with(their_proof));
        self.link.seal(u32::from_le_bytes(theirs), Keys::new(suite, proven.ok_or(CommandError::Key)?));
        Ok(Login { link: self.link, level: self.level, delay: self.delay })
    }

    /// Proposes a cipher suite. Returns the BMC's session ID and the suite that it accepted.
    fn open(&mut self, offer: &'static Suite, ours: [u8; 4]) -> Result<([u8; 4], &'static Suite), LoginFailure> {
        let algorithms = offer.algorithms().into_iter().zip(0..).flat_map(|(it, kind)| [kind, 0, 0, 8, it, 0, 0, 0]);
        let request: Vec<_> = [self.level, 0, 0].into_iter().chain(ours).chain(algorithms).collect();
        let until = Instant::now() + WAIT_MAX;
        // Only this step may be repeated: it begins a new session each time.
        let answer = loop {
            match self.exchange(OPEN, &request) {
                Err(LoginFailure::Late) if Instant::now() < until => {}
                Err(LoginFailure::Late) => return Err(CommandError::silent().into()),
                answer => break answer?,
            }
        };
        if status(&answer)? != 0 {
            return Err(LoginFailure::OtherSuite);
        }
        let suite = match [16, 24, 32].map(|at| answer.get(at).map(|algorithm| algorithm & 0x3f)) {
            // This response is not authenticated, so it must not downgrade the session to one without authentication or
            // encryption.
            [Some(a), Some(b), Some(c)] => SUITES.iter().find(|suite| suite.algorithms() == [a, b, c]),
            _ => Some(offer),
        };
        Ok((part(&answer, 8)?, suite.ok_or(LoginFailure::OtherSuite)?))
    }

    fn send(&mut self, kind: u8, payload: &[u8]) {
        *self.tag = self.tag.wrapping_add(1);
        self.link.send_in_clear(kind, &[&[*self.tag], payload].concat());
    }

    /// Sends a message once, and waits for its response.
    fn exchange(&mut self, kind: u8, payload: &[u8]) -> Result<Vec<u8>, LoginFailure> {
        let began = Instant::now();
        self.send(kind, payload);
        loop {
            let answer = self.link.receive_in_clear(kind + 1, began + self.wait).ok_or(LoginFailure::Late)?;
            // Only the first step is sent twice from one port. Not all BMCs repeat the tag.
            if kind != OPEN || answer.first().is_some_and(|tag| [*self.tag, 0].contains(tag)) {
                self.delay = self.delay.min(began.elapsed());
                return Ok(answer);
            }
            // This responds to an earlier offer, so the BMC is reachable but slow.
            self.wait = WAIT_MAX;
        }
    }
}

/// Returns the status code of a response. Codes that mean the same in every step are returned as errors.
fn status(answer: &[u8]) -> Result<u8, LoginFailure> {
    match answer.get(1) {
        Some(status) if NO_ROOM.contains(status) => Err(LoginFailure::Full),
        Some(status) if NO_SUCH_SESSION.contains(status) => Err(LoginFailure::Late),
        Some(status) if LEVEL_REFUSED.contains(status) => Err(LoginFailure::OtherLevel),
        Some(status) => Ok(*status),
        None => Err(CommandError::cut_short().into()),
    }
}

/// Returns a part of a response that has a fixed length.
fn part<const N: usize>(answer: &[u8], at: usize) -> Result<[u8; N], CommandError> {
    answer.get(at..at + N).and_then(|part| part.try_into().ok()).ok_or_else(CommandError::cut_short)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_text_or_hexadecimal() {
        assert_eq!(read_key("abc"), Ok(Some(b"abc".to_vec())));
        assert_eq!(read_key("0x00aB"), Ok(Some(vec![0, 0xab])));
        assert_eq!(read_key("0x0000"), Ok(None));
        for wrong in ["0xabc", "0xzz", "more than twenty bytes"] {
            assert!(read_key(wrong).is_err_and(|error| !error.to_string().contains(wrong)), "{wrong}");
        }
    }

    #[test]
    fn each_family_of_addresses_is_tried_once() {
        let [a, b, c] = ["[::1]:1", "127.0.0.1:1", "127.0.0.2:1"].map(|text| text.parse().expect("an address"));
        assert_eq!(one_of_each_family([a, b, c].into_iter()), [b, a]);
        assert_eq!(one_of_each_family([a].into_iter()), [a]);
    }
}
