//! The `bmc` program: a Redfish and IPMI client for the baseboard management controller (BMC) of one node.
//!
//! Actions start it once for each node. It runs as a separate process, so that the daemon never parses data from BMC
//! firmware, and can terminate it before another manager takes over. Its settings come from the environment, because
//! any user can read the arguments of a process:
//!
//! | variable | meaning |
//! |---|---|
//! | `BMC_HOST`, `BMC_PORT` | address or URL; the default port is 623 for IPMI and 443 for Redfish |
//! | `BMC_USER`, `BMC_PASSWORD` | credentials |
//! | `BMC_NEXT_PASSWORD` | the password of an unfinished change; it is tried once if the other is rejected |
//! | `BMC_PENDING_NETWORK` | an unfinished change of address, as JSON; the BMC is looked for at both addresses |
//! | `BMC_METHOD` | `ipmi` or `redfish`; the default is the scheme of the URL, or else `ipmi` |
//! | `BMC_KG` | IPMI: the key K_G, if the BMC has one |
//! | `BMC_CACHE` | the cache of SDRs and Redfish authentication schemes; the default is `~/.cache/collective` |
//! | `BMC_PIN` | Redfish: the fingerprint of the BMC's certificate |
//! | `BMC_SYSTEM` | Redfish: the `Id` of the system, if the BMC manages several |
//! | `BMC_CONSOLE` | the console protocol, `ipmi` (SOL) or `ssh`; the default is the one that the BMC offers |
//! | `BMC_SSH_PIN` | the fingerprint of the BMC's SSH host key |
//! | `BMC_OUTPUT` | `typed` adds a JSON value after each sensor, health verdict, inventory item, firmware image and BIOS setting |
//! | | `assignments` prints the BIOS settings that other machines may share as `NAME=VALUE` |
//! | `BMC_DESIRED` | the desired BIOS settings, firmware versions or network settings, as a JSON object of texts |
//! | `BMC_IMAGE`, `BMC_IMAGE_NAME` | the path and the name of the file that `update` uploads |
//! | `BMC_DURING_UPDATE` | `refuse` or `proceed`; by default, only `power off` interrupts a firmware update |
//! | `BMC_IF_BUSY` | `proceed` to reset although the BMC is too busy to list its updates |
//! | `BMC_LOGIN_NOTICE` | a line to print on standard error after a successful login |
//! | `BMC_WAIT_NOTICE` | a line to print on standard error while waiting for the node to change its power state |
//!
//! The result goes to standard output, one line for each sensor, event or field, and errors go to standard error.
//! `console` connects standard input and output to the serial console until the input ends.

mod address;
mod bios;
mod console;
mod desired;
mod error;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod interface;
mod interrupt;
mod ipmi;
mod model;
mod network;
mod password;
mod power;
mod redfish;
mod scan;
mod selection;
mod ssh;
mod task;

use std::fmt::Write as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use address::Address;
use collective_types::bmc::network::{PENDING_CHANGE, PendingChange};
use collective_types::bmc::output::{Protocol, TYPED};
pub use error::CommandError;
use interface::Controller;
use interrupt::Interrupt;
use redfish::update::{self, Order};
use task::{DuringUpdate, Task};

const USAGE: &str = "\
usage: bmc power [status|on|off|shutdown|reset|cycle|boot|diag]
       bmc bootdev [default|network|hd|cd|usb|http|setup|floppy] [persistent] [bios|uefi]
       bmc bootprogress
       bmc identify on|off|blink
       bmc sensors [temperature|fans|power|energy|voltage|current|NAME]...
       bmc inventory [model|serial|uuid|mac|firmware]...
       bmc health | firmware | network | restart | certificate | ping | record
       bmc bios show [NAME,...] | bios drift|compare|verify | bios apply [JSON]
       bmc firmware drift | firmware compare [component=NAME] [since=CHECKPOINT]
       bmc update [URL] [component=NAME] [allow-staged] [reboot] [replace]
       bmc update watch since=CHECKPOINT [component=NAME] [allow-staged] [reboot|verify=TIME]
       bmc events [clear]
       bmc media [list|attach URL|detach]
       bmc console
       bmc scan [NETWORK] [--ssdp LOCAL_ADDRESS]...
The BMC is selected by BMC_HOST, BMC_PORT, BMC_USER, BMC_PASSWORD, BMC_KG, BMC_METHOD, BMC_PIN and BMC_SYSTEM.";

const IPMI_PORT: u16 = 623;
/// How long `ping` waits for an answer. It does not log in.
const PING_WITHIN: Duration = Duration::from_secs(2);

