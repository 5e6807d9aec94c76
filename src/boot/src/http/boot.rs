//! `GET /boot`: the script that tells iPXE, or GRUB with Secure Boot, what to boot.
//!
//! An installer's script cannot be served from this process's own data. The daemon hands out its template only for a
//! ticket whose start a majority has stored, and only after a read barrier has shown that the deployment is still
//! armed. A running system gets no ticket, because any of its users could read the root hash and report with it.

use std::io::BufReader;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use aws_lc_rs::rand::{SystemRandom, generate};
use collective_api::{
    BOOT_SCRIPT, BootClient, BootNode, BootSettings, ErrorCode, GRUB_SCRIPT, OsProfile, ProfileKind, Refusal,
    TokenText, call,
};
use data_encoding::HEXLOWER;
use serde::Deserialize;

use super::nodes::NodeRequest;
use super::running_system::{is_running, is_same_boot, is_silent};
use super::wire::Response;
use crate::networks::network_of;
use crate::peers::{SERVERS_MAX, Server, servers_for};
use crate::replicate::is_complete;
use crate::settings::encryption_obstacle;
use crate::table::hwaddr_text;
use crate::{RECORD_FILE, Service, follow, read, templates};

/// How often a node that has something to boot tries all members before it gives up.
const ROUNDS: usize = 4;
const SECONDS_BETWEEN_ROUNDS: u32 = 5;
/// How long iPXE waits for one member.
const CHAIN_TIMEOUT_MS: u32 = 20_000;

/// What a node is to boot.
enum Found {
    Script(String),
    /// The armed installer of this node, which has not been started yet.
    Installer(Arc<BootNode>),
    /// The diskless profile of a node that was running, and may still be.
    Reboot(Arc<BootNode>, Box<BootSettings>),
}

/// Why a node does not get the script of a profile.
enum NoScript {
    /// The node boots from its next device.
    NextDevice(String),
    /// This member cannot decide or cannot serve the files. The node tries the members this many times.
    TryOthers(String, usize),
}

impl From<Refusal> for NoScript {
    fn from(refusal: Refusal) -> Self {
        match refusal.code {
            ErrorCode::NotFound | ErrorCode::ProofFailed => Self::NextDevice(refusal.message),
            ErrorCode::Permission => Self::TryOthers(refusal.message, 1),
            _ => Self::TryOthers(refusal.message, ROUNDS),
        }
    }
}

/// Answers `GET /boot`. `is_retry` means that the request comes from a script of [`try_others`], which continues if it
/// fails.
pub(super) fn answer(request: &NodeRequest<'_>, is_retry: bool) -> Response {
    let lines = match script(request, BOOT_SCRIPT) {
        Ok(script) => return Response::Text(200, script),
        Err(NoScript::NextDevice(reason)) if is_retry => format!("{}exit\n", echo(&reason)),
        // UEFI goes on to the next device only after a failure.
        Err(NoScript::NextDevice(reason)) => format!("{}exit 1\n", echo(&reason)),
        Err(NoScript::TryOthers(reason, _)) if is_retry => return Response::line(503, reason),
        Err(NoScript::TryOthers(reason, rounds)) => echo(&reason) + &try_others(request, rounds),
    };
    Response::Text(200, format!("#!ipxe\n{lines}"))
}

/// Returns the script that [`grub_config`] loads. If the script returns, GRUB tries the next member.
pub(crate) fn grub_script(service: &Service, client: BootClient, server: SocketAddr) -> String {
    let request = NodeRequest { service, client, server, ticket: None };
    match script(&request, GRUB_SCRIPT) {
        Ok(script) => grub_variables(&request) + &script,
        Err(NoScript::NextDevice(reason)) => echo(&reason) + "exit\n",
        Err(NoScript::TryOthers(reason, _)) => echo(&reason),
    }
}

/// Returns the configuration that GRUB loads first. It asks each member until one answers, and like DHCP decides
/// nothing.
pub(crate) fn grub_config(service: &Service, client: Ipv4Addr) -> String {
    let mut servers = servers_for(service, client);
    let me = read(&service.catalog).as_ref().map(|catalog| catalog.member.clone());
    servers.sort_by_key(|server| Some(&server.member) != me.as_ref());
    let ask = |server: &Server| format!("source (tftp,{})/boot/grub/$net_default_mac\n", server.address.ip());
    let round: String = servers.iter().take(SERVERS_MAX).map(ask).collect();
    vec![round; ROUNDS].join(&format!("sleep {SECONDS_BETWEEN_ROUNDS}\n")) + "exit\n"
}

