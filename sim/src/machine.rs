//! A simulated node and its BMC. Power commands may take effect late, or fail.
//!
//! ```text
//!   running ── shutdown ──> stopping ──> off ── on ──> starting ──> booting ──> running
//!      └── a reset takes effect, or it reboots by itself ──┘           └──> hung
//! ```

use std::time::Duration;

use collective_core::event::Work;

use crate::fault::{MS, SECOND};
use crate::mix::{Mix, Purpose};

/// The action that pings a machine. It succeeds while the OS runs.
pub(crate) const CHECK: &str = "alive";
/// An action that prepares a machine, and leaves it running.
pub(crate) const DRAIN: &str = "drain";
/// The version of the OS on a disk.
pub(crate) const DISK: &str = "disk";
/// How long `power shutdown` waits for a machine that stays on.
const SHUTDOWN_WAIT: u64 = 60 * SECOND;
/// The latest that a reset takes effect, in milliseconds. Without evidence of a boot, a job waits 20 s.
const RESET_WITHIN_MS: u64 = 18_000;
const OBSERVABLE_RESET_WITHIN_MS: u64 = 30_000;

/// What an action asks of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Command {
    Status,
    On,
    Off,
    Shutdown,
    Reset,
    Cycle,
    /// A reset, or `On` if the machine is off.
    Boot,
    BootFromNetwork,
    BootId,
    BootProgress,
    Check,
    Drain,
    /// An operation that the action does not offer.
    Invalid,
}

/// The state of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Running,
    Stopping,
    Off,
    /// It has power, and its boot is about to begin.
    Starting,
    Booting,
    /// Its boot never ends.
    Hung,
}

/// How a job can tell that a machine has booted again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    BootId,
    BootProgress,
    None,
}

/// What is wrong with a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Defect {
    /// Its BMC rejects some commands, and all of them for a while after the power went off.
    BusyBmc,
    ShutdownHangs,
    /// A boot that an action has caused never ends.
    BootHangs,
}

/// The result of an action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reply {
    pub(crate) takes: Duration,
    pub(crate) status: i32,
    pub(crate) output: String,
}

/// One machine. Times are true nanoseconds.
#[derive(Clone, Debug)]
pub(crate) struct Machine {
    mix: Mix,
    draws: u64,
    evidence: Evidence,
    pub(crate) answers_ping: bool,
    pub(crate) defect: Option<Defect>,
    pub(crate) state: State,
    /// The number of the present boot.
    pub(crate) boot: u64,
    /// The version of the OS that it has loaded last.
    pub(crate) version: String,
    /// The last boot whose report was acknowledged.
    pub(crate) reported_boot: u64,
    pub(crate) boots_from_network: bool,
    /// Whether any action has started on it, and whether one has that changes machines.
    has_seen_action: bool,
    pub(crate) is_touched: bool,
    /// Whether an action has caused its last shutdown or boot.
    pub(crate) was_switched: bool,
    /// The state that an accepted command leads to, and when.
    pending: Option<(u64, State)>,
    busy_until: u64,
    /// When it reboots by itself, unless an action has started on it by then. A job could not distinguish that reboot
    /// from one that it caused.
    own_reboot_at: Option<u64>,
}

impl Command {
    /// Returns the command that an action stands for, if machines know it.
    pub(crate) fn of(work: &Work) -> Option<Self> {
        let (Work::Run { action, arguments } | Work::Classify { action, arguments }) = work else { return None };
        Some(match (action.as_str(), arguments.first().map(String::as_str)) {
            ("power", None | Some("status")) => Self::Status,
            ("power", Some("on")) => Self::On,
            ("power", Some("off")) => Self::Off,
            ("power", Some("shutdown")) => Self::Shutdown,
            ("power", Some("reset")) => Self::Reset,
            ("power", Some("cycle")) => Self::Cycle,
            ("power", Some("boot")) => Self::Boot,
            ("setboot", Some("network")) => Self::BootFromNetwork,
            ("power" | "setboot", _) => Self::Invalid,
            ("boot-id", None) => Self::BootId,
            ("boot-progress", None) => Self::BootProgress,
            (CHECK, None) => Self::Check,
            (DRAIN, None) => Self::Drain,
            _ => return None,
        })
    }

