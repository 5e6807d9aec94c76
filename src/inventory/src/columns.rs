//! Infers a table's column mapping from the headers and values: which column has the node names, and which attributes
//! the other columns become.

use std::collections::BTreeSet;

use collective_nodes::attributes::GROUPS;
use collective_nodes::schema::{self, CONTROLLER};
use collective_types::name::NodeName;

use super::builder::InventoryBuilder;
use super::fields::{self, ADDRESS, FAR, HWADDR, METHOD, NODE, OF_OTHERS};
use super::table::Table;
use super::{InventoryError, ranges, refuse, secrets, values};

/// How many rows are sampled. The others are assumed to be similar.
const SAMPLE_SIZE: usize = 500;

/// The mapping of a column.
#[derive(Debug)]
pub(super) struct Column {
    /// The attribute; empty to leave it out, none for the custom one of its name.
    pub(super) to: Option<String>,
    pub(super) is_specified: bool,
    /// Whether it has the name of its attribute.
    pub(super) is_own: bool,
    pub(super) is_secret: bool,
    /// If several columns map to one attribute, the one with the lowest number wins.
    pub(super) precedence: u8,
}

/// Returns the values of each column in the first rows, each with the number of its row.
fn samples<'t>(table: &'t Table<'_>) -> Vec<Vec<(usize, &'t str)>> {
    let mut samples = vec![Vec::new(); table.names.len()];
    for (at, row) in table.rows.iter().enumerate().take(SAMPLE_SIZE) {
        for cell in row.cells.iter().filter(|cell| !values::is_no_value(&cell.text)) {
            let first = cell.text.lines().min_by_key(|line| values::is_private_to_host(line));
            samples[cell.column].push((at, first.unwrap_or_default()));
        }
    }
    samples
}

/// Returns whether no row has values in both columns. Then they are two spellings of one.
fn are_apart(one: &[(usize, &str)], other: &[(usize, &str)]) -> bool {
    !one.iter().any(|(row, _)| other.binary_search_by_key(row, |(row, _)| *row).is_ok())
}

/// Returns whether the values are distinct, apart from a few duplicates.
fn differ<T: Ord>(values: impl Iterator<Item = T> + Clone) -> bool {
    let all = values.clone().count();
    values.collect::<BTreeSet<_>>().len() >= all - all / 20
}

/// Returns the column that names the NIC of each row.
pub(super) fn nic_column(table: &Table<'_>) -> Option<usize> {
    let samples = samples(table);
    (0..table.names.len()).filter(|at| !fields::is_known(&table.names[*at])).find(|at| {
        let words: BTreeSet<String> = samples[*at].iter().map(|(_, text)| text.to_lowercase()).collect();
        let is_part = |word: &String| fields::is_nic(word) || fields::is_bmc(word);
        words.len() > 1 && words.iter().take(20).any(is_part)
    })
}

