//! Ensures that a user without the right `secrets` gives no secret a new destination. Whoever answers at the address of
//! a node learns the secrets that actions send there.
//!
//! A *route* is one secret of a node with one address to which it may be sent. After a write, each route must be one
//! of:
//!
//! 1. A route that the node had before the write, or when it was removed.
//! 2. For a new or renamed node, the route of an inherited secret that is computed from the name alone and leads to an
//!    unused address. Somebody with `secrets` must have approved that expression for that secret: both are in a group
//!    of the user's nodes, or another of the user's nodes has both.
//!
//! Because of the second rule, the routes of a group are protected even while it has no nodes.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::digest;
use collective_api::{Refusal, Right};
use collective_db::{Entity, Put, Values};
use collective_nodes::addresses::{Address, AddressIndex, AddressReader, BMC_PORT, BMC_SYSTEM, Endpoint};
use collective_nodes::attributes::derived::Resolver;
use collective_nodes::attributes::{EVERYTHING, Origin, Owner, Shown, Source, groups_of};
use collective_nodes::expression::Expression;
use collective_nodes::identity::{self, POLICY};
use collective_nodes::interfaces::login::{self, UNNAMED_ADDRESSES};
use collective_nodes::schema::{self, CONTROLLER, bmc_network, bmc_password};
use collective_types::name::{GroupName, MemberName, NodeName};
use data_encoding::HEXLOWER;

use crate::lookups::some_of;
use crate::rights::Held;
use crate::rights::effect::{AffectedNode, Effect};
use crate::rights::inherited_secrets::is_for_installations;

/// The internal attribute of a removed node with the digest of its last routes.
const LAST_ROUTES: &str = "!secret-routes";
/// The secrets that are sent only to the BMC. Others may also be sent to the node itself.
const BMC_SECRETS: [&str; 4] = [bmc_password::CURRENT, bmc_password::NEXT, bmc_password::REQUESTED, "secret.ipmikg"];
/// The attributes that decide, together with its address, how a BMC is reached and which node it controls.
const BMC_SETTINGS: [&str; 5] =
    [BMC_PORT, BMC_SYSTEM, "hardwaremanagement.method", "pubkeys.tls_hardwaremanager", "pubkeys.ssh_hardwaremanager"];
/// The expression for the name of a node.
const NODE_NAME: &str = "{node}";

/// One secret with one of its destinations.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Route {
    secret: String,
    /// The encrypted value if it is inherited, which tells the secrets of different groups apart.
    inherited: Option<String>,
    /// The attribute that holds the address, or [`NODE_NAME`].
    via: String,
    address: String,
    /// The values of [`BMC_SETTINGS`] if the address is that of the BMC.
    settings: Vec<String>,
}

impl Route {
    fn without_settings(self) -> Self {
        Self { settings: Vec::new(), ..self }
    }
}

/// Returns whether actions send the value of an attribute somewhere. The BMC user does not count.
fn is_transmitted(attribute: &str) -> bool {
    schema::is_sealed(attribute) && !is_for_installations(attribute) && attribute != "secret.hardwaremanagementuser"
}

/// Returns whether actions may send the value of an attribute to `{address}`.
pub fn is_sent_to_node(attribute: &str) -> bool {
    is_transmitted(attribute) && !BMC_SECRETS.contains(&attribute)
}

/// Returns whether routes depend on an attribute.
pub(super) fn is_relevant(attribute: &str) -> bool {
    is_transmitted(attribute)
        || attribute == CONTROLLER
        || attribute == bmc_network::PENDING
        || BMC_SETTINGS.contains(&attribute)
        || login::depends_on(attribute)
        || attribute == POLICY
        || identity::is_identifying(attribute)
}

/// The relevant attributes of a node or group.
type Attributes<'a> = BTreeMap<&'a str, Shown<'a>>;

/// Returns the routes of a node, with the results of expressions.
fn routes(values: &Attributes<'_>, node: &NodeName) -> BTreeSet<Route> {
    routes_with(values, node.as_str(), false, |shown| shown.text().to_owned())
}

/// Returns the routes as they are configured: with the expressions instead of their results.
fn patterns(values: &Attributes<'_>) -> BTreeSet<Route> {
    routes_with(values, NODE_NAME, false, configured_text)
}

fn configured_text(shown: &Shown<'_>) -> String {
    shown.expression.unwrap_or_else(|| shown.text()).to_owned()
}

