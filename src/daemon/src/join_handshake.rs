//! The network I/O of the join handshake, for both the joining server and the admitting member. The core decides who is
//! admitted.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use collective_api::{ErrorCode, Refusal};
use collective_core::core::JoinPermit;
use collective_core::event::{Event, JoinId};
use collective_net::{CloseCode, Identity, JoinClient, JoinError, JoinStream, Net};
use collective_protocols::facts::{PORT, PeerRecord, host_port};
use collective_protocols::invite::{JoinAnswer, JoinHello, JoinProof, Transcript, prove};
use collective_protocols::message::{WIRE_MAX, WIRE_MIN};
use collective_protocols::restore_proof::RestoreProbe;
use collective_types::identity::{ClusterId, Fingerprint, MemberId};
use collective_types::invite_token::InviteToken;
use collective_types::name::MemberName;
use collective_types::roster::{Role, Roster};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::event_loop::LoopEvent;

/// How long admission may take, without what follows. Servers that join at the same time are admitted in turn.
pub(super) const ENROL_WITHIN: Duration = Duration::from_secs(25);
/// The first and the longest pause before asking a member again.
const AGAIN_FIRST: Duration = Duration::from_millis(200);
const AGAIN_MAX: Duration = Duration::from_secs(2);
/// How long a member may take for its first answer.
const CHALLENGE_PATIENCE: Duration = Duration::from_secs(5);
/// How long the members may take to decide the epoch that admits this one.
const DECISION_PATIENCE: Duration = Duration::from_secs(20);

/// Serves the join stream of an unknown peer.
pub(super) async fn serve(mut stream: JoinStream, id: JoinId, to_loop: mpsc::UnboundedSender<LoopEvent>) {
    let from = stream.address();
    match run_handshake(&mut stream, id, &to_loop).await {
        Ok(Some((name, message))) => tracing::warn!(%name, %from, "rejected a join request: {message}"),
        Ok(None) => {}
        Err(error) => tracing::info!(%from, %error, "a join request failed"),
    }
    stream.finish().await;
}

/// Returns the name of a refused server, and why it was refused.
async fn run_handshake(
    stream: &mut JoinStream,
    id: JoinId,
    to_loop: &mpsc::UnboundedSender<LoopEvent>,
) -> Result<Option<(MemberName, String)>, JoinError> {
    let frame = stream.recv().await?;
    if frame.starts_with(RestoreProbe::LABEL.as_bytes()) {
        let _ = to_loop.send(LoopEvent::RestoreProof { frame, exporter: stream.exporter(), from: stream.address() });
        return Ok(None);
    }
    let Ok(hello) = minicbor::decode::<JoinHello>(&frame) else { return Ok(None) };
    let name = hello.name.clone();
    let answer = ask(id, Event::JoinHello { id, hello }, to_loop).await;
    let Some(answer) = answer else { return Ok(None) };
    stream.send(&encode(&answer)).await?;
    if let JoinAnswer::Refused { message, .. } = answer {
        return Ok(Some((name, message)));
    }
    let Ok(proof) = minicbor::decode::<JoinProof>(&stream.recv().await?) else { return Ok(None) };
    stream.allow_decision();
    let event =
        Event::JoinProof { id, proof, peer: stream.peer(), exporter: stream.exporter(), address: stream.address() };
    let Some(answer) = ask(id, event, to_loop).await else { return Ok(None) };
    stream.send(&encode(&answer)).await?;
    match answer {
        JoinAnswer::Refused { message, .. } => Ok(Some((name, message))),
        _ => Ok(None),
    }
}

/// Passes an event to the loop and waits for the core's response; returns `None` if the daemon is stopping.
async fn ask(id: JoinId, event: Event, to_loop: &mpsc::UnboundedSender<LoopEvent>) -> Option<JoinAnswer> {
    let (reply, answer) = oneshot::channel();
    to_loop.send(LoopEvent::JoinOpen(id, reply)).ok()?;
    to_loop.send(LoopEvent::Happened(event)).ok()?;
    answer.await.ok()
}

fn encode(answer: &JoinAnswer) -> Vec<u8> {
    minicbor::to_vec(answer).unwrap_or_default() // Encoding into a Vec cannot fail.
}

/// A checked request to join.
#[derive(Debug)]
pub(super) struct JoinPlan {
    token: InviteToken,
    /// This member's own name, which it keeps if the invitation is for several servers.
    own: MemberName,
    /// Where a member may be reached.
    places: Vec<String>,
    /// Whether these are the addresses in the token, not a server that an administrator named.
    are_of_token: bool,
    addresses: Vec<SocketAddr>,
}

