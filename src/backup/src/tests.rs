//! Tests of backups and restores against documents in memory.

mod directories;
mod private_files;

use std::io::Read;

use collective_api::{SavedDocument, SavedDocuments};
use collective_db::{Documents, Entity, Put, Saved, ShardId};
use collective_inventory::Replace;
use collective_nodes::attributes::Owner;
use collective_types::identity::Actor;
use collective_types::name::{GroupName, NodeName};
use collective_types::time::WallTime;
use data_encoding::BASE64;
use snapbox::{assert_data_eq, str};

use super::*;

/// Returns a node, or a group if the name begins with `@`.
fn entity(name: &str) -> Entity {
    match name.strip_prefix('@') {
        Some(group) => Entity::Group(GroupName::new(group).expect("a name")),
        None => Entity::Node(NodeName::new(name).expect("a name")),
    }
}

/// Stores the puts as one write, which is durable at once.
fn write(documents: &mut Documents, puts: &[(&str, &str, Option<&str>)]) {
    let put = |(name, attribute, value): &(&str, &str, Option<&str>)| Put {
        entity: entity(name),
        attribute: (*attribute).into(),
        value: value.map(str::to_owned),
    };
    let puts: Vec<_> = puts.iter().map(put).collect();
    let written = documents.write(&puts, Actor([1; 16]), WallTime(0)).expect("valid");
    written.changes.iter().for_each(|change| drop(documents.durable(&change.id)));
}

/// Returns the response of a member with these documents.
fn answer(documents: &Documents, request: &Request) -> Response {
    match request {
        Request::Status => Response::Status(Box::default()),
        Request::Documents { .. } => {
            let mut past = documents.history(ShardId::all());
            let document = |saved: Saved| SavedDocument {
                document: saved.shard.number(),
                heads: saved.heads.iter().map(ToString::to_string).collect(),
                automerge: BASE64.encode(&saved.bytes),
            };
            let documents = std::iter::from_fn(|| past.take_first().map(document)).collect();
            Response::Documents(SavedDocuments { documents, ..SavedDocuments::default() })
        }
        _ => panic!("{request:?}"),
    }
}

#[test]
fn a_backup_is_a_consistent_snapshot_despite_concurrent_writes() {
    let mut documents = Documents::new();
    let names: Vec<_> = (0..40).map(|number| format!("n{number}")).collect();
    let mut round = 0;
    let mut ask = |request: &Request, _| {
        // All nodes get the same new value, and one node another name.
        round += 1;
        let value = round.to_string();
        let mut puts: Vec<_> = names.iter().map(|name| (name.as_str(), "custom.round", Some(&*value))).collect();
        puts.extend(names.iter().map(|name| (name.as_str(), "!present", Some("1"))));
        let (old, new) = (format!("web{round}"), format!("web{}", round + 1));
        puts.extend([(&*old, "!present", None), (&*new, "!present", Some("1"))]);
        write(&mut documents, &puts);
        Ok(answer(&documents, request))
    };
    let (_, archive) = save(&mut ask, BackupOptions::default()).expect("a backup");

    let saved = Backup::read(&archive).expect("readable").values;
    let rounds: Vec<_> = names.iter().map(|name| saved.get(&entity(name), "custom.round")).collect();
    assert_eq!(rounds, vec![Some("2"); names.len()], "the second answer says of which moment it is");
    assert_eq!(saved.nodes().filter(|name| name.as_str().starts_with("web")).count(), 1);
}

/// Returns the content of a backup of these documents.
fn archive_of(documents: &Documents) -> Vec<u8> {
    save(&mut |request, _| Ok(answer(documents, request)), BackupOptions::default()).expect("a backup").1
}

/// Returns a backup of `n1`, which was in the group `rack1`.
fn backup_of_one_node() -> Backup {
    let mut documents = Documents::new();
    let of_group = [("@rack1", "!present", Some("1")), ("@rack1", "location.rack", Some("r1"))];
    let of_node = [("n1", "!present", Some("1")), ("n1", "groups", Some("rack1")), ("n1", "custom.a", Some("1"))];
    write(&mut documents, &[&of_group[..], &of_node].concat());
    Backup::read(&archive_of(&documents)).expect("readable")
}

