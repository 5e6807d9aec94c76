//! The table of the topics of questions. A test compares the manual's table of confirmations with it.

use collective_types::confirmation::{Answers, Audience};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Request;

/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub struct Rule {
    /// The name of the topic in the API.
    pub name: &'static str,
    /// The option that accepts its questions in advance.
    pub accepted_by: AcceptedBy,
    /// What happens on a terminal.
    pub terminal: Terminal,
    /// What happens without one.
    pub unattended: Unattended,
    /// The names of the requests for which a member raises it. It is empty if the client makes the plan.
    pub requests: &'static [&'static str],
    /// How to go on after a refusal.
    pub hint: &'static str,
}

/// The option that accepts a question in advance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcceptedBy {
    /// `--yes`.
    Yes,
    /// `--yes`, or `-m`, which has a question of its own for more nodes than it allows.
    YesOrLimit,
    /// `--anyway`.
    Anyway,
    /// `--overlay`, which accepts the topic by its name.
    Overlay,
    /// No option.
    Nothing,
}

/// What a question does on a terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Terminal {
    /// It is asked.
    Asks,
    /// It is asked, except under Confluent's names, whose scripts expect no such prompt.
    AsksUnlessConfluent,
    /// It stops the command, because a confirmation is given too easily.
    Refuses,
}

/// What a question does if there is no user to ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unattended {
    /// The change is made.
    Proceeds,
    /// The change is made without the part that the question offers.
    Omits,
    /// The change is refused, unless it comes from a program that does not announce that it answers questions.
    StopsScripts,
    /// The change is refused.
    Stops,
}

