//! Tests of the lines that output produces: single cases, and a comparison with the terminal emulator `avt`.

use std::fmt::Write as _;

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use super::grid::{LINE_CHARS_MAX, ROWS_MAX};
use super::*;

/// Returns the finished and the unfinished lines. `^` stands for the beginning of a control sequence.
fn lines(output: &[u8], chunk_bytes: usize) -> Vec<String> {
    let output = output.split(|byte| *byte == b'^').collect::<Vec<_>>().join(&b"\x1b["[..]);
    let mut screen = Screen::default();
    let mut lines = Vec::new();
    let mut unfinished = Vec::new();
    for chunk in output.chunks(chunk_bytes) {
        if let Some(finished) = screen.draw(chunk, WallTime(0)) {
            lines.extend(finished);
            unfinished = screen.unfinished();
        }
    }
    lines.into_iter().chain(unfinished).map(|line| line.text).collect()
}

#[track_caller]
fn assert_lines(cases: &[(&[u8], &[&str])]) {
    for (output, expected) in cases {
        for chunk_bytes in [1, 3, output.len()] {
            assert_eq!(lines(output, chunk_bytes), *expected, "{}", output.escape_ascii());
        }
    }
}

#[test]
fn the_lines_are_those_of_the_screen_however_the_output_is_divided() {
    assert_lines(&[
        (b"one\r\n\r\ntwo\nPassphrase: ", &["one", "", "two", "Passphrase:"]),
        (b"A^BB^EC\x1b7^9;1HE\x1b8D", &["A", " B", "CD", "E"]),
        (b"10 %\r50 %\r^K100 %\r\n", &["100 %"]),
        (b"# lx\x08 \x08s\ta", &["# ls    a"]),
        (b"# rm /tmp\x08\x08\x08^2@a/\r\n# wipefs sdab\x08\x08^P\r\n", &["# rm /a/tmp", "# wipefs sdb"]),
        (b"FAILED\r\nJob (1s)\r\r\n\x1bM\r^KJob (2s)\r\r\n", &["FAILED", "Job (2s)"]),
        (b"FAILED\r\nJob (1s)\r\r\n\x1bM\r^K", &["FAILED"]),
        (b"^1;31mred^0m^?25l\x1b]0;t\xc3\xa9\x07\xc3\xa9", &["red\u{e9}"]),
        (b"a\x1b]noise\nb", &["a", "b"]),
        (b"\x1b7^999;999H^6n\x1b8login:", &["login:"]),
        (b"# vi\r\n^?1049h^Htext^?1049l# ", &["# vi", "text", "#"]),
    ]);
}

#[test]
fn text_that_firmware_overwrites_is_kept() {
    assert_lines(&[
        (b"^2J^1;1HError in DIMM A2^3;1HPress F1", &["Error in DIMM A2", "Press F1"]),
        (b"^24;1HF1 Help^1;1HCPU^2;1HRAM^1;8H2^2;8H64", &["CPU    2", "RAM    64", "F1 Help"]),
        (b"^HFirst screen^2J^HSecond", &["First screen", "Second"]),
        (b"^5;1HFan failed^5;1H^KBooting", &["Fan failed", "Booting"]),
        (b"^5;3HFan failed^5;1HBooting Linux", &["  Fan failed", "Booting Linux"]),
        (b"^HTitle^2;1HBoot in 5^2;9H4^HTitle", &["Title", "Boot in 5", "Boot in 4"]),
        (b"^Hone^2;1Htwo^H^Jthree", &["one", "two", "three"]),
        (b"^Hone^2;1Htwo^A\rsix", &["one", "two", "six"]),
        (b"reboot: Restarting\r\n^HBIOS", &["reboot: Restarting", "BIOS"]),
        (b"^2;1HGRUB menu entry^1;1HGRUB\r\nLoading", &["GRUB", "GRUB menu entry", "Loading"]),
        // The second screen is drawn over the first in pieces.
        (b"^HCPU  two^2;1HRAM  big^HNIC^1;6Hoff^2;1HUSB^2;6Hon ", &["CPU  two", "RAM  big", "NIC  off", "USB  on"]),
    ]);
}

