//! Database addressing: shard and change IDs, and the mapping from a node or group name to its document and bucket.

use automerge::ChangeHash;
use aws_lc_rs::digest;
use collective_types::identity::Actor;
use collective_types::name::{ATTRIBUTE_NAME_BYTES_MAX, AttributeName, GroupName, NodeName};
use minicbor::decode::{Decoder, Error as DecodeError};
use minicbor::encode::{Encoder, Error as EncodeError, Write};
use minicbor::{Decode, Encode};
use smallvec::SmallVec;

/// Number of documents in the database: 64 for nodes, and [`ShardId::SETTINGS`].
pub const SHARDS: usize = 65;
/// Number of documents for nodes.
const NODE_SHARDS: u8 = 64;
/// Number of bucket maps in each document.
pub(super) const BUCKETS: u8 = 64;
/// Maximum size of a value in bytes.
pub const VALUE_BYTES_MAX: usize = 64 * 1024;

/// The beginning of the names under which members claim write locks. No node may have such a name.
pub const LOCK_PREFIX: &str = "collective.write-lock.";
/// The beginning of the names under which jobs are stored and claimed. Every release with write locks reserves them.
pub const JOB_PREFIX: &str = "collective.write-lock.job.";

/// Sequence numbers above this mark synthetic changes, which stand in for values whose real change is unknown.
pub(super) const SYNTHETIC_SEQ_BASE: u64 = 1 << 32;

/// The number of a document in the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{_0:02}")]
pub struct ShardId(u8);

impl ShardId {
    /// The document of groups and cluster settings.
    pub const SETTINGS: Self = Self(NODE_SHARDS);

    /// Returns the document with that number, if there is one.
    pub fn new(number: u8) -> Option<Self> {
        (usize::from(number) < SHARDS).then_some(Self(number))
    }

    /// Returns every document, in order.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..=NODE_SHARDS).map(Self)
    }

    /// Returns the number, 0 to 64.
    pub fn number(self) -> u8 {
        self.0
    }

    pub(super) fn index(self) -> usize {
        usize::from(self.0)
    }
}

impl<C> Encode<C> for ShardId {
    fn encode<W: Write>(&self, e: &mut Encoder<W>, _: &mut C) -> Result<(), EncodeError<W::Error>> {
        e.u8(self.0)?;
        Ok(())
    }
}

impl<'b, C> Decode<'b, C> for ShardId {
    fn decode(d: &mut Decoder<'b>, _: &mut C) -> Result<Self, DecodeError> {
        Self::new(d.u8()?).ok_or_else(|| DecodeError::message("a document number from 0 to 64 expected"))
    }
}

/// The generation of a document, which is always 0. Changes of different generations are never mixed, so a later
/// release can begin another one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, derive_more::Display)]
#[cbor(transparent)]
pub struct Generation(#[n(0)] pub u64);

/// The id of a change: the `seq`-th of its actor in its document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(map)]
pub struct ChangeId {
    /// The document.
    #[n(0)]
    pub shard: ShardId,
    /// Its generation.
    #[n(1)]
    pub generation: Generation,
    /// The author.
    #[n(2)]
    pub actor: Actor,
    /// The number of the change among the actor's changes in this document, from 1.
    #[n(3)]
    pub seq: u64,
}

impl ChangeId {
    /// Returns the id of a change.
    pub fn new(shard: ShardId, actor: Actor, seq: u64) -> Self {
        Self { shard, generation: Generation::default(), actor, seq }
    }

    /// Returns whether the history has the original change. Otherwise only its values are known, because it is too old
    /// or was made while this member was away.
    pub fn is_kept(self) -> bool {
        self.seq <= SYNTHETIC_SEQ_BASE
    }
}

/// The subject of an attribute: an [`Owner`](collective_nodes::attributes::Owner), or the collective itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
pub enum Entity {
    /// A managed machine.
    #[display("node {_0}")]
    Node(NodeName),
    /// A named set of nodes.
    #[display("group {_0}")]
    Group(GroupName),
    /// The collective itself.
    #[display("settings")]
    Settings,
}

impl Entity {
    /// Returns the name of the node or group; empty for the settings.
    pub fn name(&self) -> &str {
        match self {
            Self::Node(name) => name.as_str(),
            Self::Group(name) => name.as_str(),
            Self::Settings => "",
        }
    }

    /// Returns an entity of the same kind with another name, or `None` if the name is invalid.
    pub fn namesake(&self, name: &str) -> Option<Self> {
        match self {
            Self::Node(_) => NodeName::new(name).ok().map(Self::Node),
            Self::Group(_) => GroupName::new(name).ok().map(Self::Group),
            Self::Settings => None,
        }
    }

    /// Returns the document that holds the entity.
    pub fn shard(&self) -> ShardId {
        match self {
            Self::Node(name) => ShardId(hash(name.as_str())[0] % NODE_SHARDS),
            Self::Group(_) | Self::Settings => ShardId::SETTINGS,
        }
    }

    /// Returns the bucket map in that document. Applying a change scans its bucket, so buckets are small.
    pub(super) fn bucket(&self) -> u8 {
        match self {
            Self::Node(name) => hash(name.as_str())[1] % BUCKETS,
            Self::Group(name) => hash(name.as_str())[1] % BUCKETS,
            Self::Settings => 0,
        }
    }

    /// Returns the key of an attribute in the bucket map: `node\0attribute`, `g/group\0attribute`, `s/\0attribute`.
    ///
    /// Names contain no slash, so the three forms are distinct.
    pub(super) fn key(&self, attribute: &str) -> String {
        self.key_parts(attribute).concat()
    }

    /// Returns the parts of [`Self::key`] without allocating.
    pub(super) fn key_parts<'a>(&'a self, attribute: &'a str) -> [&'a str; 4] {
        let kind = match self {
            Self::Node(_) => "",
            Self::Group(_) => "g/",
            Self::Settings => "s/",
        };
        [kind, self.name(), "\0", attribute]
    }

    /// Returns the length of [`Self::key`] in bytes.
    pub(super) fn key_bytes(&self, attribute: &str) -> usize {
        self.key_parts(attribute).map(str::len).iter().sum()
    }

    /// Parses a key and checks the attribute.
    pub(super) fn from_key(key: &str) -> Option<(Self, &str)> {
        let (entity, attribute) = split_at_byte(key, 0)?;
        if !is_attribute(attribute) {
            return None;
        }
        let entity = match split_at_byte(entity, b'/') {
            None => Self::Node(NodeName::new(entity).ok()?),
            Some(("g", group)) => Self::Group(GroupName::new(group).ok()?),
            Some(("s", "")) => Self::Settings,
            Some(_) => return None,
        };
        Some((entity, attribute))
    }
}

