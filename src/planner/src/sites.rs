//! Sites: which writes a partitioned site may make, and how current its data is (R20).

pub mod access;
mod ending;
pub mod lost;
pub mod plans;
pub mod reads;
pub mod waiting;

use std::time::Duration;

use collective_api::{ErrorCode, Refusal};
use collective_types::name::{MemberName, NodeName, SiteName};
use collective_types::time::{age, millis};

/// A site whose quorum this member does not reach.
#[derive(Clone, Debug)]
pub struct UnreachableSite {
    pub name: SiteName,
    /// How long it has been unreachable; `None` if no missing member was reachable since this one started.
    pub silent_for: Option<Duration>,
    /// Whether other members still reach a quorum of it.
    pub is_alive: bool,
    /// A member that would complete the quorum, if its disk were not an old copy (R9).
    pub restored: Option<MemberName>,
}

impl UnreachableSite {
    /// Returns the refusal of a request for one of its nodes.
    pub fn refusal(&self, node: Option<&NodeName>) -> Refusal {
        let name = &self.name;
        let subject =
            node.map_or_else(|| format!("site {name}"), |node| format!("{node} belongs to site {name}, which"));
        if let Some(member) = &self.restored {
            let message = format!("{subject} has no quorum, because {member} runs from an old copy of its disk");
            return Refusal::new(ErrorCode::NoQuorum, message, "for the next step: collective status");
        }
        let since = self.silent_for.map(|silent| format!(" for {}", age(millis(silent)))).unwrap_or_default();
        let hint = if self.is_alive {
            format!(
                "run the command on a member that has a link to {name}: there, \
                 `collective site list` shows it as connected"
            )
        } else {
            format!("wait until {name} reconnects, or control and edit its nodes on one of its members")
        };
        Refusal::new(ErrorCode::NoQuorum, format!("{subject} is unreachable{since}"), hint).for_other_host()
    }
}

/// Returns the refusal of a partitioned site for a node that it does not own.
pub fn outside_site(node: &NodeName, site: &SiteName) -> Refusal {
    let message = format!("{node} does not belong to site {site}, which is partitioned from the collective");
    Refusal::new(
        ErrorCode::NoQuorum,
        message,
        "run the command on a member outside the site; attributes can be read with --stale",
    )
}
