//! Decodes the bytes of a file into text: detects the character encoding, and strips terminal colors and code fences.

use std::borrow::Cow;

use encoding_rs::{Encoding, MACINTOSH, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

use super::InventoryProblem;

/// The text of a file, and what had to be assumed to read it.
#[derive(Debug)]
pub(super) struct Text<'a> {
    /// The text. Every line ends with a line feed.
    pub(super) text: Cow<'a, str>,
    /// A note for the user about an encoding that the file does not identify.
    pub(super) assumed: Option<String>,
}

/// Prefixes of files that cannot be imported as they are, and what to do with them.
const FOREIGN: &[(&[u8], &str)] = &[
    (b"\x1f\x8b", "the file is compressed with gzip; run gunzip first"),
    (b"BZh", "the file is compressed with bzip2; run bunzip2 first"),
    (b"\xfd7zXZ\0", "the file is compressed with xz; run unxz first"),
    (b"\x28\xb5\x2f\xfd", "the file is compressed with zstd; run unzstd first"),
    (b"7z\xbc\xaf", "the file is a 7z archive; extract it first"),
    (b"Rar!", "the file is a RAR archive; extract it first"),
    (b"%PDF", "the file is a PDF; export the table as CSV or xlsx instead"),
    (b"{\\rtf", "the file is an RTF document; save it as plain text"),
    (b"SQLite format 3", "the file is an SQLite database; export the table as CSV"),
];

/// Decodes the text of a file, in the given encoding or in the one that its bytes indicate.
///
/// # Errors
/// [`InventoryProblem::Format`] with the cause if it is not text.
pub(super) fn read<'a>(bytes: &'a [u8], encoding: Option<&str>) -> Result<Text<'a>, InventoryProblem> {
    let refuse = |cause: &str| Err(InventoryProblem::Format(cause.to_owned()));
    if let Some((_, cause)) = FOREIGN.iter().find(|(mark, _)| bytes.starts_with(mark)) {
        return refuse(cause);
    }
    let named = match encoding {
        Some(label) => Some(by_label(label)?),
        None => Encoding::for_bom(bytes).map(|(found, _)| found).or_else(|| utf16_without_mark(bytes)),
    };
    let (found, assumed) = match named {
        Some(found) => (found, None),
        None => match std::str::from_utf8(bytes) {
            Ok(_) => (UTF_8, None),
            Err(error) => {
                let line = 1 + bytes[..error.valid_up_to()].iter().filter(|byte| **byte == b'\n').count();
                let found = legacy(bytes);
                let assumed = format!(
                    "line {line}: not valid UTF-8, so the file was read as {}; if characters look wrong, specify \
                     --encoding",
                    found.name()
                );
                (found, Some(assumed))
            }
        },
    };
    let (text, was_wrong) = match &assumed {
        Some(_) if is_mostly_utf8(bytes) => (Cow::Owned(repaired(bytes)), false),
        _ => {
            let (text, _, was_wrong) = found.decode(bytes);
            (text, was_wrong)
        }
    };
    if was_wrong && encoding.is_some() {
        return refuse(&format!(
            "the file is not valid {}; omit --encoding, or specify another encoding",
            found.name()
        ));
    }
    if let Some(at) = text.find('\0') {
        let line = 1 + text[..at].matches('\n').count();
        return refuse(&format!("line {line} contains a NUL byte; the file is binary or damaged"));
    }
    if was_wrong {
        return refuse("the file is binary; supported inventories are JSON, YAML, INI, CSV, xlsx and lists of names");
    }
    Ok(Text { text: strip_formatting(unix_lines(text)), assumed })
}

/// Returns whether a text is in UTF-8 apart from some letters in another encoding, as when two files were joined.
fn is_mostly_utf8(bytes: &[u8]) -> bool {
    let (mut good, mut bad) = (0, 0);
    for chunk in bytes.utf8_chunks() {
        good += chunk.valid().chars().filter(|letter| !letter.is_ascii()).count();
        bad += chunk.invalid().len();
    }
    good > bad
}

fn repaired(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.push_str(&WINDOWS_1252.decode_without_bom_handling(chunk.invalid()).0);
    }
    text
}

/// Returns a table whose rows were quoted as a whole, without these quotes: `"Hostname;IP"`. None for any other text.
fn unquoted(text: &str) -> Option<String> {
    let inner = |line: &str| {
        let inner = line.trim().strip_prefix('"')?.strip_suffix('"')?;
        (!inner.replace("\"\"", "").contains('"')).then(|| inner.replace("\"\"", "\""))
    };
    inner(text.lines().next()?).filter(|first| first.contains([',', ';', '\t']))?;
    let lines: Option<Vec<String>> =
        text.lines().map(|line| if line.trim().is_empty() { Some(String::new()) } else { inner(line) }).collect();
    lines.filter(|lines| lines.len() > 1).map(|lines| lines.join("\n") + "\n")
}

