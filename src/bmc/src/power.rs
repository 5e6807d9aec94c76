//! Power control on any BMC: sends commands, and waits until the node has reached the requested state.
//!
//! A node in transition satisfies no request, because fencing relies on `off` meaning that the node is off and stays
//! so.

use std::thread::sleep;
use std::time::Instant;

use collective_types::bmc::output::PowerOutcome;

use super::interface::{Controller, Power, PowerState};
use super::{CommandError, Timeouts};

/// How many further polls must show a node as off if its BMC does not report transitions. They outlast the second
/// without power that IPMI requires in a cycle.
const CONFIRMATIONS: u32 = 3;
const LEFT_OFF: &str = "the node is off, and cannot be powered on";
const PERHAPS_LEFT_OFF: &str = "the node may be off, and cannot be powered on";

/// Logs in to the same BMC once more.
pub(super) type Reopen<'a> = &'a dyn Fn() -> Result<Box<dyn Controller + 'a>, CommandError>;

/// One power operation on a node.
pub(super) struct PowerControl<'a> {
    controller: &'a mut dyn Controller,
    timeouts: Timeouts,
    /// When to stop waiting for the node.
    until: Instant,
    /// Called before each wait for the node.
    on_wait: &'a dyn Fn(),
    was_on: bool,
    /// Whether a poll has shown the node as off.
    was_seen_off: bool,
    /// Whether the BMC has accepted a command.
    has_sent: bool,
}

impl<'a> PowerControl<'a> {
    pub(super) fn new(controller: &'a mut dyn Controller, timeouts: Timeouts, on_wait: &'a dyn Fn()) -> Self {
        Self {
            controller,
            timeouts,
            until: Instant::now() + timeouts.machine,
            on_wait,
            was_on: false,
            was_seen_off: false,
            has_sent: false,
        }
    }

    /// Returns whether the node was on before [`Self::switch`].
    pub(super) const fn was_on(&self) -> bool {
        self.was_on
    }

    /// Returns `off` or `on`. A node in transition may have power, so it counts as on.
    pub(super) fn status(&mut self) -> Result<PowerOutcome, CommandError> {
        Ok(if self.controller.power_state()? == PowerState::Off { PowerOutcome::Off } else { PowerOutcome::On })
    }

    /// Carries out a command, and returns its outcome.
    pub(super) fn switch(&mut self, power: Power, reopen: Reopen<'_>) -> Result<PowerOutcome, CommandError> {
        let state = self.poll()?;
        self.was_on = state == PowerState::On;
        match (power, state) {
            (Power::Off, PowerState::Off) if !self.controller.reports_transitions() => {
                self.keep_off().map(|()| PowerOutcome::Off)
            }
            (Power::Off, _) => self.reach_despite(is_busy, power, state).map(|()| PowerOutcome::Off),
            (Power::ShutDown, _) => self.reach_despite(|_| false, power, state).map(|()| PowerOutcome::Off),
            (Power::On, _) => self.power_on(state),
            (Power::Reset | Power::Diagnose, PowerState::Off) => {
                Err(CommandError::Refused("the node is powered off; power it on instead".to_owned()))
            }
            (Power::Reset, _) => self.reset(state, reopen),
            (Power::Diagnose, _) => self.controller.switch(power).map(|()| PowerOutcome::Interrupted),
        }
    }

    /// Resets a node, or powers it on if it is off.
    pub(super) fn boot(&mut self, reopen: Reopen<'_>) -> Result<PowerOutcome, CommandError> {
        match self.poll()? {
            PowerState::Off => self.power_on(PowerState::Off),
            state => self.reset(state, reopen),
        }
    }

    /// Powers a node off unless it is, and then on.
    pub(super) fn cycle(&mut self, reopen: Reopen<'_>) -> Result<PowerOutcome, CommandError> {
        match self.poll()? {
            PowerState::Off => self.power_on(PowerState::Off),
            state => self.off_and_on(state, reopen).map(|()| PowerOutcome::Cycled),
        }
    }

    fn poll(&mut self) -> Result<PowerState, CommandError> {
        let state = self.controller.power_state()?;
        self.was_seen_off |= state == PowerState::Off;
        Ok(state)
    }

