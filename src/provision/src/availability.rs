//! Asks the boot services of all members which files of a profile they have.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

use collective_api::{ErrorCode, OsProfile, Profiles, Refusal, call};
use collective_boot::Status;
use collective_types::name::MemberName;
use serde::Serialize;

use crate::Session;
use crate::services::BootServices;

/// The status of each member's boot service, with the address that responded; `None` if it is unreachable.
pub type Servers = BTreeMap<MemberName, Option<(SocketAddr, Status)>>;

/// Queries the status of all boot services concurrently.
pub fn poll_servers(session: &dyn Session, profiles: &Profiles) -> Servers {
    poll_node(session, profiles, None)
}

/// Like [`poll_servers`], including each service's status for one node.
pub fn poll_node(session: &dyn Session, profiles: &Profiles, node: Option<&str>) -> Servers {
    let services = &BootServices::of(session);
    std::thread::scope(|scope| {
        let servers = profiles.servers.iter();
        let polls: Vec<_> =
            servers.map(|(member, at)| (member, scope.spawn(move || poll(services, member, at, node)))).collect();
        polls.into_iter().map(|(member, poll)| (member.clone(), poll.join().ok().flatten())).collect()
    })
}

/// Queries the status of one member's boot service.
pub fn poll(
    services: &BootServices,
    member: &MemberName,
    addresses: &[SocketAddr],
    node: Option<&str>,
) -> Option<(SocketAddr, Status)> {
    let ask = |address| node.map_or_else(|| services.status(address), |node| services.status_of_node(address, node));
    let mut answers = addresses.iter().filter_map(|address| Some((*address, ask(*address).ok()?)));
    // Members may share an address, such as that of a container bridge.
    answers.find(|(_, status)| status.member == member.as_str())
}

/// Returns the address of a boot service that has all files of a profile. If there is none, the error message starts
/// with `consequence`.
pub fn require_server(
    session: &mut dyn Session,
    profile: &OsProfile,
    consequence: &str,
) -> Result<SocketAddr, Refusal> {
    let profiles = session.call(call::Profiles)?;
    let servers = poll_servers(session, &profiles);
    let ready = Availability::of(profile, &servers).ready;
    ready.iter().find_map(|member| Some(servers.get(member)?.as_ref()?.0)).ok_or_else(|| {
        let name = collective_api::stored_name(&profile.name);
        let message = format!("{consequence}: no reachable boot service has all files of profile {name}");
        Refusal::new(ErrorCode::TryAgain, message, "collective os list; systemctl status collective-boot")
    })
}

/// Where a profile can be booted from.
#[derive(Debug)]
pub struct Availability {
    /// The members that have all files.
    pub ready: Vec<MemberName>,
    /// The other members.
    pub missing: Vec<Missing>,
}

/// What a member lacks.
#[derive(Debug, Serialize)]
pub struct Missing {
    /// The member.
    pub member: MemberName,
    /// The first file that is incomplete; none if the boot service does not answer.
    pub file: Option<String>,
    /// How much of all files has arrived.
    pub percent: u64,
    /// Why it cannot get that file.
    pub error: Option<String>,
}

impl Availability {
    /// Compares the files of a profile with those that the boot services have.
    pub fn of(profile: &OsProfile, servers: &Servers) -> Self {
        let mut found = Self { ready: Vec::new(), missing: Vec::new() };
        let total: u64 = profile.files.values().map(|file| file.bytes).sum();
        for (member, answer) in servers {
            let member = member.clone();
            let Some((_, status)) = answer else {
                found.missing.push(Missing { member, file: None, percent: 0, error: None });
                continue;
            };
            let files: Vec<_> = profile.files.iter().map(|(name, file)| (name, status.of(file))).collect();
            let percent = files.iter().map(|(_, file)| file.bytes).sum::<u64>() * 100 / total.max(1);
            match files.into_iter().filter(|(_, file)| !file.ready).min_by_key(|(_, file)| file.error.is_none()) {
                Some((name, file)) => {
                    found.missing.push(Missing { member, file: Some(name.clone()), percent, error: file.error });
                }
                None => found.ready.push(member),
            }
        }
        found
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.file, &self.error) {
            (None, _) => write!(f, "{}: collective-boot does not respond", self.member),
            (Some(file), None) => write!(f, "{}: {file}, {}%", self.member, self.percent),
            (Some(file), Some(error)) => write!(f, "{}: {file}, {error}", self.member),
        }
    }
}
