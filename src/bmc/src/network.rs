//! `bmc network`: reads the IPv4 settings of the interface by which a BMC is connected, and changes them so that the BMC
//! always has one of two stored addresses.
//!
//! The caller owns the storage. Each [`Step`] is one line of JSON on standard output, answered by one line on standard
//! input. The change is stored before anything is sent. It is removed only after a login has shown its outcome, so the
//! next run completes an interrupted one.

#[cfg(test)]
pub(crate) mod bench;
mod plan;
mod probe;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs as _};
use std::time::Instant;

use collective_types::bmc::RECORD_SEPARATOR;
use collective_types::bmc::network::{ANYWAY, Ipv4Settings, Mode, NetworkReport, PendingChange, Step, Stored};
use serde_json::{Value, json};

use self::plan::Inventory;
use crate::password::Storage;
use crate::{Access, Answer, CommandError, Protocol, ipmi, lines, log_in, ping, redfish, usage};

/// How a user abandons a pending change.
const ABANDON: &str = "collective attrib NODE --clear hardwaremanagement.networkpending";

/// The network interface of a BMC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Interface {
    /// Its MAC address, as [`normal_mac`] writes it.
    pub(crate) mac: Option<String>,
    pub(crate) settings: Ipv4Settings,
    /// The address to which we are connected, if the interface has it.
    pub(crate) connected: Option<Ipv4Addr>,
    /// Whether an IPMI client has begun a change and not ended it.
    pub(crate) is_locked: bool,
}

/// Returns a MAC address in lowercase with colons, unless it is invalid or zero.
pub(crate) fn normal_mac(text: &str) -> Option<String> {
    let digits = text.trim().replace([':', '-', '.'], "").to_ascii_lowercase();
    let bytes = data_encoding::HEXLOWER.decode(digits.as_bytes()).ok()?;
    let is_valid = bytes.len() == 6 && bytes.iter().any(|byte| *byte != 0);
    is_valid.then(|| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":"))
}

/// Returns the prefix length of a subnet mask.
pub(crate) const fn prefix_of(netmask: Ipv4Addr) -> u8 {
    netmask.to_bits().leading_ones() as u8
}

/// Returns the IPv4 addresses of the host to which we connect.
pub(crate) fn addresses_of(access: &Access) -> Vec<Ipv4Addr> {
    let all = (access.host.as_str(), access.port).to_socket_addrs().into_iter().flatten();
    all.filter_map(|address| if let IpAddr::V4(address) = address.ip() { Some(address) } else { None }).collect()
}

/// Runs `bmc network` with these further words.
pub(crate) fn run(words: &[&str], access: &Access, storage: Storage<'_>) -> Result<Answer, CommandError> {
    let unknown = || usage(&format!("unknown command: bmc network {}", words.join(" ")));
    let (mode, anyway) = match words {
        [] => return show(&*locate(access)?),
        [mode] => (mode, false),
        [mode, ANYWAY] => (mode, true),
        _ => return Err(unknown()),
    };
    let mode = Mode::parse(mode).ok_or_else(unknown)?;
    let mut change = Change { mode, anyway, inventory: Inventory::of(access)?, storage };
    let line = change.run(access)?;
    change.step(&Step::Report { line })?;
    Ok((String::new(), 0))
}

fn show(access: &Access) -> Result<Answer, CommandError> {
    let Interface { mac, settings: current, connected, .. } = log_in_and_read(access, None)?.1;
    let desired = Inventory::of(access)?.applied_to(&current);
    let differs = !current.conforms_to(&desired);
    let notes = [
        Some(current.to_string()),
        differs.then(|| format!("should be {}", goal(&desired))),
        connected.is_none().then(|| format!("reached at {}", access.host)),
        access.pending_network.as_ref().map(|change| format!("a change to {} is pending", goal(&change.to))),
    ];
    let mut output = lines([notes.into_iter().flatten().collect::<Vec<_>>().join("; ")]);
    if access.prints_values {
        output += &format!("{RECORD_SEPARATOR}{}\n", json!(NetworkReport { mac, current, desired, differs }));
    }
    Ok((output, 0))
}