    fn power_on(&mut self, state: PowerState) -> Result<PowerOutcome, CommandError> {
        match self.reach_despite(is_busy, Power::On, state) {
            Ok(()) => Ok(PowerOutcome::On),
            Err(error) if self.is_left_off(&error) => Err(error.within(LEFT_OFF)),
            Err(error) => Err(error),
        }
    }

    /// Returns whether the node is known to be off after a power-on has failed with this error.
    fn is_left_off(&self, error: &CommandError) -> bool {
        self.was_seen_off && !matches!(error, CommandError::Unanswered(_))
    }

    fn reset(&mut self, state: PowerState, reopen: Reopen<'_>) -> Result<PowerOutcome, CommandError> {
        // After a reset during a transition, the node might end up off.
        if state == PowerState::On && self.controller.can_reset()? {
            self.controller.switch(Power::Reset)?;
        } else {
            self.off_and_on(state, reopen)?;
        }
        Ok(PowerOutcome::Reset)
    }

    fn off_and_on(&mut self, state: PowerState, reopen: Reopen<'_>) -> Result<(), CommandError> {
        // A BMC may power off and still report an error, so the power-on follows in any case.
        let powered_off = self.reach_despite(is_silent, Power::Off, state);
        // IPMI asks for a second without power.
        sleep(self.timeouts.pause * 2);
        // A slow power-off must not use up the time for the power-on.
        self.until = self.until.max(Instant::now() + self.timeouts.recovery);
        match self.restore_power(reopen) {
            Ok(()) if self.was_seen_off => Ok(()),
            Ok(()) => powered_off,
            // The node has changed, or may have, so neither error may pass for a command that was not sent.
            Err(error) if self.is_left_off(&error) => Err(CommandError::Refused(format!("{LEFT_OFF}: {error}"))),
            Err(error) => Err(CommandError::Unanswered(format!("{PERHAPS_LEFT_OFF}: {error}"))),
        }
    }

    /// Powers on within a cycle, and tries again after any error until the time is up.
    fn restore_power(&mut self, reopen: Reopen<'_>) -> Result<(), CommandError> {
        let mut may_log_in = true;
        loop {
            let Err(error) = self.poll_and_reach(Power::On) else { return Ok(()) };
            // A BMC that has restarted no longer knows the session.
            if may_log_in && Instant::now() < self.until {
                match reopen().map(|mut controller| self.power_on_through(&mut *controller)) {
                    Ok(Ok(())) => return Ok(()),
                    // Each rejected login counts towards a lockout.
                    Err(CommandError::Login) => may_log_in = false,
                    Ok(Err(_)) | Err(_) => {}
                }
            }
            if Instant::now() >= self.until {
                return Err(error);
            }
            sleep(self.timeouts.pause * 2);
        }
    }

    /// Powers on through another session.
    fn power_on_through(&mut self, controller: &mut dyn Controller) -> Result<(), CommandError> {
        let mut other =
            PowerControl { until: self.until, ..PowerControl::new(controller, self.timeouts, self.on_wait) };
        let result = other.poll_and_reach(Power::On);
        self.was_seen_off |= other.was_seen_off;
        result
    }

    /// Like [`Self::reach`], but starts over after a transient error. Only for commands that may arrive twice.
    fn reach_despite(
        &mut self,
        is_transient: fn(&CommandError) -> bool,
        power: Power,
        state: PowerState,
    ) -> Result<(), CommandError> {
        let mut result = self.reach(power, state);
        while result.as_ref().is_err_and(is_transient) && Instant::now() < self.until {
            sleep(self.timeouts.pause);
            result = self.poll_and_reach(power);
        }
        match result {
            Err(error @ (CommandError::Unreachable(_) | CommandError::Login)) if self.has_sent => Err(
                CommandError::Unanswered(format!("the BMC accepted the command, but has not confirmed it: {error}")),
            ),
            result => result,
        }
    }

    fn poll_and_reach(&mut self, power: Power) -> Result<(), CommandError> {
        let state = self.poll()?;
        self.reach(power, state)
    }

