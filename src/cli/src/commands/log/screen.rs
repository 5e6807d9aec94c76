//! Fits the sections of a report on one screen.

use crate::text::{Text, shown};

/// The lines of a report. A terminal of 24 lines also needs one for the prompt.
const LINES_MAX: usize = 23;
/// The width if the output is not a terminal, and the smallest one that is used.
const COLUMNS_DEFAULT: usize = 120;
const COLUMNS_MIN: usize = 80;

/// A title with its lines.
#[derive(Debug, Default)]
pub(super) struct Section {
    pub(super) title: String,
    /// The text that follows the title if there are no lines. It may be empty.
    pub(super) if_empty: &'static str,
    pub(super) lines: Vec<String>,
    /// Whether the lines are in the order of time, so that the last ones are kept. Otherwise the first ones are.
    pub(super) is_chronological: bool,
    /// A digest of all lines, for the title of a shortened section.
    pub(super) digest: String,
    /// The section's relative share of the screen if not all lines fit.
    pub(super) weight: usize,
}

impl Section {
    /// Returns the title and `count` of the lines.
    fn render(&self, count: usize) -> Vec<String> {
        let Self { title, lines, .. } = self;
        let all = lines.len();
        let heading = match all {
            0 if self.if_empty.is_empty() => title.clone(),
            0 => format!("{title}: {}", self.if_empty),
            _ if count == all => format!("{title}:"),
            _ if self.is_chronological => format!("{title} (last {count} of {all}): {}", self.digest),
            _ => format!("{title} (first {count} of {all}): {}", self.digest),
        };
        let kept = if self.is_chronological { &lines[all - count..] } else { &lines[..count] };
        std::iter::once(heading.trim_end().to_owned()).chain(kept.iter().map(|line| format!("  {line}"))).collect()
    }
}

/// Returns the width of the screen.
pub(super) fn columns(is_terminal: bool) -> usize {
    match rustix::termios::tcgetwinsize(rustix::stdio::stdout()) {
        Ok(size) if is_terminal && size.ws_col > 0 => usize::from(size.ws_col).max(COLUMNS_MIN),
        _ => COLUMNS_DEFAULT,
    }
}

/// Returns the sections with all their lines.
pub(super) fn complete(sections: &[Section]) -> String {
    Text::of_lines(sections.iter().flat_map(|section| section.render(section.lines.len())))
}

/// Returns as much of the sections as fits on a screen, of which `reserved` lines are needed otherwise.
pub(super) fn fitted(sections: &[Section], columns: usize, reserved: usize) -> String {
    let mut free = LINES_MAX.saturating_sub(reserved + sections.len());
    let mut counts = vec![0; sections.len()];
    // The sections take turns, so that a long one cannot displace the others.
    for _ in 0..LINES_MAX {
        for (section, count) in sections.iter().zip(&mut counts) {
            let taken = section.weight.min(section.lines.len() - *count).min(free);
            *count += taken;
            free -= taken;
        }
    }
    let lines = sections.iter().zip(counts).flat_map(|(section, count)| section.render(count));
    Text::of_lines(lines.map(|line| shorten(&shown(&line), columns)))
}

/// Shortens a line: first the padding of its columns, then its end. It ends after a word, so that no name looks like
/// another.
fn shorten(line: &str, columns: usize) -> String {
    if line.chars().count() <= columns {
        return line.to_owned();
    }
    let indent = if line.starts_with(' ') { "  " } else { "" };
    let cells: Vec<_> = line.split("    ").map(str::trim).filter(|cell| !cell.is_empty()).collect();
    let line = format!("{indent}{}", cells.join("  "));
    if line.chars().count() <= columns {
        return line;
    }
    let start: String = line.chars().take(columns - "...".len()).collect();
    let end = start.rfind([' ', ',']).map_or(start.len(), |separator| separator + 1);
    let kept = &start[..end];
    // A noderange that was cut already has its dots.
    format!("{}...", kept.trim_end().strip_suffix("...").unwrap_or(kept))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn section(title: &str, lines: usize, is_chronological: bool) -> Section {
        let lines = (1..=lines).map(|number| format!("{title}{number}")).collect();
        Section { title: title.to_owned(), if_empty: "none", lines, is_chronological, weight: 1, ..Section::default() }
    }

    #[test]
    fn long_sections_share_the_lines_that_short_ones_leave() {
        let sections = [section("a", 500, false), section("b", 0, true), section("c", 1, true), section("d", 90, true)];
        assert_eq!(fitted(&sections, 80, 0).lines().count(), LINES_MAX);
        let expected = "a (first 2 of 500):\n  a1\n  a2\nb: none\nc:\n  c1\nd (last 2 of 90):\n  d89\n  d90\n";
        assert_eq!(fitted(&sections, 80, LINES_MAX - 9), expected);
        assert_eq!(complete(&sections).lines().count(), 595);
    }

    #[test]
    fn a_wide_line_loses_its_padding_and_then_whole_words() {
        let line = "  10:00  anna      power off n1,n100";
        assert_eq!(shorten(line, 36), line);
        assert_eq!(shorten(line, 32), "  10:00  anna  power off n1,n100");
        assert_eq!(shorten(line, 31), "  10:00  anna  power off n1,...");
        assert_eq!(shorten("power off n1,... (1000 nodes)", 22), "power off n1,...");
    }
}
