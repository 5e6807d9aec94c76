//! `collective os show` and `collective os render`: display a stored profile, and what a node gets of it.

use std::collections::BTreeMap;

use clap::Args;
use collective_api::{ErrorCode, VersionRole, call};
use collective_boot::overlay::{Content, Entry};
use collective_boot::templates::render_all;
use collective_nodes::secrets::HIDDEN;
use collective_types::time::{WallTime, time_text};
use serde_json::json;

use super::availability::{Availability, poll_servers};
use super::fit::load_record;
use super::overlay;
use super::preview::{Preview, stored_profile};
use super::readiness::warn_about_settings;
use crate::commands::export::node_template::render_here;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::{fold_for_people, table};
use crate::render::shortened;
use crate::text::shown;
use crate::timeouts::MANY_TIMEOUT;
use crate::versions::{self, Versions};

#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    /// The profile
    profile: String,
    /// Print this template as it is stored
    template: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct RenderArgs {
    /// The profile; NAME/disk for the installation of an image
    profile: String,
    /// The node
    node: String,
    /// Print only this template, or this path of the overlay
    file: Option<String>,
}

pub(super) fn show(cx: &mut Context<'_, '_>, args: &ShowArgs) -> Result<u8, Failure> {
    let profile = stored_profile(cx, &args.profile, None)?;
    let overlay = overlay::load(cx, &profile)?;
    if let Some(name) = &args.template {
        let mut templates = overlay.templates(false);
        templates.extend(profile.templates);
        return print_one(cx, name, templates.into_iter().map(|(name, text)| (name, text.into_bytes())).collect());
    }
    let found = cx.call(call::Profiles, ANSWER_TIMEOUT)?;
    let servers = poll_servers(cx, &found);
    let deployments = cx.call(call::Deployments { nodes: None }, MANY_TIMEOUT)?.nodes;
    let name = args.profile.split('/').next().unwrap_or_default();
    let states = Versions::load(cx)?;
    let (mut rows, mut versions) = (Vec::new(), Vec::new());
    for stored in found.versions.iter().filter(|stored| stored.profile.name == name) {
        let has_it = |it: &&collective_api::Deployment| {
            it.profile.split('/').next() == Some(name) && it.version.as_ref() == Some(&stored.version)
        };
        let nodes: Vec<_> = deployments.iter().filter(has_it).map(|it| it.node.as_str()).collect();
        let nodes = if stored.role == VersionRole::Staged { Vec::new() } else { nodes };
        let ready = Availability::of(&stored.profile, &servers).ready;
        let mib = stored.profile.files.values().map(|file| file.bytes).sum::<u64>().div_ceil(1 << 20);
        let ready_on = fold_for_people(ready.iter().map(|member| member.as_str()));
        let booted = shortened(&fold_for_people(nodes.iter().copied()));
        let status = states.find(name, &stored.version);
        let state = match stored.role {
            VersionRole::Staged => "uploading".to_owned(),
            _ => status.map(versions::describe).unwrap_or_default(),
        };
        let stored_at = status.and_then(|it| it.stored_ms).map(|ms| time_text(WallTime(ms)));
        rows.push(vec![
            stored.version.clone(),
            stored.role.word().to_owned(),
            format!("{mib} MiB"),
            ready_on,
            booted,
            state,
            stored_at.clone().unwrap_or_else(|| "-".to_owned()),
        ]);
        let mut document = status.map_or_else(|| json!({ "version": stored.version }), versions::to_json);
        document["role"] = json!(stored.role);
        document["ready_on"] = json!(ready);
        document["nodes"] = json!(nodes);
        document["stored"] = json!(stored_at);
        versions.push(document);
    }
    let mut text =
        table(cx.header.then_some(&["VERSION", "ROLE", "SIZE", "READY ON", "NODES", "STATE", "STORED"]), rows);
    let mut files: Vec<_> = profile.files.keys().map(|name| vec![name.clone(), "file".to_owned()]).collect();
    files.extend(profile.templates.keys().map(|name| vec![name.clone(), "template".to_owned()]));
    let entries =
        overlay.entries.iter().filter(|(_, entry)| entry.content != Content::Directory { is_enforced: false });
    files.extend(entries.clone().map(|(path, entry)| vec![path.clone(), describe(entry)]));
    text = text + "\n" + &table(cx.header.then_some(&["FILE", "KIND"]), files);
    let entries: BTreeMap<_, _> = entries.map(|(path, entry)| (path, describe(entry))).collect();
    let templates: Vec<_> = profile.templates.keys().collect();
    let image = load_record(cx, &profile)?.map(|record| {
        json!({
            "architecture": record.architecture, "kernel": record.kernel, "kernels": record.kernels,
            "drivers": record.drivers,
            "masked_units": record.masked_units, "missing_for_disk": record.missing_for_disk,
            "selinux_enforcing": record.is_selinux_enforcing,
        })
    });
    let document = json!({
        "schema": "collective.os-show/1", "name": profile.name, "kind": profile.kind, "versions": versions,
        "files": profile.files, "templates": templates, "overlay": entries, "image": image,
    });
    cx.print_document(&document, &text)?;
    Ok(0)
}