/// Returns the settings of the network, which GRUB does not offer as variables.
fn grub_variables(request: &NodeRequest<'_>) -> String {
    let (client, table) = (request.client, read(&request.service.table));
    let interface = table.identify(client).and_then(|node| node.interfaces.iter().find(|it| it.is_client(client)));
    let network = network_of(&request.service.options.networks, client.address);
    let netmask = interface.and_then(|it| it.netmask).or(network.map(|network| network.netmask()));
    let [netmask, gateway] =
        [netmask, interface.and_then(|it| it.gateway)].map(|it| it.unwrap_or(Ipv4Addr::UNSPECIFIED));
    format!("set mac=$net_default_mac\nset address={}\nset netmask={netmask}\nset gateway={gateway}\n", client.address)
}

/// Returns the script with this name, and remembers the outcome.
fn script(request: &NodeRequest<'_>, name: &str) -> Result<String, NoScript> {
    let script = admitted_script(request, name);
    if let Some(hwaddr) = request.client.hwaddr.filter(|it| read(&request.service.table).by_hwaddr(*it).is_some()) {
        let outcome = match &script {
            Ok(_) => format!("got {name}"),
            Err(NoScript::NextDevice(reason) | NoScript::TryOthers(reason, _)) => reason.clone(),
        };
        request.service.recent.add(hwaddr, "GET /boot", outcome, None);
    }
    script
}

fn admitted_script(request: &NodeRequest<'_>, name: &str) -> Result<String, NoScript> {
    let daemon = &request.service.daemon;
    let node = match daemon.admit(|| find_script(request, name))? {
        Found::Script(script) => return Ok(script),
        Found::Installer(node) => node,
        Found::Reboot(node, settings) => {
            let boot_id = settings.running_boot_id.as_deref();
            let has_rebooted =
                is_silent(request.client.address) || is_same_boot(request.service, &node.node, boot_id) == Ok(false);
            return daemon.admit(|| diskless_script(request, &node, &settings, name, has_rebooted));
        }
    };

    // This waits for the node, so it must not count against the limit of concurrent requests.
    if is_running(request.client.address) {
        let reason = format!("{} accepts SSH connections, so it is not booting; reboot it to install", node.node);
        eprintln!("{reason}");
        return Err(NoScript::NextDevice(reason));
    }
    daemon.admit(|| start_installer(request, &node, name))
}

fn find_script(request: &NodeRequest<'_>, name: &str) -> Result<Found, NoScript> {
    let service = request.service;
    let Some(node) = request.find(|table| table.identify(request.client)) else {
        return match request.client.hwaddr {
            _ if !service.is_current() => Err(without_quorum(1)),
            None => Ok(Found::Script(format!(
                "#!ipxe\nchain --autofree {}/boot?mac=${{netX/mac:hexhyp}}\n",
                request.own_url()
            ))),
            Some(hwaddr) => {
                let (hwaddr, address) = (hwaddr_text(hwaddr, ":"), request.client.address);
                Err(NoScript::NextDevice(format!(
                    "no node matches the MAC address {hwaddr} and the IP address {address}"
                )))
            }
        };
    };
    let rounds = if node.profile.is_some() { ROUNDS } else { 1 };
    let settings = request
        .settings(&node, None)
        .map_err(|refusal| NoScript::TryOthers(refusal.message, if node.served { rounds } else { 1 }))?;
    let Some(profile) = &settings.profile else {
        let nothing = NoScript::NextDevice(format!("{} has nothing to boot from the network", node.node));
        return Err(if settings.stale { without_quorum(1) } else { nothing });
    };
    if !is_complete(service, profile) {
        return Err(NoScript::TryOthers(
            format!("this member does not have all files of the profile {}", profile.name),
            ROUNDS,
        ));
    }
    match profile.kind {
        ProfileKind::Diskless if settings.running_boot_id.is_some() && !settings.stale => {
            Ok(Found::Reboot(node, Box::new(settings)))
        }
        ProfileKind::Diskless => diskless_script(request, &node, &settings, name, !settings.stale).map(Found::Script),
        ProfileKind::Install if settings.stale => Err(without_quorum(ROUNDS)),
        ProfileKind::Install => Ok(Found::Installer(node)),
    }
}

/// Returns the script of a diskless profile. It has a ticket only if the boot `is_to_record`.
fn diskless_script(
    request: &NodeRequest<'_>,
    node: &BootNode,
    settings: &BootSettings,
    name: &str,
    is_to_record: bool,
) -> Result<String, NoScript> {
    let profile = settings.profile.as_ref().expect("the node has a diskless profile");
    // The node boots whether or not that can be recorded. It can ask for a ticket later.
    let ticket = if is_to_record { start_boot(request, node, Some(profile.version())).ok() } else { None };
    render(request, node, settings, profile, ticket.as_deref(), name)
}

