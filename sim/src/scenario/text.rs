//! Reads and writes scenarios as TOML.
//!
//! Their format is derived from the types. Only faults and steps differ: there, the key itself names the fault, the
//! check or the request.
//!
//! ```text
//! isolate = "m0"                                  kind = { isolate = "m0" }
//! quorate = "all"                                 checks = [{ quorate = "all" }]
//! drain = { via = "m0", member = "m1" }           act = { via = "m0", what = { drain = { member = "m1" } } }
//! ```

use std::collections::BTreeMap;
use std::ops::Range;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use toml::de::{DeTable, DeValue, Deserializer, ValueDeserializer};
use toml::{Spanned, Table, Value};

use super::{Mistake, Scenario, validation};
use crate::fault::{Kind, UNNUMBERED};
use crate::notation::names::{self, Wrong};
use crate::notation::place::Place;
use crate::step::{Check, What};

/// The keys that all faults, all steps and all requests have in common.
const OF_FAULT: [&str; 8] = ["number", "at", "for", "forever", "disk", "age", "network", "between"];
const OF_STEP: [&str; 3] = ["at", "within", "for"];
const OF_ACT: [&str; 3] = ["via", "answer", "within"];
/// The faults that may share one `[[fault]]`, and those that take a list in place of their member.
const OF_LINK: [&str; 8] = ["delay", "jitter", "loss", "bandwidth", "mtu", "duplicate", "reorder", "corrupt"];
const OF_EACH_MEMBER: [&str; 8] = ["crash", "stop", "pause", "isolate", "deaf", "mute", "disk-full", "fsync-error"];
/// The checks of a step. For an unknown key, serde only lists the requests.
const CHECKS: [&str; 14] = [
    "quorate",
    "locked",
    "seated",
    "opens",
    "idle",
    "managing",
    "managed-by",
    "managed",
    "unmanaged",
    "down",
    "voters",
    "longest-lease",
    "managers",
    "seen",
];
/// The order in which keys are written. All others follow.
const ORDER: [&str; 14] = [
    "name", "about", "number", "at", "within", "for", "case", "mesh", "net", "disk", "clock", "workload", "random",
    "expect",
];

/// Words that people try as keys, and the keys that they mean.
const SYNONYMS: [(&str, &str); 9] = [
    ("partition", "split"),
    ("cut", "split"),
    ("disconnect", "isolate"),
    ("kill", "crash"),
    ("restart", "stop"),
    ("reboot", "power"),
    ("latency", "delay"),
    ("duration", "for"),
    ("quorum", "quorate"),
];

/// Adds the position to an error, and the key that was probably meant.
fn explain(text: &str, (span, message): Wrong) -> Mistake {
    let place = Place::of(text, span.start);
    let word = text.get(span).unwrap_or_default();
    // A value is quoted, so only a key can match.
    if let Some((_, meant)) = SYNONYMS.iter().find(|(tried, _)| *tried == word) {
        return Mistake::at(place, format!("unknown key `{word}`; did you mean `{meant}`?"));
    }
    match nearest(word.trim_matches(['"', '\'']), &message) {
        Some(nearest) => Mistake::at(place, format!("{message}; did you mean `{nearest}`?")),
        None => Mistake::at(place, message),
    }
}

/// Returns the allowed word that is most similar to an unknown one. The allowed words are taken from serde's message.
fn nearest<'a>(unknown: &str, message: &'a str) -> Option<&'a str> {
    let (_, allowed) = message.split_once("available keys: ").or_else(|| {
        let (_, allowed) = message.strip_prefix("unknown ")?.split_once("expected ")?;
        Some(("", allowed))
    })?;
    let words =
        allowed.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-').chain(OF_FAULT).chain(CHECKS);
    let nearest = words.min_by_key(|word| strsim::levenshtein(word, unknown))?;
    Some(nearest).filter(|word| strsim::levenshtein(word, unknown) <= unknown.len().div_ceil(2))
}

/// Parses a scenario.
pub(super) fn read(text: &str) -> Result<Scenario, Mistake> {
    let mut scenario = parse(text).map_err(|wrong| explain(text, wrong))?;
    if !scenario.mesh.pools.is_empty() && !scenario.source.has("mesh.nodes") {
        scenario.mesh.nodes = 0;
    }
    if !scenario.source.has("workload.for") {
        scenario.workload.window_ms = scenario.length_ms();
    }
    validation::validate(&scenario)?;
    scenario.source.warnings = validation::warnings(&scenario);
    for act in scenario.steps.iter_mut().flat_map(|step| &mut step.act) {
        validation::resolve_positions(&mut act.what);
    }
    scenario.faults.sort_by_key(|fault| fault.at);
    for (position, fault) in scenario.faults.iter_mut().enumerate() {
        if fault.number == UNNUMBERED {
            fault.number = position as u64;
        }
    }
    scenario.steps.sort_by_key(|step| step.at_ms);
    Ok(scenario)
}

