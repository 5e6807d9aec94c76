//! `bmc password`: changes a BMC password so that the BMC always has one of two stored passwords.
//!
//! The caller owns the storage. Each step is one line of JSON on standard output, answered by one line on standard
//! input:
//!
//! | step | the caller | its response |
//! |---|---|---|
//! | `load` | reads the stored passwords | `password`, and `pending` and `requested` if they are set |
//! | `store` | durably stores `password` as the pending one, before the BMC gets it | `{}` |
//! | `commit` | makes `password` the current one, after a login with it, and removes the pending one | `{}` |
//! | `discard` | removes the pending password, which the BMC has refused | `{}` |
//!
//! A response with `error` ends the change. If it is interrupted after `store`, the next run completes it.

use std::io::Write as _;

use serde_json::{Value, json};

use crate::{Access, Answer, CommandError, Protocol, ipmi, redfish, usage};

/// The length of a new password, unless the BMC's limits exclude it. Every IPMI implementation can store it.
const LENGTH: usize = 16;
/// The range that a BMC's stated limits must allow.
const LENGTH_MIN: usize = 8;
const LENGTH_MAX: usize = 128;
/// Password policies ask for one character of each class. These need no quoting, and do not look alike.
const CLASSES: [&str; 4] = ["abcdefghijkmnopqrstuvwxyz", "ABCDEFGHJKLMNPQRSTUVWXYZ", "23456789", "-+"];
/// How often the new password is tried. Some BMCs need a few seconds to apply it.
const VERIFY_TRIES: u32 = 3;

/// The password lengths that a BMC says it accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LengthLimits {
    pub(crate) min: Option<usize>,
    pub(crate) max: Option<usize>,
}

/// The requested password change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change<'a> {
    /// Set a random password, or complete an interrupted change.
    Random,
    /// Only complete an interrupted change.
    Finish,
    /// Set the requested password for this user.
    Requested(&'a str),
}

impl<'a> Change<'a> {
    pub(crate) fn parse(words: &[&'a str]) -> Result<Self, CommandError> {
        match words {
            [] => Ok(Self::Random),
            ["finish"] => Ok(Self::Finish),
            ["set", user] => Ok(Self::Requested(user)),
            _ => Err(usage(&format!("unknown command: bmc password {}", words.join(" ")))),
        }
    }
}

/// Sends a step to the caller, and returns its response.
pub(crate) type Storage<'a> = &'a mut dyn FnMut(Value) -> Result<Value, CommandError>;

/// The [`Storage`] on standard input and output.
pub(crate) fn ask_caller(step: Value) -> Result<Value, CommandError> {
    let mut line = String::new();
    let _ = writeln!(std::io::stdout(), "{step}").and_then(|()| std::io::stdin().read_line(&mut line));
    let response: Value = serde_json::from_str(&line).map_err(|_| {
        CommandError::Usage(
            "this command cannot be run directly, because it does not store its change; use collective bmcpassword or \
            collective bmcnetwork"
                .to_owned(),
        )
    })?;
    match response["error"].as_str() {
        Some(error) => Err(CommandError::Refused(error.to_owned())),
        None => Ok(response),
    }
}

/// Changes the password.
pub(crate) fn change(access: &Access, change: Change<'_>, storage: Storage<'_>) -> Result<Answer, CommandError> {
    let stored = storage(json!({ "step": "load" }))?;
    let field = |name: &str| stored[name].as_str().map(str::to_owned);
    let old = Access { password: field("password").unwrap_or_default(), next_password: None, ..access.clone() };
    match (change, field("pending")) {
        (Change::Finish, None) => drop(storage(json!({ "step": "discard" }))?),
        (Change::Random, None) => {
            let new = generate(log_in(&old)?)?;
            old.report_login();
            replace(&old, &new, false, storage)?;
        }
        (Change::Random | Change::Finish, Some(pending)) => resume(&old, &pending, storage)?,
        (Change::Requested(_), Some(_)) => {
            return Err(CommandError::Refused(
                "an earlier change is pending; complete it with: collective bmcpassword NODE".to_owned(),
            ));
        }
        (Change::Requested(user), None) => {
            let new =
                field("requested").ok_or_else(|| CommandError::Usage("no new password was specified".to_owned()))?;
            log_in(&old)?;
            old.report_login();
            if user == old.user { replace(&old, &new, false, storage)? } else { set(&old, user, &new)? }
        }
    }
    Ok((String::new(), 0))
}

/// Completes a change that was interrupted before or after the BMC got the password.
fn resume(old: &Access, pending: &str, storage: Storage<'_>) -> Result<(), CommandError> {
    if let Some(actual) = accepted_form(old, pending)? {
        return commit(pending, actual, storage);
    }
    log_in(old)?;
    old.report_login();
    replace(old, pending, true, storage)
}

fn replace(old: &Access, new: &str, is_resumed: bool, storage: Storage<'_>) -> Result<(), CommandError> {
    storage(json!({ "step": "store", "password": new }))?;
    // Only a login shows which password the BMC has: its response may be lost, or an error although the change was
    // made.
    if let Err(reason @ (CommandError::Refused(_) | CommandError::PasswordExpired)) = set(old, &old.user, new) {
        if is_resumed {
            // The BMC may be refusing because it is still applying the interrupted attempt.
            std::thread::sleep(old.timeouts.recovery);
        }
        if accepts(old, &old.password).map_err(still_pending)? {
            storage(json!({ "step": "discard" }))?;
            return Err(CommandError::Refused(format!("{reason}; the password is unchanged")));
        }
    }
    for attempt in 1..=VERIFY_TRIES {
        if let Some(actual) = accepted_form(old, new).map_err(still_pending)? {
            return commit(new, actual, storage);
        }
        // A successful login resets the BMC's count of failed ones. If it fails too, another round could lock the
        // account.
        let has_old = accepts(old, &old.password).map_err(still_pending)?;
        if attempt == VERIFY_TRIES || !has_old && attempt > 1 {
            break;
        }
        std::thread::sleep(old.timeouts.recovery / 2);
    }
    Err(still_pending(CommandError::Refused("the BMC does not accept the new password yet".to_owned())))
}

/// Stores `actual` as the current password. It differs from `wanted` if the BMC has truncated it.
fn commit(wanted: &str, actual: &str, storage: Storage<'_>) -> Result<(), CommandError> {
    storage(json!({ "step": "commit", "password": actual }))?;
    if actual == wanted {
        return Ok(());
    }
    Err(CommandError::Refused(format!(
        "the BMC kept only the first {} bytes of the password; these are stored",
        actual.len()
    )))
}

/// Returns the form of a new password that the BMC accepts, if any. Some cut an IPMI password to 16 bytes without an
/// error.
fn accepted_form<'p>(access: &Access, password: &'p str) -> Result<Option<&'p str>, CommandError> {
    if accepts(access, password)? {
        return Ok(Some(password));
    }
    match password.get(..LENGTH) {
        Some(short) if access.method == Protocol::Ipmi && short != password && accepts(access, short)? => {
            Ok(Some(short))
        }
        _ => Ok(None),
    }
}