fn start_installer(request: &NodeRequest<'_>, node: &BootNode, name: &str) -> Result<String, NoScript> {
    let service = request.service;
    // The ticket needs the ID of the deployment, which may be newer than the table.
    follow::update(service)?;
    let id = read(&service.table).identify(request.client).and_then(|found| found.deployment.clone());
    let id =
        id.ok_or_else(|| NoScript::TryOthers("the node's deployment changed during the request".into(), ROUNDS))?;
    let ticket = new_ticket(&id)?;
    let start = call::StartInstallation { node: node.node.clone(), client: request.client, ticket: ticket.clone() };
    eprintln!("{}", service.daemon.call(start)?.message);
    // The machine may be the other node, whose disk must not be overwritten.
    let conflict = read(&service.table).conflict(node);
    if let Some(conflict) = conflict {
        request.abort(node, Some(&ticket.0), &conflict);
        return Err(NoScript::NextDevice(conflict));
    }
    let settings = request.settings(node, Some(&ticket.0))?;
    let profile =
        settings.profile.as_ref().ok_or_else(|| NoScript::NextDevice("the profile was removed".to_owned()))?;
    let script = render(request, node, &settings, profile, Some(&ticket.0), name)?;
    service.counters.installers.inc();
    Ok(script)
}

/// Records a diskless boot, and returns its ticket.
pub(super) fn start_boot(
    request: &NodeRequest<'_>,
    node: &BootNode,
    version: Option<String>,
) -> Result<String, Refusal> {
    let ticket = new_ticket(&node.boot_id)?;
    let start = call::StartBoot { node: node.node.clone(), client: request.client, ticket: ticket.clone(), version };
    eprintln!("{}", request.service.daemon.call(start)?.message);
    Ok(ticket.0.clone())
}

fn new_ticket(id: &str) -> Result<TokenText, Refusal> {
    let random = generate::<[u8; 16]>(&SystemRandom::new());
    let random = random.map_err(|_| Refusal::new(ErrorCode::Internal, "no random numbers are available", ""))?;
    Ok(TokenText(format!("{id}{}", HEXLOWER.encode(&random.expose()))))
}

/// Renders the boot script. An installer gets it only if its other templates render too, because it may erase the disk
/// before it fetches them.
fn render(
    request: &NodeRequest<'_>,
    node: &BootNode,
    settings: &BootSettings,
    profile: &OsProfile,
    ticket: Option<&str>,
    name: &str,
) -> Result<String, NoScript> {
    // The preflight of the deployment has checked both, but attributes may have changed since.
    let obstacle = encryption_obstacle(profile, &settings.attributes);
    if let Some(why) = obstacle.or_else(|| architecture_obstacle(request.service, node, profile)) {
        request.abort(node, ticket, &why);
        return Err(NoScript::NextDevice(why));
    }
    let candidates = request.servers(Some(&settings.candidates));
    let first = match request.me() {
        Some(me) if !profile.files.is_empty() => request.service.peers.next_server(&me, &candidates, profile),
        _ => None,
    };
    let input = request.input(node, settings, profile, ticket, first);
    let wanted = profile.templates.iter().filter(|(other, _)| profile.kind == ProfileKind::Install || *other == name);
    let rendered = templates::render_all(wanted, &input, request.service.options.render);
    let script = rendered.and_then(|mut all| all.remove(name).ok_or(format!("the profile has no {name}")));
    script.map_err(|error| {
        request.abort(node, ticket, &error);
        NoScript::NextDevice(error)
    })
}

/// Returns why a node cannot start the kernel of an image, if both architectures are known.
fn architecture_obstacle(service: &Service, node: &BootNode, profile: &OsProfile) -> Option<String> {
    #[derive(Deserialize)]
    struct Record {
        architecture: String,
    }

    let own = service.recent.architecture_of(node)?;
    let file = service.store.read(profile.files.get(RECORD_FILE)?)?;
    let Record { architecture } = serde_json::from_reader(BufReader::new(file)).ok()?;
    (architecture != own).then(|| format!("the node is {own}, and the image is for {architecture}"))
}

fn without_quorum(rounds: usize) -> NoScript {
    NoScript::TryOthers("this member has no quorum".to_owned(), rounds)
}

/// Returns the commands that ask the other members and then this one, until one of them answers.
fn try_others(request: &NodeRequest<'_>, rounds: usize) -> String {
    let mut urls = request.other_urls(None);
    urls.push(request.own_url());
    let round: String = urls.iter().map(|url| chain_command(url) + " ||\n").collect();
    vec![round; rounds].join(&format!("sleep {SECONDS_BETWEEN_ROUNDS}\n")) + "exit 1\n"
}

/// Returns the command that asks one member, and ends the script if that answers.
pub(super) fn chain_command(url: &str) -> String {
    format!("chain --autofree --timeout {CHAIN_TIMEOUT_MS} {url}/boot?retry&mac=${{netX/mac:hexhyp}} && exit 1")
}

/// Returns a command that prints a text, without the characters that mean something to iPXE or GRUB.
fn echo(text: &str) -> String {
    format!("echo Collective: {}\n", text.replace(|c: char| !c.is_ascii_alphanumeric() && !" .,:-_/".contains(c), " "))
}
