//! The outputs of the failure detector, and the reasons that it gives for a change in a member's liveness.

use std::time::Duration;

use collective_types::identity::MemberId;

use super::SwimFrame;
use crate::liveness::Liveness;

/// An action that the prober requests from its caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SwimOut {
    /// Send a frame.
    Send {
        /// The receiver.
        to: MemberId,
        /// The frame.
        frame: SwimFrame,
        /// Whether to use a stream instead of a datagram.
        reliable: bool,
    },
    /// Publish this member's suspicion: the gossip key `sus.<accused>` = incarnation.
    PublishSuspicion {
        /// The member that did not answer.
        accused: MemberId,
        /// Its incarnation.
        incarnation: u64,
    },
    /// Withdraw that key.
    ClearSuspicion {
        /// The member that is no longer suspected.
        accused: MemberId,
    },
    /// Save this member's incarnation durably, then call [`Swim::incarnation_saved`](super::Swim::incarnation_saved)
    /// and publish it.
    RaiseIncarnation {
        /// The incarnation to save.
        to: u64,
    },
    /// The belief about a member changed.
    Changed {
        /// The member.
        member: MemberId,
        /// The belief before.
        from: Liveness,
        /// The belief now.
        to: Liveness,
        /// The reason.
        cause: Cause,
    },
}

/// The reason why a belief changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A frame arrived directly from the member.
    Heard,
    /// The member answered a helper's probe.
    Answered {
        /// The helper.
        through: MemberId,
    },
    /// A later incarnation of it was seen: it restarted or refuted a suspicion.
    Incarnation(u64),
    /// The member answered neither this member nor the helpers.
    Silent {
        /// The helpers.
        through: Vec<MemberId>,
        /// How long nothing arrived directly from it; none when nothing ever did.
        silence: Option<Duration>,
    },
    /// Another member suspects it.
    Accused {
        /// That member.
        by: MemberId,
    },
    /// The members that suspected it withdrew their suspicions.
    Withdrawn,
    /// The member announced that it is leaving.
    Left,
    /// R12: quorum came back, so every member that was believed to be down is a suspect again.
    Reconsidered,
}

impl Cause {
    /// Returns the reason for a log line, such as "no answer direct or through mgt2 for 5.2s".
    pub fn describe(&self, name: impl Fn(MemberId) -> String) -> String {
        match self {
            Self::Heard => "received a message from it".to_owned(),
            Self::Answered { through } => format!("it responded to {}", name(*through)),
            Self::Incarnation(incarnation) => format!("it announced incarnation {incarnation}"),
            Self::Silent { through, silence } => {
                let through = match through.as_slice() {
                    [] => String::new(),
                    some => format!(" or through {}", some.iter().map(|id| name(*id)).collect::<Vec<_>>().join(", ")),
                };
                let silence = match silence {
                    Some(silence) => format!(" for {}.{}s", silence.as_secs(), silence.subsec_millis() / 100),
                    None => ", since this member started".to_owned(),
                };
                format!("no response directly{through}{silence}")
            }
            Self::Accused { by } => format!("{} gets no response from it", name(*by)),
            Self::Withdrawn => "no member suspects it any longer".to_owned(),
            Self::Left => "it was stopped".to_owned(),
            Self::Reconsidered => "quorum was restored".to_owned(),
        }
    }
}
