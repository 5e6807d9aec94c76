//! Decodes the strings in SDRs and FRU data, in the four encodings of the type/length byte.

/// Decodes a text. `kind` is the byte before it, whose two highest bits name the encoding.
///
/// The first encoding is binary in FRU data and Unicode in SDRs, so the caller supplies its decoder as `plain`.
pub(super) fn decode(kind: u8, bytes: &[u8], plain: fn(&[u8]) -> String) -> String {
    match kind >> 6 {
        0 => plain(bytes),
        1 => {
            let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
            digits.map(|digit| char::from(b"0123456789 -.:,_"[usize::from(digit)])).collect()
        }
        2 => {
            let letters = bytes.chunks(3).flat_map(|group| {
                let bits = group.iter().rev().fold(0, |bits, byte| bits << 8 | u32::from(*byte));
                (0..group.len() * 8 / 6).map(move |at| char::from((bits >> (6 * at) & 0x3f) as u8 + b' '))
            });
            letters.collect()
        }
        _ => letters(bytes),
    }
}

/// Returns two hexadecimal digits for each byte.
pub(super) fn hex(bytes: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(bytes)
}

/// Decodes Unicode. Firmware often labels ASCII as Unicode, and the specification does not name an encoding.
pub(super) fn unicode(bytes: &[u8]) -> String {
    let [_, 0, ..] = bytes else { return letters(bytes) };
    let units = bytes.as_chunks().0.iter().map(|unit| u16::from_le_bytes(*unit)).take_while(|unit| *unit != 0);
    String::from_utf16_lossy(&units.collect::<Vec<_>>())
}

/// Decodes Latin-1 or UTF-8, up to the first zero: what follows it is left over from another text.
pub(super) fn letters(bytes: &[u8]) -> String {
    let bytes = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
    str::from_utf8(bytes).map_or_else(|_| bytes.iter().copied().map(char::from).collect(), str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_four_ipmi_string_encodings_are_decoded() {
        assert_eq!(decode(0x02, &[0x12, 0xab], hex), "12ab");
        assert_eq!(decode(0x06, b"F\0a\0n\0", unicode), "Fan");
        assert_eq!(decode(0x03, b"Fan", unicode), "Fan");
        assert_eq!(decode(0x42, &[0x12, 0xc3], hex), "12.3");
        assert_eq!(decode(0x83, &[0x29, 0xdc, 0xa6], hex), "IPMI");
        assert_eq!(decode(0xc8, b"L\xfcfter\0x", hex), "Lüfter");
        assert_eq!(decode(0xc7, "Lüfter".as_bytes(), hex), "Lüfter");
    }
}
