//! Finds an action by its name, and prepares the invocation that runs it on a node. An action is a command that an
//! administrator defines for nodes, in one TOML file each.

mod file;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use collective_api::{REBOOT, only_read};
use collective_nodes::interfaces::login::BOOT_ADDRESS;
use collective_nodes::schema;
use collective_planner::rights::secret_routes::is_sent_to_node;
use collective_types::bmc::network::PENDING_CHANGE;
use collective_types::count::count;
use collective_types::name::{AttributeName, NodeName};
use serde_json::json;

use super::sources::files_in;
use super::template::{Template, Values};
use super::{Authority, Device, Invocation, OUTPUT_BYTES_MAX, Queue, environment, permissions, shipped};

pub(super) use file::parse;
pub use file::{Problem, of_text};

/// The program that talks to BMCs. Its calls wait in a [`Queue`] of the BMC.
pub(super) const BMC_PROGRAM: &str = "bmc";
/// The action that is urgent whatever program it starts.
const POWER_ACTION: &str = "power";

/// Why an action cannot be run. Nothing was started.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ActionError {
    /// There is no such action.
    #[error("action {name:?} not found{}", others(known))]
    Unknown {
        /// The requested name.
        name: String,
        /// The names of the existing actions, separated by commas.
        known: String,
    },
    /// Its definition has an error.
    #[error("invalid action definition: {0}")]
    Broken(Problem),
    /// The command uses an attribute that the node does not have.
    #[error("action {action:?} needs the attribute {attribute} of {node}{}", way_to_set(node, attribute))]
    MissingAttribute {
        /// The action.
        action: String,
        /// The node.
        node: NodeName,
        /// The attribute.
        attribute: AttributeName,
    },
    /// Too few or too many arguments.
    #[error("action {action:?} takes {}, {given} given", count(*.wanted, "argument"))]
    Arguments {
        /// The action.
        action: String,
        /// How many were given.
        given: usize,
        /// How many it takes: at least, if too few were given, and otherwise at most.
        wanted: usize,
    },
    /// The first argument is not one of the allowed values.
    #[error("action {action:?} does not accept {given:?}; valid values: {choices}")]
    Choice {
        /// The action.
        action: String,
        /// The argument.
        given: String,
        /// The allowed values.
        choices: String,
    },
    /// The action cannot be a monitor, because it needs arguments or changes the node.
    #[error("action {action:?} cannot be a monitor: a monitor must be read-only and run without arguments")]
    NoMonitor {
        /// The action.
        action: String,
    },
    /// A value contains a NUL byte, which the arguments of a program cannot.
    #[error("a value for action {action:?} contains a NUL byte")]
    Nul {
        /// The action.
        action: String,
    },
    /// The program is missing, cannot be executed, or can be changed by other users.
    #[error("{program} of action {action:?} {reason}")]
    Program {
        /// The action.
        action: String,
        /// The program.
        program: String,
        /// A description of the problem.
        reason: String,
    },
}

/// Returns the end of the message for an unknown action: the actions that exist.
fn others(known: &str) -> String {
    if known.is_empty() { "; no actions are defined".to_owned() } else { format!("; available actions: {known}") }
}

/// Returns how to set an attribute that an action needs.
fn way_to_set(node: &NodeName, attribute: &AttributeName) -> String {
    if schema::is_known(attribute.as_str()) {
        return format!("; to set it: collective attrib {node} {attribute}=VALUE");
    }
    let nearest = schema::meant_attribute(attribute.as_str());
    format!(
        ", which is not a known attribute{}",
        nearest.map(|name| format!("; did you mean {name}?")).unwrap_or_default()
    )
}