    /// Brings a node from `state` to the state in which `power` ends.
    fn reach(&mut self, power: Power, mut state: PowerState) -> Result<(), CommandError> {
        let wanted = power.wanted().expect("only commands that end in a state are awaited");
        if power == Power::Off && state.is_transition() {
            // A forced power off must not wait for a shutdown that hangs. If the BMC rejects or ignores it now, it is
            // repeated after the transition.
            self.send_optional(power)?;
            self.has_sent = true;
        }
        let mut is_sent = false;
        while state != wanted {
            if !is_sent && !state.is_transition() {
                self.controller.switch(power)?;
                is_sent = true;
                self.has_sent = true;
            } else if Instant::now() > self.until {
                return Err(CommandError::Refused(format!("still {} after a minute", state.words())));
            } else {
                (self.on_wait)();
                sleep(self.timeouts.pause);
            }
            state = self.poll()?;
        }
        Ok(())
    }

    /// Makes sure that a node which shows as off is not about to come on, as in a power cycle that another tool has
    /// begun.
    fn keep_off(&mut self) -> Result<(), CommandError> {
        self.send_optional(Power::Off)?;
        for _ in 0..CONFIRMATIONS {
            sleep(self.timeouts.pause);
            let state = self.controller.power_state()?;
            if state != PowerState::Off {
                return self.reach_despite(is_busy, Power::Off, state);
            }
        }
        Ok(())
    }

    /// Sends a command that the BMC may reject in the node's present state.
    fn send_optional(&mut self, power: Power) -> Result<(), CommandError> {
        match self.controller.switch(power) {
            Err(CommandError::Refused(_)) => Ok(()),
            result => result,
        }
    }
}

const fn is_silent(error: &CommandError) -> bool {
    matches!(error, CommandError::Unreachable(_) | CommandError::Unanswered(_))
}