#[test]
fn frames_in_older_character_sets_are_decoded() {
    assert_lines(&[
        (b"\xda\xc4\xc4\xbf^2;1H\xb3ok\xb3^3;1H\xc8\xcd\xcd\xbc \xff", &["┌──┐", "│ok│", "╚══╝ \u{fffd}"]),
        ("Ŀ İ".as_bytes(), &["Ŀ İ"]),
        (b"\x1b(0lqk\x1b(B ok \x1b)0\x0ex\x0f x", &["┌─┐ ok │ x"]),
        (b"\x1b(0\nlogin", &["", "login"]),
    ]);
}

#[test]
fn a_long_line_wraps_only_where_a_line_editor_shows_the_edge() {
    for (mode, width) in [("^?2004h", 80), ("", 80), ("^?2004h", 132), ("", 132), ("^?2004h", 60), ("", 72)] {
        let row = format!("# {}", "x".repeat(width - 2));
        let output = format!("{mode}{row} \rtail^A\r^2Cy\r\n\r\ndone");
        assert_eq!(lines(output.as_bytes(), 1), [row.replacen('x', "y", 1) + "tail", "done".to_owned()]);
    }

    // Without UTF-8, the character after the edge is printed twice. Here, the command is then deleted.
    for (mode, width) in [("^?2004h", 80), ("", 80), ("", 132), ("^?2004h", 60)] {
        let output = format!("kept\r\n{mode}# {}t\rtail^A\r# ^K\r\n\r^K^A^2Cok\r\n", "x".repeat(width - 2));
        assert_eq!(lines(output.as_bytes(), 1), ["kept", "# ok"]);
    }

    let row = format!("# {}", "x".repeat(78));
    assert_eq!(lines(format!("^?2004h{row} \r^?2004l\rdone").as_bytes(), 1), [&row, "done"]);

    for width in [80, 81, 82, 161] {
        let bar = |percent: usize| format!("{:width$}\r", format!("[{percent} %]"));
        assert_eq!(lines([bar(1), bar(50), bar(100)].concat().as_bytes(), 1), ["[100 %]"]);
        let framed = |percent: usize| format!("|{percent:0$}|\r", width - 2);
        assert_eq!(lines([framed(1), framed(100)].concat().as_bytes(), 1), [framed(100).trim_end()]);
    }
}

#[test]
fn an_edit_at_an_unknown_position_is_a_line_of_its_own() {
    // A command that is pasted or recalled is printed without any sign of the edge, whatever the width is.
    let typed = format!("^?2004h# {} \r\r\n^?2004l\r", "t".repeat(78));
    for (earlier, width) in [("", 80), ("", 132), (&typed, 132)] {
        let command = format!("# {}tail", "x".repeat(width - 2));
        for (editing, edit) in [
            ("^A\r^2C^2@-n\r\n^2@xx^A\r\n\r\n", Some("[edited] -nxx")),
            ("\r^A^2Cy^B\r\n", Some("[edited] y")),
            ("\r^2Cy\r\n", Some("[edited] y")),
            ("\r^P\r\n", Some("[edited]")),
            ("^A\r^2C^77P\r\n^K^A\r\n", Some("[edited]")),
            ("^A\r^2C\r\n\r\n", None),
        ] {
            let logged = lines(format!("{earlier}^?2004h{command}{editing}^?2004l\rdone").as_bytes(), 1);
            let expected = Vec::from_iter([Some(&*command), edit, Some("done")].into_iter().flatten());
            assert_eq!(logged[logged.len() - expected.len()..], expected, "{width} {editing:?}");
        }
    }

    // The editor never moves up into an earlier command, on a narrow terminal or without an announcement.
    for (mode, width) in [("^?2004h", 60), ("", 60), ("", 132)] {
        let command = format!("# {}tail", "x".repeat(width - 2));
        let output = format!("# rm a\r\n{mode}{command}^A\r^2Cy\r\n\r\n");
        assert_eq!(lines(output.as_bytes(), 1), ["# rm a", &command, "[edited] y"], "{width}");
    }

    // An editor that goes down by printing leaves the number of rows unknown.
    let command = format!("# {}", "x".repeat(200));
    let output = format!("{command}^3A\r^2Cyx\r\n# echo a\r\na\r\n");
    assert_eq!(lines(output.as_bytes(), 1), [&command, "[edited] yx", "[edited] # echo a", "[edited] a"]);

    // A search of the history replaces the prompt.
    let output = format!("^?2004h# {} \r(reverse-i-search)^K\r# ls^K\r\n", "x".repeat(50));
    assert_eq!(lines(output.as_bytes(), 1), ["# ls"]);

    // Backspaces and a redrawn prompt need no width.
    let command = format!("# {}", "x".repeat(100));
    assert_eq!(lines(format!("^?2004h{command}\x08y\r\n").as_bytes(), 1), [format!("{}y", &command[..101])]);
    assert_eq!(lines(format!("^?2004h{command}\r# ls^K\r\n").as_bytes(), 1), ["# ls"]);
}

