//! Reads one configuration file: checks its type, decodes its text, and locates errors.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::path::Path;

use collective_types::text::decode;
use rustix::fs::{OFlags, fcntl_setfl};

use super::{ConfigError, Layer};

/// The maximum size of a file in bytes. A real one has a few thousand.
const BYTES_MAX: u64 = 1 << 20;

/// Reads one configuration file.
///
/// # Errors
/// [`ConfigError::Read`] when the file cannot be read or is not a configuration file; otherwise [`ConfigError::Parse`]
/// with the position.
pub(super) fn read(path: &Path) -> Result<Layer, ConfigError> {
    let refuse = |reason: String| ConfigError::Read { path: path.to_owned(), reason };
    let bytes = read_bytes(path).map_err(|error| {
        refuse(match error.kind() {
            ErrorKind::NotFound => "no such file".to_owned(),
            ErrorKind::PermissionDenied => {
                "permission denied; use sudo, or make the file readable for the daemon's user: chmod o+r".to_owned()
            }
            _ => error.to_string(),
        })
    })?;
    let text = decode(&bytes).map_err(|error| ConfigError::Parse {
        path: path.to_owned(),
        line: error.line,
        column: 1,
        message: error.cause(),
    })?;
    toml::from_str(&text).map_err(|error| {
        let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
        let (line, column) = place(before);
        let message = match text.lines().nth(line - 1).and_then(without_quotes) {
            Some((key, value)) => format!("strings must be quoted: {key} = \"{value}\""),
            None if error.message().ends_with("expected a string") => {
                format!("{}; use quotes, and write an address as \"IP:PORT\"", error.message())
            }
            None => error.message().replace('\n', ", "),
        };
        ConfigError::Parse { path: path.to_owned(), line, column, message }
    })
}

/// Returns the key and the value of a line whose text value lacks quotes, such as `log = info`.
fn without_quotes(line: &str) -> Option<(&str, &str)> {
    let (key, value) = line.split_once('=')?;
    let (key, value) = (key.trim(), value.split(" #").next().unwrap_or_default().trim());
    let is_text = !value.is_empty() && !value.contains(['"', '\'', '[', ']', '{', '}', '=']);
    // A value that parses is a number or the like, so its error is a different one.
    (is_text && toml::from_str::<toml::Table>(&format!("key = {value}")).is_err()).then_some((key, value))
}

/// Returns the line and the column, from 1, of the position after a text.
fn place(before: &str) -> (usize, usize) {
    let last = before.rsplit('\n').next().unwrap_or_default();
    (before.matches('\n').count() + 1, last.chars().count() + 1)
}

/// Reads all bytes, up to the limit.
fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    // Without O_NONBLOCK, opening a pipe blocks until it has a writer.
    let file = File::options().read(true).custom_flags(OFlags::NONBLOCK.bits().cast_signed()).open(path)?;
    fcntl_setfl(&file, OFlags::empty())?;
    let found = file.metadata()?;
    if found.is_dir() {
        return Err(io::Error::other("it is a directory; specify a file"));
    }

    let mut bytes = Vec::new();
    file.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(io::Error::other(format!(
            "it exceeds the limit of {} MiB for a configuration file",
            BYTES_MAX >> 20
        )));
    }
    if bytes.is_empty() && found.file_type().is_fifo() {
        return Err(io::Error::other("it is a named pipe with no writer"));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wrong(bytes: &[u8]) -> String {
        let file = tempfile::NamedTempFile::new().expect("writable");
        std::fs::write(file.path(), bytes).expect("writable");
        read(file.path()).expect_err("no configuration").to_string().replace(&file.path().display().to_string(), "FILE")
    }

    #[test]
    fn files_that_windows_wrote_are_read() {
        let text = "# für mgt1\r\nname = 'mgt1'\r\nlog = 'Warning'\r\n";
        let utf16 =
            |order: fn(u16) -> [u8; 2]| [0xFEFF].into_iter().chain(text.encode_utf16()).flat_map(order).collect();
        let saved: [Vec<u8>; 4] =
            [text.into(), format!("\u{FEFF}{text}").into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)];
        for bytes in saved {
            let file = tempfile::NamedTempFile::new().expect("writable");
            std::fs::write(file.path(), &bytes).expect("writable");
            let layer = read(file.path()).expect("valid");
            assert_eq!(layer.name.expect("given").as_str(), "mgt1", "{bytes:?}");
            assert_eq!(layer.log.expect("given").as_str(), "warn", "{bytes:?}");
        }
    }

    #[test]
    fn an_invalid_file_is_rejected_with_the_cause() {
        assert_eq!(wrong(b"\x7fELF\x02\x01\0"), "FILE:1:1: not UTF-8; save it as UTF-8");
        assert_eq!(wrong(b"name = 'a'\n# f\xfcr\n"), "FILE:2:1: not UTF-8; save it as UTF-8");
        assert!(wrong(b"log = 'loud'\n").starts_with("FILE:1:7: unknown log level \"loud\"; use off, error,"));
        for (line, correction) in [
            ("log = info", "log = \"info\""),
            ("name = mgt1 # this one", "name = \"mgt1\""),
            ("listen = 10.0.0.1:7461", "listen = \"10.0.0.1:7461\""),
            ("state_dir = /srv/collective", "state_dir = \"/srv/collective\""),
        ] {
            let error = wrong(line.as_bytes());
            assert!(error.ends_with(&format!(": strings must be quoted: {correction}")), "{error}");
        }
        assert!(!wrong(b"volunteer = 3\n").contains("quotes"));
        let long = vec![b'#'; (BYTES_MAX + 1) as usize];
        assert_eq!(wrong(&long), "cannot read FILE: it exceeds the limit of 1 MiB for a configuration file");
        let folder = tempfile::tempdir().expect("writable");
        assert!(read(folder.path()).expect_err("wrong").to_string().ends_with("it is a directory; specify a file"));
        assert!(read(Path::new("/dev/zero")).expect_err("wrong").to_string().contains("limit of 1 MiB"));
        assert_eq!(read(Path::new("/dev/null")).expect("empty"), Layer::default());
    }

    #[test]
    fn a_configuration_can_be_read_from_a_pipe() {
        use rustix::fs::{CWD, FileType, Mode, mknodat};
        let folder = tempfile::tempdir().expect("writable");
        let pipe = folder.path().join("pipe");
        mknodat(CWD, &pipe, FileType::Fifo, Mode::RWXU, 0).expect("a pipe");
        let error = read(&pipe).expect_err("nobody writes");
        assert!(error.to_string().ends_with("it is a named pipe with no writer"), "{error}");

        // Opened for reading and writing, so that opening does not block.
        let mut writer = File::options().read(true).write(true).open(&pipe).expect("a pipe");
        let late = std::thread::spawn(move || {
            std::thread::sleep(std::time::Duration::from_millis(50));
            io::Write::write_all(&mut writer, b"name = 'mgt7'\n").expect("there is room");
        });
        assert_eq!(read(&pipe).expect("valid").name.expect("given").as_str(), "mgt7");
        late.join().expect("it wrote");
    }
}
