//! Starts an update: by a multipart push where the BMC advertises that, and otherwise by `SimpleUpdate`.

use std::fs::File;
use std::io::{Cursor, Read};
use std::path::Path;
use std::time::Duration;

use aws_lc_rs::rand::{SystemRandom, generate};
use data_encoding::HEXLOWER;
use serde_json::{Value, json};

use super::baseline::Scope;
use super::not_sent;
use super::parameters::{self, APPLY_TIME, ON_RESET, Transport, is_named};
use super::task::UpdateTask;
use crate::model::Role;
use crate::redfish::Machine;
use crate::redfish::document::{Document, Fields as _, bare};
use crate::redfish::http::Answer;
use crate::redfish::service::{Service, Upload};
use crate::redfish::wire::{mentions, reason};
use crate::{Access, CommandError};

const SIMPLE_UPDATE: &str = "UpdateService.SimpleUpdate";
const OEM_PART: &str = "OemParameters";

/// An update that the BMC has, or may have, accepted.
pub(super) struct Sent {
    /// None if the BMC has named no task.
    pub(super) task: Option<UpdateTask>,
    /// Whether the request told the BMC to wait for the next boot.
    pub(super) applies_on_reset: bool,
}

/// Sends the update. After an error, the BMC installs nothing.
pub(super) fn send(machine: &mut Machine<'_>, scope: &Scope<'_>) -> Result<Sent, CommandError> {
    let service = &mut machine.service;
    let offered = &scope.survey.service;
    let file = service.access.image.as_deref();
    if let Some(file) = file {
        check_size(file, offered)?;
    }
    let push_path = offered.text("/MultipartHttpPushUri");
    match (file.zip(push_path), scope.order.url.as_deref().zip(offered["Actions"].get(format!("#{SIMPLE_UPDATE}")))) {
        (Some((file, path)), _) => push(service, scope, file, path),
        (None, Some((url, action))) => simple_update(service, scope, url, action),
        _ if push_path.is_some() => Err(not_sent("the BMC cannot download firmware; give a file instead of a URL")),
        _ => Err(not_sent("the BMC offers neither a multipart push nor SimpleUpdate")),
    }
}

fn check_size(file: &Path, update_service: &Value) -> Result<(), CommandError> {
    let bytes = file.metadata().map_err(not_sent)?.len();
    match update_service["MaxImageSizeBytes"].as_u64() {
        Some(most) if most > 0 && bytes > most => {
            Err(not_sent(format_args!("the file has {bytes} bytes, but the BMC accepts at most {most}")))
        }
        _ => Ok(()),
    }
}

/// A BMC may check the whole file before it answers.
fn timeout(access: &Access) -> Duration {
    access.timeouts.answer.max(access.timeouts.machine * 3)
}

fn push(service: &mut Service<'_>, scope: &Scope<'_>, file: &Path, path: &str) -> Result<Sent, CommandError> {
    let access = service.access;
    let parameters = parameters::build(scope, Transport::Push)?;
    let mut parts = vec![("UpdateParameters", parameters.clone())];
    let mut answer = service.upload(path, form(&parts, file, access)?, timeout(access))?;
    // Some AMI BMCs need this part, and say so only when they reject a push without it.
    if answer.as_ref().is_some_and(|answer| answer.status == 400 && mentions(answer, OEM_PART))
        && let Some(role) = [Role::Bios, Role::Bmc].into_iter().find(|role| is_named(scope, *role))
    {
        parts.push((OEM_PART, json!({ "ImageType": role.name() })));
        answer = service.upload(path, form(&parts, file, access)?, timeout(access))?;
    }
    interpret(answer, &parameters, access)
}

fn form(parts: &[(&str, Value)], file: &Path, access: &Access) -> Result<Upload<impl Read + use<>>, CommandError> {
    let file = File::open(file).map_err(not_sent)?;
    let bytes = file.metadata().map_err(not_sent)?.len();
    let random = generate::<[u8; 16]>(&SystemRandom::new()).map_err(|_| not_sent("no random numbers are available"))?;
    let boundary = HEXLOWER.encode(&random.expose());
    let name = access.image_name.as_deref().unwrap_or("firmware.bin");
    let name = name.replace(|letter: char| !letter.is_ascii_alphanumeric() && !"._-".contains(letter), "_");
    let start = format!("--{boundary}\r\nContent-Disposition: form-data; name=");
    let mut head = String::new();
    for (part, value) in parts {
        head += &format!("{start}\"{part}\"\r\nContent-Type: application/json\r\n\r\n{value}\r\n");
    }
    head += &format!("{start}\"UpdateFile\"; filename=\"{name}\"\r\nContent-Type: application/octet-stream\r\n\r\n");
    let end = format!("\r\n--{boundary}--\r\n");
    Ok(Upload {
        content_type: format!("multipart/form-data; boundary={boundary}"),
        bytes: (head.len() + end.len()) as u64 + bytes,
        beginning: Cursor::new(head).chain(file.take(bytes)),
        end,
    })
}

fn simple_update(
    service: &mut Service<'_>,
    scope: &Scope<'_>,
    url: &str,
    action: &Value,
) -> Result<Sent, CommandError> {
    let access = service.access;
    let info = match action.link("/@Redfish.ActionInfo") {
        Some(link) => service.find(link)?,
        None => None,
    };
    let described = info.as_ref().map(|info| info.list("/Parameters")).unwrap_or_default();
    let body = parameters::build(scope, Transport::SimpleUpdate { url, action, described })?;
    let resource = Document { path: &scope.survey.service_path, json: &scope.survey.service };
    let mut answer = service.begin(&resource.target(SIMPLE_UPDATE), &body, timeout(access))?;
    // Some services advertise the standard path, but listen beside it.
    if matches!(answer, Some(Answer { status: 404 | 405, .. })) {
        answer = service.begin(&format!("{}/SimpleUpdate", bare(resource.path)), &body, timeout(access))?;
    }
    interpret(answer, &body, access)
}

fn interpret(answer: Option<Answer>, parameters: &Value, access: &Access) -> Result<Sent, CommandError> {
    let task = match answer {
        // A proxy in the BMC has given up waiting, so the update may run.
        None | Some(Answer { status: 502 | 504, .. }) => None,
        Some(answer) if answer.status / 100 == 2 => UpdateTask::named_in(&answer),
        Some(answer) => return Err(CommandError::Refused(reason(access, &answer))),
    };
    Ok(Sent { task, applies_on_reset: parameters[APPLY_TIME] == ON_RESET })
}