/// How long to wait for a BMC and its machine.
#[derive(Clone, Copy, Debug)]
struct Timeouts {
    /// The timeout of one response. Some BMCs take ten seconds.
    answer: Duration,
    /// How long to retry while a BMC is busy or starting.
    recovery: Duration,
    /// How long the machine may take to reach the requested power state.
    machine: Duration,
    /// The time limit of a whole read. Partial results are then printed, before the action itself times out.
    reading: Duration,
    /// The time budget of a read that includes optional resources.
    extras: Duration,
    /// The polling interval.
    pause: Duration,
}

/// The actions that start this program have a little more time.
const TIMEOUTS: Timeouts = Timeouts {
    answer: Duration::from_secs(15),
    recovery: Duration::from_secs(10),
    machine: Duration::from_secs(60),
    reading: Duration::from_secs(52),
    extras: Duration::from_millis(4_600),
    pause: Duration::from_millis(500),
};

/// The address and credentials of a BMC. It does not implement `Debug`, because it contains the password.
#[derive(Clone)]
struct Access {
    method: Protocol,
    host: String,
    port: u16,
    user: String,
    password: String,
    /// The password that an unfinished change may have set.
    next_password: Option<String>,
    /// The unfinished change of the network settings.
    pending_network: Option<PendingChange>,
    /// The key K_G of IPMI, as it was typed.
    key: Option<String>,
    /// The cache directory.
    cache: Option<PathBuf>,
    pin: Option<String>,
    system: Option<String>,
    console: Option<String>,
    ssh_pin: Option<String>,
    /// The line to print on standard error after the login.
    login_notice: Option<String>,
    /// The line to print on standard error while waiting for the node.
    wait_notice: Option<String>,
    /// The line to print on standard error if `power on` finds the node on.
    on_notice: Option<String>,
    /// Whether lists include their typed values.
    prints_values: bool,
    /// Whether BIOS settings are printed as `NAME=VALUE`.
    prints_assignments: bool,
    /// The desired BIOS settings or firmware versions, as JSON.
    desired: Option<String>,
    /// The firmware file. It is not passed as an argument, because arguments come from users, who must not have access
    /// to the manager's files.
    image: Option<PathBuf>,
    image_name: Option<String>,
    during_update: DuringUpdate,
    /// Whether a reset is sent although the BMC is too busy to list its updates.
    ignores_busy: bool,
    timeouts: Timeouts,
    interrupt: Arc<Interrupt>,
}

impl Access {
    fn read(variable: impl Fn(&str) -> Option<String>) -> Result<Self, CommandError> {
        let text = |name: &str| variable(name).filter(|value| !value.is_empty());
        let method = match text("BMC_METHOD").map(|method| method.to_ascii_lowercase()).as_deref() {
            None => None,
            Some("ipmi") => Some(Protocol::Ipmi),
            Some("redfish") => Some(Protocol::Redfish),
            Some(other) => {
                let cause = format!("unknown BMC_METHOD={other}; set hardwaremanagement.method to ipmi or redfish");
                return Err(CommandError::Usage(cause));
            }
        };
        let host = text("BMC_HOST").ok_or_else(|| usage("BMC_HOST is not set"))?;
        let address = Address::parse(&host)?;
        let method = method.or(address.method).unwrap_or(Protocol::Ipmi);
        // The port of a URL is that of its own protocol.
        let own_port = if address.method.is_none_or(|own| own == method) { address.port } else { None };
        let usual_port = if method == Protocol::Ipmi { IPMI_PORT } else { 443 };
        // In Confluent the same attribute names the BMC's network socket, such as `dedicated`.
        let port = text("BMC_PORT").filter(|port| !port.starts_with(char::is_alphabetic));
        let port =
            port.map(|port| port.parse().map_err(|_| usage(&format!("BMC_PORT={port} is not a valid port number"))));
        Ok(Self {
            method,
            host: address.host.to_owned(),
            port: port.unwrap_or(Ok(own_port.unwrap_or(usual_port)))?,
            user: text("BMC_USER").unwrap_or_default(),
            password: variable("BMC_PASSWORD").unwrap_or_default(),
            next_password: text("BMC_NEXT_PASSWORD"),
            pending_network: text(PENDING_CHANGE).and_then(|json| serde_json::from_str(&json).ok()),
            key: text("BMC_KG"),
            cache: text("BMC_CACHE").or_else(|| Some(text("HOME")? + "/.cache/collective")).map(PathBuf::from),
            pin: text("BMC_PIN"),
            system: text("BMC_SYSTEM").or(address.system.map(str::to_owned)),
            console: text("BMC_CONSOLE"),
            ssh_pin: text("BMC_SSH_PIN"),
            login_notice: text("BMC_LOGIN_NOTICE"),
            wait_notice: text("BMC_WAIT_NOTICE"),
            on_notice: text("BMC_ON_NOTICE"),
            prints_values: text("BMC_OUTPUT").as_deref() == Some(TYPED),
            prints_assignments: text("BMC_OUTPUT").as_deref() == Some("assignments"),
            desired: text("BMC_DESIRED"),
            image: text("BMC_IMAGE").map(PathBuf::from),
            image_name: text("BMC_IMAGE_NAME"),
            during_update: DuringUpdate::parse(text(collective_types::bmc::DURING_UPDATE).as_deref())?,
            ignores_busy: text(collective_types::bmc::IF_BUSY).as_deref() == Some(collective_types::bmc::PROCEED),
            timeouts: TIMEOUTS,
            interrupt: Arc::default(),
        })
    }