/// Describes desired settings. With DHCP, the server chooses the values.
fn goal(settings: &Ipv4Settings) -> String {
    if settings.dhcp { "DHCP".to_owned() } else { settings.to_string() }
}

fn pending_move(access: &Access) -> Option<&PendingChange> {
    access.pending_network.as_ref().filter(|change| change.is_move())
}

/// Returns the access to the address that the BMC has now. That is in doubt only while a move is pending.
pub(crate) fn locate(access: &Access) -> Result<Cow<'_, Access>, CommandError> {
    let Some(change) = pending_move(access) else { return Ok(Cow::Borrowed(access)) };
    Ok(Cow::Owned(find(access, change)?.0))
}

/// Like [`locate`], for commands that do not log in. The expected certificate decides, or else any response.
pub(crate) fn locate_without_login(access: &Access) -> Access {
    let Some(change) = pending_move(access) else { return access.clone() };
    let moved = at(access, change.to.address);
    match ping(&moved) {
        Ok(()) => moved,
        Err(CommandError::Unreachable(_)) => access.clone(),
        Err(_) if ping(access).is_ok() => access.clone(),
        Err(_) => moved,
    }
}

fn at(access: &Access, address: Ipv4Addr) -> Access {
    Access { host: address.to_string(), ..access.clone() }
}

/// Looks for the BMC at both addresses of a change. DHCP may have given the old one to another BMC.
fn find(access: &Access, change: &PendingChange) -> Result<(Access, Interface), CommandError> {
    let moved = at(access, change.to.address);
    if !change.is_move() || moved.host == access.host {
        return visit(access, change);
    }
    let old_error = match visit(access, change) {
        Ok(found) => return Ok(found),
        Err(error) => error,
    };
    visit(&moved, change).map_err(|new_error| match (old_error, new_error) {
        (CommandError::Unreachable(_), CommandError::Unreachable(_)) => {
            CommandError::Unreachable(format!("the BMC does not answer at {} or {}", access.host, moved.host))
        }
        (error, CommandError::Unreachable(_)) | (_, error) => error,
    })
}

/// Logs in at one address, and checks that the BMC there is the one of a change.
fn visit(access: &Access, change: &PendingChange) -> Result<(Access, Interface), CommandError> {
    // A login takes much longer to fail.
    ping(access)?;
    let (access, interface) = log_in_and_read(access, change.mac.as_deref())?;
    if change.mac.is_some() && interface.mac != change.mac {
        let (host, mac) = (&access.host, interface.mac.as_deref().unwrap_or("unknown"));
        return Err(CommandError::Refused(format!(
            "another BMC ({mac}) answers at {host} while a change of address is pending; if the board was replaced: \
             {ABANDON}"
        )));
    }
    Ok((access, interface))
}

/// Reads the interface, and also returns the access with the password that has worked.
fn log_in_and_read(access: &Access, mac: Option<&str>) -> Result<(Access, Interface), CommandError> {
    let next = access.next_password.clone().map(|password| Access { password, ..access.clone() });
    let found = log_in(access, next.as_ref(), |access| Ok((access.clone(), read(access, mac)?)))?;
    access.report_login();
    Ok(found)
}

fn read(access: &Access, mac: Option<&str>) -> Result<Interface, CommandError> {
    match access.method {
        Protocol::Ipmi => ipmi::lan::read(access),
        Protocol::Redfish => redfish::network::read(access, mac),
    }
}

/// Ends an IPMI change that an earlier attempt has left open, and returns the settings after that. They are kept only if
/// all were written, and the BMC already answers at its new address.
fn unlock(access: &Access, interface: Interface, change: &PendingChange) -> Result<Interface, CommandError> {
    if !interface.is_locked {
        return Ok(interface);
    }
    ipmi::lan::release(access, has_arrived(&interface, change))?;
    read(access, change.mac.as_deref())
}