/// Like `split_once`, whose search costs more to set up than a short key takes to scan.
fn split_at_byte(text: &str, separator: u8) -> Option<(&str, &str)> {
    let position = text.bytes().position(|byte| byte == separator)?;
    Some((&text[..position], &text[position + 1..]))
}

/// Returns whether a text is a valid attribute name in a document: an [`AttributeName`], or `!` and printable ASCII for
/// internal data of the collective.
pub(super) fn is_attribute(text: &str) -> bool {
    match text.strip_prefix('!') {
        Some(rest) => {
            text.len() <= ATTRIBUTE_NAME_BYTES_MAX && !rest.is_empty() && rest.bytes().all(|b| b.is_ascii_graphic())
        }
        None => AttributeName::new(text).is_ok(),
    }
}

/// Returns an eight-byte hash that is equal when two members have the same changes of a document.
pub(super) fn digest_of(generation: Generation, heads: impl IntoIterator<Item = ChangeHash>) -> [u8; 8] {
    let mut bytes = SmallVec::<u8, 72>::from(generation.0.to_be_bytes());
    heads.into_iter().for_each(|head| bytes.extend(&head.0));
    first_eight(digest::digest(&digest::SHA256, &bytes).as_ref())
}

pub(super) fn first_eight(bytes: &[u8]) -> [u8; 8] {
    std::array::from_fn(|i| bytes[i])
}

fn hash(text: &str) -> [u8; 2] {
    let hash = digest::digest(&digest::SHA256, text.as_bytes());
    std::array::from_fn(|i| hash.as_ref()[i])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_nodes_groups_and_settings_never_collide() {
        let entities = [
            Entity::Node(NodeName::new("a").expect("a valid name")),
            Entity::Group(GroupName::new("a").expect("a valid name")),
            Entity::Settings,
        ];
        for entity in entities {
            for attribute in ["custom.x", "!present"] {
                let key = entity.key(attribute);
                assert_eq!(Entity::from_key(&key), Some((entity.clone(), attribute)));
            }
        }
    }

    #[test]
    fn foreign_keys_are_refused() {
        for key in ["", "n1", "n1\0", "\0a", "n1\0a\0b", "g/\0a", "h/a\0b", "s/x\0a", "n 1\0a", "n1\0!", "n1\0!a b"] {
            assert_eq!(Entity::from_key(key), None, "{key:?}");
        }
    }

    #[test]
    fn the_document_and_bucket_of_a_node_never_change() {
        // SHA-256("n1") starts with 67 6b. Any other result would separate the data of different versions.
        let node = Entity::Node(NodeName::new("n1").expect("a valid name"));
        assert_eq!((node.shard().number(), node.bucket()), (0x67 % 64, 0x6b % 64));
    }
}
