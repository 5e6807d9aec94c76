//! Adds an iPXE script to the CD image of the iPXE package, for BIOS and for UEFI.
//!
//! The image is prepared once, with a placeholder for the script. The images of all nodes share it, and differ only
//! there.

use std::io::{self, Cursor, Write};
use std::ops::Range;

/// The maximum length of a script. ISOLINUX passes it as the kernel command line, from a file of one sector.
pub(crate) const SCRIPT_BYTES_MAX: usize = 1_800;
const SECTOR_BYTES: usize = 2_048;
/// Where the primary volume descriptor has the record of the root directory (ECMA-119, section 8.4.18).
const ROOT_RECORD: usize = 16 * SECTOR_BYTES + 156;
const PLACEHOLDER: [u8; SCRIPT_BYTES_MAX] = [b'~'; SCRIPT_BYTES_MAX];

/// A CD image with room for a script.
#[derive(Debug)]
pub(crate) struct Template {
    bytes: Vec<u8>,
    /// Where the script goes.
    places: Vec<usize>,
}

impl Template {
    /// Prepares an image that starts iPXE through ISOLINUX, an EFI system partition, or both.
    pub(crate) fn new(mut bytes: Vec<u8>) -> io::Result<Self> {
        let mut places = Vec::new();
        if let Some((record, file)) = find_file(&bytes, &["ISOLINUX.CFG"]) {
            // The line belongs to the last label.
            let text = [&bytes[file.clone()], b"\n APPEND ", &PLACEHOLDER[..], b"\n"].concat();
            let sector = bytes.get_mut(file.start..file.start + SECTOR_BYTES).unwrap_or_default();
            Cursor::new(sector).write_all(&text)?;
            let size = text.len() as u32;
            bytes[record + 10..record + 18].copy_from_slice(&[size.to_le_bytes(), size.to_be_bytes()].concat());
            places.push(file.start + text.len() - 1 - SCRIPT_BYTES_MAX);
        }
        if let Some((_, file)) = find_file(&bytes, &["EFI.IMG", "ESP.IMG"]) {
            let partition = fatfs::FileSystem::new(Cursor::new(&mut bytes[file.clone()]), fatfs::FsOptions::new())?;
            partition
                .root_dir()
                .create_file("autoexec.ipxe")?
                .write_all(&[b"#!ipxe\n", &PLACEHOLDER[..], b"\n"].concat())?;
            partition.unmount()?;
            let place = bytes[file.clone()].windows(SCRIPT_BYTES_MAX).position(|window| window == PLACEHOLDER);
            places.push(file.start + place.ok_or_else(|| io::Error::other("its EFI partition is fragmented"))?);
        }
        if places.is_empty() {
            return Err(io::Error::other("it is not an iPXE ISO image"));
        }
        Ok(Self { bytes, places })
    }

    pub(crate) fn size(&self) -> u64 {
        self.bytes.len() as u64
    }

    /// Writes a part of the image with a script of one line.
    pub(crate) fn write(&self, script: &str, range: Range<usize>, mut to: impl Write) -> io::Result<()> {
        let script = format!("{script:SCRIPT_BYTES_MAX$}");
        let mut places = self.places.clone();
        places.sort_unstable();
        let mut at = range.start;
        for place in places {
            let [start, end] = [place, place + SCRIPT_BYTES_MAX].map(|limit| limit.clamp(at, range.end));
            to.write_all(&self.bytes[at..start])?;
            if start < end {
                to.write_all(&script.as_bytes()[start - place..end - place])?;
            }
            at = end;
        }
        to.write_all(&self.bytes[at..range.end])
    }
}

/// Returns the position of the directory record of a file in the root directory, and the extent of that file.
fn find_file(image: &[u8], names: &[&str]) -> Option<(usize, Range<usize>)> {
    let directory = extent(image, ROOT_RECORD)?;
    let mut record = directory.start;
    while record < directory.end {
        let length = usize::from(image[record]);
        if length == 0 {
            // No record crosses the end of a sector.
            record = (record + 1).next_multiple_of(SECTOR_BYTES);
            continue;
        }
        let name = image.get(record + 33..)?.get(..usize::from(*image.get(record + 32)?))?;
        if names.iter().any(|wanted| name.strip_suffix(b";1").unwrap_or(name).eq_ignore_ascii_case(wanted.as_bytes())) {
            return Some((record, extent(image, record)?));
        }
        record += length;
    }
    None
}

/// Returns the bytes that a directory record describes (ECMA-119, section 9.1).
fn extent(image: &[u8], record: usize) -> Option<Range<usize>> {
    let number = |at: usize| Some(u32::from_le_bytes(*image.get(record + at..)?.first_chunk()?) as usize);
    let start = number(2)?.checked_mul(SECTOR_BYTES)?;
    Some(start..start.checked_add(number(10)?).filter(|end| *end <= image.len())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_range_is_a_part_of_the_same_image() {
        let template = Template { bytes: vec![b'.'; 9_000], places: vec![5_000, 100] };
        let part = |range| {
            let mut bytes = Vec::new();
            template.write("exit", range, &mut bytes).expect("in memory");
            bytes
        };
        let whole = part(0..9_000);
        assert_eq!([&whole[99..105], &whole[4_999..5_005], &whole[6_799..6_801]], [&b".exit "[..], b".exit ", b" ."]);
        for range in [0..0, 0..100, 0..101, 102..103, 1_899..5_001, 6_800..9_000, 9_000..9_000] {
            assert_eq!(part(range.clone()), whole[range]);
        }
    }

    #[test]
    fn an_image_that_is_not_ipxe_is_rejected() {
        for bytes in [Vec::new(), vec![0; 40_000], vec![0xff; 40_000]] {
            assert!(Template::new(bytes).is_err());
        }
    }
}
