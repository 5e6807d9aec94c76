//! Controls the identify LED, through `LocationIndicatorActive` or the older `IndicatorLED`.

use serde_json::{Value, json};

use super::document::Fields as _;
use super::service::Reply;
use super::{Machine, family};
use crate::CommandError;
use crate::interface::Light;

pub(super) fn set(machine: &mut Machine<'_>, light: Light) -> Result<(), CommandError> {
    // The light may belong to the system or to its chassis.
    let place = if let Some(system) = machine.system_if_any()?.filter(|system| has_light(system)) {
        system
    } else {
        let path = machine.look_for("the BMC has no identify LED", |tree, system| {
            family::chassis(tree, system)
                .iter()
                .find(|chassis| has_light(chassis))
                .map(|chassis| chassis.path.to_owned())
        })?;
        machine.service.get(&path)?
    };
    let states: &[&str] = match (light, place.is_made_by("dell")) {
        // Dell's light is lit all the time, and blinks to identify the machine.
        (Light::On | Light::Blink, true) => &["Blinking"],
        (Light::Off, true) => &["Off", "Lit"],
        // Some BMCs support only one of `Lit` and `Blinking`.
        (Light::On, false) => &["Lit", "Blinking"],
        (Light::Blink, false) => &["Blinking", "Lit"],
        (Light::Off, false) => &["Off"],
    };
    let mut changes = Vec::new();
    if place.at("/LocationIndicatorActive").is_some() {
        changes.push(json!({ "LocationIndicatorActive": light != Light::Off }));
    }
    if place.at("/IndicatorLED").is_some() {
        changes.extend(states.iter().map(|state| json!({ "IndicatorLED": state })));
    }
    let mut reply = Reply::Done;
    for change in changes {
        reply = machine.service.patch(&place, &change)?;
        if !matches!(reply, Reply::Refused { status: 400, .. }) {
            break;
        }
    }
    reply.done()
}

fn has_light(place: &Value) -> bool {
    place.at("/LocationIndicatorActive").or(place.at("/IndicatorLED")).is_some()
}