/// Records the positions of the keys of a table and its sections, and of the tables in their lists.
fn record_places(text: &str, prefix: &str, table: &DeTable<'_>, places: &mut BTreeMap<String, Place>) {
    for (key, value) in table {
        let path = format!("{prefix}{}", key.get_ref());
        match value.get_ref() {
            DeValue::Table(section) => record_places(text, &format!("{path}."), section, places),
            DeValue::Array(list) => {
                for (number, entry) in list.iter().enumerate().filter(|(_, entry)| entry.get_ref().is_table()) {
                    places.insert(format!("{path}.{number}"), Place::of(text, entry.span().start));
                }
            }
            _ => {}
        }
        places.insert(path, Place::of(text, key.span().start));
    }
}

fn parse(text: &str) -> Result<Scenario, Wrong> {
    let wrong = |error: toml::de::Error| (error.span().unwrap_or_default(), error.message().to_owned());
    let mut root = DeTable::parse(text).map_err(wrong)?;
    names::read(root.get_ref(), Scenario::new("", 5).mesh.members)?;
    for key in ["fault", "step"] {
        if let Some(single) = root.get_ref().get(key).filter(|value| value.get_ref().is_table()) {
            return Err((single.span(), format!("write [[{key}]] with double brackets, because there can be several")));
        }
    }
    if let Some(DeValue::Array(faults)) = root.get_mut().get_mut("fault").map(Spanned::get_mut) {
        *faults = faults.iter().flat_map(single_faults).collect();
    }
    let mut places = BTreeMap::new();
    record_places(text, "", root.get_ref(), &mut places);
    for fault in tables(root.get_mut(), "fault") {
        let place = fault.0.clone();
        let kind = the_one::<Kind>(split_off(fault.1, |key| !OF_FAULT.contains(&key)), &place, "[[fault]]", "fault")?;
        insert(fault.1, "kind", kind);
    }
    for step in tables(root.get_mut(), "step") {
        let place = step.0.clone();
        let mut others = split_off(step.1, |key| !OF_STEP.contains(&key));
        let checks = split_off(&mut others, is_known::<Check>).into_iter();
        let checks =
            checks.map(|(key, value)| Spanned::new(value.span(), DeValue::Table([(key, value)].into_iter().collect())));
        let checks: Vec<_> = checks.collect();
        if others.is_empty() && !checks.is_empty() {
            insert(step.1, "checks", Spanned::new(place, DeValue::Array(checks.into_iter().collect())));
            continue;
        }
        let mut what = the_one::<What>(others, &place, "[[step]]", "request")?;
        insert(step.1, "checks", Spanned::new(place, DeValue::Array(checks.into_iter().collect())));
        // The member to ask and the expected answer are keys beside those of the request.
        let mut act = DeTable::new();
        if let DeValue::Table(what) = what.get_mut() {
            for (_, asked) in what.iter_mut() {
                if let DeValue::Table(asked) = asked.get_mut() {
                    act = split_off(asked, |key| OF_ACT.contains(&key));
                }
            }
        }
        let span = what.span();
        insert(&mut act, "what", what);
        insert(step.1, "act", Spanned::new(span, DeValue::Table(act)));
    }
    let mut scenario = Scenario::deserialize(Deserializer::from(root)).map_err(wrong)?;
    scenario.source.places = places;
    for (number, fault) in scenario.faults.iter_mut().enumerate() {
        fault.place = scenario.source.place(&format!("fault.{number}"));
    }
    for (number, step) in scenario.steps.iter_mut().enumerate() {
        step.place = scenario.source.place(&format!("step.{number}"));
    }
    Ok(scenario)
}

