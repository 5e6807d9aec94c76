//! Finds the secrets of a backup that cannot be decrypted, so that no command succeeds without them.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::text::fold_for_people;
use collective_api::{Done, ErrorCode, OVERLAY_FILE, OsProfile, PRIVATE_ARCHIVE_FILE, Refusal, SSH_AUTHORITY, call};
use collective_boot::overlay::PrivateArchive;
use collective_db::Entity;
use collective_nodes::schema;
use collective_nodes::secrets::sealed_with;
use collective_types::count::count;

use crate::manifest::Kind;
use crate::restore::Selection;
use crate::{Ask, Backup, CompleteBackup, MANY_TIMEOUT, query};

/// A secret attribute of a node or group.
struct Secret<'a> {
    owner: Entity,
    attribute: &'a str,
    sealed: &'a str,
}

impl Backup {
    fn secrets(&self) -> Vec<Secret<'_>> {
        let nodes = self.values.nodes().cloned().map(Entity::Node);
        let mut secrets = Vec::new();
        for owner in nodes.chain(self.values.groups().cloned().map(Entity::Group)) {
            for (attribute, sealed) in self.values.entity(&owner).into_iter().flatten() {
                // A blank value only masks an inherited one.
                if schema::is_sealed(attribute) && !sealed.is_empty() {
                    secrets.push(Secret { owner: owner.clone(), attribute, sealed });
                }
            }
        }
        secrets
    }

    /// Returns the secrets that the backup's own keys do not open; without keys, those are all.
    fn locked_secrets(&self) -> Vec<Secret<'_>> {
        let mut secrets = self.secrets();
        secrets.retain(|secret| self.keys.read(secret.attribute, secret.sealed).is_none());
        secrets
    }

    /// Returns whether the backup has secrets that only its own collective can restore.
    pub fn lacks_keys(&self) -> bool {
        !self.has_keys && !self.locked_secrets().is_empty()
    }

    /// Returns whether the backup has an SSH certificate authority that only its own collective can restore.
    pub fn lacks_key_of_authority(&self) -> bool {
        !self.has_keys && self.common_value(SSH_AUTHORITY).is_some()
    }

    /// Fails if the backup has keys that do not open all its secrets.
    pub fn check_keys(&self) -> Result<(), Refusal> {
        let locked = self.locked_secrets();
        if !self.has_keys || locked.is_empty() {
            return Ok(());
        }
        let message =
            format!("the backup is damaged: its keys do not open {}: {}", count(locked.len(), "secret"), list(&locked));
        Err(Refusal::new(
            ErrorCode::BadData,
            message,
            "use another backup; if a new one fails too, set these secrets again",
        ))
    }

    /// Fails if a restore has skipped secrets. `noderange` is that of the restore, and `done` is its result.
    pub fn check_restored_secrets(
        &self,
        ask: &mut Ask<'_>,
        noderange: Option<&str>,
        done: &Done,
    ) -> Result<(), Refusal> {
        let Some(report) = &done.import else { return Ok(()) };
        let mut locked = self.locked_secrets();
        locked.retain(|it| sealed_with(it.sealed).is_some_and(|key| report.missing_keys.contains(&key.to_string())));
        if noderange.is_some() && !locked.is_empty() {
            keep_needed(ask, &mut locked, &self.select(noderange)?)?;
        }
        if locked.is_empty() {
            return Ok(());
        }

        let (cause, other) = if self.has_keys {
            ("the keys in the backup are damaged", "another backup")
        } else {
            ("the backup lacks the keys", "a backup that was made with --secrets")
        };
        let message = format!("cannot decrypt {}, because {cause}: {}", count(locked.len(), "secret"), list(&locked));
        let hint = format!("nothing else is affected; restore {other}, or set these secrets with collective attrib");
        Err(Refusal::new(ErrorCode::BadData, message, hint))
    }
}

/// Keeps the secrets that a restore of some nodes needs: their own, and those that their groups lack here.
fn keep_needed(ask: &mut Ask<'_>, secrets: &mut Vec<Secret<'_>>, selection: &Selection) -> Result<(), Refusal> {
    let nodes: BTreeSet<_> = selection.nodes.iter().map(|node| node.name.as_str()).collect();
    let mut present = BTreeSet::new();
    for group in query(ask, call::GroupAttributes { stale: false }, MANY_TIMEOUT)?.nodes {
        let set = group.attributes.into_iter().filter(|(_, found)| found.value.is_some());
        present.extend(set.map(|(attribute, _)| (group.node.clone(), attribute.to_string())));
    }

    secrets.retain(|Secret { owner, attribute, .. }| match owner {
        Entity::Group(group) => {
            selection.groups.contains_key(group.as_str())
                && !present.contains(&(group.to_string(), (*attribute).to_owned()))
        }
        Entity::Node(node) => nodes.contains(node.as_str()),
        Entity::Settings => false,
    });
    Ok(())
}