/// The data that this member received when it was admitted.
#[derive(Debug)]
pub(super) struct Enrolled {
    pub(super) identity: Identity,
    pub(super) me: MemberId,
    pub(super) roster: Roster,
    pub(super) peers: BTreeMap<MemberId, PeerRecord>,
}

/// A connection to a member that has shown that it knows the invitation.
struct Challenged {
    client: JoinClient,
    cluster: ClusterId,
    role: Role,
}

/// Parses a token. Only the clock of the contacted member decides whether the invitation is still valid.
///
/// # Errors
/// When the text is not a whole token.
pub(super) fn parse_token(text: &str) -> Result<InviteToken, Refusal> {
    let hint = "create a new token on an existing member: collective invite NAME";
    InviteToken::parse(text).map_err(|error| Refusal::new(ErrorCode::BadData, error.to_string(), hint).for_other_host())
}

impl JoinPlan {
    /// Plans a join through `server`, or through the addresses in the token. `own` and `addresses` describe this
    /// server.
    ///
    /// # Errors
    /// When there is no valid address to contact.
    pub(super) fn new(
        token: InviteToken,
        server: Option<String>,
        own: Option<MemberName>,
        addresses: Vec<SocketAddr>,
    ) -> Result<Self, Refusal> {
        let are_of_token = server.is_none();
        let places = match server {
            Some(server) => {
                // Members mostly listen on the same port, under whatever name they are reached.
                let port = token.addresses.first().map_or(PORT, SocketAddr::port);
                let place = host_port(&server, port).ok_or_else(|| {
                    let message = format!("{server:?} is not a valid address or host name");
                    Refusal::new(ErrorCode::Usage, message, "usage: collective join HOST[:PORT] -i TOKEN")
                })?;
                vec![place]
            }
            None => token.addresses.iter().map(ToString::to_string).collect(),
        };
        if places.is_empty() {
            let message = "the token contains no address of the inviting member";
            return Err(Refusal::new(ErrorCode::Usage, message, "specify one: collective join MEMBER -i TOKEN"));
        }
        let own = own.unwrap_or_else(|| token.name.clone());
        Ok(Self { token, own, places, are_of_token, addresses })
    }

    pub(super) const fn token(&self) -> &InviteToken {
        &self.token
    }

    /// Returns the refusal for a failed connection. If a port was given that the token lacks, that is the likely cause.
    fn explain(&self, error: &JoinError, places: &[String]) -> Refusal {
        let mut refusal = refuse(error, places);
        let has_port_of =
            |address: &SocketAddr| self.places.iter().any(|place| place.ends_with(&format!(":{}", address.port())));
        if let (JoinError::Unreachable(_), Some(inviter)) = (error, self.token.addresses.first())
            && !self.token.addresses.iter().any(has_port_of)
        {
            refusal.hint = format!(
                "check the port: the inviting member uses UDP port {}; to use the address in the token: \
                 collective join -i TOKEN",
                inviter.port()
            );
        }
        refusal
    }

    /// Asks a member for admission with that key, and retries while it is busy.
    ///
    /// # Errors
    /// A refusal that says what to do. Nothing was changed here, and only an indeterminate refusal may mean a change on
    /// the other side.
    pub(super) async fn carry_out(
        self,
        net: &Net,
        identity: Identity,
        permit: &JoinPermit,
        until: Instant,
    ) -> Result<Enrolled, Refusal> {
        let late = || Refusal::new(ErrorCode::TimedOut, "joining timed out", "try again with the same token");
        tokio::time::timeout_at(until, self.insist(net, identity, permit, until)).await.unwrap_or_else(|_| Err(late()))
    }

    async fn insist(
        self,
        net: &Net,
        identity: Identity,
        permit: &JoinPermit,
        until: Instant,
    ) -> Result<Enrolled, Refusal> {
        let mut pause = AGAIN_FIRST;
        // The key determines the pause, so that waiting servers do not all retry at the same time.
        let share = f64::from(identity.fingerprint().0[0]) / f64::from(u8::MAX);
        loop {
            let refusal = match self.request_enrolment(net, &identity, permit).await {
                Ok(enrolled) => return Ok(enrolled),
                Err(refusal) => refusal,
            };
            // The same key and token are admitted only once, so it is safe to ask again.
            let next = Instant::now() + pause.mul_f64(0.5 + share / 2.0);
            if !may_pass(&refusal) || next >= until {
                return Err(refusal);
            }
            tracing::debug!("not admitted yet: {}", refusal.message);
            tokio::time::sleep_until(next).await;
            pause = (pause * 2).min(AGAIN_MAX);
        }
    }

