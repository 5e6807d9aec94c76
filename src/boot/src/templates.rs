//! The values that the templates of a profile see. The service and the command line both render with these.

use std::collections::BTreeMap;
use std::sync::Arc;

use collective_api::operation::DeployMode;
use collective_api::{BOOT_SCRIPT, BootSettings, OsProfile};
use collective_types::name::NodeName;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::overlay::Inventory;

/// Texts by their names: templates, or the results of rendering them.
pub type Texts = BTreeMap<String, String>;

/// The entry among rendered texts that lists the other nodes which were left out, separated by commas.
pub const OMITTED: &str = "!omitted";

/// Renders templates for a node, or returns the first error with the name of its template.
pub type Render = fn(&Texts, &TemplateInput) -> Result<Texts, String>;

/// How a node reaches the boot services.
#[derive(Debug)]
pub struct Links<'a> {
    /// The member that serves it.
    pub member: String,
    /// The URL of that member.
    pub server: String,
    /// The URLs that the node should try, in this order.
    pub servers: Vec<String>,
    /// The part of its own path that identifies it.
    pub key: Option<String>,
    /// Its ticket.
    pub ticket: Option<&'a str>,
}

/// What templates are rendered for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TemplateInput {
    /// The node.
    pub node: NodeName,
    /// Its attributes, groups and candidates.
    pub settings: BootSettings,
    /// The other variables, as a JSON object.
    pub variables: serde_json::Value,
    /// The variables `nodes` and `groups`.
    pub inventory: Option<Arc<Inventory>>,
}

impl TemplateInput {
    /// Collects the variables for a node and a profile.
    pub fn new(node: NodeName, settings: &BootSettings, profile: &OsProfile, links: Links<'_>) -> Self {
        let files: BTreeMap<_, _> =
            profile.files.iter().map(|(name, file)| (name, format!("/files/{}/{name}", file.sha256))).collect();
        let variables = json!({
            "member": links.member,
            "profile": profile.name,
            "version": profile.version(),
            "to_disk": profile.mode() == DeployMode::Disk,
            "wipe": profile.mode() == DeployMode::Wipe,
            "server": links.server,
            "servers": links.servers,
            "self_path": links.key.map_or_else(|| "/self".to_owned(), |key| format!("/self/{key}")),
            "ticket": links.ticket.unwrap_or_default(),
            "files": files,
            "ssh_authority": settings.ssh_authority.as_deref().unwrap_or_default(),
        });
        Self { node, settings: BootSettings { profile: None, ..settings.clone() }, variables, inventory: None }
    }
}

/// Renders templates of a profile as the node receives them.
///
/// # Errors
/// The first error, with the name of its template.
pub fn render_all<'a>(
    templates: impl IntoIterator<Item = (&'a String, &'a String)>,
    input: &TemplateInput,
    render: Render,
) -> Result<Texts, String> {
    let templates = templates.into_iter().map(|(name, text)| (name.clone(), text.clone())).collect();
    let mut rendered = render(&templates, input)?;
    if let Some(script) = rendered.get_mut(BOOT_SCRIPT) {
        *script = with_signature(script);
    }
    Ok(rendered)
}

/// iPXE runs a script only if its very first bytes are its signature.
fn with_signature(script: &str) -> String {
    let script = script.trim_start_matches(|first: char| first.is_whitespace() || first == '\u{feff}');
    if script.starts_with("#!ipxe") || script.starts_with("#!gpxe") {
        script.to_owned()
    } else {
        format!("#!ipxe\n{script}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_boot_script_begins_with_the_signature_of_ipxe() {
        for script in ["#!ipxe\nboot\n", "\u{feff}#!ipxe\nboot\n", "\r\n #!ipxe\nboot\n", "boot\n"] {
            assert_eq!(with_signature(script), "#!ipxe\nboot\n", "{script:?}");
        }
    }
}
