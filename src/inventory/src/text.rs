//! Decodes an inventory file, in the encoding that the user may have named.

use std::borrow::Cow;

use collective_types::text::{decode_as, with_line_feeds};
use encoding_rs::{Encoding, UTF_8};

use super::{InventoryError, refuse};

/// Returns the text of a file. Every line ends with a line feed.
///
/// # Errors
/// [`InventoryError`] if the encoding is unknown, or the file is not text in it.
pub(super) fn read<'a>(bytes: &'a [u8], label: Option<&str>) -> Result<Cow<'a, str>, InventoryError> {
    let encoding = label.map_or(Ok(UTF_8), by_label)?;
    decode_as(bytes, encoding).map(with_line_feeds).map_err(|error| {
        let cause = format!("{}, or name its encoding with --encoding, such as windows-1252", error.cause());
        refuse(format!("line {}", error.line), cause)
    })
}

fn by_label(label: &str) -> Result<&'static Encoding, InventoryError> {
    Encoding::for_label(label.as_bytes()).ok_or_else(|| {
        let known = "utf-16le, windows-1252, iso-8859-15, windows-1250, windows-1251, macintosh, shift_jis, gbk";
        let label: String = label.chars().take(40).collect();
        refuse("", format!("unknown encoding {label:?}; use {known} or another WHATWG encoding label"))
    })
}

#[cfg(test)]
mod tests {
    use snapbox::{assert_data_eq, str};

    use super::*;

    #[test]
    fn a_legacy_encoding_must_be_named() {
        let bytes = b"node;room\r\nn1;\xa3\xf3d\x9f\r\n";
        assert_data_eq!(
            read(bytes, None).expect_err("no UTF-8").to_string(),
            str!["line 2: not UTF-8; save it as UTF-8, or name its encoding with --encoding, such as windows-1252"]
        );
        assert_eq!(read(bytes, Some("Windows-1250")).expect("a text"), "node;room\nn1;Łódź\n");
        assert!(read(bytes, Some("klingon")).expect_err("unknown").to_string().contains("klingon"));
    }
}
