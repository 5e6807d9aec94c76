//! Formats numbers and lists as text: ages, round-trip times, folded names, plain tables.

pub(super) use collective_api::text::fold_for_people;
pub(super) use collective_types::time::age;
use collective_types::time::millis;
use comfy_table::{Table, presets};

use super::text::shown;

/// Formats an age that may be unknown.
pub(super) fn maybe_age(ms: Option<u64>) -> String {
    ms.map_or_else(|| "-".to_owned(), age)
}

/// Formats how long ago a time in RFC 3339 was.
pub(super) fn age_since(time: &str) -> String {
    let since = humantime::parse_rfc3339_weak(time).ok();
    maybe_age(since.map(|since| millis(since.elapsed().unwrap_or_default())))
}

/// Formats a round-trip time.
pub(super) fn rtt(us: u64) -> String {
    match us {
        0..1_000 => format!("{us}us"),
        1_000..100_000 => format!("{}.{}ms", us / 1_000, us % 1_000 / 100),
        _ => format!("{}ms", us / 1_000),
    }
}

/// Returns `yes` or `no`.
pub(super) const fn yes_no(yes: bool) -> &'static str {
    if yes { "yes" } else { "no" }
}

/// Formats rows as columns, without borders or trailing blanks.
pub(super) fn table(header: Option<&[&str]>, rows: Vec<Vec<String>>) -> String {
    if rows.is_empty() && header.is_none() {
        return String::new();
    }
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    if let Some(header) = header {
        table.set_header(header.iter().copied());
    }
    // A cell must be a single line, too.
    table.add_rows(rows.iter().map(|row| row.iter().map(|cell| shown(cell))));
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.lines().map(|line| format!("{}\n", line.trim_end())).collect()
}

/// Colours the words for states and the warning lines, without changing the text.
pub(super) fn paint(text: &str) -> String {
    text.split_inclusive('\n').map(paint_line).collect()
}

fn paint_line(line: &str) -> String {
    let (body, end) = line.strip_suffix('\n').map_or((line, ""), |body| (body, "\n"));
    if body.starts_with("! ") {
        return format!("\u{1b}[31m{body}\u{1b}[0m{end}");
    }
    let words = body.split_inclusive(' ').map(|piece| {
        let word = piece.trim_end_matches(' ');
        match word {
            "alive" | "YES" => format!("\u{1b}[32m{word}\u{1b}[0m{}", &piece[word.len()..]),
            "suspect" => format!("\u{1b}[33m{word}\u{1b}[0m{}", &piece[word.len()..]),
            "down" | "NO" => format!("\u{1b}[31m{word}\u{1b}[0m{}", &piece[word.len()..]),
            _ => piece.to_owned(),
        }
    });
    words.chain([end.to_owned()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_have_two_units() {
        for (ms, text) in [
            (0, "0s"),
            (999, "0s"),
            (38_000, "38s"),
            (252_000, "4m12s"),
            (3_600_000, "1h"),
            (187_200_000, "2d4h"),
            (u64::MAX, "30500568904w6d"),
        ] {
            assert_eq!(age(ms), text);
        }
    }

    #[test]
    fn times_of_a_round_trip_keep_their_precision() {
        assert_eq!([rtt(412), rtt(1_250), rtt(250_000)], ["412us", "1.2ms", "250ms"]);
    }

    #[test]
    fn a_table_has_no_trailing_blanks() {
        let rows = vec![vec!["n1".to_owned(), String::new()], vec!["n10".to_owned(), "x".to_owned()]];
        assert_eq!(table(Some(&["NODE", "WHO"]), rows), "NODE  WHO\nn1\nn10   x\n");
    }

    #[test]
    fn colouring_output_adds_only_ansi_escape_codes() {
        let text = "mgt1  alive  downtown\n! mgt3 down\n";
        let painted = paint(text);
        assert!(painted.contains("\u{1b}[32malive\u{1b}[0m") && painted.contains("downtown"));
        let mut plain = painted.replace("\u{1b}[0m", "");
        for code in ["31", "32", "33"] {
            plain = plain.replace(&format!("\u{1b}[{code}m"), "");
        }
        assert_eq!(plain, text);
    }
}