/// One action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Action {
    /// The name: the file name without its extension.
    pub name: String,
    /// A description for users.
    pub description: String,
    /// How long it may run.
    pub timeout: Duration,
    /// How many arguments it takes.
    pub arguments: usize,
    /// Whether it may change the node. A read-only action runs on any number of nodes without confirmation.
    pub changes: bool,
    /// The first arguments with which it only reads.
    pub reads: Vec<String>,
    /// How often each manager repeats it on its nodes, without arguments; none if only on request.
    pub monitor: Option<Duration>,
    /// Whether it is interactive, like a terminal. It then runs until the last user disconnects.
    pub terminal: bool,
    /// Whether a job may run it again when its outcome is unknown.
    pub(super) is_repeatable: bool,
    /// The allowed values of the first argument. If the list is empty, any value is allowed.
    choices: Vec<String>,
    /// The defaults for missing attributes and arguments, by the name or number of their placeholder.
    pub(super) defaults: BTreeMap<String, String>,
    program: String,
    pub(super) command: Vec<Template>,
    pub(super) env: BTreeMap<String, Template>,
}

/// Definitions that all members share, by the names of the actions.
pub type Definitions = BTreeMap<String, String>;

/// The actions of one directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Actions {
    pub(super) actions: BTreeMap<String, Action>,
    problems: Vec<Problem>,
}

impl Actions {
    /// Reads every `NAME.toml` in a directory. A local file overrides a shared definition of the same name, which
    /// overrides a built-in action. An invalid file is recorded as a problem and does not affect the others.
    pub fn load(dir: &Path, shared: &Definitions) -> Self {
        let shipped = shipped::all().map(|action| (action.name.clone(), action.clone()));
        let mut loaded = Self { actions: shipped.collect(), problems: Vec::new() };
        for (name, text) in shared {
            match of_text(Path::new(name), name, text) {
                Ok(action) => drop(loaded.actions.insert(name.clone(), action)),
                Err(problem) => loaded.problems.push(problem),
            }
        }
        let mut paths = files_in(dir);
        paths.retain(|path| path.extension().is_some_and(|end| end == "toml"));
        for path in paths {
            match file::load(&path) {
                Ok(action) => drop(loaded.actions.insert(action.name.clone(), action)),
                Err(problem) => loaded.problems.push(problem),
            }
        }
        loaded
    }

    /// Reads only the action with that name.
    ///
    /// # Errors
    /// [`ActionError`] when the action does not exist or its definition has an error.
    pub fn find(dir: &Path, shared: &Definitions, name: &str) -> Result<Action, ActionError> {
        let path = dir.join(format!("{name}.toml"));
        if NodeName::new(name).is_ok() && path.symlink_metadata().is_ok() {
            return file::load(&path).map_err(ActionError::Broken);
        }
        if let Some(text) = shared.get(name) {
            return of_text(Path::new(name), name, text).map_err(ActionError::Broken);
        }
        shipped::all().find(|action| action.name == name).cloned().ok_or_else(|| Self::load(dir, shared).unknown(name))
    }

    fn unknown(&self, name: &str) -> ActionError {
        let known = self.actions.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
        ActionError::Unknown { name: name.chars().take(80).collect(), known }
    }

    /// Returns all actions, sorted by name.
    pub fn list(&self) -> impl Iterator<Item = &Action> {
        self.actions.values()
    }

    /// Returns the action with that name.
    pub fn get(&self, name: &str) -> Option<&Action> {
        self.actions.get(name)
    }

    /// Returns the problems of the definitions that cannot be used.
    pub fn problems(&self) -> &[Problem] {
        &self.problems
    }

    /// Creates the invocation that runs an action on a node.
    ///
    /// `attributes` returns the value of an attribute of the node.
    ///
    /// # Errors
    /// [`ActionError`]; it names what is missing.
    pub fn prepare(
        &self,
        name: &str,
        node: &NodeName,
        arguments: &[String],
        authority: &Authority,
        attributes: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Invocation, ActionError> {
        let action = self.get(name).ok_or_else(|| self.unknown(name))?;
        action.prepare(node, arguments, authority, attributes)
    }
}

impl Action {
    /// Returns whether the action may change the node with these arguments. With invalid arguments it does not run.
    pub(crate) fn changes_with(&self, arguments: &[String]) -> bool {
        let reads = |arguments: &[String]| only_read(&self.reads, arguments);
        self.changes && !reads(arguments) && self.complete(arguments).is_ok_and(|complete| !reads(&complete))
    }

