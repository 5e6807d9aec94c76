//! Reads a file that may be compressed, whatever its name says.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::Error;

/// The magic bytes of each format, its decompressor, and the Debian package that provides it.
const FORMATS: [(&[u8], &str, &str); 4] = [
    (b"\x1f\x8b", "gzip", "gzip"),
    (b"\x28\xb5\x2f\xfd", "zstd", "zstd"),
    (b"\xfd7zXZ\0", "xz", "xz-utils"),
    (b"BZh", "bzip2", "bzip2"),
];
/// The limit for a kernel, a module, a firmware file or a text file, after decompression.
const FILE_BYTES_MAX: u64 = 256 << 20;
const BUFFER_BYTES: usize = 256 << 10;

/// Passes the content of a file to a function.
pub(crate) fn read<T>(path: &Path, consume: impl FnOnce(&mut dyn Read) -> Result<T, Error>) -> Result<T, Error> {
    read_with_progress(path, |input, _| consume(input))
}

/// Returns the content of a kernel or a module.
pub(crate) fn read_all(path: &Path) -> Result<Vec<u8>, Error> {
    read(path, |input| read_limited(path, input))
}

/// Reads one file of an image into memory.
pub(crate) fn read_limited(path: &Path, input: impl Read) -> Result<Vec<u8>, Error> {
    let mut content = Vec::new();
    input.take(FILE_BYTES_MAX + 1).read_to_end(&mut content).map_err(Error::at(path))?;
    if content.len() as u64 > FILE_BYTES_MAX {
        let name = path.file_name().unwrap_or_default().display();
        return Err(Error::BadImage(format!("{name} of the image is larger than {} MiB", FILE_BYTES_MAX >> 20)));
    }
    Ok(content)
}

/// Like [`read`], but the callback also gets a function that returns the percentage of the file that has been read.
pub(crate) fn read_with_progress<T>(
    path: &Path,
    consume: impl FnOnce(&mut dyn Read, &dyn Fn() -> u64) -> Result<T, Error>,
) -> Result<T, Error> {
    let file = File::open(path).map_err(Error::at(path))?;
    let size = file.metadata().map_err(Error::at(path))?.len();
    let mut magic = [0; 6];
    file.read_at(&mut magic, 0).map_err(Error::at(path))?;
    // The program shares the position in the file with this process.
    let percent = || (&file).stream_position().unwrap_or_default() * 100 / size.max(1);
    let Some((_, program, package)) = FORMATS.iter().find(|(first, ..)| magic.starts_with(first)) else {
        return consume(&mut BufReader::with_capacity(BUFFER_BYTES, &file), &percent);
    };
    let mut command = Command::new(program);
    command.arg("-dc").stdin(file.try_clone().map_err(Error::at(path))?).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| Error::starting(program, package, &error))?;
    let mut output = BufReader::with_capacity(BUFFER_BYTES, child.stdout.take().expect("it is piped"));
    let result = consume(&mut output, &percent);
    if result.is_ok() {
        // The checksum comes last.
        io::copy(&mut output, &mut io::sink()).map_err(Error::at(path))?;
    }
    drop(output);
    let ended = child.wait_with_output().map_err(Error::at(path))?;
    let complaint = String::from_utf8_lossy(&ended.stderr);
    // A program that only lost its reader has no exit code, or complains about the pipe.
    if ended.status.code().is_some_and(|code| code != 0) && !complaint.contains("Broken pipe") {
        return Err(Error::BadImage(format!("{} is corrupt or truncated: {}", path.display(), complaint.trim())));
    }
    result
}
