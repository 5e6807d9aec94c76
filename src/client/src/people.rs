//! Looks up users and their groups in the system's user database. Each lookup blocks, and may query a directory server.

use std::collections::BTreeSet;
use std::ffi::CString;

use collective_api::Person;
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
    /// Looks up the user of a process, which has the group `gid`.
    ///
    /// # Errors
    /// When the system cannot tell.
    pub fn of_process(uid: u32, gid: Option<u32>) -> nix::Result<Self> {
        let user = User::from_uid(Uid::from_raw(uid))?;
        let mut gids = BTreeSet::from_iter(gid);
        if let Some(user) = &user {
            let name = CString::new(user.name.as_str()).map_err(|_| nix::Error::EINVAL)?;
            gids.extend(getgrouplist(&name, user.gid)?.into_iter().map(Gid::as_raw));
        }
        let name_of =
            |gid: &u32| Ok(Group::from_gid(Gid::from_raw(*gid))?.map_or_else(|| gid.to_string(), |it| it.name));
        let groups = gids.iter().map(name_of).collect::<nix::Result<_>>()?;
        Ok(Self { uid, gids, person: Person { user: user.map_or_else(|| uid.to_string(), |user| user.name), groups } })
    }

    /// Looks up a user by name; none if there is no such user.
    ///
    /// # Errors
    /// When the system cannot tell.
    pub fn named(name: &str) -> nix::Result<Option<Self>> {
        User::from_name(name)?.map(|user| Self::of_process(user.uid.as_raw(), None)).transpose()
    }
}
