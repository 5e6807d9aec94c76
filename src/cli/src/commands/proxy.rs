//! `collective proxy`: the far end of `--host ssh://`.

use crate::context::{Context, Failure, runtime};

/// Relays the standard streams to the local socket until the daemon closes it.
pub(crate) fn run(cx: &mut Context<'_, '_>) -> Result<u8, Failure> {
    let (runtime, socket) = (runtime()?, cx.socket().to_owned());
    let result = runtime.block_on(collective_client::ssh::proxy(&socket, cx.io.stdout));
    // A read of stdin cannot be cancelled.
    runtime.shutdown_background();
    Ok(result.map(|()| 0)?)
}