fn still_pending(error: CommandError) -> CommandError {
    CommandError::Refused(format!("{error}; both passwords are kept, and the change will be completed automatically"))
}

/// Logs in, and returns the BMC's limits.
fn log_in(access: &Access) -> Result<LengthLimits, CommandError> {
    match access.method {
        Protocol::Redfish => redfish::accounts::log_in(access),
        Protocol::Ipmi => ipmi::Session::open(access, access.port).map(|_| LengthLimits::default()),
    }
}

fn accepts(access: &Access, password: &str) -> Result<bool, CommandError> {
    match log_in(&Access { password: password.to_owned(), ..access.clone() }) {
        Err(CommandError::Login) => Ok(false),
        result => result.map(|_| true),
    }
}

fn set(access: &Access, user: &str, password: &str) -> Result<(), CommandError> {
    match access.method {
        Protocol::Redfish => {
            // As the next password, it is masked in the BMC's error messages.
            let access = Access { next_password: Some(password.to_owned()), ..access.clone() };
            redfish::accounts::set_password(&access, user, password)
        }
        Protocol::Ipmi => ipmi::users::set_password(access, user, password),
    }
}

/// Returns a random password that the usual policies accept.
fn generate(limits: LengthLimits) -> Result<String, CommandError> {
    // Some BMCs report 0 for no limit.
    let max = limits.max.filter(|max| *max > 0).unwrap_or(usize::MAX);
    let length = LENGTH.max(limits.min.unwrap_or(0)).min(max);
    if !(LENGTH_MIN..=LENGTH_MAX).contains(&length) {
        let range = format!("{LENGTH_MIN} to {LENGTH_MAX}");
        return Err(CommandError::Refused(format!("the BMC requires a password of {length} characters, not {range}")));
    }
    let alphabet = CLASSES.concat().into_bytes();
    loop {
        let mut password: Vec<u8> = Vec::new();
        while password.len() < length {
            let [byte] = ipmi::random()?;
            // Policies forbid repeats and sequences such as "abc".
            if let Some(&next) = alphabet.get(usize::from(byte % 64))
                && password.last().map_or(next.is_ascii_alphabetic(), |last| last.abs_diff(next) > 1)
            {
                password.push(next);
            }
        }
        if CLASSES.iter().all(|class| class.bytes().any(|byte| password.contains(&byte))) {
            return Ok(password.into_iter().map(char::from).collect());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_password_fits_the_limits_and_has_every_class() {
        for (min, max, length) in
            [(None, None, 16), (Some(8), Some(12), 12), (Some(24), Some(40), 24), (None, Some(0), 16)]
        {
            let password = generate(LengthLimits { min, max }).expect("a usable range");
            assert_eq!(password.len(), length);
            assert!(CLASSES.iter().all(|class| password.contains(|letter| class.contains(letter))), "{password}");
        }
        assert!(generate(LengthLimits { min: None, max: Some(3) }).is_err());
        assert!(generate(LengthLimits { min: Some(1 << 30), max: None }).is_err());
    }
}
