//! Plans the writes of OS deployment: profiles are added and removed, and deployments are armed, started and ended.
//!
//! ```text
//!   deploy ──> waiting ── start ──> installing ── report ──> done or failed
//!                 └──────────┬──────────┴─────── third start ──> failed
//!                            └── cancel, lock ──> cancelled
//! ```
//! A node receives an installer only after its start is confirmed. The start is planned after the read barrier, so
//! it sees every `done`, lock and cancellation that was acknowledged before.

use std::net::SocketAddr;

use collective_api::{
    BOOT_SCRIPT, BootClient, DEPLOYMENT_ID_CHARS, DeploymentState, ErrorCode, InstallerReport, OsProfile, ProfileKind,
    Refusal, Request, is_sha256,
};
use collective_db::internal_keys::{BOOT_SERVER_PREFIX, DEPLOYMENT, DEPLOYMENT_PROGRESS, PROFILE_PREFIX};
use collective_db::{Put, ReservationRecord, Values};
use collective_nodes::attributes::Source;
use collective_nodes::schema;
use collective_types::count::count;
use collective_types::identity::MemberId;
use collective_types::name::{MemberName, NodeName};
use collective_types::safeguards::RESERVATION_STOPS_INSTALLER;
use collective_types::time::WallTime;
use serde::Serialize;

use crate::election::Expressions;
use crate::ownership::candidates::ElectionSnapshot;
use crate::queries::boot::{
    BootData, DeploymentRecord, LOCK, PENDING_PROFILE, PROFILE, ProgressRecord, STATE, candidates_of, has_lock,
    interfaces_of, put, short_hash, value_of,
};
use crate::queries::lookups::{some_of, unserved};
use crate::queries::planner::Planner;
use crate::queries::plans::PlannedWrite;
use crate::view::CoreView;

/// How often a node receives the installer of one deployment. The next start ends the deployment as failed.
const STARTS_MAX: usize = 2;
/// The maximum size of a stored profile, with its templates.
const PROFILE_BYTES_MAX: usize = 60 << 10;
/// The maximum length of the name of a profile or of one of its files.
const NAME_BYTES_MAX: usize = 63;
/// How many characters of an installer's note are stored.
const NOTE_CHARS_MAX: usize = 200;
/// The maximum size of an SSH host key.
const HOST_KEY_BYTES_MAX: usize = 2_048;
/// The maximum number of addresses of one boot service.
const ADDRESSES_MAX: usize = 256;
const HOST_KEY: &str = "pubkeys.ssh";

impl CoreView<'_> {
    pub(crate) fn boot_data(&self) -> BootData<'_> {
        BootData { values: self.data.documents.values(), generation: self.cx.roster.version.generation }
    }

    /// Returns the candidates of a node, or a refusal if this member is not one of them.
    pub(crate) fn candidates_with_me(&self, node: &NodeName) -> Result<Vec<MemberName>, Refusal> {
        let election = self.ownership.election_snapshot(self.cx, self.data);
        candidates_with(&self.cx.name_of(self.cx.me), &election, self.data.documents.values(), node)
    }
}

impl Planner {
    /// Computes what a deployment request would write.
    pub(super) fn plan_deployment(&self, request: &Request) -> Result<PlannedWrite, Refusal> {
        let (election, entropy) = self.extras.as_ref().ok_or_else(unserved)?;
        let deployer = Deployer { data: self.boot_data(), now: self.now, by: self.signature(), entropy: &entropy[..] };
        match request {
            Request::AddProfile { profile } => deployer.add_profile(profile),
            Request::RemoveProfile { profile } => deployer.remove_profile(profile),
            Request::Deploy { nodes, profile, anyway, dry_run } => {
                deployer.arm(&self.some_nodes(nodes)?, profile, *anyway, *dry_run)
            }
            Request::CancelDeployment { nodes } => {
                let nodes = self.some_nodes(nodes)?;
                let mut plan = deployer.cancel(&nodes);
                self.withdraw_from_jobs(&nodes, &mut plan);
                Ok(plan)
            }
            Request::StartInstallation { node, client, ticket } => {
                candidates_with(&self.name, election, &self.values, node)?;
                deployer.start(node, *client, &ticket.0, self.name.clone())
            }
            Request::ReportInstallation { node, ticket, report } => deployer.report(node, &ticket.0, report),
            Request::RegisterBootServer { addresses } => register_server(self.me, addresses),
            _ => Err(unserved()),
        }
    }

