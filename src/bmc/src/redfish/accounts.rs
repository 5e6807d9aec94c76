//! The `AccountService`: its password limits, and setting the password of a `ManagerAccount`.

use serde_json::{Value, json};

use super::document::Fields as _;
use super::first_error;
use super::service::{ROOT, Reply, Resource, Service};
use super::tree::Tree;
use super::wire::DELL_ATTRIBUTES;
use crate::password::LengthLimits;
use crate::{Access, CommandError, printable};

const ACCOUNT_SERVICE: &str = "/redfish/v1/AccountService";

/// Logs in, and returns the limits. A factory password that must be changed first counts as a login.
pub(crate) fn log_in(access: &Access) -> Result<LengthLimits, CommandError> {
    let mut service = Service::connect(access)?;
    let accounts = match account_service(&mut service) {
        Err(_) if service.expired_account.is_some() => return Ok(LengthLimits::default()),
        accounts => accounts?,
    };
    let length = |place| accounts.number(place).map(|length| length as usize);
    Ok(LengthLimits { min: length("/MinPasswordLength"), max: length("/MaxPasswordLength") })
}

pub(crate) fn set_password(access: &Access, user: &str, password: &str) -> Result<(), CommandError> {
    let mut service = Service::connect(access)?;
    let account = match (find_account(&mut service, user), service.expired_account.clone()) {
        // Until its password is changed, only the error message names the account, and it may be unreadable.
        (Err(_), Some(path)) if user == access.user => {
            service.find(&path).ok().flatten().unwrap_or_else(|| Resource::unread(&path))
        }
        (account, _) => account?,
    };
    let change = match account.document().path {
        DELL_ATTRIBUTES => json!({ "Attributes": { "Users.2.Password": password } }),
        _ => json!({ "Password": password }),
    };
    let reply = service.patch(&account, &change)?;
    if matches!(reply, Reply::Refused { status: 500.., .. }) {
        // After an internal error, the change may still take effect.
        std::thread::sleep(access.timeouts.recovery);
    }
    reply.done()
}

fn account_service(service: &mut Service<'_>) -> Result<Resource, CommandError> {
    if let Some(found) = service.find(ACCOUNT_SERVICE)? {
        return Ok(found);
    }
    let root = service.find(ROOT)?;
    match root.as_ref().and_then(|root| root.link("/AccountService")) {
        Some(link) => service.get(link),
        None => Err(CommandError::Refused("the BMC has no Redfish AccountService".to_owned())),
    }
}

fn find_account(service: &mut Service<'_>, user: &str) -> Result<Resource, CommandError> {
    let accounts = account_service(service)?;
    let (path, gaps) = Tree::default().gather(service, |tree| {
        let is_user = |account: &Value| account.text("/UserName") == Some(user);
        tree.members(accounts.link("/Accounts")).into_iter().find(|it| is_user(it)).map(|it| it.path.to_owned())
    });
    let Some(path) = path else {
        first_error(&gaps)?;
        return Err(CommandError::Refused(format!("the BMC has no local user {}", printable(user))));
    };
    // An expanded collection lacks the account's ETag.
    service.get(&path)
}
