//! Parses the verb, path and parameters of a request into an [`Operation`].

mod changes;
mod parameters;
#[cfg(test)]
mod tests;

use collective_api::{AttributeChanges, GroupName, NodeName};
use collective_nodes::noderange;
use collective_types::name::NODE_NAME_BYTES_MAX;

pub(crate) use self::parameters::Parameters;
use crate::error::Error;

const ROOT: &[&str] = &["noderange/", "nodes/", "nodegroups/"];
const NODE: &[&str] = &["attributes/", "boot/", "deployment/", "health/", "identify", "power/", "sensors/"];
const NODERANGE: &[&str] =
    &["attributes/", "boot/", "deployment/", "health/", "identify", "power/", "sensors/", "nodes/"];
const SENSOR_COLLECTIONS: &[&str] = &["all/", "normalized/", "energy/", "temperature/", "power/", "fans/"];
/// The categories of sensors, each with the argument of the action `sensors` that selects it.
const SENSOR_CATEGORIES: [(&str, &str); 5] =
    [("all", ""), ("energy", "energy"), ("temperature", "temperature"), ("power", "power,current"), ("fans", "fans")];

const POWER_STATES: &[&str] = &["on", "off", "reset", "boot", "shutdown", "diag"];
const BOOT_DEVICES: &[&str] = &["default", "network", "hd", "cd", "usb", "http", "setup", "floppy"];
const LOCK_STATES: &[&str] = &["unlocked", "locked", "autolock"];
const IDENTIFY_STATES: &[&str] = &["on", "off", "blink"];
/// The boot mode that leaves the node's mode as it is.
pub(crate) const UNSPECIFIED: &str = "unspecified";

/// The maximum length of a text with expressions, in bytes. It is evaluated once for each node.
const TEMPLATE_BYTES_MAX: usize = 16 << 10;
/// How many characters of a client's text an error repeats.
const EXCERPT_CHARS_MAX: usize = 200;

/// What a request does to its resource. Confluent's clients use "create" and "update" for the same resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verb {
    Read,
    Write,
    Delete,
}

/// A valid request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// Lists a collection whose children are fixed.
    List(&'static [&'static str]),
    ListNodes,
    ListGroups,
    /// Defines the nodes that do not exist, and changes the others.
    CreateNodes {
        names: String,
        changes: AttributeChanges,
    },
    /// Defines a group, or changes it if it exists.
    CreateGroup {
        group: GroupName,
        changes: AttributeChanges,
    },
    /// Abbreviates the names of nodes, which are separated by commas.
    Abbreviate(String),
    Nodes(Scope, NodeOperation),
    Group(GroupName, GroupOperation),
}

/// The nodes in a path.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// `/nodes/NODE`, which never means a group or a range.
    Node(NodeName),
    /// `/noderange/NODERANGE`.
    Range(String),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NodeOperation {
    List(&'static [&'static str]),
    ListNodes,
    Delete,
    ReadAttributes(Listing),
    WriteAttributes(Listing, AttributeChanges),
    /// Evaluates a text with expressions.
    Evaluate(String),
    /// Gives each node the name that a text with expressions yields.
    Rename(String),
    ReadLock,
    SetLock(&'static str),
    ReadIdentify,
    Hardware(Hardware),
}