    pub(crate) const fn boot_data(&self) -> BootData<'_> {
        BootData { values: &self.values, generation: self.roster.version.generation }
    }
}

/// Returns the candidates of a node, or a refusal if a member is not one of them.
fn candidates_with(
    member: &MemberName,
    election: &ElectionSnapshot,
    values: &Values,
    node: &NodeName,
) -> Result<Vec<MemberName>, Refusal> {
    if !values.node_exists(node) {
        return Err(Refusal::new(ErrorCode::NotFound, format!("node {node} not found"), "collective node list"));
    }
    let candidates = candidates_of(election, values, node, &mut Expressions::default());
    if !candidates.contains(member) {
        let message = format!("{member} is not a candidate manager of {node}");
        return Err(Refusal::new(ErrorCode::Permission, message, format!("collective managers {node} --why")));
    }
    Ok(candidates)
}

/// The inputs of a plan.
struct Deployer<'a> {
    data: BootData<'a>,
    now: WallTime,
    by: String,
    entropy: &'a [u8],
}

impl Deployer<'_> {
    fn add_profile(&self, profile: &OsProfile) -> Result<PlannedWrite, Refusal> {
        let text = stored_form(profile).map_err(|why| Refusal::new(ErrorCode::BadData, why, "collective help os"))?;
        let name = &profile.name;
        let message = match self.data.profile(name) {
            None => format!("profile {name} added"),
            Some(old) if old == *profile => format!("profile {name} is unchanged"),
            Some(old) => {
                self.refuse_in_use(name, old.kind != profile.kind)?;
                format!("profile {name} replaced")
            }
        };
        Ok(plan(vec![Put::setting(format!("{PROFILE_PREFIX}{name}"), Some(text))], message))
    }

    fn remove_profile(&self, name: &str) -> Result<PlannedWrite, Refusal> {
        let profile = self.profile_named(name)?;
        self.refuse_in_use(name, profile.kind == ProfileKind::Diskless)?;
        Ok(plan(vec![Put::setting(format!("{PROFILE_PREFIX}{name}"), None)], format!("profile {name} removed")))
    }

    /// Refuses to change a profile that is being installed, or with `even_deployed` one that a node has at all.
    fn refuse_in_use(&self, name: &str, even_deployed: bool) -> Result<(), Refusal> {
        let values = self.data.values;
        let armed = select(values.nodes(), |node| self.data.armed(node).is_some_and(|record| record.profile == name));
        if !armed.is_empty() {
            let message = format!("profile {name} is being deployed to {}", some_of(&armed));
            let hint = "wait for it, or cancel it: collective deploy NODES --cancel";
            return Err(Refusal::new(ErrorCode::NeedsForce, message, hint));
        }
        let deployed = select(values.nodes(), |node| even_deployed && value_of(values, node, PROFILE) == name);
        if !deployed.is_empty() {
            let message = format!("profile {name} is in use by {}", some_of(&deployed));
            let hint = format!("deploy another profile, or: collective attrib NODES {PROFILE}=");
            return Err(Refusal::new(ErrorCode::NeedsForce, message, hint));
        }
        Ok(())
    }

    fn profile_named(&self, name: &str) -> Result<OsProfile, Refusal> {
        self.data.profile(name).ok_or_else(|| {
            let profiles = self.data.profiles();
            let nearest = schema::nearest(name, profiles.iter().map(|profile| profile.name.as_str()));
            let hint = nearest.map_or_else(|| "collective os list".to_owned(), |it| format!("did you mean {it}?"));
            Refusal::new(ErrorCode::NotFound, format!("profile {name} not found"), hint)
        })
    }

    fn arm(&self, nodes: &[NodeName], name: &str, anyway: bool, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        let kind = self.profile_named(name)?.kind;
        self.refuse_undeployable(nodes, anyway)?;
        let digest = self.digest_of(name);
        let mut puts = Vec::new();
        for node in nodes {
            let record =
                DeploymentRecord { profile: name.to_owned(), digest: digest.clone(), ..self.blank_record(node) };
            if kind == ProfileKind::Diskless {
                puts.extend(self.end(node, record, DeploymentState::Done, ""));
                puts.push(put(node, PROFILE, Some(name)));
            } else {
                let known = ReservationRecord::all_of(self.data.values, node);
                let reservations = Some(known.iter().map(|reservation| reservation.since_ms).collect());
                let record = DeploymentRecord { state: DeploymentState::Waiting, reservations, ..record };
                puts.push(put_json(node, DEPLOYMENT, &record));
                puts.push(put(node, PENDING_PROFILE, Some(name)));
                puts.push(put(node, STATE, Some(DeploymentState::Waiting.word())));
            }
        }
        let verb = if kind == ProfileKind::Diskless { "run" } else { "install" };
        let will = if dry_run { "would" } else { "will" };
        Ok(plan(puts, format!("{} {will} {verb} {name} at the next network boot", count(nodes.len(), "node"))))
    }

    fn refuse_undeployable(&self, nodes: &[NodeName], anyway: bool) -> Result<(), Refusal> {
        let values = self.data.values;
        let locked = select(nodes, |node| has_lock(values, node, "locked"));
        if !locked.is_empty() {
            let message = format!("nothing was deployed: {LOCK} is locked on {}", some_of(&locked));
            let hint = format!("to unlock: collective attrib NODES {LOCK}=autolock");
            return Err(Refusal { needs_flag: true, ..Refusal::new(ErrorCode::NeedsForce, message, hint) });
        }
        let reserved = select(nodes, |node| !anyway && self.reservations_of_others(node, &self.by).next().is_some());
        if let Some(first) = reserved.first().and_then(|node| self.reservations_of_others(node, &self.by).next()) {
            let (nodes, by, reason) = (some_of(&reserved), first.by, first.reason);
            let message = format!("nothing was deployed: {nodes} is reserved by {by}: {reason}");
            return Err(Refusal::new(ErrorCode::NeedsForce, message, "exclude these nodes, or override with --anyway"));
        }
        let unknown = select(nodes, |node| !interfaces_of(values, node).iter().any(|interface| interface.bootable));
        if !unknown.is_empty() {
            let message = format!("nothing was deployed: {} needs a MAC address and an IP address", some_of(&unknown));
            let hint = "collective attrib NODE net.hwaddr=MAC net.ipv4_address=ADDRESS";
            return Err(Refusal::new(ErrorCode::BadData, message, hint));
        }
        Ok(())
    }

    fn reservations_of_others(&self, node: &NodeName, by: &str) -> impl Iterator<Item = ReservationRecord> {
        ReservationRecord::in_force(self.data.values, node, self.now).filter(move |found| !found.is_of(by))
    }

    fn cancel(&self, nodes: &[NodeName]) -> PlannedWrite {
        let mut puts = Vec::new();
        let mut cancelled = 0;
        for node in nodes {
            let blank = self.blank_record(node);
            match self.data.record(node) {
                Some(record) if record.state.is_armed() => {
                    cancelled += 1;
                    puts.extend(self.end(node, record, DeploymentState::Cancelled, &format!("by {}", self.by)));
                }
                // An unconfirmed `deploy` may still arrive from a partitioned member, and only a write overrules it.
                old => {
                    let record = DeploymentRecord { id: blank.id.clone(), ..old.unwrap_or(blank) };
                    puts.push(put_json(node, DEPLOYMENT, &record));
                    puts.push(put(node, PENDING_PROFILE, None));
                }
            }
        }
        PlannedWrite {
            is_precaution: cancelled == 0,
            ..plan(puts, format!("{} cancelled", count(cancelled, "deployment")))
        }
    }

    fn start(
        &self,
        node: &NodeName,
        client: BootClient,
        ticket: &str,
        me: MemberName,
    ) -> Result<PlannedWrite, Refusal> {
        let refuse =
            |why: &str| Refusal::new(ErrorCode::NotFound, format!("cannot start the installer on {node}: {why}"), "");
        let record = self.data.armed(node).ok_or_else(|| refuse("no deployment is armed"))?;
        if !interfaces_of(self.data.values, node).iter().any(|interface| interface.is_client(client)) {
            return Err(refuse("the request did not come from one of the node's network interfaces"));
        }
        let is_reserved = self.reservations_of_others(node, &record.by).any(|found| !record.overrides(&found));
        if RESERVATION_STOPS_INSTALLER.forbids(is_reserved) {
            return Err(refuse("it was reserved after the deployment was armed"));
        }
        let mut progress = self.data.progress(node, &record);
        if self.digest_of(&record.profile) != record.digest {
            return Ok(self.fail(node, record, "the profile was changed"));
        }
        if progress.tickets.len() >= STARTS_MAX {
            return Ok(self.fail(
                node,
                record,
                &format!("the installer started {STARTS_MAX} times and did not finish"),
            ));
        }
        progress.tickets.push(short_hash(ticket.as_bytes()));
        let progress = ProgressRecord { member: Some(me), since_ms: self.now.0, note: String::new(), ..progress };
        let puts = vec![
            put_json(node, DEPLOYMENT_PROGRESS, &progress),
            put(node, STATE, Some(DeploymentState::Installing.word())),
            // The new OS will have another host key.
            put(node, HOST_KEY, None),
        ];
        Ok(plan(puts, format!("{node} started the installer of {} from {}", record.profile, client.address)))
    }

    fn report(&self, node: &NodeName, ticket: &str, report: &InstallerReport) -> Result<PlannedWrite, Refusal> {
        let record = self.data.record(node).ok_or_else(|| invalid_ticket(node))?;
        let progress = self.data.progress(node, &record);
        let is_repeated = matches!(
            (record.state, report),
            (DeploymentState::Done, InstallerReport::Done) | (DeploymentState::Failed, InstallerReport::Failed(_))
        );
        if !progress.has_ticket(ticket) || !(is_repeated || self.data.armed(node).is_some()) {
            return Err(invalid_ticket(node));
        }
        Ok(match report {
            // A repeated report is written again, because the first one may not have reached a majority.
            InstallerReport::Done => self.finish(node, record),
            InstallerReport::Failed(reason) => self.fail(node, record, &one_line(reason)),
            InstallerReport::Progress(note) => {
                let progress = ProgressRecord { note: one_line(note), ..progress };
                plan(vec![put_json(node, DEPLOYMENT_PROGRESS, &progress)], format!("{node}: {}", progress.note))
            }
            InstallerReport::HostKey(text) => {
                let refusal = || Refusal::new(ErrorCode::BadData, "this is not a public SSH key", "");
                let key = host_key(text).ok_or_else(refusal)?;
                let puts = vec![put_json(node, DEPLOYMENT_PROGRESS, &progress), put(node, HOST_KEY, Some(&key))];
                plan(puts, format!("{node} reported its SSH host key"))
            }
        })
    }

    fn finish(&self, node: &NodeName, record: DeploymentRecord) -> PlannedWrite {
        let message = format!("{node} has installed {}", record.profile);
        let mut puts = vec![put(node, PROFILE, Some(&record.profile))];
        if has_lock(self.data.values, node, "autolock") {
            puts.push(put(node, LOCK, Some("locked")));
        }
        puts.extend(self.end(node, record, DeploymentState::Done, ""));
        plan(puts, message)
    }

    fn fail(&self, node: &NodeName, record: DeploymentRecord, reason: &str) -> PlannedWrite {
        let message = format!("{node} failed to install {}: {reason}", record.profile);
        plan(self.end(node, record, DeploymentState::Failed, reason).into(), message)
    }

    fn end(&self, node: &NodeName, record: DeploymentRecord, state: DeploymentState, detail: &str) -> [Put; 3] {
        let record = DeploymentRecord { state, since_ms: self.now.0, detail: detail.to_owned(), ..record };
        [put_json(node, DEPLOYMENT, &record), put(node, PENDING_PROFILE, None), put(node, STATE, Some(state.word()))]
    }

    /// Returns a record with a new ID that arms nothing.
    fn blank_record(&self, node: &NodeName) -> DeploymentRecord {
        DeploymentRecord {
            id: short_hash(&[self.entropy, node.as_str().as_bytes()].concat())[..DEPLOYMENT_ID_CHARS].to_owned(),
            profile: String::new(),
            digest: String::new(),
            generation: self.data.generation,
            by: self.by.clone(),
            state: DeploymentState::Cancelled,
            since_ms: self.now.0,
            detail: String::new(),
            reservations: None,
        }
    }

    fn digest_of(&self, profile: &str) -> String {
        short_hash(self.data.profile_text(profile).unwrap_or_default().as_bytes())
    }
}

