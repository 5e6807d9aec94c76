//! Creates, distributes and rotates the data encryption keys for secrets (envelope encryption).
//!
//! The first key is created when an administrator first sets a secret. The leader gives the keys to members that lack
//! them, and rotates the current key when a member that holds it is removed. The keys are stored in the settings, so
//! they are replicated with the database:
//!
//! | setting | value |
//! |---|---|
//! | `!secrets` | the ID of the current key |
//! | `!secrets/KEY/MEMBER` | an identifier of the member's own key, then the data key encrypted for that member |
//! | `!secrets-renewal` | the key with which older values are being re-encrypted |
//!
//! Retired keys are kept, because the history is encrypted with them.

use std::collections::BTreeMap;
use std::sync::Arc;

use collective_api::{ErrorCode, Refusal, Wait};
use collective_db::internal_keys::{DATA_KEY, DATA_KEY_RENEWAL};
use collective_db::{Entity, LogicalTime, Put, ShardId};
use collective_nodes::schema;
use collective_nodes::secrets::{DataKey, KeyId, Keyring, MemberKey, PublicKey, sealed_with};
use collective_planner::attributes::sealer::{Sealer, name_of, parse_setting_name};
use collective_types::identity::MemberId;
use collective_types::name::{NodeName, SiteName};
use collective_types::quorum::majority;
use collective_types::roster::Version;
use collective_types::time::Instant;
use rand_chacha::ChaCha20Rng;
use rand_core::Rng;
use zeroize::Zeroizing;

use crate::context::Context;
use crate::data::Data;
use crate::data::writes::OnConfirmed;
use crate::peers::Peers;

/// The number of nodes whose values are sealed again in one chunk.
const CHUNK_NODES: usize = 250;

/// This member's own key, and its progress with the shared ones.
#[derive(Debug)]
pub(crate) struct Keys {
    own: MemberKey,
    random: ChaCha20Rng,
    /// The inputs of the leader's last check for members without a key: the roster, the members' own keys, and the
    /// settings.
    last_checked: Option<(Version, u64, [u8; 8])>,
    /// The leader's progress in sealing older values again.
    renewal: Option<Renewal>,
    /// The same for the nodes of this member's site, which only its members write (R20), and the key of its last pass.
    site_renewal: Option<Renewal>,
    site_key: Option<String>,
}

/// A pass over all nodes and groups that seals their secrets again.
#[derive(Debug)]
struct Renewal {
    /// When it starts or continues.
    from: Instant,
    /// How many nodes are done.
    nodes: usize,
    /// Whether this pass has sealed any value again.
    has_written: bool,
    /// The values written since the key was replaced, to distinguish them from concurrent writes of others.
    written: BTreeMap<(Entity, Arc<str>), String>,
}

impl Keys {
    pub(crate) fn new(own: MemberKey, random: ChaCha20Rng) -> Self {
        Self { own, random, last_checked: None, renewal: None, site_renewal: None, site_key: None }
    }

    /// Returns the public key with which others seal data keys for this member.
    pub(crate) const fn public(&self) -> PublicKey {
        self.own.public()
    }
}

impl Data {
    /// Returns this member's own key.
    pub(crate) const fn member_key(&self) -> &MemberKey {
        &self.keys.own
    }