#[test]
fn a_backup_omits_changes_that_are_not_durable() {
    let mut documents = Documents::new();
    write(&mut documents, &[("n1", "!present", Some("1")), ("n1", "custom.a", Some("old"))]);
    let put = Put { entity: entity("n1"), attribute: "custom.a".into(), value: Some("new".to_owned()) };
    documents.write(&[put], Actor([1; 16]), WallTime(0)).expect("valid");
    let saved = Backup::read(&archive_of(&documents)).expect("readable").values;
    assert_eq!(saved.get(&entity("n1"), "custom.a"), Some("old"));
}

#[test]
fn a_backup_that_lacks_one_document_is_refused() {
    let mut documents = Documents::new();
    write(&mut documents, &[("n1", "!present", Some("1"))]);
    let archive = archive_of(&documents);
    for lacks in ["documents/00.automerge", "documents/64.automerge"] {
        let mut cut = tar::Builder::new(Vec::new());
        for entry in tar::Archive::new(&archive[..]).entries().expect("a tar file") {
            let mut entry = entry.expect("whole");
            let name = entry.path().expect("a name").to_string_lossy().into_owned();
            if name != lacks {
                let (mut header, mut content) = (entry.header().clone(), Vec::new());
                entry.read_to_end(&mut content).expect("whole");
                cut.append_data(&mut header, name, &content[..]).expect("in memory");
            }
        }
        let refused = Backup::read(&cut.into_inner().expect("in memory")).expect_err(lacks);
        assert_data_eq!(refused, str!["incomplete backup: it contains only 64 of 65 documents"]);
    }
}

#[test]
fn a_restore_replaces_only_the_nodes_that_are_named() {
    let backup = backup_of_one_node();
    for (noderange, replace) in [(Some("n1"), Replace::Nodes), (None, Replace::All)] {
        let import = backup.import(noderange).expect("it has the node");
        assert_eq!(import.reading.replace, replace);
        assert!(import.document.contains("custom.a") && import.document.contains("location.rack"));
    }
    let missing = backup.import(Some("n2")).expect_err("there is no such node");
    assert!(missing.message.starts_with("in the backup: "), "{missing}");
}

#[test]
fn the_import_of_a_restore_has_each_value_as_it_was_typed() {
    let values = [
        ("@odd", "noderange", "n1"),
        ("@odd", "location.room", "hall"),
        ("@rack1", "collective.managercandidates", "mgt*"),
        ("@rack1", "id.index", "auto"),
        ("@rack1", "net.ipv4_address", "192.0.2.{n1+100}"),
        ("n1", "custom.blank", ""),
        ("n1", "custom.braces", "{{n1}}"),
        ("n1", "custom.upper", "{node.upper()}"),
        ("n1", "hardwaremanagement.manager", "https://192.0.2.1:8443"),
        ("n1", "id.index", "7"),
        ("n1", "net.bootable", "true"),
    ];
    let mut puts = Vec::from_iter(["@odd", "@rack1", "n1"].map(|name| (name, "!present", Some("1"))));
    puts.push(("n1", "groups", Some("rack1,removed")));
    puts.extend(values.map(|(name, attribute, value)| (name, attribute, Some(value))));
    let mut documents = Documents::new();
    write(&mut documents, &puts);

    let import = Backup::read(&archive_of(&documents)).expect("readable").import(None).expect("all nodes");
    let inventory = collective_inventory::read(&import).expect("a valid document");
    assert!(!import.document.contains("removed"));
    for (name, attribute, value) in values {
        let owner = match entity(name) {
            Entity::Node(node) => Owner::Node(node),
            Entity::Group(group) => Owner::Group(group),
            Entity::Settings => panic!("{name}"),
        };
        assert_eq!(inventory.value_of(&owner, attribute), Some(value), "{attribute} of {name}");
    }
}
