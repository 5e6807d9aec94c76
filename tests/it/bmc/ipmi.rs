//! Tests `bmc` against OpenIPMI's simulator, and compares it with `ipmitool` and FreeIPMI's `ipmi-sensors`.

mod password;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::UdpSocket;
use std::process::{Child, Command, Stdio};
use std::time::SystemTime;

use tempfile::TempDir;

use crate::support::test_member::{PATIENCE, clean, run, wait_for};

const BMC: &str = env!("CARGO_BIN_EXE_bmc");
pub(crate) const PASSWORD: &str = "hush-ipmi";

/// The addresses of the BMC, of a satellite controller, and of a missing controller.
const MAIN: u8 = 0x20;
const BEHIND: u8 = 0x2c;
const NOBODY: u8 = 0x30;

/// A sensor of the simulator, and its record.
#[derive(Clone, Copy)]
struct Sensor {
    name: &'static str,
    owner: u8,
    logical_unit: u8,
    /// The entity ID and instance.
    entity: [u8; 2],
    /// The sensor type and the reading type.
    class: [u8; 2],
    /// The three bytes of its unit and that of its curve; none for a compact record.
    form: Option<[u8; 4]>,
    /// Factor, offset, and the exponents of the result and of the offset.
    line: (i16, i16, i8, i8),
    raw: u8,
    /// The states that are set.
    states: &'static [u8],
    is_scanned: bool,
    /// How many sensors share its record.
    count: u8,
}

/// Returns a sensor with limits: it warns below 20 and above 200, and is critical below 10 and above 220.
const fn measuring(name: &'static str, unit: u8, raw: u8) -> Sensor {
    let (form, line) = (Some([0, unit, 0, 0]), (1, 0, 0, 0));
    Sensor { form, line, raw, ..with_states(name, [1, 1], &[]) }
}

const fn with_states(name: &'static str, class: [u8; 2], states: &'static [u8]) -> Sensor {
    let (form, line, entity) = (None, (0, 0, 0, 0), [7, 1]);
    Sensor { name, owner: MAIN, logical_unit: 0, entity, class, form, line, raw: 0, states, is_scanned: true, count: 1 }
}

const fn curved(name: &'static str, curve: u8, exponent: i8) -> Sensor {
    Sensor { form: Some([0, 4, 0, curve]), line: (1, 0, exponent, 0), ..measuring(name, 4, 50) }
}

const SENSORS: &[Sensor] = &[
    measuring("Inlet", 1, 23),
    measuring("Warm", 1, 205),
    measuring("Hot", 2, 230),
    measuring("Slow", 18, 15),
    measuring("Stalled", 18, 5),
    measuring("Sixteen letters!", 6, 99),
    Sensor { line: (63, 12, -3, 1), ..measuring("12V", 4, 190) },
    Sensor { line: (-300, -7, -2, 2), ..measuring("Negative", 5, 33) },
    Sensor { form: Some([0x80, 1, 0, 0]), ..measuring("Twos", 1, 0x90) },
    Sensor { form: Some([0x40, 1, 0, 0]), ..measuring("Ones", 1, 0x90) },
    Sensor { form: Some([0x01, 0, 0, 0]), ..measuring("Load", 0, 40) },
    curved("Ln", 1, 0),
    curved("Log10", 2, 0),
    curved("Log2", 3, 0),
    curved("Exp", 4, -1),
    curved("Exp10", 5, -1),
    curved("Exp2", 6, -1),
    curved("Inverse", 7, -4),
    curved("Square", 8, 0),
    curved("Cube", 9, 0),
    curved("Root", 10, 0),
    curved("Cube root", 11, 0),
    Sensor { logical_unit: 3, ..measuring("Other unit", 1, 71) },
    Sensor { owner: BEHIND, ..measuring("Behind", 1, 55) },
    Sensor { owner: NOBODY, ..measuring("Unreachable", 1, 56) },
    Sensor { is_scanned: false, ..measuring("Unused", 18, 0) },
    with_states("PS1", [0x08, 0x6f], &[0]),
    with_states("PS2", [0x08, 0x6f], &[0, 1, 3]),
    with_states("Supplies", [0x08, 0x0b], &[1]),
    with_states("Fans", [0x04, 0x0b], &[2]),
    with_states("CPU1", [0x07, 0x6f], &[7, 10]),
    with_states("DIMM A", [0x0c, 0x6f], &[1, 6]),
    with_states("Battery", [0x29, 0x6f], &[0]),
    with_states("Lid", [0x05, 0x6f], &[]),
    with_states("Rail", [0x02, 0x03], &[1]),
    with_states("Cooling", [0x04, 0x07], &[2]),
    Sensor { form: Some([0xc0, 0, 0, 0]), ..with_states("Full record", [0x0d, 0x6f], &[0, 1]) },
    Sensor { count: 3, ..with_states("Bay ", [0x0d, 0x6f], &[0]) },
];

