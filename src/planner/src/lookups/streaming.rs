//! Streams large responses in chunks. Each chunk is built on demand, so a response about a hundred thousand nodes is
//! never in memory as a whole.

use std::vec;

use collective_api::{Attributes, EntityAttributes, Ran, Refusal, Response, SavedDocument, SavedDocuments};
use collective_db::ChangeHistory;
use collective_nodes::attributes::Owner;
use collective_types::name::NodeName;
use data_encoding::BASE64;

use crate::action_results::ActionResults;
use crate::attributes::own_attributes::{groups_and_nodes, own_attributes};
use crate::attributes::reader::AttributeReader;
use crate::lookups::snapshot::{Question, ReadSnapshot};

/// Maximum number of nodes that one part covers. Creating a part takes about a millisecond.
const PART_NODES: usize = 100;
/// The same for attributes, where [`PART_BYTES`] usually ends a part sooner.
const ATTRIBUTE_PART_NODES: usize = 500;
/// The size from which a part with attributes takes no further nodes, in bytes. All nodes may inherit long values.
const PART_BYTES: usize = 256 << 10;

/// The answer to a request.
#[derive(Clone, Debug, derive_more::From)]
pub enum Answer {
    /// The whole answer.
    #[from(Response, Refusal)]
    Whole(Response),
    /// The answer in parts.
    Parts(AnswerStream),
}

impl Answer {
    /// Returns the whole answer.
    pub fn whole(self) -> Response {
        match self {
            Self::Whole(response) => response,
            Self::Parts(parts) => parts.whole(),
        }
    }
}

impl From<ActionResults> for Answer {
    fn from(results: ActionResults) -> Self {
        Self::Parts(AnswerStream(Entries::Results(results)))
    }
}

/// An answer with a long list, split into responses that have a few entries each. Apart from the entries, the responses
/// are equal.
#[derive(Clone, Debug)]
pub struct AnswerStream(Entries);

/// The source of the streamed entries.
#[derive(Clone, Debug)]
enum Entries {
    /// Nodes. `done` of them were covered.
    Nodes { snapshot: Box<ReadSnapshot>, question: Question, nodes: Vec<NodeName>, done: usize },
    /// Groups and nodes with their own attributes.
    OwnAttributes { snapshot: Box<ReadSnapshot>, owners: vec::IntoIter<Owner> },
    /// Documents, each of which is an entry. `frame` is the answer without them.
    Documents { frame: SavedDocuments, past: Box<ChangeHistory> },
    /// The results of an action.
    Results(ActionResults),
}

impl AnswerStream {
    /// Creates an answer with an entry for each node or conflict.
    pub(crate) fn of_nodes(snapshot: ReadSnapshot, question: Question, nodes: Vec<NodeName>) -> Self {
        Self(Entries::Nodes { snapshot: Box::new(snapshot), question, nodes, done: 0 })
    }

    /// Creates an answer with the own attributes of some nodes, and of the groups from which they inherit.
    pub(crate) fn of_own_attributes(snapshot: ReadSnapshot, nodes: Vec<NodeName>) -> Self {
        let owners = groups_and_nodes(&snapshot.values, nodes).into_iter();
        Self(Entries::OwnAttributes { snapshot: Box::new(snapshot), owners })
    }

    /// Creates an answer with an entry for each document.
    pub(crate) fn of_documents(frame: SavedDocuments, past: ChangeHistory) -> Self {
        Self(Entries::Documents { frame, past: Box::new(past) })
    }

    /// Returns the response without any entries.
    pub fn frame(&self) -> Response {
        match &self.0 {
            Entries::Nodes { snapshot, question, .. } => snapshot.answer_for(question, &[]),
            Entries::OwnAttributes { snapshot, .. } => Response::Attributes(snapshot.with_entries(Vec::new())),
            Entries::Documents { frame, .. } => Response::Documents(frame.clone()),
            Entries::Results(_) => Response::Ran(Ran::default()),
        }
    }

    /// Returns the response with all entries.
    fn whole(self) -> Response {
        match self.0 {
            Entries::Nodes { snapshot, question, nodes, done } => snapshot.answer_for(&question, &nodes[done..]),
            Entries::OwnAttributes { snapshot, owners } => {
                let entries = owners.map(|owner| own_attributes(&snapshot.values, &owner));
                Response::Attributes(snapshot.with_entries(entries.collect()))
            }
            Entries::Documents { frame, mut past } => {
                let documents = std::iter::from_fn(|| saved_document(&mut past)).collect();
                Response::Documents(SavedDocuments { documents, ..frame })
            }
            Entries::Results(mut results) => {
                Response::Ran(Ran { results: std::iter::from_fn(|| results.pop_front()).collect(), ..Ran::default() })
            }
        }
    }
}

impl Iterator for AnswerStream {
    type Item = Response;

    /// Returns the response with the next entries. It may have none.
    fn next(&mut self) -> Option<Response> {
        match &mut self.0 {
            Entries::Nodes { snapshot, question, nodes, done } => {
                let left = &nodes[*done..];
                if let Question::Attributes(chosen) = question {
                    let mut reader = AttributeReader::new(snapshot, chosen);
                    let entries = left.iter().map(|node| reader.read(&Owner::Node(node.clone())));
                    let attributes = first_part(snapshot, entries)?;
                    *done += attributes.nodes.len();
                    return Some(Response::Attributes(attributes));
                }
                let part = &left[..left.len().min(PART_NODES)];
                *done += part.len();
                (!part.is_empty()).then(|| snapshot.answer_for(question, part))
            }
            Entries::OwnAttributes { snapshot, owners } => {
                let entries = owners.map(|owner| own_attributes(&snapshot.values, &owner));
                first_part(snapshot, entries).map(Response::Attributes)
            }
            Entries::Documents { frame, past } => {
                let documents = vec![saved_document(past)?];
                Some(Response::Documents(SavedDocuments { documents, ..frame.clone() }))
            }
            Entries::Results(results) => {
                Some(Response::Ran(Ran { results: vec![results.pop_front()?], ..Ran::default() }))
            }
        }
    }
}

/// Takes as many entries as fit into one part; none if there are no entries.
fn first_part(snapshot: &ReadSnapshot, entries: impl Iterator<Item = EntityAttributes>) -> Option<Attributes> {
    let mut part = snapshot.with_entries(Vec::new());
    let mut bytes = 0;
    for found in entries.take(ATTRIBUTE_PART_NODES) {
        bytes += text_bytes(&found);
        part.nodes.push(found);
        if bytes >= PART_BYTES {
            break;
        }
    }
    (!part.nodes.is_empty()).then_some(part)
}

fn text_bytes(node: &EntityAttributes) -> usize {
    let mut bytes = 0;
    for (name, value) in &node.attributes {
        let texts = [&value.value, &value.expression, &value.problem];
        bytes += name.as_str().len() + texts.into_iter().flatten().map(String::len).sum::<usize>();
    }
    bytes
}

/// Takes the next document for a backup.
fn saved_document(history: &mut ChangeHistory) -> Option<SavedDocument> {
    let saved = history.take_first()?;
    Some(SavedDocument {
        document: saved.shard.number(),
        heads: saved.heads.iter().map(ToString::to_string).collect(),
        automerge: BASE64.encode(&saved.bytes),
    })
}
