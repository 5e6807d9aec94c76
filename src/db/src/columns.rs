//! Encoders for Automerge's columnar format: LEB128 numbers, run-length encoded columns and delta columns.

use std::io::{BufWriter, Write};

use flate2::Compression;
use flate2::write::DeflateEncoder;

/// From this size on, the columns of a document are deflated.
const DEFLATED_FROM: usize = 256;
/// The bit in a column's specification that marks it as compressed.
const IS_DEFLATED: u64 = 8;

/// Writes an unsigned LEB128 number.
pub(super) fn put_unsigned(out: &mut Vec<u8>, mut number: u64) {
    while number > 0x7f {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Writes a signed LEB128 number.
pub(super) fn put_signed(out: &mut Vec<u8>, mut number: i64) {
    while !(-64..64).contains(&number) {
        out.push(number as u8 & 0x7f | 0x80);
        number >>= 7;
    }
    out.push(number as u8 & 0x7f);
}

/// Writes bytes with a length prefix.
pub(super) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_unsigned(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// A value in a column.
pub(super) trait Cell: Copy + PartialEq {
    /// Appends the encoded value.
    fn put(self, out: &mut Vec<u8>);
}

impl Cell for u64 {
    fn put(self, out: &mut Vec<u8>) {
        put_unsigned(out, self);
    }
}

impl Cell for i64 {
    fn put(self, out: &mut Vec<u8>) {
        put_signed(out, self);
    }
}

impl Cell for &str {
    fn put(self, out: &mut Vec<u8>) {
        put_bytes(out, self.as_bytes());
    }
}

/// A run-length encoded column.
#[derive(Debug)]
pub(super) struct Runs<T> {
    out: Vec<u8>,
    /// The offset and length of the current literal run, whose values differ from their neighbors. One byte at that
    /// offset is reserved for the length.
    literals: Option<(usize, i64)>,
    last: Option<(T, i64)>,
}

impl<T> Default for Runs<T> {
    fn default() -> Self {
        Self { out: Vec::new(), literals: None, last: None }
    }
}

impl<T: Cell> Runs<T> {
    /// Creates a column that begins with `count` nulls.
    pub(super) fn with_leading_nulls(count: u64) -> Self {
        let mut out = vec![0];
        put_unsigned(&mut out, count);
        Self { out, ..Self::default() }
    }

    pub(super) fn push(&mut self, value: T) {
        match &mut self.last {
            Some((last, count)) if *last == value => *count += 1,
            _ => {
                self.end_run();
                self.last = Some((value, 1));
            }
        }
    }

    fn end_run(&mut self) {
        match self.last.take() {
            Some((value, 1)) => {
                let (_, count) = self.literals.get_or_insert_with(|| {
                    self.out.push(0);
                    (self.out.len() - 1, 0)
                });
                *count += 1;
                value.put(&mut self.out);
            }
            Some((value, count)) => {
                self.end_literals();
                put_signed(&mut self.out, count);
                value.put(&mut self.out);
            }
            None => {}
        }
    }

    fn end_literals(&mut self) {
        let Some((start, count)) = self.literals.take() else { return };
        let end = self.out.len();
        put_signed(&mut self.out, -count);
        // The length usually fits into the reserved byte. Otherwise the values must be moved.
        if let [number] = self.out[end..] {
            self.out[start] = number;
            self.out.truncate(end);
        } else {
            let number = self.out.split_off(end);
            self.out.splice(start..=start, number);
        }
    }

    /// Returns the column.
    pub(super) fn finish(&mut self) -> &[u8] {
        self.end_run();
        self.end_literals();
        &self.out
    }

    /// Empties the column and retains its allocation.
    pub(super) fn clear(&mut self) {
        self.last = None;
        self.literals = None;
        self.out.clear();
    }
}

/// A column of numbers, each stored as the difference to the one before.
#[derive(Debug, Default)]
pub(super) struct Deltas {
    runs: Runs<i64>,
    last: i64,
}

impl Deltas {
    pub(super) fn push(&mut self, number: i64) {
        self.runs.push(number - self.last);
        self.last = number;
    }

    /// Returns the column.
    pub(super) fn finish(&mut self) -> &[u8] {
        self.runs.finish()
    }

    /// Empties the column and retains its allocation.
    pub(super) fn clear(&mut self) {
        self.runs.clear();
        self.last = 0;
    }
}

/// Encoded columns with their specifications. Empty columns are omitted.
#[derive(Debug, Default)]
pub(super) struct Columns {
    count: u64,
    numbers: Vec<u8>,
    pub(super) data: Vec<u8>,
}

impl Columns {
    /// Begins with room for that many bytes of columns.
    pub(super) fn with_capacity(bytes: usize) -> Self {
        Self { count: 0, numbers: Vec::with_capacity(32), data: Vec::with_capacity(bytes) }
    }

    /// Adds a column that `write` appends to the others.
    pub(super) fn add_with(&mut self, number: u64, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.data.len();
        write(&mut self.data);
        self.note(number, start);
    }

    /// Adds a column of values.
    pub(super) fn add_runs<T: Cell>(&mut self, number: u64, values: &mut dyn Iterator<Item = T>) {
        self.add_with(number, |data| {
            let mut runs = Runs { out: std::mem::take(data), ..Runs::default() };
            values.for_each(|value| runs.push(value));
            runs.finish();
            *data = runs.out;
        });
    }

    /// Records the specification and length of the column that begins at `start`, unless it is empty.
    fn note(&mut self, number: u64, start: usize) {
        if self.data.len() > start {
            put_unsigned(&mut self.numbers, number);
            put_unsigned(&mut self.numbers, (self.data.len() - start) as u64);
            self.count += 1;
        }
    }

    /// Adds columns, which must be in the order of their numbers.
    pub(super) fn add(&mut self, columns: &[(u64, &[u8])], may_deflate: bool) {
        for (number, column) in columns.iter().filter(|(_, column)| !column.is_empty()) {
            let start = self.data.len();
            let is_deflated = may_deflate && column.len() >= DEFLATED_FROM;
            if is_deflated {
                let mut encoder = DeflateEncoder::new(&mut self.data, Compression::default());
                // Deflating into a Vec cannot fail.
                let _ = encoder.write_all(column).and_then(|()| encoder.finish().map(drop));
            } else {
                self.data.extend_from_slice(column);
            }
            self.note(if is_deflated { number | IS_DEFLATED } else { *number }, start);
        }
    }

    /// Adds a column of a document that consists of pieces, without holding it in memory uncompressed.
    pub(super) fn add_pieces<'a>(&mut self, number: u64, mut pieces: impl Iterator<Item = &'a [u8]> + Clone) {
        if pieces.clone().map(<[u8]>::len).sum::<usize>() < DEFLATED_FROM {
            return self.add_with(number, |data| data.extend(pieces.flatten()));
        }
        self.add_with(number | IS_DEFLATED, |data| {
            let mut encoder = BufWriter::new(DeflateEncoder::new(data, Compression::default()));
            // Deflating into a Vec cannot fail.
            let _ = pieces.try_for_each(|piece| encoder.write_all(piece)).and_then(|()| encoder.into_inner()?.finish());
        });
    }

    /// Writes the column metadata: the count, and each column's specification and length.
    pub(super) fn put_metadata(&self, out: &mut Vec<u8>) {
        put_unsigned(out, self.count);
        out.extend_from_slice(&self.numbers);
    }

    /// Removes all columns and retains the allocations.
    pub(super) fn clear(&mut self) {
        self.count = 0;
        self.numbers.clear();
        self.data.clear();
    }
}
