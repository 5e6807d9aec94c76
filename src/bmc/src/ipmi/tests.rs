//! Tests of the IPMI client against a fake BMC that can lose, repeat and reject packets.

mod lan;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::UdpSocket;
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex};

use super::message::{Request, SENSOR, Source};
use super::packet::{Keys, SUITES, Suite, decode, encode};
use super::sol::CONSOLE;
use super::{Session, relay};
use crate::{Access, Answer, CommandError};

const USER: &str = "admin";
const PASSWORD: &str = "pass $word# '\"";

/// How a BMC behaves.
#[derive(Clone, Debug)]
struct Fake {
    /// The numbers of the authentication algorithms that it accepts.
    authentications: &'static [u8],
    /// The highest privilege level of the user.
    level: u8,
    /// The algorithms that it answers every offer with.
    imposes: Option<[u8; 3]>,
    /// The status with which it refuses a login at a higher level; 0 if it refuses only to take that level.
    too_high: u8,
    /// Its key K_G.
    key: Option<&'static str>,
    /// The kinds of answers of which the next one is lost.
    loses_once: Vec<u8>,
    /// Every n-th answer of a session is lost.
    loses: Option<usize>,
    /// The packets of a session that it has no room for, counted from 1.
    drops: std::ops::Range<usize>,
    /// Whether the network sends each response again, just before the one that has the same tag.
    is_echoed: bool,
    /// The statuses of its next responses.
    statuses: Vec<u8>,
    /// The level that the session has taken.
    taken: u8,
    /// Whether its console rejects all input, because the machine is off.
    is_deaf: bool,
    /// Whether power follows a command at once.
    obeys: bool,
    is_on: bool,
    device: [u8; 2],
    /// The commands that arrived: function and number.
    got: Vec<(u8, u8)>,
    /// Whether somebody has the console.
    in_use: bool,
    /// What was typed on the console, and the number of the last packet with it.
    typed: (Vec<u8>, u8),
    lan: lan::Channel,
}

impl Default for Fake {
    fn default() -> Self {
        Self {
            authentications: &[1, 3],
            level: 4,
            imposes: None,
            too_high: 0,
            key: None,
            loses_once: Vec::new(),
            loses: None,
            drops: 0..0,
            is_echoed: false,
            statuses: Vec::new(),
            taken: 2,
            is_deaf: false,
            obeys: true,
            is_on: false,
            device: [0, 0],
            got: Vec::new(),
            in_use: false,
            typed: (Vec::new(), 0),
            lan: lan::Channel::default(),
        }
    }
}

/// What both sides of a session know.
struct Login {
    suite: &'static Suite,
    client: [u8; 4],
    random: Vec<u8>,
    role: [u8; 2],
}

const OURS: [u8; 4] = [1, 2, 3, 4];
const RANDOM: [u8; 16] = [5; 16];
const GUID: [u8; 16] = [6; 16];

impl Fake {
    /// Returns the status and data that answer a command.
    fn answer(&mut self, function: u8, command: u8, data: &[u8]) -> (u8, Vec<u8>) {
        self.got.push((function, command));
        if let Some(status) = self.statuses.pop() {
            return (status, Vec::new());
        }
        match (function, command) {
            (0x06, 0x3b) if data[0] > self.level => (0x81, Vec::new()),
            (0x06, 0x3b) => {
                self.taken = data[0];
                (0, Vec::new())
            }
            (0x06, 0x3c) => (0, Vec::new()),
            (0x00, 0x02 | 0x08 | 0x09) | (0x04, 0x2d) if self.taken < 3 => (0xd4, Vec::new()),
            (0x04, 0x2d) => (0, data.to_vec()),
            (0x00, 0x01) => (0, vec![u8::from(self.is_on), 0, 0]),
            (0x00, 0x02) => {
                self.is_on = if self.obeys { matches!(data[0], 1 | 3) } else { self.is_on };
                (0, Vec::new())
            }
            (0x00, 0x08) if data[0] == 5 => {
                self.device = [data[1], data[2]];
                (0, Vec::new())
            }
            (0x00, 0x09) => (0, vec![1, 5, self.device[0], self.device[1], 0, 0, 0]),
            (0x06, 0x48) if self.in_use => (0x80, Vec::new()),
            (0x06, 0x48) => {
                self.in_use = true;
                (0, vec![0, 0, 0, 0, 20, 0, 20, 0, 0x6f, 2, 0xff, 0xff])
            }
            (0x06, 0x49) => {
                self.in_use = false;
                (0, Vec::new())
            }
            (0x06, 0x42) => (0, vec![lan::CHANNEL]),
            (0x0c, _) => self.lan.answer(command, data),
            _ => (0xc1, Vec::new()),
        }
    }

