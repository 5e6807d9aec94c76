//! The simulated BMCs of the guides: IPMI at 10.0.1.1 to 10.0.1.5, and Redfish at 10.0.1.6.
//!
//! They listen on loopback. A wrapper around the real `bmc` program translates the addresses.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::json;
use test_support::redfish::Service;

use crate::support::scripts::script;
use crate::support::test_member::clean;

/// The password of the user `admin`.
pub(crate) const PASSWORD: &str = "hush-manual";

/// Keeps the power state and the boot device of a node in files, for `ipmi_sim`.
const CHASSIS: &str = r#"cd "$(dirname "$0")"
case $1 in
get) echo "$2:$(cat "$2")" ;;
set) if [ "$2" = shutdown ]; then echo 0 >power; else echo "$3" >"$2"; fi ;;
esac"#;

/// The `ipmi_sim` processes. They end when this is dropped.
#[derive(Default)]
pub(crate) struct Bmcs(Vec<Child>);

impl Bmcs {
    /// Starts the BMCs, and writes the wrapper to `directory/bmc`.
    pub(super) fn start(directory: &Path) -> Self {
        let mut bmcs = Self::default();
        let mut cases = format!("10.0.1.6) port={} ;;\n", start_redfish());
        for number in 1..=5 {
            let free = UdpSocket::bind("127.0.0.1:0").and_then(|socket| socket.local_addr());
            let address = free.expect("a free port");
            bmcs.add(clean("ipmi_sim"), &directory.join(format!("n{number}")), number, address);
            cases += &format!("10.0.1.{number}) port={} ;;\n", address.port());
        }
        let wrapper = format!(
            "case $BMC_HOST in\n{cases}*) echo \"no simulated BMC at $BMC_HOST\" >&2; exit 69 ;;\nesac\n\
             BMC_HOST=127.0.0.1 BMC_PORT=$port exec {} \"$@\"",
            env!("CARGO_BIN_EXE_bmc")
        );
        script(&directory.join("bmc"), &wrapper);
        // A rollout asks each node for its boot ID.
        script(&directory.join("ssh"), "echo 'the simulated nodes have no OS' >&2; exit 255");
        bmcs
    }

    /// Starts one more IPMI BMC with `simulator`, a command that runs `ipmi_sim`. Its state is kept in `directory`.
    pub(crate) fn add(&mut self, simulator: Command, directory: &Path, number: u8, address: SocketAddr) {
        self.0.push(start_ipmi(simulator, directory, number, address));
    }
}

impl Drop for Bmcs {
    fn drop(&mut self) {
        for child in &mut self.0 {
            let _ = child.kill().and_then(|()| child.wait());
        }
    }
}

/// Starts the BMC of a node that is powered on. The CPU of n3 is too hot.
fn start_ipmi(mut command: Command, directory: &Path, number: u8, address: SocketAddr) -> Child {
    let (host, port) = (address.ip(), address.port());
    std::fs::create_dir(directory).expect("a fresh directory");
    script(&directory.join("chassis"), CHASSIS);
    let settings = format!(
        "name \"n{number}\"\nset_working_mc 0x20\nstartlan 1\naddr {host} {port}\npriv_limit admin\n\
         allowed_auths_admin md5\nguid {number:032x}\nendlan\nchassis_control \"{}/chassis\"\n\
         sol \"tcp:127.0.0.1:{}\" 115200\nuser 2 true \"admin\" \"{PASSWORD}\" admin 10 md5\n",
        directory.display(),
        start_serial_port(number)
    );
    let commands = [
        "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 1 2 0x34 0x9f 0 0\nsel_enable 0x20 99 0x0a\n",
        &temperature_sensor(1, "Inlet Temp", 23),
        &temperature_sensor(2, "CPU Temp", if number == 3 { 95 } else { 54 }),
        &format!("mc_add_fru_data 0x20 0 64 data {}\n", hexadecimal(&fru(number))),
        "mc_enable 0x20\n",
    ];
    for (name, text) in
        [("settings", settings.as_str()), ("commands", &commands.concat()), ("power", "1"), ("boot", "none")]
    {
        std::fs::write(directory.join(name), text).expect("our own directory");
    }
    command.args(["-n", "-c", "settings", "-f", "commands", "-s", "."]).current_dir(directory);
    command.stdin(Stdio::null()).stdout(Stdio::null()).spawn().expect("it is installed")
}

/// Starts the serial port of a node, which answers any input with a login prompt. Returns its TCP port.
fn start_serial_port(number: u8) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("it is bound").port();
    std::thread::spawn(move || {
        let (mut socket, _) = listener.accept()?;
        while socket.read(&mut [0; 64])? > 0 {
            write!(socket, "n{number} login:\r\n")?;
        }
        std::io::Result::Ok(())
    });
    port
}

/// Returns the simulator commands for a sensor that warns above 80 degrees and is critical above 90.
fn temperature_sensor(number: u8, name: &str, degrees: u8) -> String {
    // A full sensor record: IPMI 2.0, section 43.1.
    let mut body = vec![0x20, 0, number, 7, 1, 0x7f, 0x68, 1, 1, 0xff, 0x7f, 0xff, 0x7f, 0xff, 0x7f];
    body.extend([0, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0, 105, 90, 80, 1, 2, 3, 0, 0, 0, 0, 0]);
    body.push(0xc0 | name.len() as u8);
    body.extend(name.bytes());
    let record = hexadecimal(&[&[0, 0, 0x51, 1, body.len() as u8], &body[..]].concat());
    let events = "111111111111111 ".repeat(4);
    format!(
        "main_sdr_add 0x20 {record}\nsensor_add 0x20 0 {number} 1 1\n\
         sensor_set_event_support 0x20 0 {number} enable scanning per-state {events}\n\
         sensor_set_threshold 0x20 0 {number} settable 111111 105 90 80 1 2 3\n\
         sensor_set_value 0x20 0 {number} {degrees} 1\n"
    )
}

/// Returns FRU data with a product area: manufacturer, name, part number, version and serial number.
fn fru(number: u8) -> Vec<u8> {
    let mut product = vec![1, 7, 0];
    for field in ["Acme", "R100", "", "", &format!("J30011{number}"), "", ""] {
        product.push(0xc0 | field.len() as u8);
        product.extend(field.bytes());
    }
    product.push(0xc1);
    product.resize(55, 0);
    product.push(product.iter().fold(0u8, |sum, byte| sum.wrapping_sub(*byte)));
    [&[1, 0, 0, 0, 1, 0, 0, 0xfe], &product[..]].concat()
}

fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:#04x}")).collect::<Vec<_>>().join(" ")
}

/// Starts a Redfish service with one system that is powered on. Returns its port.
fn start_redfish() -> u16 {
    let service = Service::serve(|request| {
        let body = match request.split(' ').nth(1)?.trim_end_matches('/') {
            "/redfish/v1" => json!({"Systems": {"@odata.id": "/redfish/v1/Systems"}}),
            "/redfish/v1/Systems" => json!({"Members": [{"@odata.id": "/redfish/v1/Systems/1"}]}),
            _ => json!({"Id": "1", "PowerState": "On"}),
        };
        Some(("200 OK", body.to_string()))
    });
    service.address.parse::<SocketAddr>().expect("an address").port()
}