/// Like [`is_silent`], except for a command without a response. Outside a cycle, that is reported as an unknown
/// outcome.
const fn is_busy(error: &CommandError) -> bool {
    matches!(error, CommandError::Unreachable(_))
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::time::Duration;

    use super::PowerState::{Off, On, PoweringOff, PoweringOn};
    use super::*;
    use crate::interface::{Boot, Device, Light};
    use crate::model::{Inventory, Log, SensorReport};

    /// A node that first goes through some states, regardless of commands. Afterwards it follows commands at once.
    struct Node {
        /// The responses to the next polls; none for a poll that gets no response.
        script: VecDeque<Option<PowerState>>,
        state: PowerState,
        reports_transitions: bool,
        commands: Vec<Power>,
    }

    impl Node {
        fn new(script: impl IntoIterator<Item = Option<PowerState>>) -> Self {
            Self { script: script.into_iter().collect(), state: Off, reports_transitions: true, commands: Vec::new() }
        }

        fn run(&mut self, operation: &str) -> Result<&'static str, CommandError> {
            let timeouts = Timeouts { pause: Duration::ZERO, machine: Duration::from_secs(2), ..crate::TIMEOUTS };
            let mut control = PowerControl::new(self, timeouts, &|| {});
            let reopen: Reopen<'_> = &|| Err(CommandError::silent());
            let outcome = match operation {
                "status" => control.status(),
                "boot" => control.boot(reopen),
                "cycle" => control.cycle(reopen),
                "on" => control.switch(Power::On, reopen),
                "off" => control.switch(Power::Off, reopen),
                "shutdown" => control.switch(Power::ShutDown, reopen),
                other => panic!("no operation {other}"),
            };
            outcome.map(PowerOutcome::word)
        }
    }

    impl Controller for Node {
        fn power_state(&mut self) -> Result<PowerState, CommandError> {
            if let Some(answer) = self.script.pop_front() {
                self.state = answer.ok_or_else(CommandError::silent)?;
            }
            Ok(self.state)
        }
        fn reports_transitions(&self) -> bool {
            self.reports_transitions
        }
        fn switch(&mut self, power: Power) -> Result<(), CommandError> {
            self.commands.push(power);
            self.state = power.wanted().unwrap_or(self.state);
            Ok(())
        }
        fn device(&mut self) -> Result<Option<Device>, CommandError> {
            Err(CommandError::silent())
        }
        fn set_device(&mut self, _: Boot) -> Result<(), CommandError> {
            Err(CommandError::silent())
        }
        fn identify(&mut self, _: Light) -> Result<(), CommandError> {
            Err(CommandError::silent())
        }
        fn sensors(&mut self) -> Result<SensorReport, CommandError> {
            Err(CommandError::silent())
        }
        fn events(&mut self) -> Result<Log, CommandError> {
            Err(CommandError::silent())
        }
        fn clear_events(&mut self) -> Result<Vec<String>, CommandError> {
            Err(CommandError::silent())
        }
        fn restart(&mut self) -> Result<(), CommandError> {
            Err(CommandError::silent())
        }
        fn inventory(&mut self) -> Result<Inventory, CommandError> {
            Err(CommandError::silent())
        }
    }

    #[test]
    fn a_transitional_power_state_does_not_count_as_the_requested_state() {
        /// The states that the BMC reports, the operation, its output, the commands sent and the final state.
        type Row = (&'static [PowerState], &'static str, &'static str, &'static [Power], PowerState);
        let rows: [Row; 11] = [
            (&[PoweringOn], "status", "on", &[], PoweringOn),
            (&[PoweringOff], "status", "on", &[], PoweringOff),
            (&[PoweringOn], "off", "off", &[Power::Off], Off),
            (&[PoweringOn, PoweringOn, On], "off", "off", &[Power::Off, Power::Off], Off),
            (&[PoweringOff], "off", "off", &[Power::Off], Off),
            (&[PoweringOff, PoweringOff, Off], "on", "on", &[Power::On], On),
            (&[PoweringOn, PoweringOn, On], "on", "on", &[], On),
            (&[PoweringOn, On], "shutdown", "off", &[Power::ShutDown], Off),
            (&[PoweringOff, Off], "shutdown", "off", &[], Off),
            (&[PoweringOff], "boot", "on->reset", &[Power::Off, Power::On], On),
            (&[PoweringOn], "cycle", "on->cycle", &[Power::Off, Power::On], On),
        ];
        for (states, operation, answer, commands, end) in rows {
            let mut node = Node::new(states.iter().copied().map(Some));
            assert_eq!(node.run(operation), Ok(answer), "{operation} in {states:?}");
            assert_eq!((&node.commands[..], node.state), (commands, end), "{operation} in {states:?}");
        }
    }

    #[test]
    fn a_timeout_is_an_unknown_outcome_only_after_the_command_was_sent() {
        assert!(matches!(Node::new([None]).run("shutdown"), Err(CommandError::Unreachable(_))));
        assert!(matches!(Node::new([Some(On), None]).run("shutdown"), Err(CommandError::Unanswered(_))));
    }

    #[test]
    fn a_transition_that_never_ends_is_an_error() {
        let stuck = Node::new([Some(PoweringOn)]).run("on");
        assert_eq!(stuck, Err(CommandError::Refused("still powering on after a minute".to_owned())));
    }

    #[test]
    fn off_is_confirmed_if_the_bmc_hides_transitions() {
        let mut node = Node { reports_transitions: false, ..Node::new([Off, Off, On].map(Some)) };
        assert_eq!(node.run("off"), Ok("off"));
        assert_eq!((node.commands, node.state, node.script.len()), (vec![Power::Off, Power::Off], Off, 0));
    }

    #[test]
    fn a_cycle_ends_with_the_node_on_although_the_bmc_misses_answers() {
        let mut node = Node::new([Some(On), None, None, Some(Off), None]);
        assert_eq!(node.run("cycle"), Ok("on->cycle"));
        assert_eq!((node.commands, node.state), (vec![Power::Off, Power::On], On));
    }

    #[test]
    fn a_cycle_only_powers_on_a_node_that_is_off() {
        let mut node = Node::new([]);
        assert_eq!(node.run("cycle"), Ok("on"));
        assert_eq!(node.commands, [Power::On]);
    }

    #[test]
    fn silence_after_a_power_off_during_a_transition_is_an_unknown_outcome() {
        let mut node = Node::new([None]);
        let timeouts = Timeouts { pause: Duration::ZERO, ..crate::TIMEOUTS };
        let mut control = PowerControl::new(&mut node, timeouts, &|| {});
        let result = control.reach_despite(|_| false, Power::Off, PoweringOff);
        assert!(matches!(result, Err(CommandError::Unanswered(_))), "{result:?}");
        assert_eq!(node.commands, [Power::Off]);
    }

    #[test]
    fn naming_the_consequence_of_an_error_does_not_change_whether_a_retry_is_safe() {
        for error in [CommandError::silent(), CommandError::unanswered(), CommandError::cut_short()] {
            assert_eq!(error.clone().within(LEFT_OFF).exit_code(), error.exit_code(), "{error}");
        }
    }
}
