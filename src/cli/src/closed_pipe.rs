//! Lets a command finish after its reader has left, so that a pipe to `head` neither cuts its work short nor hides its
//! exit code.

use std::io::{self, Write};

/// A stream that discards what is written to a closed pipe. Only `flush` reports that, for the commands whose output
/// must arrive.
pub(crate) struct DiscardingWriter<'a> {
    stream: &'a mut dyn Write,
    is_closed: bool,
}

impl<'a> DiscardingWriter<'a> {
    pub(crate) const fn new(stream: &'a mut dyn Write) -> Self {
        Self { stream, is_closed: false }
    }
}

impl Write for DiscardingWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.stream.write(bytes) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                self.is_closed = true;
                Ok(bytes.len())
            }
            written => written,
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.is_closed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        self.stream.flush()
    }
}

/// Flushes output that nobody has to read.
pub(crate) fn flush_if_open(stream: &mut dyn Write) -> io::Result<()> {
    match stream.flush() {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        flushed => flushed,
    }
}