macro_rules! topics {
    ($(#[doc = $doc:literal] $(#[$more:meta])* $topic:ident
        => $name:literal, $option:ident, $terminal:ident, $unattended:ident, $requests:expr, $hint:expr;)*) => {
        /// What a question is about. Several questions are shown in this order. Later releases may add topics.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
        pub enum Topic {
            $(#[doc = $doc] $(#[$more])* #[serde(rename = $name)] $topic,)*
        }

        impl Topic {
            /// All topics.
            pub const ALL: &[Self] = &[$(Self::$topic),*];

            /// Returns its row.
            pub const fn rule(self) -> Rule {
                match self {
                    $(Self::$topic => Rule {
                        name: $name,
                        accepted_by: AcceptedBy::$option,
                        terminal: Terminal::$terminal,
                        unattended: Unattended::$unattended,
                        requests: $requests,
                        hint: $hint,
                    },)*
                }
            }
        }
    };
}

const CONFIRM: &str = "confirm with --yes";
const PREVIEW: &str = "preview with --dry-run, or confirm with --yes";
const PRUNE: &str = "confirm with -y, or import without --prune";
const RENAME_FILE: &str = "choose another name, or remove the file first";

topics! {
    /// A change that causes a warning, such as one that creates a duplicate address.
    SideEffect => "side-effect", Yes, AsksUnlessConfluent, Proceeds,
        &["adopt", "define-groups", "define-nodes", "import", "move", "rename-node", "rename-nodes",
          "set-attributes", "set-attributes-if"],
        CONFIRM;
    /// An exclusion that is probably mistyped.
    Exclusion => "exclusion", Yes, AsksUnlessConfluent, Stops,
        &["add-site", "allow-private-files", "cancel-deployment", "change-site", "claim", "create-token",
          "define-groups", "define-nodes", "deploy", "grant", "move", "release", "remove-nodes", "reserve",
          "retry-job-nodes", "run", "run-paced", "set-attributes", "set-attributes-if", "submit-job",
          "trust-host-keys", "undo"],
        "correct the exclusion, or accept it with --yes, with COLLECTIVE_ACCEPT_EXCLUSIONS=1, or in the API with \
         \"yes\": true";
    /// A value that looks like a secret, in an attribute without encryption.
    PlainSecret => "plain-secret", Anyway, Refuses, Stops,
        &["claim", "define-groups", "define-nodes", "set-attributes", "set-attributes-if"],
        "use that attribute, or add --anyway if the value is no secret";
    /// A rename that changes the address of a node's BMC.
    BmcAddress => "bmc-address", Anyway, Refuses, Stops, &["import", "rename-node", "rename-nodes"],
        "to keep the present addresses: collective node rename --keep-addresses; to accept the change, add --anyway";
    /// Deleting the old SSH certificate authority while nodes may trust only that one.
    OldAuthority => "old-authority", Yes, Refuses, Stops, &["set-attributes", "set-attributes-if"],
        "sync these nodes, which needs their pubkeys.ssh, or lock them out: collective os ca retire --force";
    /// Bringing back an older overlay, whose secrets may have been replaced since.
    OlderOverlay => "older-overlay", Overlay, Refuses, Stops, &["deploy", "submit-job"],
        "to bring that overlay back, add --overlay";
    /// Removing the nodes of `everything`.
    Everything => "everything", YesOrLimit, Refuses, Stops, &["remove-nodes"], PREVIEW;
    /// Removing the nodes of a group.
    GroupNodes => "group-nodes", YesOrLimit, Asks, Stops, &["remove-nodes"], PREVIEW;
    /// Changing more than 500 nodes.
    ManyNodes => "many-nodes", YesOrLimit, Asks, Stops,
        &["remove-nodes", "run", "run-paced", "set-attributes", "set-attributes-if", "submit-job"], PREVIEW;
    /// Changing more nodes than the sender's limit allows.
    NodeLimit => "node-limit", Yes, Asks, Stops,
        &["remove-nodes", "run", "run-paced", "set-attributes", "set-attributes-if", "submit-job"],
        "select fewer nodes, or raise -m";
    /// Removing a group that has nodes or attributes.
    GroupRemoval => "group-removal", Yes, Asks, Proceeds, &["remove-groups"], CONFIRM;
    /// Lowering a limit of the retention.
    Retention => "retention", Yes, Asks, Proceeds, &["set-retention"],
        "to keep a copy first: collective backup --complete --secrets DIR";
    /// Adopting discovered machines.
    Adoption => "adoption", Yes, Asks, Proceeds, &["adopt"], CONFIRM;
    /// Adding or changing a site.
    Site => "site", Yes, Asks, Proceeds, &["add-site", "change-site"], CONFIRM;
    /// Ending a site that is gone.
    LostSite => "lost-site", Yes, Asks, StopsScripts, &["end-site"], CONFIRM;
    /// Removing what an imported file lacks.
    Pruning => "pruning", Yes, Asks, Proceeds, &["import"], PRUNE;
    /// The same, if the file may be incomplete.
    DoubtfulPruning => "doubtful-pruning", Yes, Asks, Stops, &["import"], PRUNE;

    /// Importing a file whose columns were guessed.
    Mapping => "mapping", Yes, Asks, Proceeds, &[],
        "adjust the mapping with --column, --part or --format, or accept it with -y";
    /// Renaming the nodes that an imported file has under other names.
    ImportRename => "import-rename", Yes, Asks, Omits, &[], "";
    /// Removing reserved nodes that an imported file lacks.
    ReservedPruning => "reserved-pruning", Anyway, Asks, Omits, &[], "";
    /// The summary of an action or a deployment.
    Action => "action", Yes, Asks, Proceeds, &[], CONFIRM;
    /// Restoring a backup over present data.
    Restore => "restore", Yes, Asks, Proceeds, &[], "preview each value with --dry-run -v, or confirm with --yes";
    /// Undoing a change that the user may not have in mind.
    Undo => "undo", Yes, Asks, Proceeds, &[], PREVIEW;
    /// Undoing the definition of nodes or groups.
    UndoDefinition => "undo-definition", Yes, Refuses, StopsScripts, &[], PREVIEW;
    /// Clearing the identity of a node whose hardware was replaced.
    Replacement => "replacement", Yes, Asks, Proceeds, &[], CONFIRM;
    /// Draining the last members that can manage some nodes.
    LastManager => "last-manager", Yes, Asks, Proceeds, &[], CONFIRM;
    /// Writing an export over a file of another kind.
    ExportFile => "export-file", Nothing, Asks, Proceeds, &[], RENAME_FILE;
    /// Writing a backup over a file of another kind.
    BackupFile => "backup-file", Nothing, Asks, StopsScripts, &[], RENAME_FILE;

    /// A topic of a later release.
    #[serde(other)]
    Unknown => "unknown", Nothing, Asks, Stops, &[], "";
}

impl Topic {
    /// Returns whether a sender with these answers cannot go on without accepting a question of this topic.
    pub fn is_open(self, answers: &Answers) -> bool {
        let rule = self.rule();
        let has_option = match rule.accepted_by {
            AcceptedBy::Yes => answers.yes,
            AcceptedBy::YesOrLimit => answers.yes || answers.max_nodes.is_some(),
            AcceptedBy::Anyway => answers.anyway,
            AcceptedBy::Overlay | AcceptedBy::Nothing => false,
        };
        let concerns_sender = match rule.unattended {
            Unattended::Proceeds | Unattended::Omits => answers.audience == Audience::User,
            Unattended::StopsScripts => answers.audience != Audience::Unannounced,
            Unattended::Stops => true,
        };
        concerns_sender && !has_option && !answers.accepted.contains(rule.name)
    }

    /// Accepts all questions of this topic.
    pub fn accept(self, answers: &mut Answers) {
        answers.accepted.insert(self.rule().name.to_owned());
    }

    /// Returns whether a member raises it for the request of this name.
    pub fn is_raised_by(self, request: &str) -> bool {
        self.rule().requests.contains(&request)
    }
}

impl Request {
    /// Returns whether it is a change about which a member may have a question.
    pub fn may_raise_questions(&self) -> bool {
        self.is_change() && !self.is_dry_run() && Topic::ALL.iter().any(|topic| topic.is_raised_by(self.kind()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_rows_name_existing_requests_and_all_that_can_have_an_exclusion_or_a_secret() {
        let mut names = BTreeSet::new();
        for line in include_str!("../testdata/requests.jsonl").lines() {
            let request = Request::from_json(line.as_bytes()).expect("a request");
            let request = request.previewed();
            if request.noderange().is_some() && (request.is_change() || request.as_run().is_some()) {
                assert!(Topic::Exclusion.is_raised_by(request.kind()), "{line}");
            }
            assert!(request.assignments().is_empty() || Topic::PlainSecret.is_raised_by(request.kind()), "{line}");
            names.insert(request.kind());
        }
        for name in Topic::ALL.iter().flat_map(|topic| topic.rule().requests) {
            assert!(names.contains(name), "{name}");
        }
    }
}
