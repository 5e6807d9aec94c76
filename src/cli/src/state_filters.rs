//! Finds typing mistakes in the filters of `node list --state`, which would otherwise look like an empty result.

use std::collections::BTreeSet;

use collective_api::{ErrorCode, MachineStatus, Note, STATE_AWAITED, STATE_NO_PING, STATE_UNKNOWN};
use collective_nodes::schema::nearest;

use crate::context::{Context, Failure, refuse};

/// The states of the built-in monitors.
const STATES: [(&str, &[&str]); 3] =
    [("power", &["on", "off"]), ("health", &["ok", "warning", "critical"]), ("alive", &["ping", STATE_NO_PING])];

/// Refuses a mistyped monitor, and warns of a mistyped state. That is no error, because a custom action may have any
/// state, even under a built-in name.
pub(crate) fn check(
    cx: &mut Context<'_, '_>,
    filters: &[(&str, &str)],
    nodes: &[MachineStatus],
) -> Result<(), Failure> {
    let monitors: BTreeSet<_> = nodes.iter().flat_map(|node| node.states.keys()).map(String::as_str).collect();
    for (monitor, state) in filters {
        let known = monitors.iter().copied().chain(STATES.map(|(name, _)| name));
        if !monitors.contains(monitor)
            && let Some(meant) = nearest(monitor, known).filter(|meant| meant != monitor)
        {
            let message = format!("these nodes have no monitor {monitor}");
            return Err(refuse(ErrorCode::NotFound, message, format!("did you mean {meant}?")));
        }
        let current = nodes.iter().filter_map(|node| node.states.get(*monitor)).map(|known| known.state.as_str());
        if let Some(warning) = warning(monitor, state, current.collect()) {
            cx.note(&warning)?;
        }
    }
    Ok(())
}

/// Returns the warning for a state that is neither usual for the monitor nor one of those that nodes are in.
fn warning(monitor: &str, state: &str, mut states: BTreeSet<&str>) -> Option<Note> {
    let usual = STATES.iter().find(|(name, _)| *name == monitor).map(|(_, states)| *states);
    states.extend(usual.unwrap_or_default());
    states.insert(STATE_UNKNOWN);
    if state == STATE_AWAITED || states.iter().any(|known| known.eq_ignore_ascii_case(state)) {
        return None;
    }
    if let Some(meant) = nearest(state, states.iter().copied()) {
        return Some(Note::notice(format!("no node has the {monitor} state {state:?}; did you mean {meant}?")));
    }
    usual.map(|usual| {
        Note::notice(format!("no node has the {monitor} state {state:?}; the states are {}, unknown", usual.join(", ")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_impossible_state_filter_gets_a_warning() {
        let ending = |monitor, state| {
            let text = warning(monitor, state, BTreeSet::from(["degraded"]))?.text;
            Some(text.split_once("; ")?.1.to_owned())
        };
        assert_eq!(ending("health", "critcal").as_deref(), Some("did you mean critical?"));
        assert_eq!(ending("power", "down").as_deref(), Some("the states are on, off, unknown"));
        assert_eq!(ending("raid", "degrded").as_deref(), Some("did you mean degraded?"));
        for (monitor, state) in [("health", "Critical"), ("health", "degraded"), ("power", "unknown"), ("raid", "bad")]
        {
            assert_eq!(ending(monitor, state), None, "{monitor}={state}");
        }
    }
}