/// The names of states in `bmc`, `ipmitool` and `ipmi-sensors`.
const WORDS: &[[&str; 3]] = &[
    ["present", "Presence detected", "Presence detected"],
    ["present", "Presence Detected", "Processor Presence detected"],
    ["present", "Drive Present", "Drive Presence"],
    ["failed", "Failure detected", "Power Supply Failure detected"],
    ["failed with a fault", "Drive Fault", "Drive Fault"],
    ["input lost", "Power Supply AC lost", "Power Supply input lost (AC/DC)"],
    ["redundancy lost", "Redundancy Lost", "Redundancy Lost"],
    ["redundancy degraded", "Redundancy Degraded", "Redundancy Degraded"],
    ["throttled", "Throttled", "Processor Automatically Throttled"],
    ["uncorrectable error", "Uncorrectable ECC", "Uncorrectable memory error"],
    ["low", "Low", "battery low"],
    ["asserted", "State Asserted", "State Asserted"],
    ["critical", "Transition to Critical from less severe", "transition to Critical from less severe"],
];

/// The same for units.
const UNITS: &[[&str; 3]] = &[
    ["degrees C", "degrees C", "C"],
    ["degrees F", "degrees F", "F"],
    ["V", "Volts", "V"],
    ["A", "Amps", "A"],
    ["W", "Watts", "W"],
    ["RPM", "RPM", "RPM"],
    ["%", "percent", "%"],
];

impl Sensor {
    /// Returns the commands that give the simulator this sensor.
    fn commands(&self, number: u8) -> String {
        let mut text = format!("main_sdr_add {MAIN} {}\n", numbers(&self.record(number)));
        if self.owner != NOBODY {
            for number in number..number + self.count {
                let (at, all) =
                    (format!("{} {} {number}", self.owner, self.logical_unit), "111111111111111 ".repeat(4));
                let scanning = if self.is_scanned { "scanning" } else { "no-scanning" };
                let _ = writeln!(text, "sensor_add {at} {}", numbers(&self.class));
                let _ = writeln!(text, "sensor_set_event_support {at} enable {scanning} per-state {all}");
                if self.class[1] == 1 {
                    let _ = writeln!(text, "sensor_set_threshold {at} settable 111111 250 220 200 1 10 20");
                    let _ = writeln!(text, "sensor_set_value {at} {} 0", self.raw);
                }
                text.extend(self.states.iter().map(|state| format!("sensor_set_bit {at} {state} 1 0\n")));
            }
        }
        text
    }

    fn record(&self, number: u8) -> Vec<u8> {
        let mut body = vec![self.owner, self.logical_unit, number, self.entity[0], self.entity[1], 0x7f, 0x68];
        body.extend(self.class.into_iter().chain([0xff, 0x7f, 0xff, 0x7f, 0xff, 0x7f]));
        if let Some(form) = self.form {
            let (factor, offset, of_result, of_offset) = self.line;
            let ten_bits = |value: i16| [value as u8, (value >> 2) as u8 & 0xc0];
            body.extend(form.into_iter().chain(ten_bits(factor)).chain(ten_bits(offset)));
            body.extend([0, (of_result << 4 | of_offset & 15) as u8, 0, 0, 0, 0, 0xff, 0]);
            body.extend([250, 220, 200, 1, 10, 20, 0, 0, 0, 0, 0]);
        } else {
            body.extend([0xc0, 0, 0, self.count, 0x81, 0, 0, 0, 0, 0, 0]);
        }
        body.push(0xc0 | self.name.len() as u8);
        body.extend(self.name.bytes());
        [&[0, 0, 0x51, if self.form.is_some() { 1 } else { 2 }, body.len() as u8], &body[..]].concat()
    }
}

