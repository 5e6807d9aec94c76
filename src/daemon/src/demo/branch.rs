//! The last steps of the demo: a site keeps working during a partition.

use collective_api::{Done, ErrorCode, Request, SiteState, call};
use collective_types::name::SiteName;

use super::{DemoMember, Failure, Outcome, catch_up, until, words};

const NODE: &str = "n12";
const NOTE: (&str, &str) = ("custom.note", "written-at-north");

fn north() -> Result<SiteName, Failure> {
    SiteName::new("north").map_err(words)
}

async fn change(member: &DemoMember, request: Request) -> Outcome {
    Ok(Done::try_from(member.ask(request).await.map_err(words)?).map_err(words)?.message)
}

async fn await_state(member: &DemoMember, state: SiteState) -> Outcome {
    until(async || match member.status().await?.sites.first() {
        Some(site) if site.state == state => Ok(site.summary()),
        _ => Err(format!("{} does not see the site as {state:?}", member.name)),
    })
    .await
}

pub(super) async fn add(member: &DemoMember) -> Outcome {
    change(
        member,
        Request::AddSite(call::AddSite {
            site: north()?,
            members: "mgt3".into(),
            nodes: "n[10-12]".into(),
            dry_run: false,
        }),
    )
    .await
}

pub(super) async fn write_alone(member: &DemoMember) -> Outcome {
    await_state(member, SiteState::Partitioned).await?;
    member.set(NODE, &format!("{}={}", NOTE.0, NOTE.1)).await.map_err(words)?;
    let manager =
        member.managers().await?.into_iter().find_map(|(node, manager)| (node.as_str() == NODE).then_some(manager));
    if manager.flatten().as_ref() != Some(&member.name) {
        return Err(format!("{} does not manage {NODE}", member.name));
    }
    await_state(member, SiteState::Partitioned).await
}

pub(super) async fn refuse_outside(member: &DemoMember) -> Outcome {
    await_state(member, SiteState::Unreachable).await?;
    match member.set(NODE, "custom.note=written-outside").await {
        Err(refusal) if refusal.code == ErrorCode::NoQuorum => {
            Ok(format!("exit {}: {}", refusal.exit, refusal.message))
        }
        Err(refusal) => Err(format!("rejected for another reason: {refusal}")),
        Ok(()) => Err("it accepted a write without the site's quorum".into()),
    }
}

pub(super) async fn merge(member: &DemoMember) -> Outcome {
    await_state(member, SiteState::Connected).await?;
    catch_up(member, NODE, NOTE.0, NOTE.1).await
}

pub(super) async fn end(member: &DemoMember) -> Outcome {
    // The failure detector may report a short partition only after it has healed, and then the site is briefly
    // unreachable again.
    until(async || {
        change(member, Request::EndSite(call::EndSite { site: north()?, is_gone: false, dry_run: false })).await
    })
    .await
}
