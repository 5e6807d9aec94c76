//! Reads the `Bios` resource of a system, and stages changes in its pending resource.

mod registry;

use std::collections::BTreeMap;
use std::time::Instant;

use serde_json::{Map, Value, json};

pub(crate) use self::registry::Registry;
use super::document::{Fields as _, bare, id_of};
use super::service::{Reply, Resource};
use super::wire::error_message_in;
use super::{Machine, tasks};
use crate::{Access, CommandError};

/// Where services that have no link to the pending resource keep it.
const PENDING_NAMES: [&str; 3] = ["Settings", "Pending", "SD"];
const DELL_JOBS: &str = "/redfish/v1/Managers/iDRAC.Embedded.1/Jobs";

/// The BIOS settings of a machine.
pub(crate) struct Bios {
    resource: Resource,
    pub(crate) current: BTreeMap<String, Value>,
    /// The resource that takes changes.
    target: Resource,
    /// The pending settings. Some BMCs list all settings here, and others only the changed ones.
    pending: BTreeMap<String, Value>,
}

impl Bios {
    pub(crate) fn read(machine: &mut Machine<'_>) -> Result<Self, CommandError> {
        let none = || CommandError::Refused("the BMC lists no BIOS settings".to_owned());
        let system = machine.system()?;
        let resource = machine.service.find(system.link("/Bios").ok_or_else(none)?)?.ok_or_else(none)?;
        let current = values_of(&resource);
        if current.is_empty() {
            return Err(none());
        }
        let pending = find_pending(machine, &resource)?;
        Ok(Self {
            current,
            pending: pending.as_deref().map(values_of).unwrap_or_default(),
            target: pending.unwrap_or_else(|| resource.clone()),
            resource,
        })
    }

    /// Returns the value that a setting gets at the next boot, if that is another one.
    pub(crate) fn pending_of(&self, name: &str) -> Option<&Value> {
        let is_change = |pending: &&Value| !pending.is_null() && !is_same(&self.current[name], &text_of(pending));
        self.pending.get(name).filter(is_change)
    }

    /// Returns whether the BMC shows pending values.
    pub(crate) fn shows_pending(&self) -> bool {
        self.target.at("/Attributes").is_some() && self.target.document().path != self.resource.document().path
    }

    /// Returns why the last boot has not applied a setting, if the BMC says so.
    pub(crate) fn rejection(&self, name: &str, access: &Access) -> Option<String> {
        let mut general = None;
        for message in self.resource.list("/@Redfish.Settings/Messages") {
            let severity = message.text("/MessageSeverity").or(message.text("/Severity"));
            if severity == Some("OK") || message.text("/MessageId").is_some_and(|id| id.ends_with("Success")) {
                continue;
            }
            let related = message.texts("/RelatedProperties");
            let words = error_message_in(access, &json!({ "Messages": [message] }));
            if related.iter().chain(&message.texts("/MessageArgs")).any(|property| id_of(property) == name) {
                return words;
            }
            if related.is_empty() {
                general = general.or(words);
            }
        }
        general
    }

    /// Returns whether no boot would apply the pending values: an iDRAC does that only in a configuration job.
    pub(crate) fn lacks_job(machine: &mut Machine<'_>) -> Result<bool, CommandError> {
        if !machine.system()?.is_made_by("dell") {
            return Ok(false);
        }
        let (Some(tasks), _) = machine.gather(|tree, _| tasks::read(tree))? else { return Ok(false) };
        let mut open = tasks.iter().filter(|task| !task.activity.has_ended() && !task.is_update());
        Ok(!open.any(|task| task.name().to_ascii_lowercase().contains("bios")))
    }

    /// Returns a value in the type and spelling that the BMC takes. The error ends a sentence that begins with the
    /// name.
    pub(crate) fn typed_value(&self, name: &str, text: &str, registry: Option<&Registry>) -> Result<Value, String> {
        let attributes = &self.resource["Attributes"];
        let inline =
            attributes[name].at("/AllowableValues").or(attributes.get(format!("{name}@Redfish.AllowableValues")));
        let mut choices: Vec<_> = inline.and_then(Value::as_array).into_iter().flatten().map(text_of).collect();
        if let Some(registry) = registry {
            registry.check(name, text)?;
            choices.extend(registry.choices(name, &self.current[name]));
        }
        let text = match choices.iter().find(|choice| choice.eq_ignore_ascii_case(text.trim())) {
            Some(choice) => choice,
            // Some registries lack the value that the BIOS itself has chosen.
            None if choices.is_empty() || is_same(&self.current[name], text) => text.trim(),
            None => return Err(format!("cannot be {text}; valid values: {}", choices.join(", "))),
        };
        match self.current[name] {
            Value::Bool(_) => {
                boolean(text).map(Value::from).ok_or_else(|| format!("must be true or false, not {text}"))
            }
            Value::Number(_) => {
                text.parse::<i64>().map(Value::from).map_err(|_| format!("must be an integer, not {text}"))
            }
            _ => Ok(text.into()),
        }
    }

