//! The HTTP server: a thread for each connection, and the routes.
//!
//! | route | answers | to |
//! |---|---|---|
//! | `GET /boot` | the iPXE script | the boot networks |
//! | `GET /boot/grub/MAC` | the GRUB script, for Secure Boot | the boot networks |
//! | `GET /self/[KEY/]FILE` | a template of the node's profile, or its overlay | the boot networks |
//! | `POST /self/[KEY/]state`, `hostkey` | a report of an installer or OS | the boot networks |
//! | `POST /self/TICKET/sync`, `observed` | an image's two-step report that it is running | the boot networks |
//! | `POST /self/MAC/ticket` | a ticket for a diskless boot that began without one | the boot networks |
//! | `GET /loaders/NAME` | a loader, for UEFI HTTP boot | anyone |
//! | `GET /media/NODE.iso` | a CD image that leads to `/boot` without DHCP, also over HTTPS | anyone |
//! | `GET /files/SHA256` | a file of a profile | anyone who knows the hash |
//! | `PUT /files/SHA256` | the upload of `collective os add` | this machine |
//! | `GET /status`, `/metrics` | which files are here; counters | anyone |
//! | `GET /time` | the seconds since 1970, for the clock of a booting node | anyone |

pub(crate) mod boot;
pub(crate) mod client;
mod media;
pub(crate) mod nodes;
mod overlays;
pub(crate) mod reports;
mod running_system;
pub(crate) mod status;
#[cfg(test)]
mod tests;
mod tls;
pub(crate) mod wire;

use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Read};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use socket2::{Domain, Socket, Type};

use self::nodes::NodeRequest;
use self::wire::{Request, Response, Timed, read_head};
use crate::metrics::{self, Outcome};
use crate::networks::network_of;
use crate::replicate::used_file;
use crate::{Service, follow, loaders, lock};

const CONNECTIONS_MAX: usize = 4_096;
const CONNECTIONS_PER_ADDRESS_MAX: usize = 128;
/// How long a request may take to arrive, and how long an upload may pause.
const REQUEST_WITHIN: Duration = Duration::from_secs(10);
/// How long a client may leave its response unread.
const UNREAD_MAX: Duration = Duration::from_secs(60);
pub(crate) const REPORT_BYTES_MAX: u64 = 4_096;
/// The pause after a failed accept, for example because the file descriptors have run out.
const ACCEPT_AGAIN_AFTER: Duration = Duration::from_millis(50);

pub(crate) fn listen(address: SocketAddrV4) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    socket.listen(CONNECTIONS_MAX as i32)?;
    Ok(socket.into())
}

type OpenConnections = Arc<Mutex<HashMap<Ipv4Addr, usize>>>;

/// Counts a connection until it is dropped.
struct Slot {
    open: OpenConnections,
    client: Ipv4Addr,
}

impl Slot {
    fn take(open: &OpenConnections, client: Ipv4Addr) -> Option<Self> {
        let mut counts = lock(open);
        if Arc::strong_count(open) > CONNECTIONS_MAX || counts.get(&client) == Some(&CONNECTIONS_PER_ADDRESS_MAX) {
            return None;
        }
        *counts.entry(client).or_default() += 1;
        Some(Self { open: Arc::clone(open), client })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut counts = lock(&self.open);
        if let Some(count @ 2..) = counts.remove(&self.client) {
            counts.insert(self.client, count - 1);
        }
    }
}

pub(crate) fn accept(service: &Arc<Service>, listener: &TcpListener) {
    let open = OpenConnections::default();
    loop {
        let Ok((stream, SocketAddr::V4(client))) = listener.accept() else {
            sleep(ACCEPT_AGAIN_AFTER);
            continue;
        };
        let is_served = Slot::take(&open, *client.ip()).is_some_and(|slot| {
            // A client that disconnects needs no answer.
            service.spawn("http", move |service| drop(serve(service, stream, &slot))).is_ok()
        });
        if !is_served {
            service.counters.count("http", Outcome::Rejected);
        }
    }
}