/// Returns the column with the node names. Among the columns whose values are distinct names, the most likely header
/// wins.
///
/// # Errors
/// [`InventoryError`] with the names of the columns if there is none.
pub(super) fn naming(table: &mut Table<'_>, builder: &mut InventoryBuilder) -> Result<usize, InventoryError> {
    let (names, samples, nics) = (&table.names, samples(table), nic_column(table));
    if let Some(specified) = names.iter().position(|name| builder.reading.told(name) == Some(NODE)) {
        builder.explain(&names[specified], "as specified".to_owned(), false);
        return Ok(specified);
    }
    let free = || (0..names.len()).filter(|at| builder.reading.told(&names[*at]).is_none());
    // In a list of virtual machines, such a column names their host.
    let is_place = |at: usize| ["node", "host", "server"].contains(&&*fields::plain(&names[at]));
    let has_guests =
        names.iter().any(|name| fields::plain(name).starts_with("vm") || fields::rank(name) == fields::rank("vm"));
    let rank = |at: usize| Some((fields::rank(&names[at])? + if has_guests && is_place(at) { FAR / 4 } else { 0 }, at));
    let mut ranked: Vec<(usize, usize)> = free().filter_map(rank).collect();
    ranked.sort_unstable();
    let named: Vec<usize> = ranked.iter().map(|(_, at)| *at).collect();
    if let (Some(first), Some(_)) = (named.first(), table.format) {
        return Ok(*first);
    }
    let is_most = |at: usize, is_so: &dyn Fn(&str) -> bool| {
        samples[at].iter().filter(|(_, text)| is_so(text)).count() * 2 >= table.rows.len().min(SAMPLE_SIZE)
    };
    let has_names = |at: usize| is_most(at, &is_name);
    let has_own =
        |at: usize| differ(samples[at].iter().map(|(row, text)| (text, nics.map(|nics| table.rows[*row].text(nics)))));
    // A column with an unknown header needs more evidence: values that look like host names, and a sign that the rows
    // describe machines.
    let has_machines = (0..names.len()).any(|at| {
        samples[at].first().is_some_and(|(_, text)| fields::is_of_machine(&names[at], text))
            || by_values(&names[at], &samples[at]).is_some()
    });
    let is_unknown = |at: &usize| {
        let has_addresses = |other: usize| is_most(other, &|text| values::address(text).is_some());
        !fields::is_known(&names[*at])
            && !secrets::is_secret_name(&names[*at])
            && table.rows.len() > 1
            && named.iter().all(|other| is_place(*other) && *at < *other || has_addresses(*other))
            && is_most(*at, &|text| is_name(text) && text.contains(|sign: char| !sign.is_alphabetic()))
            && has_own(*at)
            && has_machines
    };
    let mut unknown: Vec<usize> = free().filter(is_unknown).collect();
    // Serial numbers have capitals. Without a header the first one counts, because a later one may have passwords.
    unknown.sort_by_key(|at| !is_unnamed(&names[*at]) && is_most(*at, &|text| text.contains(char::is_uppercase)));
    let weigh = |at: &usize| (!has_names(*at), has_names(*at) && !has_own(*at));
    let Some(best) = named.iter().chain(&unknown).copied().min_by_key(weigh) else {
        let shown: Vec<String> = names.iter().take(12).map(|name| name.chars().take(40).collect()).collect();
        let cause = format!(
            "cannot find the column with the node names; specify it with --column 'NAME=node'. Columns: {}",
            shown.join(", ")
        );
        return Err(refuse(&table.place, cause));
    };
    let short = |at: usize| samples[at].first().and_then(|(_, text)| text.split('.').next()).map(str::to_lowercase);
    let is_rival = |(rank, at): &&(usize, usize)| {
        *at != best && *rank < FAR && weigh(at) == weigh(&best) && short(*at) != short(best)
    };
    let expected = named.iter().min_by_key(|at| fields::rank(&names[**at])).filter(|at| weigh(at) != weigh(&best));
    let (why, is_guess) = match (expected, ranked.iter().find(is_rival)) {
        (Some(other), _) if has_names(*other) => {
            (format!("its values are unique, while those of {} repeat", names[*other]), true)
        }
        (Some(other), _) => (format!("its values are valid names, while those of {} are not", names[*other]), true),
        _ if !named.contains(&best) => ("its values are unique names".to_owned(), true),
        (_, Some((_, other))) => (format!("by its header; {} could also contain the node names", names[*other]), true),
        _ => ("by its header".to_owned(), false),
    };
    builder.explain(&names[best], why, is_guess);
    let same: Vec<usize> = ranked
        .iter()
        .filter(|(rank, at)| *rank < FAR && are_apart(&samples[*at], &samples[best]))
        .map(|(_, at)| *at)
        .collect();
    for row in table.rows.iter_mut().filter(|row| row.cells.iter().all(|cell| cell.column != best)) {
        row.cells.iter_mut().filter(|cell| same.contains(&cell.column)).take(1).for_each(|cell| cell.column = best);
    }
    Ok(best)
}

/// Returns whether a text is a name, and neither a number, an address nor a UUID.
fn is_name(text: &str) -> bool {
    let is_uuid = text.len() == 36
        && text.matches('-').count() == 4
        && text.chars().all(|sign| sign == '-' || sign.is_ascii_hexdigit());
    (NodeName::new(text).is_ok() || ranges::is_range(text))
        && text.contains(char::is_alphabetic)
        && !is_uuid
        && !values::is_hardware_address(text)
}

