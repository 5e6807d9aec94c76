//! Recognises the node that sends a request, and renders its templates.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use collective_api::{
    BOOT_SCRIPT, BootClient, BootNode, BootSettings, DEPLOYMENT_ID_CHARS, ErrorCode, GRUB_SCRIPT, InstallerReport,
    OsProfile, ProfileKind, Refusal, TokenText, call,
};
use collective_types::name::MemberName;
use data_encoding::HEXLOWER_PERMISSIVE;

use super::overlays::{self, NoOverlay};
use super::running_system::is_same_boot;
use super::wire::{Request, Response};
use crate::overlay;
use crate::peers::{SERVERS_MAX, Server, servers_for};
use crate::table::{Table, hwaddr_text};
use crate::templates::{self, Links, TemplateInput};
use crate::{Service, follow, read};

/// A request from a boot network.
pub(super) struct NodeRequest<'a> {
    pub(super) service: &'a Service,
    pub(super) client: BootClient,
    /// The address at which the node reached this member.
    pub(super) server: SocketAddr,
    pub(super) ticket: Option<&'a str>,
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
        let hwaddr = key.into_iter().chain(request.parameter("mac")).find_map(parse_hwaddr);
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

    pub(super) fn node(&self) -> Result<Arc<BootNode>, Response> {
        let found = match self.ticket {
            Some(ticket) => self.find(|table| table.by_deployment(ticket.get(..DEPLOYMENT_ID_CHARS)?)),
            None => self.find(|table| table.identify(self.client)),
        };
        found.ok_or_else(|| match self.ticket {
            _ if !self.service.is_current() => Response::line(503, "this member has no quorum"),
            Some(_) => Response::line(403, "the ticket does not belong to a running installation or boot"),
            None => Response::line(404, format!("no node has the address {}", self.client.address)),
        })
    }

    /// Like [`Self::node`], with the latest state of a node that the table does not show as running yet.
    pub(super) fn current_node(&self) -> Result<Arc<BootNode>, Response> {
        let node = self.node()?;
        if node.running_boot_id.is_some() || follow::update(self.service).is_err() {
            return Ok(node);
        }
        self.node()
    }

    /// Returns what the node boots, by the ticket of the request if it has one.
    pub(super) fn settings(&self, node: &BootNode, ticket: Option<&str>) -> Result<BootSettings, Refusal> {
        let ticket = ticket.map(|ticket| TokenText(ticket.to_owned()));
        self.service.daemon.call(call::BootSettings { node: node.node.clone(), ticket })
    }

    /// Answers `GET /self/FILE`.
    pub(super) fn template(&self, name: &str) -> Response {
        let node = match self.node() {
            Ok(node) => node,
            Err(response) => return response,
        };
        let is_diskless_ticket = self.ticket.is_some_and(|ticket| ticket.starts_with(&node.boot_id));
        let (settings, has_ticket) = match self.settings(&node, self.ticket) {
            // A ticket cannot be checked without quorum, and a diskless node must boot all the same.
            Err(refusal) if is_diskless_ticket && refusal.code != ErrorCode::ProofFailed => {
                (self.settings(&node, None), false)
            }
            settings => (settings, self.ticket.is_some()),
        };
        let settings = match settings {
            Ok(settings) => settings,
            Err(refusal) => return refused(&refusal),
        };
        let Some(profile) = &settings.profile else { return Response::line(404, "the node has no profile to boot") };
        if profile.kind == ProfileKind::Install && (!has_ticket || [BOOT_SCRIPT, GRUB_SCRIPT].contains(&name)) {
            return Response::line(
                403,
                "installer templates require a deployment ticket, and the boot script is served only at /boot",
            );
        }
        let input = self.input(&node, &settings, profile, self.ticket, None);
        let rendered = if name == overlay::SCRIPT && profile.is_image() {
            match overlays::script(self, profile, input) {
                Ok(script) => Ok(script),
                Err(NoOverlay::Unavailable(why)) => return Response::line(503, why),
                Err(NoOverlay::Invalid(why)) => Err(why),
            }
        } else if let Some(template) = profile.templates.get_key_value(name) {
            templates::render_all([template], &input, self.service.options.render)
                .map(|mut all| all.remove(name).unwrap_or_default())
        } else {
            return Response::line(404, "the profile has no such template");
        };
        match rendered {
            Ok(text) => {
                if profile.kind == ProfileKind::Install && !profile.reports() {
                    // Serve the file even if the progress cannot be recorded.
                    let _ = self.send_report(
                        &node,
                        self.ticket.unwrap_or_default(),
                        InstallerReport::Fetched(name.to_owned()),
                    );
                }
                Response::Text(200, text)
            }
            Err(error) => {
                self.abort(&node, self.ticket, &error);
                Response::line(500, error)
            }
        }
    }

    /// Logs why a node cannot be served, and ends its installation or boot with that reason.
    pub(super) fn abort(&self, node: &BootNode, ticket: Option<&str>, error: &str) {
        eprintln!("{}: {error}", node.node);
        if let Some(ticket) = ticket
            && is_same_boot(self.service, &node.node, node.running_boot_id.as_deref()) == Ok(false)
            && let Err(refusal) = self.send_report(node, ticket, InstallerReport::Failed(error.to_owned()))
        {
            eprintln!("{}: {refusal}", node.node);
        }
    }

    pub(super) fn send_report(
        &self,
        node: &BootNode,
        ticket: &str,
        report: InstallerReport,
    ) -> Result<String, Refusal> {
        let call = call::ReportInstallation { node: node.node.clone(), ticket: TokenText(ticket.to_owned()), report };
        Ok(self.service.daemon.call(call)?.message)
    }

    /// Returns the values for the templates of a node. `first` is the server that it should try first, if not this one.
    pub(super) fn input(
        &self,
        node: &BootNode,
        settings: &BootSettings,
        profile: &OsProfile,
        ticket: Option<&str>,
        first: Option<&Server>,
    ) -> TemplateInput {
        let mut servers = vec![self.own_url()];
        servers.extend(self.other_urls(Some(&settings.candidates)));
        if let Some(first) = first.filter(|server| Some(&server.member) != self.me().as_ref()).map(Server::url) {
            servers.retain(|url| *url != first);
            servers.insert(0, first);
            servers.truncate(SERVERS_MAX);
        }
        let key = ticket.map(str::to_owned).or_else(|| Some(hwaddr_text(self.client.hwaddr?, "")));
        let member = self.me().map(|member| member.to_string()).unwrap_or_default();
        let links = Links { member, server: self.own_url(), servers, key, ticket };
        TemplateInput::new(node.node.clone(), settings, profile, links)
    }

    pub(super) fn me(&self) -> Option<MemberName> {
        Some(read(&self.service.catalog).as_ref()?.member.clone())
    }

    pub(super) fn own_url(&self) -> String {
        format!("http://{}", self.server)
    }

    /// Returns the boot services of all or of some members.
    pub(super) fn servers(&self, members: Option<&[MemberName]>) -> Vec<Server> {
        let mut servers = servers_for(self.service, self.client.address);
        servers.retain(|server| members.is_none_or(|members| members.contains(&server.member)));
        servers
    }

    /// Returns the URLs of a few of those, without this one.
    pub(super) fn other_urls(&self, members: Option<&[MemberName]>) -> Vec<String> {
        let me = self.me();
        let others = self.servers(members).into_iter().filter(|server| Some(&server.member) != me.as_ref());
        others.take(SERVERS_MAX - 1).map(|server| server.url()).collect()
    }
}

/// Maps a refusal to 4xx if it is final, and to 503 if another attempt or another member may succeed.
pub(super) fn refused(refusal: &Refusal) -> Response {
    let status = match refusal.code {
        ErrorCode::ProofFailed => 403,
        ErrorCode::BadData => 400,
        _ => 503,
    };
    Response::line(status, refusal)
}

pub(crate) fn parse_hwaddr(text: &str) -> Option<[u8; 6]> {
    let digits = text.replace("%3A", "").replace("%3a", "").replace([':', '-'], "");
    HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).ok()?.try_into().ok()
}