fn serve(service: &Service, stream: TcpStream, slot: &Slot) -> io::Result<()> {
    stream.set_read_timeout(Some(REQUEST_WITHIN))?;
    stream.set_write_timeout(Some(UNREAD_MAX))?;
    // Disable Nagle's algorithm, which would delay a response until the previous one is acknowledged.
    stream.set_nodelay(true)?;
    if tls::begins_handshake(&stream)? {
        return tls::serve(service, &stream);
    }
    let server = stream.local_addr()?;
    let mut reader = BufReader::with_capacity(1_024, Timed { stream, deadline: None });
    loop {
        reader.get_mut().deadline = Some(Instant::now() + REQUEST_WITHIN);
        if reader.fill_buf()?.is_empty() {
            return Ok(());
        }
        let Some(request) = read_head(&mut reader).ok().and_then(|head| Request::parse(&head)) else {
            service.counters.count("http", Outcome::Malformed);
            return Response::line(400, "malformed request").send(&reader.get_ref().stream, None, None);
        };
        let response = route(service, &request, &mut reader, slot.client, server);
        let is_error = matches!(response, Response::Text(400.., _));
        service.counters.count("http", if is_error { Outcome::Rejected } else { Outcome::Answered });
        let stream = &reader.get_ref().stream;
        response.send(stream, Some(stream), Some(&request))?;
        if !request.keeps_alive {
            return Ok(());
        }
    }
}

fn route(
    service: &Service,
    request: &Request,
    body: &mut BufReader<Timed>,
    client: Ipv4Addr,
    server: SocketAddr,
) -> Response {
    let not_found = || Response::line(404, "not found");
    let segments: Vec<_> = request.path.split('/').collect();
    let from_node = |key| NodeRequest::new(service, request, key, client, server);
    match (request.method.as_str(), &segments[..]) {
        (_, ["boot" | "self", ..]) if network_of(&service.options.networks, client).is_none() => {
            Response::line(403, format!("{client} is not in a boot network"))
        }
        // HEAD is not allowed here, because the request counts as a start of the installer.
        ("GET", ["boot"]) => boot::answer(&from_node(None), request.parameter("retry").is_some()),
        ("GET", ["boot", "grub", hwaddr]) => {
            Response::Text(200, boot::grub_script(service, from_node(Some(hwaddr)).client, server))
        }
        ("GET" | "HEAD", ["self", key @ .., name]) if key.len() < 2 => {
            service.daemon.admit(|| from_node(key.first().copied()).template(name))
        }
        ("POST", ["self", key @ .., name]) if key.len() < 2 => {
            let mut text = Vec::new();
            if request.body_bytes > REPORT_BYTES_MAX {
                return Response::line(413, format!("a report may have at most {REPORT_BYTES_MAX} bytes"));
            }
            match body.take(request.body_bytes).read_to_end(&mut text) {
                // A log may be cut within a character.
                Ok(length) if length as u64 == request.body_bytes => {
                    reports::answer(&from_node(key.first().copied()), name, &String::from_utf8_lossy(&text))
                }
                _ => Response::line(400, "the report is incomplete"),
            }
        }
        ("GET" | "HEAD", ["loaders", name]) => loaders::open(name).map_or_else(not_found, Response::File),
        ("GET" | "HEAD", ["media", file]) => {
            file.strip_suffix(".iso").map_or_else(not_found, |node| media::answer(service, node))
        }
        // A name may follow the hash, for clients that need a file name extension.
        ("GET" | "HEAD", ["files", hash] | ["files", hash, _]) => {
            used_file(service, hash).and_then(|file| service.store.read(&file)).map_or_else(not_found, Response::File)
        }
        ("PUT", ["files", hash]) if client.is_loopback() || server.ip() == client => {
            body.get_mut().deadline = None;
            upload(service, hash, body)
        }
        ("GET", ["status"]) => status::answer(service, request),
        ("GET", ["time"]) => Response::line(200, SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()),
        ("GET", ["metrics"]) => Response::Text(200, metrics::text(service)),
        _ => not_found(),
    }
}

/// Needs no authentication: only the content that a profile already names by its hash is stored.
fn upload(service: &Service, hash: &str, body: impl Read) -> Response {
    if let Err(refusal) = follow::update(service) {
        return Response::line(503, refusal);
    }
    let Some(file) = used_file(service, hash) else { return Response::line(404, "no profile has this file") };
    match service.store.receive_in_turn(&file, body) {
        Ok(()) => Response::line(200, "stored"),
        Err(error) => Response::line(500, error),
    }
}