/// Removes what a terminal or chat added to the text: colours, and the fences of a code block.
fn strip_formatting(text: Cow<'_, str>) -> Cow<'_, str> {
    let mut text = text;
    if text.contains("\x1b[") {
        let mut parts = text.split("\x1b[");
        let mut plain = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let end = part.find(|letter: char| letter.is_ascii_alphabetic()).map_or(0, |end| end + 1);
            plain.push_str(&part[end..]);
        }
        text = Cow::Owned(plain);
    }
    // Text from a web page may have non-breaking spaces. JSON keeps them, because blanks matter only inside quotes and
    // are intended there.
    if text.contains('\u{a0}') && !text.trim_start().starts_with('{') {
        text = Cow::Owned(text.replace('\u{a0}', " "));
    }
    if let Some(plain) = unquoted(&text) {
        text = Cow::Owned(plain);
    }
    let trimmed = text.trim();
    if trimmed.starts_with("```") && trimmed.len() > 6 && trimmed.ends_with("```") {
        let inner = trimmed.trim_end_matches('`').split_once('\n').map_or("", |(_, inner)| inner);
        // An empty first line keeps the line numbers correct.
        text = Cow::Owned(format!("\n{inner}"));
    }
    text
}

fn by_label(label: &str) -> Result<&'static Encoding, InventoryProblem> {
    let label = match label.to_ascii_lowercase().as_str() {
        "mac" | "macroman" | "mac-roman" => "macintosh".to_owned(),
        "ansi" | "latin1" | "latin-1" | "windows" => "windows-1252".to_owned(),
        "utf16" => "utf-16".to_owned(),
        other => other.to_owned(),
    };
    Encoding::for_label(label.as_bytes()).ok_or_else(|| {
        let known = "utf-8, utf-16, windows-1252, iso-8859-15, windows-1250, windows-1251, macintosh, shift_jis, gbk";
        let label: String = label.chars().take(40).collect();
        InventoryProblem::Format(format!("unknown encoding {label:?}; use {known} or another WHATWG encoding label"))
    })
}

/// Detects UTF-16 without a byte order mark: if most letters are Latin, every other byte is zero.
fn utf16_without_mark(bytes: &[u8]) -> Option<&'static Encoding> {
    let sample = &bytes[..bytes.len().min(1024) & !1];
    let zeros = |first: usize| sample.iter().skip(first).step_by(2).filter(|byte| **byte == 0).count();
    let many = |count: usize| sample.len() >= 4 && count * 10 > sample.len() / 2 * 7;
    match (zeros(0), zeros(1)) {
        (0, low) if many(low) => Some(UTF_16LE),
        (high, 0) if many(high) => Some(UTF_16BE),
        _ => None,
    }
}

/// Returns the most likely legacy encoding. Old Macintosh systems end lines with only a carriage return.
fn legacy(bytes: &[u8]) -> &'static Encoding {
    let is_macintosh = bytes.contains(&b'\r') && !bytes.contains(&b'\n');
    if is_macintosh { MACINTOSH } else { WINDOWS_1252 }
}

fn unix_lines(text: Cow<'_, str>) -> Cow<'_, str> {
    if text.contains('\r') { Cow::Owned(text.replace("\r\n", "\n").replace('\r', "\n")) } else { text }
}

#[cfg(test)]
mod tests {
    use snapbox::{assert_data_eq, str};

    use super::*;

    #[test]
    fn every_supported_encoding_yields_the_same_text() {
        let utf16 = |little: bool| -> Vec<u8> {
            "node,Zoë"
                .encode_utf16()
                .flat_map(|unit| if little { unit.to_le_bytes() } else { unit.to_be_bytes() })
                .collect()
        };
        for bytes in [
            "node,Zoë".as_bytes().to_vec(),
            [b"\xef\xbb\xbf".to_vec(), "node,Zoë".as_bytes().to_vec()].concat(),
            [b"\xff\xfe".to_vec(), utf16(true)].concat(),
            [b"\xfe\xff".to_vec(), utf16(false)].concat(),
            utf16(true),
            utf16(false),
        ] {
            let read = read(&bytes, None).expect("a text");
            assert_eq!((&*read.text, read.assumed), ("node,Zoë", None));
        }
        let old = read(b"a\nZo\xeb", None).expect("a text");
        assert_eq!(old.text, "a\nZoë");
        assert_data_eq!(
            old.assumed.expect("told"),
            str![
                "line 2: not valid UTF-8, so the file was read as windows-1252; if characters look wrong, specify \
                 --encoding"
            ]
        );
        assert_eq!(read(b"Zo\xc3\xab \xc5\x81uk\xeb", None).expect("a text").text, "Zoë Łukë", "two encodings in one");
        assert_eq!(read(b"```csv\n\x1b[32mnode\x1b[0m\n```\n", None).expect("a text").text, "\nnode\n");
        assert_eq!(read(b"Zo\x91\r", None).expect("a text").text, "Zoë\n", "as an old Macintosh wrote it");
        assert_eq!(read(b"Zo\x91\n", Some("mac")).expect("a text").text, "Zoë\n");
    }

    #[test]
    fn a_binary_file_is_rejected_with_its_type() {
        let refusal = |bytes: &[u8]| read(bytes, None).expect_err("a refusal").to_string();
        assert!(refusal(b"\x1f\x8b\x08").contains("gunzip"));
        assert_data_eq!(refusal(b"a\nELF\0\0\x01"), str!["line 2 contains a NUL byte; the file is binary or damaged"]);
        assert!(read(b"x", Some("klingon")).expect_err("a refusal").to_string().contains("klingon"));
    }
}
