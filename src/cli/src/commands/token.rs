//! `collective token`: creates, lists and revokes API tokens, and shows where clients can use them.

use std::time::Duration;

use clap::Subcommand;
use collective_api::{Endpoint, ErrorCode, Note, Request, Response, Right, call};
use collective_types::time::millis;

use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::destination::ClientConfig;
use crate::format::age;
use crate::membership::live_members;
use crate::options::duration;
use crate::render::Form;
use crate::timeouts::WRITE_TIMEOUT;

#[derive(Debug, Subcommand)]
pub(crate) enum TokenAction {
    /// Create a token and print it; it cannot be shown again
    #[command(arg = crate::options::yes_flag())]
    Create {
        /// Its name, which the audit log shows as token/NAME
        name: String,
        /// Its rights, at most your own (see `collective help rights`); without any, it can only read
        #[arg(value_name = "RIGHT", value_delimiter = ',')]
        rights: Vec<Right>,
        /// Limit the rights to this noderange
        #[arg(long, value_name = "NODERANGE")]
        nodes: Option<String>,
        /// How long it is valid, at most 5y
        #[arg(long, value_name = "TIME", value_parser = duration, default_value = "90d")]
        expires: Duration,
    },
    /// List the tokens with their owners and rights
    List,
    /// Revoke a token on all members
    Revoke {
        /// Its name
        name: String,
    },
    /// Print the HTTPS addresses and certificate fingerprints of the members, as a client.toml
    Hosts {
        /// Print their certificates instead, for curl --cacert
        #[arg(long)]
        pem: bool,
        /// Omit the fingerprints, for clients that trust the certificate authority
        #[arg(long, conflicts_with = "pem")]
        no_fingerprints: bool,
    },
}

/// Runs a subcommand.
pub(crate) fn run(cx: &mut Context<'_, '_>, action: TokenAction) -> Result<u8, Failure> {
    match action {
        TokenAction::Create { name, rights, nodes, expires } => {
            let ttl_ms = millis(expires);
            let ability = if rights.is_empty() { "can only read, " } else { "" };
            let created = cx.call(call::CreateToken { name, rights, nodes, ttl_ms }, WRITE_TIMEOUT)?;
            cx.print_document(&created, &format!("{}\n", created.token.0))?;
            cx.note(format!(
                "the token {ability}expires in {} and cannot be shown again; to list the API endpoints: \
                 collective token hosts",
                age(ttl_ms)
            ))?;
            Ok(0)
        }
        TokenAction::List => {
            let found = cx.call(call::Tokens, ANSWER_TIMEOUT)?;
            cx.print(&Response::Tokens(found), Form::Plain)?;
            Ok(0)
        }
        TokenAction::Revoke { name } => cx.change(&Request::RevokeToken(call::RevokeToken { name }), WRITE_TIMEOUT),
        TokenAction::Hosts { pem, no_fingerprints } => hosts(cx, pem, !no_fingerprints),
    }
}

fn hosts(cx: &mut Context<'_, '_>, as_pem: bool, has_fingerprints: bool) -> Result<u8, Failure> {
    let mut endpoints: Vec<Endpoint> = Vec::new();
    let mut has_bad_certificate = false;
    for member in live_members(cx)?.into_iter().flatten() {
        match cx.call(call::At { member: member.clone(), call: call::Endpoint }, ANSWER_TIMEOUT) {
            Ok(endpoint) => endpoints.push(endpoint),
            Err(Failure::Refused(refusal)) => {
                has_bad_certificate |= refusal.code == ErrorCode::Configuration;
                cx.note(format!("{member} is not listed: {}", refusal.message))?;
            }
            Err(failure) => return Err(failure),
        }
    }
    if endpoints.is_empty() && has_bad_certificate {
        let hint = "repair the files that `collective check` names";
        return Err(refuse(ErrorCode::NotFound, "no live member can load its HTTPS certificate", hint));
    }
    if endpoints.is_empty() {
        let hint = "set https = \"0.0.0.0:7464\" in /etc/collective/collective.toml, then restart collectived";
        return Err(refuse(ErrorCode::NotFound, "the HTTPS API is not enabled on any live member", hint));
    }
    let text = if as_pem {
        endpoints.iter().map(|endpoint| endpoint.certificate.as_str()).collect()
    } else {
        client_config(&endpoints, has_fingerprints)?
    };
    let mut document = serde_json::json!({ "schema": "collective.hosts/1", "hosts": endpoints });
    if !has_fingerprints {
        for host in document["hosts"].as_array_mut().into_iter().flatten().filter_map(|host| host.as_object_mut()) {
            host.remove("fingerprint");
        }
    }
    cx.print_document(&document, &text)?;
    if has_fingerprints && !as_pem {
        cx.note(Note::notice(
            "clients with these fingerprints stop working when a certificate is renewed; if they trust its \
             certificate authority, use --no-fingerprints",
        ))?;
    }
    Ok(0)
}

fn client_config(endpoints: &[Endpoint], has_fingerprints: bool) -> Result<String, Failure> {
    let hosts = endpoints.iter().map(|endpoint| endpoint.address.clone()).collect();
    let mut config = ClientConfig { hosts, ..ClientConfig::default() };
    if has_fingerprints {
        config.fingerprints = endpoints.iter().map(|endpoint| endpoint.fingerprint.clone()).collect();
    }
    toml::to_string_pretty(&config).map_err(|error| refuse(ErrorCode::Internal, error.to_string(), ""))
}
