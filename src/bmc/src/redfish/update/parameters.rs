//! Builds the parameters of an update for both transports. What the BMC advertises limits what its vendor prefers.

use serde_json::{Value, json};

use super::baseline::Scope;
use super::not_sent;
use crate::CommandError;
use crate::model::Role;
use crate::redfish::document::{Fields as _, bare};

pub(super) const APPLY_TIME: &str = "@Redfish.OperationApplyTime";
pub(super) const ON_RESET: &str = "OnReset";
const IMMEDIATE: &str = "Immediate";

/// How the file gets to the BMC.
#[derive(Clone, Copy)]
pub(super) enum Transport<'a> {
    Push,
    SimpleUpdate {
        url: &'a str,
        action: &'a Value,
        /// The `Parameters` of its `ActionInfo`; empty if it has none.
        described: &'a [Value],
    },
}

impl<'a> Transport<'a> {
    fn describe(self, parameter: &str) -> Option<&'a Value> {
        let Self::SimpleUpdate { described, .. } = self else { return None };
        described.iter().find(|it| it["Name"] == parameter)
    }

    /// Returns false if the BMC lists its parameters, and this is not among them.
    fn takes(self, parameter: &str) -> bool {
        let has_list = matches!(self, Self::SimpleUpdate { described, .. } if !described.is_empty());
        !has_list || self.describe(parameter).is_some() || !self.allowed(parameter).is_empty()
    }

    /// Returns the advertised values of a parameter; empty if the BMC does not say.
    fn allowed(self, parameter: &str) -> Vec<String> {
        let Self::SimpleUpdate { action, .. } = self else { return Vec::new() };
        let inline = action.texts(&format!("/{parameter}@Redfish.AllowableValues"));
        match self.describe(parameter) {
            Some(described) if inline.is_empty() => described.texts("/AllowableValues"),
            _ => inline,
        }
    }

    fn apply_times(self, service: &Value) -> Vec<String> {
        match self {
            Self::Push => service.texts("/MultipartHttpPushUri@Redfish.OperationApplyTimeSupport/SupportedValues"),
            Self::SimpleUpdate { action, .. } => action.texts("/@Redfish.OperationApplyTimeSupport/SupportedValues"),
        }
    }
}

/// What a vendor's BMC expects without advertising it.
#[derive(Default)]
struct Preferences {
    /// In place of the images in the inventory.
    targets: Option<Vec<String>>,
    apply_time: Option<&'static str>,
    oem: Option<Value>,
}

/// Returns the `UpdateParameters` of a push, or the body of a `SimpleUpdate`.
pub(super) fn build(scope: &Scope<'_>, transport: Transport<'_>) -> Result<Value, CommandError> {
    let is_push = matches!(transport, Transport::Push);
    let preferred = preferences(scope, is_push);
    let mut parameters = json!({});
    if let Transport::SimpleUpdate { url, .. } = transport {
        parameters["ImageURI"] = url.into();
        if let Some(protocol) = transfer_protocol(transport, url)? {
            parameters["TransferProtocol"] = protocol.into();
        }
    }
    let targets = targets(scope, transport, preferred.targets)?;
    if is_push || !targets.is_empty() {
        parameters["Targets"] = targets.into();
    }
    let advertised = transport.apply_times(&scope.survey.service);
    let apply_time = if advertised.is_empty() {
        preferred.apply_time
    } else {
        // With `Immediate`, a BMC may reboot the host for its firmware.
        let best = if is_named(scope, Role::Bmc) { preferred.apply_time.unwrap_or(IMMEDIATE) } else { ON_RESET };
        [best, IMMEDIATE, ON_RESET].into_iter().find(|time| advertised.iter().any(|offered| offered == time))
    };
    if let Some(time) = apply_time {
        parameters[APPLY_TIME] = time.into();
    }
    if let Some(oem) = preferred.oem
        && transport.takes("Oem")
    {
        parameters["Oem"] = oem;
    }
    Ok(parameters)
}

/// Returns whether the user has named the running image of a role. A baseline alone does not say what a file is for.
pub(super) fn is_named(scope: &Scope<'_>, role: Role) -> bool {
    scope.order.component.is_some() && scope.is_only(role)
}

fn is_spare(scope: &Scope<'_>) -> bool {
    scope.order.component.is_some() && scope.targets.iter().any(|image| !image.firmware.is_running())
}