/// Expands a `[[fault]]` that lists several members, or degrades a link in several ways, into one table for each.
fn single_faults<'a>(fault: &Spanned<DeValue<'a>>) -> Vec<Spanned<DeValue<'a>>> {
    let DeValue::Table(mut common) = fault.get_ref().clone() else { return vec![fault.clone()] };
    let mut entries: Vec<_> = split_off(&mut common, |key| OF_LINK.contains(&key)).into_iter().collect();
    if entries.is_empty()
        && let Some((key, members)) = common.iter().find(|(key, _)| OF_EACH_MEMBER.contains(&key.get_ref().as_ref()))
        && let DeValue::Array(members) = members.get_ref()
    {
        entries.extend(members.iter().map(|member| (key.clone(), member.clone())));
    }
    if entries.is_empty() {
        return vec![fault.clone()];
    }
    let mut faults = Vec::new();
    for (key, value) in entries {
        let mut table = common.clone();
        table.insert(key, value);
        faults.push(Spanned::new(fault.span(), DeValue::Table(table)));
    }
    faults
}

/// Returns the tables of an array, each with its position.
fn tables<'a, 'b>(
    root: &'a mut DeTable<'b>,
    key: &str,
) -> impl Iterator<Item = (Range<usize>, &'a mut DeTable<'b>)> + use<'a, 'b> {
    let array = match root.get_mut(key).map(Spanned::get_mut) {
        Some(DeValue::Array(array)) => Some(array),
        _ => None,
    };
    array.into_iter().flat_map(|array| array.iter_mut()).filter_map(|table| match (table.span(), table.get_mut()) {
        (place, DeValue::Table(table)) => Some((place, table)),
        _ => None,
    })
}

fn split_off<'a>(table: &mut DeTable<'a>, goes: impl Fn(&str) -> bool) -> DeTable<'a> {
    let (gone, left): (Vec<_>, Vec<_>) = std::mem::take(table).into_iter().partition(|(key, _)| goes(key.get_ref()));
    *table = left.into_iter().collect();
    gone.into_iter().collect()
}

fn insert<'a>(table: &mut DeTable<'a>, key: &'static str, value: Spanned<DeValue<'a>>) {
    table.insert(Spanned::new(value.span(), key.into()), value);
}

/// Returns whether an enum has a variant of that name.
fn is_known<T: DeserializeOwned>(name: &str) -> bool {
    let mut table = DeTable::new();
    table.insert(Spanned::new(0..0, name.into()), Spanned::new(0..0, DeValue::Boolean(true)));
    let read = T::deserialize(ValueDeserializer::from(Spanned::new(0..0, DeValue::Table(table))));
    !read.is_err_and(|error| error.message().starts_with("unknown variant"))
}

/// Returns the only entry as a separate table. An unknown entry is preferred, so that serde reports which are allowed.
fn the_one<'a, T: DeserializeOwned>(
    mut entries: DeTable<'a>,
    place: &Range<usize>,
    table: &str,
    what: &str,
) -> Result<Spanned<DeValue<'a>>, Wrong> {
    let unknown = split_off(&mut entries, |key| !is_known::<T>(key));
    let mut entries = if unknown.is_empty() { entries } else { unknown }.into_iter();
    let Some((key, value)) = entries.next() else {
        return Err((place.clone(), format!("{table} names no {what}")));
    };
    if let Some((_, second)) = entries.next().filter(|(other, _)| is_known::<T>(other.get_ref())) {
        return Err((second.span(), format!("{table} names two kinds of {what}, `{}` and this one", key.get_ref())));
    }
    Ok(Spanned::new(value.span(), DeValue::Table([(key, value)].into_iter().collect())))
}

/// Formats a scenario so that [`read`] returns an equal one.
pub(super) fn write(scenario: &Scenario) -> String {
    names::set(&scenario.mesh.members, scenario.mesh.spare);
    let mut root = Table::try_from(scenario).expect("whatever a scenario holds has a form in TOML");
    let tables = ["fault", "step"].map(|key| root.remove(key));
    let mut text = String::new();
    section(root, &mut text);
    for (key, tables) in ["fault", "step"].into_iter().zip(tables) {
        for table in tables.iter().filter_map(Value::as_array).flatten().filter_map(Value::as_table) {
            text.push_str(&format!("\n[[{key}]]\n"));
            section(flat(table.clone()), &mut text);
        }
    }
    text
}

/// Moves faults, checks and requests to keys of their own.
fn flat(mut table: Table) -> Table {
    if let Some(Value::Table(kind)) = table.remove("kind") {
        table.extend(kind);
    }
    if let Some(Value::Array(checks)) = table.remove("checks") {
        table.extend(checks.into_iter().filter_map(|check| Table::try_from(check).ok()).flatten());
    }
    if let Some(Value::Table(mut act)) = table.remove("act")
        && let Some(Value::Table(what)) = act.remove("what")
        && let Some((key, Value::Table(more))) = what.into_iter().next()
    {
        act.extend(more);
        table.insert(key, Value::Table(act));
    }
    table
}