    /// Returns the first arguments that make the action read-only. An empty string stands for no argument.
    pub(crate) fn reading_words(&self) -> Vec<String> {
        let is_default = self.defaults.get("0").is_some_and(|word| !word.is_empty() && self.reads.contains(word));
        let none = (is_default && !self.reads.contains(&String::new())).then(String::new);
        self.reads.iter().cloned().chain(none).collect()
    }

    /// Returns whether it never waits behind long actions: it is `power`, or another short call of a BMC.
    pub(crate) fn is_urgent_with(&self, arguments: &[String]) -> bool {
        self.name == POWER_ACTION || self.queue_with(arguments).is_some_and(|queue| queue != Queue::Surveys)
    }

    /// Returns whether it is a graceful shutdown through a BMC, which waits for the operating system.
    pub(crate) fn is_shutdown_with(&self, arguments: &[String]) -> bool {
        self.queue_with(arguments) == Some(Queue::Shutdowns)
    }

    /// Returns whether it is a call of a BMC, which mostly waits for answers.
    pub(crate) fn is_light_with(&self, arguments: &[String]) -> bool {
        self.queue_with(arguments).is_some()
    }

    /// Returns whether the action gets the address of the node's BMC, whichever program it starts.
    pub fn uses_bmc(&self) -> bool {
        let mut attributes = self.command.iter().chain(self.env.values()).flat_map(Template::attributes);
        attributes.any(|name| schema::resolve(name.as_str()) == schema::CONTROLLER)
    }

    /// Returns whether the action can be a monitor: it needs no arguments, and is read-only without them.
    pub fn may_monitor(&self) -> bool {
        // `identify` is harmless and counts as read-only, but it changes the LED.
        self.complete(&[]).is_ok() && !self.changes_with(&[]) && !self.terminal && self.name != "identify"
    }

    /// Returns the queue in which it waits for a BMC; none if it does not.
    fn queue_with(&self, arguments: &[String]) -> Option<Queue> {
        // A console stays open, and others must still be able to power the node off.
        if self.program != BMC_PROGRAM || self.terminal {
            return None;
        }
        let arguments = self.complete(arguments).ok()?;
        let words: Vec<_> = self.command.iter().map(|template| template.outline(&arguments)).collect();
        // The same holds for a firmware update, which takes up to an hour.
        if words.first().is_some_and(|word| word == "update") {
            return None;
        }
        Some(Queue::of(words.iter().map(String::as_str)))
    }

    /// Returns the arguments, with defaults for the missing ones.
    ///
    /// # Errors
    /// [`ActionError`] if there are too few or too many, or the first one is none that the action takes.
    pub(super) fn complete(&self, arguments: &[String]) -> Result<Vec<String>, ActionError> {
        let missing = (arguments.len()..self.arguments).map(|number| self.defaults.get(&number.to_string()).cloned());
        let missing: Option<Vec<_>> = if arguments.len() <= self.arguments { missing.collect() } else { None };
        let Some(missing) = missing else {
            let given = arguments.len();
            let last_required =
                (given..self.arguments).rfind(|number| !self.defaults.contains_key(&number.to_string()));
            let wanted = last_required.map_or(self.arguments, |number| number + 1);
            return Err(ActionError::Arguments { action: self.name.clone(), given, wanted });
        };
        let arguments = [arguments, &missing].concat();
        if let Some(first) = arguments.first()
            && !self.choices.is_empty()
            && !self.choices.contains(first)
        {
            let mut words: Vec<_> = self.choices.iter().map(String::as_str).filter(|word| !word.is_empty()).collect();
            // A job performs `power reboot` as `shutdown` and `on`, so no definition lists it.
            if self.name == POWER_ACTION
                && first != REBOOT
                && !words.contains(&REBOOT)
                && let Some(shutdown) = words.iter().position(|word| *word == "shutdown")
            {
                words.insert(shutdown + 1, REBOOT);
            }
            let (action, choices) = (self.name.clone(), words.join(", "));
            return Err(ActionError::Choice { action, given: first.clone(), choices });
        }
        Ok(arguments)
    }