fn describe(entry: &Entry) -> String {
    let kind = match &entry.content {
        Content::Link(target) => return format!("link to {target}"),
        Content::Directory { .. } => "directory",
        Content::File(_) => "file",
        Content::Template(_) => "template",
    };
    format!("{}{kind}, {:04o} {}", if entry.is_private() { "private " } else { "" }, entry.mode, entry.owner)
}

pub(super) fn render(cx: &mut Context<'_, '_>, args: &RenderArgs) -> Result<u8, Failure> {
    let mut preview = Preview::load(cx, &args.profile, &args.node)?;
    if preview.profile.is_image() {
        preview.load_hosts(cx)?;
        preview.try_unseal(cx)?;
        preview.load_other_nodes(cx)?;
    }
    let [node] = &preview.nodes[..] else {
        return Err(refuse(
            ErrorCode::Usage,
            format!("{} is not one node", args.node),
            "specify a single node, such as n1",
        ));
    };
    let record = load_record(cx, &preview.profile)?;
    warn_about_settings(cx, &preview, record.as_ref(), &args.node);
    let failed =
        |error| refuse(ErrorCode::BadData, error, "set the attribute, or guard it with {% if ... %} or | default(...)");
    let rendered = render_all(&preview.profile.templates, &preview.input(node), render_here).map_err(failed)?;
    let mut texts: BTreeMap<_, _> = rendered.into_iter().map(|(name, text)| (name, text.into_bytes())).collect();
    let mut kinds = BTreeMap::new();
    if preview.profile.is_image() {
        let mut files = preview.overlay.public_files(&preview.target(node, |_| None), render_here).map_err(failed)?;
        let with_placeholders = preview.target(node, |_| Some(HIDDEN.to_owned()));
        files.extend(preview.overlay.private_files(&with_placeholders, render_here).map_err(failed)?);
        for (path, entry) in files {
            kinds.insert(path.clone(), describe(&entry));
            // The lines that several overlays add have no entry of their own.
            let source = preview.overlay.entries.get(&path).map(|entry| &entry.content);
            let is_secret = entry.is_private() && !matches!(source, Some(Content::Template(_)));
            if let Content::File(bytes) = entry.content {
                texts.insert(path, if is_secret { format!("{HIDDEN}\n").into_bytes() } else { bytes });
            }
        }
    }
    if let Some(name) = &args.file {
        return print_one(cx, name, texts);
    }
    let texts: BTreeMap<_, _> =
        texts.iter().map(|(name, bytes)| (name, str::from_utf8(bytes).unwrap_or("(binary)"))).collect();
    let mut listing = String::new();
    for (name, text) in &texts {
        listing += &format!("==> {} ({})\n", shown(name), kinds.get(*name).map_or("template", String::as_str));
        text.lines().for_each(|line| listing += &format!("{}\n", shown(line)));
    }
    cx.print_document(&json!({ "schema": "collective.os-render/1", "node": node.node, "files": texts }), &listing)?;
    Ok(0)
}

/// Prints one of these files. The name of a path may lack its first slash, and have or lack the suffix of templates.
fn print_one(cx: &mut Context<'_, '_>, name: &str, files: BTreeMap<String, Vec<u8>>) -> Result<u8, Failure> {
    let bare = |name: &str| name.trim_start_matches('/').trim_end_matches(".j2").to_owned();
    let Some(bytes) = files.get(name).or_else(|| Some(files.iter().find(|(other, _)| bare(other) == bare(name))?.1))
    else {
        let names = files.into_keys().collect::<Vec<_>>().join(", ");
        return Err(refuse(ErrorCode::NotFound, format!("{name} not found"), format!("the profile has: {names}")));
    };
    cx.io.stdout.write_all(bytes)?;
    Ok(0)
}
