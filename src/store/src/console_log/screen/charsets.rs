//! Decodes console output as UTF-8, and the frames that firmware and installers draw in older character sets.

/// The first byte of the frames and blocks in code page 437, and their characters.
const CP437_FIRST: u8 = 0xb0;
const CP437_FRAMES: &str = "░▒▓│┤╡╢╖╕╣║╗╝╜╛┐└┴┬├─┼╞╟╚╔╩╦╠═╬╧╨╤╥╙╘╒╓╫╪┘┌█▄▌▐▀";
/// The same for the DEC Special Graphics set, and the byte that designates that set.
const DEC_FIRST: u8 = b'j';
const DEC_FRAMES: &str = "┘┐┌└┼⎺⎻─⎼⎽├┤┴┬│";
const DEC_GRAPHICS: u8 = b'0';

/// Turns bytes into characters, however they are divided.
#[derive(Debug, Default)]
pub(super) struct Decoder {
    /// The first bytes of a character that the next output completes.
    partial: Vec<u8>,
    /// Whether the last character was from code page 437.
    is_in_frame: bool,
}

impl Decoder {
    pub(super) fn decode(&mut self, printed: &[u8]) -> String {
        let mut bytes = std::mem::take(&mut self.partial);
        bytes.extend_from_slice(printed);

        let mut text = String::with_capacity(bytes.len());
        let mut chunks = bytes.utf8_chunks().peekable();
        while let Some(chunk) = chunks.next() {
            chunk.valid().chars().for_each(|letter| self.push_valid(letter, &mut text));
            let may_continue = chunks.peek().is_none()
                && std::str::from_utf8(chunk.invalid()).is_err_and(|error| error.error_len().is_none());
            if may_continue {
                self.partial = chunk.invalid().to_vec();
            } else if let Some(byte) = chunk.invalid().first() {
                let frame = cp437_frame(*byte);
                self.is_in_frame = frame.is_some();
                text.push(frame.unwrap_or(char::REPLACEMENT_CHARACTER));
            }
        }
        text
    }

    fn push_valid(&mut self, letter: char, text: &mut String) {
        // The end of a frame, such as `─┐`, happens to be valid UTF-8.
        if self.is_in_frame
            && let [first, second] = *letter.encode_utf8(&mut [0; 4]).as_bytes()
            && let (Some(first), Some(second)) = (cp437_frame(first), cp437_frame(second))
        {
            text.extend([first, second]);
        } else {
            self.is_in_frame = false;
            text.push(letter);
        }
    }
}

fn cp437_frame(byte: u8) -> Option<char> {
    CP437_FRAMES.chars().nth(usize::from(byte.checked_sub(CP437_FIRST)?))
}

/// The state of the character sets G0 and G1, with which letters stand for parts of frames.
#[derive(Debug, Default)]
pub(super) struct LineDrawing {
    is_graphics: [bool; 2],
    selected: usize,
}

impl LineDrawing {
    pub(super) const fn designate(&mut self, set: usize, charset: u8) {
        self.is_graphics[set] = charset == DEC_GRAPHICS;
    }

    pub(super) const fn select(&mut self, set: usize) {
        self.selected = set;
    }

    /// Returns to letters, so that noise on the line cannot make the rest of a log unreadable.
    pub(super) const fn end_line(&mut self) {
        self.is_graphics[0] = false;
        self.selected = 0;
    }

    pub(super) fn translate(&self, letter: char) -> char {
        match (letter as usize).checked_sub(usize::from(DEC_FIRST)) {
            Some(index) if self.is_graphics[self.selected] => DEC_FRAMES.chars().nth(index).unwrap_or(letter),
            _ => letter,
        }
    }
}