fn numbers(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:#04x}")).collect::<Vec<_>>().join(" ")
}

/// A simulated BMC, which stops when it is dropped.
pub(crate) struct Simulator {
    process: Child,
    port: String,
    home: TempDir,
}

impl Simulator {
    /// Starts one whose sensors have the numbers 1, 2 and so on. `more` are further commands for it.
    fn start(sensors: &[Sensor], more: &str) -> Self {
        Self::start_at(0, sensors, more)
    }

    /// Starts one on the standard port, which is free in a new network namespace.
    pub(crate) fn on_standard_port() -> Self {
        Self::start_at(623, &[], "")
    }

    /// Returns whether this is the password of the account.
    pub(crate) fn accepts(&self, password: &str) -> bool {
        run(self.bmc("inventory").env("BMC_PASSWORD", password)).code == 0
    }

    fn start_at(port: u16, sensors: &[Sensor], more: &str) -> Self {
        let mut commands = format!("mc_setbmc {MAIN}\n");
        for address in [MAIN, BEHIND] {
            let _ =
                writeln!(commands, "mc_add {address} 0 no-device-sdrs 1 2 0x34 0x9f 0 0\nsel_enable {address} 99 0x0a");
        }
        commands.extend(sensors.iter().zip(1..).map(|(sensor, number)| sensor.commands(number)));
        let _ = writeln!(commands, "{more}\nmc_enable {BEHIND}\nmc_enable {MAIN}");
        // Somebody else may take the port before the simulator has it.
        wait_for("the simulator answers", PATIENCE, || {
            let mut simulator = Self::spawn(port, &commands);
            wait_for("the simulator answers or ends", PATIENCE, || match simulator.process.try_wait() {
                Ok(None) => (run(&mut simulator.bmc("inventory")).code == 0).then_some(true),
                _ => Some(false),
            })
            .then_some(simulator)
        })
    }

    fn spawn(port: u16, commands: &str) -> Self {
        let home = tempfile::tempdir().expect("a directory");
        let free = UdpSocket::bind(("127.0.0.1", port)).and_then(|socket| socket.local_addr());
        let port = free.expect("a free port").port().to_string();
        let settings = format!(
            "name \"test\"\nset_working_mc {MAIN}\nstartlan 1\naddr 127.0.0.1 {port}\npriv_limit admin\n\
             allowed_auths_admin md5\nguid {:032x}\nendlan\nuser 2 true \"admin\" \"{PASSWORD}\" admin 10 md5\n",
            1
        );
        for (name, text) in [("settings", &settings[..]), ("commands", commands)] {
            std::fs::write(home.path().join(name), text).expect("our directory");
        }
        let mut command = clean("ipmi_sim");
        command.args(["-n", "-c", "settings", "-f", "commands", "-s", "."]).current_dir(home.path());
        let process = command.stdin(Stdio::null()).stdout(Stdio::null()).spawn().expect("it is installed");
        Self { process, port, home }
    }

    fn bmc(&self, words: &str) -> Command {
        let mut command = Command::new(BMC);
        command.env_clear().args(words.split(' '));
        command.envs([
            ("BMC_HOST", "127.0.0.1"),
            ("BMC_PORT", &self.port),
            ("BMC_USER", "admin"),
            ("BMC_PASSWORD", PASSWORD),
        ]);
        command
    }

    fn ipmitool(&self, words: &str) -> String {
        let login = format!("-I lanplus -C 3 -H 127.0.0.1 -p {} -U admin -P {PASSWORD}", self.port);
        run(clean("ipmitool").args(login.split(' ')).args(words.split(' '))).good()
    }

    fn ipmi_sensors(&self) -> String {
        let words = format!(
            "-D LAN_2_0 -I 3 -W opensesspriv -h 127.0.0.1:{} -u admin -p {PASSWORD} --quiet-cache --no-header-output \
             --comma-separated-output --output-sensor-state --shared-sensors --bridge-sensors --sdr-cache-directory",
            self.port
        );
        run(clean("ipmi-sensors").args(words.split(' ')).arg(self.home.path())).good()
    }
}

