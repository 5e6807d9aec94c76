//! The access control types: rights that users other than administrators can hold, their grantees, and their JSON
//! format.

use std::fmt;
use std::str::FromStr;

use collective_nodes::schema;
use collective_types::name::NodeName;
pub use collective_types::person::Person;
use collective_types::power::PowerCommand;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{CONSOLE_ACTION, LIST_ACTIONS};

/// A permission that a user can be granted. Its JSON form is its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
pub enum Right {
    /// To query nodes, watch their consoles, and read the log. Every other right includes it for its nodes.
    Look,
    /// To control nodes through their BMCs, type on their consoles, and reserve them.
    Switch,
    /// To deploy OS profiles to nodes. It includes [`Self::Switch`] for them.
    Deploy,
    /// To change nodes, groups and attributes.
    Edit,
    /// To run one action, with any arguments.
    Run(String),
    /// To read secrets; with [`Self::Edit`] also to set them, and to say where they are sent.
    Secrets,
    /// To change who is a member, and who votes.
    Members,
    /// To manage shared actions, hooks and services.
    Programs,
    /// Everything, also to grant and revoke rights.
    All,
}

impl Right {
    /// The rights that are one word.
    const WORDS: [(&'static str, Self); 8] = [
        ("look", Self::Look),
        ("switch", Self::Switch),
        ("deploy", Self::Deploy),
        ("edit", Self::Edit),
        ("secrets", Self::Secrets),
        ("members", Self::Members),
        ("programs", Self::Programs),
        ("all", Self::All),
    ];

    /// Returns whether it can be given for some nodes only.
    pub const fn takes_nodes(&self) -> bool {
        matches!(self, Self::Look | Self::Switch | Self::Deploy | Self::Edit | Self::Run(_))
    }

    /// Returns whether this right implies the other one.
    pub fn includes(&self, other: &Self) -> bool {
        self == other || *self == Self::All || *other == Self::Look || (*self == Self::Deploy && *other == Self::Switch)
    }
}

impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Run(action) => write!(f, "run:{action}"),
            _ => Self::WORDS.iter().filter(|(_, right)| right == self).try_for_each(|(word, _)| f.write_str(word)),
        }
    }
}

impl FromStr for Right {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some(action) = text.strip_prefix("run:").filter(|action| NodeName::new(action).is_ok()) {
            return Ok(Self::Run(action.to_owned()));
        }
        let found = Self::WORDS.into_iter().find(|(word, _)| word.eq_ignore_ascii_case(text));
        found.map(|(_, right)| right).ok_or_else(|| {
            let words = Self::WORDS.map(|(word, _)| word);
            match schema::nearest(text, words) {
                Some(word) => format!("unknown right; did you mean {word}?"),
                None => format!("unknown right; valid rights are {}, run:ACTION", words.join(", ")),
            }
        })
    }
}

/// Who is given a right. In JSON it is `group:NAME` or `user:NAME`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, derive_more::Display)]
#[serde(try_from = "String", into = "String")]
pub enum Grantee {
    /// A group of the system's users.
    #[display("group:{_0}")]
    Group(String),
    /// One user.
    #[display("user:{_0}")]
    User(String),
}

impl Grantee {
    /// Returns whether this grantee is the user or one of the user's groups.
    pub fn means(&self, person: &Person) -> bool {
        match self {
            Self::Group(group) => person.groups.contains(group),
            Self::User(user) => person.user == *user || person.aliases.contains(user),
        }
    }
}

impl FromStr for Grantee {
    type Err = String;

    /// A bare name is that of a group, and so is `%NAME`, as in sudoers.
    fn from_str(text: &str) -> Result<Self, String> {
        let (kind, name): (fn(String) -> Self, _) = match text.strip_prefix("user:") {
            Some(user) => (Self::User, user),
            None => (Self::Group, text.strip_prefix("group:").or_else(|| text.strip_prefix('%')).unwrap_or(text)),
        };
        if name.is_empty() || name.trim() != name || name.contains(|it: char| it.is_control() || ":,".contains(it)) {
            return Err("expected a group name or user:NAME".to_owned());
        }
        Ok(kind(name.to_owned()))
    }
}