fn routes_with(
    values: &Attributes<'_>,
    name: &str,
    is_group: bool,
    text_of: impl Fn(&Shown<'_>) -> String,
) -> BTreeSet<Route> {
    let text = |attribute: &str| values.get(attribute).map(&text_of).unwrap_or_default();
    let login_attribute = LazyCell::new(|| login_attribute(values, is_group));
    let mut routes = BTreeSet::new();
    for (&secret, value) in values.iter().filter(|(name, value)| is_transmitted(name) && !value.text().is_empty()) {
        let mut destinations = vec![(CONTROLLER, text(CONTROLLER), BMC_SETTINGS.map(text).to_vec())];
        // While a move is unfinished, actions also try its new address.
        destinations.push((bmc_network::PENDING, text(bmc_network::PENDING), Vec::new()));
        // Any BMC with this identity would be adopted, and get the secret.
        if text(CONTROLLER).is_empty() && identity::is_automatic(&text(POLICY), true) {
            let keys = identity::keys_of(values.iter().map(|(name, value)| (*name, value.text())));
            destinations.extend(keys.iter().map(|key| (POLICY, format!("{key:?}"), Vec::new())));
        }
        if is_sent_to_node(secret) {
            destinations.extend(UNNAMED_ADDRESSES.map(|via| (via, text(via), Vec::new())));
            // The set of routes drops an unnamed address that is added again here.
            match login_attribute.as_deref() {
                Some(via) => destinations.push((via, text(via), Vec::new())),
                None => destinations.push((NODE_NAME, name.to_owned(), Vec::new())),
            }
        }
        for (via, address, settings) in destinations.into_iter().filter(|(_, address, _)| !address.is_empty()) {
            let inherited = (value.from != Origin::Own).then(|| value.text().to_owned());
            routes.insert(Route { secret: secret.to_owned(), inherited, via: via.to_owned(), address, settings });
        }
    }
    routes
}

/// Returns the attribute from which actions take `{address}`; none if that is the name of the node.
fn login_attribute(values: &Attributes<'_>, is_group: bool) -> Option<String> {
    let mut texts = Vec::new();
    for (&name, shown) in values {
        // The expressions of a group are not evaluated, so examples stand for their results.
        let is_expression = is_group && shown.text().contains('{');
        let text = match name.rsplit('.').next() {
            Some("ipv4_address") if is_expression => "192.0.2.1",
            Some("ipv6_address") if is_expression => "2001:db8::1",
            _ => shown.text(),
        };
        texts.push((name, text));
    }
    login::address(texts).map(|found| found.attribute)
}

/// Returns the patterns of a node that is only in this group and has no own values.
fn patterns_of_group(source: &impl Source, group: &GroupName) -> BTreeSet<Route> {
    let mut values = Attributes::new();
    for group in [group, &everything()] {
        for (name, value) in source.group_attributes(group).filter(|(name, _)| is_relevant(name)) {
            let shown = Shown { value: Ok(value.into()), expression: None, from: Origin::Group(group.clone()) };
            values.entry(name).or_insert(shown);
        }
    }
    routes_with(&values, NODE_NAME, true, configured_text)
}

fn everything() -> GroupName {
    GroupName::new(EVERYTHING).expect("the name of that group is valid")
}

/// Returns the puts that record the routes of removed nodes, so that the removal can be undone without `secrets`.
pub(super) fn removal_records(before: &Values, nodes: &[&AffectedNode]) -> Vec<Put> {
    let resolver = Resolver::new(before);
    let mut puts = Vec::new();
    for node in nodes.iter().filter(|node| node.new.is_none()).filter_map(|node| node.old.as_ref()) {
        let routes = routes(&resolver.values(node, is_relevant), node);
        if !routes.is_empty() {
            let entity = Entity::Node(node.clone());
            puts.push(Put { entity, attribute: LAST_ROUTES.into(), value: Some(digest_of(&routes)) });
        }
    }
    puts
}

fn digest_of(routes: &BTreeSet<Route>) -> String {
    let fields: Vec<_> =
        routes.iter().map(|it| (&it.secret, &it.inherited, &it.via, &it.address, &it.settings)).collect();
    let text = serde_json::to_string(&fields).expect("strings can be serialized");
    HEXLOWER.encode(&digest::digest(&digest::SHA256, text.as_bytes()).as_ref()[..16])
}

/// Checks the routes of these nodes, and of the groups that the write changes.
pub(super) fn check(
    held: &Held<'_>,
    effect: &Effect<'_>,
    nodes: &[&AffectedNode],
    members: &BTreeSet<MemberName>,
) -> Result<(), Refusal> {
    if held.has_everywhere(&Right::Secrets) {
        return Ok(());
    }
    let (before, after) = (Resolver::new(effect.before), Resolver::new(&effect.after));
    let editable = LazyCell::new(|| held.nodes(effect.before, &Right::Edit));
    let approved = LazyCell::new(|| Approved::new(effect.before, &editable));
    let mut redirected = BTreeMap::<String, Vec<NodeName>>::new();
    let mut computed = Vec::new();
    for node in nodes {
        let Some(name) = &node.new else { continue };
        let values = after.values(name, is_relevant);
        let new = routes(&values, name);
        let old = node.old.as_ref().map(|old| routes(&before.values(old, is_relevant), old)).unwrap_or_default();
        if node.old.is_none() && effect.before.all(&Entity::Node(name.clone()), LAST_ROUTES) == [digest_of(&new)] {
            continue;
        }
        let has_own_settings =
            node.old.is_none() && BMC_SETTINGS.iter().any(|it| values.get(it).is_some_and(|it| it.from == Origin::Own));
        for route in new.difference(&old) {
            let is_meant = |pattern: &Route| pattern.secret == route.secret && pattern.via == route.via;
            let pattern = patterns(&values).into_iter().find(is_meant).map(Route::without_settings);
            let is_allowed = node.changes_name()
                && route.inherited.is_some()
                && !has_own_settings
                && pattern.is_some_and(|pattern| approved.allows(&pattern, &groups_of(&effect.after, name)));
            match host_from_name(route, name) {
                Some(host) if is_allowed => computed.push((name, route.secret.clone(), host)),
                _ => redirected.entry(route.secret.clone()).or_default().push(name.clone()),
            }
        }
    }
    if !computed.is_empty() {
        let wanted: BTreeSet<_> = computed.iter().map(|(_, _, host)| host).collect();
        let reader = AddressReader::new(&effect.after, members);
        let index = AddressIndex::filtered(&reader, |address| wanted.contains(address));
        let editable = held.nodes(&effect.after, &Right::Edit);
        for (node, secret, host) in &computed {
            if is_in_use(&index, host, node, &editable) {
                redirected.entry(secret.clone()).or_default().push((*node).clone());
            }
        }
    }
    if let Some((secret, mut nodes)) = redirected.pop_first() {
        nodes.sort();
        nodes.dedup();
        return refuse(held, &secret, &some_of(&nodes));
    }
    check_groups(held, effect)
}

/// Returns the host of a route, unless the name of the node chooses it freely: as an IP address, or with a domain.
fn host_from_name(route: &Route, node: &NodeName) -> Option<Address> {
    let host = Endpoint::parse(&route.address)?.host;
    let is_chosen = match &host {
        Address::Ip(_) => Address::host(node.as_str()).as_ref() == Some(&host),
        _ => node.as_str().contains('.'),
    };
    (!is_chosen).then_some(host)
}

/// Returns whether another node uses the host. Other systems behind the same BMC may exist if they are the user's.
///
/// Sites do not count here, because the user can choose the managers of their nodes.
fn is_in_use(index: &AddressIndex<'_>, host: &Address, node: &NodeName, editable: &BTreeSet<NodeName>) -> bool {
    let (own, others): (Vec<_>, Vec<_>) = index.find(host).iter().partition(|usage| usage.node == node);
    others.iter().any(|other| !editable.contains(other.node) || own.iter().any(|own| own.collides_with(other)))
}

/// Checks that no group gets a new pattern, which the next node in it would use.
fn check_groups(held: &Held<'_>, effect: &Effect<'_>) -> Result<(), Refusal> {
    let everything = everything();
    let mut groups: BTreeSet<_> = effect.groups().collect();
    if groups.contains(&everything) {
        groups.extend(effect.before.groups());
    }
    let common = patterns_of_group(effect.before, &everything);
    for group in groups {
        let old_name = match effect.old_names.get(&Owner::Group(group.clone())) {
            Some(Owner::Group(old)) => old,
            _ => group,
        };
        let old = patterns_of_group(effect.before, old_name);
        if let Some(new) = patterns_of_group(&effect.after, group).difference(&old).find(|it| !common.contains(*it)) {
            return refuse(held, &new.secret, &format!("the group {group}"));
        }
    }
    Ok(())
}

fn refuse(held: &Held<'_>, secret: &str, owner: &str) -> Result<(), Refusal> {
    let secret = if secret == BMC_SECRETS[0] { "the BMC password" } else { secret };
    held.check_everywhere(&Right::Secrets, &format!("change where {secret} of {owner} is sent"))
}

/// The patterns that a user may apply to another node name.
struct Approved {
    /// The routes of the nodes that the user may edit.
    of_nodes: BTreeSet<Route>,
    /// The routes of `everything`, and of the groups whose nodes the user may all edit.
    of_groups: BTreeMap<GroupName, BTreeSet<Route>>,
}

impl Approved {
    fn new(values: &Values, editable: &BTreeSet<NodeName>) -> Self {
        let resolver = Resolver::new(values);
        let others = values.nodes().filter(|node| !editable.contains(*node));
        let foreign: BTreeSet<_> = others.flat_map(|node| groups_of(values, node)).collect();
        let own = values.groups().filter(|group| !foreign.contains(*group)).cloned().chain([everything()]);
        let of_group = |group| {
            let patterns = patterns_of_group(values, &group).into_iter().map(Route::without_settings).collect();
            (group, patterns)
        };
        let of_nodes = editable.iter().flat_map(|node| patterns(&resolver.values(node, is_relevant)));
        Self { of_nodes: of_nodes.map(Route::without_settings).collect(), of_groups: own.map(of_group).collect() }
    }

    /// Returns whether a node in these groups may have a pattern. One that reads other attributes is never allowed.
    fn allows(&self, pattern: &Route, groups: &[GroupName]) -> bool {
        let reads_attributes =
            matches!(Expression::parse(&pattern.address), Ok(Some(it)) if !it.attributes().is_empty());
        let mut of_groups = groups.iter().filter_map(|group| self.of_groups.get(group));
        !reads_attributes && (self.of_nodes.contains(pattern) || of_groups.any(|patterns| patterns.contains(pattern)))
    }
}
