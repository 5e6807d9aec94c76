//! `Request`: everything that a client can ask of a member. The doc comments are the text of the request reference.

use std::collections::BTreeMap;

use collective_types::name::{GroupName, MemberName, NodeName, SiteName};
use collective_types::roster::Role;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    Adoption, BootClient, ConsoleAsk, EventKind, Grantee, Import, InstallerReport, LogFilter, OsProfile, Person, Right,
    Sighting, TokenText,
};

/// A request from an administrator. What each one needs, and who may send it, is in `table.rs`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "request", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Request {
    /// Lists the members in Confluent's format. Answered without quorum.
    Show,
    /// Returns the whole state as this member sees it. Answered without quorum.
    Status,
    /// Lists the members with every fact and its age. Answered without quorum.
    Members {
        /// The members to list, as a noderange over members; all if omitted.
        #[serde(default)]
        expression: Option<String>,
    },
    /// Lists what each member reports about the state of the others. Answered without quorum.
    View,
    /// Returns the vote count, and what it would be without some members. Answered without quorum.
    Quorum {
        /// The members to leave out of the second count, as a noderange over members.
        #[serde(default)]
        without: Option<String>,
    },
    /// Waits until this member and all other live members have exchanged the changes that they had when the request
    /// arrived. Does not block writes.
    Converge,
    /// Probes a member directly.
    Ping {
        /// The member.
        member: MemberName,
    },
    /// Creates an invitation. Needs quorum.
    Invite {
        /// The name that the new member will have.
        name: MemberName,
        /// The role that the new member will have.
        role: Role,
        /// How long the invitation is valid, in milliseconds; at most 24 hours.
        ttl_ms: u64,
        /// How many members may join with it.
        uses: u32,
    },
    /// Lists the pending invitations.
    Invites,
    /// Revokes an invitation, on all members.
    RevokeInvite {
        /// The name that it was created for.
        name: MemberName,
    },
    /// Joins the collective that a token invites to. Handled outside the core, because it may open a connection.
    Join {
        /// The server, as `host` or `host:port`. It may be omitted if the token contains addresses.
        #[serde(default)]
        server: Option<String>,
        /// The token's text.
        token: TokenText,
        /// Whether a database that is not empty may be replaced.
        #[serde(default)]
        replace: bool,
        /// How long to wait for the data to arrive, in milliseconds.
        wait_ms: u64,
    },
    /// Creates this member's identity and a collective of one member. If they exist already, the response describes
    /// them.
    Init {
        /// The member's name; derived from the host name if omitted.
        #[serde(default)]
        name: Option<MemberName>,
        /// The address at which other members reach it, `host:port`.
        #[serde(default)]
        advertise: Option<String>,
    },
    /// Creates this member's key and certificate. In a collective it replaces them, by two epochs, if `rotate` is set.
    Gencert {
        /// Whether the identity of a member of a collective may be replaced.
        #[serde(default)]
        rotate: bool,
    },
    /// Hands over this member's nodes and removes the member from the roster. Needs quorum.
    Leave,
    /// Removes a member from the roster permanently. Needs quorum.
    Delete {
        /// The member.
        member: MemberName,
        /// Whether a member that is alive may be deleted.
        #[serde(default)]
        force: bool,
        /// Whether to only report what would happen.
        #[serde(default)]
        dry_run: bool,
    },
    /// Changes a member's role. Needs quorum.
    SetRole {
        /// The member.
        member: MemberName,
        /// The new role.
        role: Role,
    },
    /// Changes the timing of the collective. Needs quorum.
    SetTiming {
        /// The profile: `local`, `lan` or `wan`.
        profile: String,
        /// Whether to shorten the lease even if the round-trip time to a member is too long for it.
        #[serde(default)]
        force: bool,
    },
    /// Makes some members the quorum for some nodes, so that they keep working during a partition. Needs quorum.
    AddSite {
        /// The name of the site.
        site: SiteName,
        /// Its members, as a noderange over member names.
        members: String,
        /// Its nodes, as names and ranges. They need not be defined. Groups and patterns are refused.
        nodes: String,
        /// Whether to only report what would change.
        #[serde(default)]
        dry_run: bool,
    },
    /// Changes the members or nodes of a site. Needs the quorums of the collective and the site.
    ChangeSite {
        /// The name of the site.
        site: SiteName,
        /// All members that it is to have, as a noderange over member names; by default the present ones.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        members: Option<String>,
        /// All nodes that it is to have, as in `add-site`; by default the present ones.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        nodes: Option<String>,
        /// Whether to only report what would change.
        #[serde(default)]
        dry_run: bool,
    },
    /// Hands the nodes of a site back to the collective. Needs quorum.
    EndSite {
        /// The name of the site.
        site: SiteName,
        /// Whether the site is permanently powered off. Its members are then deleted, its unmerged changes are lost,
        /// and its nodes have no manager until it is added again.
        #[serde(default)]
        is_gone: bool,
        /// Whether to only report what would change.
        #[serde(default)]
        dry_run: bool,
    },
    /// Renames a member. Needs quorum.
    RenameMember {
        /// The member.
        member: MemberName,
        /// The new name.
        to: MemberName,
    },
    /// Sets the addresses at which this member can reach another one, as `host` or `host:port`. Works without quorum.
    SetAddresses {
        /// The member.
        member: MemberName,
        /// The addresses. An empty list removes those that were set before.
        addresses: Vec<String>,
    },
    /// Makes a member hand over its nodes and accept no new ones, or ends that. Needs quorum.
    Drain {
        /// The member.
        member: MemberName,
        /// Whether to start or to end the draining.
        drain: bool,
        /// Whether to abort running actions. Otherwise their nodes are handed over when they finish.
        #[serde(default)]
        now: bool,
    },
    /// Lists the actions that this member offers, and the errors in invalid action files. Answered without quorum.
    Actions,
    /// Adds or removes an action that all members share. Needs quorum.
    ShareAction {
        /// The name of the action.
        action: String,
        /// Its definition, the text of a file; the action is removed if omitted.
        #[serde(default)]
        definition: Option<String>,
        /// Whether to only check the definition.
        #[serde(default)]
        dry_run: bool,
    },
    /// Adds or removes a hook that all members share. Needs quorum.
    ShareHook {
        /// The name of the hook, perhaps after `batch.d/` or `service.d/`.
        hook: String,
        /// The script; the hook is removed if omitted.
        #[serde(default)]
        script: Option<String>,
    },
    /// Lists the rights of users who are not administrators. Answered without quorum, marked as stale.
    Rights {
        /// Only the rights of this account, given as `user` and `groups`.
        #[serde(default)]
        person: Option<Person>,
        /// Only grants that include this right. If the account lacks it, the response is the permission error that it
        /// would get.
        #[serde(default)]
        right: Option<Right>,
        /// The nodes for which the person needs it; any if omitted.
        #[serde(default)]
        nodes: Option<String>,
    },
    /// Checks the permissions for a request without executing it, and returns the error if a right is missing. Answered
    /// without quorum.
    May {
        /// The request.
        question: Box<Request>,
    },
    /// Plans a write, such as a definition or a rename, and returns its changes and warnings. Stores nothing, and
    /// refuses a request that has no dry run. Needs quorum.
    Preview {
        /// The request.
        question: Box<Request>,
    },
    /// Grants rights on all members to a system user or group. Needs quorum.
    Grant {
        /// `group:NAME` or `user:NAME`.
        to: Grantee,
        /// The rights.
        rights: Vec<Right>,
        /// The noderange to which they apply; all nodes if omitted.
        #[serde(default)]
        nodes: Option<String>,
    },
    /// Revokes rights. Needs quorum.
    Revoke {
        /// `group:NAME` or `user:NAME`.
        from: Grantee,
        /// The rights; all if empty.
        #[serde(default)]
        rights: Vec<Right>,
        /// One of the noderanges for which they were granted; all if omitted.
        #[serde(default)]
        nodes: Option<String>,
    },
    /// Restores user-defined settings from a backup, such as shared actions and hooks. Other settings are unchanged.
    /// Needs quorum.
    RestoreSettings {
        /// The values by their names, as the backup has them.
        settings: BTreeMap<String, String>,
        /// Whether to only report what would change.
        #[serde(default)]
        dry_run: bool,
    },
    /// Lists the actions in progress on a member. The output of the one result has a line for each.
    Running {
        /// The member.
        member: MemberName,
    },
    /// Returns the audit log, merged from all reachable members. Answered without quorum.
    Log {
        /// The nodes; all if omitted.
        #[serde(default)]
        nodes: Option<String>,
        /// Only what was done since then, in milliseconds since 1970.
        #[serde(default)]
        since_ms: u64,
        /// How many lines each member reads, the latest ones; 10,000 if omitted.
        #[serde(default)]
        last: Option<usize>,
        /// Additional filters.
        #[serde(default, skip_serializing_if = "LogFilter::is_empty")]
        filter: LogFilter,
    },
    /// Returns how many members should vote, and which ones do. Changing the settings needs quorum.
    Voters {
        /// The new number of voters, 0 for all members.
        #[serde(default)]
        ideal: Option<usize>,
        /// The new time after which a dead voter is replaced, in milliseconds; 0 for never.
        #[serde(default)]
        replace_after_ms: Option<u64>,
    },
    /// Reads attributes. Needs quorum, unless `stale`.
    Attributes {
        /// The nodes or the group.
        target: Target,
        /// The attributes, with `*` as wildcard; all if empty.
        #[serde(default)]
        names: Vec<String>,
        /// Whether to include where each value comes from, who wrote it and when.
        #[serde(default)]
        blame: bool,
        /// Whether the local copy may be used if there is no quorum.
        #[serde(default)]
        stale: bool,
    },
    /// Reads attributes as they were at a given time. Needs quorum, unless `stale`.
    AttributesAt {
        /// The nodes or the group.
        target: Target,
        /// The attributes, with `*` as wildcard; all if empty.
        #[serde(default)]
        names: Vec<String>,
        /// The time, in milliseconds since 1970.
        at_ms: u64,
        /// Whether the local copy may be used if there is no quorum.
        #[serde(default)]
        stale: bool,
    },
    /// Reads attributes, with secrets in plain text. Needs quorum, unless `stale`. An event records who did so.
    Reveal {
        /// The nodes or the group.
        target: Target,
        /// The attributes, with `*` as wildcard; all if empty.
        #[serde(default)]
        names: Vec<String>,
        /// Whether to include where each value comes from, who wrote it and when.
        #[serde(default)]
        blame: bool,
        /// Whether the local copy may be used if there is no quorum.
        #[serde(default)]
        stale: bool,
    },
    /// Returns the keys that decrypt all secrets, for a backup. Needs quorum. An event records who requested them.
    SecretKeys,
    /// Returns all documents of the database at one moment, for a backup. Needs quorum, unless `stale`.
    Documents {
        /// Whether the local copy may be used if there is no quorum.
        #[serde(default)]
        stale: bool,
    },
    /// Lists the `files` of this member's audit log. `coverage` says whether records are missing. Answered without
    /// quorum.
    AuditFiles,
    /// Returns the intact records of one of these files in `message`, as JSON lines with gzip and Base64.
    AuditFile {
        /// The name of the file.
        file: String,
    },
    /// Compares this member's audit log with that of another one. Without ranges, `changes` lists ranges that cover the
    /// whole log. A warning means that records are missing. Answered without quorum.
    AuditRanges {
        /// The ranges whose parts are listed in `changes`. Both lists together have at most 256.
        #[serde(default)]
        split: Vec<String>,
        /// The ranges whose records are returned in `message`, as JSON lines with gzip and Base64.
        #[serde(default)]
        fetch: Vec<String>,
    },
    /// Adds the records of a file to this member's audit log, except for those that it has.
    RestoreAuditFile {
        /// The ID of the collective that the file is from.
        collective: String,
        /// The file, as `audit-file` has returned it.
        content: String,
    },
    /// Makes the other members copy the audit records that this one has restored. Needs quorum.
    FinishAuditRestore,
    /// Adds the missing versions of profiles and revisions of nodes from a complete backup. Needs quorum.
    RestoreRevisions {
        /// The internal settings of the profiles.
        #[serde(default)]
        settings: BTreeMap<String, String>,
        /// The internal records of each node.
        #[serde(default)]
        records: BTreeMap<NodeName, BTreeMap<String, String>>,
        /// Whether to report the changes without making them.
        #[serde(default)]
        dry_run: bool,
    },
    /// Returns how long the history and the audit log are kept, as `history_days`, `audit_log_days` and
    /// `audit_log_mib`. Answered without quorum.
    Retention,
    /// Changes how long the history and the audit log are kept. An omitted limit stays as it is. Needs quorum.
    SetRetention {
        /// The age in days at which changes are deleted from the history, from 1 to 36,500.
        #[serde(default)]
        history_days: Option<u64>,
        /// The age in days at which audit records are deleted, from 1 to 36,500.
        #[serde(default)]
        audit_log_days: Option<u64>,
        /// The size limit of each series of the audit log in MiB, from 16 to 4,096.
        #[serde(default)]
        audit_log_mib: Option<u64>,
    },
    /// Returns old changes of a document, for a member that joined later or was away. Answered without quorum.
    PastChanges {
        /// The number of the document, from 0 to 64.
        document: u8,
        /// The number of the last part that is known already.
        #[serde(default)]
        after: u64,
        /// Whether to answer only if nothing is missing here.
        #[serde(default)]
        if_whole: bool,
    },
    /// Returns all values ever written for a node or group, even if it was removed. Needs quorum, unless `stale`.
    History {
        /// The node, by its name, or the group.
        target: Target,
        /// The attributes, with `*` as wildcard; all if empty.
        #[serde(default)]
        names: Vec<String>,
        /// Whether the local copy may be used if there is no quorum.
        #[serde(default)]
        stale: bool,
    },
    /// Returns how to undo a change of a node or group, or of everything that it touched. Needs quorum.
    PlanUndo {
        /// A noderange or the group. With a change, a blank noderange stands for all that it touched.
        target: Target,
        /// The attributes, with `*` as wildcard; all if empty.
        #[serde(default)]
        names: Vec<String>,
        /// The change, as [`Request::History`] names it; the last one if omitted.
        #[serde(default)]
        change: Option<String>,
    },
    /// Undoes a whole change: restores the previous values, and the nodes and groups that it removed. Later writes are
    /// preserved. Needs quorum.
    Undo {
        /// The change, as [`Request::History`] names it.
        change: String,
        /// Only on these nodes; all that it touched if omitted.
        #[serde(default)]
        nodes: Option<String>,
        /// Whether to only report what would change.
        #[serde(default)]
        dry_run: bool,
    },
    /// Sets and clears attributes, as one batch. Needs quorum.
    SetAttributes {
        /// The nodes or the group.
        target: Target,
        /// The assignments as typed: `name=value`, `name:=text` (literal), `name,=item`, `name^=item`.
        assignments: Vec<String>,
        /// Attributes to clear, with `*` as wildcard.
        #[serde(default)]
        clear: Vec<String>,
        /// How many copies must be stored for the request to succeed.
        #[serde(default)]
        wait: Wait,
        /// Whether to only report what would change.
        #[serde(default)]
        dry_run: bool,
        /// Whether more than 500 nodes may be changed, an exclusion may look mistyped, and an old SSH authority may be
        /// deleted that nodes may still need.
        #[serde(default)]
        yes: bool,
    },
    /// Like [`Request::SetAttributes`], but only if all conditions hold for all nodes (compare-and-set). Otherwise it
    /// changes nothing and fails with `condition_failed`. Needs quorum.
    SetAttributesIf {
        /// The conditions on effective values: `name=value` or `name!=value`. An empty value stands for "not set".
        conditions: Vec<String>,
        /// The nodes or the group.
        target: Target,
        /// The assignments as typed: `name=value`, `name:=text` (literal), `name,=item`, `name^=item`.
        assignments: Vec<String>,
        /// Attributes to clear, with `*` as wildcard.
        #[serde(default)]
        clear: Vec<String>,
        /// How many copies must be stored for the request to succeed.
        #[serde(default)]
        wait: Wait,
        /// Whether to only report what would change.
        #[serde(default)]
        dry_run: bool,
        /// Whether more than 500 nodes may be changed, an exclusion may look mistyped, and an old SSH authority may be
        /// deleted that nodes may still need.
        #[serde(default)]
        yes: bool,
    },
    /// Lists the values that concurrent writers left, each with its author. Needs quorum, unless `stale`.
    Conflicts {
        /// The nodes; all if omitted.
        #[serde(default)]
        nodes: Option<String>,
        /// Whether the values of all groups are listed instead.
        #[serde(default)]
        groups: bool,
        /// Whether the local copy may be used if there is no quorum.
        #[serde(default)]
        stale: bool,
    },
    /// Lists nodes. Needs quorum, unless `stale`.
    ListNodes {
        /// The nodes; all if omitted.
        #[serde(default)]
        nodes: Option<String>,
        /// Whether the local copy may be used if there is no quorum.
        #[serde(default)]
        stale: bool,
    },
    /// Reads attributes of the nodes that have a text as their name, or as the value of one of those attributes. Needs
    /// quorum, unless `stale`.
    FindNodes {
        /// The text. An IP or MAC address matches in any notation.
        text: String,
        /// The attributes to search and to return, with `*` as wildcard; all if empty.
        #[serde(default)]
        names: Vec<String>,
        /// Whether names and values that contain the text match, if none is equal to it.
        #[serde(default)]
        partial: bool,
        /// Whether the local copy may be used if there is no quorum.
        #[serde(default)]
        stale: bool,
    },
    /// Returns all nodes by rack, with their conditions. Answered without quorum. Clients cannot send it.
    #[serde(skip)]
    Overview,
    /// Reads nodes or groups for their HTTP resources. Needs quorum, unless `stale`. Clients cannot send it.
    #[serde(skip)]
    Resources {
        /// The nodes or groups.
        selection: crate::ResourceSelection,
        /// Whether to include the inherited and computed values of nodes.
        effective: bool,
        /// Whether the local copy may be used if there is no quorum.
        stale: bool,
    },
    /// Defines nodes. Needs quorum.
    DefineNodes {
        /// The names, which may contain brackets.
        nodes: String,
        /// The assignments as typed: `name=value`.
        #[serde(default)]
        assignments: Vec<String>,
    },
    /// Removes nodes. Needs quorum.
    RemoveNodes {
        /// The nodes.
        nodes: String,
        /// Whether to only report what would change.
        #[serde(default)]
        dry_run: bool,
        /// Whether the nodes of a group, or more than 500, may be removed, and an exclusion may look mistyped.
        #[serde(default)]
        yes: bool,
    },
    /// Lists the stable IDs and present names of the nodes and groups that have been renamed. Answered without quorum.
    Renames,
    /// Renames a node, which keeps all its data. Needs quorum.
    RenameNode {
        /// The node.
        node: NodeName,
        /// The new name.
        to: NodeName,
    },
    /// Imports an inventory. Needs quorum.
    Import(Import),
    /// A [`Request::Import`] whose document was parsed. Needs quorum. Clients cannot send it.
    #[serde(skip)]
    ImportParsed {
        /// The parsed inventory.
        inventory: Box<collective_import::Inventory>,
        /// Whether to only report what would change.
        dry_run: bool,
    },
    /// Waits until this member has everything that was acknowledged before. Needs quorum. Clients cannot send it.
    #[serde(skip)]
    CatchUp,
    /// Lists groups. Needs quorum, unless `stale`.
    ListGroups {
        /// Whether the local copy may be used if there is no quorum.
        #[serde(default)]
        stale: bool,
    },
    /// Reads the attributes of all groups, without plain-text secrets. A group that follows a noderange also has
    /// `nodes`: their names, separated by commas. Needs quorum, unless `stale`.
    GroupAttributes {
        /// Whether the local copy may be used if there is no quorum.
        #[serde(default)]
        stale: bool,
    },
    /// Reads the part of the database that belongs in an inventory file. Needs quorum, unless `stale`.
    DeclaredInventory {
        /// The nodes, which are returned with their groups; all nodes and groups if omitted.
        #[serde(default)]
        nodes: Option<String>,
        /// Whether the local copy may be used if there is no quorum.
        #[serde(default)]
        stale: bool,
    },
    /// Defines groups. Needs quorum.
    DefineGroups {
        /// The names, which may contain brackets.
        groups: String,
        /// The assignments as typed: `name=value`.
        #[serde(default)]
        assignments: Vec<String>,
    },
    /// Renames a group, and updates the group lists of its nodes. Needs quorum.
    RenameGroup {
        /// The group.
        group: GroupName,
        /// Its new name.
        to: GroupName,
    },
    /// Removes groups. Needs quorum.
    RemoveGroups {
        /// The names, which may contain brackets.
        groups: String,
        /// Whether to only report what would change.
        #[serde(default)]
        dry_run: bool,
    },
    /// Lists the managers of nodes, and the reason for each. Answered without quorum, marked as stale.
    Managers {
        /// The nodes; all if omitted.
        #[serde(default)]
        nodes: Option<String>,
        /// Whether to list the candidates that were ruled out, and why.
        #[serde(default)]
        why: bool,
    },
    /// Sets the preferred manager of nodes. Needs quorum.
    Move {
        /// The nodes.
        nodes: String,
        /// The member that should manage them.
        to: MemberName,
        /// Whether to only report what would change.
        #[serde(default)]
        dry_run: bool,
    },
    /// Returns the fewest moves that spread nodes evenly over their candidates. Needs quorum.
    PlanBalance {
        /// The nodes that may move; all if omitted. The others count, too.
        #[serde(default)]
        nodes: Option<String>,
    },
    /// Hands nodes over to another member, except those with an action in progress. Needs quorum.
    HandOver {
        /// The nodes, at most 1,000.
        nodes: Vec<NodeName>,
        /// The member that should manage them.
        to: MemberName,
        /// Whether to wait until the actions have ended, for as long as the requester waits.
        #[serde(default)]
        wait: bool,
    },
    /// Expands a noderange. Needs quorum, unless `stale`.
    Expand {
        /// The expression.
        expression: String,
        /// Whether the local copy may be used if there is no quorum.
        #[serde(default)]
        stale: bool,
    },
    /// Returns what would happen to nodes if members were lost. Answered without quorum.
    WhatIf {
        /// The members.
        lose: Vec<MemberName>,
    },
    /// Relays a query about a member's local state, such as `events` or `actions`, to that member.
    At {
        /// The member.
        member: MemberName,
        /// The request to relay.
        question: Box<Request>,
    },
    /// Returns the configuration of this member, a key on each line. Answered without quorum.
    Configuration,
    /// Returns the events of this member. Answered without quorum.
    Events {
        /// Only events after this number.
        #[serde(default)]
        after: Option<u64>,
        /// Only events of these kinds.
        #[serde(default)]
        kinds: Vec<EventKind>,
        /// At most this many events, the newest ones.
        #[serde(default)]
        limit: Option<usize>,
    },
    /// Runs an action on nodes, each on its acting manager. Needs quorum.
    Run {
        /// The nodes.
        nodes: String,
        /// The action; `--list` lists the actions of the nodes' managers, or of this member if `nodes` is empty.
        action: String,
        /// Its arguments.
        #[serde(default)]
        arguments: Vec<String>,
        /// A number by which [`Request::RunSoFar`] finds it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        number: Option<u64>,
        /// Whether it runs on reserved nodes, too, and beside other actions that change them.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        anyway: bool,
        /// The node whose action in progress sends this request. That action does not hold back its own steps.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        part_of: Option<NodeName>,
    },
    /// Stores a job, which runs an action or a deployment on nodes at a given pace, whichever members fail. Needs
    /// quorum.
    SubmitJob {
        /// What to do.
        job: Box<crate::JobSpec>,
        /// An idempotency key, unique among the user's jobs. Repeating a request with the same key returns the same
        /// job. The header `Idempotency-Key` also sets it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        idempotency_key: Option<String>,
    },
    /// A [`Request::SubmitJob`] whose actions the daemon has looked up. Needs quorum. Clients cannot send it.
    #[serde(skip)]
    SubmitDescribedJob {
        /// What to do.
        job: Box<crate::JobSpec>,
        /// The key of the submission.
        idempotency_key: Option<String>,
        /// The actions that it names, and `power`.
        actions: Vec<crate::ActionDescription>,
    },
    /// Lists the stored jobs. Without `look` for all nodes, it lists only the requester's. Needs quorum unless `stale`
    /// is set.
    Jobs {
        /// The ID of one job; all if omitted.
        #[serde(default)]
        job: Option<String>,
        /// Whether to list the nodes of that job.
        #[serde(default)]
        nodes: bool,
        /// Whether a member without quorum answers from its own copy.
        #[serde(default)]
        stale: bool,
    },
    /// Pauses, resumes, retries or cancels a job. The order is in effect once the job has no `pending` order. Needs
    /// quorum.
    ControlJob {
        /// The ID of the job.
        job: String,
        /// What it is to do.
        order: crate::JobOrder,
    },
    /// Cancels a job, and also ends its nodes in progress before their next step. Needs quorum.
    AbortJob {
        /// The ID of the job.
        job: String,
    },
    /// Retries or continues the nodes of a job that have failed or have an unknown outcome, and resumes the job. Needs
    /// quorum.
    RetryJobNodes {
        /// The ID of the job.
        job: String,
        /// The nodes; if omitted, those with an unknown outcome.
        #[serde(default)]
        nodes: Option<String>,
        /// Whether the step that did not succeed counts as done, so that the nodes continue after it. A check is never
        /// skipped.
        #[serde(default)]
        skip_step: bool,
    },
    /// Returns the results of an attached job from the member that drives it, and keeps the job from pausing.
    JobOutput {
        /// The ID of the job.
        job: String,
        /// The key `next` of this member's previous response. Earlier results are deleted.
        #[serde(default)]
        after: u64,
    },
    /// Polls nodes that this member manages with a monitor, and stores their states. Clients cannot send it.
    #[serde(skip)]
    Monitor {
        /// The action.
        action: String,
        /// The nodes.
        nodes: Vec<NodeName>,
        /// Whether to forget their states instead, because the monitor is off.
        is_off: bool,
    },
    /// Returns the last known states and the reservations of machines. Answered without quorum, marked as stale.
    Machines {
        /// The nodes; all if omitted.
        #[serde(default)]
        nodes: Option<String>,
        /// Whether to list each node, in place of a summary.
        #[serde(default)]
        each: bool,
    },
    /// Returns this member's running actions that change nodes, in the form of reservations. Answered without quorum.
    Changing {
        /// The nodes; all if omitted.
        #[serde(default)]
        nodes: Option<String>,
    },
    /// Reserves nodes, so that other users cannot change them for a limited time. Needs quorum.
    Reserve {
        /// The nodes.
        nodes: String,
        /// For how long, in milliseconds; at most a year.
        for_ms: u64,
        /// The reason, which other users see.
        reason: String,
    },
    /// Ends the user's reservations. Needs quorum.
    Release {
        /// The nodes.
        nodes: String,
        /// Whether to also end the reservations of other users.
        #[serde(default)]
        anyway: bool,
    },
    /// Returns the results that a [`Request::Run`] has so far.
    RunSoFar {
        /// The number of that request.
        number: u64,
        /// How many results are known already.
        #[serde(default)]
        after: usize,
    },
    /// Types on the console of a node and returns what it prints. The member must manage the node and have the console
    /// open: a [`Request::Run`] of the action `console` opens it and keeps it open.
    Console(ConsoleAsk),
    /// Returns what this member has recorded of the console of a node. Answered without quorum.
    ConsoleLog {
        /// The node.
        node: NodeName,
        /// Only lines since then, in RFC 3339; all if omitted.
        #[serde(default)]
        since: String,
        /// How many lines, the latest ones.
        last: usize,
    },
    /// Lists the OS profiles and the members that serve them. Answered without quorum, marked as stale.
    Profiles,
    /// Adds an OS profile, or replaces the one of that name. Needs quorum.
    AddProfile {
        /// The profile, with `name`, `kind`, `files` and `templates`.
        profile: OsProfile,
    },
    /// Like `add-profile`, but nodes keep their revision until a deployment or a rollout of `os-sync` reaches them.
    /// Needs quorum.
    AddProfileForDeployment {
        /// The profile.
        profile: OsProfile,
    },
    /// Announces the next version of an OS profile, so that the boot services accept and replicate its files. Needs
    /// quorum.
    StageProfile {
        /// The profile, as for `add-profile`.
        profile: OsProfile,
    },
    /// Returns an OS profile with its templates, and what is stored about the OS of nodes. Needs quorum.
    ProfileSettings {
        /// The name of the profile; none if omitted.
        #[serde(default)]
        profile: Option<String>,
        /// Its version; the current one if omitted.
        #[serde(default)]
        version: Option<String>,
        /// The nodes; none if omitted.
        #[serde(default)]
        nodes: Option<String>,
    },
    /// Removes an OS profile with all its versions. Needs quorum.
    RemoveProfile {
        /// Its name.
        profile: String,
    },
    /// Arms the deployment of a profile for the next network boot of nodes. It reboots nothing. Needs quorum.
    Deploy {
        /// The nodes.
        nodes: String,
        /// The name of the profile. With the suffix `@released`, the nodes get no staged version.
        profile: String,
        /// Whether nodes that others have reserved are deployed, too.
        #[serde(default)]
        anyway: bool,
        /// Whether to only report what would change.
        #[serde(default)]
        dry_run: bool,
    },
    /// Cancels the deployments of nodes. Needs quorum.
    CancelDeployment {
        /// The nodes.
        nodes: String,
    },
    /// Trusts the SSH host keys in `pubkeys.ssh` of nodes, so that secrets may be sent to them. Needs quorum.
    TrustHostKeys {
        /// The nodes.
        nodes: String,
    },
    /// Lists the last deployment or boot of each node. Answered without quorum, marked as stale.
    Deployments {
        /// The nodes; all if omitted.
        #[serde(default)]
        nodes: Option<String>,
    },
    /// For the boot service: returns a text that changes with the database. Answered without quorum.
    BootVersion,
    /// For the boot service: returns the interfaces of the nodes that have changed. Answered without quorum.
    BootNodes {
        /// The member that serves them.
        member: MemberName,
        /// The digest of each bucket that is known already.
        #[serde(default)]
        known: Vec<u64>,
    },
    /// For the boot service: returns what a node boots, and the values for its templates. Needs quorum with a ticket.
    BootSettings {
        /// The node.
        node: NodeName,
        /// The ticket of its running installation or boot.
        #[serde(default)]
        ticket: Option<TokenText>,
    },
    /// For the boot service: counts a start of a node's installer, if a deployment is armed. Needs quorum.
    StartInstallation {
        /// The node.
        node: NodeName,
        /// The `address` and `hwaddr` of the machine that boots.
        client: BootClient,
        /// A random text with which the installer will authenticate.
        ticket: TokenText,
    },
    /// For the boot service: records that a node boots its diskless profile. Needs quorum.
    StartBoot {
        /// The node.
        node: NodeName,
        /// The `address` and `hwaddr` of the machine that boots.
        client: BootClient,
        /// A random text with which the OS will authenticate.
        ticket: TokenText,
        /// The version of the profile that it has received; the current one if omitted.
        #[serde(default)]
        version: Option<String>,
    },
    /// For the boot service: records the end of a node's deployment or boot if it has missed its deadline. Needs
    /// quorum.
    ExpireDeployment {
        /// The node.
        node: NodeName,
    },
    /// For the boot service: stores a report of a node's installer or OS. Needs quorum.
    ReportInstallation {
        /// The node.
        node: NodeName,
        /// The ticket of the installation or boot.
        ticket: TokenText,
        /// `done`, `running`, or an object with the key `failed`, `progress`, `fetched` or `host-key`.
        report: InstallerReport,
    },
    /// For the boot service: reserves a temporary address for an unknown machine, for an hour. Needs quorum.
    LeaseAddress {
        /// The six bytes of its MAC address.
        hwaddr: [u8; 6],
        /// The IPv4 address.
        address: std::net::Ipv4Addr,
        /// Whether the machine has found the address in use, so that nobody gets it.
        #[serde(default)]
        declined: bool,
    },
    /// For the boot service: publishes its networks, its pools and its DNS service. Needs quorum.
    RegisterBootNetworks {
        /// At most 1,024 networks, in CIDR notation.
        networks: Vec<String>,
        /// The first and the last address of at most 1,024 pools.
        #[serde(default)]
        pools: Vec<[std::net::Ipv4Addr; 2]>,
        /// Its DNS service, if that is turned on.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        dns: Option<crate::NameServer>,
    },
    /// For the boot service: publishes its HTTP addresses to the other members. Needs quorum.
    RegisterBootServer {
        /// The addresses, with their port.
        addresses: Vec<std::net::SocketAddr>,
    },
    /// Lists the machines that all members have seen, with the nodes that they match. Answered without quorum.
    Discover,
    /// Lists the machines that this member has seen, without matching them. Answered without quorum.
    Sightings,
    /// Forgets the machines that this member has seen. Answered without quorum.
    ForgetSightings,
    /// Records machines that sent a DHCP request. Answered without quorum.
    ReportSightings {
        /// The machines, at most 1,000.
        sightings: Vec<Sighting>,
    },
    /// Searches for BMCs from this member, without credentials, and returns those that it found. Answered without
    /// quorum.
    Scan {
        /// An IPv4 network of at most 4,096 addresses. If omitted, only SSDP is used, on all interfaces.
        #[serde(default)]
        network: Option<String>,
        /// Whether to scan even if this member has no address in the network.
        #[serde(default)]
        routed: bool,
    },
    /// Stores the addresses and identities of machines in nodes, as one change. Needs quorum.
    Adopt {
        /// The machines with their nodes.
        machines: Vec<Adoption>,
        /// Whether a known certificate, MAC address, UUID or serial number may be replaced.
        #[serde(default)]
        replace: bool,
        /// Whether to only report what would change.
        #[serde(default)]
        dry_run: bool,
    },
    /// Makes this member the preferred manager of a node that has none, and defines the node if necessary. Needs
    /// quorum.
    Claim {
        /// The node.
        node: NodeName,
        /// The assignments as typed: `name=value`. No other node may have their MAC address, UUID or serial number.
        #[serde(default)]
        assignments: Vec<String>,
    },
    /// Creates a token for the HTTPS API. Needs quorum.
    CreateToken {
        /// Its name, which the audit log shows.
        name: String,
        /// Its rights. The requester must have them.
        rights: Vec<Right>,
        /// The noderange to which they apply; if omitted, all nodes for which the requester has them.
        #[serde(default)]
        nodes: Option<String>,
        /// How long it is valid, in milliseconds; at most five years.
        ttl_ms: u64,
    },
    /// Lists the API tokens. Without the right `all`, it lists only the requester's. Answered without quorum.
    Tokens,
    /// Deletes an API token. Once this returns, no member accepts it. Needs quorum.
    RevokeToken {
        /// Its name.
        name: String,
    },
    /// Returns the stored token that matches a text. Needs quorum. Clients cannot send it.
    #[serde(skip)]
    CheckToken(TokenText),
    /// Stores what this member has found out about the owner of a token. Needs quorum. Clients cannot send it.
    #[serde(skip)]
    UpdateTokenOwner {
        /// The name of the token.
        name: String,
        /// Its expiry, which distinguishes it from other tokens of that name.
        expires_ms: u64,
        /// The state of the account.
        owner: crate::TokenOwner,
    },
    /// Returns the address and certificate of this member's HTTPS API. Answered without quorum.
    Endpoint,
    /// Lists in `changes` the checks that this member makes itself, and that a client must make for a member of an
    /// older release. Answered without quorum.
    Capabilities,
    /// Returns the voter settings `ideal` and `replace_after_ms`, the `standbys` that may be given a vote, and the known
    /// faults of links and members. Answered without quorum.
    VoterSettings,
    /// Lists the revisions of nodes as the attributes `assigned`, `running`, `good` and `reason`. Answered without
    /// quorum.
    Revisions {
        /// The nodes; all if omitted.
        #[serde(default)]
        nodes: Option<String>,
    },
    /// Returns an OS profile or a named overlay to an earlier version. Needs quorum.
    RollBackProfile {
        /// Its name.
        profile: String,
        /// The version; the last one that worked if omitted. Of an image, only its system is taken by default.
        #[serde(default)]
        version: Option<String>,
        /// Whether the system of an image returns. Without `overlay`, the image keeps its overlay.
        #[serde(default)]
        system: bool,
        /// Whether the overlay of an image returns. Without `system`, the image keeps its system.
        #[serde(default)]
        overlay: bool,
    },
    /// Releases the newest version of an OS profile or a named overlay to all nodes, unless it has failed. Needs
    /// quorum.
    ReleaseProfile {
        /// Its name.
        profile: String,
    },
    /// Like `add-profile` for a new overlay, which also replaces the overlay of the released version and of every
    /// assigned one. Needs quorum.
    AddOverlayToAllVersions {
        /// The newest version of an image with the new overlay, or a named overlay.
        profile: OsProfile,
    },
    /// Lists the versions of each OS profile and named overlay, the newest first. Each entry is named `NAME@VERSION`,
    /// and has the attribute `state` and the node counts `assigned`, `running` and `failed`. Answered without quorum.
    ProfileVersions {
        /// The ID of a job, to list only the versions that it has rolled out and that other nodes would miss.
        #[serde(default)]
        job: Option<String>,
    },
    /// Records that a running node has received overlays. The action `os-sync` sends it. Needs quorum.
    RecordSync {
        /// The node.
        node: NodeName,
        /// The revision whose overlays it has received.
        revision: String,
        /// The nodes that its templates had to leave out, separated by commas.
        #[serde(default)]
        omitted: String,
    },
    /// Lets nodes get the private files of an image or overlay that a user without `secrets` has given them. Needs
    /// quorum.
    AllowPrivateFiles {
        /// The name of the image or overlay.
        profile: String,
        /// The nodes.
        nodes: String,
    },
    /// Records that a node trusts an SSH certificate authority. The action `os-sync` sends it during a rotation. Needs
    /// quorum.
    RecordAuthority {
        /// The node.
        node: NodeName,
        /// The public key that it has received.
        public_key: String,
    },
    /// Records the groups that the templates of an overlay read, so that no tenant joins those of others. `os overlay`
    /// sends it before it stores the overlay. Needs quorum.
    RecordOverlayGroups {
        /// The name of the image or overlay.
        profile: String,
        /// The SHA-256 hash of the overlay's file.
        sha256: String,
        /// The groups.
        groups: Vec<GroupName>,
    },
    /// Arms or disarms the deployment of the next nodes of a job. Needs quorum. Clients cannot send it.
    #[serde(skip)]
    ArmForJob {
        /// The nodes.
        nodes: String,
        /// The ID of the job.
        job: String,
        /// The profile that it deploys, for the audit log.
        profile: Option<String>,
        /// What to store on the nodes.
        write: crate::revision::JobWrite,
    },
    /// Returns a note for each term of a noderange that should exclude nodes, but matches none in the local copy.
    CheckExclusions {
        /// The noderange.
        nodes: String,
        /// Whether to fail if such a term forbids a change even with `yes`. Without that key, any warning forbids it.
        #[serde(default)]
        for_change: bool,
    },
}

impl Request {
    /// Creates a [`Request::Run`] without options.
    pub fn run(nodes: impl Into<String>, action: impl Into<String>, arguments: Vec<String>) -> Self {
        Self::Run { nodes: nodes.into(), action: action.into(), arguments, number: None, anyway: false, part_of: None }
    }
}

/// The owner of attributes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Target {
    /// The nodes of a noderange.
    Nodes(String),
    /// One group.
    Group(GroupName),
}

/// How many copies of a write must be stored for the request to succeed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Wait {
    /// Durable on this member.
    Local,
    /// Durable on a majority of the voters.
    #[default]
    Majority,
    /// Durable on every member that is alive.
    All,
}