/// An operation that runs an action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Hardware {
    ReadPower,
    SetPower(&'static str),
    ReadBootDevice,
    SetBootDevice {
        device: &'static str,
        mode: &'static str,
        is_persistent: bool,
    },
    Identify(&'static str),
    ReadHealth,
    /// Lists the sensors that this argument of the action selects.
    ListSensors(&'static str),
    ReadSensors(SensorChoice),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SensorChoice {
    /// Those that this argument of the action selects.
    Category(&'static str),
    Named(String),
    InletTemperature,
    AverageCpuTemperature,
    TotalPower,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum GroupOperation {
    List(&'static [&'static str]),
    Delete,
    ReadAttributes(Listing),
    WriteAttributes(Listing, AttributeChanges),
    Rename(GroupName),
}

/// Which attributes a reply lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Listing {
    /// Those that have a value.
    Current,
    /// Also the other attributes that Confluent has.
    All,
}

impl Scope {
    /// Returns the noderange for a request.
    pub(crate) fn noderange(&self) -> String {
        match self {
            Self::Node(node) => node.to_string(),
            Self::Range(range) => range.clone(),
        }
    }
}

impl Operation {
    /// Parses a request. `path` has the segments between the slashes.
    pub(crate) fn parse(verb: Verb, path: &[&str], parameters: Parameters) -> Result<Self, Error> {
        match (path, verb) {
            ([], _) => read_only(verb, Self::List(ROOT)),
            (["nodes"], Verb::Write) => create_node(parameters),
            (["nodes"], _) => read_only(verb, Self::ListNodes),
            (["noderange"], Verb::Write) => {
                let (names, changes) = parameters.into_definition()?;
                Ok(Self::CreateNodes { names, changes })
            }
            (["noderange"], _) => read_only(verb, Self::List(&[])),
            (["nodegroups"], Verb::Write) => {
                let (name, changes) = parameters.into_definition()?;
                Ok(Self::CreateGroup { group: new_group_name(&name)?, changes })
            }
            (["nodegroups"], _) => read_only(verb, Self::ListGroups),
            (["noderange", _, "abbreviate"], Verb::Write) => abbreviate(&parameters),
            (["noderange", _, "abbreviate"], _) => Err(unsupported(verb)),
            (["noderange", range, "nodes"], _) => {
                read_only(verb, Self::Nodes(Scope::Range((*range).to_owned()), NodeOperation::ListNodes))
            }
            (["nodes", name, rest @ ..] | ["noderange", _, "nodes", name, rest @ ..], _) => {
                let node = NodeName::new(name).map_err(|_| not_found("node", name))?;
                Ok(Self::Nodes(Scope::Node(node), node_operation(verb, rest, NODE, parameters)?))
            }
            (["noderange", range, rest @ ..], _) => {
                Ok(Self::Nodes(Scope::Range((*range).to_owned()), node_operation(verb, rest, NODERANGE, parameters)?))
            }
            (["nodegroups", name, rest @ ..], _) => {
                let group = GroupName::new(name).map_err(|_| not_found("group", name))?;
                Ok(Self::Group(group, group_operation(verb, rest, parameters)?))
            }
            _ => Err(unknown_resource(path)),
        }
    }

    /// Returns the changes of attributes that the client has sent, if any.
    pub(crate) const fn changes(&self) -> Option<&AttributeChanges> {
        match self {
            Self::CreateNodes { changes, .. }
            | Self::CreateGroup { changes, .. }
            | Self::Nodes(_, NodeOperation::WriteAttributes(_, changes))
            | Self::Group(_, GroupOperation::WriteAttributes(_, changes)) => Some(changes),
            _ => None,
        }
    }
}

/// Splits a path into its segments. A final slash makes no difference.
pub(crate) fn segments(path: &str) -> impl Iterator<Item = &str> {
    // No resource is this deep, so the rest can stay one segment.
    const SEGMENTS_MAX: usize = 10;
    let path = path.strip_prefix('/').unwrap_or(path);
    let count = if path.is_empty() { 0 } else { SEGMENTS_MAX };
    path.strip_suffix('/').unwrap_or(path).splitn(count, '/')
}

fn node_operation(
    verb: Verb,
    path: &[&str],
    children: &'static [&'static str],
    parameters: Parameters,
) -> Result<NodeOperation, Error> {
    let hardware = NodeOperation::Hardware;
    let operation = match (path, verb) {
        ([], Verb::Delete) => NodeOperation::Delete,
        (["attributes", name @ ("current" | "all")], Verb::Write) => {
            NodeOperation::WriteAttributes(listing(name), parameters.into_changes()?)
        }
        (["attributes", "expression"], Verb::Write) => NodeOperation::Evaluate(template(&parameters, "expression")?),
        (["attributes", "rename"], Verb::Write) => NodeOperation::Rename(template(&parameters, "rename")?),
        (["attributes", "expression" | "rename"], _) => return Err(unsupported(verb)),
        (["deployment", "lock"], Verb::Write) => NodeOperation::SetLock(parameters.choice("lock", LOCK_STATES)?),
        (["power", "state"], Verb::Write) => hardware(Hardware::SetPower(parameters.choice("state", POWER_STATES)?)),
        (["boot", "nextdevice"], Verb::Write) => hardware(set_boot_device(&parameters)?),
        (["identify"], Verb::Write) => hardware(Hardware::Identify(parameters.choice("identify", IDENTIFY_STATES)?)),
        ([], _) => read_only(verb, NodeOperation::List(children))?,
        _ => read_only(verb, node_read(path).ok_or_else(|| unknown_resource(path))?)?,
    };
    Ok(operation)
}

/// Returns the operation that reads a resource below a node, if there is such a resource.
fn node_read(path: &[&str]) -> Option<NodeOperation> {
    let sensors = |choice| NodeOperation::Hardware(Hardware::ReadSensors(choice));
    Some(match path {
        ["attributes"] => NodeOperation::List(&["all", "current", "expression", "rename"]),
        ["attributes", name @ ("current" | "all")] => NodeOperation::ReadAttributes(listing(name)),
        ["deployment"] => NodeOperation::List(&["lock"]),
        ["deployment", "lock"] => NodeOperation::ReadLock,
        ["power"] => NodeOperation::List(&["state"]),
        ["power", "state"] => NodeOperation::Hardware(Hardware::ReadPower),
        ["boot"] => NodeOperation::List(&["nextdevice"]),
        ["boot", "nextdevice"] => NodeOperation::Hardware(Hardware::ReadBootDevice),
        ["identify"] => NodeOperation::ReadIdentify,
        ["health"] => NodeOperation::List(&["hardware"]),
        ["health", "hardware"] => NodeOperation::Hardware(Hardware::ReadHealth),
        ["sensors"] => NodeOperation::List(&["hardware/"]),
        ["sensors", "hardware"] => NodeOperation::List(SENSOR_COLLECTIONS),
        ["sensors", "hardware", "normalized"] => {
            NodeOperation::List(&["inlet_temp", "average_cpu_temp", "total_power"])
        }
        ["sensors", "hardware", "normalized", "inlet_temp"] => sensors(SensorChoice::InletTemperature),
        ["sensors", "hardware", "normalized", "average_cpu_temp"] => sensors(SensorChoice::AverageCpuTemperature),
        ["sensors", "hardware", "normalized", "total_power"] => sensors(SensorChoice::TotalPower),
        ["sensors", "hardware", category, rest @ ..] => {
            let (_, selection) = SENSOR_CATEGORIES.into_iter().find(|(name, _)| name == category)?;
            match rest {
                [] => NodeOperation::Hardware(Hardware::ListSensors(selection)),
                ["all"] => sensors(SensorChoice::Category(selection)),
                // As in Confluent, a name finds its sensor in any category.
                [name] => sensors(SensorChoice::Named(excerpt(name))),
                _ => return None,
            }
        }
        _ => return None,
    })
}

fn group_operation(verb: Verb, path: &[&str], parameters: Parameters) -> Result<GroupOperation, Error> {
    match (path, verb) {
        ([], Verb::Delete) => Ok(GroupOperation::Delete),
        ([], _) => read_only(verb, GroupOperation::List(&["attributes/"])),
        (["attributes"], _) => read_only(verb, GroupOperation::List(&["all", "current", "rename"])),
        (["attributes", name @ ("current" | "all")], Verb::Write) => {
            Ok(GroupOperation::WriteAttributes(listing(name), parameters.into_changes()?))
        }
        (["attributes", name @ ("current" | "all")], _) => {
            read_only(verb, GroupOperation::ReadAttributes(listing(name)))
        }
        (["attributes", "rename"], Verb::Write) => {
            Ok(GroupOperation::Rename(new_group_name(parameters.text("rename")?)?))
        }
        (["attributes", "rename"], _) => Err(unsupported(verb)),
        _ => Err(unknown_resource(path)),
    }
}

fn create_node(parameters: Parameters) -> Result<Operation, Error> {
    let (name, changes) = parameters.into_definition()?;
    NodeName::new(&name).map_err(|error| Error::bad_request(error.to_string()))?;
    refuse_range(&name)?;
    Ok(Operation::CreateNodes { names: name, changes })
}

fn abbreviate(parameters: &Parameters) -> Result<Operation, Error> {
    let names = parameters.list("nodes")?;
    match names.split(',').find(|name| name.len() > NODE_NAME_BYTES_MAX) {
        Some(name) => Err(Error::bad_request(format!("{} is longer than {NODE_NAME_BYTES_MAX} bytes", excerpt(name)))),
        None => Ok(Operation::Abbreviate(names)),
    }
}

fn new_group_name(name: &str) -> Result<GroupName, Error> {
    let group = GroupName::new(name).map_err(|error| Error::bad_request(error.to_string()))?;
    refuse_range(name)?;
    Ok(group)
}

/// Refuses a name such as `n1-n4`, which a request would take for several names.
pub(crate) fn refuse_range(name: &str) -> Result<(), Error> {
    if !noderange::is_one_new_name(name) {
        return Err(Error::bad_request(format!("{name} is a range, not one name")));
    }
    Ok(())
}

fn set_boot_device(parameters: &Parameters) -> Result<Hardware, Error> {
    let device = parameters.choice("nextdevice", BOOT_DEVICES)?;
    let mode = if parameters.has("bootmode") {
        parameters.choice("bootmode", &[UNSPECIFIED, "uefi", "bios"])?
    } else {
        UNSPECIFIED
    };
    Ok(Hardware::SetBootDevice { device, mode, is_persistent: parameters.flag("persistent")? })
}

fn template(parameters: &Parameters, key: &str) -> Result<String, Error> {
    let text = parameters.text(key)?;
    if text.len() > TEMPLATE_BYTES_MAX {
        return Err(Error::too_large(&format!("the parameter {key}"), TEMPLATE_BYTES_MAX));
    }
    Ok(text.to_owned())
}

fn listing(name: &str) -> Listing {
    if name == "all" { Listing::All } else { Listing::Current }
}

fn read_only<T>(verb: Verb, read: T) -> Result<T, Error> {
    if verb == Verb::Read { Ok(read) } else { Err(unsupported(verb)) }
}

fn unsupported(verb: Verb) -> Error {
    Error::bad_request(match verb {
        Verb::Read => "this resource cannot be read",
        Verb::Write => "this resource cannot be changed",
        Verb::Delete => "this resource cannot be deleted",
    })
}

fn unknown_resource(path: &[&str]) -> Error {
    let path = excerpt(&path.join("/"));
    Error::not_found(format!("resource {path} not found; Collective serves only a part of Confluent's API"))
}

/// Returns the error for an unknown node or group.
pub(crate) fn not_found(kind: &str, name: &str) -> Error {
    Error::not_found(format!("{kind} {} not found", excerpt(name)))
}

/// Shortens a client's text for an error message.
pub(crate) fn excerpt(text: &str) -> String {
    text.chars().take(EXCERPT_CHARS_MAX).collect()
}