    pub(crate) const fn is_read_only(self) -> bool {
        matches!(self, Self::Status | Self::BootId | Self::BootProgress | Self::Check)
    }

    const fn is_for_bmc(self) -> bool {
        !matches!(self, Self::BootId | Self::Check | Self::Drain)
    }
}

impl Reply {
    fn new(takes: u64, status: i32, output: &str) -> Self {
        Self { takes: Duration::from_nanos(takes), status, output: output.to_owned() }
    }
}

impl Machine {
    /// Creates a machine that runs the OS on its disk.
    pub(crate) fn new(mix: Mix, evidence: Evidence, defect: Option<Defect>) -> Self {
        Self {
            mix,
            draws: 0,
            evidence,
            answers_ping: true,
            defect,
            state: State::Running,
            boot: 0,
            version: DISK.to_owned(),
            reported_boot: 0,
            boots_from_network: false,
            has_seen_action: false,
            is_touched: false,
            was_switched: false,
            pending: None,
            busy_until: 0,
            own_reboot_at: None,
        }
    }

    /// Returns whether it is out of service because of an action.
    pub(crate) fn is_taken_down(&self) -> bool {
        self.was_switched && self.state != State::Running
    }

    /// Returns whether it runs, and has accepted no command that will change that.
    pub(crate) fn is_settled(&self) -> bool {
        self.state == State::Running && self.pending.is_none()
    }

    /// Returns whether its BMC has accepted a reset that has not taken effect.
    pub(crate) const fn awaits_reset(&self) -> bool {
        matches!(self.pending, Some((_, State::Starting)))
    }

    /// Draws a number below `end`.
    pub(crate) const fn draw(&mut self, end: u64) -> u64 {
        self.draws += 1;
        self.mix.bits(Purpose::Machine, self.draws) % end
    }

    /// Draws a duration between two numbers of milliseconds.
    pub(crate) fn draw_time(&mut self, least_ms: u64, most_ms: u64) -> u64 {
        (least_ms + self.draw(most_ms - least_ms + 1)) * MS
    }

    pub(crate) fn one_in(&mut self, times: u64) -> bool {
        self.draw(times) == 0
    }

    /// Lets it reboot by itself at that time, if it runs then and has seen no action.
    pub(crate) const fn reboot_at(&mut self, time: u64) {
        self.own_reboot_at = Some(time);
    }

    /// Reboots it at once, if its last boot has ended.
    pub(crate) fn crash(&mut self) {
        if matches!(self.state, State::Running | State::Hung) {
            self.enter(State::Starting);
        }
    }

    /// Makes the changes that are due.
    pub(crate) fn advance(&mut self, time: u64) {
        if let Some((_, state)) = self.pending.take_if(|(at, _)| *at <= time) {
            self.switch(state);
        }
        if self.own_reboot_at.take_if(|at| *at <= time).is_some() && !self.has_seen_action && self.is_settled() {
            self.enter(State::Starting);
        }
    }

    /// Returns whether a command may change it. A job powers a node on after a cycle that may never have begun.
    pub(crate) fn is_changed_by(&self, command: Command) -> bool {
        !command.is_read_only() && (command != Command::On || self.state == State::Off)
    }