fn register_server(me: MemberId, addresses: &[SocketAddr]) -> Result<PlannedWrite, Refusal> {
    if addresses.len() > ADDRESSES_MAX {
        let message = format!("a boot service may have at most {ADDRESSES_MAX} addresses");
        return Err(Refusal::new(ErrorCode::BadData, message, "list fewer networks in `boot`"));
    }
    let text = addresses.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(" ");
    let message = format!("the boot service listens on {text}");
    Ok(plan(vec![Put::setting(format!("{BOOT_SERVER_PREFIX}{me}"), Some(text))], message))
}

/// Validates a profile and returns its JSON.
fn stored_form(profile: &OsProfile) -> Result<String, String> {
    let names = [&profile.name].into_iter().chain(profile.files.keys()).chain(profile.templates.keys());
    for name in names {
        if name.len() > NAME_BYTES_MAX || NodeName::new(name).is_err() {
            return Err(format!("invalid name {name:?}: use up to {NAME_BYTES_MAX} letters, digits, dots and dashes"));
        }
    }
    if !profile.templates.contains_key(BOOT_SCRIPT) {
        return Err(format!("the profile has no {BOOT_SCRIPT}"));
    }
    if let Some((name, _)) = profile.files.iter().find(|(_, file)| !is_sha256(&file.sha256)) {
        return Err(format!("the hash of {name} is not 64 lowercase hexadecimal digits"));
    }
    let text = serde_json::to_string(profile).map_err(|error| error.to_string())?;
    if text.len() > PROFILE_BYTES_MAX {
        return Err(format!("the templates exceed {} KiB; list large files under [files]", PROFILE_BYTES_MAX >> 10));
    }
    Ok(text)
}