fn has_arrived(interface: &Interface, change: &PendingChange) -> bool {
    interface.connected == Some(change.to.address) && interface.settings.conforms_to(&change.to)
}

/// One run that may change the settings.
struct Change<'a> {
    mode: Mode,
    anyway: bool,
    inventory: Inventory,
    storage: Storage<'a>,
}

impl Change<'_> {
    fn step(&mut self, step: &Step) -> Result<Value, CommandError> {
        (self.storage)(json!(step))
    }

    /// Returns the line that describes the result.
    fn run(&mut self, access: &Access) -> Result<String, CommandError> {
        let Stored { host, pending } = serde_json::from_value(self.step(&Step::Load)?)
            .map_err(|error| CommandError::Usage(format!("the stored change is invalid: {error}")))?;
        let access = Access { host, ..access.clone() };
        match (self.mode, pending) {
            (Mode::Finish, None) => Ok("no change is pending".to_owned()),
            (_, None) => self.begin(&access),
            (Mode::Check, Some(change)) => Ok(format!("would complete the change to {}", goal(&change.to))),
            (_, Some(change)) => {
                let line = self.resume(&access, &change).map_err(still_pending)?.into_line()?;
                if self.mode == Mode::Finish || self.inventory.agrees_with(&change.to) {
                    return Ok(line);
                }
                self.run(&access)
            }
        }
    }

    fn begin(&mut self, access: &Access) -> Result<String, CommandError> {
        let (found, interface) = match log_in_and_read(access, None) {
            Err(error @ CommandError::Unreachable(_)) => self.find_at_desired_address(access).ok_or(error)?,
            found => found?,
        };
        let (current, to) = (interface.settings, self.inventory.applied_to(&interface.settings));
        let is_elsewhere = found.host != access.host;
        if current.conforms_to(&to) && !is_elsewhere && !interface.is_locked {
            return Ok(format!("{current} (unchanged)"));
        }

        let from = if is_elsewhere { addresses_of(access).first().copied() } else { interface.connected };
        let from = from.ok_or_else(|| {
            CommandError::Refused(format!(
                "the BMC reports the address {}, but is reached at {}; only the connected interface is changed",
                current.address, access.host
            ))
        })?;
        let change = PendingChange { from, mac: interface.mac.clone(), to };
        self.step(&Step::Check(change.clone()))?;
        if change.is_move() && self.mode == Mode::Apply {
            let reason = format!("this would move the BMC to {}; use: collective bmcnetwork NODE --apply", to.address);
            return Err(CommandError::Refused(reason));
        }
        plan::check(&found, &interface, &to, &self.inventory, self.anyway)?;
        if self.mode == Mode::Check {
            return Ok(format!("would change {current} to {}", goal(&to)));
        }

        self.step(&Step::Store(change.clone()))?;
        self.send(&found, &interface, &change, false).map_err(still_pending)?.into_line()
    }

    /// Finds a BMC that DHCP has already given its desired address.
    fn find_at_desired_address(&self, access: &Access) -> Option<(Access, Interface)> {
        let (address, mac) = self.inventory.address.zip(self.inventory.mac.as_deref())?;
        let moved = at(access, address);
        if moved.host == access.host || ping(&moved).is_err() {
            return None;
        }
        log_in_and_read(&moved, Some(mac)).ok().filter(|(_, interface)| interface.mac.as_deref() == Some(mac))
    }

    /// Completes a change that was interrupted before, while or after the BMC got it.
    fn resume(&mut self, access: &Access, change: &PendingChange) -> Result<Outcome, CommandError> {
        let (found, interface) = find(access, change)?;
        let interface = unlock(&found, interface, change)?;
        if !has_arrived(&interface, change) {
            if !self.inventory.agrees_with(&change.to) {
                return Err(CommandError::Refused(format!(
                    "the inventory no longer asks for {}; to abandon that change: {ABANDON}",
                    goal(&change.to)
                )));
            }
            self.step(&Step::Check(change.clone()))?;
            plan::require_free_address(&found, &interface, change.to.address)?;
        }
        self.send(&found, &interface, change, true)
    }

    /// Sends a stored change, and removes it from the storage once its outcome is known. It stays pending after an error.
    fn send(
        &mut self,
        access: &Access,
        interface: &Interface,
        change: &PendingChange,
        is_resumed: bool,
    ) -> Result<Outcome, CommandError> {
        if has_arrived(interface, change) {
            self.step(&Step::Commit)?;
            return Ok(Outcome::Applied(interface.settings));
        }

        let sent = match access.method {
            Protocol::Ipmi => ipmi::lan::write(access, &interface.settings, &change.to),
            Protocol::Redfish => redfish::network::write(access, change.mac.as_deref(), &change.to),
        };
        // Only a login shows the outcome: the response may be lost, or an error although the change was made.
        if let Err(CommandError::Refused(reason)) = sent {
            // The BMC may be refusing because it is still applying the interrupted attempt.
            std::thread::sleep(if is_resumed { access.timeouts.recovery } else { access.timeouts.pause * 2 });
            if let Ok((_, now)) = visit(access, change)
                && now.connected == Some(change.from)
                && !has_arrived(&now, change)
            {
                self.step(&Step::Discard)?;
                let left = if now.settings == interface.settings { "it still has" } else { "it now has" };
                return Ok(Outcome::Rejected(format!("{reason}; {left} {}", now.settings)));
            }
        }

        let settings = self.await_arrival(access, change)?;
        self.step(&Step::Commit)?;
        Ok(Outcome::Applied(settings))
    }

    /// Waits until the BMC accepts a login at its new address, and has the new settings.
    fn await_arrival(&self, access: &Access, change: &PendingChange) -> Result<Ipv4Settings, CommandError> {
        let (moved, timeouts) = (at(access, change.to.address), access.timeouts);
        let until = Instant::now() + if self.mode == Mode::Finish { timeouts.recovery } else { timeouts.machine };
        loop {
            // Waiting does not help with a new certificate.
            let answer = match ping(&moved) {
                Err(error @ CommandError::Refused(_)) => return Err(error.within(&format!("at {}", moved.host))),
                answer => answer.and_then(|()| visit(&moved, change)),
            };
            let is_complete = |interface: &Interface| has_arrived(interface, change);
            let found = answer.and_then(|(access, interface)| {
                if is_complete(&interface) { unlock(&access, interface, change) } else { Ok(interface) }
            });
            let problem = match found {
                Ok(interface) if is_complete(&interface) => return Ok(interface.settings),
                Ok(interface) => format!("the BMC still has {}", interface.settings),
                // Further logins could lock the account.
                Err(error @ (CommandError::Login | CommandError::Key)) => {
                    return Err(error.within(&format!("at {}", moved.host)));
                }
                Err(CommandError::Unreachable(_)) => format!("the BMC does not answer at {}", moved.host),
                Err(error) => error.to_string(),
            };
            if Instant::now() >= until {
                // A job would repeat an unanswered change, and keep other commands from the node meanwhile.
                return Err(CommandError::Refused(format!(
                    "{problem}; it will be completed automatically, but some BMCs need: collective bmcreset NODE"
                )));
            }
            std::thread::sleep(timeouts.pause * 2);
        }
    }
}

/// How a change has ended.
enum Outcome {
    /// The BMC has these settings.
    Applied(Ipv4Settings),
    /// The BMC has rejected it for this reason, and keeps its address.
    Rejected(String),
}

impl Outcome {
    fn into_line(self) -> Result<String, CommandError> {
        match self {
            Self::Applied(settings) => Ok(settings.to_string()),
            Self::Rejected(reason) => Err(CommandError::Refused(reason)),
        }
    }
}

fn still_pending(error: CommandError) -> CommandError {
    error.within("the change is pending")
}
