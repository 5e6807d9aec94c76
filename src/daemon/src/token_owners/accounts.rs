//! Compares an account with what was found before, and tells a removal from a directory that does not answer.
//!
//! The C library reports many failures of a directory as "not found", and leaves its groups out of a user's list
//! without any error. The other groups that the user had from that directory show whether it still answers.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{Grantee, TokenOwner};
use collective_client::people::{Account, group_name, id_of};
use nix::errno::Errno;
use nix::unistd::{Uid, User};
use serde::{Deserialize, Serialize};

/// An account that this member has found at least once.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct KnownAccount {
    uid: u32,
    /// Whether it was in /etc/passwd.
    is_local: bool,
    /// The IDs of its groups that are not in /etc/group, except a personal one, which is removed with the account.
    directory_groups: BTreeSet<u32>,
    /// The ID of each group with rights that it has ever been in.
    groups: BTreeMap<String, u32>,
    was_administrator: bool,
    pub(super) state: TokenOwner,
}

/// The input of a lookup.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Question {
    /// The name of the user, or the ID if it had none.
    pub(super) user: String,
    pub(super) known: Option<KnownAccount>,
    /// The groups that have rights.
    pub(super) groups: BTreeSet<String>,
    /// The ID of the administrators' group.
    pub(super) administrators: u32,
}

impl Question {
    /// Looks the account up, which may block for long. Returns `None` if the answer is not reliable, or if the account
    /// has never been found.
    pub(super) fn answer(&self) -> Option<KnownAccount> {
        let local_users = local_ids("/etc/passwd")?;
        let local_groups = local_ids("/etc/group")?;
        let found = match self.user.parse() {
            Ok(uid) => User::from_uid(Uid::from_raw(uid)),
            Err(_) => User::from_name(&self.user),
        };

        let was_local = self.known.as_ref().is_some_and(|known| known.is_local);
        let uid = match found {
            Ok(user) => user.map(|user| user.uid.as_raw()),
            // A stopped SSSD reports this for every name that the files lack, but it never had a local account.
            Err(Errno::ENOENT) if was_local => None,
            Err(_) => return None,
        };
        let Some(uid) = uid else {
            let known = self.known.as_ref()?;
            return (was_local || known.has_live_directory(&BTreeSet::new())).then(|| known.removed());
        };
        if let Some(known) = &self.known
            && known.uid != uid
        {
            return Some(known.removed());
        }

        // The list is empty if this second lookup of the user fails.
        let gids = Account::without_group_names(uid, None).ok().filter(|account| !account.gids.is_empty())?.gids;
        let is_local = local_users.contains(&uid);
        // An account from the directory is itself proof that the directory answers.
        if is_local && self.known.as_ref().is_some_and(|known| !known.has_live_directory(&gids)) {
            return None;
        }

        let mut account = KnownAccount { uid, is_local, ..self.known.clone().unwrap_or_default() };
        account.directory_groups = gids.difference(&local_groups).copied().filter(|gid| *gid != uid).collect();
        self.update_groups(&mut account, &gids);
        Some(account)
    }

    fn update_groups(&self, account: &mut KnownAccount, gids: &BTreeSet<u32>) {
        let mut state = TokenOwner::default();
        let names: BTreeSet<_> = self.groups.iter().chain(account.groups.keys()).cloned().collect();
        for name in names {
            // The lookup of a group may fail although the user is still in it.
            let gid = id_of(&Grantee::Group(name.clone())).or_else(|| account.groups.get(&name).copied());
            if let Some(gid) = gid.filter(|gid| gids.contains(gid)) {
                account.groups.insert(name.clone(), gid);
                state.groups.insert(name);
            } else if account.groups.contains_key(&name) {
                state.former_groups.insert(name);
            }
        }

        let is_administrator = gids.contains(&self.administrators);
        account.was_administrator |= is_administrator;
        state.is_former_administrator = account.was_administrator && !is_administrator;
        account.state = state;
    }
}

impl KnownAccount {
    /// Returns whether the directory still knows one of the groups that the account had from it, or there were none.
    /// `gids` are its present groups.
    fn has_live_directory(&self, gids: &BTreeSet<u32>) -> bool {
        self.directory_groups.is_empty()
            || !self.directory_groups.is_disjoint(gids)
            || self.directory_groups.iter().any(|gid| group_name(*gid).is_some())
    }

    fn removed(&self) -> Self {
        let state =
            TokenOwner { is_removed: true, is_former_administrator: self.was_administrator, ..TokenOwner::default() };
        Self { state, ..self.clone() }
    }
}

/// Returns the IDs in /etc/passwd or /etc/group; none if the file is unreadable or is being rewritten.
fn local_ids(path: &str) -> Option<BTreeSet<u32>> {
    let bytes = std::fs::read(path).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    let ids: BTreeSet<u32> = text.lines().filter_map(|line| line.split(':').nth(2)?.parse().ok()).collect();
    ids.contains(&0).then_some(ids)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ID of no user or group.
    const UNUSED: u32 = 64_123;

    fn answer(user: &str, known: Option<KnownAccount>) -> Option<TokenOwner> {
        let question =
            Question { user: user.to_owned(), known, groups: ["0".to_owned()].into(), administrators: UNUSED };
        question.answer().map(|account| account.state)
    }

    #[test]
    fn an_account_counts_as_removed_only_if_it_was_found_before_and_its_directory_answers() {
        let from_directory =
            |gid| Some(KnownAccount { uid: UNUSED, directory_groups: [gid].into(), ..KnownAccount::default() });
        assert_eq!(answer("no-such-user", None), None);
        assert_eq!(answer("no-such-user", from_directory(UNUSED)), None);
        assert!(answer("no-such-user", from_directory(0)).is_some_and(|state| state.is_removed));
        assert!(answer("root", from_directory(0)).is_some_and(|state| state.is_removed), "it has another ID");
    }

    #[test]
    fn a_local_account_keeps_the_groups_of_a_directory_that_does_not_answer() {
        let groups = BTreeMap::from([("no-such-group".to_owned(), UNUSED)]);
        let local = KnownAccount { is_local: true, groups, was_administrator: true, ..KnownAccount::default() };
        assert_eq!(answer("root", Some(KnownAccount { directory_groups: [UNUSED].into(), ..local.clone() })), None);

        let state = answer("root", Some(local)).expect("the files are readable");
        assert!(state.groups.contains("0") && state.former_groups.contains("no-such-group"), "{state:?}");
        assert!(state.is_former_administrator && !state.is_removed, "{state:?}");
    }
}
