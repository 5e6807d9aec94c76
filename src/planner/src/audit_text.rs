//! Extracts the target and arguments of a request for its audit record, without secrets.
//!
//! A request that is not listed here is recorded by its command name and its response.

use std::time::Duration;

use collective_api::internal::Internal;
use collective_api::revision::JobWrite;
use collective_api::{InstallerReport, Request, Target, call, internal, token_name};
use collective_nodes::attributes::{Assignment, parse_assignment};
use collective_nodes::{noderange, schema, secrets};
use collective_types::name::MemberName;

use crate::attributes::plain_secrets::exposes_secret;

/// How much of a node's note is recorded.
const NOTE_CHARS_MAX: usize = 200;

/// How many characters of a text are kept.
const TEXT_CHARS_MAX: usize = 200;
/// How many arguments are kept.
const ARGUMENTS_MAX: usize = 30;

/// Returns what a request is about, and those of its arguments that the user's command does not name. `me` is the
/// member that was asked.
pub fn of(request: &Request, me: &MemberName, command: &str) -> (String, Vec<String>) {
    let beyond_command = |words: &str| {
        let rest = words.split(' ').skip_while(|word| command.split(' ').any(|named| named == *word));
        rest.map(str::to_owned).reduce(|text, word| format!("{text} {word}")).into_iter().collect()
    };
    let flag = |is_set: bool, flag: &str| Vec::from_iter(is_set.then(|| flag.to_owned()));
    let (target, arguments) = match request {
        Request::SetAttributes(call::SetAttributes { target, assignments, clear, .. }) => {
            let cleared = clear.iter().map(|name| format!("--clear {}", schema::canonical(name)));
            (typed(target), assignments.iter().map(|text| shown(text)).chain(cleared).collect())
        }
        Request::SetAttributesIf(call::SetAttributesIf { conditions, target, assignments, clear, .. }) => {
            let cleared = clear.iter().map(|name| format!("--clear {}", schema::canonical(name)));
            let conditions = conditions.iter().map(|text| format!("--if {}", shown_condition(text)));
            (typed(target), assignments.iter().map(|text| shown(text)).chain(cleared).chain(conditions).collect())
        }
        Request::DefineNodes { nodes: names, assignments }
        | Request::DefineGroups(call::DefineGroups { groups: names, assignments }) => {
            (names.clone(), assignments.iter().map(|text| shown(text)).collect())
        }
        Request::Reveal(call::Reveal { target, names, .. }) => {
            let names = names.iter().map(|name| schema::canonical(name).to_owned());
            (typed(target), names.chain(flag(true, "--reveal")).collect())
        }
        Request::RemoveNodes(call::RemoveNodes { nodes: names, .. })
        | Request::RemoveGroups(call::RemoveGroups { groups: names, .. }) => (names.clone(), Vec::new()),
        Request::RenameNode(call::RenameNode { node, to }) => (node.to_string(), vec![to.to_string()]),
        Request::RenameGroup(call::RenameGroup { group, to }) => (group.to_string(), vec![to.to_string()]),
        Request::Move(call::Move { nodes, to, .. }) => (nodes.clone(), vec![format!("to {to}")]),
        Request::HandOver(call::HandOver { to, .. }) => (String::new(), vec![format!("to {to}")]),
        Request::Reserve(call::Reserve { nodes, for_ms, reason }) => {
            let time = humantime::format_duration(Duration::from_millis(*for_ms)).to_string().replace(' ', "");
            (nodes.clone(), vec![format!("--for {time}"), reason.clone()])
        }
        Request::Release(call::Release { nodes, anyway }) => (nodes.clone(), flag(*anyway, "--anyway")),
        Request::Deploy(call::Deploy { nodes, profile, anyway, .. }) => {
            (nodes.clone(), [vec![profile.clone()], flag(*anyway, "--anyway")].concat())
        }
        Request::SubmitJob(call::SubmitJob { job, .. })
        | Request::Internal(Internal::SubmitDescribedJob(internal::SubmitDescribedJob { job, .. })) => {
            (job.nodes.clone(), beyond_command(&job.operation()))
        }
        Request::ControlJob(call::ControlJob { job, order }) => (job.clone(), beyond_command(order.word())),
        Request::AbortJob(call::AbortJob { job }) => (job.clone(), flag(true, "--now")),
        Request::RetryJobNodes(call::RetryJobNodes { job, nodes, skip_step }) => {
            let order = beyond_command(if *skip_step { "continue" } else { "retry" });
            (job.clone(), order.into_iter().chain(nodes.clone()).collect())
        }
        Request::AddProfileForDeployment(call::AddProfileForDeployment { profile }) => {
            (profile.name.clone(), flag(true, "--stage"))
        }
        Request::CancelDeployment(call::CancelDeployment { nodes }) => (nodes.clone(), flag(true, "--cancel")),
        Request::StartInstallation(call::StartInstallation { node, client, .. })
        | Request::StartBoot(call::StartBoot { node, client, .. }) => {
            (node.to_string(), vec![format!("from {}", client.address)])
        }
        Request::RecordOverlayGroups(call::RecordOverlayGroups { profile, .. }) => (profile.clone(), Vec::new()),
        Request::Internal(Internal::ArmForJob(internal::ArmForJob { nodes, write: JobWrite::Reject, .. })) => {
            (nodes.clone(), flag(true, "(failed check)"))
        }
        Request::Internal(Internal::ArmForJob(internal::ArmForJob { nodes, write: JobWrite::Promote, .. })) => {
            (nodes.clone(), flag(true, "(passed check)"))
        }
        Request::Internal(Internal::ArmForJob(internal::ArmForJob { nodes, write: JobWrite::Disarm, .. })) => {
            (nodes.clone(), flag(true, "--cancel"))
        }
        Request::Internal(Internal::ArmForJob(internal::ArmForJob { nodes, profile, .. })) => {
            (nodes.clone(), Vec::from_iter(profile.clone()))
        }
        Request::RollBackProfile(call::RollBackProfile { profile, version, system, overlay }) => {
            let words = [Vec::from_iter(version.clone()), flag(*system, "--system"), flag(*overlay, "--overlay")];
            (profile.clone(), words.concat())
        }
        Request::ReleaseProfile(call::ReleaseProfile { profile }) => (profile.clone(), Vec::new()),
        Request::AddOverlayToAllVersions(call::AddOverlayToAllVersions { profile }) => {
            (profile.name.clone(), flag(true, "--all"))
        }
        Request::RecordSync(call::RecordSync { node, revision, .. }) => (node.to_string(), vec![revision.clone()]),
        Request::AllowPrivateFiles(call::AllowPrivateFiles { profile, nodes }) => {
            (nodes.clone(), vec![profile.clone()])
        }
        Request::ExpireDeployment(call::ExpireDeployment { node })
        | Request::RecordAuthority(call::RecordAuthority { node, .. }) => (node.to_string(), Vec::new()),
        Request::TrustHostKeys(call::TrustHostKeys { nodes }) => (nodes.clone(), flag(true, "--trust")),
        // The notes of a wipe have the serial numbers of the disks.
        Request::ReportInstallation(call::ReportInstallation {
            node, report: InstallerReport::Progress(note), ..
        }) => {
            let note = note.chars().filter(|letter| !letter.is_control()).take(NOTE_CHARS_MAX).collect();
            (node.to_string(), vec!["progress".to_owned(), note])
        }
        Request::ReportInstallation(call::ReportInstallation { node, report, .. }) => {
            (node.to_string(), vec![report.word().to_owned()])
        }
        Request::AddProfile(call::AddProfile { profile }) | Request::StageProfile(call::StageProfile { profile }) => {
            (profile.name.clone(), Vec::new())
        }
        Request::RemoveProfile(call::RemoveProfile { profile }) => (profile.clone(), Vec::new()),
        Request::ShareAction(call::ShareAction { action: name, .. })
        | Request::ShareHook(call::ShareHook { hook: name, .. }) => (name.clone(), Vec::new()),
        Request::Invite(call::Invite { name, role, .. }) => (name.to_string(), vec![format!("as {role}")]),
        Request::RevokeInvite(call::RevokeInvite { name }) => (name.to_string(), Vec::new()),
        Request::Grant(call::Grant { to: whom, rights, nodes })
        | Request::Revoke(call::Revoke { from: whom, rights, nodes }) => {
            let nodes = nodes.iter().map(|nodes| format!("--nodes {nodes}"));
            (whom.to_string(), rights.iter().map(ToString::to_string).chain(nodes).collect())
        }
        Request::SetRetention(call::SetRetention { history_days, audit_log_days, audit_log_mib }) => {
            let history = history_days.map(|days| format!("--history {days}d"));
            let audit_log = audit_log_days.map(|days| format!("--audit-log {days}d"));
            let size = audit_log_mib.map(|mib| format!("--audit-log-mib {mib}"));
            (String::new(), [history, audit_log, size].into_iter().flatten().collect())
        }
        Request::Leave => (me.to_string(), Vec::new()),
        Request::Delete(call::Delete { member, force, .. }) => (member.to_string(), flag(*force, "--force")),
        Request::SetRole(call::SetRole { member, role }) => (member.to_string(), vec![role.to_string()]),
        Request::SetTiming(call::SetTiming { profile, force }) => (profile.clone(), flag(*force, "--force")),
        Request::AddSite(call::AddSite { site, members, nodes, .. }) => {
            (site.to_string(), vec![format!("--members {members}"), format!("--nodes {nodes}")])
        }
        Request::ChangeSite(call::ChangeSite { site, members, nodes, .. }) => {
            let members = members.iter().map(|members| format!("--members {members}"));
            (site.to_string(), members.chain(nodes.iter().map(|nodes| format!("--nodes {nodes}"))).collect())
        }
        Request::EndSite(call::EndSite { site, is_gone, .. }) => (site.to_string(), flag(*is_gone, "--is-gone")),
        Request::RenameMember(call::RenameMember { member, to }) => (member.to_string(), vec![to.to_string()]),
        Request::SetAddresses(call::SetAddresses { member, addresses }) => (member.to_string(), addresses.clone()),
        Request::Drain(call::Drain { member, now, .. }) => (member.to_string(), flag(*now, "--now")),
        Request::Adopt(call::Adopt { machines, replace, .. }) => {
            let nodes = noderange::fold(machines.iter().map(|machine| machine.node.as_str()));
            let labels = machines.iter().map(|machine| machine.sighting.label());
            (nodes, flag(*replace, "--replace").into_iter().chain(labels).collect())
        }
        Request::Claim(call::Claim { node, assignments }) => {
            (node.to_string(), assignments.iter().map(|text| shown(text)).collect())
        }
        Request::CreateToken(call::CreateToken { name, rights, nodes, .. }) => {
            let nodes = nodes.iter().map(|nodes| format!("--nodes {nodes}"));
            (name.clone(), rights.iter().map(ToString::to_string).chain(nodes).collect())
        }
        Request::Internal(Internal::UpdateTokenOwner(internal::UpdateTokenOwner { name, .. })) => {
            (name.clone(), Vec::new())
        }
        Request::RevokeToken(call::RevokeToken { name }) => (token_name(name).unwrap_or(name).to_owned(), Vec::new()),
        _ => (String::new(), Vec::new()),
    };
    (cut(&target), cut_arguments(arguments))
}