    /// Answers a packet of the console: the first letters of a new one are taken, and printed as capitals.
    fn print(&mut self, packet: &[u8]) -> Option<Vec<u8>> {
        let (number, text) = (packet.first().filter(|number| **number > 0)?, packet.get(4..)?);
        if self.is_deaf {
            return Some(vec![0, *number, 0, 0x60]);
        }
        let text = &text[..text.len().min(5)];
        if self.typed.1 != *number {
            self.typed.0.extend(text);
            self.typed.1 = *number;
        }
        Some([&[*number, *number, text.len() as u8, 0], &text.to_ascii_uppercase()[..]].concat())
    }

    /// Starts the BMC and returns its port.
    fn start(self) -> (u16, Arc<Mutex<Self>>) {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("a free port");
        let port = socket.local_addr().expect("it is bound").port();
        let fake = Arc::new(Mutex::new(self));
        let shared = fake.clone();
        std::thread::spawn(move || serve(&socket, &shared));
        (port, fake)
    }
}

fn serve(socket: &UdpSocket, fake: &Mutex<Fake>) {
    let (mut login, mut keys): (Option<Login>, Option<Keys>) = (None, None);
    let mut sent = BTreeMap::new();
    let (mut buffer, mut count, mut seen) = ([0; 1_024], 0, BTreeSet::new());
    loop {
        let (length, client) = socket.recv_from(&mut buffer).expect("our own socket");
        let packet = &buffer[..length];
        if packet[4] == 0 {
            // Only a ping has the header of IPMI 1.5.
            let pong = [&packet[..13], &[8, 0x81, 0x1c, 0, 0x20, 0, 0x38, 0, 0]].concat();
            socket.send_to(&pong, client).expect("loopback");
            continue;
        }
        let mut fake = fake.lock().expect("no test panics while it holds the lock");
        let password = PASSWORD.as_bytes();
        if packet[5] & 0xc0 != 0 {
            // As specified, a sequence number is accepted once, and only within a window around the highest one.
            let (number, highest) = (u32::from(packet[10]) | u32::from(packet[11]) << 8, *seen.last().unwrap_or(&0));
            count += 1;
            if fake.drops.contains(&count) || number > highest + 15 || number + 16 < highest || !seen.insert(number) {
                continue;
            }
        }
        let (kind, answer) = if let Some(open) = decode(packet, 0x10, None) {
            (keys, fake.taken) = (None, 2);
            seen.clear();
            let agreed = fake.imposes.unwrap_or([open[12], open[20], open[28]]);
            let suite = SUITES.iter().find(|suite| suite.authentication == agreed[0]).unwrap_or(&SUITES[1]);
            let agreed: Vec<_> =
                (0..).zip(agreed).flat_map(|(kind, number)| [kind, 0, 0, 8, number, 0, 0, 0]).collect();
            let client: [u8; 4] = open[4..8].try_into().expect("four bytes");
            login = Some(Login { suite, client, random: Vec::new(), role: [0; 2] });
            let status = if fake.authentications.contains(&open[12]) { 0 } else { 0x11 };
            (0x11, [&[open[0], status, 0, 0], &client[..], &OURS, &agreed].concat())
        } else if let (Some(hello), Some(login)) = (decode(packet, 0x12, None), &mut login) {
            (login.random, login.role) = (hello[8..24].to_vec(), [hello[24], hello[27]]);
            let user = &hello[28..];
            let parts: [&[u8]; 7] = [&login.client, &OURS, &login.random, &RANDOM, &GUID, &login.role, user];
            let status = if user == USER.as_bytes() { 0 } else { 0x0d };
            let status = if hello[24] & 15 > fake.level && status == 0 { fake.too_high } else { status };
            let proof = login.suite.code(password, &parts);
            (0x13, [&[0, status, 0, 0], &login.client[..], &RANDOM, &GUID, &proof].concat())
        } else if let (Some(_), Some(login)) = (decode(packet, 0x14, None), &login) {
            let secret = fake.key.map_or(password, str::as_bytes);
            let key = login.suite.code(secret, &[&login.random, &RANDOM, &login.role, USER.as_bytes()]);
            let proof = login.suite.code(&key, &[&login.random, &OURS, &GUID]);
            keys = Some(Keys::new(login.suite, &key));
            (0x15, [&[0, 0, 0, 0], &login.client[..], &proof[..login.suite.code_bytes]].concat())
        } else if let Some(packet) = keys.as_ref().and_then(|keys| decode(packet, CONSOLE, Some(keys))) {
            let Some(answer) = fake.print(&packet) else { continue };
            (CONSOLE, answer)
        } else if let Some(message) = keys.as_ref().and_then(|keys| decode(packet, 0, Some(keys))) {
            let (status, data) = fake.answer(message[1] >> 2, message[5], &message[6..message.len() - 1]);
            let head = [0x81, message[1] + 4, 0, 0x20, message[4], message[5], status];
            (0, [&head[..], &data, &[0]].concat())
        } else {
            continue;
        };
        if fake.loses_once.contains(&kind) {
            fake.loses_once.retain(|lost| *lost != kind);
        } else if kind > CONSOLE || fake.loses.is_none_or(|every| count % every != 0) {
            let sealed = if kind == 0 || kind == CONSOLE { keys.as_ref() } else { None };
            let packet = encode(kind, (0, count as u32), &answer, sealed, [7; 16]);
            let echo = if kind == 0 && fake.is_echoed { sent.insert(answer[4], packet.clone()) } else { None };
            for packet in echo.into_iter().chain([packet]) {
                socket.send_to(&packet, client).expect("loopback");
            }
        }
    }
}

