//! `collective bmcpassword`: gives the BMCs of nodes new random passwords. Their managers do the work.

use std::collections::BTreeSet;

use clap::Args;
use collective_api::operation::output::owner_of_shared_account;
use collective_api::{Ran, Target, Wait, call};
use collective_nodes::noderange;
use collective_nodes::schema::bmc_password::{ACTION, REQUESTED};
use collective_types::name::NodeName;

use crate::aliases::formats::ConfluentFormat;
use crate::commands::run::{ActionCall, RolloutOptions, Run, RunOptions};
use crate::context::{Context, Failure};
use crate::timeouts::MANY_TIMEOUT;

/// The arguments of `bmcpassword`.
#[derive(Debug, Args)]
#[command(after_help = "\
The new password is stored, set on the BMC, and saved as bmcpass once a login with it succeeds. An
interrupted change is completed automatically. Nodes that share a BMC account all get the new password.

To see it: collective attrib NODE bmcpass --reveal")]
pub(crate) struct BmcpasswordArgs {
    #[command(flatten)]
    options: RunOptions,
    /// Which nodes
    noderange: String,
    /// As in Confluent: the account to change; only the password of bmcuser is stored
    #[arg(requires = "password")]
    user: Option<String>,
    /// Its new password, instead of a random one; other users of this host can see it
    #[arg(conflicts_with = "detach")]
    password: Option<String>,
    #[command(flatten)]
    rollout: RolloutOptions,
}

/// Sets random passwords as a step of another command, which the user has confirmed already.
pub(crate) fn change_passwords(cx: &mut Context<'_, '_>, noderange: String) -> Result<u8, Failure> {
    let mut options = RunOptions::default();
    options.yes = true;
    bmcpassword(
        cx,
        BmcpasswordArgs { options, noderange, user: None, password: None, rollout: RolloutOptions::default() },
    )
}

/// Changes BMC passwords.
pub(crate) fn bmcpassword(cx: &mut Context<'_, '_>, args: BmcpasswordArgs) -> Result<u8, Failure> {
    let BmcpasswordArgs { options, noderange, user, password, rollout } = args;
    let order = ActionCall::new(&noderange, ACTION, user.into_iter().flat_map(|user| ["set".to_owned(), user]));
    let Some(mut run) = Run::allow(cx, options.with_rollout(rollout), &order)? else { return Ok(0) };
    run.hold_back();
    run.set_confluent_format(cx, ConfluentFormat::Success("Password Change Successful"));
    let mut ran = match password {
        Some(password) => run_with_password(cx, &mut run, &order, &password)?,
        None => run.ask(cx, &order)?,
    };
    credit_shared_accounts(&mut ran);
    let code = run.finish(cx, &ran)?;
    if !cx.is_confluent && ran.results.iter().any(|result| result.status == Some(0)) {
        cx.note("earlier backups have the old passwords; take a new one: collective backup --secrets FILE")?;
    }
    Ok(code)
}

/// Passes the password in a secret attribute, because the audit log records the arguments of an action.
fn run_with_password(
    cx: &mut Context<'_, '_>,
    run: &mut Run,
    order: &ActionCall,
    password: &str,
) -> Result<Ran, Failure> {
    let nodes = noderange::fold(run.nodes(cx, &order.nodes)?.iter().map(NodeName::as_str));
    let write = |assignments, clear| call::SetAttributes {
        target: Target::Nodes(nodes.clone()),
        assignments,
        clear,
        wait: Wait::Majority,
        dry_run: false,
        yes: true,
    };
    cx.call(write(vec![format!("{REQUESTED}={password}")], Vec::new()), MANY_TIMEOUT)?;
    let ran = run.ask(cx, order);
    if cx.call_optional(write(Vec::new(), vec![REQUESTED.to_owned()]), MANY_TIMEOUT).is_none() {
        cx.note(format!("the requested password is still stored: collective attrib {nodes} -c {REQUESTED}"))?;
    }
    ran
}

/// Reports success for the nodes whose BMC account was changed through another node of this command.
fn credit_shared_accounts(ran: &mut Ran) {
    let changed = ran.results.iter().filter(|result| result.status == Some(0));
    let changed: BTreeSet<_> = changed.map(|result| result.node.to_string()).collect();
    for result in &mut ran.results {
        let lead = owner_of_shared_account(result).and_then(|owner| changed.get(owner));
        if let Some(lead) = lead {
            result.output = vec![format!("password changed through {lead}")];
            result.stderr.clear();
            result.status = Some(0);
        }
    }
}