/// Names secrets by their attributes, as in `secret.snmpcommunity of n[1-4],@rack1`.
fn list(secrets: &[Secret<'_>]) -> String {
    let mut owners: BTreeMap<&str, (Vec<&str>, Vec<String>)> = BTreeMap::new();
    for secret in secrets {
        let (nodes, groups) = owners.entry(secret.attribute).or_default();
        match &secret.owner {
            Entity::Node(node) => nodes.push(node.as_str()),
            Entity::Group(group) => groups.push(format!("@{group}")),
            Entity::Settings => {}
        }
    }

    let mut parts = Vec::new();
    for (attribute, (nodes, mut names)) in owners {
        if !nodes.is_empty() {
            names.insert(0, fold_for_people(nodes));
        }
        parts.push(format!("{attribute} of {}", names.join(",")));
    }
    parts.join("; ")
}

impl CompleteBackup {
    /// Returns the newest version of each profile whose private files a key does not open, with only the files that
    /// hold them.
    fn locked_profiles(&self, backup: &Backup, key: Option<&str>) -> Result<Vec<OsProfile>, Refusal> {
        let mut locked = Vec::new();
        for name in backup.profile_names() {
            let mut profile = backup.profile(name)?;
            // A file that the backup has omitted was reported already.
            profile.files.retain(|_, file| self.directory.path_of(Kind::Boot, file).exists());
            let overlay = self.private_overlay(&profile)?;
            let is_overlay_locked = overlay.is_some_and(|mut it| key.is_none_or(|key| it.unseal(key).is_err()));
            let archive = self.private_archive(&profile)?;
            let is_archive_locked =
                archive.is_some_and(|it| key.and_then(|key| PrivateArchive::unseal(it, key)).is_none());

            profile.files.retain(|name, _| match name.as_str() {
                OVERLAY_FILE => is_overlay_locked,
                PRIVATE_ARCHIVE_FILE => is_archive_locked,
                _ => false,
            });
            if !profile.files.is_empty() {
                locked.push(profile);
            }
        }
        Ok(locked)
    }

    /// Fails if the backup has keys that do not open the private files of each profile's newest version.
    pub fn check_private_files(&self, backup: &Backup) -> Result<(), Refusal> {
        if !backup.has_keys {
            return Ok(());
        }
        let locked = self.locked_profiles(backup, backup.overlay_key().as_deref())?;
        if locked.is_empty() {
            return Ok(());
        }

        let message = format!("the backup is damaged: its keys do not open the private files of {}", names(&locked));
        let hint =
            "use another backup; if a new one fails too, store each of them again with `os overlay` or `os import`";
        Err(Refusal::new(ErrorCode::BadData, message, hint))
    }

    /// Fails if a restore leaves profiles whose private files the collective's own key for overlays does not open.
    pub fn check_restored_private_files(
        &self,
        ask: &mut Ask<'_>,
        backup: &Backup,
        own_key: &str,
    ) -> Result<(), Refusal> {
        let stored = query(ask, call::Profiles, MANY_TIMEOUT)?.profiles;
        let mut locked = self.locked_profiles(backup, Some(own_key))?;
        // A profile that has been stored again since is encrypted with the own key.
        locked.retain(|saved| {
            let present = stored.iter().find(|it| it.name == saved.name);
            present.is_none_or(|present| saved.files.iter().any(|(name, file)| present.files.get(name) == Some(file)))
        });
        if locked.is_empty() {
            return Ok(());
        }

        let message = format!("cannot decrypt the private files of {} with this collective's key", names(&locked));
        let hint = "nothing else is affected; to encrypt each again: collective restore DIR --profile NAME";
        Err(Refusal::new(ErrorCode::BadData, message, hint))
    }
}

fn names(profiles: &[OsProfile]) -> String {
    Vec::from_iter(profiles.iter().map(|profile| profile.name.as_str())).join(", ")
}
