//! Splits whitespace-aligned tables, as many programs print them, into cells.

use super::grid::Line;

/// Splits lines, of which the first is the header, into cells; none if they have no columns in common.
///
/// Columns end where the lines are blank. Where the lines are not aligned, each word is a cell, if a line has as many
/// as the header.
pub(super) fn split(lines: &[(usize, &str)]) -> Option<Vec<Line>> {
    let ((_, header), rows) = lines.split_first().filter(|(_, rows)| !rows.is_empty())?;
    let words = |line: &str| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    let count = words(header).len();
    if !header.trim().contains("  ") && rows.iter().all(|(_, line)| line.split_whitespace().count() == count) {
        return Some(lines.iter().map(|(number, line)| (*number, words(line))).collect());
    }
    let letters: Vec<Vec<char>> = lines.iter().map(|(_, line)| line.chars().collect()).collect();
    let is_blank = |line: &[char], at: usize| line.get(at).is_none_or(|letter| *letter == ' ');
    let (head, body) = letters.split_first()?;
    let crossing = |at: &usize| body.iter().filter(|line| !is_blank(line, *at)).count();
    let indent = head.iter().take_while(|letter| **letter == ' ').count();
    let mut cuts = vec![0];
    for start in (indent + 2..head.len().min(2_000)).filter(|at| !is_blank(head, *at) && is_blank(head, at - 1)) {
        let cut = (0..start).rev().take_while(|at| is_blank(head, *at)).min_by_key(crossing)?;
        // A single space may be part of a column name. In that case values span it, or there is no value below the next
        // word.
        let has_values = (start..).take_while(|at| !is_blank(head, *at)).any(|at| crossing(&at) > 0);
        if is_blank(head, start - 2) || crossing(&cut) == 0 && has_values {
            cuts.push(cut);
        }
    }
    let cells = |line: &[char], text: &str| -> Option<Vec<String>> {
        if cuts[1..].iter().all(|cut| is_blank(line, *cut)) {
            let ends = cuts[1..].iter().copied().chain([line.len()]);
            let cell = |(start, end): (&usize, usize)| {
                line.iter().take(end).skip(*start).collect::<String>().trim().to_owned()
            };
            return Some(cuts.iter().zip(ends).map(cell).collect());
        }
        let apart = text.split("  ").map(str::trim).filter(|cell| !cell.is_empty()).map(str::to_owned).collect();
        [apart, words(text)].into_iter().find(|cells| cells.len() == cuts.len())
    };
    let found: Vec<_> = letters.iter().zip(lines).map(|(line, (_, text))| cells(line, text)).collect();
    let is_table = cuts.len() > 1 && found.iter().flatten().count() * 4 > lines.len() * 3;
    let line = |(cells, (number, text)): (Option<_>, &(usize, &str))| {
        (*number, cells.unwrap_or_else(|| vec![(*text).to_owned()]))
    };
    is_table.then(|| found.into_iter().zip(lines).map(line).collect())
}

#[cfg(test)]
mod tests {
    use super::super::testing::read;

    #[test]
    fn column_aligned_output_is_read_as_a_table() {
        let expected = ["node n1: location.rack=R1 net.ipv4_address=10.0.0.1", "node n2: location.rack=R2"];
        for text in [
            "Hostname  IP address  Rack\nn1        10.0.0.1    R1\nn2                    R2\n",
            "NAME   IP         RACK\nn1     10.0.0.1   R1\nn2                R2\n",
        ] {
            assert_eq!(read(text), expected, "{text}");
        }
        assert_eq!(
            read("Hostname IP Rack\nn1 10.0.0.1 R1\nn2 10.0.0.2 R2\n")[1],
            "node n2: location.rack=R2 net.ipv4_address=10.0.0.2"
        );
    }
}
