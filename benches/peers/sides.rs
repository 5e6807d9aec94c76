//! The common interface through which the benchmark drives Collective and etcd.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use collective_api::call::{self, Call};
use collective_api::{Endpoint, Right};
use collective_api::{Request, Response, Target, Wait};
use collective_client::Client;
use collective_client::remote::Remote;
use collective_client::tls::Trust;
use futures_util::future::try_join_all;

use crate::etcd::{self, Etcd};
use crate::fleet::{self, Daemon, Fleet};
use crate::{CLIENTS, PATIENCE};

/// Three running members that hold a value for each node.
pub(crate) trait Side {
    type Connection: Connection;

    /// Opens a connection to a member.
    async fn connect(&self, member: usize) -> anyhow::Result<Self::Connection>;

    /// Writes one value for all nodes, the quickest way there is.
    async fn write_all(&mut self, nodes: usize, value: &str) -> anyhow::Result<()>;

    /// Returns the member that leads.
    async fn leader(&mut self) -> anyhow::Result<usize>;

    /// Returns the process of a member.
    fn process(&self, member: usize) -> u32;

    fn kill(&mut self, member: usize);

    /// Starts a member again. Returns once it answers.
    async fn restart(&mut self, member: usize) -> anyhow::Result<()>;
}

/// A connection to a member. Writes are acknowledged by a majority, and reads return what the member has.
pub(crate) trait Connection {
    async fn put(&mut self, node: usize, value: &str) -> anyhow::Result<()>;

    /// Writes a value if the node has the expected one. It is an error if it has not.
    async fn compare_and_set(&mut self, node: usize, expected: &str, value: &str) -> anyhow::Result<()>;

    async fn get(&mut self, node: usize) -> anyhow::Result<Option<String>>;
}

/// Members of a collective.
pub(crate) struct Collective {
    fleet: Fleet,
    /// The HTTPS API of each member; empty without TLS.
    endpoints: Vec<Endpoint>,
    remotes: Vec<Remote>,
}

impl Collective {
    pub(crate) async fn start(program: PathBuf, nodes: usize) -> anyhow::Result<Self> {
        let mut fleet = Fleet::start_with(3, program).await?;
        let define = Request::DefineNodes { nodes: format!("n[1-{nodes}]"), assignments: Vec::new() };
        fleet.members[0].ask(&define).await?;
        while fleet.members[0].managed().await? < nodes {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        fleet.converged().await?;
        let mut side = Self { fleet, endpoints: Vec::new(), remotes: Vec::new() };
        if fleet::uses_tls() {
            for member in &mut side.fleet.members {
                side.endpoints.push(call::Endpoint::parse(member.ask(&Request::Endpoint).await?)?);
            }
            side.remotes = side.remotes_for("bench", None).await?;
        }
        Ok(side)
    }

    /// Creates a token that may edit some nodes or all, and returns the HTTPS API of each member with it.
    pub(crate) async fn remotes_for(&self, name: &str, nodes: Option<&str>) -> anyhow::Result<Vec<Remote>> {
        let nodes = nodes.map(str::to_owned);
        let create = Request::CreateToken(call::CreateToken {
            name: name.into(),
            rights: vec![Right::Edit],
            nodes,
            ttl_ms: 86_400_000,
        });
        let token = call::CreateToken::parse(self.administer(&create).await?)?.token;
        let mut remotes = Vec::new();
        for endpoint in &self.endpoints {
            let host = endpoint.address.parse().map_err(anyhow::Error::msg)?;
            let trust = Trust { fingerprints: vec![endpoint.fingerprint.clone()], ca_file: None };
            remotes.push(Remote::new(vec![host], Some(token.clone()), trust));
        }
        Ok(remotes)
    }

    /// Stops the members, and returns their logs.
    pub(crate) async fn stop(mut self) -> anyhow::Result<Vec<String>> {
        try_join_all(self.fleet.members.iter_mut().map(Daemon::stop)).await?;
        Ok(self.fleet.members.iter().map(Daemon::log).collect())
    }

    /// Sends a request as an administrator.
    pub(crate) async fn administer(&self, request: &Request) -> anyhow::Result<Response> {
        fleet::ask(&mut fleet::connect(&self.fleet.members[0].socket()).await?, request).await
    }
}

fn set(nodes: String, value: &str) -> Request {
    Request::SetAttributes(call::SetAttributes {
        target: Target::Nodes(nodes),
        assignments: vec![format!("custom.bench={value}")],
        clear: Vec::new(),
        wait: Wait::Majority,
        dry_run: false,
        yes: true,
    })
}

impl Side for Collective {
    type Connection = Client;