    /// Carries out an action that starts now. An accepted command takes effect even if the action is killed.
    pub(crate) fn execute(&mut self, time: u64, command: Command) -> Reply {
        self.advance(time);
        self.has_seen_action = true;
        self.is_touched |= self.is_changed_by(command);
        let takes = self.draw_time(20, 800);
        let is_busy = self.defect == Some(Defect::BusyBmc) && (time < self.busy_until || self.one_in(8));
        let is_off = self.state == State::Off;
        let is_running = self.state == State::Running;
        match command {
            _ if is_busy && command.is_for_bmc() => Reply::new(takes, 1, "the BMC is busy"),
            Command::Status => Reply::new(takes, 0, if is_off { "off" } else { "on" }),
            Command::On | Command::Cycle | Command::Boot if is_off => {
                self.switch(State::Starting);
                Reply::new(takes, 0, "on")
            }
            Command::On => Reply::new(takes, 0, "on"),
            Command::Off | Command::Shutdown if is_off => Reply::new(takes, 0, "off"),
            Command::Off => {
                self.pending = None;
                self.switch(State::Off);
                self.busy_until = time + takes + self.draw_time(0, 4_000);
                Reply::new(takes, 0, "off")
            }
            Command::Shutdown => self.shut_down(time),
            Command::Reset if is_off => Reply::new(takes, 1, "the node is powered off"),
            Command::Reset | Command::Boot => {
                self.pending = Some((time + self.draw_reset_delay(), State::Starting));
                Reply::new(takes, 0, "on->reset")
            }
            Command::Cycle => {
                self.switch(State::Off);
                self.pending = Some((time + takes + SECOND, State::Starting));
                Reply::new(takes + SECOND, 0, "on->cycle")
            }
            Command::BootFromNetwork => {
                self.boots_from_network = true;
                Reply::new(takes, 0, "network")
            }
            Command::BootId if is_running && self.evidence == Evidence::BootId => {
                Reply::new(takes, 0, &format!("boot-{}", self.boot))
            }
            Command::BootProgress if self.evidence == Evidence::BootProgress => {
                Reply::new(takes, 0, &format!("{:?} in boot {}", self.state, self.boot))
            }
            Command::BootId | Command::BootProgress => Reply::new(takes, 1, "not available"),
            Command::Invalid => Reply::new(takes, 2, "invalid argument"),
            Command::Check => Reply::new(takes, i32::from(!(is_running && self.answers_ping)), ""),
            Command::Drain => Reply::new(takes + self.draw_time(0, 2_000), 0, ""),
        }
    }

    fn shut_down(&mut self, time: u64) -> Reply {
        if self.state == State::Running {
            self.switch(State::Stopping);
            if self.defect != Some(Defect::ShutdownHangs) {
                self.pending = Some((time + self.draw_time(500, 5_000), State::Off));
            }
        }
        // Only a running OS reacts to the request.
        let Some((off_at, State::Off)) = self.pending else {
            return Reply::new(SHUTDOWN_WAIT, 1, "still on after a minute");
        };
        self.busy_until = off_at + self.draw_time(0, 4_000);
        Reply::new(off_at - time + MS, 0, "off")
    }

    fn draw_reset_delay(&mut self) -> u64 {
        // The ID of a boot that was still in progress could not be read.
        let is_observable = self.evidence == Evidence::BootId && self.boot == 0;
        match (self.one_in(6), is_observable) {
            (true, true) => self.draw_time(RESET_WITHIN_MS, OBSERVABLE_RESET_WITHIN_MS),
            (true, false) => self.draw_time(5_000, RESET_WITHIN_MS),
            (false, _) => self.draw_time(100, 5_000),
        }
    }

    /// Changes the state because of an action.
    fn switch(&mut self, state: State) {
        self.was_switched = true;
        self.enter(state);
    }

    fn enter(&mut self, state: State) {
        self.boot += u64::from(state == State::Starting);
        self.state = state;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(defect: Option<Defect>) -> Machine {
        Machine::new(Mix::new(1), Evidence::BootId, defect)
    }

    #[test]
    fn the_old_system_passes_a_check_until_the_reset_takes_effect() {
        let mut machine = machine(None);
        let old_id = machine.execute(0, Command::BootId).output;
        assert_eq!(machine.execute(0, Command::Reset).status, 0);
        assert_eq!(machine.execute(MS, Command::Check).status, 0);
        assert_eq!(machine.execute(MS, Command::BootId).output, old_id);
        assert!(!machine.is_settled() && !machine.is_taken_down());
        assert_eq!(machine.execute(OBSERVABLE_RESET_WITHIN_MS * MS, Command::Check).status, 1);
        assert!(machine.is_taken_down());
    }

    #[test]
    fn only_a_forced_power_off_ends_a_shutdown_that_hangs() {
        let mut machine = machine(Some(Defect::ShutdownHangs));
        assert_eq!(machine.execute(0, Command::Shutdown).status, 1);
        assert_eq!(machine.execute(SHUTDOWN_WAIT, Command::Status).output, "on");
        assert_eq!(machine.execute(SHUTDOWN_WAIT, Command::Off).status, 0);
        assert_eq!(machine.state, State::Off);
    }

    #[test]
    fn a_spontaneous_reboot_is_not_attributed_to_an_action() {
        let mut machine = machine(None);
        machine.reboot_at(SECOND);
        machine.advance(SECOND);
        assert_eq!(machine.state, State::Starting);
        assert!(!machine.is_taken_down());
    }
}
