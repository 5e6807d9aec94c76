//! Length-prefixed framing on QUIC streams. Each frame is preceded by its length as a big-endian `u32`.
//!
//! A call into QUIC costs more than a small frame, so queued frames are written and read in batches.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quinn::{ConnectionError, ReadError, ReadExactError, RecvStream, SendStream, WriteError};

/// Up to this size, frames are coalesced into one buffer.
pub(super) const COALESCED_BYTES_MAX: usize = 32 << 10;

/// Why a frame could not be read or written.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("the stream ended in the middle of a frame")]
    Cut,
    #[error("a frame of {0} bytes is too long")]
    TooLong(usize),
    #[error("cannot decode the hello message")]
    Malformed,
    #[error("the connection was lost: {0}")]
    Lost(#[from] ConnectionError),
    #[error("the stream was stopped by the peer")]
    Stopped,
}

impl From<ReadError> for FrameError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::ConnectionLost(error) => Self::Lost(error),
            _ => Self::Cut,
        }
    }
}

impl From<ReadExactError> for FrameError {
    fn from(error: ReadExactError) -> Self {
        match error {
            ReadExactError::FinishedEarly(_) => Self::Cut,
            ReadExactError::ReadError(error) => error.into(),
        }
    }
}

impl From<WriteError> for FrameError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::ConnectionLost(error) => Self::Lost(error),
            _ => Self::Stopped,
        }
    }
}

/// Writes one frame.
pub(crate) async fn write_frame(stream: &mut SendStream, frame: Bytes) -> Result<(), FrameError> {
    write_frames(stream, &[frame]).await
}

/// Writes frames in order.
pub(super) async fn write_frames(stream: &mut SendStream, frames: &[Bytes]) -> Result<(), FrameError> {
    let is_small = |frame: &Bytes| frame.len() <= COALESCED_BYTES_MAX;
    let bytes = frames.iter().map(|frame| 4 + if is_small(frame) { frame.len() } else { 0 }).sum();
    let (mut pieces, mut together) = (Vec::new(), BytesMut::with_capacity(bytes));
    for frame in frames {
        together.put_u32(u32::try_from(frame.len()).map_err(|_| FrameError::TooLong(frame.len()))?);
        if is_small(frame) {
            together.extend_from_slice(frame);
        } else {
            pieces.extend([together.split().freeze(), frame.clone()]);
        }
    }
    pieces.extend((!together.is_empty()).then(|| together.freeze()));
    Ok(stream.write_all_chunks(&mut pieces).await?)
}

/// Reads exactly one frame of at most `bytes_max` bytes; returns `None` if the stream ended before it.
pub(crate) async fn read_frame(stream: &mut RecvStream, bytes_max: usize) -> Result<Option<Vec<u8>>, FrameError> {
    let mut frames = FrameReader { stream, arrived: Bytes::new(), reads_ahead: false };
    let Some(length) = frames.length(bytes_max).await? else { return Ok(None) };
    frames.frame(length).await.map(Some)
}

/// Reads all frames of a stream, a packet at a time.
pub(super) struct FrameReader<'a> {
    stream: &'a mut RecvStream,
    /// The unread bytes of the last packet.
    arrived: Bytes,
    reads_ahead: bool,
}

impl<'a> FrameReader<'a> {
    pub(super) fn new(stream: &'a mut RecvStream) -> Self {
        Self { stream, arrived: Bytes::new(), reads_ahead: true }
    }

    /// Reads the length of the next frame; returns `None` if the stream ended before it.
    pub(super) async fn length(&mut self, bytes_max: usize) -> Result<Option<usize>, FrameError> {
        let mut head = [0; 4];
        let length = match self.fill(&mut head).await? {
            0 => return Ok(None),
            4 => usize::try_from(u32::from_be_bytes(head)).unwrap_or(usize::MAX),
            _ => return Err(FrameError::Cut),
        };
        if length > bytes_max { Err(FrameError::TooLong(length)) } else { Ok(Some(length)) }
    }

    /// Reads the frame whose length was read last.
    pub(super) async fn frame(&mut self, length: usize) -> Result<Vec<u8>, FrameError> {
        let mut frame = vec![0; length];
        if self.fill(&mut frame).await? < length { Err(FrameError::Cut) } else { Ok(frame) }
    }

    /// Fills a buffer, and returns the number of bytes read, which is lower if the stream ended.
    async fn fill(&mut self, buffer: &mut [u8]) -> Result<usize, FrameError> {
        let mut filled = 0;
        while filled < buffer.len() {
            let lacking = buffer.len() - filled;
            if self.arrived.is_empty() {
                let bytes_max = if self.reads_ahead { COALESCED_BYTES_MAX } else { lacking };
                let Some(chunk) = self.stream.read_chunk(bytes_max, true).await? else { break };
                self.arrived = chunk.bytes;
            }
            let taken = lacking.min(self.arrived.len());
            self.arrived.copy_to_slice(&mut buffer[filled..filled + taken]);
            filled += taken;
        }
        Ok(filled)
    }
}