    /// Tells the caller that the credentials work, so that it can start other jobs that waited to know this.
    fn report_login(&self) {
        if let Some(notice) = &self.login_notice {
            eprintln!("{notice}");
        }
    }

    /// Tells the caller that `power on` has started no boot.
    fn report_already_on(&self) {
        if let Some(notice) = &self.on_notice {
            eprintln!("{notice}");
        }
    }

    /// Tells the caller that only polling is left, so that it can start other commands for this BMC.
    fn report_waiting(&self) {
        if let Some(notice) = &self.wait_notice {
            eprintln!("{notice}");
        }
    }
}

fn usage(what: &str) -> CommandError {
    CommandError::Usage(format!("{what}\n{USAGE}"))
}

/// What the program prints, and its exit code: 0, or for `health` 1 for a warning, 2 for something critical and 3 if
/// nothing is known. The drift of BIOS settings and firmware uses 1 and 3 likewise. 109 is an unknown outcome.
pub type Answer = (String, u8);

/// Runs the command in the arguments, on the main thread of a process. It reads the environment, and closes the BMC
/// session on SIGINT, SIGTERM and SIGHUP before the signal terminates the process.
///
/// # Errors
/// [`CommandError`] when the BMC does not carry out the command.
pub fn run_as_program(arguments: &[String]) -> Result<Answer, CommandError> {
    if let Ok(password) = std::env::var(ssh::ASKPASS_VARIABLE) {
        return Ok((password + "\n", 0));
    }
    let interrupt = Arc::<Interrupt>::default();
    Arc::clone(&interrupt).watch();
    run_with(arguments, |name| std::env::var(name).ok(), interrupt)
}

fn run_with(
    arguments: &[String],
    variable: impl Fn(&str) -> Option<String>,
    interrupt: Arc<Interrupt>,
) -> Result<Answer, CommandError> {
    // An action passes an empty string for an omitted argument.
    let words: Vec<_> = arguments.iter().map(String::as_str).filter(|word| !word.is_empty()).collect();
    match words[..] {
        ["help" | "--help" | "-h"] => return Ok((format!("{USAGE}\n"), 0)),
        ["--version" | "-V"] => return Ok((format!("bmc {}\n", env!("CARGO_PKG_VERSION")), 0)),
        ["scan", ref words @ ..] => return scan::run(words),
        _ => {}
    }
    let access = Access { interrupt, ..Access::read(variable)? };
    perform(&words, &access).map_err(|error| if access.user.is_empty() { error.without_user() } else { error })
}

fn perform(words: &[&str], access: &Access) -> Result<Answer, CommandError> {
    match words {
        ["network", words @ ..] => network::run(words, access, &mut password::ask_caller),
        ["certificate"] => match access.method {
            Protocol::Redfish => redfish::certificate(&network::locate_without_login(access)),
            Protocol::Ipmi => Err(CommandError::Refused("IPMI has no certificates".to_owned())),
        },
        ["ping"] => ping(&network::locate_without_login(access)).map(|()| ("the BMC answers\n".to_owned(), 0)),
        _ => match network::locate(access) {
            Ok(access) => perform_at(words, &access),
            Err(error) if matches!(words, ["health"] | [_, "drift"]) => as_verdict(Err(error)),
            Err(error) => Err(error),
        },
    }
}

/// Checks without a login that the BMC answers.
fn ping(access: &Access) -> Result<(), CommandError> {
    match access.method {
        Protocol::Redfish => redfish::ping(access, PING_WITHIN),
        Protocol::Ipmi => ipmi::ping(access, PING_WITHIN),
    }
}

