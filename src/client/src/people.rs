//! Looks up users and their groups in the system's user database. Each lookup blocks, and may query a directory server.
//!
//! A directory accepts many spellings of one name, so users and groups are compared by their IDs.

use std::collections::BTreeSet;
use std::ffi::CString;
use std::process::{Command, Stdio};

use collective_api::{Grantee, Person};
use nix::errno::Errno;
use nix::unistd::{Gid, Group, Uid, User, getgrouplist};

/// A user with the IDs by which the system decides who may open a file.
#[derive(Clone, Debug)]
pub struct Account {
    /// The ID of the user.
    pub uid: u32,
    /// The IDs of the user's groups.
    pub gids: BTreeSet<u32>,
    /// The names. An ID stands in where there is none.
    pub person: Person,
}

impl Account {
    /// Looks up the user of a process, which has the group `gid`, and the names of all their groups.
    ///
    /// # Errors
    /// Fails if the user or group database cannot be read.
    pub fn of_process(uid: u32, gid: Option<u32>) -> nix::Result<Self> {
        let mut account = Self::without_group_names(uid, gid)?;
        account.person.groups =
            account.gids.iter().map(|gid| group_name(*gid).unwrap_or_else(|| gid.to_string())).collect();
        Ok(account)
    }

    /// Looks up the user of a process and the IDs of their groups. A directory sends all members of a group with its
    /// name, so this is much faster than [`Self::of_process`].
    ///
    /// # Errors
    /// Fails if the user or group database cannot be read.
    pub fn without_group_names(uid: u32, gid: Option<u32>) -> nix::Result<Self> {
        let user = if_found(User::from_uid(Uid::from_raw(uid)))?;
        let mut gids = BTreeSet::from_iter(gid);
        if let Some(user) = &user {
            let name = CString::new(user.name.as_str()).map_err(|_| Errno::EINVAL)?;
            gids.extend(getgrouplist(&name, user.gid)?.into_iter().map(Gid::as_raw));
        }
        let user = user.map_or_else(|| uid.to_string(), |user| user.name);
        Ok(Self { uid, gids, person: Person { user, ..Person::default() } })
    }

    /// Looks up a user by name; none if there is no such user.
    ///
    /// # Errors
    /// Fails if the user or group database cannot be read.
    pub fn named(name: &str) -> nix::Result<Option<Self>> {
        if_found(User::from_name(name))?.map(|user| Self::of_process(user.uid.as_raw(), None)).transpose()
    }

    /// Returns the person, with the name of each grantee that resolves to their user ID or one of their group IDs.
    pub fn among(&self, grantees: &BTreeSet<Grantee>) -> Person {
        let mut person = self.person.clone();
        for grantee in grantees.iter().filter(|grantee| !grantee.means(&self.person)) {
            match (grantee, id_of(grantee)) {
                (Grantee::User(name), Some(uid)) if uid == self.uid => person.aliases.push(name.clone()),
                (Grantee::Group(name), Some(gid)) if self.gids.contains(&gid) => person.groups.push(name.clone()),
                _ => {}
            }
        }
        person
    }
}

/// Returns the ID of a user or group; none if it cannot be resolved. A number that is not a name is an ID.
pub fn id_of(grantee: &Grantee) -> Option<u32> {
    match grantee {
        Grantee::User(name) => match User::from_name(name) {
            Ok(Some(user)) => Some(user.uid.as_raw()),
            _ => name.parse().ok(),
        },
        Grantee::Group(name) => group(Group::from_name(name), name).map(|(_, gid)| gid).or_else(|| name.parse().ok()),
    }
}

/// Returns the name of a group, if it has one.
pub fn group_name(gid: u32) -> Option<String> {
    group(Group::from_gid(Gid::from_raw(gid)), &gid.to_string()).map(|(name, _)| name)
}

/// Returns the name, or else the ID, of the user who opened the login session of a process. The kernel keeps it across
/// `sudo`, `su` and `doas`. None for a process outside any session, such as a system service.
pub fn login_user(pid: u32) -> Option<String> {
    const UNSET: u32 = u32::MAX;
    let uid = std::fs::read_to_string(format!("/proc/{pid}/loginuid")).ok()?.trim().parse().ok()?;
    if uid == UNSET {
        return None;
    }
    Some(User::from_uid(Uid::from_raw(uid)).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name))
}

/// Treats the errors that getpwnam(3) lists for "not found" as such. A stopped SSSD reports `ENOENT`.
fn if_found(result: nix::Result<Option<User>>) -> nix::Result<Option<User>> {
    match result {
        Err(Errno::ENOENT | Errno::ESRCH) => Ok(None),
        other => other,
    }
}

/// Returns the name and ID from the lookup of a group by `key`. `nix` fails if the member list exceeds 1 MiB, so such a
/// group is looked up with getent(1).
fn group(result: nix::Result<Option<Group>>, key: &str) -> Option<(String, u32)> {
    if result != Err(Errno::ERANGE) {
        return result.ok().flatten().map(|group| (group.name, group.gid.as_raw()));
    }
    let entry = Command::new("getent").args(["group", "--", key]).stdin(Stdio::null()).output().ok()?.stdout;
    let mut fields = entry.split(|byte| *byte == b':').map(String::from_utf8_lossy);
    Some((fields.next()?.into_owned(), fields.nth(1)?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grantees_are_matched_by_id() {
        let root = Account::without_group_names(0, Some(64_123)).expect("root exists");
        let grantees = ["user:0", "user:root", "user:1", "root", "64123", "64124", "no-such-group"];
        let person = root.among(&grantees.map(|name| name.parse().expect("a grantee")).into());
        assert_eq!(person.aliases, ["0"]);
        assert_eq!(person.groups, ["64123", "root"]);
    }

    #[test]
    fn a_group_that_is_too_large_for_the_buffer_is_still_found() {
        assert_eq!(group(Err(Errno::ERANGE), "0"), Some(("root".to_owned(), 0)));
        assert_eq!(group(Err(Errno::ERANGE), "no-such-group"), None);
    }
}
