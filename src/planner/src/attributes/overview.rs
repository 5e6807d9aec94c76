//! Builds the overview of all nodes by rack, in one pass over the nodes.

use std::borrow::Cow;
use std::collections::BTreeMap;

use collective_api::{
    Condition, Deployment, MachineSummary, Overview, Rack, RackedNode, Refusal, SERVICE_STATE, Standing, internal,
    severity_of_state,
};
use collective_db::internal_keys::{DEPLOYMENT, LAST_BOOT};
use collective_nodes::attributes::{EVERYTHING, Scan, Scanned};
use collective_nodes::machines::is_machine;
use collective_nodes::schema::{CANDIDATES, MANAGER};
use collective_protocols::election::Expressions;
use collective_types::manager_record::ManagerRecord;
use collective_types::name::{GroupName, MemberName, NodeName, natural_cmp};

use crate::attributes::node_states::{Named, NodeStates, StateReader, Summary};
use crate::lookups::snapshot::ReadSnapshot;
use crate::requests::Query;

/// The attributes that identify a rack.
const RACK: [&str; 3] = ["location.room", "location.row", "location.rack"];
const UNIT: &str = "location.u";
const HEIGHT: &str = "location.height";
/// The monitor that polls the health of a machine.
const HEALTH: &str = "health";
/// How long a deployment is listed after it has ended.
const DEPLOYMENT_SHOWN_MS: u64 = 86_400_000;

impl Query for internal::Overview {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let mut scan = Scan::new(&snapshot.values, |name| {
            let others = [UNIT, HEIGHT, CANDIDATES, MANAGER, ManagerRecord::ATTRIBUTE];
            RACK.contains(&name) || others.contains(&name) || StateReader::needs(name)
        });
        let mut reader = StateReader::new(snapshot, true);
        let mut summary = Summary::default();
        let mut racks: BTreeMap<[Cow<'_, str>; 3], Vec<RackedNode>> = BTreeMap::new();
        let mut deployments = Vec::new();
        let mut expressions = Expressions::default();
        for (node, row) in snapshot.values.rows() {
            let values = scan.read(node, row.iter());
            let known = reader.read(node, values);
            let is_managed = snapshot.manager_of(node).is_some();
            let lacks_manager = !is_managed && !is_parked(values);
            let lost_manager = if lacks_manager { last_manager(values) } else { None };
            let is_handed_over =
                lost_manager.as_ref().is_some_and(|from| snapshot.is_handed_over(node, from, &mut expressions));
            let standing = snapshot.standing_for(node);
            // The last known manager of a node behind a partition may have lost it.
            let manager = if standing == Standing::Seated { snapshot.manager_name(node) } else { None };
            let is_polled = manager.is_some() && snapshot.polling_manager(node).is_some();
            let condition = match standing {
                Standing::Seated if is_polled || is_handed_over => snapshot.condition(node, &known),
                Standing::Seated if is_managed => Condition::Unknown,
                Standing::Seated if lacks_manager => Condition::Unmanaged,
                Standing::Seated => Condition::Unmonitored,
                Standing::Isolated | Standing::Rejoining => Condition::Unknown,
            };
            let deployment = snapshot.recent_deployment(node, values);
            let rack = RACK.map(|name| value(values, name).cloned().unwrap_or_default());
            racks.entry(rack).or_default().push(RackedNode {
                name: node.clone(),
                unit: rack_units(values, UNIT),
                height: rack_units(values, HEIGHT).unwrap_or(1),
                condition,
                is_reserved: !known.reserved.is_empty(),
                manager: manager.cloned(),
                site: snapshot.site_of(node).cloned(),
                states: known.results().map(|(monitor, state)| (monitor.to_owned(), state.to_owned())).collect(),
                deployment: deployment.as_ref().map(Deployment::phase),
                lost_manager,
            });
            summary.add(node, known, is_polled || is_handed_over);
            deployments.extend(deployment);
        }
        let racks = racks.into_iter().map(|(place, nodes)| {
            let [room, row, name] = place.map(Cow::into_owned);
            Rack { room, row, name, nodes }
        });
        let mut racks: Vec<_> = racks.collect();
        racks.sort_by(|a, b| {
            natural_cmp(&a.room, &b.room).then(natural_cmp(&a.row, &b.row)).then(natural_cmp(&a.name, &b.name))
        });
        let groups = snapshot.values.groups().cloned().chain(GroupName::new(EVERYTHING)).collect();
        let summary = MachineSummary { jobs: snapshot.open_jobs(), ..summary.finish(Named::Problems) };
        Ok(Overview { racks, summary, groups, deployments })
    }
}

