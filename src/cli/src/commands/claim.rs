//! `collective claim`: makes this member the manager of a node, unless another member claimed it first.

use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;
use collective_api::{Done, ErrorCode, Response, call};

use crate::attribute_names::expand_short_names;
use crate::context::{Context, Failure, one_node, refuse};
use crate::membership::own_name;
use crate::noderanges::manager_of;
use crate::timeouts::WRITE_TIMEOUT;

/// How long the members may take to agree on the manager of a new node.
const MANAGED_WITHIN: Duration = Duration::from_secs(15);

#[derive(Debug, Args)]
#[command(arg = crate::options::anyway_flag())]
pub(crate) struct ClaimArgs {
    /// Node name
    node: String,
    /// Attributes of the node
    #[arg(value_name = "ATTR=VALUE")]
    assignments: Vec<String>,
}

/// Claims a node. The exit code is 0 once this member manages it.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: ClaimArgs) -> Result<u8, Failure> {
    let ClaimArgs { node, mut assignments } = args;
    let node = one_node(&node)?;
    let me = own_name(cx)?;
    expand_short_names(cx, &mut assignments)?;
    let claimed = cx.call(call::Claim { node: node.clone(), assignments }, WRITE_TIMEOUT)?;
    let began = Instant::now();
    loop {
        let (found, _) = manager_of(cx, &node)?;
        match &found.manager {
            Some(manager) if *manager == me => break,
            Some(other) if found.preferred.as_ref() != Some(&me) => {
                let hint = format!("to reassign it: collective move --to MEMBER {node}");
                return Err(refuse(ErrorCode::Exists, format!("{node} is already assigned to {other}"), hint));
            }
            _ if began.elapsed() > MANAGED_WITHIN => {
                let message = format!("{node} is defined, but {me} does not manage it yet");
                return Err(refuse(
                    ErrorCode::TimedOut,
                    message,
                    format!("to see why: collective managers {node} --why"),
                ));
            }
            _ => sleep(Duration::from_millis(50)),
        }
    }
    let message = format!("{me} manages {node}");
    cx.print_change(&Response::Done(Done { message, ..claimed }))
}