fn environment(port: u16, password: &str) -> impl Fn(&str) -> Option<String> {
    let values = [("HOST", "127.0.0.1"), ("PORT", &port.to_string()), ("USER", USER), ("PASSWORD", password)];
    let values: BTreeMap<_, _> = values.map(|(name, value)| (format!("BMC_{name}"), value.to_owned())).into();
    move |name| values.get(name).cloned()
}

fn ask_as(port: u16, password: &str, line: &str) -> Result<Answer, CommandError> {
    let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
    run(&words, environment(port, password))
}

fn ask(port: u16, line: &str) -> Result<Answer, CommandError> {
    ask_as(port, PASSWORD, line)
}

fn open(port: u16) -> Session {
    let access = Access::read(environment(port, PASSWORD)).expect("a good environment");
    Session::open(&access, port).expect("it answers")
}

fn success(text: &str) -> Result<Answer, CommandError> {
    Ok((format!("{text}\n"), 0))
}

fn run(arguments: &[String], variable: impl Fn(&str) -> Option<String>) -> Result<Answer, CommandError> {
    crate::run_with(arguments, variable, Arc::default())
}

#[test]
fn power_control_works_with_either_cipher_suite_and_any_password() {
    for authentications in [&[3_u8][..], &[1], &[1, 3]] {
        let (port, fake) = Fake { authentications, ..Fake::default() }.start();
        for (line, answer) in [
            ("power", "off"),
            ("power on", "on"),
            ("power status", "on"),
            ("power reset", "on->reset"),
            ("power boot", "on->reset"),
            ("power off", "off"),
            ("power boot", "on"),
        ] {
            assert_eq!(ask(port, line), success(answer), "{line}");
        }
        ask(port, "power shutdown").expect("it is on");
        assert_eq!(
            ask(port, "power reset"),
            Err(CommandError::Refused("the node is powered off; power it on instead".to_owned()))
        );
        assert!(fake.lock().expect("whole").got.contains(&(0x06, 0x3c)), "sessions are closed");
    }
}

#[test]
fn a_node_that_shows_as_off_still_gets_the_command_to_power_off() {
    let (port, fake) = Fake::default().start();
    assert_eq!(ask(port, "power off"), success("off"));
    assert!(fake.lock().expect("whole").got.contains(&(0, 2)));
}