    fn sealer(&self, me: MemberId) -> Sealer<'_> {
        Sealer { values: self.documents.values(), me, own: &self.keys.own }
    }

    /// Returns the keys that this member can open.
    pub(crate) fn keyring(&self, me: MemberId) -> Keyring {
        self.sealer(me).keyring()
    }

    /// Returns the value of a setting as it will be once all accepted changes are durable.
    fn setting(&self, name: &str) -> Option<String> {
        self.documents.all_ahead(&Entity::Settings, name).into_iter().next()
    }

    /// Makes a new key and returns the settings to write for it.
    ///
    /// Fails unless a majority of the voters can open the key, because it could otherwise be lost with a minority.
    pub(crate) fn make_key(&mut self, cx: &Context, peers: &Peers) -> Result<Vec<Put>, Refusal> {
        let holders = holders(cx, peers);
        let voters = cx.roster.voters();
        let lacking: Vec<_> = voters.iter().filter(|voter| !holders.contains_key(voter)).collect();
        if voters.len() - lacking.len() < majority(voters.len()) {
            let names: Vec<_> = lacking.into_iter().map(|voter| cx.name_of(*voter).to_string()).collect();
            let message = format!(
                "a majority of the voters must be able to decrypt secrets, but these have not responded since \
                 this member started: {}",
                names.join(", ")
            );
            return Err(Refusal::new(ErrorCode::TryAgain, message, "check the members: collective members"));
        }
        let mut secret = Zeroizing::new([0; 32]);
        self.keys.random.fill_bytes(&mut secret[..]);
        let key = DataKey::new(secret);
        let mut puts = vec![Put::setting(DATA_KEY, Some(key.id.to_string()))];
        puts.extend(holders.into_iter().filter_map(|(id, public)| self.seal_for_member(&key, id, public)));
        Ok(puts)
    }

    /// Seals a key for a member.
    fn seal_for_member(&mut self, key: &DataKey, id: MemberId, public: PublicKey) -> Option<Put> {
        let sealed = public.seal(key, &mut self.keys.random)?;
        Some(Put::setting(name_of(&key.id, id), Some(format!("{}.{sealed}", public.mark()))))
    }

    /// Gives keys to members that lack them, and replaces the current key if a member that has it was removed. Called
    /// by the leader.
    pub(crate) fn distribute_data_keys(&mut self, cx: &mut Context, peers: &Peers) {
        if !self.sealer(cx.me).has_key() {
            return;
        }
        let own_keys = peers.facts.values().filter_map(|(facts, _)| facts.public_key);
        let known = own_keys.fold(0, |all, key| all ^ key.number());
        let now = (cx.roster.version, known, self.documents.digest(ShardId::SETTINGS));
        if self.keys.last_checked.replace(now) != Some(now) {
            let puts = self.missing_keys(cx, peers);
            if !puts.is_empty() {
                self.write_in_background(cx, puts);
            }
        }
        if self.keys.renewal.is_some() || self.setting(DATA_KEY_RENEWAL).is_some() {
            let pass = self.keys.renewal.take();
            self.keys.renewal = self.renew_secrets(cx, pass, None);
        }
    }

    /// Seals the secrets of this member's site again if the key has changed and this member is responsible for that.
    pub(crate) fn renew_site_secrets(&mut self, cx: &mut Context, is_responsible: bool) {
        let pass = self.keys.site_renewal.take();
        let Some(site) = cx.site().map(|site| site.name.clone()) else { return };
        let key = self.setting(DATA_KEY);
        if !is_responsible {
            self.keys.site_key = None;
        } else if key != self.keys.site_key {
            self.keys.site_renewal = self.renew_secrets(cx, None, Some(&site));
            self.keys.site_key = key;
        } else if pass.is_some() {
            self.keys.site_renewal = self.renew_secrets(cx, pass, Some(&site));
        }
    }

    /// Returns the settings to write so that exactly the members of the roster can open secrets.
    fn missing_keys(&mut self, cx: &Context, peers: &Peers) -> Vec<Put> {
        // Read for which members each data key is sealed, and for which of their own keys.
        let mut given: BTreeMap<KeyId, BTreeMap<MemberId, String>> = BTreeMap::new();
        for (name, value) in self.documents.entity(&Entity::Settings).into_iter().flatten() {
            if let Some((id, member)) = parse_setting_name(name) {
                let mark = value.split_once('.').map_or("", |(mark, _)| mark);
                given.entry(id).or_default().insert(member, mark.to_owned());
            }
        }

        let in_use = self.setting(DATA_KEY).and_then(|id| KeyId::new(&id));
        let is_gone = |member: &MemberId| cx.roster.member(*member).is_none();
        // A removed member must not be able to open the secrets that are set from now on.
        if in_use.and_then(|id| given.get(&id)).is_some_and(|members| members.keys().any(is_gone)) {
            // This is tried again when facts of more members arrive.
            let Ok(mut puts) = self.make_key(cx, peers) else { return Vec::new() };
            puts.push(Put::setting(DATA_KEY_RENEWAL, puts[0].value.clone()));
            return puts;
        }

        // Members also need the retired keys, to read the history.
        let holders = holders(cx, peers);
        let ring = self.keyring(cx.me);
        let mut puts = Vec::new();
        for (id, members) in given {
            let Some(key) = ring.get(&id) else { continue };
            let lacks = |(member, public): &(&MemberId, &PublicKey)| members.get(member) != Some(&public.mark());
            let lacking: Vec<_> = holders.iter().filter(lacks).map(|(member, public)| (*member, *public)).collect();
            puts.extend(lacking.into_iter().filter_map(|(member, public)| self.seal_for_member(key, member, public)));
        }
        puts
    }

    /// Seals some secrets again with the current key: those of a site's nodes, or else those of groups and of the
    /// collective's nodes. Returns the pass unless it was the last.
    ///
    /// An administrator may set a secret while its older value is being sealed again. Then both values are stored, and
    /// the one that was set must win. Another pass therefore follows after two leases, by when all members have
    /// received the first one's writes. The last pass is the one that finds nothing.
    fn renew_secrets(&mut self, cx: &mut Context, pass: Option<Renewal>, site: Option<&SiteName>) -> Option<Renewal> {
        let now = cx.now.boot;
        let first = || Renewal { from: now, nodes: 0, has_written: false, written: BTreeMap::new() };
        let mut pass = pass.unwrap_or_else(first);
        // Chunks wait for each other, so that they do not outrun the disks.
        let key = if self.writes.are_waiting() || pass.from > now { None } else { self.sealer(cx.me).key_in_use() };
        let Some(key) = key else { return Some(pass) };

        // Select the next chunk of nodes. The groups go with the first one.
        let ring = self.keyring(cx.me);
        let nodes: Vec<_> = self.documents.nodes().skip(pass.nodes).take(CHUNK_NODES).cloned().collect();
        let done = nodes.len();
        let owner = |node: &NodeName| Some(&cx.roster.sites().of_id(self.documents.values().node_id(node))?.name);
        let mut entities: Vec<_> = nodes.into_iter().filter(|node| owner(node) == site).map(Entity::Node).collect();
        if pass.nodes == 0 && site.is_none() {
            entities.extend(self.documents.groups().cloned().map(Entity::Group));
        }

        // Seal the values that have an older key, or that were set concurrently with an earlier pass.
        let mut puts = Vec::new();
        for entity in entities {
            let names = self.documents.entity(&entity).into_iter().flatten().map(|(name, _)| name);
            for name in names.filter(|name| schema::is_sealed(name)) {
                let place = (entity.clone(), Arc::from(name));
                // Values that are not durable yet count too, or they would be overwritten.
                let versions = self.documents.all_ahead(&entity, name);
                let ours = pass.written.get(&place);
                let value = match &versions[..] {
                    [one] if !one.is_empty() && sealed_with(one).as_ref() != Some(&key.id) => Some(one),
                    // Two values that administrators set at the same time are left for administrators to resolve.
                    [_, _, ..] if ours.is_some() => versions.iter().find(|version| Some(*version) != ours),
                    _ => None,
                };
                if let Some(text) = value.and_then(|value| ring.read(name, value)) {
                    let sealed = key.seal(&self.documents.values().id(&entity).to_string(), name, &text);
                    puts.push(Put { entity: entity.clone(), attribute: name.into(), value: Some(sealed.clone()) });
                    pass.written.insert(place, sealed);
                }
            }
        }

        // Continue this pass, schedule another one, or end the renewal.
        pass.has_written |= !puts.is_empty();
        pass.nodes += done;
        let is_over = done < CHUNK_NODES;
        let is_last = is_over && !pass.has_written;
        if is_last && site.is_none() {
            puts.push(Put::setting(DATA_KEY_RENEWAL, None));
        } else if is_over {
            pass.nodes = 0;
            pass.has_written = false;
            pass.from = now + cx.roster.timing.lease() * 2;
        }

        if !puts.is_empty() {
            // R18: with the earliest logical time, they hide no secret that an administrator sets meanwhile.
            let within = cx.roster.timing.lease();
            drop(self.write_at(cx, (puts, LogicalTime::EARLIEST), Wait::Majority, within, OnConfirmed::Nothing));
        }
        (!is_last).then_some(pass)
    }

    /// Drops the leader's state: another member leads now and continues the work.
    pub(crate) fn leave_keys(&mut self) {
        self.keys.last_checked = None;
        self.keys.renewal = None;
    }

    /// Returns when the leader continues to seal older values again.
    pub(crate) fn renewal_due(&self) -> Option<Instant> {
        let from = self.keys.renewal.iter().chain(&self.keys.site_renewal).map(|pass| pass.from).min()?;
        (!self.writes.are_waiting()).then_some(from)
    }
}

/// Returns the members for which data keys can be sealed, with their public keys.
fn holders(cx: &Context, peers: &Peers) -> BTreeMap<MemberId, PublicKey> {
    let public = |id| if id == cx.me { Some(cx.public_key) } else { peers.facts.get(&id)?.0.public_key };
    cx.roster.ids().filter_map(|id| Some((id, public(id)?))).collect()
}
