//! Plans changes to the desired number of voters.

use std::collections::BTreeSet;
use std::time::Duration;

use collective_api::{Permission, Refusal, call};
use collective_db::internal_keys::{
    IDEAL_VOTERS, NONVOLUNTEER_PREFIX, ORDERED_VOTER_PREFIX, REPLACE_VOTER_AFTER, STANDBY_PREFIX,
};
use collective_db::{Entity, Put, Values};
use collective_types::count::count;
use collective_types::identity::MemberId;
use collective_types::name::MemberName;
use collective_types::roster::Roster;

use crate::audit_text::AuditTarget;
use crate::placement::elastic::{Slot, VoterPolicy};
use crate::placement::reach::Reach;
use crate::placement::vote_obstacles::{obstacle_to_promotion, resulting_voters};
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Authorize, Write};
use crate::rights::needs::User;

/// The inputs for choosing the voters, apart from the policy.
#[derive(Debug, Default)]
pub struct VoterPool {
    pub slots: Vec<Slot>,
    pub reach: Reach,
}

impl VoterPool {
    /// Returns the voters that a policy leads to, as things are.
    pub fn voters_under(&self, policy: VoterPolicy) -> BTreeSet<MemberId> {
        let voters = resulting_voters(policy, &self.slots, &self.reach);
        let is_withheld =
            !voters.is_subset(&self.reach.voters) && obstacle_to_promotion(policy, &self.slots, &self.reach).is_some();
        if is_withheld { self.reach.voters.clone() } else { voters }
    }
}

impl Authorize for call::Voters {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        let is_query = self.ideal.is_none() && self.replace_after_ms.is_none();
        user.check(if is_query { Permission::Ping } else { Permission::Members })
    }
}

impl Audit for call::Voters {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Write for call::Voters {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { ideal, replace_after_ms } = *self;
        let mut puts = Vec::new();
        puts.extend(ideal.map(|ideal| Put::setting(IDEAL_VOTERS, (ideal > 0).then(|| ideal.to_string()))));
        let seconds = replace_after_ms.map(|after| after.div_ceil(1_000));
        puts.extend(seconds.map(|after| Put::setting(REPLACE_VOTER_AFTER, (after > 0).then(|| after.to_string()))));
        let policy = VoterSettings(&planner.values).policy();
        let policy = VoterPolicy {
            ideal: ideal.unwrap_or(policy.ideal),
            replace_after: seconds
                .map_or(policy.replace_after, |after| (after > 0).then(|| Duration::from_secs(after))),
        };
        let mut notes = if policy.ideal > 1 && policy.ideal.is_multiple_of(2) {
            let (fewer, half, more) = (policy.ideal - 1, policy.ideal / 2, policy.ideal + 1);
            vec![format!(
                "{} voters tolerate no more failures than {fewer}, and a {half}/{half} network partition leaves \
                 neither side with quorum. Use an odd number: collective voters --ideal {more}",
                policy.ideal
            )]
        } else {
            Vec::new()
        };
        notes.extend(planner.notes_on_resulting_votes(policy));
        Ok(PlannedWrite { puts, message: in_words(policy), notes: notes.into(), ..PlannedWrite::default() })
    }
}

impl Planner {
    /// Explains how the votes will fall short of a policy.
    fn notes_on_resulting_votes(&self, policy: VoterPolicy) -> Vec<String> {
        let mut notes = Vec::new();
        if policy.ideal == 0 {
            if policy.replace_after.is_some() {
                notes.push("--replace-after has no effect without a target: collective voters --ideal N".to_owned());
            }
            return notes;
        }

        let voters = self.voter_pool.voters_under(policy);
        if voters.len() != policy.ideal {
            notes.push(format!(
                "the target cannot be met now, and {} will vote: {}; for details: collective voters",
                count(voters.len(), "member"),
                sorted_names(&self.roster, &voters).join(", ")
            ));
        }

        // Replacing a voter needs a quorum without it, and a member that can take its vote.
        let has_spare = self.voter_pool.slots.iter().any(|slot| slot.volunteers && !voters.contains(&slot.id));
        if policy.replace_after.is_some() && voters.len() < 3 {
            notes.push("a failed voter cannot be replaced with fewer than 3 voters, because quorum is lost".to_owned());
        } else if policy.replace_after.is_some() && !has_spare {
            notes
                .push("no member is eligible to replace a failed voter; to add one: collective invite NAME".to_owned());
        }
        notes
    }
}

pub fn sorted_names<'a>(roster: &'a Roster, ids: &BTreeSet<MemberId>) -> Vec<&'a str> {
    let names: BTreeSet<_> = ids.iter().filter_map(|id| Some(&roster.member(*id)?.name)).collect();
    names.into_iter().map(MemberName::as_str).collect()
}

pub fn in_words(policy: VoterPolicy) -> String {
    let ideal = match policy.ideal {
        0 => "the number of voters is not limited".to_owned(),
        1 => "the target is 1 voter".to_owned(),
        ideal => format!("the target is {ideal} voters"),
    };
    match policy.replace_after {
        Some(after) if policy.ideal > 0 => format!("{ideal}; a failed voter is replaced after {} s", after.as_secs()),
        _ => format!("{ideal}; failed voters are not replaced"),
    }
}

/// The shared voter settings, which all members can read.
#[derive(Clone, Copy, Debug)]
pub struct VoterSettings<'a>(pub &'a Values);

impl VoterSettings<'_> {
    pub fn policy(&self) -> VoterPolicy {
        let number = |attribute| self.0.get(&Entity::Settings, attribute)?.parse::<u64>().ok();
        VoterPolicy {
            ideal: number(IDEAL_VOTERS).and_then(|ideal| usize::try_from(ideal).ok()).unwrap_or(0),
            replace_after: number(REPLACE_VOTER_AFTER).map(Duration::from_secs),
        }
    }

    pub fn is_standby(&self, id: MemberId) -> bool {
        self.0.get(&Entity::Settings, &format!("{STANDBY_PREFIX}{id}")).is_some()
    }

    pub fn stays_out(&self, id: MemberId) -> bool {
        self.0.get(&Entity::Settings, &format!("{NONVOLUNTEER_PREFIX}{id}")).is_some()
    }

    pub fn is_asked(&self, id: MemberId) -> bool {
        self.0.get(&Entity::Settings, &format!("{ORDERED_VOTER_PREFIX}{id}")).is_some()
    }

    pub fn volunteers(&self, id: MemberId) -> bool {
        !self.stays_out(id) || self.is_asked(id)
    }
}
