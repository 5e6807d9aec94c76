//! Runs QEMU for a rehearsal, and carries the connections of its guest to the server of that boot.
//!
//! The guest is in a user-mode network that reaches nothing else. For each connection to the server's address, QEMU
//! starts this program as `os relay`.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddrV4, TcpStream};
use std::os::fd::AsFd;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;

use collective_boot::rehearsal::Machine;
use collective_image::Architecture;

/// The only QEMU of the RHEL family, for the architecture of the host.
const RHEL_PROGRAM: &str = "/usr/libexec/qemu-kvm";
/// The port at which the guest reaches the server.
const SERVER_PORT: u16 = 7_463;
/// The drivers of the NICs that QEMU emulates, each with its device, the fastest first.
pub(super) const NICS: [(&str, &str); 4] =
    [("virtio_net", "virtio-net-pci"), ("e1000e", "e1000e"), ("e1000", "e1000"), ("vmxnet3", "vmxnet3")];
/// Runs its arguments until its input is closed, so that no emulator outlives this process, however that ends.
const SUPERVISOR: &str = r#"exec 3<&0; "$@" </dev/null 2>&1 & child=$!
{ trap '' INT; read -r _ <&3; kill $child; } >/dev/null 2>&1 &
wait $child"#;

/// The configuration of the emulated machine.
pub(super) struct Options<'a> {
    pub(super) architecture: Architecture,
    pub(super) machine: &'a Machine,
    /// The device for its NICs.
    pub(super) nic: &'a str,
    pub(super) memory_mib: u64,
    /// The directory with the files `linux` and `initrd`.
    pub(super) dir: &'a Path,
    pub(super) kernel_arguments: &'a str,
    /// The loopback ports of the server, and of the guest's sshd.
    pub(super) server_port: u16,
    pub(super) ssh_port: u16,
}

/// A running emulator. It is stopped when this is dropped.
pub(super) struct Qemu(Child);

/// Returns the emulator of an architecture, or its usual name if none is installed.
pub(super) fn program(architecture: Architecture) -> String {
    let usual = format!("qemu-system-{architecture}");
    if Architecture::native() == Some(architecture) && is_installed(RHEL_PROGRAM) && !is_installed(&usual) {
        return RHEL_PROGRAM.to_owned();
    }
    usual
}

pub(super) fn is_installed(program: &str) -> bool {
    Command::new(program).arg("-version").stdout(Stdio::null()).status().is_ok()
}

/// Returns the address at which a machine reaches the server.
pub(super) fn server_address(machine: &Machine) -> SocketAddrV4 {
    SocketAddrV4::new(machine.spare_addresses()[2], SERVER_PORT)
}

impl Qemu {
    /// Starts QEMU. Each line of the console goes to `log` and to `on_line`, which gets none at the end.
    pub(super) fn start(
        options: &Options<'_>,
        mut log: File,
        on_line: impl Fn(Option<String>) + Send + 'static,
    ) -> io::Result<Self> {
        // QEMU would split a path at its commas and spaces.
        symlink(std::env::current_exe()?, options.dir.join("collective"))?;
        let mut command = Command::new("/bin/sh");
        command.args(["-c", SUPERVISOR, "collective-os-test", &program(options.architecture)]).args(arguments(options));
        let mut child = command.current_dir(options.dir).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let console = BufReader::new(child.stdout.take().expect("it is piped"));
        thread::spawn(move || {
            for line in console.split(b'\n').map_while(Result::ok) {
                let line = String::from_utf8_lossy(&line).trim_end().to_owned();
                // A full disk must not end the rehearsal.
                let _ = writeln!(log, "{line}");
                on_line(Some(line));
            }
            on_line(None);
        });
        Ok(Self(child))
    }
}

impl Drop for Qemu {
    fn drop(&mut self) {
        // This closes the supervisor's input first.
        let _ = self.0.wait();
    }
}

fn arguments(options: &Options<'_>) -> Vec<String> {
    let Options { machine, server_port, ssh_port, .. } = options;
    let [host, dns, _] = machine.spare_addresses();
    let board = match options.architecture {
        Architecture::X86_64 => "q35",
        Architecture::Aarch64 => "virt,gic-version=max",
    };
    // RHEL 9 and 10 need more instructions than the default processor has. Pointer authentication is slow to emulate.
    let processor = match options.architecture {
        _ if has_kvm(options.architecture) => "-accel kvm -cpu host -smp 2",
        Architecture::X86_64 => "-accel tcg -cpu max",
        Architecture::Aarch64 => "-accel tcg -cpu max,pauth=off",
    };
    let fixed = "-nodefaults -no-user-config -display none -no-reboot -serial stdio -device virtio-rng-pci -kernel \
        linux -initrd initrd";
    let mut words: Vec<_> = fixed.split(' ').chain(processor.split(' ')).map(str::to_owned).collect();
    let mut add = |option: &str, value: String| words.extend([option.to_owned(), value]);
    add("-machine", board.to_owned());
    add("-m", options.memory_mib.to_string());
    add("-append", options.kernel_arguments.to_owned());
    add(
        "-netdev",
        format!(
            "user,id=user,restrict=on,ipv4=on,ipv6=off,net={},host={host},dns={dns},dhcpstart={address},\
             hostfwd=tcp:127.0.0.1:{ssh_port}-{address}:22,guestfwd=tcp:{}-cmd:./collective os relay {server_port}",
            machine.network,
            server_address(machine),
            address = machine.address,
        ),
    );
    // All NICs are on one segment, so any port of a bond reaches the server.
    add("-netdev", "hubport,id=uplink,hubid=0,netdev=user".to_owned());
    for (index, hwaddr) in machine.hwaddrs.iter().enumerate() {
        add("-netdev", format!("hubport,id=port{index},hubid=0"));
        add("-device", format!("{},netdev=port{index},mac={hwaddr},romfile=", options.nic));
    }
    words
}

fn has_kvm(architecture: Architecture) -> bool {
    if Architecture::native() != Some(architecture) || File::options().write(true).open("/dev/kvm").is_err() {
        return false;
    }
    // Some hypervisors offer the device without the processor's support, and it then cannot run an ordinary kernel.
    let processor = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    architecture != Architecture::X86_64 || processor.split_whitespace().any(|flag| matches!(flag, "vmx" | "svm"))
}

/// Does the work of `os relay`: connects the standard streams to a port on loopback, until that closes.
pub(in super::super) fn relay(port: u16) -> io::Result<()> {
    let mut input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let mut from_server = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    let mut to_server = from_server.try_clone()?;
    thread::spawn(move || {
        // The other direction reports a broken connection.
        let _ = io::copy(&mut input, &mut to_server).and_then(|_| to_server.shutdown(Shutdown::Write));
    });
    io::copy(&mut from_server, &mut output).map(drop)
}
