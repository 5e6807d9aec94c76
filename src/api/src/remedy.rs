//! The way out of a lost quorum or of lost data. The hint of a health check is printed from it, and the simulator's
//! administrator follows it.

use std::fmt;

use collective_nodes::noderange;
use collective_types::name::{MemberName, SiteName};

/// What an administrator should do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remedy {
    /// The unreachable members. They come first, because they may have the last copy of a write.
    pub reconnect: Vec<MemberName>,
    /// What to do if those cannot return, or if that is not enough.
    pub step: RemedyStep,
}

/// One step of a [`Remedy`]. After it, the health checks name the next one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RemedyStep {
    /// Nothing, because the members repair themselves.
    Wait,
    /// Upgrade these damaged members, whose release does not salvage.
    Upgrade(Vec<MemberName>),
    /// Wait until the data of these members has reached the others. Force would lose it until then.
    AwaitSync(Vec<MemberName>),
    /// Force a new quorum with the surviving members. Only the administrator knows which those are.
    RecoverSurvivors,
    /// Force a new quorum.
    Recover {
        /// The member on which to run the command.
        on: MemberName,
        /// The members that continue.
        keep: Vec<MemberName>,
        /// The other reachable members, which must be stopped.
        stop: Vec<MemberName>,
    },
    /// End a site that has not taken its nodes over yet.
    CancelSite(SiteName),
    /// End a site by force.
    AbandonSite(SiteName),
    /// Invite a member again, and let it join.
    Rejoin(MemberName),
}

impl From<RemedyStep> for Remedy {
    fn from(step: RemedyStep) -> Self {
        Self { reconnect: Vec::new(), step }
    }
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (missing, step) = (folded(&self.reconnect), &self.step);
        match step {
            RemedyStep::RecoverSurvivors => {
                // Quorum ends before the failure detector has found out who is missing.
                let names = if missing.is_empty() { missing } else { format!(" ({missing})") };
                write!(
                    f,
                    "start collectived on the missing members{names}; if an address has changed: collective address \
                     MEMBER ADDR; {step}"
                )
            }
            _ if self.reconnect.is_empty() => write!(f, "{step}"),
            RemedyStep::Wait | RemedyStep::Upgrade(_) | RemedyStep::AwaitSync(_) | RemedyStep::Rejoin(_) => {
                write!(f, "start or reconnect {missing}, and {step}")
            }
            RemedyStep::AbandonSite(site) => write!(
                f,
                "start or reconnect {missing}; if the site is permanently lost: collective site end {site} --is-gone"
            ),
            RemedyStep::Recover { .. } | RemedyStep::CancelSite(_) => write!(
                f,
                "start or reconnect {missing}, which may have the latest writes; only if that is impossible, {step}"
            ),
        }
    }
}

impl fmt::Display for RemedyStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Wait => f.write_str("wait until the members have repaired themselves: collective wait --converged"),
            Self::Upgrade(members) => {
                write!(f, "upgrade {} to this release, which salvages a damaged database", folded(members))
            }
            Self::AwaitSync(members) => write!(
                f,
                "leave all members running until they have synced with {}, then check again: collective status",
                folded(members)
            ),
            Self::RecoverSurvivors => f.write_str("if most voters are permanently lost: collective recover --help"),
            Self::Recover { on, keep, stop } => {
                let stop = folded(stop.iter().chain([on]));
                // The shell would expand the brackets of a range.
                let keep = if keep.len() == 1 { folded(keep) } else { format!("'{}'", folded(keep)) };
                write!(f, "stop collectived on {stop}, then run on {on}: collective member recover --keep {keep}")
            }
            Self::CancelSite(site) => write!(f, "cancel the site: collective site end {site}"),
            Self::AbandonSite(site) => {
                write!(f, "give up the site, on a member outside it: collective site end {site} --is-gone")
            }
            Self::Rejoin(member) => write!(
                f,
                "rejoin it. On another member: collective invite {member}; then on {member}: collective join -i TOKEN"
            ),
        }
    }
}

fn folded<'a>(members: impl IntoIterator<Item = &'a MemberName>) -> String {
    let mut names: Vec<_> = members.into_iter().collect();
    names.sort();
    noderange::with_dashes(&noderange::fold(names.into_iter().map(MemberName::as_str)))
}