    /// Finds a member that knows the invitation. Among the addresses in the token, the inviter is preferred, because it
    /// is sure to know it.
    async fn find_member(&self, net: &Net, identity: &Identity) -> Result<Challenged, Refusal> {
        if self.are_of_token {
            match net.join(&self.places, Some(self.token.inviter), identity).await {
                Ok(client) => return self.greet(client).await,
                Err(JoinError::OtherKey(_)) => {}
                Err(error) => return Err(self.explain(&error, &self.places)),
            }
        }

        // An address may lead to a reinstalled server, or to this one, so a refusal ends only the attempt there.
        let mut places = self.places.clone();
        let mut failure = None;
        loop {
            let client = match net.join(&places, None, identity).await {
                Ok(client) => client,
                Err(error) => return Err(combine(failure, self.explain(&error, &places))),
            };
            places = client.alternatives().iter().map(ToString::to_string).collect();
            match self.greet(client).await {
                Ok(challenged) => return Ok(challenged),
                Err(refusal) if places.is_empty() => return Err(combine(failure, refusal)),
                Err(refusal) => failure = Some(combine(failure, refusal)),
            }
        }
    }

    /// Names the invitation to a server, which must show that it knows it. This changes nothing on either side.
    async fn greet(&self, mut client: JoinClient) -> Result<Challenged, Refusal> {
        let address = client.address();
        let refused = |error: JoinError| refuse(&error, &[address.to_string()]);
        let invited = Some(self.token.name.clone());
        let hello =
            JoinHello { wire_min: WIRE_MIN, wire_max: WIRE_MAX, id: self.token.id, name: self.own.clone(), invited };
        client.send(&minicbor::to_vec(&hello).unwrap_or_default()).await.map_err(refused)?;

        match read(&client.recv(CHALLENGE_PATIENCE).await.map_err(refused)?)? {
            JoinAnswer::Challenge { cluster, role, voucher, .. }
                if self.token.trusts(cluster, client.server(), voucher) =>
            {
                Ok(Challenged { client, cluster, role })
            }
            JoinAnswer::Challenge { .. } => Err(not_trusted(address)),
            JoinAnswer::Refused { code, message } => Err(join_refusal(code, message)),
            JoinAnswer::Welcome { .. } => Err(nonsense()),
        }
    }

    async fn request_enrolment(
        &self,
        net: &Net,
        identity: &Identity,
        permit: &JoinPermit,
    ) -> Result<Enrolled, Refusal> {
        let Challenged { mut client, cluster, role } = self.find_member(net, identity).await?;
        permit.check(cluster)?;

        let refused = |error: JoinError| self.explain(&error, &self.places);
        let transcript = Transcript {
            cluster,
            invite: self.token.id,
            name: self.own.clone(),
            role,
            exporter: client.exporter(),
            server: client.server(),
            joiner: identity.fingerprint(),
        };
        let proof = JoinProof {
            proof: prove(&self.token.seed, &transcript),
            addresses: self.addresses.clone(),
            software: env!("CARGO_PKG_VERSION").to_owned(),
        };
        client.send(&minicbor::to_vec(&proof).unwrap_or_default()).await.map_err(refused)?;
        match read(&client.recv(DECISION_PATIENCE).await.map_err(refused)?)? {
            JoinAnswer::Welcome { roster, member, addresses } => {
                let known =
                    roster.member(member).is_some_and(|entry| entry.fingerprints.contains(&identity.fingerprint()));
                if !known || roster.cluster != cluster || roster.check().is_err() {
                    return Err(nonsense());
                }
                let peers = self.peers(&roster, client.server(), &addresses);
                Ok(Enrolled { identity: identity.clone(), me: member, roster, peers })
            }
            JoinAnswer::Refused { code, message } => Err(join_refusal(code, message)),
            JoinAnswer::Challenge { .. } => Err(nonsense()),
        }
    }

