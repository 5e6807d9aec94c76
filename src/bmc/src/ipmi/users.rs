//! User accounts (IPMI 2.0, sections 22.27 to 22.30): finds a user by name and sets the password.

use super::Session;
use super::message::{APP, THIS_CHANNEL, reason};
use crate::{Access, CommandError, printable};

const GET_USER_ACCESS: u8 = 0x44;
const GET_USER_NAME: u8 = 0x46;
const SET_USER_PASSWORD: u8 = 0x47;
/// The operation of Set User Password that stores a password, and the flag for its 20-byte form.
const SET: u8 = 0x02;
const LONG_FORM: u8 = 0x80;

pub(crate) fn set_password(access: &Access, user: &str, password: &str) -> Result<(), CommandError> {
    if password.len() > 20 {
        return Err(CommandError::Refused("an IPMI password has at most 20 bytes".to_owned()));
    }
    // The 16-byte form also works with IPMI 1.5 clients, but some BMCs keep the last bytes of a longer password behind
    // it.
    let is_short = password.len() <= 16 && user == access.user && access.password.len() <= 16;
    let (form, size) = if is_short { (0, 16) } else { (LONG_FORM, 20) };
    let session = &mut Session::open(access, access.port)?;
    let mut data = vec![find(session, user)? | form, SET];
    data.extend(password.bytes());
    data.resize(2 + size, 0);
    match session.ask(APP, SET_USER_PASSWORD, &data)?.status {
        0 => Ok(()),
        status => Err(CommandError::Refused(format!("the new password was rejected: {}", reason(status)))),
    }
}

/// Returns the ID of a user.
fn find(session: &mut Session, user: &str) -> Result<u8, CommandError> {
    let access = session.call(APP, GET_USER_ACCESS, &[THIS_CHANNEL, 1])?;
    let count = access.first().ok_or_else(CommandError::cut_short)? & 0x3f;
    for id in 1..=count {
        // Many BMCs answer with an error for an unused ID.
        let reply = session.ask(APP, GET_USER_NAME, &[id])?;
        if reply.good().and_then(|name| name.split(|byte| *byte == 0).next()) == Some(user.as_bytes()) {
            return Ok(id);
        }
    }
    Err(CommandError::Refused(format!("the BMC has no local user {}", printable(user))))
}