fn section(table: Table, text: &mut String) {
    let mut entries: Vec<_> = table.into_iter().collect();
    entries.sort_by_key(|(key, _)| ORDER.iter().position(|first| first == key).unwrap_or(ORDER.len()));
    for (key, value) in entries {
        match value {
            // Only top-level tables are sections of their own.
            Value::Table(section_of) if ORDER[6..].contains(&key.as_str()) => {
                text.push_str(&format!("\n[{key}]\n"));
                section(section_of, text);
            }
            value => text.push_str(&format!("{key} = {value}\n")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::all;

    const SMALL: &str = "name = \"x\"\nabout = \"y\"\n[mesh]\nmembers = 3\n";

    fn wrong(more: &str) -> String {
        read(&format!("{SMALL}{more}")).expect_err("a mistake").to_string()
    }

    #[test]
    fn omitted_keys_have_their_defaults() {
        assert_eq!(read(SMALL), Ok(Scenario { about: "y".to_owned(), ..Scenario::new("x", 3) }));
    }

    #[test]
    fn a_fault_or_duration_without_effect_gets_a_warning() {
        for (fault, warnings) in [
            ("rotate = 'm1'", 0),
            ("rotate = 'm1', for = '1s'", 1),
            ("timing = { via = 'm1', profile = 'wan' }, for = '1s'", 1),
            ("pause = 'm0', for = '1s'", 1),
            ("pause = 'm0', for = '9s'", 0),
        ] {
            let text = format!("fault = [{{ at = '1s', for = '5s', crash = 'm0' }}, {{ at = '2s', {fault} }}]");
            assert_eq!(read(&text).expect(fault).source.warnings.len(), warnings, "{fault}");
        }
    }

    #[test]
    fn a_likely_slip_gets_a_warning() {
        for (slip, sound, mistaken) in [
            ("fault = [{ at = '1s', for = '1s', split = ['m0', 'm1', 'm2'] }]", ", 'm2'", ""),
            ("step = [{ at = '1s', for = '1s', idle = 'm0', write.via = 'm0' }]", "idle = 'm0',", ""),
            ("mesh.sites = [{ name = 'north', members = 'm0', nodes = 'n[1-9]' }]", "n[", "x["),
        ] {
            let text = format!("mesh.members = 3\n{slip}");
            let warnings =
                [text.replace(sound, mistaken), text].map(|text| read(&text).expect(slip).source.warnings.len());
            assert_eq!(warnings, [1, 0], "{slip}");
        }
    }

    #[test]
    fn one_table_may_name_several_members_or_properties_of_a_link() {
        for (keys, expected) in [
            ("crash = ['m0', 'm2']", [Kind::Crash(0), Kind::Crash(2)]),
            ("delay = '40ms', loss = '1%'", [Kind::Delay(40), Kind::Loss(10)]),
        ] {
            let scenario = read(&format!("fault = [{{ at = '1s', for = '1s', {keys} }}]")).expect(keys);
            assert!(scenario.faults.into_iter().map(|fault| fault.kind).eq(expected), "{keys}");
        }
    }

    #[test]
    fn errors_are_reported_with_their_location() {
        let fault = |more: &str| wrong(&format!("[[fault]]\nat = \"1s\"\nfor = \"2s\"\n{more}"));
        assert_eq!(fault("isolate = \"m3\""), "8:11: there is no member \"m3\"; this mesh has \"m0\" to \"m2\"");
        assert_eq!(wrong("[[fault]]\nat = \"1s\"\nfor = 2\nisolate = \"m1\"").split(": ").next(), Some("7:7"));
        let misspelt = fault("isolat = \"m1\"");
        assert!(misspelt.starts_with("8:1: ") && misspelt.contains("did you mean `isolate`?"), "{misspelt}");
        let misspelt = fault("isolate = \"m1\"\nforevr = true");
        assert!(misspelt.starts_with("9:1: ") && misspelt.contains("did you mean `forever`?"), "{misspelt}");
        assert!(fault("crash = \"m1\"\nnetwork = \"a\"").contains("limited to a `network`, not `crash`"));
        assert!(fault("deaf = \"m1\"\nnetwork = \"c\"").starts_with("9:11: unknown variant `c`"));
        assert!(fault("").contains("names no fault"));
        assert!(fault("crash = \"m1\"\ndeaf = \"m2\"").contains("two kinds of fault"));
        assert!(fault("split = [[\"m0\", \"m1\"], [\"m1\"]]").starts_with("8:9: m1 is named twice"));
        assert!(wrong("[random]\nkinds = [\"crash\", \"freeze\"]").contains("is one of"));
        assert!(wrong("[expect]\nseen = { refused = \"many\" }").starts_with("6:20: "));
        assert!(wrong("candidates = [[\"m1\"], [\"m7\"]]").starts_with("5:24: there is no member \"m7\""));
        assert!(wrong("candidates = [[]]").starts_with("5:14: "));
        assert!(wrong("unlinked = [[\"m1\", \"m2\"], [\"m0\", \"m2\"]]").starts_with("5:28: all join through m0"));
        assert!(wrong("unlinked = [[\"m1\"]]").starts_with("5:13: "));
        assert!(wrong("[clock]\ndrift-ppm = [0, 99999]").starts_with("6:17: "));
        let named = |names: &str| {
            let text = format!("{}[[fault]]\nat = \"1s\"\nfor = \"2s\"\ncrash = \"rom\"", SMALL.replace('3', names));
            read(&text).expect_err("a mistake").to_string()
        };
        let unknown = "8:9: there is no member \"rom\"; this mesh has \"oslo\", \"rome\"";
        assert_eq!(named("[\"oslo\", \"rome\"]"), unknown);
        assert!(named("[\"oslo\", \"oslo\"]").starts_with("4:20: two members are called"));
        for odd in ["", "-x", "a b"] {
            assert!(named(&format!("[{odd:?}]")).starts_with("4:12: "), "{odd}");
        }
        assert!(named("[]").starts_with("4:11: `members` names from 1"));
    }

    #[test]
    fn a_misspelled_key_is_reported_with_its_location_and_a_suggestion() {
        let error = wrong("\n  nods = 3");
        assert!(error.starts_with("6:3: unknown field `nods`, expected one of `members`, `spare`"), "{error}");
        assert!(error.ends_with("; did you mean `nodes`?"), "{error}");
        let step = wrong("[[step]]\nat = \"1s\"\ndrain = { via = \"m0\", membr = \"m1\" }");
        assert!(step.starts_with("7:23: ") && step.contains("did you mean `member`?"), "{step}");
        assert!(wrong("[expect]\nviolates = \"lock-dwn\"").ends_with("; did you mean `lock-down`?"));
        assert!(wrong("[expect]\nplanted = \"R6-quiet-strt\"").ends_with("; did you mean `R6-quiet-start`?"));
    }

    #[test]
    fn an_invalid_value_is_reported_with_the_allowed_ones() {
        assert!(wrong("nodes = 0").starts_with("5:9: ") && wrong("nodes = 0").contains("from 1 to 100000"));
        assert!(wrong("nodes = \"3\"").contains("a whole number from 1 to 100000"));
        assert!(wrong("lease = \"2 weeks\"").contains("a duration from \"200ms\" to \"10m\""));
        assert!(read("[mesh\n").expect_err("a mistake").to_string().starts_with("1:6: "));
        let accent =
            wrong("[[step]]\nat = \"1s\"\ndefine = { via = \"m0\", node = \"é\", candidates = \"m0\", zzz = 1 }");
        assert!(accent.starts_with("7:55: "), "columns count characters: {accent}");
    }

    #[test]
    fn the_text_form_with_names_round_trips() {
        let text = "name = \"x\"\nabout = \"m1 is Rome\"\n[mesh]\nmembers = [\"oslo\", \"rome\", \"paris-2\"]\n\
            spare = 1\n\
            candidates = [[\"rome\"], [\"m0\", \"paris-2\"]]\nunlinked = [[\"rome\", \"paris-2\"]]\n\
            [[fault]]\nat = \"1s\"\nfor = \"2s\"\nclone = { member = \"rome\", on = \"m3\" }\n\
            [[step]]\nat = \"2s\"\nlocked = [\"oslo\"]\nwrite = { via = \"paris-2\" }\n";
        let scenario = read(text).expect("sound");
        let written = scenario.text();
        assert_eq!(read(&written).as_ref(), Ok(&scenario), "{written}");
        assert!(written.contains("member = \"rome\"") && written.contains("locked = [\"oslo\"]"), "{written}");
    }

    #[test]
    fn the_text_form_round_trips() {
        for (scenario, _) in all().expect("the library is sound") {
            for seed in 0..30 {
                let expanded = scenario.expanded(seed);
                let again = read(&expanded.text());
                assert_eq!(again.as_ref(), Ok(&expanded), "{}", expanded.text());
            }
            assert_eq!(read(&scenario.text()).as_ref(), Ok(&scenario));
        }
    }
}