impl ReadSnapshot {
    /// Returns whether a node without a manager is on its way from a live member to another one, as during a drain.
    /// Its last states are then still current.
    fn is_handed_over(&self, node: &NodeName, from: &MemberName, expressions: &mut Expressions) -> bool {
        self.election.roster.by_name(from).is_some_and(|member| self.handing_over.contains(&member.id))
            && self.election.elect(&self.values, node, || None, expressions).desired.is_some()
    }

    /// Returns the most urgent condition that the monitors and services of a managed node report.
    fn condition(&self, node: &NodeName, known: &NodeStates<'_>) -> Condition {
        let worst = known.results().map(|(monitor, state)| condition_of_result(monitor, state)).min();
        match worst {
            // A machine that is powered on, or answers a ping, may still be overheating.
            Some(Condition::Ok) if !self.knows_health(node, known) => Condition::Unmonitored,
            Some(condition) => condition,
            None => Condition::Unmonitored,
        }
    }

    /// Returns whether the health of a node was polled. For a node that only carries a service, that service counts.
    fn knows_health(&self, node: &NodeName, known: &NodeStates<'_>) -> bool {
        if known.results().any(|(monitor, _)| monitor == HEALTH) {
            return true;
        }
        known.results().any(|(monitor, _)| monitor.starts_with(SERVICE_STATE)) && !is_machine(&self.values, node)
    }

    /// Returns the deployment of a node if it is armed, or has ended within the last day.
    fn recent_deployment(&self, node: &NodeName, values: &[Scanned<'_>]) -> Option<Deployment> {
        value(values, DEPLOYMENT).or_else(|| value(values, LAST_BOOT))?;
        let deployment = self.boot_data().deployment(node)?;
        (deployment.state.is_armed() || self.time.0 < deployment.since_ms + DEPLOYMENT_SHOWN_MS).then_some(deployment)
    }
}

fn value<'v, 'a>(values: &'v [Scanned<'a>], attribute: &str) -> Option<&'v Cow<'a, str>> {
    values.iter().find(|(name, _)| *name == attribute).map(|(_, value)| value)
}

/// Parses a positive number of rack units, such as `7`, `U07` or `2U`.
fn rack_units(values: &[Scanned<'_>], attribute: &str) -> Option<u8> {
    value(values, attribute)?.trim_matches(['u', 'U', ' ']).parse().ok().filter(|units| *units > 0)
}

/// Returns whether blank attributes say that no member should manage the node.
fn is_parked(values: &[Scanned<'_>]) -> bool {
    value(values, CANDIDATES).is_some_and(|list| list.is_empty())
        && value(values, MANAGER).is_none_or(|name| name.is_empty())
}

fn last_manager(values: &[Scanned<'_>]) -> Option<MemberName> {
    Some(value(values, ManagerRecord::ATTRIBUTE)?.parse::<ManagerRecord>().ok()?.value)
}

fn condition_of_result(monitor: &str, state: &str) -> Condition {
    match severity_of_state(state) {
        Some("critical") => Condition::Critical,
        Some(_) => Condition::Warning,
        None if (monitor, state) == ("power", "off") => Condition::Off,
        None => Condition::Ok,
    }
}