impl Drop for Simulator {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A sensor reading from any of the programs, in the terms of `bmc`.
#[derive(Debug, Default, PartialEq)]
struct Said {
    /// In hundredths, as `ipmi-sensors` prints it, and its unit.
    value: Option<(i64, &'static str)>,
    states: Vec<&'static str>,
    severity: &'static str,
}

impl Said {
    /// Parses the fields of an output line. `column` is the program's index in [`WORDS`] and [`UNITS`].
    fn read<'a>(column: usize, value: &str, states: impl Iterator<Item = &'a str>, severity: &'static str) -> Self {
        let ours =
            |table: &[[&'static str; 3]], word: &str| table.iter().find(|row| row[column] == word).map(|row| row[0]);
        let value = value.split_once(' ').and_then(|(number, unit)| Some((number.parse::<f64>().ok()?, unit)));
        let value = value.map(|(number, unit)| ((number * 100.0).round() as i64, ours(UNITS, unit).expect(unit)));
        let is_none = |words: &str| {
            ["", "ok", "OK", "no reading", "No Reading", "not in use", "Disabled", "N/A"].contains(&words)
        };
        let states =
            states.filter(|words| value.is_none() && !is_none(words)).map(|words| ours(WORDS, words).expect(words));
        Self { value, states: states.collect(), severity }
    }
}

fn by_bmc(simulator: &Simulator) -> BTreeMap<String, Said> {
    let read = |line: &str| {
        let (name, rest) = line.split_once(": ").expect("a name");
        let marked =
            ["warning", "critical"].into_iter().find_map(|it| Some((rest.strip_suffix(&format!(" ({it})"))?, it)));
        let (rest, severity) = marked.unwrap_or((rest, ""));
        (name.to_owned(), Said::read(0, rest, rest.split(", "), severity))
    };
    run(&mut simulator.bmc("sensors")).good().lines().map(read).collect()
}

#[test]
fn sensor_readings_match_ipmitool() {
    test_support::require!("ipmi_sim", "ipmitool");
    // `ipmitool` shows only the first sensor of a shared record.
    let sensors: Vec<_> = SENSORS.iter().copied().filter(|sensor| sensor.count == 1).collect();
    let simulator = Simulator::start(&sensors, "");
    let (mut ours, theirs) = (by_bmc(&simulator), simulator.ipmitool("sdr elist"));
    assert_eq!([ours.len(), theirs.lines().count()], [sensors.len(); 2], "{theirs}");
    for line in theirs.lines() {
        let [name, _, status, _, rest] = line.split('|').map(str::trim).collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let ours = ours.remove(name).expect(name);
        let severity = match status {
            "lnc" | "unc" => "warning",
            "lcr" | "ucr" | "lnr" | "unr" => "critical",
            // `ipmitool` assigns no severity to discrete states.
            _ if !ours.states.is_empty() => ours.severity,
            _ => "",
        };
        assert_eq!(ours, Said::read(1, rest, rest.split(", "), severity), "{line}");
    }
}

#[test]
fn sensor_readings_match_freeipmi() {
    test_support::require!("ipmi_sim", "ipmi-sensors");
    // FreeIPMI aborts at a missing satellite controller, and its cube roots are wrong.
    let sensors: Vec<_> = SENSORS.iter().copied().filter(|it| it.owner != NOBODY && it.name != "Cube root").collect();
    let simulator = Simulator::start(&sensors, "");
    let (mut ours, theirs) = (by_bmc(&simulator), simulator.ipmi_sensors());
    assert_eq!([ours.len(), theirs.lines().count()], [sensors.len() + 2; 2], "{theirs}");
    for line in theirs.lines() {
        let [_, name, _, state, value, unit, states] = line.split(',').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let severity = match state {
            "Critical" => "critical",
            "Warning" => "warning",
            // FreeIPMI reports no warning at the non-critical thresholds.
            _ if states.contains("Non-Critical Threshold") => "warning",
            _ => "",
        };
        let freeipmi_reading = Said::read(2, &format!("{value} {unit}"), states.split('\'').map(str::trim), severity);
        let name = name.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(ours.remove(&name), Some(freeipmi_reading), "{line}");
    }
}

#[test]
fn a_ping_needs_no_login() {
    test_support::require!("ipmi_sim");
    let simulator = Simulator::start(&[], "");
    let mut ping = simulator.bmc("ping");
    assert_eq!(run(ping.env("BMC_PASSWORD", "wrong")).good(), "the BMC answers\n");
    drop(simulator);
    assert_eq!(run(&mut ping).code, 69);
}

#[test]
fn health_names_the_part_that_has_failed_and_what_was_not_read() {
    test_support::require!("ipmi_sim");
    let supply = |bay, states| Sensor { entity: [10, bay], ..with_states("Status", [0x08, 0x6f], states) };
    let mut sensors = vec![supply(1, &[0]), with_states("Riser", [0x25, 0x6f], &[1])];
    assert_eq!(run(&mut Simulator::start(&sensors, "").bmc("health")).good(), "ok\n");
    sensors.extend([supply(3, &[0, 1]), Sensor { owner: NOBODY, ..measuring("Chipset", 1, 0) }]);
    let health = run(&mut Simulator::start(&sensors, "").bmc("health"));
    let expected = "critical: Status (power supply 3): present, failed (critical); not read: Chipset\n";
    assert_eq!((health.stdout.as_str(), health.code), (expected, 2));
}

#[test]
fn an_event_has_its_sensor_and_its_true_time() {
    test_support::require!("ipmi_sim", "ipmitool");
    let now = || SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set").as_secs();
    // A record about a sensor that only reports events.
    let events_only =
        numbers(&[&[0, 0, 0x51, 3, 15, MAIN, 0, 9, 32, 1, 0x0c, 0x6f, 0, 0, 0, 0, 0xc3][..], b"ECC"].concat());
    let simulator = Simulator::start(&[measuring("Inlet", 1, 23)], &format!("main_sdr_add {MAIN} {events_only}"));
    let before = now();
    simulator.ipmitool(&format!("raw 0x0a 0x49 {}", numbers(&(before as u32 - 5 * 3_600).to_le_bytes())));
    for event in [[1, 1, 1, 0x59, 230, 220], [0x0c, 9, 0x6f, 1, 0xff, 0xff]] {
        simulator.ipmitool(&format!("raw 0x0a 0x44 0 0 2 0 0 0 0 {MAIN} 0 4 {}", numbers(&event)));
    }
    let log = run(&mut simulator.bmc("events")).good();
    let (times, texts): (Vec<_>, Vec<_>) = log.lines().filter_map(|line| line.split_once(' ')).unzip();
    let hot = "temperature Inlet: above the critical limit, reading 230 degrees C, limit 220 degrees C (critical)";
    assert_eq!(texts, [hot, "memory ECC: uncorrectable error (critical)"]);
    let time = humantime::parse_rfc3339(times[0]).expect("a time").duration_since(SystemTime::UNIX_EPOCH);
    assert!(time.is_ok_and(|time| (before - 60..now() + 60).contains(&time.as_secs())), "{log}");
    assert_eq!(run(&mut simulator.bmc("sensors")).good(), "Inlet: 23 degrees C\n");
    assert_eq!(run(&mut simulator.bmc("events clear")).good(), "cleared\n");
    assert_eq!(run(&mut simulator.bmc("events")).good(), "");
}

#[test]
fn a_placeholder_product_serial_number_falls_back_to_the_board_serial_number() {
    test_support::require!("ipmi_sim");
    let area = |head: &[u8], texts: &[&str]| {
        let texts = texts.iter().flat_map(|text| [0xc0 | text.len() as u8].into_iter().chain(text.bytes()));
        let mut area: Vec<_> = head.iter().copied().chain(texts).chain([0xc1]).collect();
        area.resize(64, 0);
        area
    };
    let board = area(&[1, 8, 25, 0, 0, 0], &["Acme", "Board", "B-0042", "B-1"]);
    let product = area(&[1, 8, 25], &["", "Server 9", "S-9", "01", "To be filled by O.E.M."]);
    let record = numbers(&[&[1, 0, 0, 1, 9, 0, 0, 0xf5][..], &board, &product].concat());
    let simulator = Simulator::start(&[], &format!("mc_add_fru_data {MAIN} 0 136 data {record}"));
    let expected = "manufacturer: Acme\nmodel: Server 9\npart number: S-9\nserial: B-0042\n\
                    uuid: 00000000-0000-0000-0000-000000000001\nbmc: 2.34\n";
    assert_eq!(run(&mut simulator.bmc("inventory")).good(), expected);
}
