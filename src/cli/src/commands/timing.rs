//! `collective timing`: shows and changes the timing of the collective.

use std::time::{Duration, Instant};

use clap::Args;
use collective_api::{ErrorCode, Note, Request, call};
use collective_config::Profile;
use collective_types::roster::Timing;
use humantime::format_duration;
use serde::Serialize;

use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::table;
use crate::membership::{STORED_INTERVAL, STORED_WITHIN};
use crate::timeouts::EPOCH_TIMEOUT;

/// How long commands that also work without a daemon wait for it to report the timing.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// The arguments of `collective timing`.
#[derive(Debug, Args)]
pub(crate) struct TimingArgs {
    /// New profile; omit it to show the current timing
    profile: Option<Profile>,
    /// Shorten the lease even if the round-trip time to a member is too long for it
    #[arg(long, requires = "profile")]
    force: bool,
}

/// The JSON output of `collective timing`.
#[derive(Serialize)]
struct Shown {
    schema: &'static str,
    profile: &'static str,
    #[serde(flatten)]
    timing: Timing,
    former_lease_ms: Option<u32>,
}

/// Shows or changes the timing.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: &TimingArgs) -> Result<u8, Failure> {
    match args.profile {
        Some(profile) => change(cx, profile, args.force),
        None => show(cx),
    }
}

fn show(cx: &mut Context<'_, '_>) -> Result<u8, Failure> {
    let status = cx.call(call::Status, ANSWER_TIMEOUT)?;
    let Some(timing) = status.timing() else {
        let message = "the daemon reports no timing profile that this release supports";
        return Err(refuse(
            ErrorCode::VersionMismatch,
            message,
            "compare the versions: collective member list -o wide",
        ));
    };
    if !status.quorum.quorate {
        cx.note_stale(status.no_quorum_for_ms, "the timing profile shown may be out of date")?;
    }
    let row =
        |label: &str, ms: u32| vec![label.to_owned(), format_duration(Duration::from_millis(ms.into())).to_string()];
    let mut rows = vec![vec!["profile".to_owned(), timing.name().to_owned()], row("lease", timing.lease_ms)];
    rows.extend(status.former_lease_ms.map(|ms| row("former lease", ms)));
    rows.extend([
        row("lease renewal", timing.lease_ms / 6),
        row("probe interval", timing.probe_interval_ms),
        row("probe timeout", timing.probe_timeout_ms),
        row("gossip interval", timing.gossip_interval_ms),
    ]);
    let shown = Shown {
        schema: "collective.timing/1",
        profile: timing.name(),
        timing,
        former_lease_ms: status.former_lease_ms,
    };
    cx.print_document(&shown, &table(None, rows))?;
    Ok(0)
}

/// Changes the profile, and waits until this member has stored it, so that the next command shows it.
fn change(cx: &mut Context<'_, '_>, profile: Profile, force: bool) -> Result<u8, Failure> {
    let code =
        cx.change(&Request::SetTiming(call::SetTiming { profile: profile.to_string(), force }), EPOCH_TIMEOUT)?;
    let until = Instant::now() + STORED_WITHIN;
    while let Some(in_force) = profile_in_force(cx)
        && in_force != profile
    {
        if Instant::now() >= until {
            cx.note(
                Note::notice(format!("the change was committed, but this member still shows {in_force}; check again"))
                    .with_command("collective timing"),
            )?;
            break;
        }
        std::thread::sleep(STORED_INTERVAL);
    }
    Ok(code)
}

/// Returns the profile that the daemon uses; none if no daemon answers.
pub(crate) fn profile_in_force(cx: &mut Context<'_, '_>) -> Option<Profile> {
    Profile::of(cx.call_optional(call::Status, QUERY_TIMEOUT)?.timing()?)
}

/// Prints a warning if the daemon uses another profile than `origin`, a file, variable or flag, sets.
pub(crate) fn warn_if_differs(
    cx: &mut Context<'_, '_>,
    configured: Profile,
    origin: &str,
    in_force: Option<Profile>,
) -> Result<(), Failure> {
    match in_force {
        Some(in_force) if in_force != configured => cx.note(
            Note::notice(format!(
                "{origin} sets profile {configured}, but the collective uses {in_force}; to change it"
            ))
            .with_command(format!("collective member timing {configured}")),
        ),
        _ => Ok(()),
    }
}