/// Generates the output of typical programs on a terminal of 24 rows.
struct Programs {
    random: ChaCha8Rng,
    output: String,
}

impl Programs {
    fn below(&mut self, end: usize) -> usize {
        self.random.next_u32() as usize % end
    }

    fn text(&mut self, length_max: usize) -> String {
        let letters: Vec<char> = "abcdefgh/-. é█".chars().collect();
        (0..=self.below(length_max)).map(|_| letters[self.below(letters.len())]).collect()
    }

    fn print(&mut self, text: &str) {
        self.output.push_str(text);
    }

    fn print_text(&mut self, length_max: usize) {
        let text = self.text(length_max);
        self.print(&text);
    }

    fn messages(&mut self) {
        for _ in 0..self.below(30) {
            self.print("^32m");
            self.print_text(20);
            self.print("^0m\t日本 ");
            self.print_text(40);
            self.print("\r\n");
        }
    }

    /// Edits a line at random, within 80 columns.
    fn line_editor(&mut self) {
        self.print("n1# ");
        for _ in 0..self.below(12) {
            let count = self.below(5);
            match self.below(10) {
                0 => self.print(&"\x08".repeat(count)),
                1 => self.print("\r"),
                2 => self.print("^4hins^4l"),
                3 => self.print(&format!("=^{count}b")),
                4 => self.print(["^K", "^1K", "^2K", "^J", "語"][count]),
                5 | 6 => {
                    let function = ['@', 'P', 'X', 'C', 'D', 'G'][self.below(6)];
                    self.print(&format!("^{count}{function}"));
                }
                _ => self.print_text(6),
            }
        }
        self.print("\r\n");
    }

    /// Types a command beyond the edge, and then changes its first row, as readline does.
    fn long_command(&mut self) {
        self.print(&format!("^?2004h# {} \r", "w".repeat(78)));
        self.print_text(30);
        self.print("^A\r^5C");
        self.print_text(30);
        self.print("\r\n\r\n^?2004l\r");
    }

    fn status_line(&mut self) {
        for _ in 0..self.below(40) {
            self.print_text(70);
            self.print("\r\r\n\x1bM\r^K");
        }
    }

    /// Redraws several rows, as a download of several files does.
    fn progress_bars(&mut self) {
        let rows = 1 + self.below(20);
        self.print("Downloading\r\n");
        self.print(&"waiting\r\n".repeat(rows));
        for _ in 0..self.below(20) {
            let up = 1 + self.below(rows);
            let (begin, end) = match self.below(4) {
                0 => (format!("^{up}A^2K"), format!("\r^{up}B")),
                1 => (format!("^{up}F"), format!("^K^{up}E")),
                2 => (format!("^{up}A^M^L"), format!("^{up}E")),
                _ => (format!("^{up}A^J"), "\r\n".repeat(up)),
            };
            self.print(&begin);
            self.print_text(70);
            self.print(&end);
        }
    }

