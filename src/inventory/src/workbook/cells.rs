//! Converts a spreadsheet cell to text: numbers follow simple formats, dates are ISO 8601, and errors are empty.

use calamine::{Data, ExcelDateTime};

/// Seconds in a day. A time of day is stored as a fraction of a day.
const DAY: f64 = 86_400.0;

/// Returns the displayed text of a cell. `format` is its number format, such as `0000`.
pub(super) fn text(cell: &Data, format: Option<&str>) -> String {
    match cell {
        Data::Float(number) => decimals(*number, format).unwrap_or_else(|| with_zeros(shown(*number), format)),
        Data::Int(number) => decimals(*number as f64, format).unwrap_or_else(|| with_zeros(number.to_string(), format)),
        Data::DateTime(date) => moment(date),
        Data::DateTimeIso(date) => {
            let date = date.replace('T', " ");
            date.strip_suffix(" 00:00:00").unwrap_or(&date).to_owned()
        }
        Data::DurationIso(time) => clock(time).unwrap_or_else(|| time.clone()),
        // The error of a formula is not a value of the node.
        Data::Error(_) => String::new(),
        cell => cell.to_string(),
    }
}

/// Formats a number with the 15 digits that spreadsheets keep. Whole numbers have no decimals.
fn shown(number: f64) -> String {
    format!("{number:.14e}").parse().unwrap_or(number).to_string()
}

/// Formats a number with fixed decimals, as a percentage, or with text around it: `0.00`, `50%`, `"R"00`. None for
/// other formats.
fn decimals(number: f64, format: Option<&str>) -> Option<String> {
    let format = format?.split(';').next()?;
    let (mut before, mut digits, mut behind) = (String::new(), String::new(), String::new());
    let mut signs = format.chars();
    while let Some(sign) = signs.next() {
        let is_behind = !behind.is_empty();
        let text = if digits.is_empty() { &mut before } else { &mut behind };
        match sign {
            '"' => text.extend(signs.by_ref().take_while(|sign| *sign != '"')),
            '\\' => text.extend(signs.next()),
            '0' | '.' if !is_behind => digits.push(sign),
            '%' | ' ' | '-' | '/' => text.push(sign),
            _ => return None,
        }
    }
    let (whole, places) = digits.split_once('.').unwrap_or((&digits, ""));
    let is_special = !places.is_empty() || !before.is_empty() || !behind.is_empty();
    if whole.is_empty() || !is_special || places.contains('.') || number < 0.0 {
        return None;
    }
    let number = if behind.contains('%') { number * 100.0 } else { number };
    let width = whole.len() + if places.is_empty() { 0 } else { places.len() + 1 };
    Some(format!("{before}{number:0width$.places$}{behind}", places = places.len()))
}

/// Adds leading zeros if the format consists of zeros: with `0000`, a 7 is displayed as 0007.
fn with_zeros(number: String, format: Option<&str>) -> String {
    let is_plain = |format: &&str| format.bytes().all(|sign| sign == b'0');
    match format.filter(is_plain) {
        Some(format) if number.bytes().all(|digit| digit.is_ascii_digit()) => {
            format!("{number:0>width$}", width = format.len())
        }
        _ => number,
    }
}

fn moment(date: &ExcelDateTime) -> String {
    let days = date.as_f64();
    // There is no date before the first day, so such a cell holds a time.
    if date.is_duration() || days < 1.0 {
        let seconds = (days * DAY).round();
        let (hours, rest) = ((seconds / 3_600.0).trunc(), seconds.abs() % 3_600.0);
        return format!("{hours:02}:{:02}:{:02}", (rest / 60.0).trunc(), rest % 60.0);
    }
    let (year, month, day, hour, minute, second, _) = date.to_ymd_hms_milli();
    match (hour, minute, second) {
        (0, 0, 0) => format!("{year:04}-{month:02}-{day:02}"),
        _ => format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}"),
    }
}

/// Converts `PT08H15M00S` to `08:15:00`.
fn clock(time: &str) -> Option<String> {
    let (hours, rest) = time.strip_prefix("PT")?.split_once('H')?;
    let (minutes, rest) = rest.split_once('M')?;
    let seconds = rest.strip_suffix('S')?.split(['.', ',']).next()?;
    Some(format!("{hours:0>2}:{minutes:0>2}:{seconds:0>2}"))
}

#[cfg(test)]
mod tests {
    use calamine::ExcelDateTimeType::{DateTime, TimeDelta};

    use super::*;

    #[test]
    fn a_cell_is_converted_to_its_displayed_text() {
        let date = |days, kind| Data::DateTime(ExcelDateTime::new(days, kind, false));
        for (cell, format, seen) in [
            (Data::Float(7.0), None, "7"),
            (Data::Float(7.0), Some("00000"), "00007"),
            (Data::Float(7.5), Some("00"), "7.5"),
            (Data::Float(2.1), Some("0.00"), "2.10"),
            (Data::Float(0.5), Some("0%"), "50%"),
            (Data::Float(3.0), Some("\"R\"00"), "R03"),
            (Data::Float(7.0), Some("#,##0"), "7"),
            (Data::Float(0.1 + 0.2), None, "0.3"),
            (Data::Float(12_345_678_901_234.0), None, "12345678901234"),
            (Data::Bool(true), None, "true"),
            (date(45_352.0, DateTime), None, "2024-03-01"),
            (date(45_352.25, DateTime), None, "2024-03-01 06:00:00"),
            (date(0.343_75, DateTime), None, "08:15:00"),
            (date(1.25, TimeDelta), None, "30:00:00"),
            (Data::DateTimeIso("2024-03-01T06:00:00".to_owned()), None, "2024-03-01 06:00:00"),
            (Data::DateTimeIso("2024-03-01".to_owned()), None, "2024-03-01"),
            (Data::DurationIso("PT08H15M00S".to_owned()), None, "08:15:00"),
            (Data::Error(calamine::CellErrorType::NA), None, ""),
        ] {
            assert_eq!(text(&cell, format), seen, "{cell:?}");
        }
    }
}
