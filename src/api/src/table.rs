//! The table of all requests: what each needs, who may send it, what it does, and what its response reveals.
//!
//! `table/columns.rs` explains the columns. None has a default, and three of them demand code of the member; see
//! [`dispatch`](crate::dispatch). Other code reads the table through the methods in `properties.rs`.
//!
//! The OpenAPI description lists the names in this order. Programs construct `Attributes` and `DefineNodes` with
//! braces, so these two variants repeat the fields of their structs.

pub(crate) mod columns;
#[macro_use]
mod generate;

use crate::Target;

table! {
    // Request
    //     name                          needs    served_by right      quorum member effect   response  dry_run load

    // The state of the members.
    Show
        => "show",                       Nothing, View,     Anyone,    Whole, Asked, Reads,   Open,     Never,  Brief;
    Status
        => "status",                     Nothing, View,     Anyone,    Whole, Asked, Reads,   Open,     Never,  Brief;
    Members(Members)
        => "members",                    Nothing, View,     Anyone,    Whole, Asked, Reads,   Open,     Never,  Brief;
    View
        => "view",                       Nothing, View,     Anyone,    Whole, Asked, Reads,   Open,     Never,  Brief;
    Quorum(Quorum)
        => "quorum",                     Nothing, View,     Anyone,    Whole, Asked, Reads,   Open,     Never,  Brief;
    Converge
        => "converge",                   Seat,    Skip,     Anyone,    Whole, Any,   Reads,   Open,     Never,  Long;
    Ping(Ping)
        => "ping",                       Nothing, Skip,     Ping,      Whole, Asked, Reads,   Open,     Never,  Brief;

    // Members and sites.
    Invite(Invite)
        => "invite",                     Seat,    Skip,     Members,   Whole, Any,   Writes,  Open,     Never,  Brief;
    Invites
        => "invites",                    Nothing, View,     Members,   Whole, Asked, Reads,   Open,     Never,  Brief;
    RevokeInvite(RevokeInvite)
        => "revoke-invite",              Nothing, Skip,     Members,   Whole, Any,   Manages, Open,     Never,  Brief;
    Join(Join)
        => "join",                       Nothing, Daemon,   Members,   Whole, Own,   Manages, Open,     Never,  Brief;
    Init(Init)
        => "init",                       Nothing, View,     Members,   Whole, Any,   Reads,   Open,     Never,  Brief;
    Gencert(Gencert)
        => "gencert",                    Nothing, Daemon,   Members,   Whole, Own,   Manages, Open,     Never,  Brief;
    Leave
        => "leave",                      Seat,    Skip,     Members,   Whole, Own,   Writes,  Open,     Never,  Brief;
    Delete(Delete)
        => "delete",                     Seat,    Skip,     Members,   Whole, Any,   Writes,  Open,     Flag,   Brief;
    SetRole(SetRole)
        => "set-role",                   Seat,    Skip,     Members,   Whole, Any,   Writes,  Open,     Never,  Brief;
    SetTiming(SetTiming)
        => "set-timing",                 Seat,    Skip,     Members,   Whole, Any,   Writes,  Open,     Never,  Brief;
    AddSite(AddSite)
        => "add-site",                   Seat,    Sites,    Members,   Whole, Any,   Writes,  Open,     Flag,   Brief;
    ChangeSite(ChangeSite)
        => "change-site",                Seat,    Sites,    Members,   Whole, Any,   Writes,  Open,     Flag,   Brief;
    EndSite(EndSite)
        => "end-site",                   Seat,    Sites,    Members,   Whole, Any,   Writes,  Open,     Flag,   Brief;
    RenameMember(RenameMember)
        => "rename-member",              Seat,    Skip,     Members,   Whole, Any,   Writes,  Open,     Never,  Brief;
    SetAddresses(SetAddresses)
        => "set-addresses",              Nothing, Skip,     Members,   Whole, Own,   Manages, Open,     Never,  Brief;
    Drain(Drain)
        => "drain",                      Seat,    Settings, Members,   Whole, Any,   Writes,  Open,     Plan,   Brief;

    // Shared actions and hooks.
    Actions
        => "actions",                    Nothing, Daemon,   Actions,   Whole, Asked, Reads,   Filtered, Never,  Brief;
    ShareAction(ShareAction)
        => "share-action",               Seat,    Settings, Programs,  Whole, Any,   Writes,  Open,     Check,  Brief;
    ShareHook(ShareHook)
        => "share-hook",                 Seat,    Settings, Programs,  Whole, Any,   Writes,  Open,     Plan,   Brief;

    // Rights.
    Rights(Rights)
        => "rights",                     Nothing, Snapshot, Anyone,    Whole, Asked, Reads,   Open,     Never,  Brief;
    May(May)
        => "may",                        Nothing, View,     Checked,   Whole, Any,   Reads,   Open,     Never,  Brief;
    Preview(Preview)
        => "preview",                    Seat,    Preview,  Checked,   Whole, Any,   Reads,   Open,     Never,  Brief;
    Grant(Grant)
        => "grant",                      Seat,    Settings, Rights,    Whole, Any,   Writes,  Open,     Plan,   Brief;
    Revoke(Revoke)
        => "revoke",                     Seat,    Settings, Rights,    Whole, Any,   Revokes, Open,     Plan,   Brief;

    // Settings, logs and voters.
    RestoreSettings(RestoreSettings)
        => "restore-settings",           Seat,    Settings, Settings,  Whole, Any,   Writes,  Open,     Flag,   Brief;
    Running(Running)
        => "running",                    Nothing, Skip,     AllRuns,   Whole, Any,   Reads,   Open,     Never,  Brief;
    Log(Log)
        => "log",                        Nothing, Skip,     Checked,   Whole, Any,   Reads,   Filtered, Never,  Brief;
    Voters(Voters)
        => "voters",                     Seat,    Settings, Checked,   Whole, Any,   Writes,  Open,     Plan,   Brief;

    // Reading attributes. History queries load whole documents, so not every user may send them.
    Attributes {
        target: Target,
        #[serde(default)] names: Vec<String>,
        #[serde(default)] blame: bool,
        #[serde(default)] stale: bool
    }
        => "attributes",                 Quorum,  Snapshot, Anyone,    Site,  Any,   Reads,   Open,     Never,  Brief;
    AttributesAt(AttributesAt)
        => "attributes-at",              Read,    Snapshot, Checked,   Site,  Any,   Reads,   Filtered, Never,  Brief;
    Reveal(Reveal)
        => "reveal",                     Read,    Snapshot, Secrets,   Site,  Any,   Exposes, Secrets,  Never,  Brief;

    // Backups and the audit log.
    SecretKeys
        => "secret-keys",                Quorum,  View,     Database,  Whole, Any,   Exposes, Secrets,  Never,  Brief;
    Documents(Documents)
        => "documents",                  Read,    Snapshot, Database,  Whole, Any,   Reads,   Secrets,  Never,  Brief;
    AuditFiles
        => "audit-files",                Nothing, Daemon,   AuditLog,  Whole, Asked, Reads,   Private,  Never,  Brief;
    AuditFile(AuditFile)
        => "audit-file",                 Nothing, Daemon,   AuditLog,  Whole, Asked, Reads,   Private,  Never,  Brief;
    AuditRanges(AuditRanges)
        => "audit-ranges",               Nothing, Daemon,   AuditLog,  Whole, Asked, Reads,   Private,  Never,  Brief;
    RestoreAuditFile(RestoreAuditFile)
        => "restore-audit-file",         Nothing, Daemon,   All,       Whole, Own,   Manages, Open,     Never,  Large;
    FinishAuditRestore
        => "finish-audit-restore",       Seat,    Settings, All,       Whole, Own,   Writes,  Open,     Plan,   Brief;
    RestoreRevisions(RestoreRevisions)
        => "restore-revisions",          Seat,    Nodes,    All,       Whole, Any,   Writes,  Open,     Flag,   Large;
    Retention
        => "retention",                  Nothing, View,     Anyone,    Whole, Any,   Reads,   Open,     Never,  Brief;
    SetRetention(SetRetention)
        => "set-retention",              Seat,    Settings, Retention, Whole, Any,   Writes,  Open,     Plan,   Brief;
    PastChanges(PastChanges)
        => "past-changes",               Nothing, Snapshot, Database,  Whole, Asked, Reads,   Secrets,  Never,  Brief;

    // Changing attributes, and undoing that.
    History(History)
        => "history",                    Read,    Snapshot, Checked,   Site,  Any,   Reads,   Filtered, Never,  Brief;
    PlanUndo(PlanUndo)
        => "plan-undo",                  Seat,    Snapshot, Checked,   Site,  Any,   Reads,   Filtered, Never,  Brief;
    Undo(Undo)
        => "undo",                       Seat,    Daemon,   Undo,      Site,  Any,   Writes,  Open,     Flag,   Brief;
    SetAttributes(SetAttributes)
        => "set-attributes",             Seat,    Nodes,    Checked,   Site,  Any,   Writes,  Open,     Flag,   Brief;
    SetAttributesIf(SetAttributesIf)
        => "set-attributes-if",          Seat,    Nodes,    Checked,   Site,  Any,   Writes,  Open,     Flag,   Brief;
    Conflicts(Conflicts)
        => "conflicts",                  Read,    Snapshot, Anyone,    Site,  Any,   Reads,   Open,     Never,  Brief;

    // Nodes and groups.
    ListNodes(ListNodes)
        => "list-nodes",                 Read,    Snapshot, Anyone,    Site,  Any,   Reads,   Open,     Never,  Brief;
    FindNodes(FindNodes)
        => "find-nodes",                 Read,    Snapshot, Anyone,    Site,  Any,   Reads,   Open,     Never,  Brief;
    DefineNodes { nodes: String, #[serde(default)] assignments: Vec<String> }
        => "define-nodes",               Seat,    Nodes,    Checked,   Site,  Any,   Writes,  Open,     Plan,   Brief;
    RemoveNodes(RemoveNodes)
        => "remove-nodes",               Seat,    Nodes,    Checked,   Whole, Any,   Writes,  Open,     Flag,   Brief;
    Renames
        => "renames",                    Nothing, Snapshot, Anyone,    Whole, Any,   Reads,   Open,     Never,  Brief;
    RenameNode(RenameNode)
        => "rename-node",                Seat,    Nodes,    Checked,   Whole, Any,   Writes,  Open,     Plan,   Brief;
    RenameNodes(RenameNodes)
        => "rename-nodes",               Seat,    Nodes,    Checked,   Whole, Any,   Writes,  Open,     Plan,   Large;
    Import(Import)
        => "import",                     Seat,    Daemon,   Checked,   Site,  Any,   Writes,  Open,     Flag,   Bulk;
    ListGroups(ListGroups)
        => "list-groups",                Read,    Snapshot, Anyone,    Site,  Any,   Reads,   Open,     Never,  Brief;
    OwnAttributes(OwnAttributes)
        => "own-attributes",             Read,    Snapshot, Anyone,    Site,  Any,   Reads,   Open,     Never,  Brief;
    GroupAttributes(GroupAttributes)
        => "group-attributes",           Read,    Snapshot, Anyone,    Site,  Any,   Reads,   Open,     Never,  Brief;
    DeclaredInventory(DeclaredInventory)
        => "declared-inventory",         Read,    Snapshot, Anyone,    Site,  Any,   Reads,   Open,     Never,  Brief;
    DefineGroups(DefineGroups)
        => "define-groups",              Seat,    Nodes,    Checked,   Whole, Any,   Writes,  Open,     Plan,   Brief;
    RenameGroup(RenameGroup)
        => "rename-group",               Seat,    Nodes,    Groups,    Whole, Any,   Writes,  Open,     Plan,   Brief;
    RemoveGroups(RemoveGroups)
        => "remove-groups",              Seat,    Nodes,    Groups,    Whole, Any,   Writes,  Open,     Flag,   Brief;

    // Managers.
    Managers(Managers)
        => "managers",                   Nothing, Managers, Anyone,    Whole, Asked, Reads,   Open,     Never,  Brief;
    Move(Move)
        => "move",                       Seat,    Nodes,    Checked,   Site,  Any,   Writes,  Open,     Flag,   Brief;
    PlanBalance(PlanBalance)
        => "plan-balance",               Seat,    Managers, Anyone,    Whole, Any,   Reads,   Open,     Never,  Brief;
    HandOver(HandOver)
        => "hand-over",                  Seat,    Skip,     Checked,   Site,  Any,   Manages, Open,     Never,  Long;
    Expand(Expand)
        => "expand",                     Read,    Snapshot, Anyone,    Site,  Any,   Reads,   Open,     Never,  Brief;
    WhatIf(WhatIf)
        => "what-if",                    Nothing, Managers, Anyone,    Whole, Any,   Reads,   Open,     Never,  Brief;

    // A single member.
    At(At)
        => "at",                         Nothing, Skip,     Checked,   Whole, Any,   Reads,   Open,     Never,  Brief;
    Configuration
        => "configuration",              Nothing, Daemon,   Members,   Whole, Asked, Reads,   Private,  Never,  Brief;
    Events(Events)
        => "events",                     Nothing, View,     Anyone,    Whole, Asked, Reads,   Filtered, Never,  Brief;

    // Actions, jobs, reservations and consoles.
    Run(Run)
        => "run",                        Seat,    Wait,     Checked,   Site,  Any,   Acts,    Open,     Never,  Long;
    RunPaced(RunPaced)
        => "run-paced",                  Seat,    Daemon,   Checked,   Site,  Any,   Acts,    Open,     Never,  Long;
    SubmitJob(SubmitJob)
        => "submit-job",                 Seat,    Jobs,     Checked,   Site,  Any,   Writes,  Open,     Plan,   Large;
    Jobs(Jobs)
        => "jobs",                       Read,    Snapshot, Jobs,      Site,  Any,   Reads,   Filtered, Never,  Poll;
    ControlJob(ControlJob)
        => "control-job",                Seat,    Jobs,     Checked,   Site,  Any,   Writes,  Open,     Never,  Brief;
    AbortJob(AbortJob)
        => "abort-job",                  Seat,    Jobs,     Checked,   Site,  Any,   Writes,  Open,     Never,  Brief;
    RetryJobNodes(RetryJobNodes)
        => "retry-job-nodes",            Seat,    Jobs,     Checked,   Site,  Any,   Writes,  Open,     Never,  Brief;
    JobOutput(JobOutput)
        => "job-output",                 Nothing, Skip,     Checked,   Whole, Asked, Notes,   Open,     Never,  Poll;
    Machines(Machines)
        => "machines",                   Nothing, Managers, Anyone,    Whole, Asked, Reads,   Filtered, Never,  Brief;
    Changing(Changing)
        => "changing",                   Nothing, Skip,     Runs,      Whole, Asked, Reads,   Filtered, Never,  Brief;
    Reserve(Reserve)
        => "reserve",                    Seat,    Settings, Checked,   Site,  Any,   Writes,  Open,     Plan,   Brief;
    Release(Release)
        => "release",                    Seat,    Settings, Checked,   Site,  Any,   Writes,  Open,     Plan,   Brief;
    RunSoFar(RunSoFar)
        => "run-so-far",                 Nothing, Skip,     Runs,      Whole, Any,   Reads,   Open,     Never,  Poll;
    Console(Console)
        => "console",                    Nothing, Daemon,   Checked,   Whole, Asked, Notes,   Open,     Never,  Poll;
    ConsoleLog(ConsoleLog)
        => "console-log",                Nothing, Daemon,   Checked,   Whole, Asked, Reads,   Open,     Never,  Brief;

    // OS deployment.
    Profiles
        => "profiles",                   Nothing, Snapshot, Anyone,    Whole, Any,   Reads,   Open,     Never,  Brief;
    AddProfile(AddProfile)
        => "add-profile",                Seat,    Nodes,    Profiles,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    AddProfileForDeployment(AddProfileForDeployment)
        => "add-profile-for-deployment", Seat,    Nodes,    Profiles,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    AddEditedImage(AddEditedImage)
        => "add-edited-image",           Seat,    Nodes,    Profiles,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    StageProfile(StageProfile)
        => "stage-profile",              Seat,    Nodes,    Profiles,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    ProfileSettings(ProfileSettings)
        => "profile-settings",           Quorum,  Snapshot, Checked,   Site,  Any,   Reads,   Open,     Never,  Brief;
    RemoveProfile(RemoveProfile)
        => "remove-profile",             Seat,    Nodes,    Profiles,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    Deploy(Deploy)
        => "deploy",                     Seat,    Nodes,    Checked,   Site,  Any,   Writes,  Open,     Flag,   Brief;
    CancelDeployment(CancelDeployment)
        => "cancel-deployment",          Seat,    Nodes,    Checked,   Site,  Any,   Writes,  Open,     Plan,   Brief;
    TrustHostKeys(TrustHostKeys)
        => "trust-host-keys",            Seat,    Nodes,    HostKeys,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    Deployments(Deployments)
        => "deployments",                Nothing, Snapshot, Anyone,    Whole, Any,   Reads,   Open,     Never,  Brief;

    // The boot service.
    BootVersion
        => "boot-version",               Nothing, View,     Anyone,    Whole, Any,   Reads,   Open,     Never,  Brief;
    BootNodes(BootNodes)
        => "boot-nodes",                 Nothing, Snapshot, Anyone,    Whole, Any,   Reads,   Open,     Never,  Brief;
    BootSettings(BootSettings)
        => "boot-settings",              Quorum,  Wait,     Boot,      Site,  Any,   Reads,   Open,     Never,  Brief;
    StartInstallation(StartInstallation)
        => "start-installation",         Seat,    Nodes,    Boot,      Site,  Any,   Writes,  Open,     Plan,   Brief;
    StartBoot(StartBoot)
        => "start-boot",                 Seat,    Nodes,    Boot,      Site,  Any,   Writes,  Open,     Plan,   Brief;
    ExpireDeployment(ExpireDeployment)
        => "expire-deployment",          Seat,    Nodes,    Boot,      Site,  Any,   Writes,  Open,     Plan,   Brief;
    ReportInstallation(ReportInstallation)
        => "report-installation",        Seat,    Nodes,    Boot,      Site,  Any,   Writes,  Open,     Plan,   Brief;
    LeaseAddress(LeaseAddress)
        => "lease-address",              Seat,    Settings, Boot,      Whole, Any,   Writes,  Open,     Plan,   Brief;
    RegisterBootNetworks(RegisterBootNetworks)
        => "register-boot-networks",     Seat,    Settings, Boot,      Whole, Any,   Writes,  Open,     Plan,   Brief;
    RegisterBootServer(RegisterBootServer)
        => "register-boot-server",       Seat,    Settings, Boot,      Whole, Any,   Writes,  Open,     Plan,   Brief;

    // Discovery.
    Discover
        => "discover",                   Nothing, Daemon,   Sightings, Whole, Any,   Reads,   Filtered, Never,  Brief;
    Sightings
        => "sightings",                  Nothing, Daemon,   Sightings, Whole, Asked, Reads,   Filtered, Never,  Brief;
    ForgetSightings
        => "forget-sightings",           Nothing, Daemon,   Scan,      Whole, Asked, Notes,   Open,     Never,  Brief;
    ReportSightings(ReportSightings)
        => "report-sightings",           Nothing, Daemon,   Report,    Whole, Any,   Notes,   Open,     Never,  Brief;
    Scan(Scan)
        => "scan",                       Nothing, Daemon,   Scan,      Whole, Asked, Notes,   Open,     Never,  Long;
    Adopt(Adopt)
        => "adopt",                      Seat,    Nodes,    Checked,   Site,  Any,   Writes,  Open,     Flag,   Brief;
    Claim(Claim)
        => "claim",                      Seat,    Nodes,    Checked,   Site,  Own,   Writes,  Open,     Plan,   Brief;

    // The remote API.
    CreateToken(CreateToken)
        => "create-token",               Seat,    Settings, Tokens,    Whole, Any,   Writes,  Open,     Plan,   Brief;
    Tokens
        => "tokens",                     Nothing, Snapshot, Tokens,    Whole, Any,   Reads,   Filtered, Never,  Brief;
    RevokeToken(RevokeToken)
        => "revoke-token",               Seat,    Settings, Tokens,    Whole, Any,   Revokes, Open,     Plan,   Brief;
    Endpoint
        => "endpoint",                   Nothing, Daemon,   Tokens,    Whole, Asked, Reads,   Open,     Never,  Brief;
    Capabilities
        => "capabilities",               Nothing, Daemon,   Anyone,    Whole, Asked, Reads,   Open,     Never,  Brief;

    // Standby voters.
    VoterSettings
        => "voter-settings",             Nothing, View,     Anyone,    Whole, Any,   Reads,   Open,     Never,  Brief;

    // Versions of profiles, and revisions of nodes.
    Revisions(Revisions)
        => "revisions",                  Nothing, Snapshot, Anyone,    Whole, Any,   Reads,   Open,     Never,  Brief;
    RollBackProfile(RollBackProfile)
        => "roll-back-profile",          Seat,    Nodes,    Profiles,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    ReleaseProfile(ReleaseProfile)
        => "release-profile",            Seat,    Nodes,    Profiles,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    AddOverlayToAllVersions(AddOverlayToAllVersions)
        => "add-overlay-to-all-versions",Seat,    Nodes,    Profiles,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    ProfileVersions(ProfileVersions)
        => "profile-versions",           Nothing, Snapshot, Anyone,    Whole, Any,   Reads,   Open,     Never,  Brief;
    RecordSync(RecordSync)
        => "record-sync",                Seat,    Nodes,    All,       Site,  Any,   Writes,  Open,     Plan,   Brief;
    AllowPrivateFiles(AllowPrivateFiles)
        => "allow-private-files",        Seat,    Nodes,    Private,   Site,  Any,   Writes,  Open,     Plan,   Brief;
    RecordProof(RecordProof)
        => "record-proof",               Seat,    Nodes,    All,       Site,  Any,   Writes,  Open,     Plan,   Brief;
    RecordAuthority(RecordAuthority)
        => "record-authority",           Seat,    Nodes,    All,       Site,  Any,   Writes,  Open,     Plan,   Brief;
    RecordOverlayGroups(RecordOverlayGroups)
        => "record-overlay-groups",      Seat,    Nodes,    Profiles,  Whole, Any,   Writes,  Open,     Plan,   Brief;

    // Mistyped noderanges.
    CheckExclusions(CheckExclusions)
        => "check-exclusions",           Nothing, Snapshot, Anyone,    Whole, Any,   Reads,   Open,     Never,  Brief;

    @internal
    Overview
        => "overview",                   Nothing, Managers, Anyone,    Whole, Any,   Reads,   Open,     Never,  Brief;
    Resources
        => "resources",                  Read,    Snapshot, Anyone,    Site,  Any,   Reads,   Open,     Never,  Brief;
    ImportParsed
        => "import",                     Seat,    Import,   Checked,   Site,  Any,   Writes,  Open,     Flag,   Bulk;
    CatchUp
        => "catch-up",                   Seat,    Wait,     All,       Site,  Any,   Reads,   Open,     Never,  Brief;
    SubmitDescribedJob
        => "submit-job",                 Seat,    Jobs,     Checked,   Site,  Any,   Writes,  Open,     Plan,   Large;
    Monitor
        => "monitor",                    Seat,    Skip,     All,       Site,  Any,   Notes,   Open,     Never,  Brief;
    CheckToken
        => "check-token",                Quorum,  Snapshot, All,       Site,  Any,   Reads,   Open,     Never,  Brief;
    UpdateTokenOwner
        => "update-token-owner",         Seat,    Settings, All,       Whole, Any,   Writes,  Open,     Never,  Brief;
    ArmForJob
        => "deploy",                     Seat,    Nodes,    All,       Site,  Any,   Writes,  Open,     Never,  Brief;
}
