//! Serializes HTTP requests, checks that links stay on the same BMC, and extracts messages from error responses.

use data_encoding::BASE64;
use serde_json::Value;

use super::document::Fields as _;
use super::http::Answer;
use crate::{Access, CommandError, printable};

pub(super) const SESSIONS: &str = "/redfish/v1/SessionService/Sessions";
/// The maximum length of a quoted error message from the service.
const REASON_CHARS_MAX: usize = 200;

/// A request to one path.
#[derive(Clone, Copy)]
pub(super) struct Call<'a> {
    pub(super) method: &'a str,
    pub(super) body: Option<&'a Value>,
    /// The ETag for `If-Match`. Without one, the change is unconditional.
    pub(super) version: Option<&'a str>,
    /// Whether it is sent without credentials.
    pub(super) is_anonymous: bool,
}

impl Call<'_> {
    /// A GET request.
    pub(super) const GET: Self = Self { method: "GET", body: None, version: None, is_anonymous: false };
    /// A DELETE request.
    pub(super) const DELETE: Self = Self { method: "DELETE", ..Self::GET };

    /// Returns the request, with the token of a session or else with the password.
    pub(super) fn written(self, access: &Access, token: Option<&str>, path: &str) -> String {
        let (method, host) = (self.method, host(access));
        let port = if access.port == 443 { String::new() } else { format!(":{}", access.port) };
        let mut head = format!("{method} {path} HTTP/1.1\r\nHost: {host}{port}\r\nAccept: application/json\r\n");
        // Without `identity`, a service may compress as it likes.
        head += "Accept-Encoding: identity\r\nOData-Version: 4.0\r\nUser-Agent: collective\r\n";
        head += &match token {
            Some(token) => format!("X-Auth-Token: {token}\r\n"),
            None if self.is_anonymous => String::new(),
            None => format!("Authorization: Basic {}\r\n", basic(access)),
        };
        // The version comes from the BMC.
        if let Some(version) = self.version.filter(|version| !version.contains(char::is_control)) {
            head += &format!("If-Match: {version}\r\n");
        }
        let body = self.body.map(Value::to_string);
        if let Some(body) = &body {
            head += &format!("Content-Type: application/json\r\nContent-Length: {}\r\n", body.len());
        }
        head + "\r\n" + &body.unwrap_or_default()
    }
}

fn basic(access: &Access) -> String {
    BASE64.encode(format!("{}:{}", access.user, access.password).as_bytes())
}

/// Returns the address as it is written in links.
fn host(access: &Access) -> String {
    if access.host.contains(':') { format!("[{}]", access.host) } else { access.host.clone() }
}

/// Returns the path of a link on this BMC. A link to another machine would leak the password to it.
pub(super) fn local(access: &Access, link: &str) -> Result<String, CommandError> {
    let host = host(access);
    let own = [format!("https://{host}"), format!("https://{host}:{}", access.port)];
    let path = own.iter().find_map(|own| {
        let (start, path) = link.split_at_checked(own.len())?;
        (start.eq_ignore_ascii_case(own) && path.starts_with('/')).then_some(path)
    });
    // Some services have spaces in the names of their parts, and do not encode them.
    let path = path.unwrap_or(link).split('#').next().unwrap_or_default().replace(' ', "%20");
    if path.starts_with('/') && !path.starts_with("//") && path.bytes().all(|byte| byte.is_ascii_graphic()) {
        Ok(path)
    } else {
        Err(CommandError::Refused("the BMC returned a link that is not a valid path on this BMC".to_owned()))
    }
}

/// Returns why the service rejected a request, with its own message if there is one.
pub(super) fn reason(access: &Access, answer: &Answer) -> String {
    match (error_message(access, answer), answer.status) {
        (Some(words), 403) => format!("the BMC user has insufficient privileges: {words}"),
        (None, 403) => "the BMC user has insufficient privileges".to_owned(),
        (Some(words), _) => format!("the BMC rejected the request: {words}"),
        (None, status) => format!("the BMC rejected the request with HTTP status {status}"),
    }
}

/// Returns the message of an error or a failed task. Some services give only the name of a message.
pub(super) fn error_message(access: &Access, answer: &Answer) -> Option<String> {
    error_message_in(access, &serde_json::from_slice(&answer.body).ok()?)
}

/// Like [`error_message`], for a document.
pub(super) fn error_message_in(access: &Access, json: &Value) -> Option<String> {
    let lists = ["/error/@Message.ExtendedInfo", "/@Message.ExtendedInfo"].map(|place| json.list(place));
    // The last message of a task has its result.
    let mut messages: Vec<_> = lists.into_iter().flatten().chain(json.list("/Messages").iter().rev()).collect();
    messages.sort_by_key(|message| message.text("/Severity").or(message.text("/MessageSeverity")) == Some("OK"));
    let field = |place: &str| messages.iter().find_map(|message| message.text(place));
    let general = json.text("/error/message").or(json.text("/Message")).or(json.text("/Oem/Dell/Message"));
    let telling = general.filter(|text| !text.contains("ExtendedInfo"));
    let mut text = field("/Message").or(telling).or_else(|| field("/MessageId")).or(general)?.to_owned();
    // Some services echo the request in their error messages.
    let next = access.next_password.as_deref().unwrap_or_default();
    for secret in [access.password.as_str(), &basic(access), next].into_iter().filter(|secret| !secret.is_empty()) {
        text = printable(&text.replace(secret, "********")).replace(secret, "********");
    }
    Some(text.chars().take(REASON_CHARS_MAX).collect())
}

/// Returns whether the password is right, but must be changed before anything else. The second message is Dell's.
pub(super) fn demands_new_password(answer: &Answer) -> bool {
    mentions(answer, "PasswordChangeRequired") || mentions(answer, "SWC1908")
}

/// Where an iDRAC takes the new password of its factory account.
pub(super) const DELL_ATTRIBUTES: &str =
    "/redfish/v1/Managers/iDRAC.Embedded.1/Oem/Dell/DellAttributes/iDRAC.Embedded.1";

/// Returns the path at which the password must be changed, after such an error.
pub(super) fn account_in(answer: &Answer) -> Option<String> {
    let json: Value = serde_json::from_slice(&answer.body).ok()?;
    let lists = ["/error/@Message.ExtendedInfo", "/@Message.ExtendedInfo"].map(|place| json.list(place));
    let mut arguments = lists.into_iter().flatten().flat_map(|message| message.texts("/MessageArgs"));
    let named = arguments.find(|argument| argument.contains("/Accounts/"));
    named.or_else(|| mentions(answer, "SWC1908").then(|| DELL_ATTRIBUTES.to_owned()))
}

/// Returns whether a response contains a message ID.
pub(super) fn mentions(answer: &Answer, name: &str) -> bool {
    answer.body.windows(name.len()).any(|window| window == name.as_bytes())
}
