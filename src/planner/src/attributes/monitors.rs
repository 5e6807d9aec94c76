//! Decides which monitors poll the nodes that a member manages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use collective_api::SERVICE_STATE;
use collective_db::Values;
use collective_db::internal_keys::STATE_PREFIX;
use collective_nodes::attributes::Source;
use collective_nodes::machines::{ignores_monitor, is_machine};
use collective_nodes::schema::{self, MONITOR, SERVICE};
use collective_types::name::NodeName;

use crate::attributes::state_records::family;
use crate::caches::{Caches, lock};

/// The nodes that a member manages at one moment, for the background tasks that work on them.
#[derive(Debug)]
pub struct ManagedNodes {
    pub values: Values,
    pub caches: Arc<Caches>,
    /// In natural order.
    pub nodes: Vec<NodeName>,
}

/// What the monitors of a member have to do.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct MonitorPlan {
    /// The polling interval of each monitor for each node.
    pub polls: BTreeMap<String, BTreeMap<NodeName, Duration>>,
    /// For each monitor, the nodes that have a state although it does not poll them.
    pub unwatched: BTreeMap<String, Vec<NodeName>>,
}

/// What is stored about the monitors of one node.
#[derive(Debug, Default)]
pub(crate) struct MonitorSettings {
    /// The interval of each monitor that an attribute sets; zero if it is disabled.
    intervals: Vec<(String, Duration)>,
    /// The monitors that have stored a state.
    with_state: Vec<String>,
    has_service: bool,
}

impl ManagedNodes {
    /// Returns whether the member manages a node.
    pub fn contains(&self, node: &NodeName) -> bool {
        self.nodes.binary_search(node).is_ok()
    }

    /// Returns the plan of the monitors. The attributes of a node override the intervals in the definitions of actions.
    pub fn monitor_plan(&self, defaults: &BTreeMap<String, Duration>) -> MonitorPlan {
        let mut cache = lock(&self.caches.monitors);
        cache.update(&self.values, MonitorSettings::reads, |node| Some(MonitorSettings::of(&self.values, node)));

        let mut polls: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        let mut unwatched: BTreeMap<String, Vec<_>> = BTreeMap::new();
        let unset = MonitorSettings::default();
        for node in &self.nodes {
            let settings = cache.get(node).unwrap_or(&unset);
            let intervals = self.intervals(node, settings, defaults);
            for monitor in settings.with_state.iter().filter(|monitor| !intervals.contains_key(monitor.as_str())) {
                unwatched.entry(monitor.clone()).or_default().push(node.clone());
            }
            for (monitor, every) in intervals {
                polls.entry(monitor).or_default().push((node.clone(), every));
            }
        }
        let polls = polls.into_iter().map(|(monitor, nodes)| (monitor.to_owned(), nodes.into_iter().collect()));
        MonitorPlan { polls: polls.collect(), unwatched }
    }

    /// Returns the interval of each monitor that polls a node.
    fn intervals<'a>(
        &self,
        node: &NodeName,
        settings: &'a MonitorSettings,
        defaults: &'a BTreeMap<String, Duration>,
    ) -> BTreeMap<&'a str, Duration> {
        // Monitors for all nodes do not apply to one that only carries a service. Few nodes have one, so that is not
        // cached.
        let is_service_only = settings.has_service && !is_machine(&self.values, node);
        let mut intervals = BTreeMap::new();
        if !is_service_only {
            intervals.extend(defaults.iter().map(|(monitor, every)| (monitor.as_str(), *every)));
        }
        for (monitor, every) in &settings.intervals {
            if !(is_service_only && ignores_monitor(&self.values, node, &format!("{MONITOR}{monitor}"))) {
                intervals.insert(monitor.as_str(), *every);
            }
        }
        intervals.retain(|_, every| !every.is_zero());
        intervals
    }
}

impl MonitorSettings {
    fn reads(attribute: &str) -> bool {
        [MONITOR, SERVICE, STATE_PREFIX].iter().any(|prefix| attribute.starts_with(prefix))
    }

    fn of(values: &Values, node: &NodeName) -> Self {
        let interval = |(monitor, text): (&str, &str)| (monitor.to_owned(), schema::time(text).unwrap_or_default());
        let states = values.node_attributes(node).filter_map(|(name, _)| name.strip_prefix(STATE_PREFIX));
        Self {
            intervals: family(values, node, MONITOR).into_iter().map(interval).collect(),
            with_state: states.filter(|name| !name.starts_with(SERVICE_STATE)).map(str::to_owned).collect(),
            has_service: !family(values, node, SERVICE).is_empty(),
        }
    }
}