#[test]
fn the_next_boot_device_is_set_and_shown() {
    let (port, _fake) = Fake::default().start();
    for device in ["network", "hd", "cd", "setup", "floppy", "default"] {
        assert_eq!(ask(port, &format!("bootdev {device}")), success(device));
        assert_eq!(ask(port, "bootdev"), success(device));
    }
    assert!(matches!(ask(port, "bootdev tape"), Err(CommandError::Usage(_))));
}

#[test]
fn packet_loss_a_busy_bmc_and_a_denied_privilege_level_are_tolerated() {
    let (port, fake) = Fake { loses: Some(3), statuses: vec![0xc0, 0xd2, 0xcf], level: 3, ..Fake::default() }.start();
    assert_eq!(ask(port, "power"), success("off"));
    // The response to a command that must not be repeated may be the one that is lost.
    let switched = ask(port, "power on");
    assert!(switched == success("on") || matches!(switched, Err(CommandError::Unreachable(_))), "{switched:?}");
    let sent = fake.lock().expect("whole").got.iter().filter(|command| **command == (0, 2)).count();
    assert_eq!(sent, 1);
}

#[test]
fn a_wrong_password_is_distinguished_from_an_unresponsive_bmc() {
    let (port, _fake) = Fake::default().start();
    assert_eq!(ask_as(port, "other", "power"), Err(CommandError::Login));
    let refused = ask_as(port, "more than twenty characters", "power").expect_err("IPMI cannot take it");
    assert!(refused.to_string().contains("20 for a password"), "{refused}");
    let silent = UdpSocket::bind("127.0.0.1:0").expect("a free port");
    let silent = ask(silent.local_addr().expect("it is bound").port(), "power").expect_err("nobody answers");
    assert_eq!((silent.exit_code(), silent.to_string().as_str()), (69, "the BMC does not answer"));
}