    /// Returns the known addresses of the members. For the contacted one, this includes the host name that was typed.
    fn peers(
        &self,
        roster: &Roster,
        server: Fingerprint,
        known: &[(MemberId, Vec<SocketAddr>)],
    ) -> BTreeMap<MemberId, PeerRecord> {
        let record = |addresses: &[SocketAddr]| PeerRecord {
            addresses: addresses.iter().map(ToString::to_string).collect(),
            ..PeerRecord::default()
        };
        let mut peers: BTreeMap<_, _> = known.iter().map(|(id, addresses)| (*id, record(addresses))).collect();
        if let Some(asked) = roster.by_fingerprint(server) {
            let names = self.places.iter().filter(|place| place.parse::<SocketAddr>().is_err());
            peers.entry(asked.id).or_default().given = names.cloned().collect();
        }
        peers
    }
}

/// Returns whether a later attempt may succeed without anybody's help.
fn may_pass(refusal: &Refusal) -> bool {
    matches!(refusal.code, ErrorCode::TryAgain | ErrorCode::TimedOut | ErrorCode::Indeterminate)
}

/// Combines the failures at several addresses. The one that says most about the invitation provides the code and hint.
fn combine(earlier: Option<Refusal>, later: Refusal) -> Refusal {
    let Some(earlier) = earlier else { return later };
    let weight = |refusal: &Refusal| match refusal.code {
        _ if may_pass(refusal) => 3,
        // No server has answered.
        ErrorCode::Failure => 0,
        // Any server of another collective says this.
        ErrorCode::ProofFailed => 1,
        _ => 2,
    };
    let (mut main, other) = if weight(&later) > weight(&earlier) { (later, earlier) } else { (earlier, later) };
    if !main.message.contains(&other.message) {
        main.message = format!("{}; {}", main.message, other.message);
    }
    main
}

fn read(frame: &[u8]) -> Result<JoinAnswer, Refusal> {
    minicbor::decode(frame).map_err(|_| nonsense())
}

/// Returns the refusal for a server that is not the inviter and has not shown that it knows the invitation.
fn not_trusted(address: SocketAddr) -> Refusal {
    let message = format!(
        "the server at {address} does not know this invitation: it is not in the collective that created it, or the \
         invitation was revoked or is from an older release"
    );
    let hint = "join through the member that created the token, or create a token on the other one: collective invite \
         NAME";
    Refusal::new(ErrorCode::ProofFailed, message, hint).for_other_host()
}

fn nonsense() -> Refusal {
    let message = "the member sent a response that this release does not understand";
    Refusal::new(ErrorCode::VersionMismatch, message, "upgrade both to the same release")
}

/// Translates the refusal of a member: adds a hint to the codes that this version knows.
fn join_refusal(code: u8, message: String) -> Refusal {
    let (code, hint) = match code {
        75 => (ErrorCode::TryAgain, "try again shortly with the same token"),
        76 => (ErrorCode::VersionMismatch, "compare collective --version on both hosts"),
        104 => (ErrorCode::ProofFailed, "create a new token on an existing member: collective invite NAME"),
        106 => (ErrorCode::NoQuorum, "check `collective status` on that member, or join through another one"),
        108 => (ErrorCode::Exists, "list the names in use on an existing member: collective members"),
        109 => (ErrorCode::Indeterminate, "try again with the same token"),
        110 => (ErrorCode::InviteSpent, "create a new token on an existing member: collective invite NAME"),
        _ => (ErrorCode::Failure, "see the log on that member: journalctl -u collectived"),
    };
    Refusal::new(code, message, hint).for_other_host()
}

fn refuse(error: &JoinError, places: &[String]) -> Refusal {
    let (code, hint) = match error {
        JoinError::NoAddress(_) => {
            (ErrorCode::Failure, "check the host name, or omit it to use the address in the token")
        }
        JoinError::Unreachable(_) => (
            ErrorCode::Failure,
            "check that its daemon is running and that firewalls allow UDP, or join through another member: \
             collective join MEMBER -i TOKEN",
        ),
        JoinError::Timeout => (ErrorCode::TimedOut, "try again with the same token"),
        JoinError::Closed { code: Some(code), .. } if *code == CloseCode::Busy as u64 => {
            (ErrorCode::TryAgain, "try again shortly with the same token")
        }
        JoinError::Closed { code: Some(code), .. } if *code == CloseCode::Timeout as u64 => {
            (ErrorCode::TimedOut, "try again with the same token")
        }
        _ => (ErrorCode::Failure, "see the log on that member: journalctl -u collectived"),
    };
    let message = match error {
        JoinError::NoAddress(why) => why.clone(),
        JoinError::Unreachable(why) => format!("cannot reach {}: {why}", places.join(", ")),
        other => format!("cannot join through {}: {other}", places.join(", ")),
    };
    Refusal::new(code, message, hint)
}