/// Returns whether the header has no name for a column.
fn is_unnamed(name: &str) -> bool {
    name.strip_prefix("column ").is_some_and(|number| number.parse::<usize>().is_ok())
}

/// Returns the attribute of each column. It is chosen by the user, the format, the column's name, or else its values.
pub(super) fn destinations(table: &Table<'_>, naming: usize, builder: &mut InventoryBuilder) -> Vec<Column> {
    let samples = samples(table);
    let column = |(name, sample): (&String, &Vec<(usize, &str)>)| {
        let known = builder.name(name);
        let of_format = table.format.unwrap_or_default().iter().find(|(other, _)| other == name).map(|(_, to)| *to);
        let specified = known.specified.as_deref().filter(|to| *to != NODE);
        let own = known.own.as_deref().filter(|own| *own != GROUPS && specified.is_none());
        let texts = || sample.iter().map(|(_, text)| *text);
        // The values may contradict the header: `iDRAC` may hold the licence type, and `Address` may hold MAC
        // addresses.
        let is_refuted = |to: &str| match to {
            _ if sample.is_empty() || table.format.is_some() => false,
            CONTROLLER => !differ(texts()) && !texts().any(|text| text.contains(['.', ':', '{', '-'])),
            ADDRESS => texts().all(values::is_hardware_address),
            _ => false,
        };
        let to = specified.or(of_format).or(own).or(known.column.filter(|to| *to != NODE && !is_refuted(to)));
        // Ironic's name for the protocol, which others use for the driver of a disk or NIC.
        let is_method = name == "driver" && texts().all(|text| matches!(values::method(text), "ipmi" | "redfish"));
        let to = to.or(is_method.then_some(METHOD)).map(str::to_owned).or_else(|| fields::nic_attribute(name));
        let is_secret = known.is_secret || to.as_deref().is_some_and(schema::is_sealed);
        let (is_specified, is_own) = (specified.is_some(), own.is_some());
        Column {
            to,
            is_specified,
            is_own,
            is_secret,
            precedence: u8::from(!is_specified) + u8::from(!is_specified && !is_own),
        }
    };
    let mut columns: Vec<Column> = table.names.iter().zip(&samples).map(column).collect();
    reassign_management_address(table, &samples, &mut columns, builder);
    // Columns that most rows fill have the first choice.
    let mut order: Vec<usize> = (0..table.names.len()).collect();
    order.sort_by_key(|at| samples[*at].len() * 2 <= table.rows.len().min(SAMPLE_SIZE));
    for at in order {
        let name = &table.names[at];
        if at == naming || columns[at].to.is_some() || columns[at].is_secret || table.format.is_some() {
            continue;
        }
        let is_free = |to: &&str| {
            let mut others = columns.iter().zip(&samples).filter(|(other, _)| other.to.as_deref() == Some(*to));
            others.all(|(_, other)| are_apart(other, &samples[at]))
                && is_unnamed(name) == is_unnamed(&table.names[naming])
        };
        // `MAC 2` is not the node's address just because the values of a fuller `MAC 1` are in doubt.
        let is_second = || {
            (0..at).any(|other| {
                columns[other].to.is_none()
                    && samples[other].len() > samples[at].len()
                    && table.names[other].trim_end_matches(char::is_numeric) == name.trim_end_matches(char::is_numeric)
            })
        };
        // A node that is listed twice may repeat its address.
        let (mut sample, mut seen) = (samples[at].clone(), BTreeSet::new());
        sample.retain(|(row, text)| seen.insert((table.rows[*row].text(naming), *text)));
        let guess = match by_values(name, &sample) {
            Some(to) if is_free(&to) && !is_second() => Some(to),
            _ => None,
        };
        if let Some(to) = guess
            && !table.rows.iter().any(|row| row.is_part && !row.text(at).is_empty())
        {
            builder.explain(name, format!("its values are {}addresses", if to == HWADDR { "MAC " } else { "" }), true);
        }
        // A column without a name might hold passwords, so it is skipped unless its values are recognized.
        columns[at].to = guess.or(is_unnamed(name).then_some("")).map(str::to_owned);
    }
    columns
}