    /// Stages the values, so that they take effect at the next boot.
    pub(crate) fn stage(&self, machine: &mut Machine<'_>, values: &Map<String, Value>) -> Result<(), CommandError> {
        let plain = json!({ "Attributes": values });
        let has_apply_time =
            self.resource.texts("/@Redfish.Settings/SupportedApplyTimes").contains(&"OnReset".to_owned());
        // An iDRAC needs the apply time to schedule its job. A Lenovo XCC may advertise it and still reject it.
        let timed = json!({ "Attributes": values, "@Redfish.SettingsApplyTime": { "ApplyTime": "OnReset" } });
        let reply = if has_apply_time { Some(self.send(machine, &timed)?) } else { None };
        match reply {
            None | Some(Reply::Refused { status: 400, .. }) => {
                self.send(machine, &plain)?.accepted()?;
                if machine.system()?.is_made_by("dell") {
                    let job = json!({ "TargetSettingsURI": self.target.document().path });
                    let created = machine.service.post(DELL_JOBS, &job)?.accepted();
                    created.map_err(|error| error.within("the settings are pending, but no job applies them"))?;
                }
            }
            Some(reply) => reply.accepted()?,
        }
        self.confirm(machine, values)
    }

    fn send(&self, machine: &mut Machine<'_>, body: &Value) -> Result<Reply, CommandError> {
        let reply = machine.service.patch(&self.target, body)?;
        // HPE's links are in lower case, but not every service that sends them accepts changes there.
        let system = machine.system()?;
        let (own, linked) = (bare(system.document().path), self.target.document().path);
        match (&reply, bare(linked).split_at_checked(own.len())) {
            (Reply::Refused { status: 404 | 405, .. }, Some((start, rest)))
                if start.eq_ignore_ascii_case(own) && linked != format!("{own}{rest}") =>
            {
                machine.service.patch(&self.target.moved_to(format!("{own}{rest}")), body)
            }
            _ => Ok(reply),
        }
    }

    /// Checks that the BMC shows the values. Some answer with success and silently ignore some values.
    fn confirm(&self, machine: &mut Machine<'_>, values: &Map<String, Value>) -> Result<(), CommandError> {
        let began = Instant::now();
        loop {
            let now = Self::read(machine)?;
            let is_dropped = |(name, value): &(&String, &Value)| {
                now.pending.get(*name).or(now.current.get(*name)).is_none_or(|shown| !is_same(shown, &text_of(value)))
            };
            // Without a readable pending resource, the result is unknown until the next boot.
            if !now.shows_pending() {
                return Ok(());
            }
            let Some((name, _)) = values.iter().find(is_dropped) else { return Ok(()) };
            if !machine.service.pause(began) {
                return Err(CommandError::Refused(format!("the BMC accepted the request, but has not staged {name}")));
            }
        }
    }
}

fn find_pending(machine: &mut Machine<'_>, bios: &Resource) -> Result<Option<Resource>, CommandError> {
    if let Some(link) = bios.link("/@Redfish.Settings/SettingsObject") {
        // Some have this resource only while something is pending.
        return Ok(Some(machine.service.find(link)?.unwrap_or_else(|| Resource::unread(link))));
    }
    for name in PENDING_NAMES {
        if let Some(found) = machine.service.find(&format!("{}/{name}", bare(bios.document().path)))? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// Returns the settings in a resource, without annotations. Cray describes each by an object.
fn values_of(resource: &Value) -> BTreeMap<String, Value> {
    let all = resource.at("/Attributes").and_then(Value::as_object).into_iter().flatten();
    let settings = all.filter(|(name, _)| !name.contains("@Redfish.") && !name.contains("@odata."));
    settings.map(|(name, value)| (name.clone(), value.get("current_value").unwrap_or(value).clone())).collect()
}

pub(crate) fn text_of(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), |text| text.trim().to_owned())
}

/// Returns whether a typed text stands for a value, in any letter case.
pub(crate) fn is_same(value: &Value, text: &str) -> bool {
    match value {
        Value::Bool(value) => boolean(text) == Some(*value),
        Value::Number(_) if value.is_i64() => text.trim().parse().ok() == value.as_i64(),
        _ => text_of(value).eq_ignore_ascii_case(text.trim()),
    }
}

fn boolean(text: &str) -> Option<bool> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "enabled" | "1" => Some(true),
        "false" | "no" | "off" | "disabled" | "0" => Some(false),
        _ => None,
    }
}