/// Returns the type and the key of a line such as `ssh-ed25519 AAAA... root@n1`.
fn host_key(line: &str) -> Option<String> {
    let mut words = line.split_whitespace();
    let key = format!("{} {}", words.next()?, words.next()?);
    let is_plain = key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b" +/=-".contains(&byte));
    let is_key = key.starts_with("ssh-") || key.starts_with("ecdsa-");
    (is_key && is_plain && key.len() <= HOST_KEY_BYTES_MAX).then_some(key)
}

/// Makes a text from a node safe to print.
fn one_line(text: &str) -> String {
    text.trim()
        .chars()
        .take(NOTE_CHARS_MAX)
        .map(|c| if c.is_ascii_graphic() || c.is_alphanumeric() { c } else { ' ' })
        .collect()
}

pub(crate) fn invalid_ticket(node: &NodeName) -> Refusal {
    let message = format!("the ticket does not belong to a running installation of {node}");
    Refusal::new(ErrorCode::ProofFailed, message, format!("collective deploy {node}"))
}

fn select<'a>(nodes: impl IntoIterator<Item = &'a NodeName>, is_meant: impl Fn(&NodeName) -> bool) -> Vec<NodeName> {
    nodes.into_iter().filter(|node| is_meant(node)).cloned().collect()
}

fn plan(puts: Vec<Put>, message: String) -> PlannedWrite {
    PlannedWrite { puts, message, ..PlannedWrite::default() }
}

fn put_json(node: &NodeName, attribute: &str, record: &impl Serialize) -> Put {
    put(node, attribute, serde_json::to_string(record).ok().as_deref())
}