/// Beside a column that names the BMC, such as `iDRAC IP`, a column such as `Mgmt IP` is the address of the node.
fn reassign_management_address(
    table: &Table<'_>,
    samples: &[Vec<(usize, &str)>],
    columns: &mut [Column],
    builder: &mut InventoryBuilder,
) {
    let mapped_to =
        |to: &str| -> Vec<usize> { (0..columns.len()).filter(|at| columns[*at].to.as_deref() == Some(to)).collect() };
    let is_certain =
        |at: &usize| columns[*at].is_specified || columns[*at].is_own || fields::names_bmc(&table.names[*at]);
    let (bmcs, others): (Vec<usize>, Vec<usize>) = mapped_to(CONTROLLER).into_iter().partition(is_certain);
    let addresses = mapped_to(ADDRESS);
    for at in others {
        let Some(bmc) = bmcs.iter().find(|bmc| !are_apart(&samples[**bmc], &samples[at])) else { continue };
        let is_free = addresses.iter().all(|other| are_apart(&samples[*other], &samples[at]));
        columns[at].to = Some(ADDRESS.to_owned());
        columns[at].precedence += 1;
        if is_free {
            builder.explain(&table.names[at], format!("{} is the BMC address", table.names[*bmc]), true);
        }
    }
}

/// Returns the attribute that the values of a column suggest: addresses, of which each row has its own.
fn by_values(name: &str, sample: &[(usize, &str)]) -> Option<&'static str> {
    let words = secrets::words(name);
    if sample.is_empty() || words.iter().any(|word| OF_OTHERS.split(' ').any(|other| other == word)) {
        return None;
    }
    let texts = || sample.iter().map(|(_, text)| *text);
    let are_all = |found: &[&str]| found.len() * 5 >= sample.len() * 4 && differ(found.iter());
    let is_url = |text: &str| values::bmc_url(text).is_some() && !text.starts_with("http") && !text.starts_with("ssh");
    let is_bmc = words.iter().map(String::as_str).chain(name.split([' ', '_', '-', '.'])).any(fields::is_bmc);
    let addresses: Vec<&str> = texts()
        .filter_map(values::address_in)
        .filter(|found| !found.starts_with("255.") && !values::is_network(found))
        .collect();
    if are_all(&addresses) {
        return if is_bmc || texts().all(is_url) { Some(CONTROLLER) } else { values::address(addresses[0]) };
    }
    (are_all(&texts().filter(|text| values::is_hardware_address(text)).collect::<Vec<_>>()) && !is_bmc)
        .then_some(HWADDR)
}

#[cfg(test)]
mod tests {
    use super::super::testing::shown;
    use super::super::{Reading, read_bytes};

    #[test]
    fn files_of_other_programs_are_read_by_their_names_and_values() {
        let mut wrong = Vec::new();
        for case in include_str!("testdata/readings.txt").split("\n### ").skip(1) {
            let (head, rest) = case.split_once('\n').expect("a title");
            let (file, expected) = rest.split_once("=>\n").expect("what it is read as");
            let options = head.find('{').map(|at| serde_json::from_str(&head[at..]).expect("options"));
            let found = read_bytes(file.as_bytes(), &options.unwrap_or_else(Reading::default)).map(|plan| {
                let guesses = plan.columns.iter().filter(|it| it.is_guess).map(|it| format!("guess {}", it.name));
                shown(&plan).into_iter().chain(guesses).chain(plan.warnings.lines()).collect::<Vec<_>>().join("\n")
            });
            let found = found.unwrap_or_else(|error| format!("refused: {error}"));
            let holds = |line: &str| line.strip_prefix("not ").map_or(found.contains(line), |it| !found.contains(it));
            wrong.extend(expected.lines().filter(|line| !holds(line)).map(|line| format!("{head}: {line}\n{found}")));
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
    }
}