/// Limits the number and the length of arguments.
pub(crate) fn cut_arguments(mut arguments: Vec<String>) -> Vec<String> {
    let surplus = arguments.split_off(arguments.len().min(ARGUMENTS_MAX)).len();
    arguments.extend((surplus > 0).then(|| format!("and {surplus} more")));
    arguments.iter().map(|text| cut(text)).collect()
}

/// Truncates a text, and adds an ellipsis if it was too long.
pub fn cut(text: &str) -> String {
    text.char_indices().nth(TEXT_CHARS_MAX).map_or_else(|| text.to_owned(), |(end, _)| format!("{}...", &text[..end]))
}

fn typed(target: &Target) -> String {
    match target {
        Target::Nodes(nodes) => nodes.clone(),
        Target::Group(group) => format!("--group {group}"),
    }
}

/// Returns an assignment with the full name of its attribute, and without a secret.
fn shown(text: &str) -> String {
    let (attribute, sign, value) = match parse_assignment(text) {
        // The request is recorded even if it was refused because of this value.
        Ok(assignment) if exposes_secret(&assignment) => {
            return format!("{}={}", assignment.attribute(), secrets::HIDDEN);
        }
        Ok(Assignment::Set { attribute, value }) => (attribute, "=", value),
        Ok(Assignment::Add { attribute, items }) => (attribute, ",=", items.join(",")),
        Ok(Assignment::Remove { attribute, items }) => (attribute, "^=", items.join(",")),
        // An assignment that cannot be parsed may contain a secret, so it is hidden entirely.
        _ => return secrets::HIDDEN.to_owned(),
    };
    format!("{attribute}{sign}{}", secrets::shown(attribute.as_str(), &value))
}

/// Returns a condition without a secret.
fn shown_condition(text: &str) -> String {
    match text.split_once("!=") {
        Some((name, value)) if !name.contains('=') => shown(&format!("{name}={value}")).replacen('=', "!=", 1),
        _ => shown(text),
    }
}
