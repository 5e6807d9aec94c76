//! Recognises the node that sends a request, renders its templates and passes on its installer's reports.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use collective_api::{
    BOOT_SCRIPT, BootClient, BootNode, BootSettings, DEPLOYMENT_ID_CHARS, ErrorCode, InstallerReport, ProfileKind,
    Refusal, TokenText, call,
};
use collective_types::name::MemberName;
use data_encoding::HEXLOWER_PERMISSIVE;
use serde_json::json;

use super::wire::{Request, Response};
use crate::networks::network_of;
use crate::table::{Table, hwaddr_text};
use crate::{Service, TemplateInput, follow, read};

/// How many members a node is told to try.
pub(super) const SERVERS_MAX: usize = 5;

/// A request from a boot network.
pub(super) struct NodeRequest<'a> {
    pub(super) service: &'a Service,
    pub(super) client: BootClient,
    /// The address at which the node reached this member.
    server: SocketAddr,
    ticket: Option<&'a str>,
}

impl<'a> NodeRequest<'a> {
    /// `key` is the segment of the path with a ticket or a MAC address. Both may also be query parameters.
    pub(super) fn new(
        service: &'a Service,
        request: &'a Request,
        key: Option<&'a str>,
        address: Ipv4Addr,
        server: SocketAddr,
    ) -> Self {
        let hwaddr = key.or(request.parameter("mac")).and_then(parse_hwaddr);
        let ticket = key.filter(|key| parse_hwaddr(key).is_none()).or(request.parameter("ticket"));
        Self { service, client: BootClient { address, hwaddr }, server, ticket }
    }

    /// Looks a node up. After a miss the table is updated, because it may be some milliseconds behind.
    pub(super) fn find(&self, look_up: impl Fn(&Table) -> Option<&Arc<BootNode>>) -> Option<Arc<BootNode>> {
        let found = look_up(&read(&self.service.table)).cloned();
        if found.is_some() || !self.service.is_current() {
            return found;
        }
        follow::update(self.service).ok()?;
        look_up(&read(&self.service.table)).cloned()
    }

    fn node(&self) -> Result<Arc<BootNode>, Response> {
        let found = match self.ticket {
            Some(ticket) => self.find(|table| table.by_deployment(ticket.get(..DEPLOYMENT_ID_CHARS)?)),
            None => self.find(|table| table.identify(self.client)),
        };
        found.ok_or_else(|| match self.ticket {
            _ if !self.service.is_current() => Response::line(503, "this member has no quorum"),
            Some(_) => Response::line(403, "the ticket does not belong to a running installation"),
            None => Response::line(404, format!("no node has the address {}", self.client.address)),
        })
    }

    /// Answers `GET /self/FILE`.
    pub(super) fn template(&self, name: &str) -> Response {
        let node = match self.node() {
            Ok(node) => node,
            Err(response) => return response,
        };
        let ticket = self.ticket.map(|ticket| TokenText(ticket.to_owned()));
        let settings = match self.service.daemon.call(call::BootSettings { node: node.node.clone(), ticket }) {
            Ok(settings) => settings,
            Err(refusal) => return refused(&refusal),
        };
        let Some(profile) = &settings.profile else { return Response::line(404, "the node has no profile to boot") };
        if profile.kind == ProfileKind::Install && (self.ticket.is_none() || name == BOOT_SCRIPT) {
            return Response::line(
                403,
                "installer templates require a deployment ticket, and the boot script is served only at /boot",
            );
        }
        match self.render(&node, &settings, name, self.ticket) {
            None => Response::line(404, "the profile has no such template"),
            Some(Ok(text)) => Response::Text(200, text),
            Some(Err(error)) => {
                self.abort(&node, self.ticket, &error);
                Response::line(500, error)
            }
        }
    }

    /// Logs why a node cannot be served, and ends its installation with that reason.
    pub(super) fn abort(&self, node: &BootNode, ticket: Option<&str>, error: &str) {
        eprintln!("{}: {error}", node.node);
        if let Some(ticket) = ticket
            && let Err(refusal) = self.send_report(node, ticket, InstallerReport::Failed(error.to_owned()))
        {
            eprintln!("{}: {refusal}", node.node);
        }
    }

