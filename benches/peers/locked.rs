//! The rates of commands that take a write lock, with many clients on different nodes.

use std::time::{Duration, Instant};

use collective_api::{Request, Target, Wait, call};
use collective_client::Client;
use collective_client::remote::Remote;
use futures_util::future::try_join_all;

use crate::sides::{Collective, Connection as _, Side};
use crate::{CLIENTS, fleet};

/// How long each kind of command is sent.
const LASTING: Duration = Duration::from_secs(2);
/// With more nodes, the definitions would reach the limit of the database.
const DEFINE_UP_TO: usize = 80_000;
/// A prime number, so that a node gets another group each time.
const GROUPS: usize = 7;
/// The members through which the clients send, and their description.
const ROUTES: [(&[usize], &str); 2] = [(&[0], "one member"), (&[0, 1, 2], "three members")];

/// A kind of command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Plain,
    Reserve,
    SetMac,
    /// Each command moves a node to another group.
    JoinGroup,
    /// A write with a token for the nodes of one group. Tokens need TLS.
    RackToken,
    /// This comes last, because it adds nodes.
    Define,
}

/// Returns the rate of conditional writes through one member, or through several.
pub(crate) async fn compare_and_set_rate(side: &impl Side, members: &[usize], mark: &str) -> anyhow::Result<f64> {
    let connect = async |number: usize| {
        let mut client = side.connect(members[number % members.len()]).await?;
        client.put(number + 1, &format!("{mark}-0")).await?;
        anyhow::Ok(client)
    };
    let clients = try_join_all((0..CLIENTS).map(connect)).await?;
    let start = Instant::now();
    let sending = clients.into_iter().enumerate().map(async |(number, mut client)| {
        let mut done = 0;
        while start.elapsed() < LASTING {
            client.compare_and_set(number + 1, &format!("{mark}-{done}"), &format!("{mark}-{}", done + 1)).await?;
            done += 1;
        }
        anyhow::Ok(f64::from(done))
    });
    Ok(try_join_all(sending).await?.iter().sum::<f64>() / start.elapsed().as_secs_f64())
}

/// Prints the rate of each kind of command, and its ratio to that of plain writes.
pub(crate) async fn print_rates(side: &Collective, nodes: usize) -> anyhow::Result<()> {
    let mut kinds = vec![Kind::Plain, Kind::Reserve, Kind::SetMac, Kind::JoinGroup, Kind::Define];
    side.administer(&Request::DefineGroups(call::DefineGroups {
        groups: format!("g[0-{GROUPS}]"),
        assignments: Vec::new(),
    }))
    .await?;
    let mut rack = Vec::new();
    if fleet::uses_tls() {
        rack = rack_remotes(side).await?;
        // A token that may only edit cannot reserve.
        kinds[1] = Kind::RackToken;
    }
    if nodes > DEFINE_UP_TO {
        kinds.retain(|kind| *kind != Kind::Define);
    }
    println!("\nCommands a second with {CLIENTS} under way, and their ratio to plain writes (target: 0.5)");
    let mut plain = [0.0; ROUTES.len()];
    for kind in kinds {
        for (round, (members, through)) in ROUTES.into_iter().enumerate() {
            let connect = async |number: usize| match (kind, members[number % members.len()]) {
                (Kind::RackToken, member) => Ok(Client::connect_remote(&rack[member]).await?),
                (_, member) => side.connect(member).await,
            };
            let rate = rate(try_join_all((0..CLIENTS).map(connect)).await?, kind, nodes, round).await?;
            if kind == Kind::Plain {
                plain[round] = rate;
            }
            println!("{:<64} {rate:>12.0} {:>20.2}", format!("{kind:?}, through {through}"), rate / plain[round]);
        }
    }
    Ok(())
}

/// Puts one node for each client into a group, and returns each member's HTTPS API with a token for that group.
async fn rack_remotes(side: &Collective) -> anyhow::Result<Vec<Remote>> {
    let assignments = vec![format!("nodes=n[1-{CLIENTS}]")];
    side.administer(&Request::DefineGroups(call::DefineGroups { groups: "rack".into(), assignments })).await?;
    side.remotes_for("rack", Some("rack")).await
}

async fn rate(clients: Vec<Client>, kind: Kind, nodes: usize, round: usize) -> anyhow::Result<f64> {
    let start = Instant::now();
    let sending = clients.into_iter().enumerate().map(async |(number, mut client)| {
        let mut done = 0;
        while start.elapsed() < LASTING {
            let serial = number + done * CLIENTS;
            let node = if kind == Kind::RackToken { number } else { serial % nodes };
            fleet::ask(&mut client, &request(kind, format!("n{}", node + 1), round << 24 | serial)).await?;
            done += 1;
        }
        anyhow::Ok(done)
    });
    Ok(try_join_all(sending).await?.iter().sum::<usize>() as f64 / start.elapsed().as_secs_f64())
}

/// Returns a command that differs from all with another serial number.
fn request(kind: Kind, node: String, serial: usize) -> Request {
    let assignment = match kind {
        Kind::Define => return Request::DefineNodes { nodes: format!("new{serial}"), assignments: Vec::new() },
        Kind::Reserve => {
            return Request::Reserve(call::Reserve { nodes: node, for_ms: 1_000, reason: format!("test {serial}") });
        }
        Kind::SetMac => format!("net.hwaddr=5254{serial:08x}"),
        Kind::JoinGroup => format!("groups=g{}", serial % GROUPS),
        Kind::Plain | Kind::RackToken => format!("custom.rate={kind:?}{serial}"),
    };
    Request::SetAttributes(call::SetAttributes {
        target: Target::Nodes(node),
        assignments: vec![assignment],
        clear: Vec::new(),
        wait: Wait::Majority,
        dry_run: false,
        yes: true,
    })
}