/// Lets serde read and write a type as its text.
macro_rules! as_text {
    ($type:ty) => {
        impl TryFrom<String> for $type {
            type Error = String;

            fn try_from(text: String) -> Result<Self, String> {
                text.parse()
            }
        }

        impl From<$type> for String {
            fn from(value: $type) -> Self {
                value.to_string()
            }
        }
    };
}

as_text!(Right);
as_text!(Grantee);

crate::responses::schema!(named RightsSchema, "collective.rights/1");

/// The rights that were granted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Rights {
    /// `collective.rights/1`.
    pub schema: RightsSchema,
    /// Whether this member has no quorum, so that rights may have changed without its knowledge.
    pub stale: bool,
    /// How many nodes there are.
    pub nodes: usize,
    /// One entry for each right of each group and user, and for each of its noderanges.
    pub rights: Vec<GrantedRight>,
}

/// One right of a group or user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GrantedRight {
    /// Who has it.
    pub to: Grantee,
    /// The right.
    pub right: Right,
    /// The nodes, as they were typed; none if it is for all.
    pub noderange: Option<String>,
    /// How many nodes these are now.
    pub nodes: usize,
    /// Why the noderange no longer selects any node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

impl Right {
    /// Returns the right that covers an action with these arguments. [`Right::Run`] for that action is also sufficient.
    ///
    /// Only the names of shipped actions say what an action does: a manager may have another definition than this
    /// member.
    pub fn of_action(action: &str, arguments: &[String]) -> Self {
        let words: Vec<_> = arguments.iter().map(String::as_str).collect();
        match (action, &words[..]) {
            (
                "alive"
                | "bios-settings"
                | schema::bmc_network::SHOW_ACTION
                | "certificate"
                | "firmware-versions"
                | "health"
                | "inventory"
                | "sensors"
                | CONSOLE_ACTION
                | crate::BIOS_COMPARE_ACTION
                | crate::BIOS_DRIFT_ACTION
                | crate::FIRMWARE_COMPARE_ACTION
                | crate::FIRMWARE_DRIFT_ACTION
                | crate::BOOT_ID_ACTION
                | crate::BOOT_PROGRESS_ACTION
                | LIST_ACTIONS,
                _,
            )
            | ("eventlog" | "power" | "setboot", [] | [""]) => Self::Look,
            ("power", [word]) if PowerCommand::parse(word) == PowerCommand::Status => Self::Look,
            ("virtual-media", [] | ["" | "list"]) => Self::Look,
            ("bmcreset" | "eventlog" | "identify" | "power" | "setboot" | "virtual-media", _) => Self::Switch,
            (crate::SYNC_ACTION | crate::DIFF_ACTION, _) => Self::Deploy,
            _ => Self::Run(action.to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rights_and_grantees_round_trip() {
        for word in ["look", "switch", "edit", "run:shell", "secrets", "members", "programs", "all"] {
            assert_eq!(word.parse::<Right>().map(String::from).as_deref(), Ok(word));
        }
        assert_eq!("swich".parse::<Right>(), Err("unknown right; did you mean switch?".to_owned()));
        assert!("run:".parse::<Right>().is_err() && "run:a/b".parse::<Right>().is_err());
        for (typed, meant) in [("ops", "group:ops"), ("%domain users", "group:domain users"), ("user:ann", "user:ann")]
        {
            assert_eq!(typed.parse::<Grantee>().map(String::from).as_deref(), Ok(meant));
        }
        for wrong in ["", "user:", "usr:ann", "a,b", "a\nb", " a"] {
            assert!(wrong.parse::<Grantee>().is_err(), "{wrong:?}");
        }
    }
}