    /// Answers `POST /self/state` and `POST /self/hostkey`.
    pub(super) fn report(&self, name: &str, text: String) -> Response {
        let report = match name {
            "state" => parse_state(&text),
            "hostkey" => InstallerReport::HostKey(text),
            _ => return Response::line(404, "not found"),
        };
        let Some(ticket) = self.ticket else { return Response::line(403, "a report needs the installer's ticket") };
        match self.node().map(|node| self.send_report(&node, ticket, report)) {
            Ok(Ok(message)) => Response::line(200, message),
            Ok(Err(refusal)) => refused(&refusal),
            Err(response) => response,
        }
    }

    fn send_report(&self, node: &BootNode, ticket: &str, report: InstallerReport) -> Result<String, Refusal> {
        let call = call::ReportInstallation { node: node.node.clone(), ticket: TokenText(ticket.to_owned()), report };
        Ok(self.service.daemon.call(call)?.message)
    }

    /// Renders a template of the node's profile; none if there is no such template.
    pub(super) fn render(
        &self,
        node: &BootNode,
        settings: &BootSettings,
        name: &str,
        ticket: Option<&str>,
    ) -> Option<Result<String, String>> {
        let profile = settings.profile.as_ref()?;
        let template = profile.templates.get(name)?;
        let member = read(&self.service.catalog).as_ref()?.member.clone();
        let key = ticket.map(str::to_owned).or_else(|| Some(hwaddr_text(self.client.hwaddr?, "")));
        let files: BTreeMap<_, _> =
            profile.files.iter().map(|(name, file)| (name, format!("/files/{}/{name}", file.sha256))).collect();
        let variables = json!({
            "profile": profile.name,
            "server": self.own_url(),
            "servers": Vec::from_iter([self.own_url()].into_iter().chain(self.other_urls(Some(&settings.candidates)))),
            "self_path": key.map_or_else(|| "/self".to_owned(), |key| format!("/self/{key}")),
            "ticket": ticket.unwrap_or_default(),
            "files": files,
            "ssh_authority": settings.ssh_authority.as_deref().unwrap_or_default(),
        });
        let input = TemplateInput { node: &node.node, member: member.as_str(), settings, variables };
        Some((self.service.options.render)(template, &input).map_err(|error| format!("{name}{error}")))
    }

    pub(super) fn own_url(&self) -> String {
        format!("http://{}", self.server)
    }

    /// Returns the URLs of the other boot services, of all or of some members.
    pub(super) fn other_urls(&self, members: Option<&[MemberName]>) -> Vec<String> {
        let me = read(&self.service.catalog).as_ref().map(|catalog| catalog.member.clone());
        let is_wanted =
            |member: &MemberName| Some(member) != me.as_ref() && members.is_none_or(|all| all.contains(member));
        let mut urls = server_urls(self.service, self.client.address, is_wanted);
        urls.truncate(SERVERS_MAX - 1);
        urls
    }
}

/// Returns the URLs of the boot services of some members. Those in the network of a node's address come first.
pub(super) fn server_urls(service: &Service, node: Ipv4Addr, is_wanted: impl Fn(&MemberName) -> bool) -> Vec<String> {
    let catalog = read(&service.catalog);
    let network = network_of(&service.options.networks, node);
    let is_remote = |address: &SocketAddr| match (address.ip(), network) {
        (IpAddr::V4(address), Some(network)) => !network.contains(address),
        _ => true,
    };
    let servers = catalog.iter().flat_map(|catalog| &catalog.profiles.servers).filter(|(member, _)| is_wanted(member));
    let mut found: Vec<_> =
        servers.filter_map(|(_, addresses)| addresses.iter().copied().min_by_key(is_remote)).collect();
    found.sort_by_key(is_remote);
    found.iter().map(|address| format!("http://{address}")).collect()
}

/// Maps a refusal to 4xx if it is final, and to 503 if another attempt or another member may succeed.
fn refused(refusal: &Refusal) -> Response {
    let status = match refusal.code {
        ErrorCode::ProofFailed => 403,
        ErrorCode::BadData => 400,
        _ => 503,
    };
    Response::line(status, refusal)
}

pub(crate) fn parse_state(text: &str) -> InstallerReport {
    let text = text.trim();
    match text.split_once(|c: char| c.is_whitespace() || c == ':').unwrap_or((text, "")) {
        ("done", "") => InstallerReport::Done,
        ("failed", reason) => InstallerReport::Failed(reason.trim().to_owned()),
        _ => InstallerReport::Progress(text.to_owned()),
    }
}

pub(crate) fn parse_hwaddr(text: &str) -> Option<[u8; 6]> {
    let digits = text.replace("%3A", "").replace("%3a", "").replace([':', '-'], "");
    HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).ok()?.try_into().ok()
}