    /// Creates the invocation that runs this action on a node; see [`Actions::prepare`].
    ///
    /// # Errors
    /// [`ActionError`]; it names what is missing.
    pub fn prepare(
        &self,
        node: &NodeName,
        arguments: &[String],
        authority: &Authority,
        attributes: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Invocation, ActionError> {
        let arguments = &self.complete(arguments)?[..];
        // Rights protect only the destinations that the attributes select. A boot network that is enabled later must
        // not redirect a secret to an address that a user without the right `secrets` has stored.
        let sends_secret = self.env.values().flat_map(Template::secrets).any(|name| is_sent_to_node(name.as_str()));
        let attributes = &|name: &str| if sends_secret && name == BOOT_ADDRESS { None } else { attributes(name) };
        let values = Values { action: &self.name, node, arguments, attributes, defaults: &self.defaults };
        if self.program == BMC_PROGRAM {
            super::bmc_program::note_use();
        }
        let mut argv = vec![self.find_program()?];
        for template in &self.command {
            argv.push(template.fill(&values)?);
        }
        let mut env = environment(authority, Some(node));
        env.insert("COLLECTIVE_ACTION".to_owned(), self.name.clone());
        for (name, template) in &self.env {
            env.insert(name.clone(), template.fill(&values)?);
        }
        // The BMC may be at either address of an unfinished move.
        if env.contains_key("BMC_HOST") {
            env.extend(attributes(schema::bmc_network::PENDING).map(|change| (PENDING_CHANGE.to_owned(), change)));
        }
        let stdin = json!({
            "schema": "collective.action/1",
            "action": self.name,
            "node": node,
            "arguments": arguments,
            "member": authority.member,
            "token": authority.token,
        });
        let (deadline, timeout) = (authority.deadline, self.timeout);
        let secrets = self.env.values().flat_map(Template::secrets).map(AttributeName::as_str);
        // The user of a BMC is often `root`, which a console shows in every prompt.
        let secrets = secrets.filter(|name| !self.terminal || *name != schema::resolve("bmcuser"));
        let part = |name: &str| env.get(name).map_or("", String::as_str);
        Ok(Invocation {
            device: self.queue_with(arguments).map(|queue| Device::new(part("BMC_HOST"), part("BMC_PORT"), queue)),
            is_urgent: self.is_urgent_with(arguments),
            node: Some(node.clone()),
            argv,
            env,
            secrets: secrets.filter_map(attributes).collect(),
            stdin: format!("{stdin}\n"),
            deadline,
            timeout,
            output_bytes_max: OUTPUT_BYTES_MAX,
            terminal: None,
        })
    }

    /// Finds the program and checks that no other user can change it.
    pub(super) fn find_program(&self) -> Result<String, ActionError> {
        let fails = |reason| ActionError::Program { action: self.name.clone(), program: self.program.clone(), reason };
        permissions::program(&self.program).map_err(fails)
    }
}

#[cfg(test)]
mod tests {
    use collective_types::name::MemberName;
    use collective_types::time::Instant;

    use super::*;

    fn power() -> Actions {
        let text = r#"
            description = "Switches a node on or off"
            command = ["/bin/echo", "-H", "{bmc}", "power", "{0}"]
            timeout = "5m"
            env = { IPMI_PASSWORD = "{secret.hardwaremanagementpassword}" }
        "#;
        let action = parse("power", text).expect("a definition");
        Actions { actions: BTreeMap::from([("power".to_owned(), action)]), problems: Vec::new() }
    }

    fn prepare(arguments: &[&str], attributes: &[(&str, &str)]) -> Result<Invocation, ActionError> {
        let arguments: Vec<_> = arguments.iter().map(|&argument| argument.to_owned()).collect();
        let authority = Authority {
            member: MemberName::new("mgt1").expect("a name"),
            token: "0.4.2".to_owned(),
            deadline: Instant::from_nanos(7_000_000),
        };
        let values: BTreeMap<_, _> = attributes.iter().copied().collect();
        let lookup = |name: &str| values.get(name).map(|&value| value.to_owned());
        power().prepare("power", &NodeName::new("n1").expect("a name"), &arguments, &authority, &lookup)
    }

    const SET: [(&str, &str); 2] =
        [("hardwaremanagement.manager", "10.0.0.1/24"), ("secret.hardwaremanagementpassword", "hush")];

