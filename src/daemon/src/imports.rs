//! Parses an imported inventory and hashes its passwords off the event loop, where a large one would delay leases.

use std::collections::BTreeMap;

use collective_api::{ErrorCode, Import, Note, Refusal, Request, internal};
use collective_inventory::{Inventory, InventoryError, InventoryProblem, Rename, Replace};
use collective_nodes::attributes::Owner;
use collective_nodes::secrets::passwords::{self, Salt};
use collective_planner::stored_values::Stored;

use super::machine::{Machine, random};
use super::memory;

/// How many rounds of hashing an import may spend on comparing passwords with the stored hashes: about half a minute.
const ROUNDS_MAX: u64 = 50_000_000;

/// Reads an inventory and returns the request for the core. `stored` is what the inventory is compared with.
pub(super) fn read(import: &Import, stored: &Stored, machine: &dyn Machine) -> Result<Request, Refusal> {
    let refuse = |error: InventoryError| {
        let hint = match error.problem {
            InventoryProblem::Memory(shortage) => return shortage.into(),
            InventoryProblem::Misfits(_) if import.reading.strict && !import.reading.check => {
                "nothing was changed; correct these entries, or import the file without them by omitting --strict"
            }
            _ => "nothing was changed; correct the inventory and try again",
        };
        Refusal::new(ErrorCode::BadData, error.to_string(), hint)
    };
    let memory = memory::allowance();
    let (mut inventory, kinds) = collective_inventory::read_classified(import, &memory).map_err(refuse)?;
    inventory.leave_circles(&stored.values).map_err(refuse)?;
    inventory.find_groups(&stored.values);
    let removed = inventory.remove_visible_secrets(&stored.values);
    inventory
        .warnings
        .retain(|warning| kinds.secret_names.get(&warning.text).is_none_or(|name| !removed.contains(name)));
    // A restore brings back the BMC addresses and secrets, too.
    let moved =
        if inventory.replace == Replace::Nothing { inventory.moved_identities(&stored.values) } else { Vec::new() };
    if let Some(Rename { from, to, key }) = moved.first() {
        let others =
            if moved.len() > 1 { format!(" (and {} more nodes likewise)", moved.len() - 1) } else { String::new() };
        inventory.warnings.push(Note::warning(format!(
            "{to} gets the {key} of {from}{others}, but keeps its own BMC address and secrets; if the machines \
                 were renumbered, use `collective node rename` first"
        )));
    }
    if inventory.replace == Replace::Nothing && inventory.pruning.is_none() && !inventory.is_check {
        inventory.note_differences(&stored.values);
    }
    let hash_of = |owner: &Owner, attribute: &str| stored.password_hash(owner, attribute);
    hash_passwords(&mut inventory, &hash_of, &|| random(machine), ROUNDS_MAX).map_err(|error| {
        Refusal::new(ErrorCode::Internal, error.to_string(), "nothing was changed; use another name or expression")
    })?;
    Ok(Request::from(internal::ImportParsed { inventory: Box::new(inventory), dry_run: import.dry_run }))
}

/// Replaces passwords by their hashes if nobody has to read them again. `stored` returns the hash that a node or group
/// has. If it is that of the password, it is kept.
///
/// Many nodes often share one password, which is hashed only once, and compared once with each stored hash. `rounds`
/// limits the time for these comparisons. Passwords after that get new hashes.
fn hash_passwords(
    inventory: &mut Inventory,
    stored: &dyn Fn(&Owner, &str) -> Option<String>,
    salt: &dyn Fn() -> anyhow::Result<Salt>,
    mut rounds: u64,
) -> anyhow::Result<()> {
    let mut hashes: BTreeMap<(String, String), String> = BTreeMap::new();
    // The passwords that were compared with each stored hash, and whether it was theirs.
    let mut compared: BTreeMap<String, BTreeMap<String, bool>> = BTreeMap::new();
    let mut left = 0;
    for (owner, attributes) in &mut inventory.assignments {
        for (attribute, value) in attributes {
            if !passwords::is_clear(attribute.as_str(), value) {
                continue;
            }
            if let Some(hash) = stored(owner, attribute.as_str()) {
                let known = compared.get(&hash).and_then(|passwords| passwords.get(value)).copied();
                let cost = passwords::rounds(&hash);
                let is_same = match known {
                    Some(is_same) => is_same,
                    None if cost > rounds => {
                        left += 1;
                        false
                    }
                    None => {
                        rounds -= cost;
                        let is_same = passwords::is_of(&hash, value);
                        compared.entry(hash.clone()).or_default().insert(value.clone(), is_same);
                        is_same
                    }
                };
                if is_same {
                    *value = hash;
                    continue;
                }
            }
            // A check stores nothing, and the time for a new hash would tell its user that a guess was wrong.
            if inventory.is_check {
                continue;
            }
            let key = (attribute.to_string(), std::mem::take(value));
            if !hashes.contains_key(&key) {
                hashes.insert(key.clone(), passwords::hash(&key.0, &key.1, &salt()?));
            }
            value.clone_from(&hashes[&key]);
        }
    }
    if left > 0 {
        let why = "comparing them with the stored hashes would take too long";
        inventory.warnings.push(format!("passwords hashed again although they may be unchanged: {left}; {why}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use collective_api::FileFormat;

    use super::*;

    const ROOT: &str = "crypted.rootpassword";

    /// Imports a table and returns the hash of each node, and the warnings.
    fn hashes(
        table: &str,
        stored: &dyn Fn(&Owner, &str) -> Option<String>,
        rounds: u64,
    ) -> (BTreeMap<String, String>, Vec<String>) {
        let mut inventory = collective_inventory::parse(FileFormat::Csv, table).expect("a table");
        let salts = Cell::new(0);
        let salt = || {
            salts.set(salts.get() + 1);
            Ok([salts.get(); 64])
        };
        hash_passwords(&mut inventory, stored, &salt, rounds).expect("hashes");
        let hashes = inventory.assignments.iter().map(|(owner, values)| (owner.to_string(), values[0].1.clone()));
        (hashes.collect(), inventory.warnings.lines())
    }

    #[test]
    fn importing_an_unchanged_password_keeps_its_stored_hash() {
        let hush = passwords::hash(ROOT, "hush", &[7; 64]);
        let stored = |owner: &Owner, _: &str| (owner.to_string() != "node n3").then(|| hush.clone());
        let table = format!("node,{ROOT}\nn1,hush\nn2,tell\nn3,tell\n");
        let (found, warnings) = hashes(&table, &stored, 10_000);
        assert_eq!(found["node n1"], hush);
        assert!(found["node n2"] != hush && found["node n2"] == found["node n3"], "{found:?}");
        assert!(warnings.is_empty(), "two comparisons fit: {warnings:?}");
        let (found, warnings) = hashes(&table, &stored, 9_999);
        assert_eq!(found["node n1"], hush);
        assert!(warnings[0].starts_with("passwords hashed again although they may be unchanged: 1;"), "{warnings:?}");
    }
}
