//! Plans the write that drains a member, and names the nodes that no other member can take over.

use std::collections::BTreeMap;
use std::slice;

use collective_api::text::{last_of_site_note, stranded_note};
use collective_api::{Refusal, StrandedNodes, call};
use collective_db::Put;
use collective_db::internal_keys::DRAIN_PREFIX;
use collective_protocols::election::Expressions;
use collective_types::identity::MemberId;
use collective_types::name::MemberName;

use crate::audit_text::AuditTarget;
use crate::lookups::{fold, some_of};
use crate::placement::candidates::DRAIN_NOW;
use crate::placement::forecast::obstacles;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::refusals::member_named;
use crate::requests::{Audit, Write};

impl Audit for call::Drain {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.member).flag(self.now, "--now")
    }
}

impl Write for call::Drain {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { member: ref name, drain, now } = *self;
        let member = member_named(&planner.roster, name)?;
        let value = drain.then(|| if now { DRAIN_NOW } else { "1" }.to_owned());
        let puts = vec![Put::setting(format!("{DRAIN_PREFIX}{member}"), value)];
        if !drain {
            let message = format!("{name} can manage nodes again");
            return Ok(PlannedWrite { puts, message, ..PlannedWrite::default() });
        }
        let message = format!("{name} is draining: it hands over its nodes and accepts no new ones");
        Ok(PlannedWrite {
            puts,
            message,
            notes: planner.notes_on_stranded(member, name)?.into(),
            ..PlannedWrite::default()
        })
    }
}

impl Planner {
    /// Runs the election without a member. It keeps its vote, so no other candidate loses quorum.
    fn notes_on_stranded(&self, member: MemberId, name: &MemberName) -> Result<Vec<String>, Refusal> {
        let before = self.election()?;
        let mut after = before.clone();
        after.candidates.set_available(member, false);

        // Group the member's nodes that no working member would take by the cause.
        let mut expressions_before = Expressions::default();
        let mut expressions_after = Expressions::default();
        let mut by_site = BTreeMap::<_, usize>::new();
        let mut by_obstacle = BTreeMap::<_, Vec<_>>::new();
        let mut by_unfit = BTreeMap::<_, Vec<_>>::new();
        for node in self.values.nodes() {
            if before.elect(&self.values, node, || None, &mut expressions_before).desired.as_ref() != Some(name) {
                continue;
            }
            let verdict = after.elect(&self.values, node, || Some(member), &mut expressions_after);
            if let Some(next) = verdict.desired.as_ref().filter(|next| *next != name) {
                // Such a member is elected as a last resort, but cannot do the work.
                if after.candidates.fitness(next).is_disabled() {
                    by_unfit.entry(next.clone()).or_default().push(node.clone());
                }
                continue;
            }
            match self.site_of(node) {
                // R20: further candidates outside of the site would not help.
                Some(site) => *by_site.entry(&site.name).or_default() += 1,
                None => by_obstacle.entry(obstacles(&verdict, slice::from_ref(name))).or_default().push(node.clone()),
            }
        }

        // Each cause has another remedy, and so gets its own note.
        let mut notes: Vec<_> = by_site.into_iter().map(|(site, nodes)| last_of_site_note(site, nodes, name)).collect();
        for ((allowed, draining), nodes) in by_obstacle {
            notes.push(stranded_note(&StrandedNodes { folded: fold(&nodes), nodes, allowed, draining, site: None }));
        }
        for (next, nodes) in by_unfit {
            let nodes = some_of(&nodes);
            notes.push(format!(
                "no working manager is left for {nodes}, because {next} is unfit; see: collective status"
            ));
        }
        Ok(notes)
    }
}