/// Runs a command for a BMC whose address is certain.
fn perform_at(words: &[&str], access: &Access) -> Result<Answer, CommandError> {
    if words == ["record"] {
        return match access.method {
            Protocol::Redfish => redfish::record::record(access),
            Protocol::Ipmi => Err(CommandError::Refused("only Redfish can be recorded".to_owned())),
        };
    }
    if let ["password", words @ ..] = words {
        return password::change(access, password::Change::parse(words)?, &mut password::ask_caller);
    }
    let next = access.next_password.clone().map(|password| Access { password, ..access.clone() });
    if words == ["console"] {
        return log_in(access, next.as_ref(), console::relay).map(|()| (String::new(), 0));
    }
    if words == ["bootprogress"] {
        return match access.method {
            Protocol::Redfish => log_in(access, next.as_ref(), redfish::boot_progress),
            Protocol::Ipmi => Err(CommandError::Refused("IPMI does not report the boot progress".to_owned())),
        };
    }
    let redfish = || open_redfish(access, next.as_ref());
    match words {
        ["bios", "drift"] => return as_verdict(bios::drift(access, &redfish)),
        ["bios", words @ ..] => return bios::run(words, access, &redfish),
        ["firmware", "compare", words @ ..] => return update::compare(&Order::parse(words, access)?, access, &redfish),
        ["update", "watch", words @ ..] => return update::watch(&Order::parse(words, access)?, access, &redfish),
        ["update", words @ ..] => return update::install(&Order::parse(words, access)?, access, &redfish),
        _ => {}
    }
    let task = Task::parse(words)?;
    let is_verdict = matches!(task, Task::Health | Task::FirmwareDrift);
    let connect = || log_in(access, next.as_ref(), open);
    let result = connect().and_then(|mut controller| {
        access.report_login();
        task.perform(&mut *controller, access, &connect)
    });
    if is_verdict { as_verdict(result) } else { result }
}

/// Converts a rejection to the verdict `unknown`, because its exit code would mean a warning. The exit codes of other
/// errors do not collide with verdicts.
fn as_verdict(result: Result<Answer, CommandError>) -> Result<Answer, CommandError> {
    match result {
        Err(why @ (CommandError::Refused(_) | CommandError::PasswordExpired)) => Ok(model::unknown(&why.to_string())),
        result => result,
    }
}

/// Logs in for a task that IPMI has no commands for.
fn open_redfish<'a>(access: &'a Access, next: Option<&'a Access>) -> Result<redfish::Machine<'a>, CommandError> {
    if access.method == Protocol::Ipmi {
        let cause = "BIOS settings and firmware updates need Redfish, but this BMC is set to IPMI; if it has Redfish: \
                     collective attrib NODE hardwaremanagement.method=redfish";
        return Err(CommandError::Refused(cause.to_owned()));
    }
    let machine = log_in(access, next, redfish::Machine::open)?;
    access.report_login();
    Ok(machine)
}

/// Logs in with `access`, and with `next` if that is rejected.
fn log_in<'a, T>(
    access: &'a Access,
    next: Option<&'a Access>,
    open: impl Fn(&'a Access) -> Result<T, CommandError>,
) -> Result<T, CommandError> {
    match (open(access), next) {
        (Err(CommandError::Login), Some(next)) => open(next),
        (result, _) => result,
    }
}

fn open(access: &Access) -> Result<Box<dyn Controller + '_>, CommandError> {
    Ok(match access.method {
        Protocol::Redfish => Box::new(redfish::Machine::open(access)?),
        Protocol::Ipmi => Box::new(ipmi::Session::open(access, access.port)?),
    })
}

/// Joins lines and removes terminal control characters, because text from a BMC is untrusted.
fn lines(lines: impl IntoIterator<Item = String>) -> String {
    let mut text = String::new();
    for line in lines {
        let _ = writeln!(text, "{}", printable(&line));
    }
    text
}

fn printable(text: &str) -> String {
    // Bidirectional control characters and line separators.
    let steers = |letter| {
        matches!(
            letter,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
    };
    text.chars().filter(|letter| !letter.is_control() && !steers(*letter)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminal_control_characters_are_never_printed() {
        assert_eq!(printable("Lü\u{202e}f\u{2067}t\x1ber"), "Lüfter");
    }

    #[test]
    fn help_and_version_need_no_bmc() {
        assert_eq!(run_with(&["--help".to_owned()], |_| None, Arc::default()), Ok((format!("{USAGE}\n"), 0)));
        assert_eq!(
            run_with(&["--version".to_owned()], |_| None, Arc::default()),
            Ok((format!("bmc {}\n", env!("CARGO_PKG_VERSION")), 0))
        );
    }
}
