//! Power state and power control, through the `ComputerSystem.Reset` action.

use std::time::Instant;

use serde_json::json;

use super::Machine;
use super::document::{Document, Fields as _};
use super::service::{Reply, Service};
use crate::interface::{Power, PowerState};
use crate::{CommandError, printable};

/// The reset types that restart a running node.
const RESETS: [&str; 2] = ["ForceRestart", "PowerCycle"];

/// Returns the reset types for what is wanted, the best first. Shutting down never forces the machine: the button is
/// only pressed for a moment, which its operating system may ignore.
const fn kinds_for(power: Power) -> &'static [&'static str] {
    match power {
        Power::On => &["On", "ForceOn"],
        Power::Off => &["ForceOff"],
        Power::ShutDown => &["GracefulShutdown", "PushPowerButton"],
        Power::Reset => &RESETS,
        Power::Diagnose => &["Nmi"],
    }
}

/// Returns the state of the system. The chassis is often on although the system is off.
pub(super) fn state(machine: &mut Machine<'_>) -> Result<PowerState, CommandError> {
    let began = Instant::now();
    let timeouts = machine.service.access.timeouts;
    loop {
        match machine.system_now()?.text("/PowerState") {
            Some("On" | "Paused") => return Ok(PowerState::On),
            Some("Off") => return Ok(PowerState::Off),
            Some("PoweringOn") => return Ok(PowerState::PoweringOn),
            Some("PoweringOff") => return Ok(PowerState::PoweringOff),
            // A BMC that is starting does not know the power state yet.
            _ if began.elapsed() < timeouts.recovery => std::thread::sleep(timeouts.pause),
            _ => return Err(CommandError::Refused("the BMC does not report the node's power state".to_owned())),
        }
    }
}

/// Returns a line that changes with every boot of the system.
pub(super) fn boot_progress(machine: &mut Machine<'_>) -> Result<String, CommandError> {
    let system = machine.system()?;
    let power = system.text("/PowerState");
    let state = system.text("/BootProgress/LastState");
    let since = system.text("/BootProgress/LastStateTime");
    let reset = system.text("/LastResetTime");
    if state.or(since).or(reset).is_none() {
        return Err(CommandError::Refused("the BMC reports neither BootProgress nor LastResetTime".to_owned()));
    }
    let fields = [("power", power), ("state", state), ("since", since), ("reset", reset)];
    Ok(fields.map(|(name, value)| format!("{name}={}", value.unwrap_or("-"))).join(" "))
}

pub(super) fn can_reset(machine: &mut Machine<'_>) -> Result<bool, CommandError> {
    let system = machine.system()?;
    let kinds = kinds(&mut machine.service, system.document(), "ComputerSystem.Reset")?;
    Ok(kinds.is_none_or(|kinds| RESETS.iter().any(|reset| kinds.iter().any(|kind| kind == reset))))
}

/// Sends a power command.
pub(super) fn switch(machine: &mut Machine<'_>, power: Power) -> Result<(), CommandError> {
    let system = machine.system()?;
    let known = kinds(&mut machine.service, system.document(), "ComputerSystem.Reset")?;
    let knows = |kind: &str| known.iter().flatten().any(|known| known == kind);
    let kind = match choose(kinds_for(power), known.as_deref()) {
        // If `ForceOff` is also offered, this type requests an OS shutdown. Otherwise it is the only way to power off.
        Err(_) if knows("Off") && power == if knows("ForceOff") { Power::ShutDown } else { Power::Off } => "Off",
        kind => kind?,
    };
    let body = json!({ "ResetType": kind });
    let target = system.document().target("ComputerSystem.Reset");
    let began = Instant::now();
    let timeouts = machine.service.access.timeouts;
    loop {
        let reply = machine.service.post(&target, &body)?;
        // The caller retries power-on and power-off. A reset must not arrive twice, and such a reply does not show that
        // it had no effect.
        if let Reply::Refused { status: 408 | 429 | 500 | 502..=504, reason } = &reply
            && matches!(power, Power::On | Power::Off)
        {
            return Err(CommandError::Unreachable(reason.clone()));
        }
        // A proxy in the BMC has lost the response of the service behind it.
        if matches!(reply, Reply::Refused { status: 502 | 504, .. }) {
            return Err(CommandError::unanswered());
        }
        // An internal error can occur before or after the command has taken effect.
        if let Reply::Refused { status: 500, reason } = &reply {
            return Err(CommandError::Unanswered(format!("{reason}; it may have executed the command all the same")));
        }
        // It was not carried out: the machine is in that state already, or the last change is too fresh.
        if !matches!(reply, Reply::Refused { status: 400 | 409, .. }) {
            return reply.accepted();
        }
        if power.wanted().is_some() && power.wanted() == Some(state(machine)?) {
            return Ok(());
        }
        if began.elapsed() > timeouts.recovery {
            return reply.done();
        }
        std::thread::sleep(timeouts.pause);
    }
}

/// Returns the reset types that a resource allows; `None` if it lists none.
pub(super) fn kinds(
    service: &mut Service<'_>,
    resource: Document<'_>,
    action: &str,
) -> Result<Option<Vec<String>>, CommandError> {
    let listed = resource.texts(&format!("/Actions/#{action}/ResetType@Redfish.AllowableValues"));
    if !listed.is_empty() {
        return Ok(Some(listed));
    }
    let Some(path) = resource.text(&format!("/Actions/#{action}/@Redfish.ActionInfo")) else { return Ok(None) };
    let Some(info) = service.find(path)? else { return Ok(None) };
    let parameter = info.list("/Parameters").iter().find(|parameter| parameter["Name"] == "ResetType");
    Ok(parameter.map(|parameter| parameter.texts("/AllowableValues")).filter(|values| !values.is_empty()))
}

/// Returns the first reset type that is allowed.
pub(super) fn choose(wanted: &[&'static str], known: Option<&[String]>) -> Result<&'static str, CommandError> {
    let Some(known) = known else { return Ok(wanted.first().copied().unwrap_or_default()) };
    wanted.iter().copied().find(|kind| known.iter().any(|known| known == kind)).ok_or_else(|| {
        let known = printable(&known.join(", "));
        CommandError::Refused(format!(
            "the BMC does not support the reset type {}; supported types: {known}",
            wanted.join(" or ")
        ))
    })
}
