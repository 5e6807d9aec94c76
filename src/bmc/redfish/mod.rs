//! Redfish: JSON over HTTPS.
//!
//! Only the fields that are needed are read, and each may be missing. Real services differ from the standard in so many ways
//! that a strict reader would refuse most of them.

mod boot;
mod connection;
mod events;
mod http;
mod inventory;
mod power;
mod sensors;
mod service;
#[cfg(test)]
mod tests;

use serde_json::{Value, json};

use super::controller::{Boot, Controller, Device, Light, Power};
use super::model::{Inventory, Log, Picture};
use super::{Access, Answer, BmcError, printable};
use service::{Reply, Resource, Service, link_of};

const SYSTEMS: &str = "/redfish/v1/Systems";
const CHASSIS: &str = "/redfish/v1/Chassis";
const MANAGERS: &str = "/redfish/v1/Managers";

/// Returns the fingerprint of the controller's certificate, as `collective node import` reads it behind a node's name.
pub(super) fn certificate(access: &Access) -> Result<Answer, BmcError> {
    Ok((format!("pubkeys.tls_hardwaremanager: {}\n", connection::fingerprint_at(access)?), 0))
}

/// One machine behind a controller.
pub(super) struct Machine<'a> {
    service: Service<'a>,
    path: String,
}

impl<'a> Machine<'a> {
    /// Connects, logs in and finds the machine.
    pub(super) fn open(access: &'a Access) -> Result<Self, BmcError> {
        let mut service = Service::connect(access)?;
        let list = service.get(SYSTEMS)?;
        let members = service.members(list)?;
        let paths: Vec<_> = members.iter().filter_map(link_of).collect();
        let id = |path: &str| printable(path.trim_end_matches('/').rsplit('/').next().unwrap_or_default());
        let choices = || paths.iter().map(|path| id(path)).collect::<Vec<_>>().join(", ");
        let path = match (&access.system, &paths[..]) {
            (Some(wanted), _) => paths.iter().find(|path| id(path) == *wanted).ok_or_else(|| {
                BmcError::Refused(format!("the controller has no system {wanted:?}; there are: {}", choices()))
            })?,
            (None, [only]) => only,
            (None, []) => return Err(BmcError::Refused("the controller lists no system".to_owned())),
            (None, _) => {
                let what = "the controller has several systems. Choose one: collective attrib NODE";
                let what = format!("{what} hardwaremanagement.deviceid=ID, with one of {}", choices());
                return Err(BmcError::Refused(what));
            }
        };
        let path = (*path).to_owned();
        Ok(Self { service, path })
    }

    fn system(&mut self) -> Result<Resource, BmcError> {
        self.service.get(&self.path)
    }

    /// Returns the documents that the machine links to at a place, or else all of a list.
    fn linked(&mut self, place: &str, list: &str) -> Result<Vec<Resource>, BmcError> {
        let system = self.system()?;
        let mut links = system.list(place).to_vec();
        if links.is_empty() {
            links = self.service.find(list)?.map_or(Ok(Vec::new()), |list| self.service.members(list))?;
        }
        let found = links.iter().filter_map(link_of).map(|path| self.service.find(path));
        found.filter_map(Result::transpose).collect()
    }

    fn chassis(&mut self) -> Result<Vec<Resource>, BmcError> {
        self.linked("/Links/Chassis", CHASSIS)
    }

    /// Returns the controllers of the machine: usually one.
    fn managers(&mut self) -> Result<Vec<Resource>, BmcError> {
        self.linked("/Links/ManagedBy", MANAGERS)
    }
}

impl Controller for Machine<'_> {
    fn is_on(&mut self) -> Result<bool, BmcError> {
        power::is_on(self)
    }

    fn switch(&mut self, power: Power) -> Result<(), BmcError> {
        power::switch(self, power)
    }

    fn can_reset(&mut self) -> Result<bool, BmcError> {
        power::can_reset(self)
    }

    fn device(&mut self) -> Result<Option<Device>, BmcError> {
        boot::device(self)
    }

    fn set_device(&mut self, boot: Boot) -> Result<(), BmcError> {
        boot::set(self, boot)
    }

    fn identify(&mut self, light: Light) -> Result<(), BmcError> {
        let lit = light != Light::Off;
        // The light may belong to the system or to its chassis.
        let mut places = vec![self.system()?];
        if !has_light(&places[0]) {
            places = self.chassis()?;
        }
        let Some(place) = places.iter().find(|place| has_light(place)) else {
            return Err(BmcError::Refused("the controller has no identification light".to_owned()));
        };
        if place.at("/LocationIndicatorActive").is_some() {
            return self.service.patch(place, &json!({ "LocationIndicatorActive": lit }))?.done();
        }
        let reply = self.service.patch(place, &json!({ "IndicatorLED": if lit { "Lit" } else { "Off" } }))?;
        match reply {
            // Some can only blink.
            Reply::Refused { status: 400, .. } if lit => {
                self.service.patch(place, &json!({ "IndicatorLED": "Blinking" }))?.done()
            }
            reply => reply.done(),
        }
    }

    fn sensors(&mut self) -> Result<Picture, BmcError> {
        sensors::read_all(self)
    }

    fn health(&mut self) -> Result<Picture, BmcError> {
        sensors::health(self)
    }

    fn events(&mut self) -> Result<Log, BmcError> {
        events::read_all(self)
    }

    fn clear_events(&mut self) -> Result<(), BmcError> {
        events::clear(self)
    }

    fn restart(&mut self) -> Result<(), BmcError> {
        let managers = self.managers()?;
        let manager =
            managers.first().ok_or_else(|| BmcError::Refused("the controller does not list itself".to_owned()))?;
        let kinds = power::kinds(&mut self.service, manager, "Manager.Reset")?;
        let kind = power::choose(&["GracefulRestart", "ForceRestart"], kinds.as_deref())?;
        let target = target(manager, "Manager.Reset");
        self.service.post(&target, &json!({ "ResetType": kind }))?.done()
    }

    fn inventory(&mut self) -> Result<Inventory, BmcError> {
        inventory::read(self)
    }
}

fn has_light(place: &Resource) -> bool {
    place.at("/LocationIndicatorActive").or(place.at("/IndicatorLED")).is_some()
}

/// Returns where an action of a document is sent to.
fn target(resource: &Resource, action: &str) -> String {
    let named = resource.text(&format!("/Actions/#{action}/target"));
    named.map_or_else(|| format!("{}/Actions/{action}", resource.path), str::to_owned)
}

fn texts(values: &[Value]) -> Vec<String> {
    values.iter().filter_map(Value::as_str).map(str::to_owned).collect()
}
