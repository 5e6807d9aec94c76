//! Starts an update: by a multipart push where the BMC advertises that, and otherwise by `SimpleUpdate`.

use std::fs::File;
use std::io::{Cursor, Read};
use std::path::Path;

use data_encoding::HEXLOWER;
use ring::rand::{SystemRandom, generate};
use serde_json::{Value, json};

use super::Order;
use super::survey::Survey;
use super::task::UpdateTask;
use crate::CommandError;
use crate::desired::plain;
use crate::model::named;
use crate::redfish::Machine;
use crate::redfish::document::{Document, Fields as _, bare};
use crate::redfish::firmware::Image;
use crate::redfish::http::Answer;
use crate::redfish::service::Upload;
use crate::redfish::wire::reason;

const SIMPLE_UPDATE: &str = "UpdateService.SimpleUpdate";

fn refused(why: impl std::fmt::Display) -> CommandError {
    CommandError::Refused(format!("nothing was sent: {why}"))
}

/// Sends the update, and returns its task if the BMC names one. After an error, the BMC installs nothing.
pub(super) fn send(
    machine: &mut Machine<'_>,
    survey: &Survey,
    order: &Order,
) -> Result<Option<UpdateTask>, CommandError> {
    let access = machine.service.access;
    if survey.service.is_null() || survey.service["ServiceEnabled"] == false {
        return Err(refused("the BMC has no update service, or it is disabled"));
    }
    let target = order.component.as_deref().map(|name| find_target(survey, name)).transpose()?;
    let file = access.image.as_deref().map(|path| open(path, survey)).transpose()?;
    // A BMC may check the whole file before it answers.
    let timeout = access.timeouts.answer.max(access.timeouts.machine * 3);
    let has_simple_update = survey.service["Actions"].get(format!("#{SIMPLE_UPDATE}")).is_some();
    let answer = match (file, survey.service.text("/MultipartHttpPushUri"), &order.url) {
        (Some(file), Some(path), _) => {
            let name = access.image_name.as_deref().unwrap_or("firmware.bin");
            let form = form(&push_parameters(machine, survey, target)?, name, file)?;
            machine.service.upload(path, form, timeout)?
        }
        (_, _, Some(url)) if has_simple_update => simple_update(machine, survey, url, target, timeout)?,
        (_, Some(_), _) => return Err(refused("the BMC cannot download firmware; give a file instead of a URL")),
        _ => return Err(refused("the BMC offers neither a multipart push nor SimpleUpdate")),
    };
    match answer {
        // A proxy in the BMC has given up waiting, so the update may run.
        None | Some(Answer { status: 502 | 504, .. }) => Ok(None),
        Some(answer) if answer.status / 100 == 2 => Ok(UpdateTask::named_in(&answer)),
        Some(answer) => Err(CommandError::Refused(reason(access, &answer))),
    }
}

fn find_target<'s>(survey: &'s Survey, typed: &str) -> Result<&'s Image, CommandError> {
    let found = named(survey.versions(), typed);
    let image = survey.images.iter().find(|image| found == [&image.firmware]);
    image.ok_or_else(|| {
        let (what, choices) =
            if found.is_empty() { ("no", survey.versions().collect()) } else { ("more than one", found) };
        let names: Vec<_> = choices.iter().map(|choice| choice.name.as_str()).collect();
        refused(crate::printable(&format!("{typed} names {what} component; choose from: {}", names.join(", "))))
    })
}

/// Opens the firmware file, and returns it with its size.
fn open(path: &Path, survey: &Survey) -> Result<(File, u64), CommandError> {
    let file = File::open(path).map_err(refused)?;
    let bytes = file.metadata().map_err(refused)?.len();
    match survey.service["MaxImageSizeBytes"].as_u64() {
        Some(most) if most > 0 && bytes > most => {
            Err(refused(format_args!("the file has {bytes} bytes, but the BMC accepts at most {most}")))
        }
        _ => Ok((file, bytes)),
    }
}

/// Returns the `Targets` that the standard defines. A BMC with several systems must not update them all.
fn targets(machine: &Machine<'_>, target: Option<&Image>) -> Vec<String> {
    let system = machine.path.clone().filter(|_| !machine.others.is_empty());
    Vec::from_iter(target.and_then(|image| image.path.clone()).or(system))
}

