//! `collective leave`: hands over this member's nodes and removes it from the collective.

use collective_api::{Note, Request, Subject, call};

use crate::context::{ANSWER_TIMEOUT, Context, Failure};
use crate::membership::even_votes;
use crate::stranded::note_stranded;
use crate::timeouts::{EPOCH_TIMEOUT, SITE_TIMEOUT};

/// Leaves the collective.
pub(crate) fn run(cx: &mut Context<'_, '_>) -> Result<u8, Failure> {
    let mut warning = None;
    let status = cx.call(call::Status, ANSWER_TIMEOUT)?;
    // The last member is refused, so there is nothing to warn about.
    if let Some(me) = &status.me
        && status.members.len() > 1
    {
        note_stranded(cx, me)?;
        // Afterwards this member knows nothing of the others.
        warning = even_votes(cx, Some(me.to_string()));
    }
    let site = status.sites.iter().find(|site| status.me.as_ref().is_some_and(|me| site.members.contains(me)));
    let code = cx.change(&Request::Leave, if site.is_some() { SITE_TIMEOUT } else { EPOCH_TIMEOUT })?;
    if let Some(site) = site.filter(|site| site.members.len() == 1) {
        cx.note(Note::caution(format!(
            "site {} has ended, and its nodes have no manager until it is added again",
            site.name
        )))?;
    }
    if let Some(warning) = warning {
        cx.note(Note::caution(format!("{warning} (run this on a remaining member)")).about(Subject::OtherHost))?;
    }
    Ok(code)
}