    /// Keeps a status line below a scrolling region, as apt does.
    fn package_manager(&mut self) {
        self.print("\r\n\x1b7^0;23r\x1b8^1A");
        for percent in 0..self.below(40) {
            self.print_text(60);
            let _ = write!(self.output, "\r\n\x1b7^24;0fProgress: {percent} %^K\x1b8");
        }
        self.print("\x1b7^0;24r\x1b8^J");
    }
}

#[test]
fn the_lines_agree_with_a_terminal_emulator() {
    let programs = [
        Programs::messages,
        Programs::line_editor,
        Programs::long_command,
        Programs::status_line,
        Programs::progress_bars,
        Programs::package_manager,
    ];
    for seed in 0..300 {
        let mut session = Programs { random: ChaCha8Rng::seed_from_u64(seed), output: String::new() };
        for _ in 0..8 {
            programs[session.below(programs.len())](&mut session);
        }
        // The recording must also agree while a program is in the middle of its output.
        let length = session.output.chars().count();
        let end = if seed % 2 == 0 { length } else { session.below(length + 1) };
        let output: String = session.output.chars().take(end).collect();

        let mut terminal = avt::Terminal::with_scrollback(80, 24, None).expect("a valid size");
        terminal.feed(output.replace('^', "\x1b[").as_str());
        let mut shown: Vec<_> = terminal.screen().text().iter().map(|line| line.trim_end().to_owned()).collect();
        let mut recorded = lines(output.as_bytes(), 1 + session.below(200));
        // A terminal does not distinguish blank lines from unused rows.
        shown.retain(|line| !line.is_empty());
        recorded.retain(|line| !line.is_empty());
        assert_eq!(recorded, shown, "seed {seed}: {output:?}");
    }
}

#[test]
fn endless_lines_and_sequences_are_cut() {
    let widths: Vec<_> = lines(&[b'x'; LINE_CHARS_MAX + 1], 100).iter().map(String::len).collect();
    assert_eq!(widths, [LINE_CHARS_MAX, 1]);
    for noise in ["x", "xé"] {
        let output = format!("\x1b]{}login:", noise.repeat(SEQUENCE_BYTES_MAX));
        assert!(lines(output.as_bytes(), 100).concat().ends_with("login:"));
    }

    let command = format!("^?2004h{} \r{}", "x".repeat(80), "x".repeat(10_000));
    assert_eq!(lines(command.as_bytes(), 100).concat().len(), 10_080, "each part is logged once");
}

#[test]
fn no_output_makes_the_screen_grow_beyond_its_limits() {
    let edge = format!("\r{} \r", "x".repeat(80));
    let others =
        ["\n", "\r", " ", "\t", "\x08", "語", "x", "\x1bM", "\x1bD", "\x1b7", "\x1b8", "\x1b]é", "\x1b[?2004h", &edge];
    let numbers = [0, 1, 2, 4, 23, 80, 99, 500, 65_535];
    for seed in 0..40 {
        let mut noise = Programs { random: ChaCha8Rng::seed_from_u64(seed), output: String::new() };
        // Each run has few kinds of output, so that none of them undoes the growth from another.
        let mut kinds = vec!["y".to_owned()];
        for _ in 0..6 {
            let function = char::from(b"@ABCDEFGHJKLMPSTXbdhr"[noise.below(21)]);
            kinds.push(format!("\x1b[{};{}{function}", numbers[noise.below(9)], numbers[noise.below(9)]));
            kinds.push(others[noise.below(others.len())].to_owned());
        }

        let mut screen = Screen::default();
        for _ in 0..1_000 {
            screen.draw(kinds[noise.below(kinds.len())].as_bytes(), WallTime(0));
            let widths = screen.interpreter.grid.row_widths();
            assert!(widths.len() <= ROWS_MAX, "seed {seed}");
            assert!(widths.iter().all(|width| *width <= LINE_CHARS_MAX), "seed {seed}");
            assert!(widths.iter().filter(|width| **width > COLUMNS_MAX).count() <= 1, "seed {seed}");
        }
    }
}