    #[test]
    fn an_invocation_has_its_arguments_filled_in_and_its_right_to_act_in_the_environment() {
        let invocation = prepare(&["on"], &SET).expect("all there");
        assert_eq!(invocation.argv, ["/bin/echo", "-H", "10.0.0.1", "power", "on"]);
        for (name, value) in [
            ("COLLECTIVE_TOKEN", "0.4.2"),
            ("COLLECTIVE_NODE", "n1"),
            ("COLLECTIVE_MEMBER", "mgt1"),
            ("COLLECTIVE_ACTION", "power"),
            ("COLLECTIVE_DEADLINE_MS", "7"),
            ("IPMI_PASSWORD", "hush"),
        ] {
            assert_eq!(invocation.env[name], value, "{name}");
        }
        assert_eq!(
            (invocation.timeout, invocation.deadline),
            (Duration::from_secs(300), Instant::from_nanos(7_000_000))
        );
        assert!(!invocation.stdin.contains("hush"));
    }

    #[test]
    fn missing_and_surplus_inputs_are_reported() {
        let missing = prepare(&["on"], &SET[1..]).expect_err("no bmc").to_string();
        assert!(missing.contains("collective attrib n1 hardwaremanagement.manager=VALUE"), "{missing}");
        let wanted = |given| ActionError::Arguments { action: "power".into(), given, wanted: 1 };
        assert_eq!(prepare(&[], &SET), Err(wanted(0)));
        assert_eq!(prepare(&["on", "off"], &SET), Err(wanted(2)));
        let unknown = power().prepare("pwoer", &NodeName::new("n1").expect("a name"), &[], &authority(), &|_| None);
        assert_eq!(
            unknown.expect_err("a typing error").to_string(),
            "action \"pwoer\" not found; available actions: power"
        );
    }

    #[test]
    fn a_boot_network_does_not_redirect_a_secret_that_is_sent_to_the_node() {
        let node = NodeName::new("n1").expect("a name");
        for (secret, address) in [
            ("secret.adminpassword", "192.0.2.1"),
            ("secret.snmpcommunity", "192.0.2.1"),
            ("secret.sshauthority", "10.0.0.1"),
            ("secret.hardwaremanagementpassword", "10.0.0.1"),
        ] {
            let text = format!("command = ['/bin/echo', '{{address}}']\nenv = {{ SECRET = '{{{secret}}}' }}");
            let stored = [("net.ipv4_address", "192.0.2.1"), (BOOT_ADDRESS, "10.0.0.1"), (secret, "hush")];
            let stored = BTreeMap::from(stored.map(|(name, value)| (name.to_owned(), value.to_owned())));
            let action = parse("login", &text).expect("a definition");
            let invocation = action.prepare(&node, &[], &authority(), &|name| crate::actions::look_up(&stored, name));
            assert_eq!(invocation.expect("an invocation").argv[1], address, "{secret}");
        }
    }

    fn authority() -> Authority {
        Authority { member: MemberName::new("m").expect("a name"), token: String::new(), deadline: Instant::ZERO }
    }

    #[test]
    fn a_program_is_looked_up_in_path_and_must_be_there() {
        let action = parse("x", "command = [\"sh\"]").expect("a definition");
        assert!(action.find_program().expect("every system has it").ends_with("/sh"));
        let action = parse("x", "command = [\"no-such-program\"]").expect("a definition");
        assert!(action.find_program().expect_err("not there").to_string().contains("install it"));
    }

    #[test]
    fn reboot_is_suggested_only_for_power_and_only_once() {
        for (name, choices, typed, suggestions) in [
            ("service", &["shutdown"][..], "restart", 0),
            ("power", &["shutdown"], "reboot", 0),
            ("power", &["shutdown", "reboot"], "restart", 1),
        ] {
            let mut action = shipped::all().find(|action| action.name == "power").expect("shipped").clone();
            action.name = name.to_owned();
            action.choices = choices.iter().map(|&word| word.to_owned()).collect();
            let error = action.complete(&[typed.to_owned()]).expect_err("no such argument").to_string();
            let (_, rest) = error.split_once("shutdown").expect("the valid values");
            assert_eq!(rest.matches(" reboot").count(), suggestions, "{error}");
        }
    }
}