#[test]
fn an_abandoned_console_is_taken_over_without_losing_or_repeating_text() {
    let (port, fake) = Fake { in_use: true, loses: Some(4), ..Fake::default() }.start();
    let mut session = open(port);
    let (ours, theirs) = std::os::unix::net::UnixStream::pair().expect("a pair");
    let typing = std::thread::spawn(move || {
        (&ours).write_all(b"to be or not to be").expect("it reads");
        let fake = || fake.lock().expect("whole").typed.0.clone();
        while fake().len() < 18 {
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
        fake()
    });
    let mut printed = Vec::new();
    relay(&mut session, theirs.as_fd(), &mut printed).expect("the input ends");
    assert_eq!(String::from_utf8_lossy(&typing.join().expect("it ends")), "to be or not to be");
    // The output for the last packet may be lost when the session closes.
    assert!("TO BE OR NOT TO BE".starts_with(&*String::from_utf8_lossy(&printed)) && printed.len() > 8, "{printed:?}");
}

#[test]
fn a_console_stays_open_while_the_machine_is_off() {
    let (port, fake) = Fake { is_deaf: true, ..Fake::default() }.start();
    let mut session = open(port);
    let (mut ours, theirs) = std::os::unix::net::UnixStream::pair().expect("a pair");
    let typing = std::thread::spawn(move || {
        let mut printed = [0; 31];
        ours.write_all(b"lost").and_then(|()| ours.read_exact(&mut printed[..29])).expect("it is open");
        fake.lock().expect("whole").is_deaf = false;
        ours.write_all(b"up").and_then(|()| ours.read_exact(&mut printed[29..])).expect("it is open");
        printed
    });
    relay(&mut session, theirs.as_fd(), &mut &theirs).expect("the input ends");
    assert_eq!(String::from_utf8_lossy(&typing.join().expect("it ends")), "\r\n[the node is powered off]\r\nUP");
}

#[test]
fn a_login_restarts_when_a_response_is_lost() {
    for kind in [0x11, 0x13, 0x15] {
        let (port, _fake) = Fake { loses_once: vec![kind], ..Fake::default() }.start();
        assert_eq!(ask(port, "power"), success("off"), "{kind:#x}");
    }
}

#[test]
fn the_algorithms_of_the_bmc_are_accepted_unless_they_are_weaker() {
    let (port, _fake) = Fake { imposes: Some([1, 1, 1]), ..Fake::default() }.start();
    assert_eq!(ask(port, "power"), success("off"));
    for weak in [[0, 0, 0], [1, 0, 1], [1, 1, 0]] {
        let (port, _fake) = Fake { imposes: Some(weak), ..Fake::default() }.start();
        assert!(ask(port, "power").is_err_and(|error| error.to_string().contains("cipher suite")), "{weak:?}");
    }
}

#[test]
fn login_falls_back_to_the_operator_level() {
    for too_high in [0, 0x09, 0x0d] {
        let (port, _fake) = Fake { level: 3, too_high, ..Fake::default() }.start();
        assert_eq!(ask(port, "power on"), success("on"), "{too_high:#x}");
    }
}

#[test]
fn a_wrong_key_is_not_reported_as_a_wrong_password() {
    let with = |port, key: &str| {
        let others = environment(port, PASSWORD);
        run(&["power".to_owned()], |name| if name == "BMC_KG" { Some(key.to_owned()) } else { others(name) })
    };
    let (port, _fake) = Fake { key: Some("abc"), ..Fake::default() }.start();
    assert_eq!([with(port, "abc"), with(port, "0x616263")], [success("off"), success("off")]);
    assert_eq!([with(port, "abd"), with(port, "")], [Err(CommandError::Key), Err(CommandError::Key)]);
    let (port, _fake) = Fake::default().start();
    assert_eq!(with(port, "abc"), success("off"), "this BMC has none");
}

#[test]
fn pipelined_responses_match_their_requests_despite_packet_loss() {
    let requests: Vec<_> = (0..100).map(|number| Request::new(SENSOR, 0x2d, &[number])).collect();
    for fake in [
        Fake { is_echoed: true, ..Fake::default() },
        Fake { loses: Some(23), ..Fake::default() },
        Fake { drops: 6..38, ..Fake::default() },
        Fake { statuses: vec![0xc0; 20], ..Fake::default() },
    ] {
        let (port, shared) = fake.clone().start();
        let mut session = open(port);
        session.width = 32;
        let replies = session.read_all(&requests).expect("it answers");
        let numbers: Vec<_> = replies.into_iter().flat_map(|reply| reply.data).collect();
        assert_eq!(numbers, (0..100).collect::<Vec<_>>(), "{fake:?}");
        let is_troubled = fake.loses.is_some() || !fake.drops.is_empty() || !fake.statuses.is_empty();
        assert!(!is_troubled || session.width < 32, "{fake:?}");
        assert_eq!(shared.lock().expect("whole").taken, 4, "it wants more rights for reading");
    }
}

#[test]
fn random_bytes_are_never_accepted_as_a_response() {
    let keys = Keys::new(&SUITES[0], &[1; 32]);
    let good = encode(0, (1, 1), b"hello", Some(&keys), [2; 16]);
    assert_eq!(decode(&good, 0, Some(&keys)).as_deref(), Some(&b"hello"[..]));
    for bit in 0..good.len() * 8 {
        let mut bad = good.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(decode(&bad, 0, Some(&keys)), None, "bit {bit}");
    }
    for length in 0..good.len() {
        assert_eq!(decode(&good[..length], 0, Some(&keys)), None);
        assert_eq!(decode(&good[..length], 0x11, None), None);
    }
}

#[test]
fn sensor_reads_have_a_deadline_but_power_commands_do_not() {
    let (port, _fake) = Fake::default().start();
    let mut access = Access::read(environment(port, PASSWORD)).expect("a good environment");
    access.timeouts.reading = std::time::Duration::ZERO;
    let late = "unknown: not read: sensor record 0x0000 and those after it (the BMC is too slow)\n";
    assert_eq!(crate::perform(&["health"], &access), Ok((late.to_owned(), 3)));
    assert_eq!(crate::perform(&["power"], &access), success("off"));
}

#[test]
fn only_consecutive_timeouts_make_a_bmc_unreachable() {
    let (port, fake) = Fake::default().start();
    let mut session = open(port);
    // Four responses are lost. Between them, the BMC reports that it is busy.
    let mut state = fake.lock().expect("no panic");
    state.loses = Some(2);
    state.statuses = vec![0xc0; 8];
    drop(state);
    let replies = session.read_all(&[Request::new(0x00, 0x01, &[])]).expect("it answers");
    assert_eq!(replies.len(), 1);
}