/// Returns the `UpdateParameters` of a push. They never let the BMC reboot the host.
fn push_parameters(machine: &mut Machine<'_>, survey: &Survey, target: Option<&Image>) -> Result<Value, CommandError> {
    let system = machine.system_if_any()?;
    let is_made_by = |maker| survey.manager.is_made_by(maker) || system.as_ref().is_some_and(|it| it.is_made_by(maker));
    let name = target.map(|image| plain(&image.firmware.name)).unwrap_or_default();
    let path = target.and_then(|image| image.path.as_deref());
    let is_bmc = name == "bmc" || path.is_some_and(|path| survey.manager.leads_to("/Links/ActiveSoftwareImage", path));
    let with_time =
        |targets: Vec<String>, time: &str| json!({ "Targets": targets, "@Redfish.OperationApplyTime": time });
    if is_made_by("openbmc") {
        // Its parser rejects any other property.
        return Ok(if is_bmc {
            with_time(vec![survey.manager_path.clone()], "Immediate")
        } else {
            with_time(targets(machine, target), "OnReset")
        });
    }
    if is_made_by("dell") {
        return Ok(json!({ "Targets": [], "@Redfish.OperationApplyTime": "OnReset", "Oem": {} }));
    }
    if is_made_by("lenovo") {
        // It finds the component in the file, and only stages host firmware.
        let spare = target.filter(|image| !image.firmware.is_running());
        return Ok(with_time(Vec::from_iter(spare.and_then(|image| image.path.clone())), "Immediate"));
    }
    if is_made_by("supermicro") {
        let bios = system.as_ref().and_then(|system| system.link("/Bios")).filter(|_| name == "bios");
        // Without these, the update resets the settings, including the BMC's address and certificate.
        let (mut parameters, kept) = match bios {
            Some(bios) => (
                with_time(vec![bios.to_owned()], "OnReset"),
                json!({ "BIOS": { "PreserveME": true, "PreserveNVRAM": true, "PreserveSMBIOS": true, "BackupBIOS": false } }),
            ),
            None if is_bmc => (
                with_time(vec![survey.manager_path.clone()], "Immediate"),
                json!({ "BMC": { "PreserveCfg": true, "PreserveSdr": true, "PreserveSsl": true } }),
            ),
            None if target.is_some() => return Ok(with_time(targets(machine, target), "OnReset")),
            None => {
                return Err(refused("a Supermicro BMC needs the component: add --component BMC or --component BIOS"));
            }
        };
        parameters["Oem"] = json!({ "Supermicro": kept });
        return Ok(parameters);
    }
    let times = survey.service.texts("/MultipartHttpPushUri@Redfish.OperationApplyTimeSupport/SupportedValues");
    Ok(if !is_bmc && times.iter().any(|time| time == "OnReset") {
        with_time(targets(machine, target), "OnReset")
    } else {
        json!({ "Targets": targets(machine, target) })
    })
}

fn form(parameters: &Value, name: &str, (file, bytes): (File, u64)) -> Result<Upload<impl Read + use<>>, CommandError> {
    let random = generate::<[u8; 16]>(&SystemRandom::new()).map_err(|_| refused("no random numbers are available"))?;
    let boundary = HEXLOWER.encode(&random.expose());
    let name = name.replace(|letter: char| !letter.is_ascii_alphanumeric() && !"._-".contains(letter), "_");
    let part = |disposition: &str, kind: &str| {
        format!(
            "--{boundary}\r\nContent-Disposition: form-data; {disposition}\r\nContent-Type: application/{kind}\r\n\r\n"
        )
    };
    let head = format!(
        "{}{parameters}\r\n{}",
        part("name=\"UpdateParameters\"", "json"),
        part(&format!("name=\"UpdateFile\"; filename=\"{name}\""), "octet-stream")
    );
    let end = format!("\r\n--{boundary}--\r\n");
    Ok(Upload {
        content_type: format!("multipart/form-data; boundary={boundary}"),
        bytes: (head.len() + end.len()) as u64 + bytes,
        beginning: Cursor::new(head).chain(file.take(bytes)),
        end,
    })
}

fn simple_update(
    machine: &mut Machine<'_>,
    survey: &Survey,
    url: &str,
    target: Option<&Image>,
    timeout: std::time::Duration,
) -> Result<Option<Answer>, CommandError> {
    let action = &survey.service["Actions"][format!("#{SIMPLE_UPDATE}")];
    let mut body = json!({ "ImageURI": url });
    let protocols = action.texts("/TransferProtocol@Redfish.AllowableValues");
    let scheme = url.split(':').next().unwrap_or_default();
    match protocols.iter().find(|protocol| protocol.eq_ignore_ascii_case(scheme)) {
        Some(protocol) => body["TransferProtocol"] = protocol.as_str().into(),
        None if protocols.is_empty() => {}
        None => {
            let offered = crate::printable(&protocols.join(", "));
            return Err(refused(format_args!(
                "the BMC downloads only over {offered}; give such a URL instead of a file"
            )));
        }
    }
    let targets = targets(machine, target);
    if !targets.is_empty() {
        body["Targets"] = targets.into();
    }
    let path = Document { path: &survey.service_path, json: &survey.service }.target(SIMPLE_UPDATE);
    match machine.service.begin(&path, &body, timeout)? {
        // Some services advertise the standard path, but listen beside it.
        Some(Answer { status: 404 | 405, .. }) => {
            machine.service.begin(&format!("{}/SimpleUpdate", bare(&survey.service_path)), &body, timeout)
        }
        answer => Ok(answer),
    }
}