fn preferences(scope: &Scope<'_>, is_push: bool) -> Preferences {
    let survey = scope.survey;
    let is_bmc = is_named(scope, Role::Bmc);
    let manager = is_bmc.then(|| vec![survey.manager_path.clone()]);
    let usual_time = if is_bmc { IMMEDIATE } else { ON_RESET };
    if survey.is_made_by("openbmc") {
        // Its parser rejects any property that it does not know.
        return Preferences { targets: manager, apply_time: is_push.then_some(usual_time), oem: None };
    }
    if survey.is_made_by("dell") {
        // It finds the component in the file, and installs its own firmware at once in any case.
        return Preferences { targets: Some(Vec::new()), apply_time: Some(ON_RESET), oem: is_push.then(|| json!({})) };
    }
    if survey.is_made_by("lenovo") {
        // It finds the component in the file, and only stages host firmware.
        let targets = if is_spare(scope) { None } else { Some(Vec::new()) };
        return Preferences { targets, apply_time: is_push.then_some(IMMEDIATE), oem: None };
    }
    if !survey.is_made_by("supermicro") {
        return Preferences::default();
    }
    // Without these, the update resets the settings, including the BMC's address and certificate.
    let mut preferred = Preferences { targets: manager, apply_time: Some(usual_time), oem: None };
    if is_bmc {
        let kept = json!({ "PreserveCfg": true, "PreserveSdr": true, "PreserveSsl": true });
        preferred.oem = Some(json!({ "Supermicro": { "BMC": kept } }));
    } else if is_named(scope, Role::Bios) {
        let kept = json!({ "PreserveME": true, "PreserveNVRAM": true, "PreserveSMBIOS": true, "BackupBIOS": false });
        preferred.oem = Some(json!({ "Supermicro": { "BIOS": kept } }));
        preferred.targets = survey.system.link("/Bios").map(|bios| vec![bios.to_owned()]);
    }
    preferred
}

/// Returns the first choice of `Targets` that the BMC allows. Without any, it goes by the file.
fn targets(
    scope: &Scope<'_>,
    transport: Transport<'_>,
    preferred: Option<Vec<String>>,
) -> Result<Vec<String>, CommandError> {
    let survey = scope.survey;
    let is_bmc = is_named(scope, Role::Bmc);
    // NVIDIA's GB200 lists its BIOS in a read-only entry, and updates it as part of a bundle.
    let updateable = scope.targets.iter().filter(|image| !image.is_read_only);
    let images: Vec<_> = updateable.filter_map(|image| image.path.clone()).collect();
    let mut choices = Vec::from_iter(preferred);
    if scope.order.component.is_some() && !images.is_empty() {
        choices.push(images);
    }
    let allowed = transport.allowed("Targets");
    if !is_bmc && !is_spare(scope) {
        choices.extend(survey.shared_system_path.clone().map(|system| vec![system]));
    }
    // The resource that runs the image is a target only where the BMC says so.
    if is_bmc && !allowed.is_empty() {
        choices.push(vec![survey.manager_path.clone()]);
    } else if is_named(scope, Role::Bios) && !allowed.is_empty() {
        let owners = survey.system.link("/Bios").into_iter().chain(survey.system.text("/@odata.id"));
        choices.extend(owners.map(|path| vec![path.to_owned()]));
    }
    // Without a target, the BMC would update the running image instead of the spare, or all of its nodes.
    let is_needed = is_spare(scope) || (survey.shared_system_path.is_some() && !is_bmc);
    if !is_needed && !transport.takes("Targets") {
        return Ok(Vec::new());
    }
    let is_allowed = |path: &String| allowed.is_empty() || allowed.iter().any(|other| bare(other) == bare(path));
    match choices.into_iter().find(|paths| paths.iter().all(is_allowed)) {
        None if is_needed && allowed.is_empty() => Err(not_sent("the BMC lists this component as not updateable")),
        None if is_needed => Err(not_sent(format_args!(
            "the BMC allows only these targets; name one with --component: {}",
            allowed.join(", ")
        ))),
        found => Ok(found.unwrap_or_default()),
    }
}

fn transfer_protocol(transport: Transport<'_>, url: &str) -> Result<Option<String>, CommandError> {
    let scheme = url.split(':').next().unwrap_or_default();
    let protocols = transport.allowed("TransferProtocol");
    if protocols.is_empty() {
        return Ok(transport.describe("TransferProtocol").map(|_| scheme.to_ascii_uppercase()));
    }
    match protocols.iter().find(|protocol| protocol.eq_ignore_ascii_case(scheme)) {
        Some(protocol) => Ok(Some(protocol.clone())),
        None => Err(not_sent(format_args!(
            "the BMC downloads only over {}; give such a URL instead of a file",
            protocols.join(", ")
        ))),
    }
}
