//! `collective hooks compare`: lists the hook and action files that differ between members.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{ErrorCode, OwnFile, Sources, call};
use collective_types::name::MemberName;
use serde::Serialize;

use crate::context::{ANSWER_TIMEOUT, Context, Failure};
use crate::format::{fold_for_people, table};

/// The checksums of one member's files, by their names.
type Checksums = BTreeMap<String, String>;

#[derive(Serialize)]
struct Comparison {
    schema: &'static str,
    /// The members whose files are known.
    compared: Vec<MemberName>,
    not_compared: Vec<MemberName>,
    differences: Vec<Version>,
}

/// One version of a file that is not the same everywhere.
#[derive(Serialize)]
struct Version {
    file: String,
    /// None if these members lack the file.
    checksum: Option<String>,
    members: Vec<MemberName>,
}

/// Asks every member for its files, and prints those that differ.
pub(super) fn compare(cx: &mut Context<'_, '_>) -> Result<u8, Failure> {
    let found = cx.call(call::Members { expression: None }, ANSWER_TIMEOUT)?;
    let (mut known, mut not_compared) = (BTreeMap::new(), Vec::new());
    for member in found.members {
        let request = call::At { member: member.name.clone(), call: call::Actions };
        let sources = match member.is_alive().then(|| cx.call(request, ANSWER_TIMEOUT)) {
            Some(Ok(found)) => found.sources.ok_or("it does not list its files"),
            Some(Err(Failure::Refused(refusal))) if refusal.code == ErrorCode::Permission => return Err(refusal.into()),
            _ => Err("it is unreachable"),
        };
        match sources {
            Ok(sources) => drop(known.insert(member.name, checksums(*sources))),
            Err(why) => {
                cx.note(format!("{} was not compared: {why}", member.name))?;
                not_compared.push(member.name);
            }
        }
    }
    let differences = differences(&known);
    let folded = |members: &[MemberName]| fold_for_people(members.iter().map(MemberName::as_str));
    let compared: Vec<_> = known.into_keys().collect();
    let row = |one: &Version| {
        vec![one.file.clone(), one.checksum.clone().unwrap_or_else(|| "missing".to_owned()), folded(&one.members)]
    };
    let text = match (&differences[..], &compared[..]) {
        (_, []) => String::new(),
        ([], [one]) => format!("only the files of {one} could be read\n"),
        ([], _) => format!("{} have the same hooks and action files\n", folded(&compared)),
        _ => table(Some(&["FILE", "CHECKSUM", "MEMBERS"]), differences.iter().map(row).collect()),
    };
    let code = u8::from(!differences.is_empty() || !not_compared.is_empty());
    cx.print_document(
        &Comparison { schema: "collective.compared-files/1", compared, not_compared, differences },
        &text,
    )?;
    Ok(code)
}

fn checksums(sources: Sources) -> Checksums {
    let in_dir = |dir: &'static str| move |own: OwnFile| (format!("{dir}/{}", own.file), own.checksum);
    sources
        .hooks
        .into_iter()
        .map(in_dir("hooks.d"))
        .chain(sources.actions.into_iter().map(in_dir("actions.d")))
        .collect()
}

fn differences(known: &BTreeMap<MemberName, Checksums>) -> Vec<Version> {
    let files: BTreeSet<_> = known.values().flat_map(BTreeMap::keys).collect();
    let mut found = Vec::new();
    for file in files {
        let mut versions: BTreeMap<_, Vec<_>> = BTreeMap::new();
        known.iter().for_each(|(member, own)| versions.entry(own.get(file).cloned()).or_default().push(member.clone()));
        if versions.len() > 1 {
            found.extend(versions.into_iter().map(|(checksum, members)| Version {
                file: file.clone(),
                checksum,
                members,
            }));
        }
    }
    found
}
