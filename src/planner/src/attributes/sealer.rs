//! Encrypts the secrets of a write with the current data key.

use collective_api::{ErrorCode, Refusal};
use collective_db::internal_keys::DATA_KEY;
use collective_db::{Entity, Put, Values};
use collective_nodes::schema;
use collective_nodes::secrets::{DataKey, KeyId, Keyring, MemberKey, sealed_with};
use collective_types::identity::MemberId;
use zeroize::Zeroizing;

/// Opens and seals secrets with the data keys that are stored for one member.
#[derive(Clone, Copy, Debug)]
pub struct Sealer<'a> {
    pub values: &'a Values,
    pub me: MemberId,
    pub own: &'a MemberKey,
}

impl Sealer<'_> {
    /// Returns whether the collective has a key to seal secrets with.
    pub fn has_key(&self) -> bool {
        self.values.get(&Entity::Settings, DATA_KEY).is_some()
    }

    /// Returns the keys that this member can open.
    pub fn keyring(&self) -> Keyring {
        let settings = self.values.entity(&Entity::Settings).into_iter().flatten();
        let keys = settings.filter_map(|(name, value)| {
            let (id, member) = parse_setting_name(name)?;
            if member == self.me { self.open(&id, value) } else { None }
        });
        keys.collect()
    }

    /// Returns the current key; none if there is none or this member has not received it yet.
    pub fn key_in_use(&self) -> Option<DataKey> {
        let id = KeyId::new(self.values.get(&Entity::Settings, DATA_KEY)?)?;
        let sealed = self.values.get(&Entity::Settings, &name_of(&id, self.me))?;
        self.open(&id, sealed)
    }

    fn open(&self, id: &KeyId, setting: &str) -> Option<DataKey> {
        self.own.open(id, setting.split_once('.')?.1)
    }

    /// Seals the secrets among the values to write. Values that are sealed already, because they were stored before,
    /// are sealed again with the current key. Removes those whose key is missing here, and returns their number.
    ///
    /// # Errors
    /// [`ErrorCode::TryAgain`] while this member lacks the key.
    pub(crate) fn seal(&self, puts: &mut Vec<Put>) -> Result<usize, Refusal> {
        let is_secret =
            |put: &Put| schema::is_sealed(&put.attribute) && put.value.as_ref().is_some_and(|v| !v.is_empty());
        if !puts.iter().any(is_secret) {
            return Ok(0);
        }
        let key = self.key_in_use().ok_or_else(lacks_key)?;
        let ring = self.keyring();
        let before = puts.len();
        puts.retain_mut(|put| {
            let Some(value) = put.value.as_mut().filter(|value| !value.is_empty()) else { return true };
            if !schema::is_sealed(&put.attribute) {
                return true;
            }
            let opened = ring.open(&put.attribute, value).map(Zeroizing::new);
            if opened.is_none() && sealed_with(value).is_some() {
                return false;
            }
            let text = opened.as_ref().map_or(&**value, |text| text);
            *value = key.seal(&self.values.id(&put.entity).to_string(), &put.attribute, text);
            true
        });
        Ok(before - puts.len())
    }

    /// Like [`Self::seal`], but a dry run also works before the collective has a key.
    pub(crate) fn seal_plan(&self, puts: &mut Vec<Put>, is_dry_run: bool) -> Result<usize, Refusal> {
        if !is_dry_run || self.has_key() {
            return self.seal(puts);
        }

        // Without a key of its own, the collective can open no sealed value.
        let before = puts.len();
        puts.retain(|put| !schema::is_sealed(&put.attribute) || put.value.as_deref().and_then(sealed_with).is_none());
        Ok(before - puts.len())
    }
}

pub fn name_of(key: &KeyId, member: MemberId) -> String {
    format!("{DATA_KEY}/{key}/{member}")
}

pub fn parse_setting_name(name: &str) -> Option<(KeyId, MemberId)> {
    let (key, member) = name.strip_prefix(DATA_KEY)?.strip_prefix('/')?.split_once('/')?;
    Some((KeyId::new(key)?, member.parse().ok()?))
}

fn lacks_key() -> Refusal {
    Refusal::new(
        ErrorCode::TryAgain,
        "this member has not received the encryption key for secrets yet",
        "try again shortly, or on another member; the leader distributes the key (see collective status)",
    )
}
