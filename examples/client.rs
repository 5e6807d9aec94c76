//! Defines three nodes through a running daemon, and reads their BMC addresses back.
//!
//! ```sh
//! cargo run --example client -- PATH/admin.sock
//! ```
//! The nodes stay defined. Before another run, remove them with `collective node remove 'example[1-3]'`. The attribute
//! `bmc` is an alias, so the response names it `hardwaremanagement.manager`.
//!
//! A program like this needs no other crate of Collective than `collective-client`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use collective_client::Client;
use collective_client::api::{Request, Response, Target};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let socket = PathBuf::from(std::env::args_os().nth(1).context("usage: client SOCKET")?);
    let mut client = Client::connect(&socket).await?;

    // The response arrives once a majority of the voters has stored the nodes.
    let nodes = "example[1-3]".to_owned();
    let assignments = vec!["bmc=127.0.9.{n1}".to_owned()];
    send(&mut client, Request::DefineNodes { nodes: nodes.clone(), assignments }).await?;

    let read =
        Request::Attributes { target: Target::Nodes(nodes), names: vec!["bmc".to_owned()], blame: false, stale: false };
    let Response::Attributes(found) = send(&mut client, read).await? else { bail!("unexpected response") };
    for entry in found.nodes {
        for (name, attribute) in entry.attributes {
            println!("{}: {name}={}", entry.node, attribute.value.unwrap_or_default());
        }
    }
    Ok(())
}

/// Sends a request, and turns a refusal into an error.
async fn send(client: &mut Client, request: Request) -> Result<Response> {
    match client.request(&request, Duration::from_secs(10)).await? {
        Response::Error(refused) => bail!("{}", refused.error.message),
        response => Ok(response),
    }
}
