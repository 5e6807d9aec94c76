//! `collective delete`: permanently removes members from the collective.

use clap::Args;
use collective_api::{Note, Request, SiteStatus, call};

use crate::context::{ANSWER_TIMEOUT, Context, Failure, member};
use crate::membership::{await_roster, even_votes, for_each_member};
use crate::timeouts::{EPOCH_TIMEOUT, SITE_TIMEOUT};

#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    /// Member name, or a range of members such as 'mgt[1-3]'
    member: String,
    /// Remove the member even if it is running
    #[arg(long)]
    force: bool,
    /// Show what would happen without changing anything
    #[arg(long)]
    dry_run: bool,
}

/// Removes members from the roster.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: DeleteArgs) -> Result<u8, Failure> {
    let DeleteArgs { member: names, force, dry_run } = args;
    let code = for_each_member(cx, &names, |cx, name| {
        let member = member(name)?;
        let sites = cx.call_optional(call::Status, ANSWER_TIMEOUT).map(|status| status.sites).unwrap_or_default();
        let site = sites.into_iter().find(|site| site.members.contains(&member));
        let timeout = if site.is_some() { SITE_TIMEOUT } else { EPOCH_TIMEOUT };
        let code = cx.change(&Request::Delete(call::Delete { member, force, dry_run }), timeout)?;
        if !dry_run {
            if let Some(SiteStatus { name: site, .. }) = site
                && let Some(status) = cx.call_or_warn(call::Status, ANSWER_TIMEOUT, "whether the site continues")?
            {
                cx.note(if status.sites.iter().any(|left| left.name == site) {
                    Note::info(format!("site {site} continues without {name}; to add a member"))
                        .with_command(format!("collective site change {site} --members"))
                } else {
                    Note::caution(format!("site {site} has ended, and its nodes wait for it; to add it again"))
                        .with_command("collective status")
                })?;
            }
            await_roster(cx, name, |_| true)?;
        }
        Ok(code)
    })?;
    let when = if dry_run { "afterwards: " } else { "" };
    // The members are still listed after a dry run, or if this member could not store the new roster.
    let is_listed = cx.call_optional(call::Members { expression: Some(names.clone()) }, ANSWER_TIMEOUT).is_some();
    if let Some(warning) = even_votes(cx, is_listed.then_some(names)) {
        cx.note(Note::caution(format!("{when}{warning}")))?;
    }
    Ok(code)
}