    async fn connect(&self, member: usize) -> anyhow::Result<Client> {
        match self.remotes.get(member) {
            Some(remote) => Ok(Client::connect_remote(remote).await?),
            None => fleet::connect(&self.fleet.members[member].socket()).await,
        }
    }

    async fn write_all(&mut self, nodes: usize, value: &str) -> anyhow::Result<()> {
        self.fleet.members[0].ask(&set(format!("n[1-{nodes}]"), value)).await.map(drop)
    }

    async fn leader(&mut self) -> anyhow::Result<usize> {
        let Response::Show(show) = self.fleet.members[0].ask(&Request::Show).await? else { anyhow::bail!("no answer") };
        let is_leader = |member: &Daemon| Some(&member.name) == show.leader.as_ref();
        self.fleet.members.iter().position(is_leader).context("no leader")
    }

    fn process(&self, member: usize) -> u32 {
        self.fleet.members[member].process()
    }

    fn kill(&mut self, member: usize) {
        self.fleet.members[member].kill();
    }

    async fn restart(&mut self, member: usize) -> anyhow::Result<()> {
        self.fleet.members[member].restart().await
    }
}

impl Connection for Client {
    async fn put(&mut self, node: usize, value: &str) -> anyhow::Result<()> {
        fleet::ask(self, &set(format!("n{node}"), value)).await.map(drop)
    }

    async fn compare_and_set(&mut self, node: usize, expected: &str, value: &str) -> anyhow::Result<()> {
        let request = Request::SetAttributesIf(call::SetAttributesIf {
            conditions: vec![format!("custom.bench={expected}")],
            target: Target::Nodes(format!("n{node}")),
            assignments: vec![format!("custom.bench={value}")],
            clear: Vec::new(),
            wait: Wait::Majority,
            dry_run: false,
            yes: true,
        });
        fleet::ask(self, &request).await.map(drop)
    }

    async fn get(&mut self, node: usize) -> anyhow::Result<Option<String>> {
        fleet::value(self, &format!("n{node}"), "custom.bench").await
    }
}

impl Side for Etcd {
    type Connection = etcd::Client;

    async fn connect(&self, member: usize) -> anyhow::Result<etcd::Client> {
        etcd::Client::connect(member).await
    }

    async fn write_all(&mut self, nodes: usize, value: &str) -> anyhow::Result<()> {
        let client = etcd::Client::connect(self.leader().await?).await?;
        let write = async |number: usize| {
            let mut client = client.clone();
            for node in (number + 1..=nodes).step_by(CLIENTS) {
                client.put(node, value).await?;
            }
            anyhow::Ok(())
        };
        tokio::time::timeout(PATIENCE, try_join_all((0..CLIENTS).map(write))).await?.map(drop)
    }

    async fn leader(&mut self) -> anyhow::Result<usize> {
        Self::leader(self).await
    }

    fn process(&self, member: usize) -> u32 {
        Self::process(self, member)
    }

    fn kill(&mut self, member: usize) {
        Self::kill(self, member);
    }

    async fn restart(&mut self, member: usize) -> anyhow::Result<()> {
        Self::restart(self, member).await
    }
}

impl Connection for etcd::Client {
    async fn put(&mut self, node: usize, value: &str) -> anyhow::Result<()> {
        self.write(&format!("n{node}"), value).await
    }

    async fn compare_and_set(&mut self, node: usize, expected: &str, value: &str) -> anyhow::Result<()> {
        self.write_if(&format!("n{node}"), expected, value).await
    }

    async fn get(&mut self, node: usize) -> anyhow::Result<Option<String>> {
        self.read(&format!("n{node}")).await
    }
}
